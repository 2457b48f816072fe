//! Node selectors, in a spec or in the annotation [`keys::NODE_SELECTOR`].

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};

use crate::keys;

/// Parses the annotation's value. An empty one has no requirements.
///
/// # Errors
/// A message that names the term at fault.
pub fn parse(text: &str) -> Result<Vec<LabelSelectorRequirement>, String> {
    let mut depth = 0;
    let terms = text.trim().split_terminator(move |c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    });
    let parse = |term: &str| {
        requirement(term.trim()).ok_or_else(|| {
            let key = keys::NODE_SELECTOR;
            format!("annotation {key}: {term:?} is not a label selector such as rack=a or rack in (a,b)")
        })
    };
    terms.map(parse).collect()
}

/// One term in the syntax of `kubectl --selector`.
fn requirement(term: &str) -> Option<LabelSelectorRequirement> {
    let (key, operator, values) = if let Some((head, list)) = term.split_once('(') {
        let (key, word) = head.trim().split_once(' ')?;
        let operator = [("in", "In"), ("notin", "NotIn")]
            .into_iter()
            .find(|it| it.0.eq_ignore_ascii_case(word.trim()))?
            .1;
        (key, operator, Some(list.strip_suffix(')')?))
    } else if let Some((key, value)) = term.split_once("!=") {
        (key, "NotIn", Some(value))
    } else if let Some((key, value)) = term.split_once("==").or_else(|| term.split_once('=')) {
        (key, "In", Some(value))
    } else {
        term.strip_prefix('!').map_or((term, "Exists", None), |key| (key, "DoesNotExist", None))
    };
    let values = values.map(|list| list.split(',').map(|value| value.trim().to_owned()).collect());
    Some(LabelSelectorRequirement { key: key.trim().into(), operator: operator.into(), values })
        .filter(is_valid)
}

/// The requirements of a selector in a spec.
///
/// # Errors
/// A message that names the label at fault.
pub fn requirements(selector: &LabelSelector) -> Result<Vec<LabelSelectorRequirement>, String> {
    let labels = selector.match_labels.iter().flatten().map(|(key, value)| LabelSelectorRequirement {
        key: key.clone(),
        operator: "In".into(),
        values: Some(vec![value.clone()]),
    });
    let all: Vec<_> = labels.chain(selector.match_expressions.iter().flatten().cloned()).collect();
    match all.iter().find(|requirement| !is_valid(requirement)) {
        Some(invalid) => Err(format!(
            "the requirement for the label {:?} has an invalid key, operator or value",
            invalid.key
        )),
        None => Ok(all),
    }
}

/// Whether the API server would accept the requirement in a pod's affinity.
fn is_valid(LabelSelectorRequirement { key, operator, values }: &LabelSelectorRequirement) -> bool {
    let is_name = |text: &str, most: usize| {
        let marks = ['-', '_', '.'];
        text.len() <= most
            && text.trim_matches(marks) == text
            && text.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(&c))
    };
    let (prefix, name) = key.split_once('/').unwrap_or(("x", key));
    let values = values.as_deref().unwrap_or_default();
    let operators = if values.is_empty() { ["Exists", "DoesNotExist"] } else { ["In", "NotIn"] };
    operators.contains(&operator.as_str())
        && [(prefix, 253), (name, 63)].iter().all(|(part, most)| !part.is_empty() && is_name(part, *most))
        && values.iter().all(|value| is_name(value, 63))
}
