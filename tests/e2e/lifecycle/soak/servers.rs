//! Finds the catalog's running servers among the machine's processes, which works while the cluster is broken.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, UdpSocket};

use anyhow::Result;
use e2e::sockets::Host;

/// The TCP port on which every server answers.
pub(super) const PORT: u16 = 8000;

/// One host for each replica. Drop them soon, since they keep the network namespaces of deleted pods alive.
pub(super) fn running() -> Vec<Host> {
    let prefix = format!("nc -ll -p {PORT} -e echo ");
    let mut by_namespace = BTreeMap::new();
    for process in fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path()) {
        let command = fs::read_to_string(process.join("cmdline")).unwrap_or_default().replace('\0', " ");
        let namespace = process.join("ns/net");
        if let Some(name) = command.strip_prefix(&prefix)
            && let Ok(identity) = fs::read_link(&namespace)
            && let Ok(host) = Host::at(name.trim(), &namespace)
        {
            by_namespace.insert(identity, host);
        }
    }
    by_namespace.into_values().collect()
}

/// The source address of a host's default route. Connecting a UDP socket sends nothing.
pub(super) fn address(host: &Host, v4: bool) -> Result<IpAddr> {
    let [local, remote] = if v4 { ["0.0.0.0:0", "192.0.2.2:9"] } else { ["[::]:0", "[2001:db8:100::2]:9"] };
    host.run(|| {
        let socket = UdpSocket::bind(local)?;
        socket.connect(remote)?;
        Ok(socket.local_addr()?.ip())
    })
}
