//! The starts and ends of tracked connections.

use libc::NETLINK_NETFILTER;
use nix::sys::socket::{setsockopt, sockopt};
use rtnetlink::sys::{Socket, SocketAddr};

use super::netfilter::{DELETE_FLOW, ID, attribute};
use super::wire::messages;
use super::{Error, Flow, Result};

/// `NF_NETLINK_CONNTRACK_NEW | NF_NETLINK_CONNTRACK_DESTROY`.
const GROUPS: u32 = 1 | 4;
/// `CTA_COUNTERS_ORIG` and `CTA_COUNTERS_REPLY`.
const COUNTERS: [u16; 2] = [9, 10];
/// Room for some thousands of events.
const BUFFER: usize = 4 << 20;

/// The traffic of one direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlowCounters {
    /// The number of packets.
    pub packets: u64,
    /// The number of bytes.
    pub bytes: u64,
}

/// The start or the end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlowEvent {
    /// The connection.
    pub flow: Flow,
    /// The kernel's ID of the entry, which both events have.
    pub id: u32,
    /// Whether this is the end.
    pub has_ended: bool,
    /// The original and the reply direction at the end, if `nf_conntrack_acct` is on.
    pub counters: Option<[FlowCounters; 2]>,
}

impl FlowEvent {
    fn parse(kind: u16, attributes: &[u8]) -> Option<Self> {
        let [original, reply] = COUNTERS.map(|direction| {
            let counters = attribute(attributes, direction)?;
            let number = |kind| attribute(counters, kind)?.try_into().ok().map(u64::from_be_bytes);
            Some(FlowCounters { packets: number(1)?, bytes: number(2)? })
        });
        Some(Self {
            flow: Flow::parse(attributes)?,
            id: u32::from_be_bytes(attribute(attributes, ID)?.try_into().ok()?),
            has_ended: kind == DELETE_FLOW,
            counters: original.zip(reply).map(Into::into),
        })
    }
}

/// A blocking subscription to the connections of one namespace.
#[derive(Debug)]
pub struct FlowEvents {
    socket: Socket,
    buffer: Vec<u8>,
}

impl FlowEvents {
    /// Subscribes in the calling thread's namespace.
    ///
    /// # Errors
    /// Without `CAP_NET_ADMIN`.
    pub fn open() -> Result<Self> {
        let subscribe = || {
            let socket = Socket::new(NETLINK_NETFILTER)?;
            socket.bind(&SocketAddr::new(0, GROUPS))?;
            // In a user namespace, the system's limit applies.
            setsockopt(&socket, sockopt::RcvBufForce, &BUFFER)
                .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &BUFFER))?;
            Ok(Self { socket, buffer: vec![0; 1 << 16] })
        };
        subscribe().map_err(|source| Error::io("subscribe to conntrack events", source))
    }

    /// Waits for events. `None` means that the kernel has dropped some.
    ///
    /// # Errors
    /// If the socket fails.
    pub fn receive(&mut self) -> Result<Option<Vec<FlowEvent>>> {
        match self.socket.recv(&mut self.buffer, 0) {
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => Ok(None),
            Err(error) => Err(Error::io("read conntrack events", error)),
            Ok(length) => {
                let events = messages(&self.buffer[..length])
                    .filter_map(|it| FlowEvent::parse(it.kind, it.body.get(4..)?));
                Ok(Some(events.collect()))
            }
        }
    }
}
