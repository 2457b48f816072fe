//! Installs CNI plugin binaries. `kube-ovn` is always replaced; the node's own standard plugins are kept.

use std::fs;
use std::io;
use std::path::Path;

use super::atomic::{Outcome, replace};

/// Replaced with every version.
const WEIR_PLUGIN: &str = "kube-ovn";

/// Installed only into a directory mounted from the node.
const KUBECTL: &str = "kubectl-ko";

/// Installed only if the node lacks them, as its owner chose their version. They are optional in the image.
const COMMON: [&str; 4] = ["loopback", "portmap", "macvlan", "ipvlan"];

/// The result of installing one plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    /// Its name.
    pub name: &'static str,
    /// What was done, for the log.
    pub what: &'static str,
}

/// Copies plugins from the image to the node.
///
/// # Errors
/// If the image lacks the `kube-ovn` plugin or a file cannot be written.
pub(crate) fn install_plugins(source: &Path, target: &Path) -> io::Result<Vec<Installed>> {
    let mut done = Vec::new();
    for name in COMMON {
        let file = target.join(name);
        // An empty file (left by a crashed installer) or a dangling link counts as missing.
        let present = fs::metadata(&file).is_ok_and(|meta| meta.len() > 0);
        let what = if present {
            "already present, kept"
        } else {
            match fs::read(source.join(name)) {
                Ok(content) => {
                    replace(&file, &content, 0o755)?;
                    "installed"
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            }
        };
        done.push(Installed { name, what });
    }
    let content = fs::read(source.join(WEIR_PLUGIN)).map_err(|error| {
        io::Error::new(error.kind(), format!("{}: {error}", source.join(WEIR_PLUGIN).display()))
    })?;
    let what = match replace(&target.join(WEIR_PLUGIN), &content, 0o755)? {
        Outcome::Unchanged => "up to date",
        Outcome::ModeSet => "made executable",
        Outcome::Written => "installed",
    };
    done.push(Installed { name: WEIR_PLUGIN, what });
    Ok(done)
}

/// Installs `kubectl-ko` into `target` if that is mounted from the node.
///
/// # Errors
/// If it cannot be written.
pub(crate) fn install_kubectl(source: &Path, target: &Path) -> io::Result<Option<Installed>> {
    if !is_mounted(target) { Ok(None) } else { copy_kubectl(source, target) }
}

/// Whether a directory is the root of a mount.
fn is_mounted(folder: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let Some(parent) = folder.parent() else { return false };
    match (fs::metadata(folder), fs::metadata(parent)) {
        (Ok(own), Ok(parent)) => own.is_dir() && own.dev() != parent.dev(),
        _ => false,
    }
}

fn copy_kubectl(source: &Path, target: &Path) -> io::Result<Option<Installed>> {
    let content = match fs::read(source.join(KUBECTL)) {
        Ok(content) => content,
        // An image without the tool.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let what = match replace(&target.join(KUBECTL), &content, 0o755)? {
        Outcome::Unchanged => "up to date",
        Outcome::ModeSet => "made executable",
        Outcome::Written => "installed",
    };
    Ok(Some(Installed { name: KUBECTL, what }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_the_kube_ovn_plugin_is_replaced() {
        let (image, node) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for name in ["kube-ovn", "loopback", "portmap"] {
            fs::write(image.path().join(name), format!("new {name}")).unwrap();
        }
        for name in ["kube-ovn", "portmap", "bridge"] {
            fs::write(node.path().join(name), format!("old {name}")).unwrap();
        }
        fs::write(node.path().join("loopback"), "").unwrap();
        let done = install_plugins(image.path(), node.path()).unwrap();
        assert_eq!(done.len(), 3);
        let text = |name: &str| fs::read_to_string(node.path().join(name)).unwrap();
        assert_eq!(text("kube-ovn"), "new kube-ovn");
        assert_eq!(text("portmap"), "old portmap");
        assert_eq!(text("loopback"), "new loopback", "an empty file is no plugin");
        assert_eq!(text("bridge"), "old bridge");
        assert_eq!(fs::metadata(node.path().join("kube-ovn")).unwrap().permissions().mode() & 0o777, 0o755);
        let again = install_plugins(image.path(), node.path()).unwrap();
        assert!(again.contains(&Installed { name: "kube-ovn", what: "up to date" }));
        assert_eq!(fs::read_dir(node.path()).unwrap().count(), 4);
    }

    #[test]
    fn the_kubectl_plugin_is_installed_only_into_a_mounted_directory() {
        let (image, node) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        assert_eq!(copy_kubectl(image.path(), node.path()).unwrap(), None, "none in the image");
        fs::write(image.path().join("weir"), "tool").unwrap();
        std::os::unix::fs::symlink("weir", image.path().join("kubectl-ko")).unwrap();
        // Nothing is installed into the image's own directory.
        assert_eq!(install_kubectl(image.path(), node.path()).unwrap(), None);
        assert!(
            is_mounted(Path::new("/proc")) && !is_mounted(Path::new("/none")) && !is_mounted(Path::new("/"))
        );
        let done = |what| Some(Installed { name: "kubectl-ko", what });
        assert_eq!(copy_kubectl(image.path(), node.path()).unwrap(), done("installed"));
        assert_eq!(copy_kubectl(image.path(), node.path()).unwrap(), done("up to date"));
        let file = node.path().join("kubectl-ko");
        assert_eq!(fs::read_to_string(&file).unwrap(), "tool", "the program, not the link");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o755);
    }

    #[test]
    fn an_image_without_the_plugin_is_an_error_that_names_it() {
        let (image, node) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let error = install_plugins(image.path(), node.path()).unwrap_err();
        assert!(error.to_string().contains("/kube-ovn: "), "{error}");
    }

    #[test]
    fn a_running_plugin_can_be_replaced() {
        let (image, node) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let sleep = ["/bin/sleep", "/usr/bin/sleep"].iter().find(|path| Path::new(path).exists()).unwrap();
        fs::copy(sleep, node.path().join("kube-ovn")).unwrap();
        fs::write(image.path().join("kube-ovn"), "new").unwrap();
        let mut running = std::process::Command::new(node.path().join("kube-ovn")).arg("60").spawn().unwrap();
        let result = install_plugins(image.path(), node.path());
        running.kill().unwrap();
        running.wait().unwrap();
        result.unwrap();
    }
}
