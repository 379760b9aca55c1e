//! Combines a request's include and exclude lists with those of an existing connector. No I/O.

use highwater_cdc::filter::as_required;
use highwater_connector::patterns;
use highwater_pipeline_traits::text::safe;

use super::plan::tables_of;

/// Returns the patterns of `list` that `other` lacks.
pub(crate) fn difference(list: &str, other: &str) -> Vec<String> {
    let other_patterns: Vec<_> =
        patterns(other).iter().map(|pattern| as_required(pattern)).collect();
    patterns(list)
        .into_iter()
        .filter(|pattern| !other_patterns.contains(&as_required(pattern)))
        .collect()
}

/// Appends the patterns that `stored` lacks. Its own text stays, so that a repeated command restarts nothing.
pub(crate) fn union(stored: &str, requested: &str) -> String {
    // The request decides whether a column is optional.
    let wanted = patterns(requested);
    let respell = |entry: &String| {
        wanted.iter().find(|it| as_required(it) == as_required(entry)).unwrap_or(entry).clone()
    };
    let earlier = patterns(stored);
    let respelled: Vec<_> = earlier.iter().map(respell).collect();
    let stored_part = if respelled == earlier { stored.to_owned() } else { respelled.join(",") };

    let stored_part = Some(stored_part).filter(|list| !list.trim().is_empty());
    stored_part.into_iter().chain(difference(requested, stored)).collect::<Vec<_>>().join(",")
}

/// Formats patterns as the names that flags take.
pub(crate) fn names(patterns: &[String]) -> String {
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
    /// Returns true if an `entry` of the exclude list is this column. Only a whole entry can be removed, so a name
    /// never reveals more than it spells out.
    pub(super) fn is_entry(&self, entry: &str) -> bool {
        let entry = tables_of(&as_required(entry));
        entry.eq_ignore_ascii_case(&self.name)
            || entry.eq_ignore_ascii_case(&tables_of(&as_required(&self.pattern)))
    }
}

/// Removes the revealed entries from a list of excluded columns.
pub(super) fn without(list: &str, revealed: &[Revealed]) -> String {
    let mut entries = patterns(list);
    entries.retain(|entry| !revealed.iter().any(|column| column.is_entry(entry)));
    entries.join(",")
}

#[cfg(test)]
mod tests {
    use highwater_pipeline_traits::error::CommandError;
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
            (&["--set", "column.exclude.list=s.t.a"], "s.t.a"),
            (&["--set", "column.exclude.list="], ""),
            (&["--exclude-columns", "t.card?"], "public.t.card?, *.pin"),
            (&["--reveal-columns", "t.card?"], "*.pin"),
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
            assert_eq!(excluded(&["--reveal-columns", name]).unwrap(), "public.t.card, *.pin");
        }
        let both = excluded(&["--reveal-columns", "pin", "--exclude-columns", "pin"]);
        assert_eq!(both.unwrap_err().code, "USAGE");
    }

    #[test]
    fn a_union_keeps_the_stored_text_and_whole_patterns() {
        assert_eq!(union("c{1,2}", "c{1,3}"), "c{1,2},c{1,3}");
        assert_eq!(union("a, b", "b"), "a, b");
    }
}
