//! Decides which exclusions of dropped columns stay in force although a file no longer has them. No I/O.
//!
//! A source that is moved back in its log reads older values again under new ids, and the readers of a
//! stream or a webhook can return to older records. Only the name keeps those values hidden.

use highwater_cdc::internal::{DescribedDrops, WithheldPart};
use highwater_connector::TableDescription;
use highwater_control::kind::Settings;
use serde_json::Value;

use super::CapturedColumn;
use super::dropped::{are_dropped, withheld_by};
use crate::file::{PipelineSpec, Selection, Text};
use crate::model::pipeline::Kind;
use crate::model::selection::{Lists, STREAM_KEYS, missing_from, names_of, to_rules};
use crate::plan::changes::{Change, Changes};
use crate::plan::names::compiled;
use crate::source::plan::EXCLUDED_COLUMNS;
use crate::source::spelling::{Spelling, split_column};

/// A stored exclusion that a file no longer has.
pub(crate) struct RemovedExclusion {
    /// The destination's name in the pipeline, or `None` for the source.
    destination: Option<String>,
    /// The entry as a file spells it. It is optional, so that nothing warns about the missing column.
    entry: String,
    patterns: Vec<String>,
}

impl RemovedExclusion {
    /// Returns the removed exclusions that only their names can keep in force.
    pub(crate) fn all(spelling: &Spelling, changes: &Changes<'_>) -> Vec<Self> {
        let source = spelling.form.kind();
        let can_reread = source.can_reread_dropped_values();
        // Such a source may report a column as dropped although it exists.
        if can_reread && !source.is_queryable() {
            return Vec::new();
        }

        let mut all = Vec::new();
        if can_reread {
            all.extend(Self::of(spelling, &changes.source, false));
        }
        for destination in &changes.destinations {
            let kind = &destination.wanted.kind;
            let has_rules = matches!(kind, Kind::Stream | Kind::Webhook);
            if has_rules || (can_reread && matches!(kind, Kind::Copy)) {
                for removed in Self::of(spelling, &destination.change, has_rules) {
                    let key = destination.wanted.spec.key.clone();
                    all.push(Self { destination: Some(key), ..removed });
                }
            }
        }
        all
    }

    fn of(spelling: &Spelling, change: &Change, has_rules: bool) -> Vec<Self> {
        let Some(before) = &change.before else { return Vec::new() };
        let stored = Lists::of(before, None).columns;
        let removed = missing_from(&Lists::of(&change.after, None).columns, &stored);

        let mut all = Vec::new();
        for name in names_of(&removed) {
            let entry = optional_entry(&name);
            let patterns = patterns_of(spelling, &entry, has_rules);
            // The entry must stand for removed patterns alone, and for one name of a column.
            if !patterns.is_empty()
                && missing_from(&removed, &patterns).is_empty()
                && !split_column(&entry).1.contains('*')
            {
                all.push(Self { destination: None, entry, patterns });
            }
        }
        all
    }

    /// Returns true if the exclusion matches one of these columns.
    pub(crate) fn matches_any(&self, columns: &[CapturedColumn]) -> bool {
        let patterns = compiled(&self.patterns);
        columns.iter().any(|CapturedColumn { tables, name }| {
            tables.iter().any(|table| patterns.matches(&format!("{table}.{name}")))
        })
    }

    /// Returns true if the exclusion has hidden only columns that were dropped. It is false again once
    /// a later column takes the name, so that the plan offers to reveal that one.
    pub(crate) fn has_ended(&self, versions: &[TableDescription]) -> bool {
        let drops = DescribedDrops::new(versions);
        if !self.has_table(versions, &drops) {
            return false;
        }
        if self.destination.is_none() {
            return drops.have_ended(&compiled(&self.patterns));
        }

        let config = Settings::from([(EXCLUDED_COLUMNS.to_owned(), self.patterns.join(","))]);
        withheld_by(&config, versions).is_some_and(|parts| are_dropped(&parts, &drops))
    }

    /// Returns true if the entry names an existing table. Otherwise, its warning would never end.
    fn has_table(&self, versions: &[TableDescription], drops: &DescribedDrops<'_>) -> bool {
        let patterns = compiled(&self.patterns);
        let (_, column) = split_column(&self.entry);
        let mut named =
            versions.iter().filter(|it| patterns.matches(&format!("{}.{column}", it.table)));

        named.any(|TableDescription { identity, .. }| {
            let Some(table) = identity.id.clone() else { return false };
            let mut later = versions.iter().filter(|it| it.identity.revision > identity.revision);
            !later.any(|it| it.identity.id == identity.id)
                && !drops.contains(&WithheldPart { table, column: None, revision: 0 })
        })
    }

    /// Gives the entry back to its part of the file.
    pub(crate) fn restore(self, spec: &mut PipelineSpec) {
        let part = match &self.destination {
            None => Some(&mut spec.source),
            Some(key) => {
                spec.destinations.iter_mut().find(|it| it.key == *key).map(|it| &mut it.part)
            }
        };
        if let Some(part) = part {
            part.selection.exclude_columns.push(Text { value: self.entry, line: part.line });
        }
    }
}

/// Spells a stored exclusion as an optional entry of a file.
fn optional_entry(name: &str) -> String {
    let name = name.trim_end_matches('?');
    let of_any_table = name.strip_prefix("*.").filter(|column| !column.contains('.'));
    format!("{}?", of_any_table.unwrap_or(name))
}

fn patterns_of(spelling: &Spelling, entry: &str, has_rules: bool) -> Vec<String> {
    if !has_rules {
        return spelling.column(entry).into_iter().collect();
    }
    let selection = Selection { exclude_columns: vec![Text::from(entry)], ..Selection::default() };
    let [_, masks] = to_rules(spelling, &selection);
    let config = Settings::from([(STREAM_KEYS[1].to_owned(), Value::from(masks).to_string())]);
    Lists::of(&config, None).columns
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::exclusions::dropped::tests::history;

    fn card(destination: Option<&str>) -> RemovedExclusion {
        RemovedExclusion {
            destination: destination.map(str::to_owned),
            entry: "s.t.card?".to_owned(),
            patterns: vec![r"s\.t\.card".to_owned()],
        }
    }

    #[test]
    fn a_destination_keeps_a_name_only_while_it_hides_nothing_that_exists() {
        for (later, is_kept) in [
            ("1:id -2", true),
            ("1:id 3:other -2", true),
            ("1:id 2:card", false),
            ("1:id 2:renamed", false),
            ("1:id 3:card -2", false),
            ("1:id 3:suspect", false),
            ("1:id 2:card -", false),
        ] {
            let versions = history("t", &["1:id 2:card", later]);
            assert_eq!(card(Some("feed")).has_ended(&versions), is_kept, "{later}");
        }
    }

    #[test]
    fn a_source_keeps_no_name_that_has_hidden_nothing() {
        assert!(!card(None).has_ended(&history("t", &["1:id 2:card", "1:id -2"])));
    }

    #[test]
    fn a_kept_entry_is_optional() {
        for (name, entry) in [
            ("s.t.card", "s.t.card?"),
            ("s.t.card?", "s.t.card?"),
            ("*.card", "card?"),
            ("*.t.card", "*.t.card?"),
        ] {
            assert_eq!(optional_entry(name), entry);
        }
    }
}
