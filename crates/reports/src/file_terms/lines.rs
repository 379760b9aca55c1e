//! Writes a connector's settings as the lines of a pipeline file.

use highwater_connector::remedy::Setting;
use highwater_control::internal::yaml_scalar;

/// One line for each setting that a file does not take under `settings`: the key, and the name of its member.
/// The name ends with `[]` for a list of names, and is `-` if a file cannot change the setting.
const MEMBERS: &str = include_str!("members.txt");

/// The place of a setting in a file.
enum FileMember {
    Settings,
    Scalar(&'static str),
    Names(&'static str),
    /// A file cannot change the setting in an existing part.
    Fixed,
}

fn member_of(key: &str) -> FileMember {
    let mut entries = MEMBERS.lines().filter_map(|line| line.split_once(' '));
    match entries.find(|(known, _)| *known == key).map(|(_, member)| member.trim()) {
        None => FileMember::Settings,
        Some("-") => FileMember::Fixed,
        Some(name) => name.strip_suffix("[]").map_or(FileMember::Scalar(name), FileMember::Names),
    }
}

/// Returns the name under which a file has a setting, if the file can change it.
pub(super) fn name_in_file(key: &str) -> Option<&str> {
    match member_of(key) {
        FileMember::Settings => Some(key),
        FileMember::Scalar(name) | FileMember::Names(name) => Some(name),
        FileMember::Fixed => None,
    }
}

/// Returns the lines of a source or a destination, if a file can make all of these changes.
pub(super) fn of_settings(settings: &[Setting]) -> Option<Vec<String>> {
    let mut lines = Vec::new();
    let mut under_settings = Vec::new();
    for Setting { key, value, .. } in settings {
        match member_of(key) {
            FileMember::Fixed => return None,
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
    Some([lines, under_settings].concat())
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
