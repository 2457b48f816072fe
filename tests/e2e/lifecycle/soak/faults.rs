//! The faults of a seed. Objects are changed while each one lasts.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::loss::{while_cut, while_tunnels_cut};
use lab::plan::Net;
use lab::state::Node;
use lab::{control, images, install, node};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// Kills the processes that match a pattern on one node.
    Kill(&'static str),
    /// Deletes the pods with these `app` labels on one node.
    DeletePods(&'static str),
    PowerLoss,
    /// Long enough for Kubernetes to mark the node NotReady.
    CutOff,
    CutTunnels,
    RestartApiServer,
    /// `helm upgrade` to an image with another tag, which replaces every pod of Weir.
    Upgrade,
    /// For the tests of the soak test itself: runs a script in the node's Open vSwitch pod.
    Plant(&'static str),
    /// Also for those tests: lets UDP through every NetworkPolicy for two seconds.
    OpenPolicies,
}

pub(super) const ALL: [Fault; 10] = [
    Fault::Kill("kube-ovn-contro|kube-ovn-daemon"),
    Fault::Kill("ovn-controller|ovn-northd"),
    Fault::Kill("ovs-vswitchd"),
    Fault::Kill("ovsdb-server"),
    Fault::DeletePods("ovs,ovn-central"),
    Fault::PowerLoss,
    Fault::CutOff,
    Fault::CutTunnels,
    Fault::RestartApiServer,
    Fault::Upgrade,
];

impl Fault {
    pub(super) fn inject(
        self,
        cluster: &Cluster,
        on: &Node,
        during: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let lab = &cluster.lab;
        let lasting = |seconds, during: Result<()>| during.map(|()| sleep(Duration::from_secs(seconds)));
        match self {
            Self::Kill(names) => {
                cluster.sh(on, &format!("pkill -KILL -x '{names}'"))?;
                during()
            }
            Self::DeletePods(apps) => {
                let selector = format!("--selector=app in ({apps})");
                let node = format!("--field-selector=spec.nodeName={}", on.name);
                cluster.kubectl(&["-n", SYSTEM, "delete", "pods", &selector, &node, "--wait=false"])?;
                lasting(5, during())
            }
            Self::PowerLoss => {
                node::stop(lab, on, true)?;
                let outcome = during();
                node::start(lab, on).and(outcome)
            }
            Self::CutOff => while_cut(cluster, on, &Net::ALL, || lasting(55, during())),
            Self::CutTunnels => while_tunnels_cut(cluster, on, || lasting(10, during())),
            Self::RestartApiServer => {
                control::restart_api_server(lab, &[])?;
                during()
            }
            Self::Upgrade => upgrade(cluster, during),
            Self::Plant(script) => {
                cluster.in_switch(on, &["sh", "-ec", script])?;
                during()
            }
            Self::OpenPolicies => {
                ko(cluster, "nbctl --wait=hv acl-add ovn-default to-lport 32767 udp allow-related")?;
                sleep(Duration::from_secs(2));
                ko(cluster, "nbctl acl-del ovn-default to-lport 32767 udp")?;
                during()
            }
        }
    }
}

/// Upgrades whichever release runs to the present chart and image.
pub(super) fn upgrade(cluster: &Cluster, during: impl FnOnce() -> Result<()>) -> Result<()> {
    let running = || {
        let images = "--output=jsonpath={.items[*].spec.containers[*].image}";
        cluster.kubectl(&["-n", SYSTEM, "get", "pods", "--selector=app in (ovs,ovn-central)", images])
    };
    let tag = if running()?.contains("soak-a") { "soak-b" } else { "soak-a" };
    let (repository, _) = images::WEIR.rsplit_once(':').unwrap();
    for node in cluster.nodes()? {
        cluster.sh(
            &node,
            &format!("ctr --namespace k8s.io images tag --force {} {repository}:{tag}", images::WEIR),
        )?;
    }
    let mut options = super::options();
    options.set.push(format!("image.tag={tag},hooks.wait=false"));
    let accepted = crate::upgrade::changes_to_accept(cluster)?;
    options.set.extend((!accepted.is_empty()).then(|| format!("hooks.allow={{{accepted}}}")));
    install::apply(&cluster.lab, &options)?;
    during()?;
    ko(cluster, "upgrade")?;
    let images = running()?;
    ensure!(images.split(' ').all(|image| image.ends_with(tag)), "the upgrade left old pods: {images}");
    Ok(())
}
