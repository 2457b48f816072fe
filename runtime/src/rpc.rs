//! JSON-RPC 2.0 over a Unix socket, for the diagnostics APIs.
//!
//! Every request, response and notification is one line of JSON, so `socat - UNIX:PATH` works as a client.
//! Responses may arrive out of order and are matched by `id`. Batches are not supported.

use std::sync::Arc;
use std::time::Duration;

use jsonrpsee::core::{RegisterMethodError, to_json_raw_value};
use jsonrpsee::types::ErrorObjectOwned;
use jsonrpsee::types::error::{INVALID_PARAMS_CODE, PARSE_ERROR_CODE};
use jsonrpsee::{Methods, RpcModule};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};
use tokio_util::sync::CancellationToken;

/// Memory limits per connection.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum length of a request in bytes.
    pub line: u64,
    /// Messages buffered for a slow client.
    pub buffer: usize,
}

/// An "invalid params" error.
pub fn invalid_params(message: String) -> ErrorObjectOwned {
    ErrorObjectOwned::owned(INVALID_PARAMS_CODE, message, None::<()>)
}

/// Registers `subscribe_changes` and `unsubscribe_changes`, which forward a feed as `changes` notifications.
/// A slow subscriber loses changes and receives `{"change": "lagged", "missed": n}`.
///
/// # Errors
/// If the methods are already registered.
pub fn register_changes<T: Send + Sync + 'static>(
    module: &mut RpcModule<T>,
    subscribe: fn(&T) -> broadcast::Receiver<Arc<Value>>,
) -> Result<(), RegisterMethodError> {
    module.register_subscription(
        "subscribe_changes",
        "changes",
        "unsubscribe_changes",
        move |_, pending, source, _| async move {
            let mut changes = subscribe(&source);
            let sink = pending.accept().await?;
            loop {
                let change = tokio::select! {
                    () = sink.closed() => break,
                    change = changes.recv() => change,
                };
                let change = match change {
                    Ok(change) => change,
                    Err(RecvError::Lagged(missed)) => json!({ "change": "lagged", "missed": missed }).into(),
                    Err(RecvError::Closed) => break,
                };
                if sink.send(to_json_raw_value(&change)?).await.is_err() {
                    break;
                }
            }
            Ok(())
        },
    )?;
    Ok(())
}

/// Serves connections until `stop`.
pub async fn serve(listener: UnixListener, methods: Methods, limits: Limits, stop: CancellationToken) {
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, _)) => {
                let served = connection(stream, methods.clone(), limits);
                tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
                    if let Err(error) = served.await {
                        tracing::debug!(%error, "diagnostics connection failed");
                    }
                }));
            }
            Err(error) => {
                // Usually out of file descriptors; wait for some to be closed.
                tracing::warn!(%error, "failed to accept a diagnostics connection");
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    }
}

async fn connection(stream: UnixStream, methods: Methods, limits: Limits) -> std::io::Result<()> {
    let (read, mut write) = stream.into_split();
    let (responses, mut outgoing) = mpsc::channel::<Box<RawValue>>(limits.buffer);
    let writer = tokio::spawn(async move {
        while let Some(message) = outgoing.recv().await {
            write.write_all(message.get().as_bytes()).await?;
            write.write_all(b"\n").await?;
        }
        write.shutdown().await
    });
    let closed = CancellationToken::new();
    let close = closed.clone().drop_guard();
    let mut reader = BufReader::new(read);
    loop {
        let mut line = String::new();
        if (&mut reader).take(limits.line).read_line(&mut line).await? == 0 {
            break;
        }
        if !line.trim().is_empty() {
            tokio::spawn(call(methods.clone(), line, responses.clone(), closed.clone()));
        }
    }
    // The client closed its sending half: answer pending calls, but end subscriptions.
    drop((responses, close));
    writer.await.map_err(std::io::Error::other)?
}

/// Answers one request, then forwards its notifications until `closed`.
async fn call(
    methods: Methods,
    request: String,
    out: mpsc::Sender<Box<RawValue>>,
    closed: CancellationToken,
) {
    match methods.raw_json_request(request.trim(), out.max_capacity()).await {
        Ok((mut message, mut notifications)) => {
            while out.send(message).await.is_ok() {
                // Dropping `notifications` ends the subscription.
                message = tokio::select! {
                    () = closed.cancelled() => break,
                    () = out.closed() => break,
                    next = notifications.recv() => match next {
                        Some(next) => next,
                        None => break,
                    },
                };
            }
        }
        Err(problem) => {
            let message = format!("invalid JSON-RPC request: {problem}");
            let error = json!({ "code": PARSE_ERROR_CODE, "message": message });
            if let Ok(response) = to_json_raw_value(&json!({ "jsonrpc": "2.0", "id": null, "error": error }))
            {
                let _ = out.send(response).await;
            }
        }
    }
}
