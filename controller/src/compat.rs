//! Former paths and names of public items. Code in this crate must not use them.
#![allow(missing_docs)]

use std::time::Duration;

use controller_core::model::datapath::Datapath;

use crate::flags::Flags;
use crate::flags::settings::SettingError;
use crate::flags::syntax::{Type, parse_bool, parse_duration};

pub use controller_core::commit::claims;
pub use controller_core::model::{facts, io, strings, verify};
pub use controller_core::{commit, compile, desired, engine, ipam, pipeline as core, publish};

pub use crate::api::{diagnostics, health};
pub use crate::ovn::northbound as nb_io;
pub use crate::telemetry::{logs, metrics};

pub mod chassis {
    pub use crate::ovn::chassis::{RemovalBackoff as Patience, *};
    pub use crate::telemetry::metrics::{NodeChassis, Nodes};
}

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

pub mod objects {
    pub use controller_core::model::objects::{Vm as Machine, *};
}

pub mod lease {
    pub use crate::kube::leader_election::{LeaderGuard as Authority, *};
}

pub mod stores {
    pub use controller_core::model::keys::StoreKey;
    pub use controller_core::stores::*;
}

pub mod view {
    pub use controller_core::compile::{Compile, View};
    pub use controller_core::model::view::{
        Allocation as Lease, AllocationStatus as LeaseState, FailoverState as Standing,
        RetainedView as KeptView, VmView as MachineView, *,
    };
}

pub mod watch {
    pub use controller_core::model::decode;
    pub use controller_core::model::objects::fingerprint;

    pub use crate::kube::watch::*;
    pub use crate::telemetry::metrics::{Statuses, WatchStatus};

    pub fn plural(kind: controller_core::model::facts::Kind) -> &'static str {
        kind.plural()
    }
}

pub mod world {
    pub use controller_core::model::keys::ReadKey;
    pub use controller_core::world::{PendingEvent as News, *};
}

impl metrics::Shared {
    pub fn observe(&self, input: &io::Input) {
        self.observe_update(&input.clone().into());
    }
}

impl Flags {
    /// # Errors
    /// If `--service-shards`, `OVS_DATAPATH_TYPE` or `OVERLAY_MTU` is invalid.
    pub fn datapath(&self, env: impl Fn(&str) -> Option<String>) -> Result<Datapath, SettingError> {
        Ok(Datapath::from(&self.core_config(env)?))
    }
}

#[doc(hidden)]
#[allow(deprecated)]
impl Flags {
    #[deprecated = "a misspelt name reads as empty; use `Settings`"]
    pub fn text(&self, name: &str) -> &str {
        self.texts.iter().find(|(flag, _)| flag.name == name).map_or("", |(_, text)| text)
    }

    #[deprecated = "a misspelt name reads as false; use `Settings`"]
    pub fn bool(&self, name: &str) -> bool {
        parse_bool(self.text(name)).unwrap_or(false)
    }

    #[deprecated = "a misspelt name reads as zero; use `Settings`"]
    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    #[deprecated = "a misspelt name reads as zero; use `Settings`"]
    pub fn duration(&self, name: &str) -> Duration {
        let unit = match crate::flags::table::find(name).map(|flag| flag.ty) {
            Some(Type::Duration(unit)) => unit,
            _ => 1_000,
        };
        parse_duration(self.text(name), unit).unwrap_or_default()
    }
}
