//! Constraints of the schema, applied to values (RFC 7047 §3.2).

use std::fmt::Debug;

use super::{AtomType, BaseType};
use crate::value::Atom;

impl BaseType {
    /// Checks an atom against type and constraints; the error names the value and
    /// what is wrong with it.
    pub fn check(&self, atom: &Atom) -> Result<(), String> {
        self.check_type(atom)?;
        match atom {
            Atom::Integer(i) => within(*i, self.min_integer, self.max_integer)?,
            Atom::Real(r) => within(r.get(), self.min_real, self.max_real)?,
            Atom::String(s) => {
                let bounded = self.min_length.is_some() || self.max_length.is_some();
                let length = if bounded { s.chars().count() } else { 0 };
                within(length, self.min_length, self.max_length)
                    .map_err(|problem| format!("{atom:?} has a length that does not fit: {problem}"))?;
            }
            Atom::Boolean(_) | Atom::Uuid(_) | Atom::Named(_) => {}
        }
        match &self.one_of {
            Some(allowed) if !allowed.contains(atom) => Err(format!("{atom:?} is not one of {allowed:?}")),
            _ => Ok(()),
        }
    }

    /// Checks only that the atom has the type, and is something that servers take.
    fn check_type(&self, atom: &Atom) -> Result<(), String> {
        match (self.atom, atom) {
            // Servers refuse the whole message.
            (AtomType::String, Atom::String(s)) if s.contains('\0') => {
                Err(format!("{atom:?} contains a null character"))
            }
            (AtomType::Integer, Atom::Integer(_))
            | (AtomType::Real, Atom::Real(_))
            | (AtomType::Boolean, Atom::Boolean(_))
            | (AtomType::String, Atom::String(_))
            | (AtomType::Uuid, Atom::Uuid(_) | Atom::Named(_)) => Ok(()),
            (wanted, _) => Err(format!("{atom:?} is not of type {}", wanted.name())),
        }
    }
}

fn within<T: PartialOrd + Debug>(value: T, min: Option<T>, max: Option<T>) -> Result<(), String> {
    let low = min.as_ref().is_some_and(|min| value < *min);
    let high = max.as_ref().is_some_and(|max| value > *max);
    match (low || high, min, max) {
        (false, ..) => Ok(()),
        (true, Some(min), Some(max)) => Err(format!("{value:?} is not within {min:?} to {max:?}")),
        (true, Some(min), None) => Err(format!("{value:?} is less than {min:?}")),
        (true, None, Some(max)) => Err(format!("{value:?} is more than {max:?}")),
        (true, None, None) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;
    use crate::value::AtomSet;

    fn base(atom: AtomType, edit: impl FnOnce(&mut BaseType)) -> BaseType {
        let mut base = BaseType::plain(atom);
        edit(&mut base);
        base
    }

    #[rstest]
    #[case::integer(base(AtomType::Integer, |b| { b.min_integer = Some(1); b.max_integer = Some(9) }), 0i64.into(), 9i64.into(), "0 is not within 1 to 9")]
    #[case::least(base(AtomType::Integer, |b| b.min_integer = Some(1)), 0i64.into(), i64::MAX.into(), "0 is less than 1")]
    #[case::greatest(base(AtomType::Integer, |b| b.max_integer = Some(1)), 2i64.into(), i64::MIN.into(), "2 is more than 1")]
    #[case::real(base(AtomType::Real, |b| b.max_real = Some(0.5)), 0.75.into(), 0.5.into(), "0.75 is more than 0.5")]
    #[case::length(base(AtomType::String, |b| b.max_length = Some(2)), "abc".into(), "éé".into(), "\"abc\" has a length that does not fit: 3 is more than 2")]
    #[case::one_of(base(AtomType::String, |b| b.one_of = Some(AtomSet::from(["a".into(), "b".into()]))), "c".into(), "a".into(), "\"c\" is not one of {\"a\", \"b\"}")]
    #[case::null(BaseType::plain(AtomType::String), "a\0".into(), "a".into(), "\"a\\0\" contains a null character")]
    #[case::type_(BaseType::plain(AtomType::Boolean), "true".into(), true.into(), "\"true\" is not of type boolean")]
    fn constraints_name_the_value_and_the_bound(
        #[case] base: BaseType,
        #[case] bad: Atom,
        #[case] good: Atom,
        #[case] problem: &str,
    ) {
        assert_eq!(base.check(&bad).unwrap_err(), problem);
        assert_eq!(base.check(&good), Ok(()));
    }
}
