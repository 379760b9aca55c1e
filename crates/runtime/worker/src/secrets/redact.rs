//! Removes secrets from text that is shown or logged.

use std::sync::Arc;

use highwater_connector::{Attempt, ConnectorError, Finding, Problem};

use super::references::has_reference;
use super::vocabulary::{is_inside_own_word, is_own_word, is_value};
use crate::plugins::Properties;

/// The text that is shown in place of a secret.
pub(crate) const MASK: &str = "********";

/// Maximum length of a secret that is masked only where it appears as a whole word. Such a short
/// secret would otherwise match inside many unrelated words.
const MAX_SHORT_SECRET_BYTES: usize = 3;

/// Minimum length at which a single line of a multi-line secret is masked separately. A shorter
/// line, such as a bracket, reveals nothing.
const MIN_LINE_BYTES: usize = 8;

/// Masks a configuration's resolved secrets in text. The type does not implement `Debug`, so that
/// the secrets cannot be logged by accident.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Redactor {
    /// The secrets, longest first, so that masking a substring does not leave the rest of a longer
    /// secret visible.
    secrets: Arc<[String]>,
}

impl Redactor {
    /// Creates a redactor that masks each of `values` and the individual lines of multi-line
    /// values. Their escaped forms are masked too.
    pub(crate) fn of(values: impl IntoIterator<Item = String>) -> Self {
        let mut secrets: Vec<String> =
            values.into_iter().flat_map(|value| strings_to_mask(&value)).collect();
        secrets.sort_by(|one, other| other.len().cmp(&one.len()).then_with(|| one.cmp(other)));
        secrets.dedup();
        Self { secrets: secrets.into() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.secrets.is_empty()
    }

    /// Returns the text with its secrets masked.
    pub(crate) fn text(&self, text: &str) -> String {
        self.secrets.iter().fold(text.to_owned(), |text, secret| mask(&text, secret))
    }

    /// Returns the JSON document with the secrets in its strings masked.
    pub(crate) fn json(&self, document: serde_json::Value) -> serde_json::Value {
        use serde_json::Value::{Array, Object, String};
        match document {
            String(text) => String(self.text(&text)),
            Array(items) => items.into_iter().map(|item| self.json(item)).collect(),
            Object(members) => {
                members.into_iter().map(|(name, it)| (name, self.json(it))).collect()
            }
            other => other,
        }
    }

    /// Returns the error with its secrets masked.
    pub(crate) fn error(&self, error: ConnectorError) -> ConnectorError {
        if self.is_empty() {
            return error;
        }
        let [what, kept] = [&error.what, &error.kept].map(|text| self.text(text));
        let remedy = error.remedy.map(|text| self.text(text));
        ConnectorError { what, kept, remedy, sql: self.sql(error.sql), ..error }
    }

    pub(crate) fn attempt(&self, attempt: Attempt) -> Attempt {
        let error = attempt.error.as_deref().map(|error| self.text(error));
        Attempt { error, response: self.text(&attempt.response), ..attempt }
    }

    /// Returns a finding without the secrets.
    pub(crate) fn finding(&self, finding: Finding) -> Finding {
        let [what, reason] = [&finding.what, &finding.reason].map(|text| self.text(text));
        let remedy = finding.remedy.map(|text| self.text(text));
        Finding { what, reason, remedy, sql: self.sql(finding.sql), ..finding }
    }

    /// Returns the SQL statement, or `None` if it contains a secret. A statement with a masked
    /// secret could not be run.
    fn sql(&self, sql: Option<Box<str>>) -> Option<Box<str>> {
        sql.filter(|sql| self.text(sql) == **sql)
    }

    /// Masks the resolved secrets in the problems of a configuration. `given` is the configuration
    /// with its references.
    pub(crate) fn problems(&self, problems: Vec<Problem>, given: &Properties) -> Vec<Problem> {
        let redacted = |Problem { key, message }: Problem| {
            let by_reference = given.get(&key).is_some_and(|value| has_reference(value));
            let message = if by_reference { unquoted(&message) } else { message };
            Problem { message: self.text(&message), key }
        };
        if self.is_empty() { problems } else { problems.into_iter().map(redacted).collect() }
    }
}

/// Removes the quoted setting value from a validation error message. The quoted value may be a
/// truncated secret, which the redactor would not recognize.
fn unquoted(message: &str) -> String {
    let wanted = message.rsplit_once("; it must be ").map(|(_, wanted)| wanted);
    match wanted {
        Some(wanted) => {
            format!("refers to an invalid value; it must be {wanted}")
        }
        None => message.to_owned(),
    }
}

/// Returns the strings to mask for one secret: the whole value and its individual lines, each in
/// plain and in escaped form.
fn strings_to_mask(value: &str) -> Vec<String> {
    let lines = value.lines().map(str::trim).filter(|line| line.len() >= MIN_LINE_BYTES);
    let plain = std::iter::once(value.trim()).chain(lines);
    let with_escaped_forms = |text: &str| {
        let json = serde_json::Value::from(text).to_string();
        let strip_quotes = |text: String| text.get(1..text.len() - 1).map(str::to_owned);
        [Some(text.to_owned()), strip_quotes(json), strip_quotes(format!("{text:?}"))]
    };
    // An empty string, or one that has only asterisks, needs no masking.
    let is_revealing = |text: &String| text.contains(|char| char != '*');
    plain.flat_map(with_escaped_forms).flatten().filter(is_revealing).collect()
}

/// Returns the text with one secret masked.
fn mask(text: &str, secret: &str) -> String {
    if is_own_word(secret) {
        mask_where(text, secret, is_value)
    } else if secret.len() <= MAX_SHORT_SECRET_BYTES {
        mask_where(text, secret, is_whole_word)
    } else {
        mask_where(text, secret, |before, after| !is_inside_own_word(before, secret, after))
    }
}

/// Masks each occurrence of `secret` for which `applies` accepts the text before and after it.
fn mask_where(text: &str, secret: &str, applies: impl Fn(&str, &str) -> bool) -> String {
    let mut masked = String::with_capacity(text.len());
    let mut copied = 0;
    for (start, _) in text.match_indices(secret) {
        let end = start + secret.len();
        if applies(&text[..start], &text[end..]) {
            masked.push_str(&text[copied..start]);
            masked.push_str(MASK);
            copied = end;
        }
    }
    masked + &text[copied..]
}

fn is_whole_word(before: &str, after: &str) -> bool {
    !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn redactor(secrets: &[&str]) -> Redactor {
        Redactor::of(secrets.iter().map(|secret| (*secret).to_owned()))
    }

    #[test]
    fn secret_is_masked_in_all_fields_of_an_error() {
        let error = ConnectorError::stop(
            "X_1",
            highwater_connector::ErrorKind::Source,
            "login of u:s3cret failed",
            "try s3cret again",
        )
        .keeping("s3cret");
        let error = redactor(&["s3cret"]).error(error);
        assert_eq!(error.what, format!("login of u:{MASK} failed"));
        assert!(!error.to_string().contains("s3cret"), "{error}");
    }

    #[test]
    fn secret_is_masked_when_escaped_or_split_into_lines() {
        let redactor = redactor(&["line \"one\"\nline two\n", "tab\there"]);
        for text in ["line \"one\"\nline two", r#"is "line \"one\"\nline two""#, "at line two!"] {
            assert!(!redactor.text(text).contains("line"), "{text}: {}", redactor.text(text));
        }
        assert_eq!(redactor.text(r"of tab\there."), format!("of {MASK}."));
    }

    #[test]
    fn short_secret_is_masked_only_as_a_whole_word() {
        let redactor = redactor(&["zz", "42"]);
        assert_eq!(
            redactor.text("zz buzz of zz, 42 and 420"),
            format!("{MASK} buzz of {MASK}, {MASK} and 420")
        );
    }

    #[test]
    fn ordinary_word_is_masked_as_a_value_and_not_in_fixed_text() {
        let redactor = redactor(&["secret", "highwater", "postgres", "password"]);
        for fixed in [
            "to sign them, add secret: ${env:BILLING_SECRET}",
            "password authentication failed; run `highwater doctor`, and check both secrets",
            r#"write it as postgres://USER@HOST, and add {"secret": "TEXT"}"#,
        ] {
            assert_eq!(redactor.text(fixed), fixed);
        }

        for value in
            ["%", "db://%:%@host", "a=%&b", "app:%", "user \"%\"", "'%'", r#"{\"a\":\"%\"}"#]
        {
            assert_eq!(redactor.text(&value.replace('%', "secret")), value.replace('%', MASK));
        }
    }

    #[test]
    fn secret_that_is_part_of_an_ordinary_word_leaves_that_word_alone() {
        let masked = redactor(&["ighwat"]).text("run highwater doctor; ighwat, xighwaty");
        assert_eq!(masked, format!("run highwater doctor; {MASK}, x{MASK}y"));
    }

    #[test]
    fn secret_that_forms_a_word_with_an_escape_is_masked() {
        assert_eq!(redactor(&["umber"]).text(r"login\number"), format!(r"login\n{MASK}"));
        assert_eq!(redactor(&["atabase"]).text("pw%3database"), format!("pw%3d{MASK}"));
    }

    #[test]
    fn longer_secret_is_masked_before_its_substring() {
        assert_eq!(redactor(&["s3cr", "s3cret"]).text("is s3cret"), format!("is {MASK}"));
    }

    #[test]
    fn rejected_value_is_not_partly_quoted() {
        let long = "0123456789".repeat(9);
        let given = Properties::from([("port".to_owned(), "${env:P}".to_owned())]);
        let message =
            highwater_connector::KeyType::Int { min: 1, max: 9 }.check(&long).unwrap_err();
        assert!(message.contains("0123"), "{message}");
        let problem = Problem::new("port", message);
        let told = redactor(&[&long]).problems(vec![problem], &given);
        assert_eq!(
            told[0].message,
            "refers to an invalid value; it must be a whole number from 1 to 9"
        );
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn no_secret_survives_redaction(
            secrets in prop::collection::vec("[ab\"\\\\\n]{4,8}", 1..4),
            between in prop::collection::vec("[abx]{0,3}", 4),
        ) {
            let text: String = between
                .iter()
                .enumerate()
                .map(|(at, between)| format!("{between}{}", secrets[at % secrets.len()]))
                .collect();
            let left = Redactor::of(secrets.clone()).text(&text);
            for secret in secrets.iter().map(|secret| secret.trim()) {
                prop_assert!(secret.len() <= MAX_SHORT_SECRET_BYTES || !left.contains(secret), "{left}");
            }
        }
    }
}
