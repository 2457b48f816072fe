//! Runs OVN's databases.

fn main() {}
