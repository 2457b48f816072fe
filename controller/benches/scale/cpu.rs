//! CPU time of this thread, which other load barely affects.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

/// CPU time since the thread started.
pub(crate) fn spent() -> Duration {
    Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).expect("Linux has that clock"))
}
