//! Kafka's topic name rule (`Topic.validate` in the Java client).

/// The topic name rule, worded for error messages.
pub const TOPIC_NAME_RULE: &str =
    "use 1 to 249 letters, digits, dots, underscores or hyphens, and not . or ..";

/// Returns true if `name` is a valid topic name.
pub fn is_topic_name(name: &str) -> bool {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    (1..=249).contains(&name.len()) && name.chars().all(legal) && name != "." && name != ".."
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that this crate and the embedded log accept the same topic names.
    #[test]
    fn topic_name_rule_matches_the_embedded_log() {
        let longest = "n".repeat(249);
        let longer = "n".repeat(250);
        for (name, fits) in [
            ("shop.public_T-1", true),
            (&longest, true),
            ("...", true),
            (&longer, false),
            ("", false),
            (".", false),
            ("..", false),
            ("a/b", false),
            ("a b", false),
            ("\u{fc}", false),
        ] {
            assert_eq!(is_topic_name(name), fits, "{name}");
            assert_eq!(highwater_storage::check_name(name).is_ok(), fits, "{name}");
        }
    }
}
