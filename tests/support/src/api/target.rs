//! Request paths.

/// What a path refers to. A subresource stands for its object.
pub(super) struct Target {
    /// The path of the kind, without a namespace.
    pub(super) collection: String,
    pub(super) plural: String,
    pub(super) namespace: String,
    pub(super) name: String,
}

/// Parses `/apis/<group>/<version>/[namespaces/<ns>/]<plural>[/<name>[/<sub>]]`.
pub(super) fn target(path: &str) -> Target {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    let base = if parts[0] == "api" { 2 } else { 3 };
    let prefix = format!("/{}", parts[..base.min(parts.len())].join("/"));
    // A discovery request.
    let rest = if parts.len() > base { &parts[base..] } else { &[""] };
    let (namespace, rest) =
        if rest[0] == "namespaces" && rest.len() > 2 { (rest[1], &rest[2..]) } else { ("", rest) };
    let at = |index: usize| rest.get(index).copied().unwrap_or_default().to_owned();
    Target {
        collection: format!("{prefix}/{}", rest[0]),
        plural: at(0),
        namespace: namespace.to_owned(),
        name: at(1),
    }
}
