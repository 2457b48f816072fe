//! Passes a namespace's DNS packets through this process, by a netfilter queue.
//!
//! Packets go on unseen if they exceed a rate, if the queue is full, or once the process has ended.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use libc::NETLINK_NETFILTER;
use rtnetlink::sys::Socket;

use super::owned_table::{
    self, Chain, EQUAL, OUTPUT, PREROUTING, PROTOCOL, REGISTER, TRANSPORT, attribute, expression, header,
    meta, number, text,
};
use super::queue_messages::{self, FLAG_MASK, FLAGS, MAX_LENGTH, PAYLOAD};

const TABLE: &str = "weir-dns";
const QUEUE: u16 = 0x5765;
const DNS_PORT: u16 = 53;
/// After the reassembly of fragments. It is before connection tracking, which can drop one of two queued packets of a
/// new connection.
const PRIORITY: i32 = -350;
const PACKETS_PER_SECOND: u32 = 5000;
const MAX_WAITING: u32 = 256;
const WHOLE_PACKET: u32 = 0xffff;
/// `NFQA_CFG_F_FAIL_OPEN` and `NFT_QUEUE_FLAG_BYPASS`.
const FAIL_OPEN: u32 = 1;
const BYPASS: u16 = 1;
const MAX_MESSAGE: usize = 68 << 10;

/// A packet that waits for [`DnsQueue::release`] or [`DnsQueue::discard`].
#[derive(Debug)]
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
pub struct DnsQueue {
    socket: Socket,
    _table: Socket,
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
        let socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.set_no_enobufs(true)?;

        let settings =
            [number(MAX_LENGTH, MAX_WAITING), number(FLAG_MASK, FAIL_OPEN), number(FLAGS, FAIL_OPEN)];
        queue_messages::bind(&socket, QUEUE, WHOLE_PACKET, &settings.concat())?;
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
        let mut buffer = vec![0; MAX_MESSAGE];
        loop {
            let length = self.socket.recv(&mut buffer, libc::MSG_DONTWAIT)?;
            // Other messages are errors for the verdicts of packets that the kernel has flushed.
            if let Some(packet) = queue_messages::packet(&buffer[..length]) {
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
        queue_messages::decide(&self.socket, QUEUE, id, libc::NF_ACCEPT, &payload)
    }

    /// Drops a packet.
    ///
    /// # Errors
    /// If the request cannot be sent.
    pub fn discard(&self, id: u32) -> io::Result<()> {
        queue_messages::decide(&self.socket, QUEUE, id, libc::NF_DROP, &[])
    }
}

impl AsFd for DnsQueue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
