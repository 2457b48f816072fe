//! Type rules for comparing a field with values.

use super::symbols::Type;
use crate::error::{Excerpt, Result, error};
use crate::lexer::{Kind, Token};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Equal,
    NotEqual,
    /// `<` or `<=`
    Less,
    /// `>` or `>=`
    Greater,
}

impl Relation {
    pub(super) fn of(token: Token) -> Option<Self> {
        match token.text {
            "==" => Some(Self::Equal),
            "!=" => Some(Self::NotEqual),
            "<" | "<=" => Some(Self::Less),
            ">" | ">=" => Some(Self::Greater),
            _ => None,
        }
    }

    pub(super) fn is_ordering(self) -> bool {
        matches!(self, Self::Less | Self::Greater)
    }
}

/// A symbol, or some of its bits.
pub(super) struct Field<'a> {
    pub(super) name: &'a str,
    /// Unknown for a template variable.
    pub(super) kind: Option<Type>,
    /// How many bits are selected.
    pub(super) bits: usize,
}

/// One value, or a set in braces.
pub(super) struct Values<'a> {
    pub(super) tokens: Vec<Token<'a>>,
    pub(super) braces: bool,
}

/// Checks one comparison. `negated` is true inside an odd number of `!`.
pub(super) fn check(field: &Field, relation: Relation, values: &Values, negated: bool) -> Result<()> {
    let Field { name, kind: Some(kind), .. } = *field else { return Ok(()) };
    values.tokens.iter().try_for_each(|value| check_value(name, kind, *value))?;
    let mut numbers = values.tokens.iter().filter_map(|value| match value.kind {
        Kind::Number(number) => Some(number),
        _ => None,
    });
    let excludes = (relation == Relation::NotEqual) != negated;
    match kind {
        Type::Ordinal(_) if relation.is_ordering() && values.braces => {
            Err(error!("{name} can be compared with a set in braces only by == or !="))
        }
        Type::Ordinal(_) if relation.is_ordering() && numbers.any(|number| number.mask.is_some()) => {
            Err(error!("{name} can be compared with a masked value only by == or !="))
        }
        Type::Ordinal(_) => Ok(()),
        _ if relation.is_ordering() => {
            Err(error!("{name} cannot be compared by < or >; use == with the values to match"))
        }
        Type::Nominal(_) | Type::Port if excludes => {
            Err(error!("{name} cannot be negated by != or !; use == with the values to match"))
        }
        Type::Protocol if numbers.any(|number| (number.value == 1) == excludes) => {
            Err(error!("{name} cannot be negated; name the protocols to match instead"))
        }
        _ => Ok(()),
    }
}

fn check_value(name: &str, kind: Type, value: Token) -> Result<()> {
    let shown = Excerpt(value.text);
    match (kind, value.kind) {
        (_, Kind::Template) | (Type::Port, Kind::String | Kind::PortGroup) => Ok(()),
        (Type::Port, _) => Err(error!("{name} takes a port name in double quotes or a @group, not {shown}")),
        (_, Kind::String) => {
            Err(error!("{name} takes a number or an address; remove the quotes from {shown}"))
        }
        (_, Kind::PortGroup) => {
            let group = Excerpt(&value.text[1..]);
            Err(error!("{name} cannot be compared with a port group; its addresses are ${group}_ip4 or _ip6"))
        }
        // As in OVN, the whole field's width counts even where bits are selected.
        (_, Kind::Number(number)) if number.bits > kind.bits() => {
            Err(error!("{shown} needs {} bits, but {name} has {}", number.bits, kind.bits()))
        }
        _ => Ok(()),
    }
}
