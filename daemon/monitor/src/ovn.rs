//! Metrics of a node's OVN databases and ovn-northd.

use std::collections::BTreeMap;
use std::path::Path;

use ovsdb::AtomSet;
use ovsdb::unixctl::{ClusterStatus, Daemon, Role};

use crate::database::{external_id, local, rows, snapshot, text};
use crate::gauges::Gauges;

const NORTHBOUND: (&str, &str) = ("/run/ovn/ovnnb_db.sock", "OVN_Northbound");
const SOUTHBOUND: (&str, &str) = ("/run/ovn/ovnsb_db.sock", "OVN_Southbound");

/// The value of `ovn_status`: 0 is down, 1 the leader or active, and 2 a follower or standby.
fn status(up: bool, leading: bool) -> u8 {
    if up { 2 - u8::from(leading) } else { 0 }
}

pub(crate) async fn collect(gauges: &mut Gauges) {
    for (short, component, name) in
        [("nb", "ovsdb-server-northbound", NORTHBOUND.1), ("sb", "ovsdb-server-southbound", SOUTHBOUND.1)]
    {
        let server = Daemon::at(format!("/run/ovn/ovn{short}_db.ctl"));
        let storage = server.call("ovsdb-server/get-db-storage-status", &[name]).await;
        let healthy = storage.is_ok_and(|answer| answer.trim() == "status: ok");
        let raft = server.cluster_status(name).await.ok();
        let up = healthy && raft.as_ref().is_none_or(ClusterStatus::has_leader);
        let leading = raft.as_ref().is_none_or(|raft| raft.role == Role::Leader);
        gauges.set("ovn_status", &[("component", component)], status(up, leading));
        gauges.set("db_status", &[("db_name", name)], healthy);
        gauges.set("cluster_enabled", &[("db_name", name)], raft.is_some());
        gauges.file_size(name, &format!("/etc/ovn/ovn{short}_db.db"));
        raft.inspect(|raft| cluster(gauges, raft));
    }
    let northd =
        async { Daemon::in_rundir(Path::new("/run/ovn"), "ovn-northd").ok()?.northd_status().await.ok() }
            .await;
    gauges.set(
        "ovn_status",
        &[("component", "ovn-northd")],
        status(northd.is_some(), northd.as_deref() == Some("active")),
    );

    let southbound = local(SOUTHBOUND.0, SOUTHBOUND.1)
        .table("Chassis", ["name", "hostname", "encaps"])
        .table("Encap", ["ip"])
        .table("Datapath_Binding", ["tunnel_key", "external_ids"]);
    let northbound = local(NORTHBOUND.0, NORTHBOUND.1).table("Logical_Switch", ["name", "ports"]);
    let (southbound, northbound) = (snapshot(southbound).await, snapshot(northbound).await);
    for chassis in rows(&southbound, "Chassis") {
        let encap = chassis.get("encaps").and_then(|encaps| encaps.set_uuids().next());
        let encap = encap.and_then(|uuid| southbound.as_ref()?.row("Encap", &uuid));
        let uuid = chassis.uuid.to_string();
        let labels = [
            ("hostname", text(chassis, "hostname")),
            ("uuid", uuid.as_str()),
            ("name", text(chassis, "name")),
            ("ip", encap.map_or("", |encap| text(encap, "ip"))),
        ];
        gauges.set("chassis_info", &labels, 1);
    }
    let tunnel_keys: BTreeMap<_, _> = rows(&southbound, "Datapath_Binding")
        .filter_map(|datapath| external_id(datapath, "logical-switch").zip(datapath.i64("tunnel_key")))
        .collect();
    for switch in rows(&northbound, "Logical_Switch") {
        let (uuid, name) = (switch.uuid.to_string(), text(switch, "name"));
        gauges.set("logical_switch_info", &[("uuid", &uuid), ("name", name)], 1);
        let labels = [("uuid", uuid.as_str()), ("logical_switch_name", name)];
        gauges.set("logical_switch_ports_num", &labels, switch.set("ports").map_or(0, AtomSet::len) as f64);
        if let Some(key) = tunnel_keys.get(uuid.as_str()) {
            gauges.set("logical_switch_tunnel_key", &labels, *key as f64);
        }
    }
}

fn cluster(gauges: &mut Gauges, raft: &ClusterStatus) {
    let labels =
        [("db_name", &*raft.database), ("server_id", &raft.server_id), ("cluster_id", &raft.cluster_id)];
    let role = format!("{:?}", raft.role).to_lowercase();
    gauges.set("cluster_role", &[&labels[..], &[("server_role", &role)]].concat(), 1);
    gauges.set("cluster_status", &[&labels[..], &[("server_status", &raft.status)]].concat(), 1);
    let values = [
        ("term", raft.term),
        ("leader_self", u64::from(raft.leader == "self")),
        ("vote_self", u64::from(raft.vote == "self")),
        ("election_timer", raft.election_timer.map_or(0, |timer| timer.as_millis() as u64)),
        ("log_not_committed", raft.not_committed),
        ("log_not_applied", raft.not_applied),
        ("log_index_start", raft.log.0),
        ("log_index_next", raft.log.1),
        ("peer_count", raft.servers.iter().filter(|server| !server.is_self).count() as u64),
    ];
    for (name, value) in values {
        gauges.set(&format!("cluster_{name}"), &labels, value as f64);
    }
}
