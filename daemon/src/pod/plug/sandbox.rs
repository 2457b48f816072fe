//! Safely reopens a pod's namespace from the path and identity recorded by ADD.
//!
//! All access outside a CNI call goes through here. The path alone is not enough: once a PID is reused,
//! `/proc/<pid>/ns/net` leads into another container's namespace or the host's.

use std::io;
use std::path::Path;

use super::{NETNS, NETNS_ID};
use crate::host::sys::Namespace;
use crate::ovs::Interface;

/// Why a namespace could not be opened.
#[derive(Debug)]
pub(crate) enum Absent {
    /// It is gone: nothing is at its path, or something else.
    Gone,
    /// It could not be checked (out of descriptors, no permission) and may still exist.
    Unknown(io::Error),
}

/// Opens the namespace that was at `path`. Without an `identity` (Kube-OVN and older versions record none), any
/// namespace there but the host's is accepted.
pub(crate) fn open(path: &str, identity: Option<&str>, host: &Namespace) -> Result<Namespace, Absent> {
    let namespace = Namespace::open(Path::new(path)).map_err(|error| match says_gone(&error) {
        true => Absent::Gone,
        false => Absent::Unknown(error),
    })?;
    let another = match (identity, namespace.identity()) {
        (Some(noted), Some(found)) => noted != found,
        _ => false,
    };
    if another || namespace == *host { Err(Absent::Gone) } else { Ok(namespace) }
}

/// The namespace of a port's pod. A prepared port has none.
pub(crate) fn of(interface: &Interface, host: &Namespace) -> Result<Namespace, Absent> {
    match interface.external_id(NETNS).filter(|path| !path.is_empty()) {
        Some(path) => open(path, interface.external_id(NETNS_ID), host),
        None => Err(Absent::Gone),
    }
}

/// Whether a port's namespace may still exist.
pub(super) fn may_stand(port: &str, opened: Result<Namespace, Absent>) -> bool {
    match opened {
        Ok(_) => true,
        Err(Absent::Gone) => false,
        Err(Absent::Unknown(error)) => {
            tracing::warn!(port, error = %error, "failed to open a pod's network namespace; keeping its port");
            true
        }
    }
}

/// Whether an open error means that the namespace is gone: the path is missing, a plain file (left by an unmount) or
/// a socket (a reused descriptor path).
fn says_gone(error: &io::Error) -> bool {
    let nothing = matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory | io::ErrorKind::InvalidInput
    );
    nothing || error.raw_os_error() == Some(libc::ENXIO)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_namespace_that_is_not_there_is_gone() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("unmounted");
        std::fs::write(&file, "").unwrap();
        let socket = std::os::unix::net::UnixDatagram::unbound().unwrap();
        let reused = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&socket));
        let below = file.join("below");
        let none = folder.path().join("none");
        for path in [none, below, file, "".into(), "/proc/0/ns/net".into(), reused.into()] {
            let error = Namespace::open(&path).unwrap_err();
            assert!(says_gone(&error), "{}: {error:?}", path.display());
        }
        for number in [libc::EMFILE, libc::ENFILE, libc::EACCES, libc::EPERM, libc::ENOMEM, libc::EINTR] {
            let error = io::Error::from_raw_os_error(number);
            assert!(!says_gone(&error), "{error:?}");
        }
    }
}

/// Tests that need root.
#[cfg(test)]
mod real {
    use super::*;

    /// A /proc path leads elsewhere once the PID is reused.
    #[test]
    #[ignore = "needs root"]
    fn a_reused_path_is_not_the_same_namespace() {
        let (pods, anothers, host) =
            (Namespace::fresh().unwrap(), Namespace::fresh().unwrap(), Namespace::current().unwrap());
        let path = |namespace: &Namespace| format!("/proc/self/fd/{}", namespace.raw_fd());
        let is_gone = |namespace: &Namespace, noted: Option<&str>| {
            matches!(open(&path(namespace), noted, &host), Err(Absent::Gone))
        };
        let noted = pods.identity().unwrap();
        assert_eq!(open(&path(&pods), Some(&noted), &host).unwrap(), pods);
        assert!(is_gone(&anothers, Some(&noted)));
        let (boot, inode) = noted.split_once('/').unwrap();
        assert!(!boot.is_empty() && !inode.is_empty());
        assert!(is_gone(&pods, Some(&format!("another-boot/{inode}"))), "numbers are the same in each boot");
        assert!(!is_gone(&pods, None), "of an older agent");
        assert!(is_gone(&host, None), "the host's is nobody's");
        assert!(is_gone(&host, host.identity().as_deref()));
    }
}
