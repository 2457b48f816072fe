//! TokenReviews and SubjectAccessReviews.

use serde_json::{Value, json};

/// What an API server answers to a review: token `good` is `monitor`, who may read `/metrics`;
/// `poor` is somebody who may not. `None` for what is no review.
pub(super) fn review(plural: &str, body: &Value) -> Option<Value> {
    let mut review = body.clone();
    review["status"] = match plural {
        "tokenreviews" => match review["spec"]["token"].as_str() {
            Some("good") => json!({"authenticated": true, "user": {"username": "monitor", "groups": ["g"]}}),
            Some("poor") => json!({"authenticated": true, "user": {"username": "somebody"}}),
            _ => json!({"authenticated": false}),
        },
        "subjectaccessreviews" => {
            let spec = &review["spec"];
            let asked = &spec["nonResourceAttributes"];
            json!({"allowed": spec["user"] == "monitor" && spec["groups"] == json!(["g"])
                && *asked == json!({"path": "/metrics", "verb": "get"})})
        }
        _ => return None,
    };
    Some(review)
}
