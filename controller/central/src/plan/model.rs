//! Runs the decisions against a model of Raft, over random edits of the member list and failures.
//!
//! No disk is lost in the model, so whatever is recorded as the valid copy must have every committed write.

use std::collections::BTreeMap;

use rand::prelude::*;

use super::tests::{TIMER, ip};
use super::*;

const HOSTS: [u8; 6] = [0, 1, 2, 3, 4, 5];

#[derive(Clone, Debug, Default)]
struct Host {
    storage: Storage,
    /// The number of committed writes in its file.
    writes: u32,
    pod: bool,
    serving: bool,
    founded: bool,
}

#[derive(Debug, Default)]
struct Model {
    hosts: BTreeMap<u8, Host>,
    members: Vec<IpAddr>,
    shared: Shared,
    /// The hosts of each cluster, by server ID.
    clusters: BTreeMap<String, BTreeMap<String, u8>>,
    committed: u32,
    ids: u32,
}

impl Model {
    fn host(&mut self, host: u8) -> &mut Host {
        self.hosts.entry(host).or_default()
    }

    fn identity(&mut self, host: u8, cluster: Option<String>) -> Identity {
        self.ids += 1;
        let server = format!("{:04}", self.ids);
        Identity {
            cluster: cluster.unwrap_or(server.clone()),
            server,
            address: format!("tcp:{}:6643", ip(host)),
        }
    }

    fn responds(&self, server: &str, host: u8) -> bool {
        let host = &self.hosts[&host];
        host.serving && host.storage.clustered().is_some_and(|own| own.server == server)
    }

    /// The servers that respond, the leader first. Empty without a majority.
    fn quorum(&self, cluster: &str) -> Vec<u8> {
        let servers = &self.clusters[cluster];
        let mut up: Vec<_> =
            servers.iter().filter(|(id, host)| self.responds(id, **host)).map(|(_, host)| *host).collect();
        up.sort_by_key(|host| std::cmp::Reverse(self.hosts[host].writes));
        if up.len() * 2 > servers.len() { up } else { Vec::new() }
    }

    /// Copies the leader's log to its quorum, and returns its length.
    fn replicate(&mut self, cluster: &str) -> Option<u32> {
        let quorum = self.quorum(cluster);
        let writes = self.hosts[quorum.first()?].writes;
        quorum.into_iter().for_each(|host| self.host(host).writes = writes);
        Some(writes)
    }

    /// Commits a write if the valid copy is being served.
    fn write(&mut self) -> bool {
        let writers = match &self.shared.source {
            Some(Source::Cluster(cluster)) => self.quorum(cluster),
            source => {
                let serves =
                    |host: &u8| self.hosts[host].serving && self.hosts[host].storage == Storage::Standalone;
                HOSTS
                    .into_iter()
                    .filter(serves)
                    .filter(|host| *source == Some(Source::Member(ip(*host))))
                    .collect()
            }
        };
        let Some(leader) = writers.first() else { return false };
        assert_eq!(self.hosts[leader].writes, self.committed, "writes were lost: {self:#?}");
        self.committed += 1;
        writers.into_iter().for_each(|host| self.host(host).writes = self.committed);
        true
    }

    fn observe(&self, me: u8) -> (Report, Option<ClusterStatus>) {
        let own = &self.hosts[&me];
        let leader = own.serving && own.storage == Storage::Standalone;
        let mut report = Report { storage: own.storage.clone(), leader, ..Report::default() };
        let Some(Identity { cluster, server, .. }) = own.storage.clustered().filter(|_| own.serving) else {
            return (report, None);
        };
        let place = self.quorum(cluster).iter().position(|host| *host == me);
        let (role, leader) = match place {
            Some(0) => ("leader", "self"),
            Some(_) => ("follower", "ffff"),
            None => ("candidate", "unknown"),
        };
        let mut text = format!(
            "Name: db\nCluster ID: {cluster}\nServer ID: {server}\nAddress: -\nStatus: cluster member\nRole: {role}\n\
             Term: 1\nLeader: {leader}\nElection timer: 3000\nEntries not yet committed: 0\n\
             Entries not yet applied: 0\nServers:\n"
        );
        report.leader = place == Some(0);
        for (id, host) in &self.clusters[cluster] {
            let responds = self.responds(id, *host);
            let heard = if id == server {
                "(self)"
            } else if responds {
                "last msg 1 ms ago"
            } else {
                "last msg 9000 ms ago"
            };
            text += &format!("    {id} ({id} at tcp:{}:6643) {heard}\n", ip(*host));
            if report.leader {
                report.servers.push(id.clone());
                report.behind.extend((!responds || self.hosts[host].writes < own.writes).then(|| id.clone()));
            }
        }
        (report, Some(ClusterStatus::parse(&text).unwrap()))
    }

    /// One round of a member, with or without the API.
    fn tick(&mut self, me: u8, api: bool) {
        if !self.hosts[&me].pod {
            return;
        }
        // A dead node's pod keeps its report, but the next leader takes its label.
        self.shared.peers.values_mut().for_each(|report| report.leader = false);
        for host in HOSTS.into_iter().filter(|host| self.hosts[host].pod) {
            let report = self.observe(host).0;
            self.shared.peers.insert(ip(host), report);
        }
        let (mut shared, (own, status)) = (self.shared.clone(), self.observe(me));
        shared.peers.remove(&ip(me));
        self.host(me).founded &= !api || shared.source == Some(Source::Member(ip(me)));
        let it = Situation {
            me: ip(me),
            members: &self.members,
            own: &own,
            shared: api.then_some(&shared),
            failing: false,
            isolated: status.as_ref().is_some_and(|status| !status.has_leader()),
            current: status.as_ref().is_some_and(|status| is_current(&own, &shared, status)),
            founded: self.hosts[&me].founded,
            always_raft: false,
        };
        match (step(&it), duty(&it, status.as_ref(), TIMER)) {
            (Step::Serve, Some(duty)) => self.perform(duty, status.as_ref()),
            (step, _) => self.take(me, step),
        }
    }

    fn take(&mut self, me: u8, step: Step) {
        self.host(me).serving = step == Step::Serve;
        match step {
            Step::Wait(_) => {}
            Step::Claim => self.perform(Duty::Record(Source::Member(ip(me))), None),
            Step::MakeStandalone => {
                (self.host(me).storage, self.host(me).founded) = (Storage::Standalone, false)
            }
            Step::Found => {
                let identity = self.identity(me, None);
                self.host(me).founded = true;
                self.enter(me, identity);
            }
            Step::Join { cluster, .. } => {
                let storage = Storage::Joining(self.identity(me, Some(cluster)));
                *self.host(me) = Host { storage, pod: true, ..Host::default() };
            }
            Step::Serve => {
                if let Storage::Joining(own) = self.hosts[&me].storage.clone()
                    && !self.clusters[&own.cluster].values().any(|host| *host == me)
                    && let Some(writes) = self.replicate(&own.cluster)
                {
                    self.host(me).writes = writes;
                    self.enter(me, own);
                }
            }
        }
    }

    fn enter(&mut self, host: u8, identity: Identity) {
        self.clusters.entry(identity.cluster.clone()).or_default().insert(identity.server.clone(), host);
        self.host(host).storage = Storage::Clustered(identity);
    }

    fn perform(&mut self, duty: Duty, status: Option<&ClusterStatus>) {
        let server = match duty {
            Duty::Record(source) => {
                (self.shared.source, self.shared.holders) = (Some(source), holders(status));
                return;
            }
            Duty::Kick(server) => server,
            Duty::Leave => status.unwrap().server_id.clone(),
            Duty::Reconnect | Duty::SetElectionTimer(_) => return,
        };
        let cluster = &status.unwrap().cluster_id;
        let servers = &self.clusters[cluster];
        let all_respond = self.quorum(cluster).len() == servers.len();
        assert!(
            all_respond || !self.responds(&server, servers[&server]),
            "{server} left too early: {self:#?}"
        );
        self.replicate(cluster);
        self.clusters.get_mut(cluster).unwrap().remove(&server);
    }

    fn stop(&mut self, host: u8, keeps_report: bool) {
        let it = self.host(host);
        (it.pod, it.serving, it.founded) = (false, false, false);
        self.shared.peers.retain(|address, _| keeps_report || *address != ip(host));
    }

    fn disturb(&mut self, random: &mut StdRng) {
        let host = *HOSTS.choose(random).unwrap();
        match random.random_range(0..6) {
            0 | 1 => {
                let count = *[1, 3, 3, 5].choose(random).unwrap();
                self.members = HOSTS.sample(random, count).copied().map(ip).collect();
                for host in HOSTS {
                    match self.members.contains(&ip(host)) {
                        true => self.host(host).pod = true,
                        false if random.random_bool(0.3) => self.stop(host, false),
                        false => {}
                    }
                }
            }
            2 => self.stop(host, random.random()),
            _ => self.host(host).pod = true,
        }
    }
}

#[test]
fn no_sequence_of_edits_and_failures_loses_a_write() {
    for seed in 0..100 {
        println!("seed {seed}");
        let random = &mut StdRng::seed_from_u64(seed);
        let hosts = HOSTS.map(|host| (host, Host { pod: host == 0, ..Host::default() })).into();
        let mut model = Model { hosts, members: vec![ip(0)], ..Model::default() };
        for _ in 0..20 {
            for _ in 0..random.random_range(0..50) {
                model.tick(*HOSTS.choose(random).unwrap(), random.random_bool(0.9));
                if random.random_bool(0.3) {
                    model.write();
                }
            }
            model.disturb(random);
        }
        // Listing every host brings the database back.
        model.members = HOSTS.map(ip).into();
        model.hosts.values_mut().for_each(|host| host.pod = true);
        HOSTS.repeat(10).into_iter().for_each(|host| model.tick(host, true));
        assert!(model.write(), "the database is not served: {model:#?}");
    }
}
