//! The node's OVN programs and their connections to the databases.

pub(crate) mod certificate;
pub mod daemons;
pub(crate) mod database_clients;
pub(crate) mod database_guard;
pub(crate) mod version;
