//! Edits of every kind of rule under open TCP and UDP streams. What an edit forbids stops, and the rest goes on.

use anyhow::{Context, Result, bail, ensure};
use e2e::cluster::Cluster;
use e2e::network::Made;
use e2e::open_connections::{INTERVAL, Kind, Stage, with_stage};
use e2e::servers::{PORT, blocked, policy, reachable, start};
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test, settings};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::json;

#[apply(cluster_test)]
fn every_kind_of_rule_ends_what_it_forbids(cluster: &Cluster) -> Result<()> {
    // Another test that runs meanwhile deletes the Subnet of all links.
    let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|kind| *kind != Kind::ServiceLink).collect();

    with_stage(cluster, &kinds, |stage| {
        // Other tests' pods cause losses, so those are not counted here.
        stage.edit(stage.paths().filter(|path| path.port == path.kind.ports()[0]).collect())?;
        stage.expect_rules()
    })
}

/// A blocked server retransmits, and must not become the connection's client that way.
#[apply(cluster_test)]
fn lost_conntrack_entries_readmit_nothing(cluster: &Cluster) -> Result<()> {
    with_stage(cluster, &[Kind::AdminPolicy, Kind::SubnetAcl], |stage| {
        stage.edit(stage.paths().filter(|path| path.port == path.kind.ports()[0]).collect())?;
        stage.expect_rules()?;

        stage.hold_during(|| {
            for node in cluster.nodes()? {
                cluster.in_switch(&node, &["ovs-appctl", "dpctl/flush-conntrack"])?;
            }
            // Long enough for the next retransmission.
            std::thread::sleep(80 * INTERVAL);
            Ok(())
        })?;
        stage.expect_rules()
    })
}

#[apply(cluster_test)]
fn random_edits_change_only_what_they_name(cluster: &Cluster) -> Result<()> {
    let seed = settings::number("WEIR_EDITS_SEED", 1)?;
    let steps = settings::number("WEIR_EDITS", 10)?;
    let mut random = StdRng::seed_from_u64(seed as u64);

    with_stage(cluster, &Kind::ALL, |stage| {
        stage.expect_lossless_edits(&mut random, steps).context(format!("WEIR_EDITS_SEED={seed}"))?;
        notices_planted_faults(stage)
    })?;
    cluster.kubectl(&["delete", "subnet", crds::service_link::SUBNET]).map(drop)
}

/// Adds ACLs by hand: one that briefly drops allowed packets, and one that spares forbidden connections.
fn notices_planted_faults(stage: &mut Stage<'_>) -> Result<()> {
    let cluster = stage.cluster;
    let switch = Kind::NetworkPolicy.name();
    let nbctl = |command: &str, rest: &[&str]| {
        let start = ["ovn-nbctl", "--wait=hv", "--type=switch", command, &switch, "to-lport", "32000"];
        cluster.in_central(&[&start, rest].concat()).map(drop)
    };
    let inbound: Vec<_> =
        stage.paths().filter(|path| path.kind == Kind::NetworkPolicy && path.ingress).collect();
    let [forbidden, allowed] = inbound[..] else { bail!("not one path for each of two ports: {inbound:?}") };
    stage.edit([forbidden].into())?;
    stage.expect_rules()?;

    let lossy = stage.hold_during(|| {
        nbctl("acl-add", &["udp", "drop"])?;
        // This is the length of the outage.
        std::thread::sleep(5 * INTERVAL);
        nbctl("acl-del", &["udp"])
    })?;
    ensure!(lossy.contains(&allowed), "a planted outage went unnoticed");

    nbctl("acl-add", &["udp", "allow-related"])?;
    let violations = stage.violations();
    ensure!(violations.contains(&format!("UDP leaks on {forbidden:?}")), "a planted leak went unnoticed");
    nbctl("acl-del", &["udp"])
}

/// In a VPC without Services, the switch tracks connections only while it has a policy.
#[apply(cluster_test)]
fn the_first_and_last_policy_keep_allowed_connections(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.vpc("untracked", json!({}))?;

    for (number, vpc) in [(1, "ovn-cluster"), (2, "untracked")] {
        let name = format!("first-policy-{number}");
        let cidr = cluster
            .lab
            .plan
            .family
            .join(&format!("10.148.{number}.0/24"), &format!("fd00:148:{number}::/112"));
        made.subnet(&name, json!({ "vpc": vpc, "cidrBlock": cidr, "namespaces": [name] }))?;
        add_and_delete_a_policy(cluster, &name).with_context(|| format!("in Vpc {vpc}"))?;
    }
    Ok(())
}

fn add_and_delete_a_policy(cluster: &Cluster, name: &str) -> Result<()> {
    const ALLOWED: u16 = 7000;

    let namespace = Namespace::create(cluster, name)?;
    let [web, client] = start(&namespace, [("web", "n1", json!({})), ("client", "n2", json!({}))])?;
    reachable(cluster, &client.source(), &web.addresses, PORT)?;

    let from = Host::pod(cluster, &client)?;
    let to = Host::pod(cluster, &web)?;
    let opened = web.addresses.iter().map(|ip| Conversation::open(&from, &to, (*ip, ALLOWED)));
    let mut connections = opened.collect::<Result<Vec<_>>>()?;
    // The second byte leaves only after the first is acknowledged, so this checks both directions.
    let mut talk = || connections.iter_mut().try_for_each(|open| open.say().and_then(|()| open.say()));
    talk()?;

    policy(&namespace, "web", json!({ "ingress": [{ "ports": [{ "port": ALLOWED }] }] }))?;
    blocked(cluster, &client.source(), &web.addresses, PORT)?;
    talk().context("with the first policy")?;

    cluster.kubectl(&["-n", name, "delete", "networkpolicy", "web"])?;
    cluster.settle_flows()?;
    reachable(cluster, &client.source(), &web.addresses, PORT)?;
    talk().context("after the last policy")
}
