//! Decides which of the entries that a file removes from a part's lists name only dropped tables
//! and columns. Their removal reveals nothing, and stops nothing. No I/O.
//!
//! Whatever the descriptions do not prove is left to the plan, which asks for consent.
//!
//! A part is the source or a copy, and its lists are `tables`, `exclude_tables` and `exclude_columns`. The
//! descriptions (`versions`) are every version of each table that the source has recorded. A list withholds
//! the tables and columns of those versions that it keeps from the part.
//!
//! The caller takes `Removal::all`, keeps the entries that match nothing in the database, waits for a barrier,
//! and then calls `DroppedNames::add`.

use std::collections::BTreeSet;

use highwater_api::lifecycle::{Effect, PlanStep};
use highwater_cdc::filter::ColumnList;
use highwater_cdc::{DROPPED_EXCLUSIONS, DescribedDrops, DroppedExclusions, WithheldPart};
use highwater_connector::{Config, TableDescription};
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::selection::Narrowing;
use serde_json::json;

use super::{CapturedColumn, ListPatches, PartName};
use crate::model::listed;
use crate::model::pipeline::Kind;
use crate::model::selection::{Lists, list_keys, missing_from, names_of};
use crate::plan::changes::{Change, Changes};
use crate::plan::effects::step;
use crate::plan::names::compiled;
use crate::source::plan::{EXCLUDED_TABLES, TABLES};

/// With more dropped tables and columns than this in one copy, a removal needs consent.
const MAX_DROPPED: usize = 2_000;

/// The entries that a file removes from the lists of the source or of a copy.
pub(crate) struct Removal {
    /// The connector's name.
    pub(crate) part: String,
    /// The destination's name in the pipeline, or `None` for the source.
    destination: Option<String>,
    /// The connector's settings before the change.
    stored: Settings,
    /// The removed patterns of each list. `columns` are those of `exclude_columns`.
    pub(crate) entries: Lists,
}

/// The removals that are proved harmless.
#[derive(Default)]
pub(crate) struct DroppedNames {
    /// The shorter lists to store.
    pub(crate) patches: ListPatches,
    pub(crate) steps: Vec<PlanStep>,
}

impl Removal {
    /// Returns the removals for which the plan would ask for consent.
    pub(crate) fn all(name: &str, changes: &Changes<'_>) -> Vec<Self> {
        let mut all = Vec::new();
        if let Some(mut source) = Self::of(name, &changes.source) {
            // A source stops describing a table that leaves its `tables`, so such an entry needs
            // consent. For its `exclude_tables`, the database's catalog is the proof.
            source.entries.tables.clear();
            all.push(source);
        }

        // The readers of a stream or a webhook can return to older records, so those keep their names.
        for copy in changes.destinations.iter().filter(|it| it.wanted.kind == Kind::Copy) {
            let destination = Some(copy.wanted.spec.key.clone());
            let removal = Self::of(&copy.wanted.part.name, &copy.change);
            all.extend(removal.map(|removal| Self { destination, ..removal }));
        }

        // Some sources can read dropped values again under new ids. Only the names hide those, so they stay.
        // `form` is `None` if the kind of source is unknown.
        if changes.form.is_none_or(|form| form.kind().can_reread_dropped_values()) {
            for removal in &mut all {
                removal.entries.columns.clear();
                if !removal.is_of_source() {
                    removal.entries.exclude_tables.clear();
                }
            }
        }

        all.retain(|removal| !removal.is_empty());
        all
    }

    /// Returns the entries that `change` removes, as the source's. Returns `None` for a new part.
    fn of(part: &str, change: &Change) -> Option<Self> {
        let stored = change.before.clone()?;
        // `list_keys(None)` has the common keys. A source's list under a key of its own, such as
        // Oracle's `cdc.tables.exclude`, is left to the plan.
        // `missing_from(a, b)` returns the patterns of `b` that `a` lacks.
        let [mut tables, exclude_tables, mut columns] = list_keys(None)
            .map(|key| missing_from(&entries_of(&change.after, key), &entries_of(&stored, key)));
        // Without a list of tables, the part selects all of them.
        if entries_of(&change.after, TABLES).is_empty() {
            tables.clear();
        }
        // A `ColumnList` comes from `columns:`, and also hides later columns, so no drop ends it.
        columns.retain(|entry| ColumnList::parse(entry).is_none());

        let entries = Lists { tables, exclude_tables, columns };
        Some(Self { part: part.to_owned(), destination: None, stored, entries })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries == Lists::default()
    }

    pub(crate) const fn is_of_source(&self) -> bool {
        self.destination.is_none()
    }

    /// Forgets the entries that match an existing table or column, described or not.
    ///
    /// `existing` has only captured tables, so the caller must also check the source's `exclude_tables`
    /// against all tables. A column's `tables` are the spellings of its table's name, and of the names
    /// of the partitioned tables above it.
    pub(crate) fn retain_absent(&mut self, existing: &[CapturedColumn]) {
        let tables: BTreeSet<_> = existing.iter().flat_map(|column| &column.tables).collect();
        for list in [&mut self.entries.tables, &mut self.entries.exclude_tables] {
            list.retain(|entry| {
                let pattern = compiled(std::slice::from_ref(entry));
                !tables.iter().any(|table| pattern.matches(table))
            });
        }

        self.entries.columns.retain(|entry| {
            let pattern = compiled(std::slice::from_ref(entry));
            !existing.iter().any(|CapturedColumn { tables, name }| {
                tables.iter().any(|table| pattern.matches(&format!("{table}.{name}")))
            })
        });
    }

    /// Returns the part's settings without `entry` in the list `key`, if that changes only what it
    /// does with dropped tables and columns. `config` has the earlier removals.
    fn settings_without(
        &self,
        config: &Settings,
        key: &str,
        entry: &String,
        versions: &[TableDescription],
    ) -> Option<Settings> {
        let mut rest = entries_of(config, key);
        rest.retain(|other| other != entry);
        let mut shortened = config.clone();
        shortened.insert(key.to_owned(), rest.join(","));
        let drops = DescribedDrops::new(versions);

        if key == TABLES {
            // The tables that the shorter list withholds are those that `entry` has selected.
            let lost = &withheld_by(&shortened, versions)? - &withheld_by(config, versions)?;
            return (!rest.is_empty() && are_dropped(&lost, &drops)).then_some(shortened);
        }

        if self.is_of_source() {
            // An excluded table has no description. The caller has found it absent, and the source has
            // caught up since. An excluded column is described only as hidden, so `have_ended` looks for
            // the pattern among the hidden columns, whereas `are_dropped` takes ids.
            let has_ended =
                key == EXCLUDED_TABLES || drops.have_ended(&compiled(std::slice::from_ref(entry)));
            return has_ended.then_some(shortened);
        }

        // A copy may still read older records with the dropped values. Their ids therefore move to
        // `DROPPED_EXCLUSIONS`, which hides them, but not a later column or table with the same name.
        let revealed = &withheld_by(config, versions)? - &withheld_by(&shortened, versions)?;
        if !are_dropped(&revealed, &drops) {
            return None;
        }
        let stored =
            Config::default().with(DROPPED_EXCLUSIONS, setting(config, DROPPED_EXCLUSIONS));
        let mut dropped = DroppedExclusions::read(&stored).ok()?;
        dropped.extend(revealed);
        shortened.insert(DROPPED_EXCLUSIONS.to_owned(), dropped.to_setting());
        (dropped.len() <= MAX_DROPPED).then_some(shortened)
    }
}

impl DroppedNames {
    /// Adds those of a part's removals that `versions` prove harmless. The source must have
    /// described every table that exists, and a part that loses a table must have passed its drop.
    pub(crate) fn add(&mut self, removal: &Removal, versions: &[TableDescription]) {
        let Lists { tables, exclude_tables, columns } = &removal.entries;
        let mut config = removal.stored.clone();
        let mut removed = Vec::new();
        for (key, entries) in list_keys(None).into_iter().zip([tables, exclude_tables, columns]) {
            for entry in entries {
                if let Some(shortened) = removal.settings_without(&config, key, entry, versions) {
                    config = shortened;
                    removed.push(entry.clone());
                }
            }
        }
        if removed.is_empty() {
            return;
        }

        // The patch has only the changed settings, and removes a list that has become empty.
        config.retain(|key, value| removal.stored.get(key) != Some(value));
        let patch = config.into_iter().map(|(key, it)| (key, (!it.is_empty()).then_some(it)));
        self.patches.insert(PartName::Connector(removal.part.clone()), patch.collect());

        let names = names_of(&removed);
        let owner = removal.destination.as_deref().unwrap_or("the source");
        let sentence = format!(
            "Remove the dropped {} from the lists of {owner}, which restarts.",
            listed(&names)
        );
        self.steps.push(step(Effect::Change, &removal.part, names, sentence));
    }
}

/// Returns the described tables and columns that the lists in `config` hide, or `None` if a list is
/// invalid.
pub(super) fn withheld_by(
    config: &Settings,
    versions: &[TableDescription],
) -> Option<BTreeSet<WithheldPart>> {
    Some(Narrowing::new(&json!(config), versions).ok()?.withheld())
}

fn entries_of(config: &Settings, key: &str) -> Vec<String> {
    highwater_connector::patterns(setting(config, key))
}

/// Returns true if there are `parts`, and all were dropped. An entry that has matched nothing may
/// name something that the source has not described.
pub(super) fn are_dropped(parts: &BTreeSet<WithheldPart>, drops: &DescribedDrops<'_>) -> bool {
    !parts.is_empty() && parts.iter().all(|part| drops.contains(part))
}

#[cfg(test)]
pub(super) mod tests {
    use highwater_connector::{Column, TableIdentity};

    use super::*;
    use crate::source::plan::EXCLUDED_COLUMNS;

    /// Describes the versions of table `s.NAME`. A column is `ID:NAME`, `-ID` is a dropped one, and
    /// `-` drops the table.
    pub(crate) fn history(name: &str, versions: &[&str]) -> Vec<TableDescription> {
        let describe = |(revision, text): (u32, &&str)| {
            let words = || text.split(' ');
            let columns = words().filter_map(|word| word.split_once(':')).map(|(id, name)| {
                Column { id: Some(id.into()), name: name.into(), ..Column::default() }
            });
            let dropped = words().filter_map(|word| word.strip_prefix('-'));
            TableDescription {
                table: format!("s.{name}"),
                version: revision,
                from_position: revision.to_string(),
                columns: columns.collect(),
                identity: TableIdentity {
                    id: Some(name.into()),
                    revision,
                    dropped_columns: dropped.map(str::to_owned).collect(),
                    is_dropped: words().any(|word| word == "-"),
                    ..TableIdentity::default()
                },
                ..TableDescription::default()
            }
        };
        (1..).zip(versions).map(describe).collect()
    }

    /// Returns a copy's settings after the harmless part of a change to one list.
    fn copy_after(key: &str, lists: [&str; 2], versions: &[TableDescription]) -> Settings {
        let [mut config, after] = lists.map(|list| Settings::from([(key.into(), list.into())]));
        let change = Change { before: Some(config.clone()), after };
        let removal = Removal::of("shop-copy", &change).unwrap();
        let mut dropped = DroppedNames::default();
        dropped.add(&Removal { destination: Some("copy".into()), ..removal }, versions);

        for (key, value) in dropped.patches.into_values().flatten() {
            config.insert(key, value.unwrap_or_default());
        }
        config
    }

    fn withheld(config: &Settings, versions: &[TableDescription]) -> BTreeSet<WithheldPart> {
        Narrowing::new(&json!(config), versions).unwrap().withheld()
    }

    #[test]
    fn an_exclusion_ends_only_with_a_proved_drop() {
        for (later, is_removed) in [
            ("1:id -2", true),
            ("1:id 2:card -", true),
            ("1:id 3:other -2", true),
            ("1:id 2:card", false),
            ("1:id 2:renamed", false),
            ("1:id 3:card -2", false),
            ("1:id 3:suspect", false),
            ("1:id", false),
        ] {
            let versions = history("t", &["1:id 2:card", later]);
            let config = copy_after(EXCLUDED_COLUMNS, ["s.t.card", ""], &versions);
            assert_eq!(config[EXCLUDED_COLUMNS].is_empty(), is_removed, "{later}");
        }

        let versions = history("t", &["1:id 2:a 3:b", "1:id 3:b -2"]);
        let config = copy_after(EXCLUDED_COLUMNS, ["s.t.a,s.t.b,s.t.unknown", ""], &versions);
        assert_eq!(config[EXCLUDED_COLUMNS], "s.t.b,s.t.unknown");
    }

    #[test]
    fn older_versions_stay_hidden_but_a_later_namesake_does_not() {
        let versions = history("t", &["1:id 2:pan", "1:id 2:card", "1:id -2", "1:id 3:card -2"]);
        let earlier = Settings::from([(EXCLUDED_COLUMNS.into(), "s.t.card".into())]);
        let config = copy_after(EXCLUDED_COLUMNS, ["s.t.card", ""], &versions[..3]);
        assert_eq!(config[EXCLUDED_COLUMNS], "");
        assert_eq!(withheld(&config, &versions).len(), 2);
        assert_eq!(withheld(&config, &versions), withheld(&earlier, &versions[..3]));

        let versions = history("t", &["1:id", "1:id -"]);
        let config = copy_after(EXCLUDED_TABLES, ["s.t", ""], &versions);
        assert_eq!(config[EXCLUDED_TABLES], "");
        assert_eq!(withheld(&config, &versions).len(), 2);
    }

    #[test]
    fn a_column_without_an_id_stays_hidden_after_the_drop_of_its_table() {
        let mut versions = history("t", &["1:id 2:card", "1:id 2:card -"]);
        for version in &mut versions {
            version.columns[1].id = None;
        }
        let config = copy_after(EXCLUDED_COLUMNS, ["s.t.card", ""], &versions);
        assert_eq!(config[EXCLUDED_COLUMNS], "");
        assert_eq!(withheld(&config, &versions).len(), 2);
    }

    #[test]
    fn a_list_of_tables_loses_only_dropped_ones_and_never_its_last() {
        let versions = [history("a", &["1:id", "1:id -"]), history("b", &["1:id"])].concat();
        for (lists, expected) in [
            (["s.a,s.b", "s.b"], "s.b"),
            (["s.a,s.b", "s.a"], "s.a,s.b"),
            (["s.a", "s.b"], "s.a"),
            (["s.a,s.b", ""], "s.a,s.b"),
        ] {
            assert_eq!(copy_after(TABLES, lists, &versions)[TABLES], expected, "{lists:?}");
        }
    }
}
