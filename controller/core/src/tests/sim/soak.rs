//! All faults at once: pod and node churn, manual database edits, lost transactions, failed writes, and two
//! controllers that are suspended, fenced, killed and elected. The final state must equal that of a run
//! without faults.

use super::Bench;
use super::bench::Faults;
use super::churn::{check_pods, inventory, same_inventory};
use super::orders::{random_change, seeds};
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::io::Input;

struct Election {
    leader: usize,
    standby: usize,
}

impl Election {
    /// Something happens to the leader; the standby takes over.
    fn turn(&mut self, bench: &mut Bench) {
        match bench.rng.below(4) {
            // A clean hand-over.
            0 => bench.input(self.leader, Input::Deposed),
            // Suspended; it wakes up some time after the hand-over, or never.
            1 | 2 => bench.processes[self.leader].paused = true,
            // The Lease is lost, which the old leader learns only from the fence.
            _ => {}
        }
        std::mem::swap(&mut self.leader, &mut self.standby);
        bench.elect(self.leader);
    }

    /// A fenced process stands by, or is restarted. A suspended one may resume.
    fn tend(&mut self, bench: &mut Bench) {
        if bench.processes[self.standby].paused && bench.rng.chance(5) {
            bench.processes[self.standby].paused = false;
        }
        for process in [&mut self.leader, &mut self.standby] {
            if !std::mem::take(&mut bench.processes[*process].fenced) {
                continue;
            }
            if bench.rng.chance(50) {
                bench.input(*process, Input::Deposed);
            } else {
                bench.processes[*process].paused = true;
                bench.processes[*process].killed = true;
                *process = bench.start();
            }
        }
    }
}

#[test]
fn the_cluster_converges_after_any_faults() {
    for seed in seeds(25) {
        let mut bench = Bench::cluster(5000 + seed);
        let empty = inventory(&bench);
        let standby = bench.start();
        let mut election = Election { leader: 0, standby };
        bench.faults = Faults { lost: 3, relist: 3, write: 4 };
        for _ in 0..80 {
            random_change(&mut bench);
            for _ in 0..bench.rng.below(15) {
                bench.step();
                election.tend(&mut bench);
            }
            if bench.rng.chance(8) {
                election.turn(&mut bench);
            }
        }
        bench.faults = Faults::default();
        // The last leader dies as well; a fresh one takes over.
        for process in [election.leader, election.standby] {
            bench.processes[process].paused = true;
        }
        let last = bench.start();
        bench.elect(last);
        bench.pass(60_000);
        let context = format!("seed {seed}");
        assert!(bench.core().quiet(), "{context}: {}", bench.core().status());
        // Every pod has a network, except on a deleted node or in an unsupported subnet.
        bench.api.delete(&ObjectRef::cluster(Kind::Subnet, "extra"), 0);
        for object in bench.api.names(Kind::Pod) {
            let value = bench.api.get(&object).unwrap();
            let alive = value["status"]["phase"] != "Failed" && value["spec"]["nodeName"] != "n-3";
            if !alive {
                bench.api.remove(&object);
            }
        }
        bench.pass(60_000);
        check_pods(&bench, &context);
        for kind in [Kind::Pod, Kind::Node, Kind::Subnet] {
            for object in bench.api.names(kind) {
                if kind == Kind::Pod || ["n-3", "extra"].contains(&&*object.name) {
                    bench.api.delete(&object, 0);
                    bench.api.grace_over(&object);
                }
            }
        }
        bench.pass(60_000);
        same_inventory(&bench, &empty, &context);
    }
}
