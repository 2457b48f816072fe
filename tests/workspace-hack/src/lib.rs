//! Enables the features that otherwise only dev-dependencies enable, so that `cargo build --workspace` and
//! `cargo test --workspace` share every artifact. No crate depends on this one, so releases do not get them.
