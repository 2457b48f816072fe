//! The names that a tenant may see.

use std::net::IpAddr;
use std::sync::Arc;

use crds::spec::Routed;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Name, RData, Record};

pub(crate) struct View {
    pub(crate) namespace: String,
    pub(crate) settings: Arc<Routed>,
}

impl View {
    /// `domain` is the cluster's.
    pub(crate) fn shows(&self, domain: &Name, name: &Name) -> bool {
        if !domain.zone_of(name) {
            return self.settings.dns.outside_names != Some(false) || is_private_reverse(name);
        }

        let name = name.to_lowercase();
        let labels: Vec<&[u8]> = name.iter().rev().skip(domain.iter().count()).collect();
        match labels[..] {
            [b"svc" | b"pod", namespace, ..] if namespace == self.namespace.as_bytes() => true,
            [b"svc", namespace, service, ..] => self.shares(namespace, Some(service)),
            [b"svc", namespace] => self.shares(namespace, None),
            [b"pod", _, ..] => false,
            _ => true,
        }
    }

    /// Whether a Service is shared, or any of a namespace.
    fn shares(&self, namespace: &[u8], service: Option<&[u8]>) -> bool {
        let mut shared =
            self.settings.shared_services.iter().filter_map(|entry| entry.trim().split_once('/'));
        shared.any(|(home, name)| {
            home.as_bytes() == namespace && service.is_none_or(|it| it == name.as_bytes())
        })
    }

    /// Removes what an ExternalName or a reverse lookup would tell about hidden names. Returns whether it changed anything.
    pub(crate) fn filter(&self, domain: &Name, answer: &mut Message) -> bool {
        let is_shown = |record: &Record| {
            let target = match &record.data {
                RData::CNAME(alias) => Some(&alias.0),
                RData::PTR(pointer) => Some(&pointer.0),
                RData::SRV(service) => Some(&service.target),
                _ => None,
            };
            self.shows(domain, &record.name) && target.is_none_or(|name| self.shows(domain, name))
        };
        if answer.answers.iter().chain(&answer.additionals).all(is_shown) {
            return false;
        }

        // An address can have several names. Any other record may have been reached through a hidden one.
        answer.answers.retain(|record| matches!(record.data, RData::PTR(_)) && is_shown(record));
        answer.authorities.clear();
        answer.additionals.clear();
        if answer.answers.is_empty() {
            answer.metadata.response_code = ResponseCode::NXDomain;
        }
        true
    }
}

/// Whether it is the reverse name of an address for which no public server is responsible.
fn is_private_reverse(name: &Name) -> bool {
    name.parse_arpa_name().is_ok_and(|net| match net.addr() {
        // 100.64.0.0/10 is private too.
        IpAddr::V4(ip) => ip.is_private() || matches!(ip.octets(), [100, 64..128, ..]),
        IpAddr::V6(ip) => ip.is_unique_local(),
    })
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::rdata::{A, CNAME, PTR};
    use rstest::rstest;

    use super::*;

    fn name(text: &str) -> Name {
        Name::from_ascii(text).unwrap()
    }

    fn view(outside_names: bool) -> View {
        let mut settings = Routed::default();
        settings.shared_services = vec!["default/kubernetes".into()];
        settings.dns.outside_names = Some(outside_names);
        View { namespace: "acme".into(), settings: Arc::new(settings) }
    }

    #[rstest]
    #[case("web.acme.svc.cluster.local.", true, true)]
    #[case("_http._tcp.WEB.Acme.SVC.Cluster.local.", true, true)]
    #[case("10-0-0-1.acme.pod.cluster.local.", true, true)]
    #[case("_https._tcp.kubernetes.default.svc.cluster.local.", true, true)]
    #[case("dns-version.cluster.local.", true, true)]
    #[case("1.0.96.10.in-addr.arpa.", true, true)]
    #[case("1.2.0.192.in-addr.arpa.", true, false)]
    #[case("example.test.", true, false)]
    #[case("other.default.svc.cluster.local.", false, false)]
    #[case("web.globex.SVC.CLUSTER.local.", false, false)]
    #[case("acme.globex.svc.cluster.local.", false, false)]
    #[case("globex.svc.cluster.local.", false, false)]
    #[case("any.any.svc.cluster.local.", false, false)]
    #[case("10-0-0-1.globex.pod.cluster.local.", false, false)]
    fn a_tenant_sees_its_own_names_and_the_shared_ones(
        #[case] text: &str,
        #[case] usually: bool,
        #[case] without_outside_names: bool,
    ) {
        let shown = [true, false].map(|outside| view(outside).shows(&name("cluster.local."), &name(text)));
        assert_eq!(shown, [usually, without_outside_names]);
    }

    #[test]
    fn an_answer_does_not_lead_to_a_hidden_name() {
        let own = "web.acme.svc.cluster.local.";
        let hidden = "web.globex.svc.cluster.local.";
        let alias = |from, to| Record::from_rdata(name(from), 5, RData::CNAME(CNAME(name(to))));
        let address = |of| Record::from_rdata(name(of), 5, RData::A(A::new(10, 0, 0, 1)));
        let pointer = |to| Record::from_rdata(name("1.0.0.10.in-addr.arpa."), 5, RData::PTR(PTR(name(to))));

        for (records, left) in [
            (vec![alias(own, "example.test."), address("example.test.")], 2),
            (vec![alias(own, hidden), address(hidden)], 0),
            (vec![alias(own, hidden), alias(hidden, "example.test."), address("example.test.")], 0),
            (vec![pointer(hidden), pointer(own)], 1),
            (vec![pointer(hidden)], 0),
        ] {
            let mut answer = Message::query().into_response();
            answer.add_answers(records);
            view(true).filter(&name("cluster.local."), &mut answer);

            assert_eq!(answer.answers.len(), left, "{answer}");
            assert_eq!(answer.metadata.response_code == ResponseCode::NXDomain, left == 0);
        }
    }
}
