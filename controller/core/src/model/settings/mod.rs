//! Settings that have both a spec field and an annotation. The field takes precedence.

pub(crate) mod access;
mod pool;
pub(crate) mod route_filters;

use crds::{keys, selector, spelling};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};

use super::port_options;
use super::validate::excerpt;
use super::watched::Meta;
pub(crate) use pool::{Modes, PoolSettings};

/// The path of a field below `spec`, and the key of its annotation.
type Names = (&'static str, &'static str);

/// Both forms of one setting. An error says why a value cannot be read.
pub(crate) struct Setting<T> {
    names: Names,
    field: Option<Result<T, String>>,
    annotation: Option<Result<T, String>>,
}

impl<T: PartialEq> Setting<T> {
    /// A list, which `parse` reads in either form.
    fn list(
        meta: &Meta,
        names: Names,
        field: Option<&[String]>,
        parse: fn(Vec<&str>) -> Result<T, String>,
    ) -> Self {
        Self {
            names,
            field: field.map(|list| parse(list.iter().map(String::as_str).collect())),
            annotation: meta.annotations.get(names.1).map(|text| parse(spelling::entries(text).collect())),
        }
    }

    /// `None` if neither form is set.
    pub(crate) fn get(&self) -> Option<&Result<T, String>> {
        self.field.as_ref().or(self.annotation.as_ref())
    }

    /// The value, if it is set and can be read.
    pub(crate) fn valid(self) -> Option<T> {
        self.field.or(self.annotation)?.ok()
    }

    /// Names the form that the user has to edit.
    pub(crate) fn source(&self) -> String {
        match (&self.field, &self.annotation) {
            (None, Some(_)) => format!("annotation {}", self.names.1),
            _ => format!("field spec.{}", self.names.0),
        }
    }

    /// Why the value cannot be read.
    pub(crate) fn problem(&self) -> Option<String> {
        let error = self.get()?.as_ref().err()?;
        let source = self.source();
        Some(if error.starts_with(&source) { error.clone() } else { format!("{source}: {error}") })
    }

    /// A warning if the two forms disagree.
    pub(crate) fn conflict(&self) -> Option<String> {
        let (path, key) = self.names;
        let differ = self.field.as_ref()? != self.annotation.as_ref()?;
        differ.then(|| format!("annotation {key} has no effect, because spec.{path} has another value"))
    }
}

impl Setting<Vec<String>> {
    /// Whether the list has a name; `None` without a list.
    pub(crate) fn lists(&self, name: &str) -> Option<bool> {
        Some(self.get()?.iter().flatten().any(|listed| listed == name))
    }

    /// A warning about an entry with several names. Splitting it would widen a stored grant.
    pub(crate) fn joined_names(&self) -> Option<String> {
        let entry = self.get()?.iter().flatten().find(|entry| entry.contains(','))?;
        Some(format!("{}: {:?} matches nothing; list one name per entry", self.source(), excerpt(entry, 80)))
    }
}

fn name_list(meta: &Meta, names: Names, field: Option<&[String]>) -> Setting<Vec<String>> {
    Setting::list(meta, names, field, |entries| Ok(entries.into_iter().map(Into::into).collect()))
}

fn flag(meta: &Meta, names: Names, field: Option<bool>) -> Setting<bool> {
    let annotation = port_options::flag(&meta.annotations, names.1);
    let annotation =
        annotation.map(|flag| flag.map_err(|_| format!("annotation {} is neither true nor false", names.1)));
    Setting { names, field: field.map(Ok), annotation }
}

fn node_selector(
    meta: &Meta,
    path: &'static str,
    field: Option<&LabelSelector>,
) -> Setting<Vec<LabelSelectorRequirement>> {
    Setting {
        names: (path, keys::NODE_SELECTOR),
        field: field.map(selector::requirements),
        annotation: meta.annotations.get(keys::NODE_SELECTOR).map(|text| selector::parse(text)),
    }
}
