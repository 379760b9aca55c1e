//! Suggests the correct name for a misspelled configuration key.
//!
//! Users tend to accept suggestions, so a key with a different meaning is never offered. For
//! example, replacing `column.exclude.list` with `schema.exclude.list` would expose the column that
//! the user wanted to exclude.

/// Maximum length of a name for which a suggestion is computed. Comparing two names takes time
/// proportional to the product of their lengths.
const MAX_LENGTH: usize = 128;

/// Key names used by older releases or other products, each paired with the equivalent Highwater
/// key.
const SYNONYMS: &[(&str, &str)] = &[
    ("table.whitelist", "table.include.list"),
    ("table.blacklist", "table.exclude.list"),
    ("schema.whitelist", "schema.include.list"),
    ("schema.blacklist", "schema.exclude.list"),
    ("database.server.name", "topic.prefix"),
    ("database.host", "database.hostname"),
    ("database.username", "database.user"),
    ("database.name", "database.dbname"),
];

/// Unit suffixes of key names. A suggestion never changes the unit, for example from `.sec` to
/// `.ms`, because the user would probably keep the old number.
const UNITS: [&str; 8] = ["s", "sec", "min", "us", "ns", "kb", "mb", "gb"];

/// Returns the known name that `name` most likely misspells, if there is a single best match.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > MAX_LENGTH {
        return None;
    }

    let typed = words(name);
    let typed_letters = letters(name);
    let synonym = SYNONYMS.iter().find(|(other, _)| words(other) == typed);
    let rank = |known: &'a str| match synonym {
        Some((_, equivalent)) if *equivalent == known => Some((0, known)),
        _ if !may_be_near(&typed_letters, &letters(known)) => None,
        _ => Some((distance(&typed, &words(known))?, known)),
    };
    let mut candidates: Vec<_> = known.filter_map(rank).collect();
    candidates.sort_unstable();
    candidates.dedup();
    match candidates.as_slice() {
        // A tie has no single best match.
        [(best, _), (second, _), ..] if best == second => None,
        candidates => candidates.first().map(|(_, known)| *known),
    }
}

/// Counts how often each character occurs in a name, ignoring case and separators. There are only
/// 64 counters, so some characters share one.
fn letters(name: &str) -> [u8; 64] {
    let mut counts = [0_u8; 64];
    for letter in name.chars().filter(|it| !matches!(it, '.' | '_' | '-')) {
        if let Some(count) = counts.get_mut(letter.to_ascii_lowercase() as usize % 64) {
            *count = count.saturating_add(1);
        }
    }
    counts
}

/// Compares the letter counts of two names as a quick filter before [`distance`]. Returns false if
/// the names differ by more than two edits or a missing word could explain.
fn may_be_near(typed: &[u8; 64], known: &[u8; 64]) -> bool {
    let extra_letters = |one: &[u8; 64], other: &[u8; 64]| -> u32 {
        one.iter().zip(other).map(|(one, other)| u32::from(one.saturating_sub(*other))).sum()
    };
    match extra_letters(typed, known) {
        0 => true,
        1 | 2 => extra_letters(known, typed) <= 2,
        _ => false,
    }
}

/// Splits a name into lower-case words. Other programs write `slot_name` or `Slot-Name`.
fn words(name: &str) -> Vec<String> {
    name.split(['.', '_', '-']).map(str::to_lowercase).collect()
}

/// Returns the edit distance between two names that are split into words, or 3 if `typed` only
/// lacks the first word or a final `ms`. Returns `None` if `typed` is not a likely misspelling, as
/// when its digits or its unit differ.
fn distance(typed: &[String], known: &[String]) -> Option<usize> {
    let digits = |words: &[String]| words.concat().replace(|it: char| !it.is_ascii_digit(), "");
    let has_other_unit = typed.last().is_some_and(|it| UNITS.contains(&it.as_str()));
    if digits(typed) != digits(known) || has_other_unit && typed.last() != known.last() {
        return None;
    }
    let edits = strsim::damerau_levenshtein(&typed.concat(), &known.concat());
    // A name of more than three letters may have one edit. Two edits are accepted only if they are
    // in different words, each of more than three letters.
    let has_typos_only = typed.len() == known.len()
        && typed.iter().zip(known).all(|(typed, known)| {
            strsim::damerau_levenshtein(typed, known) <= usize::from(known.len() > 3)
        });
    if edits <= usize::from(known.concat().len() > 3) || edits == 2 && has_typos_only {
        return Some(edits);
    }
    // `port` means `database.port`, and `linger` means `linger.ms`.
    (known.get(1..) == Some(typed) || known == [typed, &["ms".to_owned()]].concat()).then_some(3)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [&str; 10] = [
        "topic.prefix",
        "database.port",
        "database.dbname",
        "slot.name",
        "publication.name",
        "table.exclude.list",
        "schema.exclude.list",
        "slot.create.timeout.ms",
        "snapshot.max.threads",
        "CDC-5001",
    ];

    #[test]
    fn misspelled_key_gets_a_suggestion() {
        for (name, meant) in [
            ("topic.prefx", "topic.prefix"),
            ("tpoic.prefx", "topic.prefix"),
            ("port", "database.port"),
            ("Slot_Name", "slot.name"),
            ("topicPrefix", "topic.prefix"),
            ("tables.exclude.list", "table.exclude.list"),
            ("table.blacklist", "table.exclude.list"),
            ("database.server.name", "topic.prefix"),
        ] {
            assert_eq!(nearest(name, KNOWN.into_iter()), Some(meant), "{name}");
        }
    }

    #[test]
    fn key_with_a_different_meaning_is_not_suggested() {
        for name in [
            "column.exclude.list",
            "table.include.list",
            "table.whitelist",
            "slot.create.timeout.s",
            "snapshot.min.threads",
            "name",
            "CDC-5002",
            "",
        ] {
            assert_eq!(nearest(name, KNOWN.into_iter()), None, "{name}");
        }
    }
}
