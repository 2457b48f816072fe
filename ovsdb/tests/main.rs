//! The tests against real servers as one program, which builds much faster than one per file.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod cluster;
mod commit_errors;
mod control;
mod cuts;
mod facts;
mod faults;
mod mirror;
mod network;
mod parity;
mod protocol;
mod real_server;
mod replica;
mod sessions;
mod support;
mod tls;
mod wire;
