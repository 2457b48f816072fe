//! An HTTP/1.1 server that limits its connections, and the size and duration of request headers.

use std::any::Any;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::Router;
use axum::serve::Listener;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;

use super::connections::Connections;

/// The time allowed from connecting, or from the last response, to the end of the next request's headers.
pub(crate) const HEAD: Duration = Duration::from_secs(3);
/// The size of a connection's buffer, which must hold a request's headers.
const BUFFER: usize = 64 << 10;

/// A request extension with the client's address. A Unix socket has none.
#[derive(Clone, Copy)]
pub(crate) struct Peer(pub(crate) Option<IpAddr>);

/// Serves until cancelled, then stops accepting and finishes the requests in progress.
pub async fn http<L: Listener>(listener: L, router: Router, cancel: CancellationToken) {
    let serve = |stream, peer| serve_connection(stream, peer, router.clone(), cancel.clone());
    accept(listener, &cancel, serve).await;
}

/// Runs `serve` for each connection until cancelled, and then waits for those that are open.
pub(crate) async fn accept<L: Listener, F: Future<Output = ()> + Send + 'static>(
    mut listener: L,
    cancel: &CancellationToken,
    serve: impl Fn(L::Io, Peer) -> F,
) {
    let tasks = TaskTracker::new();
    let mut connections = Connections::default();
    while let Some((stream, address)) = cancel.run_until_cancelled(listener.accept()).await {
        let ip = (&address as &dyn Any).downcast_ref().map(SocketAddr::ip);
        let task = tasks.spawn(serve(stream, Peer(ip)));
        if let Some(ip) = ip {
            connections.add(ip, task.abort_handle());
        }
    }
    // Clients that connect from now on are refused instead of waiting.
    drop(listener);
    tasks.close();
    tasks.wait().await;
}

pub(crate) async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: Peer,
    router: Router,
    cancel: CancellationToken,
) {
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(peer);
        router.clone().oneshot(request)
    });
    let mut connection = Box::pin(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD)
            .max_buf_size(BUFFER)
            .serve_connection(TokioIo::new(stream), service),
    );
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = cancel.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an HTTP connection ended");
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use std::sync::Arc;

    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::Notify;

    async fn answer(mut stream: TcpStream) -> String {
        let mut text = String::new();
        let read = stream.read_to_string(&mut text);
        tokio::time::timeout(Duration::from_secs(60), read).await.unwrap().unwrap();
        text
    }

    #[tokio::test]
    async fn who_says_nothing_is_hung_up_on_and_who_asked_gets_an_answer_at_the_end() {
        let (come, go) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (arrived, wait) = (come.clone(), go.clone());
        let slow = get(|| async move {
            arrived.notify_one();
            wait.notified().await;
            "x"
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let cancel = CancellationToken::new();
        let serving = tokio::spawn(http(listener, Router::new().route("/", slow), cancel.clone()));
        let connect = async |text: &str| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(text.as_bytes()).await.unwrap();
            stream
        };
        for half in ["", "GET / HTTP/1.1\r\nhost: x\r\n"] {
            assert_eq!(answer(connect(half).await).await, "", "{half:?}");
        }
        let asked = connect("GET / HTTP/1.1\r\nhost: x\r\n\r\n").await;
        come.notified().await;
        cancel.cancel();
        // No more are accepted.
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
        assert!(!serving.is_finished(), "the call runs yet");
        go.notify_one();
        assert!(answer(asked).await.ends_with("\r\n\r\nx"));
        serving.await.unwrap();
    }
}
