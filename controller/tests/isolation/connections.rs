//! Random histories of sharing, peering, uplinks and recreated namespaces, in both families. A model keeps the consent
//! of each tenant, and every packet that OVN delivers must be one that the model allows.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::mix::{Mix, object};
use super::{API, Cluster, seeds};
use crate::rig::ovn::{End, Ovn, packet};
use crate::rig::tracer::Tracer;
use crate::rig::{NODES, Rig};

/// The tenants that own a network. Those with the same number modulo `CIDRS` have the same addresses.
const OWNERS: [usize; 4] = [0, 1, 2, 3];
const CIDRS: usize = 3;
/// The tenant that asks to join the network of tenant 0.
const GUEST: usize = 4;
const STEPS: usize = 8;

/// The sender, the receiver, and whether it is IPv6. A sender of `None` is a host on the external network.
type Delivery = (Option<usize>, usize, bool);

#[derive(Clone, Default)]
struct Tenant {
    /// The tenants that its spec names.
    listed: BTreeSet<usize>,
    /// Those of them that have not been recreated since.
    agreed: BTreeSet<usize>,
    external: bool,
    /// The tenant that its NetworkPolicy leaves out.
    denied: Option<usize>,
}

struct History<'a> {
    cluster: Cluster<'a>,
    tenants: Vec<Tenant>,
}

fn network_path(tenant: usize) -> String {
    format!("{API}/namespaces/t{tenant}/tenant-networks/main")
}

fn policy_path(tenant: usize) -> String {
    format!("/apis/networking.k8s.io/v1/namespaces/t{tenant}/networkpolicies/p")
}

impl<'a> History<'a> {
    /// Starts with a chain of peers, an uplink at one end, and the guest in the first network.
    async fn start(rig: &'a Rig) -> Self {
        rig.node("n1", "192.0.2.1");
        let gateway = json!({ "metadata": { "labels": { "ovn.kubernetes.io/external-gw": "true" } } });
        rig.api.patch(&format!("{NODES}/n1"), gateway);
        let class = json!({ "allowedCIDRs": ["10.200.0.0/16", "fd00:200::/32"], "externalSubnet": "wan" });
        rig.apply(object("ProviderNetwork", "", "net1", json!({ "defaultInterface": "eth1" })));
        rig.apply(object("Vlan", "", "v7", json!({ "id": 7, "provider": "net1" })));
        rig.apply(object(
            "Subnet",
            "",
            "wan",
            json!({ "cidrBlock": "172.18.0.0/24,fd00:18::/112", "vlan": "v7" }),
        ));
        rig.apply(object("TenantNetworkClass", "", "all", class));
        let cluster = Cluster { rig, controller: rig.start(&[]).await, ovn: Ovn::start(&rig.database) };
        let tenant = |listed: &[usize]| {
            let listed = BTreeSet::from_iter(listed.iter().copied());
            Tenant { agreed: listed.clone(), listed, ..Tenant::default() }
        };
        let mut tenants = [&[1, GUEST][..], &[0, 2], &[1, 3], &[2], &[0]].map(tenant).to_vec();
        tenants[0].external = true;
        let history = Self { cluster, tenants };
        (0..=GUEST).for_each(|tenant| history.create(tenant));
        history.settle().await;
        history
    }

    async fn settle(&self) {
        self.cluster.rig.settled(&self.cluster.controller).await;
    }

    fn network_spec(&self, tenant: usize) -> Value {
        if tenant == GUEST {
            return json!({ "join": "t0/main" });
        }
        let Tenant { listed, external, .. } = &self.tenants[tenant];
        let number = tenant % CIDRS;
        json!({
            "cidr": format!("10.200.{number}.0/24,fd00:200:{number}::/112"), "dns": false, "external": external,
            "peers": Vec::from_iter(listed.range(..GUEST).map(|peer| format!("t{peer}/main"))),
            "sharedWith": Vec::from_iter(listed.range(GUEST..).map(|guest| format!("t{guest}"))),
        })
    }

    fn policy_spec(&self, tenant: usize) -> Value {
        let denied = self.tenants[tenant].denied.map_or("none".into(), |denied| format!("t{denied}"));
        let others =
            json!({ "matchExpressions": [{ "key": "name", "operator": "NotIn", "values": [denied] }] });
        // The policy must not hide what the uplink lets in.
        let from = json!([
            { "namespaceSelector": others }, { "ipBlock": { "cidr": "172.18.0.0/24" } }, { "ipBlock": { "cidr": "fd00:18::/112" } },
        ]);
        json!({ "podSelector": {}, "ingress": [{ "from": from }] })
    }

    fn create(&self, tenant: usize) {
        let rig = self.cluster.rig;
        let name = format!("t{tenant}");
        let labels = json!({ "name": name, "ovn.kubernetes.io/isolation": "restricted", "pod-security.kubernetes.io/enforce": "baseline" });
        rig.apply(json!({ "kind": "Namespace", "metadata": { "name": name, "labels": labels } }));
        rig.apply(object("TenantNetwork", &name, "main", self.network_spec(tenant)));
        rig.apply(object("NetworkPolicy", &name, "p", self.policy_spec(tenant)));
        rig.apply(object("Pod", &name, "p", json!({ "nodeName": "n1" })));
    }

    /// A stranger takes over the namespace's name, and applies its predecessor's manifests.
    async fn recreate(&mut self, tenant: usize) {
        let namespace = format!("/api/v1/namespaces/t{tenant}");
        for path in [format!("{namespace}/pods/p"), policy_path(tenant), network_path(tenant), namespace] {
            self.cluster.rig.api.delete(&path);
        }
        self.settle().await;
        self.tenants.iter_mut().for_each(|other| _ = other.agreed.remove(&tenant));
        self.tenants[tenant].agreed = self.tenants[tenant].listed.clone();
        self.create(tenant);
    }

    /// Makes a random change, and returns whose it is.
    async fn step(&mut self, mix: &mut Mix) -> usize {
        let actor = mix.pick(&[0, 0, 1, 1, 2, 3, GUEST]);
        let other = (actor + mix.pick(&[1, 1, 2, 3, 4, 4])) % (GUEST + 1);
        let action = mix.pick(&["list", "list", "list", "deny", "deny", "uplink", "recreate"]);
        println!("t{actor}: {action} t{other}");
        let tenant = &mut self.tenants[actor];
        match action {
            "deny" => tenant.denied = Some(other),
            "uplink" => tenant.external ^= true,
            "list" if actor != GUEST && tenant.listed.insert(other) => _ = tenant.agreed.insert(other),
            "list" if actor != GUEST => {
                tenant.listed.remove(&other);
                tenant.agreed.remove(&other);
            }
            _ => self.recreate(actor).await,
        }
        let api = &self.cluster.rig.api;
        api.patch(&network_path(actor), json!({ "spec": self.network_spec(actor) }));
        api.patch(&policy_path(actor), json!({ "spec": self.policy_spec(actor) }));
        self.settle().await;
        actor
    }

    fn allows(&self, (from, to, _): Delivery) -> bool {
        let Some(from) = from else { return false };
        let agree =
            |a: usize, b: usize| self.tenants[a].agreed.contains(&b) && self.tenants[b].agreed.contains(&a);
        let home = |tenant| if tenant == GUEST { agree(0, GUEST).then_some(0) } else { Some(tenant) };
        let connected = home(from).zip(home(to)).is_some_and(|(a, b)| a == b || agree(a, b));
        connected && self.tenants[to].denied != Some(from)
    }

    /// A tenant's pod and its subnet, if it has an address.
    fn pod(&self, tenant: usize) -> Option<(End, String)> {
        let port = format!("p.t{tenant}");
        let ip = self.cluster.rig.api.get(&format!("{API}/ips/{port}"))?;
        let text = |field: &str| ip["spec"][field].as_str().unwrap().to_owned();
        let ips = text("ipAddress").split(',').map(String::from).collect();
        Some((End { port, mac: text("macAddress"), ips }, text("subnet")))
    }

    /// Traces from every pod, and from the external network through every uplink, to every pod's address.
    fn deliveries(&self) -> BTreeSet<Delivery> {
        let ovn = &self.cluster.ovn;
        ovn.sync();
        let pods = Vec::from_iter((0..=GUEST).filter_map(|tenant| Some((tenant, self.pod(tenant)?))));
        let outside = End {
            port: "localnet.wan".into(),
            mac: "02:00:00:00:00:01".into(),
            ips: vec!["172.18.0.200".into(), "fd00:18::200".into()],
        };
        let mut senders = Vec::new();
        for (tenant, (end, subnet)) in &pods {
            let vpc = subnet.trim_end_matches("-net");
            senders.push((Some(*tenant), end, &**subnet, ovn.router_mac(&format!("{vpc}-{subnet}"))));
            if OWNERS.contains(tenant) && self.tenants[*tenant].external {
                senders.push((None, &outside, "wan", ovn.router_mac(&format!("{vpc}-wan"))));
            }
        }
        let mut tracer = Tracer::start(ovn);
        let mut deliveries = BTreeSet::new();
        for (sender, from, switch, router) in senders {
            for (_, (to, subnet)) in &pods {
                for ip in &to.ips {
                    let mac = if subnet == switch { &to.mac } else { &router };
                    let outputs = tracer.outputs(switch, &packet(from, mac, ip));
                    let receivers = outputs.iter().filter_map(|port| port.strip_prefix("p.t")?.parse().ok());
                    deliveries.extend(receivers.map(|receiver| (sender, receiver, ip.contains(':'))));
                }
            }
        }
        deliveries.retain(|(from, to, _)| *from != Some(*to));
        deliveries
    }

    fn violations(&self, deliveries: &BTreeSet<Delivery>) -> Vec<Delivery> {
        deliveries.iter().copied().filter(|delivery| !self.allows(*delivery)).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn packets_follow_consent_and_no_third_party_ends_a_connection() {
    for seed in seeds() {
        let rig = Rig::new().await;
        let mut mix = Mix::new(seed);
        let mut history = History::start(&rig).await;
        let mut before = history.deliveries();
        assert_eq!(history.violations(&before), [], "seed {seed}");
        assert_eq!(before.len(), 5 * 2 * 2, "five pairs, in both directions and families: {before:?}");
        for _ in 0..STEPS {
            let actor = history.step(&mut mix).await;
            let after = history.deliveries();
            assert_eq!(history.violations(&after), [], "seed {seed}");
            let lost =
                Vec::from_iter(before.difference(&after).filter(|delivery| history.allows(**delivery)));
            assert!(lost.is_empty(), "seed {seed}: t{actor} ended {lost:?}");
            before = after;
        }
        let verified = history.cluster.controller.call("verify", json!([])).await;
        assert_eq!(verified["differences"], 0, "seed {seed}: {verified}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_model_catches_a_lost_record_of_consent_and_an_open_uplink() {
    let rig = Rig::new().await;
    let mut history = History::start(&rig).await;
    history.recreate(3).await;
    history.settle().await;
    assert_eq!(history.violations(&history.deliveries()), []);
    rig.api.patch(&network_path(2), json!({ "status": { "consents": [] } }));
    history.settle().await;
    assert!(history.violations(&history.deliveries()).contains(&(Some(3), 2, true)));

    // Weir leaves a row that it did not write alone.
    let acl = json!({ "direction": "to-lport", "priority": 32_001, "match": "ip", "action": "allow" });
    let planted = json!([
        "OVN_Northbound",
        { "op": "insert", "table": "ACL", "uuid-name": "acl", "row": acl },
        { "op": "mutate", "table": "Logical_Switch", "where": [["name", "==", "wan"]], "mutations": [["acls", "insert", ["named-uuid", "acl"]]] },
    ]);
    rig.database.call("transact", &planted).unwrap();
    let violations = history.violations(&history.deliveries());
    assert!([false, true].iter().all(|ipv6| violations.contains(&(None, 1, *ipv6))), "{violations:?}");
}
