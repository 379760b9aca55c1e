//! Finds the settings that a remedy advises in a sentence, as `set KEY=VALUE` or `set KEY to`.

use highwater_connector::remedy::Setting;

/// The beginnings of keys that belong to a topic, the server or a database.
const FOREIGN_KEYS: &str = "azure. cleanup. cloudsql. gc. highwater. kafka. log. max.message. rds. \
    retention. segment. transaction.max. worker.";

/// Settings that are changed together.
pub(super) struct SettingMention {
    pub(super) settings: Vec<Setting>,
    /// Whether they are the source's, even if a sink advises them.
    pub(super) is_of_source: bool,
}

pub(super) fn find(remedy: &str) -> impl Iterator<Item = SettingMention> {
    remedy.match_indices("set ").filter_map(|(at, verb)| {
        if at > 0 && !remedy[..at].ends_with(' ') {
            return None;
        }

        let (first, mut rest) = setting(&remedy[at + verb.len()..])?;
        let is_of_source = first.key.starts_with("cdc.") || rest.starts_with(" on the source");
        let mut settings = vec![first];
        while let Some((next, after)) = rest.strip_prefix(" and ").and_then(setting) {
            settings.push(next);
            rest = after;
        }
        Some(SettingMention { settings, is_of_source })
    })
}

/// Reads the setting with which `text` starts, and returns the text after it.
fn setting(text: &str) -> Option<(Setting, &str)> {
    let word = text.split([' ', ';', '\n']).next()?.trim_end_matches([',', '.', ':', ')']);
    let rest = &text[word.len()..];
    let (key, value) = match word.split_once('=') {
        Some(pair) => pair,
        None if rest.starts_with(" to ") => (word, "VALUE"),
        None => return None,
    };

    let is_key = key.contains('.')
        && key.chars().all(|it| it.is_ascii_alphanumeric() || it == '.')
        && !FOREIGN_KEYS.split(' ').any(|start| key.starts_with(start));
    is_key.then(|| (Setting::new(key, value), rest))
}
