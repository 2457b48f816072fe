//! Enough of an IPFIX collector (RFC 7011) to read the numbers in Open vSwitch's records.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use e2e::cluster::PATIENCE;

pub(super) const PACKET_DELTA_COUNT: u64 = 2;
pub(super) const PROTOCOL: u64 = 4;
pub(super) const DESTINATION_PORT: u64 = 11;

const VERSION: u64 = 10;
const TEMPLATE_SET: u64 = 2;
const ENTERPRISE_BIT: u64 = 0x8000;
const VARIABLE_LENGTH: u64 = 0xffff;

/// The values by information element. Only the last eight bytes of a longer value are kept.
pub(super) type Record = BTreeMap<u64, u64>;

/// The information elements of each template, with their lengths.
type Templates = BTreeMap<u64, Vec<(u64, u64)>>;

fn take<'a>(bytes: &mut &'a [u8], length: u64) -> Result<&'a [u8]> {
    bytes.split_off(..usize::try_from(length)?).context("the message is truncated")
}

fn number(bytes: &mut &[u8], length: u64) -> Result<u64> {
    Ok(take(bytes, length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn read_template(set: &mut &[u8], templates: &mut Templates) -> Result<()> {
    let id = number(set, 2)?;
    let mut fields = Vec::new();
    for _ in 0..number(set, 2)? {
        let element = number(set, 2)?;
        fields.push((element, number(set, 2)?));
        if element & ENTERPRISE_BIT != 0 {
            take(set, 4)?;
        }
    }
    templates.insert(id, fields);
    Ok(())
}

fn read_record(set: &mut &[u8], fields: &[(u64, u64)]) -> Result<Record> {
    let mut record = Record::new();
    for &(element, length) in fields {
        let length = if length == VARIABLE_LENGTH { number(set, 1)? } else { length };
        record.insert(element, number(set, length)?);
    }
    Ok(record)
}

fn read_message(mut message: &[u8], templates: &mut Templates) -> Result<Vec<Record>> {
    ensure!(number(&mut message, 2)? == VERSION, "the datagram is not IPFIX");
    take(&mut message, 14)?;
    let mut records = Vec::new();
    while !message.is_empty() {
        let id = number(&mut message, 2)?;
        let length = number(&mut message, 2)?;
        let mut set = take(&mut message, length.saturating_sub(4))?;
        // Fewer bytes are padding.
        while set.len() >= 4 {
            match templates.get(&id) {
                Some(fields) => records.push(read_record(&mut set, fields)?),
                None if id == TEMPLATE_SET => read_template(&mut set, templates)?,
                None => break,
            }
        }
    }
    Ok(records)
}

/// Reads the datagrams that a socket has received, and further ones, until a record is `wanted`.
pub(super) fn find(socket: &UdpSocket, wanted: impl Fn(&Record) -> bool) -> Result<Record> {
    let begun = Instant::now();
    let mut templates = Templates::new();
    let mut buffer = vec![0; 65_536];
    socket.set_read_timeout(Some(Duration::from_secs(10)))?;
    while begun.elapsed() < PATIENCE {
        let length = socket.recv(&mut buffer).context("the collector gets nothing")?;
        if let Some(record) = read_message(&buffer[..length], &mut templates)?.into_iter().find(&wanted) {
            return Ok(record);
        }
    }
    bail!("the collector got {} templates, but no such record", templates.len())
}
