//! Watches against a fake API server with paused time: lost events, dead connections, missing kinds, bad
//! objects and denied requests.

use std::collections::BTreeSet;
use std::time::Duration;

use controller::kube::client::Api;
use controller::kube::watch::{Delivery, WINDOW, WINDOW_GRACE, Watches};
use controller::telemetry::metrics::WatchStatus;
use controller_core::model::compiled::{Kind, ObjectRef};
use controller_core::model::io::Input;
use controller_core::model::resource::Resource;
use serde_json::{Value, json};
use test_support::api::{FakeApi, Faults};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::fake;

struct Rig {
    api: FakeApi,
    inputs: mpsc::Receiver<Delivery>,
    watches: Watches,
    stop: CancellationToken,
}

impl Rig {
    fn start(api: FakeApi, kinds: &[Kind]) -> Self {
        let (sender, inputs) = mpsc::channel(1_024);
        let stop = CancellationToken::new();
        let resources = kinds.iter().map(|kind| Resource::of(*kind)).collect();
        let watches = Watches::start(&Api::new(api.client()), resources, &sender, &stop);
        Self { api, inputs, watches, stop }
    }

    async fn next(&mut self) -> Input {
        let next = tokio::time::timeout(Duration::from_secs(600), self.inputs.recv()).await;
        next.expect("an input within ten minutes").expect("watches run").input
    }

    async fn silent_for(&mut self, time: Duration) {
        if let Ok(input) = tokio::time::timeout(time, self.inputs.recv()).await {
            panic!("unexpected {:?}", input.map(|delivery| delivery.input));
        }
    }

    fn status(&self, kind: Kind) -> WatchStatus {
        self.watches.statuses.all()[&kind].clone()
    }
}

fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name, "uid": format!("uid-{name}")}, "spec": {"nodeName": "n1"}})
}

fn subnet(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"cidrBlock": "10.1.0.0/16"}})
}

const PODS: &str = "/api/v1/namespaces/a/pods";
const SUBNETS: &str = "/apis/kubeovn.io/v1/subnets";

fn listed(input: Input) -> BTreeSet<String> {
    match input {
        Input::Listed(_, objects) => objects.iter().map(|object| object.meta().name.to_string()).collect(),
        other => panic!("expected a list, got {other:?}"),
    }
}

fn names(list: &[&str]) -> BTreeSet<String> {
    list.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn lists_page_by_page_then_follows() {
    let api = fake::api();
    for number in 0..1_234 {
        api.create(PODS, pod(&format!("p{number}")));
    }
    let mut rig = Rig::start(api, &[Kind::Pod]);
    assert_eq!(listed(rig.next().await).len(), 1_234);
    let pages = rig.api.requests().iter().filter(|request| *request == "GET /api/v1/pods").count();
    assert!(pages >= 3, "{pages}");

    rig.api.create(PODS, pod("new"));
    assert!(matches!(rig.next().await, Input::Applied(object) if &*object.meta().name == "new"));
    rig.api.patch(&format!("{PODS}/new"), json!({"metadata": {"labels": {"a": "b"}}}));
    assert!(matches!(rig.next().await, Input::Applied(object) if object.meta().labels.len() == 1));
    rig.api.delete(&format!("{PODS}/new"));
    let Input::Deleted(gone) = rig.next().await else { panic!() };
    assert_eq!(gone, ObjectRef::namespaced(Kind::Pod, "a", "new"));
    let status = rig.status(Kind::Pod);
    assert_eq!((status.objects, status.lists, status.events, status.bad), (1_234, 1, 3, 0));
}

#[tokio::test(start_paused = true)]
async fn events_split_across_frames_are_reassembled() {
    let api = fake::api();
    api.faults(Faults { chop: true, ..Faults::default() });
    let mut rig = Rig::start(api, &[Kind::Pod]);
    assert!(listed(rig.next().await).is_empty());
    for number in 0..50 {
        rig.api.create(PODS, pod(&format!("p\u{e9}-{number}")));
    }
    for number in 0..50 {
        let Input::Applied(object) = rig.next().await else { panic!() };
        assert_eq!(&*object.meta().name, format!("p\u{e9}-{number}"));
    }
    assert_eq!(rig.status(Kind::Pod).failures, 0);
}

#[tokio::test(start_paused = true)]
async fn a_list_whose_pages_expire_starts_again() {
    let api = fake::api();
    for number in 0..1_234 {
        api.create(PODS, pod(&format!("p{number}")));
    }
    api.faults(Faults { expire_page: true, ..Faults::default() });
    let mut rig = Rig::start(api, &[Kind::Pod]);
    assert_eq!(listed(rig.next().await).len(), 1_234, "complete, or not at all");
}

#[tokio::test(start_paused = true)]
async fn windows_end_without_lists_or_inputs() {
    let api = fake::api();
    api.create(PODS, pod("p"));
    let mut rig = Rig::start(api, &[Kind::Pod]);
    rig.next().await;
    let before = rig.status(Kind::Pod).checksum;
    rig.silent_for(WINDOW * 20).await;
    let status = rig.status(Kind::Pod);
    assert_eq!((status.lists, status.failures, status.checksum), (1, 0, before));
    assert!(status.proof.unwrap().elapsed() <= WINDOW);
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_stays_full_beyond_a_window_loses_no_event() {
    let mut rig = Rig::start(fake::api(), &[Kind::Pod]);
    assert!(listed(rig.next().await).is_empty());
    let count = rig.inputs.max_capacity() + 10;
    for number in 0..count {
        rig.api.create(PODS, pod(&format!("p{number}")));
    }
    tokio::time::sleep((WINDOW + WINDOW_GRACE) * 3).await;
    for number in 0..count {
        let Input::Applied(object) = rig.next().await else { panic!() };
        assert_eq!(&*object.meta().name, format!("p{number}"));
    }
    assert_eq!(rig.status(Kind::Pod).failures, 0);
}

#[tokio::test(start_paused = true)]
async fn a_relist_reveals_missed_deletions() {
    let api = fake::api();
    for name in ["stays", "goes"] {
        api.create(PODS, pod(name));
    }
    let mut rig = Rig::start(api, &[Kind::Pod]);
    assert_eq!(listed(rig.next().await), names(&["goes", "stays"]));
    rig.api.faults(Faults { mute: true, ..Faults::default() });
    rig.api.delete(&format!("{PODS}/goes"));
    rig.api.compact();
    rig.silent_for(Duration::from_secs(60)).await;
    rig.api.faults(Faults::default());
    assert_eq!(listed(rig.next().await), names(&["stays"]));
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_is_detected_and_missed_events_arrive_after_recovery() {
    let api = fake::api();
    for name in ["stays", "goes"] {
        api.create(PODS, pod(name));
    }
    let mut rig = Rig::start(api, &[Kind::Pod]);
    rig.next().await;
    // No data, error or RST arrives, and the old stream never resumes.
    rig.api.faults(Faults { mute: true, ..Faults::default() });
    rig.api.delete(&format!("{PODS}/goes"));
    rig.silent_for(Duration::from_secs(60)).await;
    let status = rig.status(Kind::Pod);
    assert!(status.problem.is_some(), "noticed: {status:?}");
    assert!(status.proof.unwrap().elapsed() >= Duration::from_secs(60 - 1), "silence is no proof of life");
    rig.api.faults(Faults::default());
    let restored = tokio::time::Instant::now();
    match rig.next().await {
        Input::Deleted(gone) => assert_eq!(&*gone.name, "goes"),
        other => assert_eq!(listed(other), names(&["stays"])),
    }
    assert!(restored.elapsed() < Duration::from_secs(10), "{:?}", restored.elapsed());
    assert!(rig.status(Kind::Pod).problem.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_short_silence_is_survived_within_one_window() {
    let api = fake::api();
    api.create(PODS, pod("p"));
    let mut rig = Rig::start(api, &[Kind::Pod]);
    rig.next().await;
    rig.api.faults(Faults { mute: true, ..Faults::default() });
    rig.api.delete(&format!("{PODS}/p"));
    tokio::time::sleep(Duration::from_secs(2)).await;
    rig.api.faults(Faults::default());
    let restored = tokio::time::Instant::now();
    assert!(matches!(rig.next().await, Input::Deleted(_)));
    assert!(restored.elapsed() <= WINDOW + WINDOW_GRACE, "even when the sockets noticed nothing");
}

#[tokio::test(start_paused = true)]
async fn bad_objects_are_skipped_counted_and_keep_their_last_good_version() {
    let api = fake::api();
    api.create(SUBNETS, subnet("good"));
    api.create(SUBNETS, subnet("turns-bad"));
    let mut bad = subnet("bad");
    bad["spec"]["cidrBlock"] = json!({"not": "text"});
    api.create(SUBNETS, bad);
    let mut rig = Rig::start(api, &[Kind::Subnet]);
    assert_eq!(listed(rig.next().await), names(&["good", "turns-bad"]));
    assert_eq!(rig.status(Kind::Subnet).bad, 1);

    rig.api.patch(&format!("{SUBNETS}/turns-bad"), json!({"spec": {"cidrBlock": 7}}));
    rig.api.patch(&format!("{SUBNETS}/good"), json!({"metadata": {"labels": {"a": "b"}}}));
    assert!(matches!(rig.next().await, Input::Applied(object) if &*object.meta().name == "good"));
    assert_eq!(rig.status(Kind::Subnet).bad, 2);

    // It must not look deleted in a list either.
    rig.api.compact();
    assert_eq!(listed(rig.next().await), names(&["good", "turns-bad"]));

    rig.api.patch(&format!("{SUBNETS}/bad"), json!({"spec": {"cidrBlock": "10.9.0.0/16"}}));
    assert!(
        matches!(rig.next().await, Input::Applied(object) if &*object.meta().name == "bad"),
        "it recovers"
    );
    rig.api.delete(&format!("{SUBNETS}/turns-bad"));
    assert!(
        matches!(rig.next().await, Input::Deleted(gone) if &*gone.name == "turns-bad"),
        "deletions need no spec"
    );
}

#[tokio::test(start_paused = true)]
async fn a_kind_that_is_not_installed_is_tolerated_and_found_later() {
    let vips = "/apis/kubeovn.io/v1/vips";
    let kind = Kind::Vip;
    let api = fake::api();
    api.uninstall(vips);
    let mut rig = Rig::start(api, &[kind]);
    assert!(listed(rig.next().await).is_empty());
    assert!(rig.status(kind).loaded && rig.status(kind).absent);
    rig.silent_for(Duration::from_secs(300)).await;
    rig.api.install(vips);
    rig.api.create(vips, json!({"metadata": {"name": "v"}}));
    assert_eq!(listed(rig.next().await), names(&["v"]));
    assert!(!rig.status(kind).absent);
    rig.api.uninstall(vips);
    rig.api.compact();
    assert!(listed(rig.next().await).is_empty(), "removing a kind deletes its objects");
}

#[tokio::test(start_paused = true)]
async fn cluster_network_policies_are_read_in_either_version() {
    let kind = Kind::ClusterNetworkPolicy;
    for version in ["v1alpha2", "v1beta1"] {
        let (api, path) =
            (fake::api(), format!("/apis/policy.networking.k8s.io/{version}/clusternetworkpolicies"));
        api.install(&path);
        let spec = json!({"tier": "Admin", "priority": 1, "subject": {"namespaces": {}}});
        api.create(&path, json!({"metadata": {"name": "p"}, "spec": spec}));
        let mut rig = Rig::start(api, &[kind]);
        assert_eq!(listed(rig.next().await), names(&["p"]), "{version}");
    }
}

/// KubeVirt is absent, then installed, then removed.
#[tokio::test(start_paused = true)]
async fn kubevirt_kinds_are_found_through_discovery() {
    let machines = "/apis/kubevirt.io/v1/virtualmachines";
    let kind = Kind::VirtualMachine;
    let api = fake::api();
    // A cluster without KubeVirt has no RBAC rules for it either.
    api.faults(Faults { forbid: Some("/virtualmachines".to_owned()), ..Faults::default() });
    let mut rig = Rig::start(api, &[kind]);
    assert!(listed(rig.next().await).is_empty());
    rig.silent_for(Duration::from_secs(100)).await;
    let status = rig.status(kind);
    assert!(status.loaded && status.absent && status.problem.is_none() && status.failures == 0, "{status:?}");
    let asked = rig.api.requests();
    assert!(asked.iter().all(|request| request == "GET /apis/kubevirt.io/v1"), "{asked:?}");
    assert!((9..=12).contains(&asked.len()), "every ten seconds: {}", asked.len());
    // Another kind of the group comes first.
    rig.api.install("/apis/kubevirt.io/v1/kubevirts");
    rig.silent_for(Duration::from_secs(30)).await;
    rig.api.install(machines);
    rig.silent_for(Duration::from_secs(30)).await;
    let problem = rig.status(kind).problem.unwrap();
    assert!(problem.contains("ClusterRole"), "a forbidden kind is not treated as empty: {problem}");
    rig.api.faults(Faults::default());
    rig.api
        .create("/apis/kubevirt.io/v1/namespaces/web/virtualmachines", json!({"metadata": {"name": "vm"}}));
    let restored = tokio::time::Instant::now();
    // The VM may arrive in the list or as an event.
    while rig.status(kind).objects == 0 {
        rig.next().await;
    }
    assert!(restored.elapsed() <= Duration::from_secs(10));
    assert!(!rig.status(kind).absent && rig.status(kind).problem.is_none());
    // A kind that is briefly missing, as during an API server restart, keeps its objects.
    rig.api.uninstall(machines);
    rig.api.compact();
    rig.silent_for(Duration::from_secs(30)).await;
    assert_eq!(rig.status(kind).objects, 1);
    rig.api.install(machines);
    assert_eq!(listed(rig.next().await), names(&["vm"]));
    rig.api.uninstall(machines);
    rig.api.compact();
    assert!(listed(rig.next().await).is_empty(), "after a minute its objects are gone with it");
}

#[tokio::test(start_paused = true)]
async fn a_required_kind_is_never_treated_as_empty() {
    let api = fake::api();
    api.uninstall(SUBNETS);
    let mut rig = Rig::start(api, &[Kind::Subnet]);
    rig.silent_for(Duration::from_secs(60)).await;
    let status = rig.status(Kind::Subnet);
    assert!(!status.loaded && status.problem.unwrap().contains("CRDs"));
    rig.api.install(SUBNETS);
    rig.api.create(SUBNETS, subnet("s"));
    assert_eq!(listed(rig.next().await), names(&["s"]));
    // A kind that is missing during an API server upgrade must not delete networks.
    rig.api.uninstall(SUBNETS);
    rig.api.compact();
    rig.silent_for(Duration::from_secs(120)).await;
    assert_eq!(rig.status(Kind::Subnet).objects, 1);
}

#[tokio::test(start_paused = true)]
async fn a_role_of_an_older_kube_ovn_does_not_stop_the_rest() {
    // A kind that rows depend on is not taken for empty.
    for (kind, path, taken_for_empty) in [
        (Kind::ServiceCidr, "/apis/networking.k8s.io/v1/servicecidrs", true),
        (Kind::BgpConf, "/apis/kubeovn.io/v1/bgp-confs", false),
    ] {
        let api = fake::api();
        api.install(path);
        api.faults(Faults { forbid: Some(format!("/{}", kind.plural())), ..Faults::default() });
        let mut rig = Rig::start(api, &[kind]);
        match rig.next().await {
            first if taken_for_empty => assert!(listed(first).is_empty()),
            first => assert_eq!(format!("{first:?}"), format!("{:?}", Input::Unreadable(kind))),
        }
        assert!(rig.status(kind).loaded && rig.status(kind).problem.unwrap().contains("ClusterRole"));
        rig.silent_for(Duration::from_secs(300)).await;
        rig.api.create(path, json!({"metadata": {"name": "b"}}));
        rig.api.faults(Faults::default());
        assert_eq!(listed(rig.next().await), names(&["b"]));
        assert!(rig.status(kind).problem.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_are_retried_with_the_remedy_in_the_status() {
    let api = fake::api();
    api.create(PODS, pod("p"));
    api.faults(Faults { forbid: Some("/pods".to_owned()), ..Faults::default() });
    let mut rig = Rig::start(api, &[Kind::Pod]);
    rig.silent_for(Duration::from_secs(30)).await;
    let attempts = rig.api.requests().len();
    assert!((10..60).contains(&attempts), "retries neither flood nor stall: {attempts}");
    assert!(rig.status(Kind::Pod).problem.unwrap().contains("ClusterRole"));
    rig.api.faults(Faults::default());
    assert_eq!(listed(rig.next().await), names(&["p"]));
}

#[tokio::test(start_paused = true)]
async fn checksums_depend_on_content_alone() {
    let api = fake::api();
    for name in ["a", "b", "c"] {
        api.create(PODS, pod(name));
    }
    let mut rig = Rig::start(api, &[Kind::Pod]);
    rig.next().await;
    rig.api.create(PODS, pod("d"));
    rig.api.delete(&format!("{PODS}/a"));
    rig.next().await;
    rig.next().await;
    let mut other = Rig::start(rig.api.clone(), &[Kind::Pod]);
    other.next().await;
    tokio::time::sleep(Duration::from_millis(1)).await;
    let (one, two) = (rig.status(Kind::Pod), other.status(Kind::Pod));
    assert_eq!((one.objects, one.checksum), (3, two.checksum));
}

/// A requested relist reads from the server and is followed by its number, once per number and in any watch
/// state.
#[tokio::test(start_paused = true)]
async fn a_requested_relist_is_followed_by_its_number() {
    let api = fake::api();
    api.create(SUBNETS, subnet("s1"));
    let mut rig = Rig::start(api, &[Kind::Subnet, Kind::Pod]);
    for _ in 0..2 {
        rig.next().await;
    }
    let refresher = rig.watches.refresher.clone();
    let fresh = |input: Input, number: u64| matches!(input, Input::Fresh(Kind::Subnet, n) if n == number);
    // While watching, even on a dead connection.
    for (number, mute) in [(1, false), (2, true)] {
        if mute {
            rig.api.faults(Faults { mute: true, ..Faults::default() });
            rig.api.delete(&format!("{SUBNETS}/s1"));
        }
        refresher.ask(Kind::Subnet, number);
        if mute {
            rig.silent_for(Duration::from_secs(5)).await;
            rig.api.faults(Faults::default());
        }
        assert_eq!(listed(rig.next().await), names(if mute { &[] } else { &["s1"] }));
        assert!(fresh(rig.next().await, number));
        rig.silent_for(Duration::from_secs(120)).await;
    }
    // Before the first list: that list counts if it started after the request.
    let mut rig = Rig::start(fake::api(), &[Kind::Subnet]);
    rig.watches.refresher.ask(Kind::Subnet, 7);
    assert!(listed(rig.next().await).is_empty());
    assert!(fresh(rig.next().await, 7));
    rig.silent_for(Duration::from_secs(120)).await;
}

#[tokio::test(start_paused = true)]
async fn watches_end_when_cancelled() {
    let rig = Rig::start(fake::api(), &[Kind::Pod, Kind::Node]);
    rig.stop.cancel();
    rig.watches.ended().await;
}

#[tokio::test(start_paused = true)]
async fn retry_after_is_honoured() {
    let api = fake::api();
    api.faults(Faults { refuse: Some(429), ..Faults::default() });
    let mut rig = Rig::start(api, &[Kind::Pod]);
    rig.silent_for(Duration::from_secs(59)).await;
    assert_eq!(rig.api.requests().len(), 2, "one request in each 30 seconds");
    rig.api.faults(Faults::default());
    assert_eq!(listed(rig.next().await), names(&[]));
}

#[tokio::test(start_paused = true)]
async fn large_objects_come_in_small_pages_and_do_not_fill_the_queue() {
    let large = |number: usize, bytes: usize| {
        let mut pod = pod(&format!("p{number}"));
        pod["spec"]["padding"] = "x".repeat(bytes).into();
        pod
    };
    let api = fake::api();
    for number in 0..130 {
        api.create(PODS, large(number, 130_000));
    }
    let mut rig = Rig::start(api, &[Kind::Pod]);
    assert_eq!(listed(rig.next().await).len(), 130);
    assert!(rig.api.requests().iter().filter(|request| *request == "GET /api/v1/pods").count() >= 3);

    for number in 130..160 {
        rig.api.create(PODS, large(number, 40_000));
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(rig.inputs.len() < 10, "{} inputs wait", rig.inputs.len());
    for _ in 130..160 {
        assert!(matches!(rig.next().await, Input::Applied(_)));
    }
}
