//! Reads a watch response and turns its events into inputs.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use kube::client::Body;
use serde::Deserialize;
use tokio::time::Instant;

use super::super::envelope::{Line, VersionOnly, escape};
use super::super::{WINDOW, WINDOW_GRACE};
use super::{Closed, HEAD_TIMEOUT, LINE_LIMIT, Stop, Watch, key};
use crate::kube::client::ApiError;
use controller_core::model::compiled::ObjectRef;
use controller_core::model::io::Input;
use controller_core::model::watched::Object;
use controller_core::model::watched::fingerprint;

impl Watch {
    /// Watches for one window.
    pub(super) async fn follow(&mut self) -> Result<(), Stop> {
        let version = self.version.clone().unwrap_or_default();
        // Jitter, so that watches do not restart in lockstep.
        let window = WINDOW.mul_f64(rand::random_range(0.7..=1.0));
        let path = format!(
            "{}?watch=true&allowWatchBookmarks=true&resourceVersion={}&timeoutSeconds={}{}",
            self.resource.collection(),
            escape(&version),
            window.as_secs(),
            self.selector()
        );
        let started = Instant::now();
        let body = self.api.stream(&path, HEAD_TIMEOUT).await?;
        match self.read(body, window + WINDOW_GRACE).await {
            Err(Stop::Window) if started.elapsed() < Duration::from_secs(1) => {
                // Avoid a busy loop against a server that is shutting down.
                Err(ApiError::Transport("the server closed the watch immediately".to_owned()).into())
            }
            result => result,
        }
    }

    /// Reads event lines until the stream ends, or until it has waited for the server for `limit` in all.
    ///
    /// The limit must not interrupt the wait for a busy core: the next watch would resume after that event.
    async fn read(&mut self, mut body: Body, limit: Duration) -> Result<(), Stop> {
        let kind = self.resource.kind;
        let mut buffer: Vec<u8> = Vec::new();
        let mut remaining = limit;
        loop {
            let began = Instant::now();
            let frame = tokio::time::timeout(remaining, body.frame()).await;
            remaining = remaining.saturating_sub(began.elapsed());
            match frame.map_err(|_| ApiError::Timeout(limit))? {
                None => break,
                Some(Err(error)) => {
                    return Err(ApiError::Transport(crate::kube::client::chain(&error)).into());
                }
                Some(Ok(frame)) => {
                    let Ok(data) = frame.into_data() else { continue };
                    self.statuses.with(kind, |status| status.proof = Some(Instant::now()));
                    // Receiving data counts as recovery, even if the window fails later.
                    self.recovered();
                    // Handle complete lines and buffer the remainder.
                    let mut rest: &[u8] = &data;
                    while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                        let (line, tail) = rest.split_at(end);
                        rest = tail.get(1..).unwrap_or_default();
                        if buffer.is_empty() {
                            self.line(line).await?;
                        } else {
                            buffer.extend_from_slice(line);
                            let line = std::mem::take(&mut buffer);
                            self.line(&line).await?;
                        }
                    }
                    buffer.extend_from_slice(rest);
                    if buffer.len() > LINE_LIMIT {
                        return Err(ApiError::Decode("watch event is too large".to_owned()).into());
                    }
                    self.publish_content();
                }
            }
        }
        self.statuses.with(kind, |status| status.proof = Some(Instant::now()));
        if buffer.is_empty() {
            Err(Stop::Window)
        } else {
            Err(ApiError::Transport("the watch ended in the middle of an event".to_owned()).into())
        }
    }

    /// Handles one event.
    async fn line(&mut self, line: &[u8]) -> Result<(), Stop> {
        if line.iter().all(u8::is_ascii_whitespace) {
            return Ok(());
        }
        let event: Line<'_> =
            serde_json::from_slice(line).map_err(|error| ApiError::Decode(format!("event: {error}")))?;
        let json = event.object.get();
        match event.r#type {
            "ADDED" | "MODIFIED" => {
                self.wait_for_room(json.len()).await?;
                match self.decoder.decode(json) {
                    Ok(object) => {
                        self.reached(object.meta().resource_version.to_string());
                        self.apply(object).await?;
                    }
                    Err(bad) => {
                        self.skip(&bad);
                        if let Ok(meta) = self.decoder.metadata(json) {
                            self.reached(meta.resource_version.to_string());
                        }
                    }
                }
                self.count();
            }
            "DELETED" => {
                match self.decoder.metadata(json) {
                    Ok(meta) => {
                        self.reached(meta.resource_version.to_string());
                        self.delete(meta.namespace, meta.name).await?;
                    }
                    Err(bad) => self.skip(&bad),
                }
                self.count();
            }
            "BOOKMARK" => {
                let bookmark: VersionOnly = serde_json::from_str(json)
                    .map_err(|error| ApiError::Decode(format!("bookmark: {error}")))?;
                self.reached(bookmark.metadata.resource_version);
            }
            "ERROR" => {
                #[derive(Default, Deserialize)]
                #[serde(default)]
                struct Code {
                    code: u16,
                }
                let code = serde_json::from_str::<Code>(json).unwrap_or_default().code;
                return Err(ApiError::from_answer(code, json.as_bytes()).into());
            }
            other => return Err(ApiError::Decode(format!("unknown event type {other}")).into()),
        }
        Ok(())
    }

    fn count(&self) {
        self.statuses.with(self.resource.kind, |status| status.events += 1);
    }

    fn reached(&mut self, version: String) {
        if !version.is_empty() {
            self.statuses.with(self.resource.kind, |status| status.version.clone_from(&version));
            self.version = Some(version);
        }
    }

    async fn apply(&mut self, mut object: Object) -> Result<(), Closed> {
        if let Some(old) = self.objects.get(&key(&object)) {
            object.share_with(old);
        }
        let new = fingerprint(object.meta());
        let old = self.objects.insert(key(&object), object.clone());
        if let Some(old) = &old {
            let old = fingerprint(old.meta());
            if old == new {
                return Ok(());
            }
            self.checksum = self.checksum.wrapping_sub(old);
        }
        self.checksum = self.checksum.wrapping_add(new);
        self.send(Input::Applied(object)).await
    }

    async fn delete(&mut self, namespace: Arc<str>, name: Arc<str>) -> Result<(), Closed> {
        let kind = self.resource.kind;
        if let Some(old) = self.objects.remove(&(namespace.clone(), name.clone())) {
            self.checksum = self.checksum.wrapping_sub(fingerprint(old.meta()));
        }
        self.send(Input::Deleted(ObjectRef { kind, namespace, name })).await
    }
}
