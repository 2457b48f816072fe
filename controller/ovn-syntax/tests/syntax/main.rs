//! Tests of the public API. Those named `real_*` need `WEIR_OVS_ROOT`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod generate;
#[allow(unreachable_pub, reason = "also the library of the fuzz targets")]
mod invariants;
mod matches;
mod options;
mod ovn;
mod properties;
mod real_matches;
mod real_options;
mod spelling;
