//! Splits text into the tokens of OVN's match and action language.

use std::ops::Range;

use crate::error::{Error, Excerpt, Result, error};
use crate::number::Number;
use crate::string;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    End,
    Name,
    Number(Number),
    String,
    /// `$name`
    AddressSet,
    /// `@name`
    PortGroup,
    /// `^name`
    Template,
    /// An operator, a bracket or a separator.
    Punctuation,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    /// The token as written, with its quotes or sigil.
    pub(crate) text: &'a str,
}

pub(crate) struct Lexer<'a> {
    text: &'a str,
    at: usize,
    /// The `//` comments passed so far, without their line breaks.
    pub(crate) line_comments: Vec<Range<usize>>,
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, at: 0, line_comments: Vec::new() }
    }

    pub(crate) fn next(&mut self) -> Result<Token<'a>> {
        self.skip_blanks()?;
        let rest = &self.text[self.at..];
        let number = || Number::scan(rest).map(|(number, len)| (Kind::Number(number), len));
        let (kind, len) = match rest.as_bytes() {
            [] => (Kind::End, 0),
            [b'"', ..] => (Kind::String, string::scan(rest, |_| {})?),
            [b'$', ..] => (Kind::AddressSet, reference_len(rest)?),
            [b'@', ..] => (Kind::PortGroup, reference_len(rest)?),
            [b'^', ..] => (Kind::Template, reference_len(rest)?),
            [b'0'..=b'9', ..] | [b':', b':', ..] => number()?,
            [b'a'..=b'f' | b'A'..=b'F', ..] if starts_with_address(rest) => number()?,
            [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..] => (Kind::Name, name_len(rest)),
            [b'=' | b'!' | b'<' | b'>', b'=', ..]
            | [b'&', b'&', ..]
            | [b'|', b'|', ..]
            | [b'.', b'.', ..] => (Kind::Punctuation, 2),
            [byte, ..] if b"(){}[]<>=!,;-".contains(byte) => (Kind::Punctuation, 1),
            _ => return Err(invalid_character(rest)),
        };
        self.at += len;
        Ok(Token { kind, text: &rest[..len] })
    }

    /// Skips white space and comments.
    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            let rest = &self.text[self.at..];
            self.at += match rest.as_bytes() {
                [b' ' | b'\t'..=b'\r', ..] => 1,
                [b'/', b'/', ..] => {
                    let len = rest.find('\n').unwrap_or(rest.len());
                    self.line_comments.push(self.at..self.at + len);
                    len
                }
                [b'/', b'*', ..] => match rest[2..].split_once("*/") {
                    Some((comment, _)) if !comment.contains('\n') => comment.len() + 4,
                    _ => return Err(error!("comment {} needs */ on the same line", Excerpt(rest))),
                },
                _ => return Ok(()),
            };
        }
    }
}

/// Whether a word that starts with a letter is a MAC or IPv6 address.
fn starts_with_address(text: &str) -> bool {
    text.bytes().find(|b| !b.is_ascii_hexdigit()) == Some(b':')
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'.'
}

fn name_len(text: &str) -> usize {
    text.bytes().take_while(|b| is_name_byte(*b)).count()
}

/// Length of a sigil and the name after it.
fn reference_len(text: &str) -> Result<usize> {
    let name = &text[1..];
    let len = name.bytes().take_while(|b| is_name_byte(*b) || *b == b'-').count();
    let word = &text[..=len];
    if len == 0 || name.starts_with(|c: char| c.is_ascii_digit() || c == '-') {
        Err(error!("invalid name {}: a letter, _ or . must follow {}", Excerpt(word), &text[..1]))
    } else if word.contains('-') {
        let fixed = word.replace('-', ".");
        Err(error!(
            "invalid name {}: set names have dots for dashes; write {}",
            Excerpt(word),
            Excerpt(&fixed)
        ))
    } else {
        Ok(word.len())
    }
}

fn invalid_character(text: &str) -> Error {
    match text.chars().next() {
        Some(c @ ('&' | '|')) => error!("use {c}{c} instead of {c}"),
        Some('\'') => error!("use double quotes instead of single quotes at {}", Excerpt(text)),
        Some('#') => error!("use /* */ instead of # for a comment"),
        Some('/') => error!("unexpected / at {}; a mask follows its value without a space", Excerpt(text)),
        _ => error!("unexpected character at {}", Excerpt(text)),
    }
}
