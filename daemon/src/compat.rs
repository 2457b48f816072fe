//! Former paths and names of public items. Code in this crate must not use them.
//!
//! Each `in_*` module is glob-imported by the module it is named after.
#![allow(missing_docs)]

use std::time::Duration;

use crate::pod::plug::Stage;
use crate::telemetry::metrics::Metrics;

pub(crate) mod in_root {
    pub use crate::api::{conncheck, diagnostics, file_guard as keep, health, readiness, server};
    pub use crate::base::{changes, flags, socket, supervise};
    pub use crate::host::{hostnet, install, netlink, sys};
    pub use crate::node::{daemons, hostloop, mtu};
    pub use crate::ovs::openflow;
    pub use crate::pod::{attachments, mirror, portloop, trim};
    pub use crate::run::{cleanup, preflight};
    pub use crate::telemetry::{logs, metrics};

    pub mod exit {
        pub use crate::node::external_port::{
            DesiredPort as Wish, ExternalPort as Exit, NetnsDir as Place, *,
        };
    }

    pub mod firewall {
        pub use crate::host::firewall::{DesiredTable as WantedTable, *};
    }

    pub mod frame {
        pub use crate::kube::Subscriptions as Objects;
        pub use crate::node::reconcile::{Pace, Scheduler as Frame};
    }

    pub mod heal {
        pub use crate::host::drift::{POLL_INTERVAL as LOOK, listen, look};
    }

    pub mod parts {
        pub use crate::node::context::NodeContext as NodeParts;
    }

    pub mod plug {
        pub use crate::pod::plug::{Timeouts as Patience, orphans as lost, *};

        pub mod memory {
            pub use crate::pod::plug::port_cache::{OwnChanges as Own, PortCache as Memory};
        }

        pub mod wanted {
            pub use crate::pod::plug::desired::{DesiredInterface as Wanted, *};
        }
    }

    pub mod qos {
        pub use crate::pod::qos::{Enforcement as Hold, QosReconciler as Keeper, QosStatus as Book, *};
    }

    pub mod shortcut {
        pub use crate::node::underlay_lb::UnderlayLb as Shortcut;

        pub mod wish {
            pub use crate::node::underlay_lb::desired::{DesiredFlows as Wishes, desired_flows as wishes, *};
        }
    }

    pub mod steps {
        pub use crate::base::failpoint::{FailpointHook as Death, dying};
    }

    pub mod told {
        pub use crate::base::log_dedup::LogDedup as Told;
    }

    pub mod underlay {
        pub use crate::node::underlay::*;

        pub mod member {
            pub use crate::node::underlay::member::{DesiredNetwork as Wish, *};
        }
    }
}

pub(crate) mod in_gateway {
    pub use crate::gateway::DefaultVpcTracker as Home;
}

pub(crate) mod in_kube {
    pub use crate::kube::{
        ExternalGatewayView as ExternalGatewayFacts, IpView as IpFacts, NodeView as NodeFacts,
        OvnEipView as OvnEipFacts, OwnNodeView as OwnNodeFacts, Pinning as Kept, PodView as PodFacts,
        Projection as Fact, ProviderNetworkView as ProviderNetworkFacts, Reflector as Reflection,
        ServiceCidrView as ServiceCidrFacts, ServiceView as ServiceFacts, Snapshot as Loaded,
        SubnetView as SubnetFacts, VlanView as VlanFacts,
    };
}

pub(crate) mod in_node {
    pub use crate::node::init::{Initialiser, Inputs, Join, NodeStatus, StepError as NotYet, acted};
    pub use crate::ovs::OVN0;

    pub mod tunnel {
        pub use crate::node::init::tunnel::{NicSelector as Wish, selector as wish, *};
    }
}

impl Metrics {
    #[doc(hidden)]
    pub fn gave_up_waiting(&self, stage: Stage, took: Duration) {
        self.waited_for_annotations(took, stage == Stage::WaitRoute);
    }
}
