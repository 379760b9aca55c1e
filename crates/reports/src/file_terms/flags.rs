//! Rewrites advice that names flags of `replicate` and `capture`, so that it names the members of a pipeline file.
//! A file's plan runs the same checks as those commands.

use highwater_connector::remedy::{Action, Kind, pieces};

use super::lines::scalar;

/// The flags whose value is a setting, each with the part that has it.
const SETTING_FLAGS: [(&str, &str); 2] = [("--sink-set", "destination"), ("--set", "source")];

/// The setting that gives a PostgreSQL target names in lower case.
const LOWER_CASE: &str = "`quote.identifiers: false` under the destination's `settings:`";

/// The other flags, each with its replacement. The first match wins, so a flag comes before any prefix of it.
const PLAIN_FLAGS: [(&str, &str); 13] = [
    ("--lower-case-names, which is the sink's quote.identifiers=false", LOWER_CASE),
    ("--lower-case-names", LOWER_CASE),
    ("--schema full", "`schema: full`"),
    ("--schema tables", "`schema: tables`"),
    ("--schema none", "`schema: none`"),
    ("--schema", "`schema:`"),
    ("--overwrite", "`overwrite: true`"),
    ("--tables", "`tables:`"),
    ("--exclude-tables", "`exclude_tables:`"),
    ("--exclude-columns", "`exclude_columns:`"),
    ("--name NAME", "another `name:`"),
    ("--sink-set", "`settings:`"),
    ("--set", "`settings:`"),
];

/// Returns `text` with members in place of flags. The flags of a `highwater` command in it stay.
pub(super) fn as_members(text: &str) -> String {
    let mut result = String::new();
    let mut rest = text;

    while let Some(at) = rest.find("--") {
        result += &rest[..at];
        rest = &rest[at..];

        let clause = result.rsplit([';', '\n']).next().unwrap_or_default();
        let starts_word = clause.is_empty() || clause.ends_with([' ', '(']);
        let converted =
            if starts_word && !clause.contains("highwater ") { convert_flag(rest) } else { None };
        let (member, after) = converted.unwrap_or_else(|| ("--".to_owned(), &rest[2..]));
        result += &member;
        rest = after;
    }
    result + rest
}

/// Converts the flag with which `text` starts, and returns the text after it.
fn convert_flag(text: &str) -> Option<(String, &str)> {
    let rest_after = |flag: &str| {
        let rest = text.strip_prefix(flag)?;
        (!rest.starts_with(|it: char| it.is_alphanumeric() || it == '-')).then_some(rest)
    };

    let of_setting = SETTING_FLAGS.into_iter().find_map(|(flag, part)| {
        let (settings, rest) = parse_setting(rest_after(flag)?)?;
        Some((format!("`{settings}` under the {part}'s `settings:`"), rest))
    });
    of_setting.or_else(|| {
        PLAIN_FLAGS
            .into_iter()
            .find_map(|(flag, member)| Some((member.to_owned(), rest_after(flag)?)))
    })
}

/// Converts a flag's `KEY=VALUE` to a line of YAML, and returns the text after it.
fn parse_setting(text: &str) -> Option<(String, &str)> {
    // The argument is quoted like that of `connector patch`, so it is parsed as a part of that command.
    let patch_command = Action::Patch(Vec::new()).to_string();
    let argument = text.split(" --").next()?.split("; ").next()?;
    let command = format!("{patch_command}{argument}");

    let piece = pieces(&command).into_iter().next()?;
    let Kind::Shell(commands) = piece.kind else { return None };
    let Action::Patch(settings) = commands.first()?.action()? else { return None };
    let [setting] = settings.as_slice() else { return None };

    let line = format!("{}: {}", scalar(&setting.key), scalar(&setting.value));
    Some((line, text.get(piece.text.len() - patch_command.len()..)?))
}
