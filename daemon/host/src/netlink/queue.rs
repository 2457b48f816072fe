//! A netfilter queue: the kernel holds each packet that an `NFQUEUE` rule matches until it gets a verdict.

use std::io;

use libc::NETLINK_NETFILTER;
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, TokioSocket};

use super::owned_table;
use super::queue_messages::{self, MARK, packet};
use super::wire::messages;

/// How much of each packet is copied, which is enough for its headers.
const COPIED_BYTES: u32 = 128;

/// A bound queue. Dropping it drops the packets that it holds.
pub struct Queue {
    socket: TokioSocket,
    number: u16,
}

impl Queue {
    /// Binds a queue in the calling thread's namespace.
    pub async fn bind(number: u16) -> io::Result<Self> {
        let socket = TokioSocket::new(NETLINK_NETFILTER)?;
        socket.socket_ref().bind_auto()?;
        // An overflow only drops packets, which their senders repeat.
        socket.socket_ref().set_no_enobufs(true)?;
        queue_messages::bind(socket.socket_ref(), number, COPIED_BYTES, &[])?;
        let queue = Self { socket, number };

        // A packet may arrive before the acknowledgement, and must not stay in the queue.
        loop {
            let bytes = queue.receive().await?;
            match messages(&bytes).find_map(|message| message.errno()) {
                Some(0) => return Ok(queue),
                Some(errno) => return Err(io::Error::from_raw_os_error(errno)),
                None => packet(&bytes).map_or(Ok(()), |packet| queue.accept(packet.id, None))?,
            }
        }
    }

    /// The ID and the first bytes of the next packet. Cancel safe.
    pub async fn next(&self) -> io::Result<(u32, Vec<u8>)> {
        loop {
            if let Some(packet) = packet(&self.receive().await?) {
                return Ok((packet.id, packet.bytes));
            }
        }
    }

    /// Lets a packet go on, with a new mark if one is given.
    pub fn accept(&self, id: u32, mark: Option<u32>) -> io::Result<()> {
        let mark = mark.map(|mark| owned_table::number(MARK, mark)).unwrap_or_default();
        queue_messages::decide(self.socket.socket_ref(), self.number, id, libc::NF_ACCEPT, &mark)
    }

    async fn receive(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; 1024];
        let length = self.socket.recv(&mut bytes).await?;
        bytes.truncate(length);
        Ok(bytes)
    }
}
