//! Sizes the node's conntrack table, as kube-proxy would. On the kernel datapath it holds OVN's connections too.

use std::{fs, io};

use crate::base::flags::ProxyFlags;
use crate::host::sys::{SysctlOutcome, read_sysctl, write_sysctl};

const MAXIMUM: &str = "net/netfilter/nf_conntrack_max";
const BUCKETS: &str = "net/netfilter/nf_conntrack_buckets";

/// The settings exist only once a rule has loaded the module.
pub(super) fn configure(flags: &ProxyFlags) {
    // The node's cores, not the container's.
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let cores = stat.lines().filter(|line| line.starts_with("cpu")).skip(1).count();
    for (path, value) in settings(flags, cores, |path| read_sysctl(path)?.parse().ok()) {
        let written = write_sysctl(path, &value.to_string()).and_then(|outcome| match outcome {
            SysctlOutcome::Skipped => Err(io::ErrorKind::PermissionDenied.into()),
            _ => Ok(()),
        });
        if let Err(error) = written {
            tracing::warn!(path, value, %error, "failed to set a sysctl; set it on the node");
        }
    }
}

/// A table that is already larger stays so.
fn settings(
    flags: &ProxyFlags,
    cores: usize,
    read: impl Fn(&str) -> Option<i64>,
) -> Vec<(&'static str, i64)> {
    let entries = i64::from(flags.conntrack_max_per_core) * i64::try_from(cores).unwrap_or(1);
    let entries = entries.clamp(flags.conntrack_min.into(), u32::MAX.into());
    let sizes = [(MAXIMUM, entries), (BUCKETS, entries / 4)].into_iter();
    let timeouts = [
        (
            "net/netfilter/nf_conntrack_tcp_timeout_established",
            flags.conntrack_tcp_timeout_established.as_secs(),
        ),
        (
            "net/netfilter/nf_conntrack_tcp_timeout_close_wait",
            flags.conntrack_tcp_timeout_close_wait.as_secs(),
        ),
    ];
    let sizes = sizes.filter(|(path, size)| flags.conntrack_max_per_core > 0 && read(path) < Some(*size));
    sizes.chain(timeouts.into_iter().filter(|(_, seconds)| *seconds != 0)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_only_grows() {
        let values = |per_core, cores, now| {
            let flags = ProxyFlags { conntrack_max_per_core: per_core, ..ProxyFlags::default() };
            settings(&flags, cores, |_| Some(now)).into_iter().map(|(_, value)| value).collect::<Vec<_>>()
        };
        assert_eq!(values(32_768, 16, 65_536), [524_288, 131_072, 86_400, 3600]);
        assert_eq!(values(32_768, 2, 65_536), [131_072, 86_400, 3600]);
        assert_eq!(values(32_768, 2, 262_144), [86_400, 3600]);
        assert_eq!(values(0, 16, 1), [86_400, 3600]);
    }
}
