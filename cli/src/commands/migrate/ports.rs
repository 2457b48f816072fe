//! Compares the ports of a restored northbound database with the pods that exist now.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use crds::Ip;
use serde_json::Value;

use crate::cluster::{Api, MetaExt};
use crate::util::object::{is_ready, items, name, text};

/// The port of a pod or a virtual machine.
struct Port {
    /// `NAMESPACE/NAME`.
    pod: String,
    addresses: String,
}

pub(super) struct Ports {
    ports: BTreeMap<String, Port>,
    /// IP objects, which are named after their ports.
    ips: Vec<Ip>,
    /// The pods that have not finished.
    pods: BTreeSet<String>,
}

impl Ports {
    /// The ports come last, because a controller creates one before its IP object.
    pub(super) fn read(api: &Api) -> Result<Self> {
        let ips = api.cluster.list_all()?;
        let names = r#"--output=jsonpath={range .items[*]}{.metadata.namespace}/{.metadata.name}{"\n"}{end}"#;
        let alive = "--field-selector=status.phase!=Failed,status.phase!=Succeeded";
        let pods = String::from_utf8(api.run(&["get", "pods", "--all-namespaces", alive, names])?)?;
        let list = [
            "--format=json",
            "--columns=name,addresses,external_ids",
            "find",
            "Logical_Switch_Port",
            r#"type="""#,
            "external_ids:vendor=kube-ovn",
        ];
        let table: Value = serde_json::from_slice(&nbctl(api, &list)?)?;
        let ports = items(&table["data"]).iter().filter_map(|row| {
            let pod = items(&row[2][1]).iter().find(|pair| pair[0] == "pod")?;
            Some((
                text(row, "/0").to_owned(),
                Port { pod: text(pod, "/1").to_owned(), addresses: row[1].to_string() },
            ))
        });
        Ok(Self { ports: ports.collect(), ips, pods: pods.lines().map(str::to_owned).collect() })
    }

    /// Deletes the ports whose addresses were released since `before`, and so may be another pod's by now.
    pub(super) fn delete_stale(&self, api: &Api, before: &[Value]) -> Result<()> {
        for ports in self.stale(before).chunks(100) {
            eprintln!("  deleting {} ports of pods that are gone", ports.len());
            nbctl(
                api,
                &ports.iter().flat_map(|port| ["--", "--if-exists", "lsp-del", port]).collect::<Vec<_>>(),
            )?;
        }
        Ok(())
    }

    fn stale(&self, before: &[Value]) -> Vec<&str> {
        let now: BTreeMap<_, _> =
            self.ips.iter().map(|ip| (ip.metadata.name(), &ip.spec.ip_address)).collect();
        // A Vip's port names a pod too.
        let vips = before.iter().filter(|object| object["kind"] == "Vip");
        let vips: BTreeSet<_> = vips.map(name).collect();
        let is_stale = |(port, Port { pod, addresses }): &(&String, &Port)| match now.get(port.as_str()) {
            Some(ips) => {
                !ips.split(',').all(|ip| ip.is_empty() || addresses.split([' ', '"']).any(|word| word == ip))
            }
            None => {
                !self.pods.contains(pod) && pod.split_once('/').is_some_and(|(_, name)| !vips.contains(name))
            }
        };
        self.ports.iter().filter(is_stale).map(|(port, _)| port.as_str()).collect()
    }

    /// The pods that got an address since `before` and have no port.
    pub(super) fn missing(&self, before: &[Value]) -> Vec<String> {
        let old: BTreeSet<_> = before.iter().map(|object| text(object, "/metadata/uid")).collect();
        let lacking = self
            .ips
            .iter()
            .filter(|ip| !old.contains(ip.metadata.uid()) && !self.ports.contains_key(ip.metadata.name()));
        let pod = |ip: &Ip| {
            let pod = format!("{}/{}", ip.spec.namespace, ip.spec.pod_name);
            (self.pods.contains(&pod) || ip.spec.pod_type == "VirtualMachine").then_some(pod)
        };
        lacking.filter_map(pod).collect()
    }
}

fn nbctl(api: &Api, arguments: &[&str]) -> Result<Vec<u8>> {
    let pods = api.pods("ovn-central")?;
    let pod = pods.iter().find(|pod| is_ready(pod)).context("no ovn-central pod is ready")?;
    api.exec(
        name(pod),
        "ovn-central",
        &[&["ovn-nbctl", "--no-leader-only", "--timeout=60"], arguments].concat(),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::util::json::decode;

    #[test]
    fn only_released_ports_go_and_only_pods_without_one_are_listed() {
        let port = |pod| {
            (format!("{pod}.a"), Port { pod: format!("a/{pod}"), addresses: r#""0:1 10.0.0.22""#.into() })
        };
        let ip = |(pod, ip)| json!({"metadata": {"name": format!("{pod}.a"), "uid": pod}, "spec": {"namespace": "a", "podName": pod, "ipAddress": ip}});
        let found = Ports {
            ports: ["gone", "moved", "rebuilt", "retained", "vip"].map(port).into(),
            ips: [
                ("moved", "10.0.0.2"),
                ("rebuilt", "10.0.0.22"),
                ("retained", "10.0.0.22"),
                ("new", "10.0.0.9"),
            ]
            .map(|it| decode(&ip(it)))
            .into(),
            pods: ["a/moved", "a/rebuilt", "a/new"].map(String::from).into(),
        };
        let before = [json!({"kind": "Vip", "metadata": {"name": "vip"}})];
        assert_eq!(found.stale(&before), ["gone.a", "moved.a"]);
        assert_eq!(found.missing(&before), ["a/new"]);
    }
}
