//! Authorizes metrics requests through the API server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use k8s_openapi::api::authorization::v1::{
    NonResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec,
};
use kube::Client;
use kube::api::{Api, PostParams};
use sha2::{Digest, Sha256};

use super::Slots;
use super::http::Peer;

/// How long an approval is cached. Denials are not cached, since a role may just have been granted.
const CACHE_TTL: Duration = Duration::from_secs(60);
/// The cache's capacity.
const CACHE_SIZE: usize = 64;
/// How many tokens are reviewed at a time. Each client address gets one of these reviews.
const REVIEWS: usize = 4;
/// The least time that a review occupies its slot, which limits the rate of requests to the API server.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);

type Key = ([u8; 32], String);

/// Checks tokens and caches approvals.
#[derive(Clone)]
pub struct Access {
    client: Client,
    allowed: Arc<Mutex<HashMap<Key, Instant>>>,
    /// The audience that tokens must have instead of the API server's.
    audience: Option<&'static str>,
    reviews: Arc<Slots>,
}

/// Why a request is refused.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The token is missing or invalid.
    Unknown,
    /// The user lacks permission.
    Forbidden(String),
    /// The review request failed.
    ReviewFailed(String),
}

impl Access {
    /// Uses `client` for the reviews.
    pub fn new(client: Client) -> Self {
        Self { client, allowed: Arc::default(), audience: None, reviews: Arc::new(Slots::new(REVIEWS, 1)) }
    }

    /// Accepts only tokens for an audience, which are of no use against the API server.
    #[must_use]
    pub fn for_audience(self, audience: &'static str) -> Self {
        Self { audience: Some(audience), ..self }
    }

    pub(crate) async fn check(&self, request: &Parts) -> Result<(), Refused> {
        let verb = &request.method.as_str().to_lowercase();
        let path = request.uri.path();
        let token = request.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let token = token.and_then(|text| text.strip_prefix("Bearer ")).map(str::trim);
        let token = token.filter(|token| !token.is_empty()).ok_or(Refused::Unknown)?;
        // Cache by hash, so that tokens do not stay in memory.
        let key: Key = (Sha256::digest(token.as_bytes()).into(), format!("{verb} {path}"));
        {
            let mut allowed = self.allowed.lock().unwrap_or_else(PoisonError::into_inner);
            allowed.retain(|_, since| since.elapsed() < CACHE_TTL);
            if allowed.contains_key(&key) {
                return Ok(());
            }
        }
        let peer = request.extensions.get().and_then(|Peer(ip)| *ip);
        let slot = Arc::new(self.reviews.acquire(&peer.map(|ip| ip.to_string()).unwrap_or_default()).await);
        let held = slot.clone();
        tokio::spawn(async move {
            tokio::time::sleep(REVIEW_INTERVAL).await;
            drop(held);
        });
        self.ask(token, verb, path).await?;
        let mut allowed = self.allowed.lock().unwrap_or_else(PoisonError::into_inner);
        if allowed.len() < CACHE_SIZE {
            allowed.insert(key, Instant::now());
        }
        Ok(())
    }

    async fn ask(&self, token: &str, verb: &str, path: &str) -> Result<(), Refused> {
        let unsaid = |error: kube::Error| Refused::ReviewFailed(error.to_string());
        let audiences = self.audience.map(|audience| vec![audience.to_owned()]);
        let review = TokenReview {
            spec: TokenReviewSpec { token: Some(token.to_owned()), audiences: audiences.clone() },
            ..TokenReview::default()
        };
        let reviews = Api::<TokenReview>::all(self.client.clone());
        let status = reviews.create(&PostParams::default(), &review).await.map_err(unsaid)?.status;
        let user = status
            .filter(|status| status.authenticated == Some(true))
            .filter(|status| audiences.is_none() || status.audiences == audiences)
            .and_then(|status| status.user)
            .ok_or(Refused::Unknown)?;
        let name = user.username.clone().unwrap_or_default();
        let review = SubjectAccessReview {
            spec: SubjectAccessReviewSpec {
                user: user.username,
                uid: user.uid,
                groups: user.groups,
                extra: user.extra,
                non_resource_attributes: Some(NonResourceAttributes {
                    path: Some(path.to_owned()),
                    verb: Some(verb.to_owned()),
                }),
                resource_attributes: None,
            },
            ..SubjectAccessReview::default()
        };
        let reviews = Api::<SubjectAccessReview>::all(self.client.clone());
        let status = reviews.create(&PostParams::default(), &review).await.map_err(unsaid)?.status;
        match status {
            Some(status) if status.allowed && status.denied != Some(true) => Ok(()),
            _ => Err(Refused::Forbidden(name)),
        }
    }
}

/// Middleware that admits only authorized requests.
pub async fn guard(State(access): State<Access>, request: Request, next: Next) -> Response {
    let (request, body) = request.into_parts();
    let verb = request.method.as_str().to_lowercase();
    match access.check(&request).await {
        Ok(()) => next.run(Request::from_parts(request, body)).await,
        Err(Refused::Unknown) => {
            (StatusCode::UNAUTHORIZED, "a valid bearer token is required\n").into_response()
        }
        Err(Refused::Forbidden(user)) => {
            let text = format!(
                "{user} may not {verb} {}; give it a ClusterRole with nonResourceURLs [\"{}\"]\n",
                request.uri.path(),
                request.uri.path()
            );
            (StatusCode::FORBIDDEN, text).into_response()
        }
        Err(Refused::ReviewFailed(error)) => {
            tracing::warn!(error, "failed to authorize a metrics request");
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                "authorization failed: the API server did not respond; see this program's log\n",
            )
                .into_response()
        }
    }
}
