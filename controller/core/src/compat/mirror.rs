//! Conversions between a released type and the core's own type of the same shape.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use crate::model::compiled::{EventFact, Gate, Kind, MapColumn, NodeCondition, ObjectRef};
use crate::model::dependencies::PortName;
use crate::model::projected::{Balancer, Selecting};
use crate::model::strings::StringMap;
use crate::model::watched::{Meta, NamedPort, Protocol};

/// A released type whose values all exist in `Own` too.
pub(crate) trait Mirror<Own>: Sized {
    fn own(&self) -> Own;

    /// `None` for a value that only the core's type can express.
    fn released(own: &Own) -> Option<Self>;
}

/// Implements [`Mirror`] for types that both sides share.
macro_rules! shared {
    ($($type:ty),*) => {
        $(impl Mirror<Self> for $type {
            fn own(&self) -> Self {
                Clone::clone(self)
            }

            fn released(own: &Self) -> Option<Self> {
                Some(Clone::clone(own))
            }
        })*
    };
}

shared!(Arc<str>, &'static str, u16, IpAddr, Kind, ObjectRef, PortName, Protocol, Selecting);
shared!(Box<MapColumn>, Box<[ObjectRef]>, Box<[u64]>, EventFact, StringMap, ovsdb::Value);
shared!(bool, Ipv4Addr, Ipv6Addr, Arc<[NamedPort]>, Balancer, Gate, Meta, NodeCondition, serde_json::Value);

impl<V: Clone> Mirror<Self> for BTreeMap<Arc<str>, V> {
    fn own(&self) -> Self {
        self.clone()
    }

    fn released(own: &Self) -> Option<Self> {
        Some(own.clone())
    }
}

impl<Own, T: Mirror<Own>> Mirror<Option<Own>> for Option<T> {
    fn own(&self) -> Option<Own> {
        self.as_ref().map(T::own)
    }

    fn released(own: &Option<Own>) -> Option<Self> {
        own.as_ref().map_or(Some(None), |own| T::released(own).map(Some))
    }
}

impl<Own, T: Mirror<Own>> Mirror<Arc<Own>> for Arc<T> {
    fn own(&self) -> Arc<Own> {
        Arc::new(T::own(self))
    }

    fn released(own: &Arc<Own>) -> Option<Self> {
        T::released(own).map(Arc::new)
    }
}

impl<Own, T: Mirror<Own>, Shared: Clone> Mirror<(Own, Shared)> for (T, Shared) {
    fn own(&self) -> (Own, Shared) {
        (self.0.own(), self.1.clone())
    }

    fn released(own: &(Own, Shared)) -> Option<Self> {
        Some((T::released(&own.0)?, own.1.clone()))
    }
}

impl<Own, T: Mirror<Own>> Mirror<Vec<Own>> for Vec<T> {
    fn own(&self) -> Vec<Own> {
        self.iter().map(T::own).collect()
    }

    fn released(own: &Vec<Own>) -> Option<Self> {
        Some(own.iter().filter_map(T::released).collect())
    }
}

impl<Own: Ord, T: Mirror<Own> + Ord> Mirror<BTreeSet<Own>> for BTreeSet<T> {
    fn own(&self) -> BTreeSet<Own> {
        self.iter().map(T::own).collect()
    }

    fn released(own: &BTreeSet<Own>) -> Option<Self> {
        Some(own.iter().filter_map(T::released).collect())
    }
}

/// The released form of a collection, without the elements that have none.
pub(super) fn released<Own, T: Mirror<Own> + Default>(own: &Own) -> T {
    T::released(own).unwrap_or_default()
}

/// Declares a released enum that mirrors the one of the same name in the module `own`.
macro_rules! mirror_enum {
    ($(#[$meta:meta])* $name:ident {
        $($variant:ident $(($($(#[$attribute:meta])* $field:ident: $type:ty),*))? $({ $($named:ident: $named_type:ty,)* })?,)*
    }) => {
        $(#[$meta])*
        #[allow(missing_docs)]
        pub enum $name {
            $($variant $(($($(#[$attribute])* $type),*))? $({ $($named: $named_type,)* })?,)*
        }

        impl Mirror<own::$name> for $name {
            fn own(&self) -> own::$name {
                match self {
                    $(Self::$variant $(($($field),*))? $({ $($named,)* })? => {
                        own::$name::$variant $(($($field.own()),*))? $({ $($named: $named.own(),)* })?
                    })*
                }
            }

            #[allow(unreachable_patterns)]
            fn released(value: &own::$name) -> Option<Self> {
                match value {
                    $(own::$name::$variant $(($($field),*))? $({ $($named,)* })? => {
                        Some(Self::$variant $(($(Mirror::released($field)?),*))? $({ $($named: Mirror::released($named)?,)* })?)
                    })*
                    _ => None,
                }
            }
        }
    };
}

/// Like `mirror_enum`, for a struct. With a final `..Default::default()`, the core's struct may have more fields.
macro_rules! mirror_struct {
    ($(#[$meta:meta])* $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* $(..$rest:expr)? }) => {
        $(#[$meta])*
        #[allow(missing_docs)]
        pub struct $name {
            $($(#[$attribute])* pub $field: $type,)*
        }

        impl Mirror<own::$name> for $name {
            #[allow(clippy::needless_update)]
            fn own(&self) -> own::$name {
                own::$name { $($field: self.$field.own(),)* $(..$rest)? }
            }

            fn released(value: &own::$name) -> Option<Self> {
                Some(Self { $($field: Mirror::released(&value.$field)?,)* })
            }
        }
    };
}
