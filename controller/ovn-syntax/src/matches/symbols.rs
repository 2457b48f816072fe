//! The fields and predicates of OVN 25.03.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::error::{Excerpt, Result, error};
use crate::spelling::closest;
use Type::{Boolean, Nominal, Ordinal, Port, Protocol};

/// What a symbol can be compared with, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    /// A field of this width that allows every comparison, and subfields.
    Ordinal(usize),
    /// A field of this width that can only be tested for equality.
    Nominal(usize),
    /// A nominal field whose values are port names.
    Port,
    /// A predicate over ordinal fields. It can be negated.
    Boolean,
    /// A predicate over a nominal field. It cannot be negated.
    Protocol,
}

impl Type {
    pub(super) fn bits(self) -> usize {
        match self {
            Ordinal(bits) | Nominal(bits) => bits,
            Boolean | Protocol => 1,
            Port => 0,
        }
    }
}

/// Where two names are equally good spelling suggestions, the earlier one is offered.
const SYMBOLS: &[(Type, &str)] = &[
    (Port, "inport outport"),
    (Protocol, "ip ip4 ip6 tcp udp sctp icmp icmp4 icmp6 igmp arp rarp"),
    (Protocol, "nd nd_ns nd_ns_mcast nd_na nd_rs nd_ra mldv1 mldv2"),
    (Ordinal(32), "ip4.src ip4.dst"),
    (Boolean, "ip4.mcast ip4.src_mcast"),
    (Ordinal(128), "ip6.src ip6.dst"),
    (Ordinal(20), "ip6.label"),
    (Boolean, "ip6.mcast ip6.mcast_rsvd ip6.mcast_all_nodes ip6.mcast_all_rtrs"),
    (Boolean, "ip6.mcast_sol_node ip6.mcast_flood"),
    (Nominal(8), "ip.proto ip.ttl"),
    (Nominal(2), "ip.ecn"),
    (Ordinal(2), "ip.frag"),
    (Boolean, "ip.is_frag ip.later_frag ip.first_frag"),
    (Ordinal(16), "tcp.src tcp.dst udp.src udp.dst sctp.src sctp.dst"),
    (Ordinal(12), "tcp.flags"),
    (Nominal(8), "icmp4.type icmp4.code icmp6.type icmp6.code"),
    (Ordinal(48), "eth.src eth.dst"),
    (Nominal(16), "eth.type"),
    (Ordinal(1), "eth.mcast"),
    (Boolean, "eth.bcast eth.mcastv6 vlan.present"),
    (Ordinal(16), "vlan.tci"),
    (Ordinal(12), "vlan.vid"),
    (Ordinal(3), "vlan.pcp"),
    (Nominal(16), "arp.op rarp.op"),
    (Ordinal(32), "arp.spa arp.tpa rarp.spa rarp.tpa"),
    (Ordinal(48), "arp.sha arp.tha rarp.sha rarp.tha nd.sll nd.tll"),
    (Ordinal(128), "nd.target"),
    (Ordinal(32), "pkt.mark flags ct_state ct_mark"),
    (Ordinal(1), "flags.loopback flags.force_snat_for_dnat flags.force_snat_for_lb flags.skip_snat_for_lb"),
    (Ordinal(1), "flags.use_snat_zone flags.localnet flags.icmp_snat flags.tunnel_rx flags.from_ctrl"),
    (Ordinal(1), "flags.unsnat_new flags.unsnat_not_tracked"),
    (Ordinal(1), "ct.trk ct.new ct.est ct.rel ct.rpl ct.inv ct.snat ct.dnat"),
    (Ordinal(1), "ct_mark.blocked ct_mark.natted ct_mark.skip_snat ct_mark.force_snat"),
    (Ordinal(1), "ct_mark.allow_established"),
    (Ordinal(2), "ct_mark.obs_stage"),
    (Ordinal(8), "ct_mark.obs_collector_id"),
    (Ordinal(16), "ct_mark.ecmp_reply_port ct_label.acl_id"),
    (Ordinal(128), "ct_label"),
    (Ordinal(96), "ct_label.obs_unused"),
    (Ordinal(48), "ct_label.ecmp_reply_eth"),
    (Ordinal(32), "ct_label.label ct_label.obs_point_id"),
    (Ordinal(32), "reg0 reg1 reg2 reg3 reg4 reg5 reg6 reg7 reg8 reg9"),
    (Ordinal(64), "xreg0 xreg1 xreg2 xreg3 xreg4"),
    (Ordinal(128), "xxreg0 xxreg1"),
];

/// OVN's parser knows these, but they are not packet fields: ovn-trace crashes when it
/// evaluates a match on one.
const ACTION_ONLY: [&str; 2] = ["icmp4.frag_mtu", "icmp6.frag_mtu"];

fn symbols() -> impl Iterator<Item = (&'static str, Type)> {
    SYMBOLS.iter().flat_map(|(kind, names)| names.split(' ').map(|name| (name, *kind)))
}

/// Every field and predicate that a match can name.
pub fn symbol_names() -> impl Iterator<Item = &'static str> {
    symbols().map(|(name, _)| name)
}

pub(super) fn find(name: &str) -> Result<Type> {
    static BY_NAME: LazyLock<HashMap<&str, Type>> = LazyLock::new(|| symbols().collect());
    BY_NAME.get(name).copied().ok_or_else(|| {
        if ACTION_ONLY.contains(&name) {
            error!("{name} can be set by an action but not matched")
        } else if name == "ip.dscp" {
            error!("OVN 26.03 ignores a comparison of {name}, so the match would cover every DSCP; remove it")
        } else if name.eq_ignore_ascii_case("not") {
            error!("use ! instead of {name}")
        } else if let Some(known) = closest(name, symbol_names()) {
            error!("unknown field {name}; did you mean {known}?")
        } else {
            error!("unknown field {}; ovn-sb(5) lists the fields", Excerpt(name))
        }
    })
}
