//! A BgpConf whose spec may be invalid.

use std::borrow::Cow;

use crds::{BgpConfSpec, Kind};
use kube::Resource;
use kube::core::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct BgpConf {
    pub(crate) metadata: ObjectMeta,
    /// Parsed later, so that one invalid object does not fail the whole list.
    #[serde(default)]
    spec: serde_json::Map<String, Value>,
}

impl BgpConf {
    pub(crate) fn spec(&self) -> Result<BgpConfSpec, String> {
        let mut spec = Value::from(self.spec.clone());
        crds::spelling::normalize(crds::BgpConf::INFO.kind, &mut spec);
        serde_json::from_value(spec).map_err(|error| error.to_string())
    }
}

// kube can derive this, but its macros would slow every build.
impl Resource for BgpConf {
    type DynamicType = ();
    type Scope = <crds::BgpConf as Resource>::Scope;

    fn kind((): &()) -> Cow<'_, str> {
        <crds::BgpConf as Resource>::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        <crds::BgpConf as Resource>::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        <crds::BgpConf as Resource>::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        <crds::BgpConf as Resource>::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
