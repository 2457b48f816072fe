//! Former paths and names of public items. Code in this crate must not use them.
//!
//! Each `in_*` module is glob-imported by the module it is named after.
#![doc(hidden)]
#![allow(missing_docs)]

use std::time::Duration;

use crate::pod::plug::Stage;
use crate::telemetry::metrics::Metrics;

pub(crate) mod in_root {
    pub use crate::api::{conncheck, diagnostics, file_guard as keep, health, readiness, server};
    pub use crate::base::{changes, failpoint as steps, flags, log_dedup as told, socket, supervise};
    pub use crate::host::{drift as heal, firewall, hostnet, install, netlink, sys};
    pub use crate::node::{context as parts, daemons, external_port as exit, hostloop, mtu, underlay};
    pub use crate::ovs::openflow;
    pub use crate::pod::{attachments, mirror, portloop, qos, trim};
    pub use crate::run::{cleanup, preflight};
    pub use crate::telemetry::{logs, metrics};

    pub mod frame {
        pub use crate::kube::Subscriptions as Objects;
        pub use crate::node::reconcile::*;
    }

    pub mod plug {
        pub use crate::pod::plug::*;
        pub use crate::pod::plug::{desired as wanted, orphans as lost, port_cache as memory};
    }

    pub mod shortcut {
        pub use crate::node::underlay_lb::desired as wish;
        pub use crate::node::underlay_lb::*;
    }
}

pub(crate) mod in_node {
    pub use crate::node::init::*;
    pub use crate::ovs::OVN0;
}

impl Metrics {
    #[doc(hidden)]
    pub fn gave_up_waiting(&self, stage: Stage, took: Duration) {
        self.waited_for_annotations(took, stage == Stage::WaitRoute);
    }
}
