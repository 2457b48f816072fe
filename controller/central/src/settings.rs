//! The two databases, their files, and the pod's settings.

use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{ArgAction, Args, ValueEnum};
use ovsdb::TlsFiles;
use serde_json::{Map, Value, json};

pub(crate) const LOGGING: [&str; 3] = ["-vconsole:info", "-vsyslog:off", "-vfile:off"];
/// The most relays on one member.
pub(crate) const MAX_RELAYS: u16 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Database {
    Nb,
    Sb,
}

impl Database {
    pub(crate) const ALL: [Self; 2] = [Self::Nb, Self::Sb];

    pub(crate) fn short(self) -> &'static str {
        ["nb", "sb"][self as usize]
    }

    pub(crate) fn name(self) -> &'static str {
        ["OVN_Northbound", "OVN_Southbound"][self as usize]
    }

    /// The table that has exactly one row.
    pub(crate) fn global_table(self) -> &'static str {
        ["NB_Global", "SB_Global"][self as usize]
    }

    pub(crate) fn port(self) -> u16 {
        [6641, 6642][self as usize]
    }

    pub(crate) fn raft_port(self) -> u16 {
        [6643, 6644][self as usize]
    }
}

#[derive(Debug, Args)]
pub(crate) struct Paths {
    /// Directory of sockets and PID files
    #[arg(long = "run-dir", env = "OVN_RUNDIR", default_value = "/var/run/ovn")]
    pub(crate) run: PathBuf,
    /// Directory of the database files
    #[arg(long = "db-dir", env = "OVN_DBDIR", default_value = "/etc/ovn")]
    pub(crate) data: PathBuf,
    /// Directory of the schemas
    #[arg(long = "schema-dir", env = "OVN_PKGDATADIR", default_value = "/usr/share/ovn")]
    pub(crate) schemas: PathBuf,
}

impl Paths {
    /// A runtime file of a database's server: `sock`, `ctl`, `pid` and so on.
    pub(crate) fn runtime(&self, database: Database, extension: &str) -> PathBuf {
        self.run.join(format!("ovn{}_db.{extension}", database.short()))
    }

    pub(crate) fn socket(&self, database: Database) -> String {
        format!("unix:{}", self.runtime(database, "sock").display())
    }

    pub(crate) fn file(&self, database: Database) -> String {
        format!("{}/ovn{}_db.db", self.data.display(), database.short())
    }

    /// Uses the files in `volume` from now on. It gets a copy of those that it lacks.
    pub(crate) fn move_to(&mut self, volume: &Path) -> Result<()> {
        let sources = Database::ALL.map(|database| self.file(database));
        self.data = volume.to_owned();
        for (database, source) in Database::ALL.into_iter().zip(sources) {
            let file = self.file(database);
            if !std::fs::exists(&file)? && std::fs::exists(&source)? {
                let draft = tempfile::NamedTempFile::new_in(volume)?;
                std::fs::copy(&source, &draft).with_context(|| format!("failed to copy {source}"))?;
                draft.as_file().sync_all()?;
                draft.persist(&file)?;
                tracing::info!("copied {source} to {file}");
            }
        }
        Ok(())
    }

    pub(crate) fn schema(&self, database: Database) -> String {
        format!("{}/ovn-{}.ovsschema", self.schemas.display(), database.short())
    }
}

#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// This node's addresses, which the databases listen on
    #[arg(long, env = "POD_IPS", value_delimiter = ',', required = true)]
    pub(crate) addresses: Vec<IpAddr>,
    /// This pod's name; without it, the Kubernetes API is not used
    #[arg(long, env = "POD_NAME")]
    pub(crate) pod: Option<String>,
    /// This pod's namespace
    #[arg(long, env = "POD_NAMESPACE", default_value = "kube-system")]
    pub(crate) namespace: String,
    /// The members' addresses, used until the API answers; without this file, this node is the only member
    #[arg(long, env = "OVN_MEMBERS_FILE", default_value = "/etc/weir/members")]
    members_file: PathBuf,
    /// Require mutual TLS on the database and Raft ports
    #[arg(long, env = "ENABLE_SSL", default_value_t = false, action = ArgAction::Set)]
    pub(crate) tls: bool,
    /// Issue a certificate to each node, and serve the nodes on port 6649 with RBAC; needs TLS and the Kubernetes API
    #[arg(long, env = "OVN_NODE_CERTIFICATES", default_value_t = false, action = ArgAction::Set)]
    pub(crate) node_certificates: bool,
    /// Encrypt the nodes' tunnels, and issue their certificates; needs the Kubernetes API
    #[arg(long, env = "OVN_IPSEC", default_value_t = false, action = ArgAction::Set)]
    pub(crate) ipsec: bool,
    /// Wrap ESP in UDP, for networks that filter it
    #[arg(long, env = "OVN_IPSEC_FORCE_UDP", default_value_t = false, action = ArgAction::Set)]
    pub(crate) ipsec_force_udp: bool,
    /// Directory with the files cacert, cert and key
    #[arg(long, env = "WEIR_TLS_DIRECTORY", default_value = "/var/run/tls")]
    tls_directory: PathBuf,
    /// The Secret that is mounted there, which is generated if it is missing
    #[arg(long, env = "WEIR_TLS_SECRET", hide = true, requires = "tls_secret_keys")]
    pub(crate) tls_secret: Option<String>,
    /// Its keys for those three files
    #[arg(long, env = "WEIR_TLS_SECRET_KEYS", hide = true, value_delimiter = ',')]
    pub(crate) tls_secret_keys: Vec<String>,
    /// While this holds, the database and Raft ports do without TLS; see [`crate::former_clients`].
    #[arg(skip)]
    pub(crate) has_plain_clients: Cell<bool>,
    /// Directory with the same files for the interconnection databases
    #[arg(long, env = "WEIR_IC_TLS_DIRECTORY", default_value = "/var/run/ic-tls")]
    pub(crate) ic_tls_directory: PathBuf,
    /// Keep the databases in this directory, which moves with the only pod; at first they are copied from --db-dir
    #[arg(long, env = "OVN_VOLUME", conflicts_with = "external_nb")]
    pub(crate) volume: Option<PathBuf>,
    /// Run no database and no ovn-northd, and use this northbound database, such as ssl:192.0.2.1:6641
    #[arg(long, env = "OVN_EXTERNAL_NB", requires = "external_sb")]
    external_nb: Option<String>,
    /// The southbound database that belongs to it
    #[arg(long, env = "OVN_EXTERNAL_SB", requires = "external_nb")]
    external_sb: Option<String>,
    /// Run Raft even with one member, for tools that ask the servers for their cluster status
    #[arg(long, env = "OVN_ALWAYS_RAFT", default_value_t = false, action = ArgAction::Set)]
    pub(crate) always_raft: bool,
    /// Milliseconds without a heartbeat before a Raft election starts
    #[arg(long, env = "OVN_ELECTION_TIMER", default_value_t = 3000)]
    #[arg(value_parser = clap::value_parser!(u64).range(100..=600_000))]
    pub(crate) election_timer: u64,
    /// Milliseconds before an idle client is probed
    #[arg(long, env = "PROBE_INTERVAL", default_value_t = 180_000)]
    pub(crate) probe_interval: u64,
    /// Threads of ovn-northd
    #[arg(long, env = "OVN_NORTHD_N_THREADS", default_value_t = 1)]
    pub(crate) northd_threads: u16,
    /// Log filter
    #[arg(long, env = "WEIR_LOG", default_value = "info")]
    pub(crate) log: String,
}

impl Settings {
    /// An active connection method, such as `ssl:192.0.2.1:6641`.
    pub(crate) fn remote(&self, address: IpAddr, port: u16) -> String {
        format!("{}:{}", self.scheme(), SocketAddr::new(address, port))
    }

    /// The `remotes` of a server's configuration file that listen on this node's addresses.
    pub(crate) fn listeners(&self, scheme: &str, port: u16) -> Map<String, Value> {
        let listener = |address: &IpAddr| {
            let host = if address.is_ipv6() { format!("[{address}]") } else { address.to_string() };
            (format!("p{scheme}:{port}:{host}"), json!({"inactivity-probe": self.probe_interval}))
        };
        self.addresses.iter().map(listener).collect()
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls && !self.has_plain_clients.get() { "ssl" } else { "tcp" }
    }

    pub(crate) fn has_certificates(&self) -> bool {
        ["cacert", "cert", "key"].iter().all(|file| self.tls_directory.join(file).exists())
    }

    pub(crate) fn external(&self) -> Option<[&str; 2]> {
        Some([self.external_nb.as_deref()?, self.external_sb.as_deref()?])
    }

    /// This node's address, if there are no other members whatever the list says.
    pub(crate) fn alone(&self) -> Option<IpAddr> {
        (self.volume.is_some() || self.external().is_some()).then(|| self.addresses[0])
    }

    pub(crate) fn certificates(&self) -> Option<TlsFiles> {
        self.tls.then(|| crate::mirror::certificates(&self.tls_directory))
    }

    /// The remote by which a daemon of this pod reaches a database.
    pub(crate) fn own_remote(&self, paths: &Paths, members: &[IpAddr], database: Database) -> String {
        let remotes = Vec::from_iter(members.iter().map(|ip| self.remote(*ip, database.port())));
        if members.len() == 1 { paths.socket(database) } else { remotes.join(",") }
    }

    /// Options that OVS and OVN daemons share. They reload the certificate files when those change.
    pub(crate) fn daemon_arguments(&self) -> Vec<String> {
        let mut arguments = LOGGING.map(String::from).to_vec();
        if self.tls {
            for (option, file) in [("private-key", "key"), ("certificate", "cert"), ("ca-cert", "cacert")] {
                arguments.push(format!("--{option}={}", self.tls_directory.join(file).display()));
            }
        }
        arguments
    }

    /// The number of southbound relays, from the same ConfigMap.
    pub(crate) fn relays(&self) -> Result<u16> {
        Ok(match std::fs::read_to_string(self.members_file.with_file_name("relays")) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => 0,
            text => text?.trim().parse().ok().filter(|count| *count <= MAX_RELAYS).with_context(|| {
                format!("relays in the ConfigMap ovn-databases must be a number from 0 to {MAX_RELAYS}")
            })?,
        })
    }

    /// The members according to the mounted ConfigMap.
    pub(crate) fn mounted_members(&self) -> Result<Vec<IpAddr>> {
        match std::fs::read_to_string(&self.members_file) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(self.addresses[..1].to_vec()),
            text => parse_members(&text?),
        }
    }
}

/// The scheme and host of a Raft address. Kube-OVN writes IPv4 addresses in brackets too.
pub(crate) fn parse_remote(remote: &str) -> Option<(&str, IpAddr)> {
    let (scheme, rest) = remote.split_once(':')?;
    Some((scheme, rest.rsplit_once(':')?.0.trim_matches(['[', ']']).parse().ok()?))
}

/// Parses a member list. One IPv4 and one IPv6 address are a single dual-stack node.
pub(crate) fn parse_members(text: &str) -> Result<Vec<IpAddr>> {
    let parse = |word: &str| word.trim().parse().with_context(|| format!("{word:?} is not an IP address"));
    let mut members: Vec<IpAddr> = text.split(',').map(parse).collect::<Result<_>>()?;
    if matches!(members[..], [a, b] if a.is_ipv4() != b.is_ipv4()) {
        members.pop();
    }
    let distinct = members.iter().collect::<std::collections::BTreeSet<_>>().len() == members.len();
    ensure!(distinct && [1, 3, 5].contains(&members.len()), "{text:?} is not a list of 1, 3 or 5 members");
    Ok(members)
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[test]
    fn brackets_do_not_make_another_address() {
        assert_eq!(parse_remote("ssl:[192.0.2.1]:6643"), parse_remote("ssl:192.0.2.1:6643"));
        assert_eq!(parse_remote("tcp:[2001:db8::1]:6643"), Some(("tcp", "2001:db8::1".parse().unwrap())));
    }

    #[rstest]
    #[case("192.0.2.1\n", Some(1))]
    #[case("192.0.2.1,2001:db8::1", Some(1))]
    #[case("192.0.2.1, 192.0.2.2, 192.0.2.3", Some(3))]
    #[case("192.0.2.1,192.0.2.2", None)]
    #[case("192.0.2.1,192.0.2.1,192.0.2.3", None)]
    #[case("", None)]
    fn member_lists(#[case] text: &str, #[case] count: Option<usize>) {
        assert_eq!(parse_members(text).ok().map(|members| members.len()), count);
    }
}
