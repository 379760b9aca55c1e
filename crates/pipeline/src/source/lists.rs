//! Combines a request's include and exclude lists with those of an existing connector. No I/O.

use highwater_control::error::{CommandError, Exit};
use highwater_control::text::safe;

use super::plan::tables_of;

/// Splits a list of regular expressions at the commas that are not escaped.
pub(crate) fn patterns(list: &str) -> Vec<&str> {
    let mut is_escaped = false;
    let is_separator = |letter: char| {
        let separates = letter == ',' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        separates
    };
    list.split(is_separator).map(str::trim).filter(|pattern| !pattern.is_empty()).collect()
}

/// Returns the patterns of `list` that `other` lacks.
pub(crate) fn difference<'a>(list: &'a str, other: &str) -> Vec<&'a str> {
    let known = patterns(other);
    patterns(list).into_iter().filter(|pattern| !known.contains(pattern)).collect()
}

/// Appends the patterns that `stored` lacks. Its own text stays, so that a repeated command restarts nothing.
pub(crate) fn union(stored: &str, requested: &str) -> String {
    let own = Some(stored).filter(|list| !list.trim().is_empty());
    own.into_iter().chain(difference(requested, stored)).collect::<Vec<_>>().join(",")
}

/// Formats patterns as the names that flags take.
pub(crate) fn names(patterns: &[&str]) -> String {
    safe(patterns.iter().map(|pattern| tables_of(pattern)).collect::<Vec<_>>().join(", "))
}

/// A column of `--reveal-columns`.
pub(super) struct Revealed {
    /// The operator's text.
    pub(super) name: String,
    /// The pattern that `--exclude-columns` stores for that text.
    pub(super) pattern: String,
}

impl Revealed {
    /// Only a whole entry can be removed, so a name never reveals more than it spells out.
    pub(super) fn is_entry(&self, entry: &str) -> bool {
        let entry = tables_of(entry);
        entry.eq_ignore_ascii_case(&self.name)
            || entry.eq_ignore_ascii_case(&tables_of(&self.pattern))
    }
}

/// Removes the revealed entries from a list of excluded columns. Fails if one is not in the list.
pub(super) fn without(list: &str, revealed: &[Revealed]) -> Result<String, CommandError> {
    let mut entries = patterns(list);
    let is_unknown = |column: &&Revealed| !entries.iter().any(|entry| column.is_entry(entry));
    if let Some(column) = revealed.iter().find(is_unknown) {
        let what = format!("{} is not among the excluded columns", safe(&column.name));
        let remedy = match entries.is_empty() {
            true => "omit --reveal-columns".to_owned(),
            false => format!("omit --reveal-columns, or give it one of these: {}", names(&entries)),
        };
        return Err(CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what).remedy(remedy));
    }
    entries.retain(|entry| !revealed.iter().any(|column| column.is_entry(entry)));
    Ok(entries.join(","))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::source::plan::EXCLUDED_COLUMNS;
    use crate::source::tests::plan;

    /// Returns the excluded columns after a second command.
    fn excluded(flags: &[&str]) -> Result<String, CommandError> {
        let url = "postgres://u@h/shop";
        let stored = json!(plan(&[url, "--exclude-columns", "t.card,pin"])?.config(None)?);
        let config = plan(&[&[url], flags].concat())?.config(Some(&stored))?;
        Ok(names(&patterns(config[EXCLUDED_COLUMNS].as_str().unwrap())))
    }

    #[test]
    fn a_column_stays_hidden_until_it_is_revealed_by_name() {
        for (flags, expected) in [
            (&[][..], "public.t.card, *.pin"),
            (&["--exclude-columns", "t.name,pin"], "public.t.card, *.pin, public.t.name"),
            (&["--set", "column.exclude.list=s.t.a"], "public.t.card, *.pin, s.t.a"),
            (&["--set", "column.exclude.list="], "public.t.card, *.pin"),
            (&["--reveal-columns", "t.card"], "*.pin"),
            (&["--reveal-columns", "public.t.CARD,*.pin"], ""),
            (
                &["--reveal-columns", "pin", "--exclude-columns", "t.pin"],
                "public.t.card, public.t.pin",
            ),
        ] {
            assert_eq!(excluded(flags).unwrap(), expected, "{flags:?}");
        }
        for name in ["t.pin", "card", "*", "t.crad"] {
            assert_eq!(excluded(&["--reveal-columns", name]).unwrap_err().code, "CONFIG_INVALID");
        }
        let both = excluded(&["--reveal-columns", "pin", "--exclude-columns", "pin"]);
        assert_eq!(both.unwrap_err().code, "USAGE");
    }

    #[test]
    fn an_escaped_comma_is_part_of_its_pattern() {
        assert_eq!(patterns(r"a\,b, c\\,d,"), [r"a\,b", r"c\\", "d"]);
        assert_eq!(union("a, b", "b"), "a, b");
    }
}
