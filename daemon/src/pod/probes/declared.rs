//! Whether a pod has asked for a request, in its spec or by a redirect.
//!
//! This applies to the kubelet too. It sends other pods' probes that have a `host`, and in some distributions its
//! process also serves the API's `proxy` subresource.

use std::collections::{HashMap, VecDeque};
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
    url: Url,
    seen: Instant,
}

#[derive(Default)]
pub(super) struct Declared {
    /// By pod UID, newest first.
    redirects: Mutex<HashMap<String, VecDeque<Redirect>>>,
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
        let Ok(url) = Url::parse(&format!("http://{at}{path}")).and_then(|base| base.join(location)) else {
            return;
        };

        let mut all = self.redirects.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, redirects| {
            redirects.front().is_some_and(|newest| newest.seen.elapsed() < REDIRECT_LIFETIME)
        });
        let redirects = all.entry(pod.pod.uid.clone()).or_default();
        redirects.push_front(Redirect { url, seen: Instant::now() });
        redirects.truncate(MOST_REDIRECTS);
    }

    fn follows_redirect(&self, pod: &Target, port: u16, request: &ProbeRequest) -> bool {
        let leads_here = |Redirect { url, seen }: &Redirect| {
            let is_same = match request {
                ProbeRequest::Http { path, .. } => url.scheme() == "http" && has_path(url, path),
                other => url.scheme() == "https" && *other == ProbeRequest::Https,
            };
            is_same && url.port_or_known_default() == Some(port) && seen.elapsed() < REDIRECT_LIFETIME
        };

        let all = self.redirects.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&pod.pod.uid).is_some_and(|redirects| redirects.iter().any(leads_here))
    }
}

/// Whether the kubelet sends a request for a probe, apart from its headers. It parses a probe's path as a URL, and keeps
/// only the path and the query.
fn causes(probe: &ProbeRequest, request: &ProbeRequest, to: SocketAddr) -> bool {
    let (ProbeRequest::Http { path: declared, .. }, ProbeRequest::Http { path, .. }) = (probe, request)
    else {
        return probe == request;
    };
    let is_parsed_from = |text: &str| {
        Url::parse(&format!("http://{to}"))
            .and_then(|base| base.join(text))
            .is_ok_and(|url| has_path(&url, path))
    };

    // A declared URL has got a slash in front of its scheme.
    let spellings = [declared, declared.strip_prefix('/').unwrap_or(declared)];
    is_same_path(declared, path) || (!is_literal(probe) && spellings.into_iter().any(is_parsed_from))
}

fn has_path(url: &Url, path: &str) -> bool {
    is_same_path(&url[Position::BeforePath..Position::AfterQuery], path)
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
