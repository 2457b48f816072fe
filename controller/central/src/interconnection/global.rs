//! `NB_Global`: the wanted membership, the settings of `ovn-ic`, and the record of the zone that was joined.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use crds::interconnection::{MEMBERSHIP, Membership, Zone};
use ipnet::IpNet;
use ovsdb::{Operation, Replica, Row, TransactionBuilder, Value};
use serde_json::json;

const TABLE: &str = "NB_Global";
pub(super) const COLUMNS: [&str; 4] = ["name", "ipsec", "options", "external_ids"];
/// The key of the record in `external_ids`.
const JOINED: &str = "weir-ic-joined";
/// The options of `ovn-ic`. The last is the former name of the one before it.
const OPTIONS: [&str; 4] = ["ic-route-adv", "ic-route-learn", "ic-route-denylist", "ic-route-blacklist"];
/// With the default of 1000 ms, a gateway would be missed only after 3 s. The odd value marks it as set here.
const BFD_INTERVAL: (&str, &str) = ("bfd-min-rx", "501");

pub(super) struct Global<'a> {
    row: &'a Row,
    pub(super) name: &'a str,
    pub(super) ipsec: bool,
    pub(super) wanted: Option<Membership>,
    pub(super) joined: Option<Zone>,
}

impl<'a> Global<'a> {
    pub(super) fn read(replica: &'a Replica) -> Result<Self> {
        let row = replica.rows(TABLE).next().context("the northbound database is empty")?;
        Ok(Self {
            row,
            name: row.str("name").unwrap_or_default(),
            ipsec: row.bool("ipsec") == Some(true),
            wanted: row.map_get("external_ids", MEMBERSHIP).map(serde_json::from_str).transpose()?,
            joined: row.map_get("external_ids", JOINED).map(serde_json::from_str).transpose()?,
        })
    }

    /// Whether the cluster can be in this zone without leaving another first.
    pub(super) fn is_compatible(&self, zone: &Zone) -> bool {
        self.joined.as_ref().is_none_or(|old| {
            (&old.name, &old.router) == (&zone.name, &zone.router)
                && old.hosts.iter().any(|host| zone.hosts.contains(host))
        })
    }

    /// `remote` are the prefixes that are routed to other clusters, which `ovn-ic` would announce as this one's.
    pub(super) fn join(
        &self,
        membership: &Membership,
        remote: &BTreeSet<IpNet>,
        to: &mut TransactionBuilder,
    ) {
        // An entry also hides the prefixes within it.
        let remote = remote.iter().filter(|net| !membership.local.iter().any(|own| net.contains(own)));
        let denied =
            Vec::from_iter(membership.hidden.iter().chain(remote).map(ToString::to_string)).join(",");
        let values = [membership.auto_route.then_some("true"), None, Some(&*denied), None];
        self.set("options", OPTIONS.into_iter().zip(values), to);
        self.set_fast_bfd(membership.gateways.len() > 1, to);
        self.set("external_ids", [(JOINED, Some(&*json!(membership.zone).to_string()))], to);
        self.rename(&membership.zone.name, to);
    }

    pub(super) fn leave(&self, to: &mut TransactionBuilder) {
        self.set("options", OPTIONS.map(|key| (key, None)), to);
        self.set_fast_bfd(false, to);
        self.rename("", to);
    }

    pub(super) fn forget(&self) -> Operation {
        Operation::mutate(TABLE).by_uuid(self.row.uuid).delete_map_keys("external_ids", [JOINED]).build()
    }

    fn rename(&self, name: &str, to: &mut TransactionBuilder) {
        if self.name != name {
            to.push(Operation::update(TABLE).by_uuid(self.row.uuid).column("name", name));
        }
    }

    /// An administrator's own value stays.
    fn set_fast_bfd(&self, fast: bool, to: &mut TransactionBuilder) {
        let (key, value) = BFD_INTERVAL;
        if self.row.map_get("options", key).is_none_or(|current| current == value) {
            self.set("options", [(key, fast.then_some(value))], to);
        }
    }

    fn set<'b>(
        &self,
        column: &str,
        pairs: impl IntoIterator<Item = (&'b str, Option<&'b str>)>,
        to: &mut TransactionBuilder,
    ) {
        for (key, value) in pairs.into_iter().filter(|(key, value)| self.row.map_get(column, key) != *value) {
            let change = Operation::mutate(TABLE).by_uuid(self.row.uuid).delete_map_keys(column, [key]);
            to.push(change.insert_map(column, Value::string_map(value.map(|value| (key, value)))));
        }
    }
}
