//! The paths at which earlier releases had their public items.
#![allow(missing_docs)]

pub use controller_core::commit::claims;
pub use controller_core::model::{facts, io, objects, strings, verify};
pub use controller_core::{commit, compile, desired, engine, ipam, pipeline as core, publish, stores};

pub use crate::api::{diagnostics, health};
pub use crate::kube::leader_election as lease;
pub use crate::ovn::{chassis, northbound as nb_io};
pub use crate::telemetry::{logs, metrics};

pub mod events {
    pub use controller_core::model::reasons::{KUBE_OVN_REASONS as CONTRACT_REASONS, OWN_REASONS};

    pub use crate::kube::events::*;
}

pub mod gateways {
    pub use controller_core::model::io::UnreachableNodes as Silent;

    pub use crate::ovn::gateway_probe::*;
}

pub mod kube_io {
    pub use controller_core::model::resource;

    pub use crate::kube::client;
    pub use crate::kube::writer::*;
}

pub mod view {
    pub use controller_core::compile::{Compile, View};
    pub use controller_core::model::view::*;
}

pub mod watch {
    pub use controller_core::model::decode;
    pub use controller_core::model::objects::fingerprint;

    pub use crate::kube::watch::*;
}

pub mod world {
    pub use controller_core::model::keys::ReadKey;
    pub use controller_core::world::*;
}
