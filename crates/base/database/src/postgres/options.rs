//! Parses libpq's `options`, the command-line options that a client sends to the server.

use super::session_settings::startup_settings;

/// The settings that Highwater chooses for its sessions, apart from the [`startup_settings`]. Other
/// values would change the text of values, hide rows, or end a snapshot.
const OWN_SETTINGS: [&str; 11] = [
    "application_name",
    "client_encoding",
    "default_transaction_isolation",
    "idle_session_timeout",
    "jit",
    "lc_monetary",
    "lock_timeout",
    "row_security",
    "session_replication_role",
    "transaction_isolation",
    "transaction_timeout",
];

fn is_own_setting(name: &str) -> bool {
    OWN_SETTINGS.contains(&name)
        || startup_settings().any(|(own, _)| own.eq_ignore_ascii_case(name))
}

/// The parsed value of libpq's `options` parameter: the options to forward, the search path, and
/// the options that were dropped.
#[derive(Default, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    /// The options that are sent to the server, in libpq's notation.
    pub(crate) forwarded: String,
    /// The value of `search_path`.
    pub(crate) search_path: Option<String>,
    /// The names of the settings that were dropped because Highwater sets them.
    pub(crate) dropped: Vec<String>,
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
            match name.as_str() {
                "search_path" => options.search_path = Some(value.to_owned()),
                "" => {}
                own if is_own_setting(own) => options.dropped.push(own.to_owned()),
                // A proxy may expect its own option in this form, as in --cluster=NAME.
                _ if word.starts_with("--") => forwarded.push(escaped(&word)),
                _ => forwarded.push(format!("-c {}", escaped(&setting))),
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
            dropped: ["datestyle", "timezone", "bytea_output"].map(String::from).to_vec(),
        };
        assert_eq!(Options::parse(text), expected);
    }
}
