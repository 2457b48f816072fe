//! Turns changes of frontends into an `nft` script.
//!
//! A Service is only elements of the maps in `table.nft` and `protocol.nft`. Frontends with the same protocol and number of backends
//! share a chain, which looks up a random index. Chains are what makes `nft` and the kernel's validation slow, so only
//! frontends with session affinity have their own.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};

use super::frontend::{Address, Frontend, Kind};
use super::state::{Before, State};
use crate::kube::services::Protocol;
use crate::ovs::OVN0;

/// The name of the table in each family.
pub(super) const TABLE: &str = "weir-services";
/// kube-proxy's mark for packets to masquerade, which the gateway's rules know too.
const MARK: &str = "0x4000";

/// The nftables family of an address.
pub(super) fn family(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "ip" } else { "ip6" }
}

/// Deletes a family's table, whether or not it exists.
pub(super) fn delete_table(ip: &str) -> String {
    format!("add table {ip} {TABLE}\ndelete table {ip} {TABLE}\n")
}

/// A family's table without Services.
pub(super) fn empty_table(ip: &str, node: &[IpAddr]) -> String {
    let node: BTreeSet<String> =
        node.iter().filter(|own| family(**own) == ip).map(IpAddr::to_string).collect();
    let mut script = include_str!("table.nft").to_owned();
    for protocol in [Protocol::Tcp, Protocol::Udp, Protocol::Sctp] {
        script += &include_str!("protocol.nft").replace("$protocol", protocol.name());
    }
    script
        .replace("$key", "$ip daddr . meta l4proto . th dport")
        .replace("$ip", ip)
        .replace("$node", &Vec::from_iter(node).join(", "))
        .replace("$pods", OVN0)
        .replace("$mark", MARK)
}

/// Something in the table that belongs to one frontend.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Object {
    Element {
        set: String,
        key: String,
        value: Option<String>,
    },
    /// Its name depends on its rules, so it is replaced instead of changed.
    Chain {
        name: String,
        rules: Vec<String>,
    },
}

/// The steps of a script, in the order that keeps every reference valid.
#[derive(Default)]
struct Script {
    deleted: BTreeMap<String, Vec<String>>,
    chains: String,
    added: BTreeMap<String, Vec<String>>,
}

impl Script {
    fn add(&mut self, ip: &str, object: &Object) {
        match object {
            Object::Element { set, key, value } => {
                let element = value.as_ref().map_or_else(|| key.clone(), |value| format!("{key} : {value}"));
                self.added.entry(format!("add element {ip} {TABLE} {set}")).or_default().push(element);
            }
            Object::Chain { name, rules } => {
                self.chains += &format!("add chain {ip} {TABLE} {name}\n");
                self.chains.extend(rules.iter().map(|rule| format!("add rule {ip} {TABLE} {name} {rule}\n")));
            }
        }
    }

    fn delete(&mut self, ip: &str, object: &Object) {
        match object {
            Object::Element { set, key, .. } => {
                self.deleted
                    .entry(format!("delete element {ip} {TABLE} {set}"))
                    .or_default()
                    .push(key.clone());
            }
            Object::Chain { name, .. } => {
                self.chains +=
                    &format!("flush chain {ip} {TABLE} {name}\ndelete chain {ip} {TABLE} {name}\n");
            }
        }
    }

    fn finish(self) -> String {
        let line =
            |(command, elements): (String, Vec<String>)| format!("{command} {{ {} }}\n", elements.join(", "));
        let (deleted, added) = (self.deleted.into_iter().map(line), self.added.into_iter().map(line));
        deleted.chain([self.chains]).chain(added).collect()
    }
}

/// The tables since they were last created.
#[derive(Default)]
pub(super) struct Ruleset {
    /// The shared chains that exist, by family and name. They stay when unused.
    shared: BTreeSet<(&'static str, String)>,
}

impl Ruleset {
    /// The script that takes the tables from `before` to `state`. It is empty if they are equal.
    pub(super) fn changes(&mut self, before: &Before, state: &State) -> String {
        let mut script = Script::default();
        for (address, old) in &before.frontends {
            let [old, new] = [old.as_ref(), state.frontend(address)].map(|frontend| {
                frontend.map(|frontend| self.objects(address, frontend, &mut script)).unwrap_or_default()
            });
            old.difference(&new).for_each(|object| script.delete(family(address.ip), object));
            new.difference(&old).for_each(|object| script.add(family(address.ip), object));
        }
        for (&ip, &was) in &before.cluster_ips {
            let element = Object::Element { set: "cluster-ips".into(), key: ip.to_string(), value: None };
            match (was, state.is_cluster_ip(ip)) {
                (false, true) => script.add(family(ip), &element),
                (true, false) => script.delete(family(ip), &element),
                _ => {}
            }
        }
        script.finish()
    }

    /// A frontend's own objects. Shared chains that are missing go straight into the script.
    fn objects(&mut self, address: &Address, frontend: &Frontend, script: &mut Script) -> BTreeSet<Object> {
        let (ip, protocol) = (family(address.ip), address.protocol.name());
        let key = format!("{} . {protocol} . {}", address.ip, address.port);
        let member = |set: &str, key: String| Object::Element { set: set.into(), key, value: None };
        let mut objects = BTreeSet::new();
        if let Some(sources) = &frontend.sources {
            objects.insert(member("restricted", key.clone()));
            let (set, to) = (format!("{protocol}-sources"), format!("{} . {}", address.ip, address.port));
            objects.extend(sources.iter().map(|net| member(&set, format!("{to} . {net}"))));
        }
        if !frontend.has_endpoints {
            objects.insert(member("no-endpoints", key));
            return objects;
        }
        // The map that leads to each list of backends. Connections to those in the scope `local-` are not masqueraded.
        let own =
            if frontend.kind == Kind::PeerNodePort { ("peer-services", "local-") } else { ("services", "") };
        let local = ("local-services", "local-");
        for ((services, scope), backends) in
            [(own, Some(&frontend.backends)), (local, frontend.local_backends.as_ref())]
        {
            let Some(backends) = backends else { continue };
            let mut rules =
                Vec::from_iter(scope.is_empty().then(|| format!("meta mark set meta mark | {MARK}")));
            let verdict = if backends.is_empty() {
                "drop".to_owned()
            } else if let Some(timeout) = frontend.affinity {
                rules.extend(affinity_rules(ip, protocol, backends, timeout, frontend.created));
                let name = format!("affinity-{:016x}", hash((address, &rules)));
                let verdict = format!("goto {name}");
                objects.insert(Object::Chain { name, rules });
                verdict
            } else {
                let (map, count) = (format!("{scope}{protocol}-backends"), backends.len());
                objects.extend(backends.iter().enumerate().map(|(index, backend)| Object::Element {
                    set: map.clone(),
                    key: format!("{} . {} . {index}", address.ip, address.port),
                    value: Some(format!("{} . {}", backend.ip(), backend.port())),
                }));
                let name = format!("{scope}{protocol}-one-of-{count}");
                if self.shared.insert((ip, name.clone())) {
                    rules.push(format!(
                        "dnat to {ip} daddr . {protocol} dport . numgen random mod {count} map @{map}"
                    ));
                    script.add(ip, &Object::Chain { name: name.clone(), rules });
                }
                format!("goto {name}")
            };
            objects.insert(Object::Element { set: services.into(), key: key.clone(), value: Some(verdict) });
        }
        objects
    }
}

/// Rules that send a known client to its backend, and remember a random one for any other.
fn affinity_rules(
    ip: &str,
    protocol: &str,
    backends: &[SocketAddr],
    timeout: u64,
    created: i64,
) -> Vec<String> {
    let (mut known, mut new, mut untracked) = (Vec::new(), Vec::new(), Vec::new());
    for (index, backend) in backends.iter().enumerate() {
        // A concatenation cannot hold a constant, but a counter modulo 1 is one.
        let client =
            format!("{ip} saddr . numgen inc mod 1 offset {}", hash((backend, timeout, created)) >> 33);
        let dnat = format!("meta l4proto {protocol} dnat to {backend}");
        let remember = format!("update @affinity {{ {client} timeout {timeout}s }}");
        let chosen = format!("numgen random mod {} 0", backends.len() - index);
        known.push(format!("{client} @affinity {remember} {dnat}"));
        new.push(format!("{chosen} {remember} {dnat}"));
        // Reached when the set is full.
        untracked.push(format!("{chosen} {dnat}"));
    }
    [known, new, untracked].concat()
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
