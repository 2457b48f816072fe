//! Encrypted tunnels between two nodes.

use anyhow::{Context, Result, ensure};
use crds::ipsec::{CONFIG_MAP, NodeState, SECRET};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::servers::{PORT, eventually, reachable, start};
use e2e::workload::Namespace;
use lab::checks::probe::{self, PodView, Source};
use lab::install::{self, Options};
use lab::plan::Net;
use lab::progress::{Look, say, step, wait_for};
use lab::run::{capture_with_input, command};
use lab::{api, capture};
use serde_json::json;

use super::pings::Pings;
use super::{ensure_no_restarts, in_pod, with_nodes};

struct Stage<'a> {
    cluster: &'a Cluster,
    /// On n1 and n2.
    a: PodView,
    b: PodView,
}

/// The packets between the two nodes, without IKE.
#[derive(Debug)]
struct Wire {
    esp: usize,
    others: Vec<String>,
}

impl Stage<'_> {
    fn capture(&self, traffic: impl FnOnce() -> Result<()>) -> Result<Wire> {
        let lab = &self.cluster.lab;
        let (n1, n2) = (lab.node("n1")?, lab.node("n2")?);
        let [first, second] = [&n1, &n2].map(|node| probe::node_address(lab, node, true));
        let filter = format!("ip and host {first} and host {second} and not udp port 500");
        let pcap = capture::on_port(lab, &n1, Net::Management, &filter, traffic)?;
        let text = capture_with_input(&mut command("tcpdump", ["-n", "-r", "-"]), &pcap)?;
        // A host whose IKE daemon is down refuses the peer's requests.
        let lines = text.lines().filter(|line| !line.contains("udp port 500 unreachable"));
        let (esp, others): (Vec<_>, Vec<_>) = lines.partition(|line| line.contains(": ESP(spi="));
        Ok(Wire { esp: esp.len(), others: others.into_iter().take(5).map(str::to_owned).collect() })
    }

    /// Packets of the pods' full MTU, and a download, in both families.
    fn exchange(&self) -> Result<()> {
        for (from, to) in [(&self.a, &self.b), (&self.b, &self.a)] {
            reachable(self.cluster, &from.source(), &to.addresses, PORT)?;
            let size = "$(($(busybox ip link show eth0 | busybox awk '/mtu/ { print $5 }') - 28))";
            in_pod(self.cluster, from, &format!("ping -c 2 -w 10 -M do -s {size} {}", to.address(true)?))?;
        }
        Ok(())
    }

    fn ensure_only_esp(&self, traffic: impl FnOnce() -> Result<()>) -> Result<()> {
        let wire = self.capture(traffic)?;
        ensure!(wire.esp > 0 && wire.others.is_empty(), "{wire:?}");
        say(format!("captured {} packets, all ESP", wire.esp));
        Ok(())
    }

    /// Waits until both nodes have their tunnel and trust only one CA, which is not `old`. Returns that CA.
    fn wait_encrypted(&self, old: &str) -> Result<String> {
        let lab = &self.cluster.lab;
        wait_for("encrypted tunnels", PATIENCE, || {
            let published = api::get(lab, &format!("/api/v1/namespaces/{SYSTEM}/configmaps/{CONFIG_MAP}"))?;
            ensure!(published["data"]["encryption"] == "on", "{}", published["data"]["waiting"]);
            let mut issuer = String::new();
            for name in ["n1", "n2"] {
                let node = api::get(lab, &format!("/api/v1/nodes/{name}"))?;
                let text = node["metadata"]["annotations"][crds::keys::IPSEC].as_str().unwrap_or_default();
                let state = NodeState::parse(text).with_context(|| format!("{name} has not reported"))?;
                let settled =
                    state.trusts == [&*state.issuer] && state.issuer != old && state.problem.is_empty();
                ensure!(settled && (state.established, state.tunnels) == (1, 1), "{name}: {text}");
                issuer = state.issuer;
            }
            Ok(Look::Ready(issuer))
        })
    }

    fn under_pings<T>(&self, what: &str, change: impl FnOnce() -> Result<T>) -> Result<T> {
        let pings = Pings::start(self.cluster, &self.a, self.b.address(true)?)?;
        let result = change()?;
        say(format!("{what}: {}", pings.end()?));
        Ok(result)
    }

    fn create_ca(&self) -> Result<()> {
        let read = |file: &str| self.cluster.in_central(&["cat", &format!("/tmp/pki/switchca/{file}")]);
        self.cluster.in_central(&["ovs-pki", "init", "--force", "--dir=/tmp/pki", "--log=/tmp/pki.log"])?;
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET, "namespace": SYSTEM},
            "stringData": {"cacert": read("cacert.pem")?, "cakey": read("private/cakey.pem")?},
        });
        api::apply(&self.cluster.lab, &secret.to_string())
    }

    /// Gives n2 a second address, and makes that the source of its route to n1. Tunnels keep using the first.
    fn add_preferred_address(&self) -> Result<()> {
        let lab = &self.cluster.lab;
        let node = lab.node("n2")?;
        let own = probe::node_address(lab, &node, true);
        let peer = probe::node_address(lab, &lab.node("n1")?, true);
        let script = format!(
            "own={own}; second=${{own%.*}}.222; set -- $(ip -o address show to $own)
            ip address replace $second/32 dev $2 && ip route replace {peer} dev $2 src $second"
        );
        self.cluster.sh(&node, &script).map(drop)
    }

    /// The image has the profiles that a Debian host would load.
    fn no_host_profile_attaches(&self) -> Result<()> {
        let run =
            |script| probe::in_workload(&self.cluster.lab, "ovn-ipsec", Some("n1"), &["sh", "-ec", script]);
        let profiles = run("grep -h '{$' /etc/apparmor.d/usr.lib.ipsec.*")?;
        let programs = run("readlink -e /proc/$(cat /run/charon.pid)/exe /usr/lib/ipsec/stroke")?;
        ensure!(programs.lines().all(|path| !profiles.contains(path)), "{programs}\n{profiles}");
        Ok(())
    }

    fn turn_on(&self) -> Result<String> {
        let clear = self.capture(|| self.exchange())?;
        ensure!(clear.esp == 0 && clear.others.iter().any(|line| line.contains("Geneve")), "{clear:?}");
        let issuer = self.under_pings("turning encryption on (target: a gap under 2 s)", || {
            let options = Options { set: vec!["ipsec.enabled=true".into()], ..Options::default() };
            install::install(&self.cluster.lab, &options)?;
            self.wait_encrypted("")
        })?;
        let certificate = self
            .cluster
            .sh(&self.cluster.lab.node("n1")?, "openssl x509 -noout -issuer -in /run/ovn/ipsec/*.crt")?;
        ensure!(certificate.contains("OVS switchca"), "{certificate}");
        self.ensure_only_esp(|| self.exchange())?;
        let rules = self.cluster.sh(&self.cluster.lab.node("n1")?, "iptables-save")?;
        for verdict in ["-j ACCEPT", "-j REJECT"] {
            let covers_ike = |rule: &str| rule.contains(" 500,4500,") && rule.contains(verdict);
            ensure!(rules.lines().any(covers_ike), "pods can take or reach the ports of IKE: {rules}");
        }
        let status = self.cluster.kubectl(&["ko", "status"])?;
        ensure!(status.matches("1/1 tunnels established").count() == 2, "{status}");
        Ok(issuer)
    }

    /// Whether n1 has an association of an earlier certificate.
    fn has_outdated_associations(&self) -> Result<bool> {
        let status = probe::in_workload(&self.cluster.lab, "ovn-ipsec", Some("n1"), &["ipsec", "status"])?;
        let names = |state: &'static str| {
            status
                .lines()
                .filter(move |line| line.contains(state))
                .filter_map(|line| line.trim().split('{').next())
        };
        Ok(names("INSTALLED").any(|name| names("ROUTED").all(|configured| configured != name)))
    }

    fn rotate(&self, old: &str) -> Result<()> {
        self.ensure_only_esp(|| {
            self.under_pings("rotating the CA (target: a gap under 2 s)", || {
                self.cluster.kubectl(&[
                    "-n",
                    SYSTEM,
                    "annotate",
                    "secret",
                    SECRET,
                    &format!("{}=now", crds::keys::ROTATE),
                ])?;
                self.wait_encrypted(old)?;
                eventually("the associations of the old CA to end", || {
                    ensure!(!self.has_outdated_associations()?);
                    Ok(())
                })
            })?;
            self.exchange()
        })
    }

    fn restart_ike(&self) -> Result<()> {
        let selector = ["--selector=app=ovn-ipsec", "--field-selector=spec.nodeName=n2"];
        self.cluster.kubectl(&[&["-n", SYSTEM, "delete", "pod"][..], &selector].concat())?;
        self.cluster.wait_system("ovn-ipsec", 2).map(drop)
    }

    /// n2's pod keeps sending while that node has no IPsec policies at all.
    fn restart(&self) -> Result<()> {
        self.ensure_only_esp(|| {
            let pings = Pings::start(self.cluster, &self.b, self.a.address(true)?)?;
            self.restart_ike()?;
            say(format!("restarting the pod ovn-ipsec: {}", pings.end()?));
            Ok(())
        })
    }

    fn clear_text_is_dropped(&self) -> Result<()> {
        let (lab, node) = (&self.cluster.lab, self.cluster.lab.node("n1")?);
        let counter = || self.cluster.sh(&node, "nft list chain inet weir-ipsec input");
        let (before, address) = (counter()?, probe::node_address(lab, &node, true));
        Source::Outside.shell(lab, &format!("bash -c 'echo clear > /dev/udp/{address}/6081'"))?;
        eventually("the packet to be dropped", || {
            ensure!(counter()? != before, "{before}");
            Ok(())
        })
    }

    /// Gives n2 another key, and a certificate with the right name that the CA has not signed.
    fn foreign_certificate(&self) -> Result<()> {
        const REPLACE: &str = r#"cd /run/ovn/ipsec; file=$(echo *.crt); id=$(cat /etc/origin/openvswitch/system-id.conf)
            openssl req -x509 -days 700 -newkey rsa:2048 -noenc -keyout "${file%crt}key" \
                -subj "/O=kubeovn/CN=$id" -addext "subjectAltName=DNS:$id" -out new
            mv new "$file""#;
        let (cluster, node) = (self.cluster, self.cluster.lab.node("n2")?);
        let file = cluster.sh(&node, &format!("{REPLACE}; echo $file"))?;
        self.restart_ike()?;
        let wire = self.capture(|| {
            for (from, to) in [(&self.a, &self.b), (&self.b, &self.a)] {
                in_pod(cluster, from, &format!("! ping -c 1 -w 10 {}", to.address(true)?))?;
            }
            Ok(())
        })?;
        ensure!(wire.esp == 0 && wire.others.is_empty(), "{wire:?}");
        eventually("the status to show it", || {
            let status = cluster.kubectl(&["ko", "status"])?;
            ensure!(status.contains("not healthy") && status.matches("0/1 tunnels").count() == 2, "{status}");
            Ok(())
        })?;
        // The daemon requests another.
        cluster.sh(&node, &format!("rm /run/ovn/ipsec/{}", file.trim()))?;
        self.wait_encrypted("")?;
        self.ensure_only_esp(|| self.exchange())
    }

    fn turn_off(&self) -> Result<()> {
        self.under_pings("turning encryption off", || {
            install::install(&self.cluster.lab, &Options::default())
        })?;
        for node in self.cluster.nodes()? {
            let left = "nft list tables | grep ipsec; ip xfrm policy | grep 6081; ls /run/ovn/ipsec | grep key; true";
            eventually("IPsec to be gone", || {
                let left = self.cluster.sh(&node, left)?;
                ensure!(left.is_empty(), "{left}");
                Ok(())
            })?;
        }
        self.exchange()
    }
}

#[test]
fn nothing_crosses_in_clear_text() -> Result<()> {
    with_nodes(&[("openssl", "openssl")], &Options::default(), |cluster| {
        let namespace = Namespace::create(cluster, "encrypted")?;
        let [a, b] = start(&namespace, [("a", "n1", json!({})), ("b", "n2", json!({}))])?;
        let (stage, restarts) = (Stage { cluster, a, b }, cluster.restarts()?);
        step("a CA as Kube-OVN makes it", || stage.create_ca())?;
        step("a second address on n2", || stage.add_preferred_address())?;
        let issuer = step("turn encryption on", || stage.turn_on())?;
        step("the paths of AppArmor profiles", || stage.no_host_profile_attaches())?;
        step("clear text from outside", || stage.clear_text_is_dropped())?;
        step("rotate the CA", || stage.rotate(&issuer))?;
        step("restart the IKE daemon", || stage.restart())?;
        step("a foreign certificate", || stage.foreign_certificate())?;
        step("turn encryption off", || stage.turn_off())?;
        ensure_no_restarts(cluster, &restarts)
    })
}
