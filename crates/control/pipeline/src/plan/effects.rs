//! Describes what a change reads, reveals and stops updating. No I/O.
//!
//! Where the catalog is not known, each changed entry of a list counts, so that an unknown case
//! asks for consent rather than passing.

use std::collections::BTreeSet;

use highwater_api::lifecycle::{Effect, PipelinePlan, PlanState, PlanStep};
use highwater_cdc::decode::JournalField;
use highwater_cdc::rules::Rules;
use highwater_connector::{name_pattern, patterns};
use highwater_http_sink::COLLECTION_REMEDY;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{SchemaLevel, Settings, origin, setting};
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Listed, TableName};
use serde_json::json;

use super::changes::{Change, Changes, DestinationChange};
use super::defaults::has_kafka_events;
use super::events;
use super::names::{Catalog, Column, absent_entries, compiled};
use super::removal::removal;
use super::shape::effects::ShapeDifference;
use super::shape::source_columns::{is_covered, revealed_names};
use super::wanted::{WEBHOOK_MODE, WEBHOOK_URL};
use crate::model::pipeline::Kind;
use crate::model::record::digest_of;
use crate::model::selection::{
    Lists, STREAM_KEYS, WEBHOOK_KEYS, is_opaque, missing_from, names_of,
};
use crate::model::{listed, refused};

/// The name in the step with which a webhook starts to send DELETE without a key.
pub(crate) const COLLECTION: &str = "the collection";

/// The pattern of all tables.
const ALL_TABLES: &str = ".*";

/// The starts of the settings that can hide values or leave out changes, apart from the three lists.
pub(crate) const VALUE_FILTERS: [&str; 10] = [
    "column.include.",
    "column.mask.",
    "column.truncate.",
    "field.include.",
    "field.exclude.",
    "transforms",
    "predicates",
    "skipped.operations",
    "snapshot.select.",
    "publication.name",
];

/// The starts of the settings that filter, but whose change needs no second read.
pub(crate) const TABLE_FILTERS: [&str; 11] = [
    "snow.omitted.",
    "snow.requested.",
    "snow.journal.",
    "schema.include.",
    "schema.exclude.",
    "database.exclude.",
    "topics",
    "snow.table",
    "snow.sink.field.",
    "cdc.users.",
    "requireGrants",
];

/// The steps of a change, and the tables that it reads again.
#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) steps: Vec<PlanStep>,
    /// Patterns of the tables that must be requested from the source.
    pub(crate) reads: BTreeSet<String>,
    /// Patterns of the columns that the source newly leaves out.
    pub(crate) hidden: Vec<String>,
}

pub(crate) fn step(effect: Effect, part: &str, names: Vec<String>, sentence: String) -> PlanStep {
    PlanStep { effect, part: part.to_owned(), names, sentence: safe(sentence) }
}

/// Returns a plan that has not run.
pub(crate) fn planned(name: &str, steps: Vec<PlanStep>) -> PipelinePlan {
    let risky = steps.iter().filter(|step| step.effect.needs_consent());
    let risky: Vec<_> = risky.map(|step| json!([step.effect, step.part, step.names])).collect();
    PipelinePlan {
        name: name.to_owned(),
        state: PlanState::Planned,
        needs_consent: !risky.is_empty(),
        hash: digest_of(&json!([name, risky])),
        steps,
        ..Default::default()
    }
}

/// The tables that one part gains and loses.
#[derive(Default)]
struct TableMoves {
    gained: Vec<String>,
    /// Patterns of the gained tables, with their partitions.
    patterns: Vec<String>,
    /// The gained tables that were excluded by name.
    revealed: Vec<String>,
    lost: Vec<String>,
}

impl TableMoves {
    /// Compares the entries of two lists.
    fn of_entries(before: &Lists, after: &Lists) -> Self {
        let others = || vec!["all other tables".to_owned()];
        let mut moves = Self::default();
        match (before.tables.is_empty(), after.tables.is_empty()) {
            (true, true) => {}
            (true, false) => moves.lost = others(),
            (false, true) => {
                (moves.gained, moves.patterns) = (others(), vec![ALL_TABLES.to_owned()])
            }
            (false, false) => {
                moves.patterns = missing_from(&before.tables, &after.tables);
                moves.gained = names_of(&moves.patterns);
                moves.lost = names_of(&missing_from(&after.tables, &before.tables));
            }
        }

        let revealed = missing_from(&after.exclude_tables, &before.exclude_tables);
        moves.revealed = names_of(&revealed);
        moves.gained.extend(names_of(&revealed));
        moves.patterns.extend(revealed);
        moves.lost.extend(names_of(&missing_from(&before.exclude_tables, &after.exclude_tables)));
        moves
    }

    /// Compares two sets of tables. A partitioned table stands for its partitions.
    fn of_tables(
        lists: &Lists,
        [before, after]: [&BTreeSet<TableName>; 2],
        all: &[Listed],
    ) -> Self {
        let gained = after - before;
        let lost = before - after;
        let shown = roots(&gained, all);
        Self {
            revealed: if lists.exclude_tables.is_empty() { Vec::new() } else { shown.clone() },
            gained: shown,
            patterns: gained.iter().map(|table| name_pattern(&table.to_string())).collect(),
            lost: roots(&lost, all),
        }
    }
}

/// Returns the names of `tables`, without the partitions whose partitioned table is among them.
fn roots(tables: &BTreeSet<TableName>, all: &[Listed]) -> Vec<String> {
    let is_root = |table: &&Listed| {
        tables.contains(&table.name) && !table.ancestors.iter().any(|name| tables.contains(name))
    };
    all.iter().filter(is_root).map(|table| table.name.to_string()).collect()
}

/// Returns true if a destination keeps rows, so that it needs those of a table that it gains.
pub(crate) fn keeps_rows(destination: &DestinationChange<'_>) -> bool {
    let settings = &destination.change.after;
    setting(settings, WEBHOOK_MODE) != "events" && !has_kafka_events(settings)
}

/// Returns the step that asks for consent before a webhook sends DELETE to a URL without a key.
fn collection_deletes(destination: &DestinationChange<'_>) -> Option<PlanStep> {
    let DestinationChange { wanted, deletes_collection, .. } = destination;
    if !deletes_collection {
        return None;
    }

    let sentence = format!(
        "For each deleted row, send DELETE to a URL of {} that has no key. Many services then delete \
         the whole collection. To avoid that, {COLLECTION_REMEDY}.",
        wanted.spec.key
    );
    Some(step(Effect::Delete, &wanted.part.name, vec![COLLECTION.to_owned()], sentence))
}

impl Effects {
    pub(crate) fn of(
        name: &str,
        changes: &Changes<'_>,
        catalog: Option<&Catalog>,
    ) -> Result<Self, CommandError> {
        let captured = |config: &Settings| -> Result<BTreeSet<TableName>, CommandError> {
            let all = catalog.map_or(&[][..], |catalog| &catalog.tables);
            Ok(changes.captured(config, all)?.into_iter().map(|table| table.name).collect())
        };
        let source = &changes.source;
        let captured_before = source.before.as_ref().map(captured).transpose()?.unwrap_or_default();
        let captured_after = captured(&source.after)?;
        let mut planner = EffectPlanner {
            name,
            changes,
            catalog,
            captured_before,
            captured_after,
            effects: Self::default(),
        };
        planner.describe_source();
        for destination in &changes.destinations {
            planner.describe_destination(destination)?;
            planner.effects.steps.extend(collection_deletes(destination));

            let DestinationChange { wanted, change, .. } = destination;
            let shaping = ShapeDifference::of(change).steps(&wanted.part.name, &wanted.spec.key);
            planner.effects.steps.extend(shaping);
            planner.effects.steps.extend(events::steps(destination));
            planner.effects.steps.extend(super::debezium::consent_step(destination));
        }
        planner.effects.steps.extend(changes.removed.iter().map(|member| removal(member)));
        Ok(planner.effects)
    }
}

/// Collects the effects of one change, part by part.
struct EffectPlanner<'a> {
    name: &'a str,
    changes: &'a Changes<'a>,
    catalog: Option<&'a Catalog>,
    /// The captured tables before and after the change, if the catalog is known.
    captured_before: BTreeSet<TableName>,
    captured_after: BTreeSet<TableName>,
    effects: Effects,
}

impl EffectPlanner<'_> {
    /// Adds a step if it concerns any names. `sentence` gets their list.
    fn add_step(
        &mut self,
        effect: Effect,
        part: &str,
        names: Vec<String>,
        sentence: impl Fn(String) -> String,
    ) {
        if !names.is_empty() {
            let sentence = sentence(listed(&names));
            self.effects.steps.push(step(effect, part, names, sentence));
        }
    }

    fn describe_source(&mut self) {
        let name = self.name;
        let Changes { source, form, destinations, .. } = self.changes;
        let after = self.changes.present_lists(&source.after, *form);
        let Some(stored) = &source.before else {
            let sentence = format!("Create the source {name}.");
            self.effects.steps.push(step(Effect::Create, name, Vec::new(), sentence));
            let tables = match (self.catalog, after.tables.is_empty()) {
                (Some(catalog), _) => roots(&self.captured_after, &catalog.tables),
                (None, true) => vec!["all tables".to_owned()],
                (None, false) => names_of(&after.tables),
            };
            self.add_step(Effect::Read, name, tables, |list| {
                format!("Read {list}, and follow the changes.")
            });
            self.add_step(Effect::Hide, name, names_of(&after.columns), |list| {
                format!("Leave out {list} everywhere.")
            });
            return;
        };

        let before = self.changes.present_lists(stored, *form);
        let existing: Vec<_> =
            destinations.iter().filter(|it| it.change.before.is_some()).collect();
        let keys: Vec<_> = existing.iter().map(|it| it.wanted.spec.key.as_str()).collect();
        let readers = match &keys[..] {
            [] => "the trail".to_owned(),
            keys => format!("the trail and its destinations ({})", listed(keys)),
        };
        self.add_step(Effect::Change, name, source.keys(), |list| {
            format!("Change {list} of the source, which restarts.")
        });

        let moves = match self.catalog {
            Some(Catalog { tables, .. }) => {
                let captured = [&self.captured_before, &self.captured_after];
                let mut moves = TableMoves::of_tables(&before, captured, tables);
                // A source that has not passed a table's drop would send its last changes.
                let lifted = missing_from(&after.exclude_tables, &before.exclude_tables);
                moves.revealed.extend(names_of(&absent_entries(&lifted, tables)));
                moves
            }
            None => TableMoves::of_entries(&before, &after),
        };
        // The source reads a table that joins by itself.
        self.add_step(Effect::Read, name, moves.gained, |list| {
            format!("Read {list}, and follow the changes.")
        });
        self.add_step(Effect::Reveal, name, moves.revealed, |list| {
            format!("Send the excluded {list} to {readers}.")
        });
        self.add_step(Effect::Stop, name, moves.lost, |list| {
            format!("Stop updating {list} in {readers}. Copies keep their rows.")
        });
        let needs_rows = existing.iter().any(|it| keeps_rows(it));
        self.describe_columns(name, &readers, [&before, &after], needs_rows);
        self.describe_filters(name, &readers, source, needs_rows);
        self.effects.hidden = missing_from(&before.columns, &after.columns);
    }

    /// Describes the columns that a part newly hides or reveals. `readers` names those who are affected.
    fn describe_columns(
        &mut self,
        part: &str,
        readers: &str,
        [before, after]: [&Lists; 2],
        needs_rows: bool,
    ) {
        let mut hidden = missing_from(&before.columns, &after.columns);
        hidden.retain(|item| !is_covered(item, &before.columns));
        self.add_step(Effect::Hide, part, names_of(&hidden), |list| {
            format!("Stop sending {list} to {readers}. Values that were sent stay there.")
        });

        let mut revealed = missing_from(&after.columns, &before.columns);
        revealed.retain(|item| !is_covered(item, &after.columns));
        let names = revealed.iter().flat_map(|item| revealed_names(item, &after.columns));
        self.add_step(Effect::Reveal, part, names.collect(), |list| {
            format!("Send the hidden {list} to {readers}.")
        });
        if needs_rows && !revealed.is_empty() {
            self.read_columns(part, &revealed);
        }
    }

    /// Reads the tables again that have these columns, so that existing rows get their values.
    fn read_columns(&mut self, part: &str, columns: &[String]) {
        let Some(catalog) = self.catalog else { return self.read_all(part) };
        let mut tables = BTreeSet::new();
        for pattern in columns.chunks(1) {
            let pattern = compiled(pattern);
            let matched = catalog.columns.iter().filter(|it| pattern.matches(&it.full_name()));
            let matched: Vec<_> = matched.map(|column| column.table.clone()).collect();
            if matched.is_empty() {
                // The column may have been renamed while it was hidden.
                return self.read_all(part);
            }
            tables.extend(matched);
        }

        let has_column = |table: &&Listed| {
            table.ancestors.iter().chain([&table.name]).any(|it| tables.contains(&it.to_string()))
        };
        let all = catalog
            .tables
            .iter()
            .filter(has_column)
            .filter(|it| self.captured_before.contains(&it.name));
        let all: BTreeSet<_> = all.map(|table| table.name.clone()).collect();
        let patterns = all.iter().map(|table| name_pattern(&table.to_string())).collect();
        self.read(part, roots(&all, &catalog.tables), patterns);
    }

    /// Reads ServiceNow's journal again if a destination has it, because it holds the work notes and
    /// comments of the tables that the destination gains.
    fn read_journal(&mut self, part: &str, lists: &Lists) {
        let journal = JournalField::TABLE;
        if self.has_journal(&self.changes.source.after, lists) {
            self.read(part, vec![journal.to_owned()], vec![name_pattern(journal)]);
        }
    }

    /// Returns true if both the source and a destination's lists select ServiceNow's journal.
    fn has_journal(&self, source: &Settings, lists: &Lists) -> bool {
        let lists_journal = |list: &[String]| compiled(list).matches(JournalField::TABLE);
        let captured = Lists::of(source, self.changes.form);

        source.keys().any(|key| key.starts_with("snow."))
            && [&captured, lists].iter().all(|it| {
                (it.tables.is_empty() || lists_journal(&it.tables))
                    && !lists_journal(&it.exclude_tables)
            })
    }

    /// Announces that a destination with row conditions gets the journal entries of other rows too.
    fn describe_unfiltered_journal(&mut self, part: &str, key: &str, change: &Change) {
        let is_unfiltered = |(source, config): (&Settings, &Settings)| {
            let parse = |name| Rules::from_json(&setting(config, name).parse().ok()?).ok();
            let mut rules = [WEBHOOK_KEYS[0], STREAM_KEYS[0]].into_iter().filter_map(parse);
            self.has_journal(source, &Lists::default())
                && rules
                    .any(|it| it.filters_values() && it.selects_table(JournalField::TABLE, None))
        };

        let source = &self.changes.source;
        let before = source.before.as_ref().zip(change.before.as_ref());
        if is_unfiltered((&source.after, &change.after)) && !before.is_some_and(is_unfiltered) {
            self.add_step(Effect::Reveal, part, vec![JournalField::TABLE.to_owned()], |list| {
                format!(
                    "Send {list} to {key}, including the notes of rows that its rules leave out."
                )
            });
        }
    }

    /// Fails for a destination that lists only ServiceNow's journal, because it would get no row.
    fn refuse_lone_journal(&self, key: &str, lists: &Lists) -> Result<(), CommandError> {
        let is_scoped = setting(&self.changes.source.after, "snow.journal.tables") == "captured";
        let names = names_of(&lists.tables);
        if !is_scoped
            || names.is_empty()
            || !names.iter().all(|it| it.ends_with(JournalField::TABLE))
        {
            return Ok(());
        }

        let what = format!("destination {key} gets only the journal entries of its own tables");
        Err(CommandError::usage(what).remedy("add the tables of the entries to its tables"))
    }

    fn read_all(&mut self, part: &str) {
        self.read(part, vec!["all tables".to_owned()], vec![ALL_TABLES.to_owned()]);
    }

    fn read(&mut self, part: &str, names: Vec<String>, patterns: Vec<String>) {
        if patterns.iter().all(|pattern| self.effects.reads.contains(pattern)) {
            return;
        }
        self.effects.reads.extend(patterns);
        self.add_step(Effect::Read, part, names, |list| {
            format!("Read {list} again. Every reader that takes snapshots gets these rows.")
        });
    }

    /// Reports the other settings that filter, whose effect cannot be computed from the catalog.
    fn describe_filters(&mut self, part: &str, readers: &str, change: &Change, needs_rows: bool) {
        let Some(before) = &change.before else { return };
        let is_filter = |key: &String| {
            VALUE_FILTERS.iter().chain(&TABLE_FILTERS).any(|start| key.starts_with(start))
                || is_opaque(before, key)
                || is_opaque(&change.after, key)
        };
        let keys: Vec<_> = change.keys().into_iter().filter(is_filter).collect();

        // A mask's list names its columns, so only those that leave it are revealed.
        let is_mask =
            |key: &&String| key.starts_with("column.mask.") || key.starts_with("column.truncate.");
        let entries = |config: &Settings, key: &str| patterns(setting(config, key));
        let unmasked = keys
            .iter()
            .filter(is_mask)
            .flat_map(|key| missing_from(&entries(&change.after, key), &entries(before, key)));
        let unmasked: Vec<_> = unmasked.collect();
        self.add_step(Effect::Reveal, part, names_of(&unmasked), |list| {
            format!("Change or lift the mask on {list} for {readers}.")
        });

        let others: Vec<_> = keys.iter().filter(|key| !is_mask(key)).cloned().collect();
        // The source reads a table that joins by itself, and a new topic is read from its start.
        let widens_rows =
            others.iter().any(|key| !TABLE_FILTERS.iter().any(|start| key.starts_with(start)));
        self.add_step(Effect::Reveal, part, others, |list| {
            format!("Filter differently with {list}. This can reveal values to {readers}, or stop their updates.")
        });
        if needs_rows && widens_rows {
            self.read_all(part);
        } else if needs_rows && !unmasked.is_empty() {
            self.read_columns(part, &unmasked);
        }
    }

    fn describe_destination(
        &mut self,
        destination: &DestinationChange<'_>,
    ) -> Result<(), CommandError> {
        let DestinationChange { wanted, change, members, outdated, released, .. } = destination;
        let key = &wanted.spec.key;
        let part = wanted.part.name.as_str();
        let kind = wanted.kind;
        let after = self.changes.present_lists(&change.after, None);
        self.refuse_lone_journal(key, &after)?;
        self.describe_unfiltered_journal(part, key, change);

        let source = Lists::of(&self.changes.source.after, self.changes.form);
        let all_hidden = [&source.columns[..], &after.columns].concat();
        let Some(stored) = &change.before else {
            self.describe_creation(destination, &after)?;
            self.describe_hidden_defaults(destination, &all_hidden);
            return Ok(());
        };

        let before = self.changes.present_lists(stored, None);
        let own = members.iter().chain(outdated).map(|member| (*member).to_owned());
        let changed = change.keys();
        let keys: Vec<_> = own.filter(|key| !changed.contains(key)).chain(change.keys()).collect();
        self.add_step(Effect::Change, part, keys.clone(), |list| {
            format!("Change {list} of destination {key}.")
        });

        self.refuse_moved_exclusion(key, &missing_from(&after.columns, &before.columns))?;
        let moves = self.own_moves(kind, &before, &after)?;
        self.add_step(Effect::Reveal, part, moves.revealed, |list| {
            format!("Send {list} to {key}, which left that out.")
        });
        self.add_step(Effect::Reveal, part, released.clone(), |list| {
            format!("Release {list} for {key}, where that has waited for a review.")
        });
        self.add_step(Effect::Stop, part, moves.lost, |list| {
            format!("Stop updating {list} in {key}. A copy keeps its rows.")
        });
        // A stream's clients start again, and choose their own beginning.
        let needs_rows = kind != Kind::Stream && keeps_rows(destination);
        if needs_rows {
            if !moves.gained.is_empty() {
                self.read_journal(part, &after);
            }
            self.read(part, moves.gained, moves.patterns);
        }

        self.describe_columns(part, key, [&before, &after], needs_rows);
        if members.contains(&"schema") {
            self.describe_hidden_defaults(destination, &all_hidden);
        } else {
            let own = missing_from(&before.columns, &after.columns);
            self.describe_hidden_defaults(destination, &[&self.effects.hidden[..], &own].concat());
        }

        self.describe_filters(part, key, change, needs_rows);

        let is_changed = |key: &str| keys.iter().any(|own| own == key);
        let stop = |sentence| step(Effect::Stop, part, Vec::new(), sentence);
        if kind == Kind::Stream && keys.iter().any(|key| key != "description") {
            let sentence = format!(
                "Disconnect the clients of {key}. If its content changes, they must begin again."
            );
            self.effects.steps.push(stop(sentence));
        } else if is_changed(WEBHOOK_URL) {
            let sentence = format!(
                "Stop sending to the present URL of {key}. The new URL continues from its position."
            );
            self.effects.steps.push(stop(sentence));
        } else if is_changed("write.mode") || is_changed(WEBHOOK_MODE) && !needs_rows {
            self.effects.steps.push(stop(format!(
                "Change the mode of {key}, so that it no longer keeps its rows as before."
            )));
        }

        if setting(&change.after, WEBHOOK_MODE) == "copy"
            && (is_changed(WEBHOOK_URL) || is_changed(WEBHOOK_MODE))
        {
            self.read_all(part);
        }
        Ok(())
    }

    /// Announces that a full copy fills excluded columns with values that look like the source's.
    /// It keeps their defaults, because the application needs them after a cut-over.
    fn describe_hidden_defaults(
        &mut self,
        destination: &DestinationChange<'_>,
        columns: &[String],
    ) {
        let wanted = &destination.wanted;
        if wanted.spec.schema == Some(SchemaLevel::Full) {
            let key = &wanted.spec.key;
            self.add_step(Effect::Hide, &wanted.part.name, names_of(columns), |list| {
                format!("New rows in {key} get the default, or else NULL, in the excluded {list}.")
            });
        }
    }

    /// Fails if a destination stops hiding a column that the source only now begins to hide, because
    /// it would get the values that it has not read yet.
    fn refuse_moved_exclusion(&self, key: &str, lifted: &[String]) -> Result<(), CommandError> {
        let moved = match self.catalog {
            Some(catalog) => {
                let lifted = compiled(lifted);
                let hidden = compiled(&self.effects.hidden);
                let mut columns = catalog.columns.iter().map(Column::full_name);
                columns.find(|it| lifted.matches(it) && hidden.matches(it))
            }
            // Without a catalog, any two entries may stand for the same column.
            None => names_of(lifted).pop().filter(|_| !self.effects.hidden.is_empty()),
        };
        moved.map_or(Ok(()), |column| {
            Err(refused(
                safe(format!("{key} would get the values of {column} that the trail still has")),
                "keep the column in both lists, and remove it from the destination's when that has caught up",
            ))
        })
    }

    /// Returns the tables that a destination gains and loses by its own lists.
    fn own_moves(
        &self,
        kind: Kind,
        before: &Lists,
        after: &Lists,
    ) -> Result<TableMoves, CommandError> {
        let Some(Catalog { tables: all, .. }) = self.catalog else {
            return Ok(TableMoves::of_entries(before, after));
        };

        // The tables that the destination's lists select, whether or not the source captures them. Among
        // those that the source captures throughout, the lists alone decide what is gained and lost.
        let selected_before = before.choose(all)?;
        let selected_after = after.choose(all)?;
        let captured_throughout = &self.captured_before & &self.captured_after;
        let mut moves = TableMoves::of_tables(
            before,
            [&(&selected_before & &captured_throughout), &(&selected_after & &captured_throughout)],
            all,
        );

        let gained = &selected_after - &selected_before;
        // The trail may still hold changes of a table that the source no longer captures.
        moves
            .revealed
            .extend(roots(&(&gained & &(&self.captured_before - &self.captured_after)), all));
        // A table that the source only now captures is revealed if the destination used to exclude it.
        if !before.exclude_tables.is_empty() {
            moves
                .revealed
                .extend(roots(&(&gained & &(&self.captured_after - &self.captured_before)), all));
        }

        // An entry that matches no table can still stand for one that was renamed.
        let vanished = |entries: Vec<String>| names_of(&absent_entries(&entries, all));
        let lifted = missing_from(&after.exclude_tables, &before.exclude_tables);
        // A lifted exclusion that does match a table can stand for a renamed one too. A copy reports such
        // a table itself, but a webhook does not, so for a webhook every lifted exclusion counts.
        let unhidden = if kind == Kind::Webhook { names_of(&lifted) } else { vanished(lifted) };
        if !unhidden.is_empty() {
            moves.gained.push("all tables".to_owned());
            moves.patterns.push(ALL_TABLES.to_owned());
        }

        // Add the names that are not listed yet.
        moves.revealed.extend(missing_from(&moves.revealed, &unhidden));
        if !after.tables.is_empty() {
            moves.lost.extend(vanished(missing_from(&after.tables, &before.tables)));
        }
        Ok(moves)
    }

    fn describe_creation(
        &mut self,
        destination: &DestinationChange<'_>,
        lists: &Lists,
    ) -> Result<(), CommandError> {
        let wanted = destination.wanted;
        let key = &wanted.spec.key;
        let part = &wanted.part.name;
        let tables = match self.catalog {
            _ if lists.tables.is_empty() && lists.exclude_tables.is_empty() => Vec::new(),
            Some(catalog) => {
                roots(&(&lists.choose(&catalog.tables)? & &self.captured_after), &catalog.tables)
            }
            None => names_of(&lists.tables),
        };
        let mut content =
            if tables.is_empty() { "the pipeline's tables".to_owned() } else { listed(&tables) };
        if !lists.columns.is_empty() {
            content += &format!(" without {}", listed(&names_of(&lists.columns)));
        }

        let events =
            wanted.spec.describe_outbox().unwrap_or_else(|| format!("the changes of {content}"));
        let receiver = origin(&wanted.url).unwrap_or_default();
        let sentence = match wanted.kind {
            Kind::Copy if wanted.spec.invalidates() => {
                format!(
                    "Add destination {key}, which deletes the keys of changed rows of {content} from {}.",
                    wanted.url
                )
            }
            Kind::Copy if !keeps_rows(destination) => {
                format!("Add destination {key}, which sends {events} to {}.", wanted.url)
            }
            Kind::Copy => {
                format!("Add destination {key}, which copies {content} to {}.", wanted.url)
            }
            Kind::Webhook if keeps_rows(destination) => {
                format!(
                    "Add destination {key}, which sends the rows and changes of {content} to {receiver}."
                )
            }
            Kind::Webhook => format!("Add destination {key}, which sends {events} to {receiver}."),
            Kind::Stream => format!("Add destination {key}, the stream {part} of {content}."),
            Kind::Sink => format!("Add destination {key}, the connector {part}."),
        };
        self.effects.steps.push(step(Effect::Create, part, tables, sentence));
        if wanted.spec.overwrite {
            let source = Lists::of(&self.changes.source.after, self.changes.form);
            let hidden = names_of(&[&source.columns[..], &lists.columns].concat());
            self.add_step(Effect::Hide, part, hidden, |list| {
                format!(
                    "Rows that {key} already has keep their values of {list}. Clear them there."
                )
            });
        }
        Ok(())
    }
}
