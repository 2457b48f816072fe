//! What the real controller wrote for the first pod of each app.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, Result};
use lab::api::text;
use ovsdb::{Event, Options, Replica, Row, Session, Uuid};
use serde_json::{Value, json};

use crate::api::{Api, IPS, PODS};
use crate::objects::Pod;
use crate::scenarios::APPS;

pub(super) const PORTS: &str = "Logical_Switch_Port";
/// The columns that hold a pod's port or address.
const MEMBERSHIPS: [(&str, &str); 3] =
    [("Logical_Switch", "ports"), ("Port_Group", "ports"), ("Address_Set", "addresses")];

/// A table, a column and a row.
pub(super) type Membership = (&'static str, &'static str, Uuid);

pub(super) struct Template {
    name: String,
    ip: String,
    mac: String,
    pub(super) annotations: String,
    pub(super) ip_object: String,
    pub(super) port: Arc<Row>,
    pub(super) memberships: Vec<Membership>,
}

/// An address in the upper half of the subnet, which the first pods leave free.
pub(super) fn address(pod: Pod) -> String {
    Ipv4Addr::from_bits(Ipv4Addr::new(10, 16, 128, 0).to_bits() + pod.number as u32).to_string()
}

impl Template {
    /// Replaces the first pod's name and addresses in `text` with those of `pod`.
    pub(super) fn fill(&self, text: &str, pod: Pod) -> String {
        let mac = format!("0a:00:00:00:{:02x}:{:02x}", pod.number / 256, pod.number % 256);
        text.replace(&self.name, &pod.name()).replace(&self.ip, &address(pod)).replace(&self.mac, &mac)
    }
}

/// The templates, by app.
pub(super) async fn read(api: &Api, options: Options) -> Result<Vec<Arc<Template>>> {
    let replica = replica(options).await?;
    let mut memberships: HashMap<_, Vec<Membership>> = HashMap::new();
    for (table, column) in MEMBERSHIPS {
        for row in replica.table(table).into_iter().flat_map(ovsdb::Table::rows) {
            for member in row.get(column).into_iter().flat_map(ovsdb::Value::atoms) {
                memberships.entry(member.clone()).or_default().push((table, column, row.uuid));
            }
        }
    }
    let mut annotations = HashMap::new();
    for pod in api.list(&format!("{PODS}?resourceVersion=0")).await? {
        annotations.insert(text(&pod, "/metadata/name").to_owned(), pod["metadata"]["annotations"].clone());
    }
    let objects = api.list(&format!("{IPS}?resourceVersion=0")).await?;
    let objects: HashMap<_, &Value> = objects.iter().map(|ip| (text(ip, "/metadata/name"), ip)).collect();
    let template = |app| {
        let pod = Pod::new(app, APPS);
        let object = objects.get(&*pod.port())?;
        let port = replica.table(PORTS)?.find_one("name", &ovsdb::Value::string(pod.port()))?.clone();
        let ip = text(object, "/spec/v4IpAddress");
        let members = [port.uuid.into(), ovsdb::Atom::from(ip)];
        let metadata =
            ["name", "labels", "finalizers"].map(|key| (key.into(), object["metadata"][key].clone()));
        let metadata = serde_json::Map::from_iter(metadata);
        Some(Arc::new(Template {
            name: pod.name(),
            ip: ip.into(),
            mac: text(object, "/spec/macAddress").into(),
            annotations: json!({ "metadata": { "annotations": annotations.get(&pod.name())? } }).to_string(),
            ip_object: json!({ "apiVersion": crds::API_VERSION, "kind": "IP", "metadata": metadata, "spec": object["spec"] })
                .to_string(),
            port,
            memberships: members.iter().filter_map(|member| memberships.get(member)).flatten().copied().collect(),
        }))
    };
    (0..APPS).map(|app| template(app).with_context(|| format!("app {app} has no complete pod"))).collect()
}

async fn replica(options: Options) -> Result<Replica> {
    let columns = ["name", "addresses", "port_security", "options", "external_ids"];
    let mut options = options.table(PORTS, columns).index(PORTS, "name");
    for (table, column) in MEMBERSHIPS {
        options = options.table(table, [column]);
    }
    let (_session, mut events) = Session::connect(options);
    loop {
        if let Event::Replaced { replica, .. } = events.next().await.context("the session ended")? {
            return Ok(replica);
        }
    }
}
