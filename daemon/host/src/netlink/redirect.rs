//! Ingress redirection through an `ifb` link, whose root qdisc can then shape incoming traffic.

use netlink_packet_core::Emitable;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::InfoKind;
use rtnetlink::packet_route::tc::{
    TcAction, TcActionAttribute, TcActionMirrorOption, TcActionOption, TcAttribute, TcFilterMatchAllOption,
    TcFilterU32Option, TcHandle, TcMessage, TcOption,
};
use rtnetlink::{LinkMessageBuilder, LinkUnspec, TcMessageBuilder};

use super::tc::{RATE_AT, attribute, kind_of, long, option, signed, word};
use super::wire::attributes;
use super::{Error, Netlink, Result};
use crate::failpoint;

/// The priority that identifies Weir's filter.
const PRIORITY: u16 = 0x5745;
/// All packets.
const ETH_P_ALL: u16 = 3;
/// The priority and the protocol of that filter, as a request states them.
const REDIRECT: TcHandle = TcHandle::new(PRIORITY, ETH_P_ALL.to_be());
/// The parent handle of ingress filters.
const INGRESS: TcHandle = TcHandle::new(u16::MAX, 0);
/// Where ovs-vswitchd fails to police, it recreates the ingress qdisc after each change of any link. The new `ifb`
/// link causes several such changes just before the redirect is added.
const REDIRECT_RETRIES: usize = 5;

/// Attributes of a filter `basic`: its actions, and policing as older kernels take it.
const TCA_BASIC_ACT: u16 = 3;
const TCA_BASIC_POLICE: u16 = 4;
const TCA_ACT_KIND: u16 = 1;
const TCA_ACT_OPTIONS: u16 = 2;
const TCA_POLICE_TBF: u16 = 1;
const TCA_POLICE_RATE64: u16 = 8;
/// Where `struct tc_police` has its `tc_ratespec`.
const POLICE_RATE: usize = 20;

/// An ingress filter.
struct Filter {
    priority: u16,
    /// The redirect target.
    to: Option<u32>,
    /// The policing rate in bytes per second.
    police: Option<u64>,
}

/// The link that a filter redirects to.
fn target(message: &TcMessage) -> Option<u32> {
    let options = message.attributes.iter().filter_map(|attribute| match attribute {
        TcAttribute::Options(options) => Some(options),
        _ => None,
    });
    let actions = options.flatten().filter_map(|option| match option {
        TcOption::U32(TcFilterU32Option::Action(actions)) => Some(actions),
        _ => None,
    });
    let attributes = actions.flatten().flat_map(|action| &action.attributes);
    let options = attributes.filter_map(|attribute| match attribute {
        TcActionAttribute::Options(options) => Some(options),
        _ => None,
    });
    options.flatten().find_map(|option| match option {
        TcActionOption::Mirror(TcActionMirrorOption::Params(mirror)) => Some(mirror.ifindex),
        _ => None,
    })
}

/// The rate of a `matchall` or `basic` filter with a `police` action, which is how ovs-vswitchd polices.
fn policed(message: &TcMessage) -> Option<u64> {
    match kind_of(message) {
        "basic" => option(message, TCA_BASIC_POLICE).and_then(|police| police_rate(&police)).or_else(|| {
            // One attribute each, numbered.
            let actions = option(message, TCA_BASIC_ACT)?;
            attributes(&actions).find_map(|(_, action)| {
                let kind = attribute(action, TCA_ACT_KIND)?;
                let police = kind == b"police\0";
                police_rate(&attribute(action, TCA_ACT_OPTIONS).filter(|_| police)?)
            })
        }),
        "matchall" => {
            let options = message.attributes.iter().filter_map(|attribute| match attribute {
                TcAttribute::Options(options) => Some(options),
                _ => None,
            });
            let actions = options.flatten().filter_map(|option| match option {
                TcOption::MatchAll(TcFilterMatchAllOption::Action(actions)) => Some(actions),
                _ => None,
            });
            actions.flatten().find_map(|action| police_rate(&police_options(action)?))
        }
        _ => None,
    }
}

/// The options of an action, if it is `police`.
fn police_options(action: &TcAction) -> Option<Vec<u8>> {
    let is_police = |attribute: &_| matches!(attribute, TcActionAttribute::Kind(kind) if kind == "police");
    if !action.attributes.iter().any(is_police) {
        return None;
    }
    let options = action.attributes.iter().find_map(|attribute| match attribute {
        TcActionAttribute::Options(options) => Some(options),
        _ => None,
    })?;
    let mut bytes = Vec::new();
    options.as_slice().emit(&mut bytes).ok()?;
    Some(bytes)
}

fn police_rate(options: &[u8]) -> Option<u64> {
    let exact = attribute(options, TCA_POLICE_RATE64).and_then(|bytes| long(&bytes));
    exact.or_else(|| word(&attribute(options, TCA_POLICE_TBF)?, POLICE_RATE + RATE_AT).map(u64::from))
}

impl Netlink {
    /// Creates an `ifb` link and sets it up.
    ///
    /// # Errors
    /// `EEXIST` when the name is taken, `EOPNOTSUPP` when the kernel has no such links.
    pub async fn add_ifb(&self, name: &str, alias: &str) -> Result<()> {
        let message =
            LinkMessageBuilder::<LinkUnspec>::new_with_info_kind(InfoKind::Ifb).name(name.to_owned()).build();
        let error = |error| Error::netlink(format!("create ifb {name}"), error);
        self.handle.link().add(message).execute().await.map_err(error)?;
        failpoint::done("create ifb").await;
        let link = self.require_link(name).await?;
        self.set_up_as(link.index, alias).await
    }

    async fn ingress_filters(&self, index: u32) -> Result<Vec<Filter>> {
        if !self.qdiscs(index).await?.iter().any(|qdisc| qdisc.kind == "ingress" || qdisc.kind == "clsact") {
            return Ok(Vec::new());
        }
        let mut message = TcMessage::with_index(signed(index)?);
        message.header.parent = INGRESS;
        let request = move |handle: rtnetlink::Handle| {
            let mut request = handle.traffic_filter().dump();
            request.message_mut().clone_from(&message);
            request.execute()
        };
        let read = |filter: TcMessage| {
            let priority = TcHandle::from(filter.header.info).major;
            Some(Filter { priority, to: target(&filter), police: policed(&filter) })
        };
        self.list(format!("list the filters of link {index}"), request, read).await
    }

    /// The rates, in bytes per second, of all ingress policers on a link, whoever installed them.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn policing_rates(&self, index: u32) -> Result<Vec<u64>> {
        Ok(self.ingress_filters(index).await?.iter().filter_map(|filter| filter.police).collect())
    }

    /// The link to which Weir's filter redirects a link's ingress.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn ingress_led_to(&self, index: u32) -> Result<Option<u32>> {
        let filters = self.ingress_filters(index).await?;
        Ok(filters.iter().filter(|filter| filter.priority == PRIORITY).find_map(|filter| filter.to))
    }

    /// Redirects all ingress of a link through `to`, after which it re-enters through the original link.
    ///
    /// # Errors
    /// If the kernel lacks the discipline (`ingress`), the filter (`u32`) or the action (`mirred`).
    pub async fn lead_ingress(&self, index: u32, to: u32) -> Result<()> {
        for _ in 0..REDIRECT_RETRIES {
            match self.add_redirect(index, to).await {
                Err(error) if error.errno() == Some(libc::EINVAL) => {}
                result => return result,
            }
        }
        self.add_redirect(index, to).await
    }

    /// Fails with `EINVAL` if the ingress qdisc is deleted meanwhile.
    async fn add_redirect(&self, index: u32, to: u32) -> Result<()> {
        let operation = format!("redirect the ingress of link {index} to link {to}");
        let error = |error| Error::netlink(operation.clone(), error);
        let link = || TcMessageBuilder::with_dev(index).map_err(error);

        match self.handle.qdisc().add(link()?.ingress_qdisc().build()).execute().await.map_err(error) {
            Err(error) if !error.is_existing() => return Err(error),
            // OVS policing also creates the qdisc.
            _ => {}
        }
        failpoint::done("add ingress qdisc").await;

        self.delete_redirect(index).await?;
        let mut filter = link()?.parent(INGRESS.into()).redirect(to).build();
        filter.header.info = REDIRECT.into();
        self.handle.traffic_filter().add(filter).execute().await.map_err(error)?;
        failpoint::done("lead ingress").await;
        Ok(())
    }

    /// Removes the ingress redirect.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn end_lead(&self, index: u32) -> Result<()> {
        self.delete_redirect(index).await?;
        let there = self.qdiscs(index).await?.iter().any(|qdisc| qdisc.kind == "ingress");
        if there && self.ingress_filters(index).await?.is_empty() {
            let mut message = TcMessage::with_index(signed(index)?);
            message.header.parent = TcHandle::INGRESS;
            let message = RouteNetlinkMessage::DelQdisc(message);
            match self.acknowledged(message, 0, format!("delete the ingress qdisc of link {index}")).await {
                // OVS removed it first.
                Err(error) if error.is_missing() || error.errno() == Some(libc::EINVAL) => {}
                result => result?,
            }
        }
        failpoint::done("end lead").await;
        Ok(())
    }

    async fn delete_redirect(&self, index: u32) -> Result<()> {
        let mut message = TcMessage::with_index(signed(index)?);
        message.header.parent = INGRESS;
        message.header.info = REDIRECT.into();
        let message = RouteNetlinkMessage::DelFilter(message);
        match self.acknowledged(message, 0, format!("delete the ingress redirect of link {index}")).await {
            Err(error) if error.is_missing() || error.errno() == Some(libc::EINVAL) => Ok(()),
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use netlink_packet_core::{NLA_F_NESTED, NlaBuffer, ParseableParametrized};

    fn nla(kind: u16, value: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        super::super::wire::put_attribute(&mut bytes, kind, value);
        bytes
    }

    /// Parses a hand-built filter message, because the test kernel may lack the police action.
    fn filter(kind: &str, options: &[u8]) -> TcMessage {
        let bytes = nla(2, options);
        let option = NlaBuffer::new(bytes.as_slice()).unwrap();
        let mut message = TcMessage::default();
        let options = TcAttribute::parse_with_param(&option, kind).unwrap();
        message.attributes = vec![TcAttribute::Kind(kind.to_owned()), options];
        message
    }

    fn action(kind: &str, options: &[u8]) -> Vec<u8> {
        let name = format!("{kind}\0");
        nla(1, &[nla(TCA_ACT_KIND, name.as_bytes()), nla(TCA_ACT_OPTIONS | NLA_F_NESTED, options)].concat())
    }

    #[test]
    fn only_policing_is_a_limit() {
        // `struct tc_police`: index, action, limit, burst, mtu, rate, peak rate, three words more.
        let mut police = [0; 56];
        police[28..32].copy_from_slice(&1_250_000u32.to_ne_bytes());
        let slow = nla(TCA_POLICE_TBF, &police);
        let fast = [slow.clone(), nla(TCA_POLICE_RATE64, &5_000_000_000u64.to_ne_bytes())].concat();
        for (options, rate) in [(&slow, 1_250_000), (&fast, 5_000_000_000)] {
            let acts = action("police", options);
            assert_eq!(policed(&filter("matchall", &nla(2 | NLA_F_NESTED, &acts))), Some(rate));
            assert_eq!(policed(&filter("basic", &nla(TCA_BASIC_ACT | NLA_F_NESTED, &acts))), Some(rate));
            assert_eq!(policed(&filter("basic", &nla(TCA_BASIC_POLICE | NLA_F_NESTED, options))), Some(rate));
        }
        let other = action("gact", &nla(2, &[0; 20]));
        assert_eq!(policed(&filter("matchall", &nla(2, &other))), None);
        assert_eq!(policed(&filter("basic", &nla(TCA_BASIC_ACT, &other))), None);
        assert_eq!(policed(&filter("basic", &nla(TCA_BASIC_POLICE, &nla(TCA_POLICE_TBF, &[1; 8])))), None);
        // Not all packets.
        assert_eq!(policed(&filter("fw", &nla(TCA_BASIC_ACT, &action("police", &slow)))), None);
    }
}
