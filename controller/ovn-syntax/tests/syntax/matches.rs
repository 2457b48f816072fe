//! Examples of matches. `real_matches` gives the same ones to OVN.

use ovn_syntax::{MAX_MATCH_LEN, MAX_MATCH_NESTING, Match};
use rstest::rstest;

pub(crate) const VALID: &[&str] = &[
    "1",
    "!0",
    "ip4.src == 10.78.1.5",
    "ip4.src==10.0.0.1/8&&ip4.dst!=10.0.0.0/255.0.255.0",
    "ip6.src == fd00::/64 || ip6.dst == ::ffff:10.0.0.1",
    "eth.src == aa:bb:cc:00:00:00/ff:ff:ff:00:00:00",
    "ip4 && (tcp.dst == {80, 443,} || udp.dst == {53 853})",
    "1024 <= tcp.src < 0x8000",
    "9 > udp.dst >= 1",
    "{1, 2} == ip.proto",
    "!(ip.proto != 6)",
    "!(!tcp)",
    "!tcp.dst",
    "!ct.est && !ip4.mcast && reg0[3]",
    "ip4.dst[24..31] == 10",
    "eth.type[0..15] == 0x800",
    "tcp.flags == 0/0x12",
    "outport == @ovn.sg.web && ip4.src == {$ovn.sg.web_ip4, 10.0.0.1}",
    r#"inport == {"a.b", "q\"\\ ) // \u00e9\ud83d\ude00", @group}"#,
    r#"!is_chassis_resident("cr-port")"#,
    "ip4\t&&  /* ) \" // */ tcp",
];

/// Each with a part of its message.
pub(crate) const INVALID: &[(&str, &str)] = &[
    (" \n", "match is empty"),
    ("/* all */", "match is empty"),
    ("ip4.src = 10.78.1.5", "use == instead of ="),
    ("tcp = 1", "use == instead of ="),
    ("tcp.dst in {80}", "use == instead of in"),
    ("ip4 and tcp", "use && instead of and"),
    ("(tcp OR udp)", "use || instead of OR"),
    ("not ct.est", "use ! instead of not"),
    ("ip4 & tcp", "use && instead of &"),
    ("tcp | udp", "use || instead of |"),
    ("ip4.source == 10.0.0.1", "unknown field ip4.source; did you mean ip4.src?"),
    ("ip.dst == 10.0.0.1", "did you mean ip4.dst?"),
    ("TCP", "did you mean tcp?"),
    ("anything", "unknown field anything; ovn-sb(5)"),
    ("ip4.src == $pool-name", "$pool-name: set names have dots for dashes; write $pool.name"),
    ("inport == @1st", "a letter, _ or . must follow @"),
    (r#"ip4.src == "10.0.0.1""#, "remove the quotes"),
    ("ip4.src == @web", "$web_ip4"),
    ("inport == web", "port name in double quotes"),
    ("inport == $web", "port name in double quotes"),
    ("inport == 'web'", "use double quotes"),
    (r#"inport == "web"#, "no closing quote"),
    (r#"inport == "a\x""#, "invalid escape"),
    (r#"inport == "\u0000""#, "invalid escape"),
    (r#"inport == "\ud83d""#, "invalid escape"),
    (r#"inport != "web""#, "inport cannot be negated"),
    ("ip4 && tcp || udp", "&& and || are mixed"),
    ("!tcp", "tcp cannot be negated"),
    ("!(ip4 && ct.new)", "ip4 cannot be negated"),
    ("ip.proto != 6", "ip.proto cannot be negated"),
    ("!tcp.dst == 80", "needs parentheses"),
    ("!!ct.new", "expected a field after !"),
    ("ip.ttl < 5", "cannot be compared by < or >"),
    ("tcp.dst < {80}", "set in braces"),
    ("ip4.dst > 10.0.0.0/8", "masked value"),
    ("1 < tcp.dst > 5", "low <= tcp.dst <= high"),
    ("tcp.dst == 80-90", "write a range"),
    ("tcp.dst == 80,443", "write a list"),
    ("tcp.dst == {}", "expected a value after {"),
    ("tcp.dst == {80", "the match ends"),
    ("tcp.dst", "expected a comparison"),
    ("2", "expected a comparison"),
    ("tcp.dst == 65536", "65536 needs 17 bits, but tcp.dst has 16"),
    ("ip4.src == fd00::1", "needs 128 bits"),
    ("tcp.dst == 080", "leading zeros"),
    ("xxreg0 == 18446744073709551616", "too large"),
    ("reg0 == 0x", "invalid hexadecimal"),
    ("ip4.src == 10.0.0.256", "10.0.0.256 is not a number"),
    ("ip4.src == 10.0.0.0/33", "prefix length up to 32"),
    ("ip4.src == 10.0.0.0 /8", "without a space"),
    ("tcp.dst[16]", "no bit 16"),
    ("tcp.dst[3..1] == 0", "write tcp.dst[1..3]"),
    ("ip.proto[0]", "cannot be selected"),
    ("is_chassis_resident(port)", "port name in double quotes"),
    ("(ip4", "expected ) after ip4"),
    ("ip4) || (1", "no matching ("),
    ("ip4 &&", "expected a field after &&"),
    ("ip4; next;", "found ;"),
    ("ip4 /* a\n */", "on the same line"),
    ("ip4 # web", "instead of #"),
    ("ip4\u{a0}&& tcp", "unexpected character at \\u{a0}"),
];

pub(crate) fn nested(depth: usize) -> String {
    format!("{}ip4{}", "(".repeat(depth), ")".repeat(depth))
}

fn message(text: &str) -> String {
    Match::parse(text).unwrap_err().to_string()
}

#[test]
fn valid_matches_are_kept_as_written() {
    for text in VALID {
        assert_eq!(Match::parse(text).map(|parsed| parsed.to_string()).as_deref(), Ok(*text));
    }
}

#[test]
fn messages_name_the_cause() {
    for (text, part) in INVALID {
        assert!(message(text).contains(part), "{text:?}: {}", message(text));
    }
}

#[rstest]
#[case(" ip4.src == 10.78.1.5\n", "ip4.src == 10.78.1.5")]
#[case("ip4 &&\n  tcp\r\n", "ip4 &&   tcp")]
#[case("ip4 // all of it", "ip4")]
#[case("// web\nip4 // )\n&& tcp", "ip4  && tcp")]
fn line_breaks_and_line_comments_are_removed(#[case] text: &str, #[case] expected: &str) {
    assert_eq!(Match::parse(text).unwrap().as_str(), expected);
}

#[test]
fn references_are_listed_once() {
    let text = r#"ip4.src == {$b, $a.x} && $b != ip4.dst && inport == {@g, "$c"} /* @h */"#;
    let parsed = Match::parse(text).unwrap();
    assert_eq!(parsed.address_sets().collect::<Vec<_>>(), ["a.x", "b"]);
    assert_eq!(parsed.port_groups().collect::<Vec<_>>(), ["g"]);
}

#[test]
fn tests_of_the_invalid_state_are_found() {
    let found = |text| Match::parse(text).unwrap().may_require_invalid();
    for text in
        ["ct.inv", "ip4 && (tcp || ct.inv)", "!(!ct.inv)", "1 == ct.inv", "ct_state[4]", "!ct.inv || ct.inv"]
    {
        assert!(found(text), "{text}");
    }
    for text in ["ip4 /* ct.inv */", "!ct.inv && ct.new", "!(ct.inv || ct.new)"] {
        assert!(!found(text), "{text}");
    }
}

#[test]
fn text_that_ovn_parses_but_cannot_use_is_refused() {
    assert!(message("icmp4.frag_mtu == 1400").contains("not matched"));
    assert!(message("ip4 && ip.dscp == 46").contains("would cover every DSCP"));
    assert!(message("ip4 /* \0 */").contains("NUL"));
}

#[test]
fn nesting_is_limited() {
    Match::parse(&nested(MAX_MATCH_NESTING)).unwrap();
    for depth in [MAX_MATCH_NESTING + 1, 500_000] {
        assert_eq!(message(&nested(depth)), "parentheses are nested more than 99 deep");
    }
}

#[test]
fn length_is_limited() {
    let mut text = format!("ip4.src == {{{}}}", "10.0.0.1, ".repeat(100_000));
    text.push_str(&" ".repeat(MAX_MATCH_LEN - text.len()));
    Match::parse(&text).unwrap();
    assert!(message(&format!("{text} ")).contains("the limit is 1048576"));
}

#[test]
fn long_input_gets_a_short_message() {
    for start in ["", "$a-", "\"", "1", "/*", "ip4 ", "ip4.src == "] {
        assert!(message(&format!("{start}{}", "x".repeat(500_000))).len() < 200, "{start}");
    }
}
