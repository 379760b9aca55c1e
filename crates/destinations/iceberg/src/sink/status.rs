//! The counters and warnings that the writer reports to its task.

use std::collections::BTreeSet;

use highwater_cdc::PENDING_CASCADES_FACT;
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::remedy::{Advice, DISCARDS};
use highwater_connector::{Fact, name_part};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::{SWEPT_ROWS_FACT, kept_rows_facts};
use serde_json::json;

use super::errors::replacement;
use super::lake::Lake;
use crate::format::{Type, now_ms};
use crate::settings::{DEFAULT_DECIMAL, ERASURE_AGE, STRING_COLUMNS, column_key, table_key};
use crate::table;

/// The code of the warnings about values that should no longer be in the lake.
const VALUES_REMAIN: &str = "ICEBERG_VALUES_REMAIN";

/// The time after which a table whose changes are hidden counts as incomplete.
const MAX_HIDDEN_MS: i64 = 5 * 60_000;
/// The number of columns, or of warnings of one kind, that the status lists.
const MAX_LISTED: usize = 100;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) rows: u64,
    pub(super) gaps: u64,
    pub(super) converted: u64,
    incomplete: u64,
    not_found: u64,
    swept: u64,
    compacted: u64,
    removed: u64,
    spilled: u64,
}

impl Counts {
    pub(super) const fn add(&mut self, table: &table::Counts) {
        self.incomplete += table.rows_incomplete;
        self.not_found += table.rows_not_found;
        self.swept += table.rows_deleted_by_snapshots;
        self.compacted += table.files_compacted;
        self.removed += table.files_removed;
        self.spilled += table.bytes_spilled;
    }
}

/// Publishes the counters and warnings. The lake must have no uncommitted changes.
pub(super) fn publish(lake: &Lake) {
    let departed = lake.reporter.departed_tables();
    let mut status = StatusReport { facts: counters(lake), ..StatusReport::default() };
    status.add_exposed(lake);
    status.add_kept_rows(lake, &departed);
    status.add_defects(lake, &departed);
    status.add_hidden(lake, &departed);
    for text in ineffective_settings(lake) {
        status.warnings.push(CodedWarning::general(warning_code::WITHOUT_EFFECT, text));
    }
    status.facts.extend(missing_source(lake).map(|text| ("migrations_unchecked", text)));
    status.warnings.extend(erasure_warning(lake));
    status.warnings.extend(snapshot_warning(lake));
    status.facts.extend(numbers_as_strings(lake).map(|text| ("numbers_as_strings", text)));
    status.facts.extend(pending_cascades(lake).map(|json| (PENDING_CASCADES_FACT, json)));
    status.facts.push(("columns_renamed", renamed_columns(lake).join(", ")));
    let StatusReport { mut facts, warnings, incomplete } = status;
    facts.push(("tables_incomplete", Vec::from_iter(incomplete).join(", ")));
    for warning in warnings {
        warning.report(&mut facts);
    }
    facts.retain(|(_, text)| !text.is_empty());
    lake.reporter.publish(lake.counts.rows, facts);
}

fn counters(lake: &Lake) -> Vec<Fact> {
    let sum =
        |count: fn(&Counts) -> u64| lake.mirrors.values().map(|mirror| count(&mirror.counts)).sum();
    let rare = [
        (SWEPT_ROWS_FACT, sum(|it| it.swept)),
        ("rows_incomplete", sum(|it| it.incomplete)),
        ("rows_not_found", sum(|it| it.not_found)),
        ("gaps", lake.counts.gaps),
        ("converted_values", sum(|it| it.converted)),
        ("files_compacted", sum(|it| it.compacted)),
        ("files_removed", sum(|it| it.removed)),
        ("bytes_spilled", sum(|it| it.spilled)),
    ];
    let all = rare.into_iter().filter(|(_, count)| *count > 0);
    all.map(|(name, count)| (name, count.to_string())).collect()
}

/// Lists, as JSON, the tables that await a read because a cascade could not be repeated exactly.
fn pending_cascades(lake: &Lake) -> Option<String> {
    let tables = lake.state.ledger.tables.iter();
    let pending = tables.filter(|(_, entry)| entry.awaits_read_for(Defect::UnloggedCascade));
    let names: Vec<_> = pending.map(|(name, _)| name).collect();
    (!names.is_empty()).then(|| json!(names).to_string())
}

fn and_others(count: usize, predicate: &str) -> String {
    if count == 0 { String::new() } else { format!(" ({count} more tables {predicate})") }
}

#[derive(Default)]
struct StatusReport<'a> {
    facts: Vec<Fact>,
    warnings: Vec<CodedWarning>,
    incomplete: BTreeSet<&'a str>,
}

impl<'a> StatusReport<'a> {
    fn warn(&mut self, code: &str, table: &str, text: impl Into<Advice>) {
        self.warnings.push(CodedWarning::new(code, [table], text));
    }

    fn add_exposed(&mut self, lake: &Lake) {
        let exposed = lake.closed.iter().filter_map(|(name, it)| Some((name, it.as_ref()?)));
        for (name, cause) in exposed.take(MAX_LISTED) {
            let text = format!(
                "table {name} still shows an excluded column: {cause}; to hide it now, drop the Iceberg table"
            );
            self.warn(VALUES_REMAIN, name, text);
        }
    }

    fn add_kept_rows(&mut self, lake: &'a Lake, departed: &BTreeSet<String>) {
        let tables = lake.state.ledger.tables.iter();
        let updated = tables.filter(|(name, entry)| !entry.is_removed && !departed.contains(*name));
        let all: Vec<_> = updated
            .filter_map(|(name, entry)| Some((name.as_str(), entry.kept.as_ref()?)))
            .collect();

        for (name, kept) in all.iter().take(MAX_LISTED) {
            self.warn(
                warning_code::ROWS_KEPT,
                name,
                format!("{}; {}", kept.report(name), kept.remedy()),
            );
        }
        self.incomplete.extend(all.iter().map(|(name, _)| *name));
        self.facts.extend(kept_rows_facts(all));
    }

    fn add_defects(&mut self, lake: &'a Lake, departed: &BTreeSet<String>) {
        // The remedy below would remove kept rows without showing them.
        let tables = lake.state.ledger.tables.iter().filter(|(_, entry)| entry.kept.is_none());
        let updated = tables.filter(|(name, _)| !departed.contains(*name));
        let all: Vec<_> =
            updated.filter_map(|(name, entry)| Some((name, entry, entry.defect()?))).collect();
        let [(name, entry, cause), others @ ..] = &all[..] else { return };
        let others = and_others(others.len(), "are incomplete");
        let remedy = match entry.defects.contains_key(&Defect::OutsideChange) {
            true => {
                "undo that with highwater pipeline repair; if no rows differ, run highwater snapshot"
            }
            false => &format!(
                "unless the source is reading it again, repair it \
                 with a snapshot, {DISCARDS}: highwater snapshot"
            ),
        };
        self.warn(
            warning_code::COPY_INCOMPLETE,
            name,
            format!("table {name} {cause}{others}; {remedy}"),
        );
        self.incomplete.extend(all.iter().map(|(name, ..)| name.as_str()));
    }

    fn add_hidden(&mut self, lake: &'a Lake, departed: &BTreeSet<String>) {
        let mut hidden = Vec::new();
        let mut overdue = Vec::new();
        for (name, mirror, entry) in
            lake.tables().filter(|(name, it, _)| it.writer.has_draft() && !departed.contains(*name))
        {
            hidden.push(name.as_str());
            // The engine reports why a table waits.
            if mirror.waits_at.is_none()
                && entry
                    .pending_since_ms
                    .is_some_and(|since| now_ms().saturating_sub(since) > MAX_HIDDEN_MS)
            {
                overdue.push(name.as_str());
            }
        }

        self.facts.push(("tables_held", hidden.join(", ")));
        let unchecked = lake.mirrors.iter().filter(|(_, it)| it.unchecked_offset().is_some());
        let unchecked: Vec<_> = unchecked.map(|(name, _)| name.as_str()).collect();
        self.facts.push(("tables_unchecked", unchecked.join(", ")));
        if let [name, others @ ..] = &overdue[..] {
            self.warn(warning_code::TABLE_WAITING, name, format!(
                "readers get an earlier version of table {name}{} until the source has checked or read it; \
                 if the source runs and reads no table, take a snapshot, {DISCARDS}: highwater snapshot",
                and_others(others.len(), "are held")
            ));
        }
        self.incomplete.extend(overdue);
    }
}

/// Returns a warning for each setting of a table or a column that has had no effect so far (rule U5).
fn ineffective_settings(lake: &Lake) -> Vec<String> {
    // Before the first barrier, a setting may name a table that the source has yet to read.
    let mut warnings = if lake.has_passed_barrier { unmatched_settings(lake) } else { Vec::new() };

    if can_judge_settings(lake) {
        for (table, choice) in &lake.settings.choices.tables {
            if let Some(reason) = ineffective_choice_reason(lake, table, &choice.text) {
                warnings.push(format!("{} {reason}", table_key(table, "*")));
            }
        }
    }
    warnings.truncate(MAX_LISTED);
    warnings
}

fn can_judge_settings(lake: &Lake) -> bool {
    !lake.mirrors.is_empty() && lake.closed.is_empty() && lake.behind.is_empty()
}

/// Returns a warning for each setting whose table or column the sink has not received.
pub(super) fn unmatched_settings(lake: &Lake) -> Vec<String> {
    let mut warnings = Vec::new();
    if !can_judge_settings(lake) {
        return warnings;
    }

    let columns = || lake.mirrors.values().flat_map(|mirror| &mirror.checkpoint.mapping.columns);
    for entry in &lake.settings.string_columns {
        if columns().all(|column| column.string_entry.as_ref() != Some(entry)) {
            warnings.push(format!(
                "{entry} in {STRING_COLUMNS} has not matched a column of any record"
            ));
        }
    }

    for entry in lake.settings.choices.decimals.keys() {
        if columns().all(|column| column.decimal_entry.as_ref() != Some(entry)) {
            warnings.push(format!(
                "{} has not matched an unbounded number of any record; if its table is idle, request a snapshot",
                column_key(entry)
            ));
        }
    }

    for table in lake.settings.choices.tables.keys() {
        if !lake.state.ledger.tables.contains_key(table) {
            let key = table_key(table, "*");
            warnings.push(format!("{key} has not matched the table of any record"));
        }
    }
    warnings
}

/// Returns the reason why a known table's settings, which have this `text`, have had no effect.
fn ineffective_choice_reason(lake: &Lake, table: &str, text: &str) -> Option<String> {
    let entry = lake.state.ledger.tables.get(table)?;

    // The settings of a renamed table can have either of its names.
    let is_applied = lake.mirrors.iter().any(|(name, mirror)| {
        let choice = mirror.checkpoint.choice.as_ref();
        choice.is_some_and(|(origin, own)| own == text && (origin == table || name == table))
    });
    if text.is_empty() || is_applied || lake.rebuilds.replaces(table, lake.position_of(table)) {
        return None;
    }
    if entry.is_removed {
        return Some("names a table that no longer has a copy of its own".to_owned());
    }

    // The remedy rebuilds only the tables that the sink has offered.
    if lake.mirrors.contains_key(table) {
        lake.rebuilds.note_stop(table);
    }
    Some(format!("applies only at creation; {}", replacement(table, &lake.rebuilds)))
}

fn missing_source(lake: &Lake) -> Option<String> {
    let trail = lake.state.ledger.topic.as_ref()?;
    lake.lacks_source.then(|| {
        format!(
            "no source of this cluster checks trail {trail} for migrations, so readers can see part \
             of one; run its source here, with one database per connector"
        )
    })
}

/// Warns of a retention under which every commit transfers megabytes of metadata.
fn snapshot_warning(lake: &Lake) -> Option<CodedWarning> {
    const MANY: usize = 10_000;
    let (name, _) =
        lake.mirrors.iter().find(|(_, it)| it.writer.metadata().snapshots.len() > MANY)?;
    let text = format!(
        "table {name} retains more than {MANY} snapshots, which slows its commits; raise \
         iceberg.commit.interval.ms, or set iceberg.snapshot.max.count"
    );
    Some(CodedWarning::new("ICEBERG_SNAPSHOTS_MANY", [name], text))
}

fn erasure_warning(lake: &Lake) -> Option<CodedWarning> {
    let mut all =
        lake.mirrors.iter().filter_map(|(name, it)| Some((name, it.writer.erasure_obstacle()?)));
    let (name, cause) = all.next()?;
    let others = and_others(all.count(), "keep them");
    let text = format!(
        "table {name} keeps deleted values beyond {ERASURE_AGE}, because {cause}{others}; to accept that, set it to -1"
    );
    Some(CodedWarning::new(VALUES_REMAIN, [name], text))
}

/// Names the columns that have a suffix, because their names collide.
fn renamed_columns(lake: &Lake) -> Vec<String> {
    let all = lake.mirrors.iter().flat_map(|(table, mirror)| {
        let pairs = mirror.checkpoint.mapping.columns.iter().zip(&mirror.writer.schema().fields);
        pairs
            .filter(|(column, field)| {
                column.field == field.id
                    && column.name != field.name
                    && column.name.to_lowercase() != field.name
            })
            .map(move |(column, field)| {
                format!("{table}.{} as {}", name_part(&column.name), field.name)
            })
    });
    all.take(MAX_LISTED).collect()
}

fn numbers_as_strings(lake: &Lake) -> Option<String> {
    let current = lake.tables().filter(|(.., entry)| !entry.is_removed);
    let mut all = current.flat_map(|(table, mirror, _)| {
        let is_string =
            |id| mirror.writer.schema().field(id).is_some_and(|field| field.kind == Type::String);
        (mirror.checkpoint.mapping.columns.iter())
            .filter(move |column| {
                column.is_unbounded && column.string_entry.is_none() && is_string(column.field)
            })
            .map(move |column| format!("{table}.{}", name_part(&column.name)))
    });
    let mut names: Vec<_> = all.by_ref().take(MAX_LISTED).collect();
    let key = column_key(names.first()?);
    names.extend(Some(all.count()).filter(|more| *more > 0).map(|more| format!("and {more} more")));
    Some(format!(
        "{}; choose a type as in {key}=decimal(38,9), or {DEFAULT_DECIMAL} for new columns",
        names.join(", ")
    ))
}
