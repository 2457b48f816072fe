//! Reads the DNS messages that matter to policies.

use std::net::IpAddr;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{DNSClass, RData, RecordType};

/// The most addresses that one answer allows.
const MAX_ADDRESSES: usize = 100;
const MAX_ALIASES: usize = 16;

/// A query for the addresses of one name.
pub(super) struct Lookup(Query);

impl Lookup {
    pub(super) fn of(query: &[u8]) -> Option<Self> {
        let message = Message::from_vec(query).ok()?;
        let [question] = &message.queries[..] else { return None };
        let plain =
            (message.metadata.message_type, message.metadata.op_code) == (MessageType::Query, OpCode::Query);
        (plain
            && question.query_class == DNSClass::IN
            && matches!(question.query_type, RecordType::A | RecordType::AAAA))
        .then(|| Self(question.clone()))
    }

    /// In lower case, with a final dot.
    pub(super) fn name(&self) -> String {
        self.0.name.to_lowercase().to_ascii()
    }

    /// The addresses of the name or of its aliases, with their TTLs. `None` if this is no answer to the lookup.
    pub(super) fn addresses(&self, answer: &[u8]) -> Option<Vec<(IpAddr, u32)>> {
        let message = Message::from_vec(answer).ok().filter(|message| message.queries == [self.0.clone()])?;
        let mut name = &self.0.name;
        for _ in 0..MAX_ALIASES {
            let alias = message.answers.iter().find_map(|record| match &record.data {
                RData::CNAME(alias) if record.name == *name => Some(&alias.0),
                _ => None,
            });
            let Some(alias) = alias else { break };
            name = alias;
        }
        let own = message.answers.iter().filter(|record| record.name == *name);
        Some(
            own.filter_map(|record| Some((record.data.ip_addr()?, record.ttl))).take(MAX_ADDRESSES).collect(),
        )
    }
}

#[cfg(test)]
mod tests {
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
        let lookup = Lookup::of(&asked.to_vec().unwrap()).unwrap();
        assert_eq!(lookup.name(), "api.example.com.");
        let mut answer = asked.into_response();
        answer.add_answers([
            Record::from_rdata(name("other.example.net."), 9, RData::A(A::new(192, 0, 2, 1))),
            Record::from_rdata(name("cdn.example.net."), 7, RData::A(A::new(192, 0, 2, 2))),
            Record::from_rdata(name("api.example.com."), 9, RData::CNAME(CNAME(name("cdn.example.net.")))),
        ]);
        let bytes = answer.to_vec().unwrap();
        assert_eq!(lookup.addresses(&bytes).unwrap(), [([192, 0, 2, 2].into(), 7)]);
        assert_eq!(
            Lookup::of(&query(name("example.org.")).to_vec().unwrap()).unwrap().addresses(&bytes),
            None
        );
    }

    #[test]
    fn a_wildcard_stands_for_whole_labels() {
        let resolver = Resolver { pattern: "*.example.com.".into(), ..Resolver::default() };
        let matches = |labels: &[&str]| {
            let name = Name::from_labels(labels.iter().map(|label| label.as_bytes())).unwrap();
            resolver.matches(&Lookup::of(&query(name).to_vec().unwrap()).unwrap().name())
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
