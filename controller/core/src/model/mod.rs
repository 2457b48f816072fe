//! The data that the stages exchange: objects, views, facts, and the pipeline's inputs and outputs.

pub(crate) mod block_list;
pub(crate) mod capacity;
pub mod compiled;
pub mod config;
pub(crate) mod cost;
pub mod decode;
pub(crate) mod dependencies;
pub(crate) mod egress_ip;
pub(crate) mod host_addresses;
pub mod io;
pub mod isolation;
pub mod kinds;
pub(crate) mod labels;
pub(crate) mod links;
pub(crate) mod owner;
pub(crate) mod port_options;
pub(crate) mod projected;
pub mod reasons;
pub mod resource;
pub(crate) mod review;
pub(crate) mod selector;
pub(crate) mod settings;
pub(crate) mod strings;
pub mod validate;
pub mod verify;
pub mod watched;

pub use compiled::monitored_tables;
