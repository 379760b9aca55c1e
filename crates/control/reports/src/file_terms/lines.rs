//! Writes a connector's settings as the lines of a pipeline file.

use highwater_connector::remedy::Setting;
use highwater_pipeline_traits::yaml_scalar;

/// One line for each setting that a file does not take under `settings`: the key, and the name of its member.
/// The name ends with `[]` for a list of names, and is `-` or `+` if a plan refuses to change the setting.
const MEMBERS: &str = include_str!("members.txt");

/// The settings that a file derives from a part's `url`.
const ADDRESS_KEYS: [&str; 5] =
    ["connection.url", "database.dbname", "database.hostname", "database.port", "store.url"];

/// The place of a setting in a file.
enum FileMember {
    Settings,
    Scalar(&'static str),
    Names(&'static str),
    /// A plan refuses to change the setting in an existing part, unless it is applied in place.
    Fixed,
    /// Only a new destination can have another value.
    OnlyNew,
}

fn member_of(key: &str) -> FileMember {
    let mut entries = MEMBERS.lines().filter_map(|line| line.split_once(' '));
    match entries.find(|(known, _)| *known == key).map(|(_, member)| member.trim()) {
        None => FileMember::Settings,
        Some("-") => FileMember::Fixed,
        Some("+") => FileMember::OnlyNew,
        Some(name) => name.strip_suffix("[]").map_or(FileMember::Scalar(name), FileMember::Names),
    }
}

pub(super) fn is_address(key: &str) -> bool {
    ADDRESS_KEYS.contains(&key)
}

pub(super) fn is_fixed(key: &str) -> bool {
    matches!(member_of(key), FileMember::Fixed)
}

pub(super) fn needs_new_destination(key: &str) -> bool {
    matches!(member_of(key), FileMember::OnlyNew)
}

/// Returns the name under which a file has a setting.
pub(super) fn name_in_file(key: &str) -> &str {
    match member_of(key) {
        FileMember::Settings | FileMember::Fixed | FileMember::OnlyNew => key,
        FileMember::Scalar(name) | FileMember::Names(name) => name,
    }
}

/// Replaces each mention of a key with the file's member for it. Keys are released names, so this depends on
/// no sentence. A key that is quoted, or followed by a value, stays.
pub(super) fn with_member_names(sentences: &str) -> String {
    let mut result = String::new();
    for word in sentences.split_inclusive(' ') {
        let key = word.trim_end_matches([' ', ',', ';', '.']);
        match member_of(key) {
            // Other members, such as `mode`, take other values than their settings.
            FileMember::Names(name) | FileMember::Scalar(name @ "password") => {
                result.extend(["`", name, ":`", &word[key.len()..]]);
            }
            _ => result += word,
        }
    }
    result
}

/// Returns the lines of a source or a destination that has these settings.
pub(super) fn of_settings(settings: &[Setting]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut under_settings = Vec::new();
    for Setting { key, value, .. } in settings {
        match member_of(key) {
            FileMember::Scalar(name) => lines.push(format!("{name}: {}", yaml_scalar(value))),
            FileMember::Names(name) if let Some(names) = names(value) => {
                lines.push(format!("{name}: [{}]", names.join(", ")));
            }
            _ => under_settings.push(format!("  {}: {}", yaml_scalar(key), yaml_scalar(value))),
        }
    }

    if !under_settings.is_empty() {
        lines.push("settings:".to_owned());
    }
    [lines, under_settings].concat()
}

/// Converts regular expressions to a file's names. Returns `None` if one cannot be written as a name.
fn names(patterns: &str) -> Option<Vec<String>> {
    let name = |pattern: &str| {
        let parts: Vec<_> = pattern.trim().split(r"\.").map(|it| it.replace(".*", "*")).collect();
        let name = parts.join(".");
        name.chars()
            .all(|it| it.is_alphanumeric() || "_.*".contains(it))
            .then(|| yaml_scalar(&name))
    };
    patterns.split(',').filter(|pattern| !pattern.is_empty()).map(name).collect()
}
