//! `weir migrate` from stand-ins for Kube-OVN, and back. Kube-OVN's own image is not run.

mod older_ovn;
pub(crate) mod stand_in;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::databases::{assert_closed, open_ports, stay_closed};
use e2e::lifecycle::with_lab;
use e2e::network::shell_pod;
use e2e::workload::Namespace;
use lab::api::{self, text};
use lab::checks::probe;
use lab::images::{self, Binaries};
use lab::plan::Family;
use lab::progress::{Look, say, wait_for};
use lab::run::capture;
use lab::state::Node;
use lab::{demo, install, workspace_folder};
use serde_json::{Value, json};

use self::stand_in::{Installer, RELEASE, Shape};

const APPLY: [&str; 3] = ["--apply", "--allow=bfdPort,underlay-policies", "--values=lab.yaml"];
const CNI_CONFIGURATION: &str = "/etc/cni/net.d/05-kube-ovn.conflist";

#[test]
fn install_script() -> Result<()> {
    run(Shape { installer: Installer::Script, members: 1, tls: true }, |test| {
        test.refuses("install.sh")?;
        let before = test.snapshot()?;
        // The port of a pinger that the switch deletes. The rollback must not revive it.
        let port = "ovn-nbctl lsp-add ovn-default pinger.kube-system -- set Logical_Switch_Port pinger.kube-system \
            external_ids:vendor=kube-ovn external_ids:pod=kube-system/pinger";
        test.cluster.in_central(&["sh", "-c", port])?;
        test.interrupt(&APPLY, "Stopping ovn-central")?;
        test.interrupt(&APPLY, "(2 of 2)")?;
        test.weir(&APPLY)?;
        // These pods outlive Weir, and nothing could remove their network afterwards.
        std::mem::forget(test.runs_weir()?);
        test.interrupt(&["--rollback"], "Restoring CRDs")?;
        assert!(test.failure(&APPLY)?.contains("a rollback is in progress"));
        test.rolls_back(&before)?;
        assert_eq!(
            std::fs::read_to_string(test.folder.join("weir-migration/new-pods.txt"))?,
            "after/a\nafter/b\n"
        );
        Ok(())
    })
}

#[test]
fn chart_v1() -> Result<()> {
    run(Shape { installer: Installer::ChartV1, members: 1, tls: false }, |test| {
        test.refuses("chart v1")?;
        let before = test.snapshot()?;
        ensure!(!open_ports(test.cluster)?.is_empty(), "the stand-in must begin with open databases");
        test.interrupt(&APPLY, "Removing Helm's records")?;
        ensure!(
            open_ports(test.cluster)?.is_empty(),
            "the databases are open although the migration has begun"
        );
        stay_closed(test.cluster, || test.interrupt(&APPLY, "Starting Weir's controller"))?;
        let elsewhere = test.failure(&["--backup-dir=elsewhere"])?;
        assert!(elsewhere.contains("a migration is in progress"), "{elsewhere}");
        test.rolls_back(&before)?;
        ensure!(!open_ports(test.cluster)?.is_empty(), "the rollback has left the databases closed");

        assert!(test.failure(&APPLY)?.contains("was rolled back"));
        std::fs::remove_dir_all(test.folder.join("weir-migration"))?;
        stay_closed(test.cluster, || test.weir(&APPLY))?;
        test.helm_takes_over()?;
        test.runs_weir()?;
        test.rolls_back(&before)
    })
}

#[test]
fn chart_v2() -> Result<()> {
    run(Shape { installer: Installer::ChartV2, members: 3, tls: true }, |test| {
        test.refuses("chart v2")?;
        let before = test.snapshot()?;
        test.interrupt(&APPLY, "Starting Weir's ovn-central")?;
        test.weir(&[&APPLY[..], &["--parallel=3"]].concat())?;
        test.helm_takes_over()?;
        test.runs_weir()?;
        test.rolls_back(&before)
    })
}

fn run(shape: Shape, test: impl FnOnce(&Test) -> Result<()>) -> Result<()> {
    run_with(
        shape,
        images::WEIR,
        |cluster, folder| stand_in::install(cluster, shape, &Value::Null, folder),
        test,
    )
}

fn run_with(
    shape: Shape,
    image: &str,
    install_stand_ins: impl FnOnce(&Cluster, &Path) -> Result<()>,
    test: impl FnOnce(&Test) -> Result<()>,
) -> Result<()> {
    let nodes = u8::try_from(shape.members.max(2))?;
    let create = |name: &str| demo::prepare_bare(name, nodes, Family::Ipv4, Binaries::Build);
    with_lab("migrate", create, |cluster| {
        // In the lab's folder, so that it stays with KEEP=1.
        let folder = cluster.lab.path("migration");
        std::fs::create_dir_all(&folder)?;
        install_stand_ins(cluster, &folder)?;
        say("the stand-ins are running");
        let lab = install::values(&cluster.lab, &install::Options::default())?;
        let values = json!({"apiServer": lab["apiServer"]});
        std::fs::write(folder.join("lab.yaml"), values.to_string())?;
        test(&Test { cluster, shape, image, folder: &folder })
    })
}

struct Test<'a> {
    cluster: &'a Cluster,
    shape: Shape,
    /// Weir's image.
    image: &'a str,
    folder: &'a Path,
}

/// Everything that a rollback restores, by name.
type Snapshot = BTreeMap<String, Value>;

impl Test<'_> {
    fn command(&self, arguments: &[&str]) -> Command {
        say(format!("weir migrate {}", arguments.join(" ")));
        let mut weir = api::kubectl_command(&self.cluster.lab);
        weir.current_dir(self.folder).args(["ko", "migrate", "--timeout=120"]).args(arguments);
        if !arguments.contains(&"--rollback") {
            weir.args(["--image", self.image]);
        }
        weir
    }

    fn weir(&self, arguments: &[&str]) -> Result<()> {
        let status = self.command(arguments).stdout(Stdio::null()).stderr(Stdio::inherit()).status()?;
        anyhow::ensure!(status.success(), "weir migrate failed");
        Ok(())
    }

    /// The standard error of a command that must fail.
    fn failure(&self, arguments: &[&str]) -> Result<String> {
        let output = self.command(arguments).output()?;
        assert_eq!(output.status.code(), Some(1));
        Ok(String::from_utf8(output.stderr)?)
    }

    /// Kills the command in the middle of the step that prints `progress`.
    fn interrupt(&self, arguments: &[&str], progress: &str) -> Result<()> {
        // Long enough for the step's first write.
        self.interrupt_after(arguments, progress, Duration::from_millis(700))
    }

    fn interrupt_after(&self, arguments: &[&str], progress: &str, delay: Duration) -> Result<()> {
        let mut weir = self.command(arguments).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(weir.stderr.take().unwrap()).lines().map_while(Result::ok);
        let reached = lines.by_ref().inspect(|line| say(line.clone())).any(|line| line.contains(progress));
        std::thread::sleep(delay);
        weir.kill()?;
        weir.wait()?;
        if !reached {
            bail!("weir migrate ended before `{progress}`");
        }
        Ok(())
    }

    fn list(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let output = self.cluster.kubectl(&[&["-n", SYSTEM, "get", "--output=json"], arguments].concat())?;
        Ok(serde_json::from_value(serde_json::from_str::<Value>(&output)?["items"].take())?)
    }

    fn helm(&self, arguments: &[&str]) -> Result<String> {
        capture(install::helm_command(&self.cluster.lab)?.current_dir(self.folder).args(arguments))
    }

    fn northbound(&self) -> Result<String> {
        let socket = "unix:/run/ovn/ovnnb_db.sock";
        self.cluster.in_central(&[
            "ovsdb-client",
            "--no-leader-only",
            "dump",
            "--format=csv",
            socket,
            "OVN_Northbound",
        ])
    }

    fn has_chains(&self, node: &Node) -> Result<bool> {
        Ok(self.cluster.sh(node, "iptables-legacy-save; iptables-nft-save")?.contains("-j OVN-INPUT"))
    }

    fn snapshot(&self) -> Result<Snapshot> {
        let kinds = "deployments,daemonsets,services,serviceaccounts,configmaps,secrets,roles,rolebindings,\
            clusterroles,clusterrolebindings,validatingwebhookconfigurations,customresourcedefinitions";
        let mut snapshot = Snapshot::new();
        for mut object in [self.list(&[kinds])?, self.list(&["secrets", "--namespace=default"])?].concat() {
            let name = format!("{}/{}", text(&object, "/kind"), text(&object, "/metadata/name"));
            let mut remove = |pointer: &str, keys: &[&str]| {
                if let Some(Value::Object(map)) = object.pointer_mut(pointer) {
                    map.retain(|key, _| !keys.contains(&key.as_str()));
                }
            };
            remove("", &["status"]);
            remove("/metadata", &["uid", "resourceVersion", "generation", "creationTimestamp"]);
            // Kube-OVN's controller annotates Services too, unlike its stand-in.
            remove("/metadata/annotations", &["deprecated.daemonset.template.generation", crds::keys::VPC]);
            if name == "Service/kube-ovn-monitor" {
                remove("/spec", &["clusterIP", "clusterIPs"]);
            }
            snapshot.insert(name, object);
        }
        for object in self.list(&["provider-networks,vlans,subnets"])? {
            let name = format!("finalizers of {}", text(&object, "/metadata/name"));
            snapshot.insert(name, object["metadata"]["finalizers"].clone());
        }
        let northbound = self.northbound()?;
        // northd writes to NB_Global whenever it starts.
        let rows: Vec<_> =
            northbound.lines().filter(|row| !row.contains("northd_internal_version")).collect();
        snapshot.insert("northbound".into(), json!(rows));
        let nodes = self.cluster.nodes()?;
        for node in &nodes {
            let configuration =
                self.cluster.sh(node, &format!("stat -c %u {CNI_CONFIGURATION}; cat {CNI_CONFIGURATION}"))?;
            let traces = "(iptables-legacy-save; iptables-nft-save; ls /run/openvswitch; ovs-vsctl list Open_vSwitch) | \
                grep -oE 'OVN-SUBNET|OVN-OUTPUT|br-int.saved|weir-|wait-before-clear|flow-based' || true";
            snapshot.insert(
                format!("traces on {}", node.name),
                self.cluster.in_switch(node, &["sh", "-c", traces])?.into(),
            );
            snapshot
                .insert(format!("network of {}", node.name), json!([configuration, self.has_chains(node)?]));
        }
        for pod in self.cluster.wait_system("ovn-central", self.shape.members)? {
            let script = "cd /etc/ovn; for f in ovn?b_db.db; do ovsdb-tool db-sid $f; stat -c %u $f; done";
            let files =
                api::exec(&self.cluster.lab, SYSTEM, text(&pod, "/metadata/name"), &["sh", "-ec", script])?;
            snapshot.insert(format!("database files on {}", text(&pod, "/spec/nodeName")), files.into());
        }
        for app in ["ovs", "kube-ovn-cni"] {
            let pods = self.cluster.wait_system(app, nodes.len())?;
            let images: Vec<_> = pods.iter().map(|pod| text(pod, "/spec/containers/0/image")).collect();
            snapshot.insert(format!("pods of {app}"), json!(images));
        }
        Ok(snapshot)
    }

    fn assert_unchanged(&self, before: &Snapshot) -> Result<()> {
        let after = self.snapshot()?;
        let names: BTreeSet<_> = before.keys().chain(after.keys()).collect();
        let changed = names.into_iter().filter(|name| before.get(*name) != after.get(*name));
        let show =
            |name| format!("{name}\n  was {}\n  is  {}", json!(before.get(name)), json!(after.get(name)));
        let changed: Vec<_> = changed.map(show).collect();
        assert!(changed.is_empty(), "{}", changed.join("\n"));
        Ok(())
    }

    /// `--apply` without the override reports, names the unsupported object and changes nothing.
    fn refuses(&self, method: &str) -> Result<()> {
        self.cluster.in_central(&["ovn-nbctl", "--no-leader-only", "--wait=sb", "--timeout=60", "sync"])?;
        let before = self.snapshot()?;
        let output = self.command(&["--apply", "--json", "--values=lab.yaml"]).output()?;
        let error = String::from_utf8(output.stderr)?;
        assert!(!output.status.success() && error.contains("--allow bfdPort,underlay-policies"), "{error}");
        let report: Value = serde_json::from_slice(&output.stdout)?;
        assert_eq!(report["installation"]["method"], method);
        let unsupported = report["unsupported"].as_array().unwrap().iter().map(|found| &found["objects"]);
        assert_eq!(json!(Vec::from_iter(unsupported)), json!([["Vpc/probed"], ["NetworkPolicy/bench/deny"]]));
        let rows = report["northbound"].to_string();
        assert!(rows.contains("ACL") && !rows.contains("delete Logical_Switch"), "{rows}");
        assert!(report["objects"]["recreate"].as_array().unwrap().contains(&json!("RoleBinding/ovn")));
        assert!(!self.folder.join("weir-migration").exists());
        assert!(self.list(&["pods", "--field-selector=metadata.name=weir-migrate-preview"])?.is_empty());
        self.assert_unchanged(&before)
    }

    /// Returns the namespace of two new pods.
    fn runs_weir(&self) -> Result<Namespace<'_>> {
        let (cluster, nodes) = (self.cluster, self.cluster.nodes()?);
        assert_closed(cluster)?;
        let workloads = self.list(&["deployments,daemonsets,validatingwebhookconfigurations"])?;
        let names: Vec<_> = workloads.iter().map(|object| text(object, "/metadata/name")).collect();
        // Weir's webhook replaces the stand-in for Kube-OVN's.
        assert_eq!(names, ["kube-ovn-controller", "ovn-central", "kube-ovn-cni", "ovs-ovn", "weir-webhook"]);
        for pod in cluster.wait_system("ovs", nodes.len())? {
            let log = cluster.kubectl(&["-n", SYSTEM, "logs", text(&pod, "/metadata/name")])?;
            assert!(log.contains("restored 1 flows of br-int"), "{log}");
        }
        for node in &nodes {
            let chain: Value = serde_json::from_str(&cluster.sh(node, &format!("cat {CNI_CONFIGURATION}"))?)?;
            assert!(chain["plugins"][0]["server_socket"].is_string(), "{chain}");
            assert_eq!(
                json!([chain["name"], chain["plugins"][1]]),
                json!(["chained", {"type": "portmap", "snat": false}])
            );
        }
        for file in ["ovnnb_db.db", "ovnsb_db.db"] {
            assert!(
                std::fs::read_to_string(self.folder.join("weir-migration").join(file))?
                    .contains("p-00000.bench")
            );
        }

        let namespace = Namespace::create(cluster, "after")?;
        let pod = |name, node: usize| shell_pod(&namespace, name, &nodes[node].name, &json!({}));
        namespace.apply(&[pod("a", 0), pod("b", 1)])?;
        let pods = namespace.wait_ready(2, PATIENCE)?;
        let new: Vec<_> = pods.iter().map(|pod| text(pod, "/status/podIP")).collect();
        wait_for("a pod to answer another node", PATIENCE, || {
            probe::ping(&cluster.lab, &probe::pod_view(&pods[0]).source(), new[1].parse()?).map(Look::Ready)
        })?;

        let (northbound, addresses) = (self.northbound()?, self.list(&["ips"])?);
        let stored: Vec<Value> = serde_json::from_str(&stand_in::stored("objects.json")?)?;
        for old in stored.iter().filter(|object| object["kind"] == "IP") {
            let (name, spec) = (text(old, "/metadata/name"), &old["spec"]);
            let now = addresses.iter().find(|ip| ip["metadata"]["name"] == name);
            assert_eq!(now.map(|ip| &ip["spec"]), Some(spec), "{name}");
            let (mac, address) = (text(spec, "/macAddress"), text(spec, "/v4IpAddress"));
            assert!(northbound.lines().any(|row| row.contains(mac) && row.contains(address)), "{name}");
            assert!(!new.contains(&address), "{address} was given twice");
        }
        assert!(northbound.contains("outport == @ovn.sg.web"), "the SecurityGroup has ACLs");
        assert!(northbound.contains("slr-inner_tcp"), "the SwitchLBRule has a load balancer");
        assert!(self.has_chains(&nodes[0])?);
        let finalizers = &self.list(&["vlans"])?[0]["metadata"]["finalizers"];
        assert_eq!(*finalizers, json!([crds::keys::FINALIZER]));
        Ok(namespace)
    }

    /// The old release can no longer delete anything, and Weir's chart adopts the objects as they are.
    fn helm_takes_over(&self) -> Result<()> {
        let identities = || -> Result<Vec<Value>> {
            let objects = [
                self.list(&["customresourcedefinitions"])?,
                self.list(&["pods", "--selector=component=network"])?,
            ];
            Ok(objects.concat().iter().map(|object| object["metadata"]["uid"].clone()).collect())
        };
        let before = identities()?;
        let error = self.helm(&["uninstall", RELEASE, "--namespace=default"]).unwrap_err();
        assert!(format!("{error:#}").contains("not found"), "{error:#}");
        let chart = workspace_folder().join("deploy/chart");
        let common =
            ["weir", chart.to_str().unwrap(), "--namespace", SYSTEM, "--values=weir-migration/values.yaml"];
        self.helm(&[&["install"], &common[..]].concat())?;
        assert_eq!(identities()?, before);
        // A field that the migration wrote changes without a conflict between field managers.
        self.helm(&[&["upgrade"], &common[..], &["--set=controller.replicas=2", "--no-hooks"]].concat())
            .map(drop)
    }

    fn rolls_back(&self, before: &Snapshot) -> Result<()> {
        self.weir(&["--rollback"])?;
        self.assert_unchanged(before)?;
        if self.shape.installer != Installer::Script {
            assert!(self.helm(&["status", RELEASE, "--namespace=default"])?.contains("STATUS: deployed"));
        }
        Ok(())
    }
}
