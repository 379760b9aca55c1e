//! The options that a command takes as flags, and a pipeline file as members.

use highwater_connector::remedy::Setting;

use crate::remedy::Remedy;
use crate::text::shell_word;

/// The part of the source's schema that new tables get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SchemaLevel {
    /// Columns and primary keys.
    None,
    /// Also types, generated columns and indexes.
    Tables,
    /// Every definition that can be copied.
    Full,
}

impl SchemaLevel {
    /// Returns the level with this name.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::None, Self::Tables, Self::Full];
        all.into_iter().find(|level| level.name().eq_ignore_ascii_case(name.trim()))
    }

    /// Returns the level's name in `--schema`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Tables => "tables",
            Self::Full => "full",
        }
    }
}

/// An option that advice names. As a part of a [`Remedy`], it is a flag or a file's member.
#[derive(Clone, Debug)]
pub enum Choice {
    /// The list of tables.
    Tables,
    /// The list of excluded tables.
    ExcludedTables,
    /// The list of excluded columns.
    ExcludedColumns,
    /// The part of the schema to copy, whatever its value is.
    Schema,
    /// One value of [`Self::Schema`].
    SchemaLevel(SchemaLevel),
    /// Names in lower case in the target.
    LowerCaseNames,
    /// The consent to replace the target's rows.
    Overwrite,
    /// A setting of the source.
    SourceSetting(Setting),
    /// A setting of the destination.
    SinkSetting(Setting),
}

impl Choice {
    /// Names a setting of the source.
    pub fn source_setting(key: &str, value: &str) -> Self {
        Self::SourceSetting(Setting::new(key, value))
    }

    /// Names a setting of the destination.
    pub fn sink_setting(key: &str, value: &str) -> Self {
        Self::SinkSetting(Setting::new(key, value))
    }

    fn flag(&self) -> String {
        match self {
            Self::Tables => "--tables".to_owned(),
            Self::ExcludedTables => "--exclude-tables".to_owned(),
            Self::ExcludedColumns => "--exclude-columns".to_owned(),
            Self::Schema => "--schema".to_owned(),
            Self::SchemaLevel(level) => format!("--schema {}", level.name()),
            Self::LowerCaseNames => "--lower-case-names".to_owned(),
            Self::Overwrite => "--overwrite".to_owned(),
            Self::SourceSetting(setting) => format!("--set {}", shell_word(&setting.to_string())),
            Self::SinkSetting(setting) => {
                format!("--sink-set {}", shell_word(&setting.to_string()))
            }
        }
    }

    fn member(&self) -> String {
        match self {
            Self::Tables => "`tables:`".to_owned(),
            Self::ExcludedTables => "`exclude_tables:`".to_owned(),
            Self::ExcludedColumns => "`exclude_columns:`".to_owned(),
            Self::Schema => "`schema:`".to_owned(),
            Self::SchemaLevel(level) => format!("`schema: {}`", level.name()),
            Self::LowerCaseNames => Self::sink_setting("quote.identifiers", "false").member(),
            Self::Overwrite => "`overwrite: true`".to_owned(),
            Self::SourceSetting(setting) => under_settings("source", setting),
            Self::SinkSetting(setting) => under_settings("destination", setting),
        }
    }
}

impl From<Choice> for Remedy {
    fn from(choice: Choice) -> Self {
        Self::from(choice.flag()).in_file(choice.member())
    }
}

fn under_settings(part: &str, Setting { key, value, .. }: &Setting) -> String {
    format!("`{}: {}` under the {part}'s `settings:`", yaml_scalar(key), yaml_scalar(value))
}

/// Formats a text as a YAML scalar. One that needs quotes becomes a JSON string, which is YAML on one line.
pub fn yaml_scalar(text: &str) -> String {
    let is_plain = text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "_-./".contains(it))
        && !["null", "yes", "no", "on", "off"].contains(&text.to_lowercase().as_str());
    if is_plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::CommandError;
    use crate::remedy;

    #[test]
    fn a_value_is_quoted_for_the_shell_or_for_yaml() {
        let remedy = remedy!["add ", Choice::sink_setting("f", "${a} b")];

        assert_eq!(remedy.command, "add --sink-set 'f=${a} b'");
        assert_eq!(remedy.file, "add `f: \"${a} b\"` under the destination's `settings:`");
    }

    #[test]
    fn a_name_that_looks_like_a_flag_stays_in_a_files_error() {
        let full = Choice::SchemaLevel(SchemaLevel::Full);
        let remedy = remedy!["drop table --tables, or add ", full].with_sql(["A;".to_owned()]);
        let error = CommandError::usage("it exists").remedy(remedy).for_file();

        assert_eq!(error.remedy, "drop table --tables, or add `schema: full`\n\n    A;");
        // Later steps are appended to the file's wording.
        assert_eq!(
            remedy![error.details.remedy.clone(), "."].command,
            "drop table --tables, or add `schema: full`."
        );
    }
}
