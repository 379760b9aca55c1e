//! Renders configuration keys as the Markdown tables of the reference.

use highwater_connector::{ConfigKey, KeyType};

/// The prefix that marks a configuration key's description if the key is accepted only for
/// compatibility and has no effect.
pub(super) const IGNORED_PREFIX: &str = "Ignored: ";

/// Returns a table of the keys, followed by a list of those that have no effect.
pub(super) fn table(keys: &[ConfigKey]) -> String {
    let mut rows = String::new();
    let mut ignored = Vec::new();
    for key in keys {
        match key.documentation.strip_prefix(IGNORED_PREFIX) {
            Some(reason) => ignored.push((key.name, reason.to_owned())),
            None => rows.push_str(&row(key)),
        }
    }

    let mut text = format!("| key | values | default | description |\n|---|---|---|---|\n{rows}");
    if !ignored.is_empty() {
        text.push_str("\nAccepted and ignored:\n\n");
    }

    for Group { names, text: reason } in group_names(ignored) {
        text.push_str(&format!("- {names}: {reason}\n"));
    }
    text
}

/// Returns a table of the keys with their defaults only, for a page that links to the full table.
pub(super) fn defaults_table(keys: &[ConfigKey]) -> String {
    let row = |key: &ConfigKey| format!("| `{}` | {} |\n", key.name, default(key));
    format!("| key | default |\n|---|---|\n{}", keys.iter().map(row).collect::<String>())
}

/// A description, and the names of all configuration keys that share it.
pub(super) struct Group {
    pub(super) names: String,
    pub(super) text: String,
}

/// Groups configuration key names by their description, in the order in which the descriptions
/// first appear.
pub(super) fn group_names<'a>(entries: impl IntoIterator<Item = (&'a str, String)>) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    for (name, text) in entries {
        match groups.iter_mut().find(|group| group.text == text) {
            Some(group) => group.names.push_str(&format!(", `{name}`")),
            None => groups.push(Group { names: format!("`{name}`"), text }),
        }
    }
    groups
}

/// Returns whether `others` has a key with the same name, values, default and description.
pub(super) fn is_listed(key: &ConfigKey, others: &[ConfigKey]) -> bool {
    others.iter().any(|other| other.name == key.name && row(other) == row(key))
}

/// Returns the keys that `others` does not list.
pub(super) fn without(keys: &[ConfigKey], others: &[ConfigKey]) -> Vec<ConfigKey> {
    keys.iter().filter(|key| !is_listed(key, others)).cloned().collect()
}

fn row(key: &ConfigKey) -> String {
    let values = values(key.key_type);
    format!("| `{}` | {values} | {} | {} |\n", key.name, default(key), description(key))
}

fn default(key: &ConfigKey) -> String {
    key.default.map_or_else(|| "required".to_owned(), literal)
}

/// Returns a configuration key's description for the reference table. Removes units and ranges that
/// the key's name or the values column already shows.
fn description(key: &ConfigKey) -> String {
    let mut text = key.documentation.replace('|', "\\|");
    if key.name.ends_with(".ms") || key.name.ends_with("_ms") {
        for unit in [", in milliseconds", ", milliseconds", " in milliseconds", " In milliseconds."]
        {
            text = text.replace(unit, "");
        }
    }
    if key.name.ends_with("bytes") {
        text = text.replace(", in bytes", "").replace(" in bytes", "");
    }
    if key.default == Some("") {
        text = text.replace(" Empty: none.", "");
    }
    let KeyType::Int { min, max } = key.key_type else { return text };
    text.replace(&format!(", {min} to {max}."), ".").replace(&format!("; at least {min}."), ".")
}

fn literal(value: &str) -> String {
    if value.is_empty() { "empty".to_owned() } else { format!("`{value}`") }
}

fn values(key_type: KeyType) -> String {
    match key_type {
        KeyType::String => "text".to_owned(),
        KeyType::Path => "path".to_owned(),
        KeyType::Password => "secret".to_owned(),
        KeyType::Int { min, max } if max == i64::MAX => format!("{min} or more"),
        KeyType::Int { min, max } => format!("{min} to {max}"),
        KeyType::Boolean => "`true`, `false`".to_owned(),
        KeyType::List => "list".to_owned(),
        KeyType::Choice(choices) => {
            choices.iter().map(|choice| literal(choice)).collect::<Vec<_>>().join(", ")
        }
    }
}
