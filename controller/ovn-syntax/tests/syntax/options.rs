//! Examples of DHCP options and RA settings. `real_options` gives the valid ones to OVN.

use ovn_syntax::{DhcpOptions, Error, Family, MAX_OPTIONS, MAX_OPTIONS_LEN, RaConfigs};
use rstest::rstest;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum List {
    V4,
    V6,
    Ra,
}
use List::{Ra, V4, V6};

impl List {
    pub(crate) fn parse(self, text: &str) -> (Vec<(&'static str, String)>, Vec<Error>) {
        let owned = |(name, value): (&'static str, &str)| (name, value.to_owned());
        if let Some(family) = self.family() {
            let (options, errors) = DhcpOptions::parse(family, text);
            (options.iter().map(owned).collect(), errors)
        } else {
            let (settings, errors) = RaConfigs::parse(text);
            (settings.iter().map(owned).collect(), errors)
        }
    }

    pub(crate) fn names(self) -> Vec<&'static str> {
        self.family()
            .map_or_else(|| RaConfigs::names().collect(), |family| DhcpOptions::names(family).collect())
    }

    fn family(self) -> Option<Family> {
        match self {
            V4 => Some(Family::V4),
            V6 => Some(Family::V6),
            Ra => None,
        }
    }
}

/// Name, value and its rendering, if that differs.
pub(crate) const VALID: &[(List, &str, &str, Option<&str>)] = &[
    (V4, "lease_time", "4294967295", None),
    (V4, "lease_time", "0xe10", None),
    (V4, "lease_time", r#""3600""#, Some("3600")),
    (V4, "ip_forward_enable", "1", None),
    (V4, "server_mac", "00:00:00:2E:2F:B8", None),
    (V4, "server_id", "{169.254.0.254}", Some("169.254.0.254")),
    (V4, "dns_server", "8.8.8.8", None),
    (V4, "dns_server", "{10.96.0.10}", None),
    (V4, "dns_server", "{ 8.8.8.8, 1.1.1.1 }", None),
    (V4, "dns_server", "{8.8.8.8;1.1.1.1}", Some("{8.8.8.8,1.1.1.1}")),
    (V4, "dns_server", "8.8.8.8; 1.1.1.1", Some("{8.8.8.8,1.1.1.1}")),
    (V4, "dns_server", "{8.8.8.8 // a\n 1.1.1.1,}", Some("{8.8.8.8,1.1.1.1}")),
    (V4, "classless_static_route", "{30.0.0.0/24,10.0.0.10, 0.0.0.0/0,10.0.0.1}", None),
    (V4, "classless_static_route", "{30.0.0.1;10.0.0.10}", Some("{30.0.0.1,10.0.0.10}")),
    (V4, "domain_name", "lab.test", Some(r#""lab.test""#)),
    (V4, "domain_name", r#""lab.test""#, None),
    (V4, "hostname", r#""a, b={\"); next; /* ^x \u00e9""#, None),
    (V4, "wpad", "http://lab.test/a?b=c", Some(r#""http://lab.test/a?b=c""#)),
    (V4, "tftp_server", "10.0.0.9", None),
    (V4, "tftp_server", r#""10.0.0.9""#, None),
    (V4, "tftp_server", "boot.lab.test", Some(r#""boot.lab.test""#)),
    (V4, "domain_search_list", r#""a.test,b.test""#, None),
    (V4, "domain_search_list", "{a.test; b.test.}", Some(r#""a.test,b.test.""#)),
    (V4, "domain_search_list", r#"{"a.test", "b.test"}"#, Some(r#""a.test,b.test""#)),
    (V6, "server_id", "00:00:00:2E:2F:C5", None),
    (V6, "dhcpv6_stateless", "True", None),
    (V6, "dns_server", "{FD00::53;fd00:0::54}", Some("{FD00::53,fd00:0::54}")),
    (V6, "domain_search", "lab.test", Some(r#""lab.test""#)),
    (V6, "fqdn", r#""vm.lab.test""#, None),
    (Ra, "address_mode", "dhcpv6_stateless", None),
    (Ra, "router_preference", "high", Some("HIGH")),
    (Ra, "send_periodic", "true", None),
    (Ra, "max_interval", "30", None),
    (Ra, "mtu", "1400", None),
    (Ra, "rdnss", "fd00::53", None),
    (Ra, "dnssl", "lab.test", None),
    (Ra, "dnssl", r#""a.test,b.test""#, Some("a.test,b.test")),
    (Ra, "route_info", "HIGH-fd01::/48", None),
    (Ra, "route_info", "{HIGH-fd01::/48;low-fd02::1}", Some("HIGH-fd01::/48,LOW-fd02::1")),
];

#[test]
fn valid_values_are_rendered() {
    for (list, name, value, rendered) in VALID {
        let expected = vec![(*name, rendered.unwrap_or(value).to_owned())];
        assert_eq!(list.parse(&format!("{name}={value}")), (expected, vec![]));
    }
}

#[rstest]
#[case(V4, "lease_time=1h", "option lease_time: expected a number")]
#[case(V4, "lease_time=4294967296", "from 0 to 4294967295")]
#[case(V4, "lease_time=0x100000000000000000000000000000001", "from 0 to 4294967295")]
#[case(V4, "lease_time=60); next; /*", "option lease_time")]
#[case(V4, "lease_time=^variable", "option lease_time")]
#[case(V4, "router_discovery=2", "from 0 to 1")]
#[case(V4, "router=10.0.0.1/24", "option router: expected an IPv4 address")]
#[case(V4, "dns_server={8.8.8.8,fd00::53}", "option dns_server")]
#[case(V4, "dns_server={8.8.8.8", "option dns_server")]
#[case(V4, "dns_server={}", "option dns_server")]
#[case(V4, "server_id={10.0.0.1,10.0.0.2}", "option server_id")]
#[case(V4, "server_mac=0:0:0:0:0:9", "a MAC address")]
#[case(V4, "classless_static_route={10.1.0.0/16}", "in pairs")]
#[case(V4, "classless_static_route={10.1.0.0/255.0.255.0,10.0.0.1}", "in pairs")]
#[case(V4, "tftp_server=10.0.0.256", "an IPv4 address")]
#[case(V4, "hostname=two words", "text in double quotes")]
#[case(V4, r#"hostname="a"); next; /*"#, "after the closing quote")]
#[case(V4, r#"hostname="a\""#, "no closing quote")]
#[case(V4, "hostname=\"a\0\"", "control character")]
#[case(V4, "domain_search_list=a..test", "domain names")]
#[case(V4, "dns_servers=8.8.8.8", "unknown option dns_servers; did you mean dns_server?")]
#[case(V4, "offerip=10.0.0.9", "unknown option offerip")]
#[case(V4, "lease_time", "lease_time is not of the form option=value")]
#[case(V4, "lease_time=", "not of the form")]
#[case(V4, "=1", "not of the form")]
#[case(V6, "server_id=10.0.0.1", "a MAC address")]
#[case(V6, "lease_time=60", "unknown option lease_time")]
#[case(V6, "dhcpv6_stateless=1", "true or false")]
#[case(V6, "fqdn={a.test,b.test}", "one domain name")]
#[case(Ra, "address_mode=stateful", "slaac, dhcpv6_stateful or dhcpv6_stateless")]
#[case(Ra, "max_interval=30s", "option max_interval")]
#[case(Ra, "mtu=1000", "from 1280")]
#[case(Ra, "rdnss={fd00::1,fd00::2}", "one IPv6 address")]
#[case(Ra, r#"dnssl=a.test"); next; /*"#, "option dnssl")]
#[case(Ra, "route_info=fd01::/48", "HIGH-2001:db8::/48")]
#[case(Ra, "route_info=LOW-fd01::/129", "option route_info")]
#[case(Ra, "send_periodical=true", "did you mean send_periodic?")]
fn invalid_entries_are_named(#[case] list: List, #[case] text: &str, #[case] part: &str) {
    let (options, errors) = list.parse(text);
    assert_eq!(options, []);
    assert!(matches!(&errors[..], [error] if error.to_string().contains(part)), "{errors:?}");
}

#[rstest]
#[case("lease_time=60,mtu=1400")]
#[case(" mtu = 1400 , ,lease_time= 60,\n")]
#[case("lease_time=60\nmtu=1400\n")]
#[case("lease_time=60 mtu =1400")]
#[case("mtu=9000,lease_time=60,mtu=1400")]
fn entries_are_split(#[case] text: &str) {
    assert_eq!(V4.parse(text), (vec![("lease_time", "60".into()), ("mtu", "1400".into())], vec![]));
}

#[test]
fn invalid_entries_leave_the_valid_ones() {
    let (options, errors) = V4.parse("lease_time=1h,mtu=1400,router=here");
    assert_eq!(options, [("mtu", "1400".into())]);
    assert_eq!(errors.len(), 2);
}

#[test]
fn blank_text_is_empty_and_valid() {
    let ((options, dhcp_errors), (settings, ra_errors)) =
        (DhcpOptions::parse(Family::V4, " \n"), RaConfigs::parse(""));
    assert!(options.is_empty() && settings.is_empty());
    assert_eq!((dhcp_errors, ra_errors), (vec![], vec![]));
}

/// `item` repeated `most` times is the longest valid value; `#` stands for a serial number.
#[rstest]
#[case(V4, "hostname", "a", 255)]
#[case(V6, "bootfile_name", "a", 1024)]
#[case(V4, "dns_server", "10.0.0.1,", 63)]
#[case(V4, "classless_static_route", "10.1.0.0/24,10.0.0.1,", 31)]
#[case(V4, "domain_search_list", "n#.lab.test,", 41)]
#[case(Ra, "dnssl", "n#.lab.test,", 18)]
#[case(Ra, "route_info", "LOW-fd#::/48,", 32)]
fn values_are_limited(#[case] list: List, #[case] name: &str, #[case] item: &str, #[case] most: usize) {
    let errors = |count: usize| {
        let items: String = (0..count).map(|n| item.replace('#', &format!("{n:02}"))).collect();
        list.parse(&format!("{name}={{{items}}}")).1.len()
    };
    assert_eq!((errors(most), errors(most + 1)), (0, 1));
}

#[rstest]
#[case(format!("mtu=1400{}", " ".repeat(MAX_OPTIONS_LEN - 8)), " ")]
#[case("mtu=1400,".repeat(MAX_OPTIONS), "mtu=1400")]
fn lists_are_limited(#[case] longest: String, #[case] more: &str) {
    assert_eq!(V4.parse(&longest).1, []);
    let (options, errors) = V4.parse(&(longest + more));
    assert_eq!(options, []);
    assert!(matches!(&errors[..], [error] if error.to_string().contains("the limit is")), "{errors:?}");
}
