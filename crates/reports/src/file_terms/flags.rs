//! Replaces the flags of `replicate` and `capture`, whose checks a file shares, by its members.

use highwater_connector::remedy::{Action, Kind, pieces};

use super::lines::scalar;

/// The flags whose value is a setting, each with the part that has it.
const SETTING_FLAGS: [(&str, &str); 2] = [("--sink-set", "destination"), ("--set", "source")];

/// The setting that gives a PostgreSQL target names in lower case.
const LOWER_CASE: &str = "`quote.identifiers: false` under the destination's `settings:`";

/// The other flags. A longer form comes before its beginning.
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

/// Returns `text` with members in place of flags. The flags of a command in it stay.
pub(super) fn as_members(text: &str) -> String {
    let mut result = String::new();
    let mut rest = text;

    while let Some(at) = rest.find("--") {
        result += &rest[..at];
        rest = &rest[at..];

        let clause = result.rsplit([';', '\n']).next().unwrap_or_default();
        let starts_word = clause.is_empty() || clause.ends_with([' ', '(']);
        let found = if starts_word && !clause.contains("highwater ") { member(rest) } else { None };
        let (member, after) = found.unwrap_or_else(|| ("--".to_owned(), &rest[2..]));
        result += &member;
        rest = after;
    }
    result + rest
}

/// Converts the flag with which `text` starts, and returns the text after it.
fn member(text: &str) -> Option<(String, &str)> {
    let after = |flag: &str| {
        let rest = text.strip_prefix(flag)?;
        (!rest.starts_with(|it: char| it.is_alphanumeric() || it == '-')).then_some(rest)
    };

    let of_setting = SETTING_FLAGS.into_iter().find_map(|(flag, part)| {
        let (settings, rest) = settings(after(flag)?)?;
        Some((format!("`{settings}` under the {part}'s `settings:`"), rest))
    });
    of_setting.or_else(|| {
        PLAIN_FLAGS.into_iter().find_map(|(flag, member)| Some((member.to_owned(), after(flag)?)))
    })
}

/// Reads a flag's `KEY=VALUE`, which is quoted like that of a patch.
fn settings(text: &str) -> Option<(String, &str)> {
    let verb = Action::Patch(Vec::new()).to_string();
    let own = text.split(" --").next()?.split("; ").next()?;
    let command = format!("{verb}{own}");

    let piece = pieces(&command).into_iter().next()?;
    let Kind::Shell(commands) = piece.kind else { return None };
    let Action::Patch(settings) = commands.first()?.action()? else { return None };
    let [setting] = settings.as_slice() else { return None };

    let line = format!("{}: {}", scalar(&setting.key), scalar(&setting.value));
    Some((line, text.get(piece.text.len() - verb.len()..)?))
}
