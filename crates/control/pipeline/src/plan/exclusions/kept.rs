//! Decides which exclusions of dropped columns and tables stay in force although a file no longer has
//! them. No I/O.
//!
//! A source that is moved back in its log reads older values again under new ids, and the readers of a
//! stream or a webhook can return to older records. Only the name keeps those values hidden. A kept
//! name reveals nothing, so the rule is the same for every source: the descriptions must show a drop.
//!
//! An entry is an exclusion as a file writes it, such as `orders.card`. A part stores it as one or more patterns,
//! which are regular expressions. To keep an exclusion, its patterns are turned back into an entry of the file.
//!
//! The caller gets the candidates from `RemovedExclusion::all`. Each one that hides only dropped
//! names (`has_ended`) is put back into the parsed file by `restore`. A `Spelling` converts entries
//! to the patterns of one kind of source.

use highwater_cdc::{DescribedDrops, WithheldPart};
use highwater_connector::TableDescription;
use highwater_pipeline_traits::kind::Settings;
use serde_json::Value;

use super::CapturedColumn;
use super::dropped::{are_dropped, withheld_by};
use crate::file::{PipelineSpec, Selection, Text};
use crate::model::pipeline::Kind;
use crate::model::selection::{Lists, STREAM_KEYS, missing_from, names_of, to_lists, to_rules};
use crate::plan::changes::{Change, Changes};
use crate::plan::names::compiled;
use crate::source::plan::{EXCLUDED_COLUMNS, EXCLUDED_TABLES, TABLES};
use crate::source::spelling::{Spelling, split_column};

/// One of a part's two lists of exclusions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExclusionList {
    Tables,
    Columns,
}

impl ExclusionList {
    const fn key(self) -> &'static str {
        match self {
            Self::Tables => EXCLUDED_TABLES,
            Self::Columns => EXCLUDED_COLUMNS,
        }
    }

    fn patterns(self, config: &Settings) -> Vec<String> {
        let lists = Lists::of(config, None);
        match self {
            Self::Tables => lists.exclude_tables,
            Self::Columns => lists.columns,
        }
    }

    const fn entries(self, selection: &mut Selection) -> &mut Vec<Text> {
        match self {
            Self::Tables => &mut selection.exclude_tables,
            Self::Columns => &mut selection.exclude_columns,
        }
    }
}

/// One list of one part, with the way in which the part stores a file's entries.
struct StoredList<'a> {
    spelling: &'a Spelling,
    list: ExclusionList,
    /// The kind of a destination, or `None` for the source.
    kind: Option<Kind>,
}

impl StoredList<'_> {
    /// Returns the entries that `change` removes, in their stored order.
    fn removed(&self, change: &Change) -> Vec<RemovedExclusion> {
        let Some(before) = &change.before else { return Vec::new() };
        let stored = self.list.patterns(before);
        let remaining = self.list.patterns(&change.after);
        let removed = missing_from(&remaining, &stored);

        let mut all: Vec<RemovedExclusion> = Vec::new();
        for name in names_of(&removed) {
            // For some sources, `to_rules` stores the entry `s.t` also as `*.s.t`, to match
            // records that name a container first. Both names must lead to the one entry.
            let spellings = [&*name, name.strip_prefix("*.").unwrap_or(&name)];
            let found = spellings.into_iter().find_map(|it| self.exclusion(it, &removed, &stored));
            if let Some(found) = found
                && all.iter().all(|it| it.entry != found.entry)
            {
                all.push(found);
            }
        }
        all
    }

    /// Turns `name` back into an entry. Returns `None` if the entry would produce a pattern that is
    /// not among the `removed`, or has a wildcard in its last part.
    fn exclusion(
        &self,
        name: &str,
        removed: &[String],
        stored: &[String],
    ) -> Option<RemovedExclusion> {
        let entry = self.entry(name);
        let patterns = self.patterns_of(&entry);
        let are_all_removed = missing_from(removed, &patterns).is_empty();
        if !are_all_removed || split_column(&entry).1.contains('*') {
            return None;
        }

        let first = patterns.first()?;
        let position = stored.iter().position(|it| it.eq_ignore_ascii_case(first));
        let earlier = stored.get(..position.unwrap_or(stored.len())).unwrap_or_default().to_vec();
        Some(RemovedExclusion { destination: None, list: self.list, entry, patterns, earlier })
    }

    /// Returns the entry for a stored name. A column becomes optional, which a trailing `?` marks.
    fn entry(&self, name: &str) -> String {
        match self.list {
            ExclusionList::Tables => name.to_owned(),
            // An added `?` would change the stream, and any change disconnects its clients.
            ExclusionList::Columns if self.kind == Some(Kind::Stream) && !name.ends_with('?') => {
                optional_entry(name).trim_end_matches('?').to_owned()
            }
            ExclusionList::Columns => optional_entry(name),
        }
    }

    /// Returns the patterns that the part stores for an entry of a file.
    fn patterns_of(&self, entry: &str) -> Vec<String> {
        let mut selection = Selection::default();
        self.list.entries(&mut selection).push(Text::from(entry));

        let mut config = Settings::new();
        if matches!(self.kind, Some(Kind::Stream | Kind::Webhook)) {
            let values = to_rules(self.spelling, &selection).map(|it| Value::from(it).to_string());
            config.extend(STREAM_KEYS.map(str::to_owned).into_iter().zip(values));
        } else {
            let keys = [TABLES, EXCLUDED_TABLES, EXCLUDED_COLUMNS].map(str::to_owned);
            config.extend(keys.into_iter().zip(to_lists(self.spelling, &selection)));
        }
        self.list.patterns(&config)
    }
}

/// A stored exclusion that a file no longer has.
pub(crate) struct RemovedExclusion {
    /// The destination's name in the pipeline, or `None` for the source.
    destination: Option<String>,
    list: ExclusionList,
    /// The entry as a file spells it. A column is optional, so that nothing warns that it is missing.
    entry: String,
    patterns: Vec<String>,
    /// The patterns that precede it in the stored list.
    earlier: Vec<String>,
}

impl RemovedExclusion {
    /// Returns the removed exclusions that only their names can keep in force.
    pub(crate) fn all(spelling: &Spelling, changes: &Changes<'_>) -> Vec<Self> {
        let can_reread = spelling.form.kind().can_reread_dropped_values();
        let mut all = Vec::new();
        // A source does not describe the tables that it leaves out.
        if can_reread {
            let columns = StoredList { spelling, list: ExclusionList::Columns, kind: None };
            all.extend(columns.removed(&changes.source));
        }

        for destination in &changes.destinations {
            let kind = destination.wanted.kind;
            // `Kind::Sink` is a sink that is neither a copy nor a webhook. A copy whose source
            // never reads old values again hides them by id, and needs no name.
            if kind == Kind::Sink || (kind == Kind::Copy && !can_reread) {
                continue;
            }
            for list in [ExclusionList::Tables, ExclusionList::Columns] {
                let stored = StoredList { spelling, list, kind: Some(kind) };
                for removed in stored.removed(&destination.change) {
                    let key = destination.wanted.spec.key.clone();
                    all.push(Self { destination: Some(key), ..removed });
                }
            }
        }
        all
    }

    /// Returns true if the exclusion matches one of these columns, or its table.
    pub(crate) fn matches_any(&self, columns: &[CapturedColumn]) -> bool {
        let patterns = compiled(&self.patterns);
        columns.iter().any(|CapturedColumn { tables, name }| {
            tables.iter().any(|table| match self.list {
                ExclusionList::Tables => patterns.matches(table),
                ExclusionList::Columns => patterns.matches(&format!("{table}.{name}")),
            })
        })
    }

    /// Returns true if the exclusion has hidden only what was dropped. It is false again once a later
    /// column or table takes the name, so that the plan offers to reveal that one.
    pub(crate) fn has_ended(&self, versions: &[TableDescription]) -> bool {
        let drops = DescribedDrops::new(versions);
        if self.destination.is_none() {
            return self.names_existing_table(versions, &drops)
                && drops.have_ended(&compiled(&self.patterns));
        }

        let config = Settings::from([(self.list.key().to_owned(), self.patterns.join(","))]);
        withheld_by(&config, versions).is_some_and(|parts| are_dropped(&parts, &drops))
    }

    /// Returns true if the entry names an existing table. Otherwise, keeping it would cause a
    /// warning of the source that never ends.
    fn names_existing_table(
        &self,
        versions: &[TableDescription],
        drops: &DescribedDrops<'_>,
    ) -> bool {
        let patterns = compiled(&self.patterns);
        let (_, column) = split_column(&self.entry);
        let mut named =
            versions.iter().filter(|it| patterns.matches(&format!("{}.{column}", it.table)));

        // A table exists under this name if its newest version has the name, and it was not dropped.
        // `drops.contains` ignores the revision.
        named.any(|TableDescription { identity, .. }| {
            let Some(table) = identity.id.clone() else { return false };
            let mut later = versions.iter().filter(|it| it.identity.revision > identity.revision);
            !later.any(|it| it.identity.id == identity.id)
                && !drops.contains(&WithheldPart { table, column: None, revision: 0 })
        })
    }

    /// Gives the entry back to its part of the file. It gets its stored place, because another order
    /// would count as a change. Entries must be restored in their stored order.
    pub(crate) fn restore(self, spelling: &Spelling, spec: &mut PipelineSpec) {
        let (part, is_stream) = match &self.destination {
            None => (&mut spec.source, false),
            Some(key) => {
                let Some(found) = spec.destinations.iter_mut().find(|it| it.key == *key) else {
                    return;
                };
                (&mut found.part, found.stream.is_some())
            }
        };

        let line = part.line;
        let entries = self.list.entries(&mut part.selection);
        // Only a stream compares the order of its entries. There, the entry goes before the first one
        // that did not precede it in the stored list.
        let place = if is_stream {
            let stored = StoredList { spelling, list: self.list, kind: Some(Kind::Stream) };
            entries.iter().position(|it| {
                !missing_from(&self.earlier, &stored.patterns_of(&it.value)).is_empty()
            })
        } else {
            None
        };
        entries.insert(place.unwrap_or(entries.len()), Text { value: self.entry, line });
    }
}

/// Spells a stored exclusion as an optional entry of a file.
fn optional_entry(name: &str) -> String {
    let name = name.trim_end_matches('?');
    let of_any_table = name.strip_prefix("*.").filter(|column| !column.contains('.'));
    format!("{}?", of_any_table.unwrap_or(name))
}

#[cfg(test)]
mod tests {
    use highwater_connector::HiddenColumn;

    use super::*;
    use crate::plan::exclusions::dropped::tests::history;

    fn card(destination: Option<&str>) -> RemovedExclusion {
        RemovedExclusion {
            destination: destination.map(str::to_owned),
            list: ExclusionList::Columns,
            entry: "s.t.card?".to_owned(),
            patterns: vec![r"s\.t\.card".to_owned()],
            earlier: Vec::new(),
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
            ("1:id 2:card -", true),
        ] {
            let versions = history("t", &["1:id 2:card", later]);
            assert_eq!(card(Some("feed")).has_ended(&versions), is_kept, "{later}");
        }
    }

    #[test]
    fn a_destination_keeps_the_name_of_a_table_only_after_its_drop() {
        let patterns = vec![r"s\.t".to_owned()];
        let table =
            RemovedExclusion { list: ExclusionList::Tables, patterns, ..card(Some("feed")) };

        assert!(table.has_ended(&history("t", &["1:id", "1:id -"])));
        assert!(!table.has_ended(&history("t", &["1:id 2:card", "1:id -2"])));
        assert!(!table.has_ended(&history("other", &["1:id", "1:id -"])));
    }

    #[test]
    fn a_source_keeps_a_dropped_name_that_is_described_without_its_match() {
        let mut versions = history("t", &["1:id", "1:id -2"]);
        let name = "card".to_owned();
        let hidden = HiddenColumn { id: Some("2".into()), name, ..HiddenColumn::default() };
        versions[0].identity.hidden.push(hidden.clone());
        assert!(card(None).has_ended(&versions));

        versions[1].identity.hidden.push(HiddenColumn { id: Some("3".into()), ..hidden });
        assert!(!card(None).has_ended(&versions));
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
