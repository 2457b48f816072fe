//! Reads OVS's IPFIX messages.
//!
//! `netflow_parser` reads the templates. It would decode every field of a record, so the few that matter are sliced out here.

use std::collections::HashMap;
use std::net::IpAddr;

use netflow_parser::variable_versions::ipfix::lookup::{IANAIPFixField as Field, IPFixField};
use netflow_parser::variable_versions::ipfix::{FlowSetBody, TemplateField, TemplateRecord};
use netflow_parser::{NetflowPacket, NetflowParser};

const TEMPLATE_SET: u16 = 2;
const FIRST_DATA_SET: u16 = 256;
const VARIABLE_LENGTH: u16 = u16::MAX;

/// Equal packets that an ACL has sampled.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Sample {
    /// The tunnel key of the logical switch, which tells VPCs with the same addresses apart.
    pub(super) datapath: u32,
    pub(super) point: u32,
    pub(super) addresses: [IpAddr; 2],
    pub(super) protocol: u8,
    pub(super) port: u16,
    pub(super) packets: u32,
}

/// The templates by ID. OVS uses the same in all observation domains.
#[derive(Default)]
pub(super) struct Parser(HashMap<u16, Vec<TemplateField>>);

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

impl Parser {
    /// The samples of IP packets, and the number of messages that could not be read to their end.
    pub(super) fn read(&mut self, message: &[u8]) -> (Vec<Sample>, u64) {
        let mut samples = Vec::new();
        let whole = self.sets(message, &mut samples).is_some();
        (samples, (!whole).into())
    }

    fn sets(&mut self, message: &[u8], samples: &mut Vec<Sample>) -> Option<()> {
        let mut rest = message.get(12..)?;
        let domain = u32::from_be_bytes(take(&mut rest)?);
        while !rest.is_empty() {
            let id = u16::from_be_bytes(take(&mut rest)?);
            let length = u16::from_be_bytes(take(&mut rest)?);
            let mut set = rest.split_off(..usize::from(length).checked_sub(4)?)?;
            match id {
                TEMPLATE_SET => self.learn(message),
                // Domain 0 has the exporter's statistics. The high byte is the ID of OVN's sampling application.
                FIRST_DATA_SET.. if domain != 0 => {
                    let template =
                        self.0.get(&id).filter(|fields| fields.iter().any(|it| it.field_length > 0))?;
                    while !set.is_empty() {
                        samples.extend(sample(domain & 0x00ff_ffff, &record(template, &mut set)?));
                    }
                }
                _ => {}
            }
        }
        Some(())
    }

    fn learn(&mut self, message: &[u8]) {
        for packet in NetflowParser::default().parse_bytes(message).packets {
            let NetflowPacket::IPFix(message) = packet else { continue };
            for set in message.flowsets {
                let FlowSetBody::TemplateSet { records } = set.body else { continue };
                let templates = records.iter().filter_map(TemplateRecord::definition);
                self.0.extend(templates.map(|template| (template.template_id, template.fields.clone())));
            }
        }
    }
}

/// Takes one record off a set.
fn record<'a>(template: &[TemplateField], set: &mut &'a [u8]) -> Option<Vec<(IPFixField, &'a [u8])>> {
    let field = |field: &TemplateField| {
        let length = match field.field_length {
            VARIABLE_LENGTH => match take(set)? {
                [u8::MAX] => u16::from_be_bytes(take(set)?),
                [short] => short.into(),
            },
            fixed => fixed,
        };
        Some((field.field_type, set.split_off(..usize::from(length))?))
    };
    template.iter().map(field).collect()
}

fn sample(datapath: u32, record: &[(IPFixField, &[u8])]) -> Option<Sample> {
    let value = |wanted| record.iter().find(|(field, _)| *field == IPFixField::IANA(wanted)).map(|it| it.1);
    let address = |v4, v6| match value(v4) {
        Some(mut bytes) => take::<4>(&mut bytes).map(IpAddr::from),
        None => take::<16>(&mut value(v6)?).map(IpAddr::from),
    };
    let port = value(Field::DestinationTransportPort).and_then(|mut bytes| take(&mut bytes));
    let packets = value(Field::PacketDeltaCount).and_then(|mut bytes| take(&mut bytes));
    Some(Sample {
        datapath,
        point: u32::from_be_bytes(take(&mut value(Field::ObservationPointId)?)?),
        addresses: [
            address(Field::SourceIpv4address, Field::SourceIpv6address)?,
            address(Field::DestinationIpv4address, Field::DestinationIpv6address)?,
        ],
        protocol: *value(Field::ProtocolIdentifier)?.first()?,
        port: port.map_or(0, u16::from_be_bytes),
        packets: packets.map_or(1, u64::from_be_bytes).try_into().unwrap_or(u32::MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message with templates and then one with a DNS query, as Open vSwitch 3.5 sent them.
    const CAPTURE: &[u8] = include_bytes!("capture.ipfix");

    #[test]
    fn a_record_is_read_once_its_template_is_known() {
        let (templates, data) = CAPTURE.split_at(u16::from_be_bytes([CAPTURE[2], CAPTURE[3]]).into());
        let mut parser = Parser::default();
        assert_eq!(parser.read(data), (vec![], 1));
        assert_eq!(parser.read(templates), (vec![], 0));
        let addresses = [[10, 16, 0, 8].into(), [10, 16, 0, 14].into()];
        let expected =
            Sample { datapath: 3, point: 0xdc32_4a65, addresses, protocol: 17, port: 53, packets: 1 };
        assert_eq!(parser.read(data), (vec![expected], 0));
        assert!((17..data.len()).all(|length| parser.read(&data[..length]) == (vec![], 1)));
    }
}
