//! The kinds that were implemented after [`Kind`] and [`Object`] were released, and so have no variant there.
//!
//! Such an object travels as an [`Object::Other`] with its spec and status as JSON, under annotation keys that the API
//! does not admit. The stores keep it decoded.

use std::any::Any;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decode::{BadObject, Decoder, Raw};
use super::kinds::{HasKind, Kind};
use super::objects::{Custom, Meta, Object};

pub(super) const SPEC: &str = "spec as JSON";
pub(super) const STATUS: &str = "status as JSON";

/// A decoded object of any of these kinds.
pub(crate) type Extension = Arc<dyn Any + Send + Sync>;

macro_rules! extensions {
    ($($constant:ident: $name:ident($spec:ident, $status:ident);)*) => {
        $(
            pub(crate) type $name = Custom<crds::$spec, crds::$status>;

            impl HasKind for $name {
                const KIND: Kind = Kind::$constant;
            }
        )*

        impl Kind {
            $(pub(crate) const $constant: Self = Self::Other(<crds::$name as crds::Kind>::INFO.plural);)*

            /// The implemented kinds that are a [`Kind::Other`].
            pub const EXTENSIONS: &[Self] = &[$(Self::$constant),*];
        }

        /// Adds the spec and status to the metadata, if the object is of one of these kinds.
        pub(super) fn pack(decoder: &mut Decoder, meta: Meta, raw: &Raw<'_>) -> Result<Meta, BadObject> {
            Ok(match raw.kind {
                $(Kind::$constant => {
                    let object: $name = decoder.custom(meta, raw)?;
                    packed(object)
                })*
                _ => meta,
            })
        }

        /// `None` for other kinds.
        pub(crate) fn unpack(object: &Object) -> Option<Extension> {
            match object.kind() {
                $(Kind::$constant => {
                    let object: $name = unpacked(object.meta())?;
                    Some(Arc::new(object))
                })*
                _ => None,
            }
        }
    };
}

extensions! {
    TENANT_NETWORK: TenantNetwork(TenantNetworkSpec, TenantNetworkStatus);
    TENANT_CLASS: TenantNetworkClass(TenantNetworkClassSpec, TenantNetworkClassStatus);
    DNS_NAME_RESOLVER: DnsNameResolver(DnsNameResolverSpec, DnsNameResolverStatus);
    HOST_FIREWALL: HostFirewall(HostFirewallSpec, HostFirewallStatus);
    BGP_CONF: BgpConf(BgpConfSpec, NoStatus);
    EVPN_CONF: EvpnConf(EvpnConfSpec, NoStatus);
}

impl Kind {
    /// Whether it decides which networks a namespace's pods get.
    pub(crate) fn is_tenant_kind(self) -> bool {
        [Self::TENANT_NETWORK, Self::TENANT_CLASS].contains(&self)
    }
}

fn packed<S: Serialize, T: Serialize>(Custom { mut meta, spec, status, .. }: Custom<S, T>) -> Meta {
    for (key, json) in [(SPEC, serde_json::to_string(&spec)), (STATUS, serde_json::to_string(&status))] {
        meta.annotations.insert(key.into(), json.unwrap_or_default().into());
    }
    meta
}

fn unpacked<S: DeserializeOwned, T: DeserializeOwned>(meta: &Meta) -> Option<Custom<S, T>> {
    Some(Custom {
        spec: part(meta, SPEC)?,
        status: part(meta, STATUS)?,
        meta: meta.clone(),
        unknown_fields: None,
    })
}

pub(super) fn part<T: DeserializeOwned>(meta: &Meta, key: &str) -> Option<T> {
    serde_json::from_str(meta.annotations.get(key)?).ok()
}
