//! Parses and renders the value of a DHCP option by its type.
//!
//! A rendered value is one constant of OVN's language, or constants in braces. Each keeps
//! the user's spelling, so that rows that already work stay as they are.

use super::domains::{self, Encoding};
use super::{expected, unbrace, unquote};
use crate::error::{Excerpt, Result, error};
use crate::lexer::{Kind, Lexer};
use crate::number::{Format, Number};
use crate::string;

/// Most bytes in a DHCPv4 option.
const MAX_LEN: usize = 255;
/// As many IPv4 addresses as fit in one option. The same number of IPv6 addresses fits in a packet.
const MAX_ADDRESSES: usize = MAX_LEN / 4;

#[derive(Clone, Copy)]
pub(super) enum Type {
    /// An integer up to this value.
    Integer(u32),
    Address(Format),
    Addresses(Format),
    /// Pairs of an IPv4 network and its next hop.
    Routes,
    /// A string of up to this many bytes.
    Text(usize),
    /// An IPv4 address or a string.
    Host,
    Domain,
    Domains,
    /// `true` or `false`, which northd reads itself.
    Switch,
}

impl Type {
    pub(super) fn render(self, value: &str) -> Result<String> {
        match self {
            Self::Integer(max) => integer(value, max),
            Self::Address(format) => address(value, format),
            Self::Addresses(format) => addresses(value, format),
            Self::Routes => routes(value),
            Self::Text(max) => text(value, max),
            Self::Host if unbrace(value).bytes().all(|b| b.is_ascii_digit() || b == b'.') => {
                address(value, Format::Ipv4)
            }
            Self::Host => text(value, MAX_LEN),
            // An empty string is how to send an empty option.
            Self::Domain | Self::Domains if value == "\"\"" => Ok(value.to_owned()),
            Self::Domain => match domains::render(value, Encoding::Plain)? {
                name if name.contains(',') => Err(expected("one domain name", value)),
                name => Ok(format!("\"{name}\"")),
            },
            Self::Domains => Ok(format!("\"{}\"", domains::render(value, Encoding::Compressed)?)),
            Self::Switch => super::switch(value),
        }
    }
}

/// Numbers and how each was written.
struct List<'a> {
    source: &'a str,
    items: Vec<(Number, &'a str)>,
}

impl<'a> List<'a> {
    /// Reads one or more numbers. Quotes and braces around them, and commas or semicolons
    /// between them, are optional.
    fn parse(value: &'a str) -> Option<Self> {
        let source = unquote(value).trim();
        let mut lexer = Lexer::new(unbrace(source));
        let mut items = Vec::new();
        loop {
            let token = lexer.next().ok()?;
            match token.kind {
                Kind::Number(number) => items.push((number, token.text)),
                Kind::End => return (!items.is_empty()).then_some(Self { source, items }),
                _ if matches!(token.text, "," | ";") => {}
                _ => return None,
            }
        }
    }

    /// The spelling of the only item, if there is one item and it is `valid`.
    fn single(&self, valid: impl Fn(Number) -> bool) -> Option<String> {
        match self.items[..] {
            [(number, text)] if valid(number) => Some(text.to_owned()),
            _ => None,
        }
    }

    /// `a` or `{a,b}`; the source if it differs from that only by spaces between tokens.
    fn render(&self) -> String {
        let texts: Vec<&str> = self.items.iter().map(|(_, text)| *text).collect();
        let bare = texts.len() == 1 && !self.source.starts_with('{');
        let rendered = if bare { texts.concat() } else { format!("{{{}}}", texts.join(",")) };
        if self.source.replace(' ', "") == rendered { self.source.to_owned() } else { rendered }
    }
}

fn is_address(number: Number, format: Format) -> bool {
    number.format == format && number.mask.is_none()
}

fn address_name(format: Format) -> &'static str {
    match format {
        Format::Ipv6 => "an IPv6 address",
        Format::Mac => "a MAC address",
        _ => "an IPv4 address",
    }
}

fn integer(value: &str, max: u32) -> Result<String> {
    let valid = |number: Number| {
        matches!(number.format, Format::Decimal | Format::Hex)
            && number.mask.is_none()
            && number.bits <= 32
            && number.value <= max.into()
    };
    List::parse(value)
        .and_then(|list| list.single(valid))
        .ok_or_else(|| expected(&format!("a number from 0 to {max} without a unit"), value))
}

/// Never in braces: northd also pastes some of these into matches and assignments.
fn address(value: &str, format: Format) -> Result<String> {
    List::parse(value)
        .and_then(|list| list.single(|number| is_address(number, format)))
        .ok_or_else(|| expected(address_name(format), value))
}

fn addresses(value: &str, format: Format) -> Result<String> {
    let list = List::parse(value)
        .filter(|list| list.items.iter().all(|(number, _)| is_address(*number, format)))
        .ok_or_else(|| expected(&format!("{} or a list {{a,b}}", address_name(format)), value))?;
    if list.items.len() > MAX_ADDRESSES {
        return Err(error!("{} addresses are too many, the limit is {MAX_ADDRESSES}", list.items.len()));
    }
    Ok(list.render())
}

fn routes(value: &str) -> Result<String> {
    let invalid = || expected("networks and next hops in pairs, as in {10.1.0.0/16,10.0.0.1}", value);
    let list = List::parse(value).ok_or_else(invalid)?;
    let mut len = 0;
    for pair in list.items.chunks(2) {
        let [(network, _), (next_hop, _)] = *pair else { return Err(invalid()) };
        let mask = network.mask.map_or(u32::MAX, |mask| mask as u32);
        let is_prefix = mask.leading_ones() == mask.count_ones();
        if network.format != Format::Ipv4 || !is_prefix || !is_address(next_hop, Format::Ipv4) {
            return Err(invalid());
        }
        len += 1 + mask.count_ones().div_ceil(8) as usize + 4;
    }
    if len > MAX_LEN {
        return Err(error!("the routes need {len} bytes, the limit is {MAX_LEN}; use fewer routes"));
    }
    Ok(list.render())
}

/// A quoted string as it is; bare text in quotes.
fn text(value: &str, max: usize) -> Result<String> {
    let value = unbrace(value);
    if value.contains(char::is_control) {
        return Err(error!("{} contains a control character", Excerpt(value)));
    }
    let needs_quotes = |c: char| c.is_whitespace() || "\"'\\{}(),;".contains(c);
    let quoted = match value {
        _ if value.starts_with('"') => value.to_owned(),
        _ if value.is_empty() || value.contains(needs_quotes) => {
            return Err(expected("one word, or text in double quotes", value));
        }
        _ => format!("\"{value}\""),
    };
    let mut len = 0;
    if string::scan(&quoted, |c| len += c.len_utf8())? != quoted.len() {
        return Err(expected("nothing after the closing quote", value));
    }
    if len > max {
        return Err(error!("the text is {len} bytes long, the limit is {max}"));
    }
    Ok(quoted)
}
