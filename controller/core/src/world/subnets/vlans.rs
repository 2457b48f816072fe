//! Vlans: conflicts between their ids, and the subnets that use them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::projected::VlanView;
use crate::model::watched::Vlan;
use crate::world::{ByName, Views, World};

/// All Vlans.
#[derive(Default)]
pub(in crate::world) struct Vlans {
    pub(in crate::world) objects: ByName<Arc<Vlan>>,
    pub(in crate::world) views: Views<VlanView>,
    /// Something has changed since they were projected.
    pub(in crate::world) stale: bool,
}

/// The id and provider, also from the deprecated fields.
pub(in crate::world) fn place(vlan: &Vlan) -> (i32, Arc<str>) {
    let spec = &vlan.spec;
    let id = if spec.id == 0 { spec.vlan_id } else { spec.id };
    let provider = if spec.provider.is_empty() { &spec.provider_interface_name } else { &spec.provider };
    (id, provider.as_str().into())
}

impl World {
    pub(in crate::world) fn set_vlan(&mut self, vlan: Arc<Vlan>) {
        let old = self.vlans.objects.insert(vlan.meta.name.clone(), vlan.clone());
        let decides = |vlan: &Vlan| (place(vlan), vlan.meta.uid.clone(), vlan.meta.deleting_at.is_some());
        let events = old.is_none_or(|old| decides(&old) != decides(&vlan));
        self.vlans.stale |= events;
        self.providers.stale |= events;
    }

    pub(in crate::world) fn remove_vlan(&mut self, name: &Arc<str>) {
        self.vlans.objects.remove(name);
        self.vlans.stale = true;
        self.providers.stale = true;
    }

    /// Recomputes all views if an input has changed. Of two with the same id and provider, the older wins.
    pub(super) fn project_vlans(&mut self) {
        if !std::mem::take(&mut self.vlans.stale) {
            return;
        }
        let mut users: BTreeMap<&str, BTreeSet<Arc<str>>> = BTreeMap::new();
        for (name, subnet) in self.subnet_views.iter().filter(|(_, subnet)| !subnet.spec.vlan.is_empty()) {
            users.entry(&subnet.spec.vlan).or_default().insert(name.clone());
        }
        let mut all: Vec<&Arc<Vlan>> = self.vlans.objects.values().collect();
        all.sort_by_key(|vlan| (vlan.meta.created_at, vlan.meta.uid.clone(), vlan.meta.name.clone()));
        let mut taken: BTreeMap<(i32, Arc<str>), Arc<str>> = BTreeMap::new();
        let mut views: ByName<VlanView> = BTreeMap::new();
        for vlan in all {
            let (id, provider) = place(vlan);
            let name = &vlan.meta.name;
            let first = taken.entry((id, provider.clone())).or_insert_with(|| name.clone());
            let conflict = Some(first.clone()).filter(|first| first != name && id != 0);
            let subnets = users.get(&**name).into_iter().flatten().cloned().collect();
            let (uid, deleting) = (vlan.meta.uid.clone(), vlan.meta.deleting_at.is_some());
            views.insert(name.clone(), VlanView { uid, deleting, id, provider, conflict, subnets });
        }
        self.vlans.views.replace(views);
    }
}
