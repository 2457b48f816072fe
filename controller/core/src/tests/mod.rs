//! Tests of the whole pipeline.

mod golden;
pub(crate) mod kube_ovn_database;
pub(crate) mod sim;

/// The controller's allocator. The tests spend an eighth of their time in that of libc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
