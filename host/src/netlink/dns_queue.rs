//! Passes a namespace's DNS packets through this process, by a netfilter queue.
//!
//! Packets go on unseen if they exceed a rate, if the queue is full, or once the process has ended. The constants are from
//! `linux/netfilter/nfnetlink_queue.h`.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use netlink_packet_core::NLM_F_ACK;
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;

use super::owned_table::{
    self, Chain, EQUAL, OUTPUT, PREROUTING, PROTOCOL, REGISTER, REQUEST, TRANSPORT, attribute, expression,
    header, meta, number, text,
};
use super::wire::{attributes, messages, put_message};

const TABLE: &str = "weir-dns";
const QUEUE: u16 = 0x5765;
const DNS_PORT: u16 = 53;
/// After the reassembly of fragments. It is before connection tracking, which can drop one of two queued packets of a
/// new connection.
const PRIORITY: i32 = -350;
const PACKETS_PER_SECOND: u32 = 5000;
const MAX_WAITING: u32 = 256;
/// `NFNL_SUBSYS_QUEUE << 8 | NFQNL_MSG_*`.
const PACKET: u16 = 3 << 8;
const VERDICT: u16 = PACKET | 1;
const CONFIGURE: u16 = PACKET | 2;
/// `NFQA_*`.
const PACKET_HEADER: u16 = 1;
const VERDICT_HEADER: u16 = 2;
const INPUT_DEVICE: u16 = 5;
const PAYLOAD: u16 = 10;
/// `NFQNL_CFG_CMD_BIND`, `NFQNL_COPY_PACKET` with the largest size, `NFQA_CFG_F_FAIL_OPEN` and `NFT_QUEUE_FLAG_BYPASS`.
const BIND: [u8; 4] = [1, 0, 0, 0];
const COPY_WHOLE: [u8; 5] = [0, 0, 0xff, 0xff, 2];
const FAIL_OPEN: u32 = 1;
const BYPASS: u16 = 1;
const MAX_MESSAGE: usize = 68 << 10;

/// A packet that waits for [`DnsQueue::release`] or [`DnsQueue::discard`].
#[derive(Debug)]
#[non_exhaustive]
pub struct QueuedPacket {
    /// Its number in the queue.
    pub id: u32,
    /// The index of the link on which it arrived, or `None` if it is being sent.
    pub arrived_on: Option<u32>,
    /// From the IP header on.
    pub bytes: Vec<u8>,
}

/// The queue of incoming UDP and TCP packets from port 53, and of outgoing UDP packets to it. No call blocks.
#[derive(Debug)]
#[non_exhaustive]
pub struct DnsQueue {
    socket: Socket,
    _table: Socket,
}

fn send(socket: &Socket, kind: u16, flags: u16, parts: &[Vec<u8>]) -> io::Result<()> {
    let body = [&[0, 0], &QUEUE.to_be_bytes()[..], &parts.concat()].concat();
    let mut message = Vec::new();
    put_message(&mut message, kind, REQUEST | flags, &body);
    socket.send(&message, 0).map(drop)
}

fn create_table(enqueue: &[u8]) -> io::Result<Socket> {
    const SOURCE_PORT: u32 = 0;
    const DESTINATION_PORT: u32 = 2;
    let rate = attribute(1, &u64::from(PACKETS_PER_SECOND).to_be_bytes());
    let limit =
        expression("limit", &[rate, attribute(2, &1_u64.to_be_bytes()), number(3, PACKETS_PER_SECOND)]);
    let rule = |protocol: i32, port: u32| {
        vec![
            meta(PROTOCOL, EQUAL, &[protocol as u8]),
            header(TRANSPORT, port, &DNS_PORT.to_be_bytes()),
            // The kernel reassembles fragments only for a table that reads `ct state`.
            expression("ct", &[number(1, REGISTER), number(2, 0)]),
            limit.clone(),
            enqueue.to_vec(),
        ]
    };
    let chain = |name, hook, rules| Chain { name, kind: "filter", hook, priority: PRIORITY, rules };
    let answers = vec![rule(libc::IPPROTO_UDP, SOURCE_PORT), rule(libc::IPPROTO_TCP, SOURCE_PORT)];
    let queries = vec![rule(libc::IPPROTO_UDP, DESTINATION_PORT)];
    owned_table::create(TABLE, &[chain("answers", PREROUTING, answers), chain("queries", OUTPUT, queries)])
}

impl DnsQueue {
    /// Starts queueing in the calling thread's namespace.
    ///
    /// # Errors
    /// If the kernel lacks `nfnetlink_queue`, or both `nft_queue` and `xt_NFQUEUE`.
    pub fn open() -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.set_no_enobufs(true)?;
        let settings = [
            attribute(1, &BIND),
            attribute(2, &COPY_WHOLE),
            number(3, MAX_WAITING),
            number(4, FAIL_OPEN),
            number(5, FAIL_OPEN),
        ];
        send(&socket, CONFIGURE, NLM_F_ACK, &settings)?;
        owned_table::acknowledgement(&socket)?;

        let native =
            expression("queue", &[attribute(1, &QUEUE.to_be_bytes()), attribute(3, &BYPASS.to_be_bytes())]);
        let table = create_table(&native).or_else(|_| {
            // `struct xt_NFQ_info_v3`, with its padding.
            let info = [QUEUE, 1, BYPASS, 0].map(u16::to_ne_bytes).concat();
            create_table(&expression("target", &[text(1, "NFQUEUE"), number(2, 3), attribute(3, &info)]))
        })?;
        Ok(Self { socket, _table: table })
    }

    /// The next packet.
    ///
    /// # Errors
    /// `WouldBlock` if there is none.
    pub fn receive(&self) -> io::Result<QueuedPacket> {
        let mut buffer = Vec::with_capacity(MAX_MESSAGE);
        loop {
            buffer.clear();
            self.socket.recv(&mut buffer, libc::MSG_DONTWAIT)?;
            // Other messages are errors for the verdicts of packets that the kernel has flushed.
            let message = messages(&buffer).find(|message| message.kind == PACKET);
            if let Some(packet) = message.and_then(|message| parse(message.body.get(4..)?)) {
                return Ok(packet);
            }
        }
    }

    /// Lets a packet go on, or `replacement` instead of it.
    ///
    /// # Errors
    /// If the request cannot be sent.
    pub fn release(&self, id: u32, replacement: Option<&[u8]>) -> io::Result<()> {
        let payload = replacement.map(|bytes| attribute(PAYLOAD, bytes)).unwrap_or_default();
        send(&self.socket, VERDICT, 0, &[verdict(libc::NF_ACCEPT, id), payload])
    }

    /// Drops a packet.
    ///
    /// # Errors
    /// If the request cannot be sent.
    pub fn discard(&self, id: u32) -> io::Result<()> {
        send(&self.socket, VERDICT, 0, &[verdict(libc::NF_DROP, id)])
    }
}

impl AsFd for DnsQueue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn verdict(code: i32, id: u32) -> Vec<u8> {
    attribute(VERDICT_HEADER, &[code.to_be_bytes(), id.to_be_bytes()].concat())
}

fn parse(body: &[u8]) -> Option<QueuedPacket> {
    let value = |wanted| attributes(body).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
    let integer = |wanted| value(wanted)?.first_chunk().copied().map(u32::from_be_bytes);
    Some(QueuedPacket {
        id: integer(PACKET_HEADER)?,
        arrived_on: integer(INPUT_DEVICE),
        bytes: value(PAYLOAD).unwrap_or_default().to_vec(),
    })
}
