//! Gives the keywords of a spec their canonical spelling, so that later stages compare them exactly.
//!
//! The stored object keeps the user's spelling. An unknown word stays as it is, for its kind to report.

use serde_json::Value;

use crate::model::facts::Kind;

/// The path of a field, where `*` is any field and lists are implied, and its keywords. `a|b` reads `b` as `a`.
type Keywords = (&'static str, &'static [&'static str]);

const PLACEMENT: &[&str] = &["distributed", "centralized"];
const IP_TYPE: Keywords = ("ipType", &["ip", "vip"]);

/// The fields whose schema does not restrict them.
fn fields(kind: Kind) -> &'static [Keywords] {
    match kind {
        Kind::SecurityGroup => &[
            ("*.policy", &["allow", "drop|deny", "pass"]),
            ("*.ipVersion", &["ipv4", "ipv6"]),
            ("*.remoteType", &["address", "securityGroup"]),
            ("*.protocol", &["all", "icmp", "tcp", "udp"]),
        ],
        Kind::Subnet => &[("gatewayType", PLACEMENT)],
        Kind::Vpc => &[
            ("staticRoutes.policy", &["policyDst", "policySrc"]),
            ("policyRoutes.action", &["allow", "drop|deny", "reroute"]),
        ],
        Kind::SwitchLbRule | Kind::RouterLbRule => &[("sessionAffinity", &["None", "ClientIP"])],
        Kind::OvnEip => &[("type", &["nat", "lrp", "lsp"])],
        Kind::OvnFip => &[IP_TYPE, ("type", PLACEMENT)],
        Kind::OvnDnatRule => &[IP_TYPE],
        Kind::QosPolicy => &[
            ("bindingType", &["EIP", "NATGW"]),
            ("bandwidthLimitRules.direction", &["ingress", "egress"]),
            ("bandwidthLimitRules.matchType", &["ip"]),
        ],
        _ => &[],
    }
}

/// The JSON text of the corrected spec, if a word had to change.
pub(super) fn corrected(kind: Kind, spec: &str) -> Option<String> {
    let fields = Some(fields(kind)).filter(|fields| !fields.is_empty())?;
    let mut spec = serde_json::from_str(spec).ok()?;
    let changes: usize = fields.iter().map(|(path, words)| correct(&mut spec, path, words)).sum();
    (changes > 0).then(|| spec.to_string())
}

/// Returns the number of changed values.
fn correct(value: &mut Value, path: &str, words: &[&str]) -> usize {
    let (field, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Array(items) => items.iter_mut().map(|item| correct(item, path, words)).sum(),
        Value::Object(fields) => fields
            .iter_mut()
            .filter(|(name, _)| field == "*" || *name == field)
            .map(|(_, value)| correct(value, rest, words))
            .sum(),
        Value::String(text) if path.is_empty() => {
            let meant =
                words.iter().find(|word| word.split('|').any(|it| it.eq_ignore_ascii_case(text.trim())));
            let Some(word) = meant.and_then(|word| word.split('|').next()).filter(|word| word != text) else {
                return 0;
            };
            word.clone_into(text);
            1
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case(Kind::Subnet, r#"{"gatewayType":" Centralized"}"#, Some(r#"{"gatewayType":"centralized"}"#))]
    #[case(Kind::Subnet, r#"{"gatewayType":"centralized","vpc":"Centralized"}"#, None)]
    #[case(Kind::Subnet, r#"{"gatewayType":"Central"}"#, None)]
    #[case(
        Kind::Vpc,
        r#"{"policyRoutes":[{},{"action":"Deny"}]}"#,
        Some(r#"{"policyRoutes":[{},{"action":"drop"}]}"#)
    )]
    #[case(Kind::SecurityGroup, r#"{"note":"Allow","ingressRules":[{"remoteSecurityGroup":"deny"}]}"#, None)]
    fn only_known_words_of_keyword_fields_change(
        #[case] kind: Kind,
        #[case] spec: &str,
        #[case] want: Option<&str>,
    ) {
        assert_eq!(corrected(kind, spec).as_deref(), want);
    }
}
