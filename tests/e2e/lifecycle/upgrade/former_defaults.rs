//! A cluster of the last release that relies on its defaults. The upgrade stops until each change is accepted.

use e2e::network::seen_as;
use e2e::servers::{blocked, reachable};
use lab::checks::probe::PodView;
use lab::policy_crds;

use super::*;

/// The changes that the cluster must accept, each with an object that the check names.
const CHANGES: [(&str, &str); 5] = [
    ("unassigned-namespaces", "Namespace/forgotten"),
    ("pod-security", "Namespace/forgotten"),
    ("private-destinations", "TenantNetworkClass/teams"),
    ("vpc-namespaces", "Namespace/plain"),
    ("dormant-policies", "ClusterNetworkPolicy/mandatory"),
];
/// The ranges of the lab's outside host.
const LAB_RANGES: [&str; 2] = ["198.18.0.0/16", "fd00:198:18::/48"];

fn create_lab(name: &str) -> Result<Lab> {
    // Helm keeps these values in the upgrade.
    let stored = "controller.adminPolicies=false,controller.vpcNamespaces=warn";
    let options = Options { set: vec![stored.into()], ..Options::default() };
    let lab = earlier::prepare(LAST, name, 3, Family::Dual, &options)?;
    policy_crds::install(&lab)?;
    Ok(lab)
}

fn namespace<'a>(cluster: &'a Cluster, name: &str, labels: &[&str]) -> Result<ManuallyDrop<Namespace<'a>>> {
    let namespace = ManuallyDrop::new(Namespace::create(cluster, name)?);
    for label in labels {
        cluster.kubectl(&["label", "namespace", name, label])?;
    }
    cluster.settle_flows()?;
    Ok(namespace)
}

fn create_objects(cluster: &Cluster) -> Result<()> {
    let routed = json!({"cidrs": ["10.176.0.0/16", "fd00:10:176::/64"], "natOutgoing": true});
    let class = json!({"namespaceSelector": {"matchLabels": {"tenant-class": "teams"}}, "routed": routed});
    let vpc = json!({"namespaces": ["owner"], "bfdPort": {"enabled": true, "ip": "10.255.255.255"}});
    let subnet = json!({"vpc": "red", "cidrBlock": "10.199.0.0/24", "privat": true});

    let guarded = json!({"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "guarded"}}});
    let denial = json!({
        "apiVersion": "policy.networking.k8s.io/v1alpha2", "kind": "ClusterNetworkPolicy", "metadata": {"name": "mandatory"},
        "spec": {
            "tier": "Admin", "priority": 1, "subject": {"pods": guarded},
            "ingress": [{"action": "Deny", "from": [{"namespaces": {}}]}],
        },
    });

    let objects = [
        custom("TenantNetworkClass", "teams", &class),
        custom("Vpc", "red", &vpc),
        custom("Subnet", "red-net", &subnet),
        denial,
    ];
    objects.iter().try_for_each(|object| api::apply(&cluster.lab, &object.to_string()))?;
    wait_condition(cluster, "subnets", "red-net", "Ready", "True")
}

struct Pods {
    client: PodView,
    /// The cluster-wide policy denies all ingress to it.
    guarded: PodView,
    /// Two pods in a Vpc that does not list their namespace.
    guests: [PodView; 2],
    /// A routed tenant's.
    tenant: PodView,
    /// Its namespace is restricted, but has neither a class nor Pod Security.
    forgotten: PodView,
}

impl Pods {
    fn start(cluster: &Cluster) -> Result<Self> {
        const RESTRICTED: &str = "ovn.kubernetes.io/isolation=restricted";
        let team = [RESTRICTED, "pod-security.kubernetes.io/enforce=baseline", "tenant-class=teams"];
        let on = |name, node| (name, node, json!({}));
        let guest = |name, node| (name, node, in_subnet("red-net"));

        let plain = [on("client", "n1"), on("guarded", "n2"), guest("first", "n1"), guest("second", "n3")];
        let [client, guarded, first, second] = servers::start(&*namespace(cluster, "plain", &[])?, plain)?;
        let [tenant] = servers::start(&*namespace(cluster, "team", &team)?, [on("app", "n2")])?;
        let [forgotten] =
            servers::start(&*namespace(cluster, "forgotten", &[RESTRICTED])?, [on("app", "n3")])?;
        Ok(Self { client, guarded, guests: [first, second], tenant, forgotten })
    }

    /// The traffic that both releases carry.
    fn check_lasting_traffic(&self, cluster: &Cluster) -> Result<()> {
        reachable(cluster, &self.guests[0].source(), &self.guests[1].addresses, PORT)?;
        reachable(cluster, &self.forgotten.source(), &self.client.addresses, PORT)?;
        for is_ipv4 in [true, false] {
            eventually("the tenant's way out", || seen_as(cluster, &self.tenant.source(), is_ipv4))?;
        }
        blocked(cluster, &self.tenant.source(), &self.client.addresses, PORT)
    }
}

/// The generation of each workload and CRD, and the UID of each of Weir's long-running pods.
fn installation(cluster: &Cluster) -> Result<String> {
    let generations = "--output=jsonpath={range .items[*]}{.metadata.name}={.metadata.generation} {end}";
    let objects = cluster.kubectl(&["-n", SYSTEM, "get", "deployments,daemonsets,crds", generations])?;
    let selector = "--selector=app in (ovs,ovn-central,kube-ovn-controller,kube-ovn-cni)";
    let pods = cluster.kubectl(&[
        "-n",
        SYSTEM,
        "get",
        "pods",
        selector,
        "--output=jsonpath={.items[*].metadata.uid}",
    ])?;
    Ok(objects + &pods)
}

fn upgrade(cluster: &Cluster, allowed: &str) -> Result<String> {
    let (_, tag) = images::WEIR.rsplit_once(':').context("the image has no tag")?;
    let mut options =
        format!("--reset-then-reuse-values --timeout=10m --set hooks.parallel=3,image.tag={tag}");
    if !allowed.is_empty() {
        options += &format!(" --take-ownership --set hooks.allow={{{allowed}}}");
    }
    helm(cluster, "upgrade", &options)
}

fn every_way_stops_and_changes_nothing(cluster: &Cluster) -> Result<()> {
    let before = installation(cluster)?;
    let all = CHANGES.map(|(name, _)| name).join(",");

    let refusals = [
        format!("{:#}", upgrade(cluster, "").err().context("Helm has upgraded the cluster")?),
        refusal(cluster, "upgrade --prepare=25.03.99 --allow dormant-policies")?,
        refusal(cluster, "manifests --ovn-db-ips 192.0.2.1")?,
    ];
    for message in refusals {
        ensure!(message.contains(&format!("--allow {all} ")), "{message}");
        ensure!(CHANGES.iter().all(|(_, object)| message.contains(object)), "{message}");
    }

    let after = installation(cluster)?;
    ensure!(after == before, "the installation has changed:\n{before}\n{after}");
    Ok(())
}

/// New pods follow the new defaults, and start once the remedies are applied.
fn new_pods_need_the_remedies(cluster: &Cluster) -> Result<()> {
    let forgotten = namespace(cluster, "forgotten", &[])?;
    let late = servers::server(&forgotten, "late", "n1", &json!({}));
    ensure!(forgotten.apply(&[late]).is_err(), "a pod is admitted without Pod Security");

    let labels = ["pod-security.kubernetes.io/enforce=baseline", "tenant-class=teams"];
    let forgotten = namespace(cluster, "forgotten", &labels)?;
    let late = servers::server(&forgotten, "late", "n1", &json!({}));
    eventually("the pod to be admitted", || forgotten.apply(std::slice::from_ref(&late)))?;
    forgotten.wait_ready(2, PATIENCE)?;

    // The Vpc still has its bfdPort, and the Subnet its misspelt field.
    cluster.kubectl(&["patch", "vpc/red", "--type=merge", "-p", r#"{"spec": {"namespaces": ["plain"]}}"#])?;
    cluster.kubectl(&["patch", "subnet/red-net", "--type=merge", "-p", r#"{"spec": {"mtu": 1300}}"#])?;
    servers::start(&*namespace(cluster, "plain", &[])?, [("third", "n2", in_subnet("red-net"))]).map(drop)
}

#[test]
fn the_upgrade_stops_names_the_objects_and_loses_only_what_was_accepted() -> Result<()> {
    with_lab("former", create_lab, |cluster| {
        ensure!(changes_to_accept(cluster)?.is_empty(), "a cluster without objects must pass");
        create_objects(cluster)?;
        let pods = Pods::start(cluster)?;
        // The tenants' DNS servers run Weir's image, and so are replaced.
        let mut before = snapshot::workloads(cluster)?;
        before.retain(|line| !line.contains("weir-routed-dns-"));

        every_way_stops_and_changes_nothing(cluster)?;
        pods.check_lasting_traffic(cluster)?;
        reachable(cluster, &pods.client.source(), &pods.guarded.addresses, PORT)?;

        apply_new_crds(cluster)?;
        let private = json!({"spec": {"routed": {"privateCIDRs": LAB_RANGES}}}).to_string();
        eventually("the new field to be known", || {
            cluster.kubectl(&["patch", "tnetclass/teams", "--type=merge", "-p", &private])
        })?;
        let accepted = changes_to_accept(cluster)?;
        ensure!(
            accepted == "unassigned-namespaces,pod-security,vpc-namespaces,dormant-policies",
            "{accepted}"
        );
        pods.check_lasting_traffic(cluster)?;

        say(upgrade(cluster, &accepted)?);
        install::wait_ready(&cluster.lab)?;
        assert_kept(&before, &snapshot::workloads(cluster)?)?;
        pods.check_lasting_traffic(cluster)?;
        blocked(cluster, &pods.client.source(), &pods.guarded.addresses, PORT)?;
        ensure!(changes_to_accept(cluster)?.is_empty(), "an upgraded cluster is asked again");

        new_pods_need_the_remedies(cluster)
    })
}
