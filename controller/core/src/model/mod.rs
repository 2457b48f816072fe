//! The data that the stages exchange: objects, views, facts, and the pipeline's inputs and outputs.

pub(crate) mod block_list;
pub(crate) mod compiled;
pub(crate) mod cost;
pub mod datapath;
pub mod decode;
pub(crate) mod dependencies;
pub mod io;
pub mod isolation;
pub(crate) mod kinds;
pub(crate) mod labels;
pub(crate) mod links;
pub(crate) mod owner;
pub(crate) mod port_options;
pub mod reasons;
pub mod resource;
pub(crate) mod review;
pub(crate) mod selector;
pub(crate) mod settings;
pub mod strings;
pub mod update;
pub mod validate;
pub mod verify;
pub mod view;
pub(crate) mod watched;

pub use crate::compat::{facts, keys, objects};
pub use compiled::monitored_tables;
