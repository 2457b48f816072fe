//! OVN's release numbers, and the upgrades that it supports without freezing the nodes.

/// Year, month and patch level, from a version such as `25.03.0` or `25.03.0-20.41.0-78.8`.
pub fn parse(version: &str) -> Option<[u32; 3]> {
    let mut numbers = version.split(['.', '-']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

/// Whether ovn-controller `new` supports the older ovn-northd `old`, so that nodes can be upgraded first.
pub fn is_rolling_upgrade(old: &str, new: &str) -> bool {
    let (Some(old), Some(new)) = (parse(old), parse(new)) else { return false };
    let (from, to) = ((old[0], old[1]), (new[0], new[1]));
    // Long-term releases appear in March of even years.
    let lts = (old[0] / 2 * 2, 3);
    let next_lts = (lts.0.saturating_add(2), 3);
    old < new && (to == from || to == next_lts || (from == lts && to < next_lts))
}

/// Whether this Open vSwitch is safe with meters. Before 3.5.2, ovs-vswitchd loops forever if it must execute a list of
/// actions itself, as for an ARP or ICMP reply, and nested actions follow a meter there.
pub fn meters_any_packet(ovs_version: &str) -> bool {
    parse(ovs_version).is_some_and(|version| version >= [3, 5, 2])
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_supported_spans_roll() {
        let rolls = |(old, new)| super::is_rolling_upgrade(old, new);
        let supported = [("25.03.0-20.41.0-78.8", "25.03.1"), ("24.03.5", "25.09.0"), ("25.03.0", "26.03.0")];
        assert_eq!(supported.map(rolls), [true; 3]);
        let others = [
            ("25.03.0", "25.03.0"),
            ("25.03.1", "25.03.0"),
            ("25.03.0", "25.09.0"),
            ("24.03.0", "26.09.0"),
            ("", "25.03.0"),
        ];
        assert_eq!(others.map(rolls), [false; 5]);
    }
}
