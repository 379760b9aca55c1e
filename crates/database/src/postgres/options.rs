//! Parses libpq's `options`, the command-line options that a client sends to the server.

/// The settings that Highwater chooses for its sessions. Other values would change the text of
/// values, hide rows, or end a snapshot.
const OWN_SETTINGS: [&str; 21] = [
    "application_name",
    "array_nulls",
    "bytea_output",
    "client_encoding",
    "datestyle",
    "default_transaction_isolation",
    "extra_float_digits",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "intervalstyle",
    "jit",
    "lc_monetary",
    "lock_timeout",
    "quote_all_identifiers",
    "row_security",
    "session_replication_role",
    "standard_conforming_strings",
    "statement_timeout",
    "timezone",
    "transaction_isolation",
    "transaction_timeout",
];

/// The parsed value of libpq's `options` parameter: the options to forward, the search path, and
/// the options that were dropped.
#[derive(Default, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    /// The options that are sent to the server, in libpq's notation.
    pub(crate) forwarded: String,
    /// The value of `search_path`.
    pub(crate) search_path: Option<String>,
    /// The names of the settings that were dropped because Highwater sets them.
    pub(crate) dropped: Vec<&'static str>,
}

impl Options {
    pub(crate) fn parse(text: &str) -> Self {
        let mut options = Self::default();
        let mut forwarded = Vec::new();
        let mut words = words(text).into_iter();
        while let Some(word) = words.next() {
            let setting = match word.strip_prefix("-c").or_else(|| word.strip_prefix("--")) {
                Some("") if word == "-c" => words.next().unwrap_or_default(),
                // Form encoding turns the space after -c into a plus sign.
                Some(setting) => setting.trim_start_matches('+').to_owned(),
                None => {
                    forwarded.push(escaped(&word));
                    continue;
                }
            };
            let (name, value) = setting.split_once('=').unwrap_or((&setting, ""));
            let name = name.to_ascii_lowercase().replace('-', "_");
            match OWN_SETTINGS.iter().find(|own| **own == name) {
                Some(own) => options.dropped.push(own),
                None if name == "search_path" => options.search_path = Some(value.to_owned()),
                None if name.is_empty() => {}
                // A proxy may expect its own option in this form, as in --cluster=NAME.
                None if word.starts_with("--") => forwarded.push(escaped(&word)),
                None => forwarded.push(format!("-c {}", escaped(&setting))),
            }
        }
        Self { forwarded: forwarded.join(" "), ..options }
    }
}

/// Splits the text at white space, as the server does. A backslash escapes the next character.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => word.extend(letters.next()),
            _ if is_space(letter) => words.push(std::mem::take(&mut word)),
            _ => word.push(letter),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

fn is_space(letter: char) -> bool {
    letter.is_ascii_whitespace() || letter == '\x0B'
}

fn escaped(word: &str) -> String {
    let escape = |letter: char| (letter == '\\' || is_space(letter)).then_some('\\');
    word.chars().flat_map(|letter| escape(letter).into_iter().chain([letter])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_an_own_setting_is_forwarded() {
        let text = r"-c DateStyle=SQL -cTimeZone=CET --bytea-output=escape endpoint=e -c+role=a\ b --search_path=s -- -c";
        let expected = Options {
            forwarded: r"endpoint=e -c role=a\ b".to_owned(),
            search_path: Some("s".to_owned()),
            dropped: vec!["datestyle", "timezone", "bytea_output"],
        };
        assert_eq!(Options::parse(text), expected);
    }
}
