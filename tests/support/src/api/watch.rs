//! Watch streams.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::Response;
use serde_json::json;

use super::http::Query;
use super::store::status;
use super::{FakeApi, State};

impl FakeApi {
    pub(super) fn watch(&self, state: &State, plural: String, query: &Query) -> Response<Body> {
        let (times_out, hang_ups) = (!state.lenient, state.hang_ups.len());
        let from: u64 = query.get("resourceVersion").and_then(|v| v.parse().ok()).unwrap_or(0);
        let window = query.get("timeoutSeconds").and_then(|v| v.parse().ok()).unwrap_or(300);
        let (sender, receiver) = tokio::sync::mpsc::channel::<Result<Bytes, Infallible>>(64);
        let this = self.clone();
        let mut wake = self.wake.subscribe();
        tokio::spawn(async move {
            let end = tokio::time::Instant::now() + Duration::from_secs(window);
            let mut seen = from;
            loop {
                let (expired, muted, chopped, hung_up, lines) = {
                    let state = this.state();
                    let last = state.hang_ups.get(hang_ups).copied();
                    let log = state.store.log.get(&plural).map(Vec::as_slice).unwrap_or_default();
                    let new = &log[log.partition_point(|(version, ..)| *version <= seen)..];
                    let lines: Vec<(u64, String)> = new
                        .iter()
                        .take_while(|(version, ..)| last.is_none_or(|last| *version <= last))
                        .map(|(version, kind, object)| {
                            (*version, json!({"type": kind, "object": object}).to_string() + "\n")
                        })
                        .collect();
                    (
                        seen < state.store.compacted,
                        state.faults.mute,
                        state.faults.chop,
                        last.is_some(),
                        lines,
                    )
                };
                if muted {
                    // A connection that was muted stays dead, like a real severed one.
                    std::future::pending::<()>().await;
                }
                if expired {
                    let (_, gone) = status(410, "Expired", "too old resource version", None);
                    let line = json!({"type": "ERROR", "object": gone}).to_string() + "\n";
                    let _ = sender.send(Ok(line.into())).await;
                    return;
                }
                for (version, line) in lines {
                    seen = version;
                    let line = Bytes::from(line);
                    let size = if chopped { 5 } else { line.len() };
                    for start in (0..line.len()).step_by(size) {
                        let piece = line.slice(start..line.len().min(start + size));
                        if sender.send(Ok(piece)).await.is_err() {
                            return;
                        }
                    }
                }
                if hung_up {
                    return;
                }
                tokio::select! {
                    () = sender.closed() => return,
                    _ = wake.recv() => {}
                    () = tokio::time::sleep_until(end), if times_out => {
                        let version = this.state().store.version.to_string();
                        let bookmark = json!({"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": version}}});
                        let _ = sender.send(Ok((bookmark.to_string() + "\n").into())).await;
                        return;
                    }
                }
            }
        });
        let stream = futures::stream::unfold(receiver, |mut receiver| async move {
            receiver.recv().await.map(|item| (item, receiver))
        });
        Response::builder().status(200).body(Body::from_stream(stream)).unwrap()
    }
}
