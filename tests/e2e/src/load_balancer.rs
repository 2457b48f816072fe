//! LoadBalancer Services, and the events that explain them.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::checks::probe::{self, Source, url};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::servers::eventually;
use crate::sockets::Host;

/// The time limit of one connection, and so the resolution of a gap.
const ATTEMPT: Duration = Duration::from_millis(100);

/// The addresses in a Service's status.
pub fn ingress(cluster: &Cluster, namespace: &str, name: &str) -> Result<Vec<IpAddr>> {
    let output = "--output=jsonpath={.status.loadBalancer.ingress[*].ip}";
    let text = cluster.kubectl(&["-n", namespace, "get", "service", name, output])?;
    Ok(text.split_whitespace().map(str::parse).collect::<Result<_, _>>()?)
}

/// Waits until a Service has addresses.
pub fn addresses(cluster: &Cluster, namespace: &str, name: &str) -> Result<Vec<IpAddr>> {
    eventually(&format!("Service {namespace}/{name} to get an address"), || {
        let ips = ingress(cluster, namespace, name)?;
        ensure!(!ips.is_empty(), "it has none; {}", warnings(cluster, namespace, name)?);
        Ok(ips)
    })
}

/// Merges a patch into an object, given as `KIND/NAME`.
pub fn patch(cluster: &Cluster, namespace: &str, object: &str, patch: &Value) -> Result<()> {
    cluster.kubectl(&["-n", namespace, "patch", object, "--type=merge", "-p", &patch.to_string()]).map(drop)
}

/// The messages of the warning events of the objects with a name.
pub fn warnings(cluster: &Cluster, namespace: &str, name: &str) -> Result<String> {
    let selector = format!("--field-selector=type=Warning,involvedObject.name={name}");
    cluster.kubectl(&["-n", namespace, "get", "events", &selector, "--output=jsonpath={.items[*].message}"])
}

/// Waits for a warning event with these words.
pub fn expect_warning(cluster: &Cluster, namespace: &str, name: &str, words: &str) -> Result<()> {
    eventually(&format!("{namespace}/{name} to report {words:?}"), || {
        let messages = warnings(cluster, namespace, name)?;
        ensure!(messages.contains(words), "it reports {messages:?}");
        Ok(())
    })
}

/// Waits until a page on port 80 of each address is `expected`.
pub fn expect_page(cluster: &Cluster, from: &Source, to: &[IpAddr], expected: &str) -> Result<()> {
    to.iter().try_for_each(|ip| expect(cluster, from, &url(*ip, 80, "/"), expected))
}

/// Waits until the server behind each address sees the outside host's own address.
pub fn expect_client_address(cluster: &Cluster, to: &[IpAddr]) -> Result<()> {
    to.iter().try_for_each(|ip| {
        let client = crate::network::outside_address(cluster, ip.is_ipv4())?.to_string();
        expect(cluster, &Source::Outside, &url(*ip, 80, "/cgi-bin/client"), &client)
    })
}

/// Waits until each address refuses TCP and UDP on a port, instead of staying silent.
pub fn expect_refusals(client: &Host, to: &[IpAddr], port: u16) -> Result<()> {
    for ip in to {
        eventually(&format!("{ip} to refuse port {port} of {}", client.name), || {
            for answer in [client.ask((*ip, port)), client.stream((*ip, port))?.ask()] {
                let kind = answer.as_ref().err().and_then(|error| error.downcast_ref()).map(io::Error::kind);
                // OVN's ICMP errors say that the host is unreachable, or that it is prohibited.
                let refusals =
                    [ErrorKind::ConnectionRefused, ErrorKind::HostUnreachable, ErrorKind::PermissionDenied];
                ensure!(kind.is_some_and(|kind| refusals.contains(&kind)), "got {answer:?}");
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn expect(cluster: &Cluster, from: &Source, url: &str, expected: &str) -> Result<()> {
    eventually(&format!("{from:?} to get {expected:?} from {url}"), || {
        let page = probe::fetch(&cluster.lab, from, url)?;
        ensure!(
            page.trim().trim_matches(['[', ']']).trim_start_matches("::ffff:") == expected,
            "got {page:?}"
        );
        Ok(())
    })
}

/// The longest time without a new connection, until connections have succeeded for three seconds after `cut`.
pub fn gap(outside: &Host, ip: IpAddr, cut: Instant) -> Result<Duration> {
    outside.run(|| {
        let (mut last, mut failed, mut longest) = (cut, cut, Duration::ZERO);
        while failed.elapsed() < Duration::from_secs(3) {
            ensure!(cut.elapsed() < Duration::from_secs(120), "{ip} does not recover");
            if TcpStream::connect_timeout(&SocketAddr::new(ip, 80), ATTEMPT).is_ok() {
                longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
            } else {
                failed = Instant::now();
            }
            std::thread::sleep(ATTEMPT / 5);
        }
        Ok(longest)
    })
}
