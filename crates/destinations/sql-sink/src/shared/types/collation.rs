//! Finds the collation of MySQL that is nearest to one of MariaDB, and the reverse.

/// The names of a language in MySQL's and in MariaDB's collations.
const LANGUAGES: [[&str; 2]; 20] = [
    ["cs", "czech"],
    ["da", "danish"],
    ["de_pb", "german2"],
    ["eo", "esperanto"],
    ["es", "spanish"],
    ["es_trad", "spanish2"],
    ["et", "estonian"],
    ["hr", "croatian"],
    ["hu", "hungarian"],
    ["is", "icelandic"],
    ["la", "roman"],
    ["lt", "lithuanian"],
    ["lv", "latvian"],
    ["pl", "polish"],
    ["ro", "romanian"],
    ["sk", "slovak"],
    ["sl", "slovenian"],
    ["sv", "swedish"],
    ["tr", "turkish"],
    ["vi", "vietnamese"],
];

/// Returns the `known` collation that treats case, accents and the language most like `name`.
/// Returns `None` if an exact comparison is nearest.
///
/// The result never ignores trailing spaces, because that could merge two keys.
pub(crate) fn nearest_collation(name: &str, known: &[String]) -> Option<String> {
    let (_, rest) = name.split_once('_')?;
    // `ai` and `as` mean accent-insensitive and accent-sensitive. `ci` and `cs` mean the same for case.
    let strength = match ["ai_ci", "as_ci", "as_cs"].into_iter().find(|it| rest.contains(it)) {
        Some(strength) => strength,
        None if rest.ends_with("_ai_cs") => "as_cs",
        None if rest.starts_with("unicode_") => "ai_ci",
        // An older collation tells some accented letters apart.
        None if rest.ends_with("_ci") => "as_ci",
        None => return None,
    };
    let language = LANGUAGES.iter().find(|[code, word]| {
        rest.starts_with(&format!("{code}_0900_")) || rest.starts_with(&format!("uca1400_{word}_"))
    });
    let mut candidates = Vec::new();
    if let Some([code, word]) = language {
        candidates.push(format!("utf8mb4_{code}_0900_{strength}"));
        candidates.push(format!("utf8mb4_uca1400_{word}_nopad_{strength}"));
    }

    // Without a language's rules, only the accents keep its own letters apart.
    let is_neutral =
        ["0900_", "uca1400_a", "uca1400_nopad_", "unicode_"].iter().any(|it| rest.starts_with(it));
    let strength = if strength == "ai_ci" && !is_neutral { "as_ci" } else { strength };
    candidates.push(format!("utf8mb4_0900_{strength}"));
    candidates.push(format!("utf8mb4_uca1400_nopad_{strength}"));
    candidates.extend((strength == "ai_ci").then(|| "utf8mb4_unicode_520_nopad_ci".to_owned()));
    candidates.into_iter().find(|candidate| known.contains(candidate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_collation_keeps_case_accents_and_language() {
        let mysql = "0900_ai_ci 0900_as_ci 0900_as_cs sv_0900_ai_ci";
        let mariadb = "uca1400_nopad_ai_ci uca1400_nopad_as_ci uca1400_german2_nopad_ai_ci";
        for (name, known, expected) in [
            ("0900_ai_ci", mariadb, Some("uca1400_nopad_ai_ci")),
            ("de_pb_0900_ai_ci", mariadb, Some("uca1400_german2_nopad_ai_ci")),
            ("nb_0900_ai_ci", mariadb, Some("uca1400_nopad_as_ci")),
            ("0900_ai_ci", "unicode_520_nopad_ci", Some("unicode_520_nopad_ci")),
            ("0900_as_ci", "unicode_520_nopad_ci", None),
            ("uca1400_ai_ci", mysql, Some("0900_ai_ci")),
            ("uca1400_swedish_ai_ci", mysql, Some("sv_0900_ai_ci")),
            ("uca1400_ai_cs", mysql, Some("0900_as_cs")),
            ("general_nopad_ci", mysql, Some("0900_as_ci")),
            ("nopad_bin", mysql, None),
        ] {
            let full = |name: &str| format!("utf8mb4_{name}");
            let known: Vec<_> = known.split(' ').map(full).collect();
            assert_eq!(nearest_collation(&full(name), &known), expected.map(full), "{name}");
        }
    }
}
