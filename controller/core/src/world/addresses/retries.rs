//! When ports without an address are tried again.
//!
//! Many changes can help such a port, so each asks for a retry of all. With many ports that is rate-limited: otherwise
//! one tenant's failing pods would slow every change, and creating many tenants at once would take quadratic time.

use std::collections::BTreeSet;
use std::sync::Arc;

/// The next retry waits a millisecond for this many ports. Trying them takes about a tenth of that.
const PORTS_PER_MS: usize = 4;

#[derive(Default)]
pub(super) struct Retries {
    /// Ports that had an address before. They never wait, or a new port could take it.
    pub(super) urgent: BTreeSet<Arc<str>>,
    urgent_wanted: bool,
    wanted: bool,
    not_before_ms: u64,
}

impl Retries {
    pub(in crate::world) fn want(&mut self) {
        (self.wanted, self.urgent_wanted) = (true, true);
    }

    /// When a postponed retry is due.
    pub(in crate::world) fn wake_at(&self) -> Option<u64> {
        self.wanted.then_some(self.not_before_ms)
    }

    /// Those of the `ports` to try now. Without a time, nothing is postponed.
    pub(in crate::world) fn take<'a>(
        &mut self,
        now_ms: Option<u64>,
        ports: impl Iterator<Item = &'a Arc<str>>,
    ) -> Option<Vec<Arc<str>>> {
        let urgent = std::mem::take(&mut self.urgent_wanted);
        if self.wanted && now_ms.is_none_or(|now| now >= self.not_before_ms) {
            let ports: Vec<_> = ports.cloned().collect();
            self.wanted = false;
            self.not_before_ms = now_ms.unwrap_or_default() + (ports.len() / PORTS_PER_MS) as u64;
            return Some(ports);
        }
        urgent.then(|| self.urgent.iter().cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_ports_wait_and_urgent_ones_do_not() {
        let ports: Vec<Arc<str>> = (0..320).map(|number| number.to_string().into()).collect();
        let mut retries = Retries { urgent: ["7".into()].into(), ..Retries::default() };
        retries.want();
        assert_eq!(retries.take(Some(100), ports.iter()).unwrap().len(), 320);
        assert_eq!(retries.wake_at(), None);
        retries.want();
        assert_eq!(retries.take(Some(101), ports.iter()).unwrap(), ["7".into()]);
        assert!(retries.take(Some(179), ports.iter()).is_none());
        assert_eq!(retries.wake_at(), Some(180));
        assert_eq!(retries.take(Some(180), ports.iter()).unwrap().len(), 320);
    }
}
