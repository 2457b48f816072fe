//! The integration tests as one program, which builds much faster than one per file.
//! Select a file by its module: `cargo test --test integration NAME::`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod adoption;
mod chassis;
mod diagnostics;
mod external;
mod fake;
mod forwarding;
mod lease;
mod networks;
mod policies;
mod process;
mod rig;
mod routing;
mod scale;
mod silence;
mod stored;
mod watch;
