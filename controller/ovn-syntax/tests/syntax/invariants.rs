//! What must hold for every input. The property tests and the fuzz targets share this file.

use ovn_syntax::{DhcpOptions, Error, Family, Match, RaConfigs};

pub fn check_match(text: &str) {
    let parsed = match Match::parse(text) {
        Ok(parsed) => parsed,
        Err(error) => return check_message(&error),
    };
    let rendered = parsed.as_str();
    assert_eq!(Match::parse(rendered).as_ref(), Ok(&parsed));
    assert!(!rendered.contains(['\n', '\r', '\0']), "{rendered:?}");
    if !text.trim().contains(['\n', '\r']) && !text.contains("//") {
        assert_eq!(rendered, text.trim());
    }
    // The parenthesis that northd opens is closed by northd's and by no other.
    let mut depth = 0_usize;
    for c in code(rendered).chars() {
        match c {
            '(' => depth += 1,
            ')' => depth = depth.checked_sub(1).expect("closes northd's parenthesis"),
            _ => assert_ne!(c, ';', "{rendered:?}"),
        }
    }
    assert_eq!(depth, 0, "{rendered:?}");
}

pub fn check_dhcp(text: &str) {
    for family in [Family::V4, Family::V6] {
        let (options, errors) = DhcpOptions::parse(family, text);
        errors.iter().for_each(check_message);
        for (_, value) in options.iter() {
            assert!(!value.contains(char::is_control), "{value:?}");
            let code = code(value);
            let items = code.strip_prefix('{').and_then(|inner| inner.strip_suffix('}'));
            let others = if items.is_some() { ".:/, " } else { ".:" };
            let numbers = consists_of(items.unwrap_or(&code), others) && !value.contains("/*");
            assert!(numbers || (code == "\"" && value.starts_with('"') && value.ends_with('"')), "{value:?}");
        }
        let again: String = options.iter().map(|(name, value)| format!("{name}={value},")).collect();
        assert_eq!(DhcpOptions::parse(family, &again), (options, vec![]));
    }
}

pub fn check_ra(text: &str) {
    let (settings, errors) = RaConfigs::parse(text);
    errors.iter().for_each(check_message);
    for (name, value) in settings.iter() {
        // northd puts no quotes around `rdnss`.
        assert!(consists_of(value, if name == "rdnss" { ".:" } else { ".:/,_-" }), "{value:?}");
    }
    let again: String = settings.iter().map(|(name, value)| format!("{name}=\"{value}\",")).collect();
    assert_eq!(RaConfigs::parse(&again), (settings, vec![]));
}

fn check_message(error: &Error) {
    let message = error.to_string();
    assert!(message.len() < 250 && !message.contains(char::is_control), "{message:?}");
}

fn consists_of(text: &str, others: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

/// `text` without comments and with one `"` for each string, found without the crate's lexer.
/// Panics if a string or comment would reach beyond `text`.
fn code(text: &str) -> String {
    let (mut code, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        if c == '/' && chars.as_str().starts_with('*') {
            chars = chars.as_str()[1..].split_once("*/").expect("open comment").1.chars();
            continue;
        }
        assert!(c != '/' || !chars.as_str().starts_with('/'), "line comment in {text:?}");
        code.push(c);
        let mut quoted = c == '"';
        while quoted {
            match chars.next().expect("open string") {
                '"' => quoted = false,
                '\\' => _ = chars.next(),
                _ => {}
            }
        }
    }
    code
}
