//! Uses every released public item as another crate would. It only has to compile.
//!
//! An error here means that a change breaks callers of the last release; see README.md.
//! In each macro, the square brackets declare generic parameters.
#![allow(unused, deprecated, irrefutable_let_patterns, clippy::all)]

fn any<T>() -> T {
    unreachable!()
}

/// The paths can be imported.
macro_rules! paths {
    ($($tree:tt)*) => { const _: () = { use $($tree)*; }; };
}

/// Type-checks a block.
macro_rules! check {
    ([$($generics:tt)*] $body:block) => { const _: () = { fn check<$($generics)*>() $body }; };
}

/// The struct or variant has exactly these fields.
macro_rules! all_fields {
    ($generics:tt $path:path { $($field:tt: $ty:ty),* }) => {
        check!($generics { $path { $($field: any::<$ty>()),* }; });
    };
}

/// The struct or variant has at least these fields.
macro_rules! some_fields {
    ($generics:tt $path:path { $($field:tt: $ty:ty),* }) => {
        check!($generics { $(if let $path { $field: ref field, .. } = any() { let _: &$ty = field; })* });
    };
}

/// The enum has these variants, and no others unless `; _` follows.
macro_rules! variants {
    ($generics:tt $ty:ty, $path:path { $($name:ident $({$fields:tt})?),* $(; $rest:tt)? }) => {
        check!($generics {
            use $path as Enum;
            match any::<$ty>() { $(Enum::$name $({$fields})? => {})* $($rest => {})? }
        });
    };
}

/// The type implements these traits.
macro_rules! implements {
    ($ty:ty: $($traits:tt)*) => {
        const _: () = {
            trait Released: Sized + $($traits)* {}
            impl Released for $ty {}
        };
    };
}

/// The expression, which uses the parameters, has this type.
macro_rules! call {
    ([$($generics:tt)*] $parameters:tt $value:expr => $ty:ty) => {
        const _: () = { async fn check<$($generics)*> $parameters { let _: $ty = $value; } };
    };
}

/// The expression has this type.
macro_rules! value {
    ($generics:tt $value:expr => $ty:ty) => { call!($generics () $value => $ty); };
}

include!("../snapshots/rust/cni.txt");
include!("../snapshots/rust/cni_bench.txt");
include!("../snapshots/rust/controller.txt");
include!("../snapshots/rust/controller_bench.txt");
include!("../snapshots/rust/controller_core.txt");
include!("../snapshots/rust/crds.txt");
include!("../snapshots/rust/daemon.txt");
include!("../snapshots/rust/e2e.txt");
include!("../snapshots/rust/host.txt");
include!("../snapshots/rust/lab.txt");
include!("../snapshots/rust/logging.txt");
include!("../snapshots/rust/ovn_syntax.txt");
include!("../snapshots/rust/ovsdb.txt");
include!("../snapshots/rust/runtime.txt");
include!("../snapshots/rust/secure.txt");

// In release 381d3c4, but missing from 3d508cd.
value!([] any::<controller::ipam::Lease>() => controller::ipam::Allocation);
