//! A public item is a promise, so each new one must be listed in `additions.txt`.

use anyhow::Result;
use released::declarations::{self, Declarations, Shape};
use released::{Entries, repository, snapshot};

/// A declaration without its file, but with its crate.
fn unplaced(line: &str) -> (Option<&str>, Option<&str>) {
    (line.split("/src/").next(), line.split_once(' ').map(|(_, item)| item))
}

fn problems(current: &Declarations, released: &Entries, listed: &str) -> Vec<String> {
    let mut listed: Entries = listed.lines().map(str::to_owned).collect();
    listed.retain(|line| !line.is_empty() && !line.starts_with('#'));
    let moved: Vec<_> =
        released.iter().filter(|line| !current.contains_key(*line)).map(|line| unplaced(line)).collect();

    let mut problems = Vec::new();
    for (line, shape) in current {
        if released.contains(line) || moved.contains(&unplaced(line)) {
            continue;
        }
        if !listed.remove(line) {
            problems.push(format!("make it pub(crate), or list it: {line}"));
        } else if *shape == Shape::Exhaustive {
            problems.push(format!("make it #[non_exhaustive]: {line}"));
        }
    }
    problems.extend(listed.iter().map(|line| format!("it is listed, but not new: {line}")));
    problems
}

#[test]
fn new_public_items_are_listed() -> Result<()> {
    let current = declarations::of_workspace(&repository())?;
    let released = snapshot("public.txt")?;
    assert!(current.len() > released.len() / 2, "only {} declarations were found", current.len());

    let problems = problems(&current, &released, include_str!("../additions.txt"));
    assert!(
        problems.is_empty(),
        "the code disagrees with tests/released/additions.txt:\n{}",
        problems.join("\n")
    );
    Ok(())
}

#[test]
fn unlisted_exhaustive_and_stale_items_fail_but_moved_ones_pass() -> Result<()> {
    let code =
        "pub fn moved() {} pub fn listed() {} pub fn unlisted() {} pub struct Closed { pub map: Map<A, B> }";
    let current = declarations::of_file("a/src/new.rs", code)?;
    let released = Entries::from(["a/src/old.rs fn moved".into(), "b/src/old.rs fn unlisted".into()]);
    let listed = "a/src/new.rs fn listed\na/src/new.rs struct Closed\na/src/new.rs fn gone";

    let expected = [
        "make it pub(crate), or list it: a/src/new.rs fn unlisted",
        "make it #[non_exhaustive]: a/src/new.rs struct Closed",
        "it is listed, but not new: a/src/new.rs fn gone",
    ];
    assert_eq!(problems(&current, &released, listed), expected);
    Ok(())
}

#[test]
fn every_form_of_public_item_is_found() -> Result<()> {
    let code = "
        pub use a::{b::{C, D as E}, f::*};
        pub const SIZE: u32 = 1 << 4;
        pub mod inner { pub type Alias = fn(u8); }
        pub struct Partly { pub shown: u8, hidden: u8 }
        impl<F: Fn() -> u8> Partly<F> { pub const fn new() {} pub(crate) fn own() {} }
        #[non_exhaustive] pub enum Growing { One { a: u8 }, Two(u8) }
        pub trait Job { fn run(&self); }
        mirror! { pub struct Mirrored(u8); }
        #[macro_export] macro_rules! exported { () => {} }
        pub(crate) struct Private { pub field: u8 }
        #[cfg(test)] mod tests { pub fn helper() {} }
    ";
    let found = declarations::of_file("", code)?;

    let found: Vec<_> = found.keys().map(|line| line.trim()).collect();
    let expected = "const SIZE, enum Growing, fn Job::run, fn Partly::new, macro exported, member Growing::One, \
        member Growing::Two, member Partly::shown, mod inner, struct Mirrored, struct Partly, trait Job, \
        type inner::Alias, use C, use E, use f::*";
    assert_eq!(found.join(", "), expected);
    Ok(())
}
