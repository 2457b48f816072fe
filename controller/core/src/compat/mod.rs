//! The released types that cannot grow, as adapters around the core's own. The stages must not use them.

#[macro_use]
mod mirror;
pub mod commit;
pub(crate) mod compile;
pub mod datapath;
pub mod desired;
pub mod engine;
pub mod facts;
mod intake;
pub mod keys;
pub mod objects;
pub mod publish;
pub(crate) mod reader;
#[cfg(test)]
mod tests;
pub mod view;
pub(crate) mod world;
