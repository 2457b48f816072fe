//! Whether a pod has asked for a request, in its spec or by a redirect.
//!
//! This applies to the kubelet too. It sends other pods' probes that have a `host`, and in some distributions its
//! process also serves the API's `proxy` subresource.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use percent_encoding::percent_decode_str;
use url::{Position, Url};

use super::kubelet::Caller;
use super::overlap::{REFERER, is_literal};
use super::targets::Target;
use crate::kube::{Probe, ProbeRequest};

/// How long a redirect may be followed.
const REDIRECT_LIFETIME: Duration = Duration::from_secs(10);
/// How many of a pod's redirects are remembered.
const MOST_REDIRECTS: usize = 16;

struct Redirect {
    /// A hash of where it leads, because a pod could fill the memory with long URLs.
    target: u64,
    seen: Instant,
}

#[derive(Default)]
pub(super) struct Declared {
    /// By pod UID, newest first.
    redirects: Mutex<HashMap<String, VecDeque<Redirect>>>,
    hasher: RandomState,
}

impl Declared {
    pub(super) fn admits(
        &self,
        pod: &Target,
        to: SocketAddr,
        request: &ProbeRequest,
        caller: Caller,
    ) -> bool {
        let is_kubelet = caller == Caller::Kubelet;
        // The kubelet repeats an HTTPS hook without TLS if the pod answers in plain HTTP. Its path is not recorded.
        let falls_back = |probe: &Probe| is_kubelet && probe.hook && probe.request == ProbeRequest::Https;
        let is_declared =
            pod.probes(to.port()).any(|probe| causes(&probe.request, request, to) || falls_back(probe));

        (is_declared || self.follows_redirect(pod, to.port(), request))
            && (is_kubelet || has_declared_headers(pod, request))
    }

    /// Records that a pod has answered a request for `path` with this `Location`.
    pub(super) fn add_redirect(&self, pod: &Target, at: SocketAddr, path: &str, location: &str) {
        let Some(url) = resolve(at, path, location) else { return };
        let Some(port) = url.port_or_known_default() else { return };
        let target = match url.scheme() {
            "http" => self.target(port, Some(path_of(&url))),
            "https" => self.target(port, None),
            _ => return,
        };

        let mut all = self.redirects.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, redirects| {
            redirects.front().is_some_and(|newest| newest.seen.elapsed() < REDIRECT_LIFETIME)
        });
        let redirects = all.entry(pod.pod.uid.clone()).or_default();
        redirects.push_front(Redirect { target, seen: Instant::now() });
        redirects.truncate(MOST_REDIRECTS);
    }

    fn follows_redirect(&self, pod: &Target, port: u16, request: &ProbeRequest) -> bool {
        let target = match request {
            ProbeRequest::Http { path, .. } => self.target(port, Some(path)),
            ProbeRequest::Https => self.target(port, None),
            _ => return false,
        };
        let leads_here =
            |redirect: &Redirect| redirect.target == target && redirect.seen.elapsed() < REDIRECT_LIFETIME;

        let all = self.redirects.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&pod.pod.uid).is_some_and(|redirects| redirects.iter().any(leads_here))
    }

    /// An HTTPS request has no visible path.
    fn target(&self, port: u16, path: Option<&str>) -> u64 {
        let path: Option<Vec<u8>> = path.map(|path| percent_decode_str(path).collect());
        self.hasher.hash_one((port, path))
    }
}

/// Whether the kubelet sends a request for a probe, apart from its headers. It parses a probe's path as a URL, and keeps
/// only the path and the query.
fn causes(probe: &ProbeRequest, request: &ProbeRequest, to: SocketAddr) -> bool {
    let (ProbeRequest::Http { path: declared, .. }, ProbeRequest::Http { path, .. }) = (probe, request)
    else {
        return probe == request;
    };
    let is_parsed_from =
        |text: &str| resolve(to, "/", text).is_some_and(|url| is_same_path(path_of(&url), path));

    // A declared URL has got a slash in front of its scheme.
    let spellings = [declared, declared.strip_prefix('/').unwrap_or(declared)];
    is_same_path(declared, path) || (!is_literal(probe) && spellings.into_iter().any(is_parsed_from))
}

/// The URL that a reference means at a path of a pod.
fn resolve(at: SocketAddr, path: &str, reference: &str) -> Option<Url> {
    Url::parse(&format!("http://{at}{path}")).ok()?.join(reference).ok()
}

/// The path and the query.
fn path_of(url: &Url) -> &str {
    &url[Position::BeforePath..Position::AfterQuery]
}

fn is_same_path(first: &str, second: &str) -> bool {
    percent_decode_str(first).eq(percent_decode_str(second))
}

/// A reverse proxy adds headers of its own, so this stops it even on a probe's path.
fn has_declared_headers(pod: &Target, request: &ProbeRequest) -> bool {
    let ProbeRequest::Http { headers, .. } = request else { return true };
    let is_declared = |header| {
        let has_it = |probe: &Probe| matches!(&probe.request, ProbeRequest::Http { headers, .. } if headers.contains(header));
        pod.pod.probes.iter().any(has_it)
    };
    headers.iter().all(|header| header.0 == REFERER || is_declared(header))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_recognized_as_the_kubelet_rewrites_it() {
        let to = "[fd00::2]:80".parse().unwrap();
        for (declared, sent, expected) in [
            ("", "/", true),
            ("ready?a=b", "/ready?a=b", true),
            ("/a/../b", "/a/../b", true),
            ("/é#top", "/%C3%A9", true),
            ("/100%", "/100%25", true),
            ("http://localhost:81/ready?a", "/ready?a", true),
            ("//localhost/ready", "/ready", true),
            ("/ready", "//secret/ready", false),
            ("/ready#top", "/secret", false),
        ] {
            let [probe, request] = [declared, sent].map(|path| ProbeRequest::http(path, []));
            assert_eq!(causes(&probe, &request, to), expected, "{declared} {sent}");
        }
    }
}
