//! Seeded inputs: valid ones, and near misses made by editing those.

use ovn_syntax::symbol_names;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngSeed, TestRunner};

use crate::{matches, options};

#[rustfmt::skip]
const VALUES: &[&str] = &[
    "0", "1", "1", "2", "80", "255", "65535", "65536", "0x1", "0X00fF", "1/1", "0/1", "0/0x12", "3/0x12",
    "0x10/0xf0", "18446744073709551615", "0x100000000000000000000000000000000/0x1", "10.0.0.1",
    "10.0.0.1/8", "0.0.0.0/0", "10.0.0.0/4294967304", "10.0.0.0/0.0.255.0", "::", "fd00::1/64", "::/::ff",
    "::ffff:1.2.3.4", "1:2:3:4:5:6:7::", "aa:bb:cc:dd:ee:ff", "0:0x1:00:00:00:00",
    "00:00:00:00:00:01/00:00:00:00:00:01", "$set", "@group", r#""port""#, r#""\u00e9\n\udc00""#,
];

#[rustfmt::skip]
const FRAGMENTS: &[&str] = &[
    "(", ")", "{", "}", "[", "]", "!", "=", "<", ">", "&&", "||", "&", ",", ";", ".", "..", ":", "/", "-", "*",
    "//", "/*", "*/", "/**/", "\"", "\\", "'", "$", "@", " ", "\n", "\r", "\t", "\u{b}", "\u{1}", "é", "0", "1",
    "9", "f", "x", "_", "); next; ", "reg0 = 1",
];

/// Always the same cases, unless `PROPTEST_RNG_SEED` asks for others.
pub(crate) fn config(cases: u32) -> Config {
    let default = Config::default();
    let rng_seed = if default.rng_seed == RngSeed::Random { RngSeed::Fixed(1) } else { default.rng_seed };
    Config { cases, rng_seed, failure_persistence: None, ..default }
}

pub(crate) fn samples(strategy: impl Strategy<Value = String>, count: u32) -> Vec<String> {
    let mut runner = TestRunner::new(config(count));
    (0..count).map(|_| strategy.new_tree(&mut runner).unwrap().current()).collect()
}

fn edited(text: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    let insertion = prop_oneof![1 => Just(""), 3 => select(FRAGMENTS)];
    (text, vec((any::<Index>(), 0..3_usize, insertion), 0..3)).prop_map(|(text, edits)| {
        let mut chars: Vec<char> = text.chars().collect();
        for (at, removed, inserted) in edits {
            let at = at.index(chars.len() + 1);
            chars.splice(at..chars.len().min(at + removed), inserted.chars());
        }
        chars.into_iter().collect()
    })
}

/// Grammatical, but with any mix of types.
fn comparison() -> impl Strategy<Value = String> {
    let bits = select(&["", "", "", "", "", "[0]", "[1..7]", "[0..15]"][..]);
    let relation = || select(&["==", "==", "==", "!=", "<", "<=", ">", ">="][..]);
    let values = prop_oneof![
        4 => select(VALUES).prop_map(str::to_owned),
        1 => vec(select(VALUES), 1..3).prop_map(|values| format!("{{{}}}", values.join(", "))),
    ];
    (select(symbol_names().collect::<Vec<_>>()), bits, relation(), relation(), values, 0..6).prop_map(
        |(name, bits, first, second, values, shape)| match shape {
            0 => format!("{name}{bits}"),
            1 => format!("{values} {first} {name}{bits}"),
            2 => format!("1 {first} {name}{bits} {second} {values}"),
            _ => format!("{name}{bits} {first} {values}"),
        },
    )
}

pub(crate) fn a_match() -> impl Strategy<Value = String> {
    let valid = || select(matches::VALID).prop_map(str::to_owned);
    let expression = prop_oneof![comparison(), valid()].prop_recursive(3, 6, 2, |inner| {
        (inner.clone(), inner, 0..5).prop_map(|(a, b, shape)| match shape {
            0 => format!("!({a})"),
            1 => format!("!{a}"),
            2 => format!("{a} && {b}"),
            3 => format!("({a}) || ({b})"),
            _ => format!("{a} // note\n|| {b}"),
        })
    });
    prop_oneof![comparison(), expression.clone(), edited(expression), edited(valid())]
}

/// A list of examples, some with the value of another option.
pub(crate) fn an_option_list(list: options::List) -> impl Strategy<Value = String> {
    let examples: Vec<_> = options::VALID.iter().filter(|example| example.0 == list).collect();
    let entry = prop_oneof![
        select(examples).prop_map(|(_, name, value, _)| format!("{name}={value}")),
        (select(list.names()), select(options::VALID))
            .prop_map(|(name, other)| format!("{name}={}", other.2)),
    ];
    vec(edited(entry), 1..5).prop_map(|entries| entries.join(","))
}
