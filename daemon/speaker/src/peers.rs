//! The neighbors of this node: those of the flags, and those of the BgpConfs that select it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::SecretKey;
use crds::bgp::Peering;
use crds::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt;
use kube::core::{Selector, SelectorExt};

use crate::conf::BgpConf;
use crate::flags::Flags;

#[derive(Default)]
pub(crate) struct Peers {
    /// By BgpConf. An invalid edit leaves the last valid settings.
    selected: BTreeMap<String, Peering>,
}

impl Peers {
    /// The flags come first, and then the BgpConfs by name. A neighbor belongs to the first that has it.
    pub(crate) fn update(
        &mut self,
        flags: &Flags,
        (confs, labels): (&[Arc<BgpConf>], &BTreeMap<String, String>),
        problems: &mut BTreeSet<String>,
    ) -> Vec<Peering> {
        let mut last = std::mem::take(&mut self.selected);
        for conf in confs {
            let peering = read(conf, labels).unwrap_or_else(|problem| {
                problems.insert(format!("BgpConf {}: {problem}", conf.name_any()));
                last.remove(&conf.name_any())
            });
            self.selected.extend(peering.map(|peering| (conf.name_any(), peering)));
        }
        let mut all = Vec::from_iter(flags.peering());
        for (name, peering) in &self.selected {
            let mut peering = peering.clone();
            let read = |secret: &SecretKey| {
                std::fs::read_to_string(flags.secrets_dir.join(&secret.name).join(secret.key())).ok()
            };
            if let Err(problem) = peering.set_secret_value(read) {
                problems.insert(format!(
                    "BgpConf {name}: {problem}; the chart's speaker.peerSecrets must list the Secret"
                ));
                continue;
            }
            for taken in peering.neighbors.extract_if(.., |ip| all.iter().any(|it| it.neighbors.contains(ip)))
            {
                problems.insert(format!("BgpConf {name}: this node already has the neighbor {taken}"));
            }
            all.push(peering);
        }
        if all.is_empty() {
            problems.insert("this node has no neighbor: no flag names one, and no BgpConf selects it".into());
        }
        all
    }
}

fn read(conf: &BgpConf, labels: &BTreeMap<String, String>) -> Result<Option<Peering>, String> {
    let spec = conf.spec()?;
    let requirements = match (&spec.access.node_selector, conf.annotations().get(keys::NODE_SELECTOR)) {
        (Some(field), _) => crds::selector::requirements(field)?,
        (None, Some(annotation)) => crds::selector::parse(annotation)?,
        (None, None) => return Ok(None),
    };
    let selector = LabelSelector { match_expressions: Some(requirements), match_labels: None };
    let selector = Selector::try_from(selector).map_err(|error| error.to_string())?;
    selector
        .matches(labels)
        .then(|| Peering::new(&spec)?.with_secret(spec.password_secret_ref.as_ref()))
        .transpose()
}
