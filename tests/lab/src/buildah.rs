//! buildah with an image store in the cache, and the images that stand in for a registry's.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::cache::{Cache, CacheLock};
use crate::run::{LAZY_GO_COLLECTOR, capture, check, command};
use crate::workspace_folder;

/// The base image that `deploy/Dockerfile` names.
pub(crate) const DEBIAN: &str = "docker.io/library/debian:trixie-slim";
/// Builds use the machine's network and no registry.
pub(crate) const BUILD_FLAGS: [&str; 3] = ["--isolation=chroot", "--network=host", "--pull-never"];

/// An image store, locked because concurrent builds would overwrite each other's tags.
pub(crate) struct Buildah {
    /// The options that select the store.
    pub(crate) global: Vec<String>,
    policy: PathBuf,
    _lock: CacheLock,
}

impl Buildah {
    pub(crate) fn open(cache: &Cache, store: &str) -> Result<Self> {
        let folder = cache.root().join(store);
        fs::create_dir_all(&folder)?;
        let lock = cache.lock(store)?;
        // The machine's own policy may be absent (a recommended package) or strict.
        let policy = folder.join("policy.json");
        fs::write(&policy, r#"{"default": [{"type": "insecureAcceptAnything"}]}"#)?;
        let registries = folder.join("registries.conf");
        fs::write(&registries, "unqualified-search-registries = [\"docker.io\"]\n")?;
        let global = vec![
            "--storage-driver=overlay".to_owned(),
            format!("--root={}", folder.join("root").display()),
            format!("--runroot={}", folder.join("run").display()),
            format!("--registries-conf={}", registries.display()),
        ];
        Ok(Self { global, policy, _lock: lock })
    }

    /// The labs' store, with the Debian base image.
    pub(crate) fn with_debian(cache: &Cache) -> Result<Self> {
        let base = crate::debian::base_tarball(cache)?;
        let buildah = Self::open(cache, "buildah")?;
        buildah.ensure_base(&base)?;
        Ok(buildah)
    }

    pub(crate) fn policy_flag(&self) -> String {
        format!("--signature-policy={}", self.policy.display())
    }

    pub(crate) fn command<'a>(&self, args: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = command("buildah", &self.global);
        command.envs(LAZY_GO_COLLECTOR);
        for (position, word) in args.into_iter().enumerate() {
            command.arg(word);
            if position == 0 && ["from", "bud", "commit", "push"].contains(&word) {
                command.arg(self.policy_flag());
            }
        }
        command
    }

    /// Makes the Debian base image from its tarball.
    pub(crate) fn ensure_base(&self, tarball: &Path) -> Result<()> {
        let tarball = tarball.display().to_string();
        self.ensure(DEBIAN, "scratch", &tarball, |container| {
            check(&mut self.command(["add", "--quiet", container, &tarball, "/"]))?;
            check(&mut self.command(["config", "--cmd", "bash", container]))
        })
    }

    /// Makes an image by calling `fill` on a container of `parent`, unless it was made from the same `inputs`.
    pub(crate) fn ensure(
        &self,
        name: &str,
        parent: &str,
        inputs: &str,
        fill: impl FnOnce(&str) -> Result<()>,
    ) -> Result<()> {
        let label = "weir.lab.tarball";
        let format = format!("{{{{index .OCIv1.Config.Labels \"{label}\"}}}}");
        let inspect = capture(&mut self.command(["inspect", "--type", "image", "--format", &format, name]));
        if inspect.is_ok_and(|found| found.trim() == inputs) {
            return Ok(());
        }
        let container = capture(&mut self.command(["from", "--pull-never", parent]))?.trim().to_owned();
        let built = fill(&container).and_then(|()| {
            check(&mut self.command(["config", "--label", &format!("{label}={inputs}"), &container]))?;
            check(&mut self.command(["commit", "--quiet", &container, name]))
        });
        let _ = self.command(["rm", &container]).output();
        built
    }

    /// Builds a stage of `deploy/Dockerfile` that needs no programs, with the OVN in a folder or else the stable suite's.
    pub(crate) fn build_dockerfile(&self, options: &[&str], ovn: Option<&Path>) -> Result<()> {
        let context = build_context()?;
        let mut build = self.command(["bud", "--build-arg=PROGRAMS=prebuilt"]);
        build.args(BUILD_FLAGS).args(options).arg(ovn_argument(ovn));
        build.args(ovn.is_none().then_some("--build-arg=OVS=stable"));
        check(build.arg("--file").arg(workspace_folder().join("deploy/Dockerfile")).arg(context.path()))
    }

    /// Copies an image's files into a new folder.
    pub(crate) fn unpack(&self, image: &str, folder: &Path) -> Result<()> {
        let container = capture(&mut self.command(["from", "--pull-never", image]))?;
        let copied = capture(&mut self.command(["mount", container.trim()]))
            .and_then(|root| check(command("cp", ["--archive", root.trim()]).arg(folder)));
        copied.and(check(&mut self.command(["rm", container.trim()])))
    }

    /// Removes the containers and layers of earlier builds. The layers in use and the cache mounts stay.
    pub(crate) fn prune(&self) -> Result<()> {
        check(&mut self.command(["rm", "--all"]))?;
        check(&mut self.command(["rmi", "--prune"]))
    }

    /// Writes an image to an archive, uncompressed since it never leaves the disk.
    pub(crate) fn save(&self, name: &str, archive: &Path) -> Result<()> {
        check(&mut self.command(["push", name, &format!("docker-archive:{}:{name}", archive.display())]))
    }
}

/// The part of the repository that the Dockerfiles need besides programs.
pub(crate) fn build_context() -> Result<tempfile::TempDir> {
    let context = tempfile::tempdir()?;
    let mut copy = command("cp", ["-r", "--parents", "deploy/scripts", "deploy/ovn", "deploy/tools/ovn.sh"]);
    check(copy.arg(context.path()).current_dir(workspace_folder()))?;
    Ok(context)
}

/// The argument that gives `deploy/Dockerfile` the OVN in a folder, or else the stable suite's.
pub(crate) fn ovn_argument(folder: Option<&Path>) -> String {
    match folder {
        Some(folder) => format!("--build-context=ovn-files={}", folder.display()),
        None => "--build-arg=OVN=stable".to_owned(),
    }
}
