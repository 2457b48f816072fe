//! Creates, edits and deletes the catalog's objects. The choices depend on the seed alone, not on the cluster.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, PATIENCE};
use lab::api;
use lab::progress::{Look, say, wait_for};
use lab::run::capture_with_input;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use serde_json::{Value, json};

use super::catalog::{self, Feature};

pub(super) struct Changes<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) features: &'a [Feature],
    pub(super) random: StdRng,
}

impl Changes<'_> {
    /// Applies the features that are permanent, or all others.
    pub(super) fn create(&mut self, permanent: bool) -> Result<()> {
        let features = self.features.iter().filter(|feature| feature.permanent == permanent);
        self.apply(features.flat_map(|feature| &feature.objects))
    }

    /// Returns once they are gone.
    pub(super) fn delete_all(&mut self) -> Result<()> {
        self.delete(self.features.iter().flat_map(|feature| &feature.objects))?;
        wait_for("the objects to be deleted", PATIENCE * 2, || {
            let left = stored(self.cluster, self.features)?;
            Ok(if left.is_empty() { Look::Ready(()) } else { Look::NotYet(format!("{:?}", left.keys())) })
        })?;
        // The controller creates this Subnet for the first service link, and keeps it after the last.
        self.cluster
            .kubectl(&["delete", "subnet", crds::service_link::SUBNET, "--ignore-not-found"])
            .map(drop)
    }

    pub(super) fn make(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.make_one())
    }

    fn make_one(&mut self) -> Result<()> {
        let feature = self.features.choose(&mut self.random).context("the catalog is empty")?;
        let object = feature.objects.choose(&mut self.random).context("a feature is empty")?;
        let last_case = if feature.permanent { 4 } else { 9 };
        match self.random.random_range(0..=last_case) {
            0..=4 => {
                say(format!("  apply {}", feature.name));
                self.apply(&feature.objects)
            }
            5 | 6 => {
                say(format!("  delete {}", feature.name));
                self.delete(&feature.objects)
            }
            7 => {
                say(format!("  delete {}", catalog::name(object)));
                self.delete([object])
            }
            _ => {
                say(format!("  delete and apply {}", feature.name));
                self.delete(&feature.objects)?;
                self.apply(&feature.objects)
            }
        }
    }

    fn shuffled<'v>(&mut self, objects: impl IntoIterator<Item = &'v Value>) -> Vec<Value> {
        let mut objects =
            Vec::from_iter(objects.into_iter().map(|it| catalog::variant(it, &mut self.random)));
        objects.shuffle(&mut self.random);
        objects
    }

    fn apply<'v>(&mut self, objects: impl IntoIterator<Item = &'v Value>) -> Result<()> {
        let mut objects = self.shuffled(objects);
        // Kubernetes needs a namespace before its objects. A pod that is not replaced must find its network.
        objects.sort_by_key(|object| (object["kind"] != "Namespace", object["kind"] == "Pod"));
        // As Flux and Argo CD do. The controller sorts a Subnet's excludeIps, and so becomes the field's manager.
        kubectl(self.cluster, "apply --server-side --force-conflicts", &objects).map(drop)
    }

    fn delete<'v>(&mut self, objects: impl IntoIterator<Item = &'v Value>) -> Result<()> {
        let objects = self.shuffled(objects);
        kubectl(self.cluster, "delete --ignore-not-found --wait=false", &objects).map(drop)
    }
}

fn kubectl(cluster: &Cluster, command: &str, objects: &[Value]) -> Result<String> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    let mut kubectl = api::kubectl_command(&cluster.lab);
    capture_with_input(kubectl.args(command.split(' ')).args(["-f", "-"]), list.as_bytes())
}

/// The catalog's objects that the API server has, by [`catalog::name`].
pub(super) fn stored(cluster: &Cluster, features: &[Feature]) -> Result<BTreeMap<String, Value>> {
    let objects = Vec::from_iter(features.iter().flat_map(|feature| feature.objects.clone()));
    let output = kubectl(cluster, "get --ignore-not-found --output=json", &objects)?;
    if output.trim().is_empty() {
        return Ok(BTreeMap::new());
    }
    let list: Value = serde_json::from_str(&output)?;
    let items = list["items"].as_array().map_or(std::slice::from_ref(&list), Vec::as_slice);
    Ok(items.iter().map(|object| (catalog::name(object), object.clone())).collect())
}
