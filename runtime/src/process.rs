//! The state and limits of processes.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Whether a thread runs, or waits for a CPU or a disk. A restart does not help such a thread.
pub fn is_busy(thread: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{thread}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with(['R', 'D']))
}

/// Raises the soft limit on open files to the hard one. containerd 2 leaves it at 1,024.
pub fn raise_file_limit() {
    // Some programs close every possible descriptor when they start a child.
    const ENOUGH: u64 = 1 << 20;
    let raise =
        |(soft, hard): (u64, u64)| setrlimit(Resource::RLIMIT_NOFILE, hard.min(ENOUGH).max(soft), hard);
    if let Err(error) = getrlimit(Resource::RLIMIT_NOFILE).and_then(raise) {
        tracing::warn!(%error, "failed to raise the limit on open files");
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::{Signal, kill};
    use nix::sys::wait::{WaitPidFlag, waitpid};
    use nix::unistd::{Pid, gettid};

    #[test]
    fn a_running_thread_is_busy_and_a_stopped_one_is_not() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let pid = Pid::from_raw(child.id().cast_signed());
        kill(pid, Signal::SIGSTOP).and_then(|()| waitpid(pid, Some(WaitPidFlag::WUNTRACED))).unwrap();
        let busy = [gettid(), pid].map(|thread| super::is_busy(thread.as_raw()));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(busy, [true, false]);
    }
}
