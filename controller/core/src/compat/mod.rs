//! The released types that cannot grow, as adapters around the core's own. The stages must not use them.

#[macro_use]
mod mirror;
pub mod commit;
pub(crate) mod compile;
pub mod desired;
pub mod engine;
pub mod facts;
mod intake;
pub mod keys;
pub mod objects;
pub mod publish;
#[cfg(test)]
mod tests;

pub(crate) use mirror::Mirror;
