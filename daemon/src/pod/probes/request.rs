//! Parses the packets and requests of the kubelet, and the responses of pods.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt};

use crate::kube::ProbeRequest;

/// The longest HTTP head that is read.
const HEAD: usize = 1 << 16;
/// The first byte of a TLS handshake record.
const TLS: u8 = 0x16;

/// The source and the destination of a TCP packet without IPv6 extension headers.
pub(super) fn ends(packet: &[u8]) -> Option<[SocketAddr; 2]> {
    let v4 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
    let v6 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
    let port = |at: usize| Some(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?));

    let first = packet.first()?;
    let (from, to, header) = match first >> 4 {
        4 => (v4(12)?, v4(16)?, usize::from(first & 0xf) * 4),
        _ => (v6(8)?, v6(24)?, 40),
    };
    Some([SocketAddr::new(from, port(header)?), SocketAddr::new(to, port(header + 2)?)])
}

/// Reads at least up to the end of an HTTP head, the start of a TLS handshake, or the end of the stream.
pub(super) async fn read_head(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let (mut head, mut line) = (Vec::with_capacity(1024), 0);
    while let count @ 1.. = from.read_buf(&mut head).await? {
        // Only the new bytes are searched for an empty line, because a pod may send them one by one.
        let mut new = head.iter().skip(head.len() - count).filter(|byte| **byte != b'\r');
        let ended = new.any(|byte| {
            line += 1;
            *byte == b'\n' && std::mem::take(&mut line) == 1
        });
        if ended || head.first() == Some(&TLS) || head.len() >= HEAD {
            break;
        }
    }
    Ok(head)
}

/// The request that starts with these bytes, if the kubelet sends such requests.
pub(super) fn parse(head: &[u8]) -> Option<ProbeRequest> {
    if head.first() == Some(&TLS) {
        return Some(ProbeRequest::Https);
    }
    if head.starts_with(b"PRI * HTTP/2") {
        return Some(ProbeRequest::Grpc);
    }
    let mut lines = std::str::from_utf8(head).ok()?.lines();
    let (path, _) = lines.next()?.strip_prefix("GET ")?.split_once(' ')?;
    let headers = lines.by_ref().take_while(|line| !line.is_empty()).filter_map(|line| line.split_once(':'));
    let request = ProbeRequest::http(path, headers);
    // More text would be a body or a second request.
    lines.next().is_none().then_some(request)
}

/// What the kubelet sends to a pod's address after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Nothing,
    /// It follows a redirect to this port.
    Http(u16),
    Https(u16),
    /// The response is informational or malformed.
    Unknown,
}

/// What follows the response with this head from `from`.
pub(super) fn next(head: &[u8], from: SocketAddr) -> Next {
    match head.strip_prefix(b"HTTP/1.") {
        Some([b'0' | b'1', b' ', b'2' | b'4' | b'5', ..]) => Next::Nothing,
        Some([b'0' | b'1', b' ', b'3', ..]) if head.len() < HEAD => {
            redirect(&String::from_utf8_lossy(head), from).unwrap_or(Next::Unknown)
        }
        _ => Next::Unknown,
    }
}

/// The `Location` header of a response.
pub(super) fn location(head: &str) -> Option<&str> {
    // The last line may be incomplete.
    let lines = head.rsplit_once('\n')?.0.lines().take_while(|line| !line.is_empty());
    let mut headers = lines.filter_map(|line| line.split_once(':'));
    Some(headers.find(|(name, _)| name.eq_ignore_ascii_case("location"))?.1.trim())
}

fn redirect(head: &str, from: SocketAddr) -> Option<Next> {
    let location = location(head)?;
    // A header can continue on an indented line.
    if head.lines().take_while(|line| !line.is_empty()).any(|line| line.starts_with([' ', '\t'])) {
        return None;
    }
    if !location.starts_with("//") && !location.split(['/', '?']).next()?.contains(':') {
        return Some(Next::Http(from.port()));
    }
    let url: hyper::Uri = location.parse().ok()?;
    let next = match url.scheme_str()? {
        "http" => Next::Http(url.port_u16().unwrap_or(80)),
        "https" => Next::Https(url.port_u16().unwrap_or(443)),
        _ => return None,
    };
    // A probe follows no redirect to another host.
    Some(if url.host()?.trim_matches(['[', ']']).parse() == Ok(from.ip()) { next } else { Next::Nothing })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_equals_the_probe_that_caused_it() {
        let get = |more: &str| {
            let own = "Host: 10.0.0.2:80\r\nUser-Agent: kube-probe/1.34\r\nAccept: */*\r\nConnection: close";
            parse(format!("GET /ready?a=b HTTP/1.1\r\n{own}\r\n{more}\r\n").as_bytes())
        };
        assert_eq!(get(""), Some(ProbeRequest::http("ready?a=b", [])));
        assert_eq!(get("X-Tenant: red\r\n"), Some(ProbeRequest::http("/ready?a=b", [("x-tenant", "red")])));
        assert_ne!(get("Referer: http://10.0.0.2/\r\n"), get(""), "a redirect leads to no other pod");
        assert_eq!(parse(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\xff"), Some(ProbeRequest::Grpc));
        assert_eq!(parse(b"\x16\x03\x01"), Some(ProbeRequest::Https));
        assert_eq!(parse(b"POST / HTTP/1.1\r\n\r\n"), None);
    }

    #[test]
    fn a_redirect_is_resolved_or_unknown() {
        let from = "[fd00::2]:8080".parse().unwrap();
        for (location, expected) in [
            ("/login?back=http://a", Next::Http(8080)),
            ("login", Next::Http(8080)),
            ("http://[fd00::2]/", Next::Http(80)),
            ("HTTPS://user@[fd00::2]:81", Next::Https(81)),
            ("https://example.com/", Next::Nothing),
            ("//[fd00::2]:81/", Next::Unknown),
            ("\r\n http://[fd00::2]:81/", Next::Unknown),
        ] {
            let head = format!("HTTP/1.1 302 Found\r\nlocation: {location}\r\n\r\n");
            assert_eq!(next(head.as_bytes(), from), expected, "{location}");
        }
        assert_eq!(next(b"HTTP/1.0 200 OK\n\n", from), Next::Nothing);
        assert_eq!(next(b"HTTP/1.1 100 Continue\r\n\r\n", from), Next::Unknown);
    }
}
