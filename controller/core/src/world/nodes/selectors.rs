//! The nodes that the selectors of Subnets and Vpcs choose.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::model::labels::Labels;
use crate::model::projected::Selecting;
use crate::model::verify::Differences;
use crate::model::watched::StringMap;
use crate::stores::Tracked;
use crate::world::{ReadKey, World};

#[derive(Default)]
pub(in crate::world) struct Selections {
    /// The nodes that each selector matches.
    chosen: Tracked<Selecting, Arc<Vec<Arc<str>>>>,
    /// Vpcs that need the external gateway nodes.
    external_vpcs: BTreeSet<Arc<str>>,
}

impl Selections {
    pub(in crate::world) fn get(&self, who: &Selecting) -> Arc<Vec<Arc<str>>> {
        self.chosen.get(who).cloned().unwrap_or_default()
    }

    pub(in crate::world) fn take_changed(&mut self) -> impl Iterator<Item = ReadKey> {
        self.chosen.take_changed().map(ReadKey::SelectedNodes)
    }

    pub(in crate::world) fn verify(&self, fresh: &Self, found: &mut Differences) {
        found.maps("nodes selected by", &*self.chosen, &*fresh.chosen);
    }
}

impl World {
    /// Re-evaluates a node selector.
    pub(in crate::world) fn select_nodes(&mut self, who: &Selecting) {
        let chosen = self.selector(who).map(|selects| {
            let nodes = self.nodes.iter().filter(|(_, node)| selects(&node.object.meta.labels));
            Arc::new(nodes.map(|(name, _)| name.clone()).collect())
        });
        self.selections.chosen.set(who, chosen);
    }

    pub(in crate::world) fn select_for_vpc(&mut self, name: &Arc<str>) {
        self.select_nodes(&Selecting::Bfd(name.clone()));
        let spec = self.vpcs.get(name).map(|vpc| &vpc.view.spec);
        if spec.is_some_and(|spec| spec.enable_external || !spec.extra_external_subnets.is_empty()) {
            self.selections.external_vpcs.insert(name.clone());
        } else {
            self.selections.external_vpcs.remove(name);
        }
        if self.selections.external_vpcs.is_empty()
            == self.selections.chosen.contains_key(&Selecting::External)
        {
            self.select_nodes(&Selecting::External);
        }
    }

    /// Re-evaluates the selectors that now judge one of these nodes differently.
    pub(super) fn reselect<'a>(&mut self, nodes: impl Iterator<Item = &'a Arc<str>> + Clone) {
        let stale = self.selections.chosen.iter().filter(|(who, chosen)| {
            self.selector(who).is_none_or(|selects| {
                let wanted =
                    |name| self.nodes.get(name).is_some_and(|node| selects(&node.object.meta.labels));
                nodes.clone().any(|name| wanted(name) != chosen.binary_search(name).is_ok())
            })
        });
        for who in stale.map(|(who, _)| who.clone()).collect::<Vec<_>>() {
            self.select_nodes(&who);
        }
    }

    /// A test of a node's labels; `None` if the object has no node selector.
    fn selector(&self, who: &Selecting) -> Option<impl Fn(&StringMap) -> bool + use<>> {
        let any: Vec<Labels> = match who {
            Selecting::Gateways(subnet) => {
                let spec = &self.subnet_views.get(subnet)?.spec;
                let selecting = spec.gateway_type == "centralized" && !spec.gateway_node_selectors.is_empty();
                selecting.then(|| spec.gateway_node_selectors.iter().map(Labels::from).collect())?
            }
            Selecting::Bfd(vpc) => {
                let port = self.vpcs.get(vpc)?.view.spec.bfd_port.as_ref().filter(|port| port.enabled)?;
                vec![port.node_selector.as_ref().map(Labels::from).unwrap_or_default()]
            }
            Selecting::External => {
                self.selections.external_vpcs.first()?;
                let match_labels = Some([(keys::EXTERNAL_GW_LABEL.into(), "true".into())].into());
                vec![Labels::from(&LabelSelector { match_labels, ..LabelSelector::default() })]
            }
        };
        Some(move |labels: &StringMap| any.iter().any(|selector| selector.matches(labels)))
    }
}
