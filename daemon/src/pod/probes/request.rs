//! Parses the packets and requests of the kubelet, and the responses of pods.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt};

use crate::kube::ProbeRequest;

/// The longest HTTP head that is read.
const HEAD: usize = 1 << 16;
/// The first byte of a TLS handshake record.
const TLS: u8 = 0x16;

/// The destination of a TCP packet without IPv6 extension headers.
pub(super) fn destination(packet: &[u8]) -> Option<SocketAddr> {
    let first = packet.first()?;
    let (ip, header) = match first >> 4 {
        4 => (IpAddr::from(*packet.get(16..)?.first_chunk::<4>()?), usize::from(first & 0xf) * 4),
        _ => (IpAddr::from(*packet.get(24..)?.first_chunk::<16>()?), 40),
    };
    Some(SocketAddr::new(ip, u16::from_be_bytes(*packet.get(header + 2..)?.first_chunk()?)))
}

/// Reads at least up to the end of an HTTP head, the start of a TLS handshake, or the end of the stream.
pub(super) async fn read_head(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut head = Vec::with_capacity(1024);
    while from.read_buf(&mut head).await? > 0 && head.len() < HEAD {
        if head.first() == Some(&TLS) || head.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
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
    Some(ProbeRequest::http(path, lines.filter_map(|line| line.split_once(':'))))
}

/// Whether an HTTP response has a 2xx status.
pub(super) fn is_success(head: &[u8]) -> bool {
    head.starts_with(b"HTTP/1.") && head.get(8..10) == Some(b" 2")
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
}
