//! The CRDs, derived from the types in [`crate::kinds`]. [`crate::yaml::all`] prints them, and `crds-gen` writes them
//! to `deploy/crds/`.
//!
//! Types, defaults and limits follow Kube-OVN's, so existing objects stay valid. `spec` and `status` preserve
//! unknown fields, so taking over from another release loses no data. New unknown fields in a spec are refused.

mod attributes;
mod closing;
mod columns;
mod derived;
mod foreign;
#[cfg(test)]
mod tests;

pub(crate) use schemars::Schema;
use serde_json::{Value, json};

pub(crate) use self::{attributes::*, closing::*, columns::*, derived::*, foreign::*};
use crate::object::{KindInfo, Scope};

impl KindInfo {
    /// The schema of `spec`. Keys that begin with `x-weir-` are notes that the CRD does not have.
    pub fn spec_schema(&self) -> Value {
        let mut spec = (self.spec)();
        close_spec(&mut spec);
        spec.into()
    }

    /// The schema of `status`, if the kind has one.
    pub fn status_schema(&self) -> Option<Value> {
        let mut status = (self.status)();
        status.insert(KEEPS_UNKNOWN.into(), true.into());
        status.get("properties").is_some().then(|| status.into())
    }

    /// The name of the CRD: `<plural>.<group>`.
    pub(crate) fn definition_name(&self) -> String {
        format!("{}.{}", self.plural, crate::GROUP)
    }

    /// The CRD as the API server takes it.
    pub(crate) fn definition(&self) -> Value {
        let mut properties = json!({ "spec": self.spec_schema() });
        if let Some(status) = self.status_schema() {
            properties["status"] = status;
        }
        if !self.name_rules.is_empty() {
            let mut name = derive::<String>();
            self.name_rules.iter().for_each(|rule| rule(&mut name));
            properties["metadata"] = json!({ "type": "object", "properties": { "name": name } });
        }
        remove_notes(&mut properties);

        let mut version = json!({
            "name": crate::VERSION,
            "served": true,
            "storage": true,
            "schema": { "openAPIV3Schema": { "type": "object", "properties": properties } },
        });
        if !self.columns.is_empty() {
            version["additionalPrinterColumns"] = self.columns.iter().map(column_json).collect();
        }
        if self.has_status_subresource {
            version["subresources"] = json!({ "status": {} });
        }
        if self.scale {
            version["subresources"]["scale"] = json!({
                "specReplicasPath": ".spec.replicas",
                "statusReplicasPath": ".status.replicas",
                "labelSelectorPath": ".status.labelSelector",
            });
        }

        let mut names = json!({
            "kind": self.kind,
            "listKind": format!("{}List", self.kind),
            "plural": self.plural,
            "singular": self.singular,
        });
        // kubectl derives the singular without hyphens from the kind.
        let unhyphenated = self.plural.replace('-', "");
        let mut short_names = self.short_names.to_vec();
        short_names.extend((unhyphenated != self.plural).then_some(&*unhyphenated));
        if !short_names.is_empty() {
            names["shortNames"] = short_names.into();
        }

        json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": { "name": self.definition_name() },
            "spec": {
                "group": crate::GROUP,
                "names": names,
                "scope": match self.scope {
                    Scope::Cluster => "Cluster",
                    Scope::Namespaced => "Namespaced",
                },
                "versions": [version],
            },
        })
    }
}

fn remove_notes(schema: &mut Value) {
    if let Value::Object(fields) = schema {
        fields.retain(|key, _| !key.starts_with(NOTE));
        fields.values_mut().for_each(remove_notes);
    }
}
