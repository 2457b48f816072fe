//! A pod's namespace, found by what was noted of it.
//!
//! In: the path and the identity that ADD wrote into the port's row. Out: the namespace, or why it is not to be had. All who
//! go into a namespace of which no call tells them just now come by here. The path alone says little: with a runtime that
//! names a namespace by a process (`/proc/<pid>/ns/net`) it leads into another container's, or the host's own, once the
//! process has ended and its number was given again, as after each boot of the machine.

use std::io;
use std::path::Path;

use super::{NETNS, NETNS_ID};
use crate::host::sys::Namespace;
use crate::ovs::Interface;

/// Why there is no namespace to go into.
#[derive(Debug)]
pub(crate) enum Absent {
    /// It is gone: nothing is at its path, or something else.
    Gone,
    /// The agent could not look (no descriptor free, no right to), which says nothing.
    Unknown(io::Error),
}

/// Opens the namespace that was at `path`. Without an `identity`, which Kube-OVN and older agents have not noted, whatever
/// namespace is there counts as it, the host's own excepted.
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

/// The namespace of the pod that a port is for; one that waits for its pod's ADD has none.
pub(crate) fn of(interface: &Interface, host: &Namespace) -> Result<Namespace, Absent> {
    match interface.external_id(NETNS).filter(|path| !path.is_empty()) {
        Some(path) => open(path, interface.external_id(NETNS_ID), host),
        None => Err(Absent::Gone),
    }
}

/// Whether a port's namespace is there, or may be.
pub(super) fn may_stand(port: &str, opened: Result<Namespace, Absent>) -> bool {
    match opened {
        Ok(_) => true,
        Err(Absent::Gone) => false,
        Err(Absent::Unknown(error)) => {
            tracing::warn!(port, error = %error, "a pod's namespace can't be opened; its port stays");
            true
        }
    }
}

/// Whether what opening a namespace came to says that it is gone: nothing is there, a plain file, which is what is
/// left of one that was unmounted, or a socket, where the path was that of a descriptor.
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

    /// A path of /proc leads elsewhere once the number of its process was given again.
    #[test]
    fn what_is_at_the_path_of_a_namespace_that_is_gone_is_not_it() {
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
