//! Random commands of `ovn-nbctl`. There are few names, so that one pass often changes a row twice or reuses its name.

mod tenants;

use std::collections::BTreeSet;
use std::ops::Range;

use rand::prelude::*;

pub use self::tenants::{CHASSIS, Tenant, delete_twins};

/// Marks a command of `ovn-sbctl`.
pub const SOUTHBOUND: &str = "southbound ";

const SWITCHES: u8 = 3;
const PORTS: u8 = 9;
const GROUPS: u8 = 4;
/// The last name is also that of a set which northd generates for the group `g0`.
const SETS: [&str; 3] = ["first", "second", "g0_ip4"];

/// The seeds to try: `WEIR_NORTHD_SEEDS` of them, from `WEIR_NORTHD_FIRST`.
pub fn seeds() -> Range<u64> {
    let number = |name, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("WEIR_NORTHD_FIRST", 0);
    first..first + number("WEIR_NORTHD_SEEDS", 2)
}

/// The rows that exist.
#[derive(Default)]
pub struct Network {
    ports: BTreeSet<u8>,
    groups: BTreeSet<u8>,
    sets: BTreeSet<&'static str>,
    has_second_router: bool,
}

impl Network {
    /// Switches on a router, each with a load balancer. The last load balancer is also on the router and the first switch.
    pub fn create(&mut self, random: &mut StdRng) -> String {
        let mut commands = vec!["lr-add router".to_owned()];
        for n in 0..SWITCHES {
            commands.push(format!(
                "ls-add s{n} -- lrp-add router r{n} 02:00:00:00:01:0{n} 10.0.{n}.1/24 -- lsp-add s{n} up{n} \
                 -- set Logical_Switch_Port up{n} type=router addresses=router options:router-port=r{n} \
                 -- create Load_Balancer name=lb{n} protocol=tcp -- ls-lb-add s{n} lb{n}"
            ));
        }
        commands.push("lr-lb-add router lb2 -- ls-lb-add s0 lb2".to_owned());
        commands.push(tenants::SHARED.to_owned());
        commands.extend((0..PORTS - 2).map(|port| self.port(port, random)));
        commands.extend((1..GROUPS).filter_map(|group| self.group(group, random)));
        commands.join(" -- ")
    }

    /// The transactions of one pass.
    pub fn pass(&mut self, random: &mut StdRng) -> Vec<String> {
        let count = random.random_range(1..=6);
        std::iter::repeat_with(|| self.change(random)).flatten().take(count).collect()
    }

    fn change(&mut self, random: &mut StdRng) -> Option<String> {
        match random.random_range(0..100) {
            0..10 => Some(self.port(random.random_range(0..PORTS), random)),
            10..22 => self.group(random.random_range(0..GROUPS), random),
            22..29 => self.address_set(random),
            29..37 => Some(vip(random)),
            37..39 => Some(acl(&format!("s{}", random.random_range(0..SWITCHES)), "udp", random)),
            39..99 => Some(Tenant::any(random).change(random)),
            // This is rare, because the recompute that follows hides mistakes.
            _ => Some(self.second_router().to_owned()),
        }
    }

    fn port(&mut self, port: u8, random: &mut StdRng) -> String {
        let switch = port % SWITCHES;
        let host = 10 + port * 10 + random.random_range(0..3);
        // A space would end the argument.
        let addresses = format!(r"02:00:00:00:00:0{port}\u002010.0.{switch}.{host}\u0020fd00::{host}");
        let set_addresses = format!(r#"set Logical_Switch_Port p{port} addresses="{addresses}""#);

        if self.ports.insert(port) {
            format!("lsp-add s{switch} p{port} -- {set_addresses}")
        } else if random.random() {
            set_addresses
        } else {
            self.ports.remove(&port);
            format!("lsp-del p{port}")
        }
    }

    fn group(&mut self, group: u8, random: &mut StdRng) -> Option<String> {
        // No northd can commit two sets with one name.
        if group == 0 && self.sets.contains(SETS[2]) {
            return None;
        }
        let members = self.ports.iter().filter(|_| random.random_bool(0.4));
        let members = Vec::from_iter(members.map(|port| format!("p{port}"))).join(" ");
        let name = format!("g{group}");
        let acl = acl(&name, &format!("outport==@{name}&&ip4.src==${name}_ip4"), random);

        if self.groups.insert(group) {
            return Some(format!("pg-add {name} {members} -- {acl}"));
        }
        Some(match random.random_range(0..6) {
            0 => {
                self.groups.remove(&group);
                format!("pg-del {name}")
            }
            1 => format!("pg-del {name} -- pg-add {name} {members}"),
            2 | 3 => acl,
            _ if members.is_empty() => format!("clear Port_Group {name} ports"),
            _ => format!("pg-set-ports {name} {members}"),
        })
    }

    fn address_set(&mut self, random: &mut StdRng) -> Option<String> {
        let names = if self.groups.contains(&0) { &SETS[..2] } else { &SETS };
        let name = *names.choose(random)?;
        let other = *names.choose(random)?;
        let addresses = format!("addresses=192.0.2.1,192.0.2.{}", random.random_range(2..9));

        if self.sets.insert(name) {
            return Some(format!("create Address_Set name={name} {addresses}"));
        }
        if random.random_bool(0.3) {
            return Some(format!("set Address_Set {name} {addresses}"));
        }

        let is_renamed = self.sets.insert(other);
        self.sets.remove(name);
        Some(if is_renamed {
            format!("set Address_Set {name} name={other}")
        } else {
            format!("destroy Address_Set {name}")
        })
    }

    fn second_router(&mut self) -> &'static str {
        self.has_second_router = !self.has_second_router;
        if self.has_second_router {
            "lr-add second -- lrp-add second uplink 02:00:00:00:02:00 10.0.2.2/24 -- lr-lb-add second lb2"
        } else {
            "lr-del second"
        }
    }
}

/// A load balancer often gets its first VIP or loses its last. The routers answer ARP for these addresses.
fn vip(random: &mut StdRng) -> String {
    let balancer = random.random_range(0..SWITCHES);
    if random.random_bool(0.3) {
        return format!("clear Load_Balancer lb{balancer} vips");
    }
    let vip = random.random_range(200..202);
    let backend = random.random_range(10..20);
    format!(r#"set Load_Balancer lb{balancer} vips:"10.0.{balancer}.{vip}:80"="10.0.0.{backend}:80""#)
}

fn acl(owner: &str, matching: &str, random: &mut StdRng) -> String {
    if random.random_bool(0.25) {
        return format!("acl-del {owner}");
    }
    let action = ["allow", "allow-related", "allow-stateless", "drop"].choose(random).unwrap();
    format!("--may-exist acl-add {owner} to-lport {} {matching} {action}", random.random_range(1000..2000))
}
