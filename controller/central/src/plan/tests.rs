use rstest::rstest;

use super::*;

pub(super) const TIMER: Duration = Duration::from_secs(3);

pub(super) fn ip(host: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, host])
}

/// `-` no file, `x` unreadable, `s` standalone, `jA` joining cluster A, `A` in cluster A, `A*` its leader.
fn report(host: u8, word: &str) -> Report {
    let identity = |cluster: &str| Identity {
        cluster: cluster.trim_end_matches('*').to_owned(),
        server: format!("{host}000-{word}"),
        address: format!("tcp:{}:6643", ip(host)),
    };
    let storage = match word {
        "-" => Storage::Missing,
        "x" => Storage::Unreadable,
        "s" => Storage::Standalone,
        _ if word.starts_with('j') => {
            Storage::Joining(Identity { server: "new".into(), ..identity(&word[1..]) })
        }
        _ => Storage::Clustered(identity(word)),
    };
    let leader = word.ends_with('*');
    let servers = ["1000", "2000", "3000"].into_iter().filter(|_| leader).map(String::from).collect();
    Report { storage, leader, servers, ..Report::default() }
}

/// The state of hosts 1, 2, … as host `me` sees it. `?` is a host without a report.
struct Case {
    me: u8,
    members: Vec<IpAddr>,
    own: Report,
    shared: Shared,
}

impl Case {
    fn new(me: u8, members: &[u8], hosts: &str, source: &str) -> Self {
        let reports = (1..).zip(hosts.split(' ')).filter(|(_, word)| *word != "?");
        let mut peers: std::collections::BTreeMap<_, _> =
            reports.map(|(host, word)| (ip(host), report(host, word))).collect();
        let own = peers.remove(&ip(me)).unwrap();
        let source = match source.parse() {
            Ok(host) => Some(Source::Member(ip(host))),
            Err(_) => (!source.is_empty()).then(|| Source::Cluster(source.to_owned())),
        };
        let shared = Shared { source, peers, ..Shared::default() };
        Self { me, members: members.iter().copied().map(ip).collect(), own, shared }
    }

    /// The duty once the holders are recorded.
    fn duty(mut self, status: &ClusterStatus, timer: Duration) -> Option<Duty> {
        self.shared.holders = holders(Some(status));
        duty(&self.situation(), Some(status), timer)
    }

    fn situation(&self) -> Situation<'_> {
        Situation {
            me: ip(self.me),
            members: &self.members,
            own: &self.own,
            shared: Some(&self.shared),
            failing: false,
            isolated: false,
            current: false,
            founded: false,
            always_raft: false,
        }
    }
}

fn name(step: &Step) -> String {
    format!("{step:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

#[rstest]
#[case::fresh("- - -", "", "Claim Wait Wait")]
#[case::fresh_and_claimed("- - -", "1", "Found Wait Wait")]
#[case::fresh_and_founded("A* - jA", "A", "Serve Join Serve")]
#[case::a_silent_member_may_have_the_data("- - ?", "", "Wait Wait")]
#[case::growing("- s -", "2", "Wait Found Wait")]
#[case::growing_without_a_record("- s -", "", "Wait Claim Wait")]
#[case::two_candidates("s s -", "", "Wait Wait Wait")]
#[case::adopting_a_cluster("A A ?", "", "Serve Serve")]
#[case::adopting_with_a_wiped_first_member("- A A", "", "Wait Serve Serve")]
#[case::wiped_member("- A* A", "A", "Join Serve Serve")]
#[case::unreadable_member("x A* A", "A", "Join Serve Serve")]
#[case::stale_standalone_file("s A* A", "A", "Join Serve Serve")]
#[case::cluster_from_before_a_restore("B* A A*", "B", "Serve Join Join")]
#[case::stale_cluster_while_the_source_is_down("? A A", "B", "Wait Wait")]
#[case::stale_record("A A A", "B", "Serve Serve Serve")]
#[case::all_wiped("- jA -", "A", "Claim Wait Wait")]
#[case::the_last_file_is_unreadable("- x -", "A", "Wait Wait Wait")]
#[case::restoring("A A A", "3", "Wait Wait Found")]
#[case::the_only_holder_is_unlisted("- - -", "4", "Wait Wait Wait")]
fn three_members(#[case] hosts: &str, #[case] source: &str, #[case] expected: &str) {
    let present = (1..).zip(hosts.split(' ')).filter(|(_, word)| *word != "?");
    let steps = present.map(|(me, _)| name(&step(&Case::new(me, &[1, 2, 3], hosts, source).situation())));
    assert_eq!(steps.collect::<Vec<_>>().join(" "), expected);
}

#[rstest]
#[case(1, "-", "", "Claim")]
#[case(1, "s", "A", "Wait")]
#[case(1, "s", "2", "Serve")]
#[case(1, "A A A", "A", "Serve")]
#[case(1, "A A A", "1", "MakeStandalone")]
#[case(1, "x", "1", "Wait")]
#[case(1, "-", "2", "Wait")]
#[case(1, "-", "1", "MakeStandalone")]
#[case(1, "jA", "A", "Wait")]
#[case(1, "A", "B", "Wait")]
#[case(1, "A", "", "Claim")]
#[case(2, "s s", "1", "Wait")]
#[case(2, "A A A", "A", "Serve")]
#[case(2, "s A A", "1", "Wait")]
fn only_host_1_is_listed(#[case] me: u8, #[case] hosts: &str, #[case] source: &str, #[case] expected: &str) {
    assert_eq!(name(&step(&Case::new(me, &[1], hosts, source).situation())), expected);
}

#[rstest]
#[case(&[1, 2, 3], "A", "Serve")]
#[case(&[1, 2, 3], "s", "Wait")]
#[case(&[1, 2, 3], "-", "Wait")]
#[case(&[1], "A", "Serve")]
#[case(&[1], "s", "Serve")]
#[case(&[1], "-", "Wait")]
fn without_the_api_no_data_is_converted(#[case] members: &[u8], #[case] own: &str, #[case] expected: &str) {
    let case = Case::new(1, members, own, "");
    assert_eq!(name(&step(&Situation { shared: None, ..case.situation() })), expected);
}

#[test]
fn a_failing_file_is_replaced_only_while_another_member_leads() {
    for (hosts, expected) in [("A A* A", "Join"), ("A A A", "Serve"), ("A - -", "Serve")] {
        let case = Case::new(1, &[1, 2, 3], hosts, "A");
        assert_eq!(name(&step(&Situation { failing: true, ..case.situation() })), expected, "{hosts}");
    }
}

#[test]
fn a_kicked_member_rejoins_once_it_is_isolated() {
    let mut case = Case::new(1, &[1, 2, 3], "A A* A", "A");
    assert_eq!(step(&Situation { isolated: true, ..case.situation() }), Step::Serve);
    case.shared.peers.get_mut(&ip(2)).unwrap().servers.remove(0);
    assert_eq!(step(&case.situation()), Step::Serve);
    assert_eq!(name(&step(&Situation { isolated: true, ..case.situation() })), "Join");
}

/// The status of leader 1, with the servers that respond and those that do not.
fn status(alive: &[u8], dead: &[u8]) -> ClusterStatus {
    let mut text =
        "Name: db\nCluster ID: A\nServer ID: 1000\nAddress: -\nStatus: cluster member\nRole: leader\n\
        Term: 1\nLeader: self\nElection timer: 3000\nEntries not yet committed: 0\n\
        Entries not yet applied: 0\nServers:\n"
            .to_owned();
    for host in alive.iter().chain(dead) {
        let age = if dead.contains(host) { 9000 } else { 10 };
        let heard = if *host == 1 { "(self)".to_owned() } else { format!("last msg {age} ms ago") };
        text += &format!("    {host}000 ({host}000 at tcp:{}:6643) {heard}\n", ip(*host));
    }
    ClusterStatus::parse(&text).unwrap()
}

fn kick(host: u8) -> Option<Duty> {
    Some(Duty::Kick(format!("{host}000")))
}

#[rstest]
#[case::healthy(&[1, 2, 3], "A* A A", &[1, 2, 3], &[], None)]
#[case::a_listed_member_may_return(&[1, 2, 3], "A* A ?", &[1, 2], &[3], None)]
#[case::replaced_by_another_node(&[1, 2, 4], "A* A ? -", &[1, 2], &[3], kick(3))]
#[case::replaced_at_the_same_address(&[1, 2, 3], "A* A jA", &[1, 2], &[3], kick(3))]
#[case::most_of_the_list_is_absent(&[1, 4, 5], "A* A A", &[1, 2, 3], &[], None)]
#[case::dead_servers_first(&[1, 2, 3], "A* A A A ?", &[1, 2, 3, 4], &[5], kick(5))]
#[case::the_leader_last(&[2, 3, 4], "A* A A A A", &[1, 2, 3, 4, 5], &[], kick(5))]
#[case::the_leader_leaves(&[2, 3, 4], "A* A A A", &[1, 2, 3, 4], &[], Some(Duty::Leave))]
#[case::nobody_leaves_while_one_is_down(&[2, 3, 4], "A* A A A", &[1, 2, 3], &[4], None)]
fn membership(
    #[case] members: &[u8],
    #[case] hosts: &str,
    #[case] alive: &[u8],
    #[case] dead: &[u8],
    #[case] expected: Option<Duty>,
) {
    let case = Case::new(1, members, hosts, "A");
    assert_eq!(case.duty(&status(alive, dead), TIMER), expected);
}

#[test]
fn a_leader_records_its_cluster_and_adjusts_the_timer() {
    let status = status(&[1, 2, 3], &[]);
    let duty = |source, timer| Case::new(1, &[1, 2, 3], "A* A A", source).duty(&status, timer);
    assert_eq!(duty("", TIMER), Some(Duty::Record(Source::Cluster("A".into()))));
    assert_eq!(duty("A", TIMER * 5), Some(Duty::SetElectionTimer(TIMER * 2)));
}

#[test]
fn members_change_their_address_one_at_a_time() {
    let leaves = |me, hosts| {
        let mut case = Case::new(me, &[1, 2, 3], hosts, "A");
        case.shared.peers.values_mut().chain([&mut case.own]).for_each(|report| report.outdated = true);
        duty(&case.situation(), Some(&status(&[1, 2, 3], &[])), TIMER) == Some(Duty::Leave)
    };
    assert_eq!([1, 2, 3].map(|me| leaves(me, "A A A")), [true, false, false]);
    assert!(!leaves(1, "A A jA") && !leaves(1, "A A ?"));
}

#[rstest]
#[case::the_holder_died(Some(3), &[3], true)]
#[case::a_dead_standby_got_the_lock(None, &[3], true)]
#[case::the_holder_lives(Some(2), &[3], false)]
#[case::the_leader_holds_it(Some(1), &[3], false)]
#[case::all_respond(None, &[], false)]
fn the_lock_of_northd(#[case] holder: Option<u8>, #[case] dead: &[u8], #[case] freed: bool) {
    let mut case = Case::new(1, &[1, 2, 3], "A* A A", "A");
    for (address, report) in case.shared.peers.iter_mut().chain([(&ip(1), &mut case.own)]) {
        report.northd = Some(holder.map(ip) == Some(*address));
    }
    let status = status(&[1, 2, 3][..3 - dead.len()], dead);
    assert_eq!(case.duty(&status, TIMER), freed.then_some(Duty::Reconnect));
}

#[rstest]
#[case("A* A s")]
#[case("A* A ?")]
fn a_cluster_is_not_recorded_while_a_standalone_file_may_be_newer(#[case] hosts: &str) {
    let case = Case::new(1, &[1, 2, 3], hosts, "");
    assert_eq!(duty(&case.situation(), Some(&status(&[1, 2], &[3])), TIMER), None);
}
