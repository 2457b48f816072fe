//! The stages that turn the facts of units into writes. A module imports only those declared before it.

pub(crate) mod engine;

pub(crate) mod desired;

pub(crate) mod commit;

pub(crate) mod publish;
