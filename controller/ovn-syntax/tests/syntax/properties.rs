//! No input panics, every rendering parses to itself, and none leaves its position.

use proptest::prelude::*;

use crate::generate::{a_match, an_option_list, config};
use crate::invariants::{check_dhcp, check_match, check_ra};
use crate::options::List;

proptest! {
    #![proptest_config(config(2000))]

    #[test]
    fn matches(text in a_match()) {
        check_match(&text);
    }

    #[test]
    fn dhcp_options(text in prop_oneof![an_option_list(List::V4), an_option_list(List::V6)]) {
        check_dhcp(&text);
    }

    #[test]
    fn ra_settings(text in an_option_list(List::Ra)) {
        check_ra(&text);
    }

    #[test]
    fn arbitrary_text(text in "(?s).{0,60}") {
        check_match(&text);
        check_match(&format!("inport == \"{text}\""));
        check_dhcp(&format!("hostname={text}"));
        check_dhcp(&format!("bootfile_name=\"{text}\""));
        check_ra(&format!("dnssl={text}"));
    }
}
