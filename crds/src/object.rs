//! Macros that declare the resource types.
//!
//! `object!` declares the parts of a resource, and `resource!` a whole resource. The CRDs are derived from both, so
//! `kubectl explain` and the manual print their comments. [`crate::schema`] has the attributes that fields can state.
//!
//! The `kube` derive is not used because it requires `spec`, which the schemas leave optional.

use serde::{Deserialize, Deserializer};

use crate::schema::{Column, Schema};

/// Whether objects of a kind live in a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// One namespace of names for the whole cluster.
    Cluster,
    /// Names are per namespace.
    Namespaced,
}

/// A kind's names and the other parts of its CRD.
#[derive(Clone, Copy, Debug)]
pub struct KindInfo {
    /// Kind, for instance `VpcDns`.
    pub kind: &'static str,
    /// Lower-case singular name.
    pub singular: &'static str,
    /// Plural name in URLs, for instance `vpc-dnses`.
    pub plural: &'static str,
    /// Short names for `kubectl`.
    pub short_names: &'static [&'static str],
    /// Scope.
    pub scope: Scope,
    /// The schema's status has `conditions`.
    pub has_conditions: bool,
    /// The kind has a `status` subresource. Without it, status (if any) is a plain
    /// field of the object.
    pub has_status_subresource: bool,
    /// What an object of the kind is, in one sentence.
    pub purpose: &'static str,
    /// The kind's page in `docs/tasks`, without `.md`.
    pub guide: &'static str,
    /// The kind has a `scale` subresource: replicas in its spec, replicas and selector in its status.
    pub(crate) scale: bool,
    pub(crate) columns: &'static [Column],
    /// The restrictions on `metadata.name`.
    pub(crate) name_rules: &'static [fn(&mut Schema)],
    pub(crate) spec: fn() -> Schema,
    pub(crate) status: fn() -> Schema,
}

/// A custom resource of this crate.
pub trait Kind: kube_core::Resource<DynamicType = ()> {
    /// Facts about the kind.
    const INFO: KindInfo;
}

/// The spec of a kind of Kube-OVN to which Weir adds fields.
pub trait AddedFields: Clone + Default {
    /// This spec with the added fields of another.
    fn with_added_of(self, other: &Self) -> Self;

    /// This spec with defaults in the added fields.
    fn without_added(self) -> Self {
        self.with_added_of(&Self::default())
    }

    /// This spec with defaults in Kube-OVN's fields.
    fn only_added(&self) -> Self {
        Self::default().with_added_of(self)
    }
}

/// A resource whose spec still has the user's spelling.
#[derive(Deserialize)]
pub(crate) struct Stored<T> {
    #[serde(default)]
    pub(crate) metadata: kube_core::ObjectMeta,
    #[serde(default)]
    pub(crate) spec: serde_json::Value,
    pub(crate) status: Option<T>,
}

/// Reads a field whose value may be `null`.
pub(crate) fn null_as_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}

/// True for values that are not worth writing.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Declares parts of a resource. Absent or null fields read as their default, and unknown ones are skipped. Defaults
/// are omitted on writing.
///
/// Fields in a leading `always { … }` group are written even when they hold their default, as Kube-OVN does. Weir's
/// fields in a spec of Kube-OVN go into a final `added { … }` group: see [`AddedFields`] and [`crate::unreadable`].
macro_rules! object {
    ($(
        $(#[$meta:meta])*
        pub struct $name:ident {
            $( always { $( $(#[$always_meta:meta])* pub $always:ident : $always_type:ty, )* } )?
            $( $(#[$field_meta:meta])* pub $field:ident : $field_type:ty, )*
            $( added { $( $(#[$added_meta:meta])* pub $added:ident : $added_type:ty, )* } )?
        }
    )*) => {$(
        #[derive(Clone, Debug, Default, PartialEq, ::serde::Serialize, ::serde::Deserialize, ::schemars::JsonSchema)]
        #[serde(rename_all = "camelCase", default)]
        $(#[$meta])*
        pub struct $name {
            $($(
                $(#[$always_meta])*
                #[serde(deserialize_with = "crate::object::null_as_default")]
                // Otherwise the Rust default would become the schema's, and the API server would fill it in.
                #[schemars(skip_serializing_if = "crate::object::is_default")]
                pub $always: $always_type,
            )*)?
            $(
                $(#[$field_meta])*
                #[serde(deserialize_with = "crate::object::null_as_default")]
                #[serde(skip_serializing_if = "crate::object::is_default")]
                pub $field: $field_type,
            )*
            $($(
                $(#[$added_meta])*
                #[serde(deserialize_with = "crate::unreadable::added_field")]
                #[serde(skip_serializing_if = "crate::object::is_default")]
                pub $added: $added_type,
            )*)?
        }

        $(impl crate::object::AddedFields for $name {
            fn with_added_of(mut self, other: &Self) -> Self {
                $(self.$added.clone_from(&other.$added);)*
                self
            }
        })?
    )*};
}

/// Declares a whole resource. Its comment and the keys after its types become its [`KindInfo`].
macro_rules! resource {
    (
        #[doc = $purpose:literal]
        $name:ident { $spec:ty, $status:ty }
        kind: $kind:literal, singular: $singular:literal, plural: $plural:literal, short: $short:expr,
        scope: $scope:ident, conditions: $conditions:literal, status_subresource: $sub:literal, guide: $guide:literal,
        $(scale: $scale:literal,)?
        $(name: [$($name_rule:expr),*],)?
        $(columns: [$($column:expr),* $(,)?],)?
    ) => {
        #[doc = $purpose]
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct $name {
            /// Object metadata.
            pub metadata: ::k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta,
            /// What the user wants.
            pub spec: $spec,
            /// What was observed.
            pub status: $status,
        }

        impl<'de> ::serde::Deserialize<'de> for $name {
            fn deserialize<D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let crate::object::Stored { metadata, mut spec, status } =
                    <crate::object::Stored<$status> as ::serde::Deserialize>::deserialize(deserializer)?;
                crate::spelling::normalize($kind, &mut spec);
                let spec = crate::object::null_as_default(spec).map_err(::serde::de::Error::custom)?;
                Ok(Self { metadata, spec, status: status.unwrap_or_default() })
            }
        }

        impl ::serde::Serialize for $name {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use ::serde::ser::SerializeStruct;
                let status = !crate::object::is_default(&self.status);
                let mut object = serializer.serialize_struct($kind, 4 + usize::from(status))?;
                object.serialize_field("apiVersion", crate::API_VERSION)?;
                object.serialize_field("kind", $kind)?;
                object.serialize_field("metadata", &self.metadata)?;
                object.serialize_field("spec", &self.spec)?;
                if status {
                    object.serialize_field("status", &self.status)?;
                }
                object.end()
            }
        }

        impl ::kube_core::Resource for $name {
            type DynamicType = ();
            type Scope = resource!(@scope $scope);
            fn kind(_: &()) -> ::std::borrow::Cow<'_, str> {
                $kind.into()
            }
            fn group(_: &()) -> ::std::borrow::Cow<'_, str> {
                crate::GROUP.into()
            }
            fn version(_: &()) -> ::std::borrow::Cow<'_, str> {
                crate::VERSION.into()
            }
            fn plural(_: &()) -> ::std::borrow::Cow<'_, str> {
                $plural.into()
            }
            fn meta(&self) -> &::k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta {
                &self.metadata
            }
            fn meta_mut(&mut self) -> &mut ::k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta {
                &mut self.metadata
            }
        }

        impl crate::object::Kind for $name {
            const INFO: crate::object::KindInfo = crate::object::KindInfo {
                kind: $kind,
                singular: $singular,
                plural: $plural,
                short_names: &$short,
                scope: crate::object::Scope::$scope,
                has_conditions: $conditions,
                has_status_subresource: $sub,
                purpose: $purpose.trim_ascii(),
                guide: $guide,
                scale: resource!(@first $($scale)? false),
                columns: &[$($($column),*)?],
                name_rules: &[$($(|name| $name_rule(name)),*)?],
                spec: crate::schema::derive::<$spec>,
                status: crate::schema::derive::<$status>,
            };
        }
    };
    (@first $value:literal $($default:literal)?) => { $value };
    (@scope Cluster) => { ::kube_core::ClusterResourceScope };
    (@scope Namespaced) => { ::kube_core::NamespaceResourceScope };
}
