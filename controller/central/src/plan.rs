//! Decides what a member does with its copy of a database. No I/O.
//!
//! An empty database is created only when no member and no recorded holder has data, and a file is set aside only when another
//! member has the valid copy.

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use ovsdb::unixctl::{ClusterServer, ClusterStatus, Role};

use crate::settings::parse_remote;
use crate::state::{Identity, Report, Shared, Source, Storage};

/// Everything that a decision depends on.
#[derive(Clone, Debug)]
pub(crate) struct Situation<'a> {
    pub(crate) me: IpAddr,
    pub(crate) members: &'a [IpAddr],
    pub(crate) own: &'a Report,
    /// `None` while the API is unreachable.
    pub(crate) shared: Option<&'a Shared>,
    /// `ovsdb-server` rejects the file, or has dropped the database.
    pub(crate) failing: bool,
    /// The server has had no leader for a while.
    pub(crate) isolated: bool,
    /// [`is_current`] held moments ago. Shrinking to one member also stops the other pods, and with them the leader.
    pub(crate) current: bool,
    /// This member has started a new cluster, which is not yet recorded as the source.
    pub(crate) founded: bool,
    /// A single member runs Raft too.
    pub(crate) always_raft: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Run the server on the file as it is.
    Serve,
    /// Create an empty standalone file, or convert a clustered one.
    MakeStandalone,
    /// Record this member as the source.
    Claim,
    /// Start a new cluster from the file, or an empty one if there is none.
    Found,
    /// Set the file aside and join with a new server ID.
    Join { cluster: String, remotes: Vec<String> },
    /// Run no server, for that reason.
    Wait(String),
}

/// Work for a member whose server runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    Record(Source),
    /// Remove the server with that ID. An address would be ambiguous, since its successor may have joined.
    Kick(String),
    Leave,
    /// Drop all clients, which frees ovn-northd's lock from a connection to a dead node.
    Reconnect,
    SetElectionTimer(Duration),
}

pub(crate) fn step(it: &Situation<'_>) -> Step {
    if !it.members.contains(&it.me) {
        return unlisted(it);
    }
    let Some(shared) = it.shared else {
        return match it.own.storage {
            Storage::Clustered(_) | Storage::Joining(_) => Step::Serve,
            Storage::Standalone if it.members.len() == 1 => Step::Serve,
            _ => wait("waiting for the Kubernetes API, to learn which member has the data"),
        };
    };
    if it.members.len() == 1 {
        return if it.always_raft { single_raft(it, shared) } else { single(it, shared) };
    }
    match &shared.source {
        Some(Source::Member(source)) if *source == it.me => match it.own.storage {
            _ if it.founded => Step::Serve,
            Storage::Unreadable => wait(UNREADABLE),
            _ => Step::Found,
        },
        Some(Source::Member(source)) if it.members.contains(source) => {
            Step::Wait(format!("waiting for {source} to start the cluster"))
        }
        Some(Source::Member(source)) => held_by(*source),
        Some(Source::Cluster(cluster)) => follow(it, shared, cluster),
        _ if it.own.storage.clustered().is_some() => Step::Serve,
        _ => without_source(it, shared),
    }
}

pub(crate) const UNREADABLE: &str = "the database file is unreadable and no other member has a copy; \
    see \"Recovering\" in docs/operations/high-availability.md";

fn wait(reason: &str) -> Step {
    Step::Wait(reason.to_owned())
}

fn held_by(holder: IpAddr) -> Step {
    Step::Wait(format!(
        "the valid copy is on {holder}; list it in ovn.members and start its pod, or see \"Recovering\" in \
         docs/operations/high-availability.md"
    ))
}

/// Whether this server leads a majority, or its leader says that it has the whole log.
pub(crate) fn is_current(own: &Report, shared: &Shared, status: &ClusterStatus) -> bool {
    let Some(identity) = own.storage.clustered().filter(|_| status.has_leader()) else { return false };
    let among = |ids: &[String]| ids.iter().any(|id| identity.server.starts_with(id));
    if own.leader {
        return own.behind.len() * 2 < own.servers.len();
    }
    shared.peers.values().any(|peer| peer.leader && among(&peer.servers) && !among(&peer.behind))
}

/// The addresses of a cluster's servers.
pub(crate) fn holders(status: Option<&ClusterStatus>) -> BTreeSet<IpAddr> {
    status.into_iter().flat_map(|status| &status.servers).filter_map(ip).collect()
}

/// A removed member keeps voting until it is kicked, so that a mistake in the list cannot cost the quorum.
fn unlisted(it: &Situation<'_>) -> Step {
    let source = it.shared.and_then(|shared| shared.source.as_ref());
    match it.own.storage.clustered() {
        Some(own) if !it.failing && source.is_none_or(|s| *s == Source::Cluster(own.cluster.clone())) => {
            Step::Serve
        }
        _ if source == Some(&Source::Member(it.me)) => held_by(it.me),
        _ => Step::Wait(format!(
            "{} is not in ovn.members; add it, or remove the node's label kube-ovn/role and delete this pod",
            it.me
        )),
    }
}

/// The only member claims the source before it converts or creates its file.
fn single(it: &Situation<'_>, shared: &Shared) -> Step {
    let has_data = |peer: &Report| !peer.storage.is_empty();
    let holder = shared.peers.iter().find(|(_, peer)| has_data(peer)).map(|(address, _)| *address);
    match (&it.own.storage, &shared.source) {
        (Storage::Unreadable, _) => wait(UNREADABLE),
        (Storage::Standalone, None) => Step::Serve,
        // Another address is this node's former one.
        (Storage::Standalone, Some(Source::Member(source)))
            if !shared.peers.get(source).is_some_and(has_data) =>
        {
            Step::Serve
        }
        (_, Some(Source::Member(source))) if *source == it.me => Step::MakeStandalone,
        (_, Some(Source::Member(source))) => held_by(*source),
        (Storage::Clustered(_), None) if holder.is_none() => Step::Claim,
        // The file of a server that was removed or down has the cluster's ID, but not its latest data.
        (Storage::Clustered(own), source)
            if source.as_ref().is_none_or(|it| *it == Source::Cluster(own.cluster.clone())) =>
        {
            if it.current {
                Step::Claim
            } else {
                Step::Serve
            }
        }
        (_, None) => holder.map_or(Step::Claim, held_by),
        (_, Some(source)) => Step::Wait(format!(
            "this node lacks the valid copy ({source}); list a node that has it, or see \"Recovering\" in \
             docs/operations/high-availability.md"
        )),
    }
}

/// Like [`single`], but it keeps a cluster of one server, and founds one from any other valid copy.
fn single_raft(it: &Situation<'_>, shared: &Shared) -> Step {
    let is_alone = it.own.storage.clustered().is_some_and(|own| match &shared.source {
        Some(source) => *source == Source::Cluster(own.cluster.clone()) && shared.holders.iter().eq([&it.me]),
        None => true,
    });
    if it.founded || (is_alone && !it.own.outdated) {
        return Step::Serve;
    }
    match (single(it, shared), &it.own.storage) {
        (Step::Serve, Storage::Standalone) if shared.source != Some(Source::Member(it.me)) => Step::Claim,
        (Step::Serve, Storage::Standalone) | (Step::MakeStandalone, _) => Step::Found,
        (step, _) => step,
    }
}

/// The source is a cluster: stay in it, or join it.
fn follow(it: &Situation<'_>, shared: &Shared, cluster: &str) -> Step {
    let holders: Vec<(&Report, &Identity)> = (shared.peers.values())
        .filter_map(|peer| Some((peer, peer.storage.clustered().filter(|id| id.cluster == cluster)?)))
        .collect();
    match &it.own.storage {
        Storage::Clustered(own) if own.cluster == cluster => {
            // Without a leader elsewhere, this may be the last good copy.
            let mut leaders = holders.iter().filter(|(peer, _)| peer.leader);
            let replace = leaders.any(|(leader, _)| {
                let kicked = !leader.servers.iter().any(|id| own.server.starts_with(id));
                it.failing || (it.isolated && kicked)
            });
            if !replace {
                return Step::Serve;
            }
        }
        Storage::Joining(own) if own.cluster == cluster && !holders.is_empty() && !it.failing => {
            return Step::Serve;
        }
        _ if holders.is_empty() => return without_source(it, shared),
        _ => {}
    }
    let mut remotes: Vec<_> = holders.iter().map(|(_, identity)| identity.address.clone()).collect();
    remotes.sort();
    remotes.dedup();
    Step::Join { cluster: cluster.to_owned(), remotes }
}

/// No member is known to have the source. Nothing is decided until all have reported.
fn without_source(it: &Situation<'_>, shared: &Shared) -> Step {
    if let Some(silent) = it.members.iter().find(|m| **m != it.me && !shared.peers.contains_key(m)) {
        return Step::Wait(format!("waiting for the ovn-central pod on {silent}"));
    }
    let mut recorded = shared.holders.iter().filter(|_| shared.source.is_some());
    if let Some(absent) = recorded.find(|holder| **holder != it.me && !shared.peers.contains_key(holder)) {
        return held_by(*absent);
    }
    let files = shared.peers.iter().map(|(address, peer)| (address, &peer.storage));
    let holders: Vec<_> = files.filter(|(_, storage)| !storage.is_empty()).collect();
    let readable = holders.iter().find(|(_, storage)| **storage != Storage::Unreadable);
    match (&it.own.storage, readable, holders.first()) {
        (Storage::Clustered(_), ..) => Step::Serve,
        (Storage::Standalone, None, _) => Step::Claim,
        (Storage::Standalone, Some((other, _)), _) => Step::Wait(format!(
            "{other} also has data; choose one with `weir nb restore --from NODE`, and for sb"
        )),
        (_, Some((other, _)), _) => Step::Wait(format!("waiting for {other} to start the cluster")),
        (Storage::Unreadable, ..) => wait(UNREADABLE),
        (_, _, Some((other, _))) => Step::Wait(format!("the only database file, on {other}, is unreadable")),
        _ if it.members[0] == it.me => Step::Claim,
        _ => Step::Wait(format!("waiting for {} to start the cluster", it.members[0])),
    }
}

/// The next duty of a member that serves. `status` is absent for a standalone database.
pub(crate) fn duty(it: &Situation<'_>, status: Option<&ClusterStatus>, timer: Duration) -> Option<Duty> {
    let shared = it.shared?;
    let source = status.map_or(Source::Member(it.me), |status| Source::Cluster(status.cluster_id.clone()));
    if it.own.leader && (shared.source.as_ref() != Some(&source) || shared.holders != holders(status)) {
        // Without a record, a member's standalone file may be newer than this cluster.
        let mut others =
            it.members.iter().filter(|member| **member != it.me).map(|member| shared.peers.get(member));
        if shared.source.is_some()
            || others.all(|peer| peer.is_some_and(|peer| peer.storage != Storage::Standalone))
        {
            return Some(Duty::Record(source));
        }
    }
    let status = status?;
    if may_change_address(it, shared, status) {
        return Some(Duty::Leave);
    }
    if status.role != Role::Leader {
        return None;
    }
    let current = status.election_timer.unwrap_or(timer);
    // Raft allows at most a doubling per change.
    let adjust = (current != timer).then(|| Duty::SetElectionTimer(timer.min(current * 2)));
    let responds =
        |server: &ClusterServer| server.is_self || server.last_message.is_some_and(|t| t < current);
    let reconnect = lock_is_stuck(it, shared, status, responds).then_some(Duty::Reconnect);
    reconnect.or_else(|| removal(it, shared, status, responds)).or(adjust)
}

/// A server's address is fixed, so members leave and rejoin: one at a time, and only while all respond.
fn may_change_address(it: &Situation<'_>, shared: &Shared, status: &ClusterStatus) -> bool {
    let all_respond =
        shared.peers.values().chain([it.own]).all(|report| !report.leader || report.behind.is_empty());
    let complete = all_respond && status.has_leader() && status.servers.len() >= it.members.len();
    let mut others = it.members.iter().filter(|member| **member != it.me);
    it.own.outdated
        && complete
        && others.all(|member| {
            let peer = shared.peers.get(member);
            peer.is_some_and(|peer| peer.storage.clustered().is_some() && !(peer.outdated && *member < it.me))
        })
}

fn ip(server: &ClusterServer) -> Option<IpAddr> {
    parse_remote(&server.address).map(|(_, ip)| ip)
}

/// A member is silent, and none of the others has the active ovn-northd.
fn lock_is_stuck(
    it: &Situation<'_>,
    shared: &Shared,
    status: &ClusterStatus,
    responds: impl Fn(&ClusterServer) -> bool,
) -> bool {
    let active = |server| ip(server).and_then(|ip| shared.peers.get(&ip)?.northd) == Some(true);
    it.own.northd == Some(false)
        && !status.servers.iter().all(&responds)
        && !status.servers.iter().any(|server| responds(server) && active(server))
}

/// Removes a server that a new one replaces at the same address, or that is no longer listed.
fn removal(
    it: &Situation<'_>,
    shared: &Shared,
    status: &ClusterStatus,
    responds: impl Fn(&ClusterServer) -> bool,
) -> Option<Duty> {
    let listed = |server: &ClusterServer| ip(server).is_some_and(|ip| it.members.contains(&ip));
    let replaced = |server: &ClusterServer| {
        let current = ip(server).and_then(|ip| match &shared.peers.get(&ip)?.storage {
            Storage::Joining(identity) | Storage::Clustered(identity) => Some(&identity.server),
            _ => None,
        });
        let mine = !server.is_self && ip(server) == Some(it.me);
        !responds(server) && (mine || current.is_some_and(|current| !current.starts_with(&server.id)))
    };
    let majority = status.servers.iter().filter(|s| listed(s) && responds(s)).count() > it.members.len() / 2;
    let unwanted = status.servers.iter().filter(|server| replaced(server) || (majority && !listed(server)));
    // Dead servers go first, since each removal needs a quorum of the rest. The leader goes last.
    let first = unwanted.min_by_key(|server| (responds(server), server.is_self, &server.id))?;
    // In OVS 3.5.0, a cluster may never recover if a server leaves while another is down.
    if responds(first) && !status.servers.iter().all(&responds) {
        return None;
    }
    Some(if first.is_self { Duty::Leave } else { Duty::Kick(first.id.clone()) })
}
