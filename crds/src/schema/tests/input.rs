//! Checks how every field of every spec treats what people type. New fields are covered without a change here.

use regex::Regex;
use rstest::rstest;
use serde_json::{Value, json};

use crate::KINDS;
use crate::schema::KEYWORDS;
use crate::spelling::normalize;

#[derive(Clone, Debug)]
struct Field {
    kind: &'static str,
    /// Field names, and `0` for the items of a list.
    path: Vec<String>,
    schema: Value,
}

impl Field {
    fn collect(self, into: &mut Vec<Self>) {
        let fields = self.schema["properties"].as_object().into_iter().flatten();
        let items = self.schema.get("items").map(|items| ("0", items));
        for (name, schema) in fields.map(|(name, schema)| (name.as_str(), schema)).chain(items) {
            let path = self.path.iter().cloned().chain([name.to_owned()]).collect();
            Self { kind: self.kind, path, schema: schema.clone() }.collect(into);
        }
        into.push(self);
    }

    /// What programs read if the field has this text.
    fn read(&self, text: &str) -> Value {
        let wrap = |inner, name: &String| if name == "0" { json!([inner]) } else { json!({ name: inner }) };
        let mut spec = self.path.iter().rev().fold(json!(text), wrap);
        normalize(self.kind, &mut spec);
        spec.pointer(&format!("/{}", self.path.join("/"))).unwrap().clone()
    }

    fn rules(&self, part: &str) -> Vec<&str> {
        let rules = self.schema["x-kubernetes-validations"].as_array().into_iter().flatten();
        rules.map(|rule| rule[part].as_str().unwrap()).collect()
    }

    fn admits(&self, text: &str) -> bool {
        let mut expressions = self.rules("rule").into_iter().filter_map(|rule| rule.split_once("matches(r'"));
        expressions.all(|(_, rest)| Regex::new(rest.strip_suffix("')").unwrap()).unwrap().is_match(text))
    }
}

fn fields() -> Vec<Field> {
    let mut fields = Vec::new();
    for info in KINDS.iter().filter(|info| info.kind != "IP") {
        Field { kind: info.kind, path: Vec::new(), schema: info.spec_schema() }.collect(&mut fields);
    }
    fields
}

#[test]
fn every_text_may_have_spaces_and_a_trailing_comma() {
    for field in fields().iter().filter(|field| field.schema["type"] == "string") {
        let verbatim = ["password", "match"].contains(&field.path.last().unwrap().as_str());
        assert_eq!(field.read(" x ,\n"), if verbatim { " x ,\n" } else { "x" }, "{field:?}");
        assert_eq!(field.read(","), ",", "{field:?}");
    }
}

#[test]
fn every_keyword_may_have_any_letter_case() {
    for field in fields() {
        assert!(field.schema.get("enum").is_none(), "use only_keywords: {field:?}");
        for forms in field.schema[KEYWORDS].as_array().into_iter().flatten() {
            let forms: Vec<&str> = forms.as_str().unwrap().split('|').collect();
            for typed in
                forms.iter().flat_map(|form| [form.to_lowercase(), format!(" {}, ", form.to_uppercase())])
            {
                assert!(field.admits(&typed), "{typed:?}: {field:?}");
                assert_eq!(field.read(&typed), forms[0], "{field:?}");
            }
            assert_eq!(field.admits("typo"), field.rules("rule").is_empty(), "{field:?}");
        }
    }
}

#[test]
fn no_refusal_prints_a_regular_expression() {
    for info in KINDS {
        let text = info.definition().to_string();
        assert!(!text.contains("\"pattern\"") && !text.contains("x-weir"), "{}", info.kind);
    }
    for field in fields() {
        assert!(!field.rules("message").concat().contains(['^', '$', '[', '\\', '|']), "{field:?}");
    }
}

#[test]
fn every_spec_refuses_unknown_fields_at_every_level() {
    for field in fields() {
        let Some(known) = field.schema["properties"].as_object() else { continue };
        let rule = field.rules("rule").into_iter().find(|rule| rule.contains("dyn(self)"));
        assert_eq!(rule.map(|rule| rule.matches("has(").count()), Some(known.len()), "{field:?}");
        assert_eq!(field.schema["x-kubernetes-preserve-unknown-fields"], true, "{field:?}");
    }
}

#[rstest]
#[case("Subnet", json!({"gatewayType": " Centralized"}), Some(json!({"gatewayType": "centralized"})))]
#[case("Subnet", json!({"gatewayType": "centralized", "vpc": "Centralized"}), None)]
#[case("Subnet", json!({"gatewayType": "Central"}), None)]
#[case("Vpc", json!({"policyRoutes": [{}, {"action": "Deny"}]}), Some(json!({"policyRoutes": [{}, {"action": "drop"}]})))]
#[case("SecurityGroup", json!({"note": "Allow", "ingressRules": [{"remoteSecurityGroup": "deny"}]}), None)]
#[case("BgpConf", json!({"holdTime": 30, "connectTime": "1M"}), Some(json!({"holdTime": "30", "connectTime": "1m"})))]
#[case("SwitchLBRule", json!({"vip": "10.0.0.1/32, fd00::1/128"}), Some(json!({"vip": "10.0.0.1,fd00::1"})))]
#[case("BgpConf", json!({"neighbours": ["10.0.0.0/24", "fd00::/32", "/32"]}), None)]
fn only_understood_values_change(#[case] kind: &str, #[case] typed: Value, #[case] changed: Option<Value>) {
    let mut spec = typed.clone();
    normalize(kind, &mut spec);
    assert_eq!(spec, changed.unwrap_or(typed));
}

#[rstest]
#[case("10.0.0.1-10.0.0.3", "10.0.0.1/32 10.0.0.2/31")]
#[case("fd00::2 .. fd00::3", "fd00::2/127")]
#[case("10.0.0.3-10.0.0.1", "invalid")]
#[case("10.0.0.1-fd00::1", "invalid")]
fn a_firewall_source_may_be_a_range(#[case] text: &str, #[case] expected: &str) {
    let rule = crate::HostRule { from: vec![text.into()], ..Default::default() };
    let sources = rule.sources().map(|source| source.map_or("invalid".into(), |net| net.to_string()));
    assert_eq!(Vec::from_iter(sources).join(" "), expected);
}
