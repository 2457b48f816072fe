//! A BgpConf with the fields that Weir adds to it.

use crds::spec::{BgpConfFields, Extended};
use crds::{BgpConfSpec, Kind};
use kube::core::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Debug, Deserialize, kube::Resource)]
#[resource(inherit = crds::BgpConf)]
pub(crate) struct BgpConf {
    pub(crate) metadata: ObjectMeta,
    /// Parsed later, so that one invalid object does not fail the whole list.
    #[serde(default)]
    spec: serde_json::Map<String, Value>,
}

impl BgpConf {
    pub(crate) fn spec(&self) -> Result<Extended<BgpConfSpec, BgpConfFields>, String> {
        let mut spec = Value::from(self.spec.clone());
        crds::spelling::normalize(crds::BgpConf::INFO.kind, &mut spec);
        serde_json::from_value(spec).map_err(|error| error.to_string())
    }
}
