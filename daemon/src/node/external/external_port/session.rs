//! The state machine of one BFD session: asynchronous mode, passive role (RFC 5880, section 6).
//!
//! It sends nothing until the peer has, and stops when the detection time expires.

use super::packet::{Packet, State, diagnostic};

/// The advertised intervals, in microseconds, and multiplier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timers {
    /// The desired transmit interval.
    pub(crate) desired_min_tx: u32,
    /// The minimum receive interval.
    pub(crate) required_min_rx: u32,
    /// Detection multiplier.
    pub(crate) detect_mult: u8,
}

impl Default for Timers {
    /// At least as fast as any OVN peer asks for; the slower side decides.
    fn default() -> Self {
        Self { desired_min_tx: 100_000, required_min_rx: 100_000, detect_mult: 3 }
    }
}

/// The minimum transmit interval while a session is not up, in microseconds (RFC 5880, section 6.8.3).
pub(crate) const SLOW: u32 = 1_000_000;

/// A session. Times are microseconds on any monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    timers: Timers,
    mine: u32,
    yours: u32,
    state: State,
    diagnostic: u8,
    /// Of the other end, from its last packet.
    remote_min_rx: u32,
    remote_min_tx: u32,
    remote_mult: u8,
    /// When the last packet came.
    heard: Option<u64>,
    /// When the next packet is due.
    next: Option<u64>,
    /// A poll sequence is in progress.
    polling: bool,
    /// The transmit interval advertised before the poll sequence began.
    announced_tx: u32,
}

impl Session {
    /// A new session with the non-zero discriminator `mine`.
    pub(crate) fn new(mine: u32, timers: Timers) -> Self {
        Self {
            timers,
            mine,
            yours: 0,
            state: State::Down,
            diagnostic: diagnostic::NONE,
            remote_min_rx: 1,
            remote_min_tx: 0,
            remote_mult: 0,
            heard: None,
            next: None,
            polling: false,
            announced_tx: SLOW,
        }
    }

    /// Its state.
    pub(crate) fn state(&self) -> State {
        self.state
    }

    /// Its local discriminator.
    pub(crate) fn discriminator(&self) -> u32 {
        self.mine
    }

    /// The current desired transmit interval.
    fn desired_min_tx(&self) -> u32 {
        let fast = self.timers.desired_min_tx;
        if self.state == State::Up { fast } else { fast.max(SLOW) }
    }

    /// The pause between two packets, without jitter; `None` when none may be sent.
    fn interval(&self) -> Option<u64> {
        let silent = self.yours == 0 || self.remote_min_rx == 0;
        // A longer interval applies once the poll is answered, a shorter one at once.
        let desired =
            if self.polling { self.desired_min_tx().min(self.announced_tx) } else { self.desired_min_tx() };
        let desired = if self.state == State::Up { desired } else { desired.max(SLOW) };
        (!silent).then(|| u64::from(desired.max(self.remote_min_rx)))
    }

    /// The detection time.
    fn detection(&self) -> u64 {
        u64::from(self.remote_mult) * u64::from(self.timers.required_min_rx.max(self.remote_min_tx))
    }

    fn packet(&self) -> Packet {
        Packet {
            diagnostic: self.diagnostic,
            state: self.state,
            poll: false,
            last: false,
            detect_mult: self.timers.detect_mult,
            mine: self.mine,
            yours: self.yours,
            desired_min_tx: self.desired_min_tx(),
            required_min_rx: self.timers.required_min_rx,
        }
    }

    fn enter(&mut self, state: State, diagnostic: u8) {
        if self.state == state {
            return;
        }
        let before = self.desired_min_tx();
        (self.state, self.diagnostic) = (state, diagnostic);
        if self.desired_min_tx() != before {
            // Start a poll sequence (RFC 5880, section 6.8.3).
            (self.polling, self.announced_tx) = (true, before);
        }
    }

    /// Handles a packet and returns the reply to a poll.
    pub(crate) fn receive(&mut self, packet: &Packet, now: u64) -> Option<Packet> {
        // If an earlier daemon's last packet reaches OVN after the timeout, OVN keeps that discriminator forever.
        let starts_over = (self.state, packet.state) == (State::Down, State::Down);
        if packet.yours != 0 && packet.yours != self.mine && !starts_over {
            return None;
        }
        self.yours = packet.mine;
        self.remote_min_rx = packet.required_min_rx;
        self.remote_min_tx = packet.desired_min_tx;
        self.remote_mult = packet.detect_mult;
        self.heard = Some(now);
        if packet.last {
            self.polling = false;
        }
        match (self.state, packet.state) {
            (State::AdminDown, _) | (State::Down, State::AdminDown | State::Up) => {}
            (_, State::AdminDown) => self.enter(State::Down, diagnostic::NEIGHBOUR_DOWN),
            (State::Down, State::Down) => self.enter(State::Init, diagnostic::NONE),
            (State::Down, State::Init) | (State::Init, State::Init | State::Up) => {
                self.enter(State::Up, diagnostic::NONE);
            }
            (State::Up, State::Down) => self.enter(State::Down, diagnostic::NEIGHBOUR_DOWN),
            (State::Init, State::Down) | (State::Up, State::Init | State::Up) => {}
        }
        match self.interval() {
            // Send the first packet at once, and never postpone a scheduled one.
            Some(interval) => {
                let at = if self.next.is_none() { now } else { now + interval };
                self.next = Some(self.next.map_or(at, |next| next.min(at)));
            }
            None => self.next = None,
        }
        packet.poll.then(|| Packet { last: true, ..self.packet() })
    }

    /// Runs the timers and returns a packet if one is due. `jitter` (0 to 255) shortens the interval by up to a
    /// quarter (RFC 5880, section 6.8.7).
    pub(crate) fn tick(&mut self, now: u64, jitter: u8) -> Option<Packet> {
        if self.expires_at().is_some_and(|at| at <= now) {
            if matches!(self.state, State::Init | State::Up) {
                self.enter(State::Down, diagnostic::EXPIRED);
            }
            // Stay silent until the peer sends again.
            (self.yours, self.heard, self.next) = (0, None, None);
            self.remote_min_rx = 1;
        }
        let due = self.next.is_some_and(|next| next <= now);
        let interval = self.interval().filter(|_| due)?;
        // With a multiplier of 1 at most 90% of the interval.
        let (most, least) = if self.timers.detect_mult == 1 { (90, 75) } else { (100, 75) };
        let percent = most - (most - least) * u64::from(jitter) / 255;
        self.next = Some(now + (interval * percent / 100).max(1));
        Some(Packet { poll: self.polling, ..self.packet() })
    }

    fn expires_at(&self) -> Option<u64> {
        Some(self.heard? + self.detection())
    }

    /// When [`Session::tick`] has something to do next.
    pub(crate) fn wake_at(&self) -> Option<u64> {
        self.next.into_iter().chain(self.expires_at()).min()
    }

    /// Closes the session and returns the AdminDown packet, which spares the peer the detection time.
    pub(crate) fn close(&mut self) -> Option<Packet> {
        let known = self.yours != 0;
        self.enter(State::AdminDown, diagnostic::ADMIN_DOWN);
        known.then(|| self.packet())
    }
}

#[cfg(test)]
#[path = "session_tests.rs"]
mod tests;
