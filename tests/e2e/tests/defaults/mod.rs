//! Isolation holds with the default settings.

mod affinity;
mod aliases;
mod client_addresses;
mod invalid_packets;
mod masquerading;
mod revoked_streams;
mod stored_rules;
mod tenant_dns;
mod tenants;
mod widened;
