//! Conversions between a released type and the core's own type of the same shape.

use std::net::IpAddr;
use std::sync::Arc;

use crate::model::dependencies::{Name, PortName};
use crate::model::facts::{Kind, ObjectRef, RowKey};
use crate::model::view::Selecting;
use crate::model::watched::Protocol;

/// A released type whose values all exist in `Own` too.
pub(super) trait Mirror<Own>: Sized {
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

shared!(Arc<str>, &'static str, u16, IpAddr, Kind, Name, ObjectRef, PortName, Protocol, RowKey, Selecting);

/// Declares a released enum that mirrors the one of the same name in the module `own`.
macro_rules! mirror_enum {
    ($(#[$meta:meta])* $name:ident { $($variant:ident $(($($(#[$attribute:meta])* $field:ident: $type:ty),*))?,)* }) => {
        $(#[$meta])*
        #[allow(missing_docs)]
        pub enum $name {
            $($variant $(($($(#[$attribute])* $type),*))?,)*
        }

        impl Mirror<own::$name> for $name {
            fn own(&self) -> own::$name {
                match self {
                    $(Self::$variant $(($($field),*))? => own::$name::$variant $(($($field.own()),*))?,)*
                }
            }

            #[allow(unreachable_patterns)]
            fn released(value: &own::$name) -> Option<Self> {
                match value {
                    $(own::$name::$variant $(($($field),*))? => Some(Self::$variant $(($(Mirror::released($field)?),*))?),)*
                    _ => None,
                }
            }
        }
    };
}
