//! The data that the stages exchange: objects, views, facts, and the pipeline's inputs and outputs.

pub(crate) mod block_list;
pub(crate) mod cost;
pub mod datapath;
pub mod decode;
pub(crate) mod extensions;
pub mod facts;
pub mod io;
pub mod isolation;
pub mod keys;
pub(crate) mod kinds;
pub(crate) mod labels;
pub(crate) mod links;
pub mod objects;
pub(crate) mod owner;
pub(crate) mod pool_settings;
pub(crate) mod port_options;
pub mod reasons;
pub mod resource;
pub(crate) mod review;
pub(crate) mod selector;
pub mod strings;
pub mod validate;
pub mod verify;
pub mod view;
