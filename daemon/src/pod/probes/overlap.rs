//! Whether the probes of two pods with the same address can be distinguished.
//!
//! What cannot be told apart belongs to the older pod, and the newer pod's redirects to a shared port fail. Age counts
//! from when the node attached the pod's sandbox, not from the pod's creation. It survives a restart of the daemon, but
//! not of the node.
//!
//! - `Host`, `Accept`, `Accept-Encoding`, `Connection` and `User-Agent` do not tell probes apart.
//! - The newer pod is also refused for an HTTP request that the kubelet may rewrite: its path is a URL or has
//!   characters other than letters, digits and `/-._~?=&,:;+@$`, or it sets `Referer`, `Content-Length`, `Trailer` or
//!   `Transfer-Encoding`.
//! - A redirect that would lead a probe to the other pod is replaced with status 503.
//! - If a pod that would be refused is already running when the proxy starts, the older pod gets both pods' requests. A
//!   plain HTTP request that is only a hook of the older pod is the exception: it reaches that pod while it is being
//!   deleted, and otherwise neither.

use crate::kube::{Probe, ProbeRequest};

/// The header by which the kubelet marks a request that follows a redirect.
pub(super) const REFERER: &str = "referer";
/// Headers that Go's HTTP client adds or leaves out by itself.
const UNRELIABLE_HEADERS: [&str; 4] = [REFERER, "content-length", "trailer", "transfer-encoding"];

/// How a newer pod's probe overlaps with those of an older pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Overlap {
    /// Its result is not the newer pod's own, but the older pod receives only what it asked for.
    Harmless,
    /// The older pod could receive a hook at the wrong time, or a request that the newer pod's author chose.
    Harmful,
}

/// The worst overlap of a probe with those of older pods.
pub(super) fn of<'a>(newer: &Probe, older: impl IntoIterator<Item = &'a Probe>) -> Option<Overlap> {
    use ProbeRequest::{Http, Tcp};
    let overlap = |older: &Probe| match (&newer.request, &older.request) {
        // A SYN does not show which probe it belongs to.
        (Tcp, _) | (_, Tcp) => Some(Overlap::Harmless),
        (new, _) if !is_literal(new) => Some(Overlap::Harmful),
        (Http { .. }, old) if !is_literal(old) => Some(Overlap::Harmful),
        (new, old) if new != old => None,
        (Http { .. }, _) if !older.hook && !newer.hook => Some(Overlap::Harmless),
        _ => Some(Overlap::Harmful),
    };
    older.into_iter().filter(|older| older.port == newer.port).filter_map(overlap).max()
}

/// Whether the kubelet certainly sends a request as it is declared. It parses the path as a URL, so `/a#b` becomes `/a`.
pub(super) fn is_literal(request: &ProbeRequest) -> bool {
    let ProbeRequest::Http { path, headers } = request else { return true };
    // A host or a scheme would be replaced.
    let is_url =
        path.starts_with("//") || path.split(['/', '?']).nth(1).is_some_and(|first| first.contains(':'));
    !is_url
        && path.chars().all(|c| c.is_ascii_alphanumeric() || "/-._~?=&,:;+@$".contains(c))
        && headers.iter().all(|(name, _)| !UNRELIABLE_HEADERS.contains(&name.as_str()))
}
