//! `--secure-serving` for the metrics ports of the controller and the daemon.
//!
//! `/metrics` requires TLS and a bearer token, checked by TokenReview and SubjectAccessReview. Probes work
//! with or without TLS and need no token, since the kubelet sends none. The certificate is generated at
//! startup and kept in memory.

mod access;
mod certificate;
mod expiry;
mod front_proxy;
mod http;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

pub use access::{Access, guard};
pub use certificate::Certificate;
pub use expiry::Expiry;
pub use front_proxy::front_proxy_config;
pub use http::http;
pub use tls::{Terms, pinned_server_config, server_config};

/// The timeout for the first byte, and again for the handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The queue length for established connections.
const WAITING: usize = 32;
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
    let address = listener.local_addr()?;
    let (secure, secured) = mpsc::channel(WAITING);
    let (plain, plainly) = mpsc::channel(WAITING);
    let probes = probes.fallback(|| async {
        (StatusCode::FORBIDDEN, "metrics require HTTPS (--secure-serving)\n").into_response()
    });
    let acceptor = TlsAcceptor::from(config);
    let stop = cancel.clone();
    let accepting = tokio::spawn(async move {
        stop.run_until_cancelled(accept(listener, acceptor, secure, plain)).await;
    });
    let by_tls = http(Sorted { streams: secured, address }, whole, cancel.clone());
    let others = http(Sorted { streams: plainly, address }, probes, cancel);
    tokio::join!(by_tls, others);
    accepting.abort();
    Ok(())
}

async fn accept(
    listener: TcpListener,
    acceptor: TlsAcceptor,
    secure: mpsc::Sender<(TlsStream<TcpStream>, SocketAddr)>,
    plain: mpsc::Sender<(TcpStream, SocketAddr)>,
) {
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Usually a temporary resource limit.
                tracing::warn!(error = %error, "failed to accept a connection on the metrics port");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (acceptor, secure, plain) = (acceptor.clone(), secure.clone(), plain.clone());
        tokio::spawn(async move {
            let sorted = async {
                let mut first = [0];
                stream.peek(&mut first).await?;
                if first == [TLS] {
                    let stream = acceptor.accept(stream).await?;
                    let _ = secure.send((stream, peer)).await;
                } else {
                    let _ = plain.send((stream, peer)).await;
                }
                io::Result::Ok(())
            };
            match tokio::time::timeout(HANDSHAKE, sorted).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    tracing::debug!(%peer, error = %error, "TLS handshake failed on the metrics port")
                }
                Err(_) => tracing::debug!(%peer, "a connection to the metrics port sent no data"),
            }
        });
    }
}

/// The TLS or the plain connections, as a listener for axum.
struct Sorted<S> {
    streams: mpsc::Receiver<(S, SocketAddr)>,
    address: SocketAddr,
}

impl<S> axum::serve::Listener for Sorted<S>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
{
    type Io = S;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (S, SocketAddr) {
        match self.streams.recv().await {
            Some(accepted) => accepted,
            // The accept loop has ended, so the process is exiting.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}
