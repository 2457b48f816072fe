//! The names that the controller, the daemon and the CLI use for EgressIPs.

/// The first half of every next hop's MAC. It sorts after a node's own, which releases without EgressIPs expect first
/// among the addresses of its join port.
pub const HOP_MAC_PREFIX: &str = "fe:ff:ff";

/// The packet mark that OVN gives a pod's replies, which neither an EgressIP nor `natOutgoing` translates.
pub const REPLY_MARK: u32 = 0x20;

const SET_PREFIX: &str = "weir_egress.";

/// The common name of a pair of an EgressIP's address sets. `role` has no dot.
pub fn set_name(egress_ip: &str, role: &str) -> String {
    format!("{SET_PREFIX}{role}.{}", egress_ip.replace('-', "_"))
}

/// The EgressIP whose address set a name or a match contains.
pub fn owner_of_set(text: &str) -> Option<String> {
    let set = text.split_once(SET_PREFIX)?.1.split(' ').next()?;
    let (_role, rest) = set.split_once('.')?;
    let (name, _family) = rest.rsplit_once('.')?;
    Some(name.replace('_', "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_match_names_its_egress_ip() {
        let matching = format!("ip4.src == ${}.ip4 && ip4.dst == 192.0.2.1", set_name("pay-1.eu", "all"));
        assert_eq!(owner_of_set(&matching).as_deref(), Some("pay-1.eu"));
        assert_eq!(owner_of_set("ip4.src == $other.ip4"), None);
    }
}
