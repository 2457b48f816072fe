//! Named network namespaces that outlive the daemon.
//!
//! A name is a bind mount, and one made in the daemon's container would vanish with it. The mount is therefore made
//! in the mount namespace of PID 1, if that sees the same directory.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};

use crate::host::sys::Namespace;

/// The node's PID 1, visible with `hostPID`.
const FIRST: &str = "/proc/1";

/// A directory of named namespaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetnsDir {
    /// The path in the mount namespace where names are created.
    folder: PathBuf,
    /// The same directory as the daemon sees it.
    seen: PathBuf,
    /// That mount namespace, if it is not the daemon's.
    mounts: Option<PathBuf>,
}

fn same(a: &Path, b: &Path) -> bool {
    let id = |path: &Path| std::fs::metadata(path).ok().map(|meta| (meta.dev(), meta.ino()));
    id(a).is_some() && id(a) == id(b)
}

impl NetnsDir {
    /// Uses `folder` in the node's mount namespace if possible.
    pub fn of(folder: &Path) -> Self {
        let first = Path::new(FIRST);
        let inside = folder.strip_prefix("/").unwrap_or(folder);
        let seen = first.join("root").join(inside);
        let elsewhere = !same(&first.join("ns/mnt"), Path::new("/proc/self/ns/mnt"));
        if elsewhere && same(&seen, folder) {
            return Self { folder: folder.to_owned(), seen, mounts: Some(first.join("ns/mnt")) };
        }
        Self { folder: folder.to_owned(), seen: folder.to_owned(), mounts: None }
    }

    /// The namespace of that name, if there is one.
    pub fn open(&self, name: &str) -> Option<Namespace> {
        Namespace::open(&self.seen.join(name)).ok()
    }

    /// Whether the name exists, even as a leftover file.
    pub fn is_taken(&self, name: &str) -> bool {
        self.seen.join(name).exists()
    }

    /// The namespace of that name, made if there is none.
    ///
    /// # Errors
    /// If it cannot be made: no privilege, a directory that cannot be written.
    pub fn make(&self, name: &str) -> io::Result<Namespace> {
        if let Some(namespace) = self.open(name) {
            return Ok(namespace);
        }
        std::fs::create_dir_all(&self.seen)?;
        File::options().create(true).append(true).open(self.seen.join(name))?;
        let target = self.folder.join(name);
        self.in_mounts(move || {
            unshare(CloneFlags::CLONE_NEWNET)?;
            mount(Some("/proc/thread-self/ns/net"), &target, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
            Ok(())
        })?;
        Namespace::open(&self.seen.join(name))
    }

    /// Removes the name; the namespace ends with its last user.
    ///
    /// # Errors
    /// If the mount or the file cannot be removed.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        if !self.is_taken(name) {
            return Ok(());
        }
        if self.open(name).is_some() {
            let target = self.folder.join(name);
            self.in_mounts(move || Ok(umount2(&target, MntFlags::MNT_DETACH)?))?;
        }
        match std::fs::remove_file(self.seen.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Runs something on a thread of its own, in the mount namespace where names are made.
    fn in_mounts(&self, work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let mounts = self.mounts.as_ref().map(File::open).transpose()?;
        let thread = std::thread::Builder::new().name("netns".into()).spawn(move || {
            if let Some(mounts) = mounts {
                // `setns` fails for a thread that shares its filesystem attributes.
                unshare(CloneFlags::CLONE_FS)?;
                setns(mounts, CloneFlags::CLONE_NEWNS)?;
            }
            work()
        })?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread panicked")))
    }
}

/// Tests that need root.
#[cfg(test)]
mod real {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn a_named_namespace_outlives_its_handles_and_is_removed_by_name() {
        let folder = tempfile::tempdir().unwrap();
        let place = NetnsDir::of(folder.path());
        assert_eq!(place.open("x"), None);
        let first = place.make("x").unwrap();
        assert_eq!(place.make("x").unwrap(), first, "made once");
        drop(first);
        let again = NetnsDir::of(folder.path()).open("x").unwrap();
        assert_ne!(again, Namespace::current().unwrap());
        place.remove("x").unwrap();
        place.remove("x").unwrap();
        assert!(!folder.path().join("x").exists());
        // A leftover file is not a namespace and does not block a new one.
        std::fs::write(folder.path().join("y"), "").unwrap();
        assert_eq!(place.open("y"), None);
        place.make("y").unwrap();
        place.remove("y").unwrap();
    }
}
