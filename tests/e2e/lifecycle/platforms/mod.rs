//! Stand-ins in the shapes of Harvester's and Genestack's Kube-OVN migrate and roll back under traffic.

mod harvester;
mod neutron;
mod openstack;

use anyhow::Result;
use e2e::cluster::Cluster;
use lab::progress::step;
use lab::run::capture;
use lab::{api, images, install};
use serde_json::{Value, json};

use crate::migrate::stand_in::{self, Installer, Shape};

const FOLDER: &str = "migration";

fn install_stand_ins(cluster: &Cluster, platform: &str) -> Result<()> {
    let fixtures: Value = serde_saphyr::from_str(include_str!("fixtures.yaml"))?;
    let folder = cluster.lab.path(FOLDER);
    std::fs::create_dir_all(&folder)?;
    let shape = Shape { installer: Installer::Script, members: 1, tls: false };
    step("install the stand-ins", || stand_in::install(cluster, shape, &fixtures[platform], &folder))
}

/// Runs `weir migrate` with these chart values. The stored state has a `bfdPort`, and a policy on an underlay pod.
fn migrate(cluster: &Cluster, mut values: Value, arguments: &[&str]) -> Result<()> {
    let lab = install::values(&cluster.lab, &install::Options::default())?;
    json_patch::merge(&mut values, &json!({"apiServer": lab["apiServer"]}));
    std::fs::write(cluster.lab.path(FOLDER).join("lab.yaml"), values.to_string())?;
    weir(
        cluster,
        &[arguments, &["--allow=bfdPort,underlay-policies", "--values=lab.yaml", "--image", images::WEIR]]
            .concat(),
    )
}

fn weir(cluster: &Cluster, arguments: &[&str]) -> Result<()> {
    let mut weir = api::kubectl_command(&cluster.lab);
    weir.current_dir(cluster.lab.path(FOLDER)).args(["ko", "migrate", "--timeout=120", "--parallel=2"]);
    step(&format!("weir migrate {}", arguments[0]), || capture(weir.args(arguments)).map(drop))
}
