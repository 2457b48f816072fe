//! The released types that cannot grow, as adapters around the core's own. The stages must not use them.

#[macro_use]
mod mirror;
mod intake;
pub mod keys;
pub mod objects;
#[cfg(test)]
mod tests;
