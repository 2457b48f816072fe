//! Orders failing objects so that causes come before their effects.
//!
//! The controller's message names the object that another one waits for, as in "Vpc red is not connected".

use std::collections::BTreeMap;

use super::Failing;

/// Sorts the objects, and sets `caused_by` where the message names another failing object.
pub(super) fn sorted(objects: Vec<Failing>) -> Vec<Failing> {
    let indexes: BTreeMap<_, _> = objects
        .iter()
        .enumerate()
        .map(|(index, it)| ((it.kind.to_lowercase(), it.name.as_str()), index))
        .collect();
    let mut causes: Vec<Option<usize>> = vec![None; objects.len()];
    for (own, object) in objects.iter().enumerate() {
        let words: Vec<_> =
            object.message.split(' ').map(|word| word.trim_matches(|c: char| !c.is_alphanumeric())).collect();
        let mut named =
            words.windows(2).filter_map(|pair| indexes.get(&(pair[0].to_lowercase(), pair[1])).copied());
        // Objects may name themselves or each other.
        causes[own] = named.find(|other| chain(&causes, *other).all(|index| index != own));
    }
    let mut order: Vec<_> = (0..objects.len()).collect();
    order.sort_by_cached_key(|index| chain(&causes, *index).count());
    let name = |index: usize| format!("{} {}", objects[index].kind, objects[index].name);
    order
        .into_iter()
        .map(|index| Failing { caused_by: causes[index].map(name), ..objects[index].clone() })
        .collect()
}

/// An object, its cause, the cause of that, and so on.
fn chain(causes: &[Option<usize>], first: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(first), |index| causes[*index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_come_first() {
        let objects = [
            ("OvnFip", "f", "Vpc red is not connected to Subnet wan"),
            ("Vpc", "red", "Vpc red: Subnet wan: no Vlan"),
            ("Subnet", "wan", "in use by Vpc red"),
            ("Pod", "a/b", "subnet wan-2 is exhausted"),
        ];
        let failing = |(kind, name, message): (&str, &str, &str)| Failing {
            kind: kind.into(),
            name: name.into(),
            message: message.into(),
            ..Failing::default()
        };
        let objects = sorted(objects.map(failing).into());
        let found: Vec<_> = objects.iter().map(|it| (it.name.as_str(), it.caused_by.as_deref())).collect();
        assert_eq!(
            found,
            [("wan", None), ("a/b", None), ("red", Some("Subnet wan")), ("f", Some("Vpc red"))]
        );
    }
}
