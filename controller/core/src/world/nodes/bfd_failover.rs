//! Gateway failover of external router ports, driven by BFD.
//!
//! When all sessions of a port are down, it moves to its next gateway, and on to the following ones if they
//! do not come up there in time. Sessions that are up on another gateway say nothing about the first, so the
//! port returns there only after a pause that doubles with each failed attempt. A failed attempt ends on the
//! gateway that worked before. After the last gateway the first is tried again, at once if any of them had
//! worked.
//!
//! OVN 25.03 reports only state changes, starting from down, so a session that was up stays up in the
//! database on a new gateway that hears nothing. A healthy port therefore never returns to a gateway while
//! the peer on that gateway's own node is down: its physical link is what failed.
//!
//! The state belongs to one first gateway, and starts afresh when another takes its place.
//!
//! Sessions have 5 s to come up after a move. If no gateway worked, the first is tried again after 5 s. The first
//! gateway gets the port back 30 s after its own node answers again. Both pauses double, up to 16 minutes.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::model::projected::{Allocation, FailoverState};
use crate::world::{ByName, ReadKey, World};

/// Priorities of a port's first gateway: initial, and after a BFD result.
pub(crate) const FIRST: i64 = 100;
pub(crate) const RAISED: i64 = 101;
pub(crate) const LOWERED: i64 = 95;
/// The priority of a third or later gateway while it is being tried.
pub(crate) const TURN: i64 = 102;

/// The first pause, and how often it doubles at most.
const PAUSE_MS: u64 = 30_000;
const DOUBLINGS: u32 = 5;
/// How often the pause doubles at most while no gateway reaches a peer.
const DOUBLINGS_IN_VAIN: u32 = 8;

/// How long sessions may take to come up on a gateway that gets the port while all are down.
const GRACE_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Session {
    Up,
    Down,
    /// Unknown or initializing.
    Other,
}

#[derive(Default)]
struct Port {
    sessions: ByName<Session>,
    state: FailoverState,
    /// The first gateway that the state belongs to; `None` while that is ambiguous.
    of: Option<Arc<str>>,
    /// When the first gateway gets the port back, and whether a session was up when that was decided.
    raise: Option<(u64, bool)>,
    /// When it got it back last.
    raised_at: Option<u64>,
    /// When the port moved last.
    moved_at: Option<u64>,
    /// A session was up since then.
    heard: bool,
    /// When the gateway that has it has had its time, if no session comes up.
    ends_at: Option<u64>,
    /// A session has been up since the first gateway lost the port.
    worked: bool,
    /// The gateways tried since a session was up or the first gateway had the port.
    tried: usize,
    /// The working gateway from which the port returned to the first.
    well: Option<FailoverState>,
    /// The state that the rows still show after a move. The new gateway's time starts when they change.
    unwritten: Option<FailoverState>,
    /// Attempts in a row that failed.
    failures: u32,
}

impl Port {
    fn pause(&self) -> u64 {
        PAUSE_MS << self.failures.min(DOUBLINGS)
    }

    /// Like [`Port::pause`], but shorter: while no peer is reachable, an attempt costs nothing.
    fn pause_in_vain(&self) -> u64 {
        (GRACE_MS << self.failures.min(DOUBLINGS_IN_VAIN)).min(PAUSE_MS << DOUBLINGS)
    }

    /// The port moves.
    fn pass_on(&mut self, to: FailoverState, now: u64) {
        (self.state, self.raise, self.heard, self.moved_at) = (to, None, false, Some(now));
    }

    /// Like [`Port::evaluate`], given the state that the rows show. A slow controller or database must not use up a
    /// gateway's time before it has the port.
    fn evaluate_with_rows(&mut self, now: u64, shown: FailoverState, others: &[Arc<str>], cut: bool) {
        if self.unwritten.is_some() {
            self.moved_at = Some(now);
            self.raise = None;
            self.unwritten.take_if(|former| *former != shown);
        }

        let before = self.state.clone();
        self.evaluate(now, others, cut);
        if self.state != before {
            let has_moved = before != FailoverState::Unknown && self.state != shown;
            self.unwritten = has_moved.then_some(shown);
        }
        if self.unwritten.is_some() {
            self.ends_at = None;
            self.raise = None;
        }
    }

    /// `others` are the remaining gateways in order. `cut` means that the peer on the first gateway's own
    /// node is down.
    fn evaluate(&mut self, now: u64, others: &[Arc<str>], cut: bool) {
        let up = self.sessions.values().any(|session| *session == Session::Up);
        let down = self.all_down();
        self.heard |= up;
        // A removed gateway loses its turn.
        if matches!(self.state, FailoverState::Turn(_)) && self.place(others).is_none() {
            self.pass_on(FailoverState::Down, now);
        }
        if down && self.has_had_its_time(now) {
            self.give_up(now, others);
        }
        if up {
            (self.worked, self.tried) = (true, 0);
        }
        match self.state {
            FailoverState::Unknown if up => self.state = FailoverState::Up,
            FailoverState::Down | FailoverState::Turn(_) if (up && !cut) || (down && !others.is_empty()) => {
                // The gateway that worked until now has failed too.
                let over = down && self.worked && self.has_had_its_time(now);
                let pause = match (over, up) {
                    (true, _) => 0,
                    (false, true) => self.pause(),
                    (false, false) => self.pause_in_vain(),
                };
                let decided = self.raise.filter(|(at, was_up)| *was_up == up && *at <= now + pause);
                let (at, _) = *self.raise.insert(decided.unwrap_or((now + pause, up)));
                if now >= at {
                    self.well = up.then(|| self.state.clone());
                    self.pass_on(FailoverState::Up, now);
                    (self.raised_at, self.heard) = (Some(now), up);
                }
            }
            FailoverState::Down | FailoverState::Turn(_) => self.raise = None,
            FailoverState::Unknown | FailoverState::Up => {}
        }
        let ends = match self.state {
            FailoverState::Unknown => false,
            FailoverState::Up => true,
            FailoverState::Down | FailoverState::Turn(_) => self.worked || self.tried + 1 < others.len(),
        };
        let in_time = self.moved_at.map(|at| at + GRACE_MS).filter(|at| now < *at);
        self.ends_at = in_time.filter(|_| ends && down && !self.heard);
    }

    /// The active gateway reaches no peer: moves the port to the next one, if any.
    fn give_up(&mut self, now: u64, others: &[Arc<str>]) {
        if self.state == FailoverState::Up {
            let soon = self.raised_at.is_some_and(|at| now < at + self.pause());
            self.failures = if soon { self.failures + 1 } else { 0 };
            let well = self.well.take().filter(|_| soon);
            self.pass_on(well.unwrap_or(FailoverState::Down), now);
            (self.worked, self.tried) = (false, 0);
            // The gateway that worked may have been removed.
            if self.place(others).is_none() {
                self.state = FailoverState::Down;
            }
        } else if let Some(place) = self.place(others)
            && self.tried + 1 < others.len()
            && let Some(next) = others.iter().cycle().nth(place + 1)
        {
            // The second gateway needs no priority change: it serves while the first is lowered.
            let to = if place + 1 == others.len() {
                FailoverState::Down
            } else {
                FailoverState::Turn(next.clone())
            };
            self.pass_on(to, now);
            self.tried += 1;
        }
    }

    /// The index in `others` of the active gateway.
    fn place(&self, others: &[Arc<str>]) -> Option<usize> {
        match &self.state {
            FailoverState::Turn(turn) => others.iter().position(|other| other == turn),
            FailoverState::Down => Some(0),
            FailoverState::Unknown | FailoverState::Up => None,
        }
    }

    /// Whether the sessions have had time to come up on this gateway.
    fn has_had_its_time(&self, now: u64) -> bool {
        self.heard || self.moved_at.is_none_or(|at| now >= at + GRACE_MS)
    }

    fn all_down(&self) -> bool {
        self.sessions.values().all(|session| *session == Session::Down)
    }

    /// The next deadline.
    fn wake_at(&self) -> Option<u64> {
        let raise = self.raise.map(|(at, _)| at);
        [raise, self.ends_at].into_iter().flatten().min()
    }
}

/// All ports that have sessions.
#[derive(Default)]
pub(in crate::world) struct BfdSessions {
    ports: ByName<Port>,
    stale: BTreeSet<Arc<str>>,
    /// The ports that have a deadline.
    deadlines: ByName<u64>,
    /// Port and chassis of a gateway's row, by its name.
    rows: ByName<(Arc<str>, Arc<str>)>,
    /// Priorities in those rows: port, chassis.
    gateways: ByName<ByName<i64>>,
}

impl BfdSessions {
    pub(in crate::world) fn state(&self, port: &str, chassis: &str) -> FailoverState {
        let Some(known) = self.ports.get(port) else { return FailoverState::Unknown };
        let same = match &known.of {
            Some(of) => **of == *chassis,
            None => self.priority(port, chassis) == Some(LOWERED),
        };
        if same { known.state.clone() } else { FailoverState::Unknown }
    }

    fn priority(&self, port: &str, chassis: &str) -> Option<i64> {
        self.gateways.get(port)?.get(chassis).copied()
    }

    /// The first gateway and the failover state according to the rows. With six gateways, the last has the
    /// same priority as a lowered first one; the known first gateway then decides.
    fn published(&self, port: &str) -> (Option<Arc<str>>, FailoverState) {
        let Some(gateways) = self.gateways.get(port) else { return (None, FailoverState::Unknown) };
        let with = |wanted: i64| {
            gateways.iter().filter(move |(_, priority)| **priority == wanted).map(|(chassis, _)| chassis)
        };
        for (priority, state) in [(RAISED, FailoverState::Up), (FIRST, FailoverState::Unknown)] {
            if let Some(chassis) = with(priority).next() {
                return (Some(chassis.clone()), state);
            }
        }
        let state = with(TURN).next().map_or(FailoverState::Down, |turn| FailoverState::Turn(turn.clone()));
        let known = self.ports.get(port).and_then(|port| port.of.as_ref());
        let mut lowered = with(LOWERED);
        match (lowered.next(), lowered.next()) {
            (None, _) => (None, FailoverState::Unknown),
            (Some(only), None) => (Some(only.clone()), state),
            _ => (known.filter(|of| gateways.get(*of) == Some(&LOWERED)).cloned(), state),
        }
    }

    /// The other gateways in order. The one being tried belongs in the gap of the priorities. Two that both
    /// look like the first are left out.
    fn others(&self, port: &str) -> Vec<Arc<str>> {
        let Some(gateways) = self.gateways.get(port) else { return Vec::new() };
        let of = self.ports.get(port).and_then(|port| port.of.as_ref());
        let first = |chassis: &Arc<str>, priority: i64| match of {
            Some(of) => of == chassis,
            None => priority == LOWERED,
        };
        let others = gateways.iter().filter(|(chassis, priority)| !first(chassis, **priority));
        let mut placed: Vec<(i64, &Arc<str>)> =
            others.map(|(chassis, priority)| (*priority, chassis)).collect();
        if let Some(turn) = placed.iter().position(|(priority, _)| *priority == TURN) {
            let has = |place: &i64| placed.iter().any(|(priority, _)| priority == place);
            let place = (0..FIRST).rev().find(|place| !has(place)).unwrap_or_default();
            placed[turn].0 = place;
        }
        placed.sort_by(|one, other| other.0.cmp(&one.0).then_with(|| one.1.cmp(other.1)));
        placed.into_iter().map(|(_, chassis)| chassis.clone()).collect()
    }

    /// The chassis with the highest priority in a port's rows.
    pub(super) fn active(&self, port: &str) -> Option<&Arc<str>> {
        let gateways = self.gateways.get(port)?.iter();
        gateways
            .max_by(|(a, one), (b, other)| one.cmp(other).then_with(|| b.cmp(a)))
            .map(|(chassis, _)| chassis)
    }

    /// When a port may go back.
    pub(in crate::world) fn wake_at(&self) -> Option<u64> {
        self.deadlines.values().copied().min()
    }

    /// Adopts the state in a port's gateway rows.
    fn follow_rows(&mut self, name: &Arc<str>, now: u64) {
        let (of, published) = self.published(name);
        if of.is_none() && published == FailoverState::Unknown {
            return;
        }
        let port = self.ports.entry(name.clone()).or_default();
        if port.of == of && port.state != FailoverState::Unknown {
            return;
        }
        if port.of != of {
            let sessions = std::mem::take(&mut port.sessions);
            *port = Port { sessions, ..Port::default() };
        }
        // Another controller moved it at an unknown time.
        port.moved_at = matches!(published, FailoverState::Down | FailoverState::Turn(_)).then_some(now);
        (port.of, port.state) = (of, published);
    }
}

impl World {
    /// Records the status or removal of a `BFD` row, by natural key.
    pub(crate) fn session_row(&mut self, key: &str, status: Option<&str>) {
        let Some((port, peer)) = key.split_once('|') else { return };
        let sessions = &mut self.sessions.ports.entry(port.into()).or_default().sessions;
        match status {
            Some("up") => sessions.insert(peer.into(), Session::Up),
            Some("down") => sessions.insert(peer.into(), Session::Down),
            Some(_) => sessions.insert(peer.into(), Session::Other),
            None => sessions.remove(peer),
        };
        self.sessions.stale.insert(port.into());
    }

    /// Records the port, chassis and priority, or the removal, of a `Gateway_Chassis` row. The rows hold the
    /// previous leader's decisions.
    pub(crate) fn gateway_row(&mut self, key: &str, row: Option<(Arc<str>, Arc<str>, i64)>) {
        let sessions = &mut self.sessions;
        let old = sessions.rows.remove(key);
        if let Some((port, chassis)) = &old
            && let Some(gateways) = sessions.gateways.get_mut(port)
        {
            gateways.remove(chassis);
            if gateways.is_empty() {
                sessions.gateways.remove(port);
            }
        }
        let ports = [old.map(|(port, _)| port), row.as_ref().map(|(port, ..)| port.clone())];
        if let Some((port, chassis, priority)) = row {
            sessions.rows.insert(key.into(), (port.clone(), chassis.clone()));
            sessions.gateways.entry(port).or_default().insert(chassis, priority);
        }
        for port in ports.iter().flatten() {
            self.project_active_gateway(port);
        }
        // Evaluate only after all rows of the update are recorded.
        self.sessions.stale.extend(ports.into_iter().flatten());
    }

    /// The node of a port's first gateway is itself a peer, and none of its sessions is up.
    fn is_cut(&self, name: &str) -> bool {
        let Some(port) = self.sessions.ports.get(name) else { return false };
        let Some(eip) = self.ovn_eip(name) else { return false };
        let on_first = |peer: &Arc<Allocation>| {
            let chassis = self.node_view(&peer.port).and_then(|node| node.chassis.clone());
            port.of.is_some() && chassis == port.of
        };
        let peers = self.peers(&eip.subnet);
        let ips = peers.iter().filter(|peer| on_first(peer)).flat_map(|peer| peer.ips());
        let mut own = ips.filter_map(|ip| port.sessions.get(ip.to_string().as_str())).peekable();
        own.peek().is_some() && own.all(|session| *session != Session::Up)
    }

    /// Evaluates the ports whose sessions changed or whose pause has ended.
    pub(crate) fn judge_sessions(&mut self, now_ms: u64) {
        let mut ports = std::mem::take(&mut self.sessions.stale);
        ports.extend(
            self.sessions.deadlines.iter().filter(|(_, at)| **at <= now_ms).map(|(name, _)| name.clone()),
        );
        for name in ports {
            let said = |port: Option<&Port>| port.map(|port| (port.of.clone(), port.state.clone()));
            let before = said(self.sessions.ports.get(&name));
            self.sessions.follow_rows(&name, now_ms);
            let others = self.sessions.others(&name);
            let cut = self.is_cut(&name);
            let (_, shown) = self.sessions.published(&name);
            if let Some(port) = self.sessions.ports.get_mut(&name) {
                port.evaluate_with_rows(now_ms, shown, &others, cut);
                if port.sessions.is_empty() {
                    self.sessions.ports.remove(&name);
                }
            }
            self.sessions.deadlines.remove(&name);
            let deadline = self.sessions.ports.get(&name).and_then(Port::wake_at);
            self.sessions.deadlines.extend(deadline.map(|at| (name.clone(), at)));
            if before != said(self.sessions.ports.get(&name)) {
                self.changed.insert(ReadKey::Standing(name));
            }
        }
    }
}

#[cfg(test)]
#[path = "bfd_failover_tests.rs"]
mod tests;
