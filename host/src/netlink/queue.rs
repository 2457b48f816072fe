//! A netfilter queue: the kernel holds each packet that an `NFQUEUE` rule matches until it gets a verdict.
//!
//! The constants are from `linux/netfilter/nfnetlink_queue.h`.

use std::io;

use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, TokioSocket};

use super::wire::{attributes, messages, put_attribute, put_message};

/// `NFNL_SUBSYS_QUEUE << 8 | NFQNL_MSG_*`.
const PACKET: u16 = 3 << 8;
const VERDICT: u16 = PACKET | 1;
const CONFIG: u16 = PACKET | 2;
/// `NLM_F_REQUEST` and `NLM_F_ACK`.
const REQUEST: u16 = 1;
const ACK: u16 = 4;
/// `NFQA_*`.
const PACKET_HDR: u16 = 1;
const VERDICT_HDR: u16 = 2;
const MARK: u16 = 3;
const PAYLOAD: u16 = 10;
/// `NFQA_CFG_*`.
const CFG_CMD: u16 = 1;
const CFG_PARAMS: u16 = 2;
/// `NFQNL_CFG_CMD_BIND`.
const BIND: [u8; 4] = [1, 0, 0, 0];
/// Copy the first 128 bytes of each packet (`NFQNL_COPY_PACKET`).
const COPY_HEADERS: [u8; 5] = [0, 0, 0, 128, 2];
/// `NF_ACCEPT`.
const ACCEPT: u32 = 1;

/// A bound queue. Dropping it drops the packets that it holds.
#[non_exhaustive]
pub struct Queue {
    socket: TokioSocket,
    number: u16,
}

impl Queue {
    /// Binds a queue in the calling thread's namespace.
    pub async fn bind(number: u16) -> io::Result<Self> {
        let mut socket = TokioSocket::new(NETLINK_NETFILTER)?;
        socket.socket_mut().bind_auto()?;
        // An overflow only drops packets, which their senders repeat.
        socket.socket_ref().set_no_enobufs(true)?;
        let queue = Self { socket, number };
        queue.send(CONFIG, REQUEST | ACK, &[(CFG_CMD, &BIND), (CFG_PARAMS, &COPY_HEADERS)])?;
        // A packet may arrive before the acknowledgement, and must not stay in the queue.
        loop {
            let bytes = queue.receive().await?;
            match messages(&bytes).find_map(|message| message.errno()) {
                Some(0) => return Ok(queue),
                Some(errno) => return Err(io::Error::from_raw_os_error(errno)),
                None => packet(&bytes).map_or(Ok(()), |(id, _)| queue.accept(id, None))?,
            }
        }
    }

    /// The ID and the first bytes of the next packet. Cancel safe.
    pub async fn next(&self) -> io::Result<(u32, Vec<u8>)> {
        loop {
            if let Some(packet) = packet(&self.receive().await?) {
                return Ok(packet);
            }
        }
    }

    /// Lets a packet go on, with a new mark if one is given.
    pub fn accept(&self, id: u32, mark: Option<u32>) -> io::Result<()> {
        let (header, mark) = ([ACCEPT.to_be_bytes(), id.to_be_bytes()].concat(), mark.map(u32::to_be_bytes));
        let mut values = vec![(VERDICT_HDR, header.as_slice())];
        values.extend(mark.as_ref().map(|mark| (MARK, mark.as_slice())));
        self.send(VERDICT, REQUEST, &values)
    }

    async fn receive(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(1024);
        self.socket.recv(&mut bytes).await?;
        Ok(bytes)
    }

    fn send(&self, kind: u16, flags: u16, values: &[(u16, &[u8])]) -> io::Result<()> {
        let mut body = [[0, 0], self.number.to_be_bytes()].concat();
        values.iter().for_each(|(kind, value)| put_attribute(&mut body, *kind, value));
        let mut request = Vec::new();
        put_message(&mut request, kind, flags, &body);
        self.socket.socket_ref().send(&request, 0).map(drop)
    }
}

/// The kernel sends one packet per datagram.
fn packet(datagram: &[u8]) -> Option<(u32, Vec<u8>)> {
    let body = messages(datagram).find(|message| message.kind == PACKET)?.body.get(4..)?;
    let value = |wanted| attributes(body).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
    let id = u32::from_be_bytes(*value(PACKET_HDR)?.first_chunk()?);
    Some((id, value(PAYLOAD).unwrap_or_default().to_vec()))
}
