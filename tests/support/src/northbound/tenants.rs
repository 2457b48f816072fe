//! Tenants as Weir writes them, in commands of `ovn-nbctl` that are valid whichever parts of a tenant exist.

use rand::prelude::*;

use super::SOUTHBOUND;

const TENANTS: u8 = 4;
/// The gateway chassis. The first has the higher priority, and the links.
pub const CHASSIS: [&str; 2] = ["chassis-n1", "chassis-n2"];

/// The switches that all tenants share, and the meters.
pub(super) const SHARED: &str = "ls-add wan -- lsp-add wan physical -- lsp-set-type physical localnet \
    -- lsp-set-addresses physical unknown -- lsp-set-options physical network_name=wan \
    -- ls-add links -- lrp-add router router-links 02:00:00:00:03:00 100.65.0.1/16 \
    -- lsp-add links links-router \
    -- set Logical_Switch_Port links-router type=router addresses=router options:router-port=router-links \
    -- meter-add meter0 drop 10 pktps \
    -- meter-add meter1 drop 20 pktps -- copp-add copp0 arp meter0 -- copp-add copp0 reject meter0 \
    -- copp-add copp1 icmp4-error meter1 -- copp-add copp1 reject meter1";

/// If two switch ports name one router port, each recompute picks either as its peer. This transaction ends such ties.
pub fn delete_twins() -> String {
    Vec::from_iter((0..TENANTS).map(|tenant| format!("--if-exists lsp-del twin{tenant}"))).join(" -- ")
}

/// A tenant, by its number.
#[derive(Clone, Copy)]
pub struct Tenant(pub u8);

impl Tenant {
    pub(super) fn any(random: &mut StdRng) -> Self {
        Self(random.random_range(0..TENANTS))
    }

    /// One transaction.
    pub(super) fn change(self, random: &mut StdRng) -> String {
        let commands = match random.random_range(0..66) {
            0..12 => return self.create(),
            12..22 => return self.delete(),
            22..25 => self.subnet(),
            25..27 => self.delete_subnet(),
            27..30 => self.uplink(),
            30..32 => self.delete_uplink(),
            32..35 => self.link(),
            35..37 => self.delete_link(),
            37..43 => self.bind(random),
            43..65 => self.edit(random),
            _ => self.irregularity(random),
        };
        self.fill(&commands)
    }

    /// The transaction that creates all its rows.
    pub fn create(self) -> String {
        self.fill(&[self.subnet(), self.uplink(), self.link()].join(" -- "))
    }

    /// The one that deletes them.
    pub fn delete(self) -> String {
        let rest = "--if-exists lr-del v# -- --if-exists lb-del services# -- meter-del log#".to_owned();
        self.fill(&[self.delete_link(), self.delete_uplink(), self.delete_subnet(), rest].join(" -- "))
    }

    fn fill(self, commands: &str) -> String {
        commands.replace('#', &self.0.to_string())
    }

    /// The last tenant is routed: its subnet is on the shared router, and has a shared load balancer.
    fn is_routed(self) -> bool {
        self.0 == TENANTS - 1
    }

    /// The first tenant's router has static neighbors.
    fn router(self) -> String {
        format!(
            "--may-exist lr-add v# -- set Logical_Router v# options:dynamic_neigh_routers={}",
            self.0 != 0
        )
    }

    fn subnet(self) -> String {
        let (router, balancer) = if self.is_routed() { ("router", "lb2") } else { ("v#", "services#") };
        format!(
            "{} -- {} -- set Logical_Router_Port {router}-n# ipv6_ra_configs:address_mode=slaac \
               ipv6_ra_configs:send_periodic=true \
             -- --may-exist lr-policy-add {router} 3100# ip4.dst==10.1.#.0/24 allow \
             -- --may-exist lb-add services# 10.96.0.1:80 10.1.#.5:80 -- --may-exist ls-lb-add n# {balancer} \
             -- --may-exist lsp-add n# pod# \
             -- set Logical_Switch_Port pod# addresses=\"02:00:00:00:05:0#\\u002010.1.#.5\" \
             -- --if-exists destroy Port_Group policy# -- pg-add policy# pod# \
             -- --may-exist meter-add log# drop 5 pktps \
             -- --log --meter=log# acl-add policy# to-lport 1000 outport==@policy# allow-related",
            self.router(),
            connect(router, "n#", 4, "10.1.#.1/24 fd01:#::1/64"),
        )
    }

    fn delete_subnet(self) -> String {
        let router = if self.is_routed() { "router" } else { "v#" };
        format!(
            "--if-exists ls-del n# -- --if-exists lrp-del {router}-n# -- --if-exists destroy Port_Group policy# \
             -- lr-policy-del router 3100#"
        )
    }

    fn uplink(self) -> String {
        format!(
            "{} -- {} -- lrp-set-gateway-chassis v#-wan chassis-n1 100 -- lrp-set-gateway-chassis v#-wan chassis-n2 99 \
             -- --may-exist lr-nat-add v# snat 192.0.2.1# 10.1.#.0/24 \
             -- --may-exist lr-route-add v# 0.0.0.0/0 192.0.2.1 \
             -- acl-del wan to-lport 3200# ip4.dst==10.1.#.0/24 \
             -- --id=@guard create ACL name=guard# direction=to-lport priority=3200# \
                match=\"ip4.dst==10.1.#.0/24\" action=drop \
             -- add Logical_Switch wan acls @guard",
            self.router(),
            connect("v#", "wan", 6, "192.0.2.1#/24"),
        )
    }

    fn delete_uplink(self) -> String {
        format!("{} -- acl-del wan to-lport 3200# ip4.dst==10.1.#.0/24", disconnect("v#", "wan"))
    }

    fn link(self) -> String {
        format!(
            "{} -- --may-exist lr-add l# -- set Logical_Router l# options:chassis=chassis-n1 \
               options:lb_force_snat_ip=router_ip options:dynamic_neigh_routers=true \
             -- {} -- {} -- {} \
             -- set Logical_Router_Port l#-inner# options:route_table=from-vpc \
             -- set Logical_Router_Port l#-links options:route_table=to-vpc \
             -- --may-exist --route-table=to-vpc lr-route-add l# 0.0.0.0/0 169.254.0.1 \
             -- --may-exist --route-table=from-vpc lr-route-add l# 0.0.0.0/0 100.65.0.1 \
             -- --may-exist lr-nat-add l# snat 100.65.0.1# 0.0.0.0/0 \
             -- --may-exist --reject lb-add shared# 10.96.0.10:53 10.0.0.10:53 -- --may-exist lr-lb-add l# shared#",
            self.router(),
            connect("v#", "inner#", 7, "169.254.0.1/30"),
            connect("l#", "inner#", 8, "169.254.0.2/30"),
            connect("l#", "links", 9, "100.65.0.1#/16"),
        )
    }

    fn delete_link(self) -> String {
        "--if-exists lr-del l# -- --if-exists ls-del inner# -- --if-exists lrp-del v#-inner# \
         -- --if-exists lsp-del links-l# -- --if-exists lb-del shared#"
            .to_owned()
    }

    /// As a node does.
    fn bind(self, random: &mut StdRng) -> String {
        let chassis = CHASSIS.choose(random).unwrap();
        let port = ["pod#", "cr-v#-wan", "links-l#"].choose(random).unwrap();
        if random.random_bool(0.2) {
            return format!("{SOUTHBOUND}--if-exists clear Port_Binding {port} chassis");
        }
        format!(
            "{SOUTHBOUND}--id=@host get Chassis {chassis} -- --if-exists set Port_Binding {port} chassis=@host"
        )
    }

    fn edit(self, random: &mut StdRng) -> String {
        let balancer = random.random_range(0..3);
        let copp = random.random_range(0..2);
        let host = random.random_range(2..5);
        let priority = random.random_range(98..102);
        let action = ["allow", "allow-related", "allow-stateless", "drop", "pass"].choose(random).unwrap();

        let edit = match random.random_range(0..28) {
            0 => format!("ls-copp-add copp{copp} n#"),
            1 => format!("lr-copp-add copp{copp} v#"),
            2 => "clear Logical_Switch n# copp -- clear Logical_Router v# copp".to_owned(),
            3 => format!("--may-exist ls-lb-add n# lb{balancer}"),
            4 => format!("--may-exist lr-lb-add v# lb{balancer}"),
            5 => format!("--if-exists ls-lb-del n# lb{balancer} -- --if-exists lr-lb-del v# lb{balancer}"),
            6 => format!("--may-exist --ecmp lr-route-add v# 172.16.{copp}.0/24 10.1.#.{host}"),
            7 => "lr-route-del v# -- lr-policy-del v#".to_owned(),
            8 => format!("--may-exist lr-policy-add v# {host} ip4 reroute 10.1.#.8,10.1.#.9"),
            9 => format!("--may-exist lr-nat-add v# dnat_and_snat 192.0.2.1#{host} 10.1.#.{host}"),
            10 => "lr-nat-del v#".to_owned(),
            11 => format!("--may-exist qos-add wan to-lport 10# ip4 rate={priority}"),
            12 => format!("--if-exists set Gateway_Chassis v#-wan-chassis-n2 priority={priority}"),
            13 => format!("--if-exists set Logical_Switch_Port pod# enabled={}", copp == 0),
            14 => "--if-exists set Logical_Switch_Port wan-v# options:nat-addresses=router".to_owned(),
            15 => format!("set Logical_Switch_Port physical options:weir-gateways={host}"),
            16 => format!("set Logical_Router v# options:ct-zone-limit={priority}"),
            17 => "remove Logical_Router v# options ct-zone-limit".to_owned(),
            18..21 => format!("--if-exists set ACL guard# action={action} log={}", host == 2),
            21 => format!("--may-exist --tier=1 acl-add wan to-lport 100 udp {action}"),
            22 => "acl-del wan to-lport 100 udp".to_owned(),
            23 => format!("--may-exist {} meter-add log# drop {host} pktps", ["", "--fair"][copp]),
            24 => format!("set Load_Balancer lb{balancer} options:add_route={}", copp == 0),
            25 => "--may-exist --add-route lr-nat-add v# dnat 192.0.2.1#9 10.1.#.9".to_owned(),
            26 => "--may-exist lr-lb-add v# lb0 -- --may-exist lr-lb-add v# lb1".to_owned(),
            _ => format!("set Load_Balancer lb{balancer} options:reject=true vips:\"10.96.0.9:80\"=\"\""),
        };
        format!("{} -- --may-exist ls-add n# -- {edit}", self.router())
    }

    /// northd recomputes for these, and must do so for some of the changes that follow.
    fn irregularity(self, random: &mut StdRng) -> String {
        let commands = [
            "--if-exists lsp-del wan-v#",
            "--if-exists lrp-del v#-wan",
            "--may-exist lsp-add links twin# -- set Logical_Switch_Port twin# type=router options:router-port=v#-wan",
            "--if-exists lsp-del twin#",
            &format!(
                "{} -- --may-exist static-mac-binding-add v#-wan 192.0.2.1 02:00:00:00:0a:00",
                self.uplink()
            ),
            "--if-exists set Logical_Router_Port v#-wan options:gateway_mtu=1400",
        ];
        (*commands.choose(random).unwrap()).to_owned()
    }
}

fn connect(router: &str, switch: &str, mac: u8, networks: &str) -> String {
    format!(
        "--may-exist ls-add {switch} -- --may-exist lrp-add {router} {router}-{switch} 02:00:00:00:0{mac}:0# {networks} \
         -- --may-exist lsp-add {switch} {switch}-{router} -- set Logical_Switch_Port {switch}-{router} type=router \
            addresses=router options:router-port={router}-{switch}"
    )
}

fn disconnect(router: &str, switch: &str) -> String {
    format!("--if-exists lrp-del {router}-{switch} -- --if-exists lsp-del {switch}-{router}")
}
