//! Metrics of a node's Open vSwitch and ovn-controller.

use std::path::Path;

use ovsdb::unixctl::Daemon;
use ovsdb::{Atom, Row};

use crate::database::{external_id, local, rows, snapshot, text};
use crate::gauges::Gauges;

const SOCKET: &str = "/run/openvswitch/db.sock";
const DATABASE: &str = "Open_vSwitch";
/// Columns that become labels of `ovs_info`.
const VERSIONS: [&str; 4] = ["ovs_version", "db_version", "system_type", "system_version"];

async fn ask(directory: &str, daemon: &str, command: &str) -> Option<String> {
    Daemon::in_rundir(Path::new(directory), daemon).ok()?.call(command, &[]).await.ok()
}

pub(crate) async fn collect(gauges: &mut Gauges) {
    let columns = "name admin_state link_state mac_in_use mtu ofport ifindex statistics external_ids";
    let options = local(SOCKET, DATABASE).table("Interface", columns.split(' ')).table(DATABASE, VERSIONS);
    let replica = snapshot(options.table(DATABASE, ["external_ids"])).await;
    let datapaths = ask("/run/openvswitch", "ovs-vswitchd", "dpctl/show").await;
    let controller = ask("/run/ovn", "ovn-controller", "connection-status").await;
    for (component, up) in [("ovsdb-server", replica.is_some()), ("ovs-vswitchd", datapaths.is_some())] {
        gauges.set("ovs_status", &[("component", component)], up);
    }
    let connected = controller.is_some_and(|status| status.trim() == "connected");
    for (name, up) in [("ovs", replica.is_some() && datapaths.is_some()), ("ovn_controller", connected)] {
        gauges.set_pinger(&format!("{name}_up"), up);
        gauges.set_pinger(&format!("{name}_down"), !up);
    }
    for row in rows(&replica, DATABASE) {
        let mut labels = VERSIONS.map(|column| (column, text(row, column))).to_vec();
        labels.extend(
            [("system_id", "system-id"), ("rundir", "rundir")]
                .map(|(label, key)| (label, external_id(row, key).unwrap_or_default())),
        );
        gauges.set("ovs_info", &labels, 1);
    }
    gauges.file_size(DATABASE, "/etc/openvswitch/conf.db");
    datapath(gauges, &datapaths.unwrap_or_default());
    let unbound = rows(&replica, "Interface").filter(|row| {
        external_id(row, "iface-id").is_some() && external_id(row, "ovn-installed") != Some("true")
    });
    gauges.set_pinger("inconsistent_port_binding", unbound.count() as f64);
    rows(&replica, "Interface").for_each(|row| interface(gauges, row));
}

fn interface(gauges: &mut Gauges, row: &Row) {
    let name = ("interfaceName", text(row, "name"));
    gauges.set("interface", &[("uuid", &row.uuid.to_string()), name], 1);
    gauges.set("interface_mac_in_use", &[name, ("mac_address", text(row, "mac_in_use"))], 1);
    for column in ["admin_state", "link_state"] {
        let state = ["down", "up"].iter().position(|state| text(row, column) == *state).unwrap_or(2);
        gauges.set(&format!("interface_{column}"), &[name], state as f64);
    }
    for (metric, column) in [("mtu", "mtu"), ("of_port", "ofport"), ("if_index", "ifindex")] {
        gauges.set(&format!("interface_{metric}"), &[name], row.i64(column).unwrap_or_default() as f64);
    }
    let [pod, namespace] =
        ["pod_name", "pod_namespace"].map(|key| (key, external_id(row, key).unwrap_or_default()));
    let counters = "rx_packets rx_bytes rx_dropped rx_errors rx_crc_err rx_frame_err rx_over_err rx_missed_errors \
        tx_packets tx_bytes tx_dropped tx_errors collisions rx_multicast_packets";
    for counter in counters.split(' ') {
        if let Some(value) = row.map("statistics").and_then(|map| map.get(&Atom::from(counter))?.as_i64()) {
            gauges.set(
                &format!("interface_{}", counter.replace("missed_errors", "missed_err")),
                &[name, pod, namespace],
                value as f64,
            );
        }
    }
}

/// Parses `dpctl/show`.
fn datapath(gauges: &mut Gauges, shown: &str) {
    let (mut name, mut count, mut ports) = ("", 0, 0);
    for line in shown.lines() {
        if let Some((kind, rest)) = line.split_once('@').filter(|_| !line.starts_with(char::is_whitespace)) {
            (name, count, ports) = (rest.trim_end_matches(':'), count + 1, 0);
            gauges.set("datapath", &[("datapath", name), ("type", kind)], 1);
        }
        let (datapath, (head, rest)) = (("datapath", name), line.trim().split_once(": ").unwrap_or_default());
        if let Some(number) = head.strip_prefix("port ") {
            let (port, kind) = rest.split_once(" (").unwrap_or((rest, "system"));
            let kind = kind.split([':', ')']).next().unwrap_or_default();
            gauges.set("dp_if", &[datapath, ("port", port), ("type", kind), ("ofPort", number)], 1);
            ports += 1;
            gauges.set("dp_if_total", &[datapath], ports);
            continue;
        }
        for word in rest.split(' ') {
            let (key, value) = word.split_once(':').unwrap_or(("total", word));
            let metric = match head {
                "flows" => "dp_flows_total".to_owned(),
                "lookups" => format!("dp_flows_lookup_{key}"),
                "masks" => format!("dp_masks_{}", key.replace("/pkt", "_ratio")),
                _ => continue,
            };
            if let Ok(value) = value.parse::<f64>() {
                gauges.set(&metric, &[datapath], value);
            }
        }
    }
    gauges.set("dp_total", &[], count);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_datapath() {
        let mut gauges = Gauges::new("n1");
        let shown = "system@ovs-system:\n  lookups: hit:9 missed:4 lost:2\n  flows: 7\n  masks: hit:30 total:3 hit/pkt:2.50\n  \
            port 0: ovs-system (internal)\n  port 1: genev_sys_6081 (geneve: packet_type=ptap)\n  port 2: eth1\n";
        datapath(&mut gauges, shown);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &gauges.into_registry()).unwrap();
        let expected = [
            ("flows_lookup_lost", "2.0"),
            ("flows_total", "7.0"),
            ("masks_hit_ratio", "2.5"),
            ("if_total", "3.0"),
        ];
        for (name, value) in expected {
            assert!(
                text.contains(&format!(
                    "kube_ovn_dp_{name}{{hostname=\"n1\",datapath=\"ovs-system\"}} {value}\n"
                )),
                "{text}"
            );
        }
        assert!(text.contains(r#"port="genev_sys_6081",type="geneve",ofPort="1""#), "{text}");
    }
}
