//! The messages of netfilter queues. The constants are from `linux/netfilter/nfnetlink_queue.h`.

use std::io;

use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST};
use rtnetlink::sys::Socket;

use super::QueuedPacket;
use super::owned_table::attribute;
use super::wire::{attributes, messages, put_message};

/// `NFNL_SUBSYS_QUEUE << 8 | NFQNL_MSG_*`.
const PACKET: u16 = 3 << 8;
const VERDICT: u16 = PACKET | 1;
const CONFIGURE: u16 = PACKET | 2;
/// `NFQA_*`.
const PACKET_HEADER: u16 = 1;
const VERDICT_HEADER: u16 = 2;
pub(super) const MARK: u16 = 3;
const INPUT_DEVICE: u16 = 5;
pub(super) const PAYLOAD: u16 = 10;
/// `NFQA_CFG_*`.
const COMMAND: u16 = 1;
const PARAMETERS: u16 = 2;
pub(super) const MAX_LENGTH: u16 = 3;
pub(super) const FLAG_MASK: u16 = 4;
pub(super) const FLAGS: u16 = 5;
/// `NFQNL_CFG_CMD_BIND`.
const BIND: [u8; 4] = [1, 0, 0, 0];
/// `NFQNL_COPY_PACKET`.
const COPY_PACKET: u8 = 2;

/// Asks for the first `copied` bytes of each packet of a queue. `settings` are further attributes. The caller reads the
/// acknowledgement.
pub(super) fn bind(socket: &Socket, queue: u16, copied: u32, settings: &[u8]) -> io::Result<()> {
    let mut parameters = copied.to_be_bytes().to_vec();
    parameters.push(COPY_PACKET);

    let mut values = [attribute(COMMAND, &BIND), attribute(PARAMETERS, &parameters)].concat();
    values.extend_from_slice(settings);
    send(socket, queue, CONFIGURE, NLM_F_ACK, &values)
}

/// Gives a packet the verdict `NF_ACCEPT` or `NF_DROP`. `changes` are attributes that replace its mark or payload.
pub(super) fn decide(socket: &Socket, queue: u16, id: u32, verdict: i32, changes: &[u8]) -> io::Result<()> {
    let mut values = attribute(VERDICT_HEADER, &[verdict.to_be_bytes(), id.to_be_bytes()].concat());
    values.extend_from_slice(changes);
    send(socket, queue, VERDICT, 0, &values)
}

fn send(socket: &Socket, queue: u16, kind: u16, flags: u16, values: &[u8]) -> io::Result<()> {
    let mut body = [[0, 0], queue.to_be_bytes()].concat();
    body.extend_from_slice(values);

    let mut message = Vec::new();
    put_message(&mut message, kind, NLM_F_REQUEST | flags, &body);
    socket.send(&message, 0).map(drop)
}

/// The packet in a datagram. The kernel sends at most one in each.
pub(super) fn packet(datagram: &[u8]) -> Option<QueuedPacket> {
    let body = messages(datagram).find(|message| message.kind == PACKET)?.body.get(4..)?;
    let value = |wanted| attributes(body).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
    let integer = |wanted| value(wanted)?.first_chunk().copied().map(u32::from_be_bytes);

    Some(QueuedPacket {
        id: integer(PACKET_HEADER)?,
        arrived_on: integer(INPUT_DEVICE),
        bytes: value(PAYLOAD).unwrap_or_default().to_vec(),
    })
}
