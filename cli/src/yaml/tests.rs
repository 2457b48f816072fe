//! The expected values are those that kubectl reads.

use std::path::Path;

use anyhow::Result;
use rstest::rstest;
use serde_json::{Value, json};

use super::text::MAX_BYTES;
use super::tree::{self, MAX_DEPTH};
use super::{read_objects, read_values, to_string};

fn with_file<T>(content: impl AsRef<[u8]>, read: impl Fn(&Path) -> Result<T>) -> Result<T, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    read(file.path()).map_err(|error| format!("{error:#}"))
}

fn objects(content: impl AsRef<[u8]>) -> Result<Vec<Value>, String> {
    with_file(content, read_objects)
}

fn values(content: impl AsRef<[u8]>) -> Result<Value, String> {
    with_file(content, |file| read_values(file, &|_| false))
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

fn nested(levels: usize, inner: &str) -> String {
    format!("{}{inner}{}", "[".repeat(levels), "]".repeat(levels))
}

#[rstest]
#[case::utf8_with_mark("\u{feff}a: é😀\n---\nb: 1\n".into())]
#[case::mark_before_separator("\u{feff}---\na: é😀\n---\nb: 1\n".into())]
#[case::joined_files("\u{feff}a: é😀\n---\n\u{feff}b: 1\n".into())]
#[case::utf16_le(utf16("\u{feff}a: é😀\r\n---\r\nb: 1\r\n", u16::to_le_bytes))]
#[case::utf16_be(utf16("\u{feff}a: é😀\n---\nb: 1", u16::to_be_bytes))]
#[case::latin1_comment([b"# caf\xe9\n", "a: é😀\n---\nb: 1".as_bytes()].concat())]
#[case::empty_documents("---\n# none\n---\na: é😀\n...\n--- # next\nb: 1\n---\n".into())]
#[case::json_series("{\n\t\"a\":\t\"\\u00e9\\ud83d\\ude00\"\n}\n{\"b\":1}".into())]
#[case::flow_style("{a: é😀}\n---\n{\"b\": 1}".into())]
#[case::list("kind: List\nitems:\n- a: é😀\n- b: 1\n---\nkind: List".into())]
fn files_are_read_however_they_were_saved(#[case] content: Vec<u8>) {
    assert_eq!(objects(content).unwrap(), [json!({"a": "é😀"}), json!({"b": 1})]);
}

#[rstest]
#[case("[yes, Y, On, TRUE, no, n, OFF, False]", json!([true, true, true, true, false, false, false, false]))]
#[case("['yes', \"on\", oN, !!str no, !other 5, ! 5]", json!(["yes", "on", "oN", "no", "5", "5"]))]
#[case("[~, Null, 'null', !!int '5']", json!([null, null, "null", 5]))]
#[case("[010, 0o17, 0x1F, -0b11, 1_000, +3, 08, 0]", json!([8, 15, 31, -3, 1000, 3, 8, 0]))]
#[case("[1e3, 1.0, 1., .5, -1.5, 1e21]", json!([1000, 1, 1, 0.5, -1.5, 1e21]))]
#[case("[18446744073709551615, -9223372036854775808]", json!([u64::MAX, i64::MIN]))]
#[case("[1:30, 2001-01-01, 10.0.0.1, _1, -inf, 0x+1]", json!(["1:30", "2001-01-01", "10.0.0.1", "_1", "-inf", "0x+1"]))]
#[case("{1: a, yes: b, 010: c, '<<': d}", json!({"1": "a", "true": "b", "8": "c", "<<": "d"}))]
#[case("|\n  yes", json!("yes\n"))]
fn scalars_follow_yaml_1_1(#[case] yaml: &str, #[case] expected: Value) {
    assert_eq!(values(format!("a: {yaml}")).unwrap()["a"], expected);
}

#[rstest]
#[case("{<<: *one, b: 3}", json!({"a": 1, "b": 3}))]
#[case("{b: 3, <<: *one}", json!({"a": 1, "b": 1}))]
#[case("{<<: [*one, *two]}", json!({"a": 1, "b": 1, "c": 2}))]
#[case("{<<: {<<: *two, c: 3}}", json!({"b": 2, "c": 3}))]
fn merges_are_expanded(#[case] yaml: &str, #[case] expected: Value) {
    let read = values(format!("one: &one {{a: 1, b: 1}}\ntwo: &two {{b: 2, c: 2}}\nmerged: {yaml}"));
    assert_eq!(read.unwrap()["merged"], expected);
}

#[test]
fn comments_are_skipped() {
    let yaml =
        format!("a: # one\n{}  - 1 # two\n  # three\n  - [2, # four\n    3]\n", "  # many\n".repeat(500));
    assert_eq!(values(yaml).unwrap(), json!({"a": [1, [2, 3]]}));
}

#[test]
fn the_charts_own_files_are_read_unchanged() {
    let defaults = read_values(Path::new("../deploy/chart/values.yaml"), &|_| false).unwrap();
    assert_eq!(defaults, crate::manifests::defaults().unwrap());

    let definitions = crate::manifests::stream(&crate::manifests::definitions().unwrap());
    assert_eq!(objects(&definitions).unwrap(), crate::manifests::parse(&definitions).unwrap());
}

#[test]
fn a_repeated_key_wins_and_is_noticed() {
    let parsed = tree::parse("a: {b: 1}\n<<: {c: 1}\nc: 2\na: {d: 1}", &|_| false).unwrap();

    assert_eq!(parsed.documents, [json!({"a": {"d": 1}, "c": 2})]);
    let repeated: Vec<_> = parsed.repeated_keys.iter().map(|it| (it.key.as_str(), it.line)).collect();
    assert_eq!(repeated, [("a", 4)]);
}

#[test]
fn the_items_of_a_typed_list_get_its_type() {
    let read =
        objects("{apiVersion: kubeovn.io/v1, kind: VpcList, items: [{spec: {}}]}\n---\nkind: AllowList");

    let vpc = json!({"apiVersion": "kubeovn.io/v1", "kind": "Vpc", "spec": {}});
    assert_eq!(read.unwrap(), [vpc, json!({"kind": "AllowList"})]);
}

#[rstest]
#[case("", json!({}))]
#[case("a: 1\n---\n", json!({"a": 1}))]
#[case("a: {b: 1, c: [1]}\n---\na: {c: [2], d: null}", json!({"a": {"b": 1, "c": [2], "d": null}}))]
fn the_documents_of_a_values_file_are_merged(#[case] yaml: &str, #[case] expected: Value) {
    assert_eq!(values(yaml).unwrap(), expected);
}

#[rstest]
#[case("a: 1\nb: c: d".into(), "line 2: invalid YAML in column 5")]
#[case("a: *b".into(), "line 1: invalid YAML")]
#[case("a: &a [*a]".into(), "inside its own anchor")]
#[case("a:\n  <<: 1".into(), "line 2: `<<` needs a map")]
#[case("a: {{ .Values.a }}".into(), "if it is a template")]
#[case("a: !!int b".into(), "does not fit its tag !!int")]
#[case("- a".into(), "not a YAML map")]
#[case(b"a: 1\nb: caf\xe9".into(), "line 2 is not valid UTF-8")]
#[case(utf16("a: 1", u16::to_le_bytes), "save the file as UTF-8")]
#[case(b"\xff\xfea\0:".into(), "ends within a UTF-16 character")]
fn mistakes_are_named(#[case] content: Vec<u8>, #[case] message: &str) {
    let error = values(content).unwrap_err();
    assert!(error.contains(message), "{error}");
}

#[rstest]
#[case::brackets(nested(MAX_DEPTH + 1, ""))]
#[case::many_brackets(nested(100_000, ""))]
#[case::json(format!("{{\"a\": {}}}", nested(100_000, "")))]
#[case::blocks("- ".repeat(100_000))]
#[case::merges("{<<: ".repeat(200) + "{}" + &"}".repeat(200))]
#[case::alias(format!("- &a {}\n- {}", nested(50, ""), nested(50, "*a")))]
fn deep_nesting_is_refused(#[case] yaml: String) {
    let error = objects(yaml).unwrap_err();
    assert!(error.contains("nested more than 100 levels deep"), "{error}");
}

#[test]
fn the_limits_themselves_are_allowed() {
    objects(nested(MAX_DEPTH, "1")).unwrap();
    objects(format!("- &a {}\n- {}", nested(50, ""), nested(49, "*a"))).unwrap();
    super::text::read(&*vec![b' '; MAX_BYTES]).unwrap();
}

#[test]
fn an_endless_file_is_refused() {
    let error = super::text::read(std::io::repeat(b' ')).unwrap_err();
    assert_eq!(error.to_string(), "the file is larger than 16 MiB");
}

#[rstest]
#[case::values("a".to_owned(), "more than 1000000 keys and values")]
#[case::text("a".repeat(100_000), "larger than 16 MiB")]
fn aliases_count_toward_the_size(#[case] seed: String, #[case] message: &str) {
    let mut yaml = format!("- &a0 {seed}\n");
    for level in 0..12 {
        yaml += &format!("- &a{} [{}]\n", level + 1, format!("*a{level}, ").repeat(10));
    }

    let error = objects(yaml).unwrap_err();
    assert!(error.contains(message), "{error}");
}

#[test]
fn written_strings_stay_strings() {
    let value = json!({
        "é": ["é", "yes", "n", "1_000", "010", "0X1f", "true", "1e3", "", "no more", "a\nyes\n"],
        "on": [true, null, 8, -1.5],
    });

    let yaml = to_string(&value).unwrap();
    assert_eq!(values(&yaml).unwrap(), value, "{yaml}");
    assert!(yaml.contains("- no more\n"), "{yaml}");
}
