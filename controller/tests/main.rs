//! The integration tests as one program, which builds much faster than one per file.
//! Select a file by its module: `cargo test --test integration NAME::`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod adoption;
mod bandwidth;
mod blackhole;
mod chassis;
mod costs;
mod diagnostics;
mod external;
mod fake;
mod forwarding;
mod groups;
mod isolation;
mod leader_election;
mod link_costs;
mod networks;
mod node_recompute;
mod northd;
mod policies;
mod process;
mod rig;
mod routing;
mod scale;
mod stored;
mod team_costs;
mod watch;
mod zone_limits;
