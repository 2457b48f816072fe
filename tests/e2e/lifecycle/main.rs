//! Tests that install, upgrade, migrate or break a whole cluster. Each creates its own lab.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod density;
mod distributions;
mod dpdk;
mod egress;
mod flows;
mod ha;
mod interconnection;
mod kernel;
mod kubevirt;
mod migrate;
mod neighbors;
mod nodes;
mod overload;
mod ovn;
mod package;
mod platforms;
mod plugins;
mod racks;
mod secondary;
mod soak;
mod storage;
mod upgrade;
mod versions;
