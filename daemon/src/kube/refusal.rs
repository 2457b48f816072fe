//! Interprets 403 and 404 responses for optional kinds.
//!
//! A kind is treated as empty only after a 404, because consumers remove the node state of objects that are gone. A
//! 403 is often temporary: a starting API server has not loaded RBAC yet, and an upgrade may replace a ClusterRole
//! in two steps. Deleting a CRD deletes its objects, which the watch reports before the 404s begin.

use std::time::{Duration, Instant};

use kube::runtime::watcher;

use super::projection::Projection;
use super::reflect::Snapshot;

/// The daemon may not see the kind.
pub(super) const FORBIDDEN: u16 = 403;
/// The server does not understand the request, its selector for example.
pub(super) const BAD_REQUEST: u16 = 400;
/// There is no such kind.
const NOT_FOUND: u16 = 404;

/// How long refusals are treated as transient.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// For a 403 on a kind that was never listed; longer than an API server start or an upgrade.
    pub(super) forbidden: Duration,
    /// For a 404 on a kind that was listed before.
    pub(super) gone: Duration,
    /// The retry interval for an absent or denied kind, and the longest gap within one streak of refusals.
    pub(super) again: Duration,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            forbidden: Duration::from_secs(20),
            gone: Duration::from_secs(300),
            again: Duration::from_secs(60),
        }
    }
}

/// What follows from a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Keep retrying.
    Retry,
    /// Access is denied until RBAC changes.
    Denied,
    /// There is no object of the kind.
    Absent,
}

/// Tracks a streak of consecutive refusals.
#[derive(Debug)]
pub(super) struct Refusals {
    bounds: Bounds,
    streak: Option<Streak>,
    absent: bool,
}

#[derive(Clone, Copy, Debug)]
struct Streak {
    code: u16,
    since: Instant,
    last: Instant,
}

impl Refusals {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self { bounds, streak: None, absent: false }
    }

    /// Ends the streak after a successful response.
    pub(super) fn over(&mut self) {
        (self.streak, self.absent) = (None, false);
    }

    /// Classifies one refusal.
    pub(super) fn classify<T: Projection>(
        &mut self,
        code: u16,
        known: &Snapshot<T>,
        now: Instant,
    ) -> Verdict {
        // A resumed watch without events is silent, so a long gap may have been a success.
        let goes_on =
            |streak: &Streak| streak.code == code && now.duration_since(streak.last) <= self.bounds.again;
        let since = self.streak.filter(goes_on).map_or(now, |streak| streak.since);
        self.streak = Some(Streak { code, since, last: now });
        let lasts = now.duration_since(since);
        let verdict = match code {
            NOT_FOUND if !known.synced || self.absent || lasts >= self.bounds.gone => Verdict::Absent,
            FORBIDDEN if !known.synced && (known.denied || lasts >= self.bounds.forbidden) => Verdict::Denied,
            _ => Verdict::Retry,
        };
        self.absent = verdict == Verdict::Absent;
        verdict
    }
}

/// The status code of a 403 or 404; `None` for other errors.
pub(super) fn code(error: &watcher::Error) -> Option<u16> {
    status(error).filter(|code| matches!(*code, FORBIDDEN | NOT_FOUND))
}

/// The HTTP status with which a list or a watch was answered, if it was.
pub(super) fn status(error: &watcher::Error) -> Option<u16> {
    use watcher::Error::{InitialListFailed, WatchStartFailed};
    match error {
        InitialListFailed(kube::Error::Api(status)) | WatchStartFailed(kube::Error::Api(status)) => {
            Some(status.code)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::views::SubnetView;
    use super::*;

    /// The verdicts for a series of refusals, each given as seconds since the start and status.
    fn verdicts(known: &Snapshot<SubnetView>, streak: &[(u64, u16)]) -> Vec<Verdict> {
        let start = Instant::now();
        let mut refusals = Refusals::new(Bounds::default());
        streak
            .iter()
            .map(|(at, code)| refusals.classify(*code, known, start + Duration::from_secs(*at)))
            .collect()
    }

    #[test]
    fn only_a_persistent_404_means_absent() {
        use Verdict::{Absent, Denied, Retry};
        let never = Snapshot::<SubnetView>::default();
        let synced = Snapshot::<SubnetView> { synced: true, ..Snapshot::default() };
        let denied = Snapshot::<SubnetView> { denied: true, ..Snapshot::default() };
        assert_eq!(verdicts(&never, &[(0, 404), (60, 404)]), [Absent, Absent]);
        assert_eq!(verdicts(&never, &[(0, 403), (19, 403), (20, 403)]), [Retry, Retry, Denied]);
        assert_eq!(verdicts(&denied, &[(0, 403), (1, 404)]), [Denied, Absent]);
        assert_eq!(verdicts(&synced, &[(0, 403), (60, 403), (9999, 403)]), [Retry; 3], "it was seen");
        let minutes: Vec<_> = (0..=10).map(|n| (n * 30, 404)).collect();
        let mut wanted = vec![Retry; 10];
        wanted.push(Absent);
        assert_eq!(verdicts(&synced, &minutes), wanted);
        // A different status ends the streak, as does a gap in which the watch may have worked.
        assert_eq!(verdicts(&synced, &[(0, 404), (60, 403), (120, 404), (300, 404)]), [Retry; 4]);
        assert_eq!(verdicts(&never, &[(0, 403), (61, 403)]), [Retry; 2]);
    }

    #[test]
    fn an_absent_kind_stays_absent_until_it_is_listed() {
        let mut refusals = Refusals::new(Bounds::default());
        let (never, start) = (Snapshot::<SubnetView>::default(), Instant::now());
        let synced = Snapshot::<SubnetView> { synced: true, ..Snapshot::default() };
        assert_eq!(refusals.classify(404, &never, start), Verdict::Absent);
        assert_eq!(refusals.classify(404, &synced, start), Verdict::Absent);
        refusals.over();
        assert_eq!(refusals.classify(404, &synced, start), Verdict::Retry);
    }
}
