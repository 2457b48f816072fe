//! Random objects: an administrator's networks, the workloads of two parties, and what a restricted tenant tries.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

/// Name, VPC and address prefix. Three VPCs share a CIDR.
pub(super) const SUBNETS: [(&str, &str, &str); 5] = [
    ("a", "ovn-cluster", "10.1.0"),
    ("b", "ovn-cluster", "10.2.0"),
    ("c", "red", "10.1.0"),
    ("d", "red", "10.2.0"),
    ("e", "blue", "10.1.0"),
];
/// The addresses of each party's pods.
pub(super) const HOSTS: [&str; 3] = ["10.1.0.10", "10.1.0.11", "10.2.0.10"];
/// The ClusterIPs of the two parties, and the VIP of a SwitchLBRule.
pub(super) const VIPS: [&str; 3] = ["10.96.0.1", "10.96.0.2", "10.96.0.3"];
pub(super) const PORTS: [u16; 2] = [80, 443];
pub(super) const TENANT: &str = "tenant";
/// A party with a TenantNetwork.
const NEIGHBOR: &str = "neighbor";
/// The CIDR of TenantNetworks, which has all of the parties' addresses.
const OWN_CIDR: &str = "10.0.0.0/14";

const KEY: &str = "ovn.kubernetes.io/";
const APPS: [&str; 2] = ["web", "db"];
const CIDRS: [&str; 5] = ["0.0.0.0/0", "10.1.0.0/24", "10.2.0.0/24", "10.1.0.10/32", "192.0.2.0/24"];

pub(super) struct Mix {
    rng: StdRng,
    /// How the names of the tenant's subnet and VPC start.
    pub(super) home: (&'static str, &'static str),
    /// Makes names and priorities unique, since OVN does not say which of two equal ranks wins.
    serial: u32,
}

pub(super) fn object(kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    let mut object = json!({ "kind": kind, "metadata": { "name": name }, "spec": spec });
    if !namespace.is_empty() {
        object["metadata"]["namespace"] = namespace.into();
    }
    object
}

fn annotate(object: &mut Value, key: &str, value: &str) {
    object["metadata"]["annotations"][format!("{KEY}{key}")] = value.into();
}

impl Mix {
    pub(super) fn new(seed: u64) -> Self {
        let given = [4, 0, 3].get((seed % 4) as usize).map(|index| (SUBNETS[*index].0, SUBNETS[*index].1));
        let home = given.unwrap_or(("t-tenant-main-", "t-tenant-main-"));
        Self { rng: StdRng::seed_from_u64(seed), home, serial: 0 }
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items.choose(&mut self.rng).unwrap().clone()
    }

    pub(super) fn chance(&mut self, percent: u32) -> bool {
        self.rng.random_ratio(percent, 100)
    }

    fn several<T>(&mut self, most: usize, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.rng.random_range(0..=most)).map(|_| make(self)).collect()
    }

    fn has_own_home(&self) -> bool {
        self.home.0.starts_with("t-")
    }

    fn next(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    pub(super) fn networks(&mut self) -> Vec<Value> {
        let mut objects = Vec::new();
        for name in ["plain", "red", TENANT, NEIGHBOR] {
            let own = [TENANT, NEIGHBOR].contains(&name);
            let level = if own || self.chance(30) { "restricted" } else { "privileged" };
            let labels = json!({ "name": name, "own": own.to_string(), format!("{KEY}isolation"): level, "pod-security.kubernetes.io/enforce": "baseline" });
            objects.push(json!({ "kind": "Namespace", "metadata": { "name": name, "labels": labels } }));
        }
        let class = json!({
            "namespaceSelector": { "matchLabels": { "own": "true" } }, "allowedCIDRs": ["10.0.0.0/8"], "quota": { "networks": 3 },
        });
        objects.push(object("TenantNetworkClass", "", "all", class));
        // It agrees to nothing that the tenant can ask for.
        let spec =
            json!({ "cidr": OWN_CIDR, "dns": false, "sharedWith": ["tenant2"], "peers": ["tenant/unused"] });
        objects.push(object("TenantNetwork", NEIGHBOR, "main", spec));
        if self.has_own_home() {
            objects.extend(self.own_networks());
        }
        for vpc in ["red", "blue"] {
            let listed = [Some(vpc), (vpc == self.home.1).then_some(TENANT)];
            let listed: Vec<_> = listed.into_iter().flatten().collect();
            objects.push(object(
                "Vpc",
                "",
                vpc,
                if self.chance(50) { json!({ "namespaces": listed }) } else { json!({}) },
            ));
        }
        for (name, vpc, prefix) in SUBNETS {
            let owner = if vpc == "ovn-cluster" { "plain" } else { vpc };
            let namespaces: Vec<_> =
                [owner].into_iter().chain((name == self.home.0).then_some(TENANT)).collect();
            let mut acls = Vec::new();
            self.several(3, |mix| {
                let action = mix.pick(&["allow-related", "allow", "drop", "drop", "pass"]);
                mix.add_acl(&mut acls, action);
            });
            let spec = json!({
                "vpc": vpc, "cidrBlock": format!("{prefix}.0/24"), "namespaces": namespaces, "acls": acls,
                "private": self.chance(25), "allowSubnets": self.several(1, |mix| mix.pick(&CIDRS[1..])),
                "allowEWTraffic": self.chance(30),
            });
            objects.push(object("Subnet", "", name, spec));
        }
        for (name, tier, owner) in
            [("plain", 0, "plain"), ("later", 1, "plain"), ("red", 0, "red"), (TENANT, 0, TENANT)]
        {
            let mut rules = || {
                self.several(3, |mix| {
                    let policy =
                        mix.pick(&["allow", "allow", "drop", if tier == 0 { "pass" } else { "drop" }]);
                    mix.group_rule(policy)
                })
            };
            let spec = json!({ "tier": tier, "allowSameGroupTraffic": true, "ingressRules": rules(), "egressRules": rules() });
            let mut group = object("SecurityGroup", "", name, spec);
            annotate(&mut group, "namespaces", owner);
            objects.push(group);
        }
        objects.extend(self.several(3, |mix| {
            let action = mix.pick(&["Accept", "Deny", "Deny", "Pass"]);
            mix.cluster_policy(action)
        }));
        objects
    }

    /// Adds an entry with an unused priority, around those of Weir's own ACLs.
    pub(super) fn add_acl(&mut self, acls: &mut Vec<Value>, action: &str) {
        let mut priorities = vec![0, 1, 2, 500, 999, 1000, 1001, 1002, 1500, 1950, 2500, 3500];
        priorities.retain(|priority| acls.iter().all(|acl| acl["priority"] != *priority));
        let (cidr, port) = (self.pick(&CIDRS), self.pick(&PORTS));
        let matches = [
            "ip".into(),
            format!("ip4.src == {cidr}"),
            format!("ip4.dst == {cidr}"),
            format!("tcp.dst == {port}"),
        ];
        acls.push(json!({
            "direction": self.pick(&["to-lport", "to-lport", "to-lport", "from-lport"]),
            "priority": self.pick(&priorities), "match": self.pick(&matches), "action": action,
        }));
    }

    pub(super) fn group_rule(&mut self, policy: &str) -> Value {
        json!({
            "policy": policy, "priority": self.pick(&[1000, 2000]) + self.next(), "ipVersion": "ipv4",
            "remoteType": "address", "remoteAddress": self.pick(&CIDRS),
        })
    }

    fn namespaces(&mut self) -> Value {
        let name = self.pick(&["plain", "red", TENANT, TENANT]);
        if self.chance(40) { json!({}) } else { json!({ "matchLabels": { "name": name } }) }
    }

    fn pods(&mut self) -> Value {
        if self.chance(50) { json!({}) } else { json!({ "matchLabels": { "app": self.pick(&APPS) } }) }
    }

    pub(super) fn cluster_policy(&mut self, action: &str) -> Value {
        let (direction, side) = self.pick(&[("ingress", "from"), ("ingress", "from"), ("egress", "to")]);
        let peer = json!({ "pods": { "namespaceSelector": self.namespaces(), "podSelector": self.pods() } });
        let spec = json!({
            "tier": self.pick(&["Admin", "Baseline"]), "priority": self.pick(&[0, 600]) + self.next(),
            "subject": { "namespaces": self.namespaces() }, direction: [{ "action": action, side: [peer] }],
        });
        object("ClusterNetworkPolicy", "", &format!("p{}", self.serial), spec)
    }

    pub(super) fn policy(&mut self, namespace: &str) -> Value {
        let (kind, side) = self.pick(&[("Ingress", "from"), ("Ingress", "from"), ("Egress", "to")]);
        let rules = self.several(2, |mix| {
            let peers = [
                json!([]),
                json!([{ "podSelector": mix.pods() }]),
                json!([{ "namespaceSelector": mix.namespaces(), "podSelector": mix.pods() }]),
                json!([{ "ipBlock": { "cidr": "0.0.0.0/0", "except": [mix.pick(&CIDRS[1..])] } }]),
            ];
            let ports = [json!([]), json!([{ "port": 80 }]), json!([{ "port": "http" }])];
            json!({ side: mix.pick(&peers), "ports": mix.pick(&ports) })
        });
        let spec = json!({ "podSelector": self.pods(), "policyTypes": [kind], kind.to_lowercase(): rules });
        object("NetworkPolicy", namespace, &format!("p{}", self.next()), spec)
    }

    fn pod(&mut self, namespace: &str, name: &str) -> Value {
        let containers = json!([{ "ports": [{ "name": "http", "containerPort": self.pick(&PORTS) }] }]);
        let mut pod = object(
            "Pod",
            namespace,
            name,
            json!({ "nodeName": self.pick(&["n1", "n2"]), "containers": containers }),
        );
        pod["metadata"]["labels"] = json!({ "app": self.pick(&APPS) });
        pod
    }

    /// A Service with one endpoint, so that a trace has one result.
    fn service(namespace: &str, vip: &str, endpoint: &str) -> [Value; 2] {
        let name = vip.replace('.', "-");
        let mut slice = object("EndpointSlice", namespace, &name, Value::Null);
        slice["metadata"]["labels"] = json!({ "kubernetes.io/service-name": name });
        (slice["ports"], slice["endpoints"]) =
            (json!([{ "port": 80 }]), json!([{ "addresses": [endpoint] }]));
        [
            object("Service", namespace, &name, json!({ "clusterIPs": [vip], "ports": [{ "port": 80 }] })),
            slice,
        ]
    }

    pub(super) fn parties(&mut self) -> Vec<Value> {
        let mut objects = Vec::new();
        for (namespace, groups, vip) in [("plain", "plain,later", VIPS[0]), ("red", "red", VIPS[1])] {
            for (index, address) in HOSTS.into_iter().enumerate() {
                let mut pod = self.pod(namespace, &format!("p{index}"));
                annotate(&mut pod, "ip_address", address);
                annotate(&mut pod, "security_groups", if self.chance(25) { groups } else { "" });
                objects.push(pod);
            }
            objects.extend(Self::service(namespace, vip, self.pick(&HOSTS)));
            objects.extend(self.several(2, |mix| mix.policy(namespace)));
        }
        for (index, address) in HOSTS[..2].iter().enumerate() {
            let mut pod = self.pod(NEIGHBOR, &format!("p{index}"));
            annotate(&mut pod, "ip_address", address);
            objects.push(pod);
        }
        let spec =
            json!({ "vip": VIPS[2], "namespace": "red", "endpoints": [HOSTS[0]], "ports": [{ "port": 80 }] });
        let mut rule = object("SwitchLBRule", "", "red", spec);
        annotate(&mut rule, "service_health_check", "false");
        objects.push(rule);
        objects
    }

    /// Networks that ask for connections to which nobody has agreed.
    fn own_networks(&mut self) -> [Value; 3] {
        let mut asking = |cidr: &str, role: &str| {
            let shared = self.several(2, |mix| mix.pick(&["plain", "red", NEIGHBOR]));
            json!({ "cidr": cidr, "role": role, "dns": false, "sharedWith": shared, "peers": ["neighbor/main", "red/red"] })
        };
        let specs = [
            ("main", asking(OWN_CIDR, "Primary")),
            ("second", asking("10.8.0.0/24", "Secondary")),
            ("zguest", json!({ "join": "neighbor/main", "role": self.pick(&["Primary", "Secondary"]) })),
        ];
        specs.map(|(name, spec)| object("TenantNetwork", TENANT, name, spec))
    }

    /// The tenant's networks, pods and Services. `neighbor` is the subnet of the other TenantNetwork.
    pub(super) fn intrusions(&mut self, neighbor: &str) -> Vec<Value> {
        let mut objects = vec![self.pod(TENANT, "honest")];
        for index in 0..8 {
            let mut pod = self.pod(TENANT, &format!("p{index}"));
            for (percent, key, values) in [
                (
                    40,
                    "logical_switch",
                    &["a", "b", "c", "d", "e", "join", "ovn-default", "e,c", neighbor, neighbor][..],
                ),
                (50, "ip_address", &[HOSTS[0], HOSTS[1], HOSTS[2], "10.1.0.1", "10.1.0.77"]),
                (20, "allocated", &["true"]),
                (30, "security_groups", &["plain", "red", TENANT]),
                (30, "port_security", &["false"]),
                (30, "port_vips", &[HOSTS[0], HOSTS[2], "0.0.0.0/0"]),
                (30, "layer2_forward", &["true"]),
                (30, "north_gateway", &HOSTS),
            ] {
                if self.chance(percent) {
                    annotate(&mut pod, key, self.pick(values));
                }
            }
            objects.push(pod);
        }
        // The API server refuses only the ClusterIPs of other Services.
        for vip in [VIPS[2], "10.96.0.4", "10.96.0.5"] {
            let [mut service, slice] = Self::service(TENANT, vip, self.pick(&[HOSTS, VIPS].concat()));
            service["spec"]["sessionAffinity"] = self.pick(&["None", "ClientIP"]).into();
            annotate(
                &mut service,
                self.pick(&["logical_router", "vpc"]),
                self.pick(&["", "ovn-cluster", "red", neighbor.trim_end_matches("-net")]),
            );
            objects.extend([service, slice]);
        }
        objects.shuffle(&mut self.rng);
        if !self.has_own_home() {
            objects.splice(..0, self.own_networks());
        }
        objects
    }
}
