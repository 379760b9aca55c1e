//! Checks the target database's tables after the sink has caught up, and requests snapshots to
//! refill dropped tables.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::advice;
use highwater_connector::remedy::{Action, DISCARDS};
use highwater_pipeline_traits::connector::{Connectors, has_snapshot_rows};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{TargetCheck, TargetState, incomplete};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::{Narrowing, selected, with_present_names};
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::tables::described_tables;
use highwater_pipeline_traits::text::{plain, printable, shell_word};
use highwater_pipeline_traits::{
    Client, SnapshotCause, kept_rows_error, reads_only, request_automatic_snapshots,
};
use highwater_sink_task::waits::waiting_tables;
use highwater_verify::{Cause, Database, Engine, TableName};
use serde_json::Value;

use super::evolution;
use super::overwrite::refuse_resumption;
use super::registrations::{
    ExistingTables, NameCase, best_match, full_name, is_full_name_of, is_named, is_set_aside,
    qualified, registered_copy,
};
use super::replaced::{CopyContent, any_row, contents, delivers_all_rows, find_rows};
use super::target_checks::root_of;
use crate::checks::stored::config::table_format;
use crate::checks::stored::stored_copies::StoredCopies;
use crate::shared::evolve::{TableMapping, Widening};
use crate::shared::sql::bookkeeping::{
    OFFSETS, RowContents, RowKey, StoredRow, TABLES, joined_mappings,
};
use crate::shared::target::{TableState, awaited_table, written_table};
use crate::shared::types::can_postpone;

/// The reason that a command gives for an incomplete copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shortfall {
    /// The target table was dropped, and no complete snapshot has refilled it.
    Dropped,
    /// A column lacks values that only a snapshot can supply.
    Unfilled,
    /// The sink has kept rows that the source does not have.
    KeptRows,
    /// The table lacks rows or values that an earlier selection left out.
    NewlySelected,
    /// The sink could not claim the target table.
    Unclaimed,
    /// Changes were not applied.
    Stale,
}

/// Time allowed for a running sink to notice that its checkpoint is missing from the target
/// database.
const CLAIM_TIMEOUT: Duration = Duration::from_mins(1);

/// Time allowed for a running sink to insert rows that it has deferred because they conflict with a
/// unique index, or to find that the cause of a table's stop is gone.
const WAITING_TIMEOUT: Duration = Duration::from_secs(15);

/// A source table that the target should have.
struct ExpectedCopy {
    table: String,
    presence: CopyPresence,
    /// Whether the sink has recorded in `highwater_tables` that it has written this table.
    is_written: bool,
    /// The reason why the target table differs from the source table, as recorded by the sink.
    defect: Option<Shortfall>,
}

/// The result of looking for a source table's copy in the target database.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CopyPresence {
    Present,
    /// The target table is gone, or was replaced or emptied by somebody else.
    Missing,
    /// The target table has no rows, and only a snapshot can show whether the source table has any.
    Empty,
}

impl ExpectedCopy {
    /// Returns true if the target table exists, but lacks some of the source's changes.
    fn is_stale(&self) -> bool {
        self.presence != CopyPresence::Missing
            && matches!(self.defect, Some(Shortfall::Stale | Shortfall::Unclaimed))
    }

    /// Describes why the target table needs a snapshot.
    fn problem(&self) -> String {
        let problem = match self.defect {
            Some(Shortfall::Unfilled) => "lacks values that a migration set",
            Some(Shortfall::NewlySelected) => "lacks rows or values that are newly selected",
            Some(Shortfall::Unclaimed) => "is stopped by an error in the target",
            _ if self.is_stale() => {
                "is stale, because some changes could not be applied completely"
            }
            None if self.presence == CopyPresence::Empty => "is empty, which may be right",
            _ => "was dropped in the target",
        };
        format!("the copy of {} {problem}", self.table)
    }
}

const fn reported_defect(state: &TableState) -> Option<Shortfall> {
    Some(match state {
        TableState { stop: Some(_), .. } => Shortfall::Unclaimed,
        TableState { is_dropped: true, .. } => Shortfall::Dropped,
        TableState { is_unfilled: true, .. } => Shortfall::Unfilled,
        _ if state.has_kept_rows() => Shortfall::KeptRows,
        _ if state.differs() => Shortfall::Stale,
        _ => return None,
    })
}

/// Checks that a pipeline's target database has all expected tables, and requests snapshots to
/// refill missing ones.
pub(crate) struct TargetCopies<'a> {
    target: &'a mut Endpoint,
    source_config: &'a Value,
    sink_config: &'a Value,
    /// The target tables that were incomplete in the first check that found incomplete tables.
    /// Later checks report only tables from this set.
    suspects: Option<BTreeSet<String>>,
    has_refilled: bool,
    is_sink_new: bool,
    /// The time at which the target's checkpoint was first found missing or behind.
    lost_since: Option<Instant>,
    /// The time at which a stopped table, or a row that violates a unique index, was first found.
    waiting_since: Option<Instant>,
}

impl<'a> TargetCopies<'a> {
    pub(crate) const fn new(
        target: &'a mut Endpoint,
        source_config: &'a Value,
        sink_config: &'a Value,
    ) -> Self {
        Self {
            target,
            source_config,
            sink_config,
            suspects: None,
            has_refilled: false,
            is_sink_new: false,
            lost_since: None,
            waiting_since: None,
        }
    }

    /// Sets whether this command has created the sink. If so, an empty copy is not refilled.
    pub(crate) const fn of_new_sink(mut self, is_new: bool) -> Self {
        self.is_sink_new = is_new;
        self
    }

    /// Requests a snapshot of those of `tables` that are incomplete, or fails if that is not
    /// possible. If the sink's checkpoint `is_lost`, all tables are incomplete.
    async fn refill(
        &mut self,
        api: &dyn Server,
        Connectors { source: connector, sink, .. }: Connectors<'_>,
        mut tables: Vec<ExpectedCopy>,
        is_lost: bool,
    ) -> Result<TargetState, CommandError> {
        let may_refill = has_snapshot_rows(self.source_config) && !self.has_refilled;
        let skipped = plain(&self.source_config["skipped.operations"]);
        let skips_deletes = skipped.split(',').any(|operation| operation.trim() == "d");
        let refills_empty = may_refill
            && !skips_deletes
            && !self.is_sink_new
            && delivers_all_rows(self.source_config);

        // Keep the tables that need a snapshot.
        tables.retain(|table| {
            is_lost
                || table.defect.is_some()
                || table.presence == CopyPresence::Missing && (table.is_written || may_refill)
                || table.presence == CopyPresence::Empty && refills_empty
        });
        if !is_lost && !self.retain_lasting(&mut tables) {
            return Ok(TargetState::Unsettled);
        }

        // A copy whose source skips deletes is an archive. It gets no snapshot marks, so a refill would never
        // count as complete, and would repeat the rows that have no key.
        let is_archive = skips_deletes && !is_lost && tables.iter().any(|table| table.is_written);
        tables.retain(|table| table.is_written || !is_archive);
        // The message names the first table, so those that are merely empty go last.
        tables.sort_by_key(|table| table.defect.is_none() && table.presence == CopyPresence::Empty);
        let Some(first_table) = tables.first() else {
            return Ok(if is_lost { self.note_refill() } else { TargetState::Complete });
        };

        let what = if is_lost {
            "the target has lost the sink's checkpoint".to_owned()
        } else {
            first_table.problem()
        };
        let is_stopped = !is_lost && first_table.defect == Some(Shortfall::Unclaimed);
        let stale = tables.iter().filter(|table| table.is_stale());
        let stale: Vec<_> = stale.map(|table| shell_word(&table.table)).collect();

        // A snapshot does not supply the missing changes to a sink that only appends rows.
        let appends = [("write.mode", "history"), ("insert.mode", "insert")]
            .iter()
            .any(|(key, value)| plain(&self.sink_config[key]).trim().eq_ignore_ascii_case(value));
        let tables: Vec<_> = tables.iter().map(|expected| expected.table.clone()).collect();
        if !may_refill || is_archive || appends && !is_lost && !stale.is_empty() {
            let snapshot =
                Action::Snapshot(tables).of(connector).map(|it| printable(it.as_bytes()));
            let mut remedy = advice!("take a snapshot, {DISCARDS}: {snapshot}");
            if is_archive {
                remedy = advice!(
                    "only a backup has the rows that the source deleted. For the others, empty the copy if it \
                     has no key, and {remedy} --wait; then run the DELETE in the warning of {}",
                    Action::Show.of(sink)
                );
            } else if is_stopped {
                remedy = advice!("fix the cause that {} names", Action::Show.of(sink));
            } else if self.has_refilled && !stale.is_empty() {
                remedy =
                    advice!("if a connector skips bad records, fix their cause; then {remedy}");
            }
            return Err(incomplete(&what, remedy));
        }

        if !stale.is_empty() {
            api.operator().warn(&format!(
                "some changes could not be applied completely; running highwater snapshot {connector} {}",
                printable(stale.join(" ").as_bytes())
            ));
        }

        api.operator().note(&format!(
            "{}; reading {} of the source's tables again",
            printable(what.as_bytes()),
            tables.len()
        ));
        match request_automatic_snapshots(api, connector, &tables, SnapshotCause::Gap).await {
            // The next check reports the tables that the sink had written.
            Err(error) if !matches!(error.exit, Exit::Refused | Exit::NotFound) => Err(error),
            _ => Ok(self.note_refill()),
        }
    }

    /// Removes from `incomplete` the tables that were complete in an earlier check. Returns false
    /// if there is no earlier result yet, in which case the caller must check again.
    ///
    /// One check is not enough: a table also looks incomplete if it was created or renamed in the
    /// source just after the pipeline caught up.
    fn retain_lasting(&mut self, incomplete: &mut Vec<ExpectedCopy>) -> bool {
        match &self.suspects {
            Some(suspects) => incomplete.retain(|expected| suspects.contains(&expected.table)),
            None if incomplete.is_empty() => {}
            None => {
                self.suspects =
                    Some(incomplete.iter().map(|expected| expected.table.clone()).collect());
                return false;
            }
        }
        true
    }

    /// Waits for the tables whose changes are still in the trail. Fails if one of them stays stopped.
    async fn await_tables(
        &mut self,
        api: &dyn Server,
        sink: &str,
        waiting: BTreeSet<String>,
    ) -> Result<TargetState, CommandError> {
        let status = Client::new(api).status(sink).await?;
        let stopped = status.tasks.first().and_then(|task| task.fact("tables_stopped"));
        let table = stopped.unwrap_or_default().split(", ").find(|table| waiting.contains(*table));

        let since = self.waiting_since.get_or_insert_with(Instant::now);
        let Some(table) = table.filter(|_| since.elapsed() >= WAITING_TIMEOUT) else {
            return Ok(TargetState::Behind);
        };
        let what = format!("the copy of {table} is stopped by an error");
        let remedy = advice!("fix the cause that {} names", Action::Show.of(sink));
        Err(incomplete(&printable(what.as_bytes()), remedy))
    }

    const fn note_refill(&mut self) -> TargetState {
        self.has_refilled = true;
        TargetState::Unsettled
    }

    /// Lists the source tables that the target database should have: those that the connector has
    /// published a schema for and still captures.
    async fn expected_copies(
        &self,
        api: &dyn Server,
        Connectors { source: connector, sink, .. }: Connectors<'_>,
        source: &mut Database,
        target: &mut Database,
    ) -> Result<Vec<ExpectedCopy>, CommandError> {
        let config = &with_present_names(api, connector, self.source_config).await?;
        let settings = self.sink_config;
        let described = BTreeSet::from_iter(described_tables(api, connector).await?);
        let names = target.target_names(source, table_format(settings).as_deref()).await?;
        let narrowing = Narrowing::load(api, connector, settings).await?;
        let names = narrowing.rename(names);
        let stored = StoredCopies::of(&stored_rows(target, sink).await?);

        let case = if target.engine == Engine::MySql || settings["quote.identifiers"] == "false" {
            NameCase::Ignored
        } else {
            NameCase::Exact
        };
        let existing = ExistingTables::new(target.tables().await?, &names, case);

        // These settings can rename a table, or leave it out.
        let is_predictable =
            settings["transforms"].is_null() && settings["schema.evolution"] != "none";
        let all = source.tables().await?;

        // A table can be empty for a moment, so an empty copy is refilled once and is never an error.
        let checks_rows = is_predictable
            && has_snapshot_rows(config)
            && delivers_all_rows(config)
            && !narrowing.selection().shape().spec().has_filters()
            && !self.has_refilled;

        let mut expected = Vec::new();
        let mut copies = Vec::new();
        let mut source_row_queries = Vec::new();
        for listed in &selected(config, &all)? {
            let table = qualified(&listed.name);
            if !described.contains(&table) {
                continue;
            }

            // A partition without a table of its own in the target is part of its root's copy.
            let own_copy = registered_copy(&stored.registrations, source, &listed.name);
            let name = if evolution::follows(settings) && own_copy.is_none() {
                root_of(listed, &all)
            } else {
                &listed.name
            };

            let full = full_name(source, name);
            let is_created = is_predictable && !name.table.starts_with("highwater_");
            let copy_name = match registered_copy(&stored.registrations, source, name) {
                None if is_created => Some(qualified(&names.of(name))),
                registered => registered.map(str::to_owned),
            };
            let found = copy_name.as_deref().and_then(|copy| existing.find(copy));

            let state = stored.state(|source| source == full);

            // A partition has a state of its own, even if it shares its root's copy.
            let own_name = full_name(source, &listed.name);
            let partition_state = stored.state(|source| source == own_name);
            let defect = state.into_iter().chain(partition_state).find_map(reported_defect);
            let is_written = stored.registrations.iter().any(|it| it.source == full)
                || state.is_some_and(|it| it.is_written);
            if let Some(copy) = found
                && is_written
                && defect.is_none()
            {
                copies.push((copy, stored.marker(&full, copy)));
                source_row_queries
                    .push((expected.len(), any_row(source.engine, &listed.name, true)));
            }

            // A copy whose name is unknown cannot be looked for, and counts as present.
            let presence = if copy_name.is_some() && found.is_none() {
                CopyPresence::Missing
            } else {
                CopyPresence::Present
            };
            expected.push(ExpectedCopy { table, presence, is_written, defect });
        }

        let contents = contents(target, &copies, checks_rows).await?;
        for at in lost_copies(source, source_row_queries, contents).await {
            expected[at].presence = CopyPresence::Missing;
        }
        Ok(expected)
    }
}

#[async_trait(?Send)]
impl TargetCheck for TargetCopies<'_> {
    async fn check(
        &mut self,
        api: &dyn Server,
        names: Connectors<'_>,
        source: Option<&mut Database>,
        offset: Option<u64>,
    ) -> Result<TargetState, CommandError> {
        let sink = names.sink;
        let mut target = self.target.connect(api.operator(), STATEMENT_TIMEOUT).await?;
        refuse_resumption(&mut target, self.target, sink).await?;

        let mut stored = read_sink_rows(&mut target, sink, [OFFSETS, "topic, next_offset"]).await?;
        stored.retain(|row| row.first().is_some_and(|topic| reads_only(self.sink_config, topic)));
        let checkpoint = stored.first().and_then(|row| row.last()?.parse::<u64>().ok());

        let may_refill = has_snapshot_rows(self.source_config) && !self.has_refilled;
        let is_lost = checkpoint.is_none() && offset.is_some_and(|it| it > 0);
        // A missing checkpoint is less than any offset. The sink is awaited, unless a refill can replace it.
        if checkpoint < offset.filter(|it| *it > 0) && !(is_lost && may_refill) {
            let since = *self.lost_since.get_or_insert_with(Instant::now);
            if stored.is_empty() && since.elapsed() > CLAIM_TIMEOUT {
                let what = format!("the target has no checkpoint of connector {sink} in {OFFSETS}");
                return Err(incomplete(
                    &what,
                    advice!("check the target with {}", Action::Show.of(sink)),
                ));
            }
            return Ok(TargetState::Behind);
        }

        let sink_rows = stored_rows(&mut target, sink).await?;
        if sink_rows
            .iter()
            .any(|row| matches!(row.contents, RowContents::Note(RowKey::WaitingRows { .. }, _)))
        {
            if self.waiting_since.get_or_insert_with(Instant::now).elapsed() < WAITING_TIMEOUT {
                return Ok(TargetState::Behind);
            }
            return Err(waiting_rows_error(api, sink).await?);
        }

        let omissions: Vec<_> = sink_rows.into_iter().filter_map(omission).collect();
        let waiting = waiting_tables(&omissions);
        if !waiting.is_empty() {
            return self.await_tables(api, sink, waiting).await;
        }

        let mut tables = match source {
            Some(source) => self.expected_copies(api, names, source, &mut target).await?,
            None => written_tables(api, names, &mut target).await?,
        };

        let narrowing = Narrowing::load(api, names.source, self.sink_config).await?;
        tables.retain(|expected| narrowing.selects(&expected.table));
        let unfilled = Narrowing::unfilled(api, names.source, self.sink_config, &omissions).await?;
        for expected in tables.iter_mut().filter(|expected| unfilled.contains(&expected.table)) {
            expected.defect = Some(Shortfall::NewlySelected);
        }

        // Another snapshot would keep the same rows, so only an operator can end this defect.
        let kept: Vec<_> = tables
            .extract_if(.., |expected| expected.defect == Some(Shortfall::KeptRows))
            .collect();
        match (self.refill(api, names, tables, is_lost).await?, kept.first()) {
            (TargetState::Complete, Some(first)) => Err(kept_rows_error(names, &first.table)),
            (state, _) => Ok(state),
        }
    }
}

/// Returns the positions of the tables whose copy was replaced, or is empty although its source is
/// not. `originals` has each position with a query for one row of the source table.
async fn lost_copies(
    source: &mut Database,
    originals: Vec<(usize, String)>,
    contents: Vec<CopyContent>,
) -> Vec<usize> {
    let mut lost = Vec::new();
    let mut empty = Vec::new();
    let mut queries = Vec::new();
    for ((at, query), content) in originals.into_iter().zip(contents) {
        match content {
            CopyContent::Replaced => lost.push(at),
            CopyContent::Empty => {
                empty.push(at);
                queries.push(query);
            }
            CopyContent::Other => {}
        }
    }

    let filled = empty.into_iter().zip(find_rows(source, &queries).await);
    lost.extend(filled.filter(|(_, has_rows)| matches!(has_rows, Ok(true))).map(|(at, _)| at));
    lost
}

/// Returns the JSON in a row of `highwater_tables`, if the row records what a selection has left out.
fn omission(row: StoredRow) -> Option<String> {
    match row.contents {
        RowContents::Note(RowKey::Omission { .. }, json) => Some(json),
        _ => None,
    }
}

/// Lists the tables that the target database should have, without querying the source database.
/// Uses the table schemas that the source connector has published.
///
/// A table is marked as missing only if the sink wrote it earlier and it no longer exists.
async fn written_tables(
    api: &dyn Server,
    Connectors { source, sink, .. }: Connectors<'_>,
    target: &mut Database,
) -> Result<Vec<ExpectedCopy>, CommandError> {
    let stored = StoredCopies::of(&stored_rows(target, sink).await?);

    let existing = target.tables().await?;
    let default_schema = match target.engine {
        Engine::Postgres => target.value("SELECT current_schema()").await?,
        Engine::MySql => target.name.clone(),
    };

    let mut expected = Vec::new();
    let mut copies = Vec::new();
    let mut places = Vec::new();
    for table in described_tables(api, source).await? {
        let registrations: Vec<_> =
            stored.registrations.iter().filter(|it| is_full_name_of(&it.source, &table)).collect();
        let is_written = !registrations.is_empty();

        // A copy that exists only under a placeholder name counts as missing.
        let mut presence = CopyPresence::Present;
        if let Some(registration) = registrations.iter().find(|it| !is_set_aside(it, &table))
            && let Some(copy) = best_match(&existing, &default_schema, &registration.table)
        {
            copies.push((copy, stored.marker(&registration.source, copy)));
            places.push(expected.len());
        } else if is_written {
            presence = CopyPresence::Missing;
        }

        let defect = stored.state(|full| is_full_name_of(full, &table)).and_then(reported_defect);
        expected.push(ExpectedCopy { table, presence, is_written, defect });
    }

    for (at, content) in places.into_iter().zip(contents(target, &copies, true).await?) {
        expected[at].presence = match content {
            CopyContent::Replaced => CopyPresence::Missing,
            CopyContent::Empty => CopyPresence::Empty,
            CopyContent::Other => CopyPresence::Present,
        };
    }
    Ok(expected)
}

/// Removes from `tables` those that a sink has written.
pub(crate) async fn remove_written(
    target: &mut Database,
    sink: &str,
    tables: &mut Vec<&TableName>,
) -> Result<(), CommandError> {
    let rows = stored_rows(target, sink).await?;
    let written: Vec<_> = rows.iter().filter_map(|row| written_table(&row.contents)).collect();
    tables.retain(|table| !written.iter().any(|name| is_named(table, name)));
    Ok(())
}

/// Lists the names of the tables that a sink needs, and has been unable to claim.
pub(crate) async fn awaited_tables(
    target: &mut Database,
    sink: &str,
) -> Result<Vec<String>, CommandError> {
    let rows = stored_rows(target, sink).await?;
    Ok(rows.iter().filter_map(|row| Some(awaited_table(&row.contents)?.to_string())).collect())
}

/// Reads the wider types that a sink has postponed.
pub(crate) async fn postponed_types(
    target: &mut Database,
    sink: &str,
) -> Result<Vec<Widening>, CommandError> {
    let rows = stored_rows(target, sink).await?;
    let documents = joined_mappings(&rows).into_values();
    let mappings = documents.filter_map(|json| serde_json::from_str::<TableMapping>(&json).ok());
    let stored: Vec<_> = mappings.flat_map(|mapping| mapping.postponed()).collect();

    // The sink may not have noticed yet that somebody has changed a type.
    let mut postponed = Vec::new();
    for widening in stored {
        let current = target.value(&widening.current_type_query()).await?;
        if current.is_empty() || can_postpone(&current, &widening.wider) {
            postponed.push(widening);
        }
    }
    Ok(postponed)
}

/// Reads a sink's rows of `highwater_tables`.
async fn stored_rows(target: &mut Database, sink: &str) -> Result<Vec<StoredRow>, CommandError> {
    Ok(StoredRow::parse_all(read_sink_rows(target, sink, [TABLES, StoredRow::COLUMNS]).await?))
}

/// Reads `columns` from this sink's rows in one of its bookkeeping tables in the target. Returns no
/// rows if the table does not exist.
async fn read_sink_rows(
    target: &mut Database,
    sink: &str,
    [table, columns]: [&str; 2],
) -> Result<Vec<Vec<String>>, CommandError> {
    let engine = target.engine;
    if engine == Engine::Postgres
        && target.value(&format!("SELECT to_regclass('{table}')")).await?.is_empty()
    {
        return Ok(Vec::new());
    }

    let sql = format!("SELECT {columns} FROM {table} WHERE connector = {}", engine.literal(sink));
    match target.rows(&sql).await {
        Err(error) if error.cause == Cause::NotFound => Ok(Vec::new()),
        rows => Ok(rows?),
    }
}

/// Returns the error for rows that a unique index of the target keeps rejecting.
async fn waiting_rows_error(api: &dyn Server, sink: &str) -> Result<CommandError, CommandError> {
    let status = Client::new(api).status(sink).await?;
    let task = status.tasks.first();
    let [index, table, warnings] =
        ["index_violated", "table_waiting", "warnings"].map(|name| task?.fact(name));
    let index = index.map(|name| format!(" ({name})")).unwrap_or_default();
    let cause = match table {
        Some(table) => format!("rows of table {table} violate a unique index{index}"),
        None => warnings.unwrap_or("-").to_owned(),
    };
    let what = format!("the target lacks rows of the source: {cause}");
    let remedy =
        format!("drop the index in the target, or correct the rows in the source; then {RETRY}");
    Ok(incomplete(&what, remedy))
}
