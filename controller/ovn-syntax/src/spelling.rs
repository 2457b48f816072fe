//! Spelling suggestions.

/// The known word that `word` is most likely a misspelling of, ignoring letter case.
///
/// One edit is allowed for every three characters of `word`. The first of several equally
/// close words wins.
pub fn closest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.to_lowercase();
    let len = word.chars().count();
    let allowed = len / 3;
    known
        .into_iter()
        // Keeps a very long word cheap.
        .filter(|candidate| candidate.chars().count().abs_diff(len) <= allowed)
        .map(|candidate| (strsim::osa_distance(&word, &candidate.to_lowercase()), candidate))
        .filter(|(distance, _)| *distance <= allowed)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}
