//! Finds the passwords in URLs and connection strings that users paste into other settings.

use std::ops::Range;

/// Returns the passwords in `text`.
pub fn url_passwords(text: &str) -> Vec<&str> {
    ranges(text).into_iter().map(|range| &text[range]).collect()
}

/// Returns `text` with the passwords replaced by asterisks.
pub fn mask_url_passwords(text: &str) -> String {
    let (mut masked, mut end) = (String::with_capacity(text.len()), 0);
    for range in ranges(text) {
        masked.push_str(&text[end..range.start]);
        masked.push_str("********");
        end = range.end;
    }
    masked + &text[end..]
}

/// Returns the byte ranges of the passwords in `text`, ascending and without overlap. Each
/// whitespace-separated word yields at most two ranges.
fn ranges(text: &str) -> Vec<Range<usize>> {
    let (mut ranges, mut start) = (Vec::new(), 0);
    for word in text.split_inclusive(char::is_whitespace) {
        let login = login(word);
        let parameter =
            parameter(word).filter(|it| login.as_ref().is_none_or(|login| login.end <= it.start));
        // A reference to a secret is not the secret.
        let found = login
            .into_iter()
            .chain(parameter)
            .filter(|it| !it.is_empty() && !word[it.clone()].starts_with("${"));
        ranges.extend(found.map(|range| start + range.start..start + range.end));
        start += word.len();
    }
    ranges
}

/// Finds the password of `[scheme://]user:password@host` or Oracle's `jdbc:oracle:thin:user/password@host`.
fn login(word: &str) -> Option<Range<usize>> {
    // The password may contain an @ that was not encoded.
    let end = word.rfind('@')?;
    let before = &word[..end];
    let (user, separator) = match (before.find("://"), before.find(":thin:")) {
        (Some(scheme), _) => (scheme + 3, ':'),
        (_, Some(driver)) => (driver + 6, '/'),
        _ => (0, ':'),
    };
    let length = before[user..].find(separator)?;
    let is_user = !before[user..user + length].contains(['/', '{', '[', '(']);
    is_user.then_some(user + length + 1..end)
}

/// Finds the value of `password=` in a query or in libpq's keyword format.
fn parameter(word: &str) -> Option<Range<usize>> {
    const NAME: &str = "password=";
    let lower = word.to_ascii_lowercase();
    let is_parameter = |at: &usize| *at == 0 || lower[..*at].ends_with(['?', '&', ';']);
    let start = lower.match_indices(NAME).map(|(at, _)| at).find(is_parameter)? + NAME.len();
    let length = word[start..].trim_end().split('&').next()?.len();
    Some(start..start + length)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_form_is_masked() {
        for text in [
            "cannot reach postgres://app:PW@db:5432/shop today",
            "app:PW@db",
            "jdbc:postgresql://db/shop?user=app&password=PW&ssl=true",
            "jdbc:oracle:thin:app/PW@//db:1521/pdb",
            "host=db password=PW user=app",
        ] {
            let password = if text.contains("=PW") { "s3/c:r#t" } else { "s3@/c:r#t" };
            let masked = mask_url_passwords(&text.replace("PW", password));
            assert_eq!(masked, text.replace("PW", "********"));
        }
    }

    #[test]
    fn text_without_a_password_is_unchanged() {
        for text in [
            "postgres://app@db:5432/shop",
            "https://db/path:1@2",
            "jdbc:oracle:thin:@//db:1521/pdb",
            "https://app:${env:PASSWORD}@db",
            "set database.password=NEW; write to ann@example.com",
        ] {
            assert_eq!(mask_url_passwords(text), text);
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn no_text_panics(text in "([@:/?&é ]|://|:thin:|password=){0,16}") {
            prop_assert_eq!(url_passwords(&text).is_empty(), mask_url_passwords(&text) == text);
        }
    }
}
