//! HTTP listeners with limits, TLS and authorization.
//!
//! With `--secure-serving`, `/metrics` requires TLS and a bearer token, checked by TokenReview and
//! SubjectAccessReview. Probes work
//! with or without TLS and need no token, since the kubelet sends none. The certificate is generated at
//! startup and kept in memory.

mod access;
mod certificate;
mod connections;
mod databases;
mod expiry;
mod front_proxy;
mod http;
mod metrics;
mod redact;
mod slots;
mod tenants;
mod tls;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

pub use access::{Access, guard};
pub use certificate::Certificate;
pub use databases::DatabaseFiles;
pub use expiry::Expiry;
pub use front_proxy::front_proxy_config;
pub use http::http;
pub use metrics::hide_names;
pub use slots::{Slot, Slots};
pub use tenants::Tenants;
pub use tls::{Terms, crypto_provider, pinned_server_config, server_config};

/// The timeout for the TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// First byte of a TLS connection (RFC 8446 §5.1, record type handshake).
const TLS: u8 = 22;

/// Serves `whole` over TLS and `probes` over plain HTTP, until cancelled.
///
/// # Errors
/// If the listener fails.
pub async fn serve(
    listener: TcpListener,
    config: Arc<rustls::ServerConfig>,
    whole: Router,
    probes: Router,
    cancel: CancellationToken,
) -> io::Result<()> {
    let probes = probes.fallback(|| async {
        (StatusCode::FORBIDDEN, "metrics require HTTPS (--secure-serving)\n").into_response()
    });
    serve_both(listener, config, whole, probes, cancel).await;
    Ok(())
}

/// Serves the same routes with and without TLS, until cancelled.
pub async fn serve_with_optional_tls(
    listener: TcpListener,
    config: Arc<rustls::ServerConfig>,
    router: Router,
    cancel: CancellationToken,
) {
    serve_both(listener, config, router.clone(), router, cancel).await;
}

async fn serve_both(
    listener: TcpListener,
    config: Arc<rustls::ServerConfig>,
    encrypted: Router,
    plain: Router,
    cancel: CancellationToken,
) {
    let serve = |stream, peer| {
        let opening = open(stream, config.clone().into());
        let encrypted = encrypted.clone();
        let plain = plain.clone();
        let cancel = cancel.clone();
        async move {
            match cancel.run_until_cancelled(opening).await {
                Some(Ok(Stream::Tls(stream))) => {
                    http::serve_connection(stream, peer, encrypted, cancel).await
                }
                Some(Ok(Stream::Plain(stream))) => http::serve_connection(stream, peer, plain, cancel).await,
                Some(Err(error)) => tracing::debug!(%error, "a connection ended before its first request"),
                None => {}
            }
        }
    };
    http::accept(listener, &cancel, serve).await;
}

enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// Completes the TLS handshake, if the client starts one.
async fn open(stream: TcpStream, acceptor: TlsAcceptor) -> io::Result<Stream> {
    let mut first = [0];
    tokio::time::timeout(http::HEAD, stream.peek(&mut first)).await??;
    if first != [TLS] {
        return Ok(Stream::Plain(stream));
    }
    let stream = tokio::time::timeout(HANDSHAKE, acceptor.accept(stream)).await??;
    Ok(Stream::Tls(Box::new(stream)))
}
