//! OVN's numeric constants: integers and addresses, with or without a mask.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::error::{Excerpt, Result, error};

/// Widest hexadecimal constant that OVN reads.
const MAX_BITS: usize = 1024;

/// How a number is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Decimal,
    Hex,
    Ipv4,
    Ipv6,
    Mac,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Number {
    pub(crate) format: Format,
    /// The low 128 bits, with the mask applied.
    pub(crate) value: u128,
    pub(crate) mask: Option<u128>,
    /// Width of the narrowest field that the number can be compared with.
    pub(crate) bits: usize,
}

impl Number {
    pub(crate) const ZERO: Self = Self { format: Format::Hex, value: 0, mask: None, bits: 0 };

    /// Reads the number at the start of `text`. Also returns its length.
    pub(crate) fn scan(text: &str) -> Result<(Self, usize)> {
        let (word, rest) = text.split_at(word_len(text));
        let number = Self::parse(word)?;
        let Some(rest) = rest.strip_prefix('/') else { return Ok((number, word.len())) };
        let mask = &rest[..word_len(rest)];
        let len = word.len() + 1 + mask.len();
        let masked = Self::parse(mask).ok().and_then(|mask| number.masked(mask)).ok_or_else(|| {
            let fix = match number.format {
                Format::Ipv4 => "a prefix length up to 32",
                Format::Ipv6 => "a prefix length up to 128",
                _ => "the mask in the same notation as the value",
            };
            error!("invalid mask in {}; write {fix}", Excerpt(&text[..len]))
        })?;
        Ok((masked, len))
    }

    /// The value of an unmasked decimal number.
    pub(crate) fn decimal(self) -> Option<u128> {
        (self.format == Format::Decimal && self.mask.is_none()).then_some(self.value)
    }

    fn parse(word: &str) -> Result<Self> {
        let number = |format, value, bits| Ok(Self { format, value, mask: None, bits });
        let shown = Excerpt(word);
        if let Some(value) = mac(word) {
            number(Format::Mac, value, 48)
        } else if word.bytes().all(|b| b.is_ascii_digit()) {
            if word.len() > 1 && word.starts_with('0') {
                return Err(error!("invalid number {shown}; remove the leading zeros"));
            }
            let value: u64 = word.parse().map_err(|_| error!("{shown} is too large; use hexadecimal"))?;
            number(Format::Decimal, value.into(), significant_bits(value.into()))
        } else if let Some(digits) = strip_hex_prefix(word) {
            match hex(digits) {
                Some((value, bits)) if bits <= MAX_BITS => number(Format::Hex, value, bits),
                _ => Err(error!("invalid hexadecimal number {shown}")),
            }
        } else if let Ok(address) = word.parse::<Ipv4Addr>() {
            number(Format::Ipv4, address.to_bits().into(), 32)
        } else if let Ok(address) = word.parse::<Ipv6Addr>() {
            number(Format::Ipv6, address.to_bits(), 128)
        } else {
            Err(error!("{shown} is not a number or an IPv4, IPv6 or MAC address"))
        }
    }

    fn masked(self, mask: Self) -> Option<Self> {
        let prefix = |width: u32| {
            // OVN reads only the low 32 bits of a prefix length.
            let host_bits = width.checked_sub(mask.value as u32)?;
            Some((u128::MAX >> (128 - width)) & u128::MAX.checked_shl(host_bits).unwrap_or(0))
        };
        let bits = match (self.format, mask.format) {
            (value, mask_format) if value == mask_format => mask.value,
            (Format::Ipv4, Format::Decimal) => prefix(32)?,
            (Format::Ipv6, Format::Decimal) => prefix(128)?,
            (Format::Decimal, Format::Hex) if self.value == 0 => mask.value,
            _ => return None,
        };
        let width = if mask.format == Format::Hex { mask.bits } else { significant_bits(bits) };
        Some(Self { format: self.format, value: self.value & bits, mask: Some(bits), bits: width })
    }
}

/// Length of the word that OVN reads as one number. It stops before `..` and before a colon
/// that follows a dot.
fn word_len(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut dotted = false;
    let ends = |&at: &usize| match bytes[at] {
        b'.' => {
            dotted = true;
            bytes.get(at + 1) == Some(&b'.')
        }
        b':' => dotted,
        byte => !byte.is_ascii_alphanumeric(),
    };
    (0..bytes.len()).find(ends).unwrap_or(bytes.len())
}

fn significant_bits(value: u128) -> usize {
    (u128::BITS - value.leading_zeros()) as usize
}

fn strip_hex_prefix(word: &str) -> Option<&str> {
    word.strip_prefix("0x").or_else(|| word.strip_prefix("0X"))
}

/// The low 128 bits and the width of at least one hexadecimal digit.
fn hex(digits: &str) -> Option<(u128, usize)> {
    let (mut value, mut bits) = (0, 0);
    for digit in digits.chars() {
        value = value << 4 | u128::from(digit.to_digit(16)?);
        bits = if bits == 0 { significant_bits(value) } else { bits + 4 };
    }
    (!digits.is_empty()).then_some((value, bits))
}

/// OVN takes any six hexadecimal groups that add up to 17 characters.
fn mac(word: &str) -> Option<u128> {
    if word.len() != 17 || word.split(':').count() != 6 {
        return None;
    }
    word.split(':').try_fold(0, |value, group| {
        let (byte, _) = hex(strip_hex_prefix(group).unwrap_or(group))?;
        Some(value << 8 | byte & 0xff)
    })
}
