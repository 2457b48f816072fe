//! Debian's FRR as a BGP router on a host outside the lab's cluster.

use std::io::{BufReader, Read, Write};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use lab::run::{check, command};
use lab::state::Lab;
use serde_json::Value;

use crate::debian;

/// The TCP MD5 password of all sessions.
pub const PASSWORD: &str = "se\"cret$1";

/// Runs in mount and PID namespaces of its own, which hold FRR's group and sockets and end its daemons.
const START: &str = r#"
mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /var/tmp; mkdir /run/frr
{ echo frrvty:x:0:root; cat /etc/group; } >/run/group; mount --bind /run/group /etc/group
export LD_LIBRARY_PATH=$(echo usr/lib/*-linux-gnu usr/lib/*-linux-gnu/frr | tr ' ' :)
printf %s "$1" >/run/bgpd.conf; printf %s "$2" >/run/zebra.conf
usr/lib/frr/zebra -u root -g root -P 0 -f /run/zebra.conf --v6-rr-semantics -d
usr/lib/frr/bfdd -u root -g root -P 0 -f /dev/null -d
exec usr/lib/frr/bgpd -u root -g root -P 0 -f /run/bgpd.conf"#;

fn config(neighbors: &[IpAddr], bfd: bool) -> String {
    let mut config = "router bgp 65001\nbgp router-id 192.0.2.254\nbgp graceful-restart\n".to_owned();
    config += "no bgp ebgp-requires-policy\nno bgp default ipv4-unicast\n";
    for neighbor in neighbors {
        let family = if neighbor.is_ipv4() { "ipv4" } else { "ipv6" };
        config += &format!("neighbor {neighbor} remote-as 65000\nneighbor {neighbor} password {PASSWORD}\n");
        if bfd {
            config += &format!("neighbor {neighbor} bfd\n");
        }
        config +=
            &format!("address-family {family} unicast\nneighbor {neighbor} activate\nexit-address-family\n");
    }
    config
}

/// A router in AS 65001. Dropping it ends FRR and removes the routes that it learned.
pub struct Router {
    netns: String,
    process: Child,
}

fn in_netns(netns: &str, arguments: &[&str]) -> Command {
    let mut inside = command("ip", ["netns", "exec", netns]);
    inside.args(arguments);
    inside
}

impl Router {
    /// The neighbors are in AS 65000.
    pub fn start(lab: &Lab, neighbors: &[IpAddr], bfd: bool) -> Result<Self> {
        Self::on(lab, "out", &config(neighbors, bfd), "")
    }

    /// Runs on one of the lab's hosts, with these configurations.
    pub(crate) fn on(lab: &Lab, host: &str, bgpd: &str, zebra: &str) -> Result<Self> {
        let netns = lab.plan.netns(host);
        let folder = debian::unpack("frr", &["libyang2", "libc-ares2", "libjson-c5"], "usr/lib/frr/bgpd")?;
        let unshare = ["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", START, "sh", bgpd, zebra];
        let process = in_netns(&netns, &unshare).current_dir(&folder).spawn()?;
        Ok(Self { netns, process })
    }

    /// What bgpd prints for `show WHAT json`. `vtysh` would need the package's PAM configuration.
    pub fn show(&self, what: &str) -> Result<Value> {
        let mut vty = UnixStream::connect(format!("/proc/{}/root/run/frr/bgpd.vty", self.process.id()))?;
        vty.set_read_timeout(Some(Duration::from_secs(30)))?;
        vty.write_all(format!("show {what} json\0").as_bytes())?;
        Ok(serde_json::Deserializer::from_reader(BufReader::new(vty))
            .into_iter()
            .next()
            .context("no answer")??)
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
        let flush = "ip route flush proto bgp; ip -6 route flush proto bgp; ip nexthop flush protocol 11";
        if let Err(error) = check(&mut in_netns(&self.netns, &["sh", "-c", flush])) {
            eprintln!("failed to remove the router's routes: {error:#}");
        }
    }
}

/// Records the changes of the router's kernel routes.
pub struct Monitor(Child);

impl Monitor {
    /// Starts recording.
    pub fn start(router: &Router) -> Result<Self> {
        Ok(Self(in_netns(&router.netns, &["ip", "monitor", "route"]).stdout(Stdio::piped()).spawn()?))
    }

    /// What `ip monitor route` printed.
    pub fn finish(mut self) -> Result<String> {
        let mut changes = String::new();
        self.0.kill()?;
        self.0.stdout.take().context("no output")?.read_to_string(&mut changes)?;
        Ok(changes)
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
