//! Tuning of the glibc allocator.
//!
//! By default it creates an arena per thread (and namespaces are entered on short-lived threads), and raises its
//! trim threshold after each large allocation. Both waste memory that pods could use.

#[cfg(target_env = "gnu")]
mod gnu {
    /// Heaps: one per worker thread.
    const ARENAS: libc::c_int = 2;
    /// Allocations of at least this size use `mmap` and are returned when freed.
    const MAPPED: libc::c_int = 64 * 1024;
    /// Free memory at a heap's end that goes back to the kernel.
    const TRIM: libc::c_int = 128 * 1024;

    /// Bounds what the allocator keeps. Call it first of all, before there are threads.
    pub fn bound_heap() {
        for (parameter, value) in
            [(libc::M_ARENA_MAX, ARENAS), (libc::M_MMAP_THRESHOLD, MAPPED), (libc::M_TRIM_THRESHOLD, TRIM)]
        {
            // SAFETY: takes two numbers. A refusal leaves the default, which works too.
            unsafe { libc::mallopt(parameter, value) };
        }
    }

    /// Returns free pages to the kernel. Takes milliseconds.
    pub fn trim_heap() {
        // SAFETY: takes a number; may be called at any time from any thread.
        unsafe { libc::malloc_trim(0) };
    }
}

#[cfg(not(target_env = "gnu"))]
mod other {
    /// Does nothing without glibc.
    pub fn bound_heap() {}

    /// Does nothing without glibc.
    pub fn trim_heap() {}
}

#[cfg(target_env = "gnu")]
pub use gnu::{bound_heap, trim_heap};
#[cfg(not(target_env = "gnu"))]
pub use other::{bound_heap, trim_heap};
