//! Leader election against a fake API server, with paused time.

use std::sync::Arc;
use std::time::Duration;

use controller::kube::client::Api;
use controller::kube::leader_election::{self, Candidate, Change, LeaderGuard, Timing};
use serde_json::json;
use test_support::api::{FakeApi, Faults};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::fake;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-ovn-controller";

struct Member {
    changes: mpsc::Receiver<Change>,
    authority: LeaderGuard,
    stop: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

impl Member {
    fn start(api: &FakeApi, identity: &str) -> Self {
        let (sender, changes) = mpsc::channel(4);
        let (authority, stop) = (LeaderGuard::default(), CancellationToken::new());
        let candidate = Candidate {
            api: Api::new(api.client()),
            namespace: "kube-system".to_owned(),
            identity: identity.to_owned(),
            timing: Timing::default(),
            authority: authority.clone(),
        };
        let task = tokio::spawn(leader_election::run(candidate, stop.clone(), sender, |_| ()));
        Self { changes, authority, stop, task }
    }

    async fn elected(&mut self, within: Duration) -> Arc<str> {
        match tokio::time::timeout(within, self.changes.recv()).await {
            Ok(Some(Change::Elected(epoch))) => epoch,
            other => panic!("expected an election, got {other:?}"),
        }
    }
}

fn holder(api: &FakeApi) -> String {
    api.get(LEASE)
        .map(|lease| lease["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned())
        .unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn one_leads_and_releases_and_the_other_follows_at_once() {
    let api = fake::api();
    let mut first = Member::start(&api, "a_1");
    let epoch = first.elected(Duration::from_millis(100)).await;
    assert!(first.authority.valid() && epoch.starts_with("a_1/"));
    let mut second = Member::start(&api, "b_2");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(second.changes.try_recv().is_err() && !second.authority.valid());
    assert_eq!(holder(&api), "a_1");

    first.stop.cancel();
    first.task.await.unwrap();
    assert!(!first.authority.valid());
    second.elected(Duration::from_millis(2_100)).await;
    assert_eq!(holder(&api), "b_2");
    assert_eq!(api.get(LEASE).unwrap()["spec"]["leaseTransitions"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_killed_leader_is_replaced_at_once_by_its_pod_and_after_expiry_by_others() {
    let api = fake::api();
    let mut first = Member::start(&api, "a_1");
    let old = first.elected(Duration::from_millis(100)).await;
    first.task.abort();
    let mut again = Member::start(&api, "a_1");
    let new = again.elected(Duration::from_millis(100)).await;
    assert_ne!(old, new, "every leadership has its own epoch");
    tokio::time::sleep(Duration::from_secs(7)).await;
    again.task.abort();
    let died = Instant::now();
    let mut other = Member::start(&api, "b_2");
    other.elected(Duration::from_secs(16)).await;
    assert!(died.elapsed() >= Duration::from_secs(14), "{:?}", died.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_loses_its_permission_before_others_may_lead() {
    let api = fake::api();
    let mut first = Member::start(&api, "a_1");
    first.elected(Duration::from_millis(100)).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    api.faults(Faults { mute: true, ..Faults::default() });
    let cut = Instant::now();
    let change = tokio::time::timeout(Duration::from_secs(30), first.changes.recv()).await.unwrap();
    assert!(matches!(change, Some(Change::Deposed(_))), "{change:?}");
    assert!(cut.elapsed() <= Duration::from_secs(10), "{:?}", cut.elapsed());
    assert!(!first.authority.valid());
    first.task.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn permission_ends_by_time_alone() {
    let authority = LeaderGuard::default();
    assert!(!authority.valid());
    authority.grant_until(10_000);
    assert!(authority.valid());
    // Nothing revokes it if the election task is stuck or the process is paused.
    tokio::time::advance(Duration::from_secs(11)).await;
    assert!(!authority.valid());
}

#[tokio::test(start_paused = true)]
async fn leadership_survives_short_api_server_outages() {
    let api = fake::api();
    let mut leader = Member::start(&api, "a_1");
    leader.elected(Duration::from_millis(100)).await;
    for code in [500, 429, 503] {
        api.faults(Faults { refuse: Some(code), ..Faults::default() });
        tokio::time::sleep(Duration::from_secs(6)).await;
        api.faults(Faults::default());
        tokio::time::sleep(Duration::from_secs(6)).await;
    }
    assert!(leader.changes.try_recv().is_err() && leader.authority.valid());
}

#[tokio::test(start_paused = true)]
async fn a_stolen_lease_deposes() {
    let api = fake::api();
    let mut leader = Member::start(&api, "a_1");
    leader.elected(Duration::from_millis(100)).await;
    api.patch(LEASE, json!({"spec": {"holderIdentity": "thief"}}));
    let change = tokio::time::timeout(Duration::from_secs(5), leader.changes.recv()).await.unwrap();
    assert!(matches!(change, Some(Change::Deposed(_))));
    assert_eq!(holder(&api), "thief", "another holder's Lease is not released");
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_lease_fails_readiness_but_an_outage_does_not() {
    let api = fake::api();
    api.faults(Faults { forbid: Some("leases".into()), ..Faults::default() });
    let mut member = Member::start(&api, "a_1");
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(
        member.authority.obstacle().unwrap().contains("no access to Lease kube-system/kube-ovn-controller")
    );
    api.faults(Faults::default());
    member.elected(Duration::from_secs(5)).await;
    api.faults(Faults { refuse: Some(503), ..Faults::default() });
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(member.authority.obstacle(), None);
}
