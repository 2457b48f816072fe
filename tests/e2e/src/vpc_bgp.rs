//! `examples/vpc-bgp/`, with Debian's FRR as each tenant's router.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::{Source, url};
use lab::progress::{Look, wait_for};
use lab::secondary::{self, Enabled};
use lab::vlan::Vlan;
use serde_json::Value;

use crate::cluster::{Cluster, PATIENCE};
use crate::frr::Router;
use crate::load_balancer::expect_page;
use crate::manifest::Manifest;
use crate::servers::eventually;

/// The namespace of the gateways.
pub const GATEWAYS: &str = "gateways";
/// The CIDRs of both tenants.
pub const SUBNETS: [&str; 2] = ["10.230.0.0/24", "fd00:10:230::/64"];
/// A prefix that the routers announce, outside the import filter.
pub const FILTERED: &str = "100.100.0.0/24";

/// A VPC and its router.
#[derive(Clone, Copy)]
pub struct Tenant {
    /// The name of its objects.
    pub name: &'static str,
    /// Its VLAN, whose host is the router.
    pub vlan: Vlan,
    /// The prefixes behind the router, whose first addresses it has.
    pub site: [&'static str; 2],
}

/// The first tenant.
pub const RED: Tenant =
    Tenant { name: "red", vlan: Vlan::V100, site: ["203.0.113.0/25", "2001:db8:900:1::/64"] };
/// The second.
pub const BLUE: Tenant =
    Tenant { name: "blue", vlan: Vlan::V200, site: ["203.0.113.128/25", "2001:db8:900:2::/64"] };

fn host(prefix: &str, index: usize) -> Result<IpAddr> {
    let first: IpAddr = prefix.split('/').next().unwrap_or_default().parse()?;
    Ok(match first {
        IpAddr::V4(ip) => std::net::Ipv4Addr::from_bits(ip.to_bits() + u32::try_from(index)?).into(),
        IpAddr::V6(ip) => std::net::Ipv6Addr::from_bits(ip.to_bits() + u128::try_from(index)?).into(),
    })
}

/// The addresses of both tenants' pods.
pub fn web() -> Result<[IpAddr; 2]> {
    Ok([host(SUBNETS[0], 100)?, host(SUBNETS[1], 0x100)?])
}

/// A running router. Dropping it restores its host.
pub struct Site<'a> {
    cluster: &'a Cluster,
    tenant: Tenant,
    /// Its FRR.
    pub router: Router,
}

impl Tenant {
    /// The router's addresses in the prefixes behind it.
    pub fn servers(self) -> Result<[IpAddr; 2]> {
        Ok([host(self.site[0], 1)?, host(self.site[1], 1)?])
    }

    /// Its pod.
    pub fn pod(self, cluster: &Cluster) -> Result<Source> {
        Ok(ready_pod(&cluster.lab, self.name, "web")?.source())
    }

    /// Runs a script on the router.
    pub fn on_router(self, cluster: &Cluster, script: &str) -> Result<String> {
        Source::Vlan(self.vlan).shell(&cluster.lab, script)
    }

    /// Starts the router, which accepts any neighbor on the VLAN. With a VNI, it offers only that VPN.
    pub fn route(self, cluster: &Cluster, vni: Option<u32>) -> Result<Site<'_>> {
        let (vlan, [v4, v6]) = (self.vlan, self.site);
        let mut config = format!("router bgp 65001\nbgp router-id {}\n", vlan.host(true));
        config += "no bgp ebgp-requires-policy\nno bgp default ipv4-unicast\nno bgp network import-check\n";
        // A part of the tenant's own subnet must not be learned.
        for (family, networks) in [("ipv4", &[v4, FILTERED, "10.230.0.128/25"][..]), ("ipv6", &[v6])] {
            config += &format!(
                "neighbor {family} peer-group\nneighbor {family} remote-as external\nneighbor {family} password change-me\n\
                bgp listen range {} peer-group {family}\naddress-family {family} unicast\n",
                vlan.cidr(family == "ipv4")
            );
            config.extend(vni.is_none().then(|| format!("neighbor {family} activate\n")));
            config.extend(networks.iter().map(|network| format!("network {network}\n")));
            config += "exit-address-family\n";
        }
        let [server4, server6] = self.servers()?;
        let mut script = format!("set -e; ip address add {server4} dev lo; ip address add {server6} dev lo");
        if let Some(vni) = vni {
            config += "address-family l2vpn evpn\nneighbor ipv4 activate\nneighbor ipv6 activate\nadvertise-all-vni\n\
                advertise ipv4 unicast\nadvertise ipv6 unicast\nroute-target both 65001:1016\nexit-address-family\n";
            script += &format!(
                "; ip link add vpn up type bridge; ip link add vni master vpn up type vxlan id {vni} local {} dstport 4789 nolearning",
                vlan.host(true)
            );
        }
        self.on_router(cluster, &script)?;
        let zebra = vni.map(|vni| format!("vni {vni}\n")).unwrap_or_default();
        Ok(Site { cluster, tenant: self, router: Router::on(&cluster.lab, vlan.name(), &config, &zebra)? })
    }

    /// Waits until the router and the pod reach each other, the pod with its own addresses.
    pub fn expect_traffic(self, cluster: &Cluster) -> Result<()> {
        let pod = self.pod(cluster)?;
        for (server, own) in self.servers()?.into_iter().zip(web()?) {
            expect_page(cluster, &pod, &[server], &own.to_string())?;
            let curl = format!("curl -sSfg --noproxy '*' -m 5 --interface {server} {}", url(own, 80, "/"));
            eventually(&format!("the router to reach {own}"), || {
                let page = self.on_router(cluster, &curl)?;
                ensure!(page.trim() == self.name, "got {page:?}");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Runs a script in its gateway's pod.
    pub fn in_gateway(self, cluster: &Cluster, script: &str) -> Result<String> {
        cluster.kubectl(&[
            "-n",
            GATEWAYS,
            "exec",
            &format!("deployment/{}", self.name),
            "--",
            "sh",
            "-c",
            script,
        ])
    }

    /// Waits until its gateway has learned exactly these prefixes.
    pub fn expect_learned(self, cluster: &Cluster, prefixes: &[&str]) -> Result<()> {
        expect_routes("the gateway", prefixes, |script| self.in_gateway(cluster, script))
    }

    /// The same for its router.
    pub fn expect_announced(self, cluster: &Cluster, prefixes: &[&str]) -> Result<()> {
        expect_routes("the router", prefixes, |script| self.on_router(cluster, script))
    }
}

fn expect_routes(who: &str, prefixes: &[&str], run: impl Fn(&str) -> Result<String>) -> Result<()> {
    eventually(&format!("{who} to have the routes {prefixes:?}"), || {
        let routes = run("ip -o route show proto bgp; ip -6 -o route show proto bgp")?;
        ensure!(
            routes.lines().filter_map(|line| line.split(' ').next()).eq(prefixes.iter().copied()),
            "it has {routes}"
        );
        Ok(())
    })
}

impl Drop for Site<'_> {
    fn drop(&mut self) {
        let script =
            "ip link del vni; ip link del vpn; ip address flush dev lo scope global; ip neighbor flush all";
        if let Err(error) = self.tenant.on_router(self.cluster, script) {
            eprintln!("failed to restore the router's host: {error:#}");
        }
    }
}

/// Applies the example for these tenants. Dropping the result deletes it.
pub fn apply<'a>(cluster: &'a Cluster, files: &[&str]) -> Result<(Manifest<'a>, Enabled<'a>)> {
    let attachments = secondary::enable(&cluster.lab)?;
    let read = |file: &&str| example::read(&format!("vpc-bgp/{file}.yaml"), cluster.lab.plan.family);
    let texts: Vec<_> = ["0-network"].iter().chain(files).map(read).collect::<Result<_>>()?;
    Ok((Manifest::apply(cluster, &texts.join("---\n"))?, attachments))
}

/// Waits until a gateway's condition `BgpEstablished` has this status, and returns its message.
pub fn expect_sessions(cluster: &Cluster, gateway: &str, status: &str) -> Result<String> {
    wait_for(&format!("BgpEstablished={status} of {gateway}"), PATIENCE, || {
        let object: Value =
            serde_json::from_str(&cluster.kubectl(&["-n", GATEWAYS, "get", gateway, "-o", "json"])?)?;
        let conditions = &object["status"]["conditions"];
        let mut all = conditions.as_array().into_iter().flatten();
        let found = all.find(|it| it["type"] == crds::bgp::CONDITION && it["status"] == status);
        Ok(found.map_or(Look::NotYet(conditions.to_string()), |it| Look::Ready(it["message"].to_string())))
    })
}

/// The UIDs and restart counts of the gateways' pods.
pub fn pods(cluster: &Cluster) -> Result<String> {
    let output =
        "--output=jsonpath={.items[*].metadata.uid} {.items[*].status.containerStatuses[*].restartCount}";
    cluster.kubectl(&["-n", GATEWAYS, "get", "pods", output])
}
