//! Reads the DNS messages that matter to policies.

use std::net::IpAddr;

use hickory_proto::op::{Message, OpCode};
use hickory_proto::rr::{DNSClass, RData, RecordType};

const MAX_ALIASES: usize = 16;

/// A query for the addresses of one name, or its answer.
#[derive(Debug)]
pub(super) struct Lookup {
    pub(super) id: u16,
    /// A or AAAA.
    pub(super) kind: RecordType,
    /// The name and those that its aliases lead to, in lower case and with a final dot.
    pub(super) names: Vec<String>,
    /// The addresses of the last name, with their TTLs.
    pub(super) addresses: Vec<(IpAddr, u32)>,
    pub(super) truncated: bool,
}

impl Lookup {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let message = Message::from_vec(bytes).ok()?;
        let [question] = &message.queries[..] else { return None };
        let kind = question.query_type;
        if message.metadata.op_code != OpCode::Query
            || question.query_class != DNSClass::IN
            || !kind.is_ip_addr()
        {
            return None;
        }
        let target = |name: &&_| {
            message.answers.iter().find_map(|record| match &record.data {
                RData::CNAME(alias) if record.name == **name => Some(&alias.0),
                _ => None,
            })
        };
        let names = Vec::from_iter(std::iter::successors(Some(&question.name), target).take(1 + MAX_ALIASES));
        let own = message.answers.iter().filter(|record| Some(&&record.name) == names.last());
        Some(Self {
            id: message.metadata.id,
            kind,
            addresses: own.filter_map(|record| Some((record.data.ip_addr()?, record.ttl))).collect(),
            names: names.iter().map(|name| name.to_lowercase().to_ascii()).collect(),
            truncated: message.metadata.truncation,
        })
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query;
    use hickory_proto::rr::rdata::{A, CNAME};
    use hickory_proto::rr::{Name, Record};

    use super::*;
    use crate::kube::domains::Resolver;

    fn query(name: Name) -> Message {
        let mut message = Message::query();
        message.add_query(Query::query(name, RecordType::A));
        message
    }

    #[test]
    fn only_the_addresses_at_the_end_of_the_aliases_count() {
        let name = |text| Name::from_ascii(text).unwrap();
        let asked = query(name("API.example.com."));
        let mut answer = asked.into_response();
        answer.add_answers([
            Record::from_rdata(name("other.example.net."), 9, RData::A(A::new(192, 0, 2, 1))),
            Record::from_rdata(name("cdn.example.net."), 7, RData::A(A::new(192, 0, 2, 2))),
            Record::from_rdata(name("api.example.com."), 9, RData::CNAME(CNAME(name("cdn.example.net.")))),
        ]);
        let lookup = Lookup::parse(&answer.to_vec().unwrap()).unwrap();
        assert_eq!(lookup.names, ["api.example.com.", "cdn.example.net."]);
        assert_eq!(lookup.addresses, [([192, 0, 2, 2].into(), 7)]);
    }

    #[test]
    fn a_wildcard_stands_for_whole_labels() {
        let resolver = Resolver { pattern: "*.example.com.".into(), ..Resolver::default() };
        let matches = |labels: &[&str]| {
            let name = Name::from_labels(labels.iter().map(|label| label.as_bytes())).unwrap();
            resolver.matches(&Lookup::parse(&query(name).to_vec().unwrap()).unwrap().names[0])
        };
        assert!(matches(&["a", "example", "com"]) && matches(&["a", "b", "Example", "com"]));
        for labels in [
            &["example", "com"][..],
            &["badexample", "com"],
            &["bad.example", "com"],
            &["a", "example", "com", "net"],
        ] {
            assert!(!matches(labels), "{labels:?}");
        }
    }
}
