//! The exact API writes and logical flows that one pod, Service and NetworkPolicy cost Weir, on a real API
//! server and OVN.

use std::path::Path;

use controller_bench::rig::{self, Program, Rig};
use controller_bench::sample::Step;

const APPS: usize = 20;

#[test]
fn each_object_costs_a_fixed_number_of_writes_and_flows() {
    let binary = Path::new(env!("CARGO_BIN_EXE_controller-bench")).with_file_name("kube-ovn-controller");
    assert!(binary.exists(), "run `cargo build -p controller` first");
    let weir = Program { command: vec![binary.display().to_string()], null: false };
    let samples = rig::run(&weir, APPS, false, async |rig| {
        rig.measure(Step::Create, async |rig| rig.create_pods(APPS..2 * APPS).await).await?;
        rig.measure(Step::Delete, async |rig| rig.delete_pods(APPS..2 * APPS).await).await?;
        rig.measure(Step::Services, Rig::create_services).await?;
        rig.measure(Step::Policies, Rig::create_policies).await?;
        rig.measure(Step::Create, async |rig| rig.create_pods(APPS..4 * APPS).await).await?;
        rig.measure(Step::Delete, async |rig| rig.delete_pods(APPS..4 * APPS).await).await
    });
    let (add, remove) = (&["create ips", "patch pods"][..], &["delete ips", "patch ips"][..]);
    // The API writes, logical flows and ACL changes of each object.
    let expected = [
        (add, 5, 0),
        (remove, -5, 0),
        (&["patch services"], 2, 0),
        (&[], 6, 3),
        (add, 5, 0),
        (remove, -5, 0),
    ];
    let samples = samples.unwrap();
    assert_eq!(samples.len(), expected.len());
    for (mut sample, (writes, flows, acls)) in samples.into_iter().zip(expected) {
        let objects = sample.objects as u64;
        // These are limited per second instead.
        for write in ["create events", "patch leases", "patch subnets/status"] {
            sample.api_writes.remove(write);
        }
        let writes = writes.iter().map(|write| (write.to_string(), objects)).collect();
        // The first policy also adds three ACLs for each of the 50 nodes. They make five flows per node that has
        // pods, which is one node per app, and five for the switch. The switch gets two ACLs for blocked connections,
        // of one flow each.
        let once = if sample.step == Step::Policies { (5 * APPS as i64 + 7, 152) } else { (0, 0) };
        let per_object = (writes, flows * objects as i64 + once.0, acls * objects + once.1);
        assert_eq!(
            (sample.api_writes.clone(), sample.logical_flows, sample.acl_changes),
            per_object,
            "{sample:?}"
        );
    }
}
