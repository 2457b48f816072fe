//! Builds Kubernetes, etcd, CoreDNS, Helm, GoBGP, Multus and the standard CNI plugins from the modules in `tests/lab/go`.
//! The cache key covers the module's files, the Go version and the build flags.
//!
//! Compiling takes long, so if micromamba is installed, Kubernetes, Helm and CoreDNS come from conda-forge, and etcd
//! from Debian.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cache::{Cache, Key};
use crate::progress::{Heartbeat, step};
use crate::run::{capture, check, command};
use crate::{conda, debian};

/// The Kubernetes version pinned in `go/kube/go.mod`.
pub const KUBERNETES_VERSION: &str = "1.34.4";
/// The CoreDNS version that `go/coredns/go.mod` pins.
pub const COREDNS_VERSION: &str = "1.14.4";
/// The Helm version that `go/helm/go.mod` pins.
pub const HELM_VERSION: &str = "4.3.2";

/// The nearest versions on conda-forge.
pub(crate) const CONDA_KUBERNETES: &str = "1.34.3";
const CONDA_HELM: &str = "kubernetes-helm=4.2.0";
const CONDA_COREDNS: &str = "coredns=1.8.4";

/// The folder of the package containernetworking-plugins, which Debian installs with buildah.
const DEBIAN_CNI_PLUGINS: &str = "/usr/lib/cni";

/// The programs of Kubernetes. The multi-call binary `kube` goes by these names, and by `etcd`.
const KUBE_NAMES: &[&str] =
    &["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "kubectl"];

/// Folders that hold the built programs.
#[derive(Clone, Debug)]
pub struct Programs {
    /// etcd, kube-apiserver, kubelet, kubectl, ...
    pub kube: PathBuf,
    /// `coredns`.
    pub coredns: PathBuf,
    /// `portmap`, `loopback` and `macvlan`.
    pub cni: PathBuf,
}

impl Programs {
    /// A Kubernetes program by name.
    pub fn kube(&self, name: &str) -> PathBuf {
        self.kube.join(name)
    }
}

/// Builds one module's programs from `tests/lab/go`.
pub(crate) fn module(cache: &Cache, name: &str, flags: &str, outputs: &[(&str, &str)]) -> Result<PathBuf> {
    let version = capture(&mut command("go", ["env", "GOVERSION"]))
        .context("the lab builds Kubernetes itself: Go must be installed")?;
    build(cache, &crate::source_folder().join("go").join(name), name, version.trim(), flags, outputs)
}

/// Builds the standard CNI plugins of Weir's image.
pub(crate) fn cni_plugins(cache: &Cache) -> Result<PathBuf> {
    let outputs = [
        ("portmap", "github.com/containernetworking/plugins/plugins/meta/portmap"),
        ("loopback", "github.com/containernetworking/plugins/plugins/main/loopback"),
        ("macvlan", "github.com/containernetworking/plugins/plugins/main/macvlan"),
    ];
    module(cache, "cniplugins", "-s -w", &outputs)
}

/// Builds what tests of CNI executables use: `cnitool`, and the standard plugins that the module names.
pub fn cni_tools(cache: &Cache) -> Result<PathBuf> {
    let plugin = |name: &str| format!("github.com/containernetworking/plugins/plugins/{name}");
    let [portmap, macvlan] = [plugin("meta/portmap"), plugin("main/macvlan")];
    let [bandwidth, tuning] = [plugin("meta/bandwidth"), plugin("meta/tuning")];
    let [ptp, host_local] = [plugin("main/ptp"), plugin("ipam/host-local")];
    let bridge = plugin("main/bridge");
    let host_device = plugin("main/host-device");
    let outputs = [
        ("bridge", &*bridge),
        ("host-device", &host_device),
        ("cnitool", "github.com/containernetworking/cni/cnitool"),
        ("portmap", &portmap),
        ("bandwidth", &bandwidth),
        ("tuning", &tuning),
        ("macvlan", &macvlan),
        ("ptp", &ptp),
        ("host-local", &host_local),
    ];
    module(cache, "cnitools", "-s -w", &outputs)
}

/// Builds Multus's thin plugin and returns the executable.
pub(crate) fn multus(cache: &Cache) -> Result<PathBuf> {
    let package = "gopkg.in/k8snetworkplumbingwg/multus-cni.v4/cmd/multus";
    Ok(module(cache, "multus", "-s -w", &[("multus", package)])?.join("multus"))
}

/// Builds `gobgpd` and `gobgp`.
pub(crate) fn gobgp(cache: &Cache) -> Result<PathBuf> {
    let [client, daemon] = ["gobgp", "gobgpd"].map(|name| format!("github.com/osrg/gobgp/v4/cmd/{name}"));
    module(cache, "gobgp", "-s -w", &[("gobgp", &client), ("gobgpd", &daemon)])
}

/// GoBGP, if a command has needed it before on this machine. Only the speaker does.
pub(crate) fn gobgp_if_used(cache: &Cache) -> Result<Option<PathBuf>> {
    cache.root().join("gobgp").exists().then(|| gobgp(cache)).transpose()
}

/// Installs or builds Helm and returns the executable.
pub fn helm(cache: &Cache) -> Result<PathBuf> {
    if let Some(folder) = conda::install(cache, "conda-helm", &[CONDA_HELM], &["helm"], |_| Ok(())) {
        return Ok(folder.join("helm"));
    }
    let flags = format!("-s -w -X helm.sh/helm/v4/internal/version.version=v{HELM_VERSION}");
    Ok(module(cache, "helm", &flags, &[("helm", "helm.sh/helm/v4/cmd/helm")])?.join("helm"))
}

/// Builds the Kubernetes e2e suite: `e2e.test`, `ginkgo` and `agnhost`.
pub fn e2e_suite(cache: &Cache) -> Result<PathBuf> {
    let outputs = [
        ("e2e.test", "k8s.io/kubernetes/test/e2e"),
        ("ginkgo", "github.com/onsi/ginkgo/v2/ginkgo"),
        ("agnhost", "k8s.io/kubernetes/test/images/agnhost"),
    ];
    module(cache, "e2e", &kube_flags(KUBERNETES_VERSION), &outputs)
}

/// Builds the server of the e2e suite's image `regression-issue-74839`, which sends invalid TCP segments.
pub fn e2e_invalid_segments(cache: &Cache) -> Result<PathBuf> {
    let outputs = [("server", "k8s.io/kubernetes/test/images/regression-issue-74839")];
    Ok(module(cache, "e2e", "-s -w", &outputs)?.join("server"))
}

/// A folder with conda-forge's build of a Kubernetes version, and etcd.
pub(crate) fn packaged_kubernetes(cache: &Cache, version: &str) -> Option<PathBuf> {
    let [server, client] = ["server", "client"].map(|part| format!("kubernetes-{part}={version}"));
    // conda-forge's etcd is too old for the API server's consistent reads from its cache.
    let add_etcd = |folder: &Path| debian::extract_program("etcd-server", "etcd", folder);
    conda::install(cache, "packaged-kube", &[&server, &client], KUBE_NAMES, add_etcd)
}

/// Builds what the cache lacks: minutes on a cold machine, nothing on a warm one.
pub fn ensure(cache: &Cache) -> Result<Programs> {
    let module = |name: &str, flags: &str, outputs: &[(&str, &str)]| module(cache, name, flags, outputs);
    let kube = match packaged_kubernetes(cache, CONDA_KUBERNETES) {
        Some(folder) => folder,
        None => module("kube", &kube_flags(KUBERNETES_VERSION), &[("kube", ".")])?,
    };
    let coredns = match conda::install(cache, "conda-coredns", &[CONDA_COREDNS], &["coredns"], |_| Ok(())) {
        Some(folder) => folder,
        None => module("coredns", "-s -w", &[("coredns", ".")])?,
    };

    // Debian's plugins are enough for a first lab. Tests build those of Weir's image, and later labs use them too.
    let debian_plugins = Path::new(DEBIAN_CNI_PLUGINS);
    let use_debian = debian_plugins.join("portmap").exists() && !cache.root().join("cniplugins").exists();
    let cni = if use_debian { debian_plugins.to_owned() } else { cni_plugins(cache)? };

    Ok(Programs { kube, coredns, cni })
}

/// Link flags: no debug data, and the version that Kubernetes' own release
/// scripts put into its programs (clients and servers compare it).
pub(crate) fn kube_flags(version: &str) -> String {
    let minor = version.split('.').nth(1).unwrap_or_default();
    let mut flags = "-s -w".to_owned();
    for package in ["k8s.io/component-base/version", "k8s.io/client-go/pkg/version"] {
        for (name, value) in [
            ("gitVersion", format!("v{version}").as_str()),
            ("gitMajor", "1"),
            ("gitMinor", minor),
            ("gitTreeState", "clean"),
            ("gitCommit", format!("v{version}").as_str()),
            ("buildDate", "1970-01-01T00:00:00Z"),
        ] {
            flags.push_str(&format!(" -X {package}.{name}={value}"));
        }
    }
    flags
}

fn build(
    cache: &Cache,
    module: &Path,
    name: &str,
    go_version: &str,
    flags: &str,
    outputs: &[(&str, &str)],
) -> Result<PathBuf> {
    let key = Key::default().folder("module", module)?.text("go", go_version).text("flags", flags).finish();
    cache.get(name, &key, |draft| {
        std::fs::create_dir_all(draft)?;
        step(&format!("build {name} from Go modules (minutes, once per machine)"), || {
            let shown = name.to_owned();
            let _heartbeat = Heartbeat::start(Duration::from_secs(20), move |since| {
                format!("  still building {shown} ({:.0} s)", since.as_secs_f64())
            });
            for (output, package) in outputs {
                // Without -vet=off, `go test` first spends minutes on vetting all of Kubernetes.
                let verb: &[&str] =
                    if output.ends_with(".test") { &["test", "-c", "-vet=off"] } else { &["build"] };
                let mut go = command("nice", ["go"]);
                go.args(verb).args(["-trimpath", "-buildvcs=false", "-ldflags", flags]);
                // The linker would drop the debug data anyway, and the compiler is faster with fewer collections.
                go.arg("-gcflags=all=-dwarf=false").env("GOGC", "400");
                go.arg("-o").arg(draft.join(output)).arg(package).current_dir(module);
                // Use neither another Go toolchain nor a C compiler.
                go.env("CGO_ENABLED", "0").env("GOTOOLCHAIN", "local").env("GOFLAGS", "-mod=readonly");
                check(&mut go)?;
            }
            Ok(())
        })?;
        if draft.join("kube").exists() {
            for other in KUBE_NAMES.iter().chain(&["etcd"]) {
                symlink("kube", draft.join(other))?;
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_those_that_the_modules_pin() {
        let module = |name: &str| {
            std::fs::read_to_string(crate::source_folder().join("go").join(name).join("go.mod")).unwrap()
        };
        assert!(module("kube").contains(&format!("k8s.io/kubernetes v{KUBERNETES_VERSION}\n")));
        assert!(module("e2e").contains(&format!("k8s.io/kubernetes v{KUBERNETES_VERSION}\n")));
        let newest = crate::versions::NEWEST_KUBERNETES;
        assert!(module("kube-newest").contains(&format!("k8s.io/kubernetes v{newest}\n")));
        assert!(module("coredns").contains(&format!("github.com/coredns/coredns v{COREDNS_VERSION}\n")));
        assert!(module("helm").contains(&format!("helm.sh/helm/v4 v{HELM_VERSION}\n")));
        let dockerfile =
            std::fs::read_to_string(crate::workspace_folder().join("deploy/Dockerfile")).unwrap();
        let pinned = |name: &str| {
            dockerfile.lines().find_map(|line| line.strip_prefix(&format!("ARG {name}_VERSION="))).unwrap()
        };
        for name in ["cniplugins", "cnitools"] {
            assert!(
                module(name).contains(&format!("containernetworking/plugins {}\n", pinned("CNI_PLUGINS")))
            );
        }
        assert!(module("gobgp").contains(&format!("osrg/gobgp/v4 {}\n", pinned("GOBGP"))));
        assert!(kube_flags(KUBERNETES_VERSION).contains("gitMinor=34 "));
    }
}
