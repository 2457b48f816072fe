//! A wrapper around rtnetlink.
//!
//! A [`Netlink`] handle is bound to one namespace. The netlink crates break their API often, so their types do not
//! leave this module.

mod addr;
mod blocking;
mod dns_queue;
mod error;
mod exact;
mod flow_events;
mod hints;
mod kinds;
mod link;
mod monitor;
mod neigh;
mod netfilter;
mod owned_table;
mod peer;
mod place;
mod queue;
mod queue_messages;
mod redirect;
mod route;
mod rule;
mod sockets;
mod tc;
mod types;
mod virtual_function;
pub(crate) mod wire;
mod zone_limits;

pub use addr::Address;
pub use dns_queue::{DnsQueue, QueuedPacket};
pub use error::{Error, Result};
pub use exact::{Carried, ExactAddress, ExactRoute, Placed};
pub use flow_events::{FlowCounters, FlowEvent, FlowEvents};
pub use hints::{ALL_LINKS, Hints};
pub use kinds::{NewVlan, VlanLink};
pub use link::{Link, Veth};
pub use monitor::{Change, Monitor, waiting};
pub use neigh::{Pace, Reachability};
pub use netfilter::{Flow, Netfilter, Tuple};
pub use queue::Queue;
pub use route::{MAIN_TABLE, Route, RouteKind, Scope, protocol};
pub use rule::Rule;
pub use sockets::{tcp_connection, tcp_listeners};
pub use tc::{Netem, Tbf};
pub use types::Mac;
pub use virtual_function::VfSetting;
pub use zone_limits::ZoneLimits;

use std::time::Duration;

use futures::{Stream, StreamExt};
use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::proto::NetlinkProtoError;
use tokio_util::sync::CancellationToken;

use crate::sys::Namespace;

/// How often a dump is repeated that a change has interrupted.
const DUMP_REPEATS: u64 = 50;

/// A netlink socket of one namespace. Cheap to clone; requests run in parallel.
#[derive(Clone, Debug)]
pub struct Netlink {
    handle: rtnetlink::Handle,
    /// The kernel runs one dump per socket at a time and refuses a second
    /// (`EBUSY`).
    dumps: std::sync::Arc<tokio::sync::Mutex<()>>,
    /// Ends the socket's driver task with the last clone.
    _driver: std::sync::Arc<Driver>,
    /// Cancelled when the driver task ends, after which all requests fail.
    ended: CancellationToken,
}

#[derive(Debug)]
struct Driver(tokio::task::AbortHandle);

impl Drop for Driver {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Netlink {
    /// Opens a socket in the calling thread's namespace and drives it on the
    /// current tokio runtime.
    ///
    /// # Errors
    /// If the socket cannot be opened.
    pub fn open() -> Result<Self> {
        Self::open_on(&tokio::runtime::Handle::current())
    }

    /// Opens a socket in the calling thread's namespace (the thread may be a
    /// helper inside another one) and drives it on `runtime`.
    ///
    /// # Errors
    /// If the socket cannot be opened.
    pub fn open_on(runtime: &tokio::runtime::Handle) -> Result<Self> {
        let _guard = runtime.enter();
        let (connection, handle, _) =
            rtnetlink::new_connection().map_err(|source| Error::io("open a netlink socket", source))?;
        Ok(Self::driven(handle, connection, runtime))
    }

    /// Resolves if the socket's driver task ends unexpectedly.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        self.ended.clone().cancelled_owned()
    }

    /// A socket whose connection `runtime` drives from now on.
    fn driven(
        handle: rtnetlink::Handle,
        connection: impl Future<Output = std::result::Result<(), NetlinkProtoError>> + Send + 'static,
        runtime: &tokio::runtime::Handle,
    ) -> Self {
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        let driver = runtime.spawn(async move {
            let _guard = guard;
            if let Err(error) = connection.await {
                tracing::warn!(%error, "a netlink socket failed");
            }
        });
        let driver = std::sync::Arc::new(Driver(driver.abort_handle()));
        Self { handle, dumps: std::sync::Arc::default(), _driver: driver, ended }
    }

    /// Opens a socket inside `namespace`.
    ///
    /// # Errors
    /// If the namespace cannot be entered or the socket not be opened.
    pub async fn in_namespace(namespace: &Namespace) -> Result<Self> {
        let runtime = tokio::runtime::Handle::current();
        namespace
            .run_async(move || Self::open_on(&runtime))
            .await
            .map_err(|source| Error::io("enter the namespace", source))?
    }

    /// Runs a dump, and keeps what `read` makes of its messages.
    ///
    /// Dumps run one at a time, and to completion even if the caller is cancelled: the kernel rejects a new dump
    /// while one is in progress.
    async fn list<M, T, S>(
        &self,
        what: impl Into<String>,
        request: impl Fn(rtnetlink::Handle) -> S + Send + 'static,
        mut read: impl FnMut(M) -> Option<T> + Send + 'static,
    ) -> Result<Vec<T>>
    where
        M: Send + 'static,
        T: Send + 'static,
        S: Stream<Item = std::result::Result<M, rtnetlink::Error>> + Send + 'static,
    {
        let this = self.clone();
        let task = tokio::spawn(async move {
            let _dump = this.dumps.lock().await;
            let mut repeats = 0;
            loop {
                let messages = request(this.handle.clone());
                match collect(messages, &mut read).await {
                    Err(error) if is_interruption(&error) && repeats < DUMP_REPEATS => repeats += 1,
                    result => return result,
                }
                tokio::time::sleep(Duration::from_millis(repeats)).await;
            }
        });

        match task.await {
            Ok(listed) => listed.map_err(|error| Error::netlink(what, error)),
            Err(ended) => Err(Error::io(what, std::io::Error::other(ended))),
        }
    }

    /// Sends a message that the library has no builder for, and returns the answer unless it is an acknowledgement.
    async fn ask(
        &self,
        message: RouteNetlinkMessage,
        flags: u16,
        operation: String,
    ) -> Result<Option<RouteNetlinkMessage>> {
        let mut request = NetlinkMessage::from(message);
        request.header.flags = NLM_F_REQUEST | flags;

        let error = |error| Error::netlink(operation.clone(), error);
        let mut answers = std::pin::pin!(self.handle.request(request).map_err(error)?);
        match answers.next().await.transpose().map_err(error)?.map(|answer| answer.payload) {
            Some(NetlinkPayload::InnerMessage(answer)) => Ok(Some(answer)),
            Some(NetlinkPayload::Error(refusal)) => Err(error(rtnetlink::Error::NetlinkError(refusal))),
            _ => Ok(None),
        }
    }

    /// Sends a change that the library has no builder for and waits for the acknowledgement.
    async fn acknowledged(&self, message: RouteNetlinkMessage, flags: u16, operation: String) -> Result<()> {
        self.ask(message, NLM_F_ACK | flags, operation).await.map(drop)
    }
}

async fn collect<M, T>(
    messages: impl Stream<Item = std::result::Result<M, rtnetlink::Error>>,
    mut read: impl FnMut(M) -> Option<T>,
) -> std::result::Result<Vec<T>, rtnetlink::Error> {
    let mut messages = std::pin::pin!(messages);
    let mut kept = Vec::new();
    while let Some(message) = messages.next().await {
        match message {
            // Another program's link or route must not hide all the others.
            Err(rtnetlink::Error::NetlinkProtoError(error @ NetlinkProtoError::MalformedMessage { .. })) => {
                tracing::warn!(%error, "skipped a netlink message");
            }
            message => kept.extend(read(message?)),
        }
    }
    Ok(kept)
}

/// Whether a change interrupted the dump, or the kernel is still sending the rest of an interrupted one.
fn is_interruption(error: &rtnetlink::Error) -> bool {
    match error {
        rtnetlink::Error::IncompleteDump => true,
        rtnetlink::Error::NetlinkError(refusal) => refusal.code == -libc::EBUSY,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn the_end_of_the_driver_task_is_reported() {
        let netlink = Netlink::open().unwrap();
        assert!(netlink.links().await.unwrap().iter().any(|link| link.name == "lo"));
        assert!(netlink.ended().now_or_never().is_none());
        netlink._driver.0.abort();
        netlink.ended().await;
        netlink.links().await.unwrap_err();
    }
}
