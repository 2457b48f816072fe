//! Spelling suggestions.

use ovn_syntax::closest;
use rstest::rstest;

#[rstest]
#[case("cidrblock", Some("cidrBlock"))]
#[case("CIDRBLOCK", Some("cidrBlock"))]
#[case("cidr_block", Some("cidrBlock"))]
#[case("gatewya", Some("gateway"))]
#[case("gatewayTyp", Some("gatewayType"))]
#[case("excludeIP", Some("excludeIps"))]
#[case("vcp", Some("vpc"))]
#[case("mtu", None)]
#[case("description", None)]
#[case("", None)]
fn suggests_only_close_words(#[case] word: &str, #[case] expected: Option<&str>) {
    assert_eq!(closest(word, ["cidrBlock", "gateway", "gatewayType", "excludeIps", "vpc"]), expected);
}
