use super::*;
use ::host::testing::carried;

const NIC: u32 = 7;
const BOOT: &str = "today";

type Routes<'a> = &'a [(&'a str, Option<&'a str>, u8)];

fn load(addresses: &[&str], routes: Routes<'_>) -> Load {
    Load::of(&carried(addresses, routes), NIC)
}

fn nets(load: &Load) -> Vec<String> {
    load.addresses.iter().map(ToString::to_string).collect()
}

fn destinations(load: &Load) -> Vec<String> {
    load.routes.iter().map(|route| route.summary().unwrap().destination.to_string()).collect()
}

const STATIC: u8 = protocol::STATIC;
const HOME: Routes<'_> = &[("0.0.0.0/0", Some("10.9.0.1"), STATIC), ("::/0", Some("fd09::1"), STATIC)];

fn desired() -> DesiredNetwork {
    DesiredNetwork { network: "net1".into(), nic: "eth1".into(), ..DesiredNetwork::default() }
}

fn moved(load: Load) -> Journal {
    Journal { nic: "eth1".into(), moved: true, load, boot: BOOT.into(), ..Journal::default() }
}

#[test]
fn the_first_time_the_nic_is_recorded() {
    let nic = load(&["10.9.0.11/24"], HOME);
    let journal = Journal::first(&desired(), nic.clone(), Settings::default(), BOOT);
    assert_eq!((journal.nic.as_str(), journal.moved, &journal.load), ("eth1", false, &nic));
    let text = journal.text().unwrap();
    assert_eq!(serde_json::from_str::<Journal>(&text).unwrap(), journal);
}

#[test]
fn a_crash_in_the_middle_loses_nothing_of_either_side() {
    let recorded = Journal { moved: false, ..moved(load(&["10.9.0.11/24", "fd09::11/64"], HOME)) };
    let journal = recorded.next(&load(&["10.9.0.11/24", "10.9.0.12/24"], &[]), BOOT);
    assert_eq!(nets(&journal.load), ["10.9.0.11/24", "fd09::11/64", "10.9.0.12/24"]);
    assert_eq!(journal.load.routes.len(), 2);
    assert!(journal.stale.is_empty());
}

#[test]
fn a_quiet_nic_or_a_reboot_changes_nothing() {
    let all = load(&["10.9.0.11/24", "fd09::11/64"], HOME);
    for (nic, boot) in
        [(Load::default(), BOOT), (all.clone(), BOOT), (Load::default(), "later"), (all.clone(), "later")]
    {
        let journal = moved(all.clone()).next(&nic, boot);
        assert_eq!((&journal.load, journal.stale.is_empty()), (&all, true));
        // A NIC without addresses after a boot may still get them.
        assert_eq!(journal.boot, if nic.is_empty() { BOOT } else { boot });
    }
}

#[test]
fn a_reboot_drops_what_the_host_no_longer_configures() {
    let all = load(&["10.9.0.11/24", "fd09::11/64"], HOME);
    let nic = load(&["fd09::11/64"], &[("::/0", Some("fd09::1"), STATIC)]);
    let next = |journal: &Journal, nic: &Load, boot: &str| journal.clone().next(nic, boot);
    let same_boot = next(&moved(all.clone()), &nic, BOOT);
    assert_eq!(
        (&same_boot.load, same_boot.stale.is_empty()),
        (&all, true),
        "a family that the host is silent of stays"
    );
    for moved_before in [true, false] {
        let before = Journal { moved: moved_before, ..moved(all.clone()) };
        let later = next(&before, &nic, "later");
        assert_eq!(
            (nets(&later.load), destinations(&later.load)),
            (vec!["fd09::11/64".into()], vec!["::/0".into()])
        );
        assert_eq!(nets(&later.stale), ["10.9.0.11/24"]);
        // Afterwards each family is again handled separately.
        let four = next(&later, &load(&["10.9.0.99/24"], &[]), "later");
        let both: std::collections::BTreeSet<_> = nets(&four.load).into_iter().collect();
        assert_eq!(both, ["10.9.0.99/24".to_owned(), "fd09::11/64".to_owned()].into());
    }
    // An older entry has no boot ID.
    let unknown = next(&Journal { boot: String::new(), ..moved(all.clone()) }, &nic, BOOT);
    assert_eq!((unknown.load, unknown.boot.as_str()), (all, BOOT));
}

#[test]
fn new_addresses_replace_their_family() {
    let old = load(
        &["10.9.0.11/24", "10.9.1.11/24", "fd09::11/64"],
        &[
            ("0.0.0.0/0", Some("10.9.0.1"), STATIC),
            ("10.5.0.0/16", Some("10.9.1.1"), STATIC),
            ("10.9.1.0/24", None, protocol::KERNEL),
            ("::/0", Some("fd09::1"), STATIC),
        ],
    );
    let nic = load(&["10.9.0.99/24"], &[("10.9.0.0/24", None, protocol::KERNEL)]);
    let journal = moved(old).next(&nic, BOOT);
    assert_eq!(nets(&journal.load), ["10.9.0.99/24", "fd09::11/64"]);
    // The default route still fits; the others depended on the old address.
    assert_eq!(destinations(&journal.load), ["10.9.0.0/24", "0.0.0.0/0", "::/0"]);
    assert_eq!(nets(&journal.stale), ["10.9.0.11/24", "10.9.1.11/24"]);
    assert_eq!(destinations(&journal.stale), ["10.9.1.0/24", "10.5.0.0/16"]);
    // They stay in `stale` until the bridge has lost them.
    let again = journal.clone().next(&Load::default(), BOOT);
    assert_eq!(again.stale, journal.stale);
}

#[test]
fn a_route_that_is_added_to_the_nic_moves_too() {
    let old = load(&["10.9.0.11/24"], &[]);
    let nic = load(&[], &[("10.6.0.0/16", Some("10.9.0.1"), STATIC)]);
    let journal = moved(old).next(&nic, BOOT);
    assert_eq!(destinations(&journal.load), ["10.6.0.0/16"]);
    assert_eq!(nets(&journal.load), ["10.9.0.11/24"]);
}

/// After a boot the NIC matches the entry; the daemon crashes with it half emptied, or half refilled while OVS is
/// down.
#[test]
fn a_subset_of_the_journal_is_not_a_reconfiguration() {
    let all = load(&["10.9.0.11/24", "10.9.0.12/24", "fd09::11/64", "fd09::12/64"], HOME);
    let part = load(&["10.9.0.12/24", "fd09::11/64"], &[]);
    for before in [moved(all.clone()), moved(all.clone()).next(&all, BOOT)] {
        let journal = before.next(&part, BOOT);
        assert_eq!((&journal.load, journal.stale.is_empty(), journal.moved), (&all, true, false));
    }
}

/// The host reconfigures the NIC, the daemon crashes with it half emptied, and the next one reads the entry.
#[test]
fn a_crash_after_a_reconfiguration_loses_nothing() {
    let read = |journal: &Journal| serde_json::from_str::<Journal>(&journal.text().unwrap()).unwrap();
    let both = load(&["10.9.0.98/24", "10.9.0.99/24"], &[]);
    let renewed = moved(load(&["10.9.0.11/24"], &[])).next(&both, BOOT);
    let again = read(&renewed).next(&load(&["10.9.0.99/24"], &[]), BOOT);
    assert_eq!((nets(&again.load), nets(&again.stale)), (nets(&both), vec!["10.9.0.11/24".into()]));
    // A stale address is configured again.
    let back = read(&renewed).next(&load(&["10.9.0.11/24"], &[]), BOOT);
    assert_eq!(nets(&back.load), ["10.9.0.98/24", "10.9.0.99/24", "10.9.0.11/24"]);
    assert!(back.stale.is_empty());
    // The process that saw the reconfiguration accepts further changes.
    let more = renewed.clone().next(&load(&["10.9.0.98/24", "10.9.0.97/24"], &[]), BOOT);
    assert_eq!(nets(&more.load), ["10.9.0.98/24", "10.9.0.97/24"]);
}

#[test]
fn a_host_address_is_added_to_the_others() {
    let all = load(&["10.9.0.11/24", "fd09::11/64"], HOME);
    let vips = load(&["10.9.0.100/32", "fd09::100/128"], &[]);
    let journal = moved(all.clone()).next(&vips, BOOT);
    assert_eq!(nets(&journal.load), ["10.9.0.11/24", "10.9.0.100/32", "fd09::11/64", "fd09::100/128"]);
    assert_eq!((&journal.load.routes, journal.stale.is_empty()), (&all.routes, true));
    // Together with other new addresses it is part of a reconfiguration.
    let whole = load(&["10.9.0.99/24", "10.9.0.101/32"], &[]);
    assert_eq!(nets(&journal.next(&whole, BOOT).load.family(false)), ["10.9.0.99/24", "10.9.0.101/32"]);
}

#[test]
fn an_entry_of_release_0_4_is_read_and_written_unchanged() {
    let load = serde_json::json!({
        "addresses": [{ "is": "192.0.2.10/24", "raw": "021800000000000008000100c000020a08000200c000020a" }],
        "routes": [{ "is": "0.0.0.0/0 via 192.0.2.1 table 254 proto 3", "raw": "02000000fe0300010000000008000500c0000201" }],
    });
    let stored = serde_json::json!({
        "nic": "eth2", "exchange": true, "moved": true, "load": load, "stale": load, "filling": true,
        "make": { "kind": "vlan", "vlan": 7 }, "boot": "2f1c",
        "settings": { "sysctls": { "ipv4/rp_filter": "2" }, "tx_checksum": true, "managed": true },
        "vlans": { "100": { "name": "eth2.100", "mac": "02:00:00:00:00:01", "mtu": 1400, "alias": "storage", "load": load } },
    });

    let journal: Journal = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(nets(&journal.load), ["192.0.2.10/24"]);
    assert_eq!(serde_json::to_value(&journal).unwrap(), stored);
}
