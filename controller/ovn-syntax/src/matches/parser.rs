//! The grammar of matches.
//!
//! ```text
//! expression = operand { "&&" operand } | operand { "||" operand }
//! operand    = [ "!" ] atom | comparison
//! atom       = "(" expression ")" | field | "0" | "1" | "is_chassis_resident(" string ")"
//! comparison = field relation values | values relation field [ relation values ]
//! field      = name [ "[" bit [ ".." bit ] "]" ]
//! values     = value | "{" value [ "," ] { value [ "," ] } "}"
//! ```
//!
//! OVN replaces a template variable by its text on each chassis before it parses. Here one
//! can stand for an atom, a field or a value.

use std::collections::BTreeSet;
use std::ops::Range;

use super::MAX_MATCH_NESTING;
use super::comparison::{Field, Relation, Values, check};
use super::symbols::{self, Type};
use crate::error::{Error, Excerpt, Result, error};
use crate::lexer::{Kind, Lexer, Token};
use crate::number::Number;

/// What a valid match contains.
#[derive(Default)]
pub(super) struct Parsed<'a> {
    pub(super) address_sets: BTreeSet<&'a str>,
    pub(super) port_groups: BTreeSet<&'a str>,
    pub(super) line_comments: Vec<Range<usize>>,
    /// Tests of the invalid connection state, other than `!ct.inv`.
    pub(super) invalid_tests: usize,
}

pub(super) fn parse(text: &str) -> Result<Parsed<'_>> {
    let mut lexer = Lexer::new(text);
    let token = lexer.next()?;
    if token.kind == Kind::End {
        return Err(error!("match is empty; write an expression such as ip4.src == 10.0.0.0/8"));
    }
    let mut parser = Parser { lexer, token, previous: "", parsed: Parsed::default() };
    parser.expression(0, false)?;
    match parser.token.text {
        "" => Ok(Parsed { line_comments: parser.lexer.line_comments, ..parser.parsed }),
        ")" => Err(error!("the ) after {} has no matching (", Excerpt(parser.previous))),
        _ => Err(parser.expected("&& or ||")),
    }
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    /// The next token to consume.
    token: Token<'a>,
    /// The token before it, for messages.
    previous: &'a str,
    parsed: Parsed<'a>,
}

impl<'a> Parser<'a> {
    /// `depth` counts the enclosing parentheses; `negated` is true inside an odd number of `!`.
    fn expression(&mut self, depth: usize, negated: bool) -> Result<()> {
        self.operand(depth, negated)?;
        let first = self.token.text;
        while matches!(self.token.text, "&&" | "||") {
            if self.advance()?.text != first {
                return Err(error!("&& and || are mixed; add parentheses, as in a && (b || c)"));
            }
            self.operand(depth, negated)?;
        }
        Ok(())
    }

    fn operand(&mut self, depth: usize, negated: bool) -> Result<()> {
        let not = self.eat("!")?;
        let negated = negated != not;
        if self.eat("(")? {
            if depth == MAX_MATCH_NESTING {
                return Err(error!("parentheses are nested more than {MAX_MATCH_NESTING} deep"));
            }
            self.expression(depth + 1, negated)?;
            return self.expect(")");
        }
        if self.eat("is_chassis_resident")? {
            self.expect("(")?;
            if !matches!(self.token.kind, Kind::String | Kind::Template) {
                return Err(self.expected("a port name in double quotes"));
            }
            self.advance()?;
            return self.expect(")");
        }
        let compared = match self.token.kind {
            Kind::Name => self.field_first(negated)?,
            Kind::Template => self.template_first(negated)?,
            Kind::End | Kind::Punctuation if self.token.text != "{" => return Err(self.expected("a field")),
            _ => self.values_first(negated)?,
        };
        if not && compared {
            return Err(error!("! before a comparison needs parentheses, as in !(tcp.dst == 80)"));
        }
        Ok(())
    }

    /// A field, alone or compared. Returns whether it was compared.
    fn field_first(&mut self, negated: bool) -> Result<bool> {
        let field = self.field()?;
        if let Some(relation) = self.relation()? {
            check(&field, relation, &self.values()?, negated)?;
            return Ok(true);
        }
        if field.bits == 0 || (field.bits > 1 && !negated) || self.token.text == "=" {
            return Err(self.expected("a comparison such as =="));
        }
        let zero =
            Values { tokens: vec![Token { kind: Kind::Number(Number::ZERO), text: "0" }], braces: false };
        check(&field, Relation::NotEqual, &zero, negated)?;
        self.parsed.invalid_tests -= usize::from(negated && field.name == "ct.inv");
        Ok(false)
    }

    /// `0`, `1`, or a comparison that starts with its values. Returns whether it was a comparison.
    fn values_first(&mut self, negated: bool) -> Result<bool> {
        let boolean = matches!(self.token.text, "0" | "1");
        let values = self.values()?;
        match self.relation()? {
            Some(relation) => self.compared_field(&values, relation, negated).map(|()| true),
            None if boolean => Ok(false),
            None => Err(self.expected("a comparison such as ==")),
        }
    }

    /// A template variable, alone or compared. Returns whether it was compared.
    fn template_first(&mut self, negated: bool) -> Result<bool> {
        let values = Values { tokens: vec![self.token], braces: false };
        self.field()?;
        let Some(relation) = self.relation()? else { return Ok(false) };
        if matches!(self.token.kind, Kind::Name | Kind::Template) {
            self.compared_field(&values, relation, negated)?;
        } else {
            self.values()?;
        }
        Ok(true)
    }

    /// The field that follows `values` and `relation`, and the other end if this is a range.
    fn compared_field(&mut self, values: &Values, relation: Relation, negated: bool) -> Result<()> {
        let field = self.field()?;
        check(&field, relation, values, negated)?;
        match self.relation()? {
            None => Ok(()),
            Some(second) if second == relation && second.is_ordering() => {
                check(&field, second, &self.values()?, negated)
            }
            Some(_) => Err(error!("invalid range; write it as low <= {} <= high", Excerpt(field.name))),
        }
    }

    fn field(&mut self) -> Result<Field<'a>> {
        let kind = match self.token.kind {
            Kind::Name => Some(symbols::find(self.token.text)?),
            Kind::Template => None,
            _ => return Err(self.expected("a field")),
        };
        let name = self.advance()?.text;
        self.parsed.invalid_tests += usize::from(matches!(name, "ct.inv" | "ct_state"));
        let width = kind.map_or(usize::MAX, Type::bits);
        if !self.eat("[")? {
            return Ok(Field { name, kind, bits: width });
        }
        let low = self.bit()?;
        let high = if self.eat("..")? { self.bit()? } else { low };
        self.expect("]")?;
        let shown = Excerpt(name);
        if low > high {
            return Err(error!("invalid bit range; write {shown}[{high}..{low}]"));
        }
        if kind == Some(Type::Port) || matches!(kind, Some(Type::Nominal(_)) if high - low < width - 1) {
            return Err(error!("bits of {shown} cannot be selected; compare the whole field"));
        }
        if high >= width {
            return Err(error!("{shown} has no bit {high}; the highest is {}", width - 1));
        }
        Ok(Field { name, kind, bits: high - low + 1 })
    }

    fn bit(&mut self) -> Result<usize> {
        let Kind::Number(number) = self.token.kind else { return Err(self.expected("a bit number")) };
        let bit = number.decimal().and_then(|bit| usize::try_from(bit).ok());
        let bit = bit.ok_or_else(|| self.expected("a decimal bit number"))?;
        self.advance()?;
        Ok(bit)
    }

    fn relation(&mut self) -> Result<Option<Relation>> {
        let relation = Relation::of(self.token);
        if relation.is_some() {
            self.advance()?;
        }
        Ok(relation)
    }

    fn values(&mut self) -> Result<Values<'a>> {
        let braces = self.eat("{")?;
        let mut tokens = vec![self.value("a value")?];
        if braces {
            self.eat(",")?;
            while !self.eat("}")? {
                tokens.push(self.value("a value or }")?);
                self.eat(",")?;
            }
        }
        Ok(Values { tokens, braces })
    }

    fn value(&mut self, expected: &str) -> Result<Token<'a>> {
        let Token { kind, text } = self.token;
        match kind {
            Kind::Number(_) | Kind::String | Kind::Template => {}
            Kind::AddressSet => _ = self.parsed.address_sets.insert(&text[1..]),
            Kind::PortGroup => _ = self.parsed.port_groups.insert(&text[1..]),
            Kind::Name => {
                let name = Excerpt(text);
                return Err(error!(
                    "{name} is not a value; write a number, an address, a $set or a port name in double quotes"
                ));
            }
            Kind::End | Kind::Punctuation => return Err(self.expected(expected)),
        }
        self.advance()
    }

    fn advance(&mut self) -> Result<Token<'a>> {
        self.previous = self.token.text;
        Ok(std::mem::replace(&mut self.token, self.lexer.next()?))
    }

    fn eat(&mut self, text: &str) -> Result<bool> {
        if self.token.text == text { self.advance().map(|_| true) } else { Ok(false) }
    }

    fn expect(&mut self, text: &str) -> Result<()> {
        if self.eat(text)? { Ok(()) } else { Err(self.expected(text)) }
    }

    /// The error for an unexpected token, with the fix for habits from other languages.
    fn expected(&self, what: &str) -> Error {
        let found = Excerpt(self.token.text);
        let place = match self.previous {
            "" => "at the start".to_owned(),
            previous => format!("after {}", Excerpt(previous)),
        };
        let hint = match &*self.token.text.to_ascii_lowercase() {
            "" => return error!("expected {what} {place}, but the match ends there"),
            "=" | "in" | "eq" => return error!("use == instead of {found} {place}"),
            "and" => return error!("use && instead of {found} {place}"),
            "or" => return error!("use || instead of {found} {place}"),
            "," | ";" | "[" => "; write a list as {a, b}",
            "-" | ".." => "; write a range as low <= field <= high",
            _ => "",
        };
        error!("expected {what} {place}, found {found}{hint}")
    }
}
