//! Applies queued records within the open target transaction. If the target rejects a batch, finds
//! the record that caused the error.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_cdc::decode::TABLE_HEADER;
use highwater_connector::remedy;
use highwater_connector::text::row_data;
use highwater_connector::{LogRecord, Retry, SinkContext, SinkRecord, TopicPartition};
use highwater_destination::internal::Rebuilds;

use super::bulk_load::Load;
use super::cascade::are_alike;
use super::evolution::{Mode, not_settled};
use super::key_change::{join_key_changes, join_whole_rows, mark_replaced_rows};
use super::merging::name_partition;
use super::removal::keyless_read;
use super::rows::Order;
use super::status::Counts;
use super::tables::{Destination, Tables};
use super::waiting::Waiting;
use super::{Entry, Item, is_cleanup, is_repair};
use crate::error::{Result, SinkError, bad_record, code, unreadable};
use crate::evolve::Mapping;
use crate::record::{Action, Cell, Change};
use crate::schema::Follower;
use crate::settings::{Settings, WriteMode};
use crate::sql::{Binding, Dialect as _, SnapshotKeys, Statement};
use crate::target::{Checkpoint, Cleanup, CopyEvent, Target, is_own_table};
use crate::types::{Conversions, Engine};

pub(super) struct Applier {
    pub(super) settings: Arc<Settings>,
    pub(super) context: Arc<dyn SinkContext>,
    pub(super) rebuilds: Arc<Rebuilds>,
    pub(super) target: Target,
    pub(super) tables: Tables,
    /// Whether a snapshot of each table is running, by the table's ID in `highwater_snapshot_keys`.
    /// This cache is cleared after a rollback.
    pub(super) snapshots: HashMap<i64, bool>,
    /// The tables whose snapshot can be written with `COPY`, by their quoted names.
    pub(super) loads: HashMap<String, Load>,
    /// The counts of written rows and of changes that the source skipped, for the open target
    /// transaction.
    pub(super) counts: Counts,
    is_committed: bool,
    /// Whether the current changes are part of a group that has failed, and keep the source's order.
    pub(super) is_ordered: bool,
    /// The stored mapping from each source table to its target table, by source table id.
    pub(super) mappings: BTreeMap<String, Mapping>,
    /// The id of the source table that was last visited by the periodic search for dropped and
    /// recreated target tables.
    pub(super) last_checked: String,
    /// The statements of the current schema change that PostgreSQL has not committed.
    pub(super) statements: Vec<String>,
    pub(super) follower: Follower,
    /// DDL statements that remove the cause of a rejected record, such as a constraint in the
    /// target. They run after the transaction is rolled back.
    pub(super) removals: Option<Vec<String>>,
    /// The rows that are postponed because they violate a unique index. `None` if postponing rows
    /// is disabled.
    pub(super) waiting: Option<Waiting>,
}

/// The category of a queued record. Only records of the same category are applied together.
#[derive(PartialEq, Eq)]
pub(super) enum Kind {
    Rows,
    Cleanups,
    Truncates,
    Alone,
}

pub(super) fn kind(entry: &Entry) -> Kind {
    match entry.change.as_ref().map(|change| &change.action) {
        _ if entry.problem.is_some() || entry.follows_skip => Kind::Alone,
        Some(Action::SnapshotBegin | Action::SnapshotEnd | Action::Gap) => Kind::Alone,
        Some(Action::Truncate) => Kind::Truncates,
        _ if is_cleanup(entry) => Kind::Cleanups,
        _ => Kind::Rows,
    }
}

/// Returns true if a record is a row change that may leave its place among similar records.
fn is_movable(entry: &Entry) -> bool {
    kind(entry) == Kind::Rows && keyless_read(entry).is_none()
}

/// Returns true if two adjacent records can be applied in one group.
fn belong_together(a: &Entry, b: &Entry) -> bool {
    // The rows of a snapshot without a key are written or declined together.
    let is_same_read =
        keyless_read(a).map(|it| it.shape.id) == keyless_read(b).map(|it| it.shape.id);
    kind(a) == kind(b) && kind(a) != Kind::Alone && are_alike(a, b) && is_same_read
}

impl Applier {
    pub(super) fn new(
        settings: Arc<Settings>,
        context: Arc<dyn SinkContext>,
        rebuilds: Arc<Rebuilds>,
        target: Target,
    ) -> Self {
        let (tables, snapshots, counts, mappings, last_checked, statements) = Default::default();
        Self {
            settings,
            context,
            rebuilds,
            target,
            tables,
            snapshots,
            loads: HashMap::new(),
            counts,
            is_committed: true,
            is_ordered: false,
            mappings,
            last_checked,
            statements,
            follower: Follower::default(),
            removals: None,
            waiting: None,
        }
    }

    /// Looks up the target table of each change in `batch`. Stops at the first change that needs a
    /// schema change, and returns its index.
    ///
    /// `is_open` is true if a target transaction has already begun. If `is_open` is false, a
    /// permanent error is not returned but stored in the failing entry, so that earlier entries are
    /// still applied.
    pub(super) async fn bind_all(
        &mut self,
        batch: &mut [Entry],
        is_open: bool,
    ) -> Result<Option<usize>> {
        join_key_changes(batch);
        let bound = self.bind_each(batch, is_open).await;
        self.target.end_prefetch().await.and(bound)
    }

    async fn bind_each(&mut self, batch: &mut [Entry], is_open: bool) -> Result<Option<usize>> {
        let mut last = None::<(u64, Arc<Binding>)>;
        let mut covered = 0;
        let mut single_lookups = 0_u32;
        for at in 0..batch.len() {
            if at >= covered {
                covered = at + self.read_tables(&batch[at..], is_open).await?;
            }

            let Entry { record, item: entry, .. } = &mut batch[at];
            let Some(change) = &mut entry.change else { continue };
            entry.binding = None;
            if entry.is_evolved && change.action == Action::Alter {
                continue;
            }
            if let Some((_, binding)) = last.as_ref().filter(|(shape, _)| *shape == change.shape.id)
            {
                entry.binding = Some(Arc::clone(binding));
                continue;
            }
            // A source that captures a target also captures the tables of that target's sink.
            if is_own_table(&change.shape.table.table) {
                continue;
            }

            // Creating a table ends the prefetch. It restarts at doubling intervals, because every
            // further table may be new too.
            if !self.target.has_prefetch() && self.tables.binding(change).is_none() {
                single_lookups += 1;
                if single_lookups >= 8 && single_lookups.is_power_of_two() {
                    covered = at + 1;
                }
            }

            match self.bind(change, Mode::Probe, is_open).await {
                Ok(Destination::Table(binding)) => {
                    last = Some((change.shape.id, Arc::clone(&binding)));
                    entry.binding = Some(binding);
                }
                Ok(Destination::Absent(shape)) => {
                    if shape.source.is_none() {
                        entry.problem = entry.problem.take().or_else(|| unplaced_tombstone(record));
                    }
                    entry.absent = Some(shape);
                }
                Ok(Destination::Nowhere) => entry.absent = None,
                Ok(Destination::Due) if entry.is_evolved => return Err(not_settled(&change.shape)),
                Ok(Destination::Due) => return Ok(Some(at)),
                Err(error) if error.retry == Retry::Never && !is_open => {
                    // It is never tolerated, so the remaining entries are not applied.
                    entry.problem = Some(Box::new(untolerated(error)));
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Converts the values of each change, and joins the records that belong together.
    fn convert(&self, batch: &mut [Entry]) {
        batch.iter_mut().for_each(|entry| convert_entry(&self.settings, entry));
        if self.settings.write_mode == WriteMode::Mirror {
            join_whole_rows(batch);
            mark_replaced_rows(batch);
        }
    }

    /// Clears the cached target table definitions, column mappings and snapshot states.
    pub(super) fn forget_descriptions(&mut self) {
        self.tables.forget();
        self.snapshots.clear();
    }

    pub(super) async fn begin(&mut self) -> Result<()> {
        if !std::mem::replace(&mut self.is_committed, false) {
            self.snapshots.clear();
            self.tables.spellings.clear();
            self.waiting.iter_mut().for_each(|waiting| waiting.is_outdated = true);
            // A rollback does not restore MySQL's variables.
            if self.settings.suspends_foreign_keys && self.settings.engine() == Engine::MySql {
                self.target.resume_foreign_keys().await?;
            }
        }

        self.load_waiting().await?;
        self.counts = Counts::default();
        let begin = match self.settings.engine() {
            Engine::Postgres => "BEGIN; SET CONSTRAINTS ALL DEFERRED",
            Engine::MySql => "BEGIN",
        };
        self.target.execute(begin).await.map(drop)
    }

    pub(super) async fn commit(
        &mut self,
        checkpoints: &[(&TopicPartition, &Checkpoint)],
    ) -> Result<Counts> {
        self.store_waiting().await?;
        self.follower.hold_types(&mut self.target, &self.settings).await.map_err(untolerated)?;
        self.target.commit(checkpoints).await.map_err(untolerated)?;
        (self.is_committed, self.tables.may_be_outdated) = (true, true);
        Ok(self.counts)
    }

    /// Applies a batch in the open transaction. On failure, returns the index of the entry that
    /// failed, with the error.
    pub(super) async fn apply(&mut self, batch: &mut [Entry]) -> Result<(), (usize, SinkError)> {
        if let Err(failure) = self.apply_groups(batch).await {
            self.target.abandon_prefetch();
            return Err(failure);
        }
        self.target.end_prefetch().await.map_err(|error| (0, error))?;
        self.settle(batch).await
    }

    async fn apply_groups(&mut self, batch: &mut [Entry]) -> Result<(), (usize, SinkError)> {
        self.read_running_snapshots(batch).await.map_err(|error| (0, error))?;
        let loaded = self.load(batch).await.map_err(|error| (0, error))?;
        self.convert(&mut batch[loaded..]);
        self.is_ordered = false;
        self.write_ahead(&mut batch[loaded..]).await.map_err(|error| (0, error))?;
        let groups = batch[loaded..].chunk_by(belong_together);
        let ends = groups
            .scan(loaded, |end, group| Some(std::mem::replace(end, *end + group.len())..*end));
        let mut ranges: Vec<_> = ends.collect();
        ranges.reverse();
        let mut failed_until = 0;
        let mut staged_until = 0;
        while let Some(range) = ranges.pop() {
            let start = range.start;
            self.is_ordered = start < failed_until;
            if start >= staged_until {
                staged_until =
                    start + batch[start..].iter().take_while(|it| is_movable(it)).count();
                let movable = &mut batch[start..staged_until];
                Box::pin(self.write_stages(movable)).await.map_err(|error| (start, error))?;
            }

            let entries = &batch[range.clone()];
            self.read_states(&batch[start..]).await.map_err(|error| (start, error))?;
            let outcome = self.attempt(entries).await;
            self.note_spellings(entries);
            match outcome {
                Ok(()) => self.count(entries),
                // Splitting a failed group finds the bad record. It also ends in the source's order
                // of statements, in case grouping caused the error.
                Err(error)
                    if error.retry == Retry::Never
                        && entries.len() > 1
                        && matches!(kind(&entries[0]), Kind::Rows | Kind::Cleanups) =>
                {
                    failed_until = failed_until.max(range.end);
                    let middle = start + entries.len() / 2;
                    ranges.extend([middle..range.end, start..middle]);
                }
                Err(error) if error.code == code::RECORD => {
                    self.reject(&entries[0], error).await.map_err(|error| (start, error))?;
                }
                Err(mut error) => {
                    if let Some(binding) =
                        entries[0].binding.as_ref().filter(|_| error.code == code::TABLE)
                    {
                        error.what = format!(
                            "table {} cannot be written: {}",
                            binding.table.name, error.what
                        );
                    }
                    return Err((start, error));
                }
            }
        }
        Ok(())
    }

    fn count(&mut self, applied: &[Entry]) {
        for entry in applied {
            self.counts.conversions += entry.conversions;
            self.counts.repaired += u64::from(is_cleanup(entry) && is_repair(entry));
        }
    }

    /// Applies entries that all have the same `Kind`. If the target rejects a record, the
    /// transaction is left as it was before the call.
    async fn attempt(&mut self, entries: &[Entry]) -> Result<()> {
        let Some(first) = entries.first() else { return Ok(()) };
        if first.follows_skip {
            self.note_unread().await?;
            self.void_snapshots(None).await?;
        }
        if let Some(problem) = &first.problem {
            return Err((**problem).clone());
        }

        match first.change.as_ref().map(|change| &change.action) {
            Some(Action::SnapshotBegin | Action::SnapshotEnd | Action::Gap) => {
                self.mark(first).await
            }
            Some(Action::Truncate) => {
                self.note_unordered(entries).await?;
                self.truncate(entries).await
            }
            _ if self.is_declined(first).await? => Ok(()),
            _ => {
                let unwritten: Vec<_> = entries.iter().filter(|entry| !entry.is_written).collect();
                self.write_with_actions(&unwritten, Order::Source).await
            }
        }
    }

    /// Removes the rows of truncated source tables from their target tables.
    async fn truncate(&mut self, entries: &[Entry]) -> Result<()> {
        let mut tables = Vec::new();
        let mut scopes = Vec::new();
        for (binding, _) in entries.iter().filter_map(|entry| entry.action()) {
            self.discard_waiting(binding);
            if self.may_truncate(binding).await? {
                tables.push(binding);
                scopes.push(self.scope(binding).await?);
            }
        }
        self.clear_where(&tables, &scopes).await.map(drop)
    }

    /// Removes all rows of each table, or those that satisfy its condition in `scopes`. Returns the
    /// number of removed rows.
    pub(super) async fn clear_where(
        &mut self,
        tables: &[&Binding],
        scopes: &[Option<String>],
    ) -> Result<u64> {
        if tables.is_empty() {
            return Ok(0);
        }
        let names: Vec<_> = tables.iter().map(|binding| binding.rows.as_str()).collect();
        let is_soft = self.settings.write_mode == WriteMode::SoftDelete;
        let statements: Vec<_> = self
            .settings
            .engine()
            .clear(&names, scopes, is_soft)
            .into_iter()
            .map(Statement::from)
            .collect();
        let empties = scopes.iter().all(Option::is_none);
        let cleanup = Cleanup { tables, statements: &statements, empties };
        self.target.clean_up(&self.settings, &cleanup).await.map_err(untolerated)
    }

    pub(super) fn snapshot_keys(&self, binding: &Binding) -> Option<SnapshotKeys> {
        SnapshotKeys::of(self.settings.engine(), &self.settings.connector, binding)
    }

    /// Returns the SQL fragments that track which rows a snapshot has delivered, or `None` if no
    /// snapshot of the table is running.
    pub(super) async fn running_snapshot(
        &mut self,
        binding: &Binding,
    ) -> Result<Option<SnapshotKeys>> {
        let Some(keys) = self.snapshot_keys(binding) else { return Ok(None) };
        if !self.snapshots.contains_key(&keys.table_id) {
            let is_running = !self.target.query(&keys.any()).await?.is_empty();
            self.snapshots.insert(keys.table_id, is_running);
        }
        Ok(Some(keys).filter(|keys| self.snapshots.get(&keys.table_id) == Some(&true)))
    }

    /// Applies a control record, which reports that a snapshot began or ended, or that the source
    /// skipped a change.
    async fn mark(&mut self, entry: &Entry) -> Result<()> {
        let Some(Change { shape, action, .. }) = &entry.change else { return Ok(()) };
        let event = match action {
            Action::SnapshotBegin => CopyEvent::SnapshotBegin {
                has_table: entry.binding.is_some() || self.tables.has(&shape.table),
            },
            Action::SnapshotEnd => CopyEvent::SnapshotEnd,
            _ if self.has_defaults(entry, shape).await? => return Ok(()),
            _ => {
                self.counts.gaps += 1;
                tracing::warn!(table = %shape.table, offset = entry.record.offset, "the source skipped a change, so the copy may differ");
                self.target.note(shape, CopyEvent::MissedChange).await?;
                CopyEvent::Skipped
            }
        };
        // The end of a snapshot clears this part of the state, so it is read first.
        let has_kept_rows = *action == Action::SnapshotEnd
            && self.target.copy_state(&shape.copy_name().table).await?.kept.is_some();
        self.target.note(shape, event).await?;
        let Some(binding) = entry.binding.as_deref() else { return Ok(()) };
        self.loads.remove(&binding.name);
        let running = self.running_snapshot(binding).await?;
        let sweeps = self.settings.sweeps;
        if let Some(keys) = &running {
            if *action == Action::SnapshotEnd && sweeps {
                self.sweep(entry, binding, keys, has_kept_rows).await?;
            }
            self.void_snapshots(Some(keys)).await?;
        }

        if *action == Action::SnapshotBegin && sweeps {
            // The snapshot delivers the waiting rows again, but only if it is completed.
            if self.discard_waiting(binding) {
                self.target.note(shape, CopyEvent::MissedChange).await?;
            }
            let has_no_key = binding.shape.is_complete && binding.shape.key.is_empty();
            let Some(keys) = self.snapshot_keys(binding).filter(|_| !has_no_key) else {
                return self.replace_keyless(entry, binding).await;
            };
            self.remove_rekeyed_rows(entry, binding).await?;
            let scope = self.scope(binding).await?;
            let record = [keys.record(scope.as_deref()).into()];
            let has_rows = self.target.run_aside(&record).await.map_err(untolerated)? != [0];
            self.snapshots.insert(keys.table_id, has_rows);
            if !has_rows {
                self.begin_load(binding);
            }
        }
        Ok(())
    }

    /// Invalidates the running snapshot of one table, or of all tables if `keys` is `None`. When an
    /// invalidated snapshot ends, the sink does not delete the rows that the snapshot did not
    /// deliver.
    async fn void_snapshots(&mut self, keys: Option<&SnapshotKeys>) -> Result<()> {
        let Some(keys) = keys else {
            self.snapshots.clear();
            return self.target.void_snapshots().await;
        };
        self.snapshots.insert(keys.table_id, false);
        self.target.execute(keys.discard()).await.map(drop)
    }

    /// Applies `errors.tolerance` to a record that cannot be written.
    pub(super) async fn reject(&mut self, entry: &Entry, mut error: SinkError) -> Result<()> {
        let is_removable = self.meets_obstacle(entry, &error).await?;
        let subject = entry.change.as_ref().map(|Change { shape, action, .. }| {
            let key = action.row().map(|row| shape.key_text(row)).filter(|key| !key.is_empty());
            format!(
                " for table {}{}",
                shape.table,
                key.map(|key| format!(
                    ", key {},",
                    row_data(key.chars().take(200).collect::<String>())
                ))
                .unwrap_or_default()
            )
        });
        let offset = entry.record.offset;
        let from = &entry.record.from;
        error.what = format!(
            "the record at offset {offset} of {from}{} cannot be written: {}",
            subject.unwrap_or_default(),
            error.what
        );
        if is_removable {
            return Err(error);
        }

        let reported =
            self.context.report(&SinkRecord::raw(entry.record.clone()), error.into()).await;
        reported.or_else(|error| self.rebuilds.excuse(&entry.record, error))?;

        self.note_skipped(entry).await?;
        match entry.binding.as_deref() {
            Some(binding) => match self.running_snapshot(binding).await? {
                Some(keys) => self.void_snapshots(Some(&keys)).await,
                None => Ok(()),
            },
            None => self.void_snapshots(None).await,
        }
    }
}

/// Returns the error for a tombstone whose target table is unknown, so that the delete is not lost.
/// A tombstone normally takes its table from the preceding record.
fn unplaced_tombstone(record: &LogRecord) -> Option<Box<SinkError>> {
    let (_, table) = record.headers.iter().find(|(name, _)| name == TABLE_HEADER)?;
    let table = String::from_utf8_lossy(table);
    let what =
        format!("it deletes a row of {table}, but no earlier record shows which table is its copy");
    let remedy = format!(
        "delete the row in the target yourself, and skip the record: {}",
        remedy::Action::set("errors.tolerance", "all")
    );
    Some(Box::new(bad_record(what).with_remedy(remedy)))
}

/// Converts a bad-record error to a table error, so that `errors.tolerance` cannot skip it. Used
/// for failures that no single record caused.
pub(super) fn untolerated(mut error: SinkError) -> SinkError {
    if error.code == code::RECORD {
        error.code = code::TABLE;
    }
    error
}

/// Converts the values of a change to the types of its target columns, unless that has been done.
/// Removes a change that has no target table.
pub(super) fn convert_entry(settings: &Settings, entry: &mut Item) {
    if entry.problem.is_some() || std::mem::replace(&mut entry.is_converted, true) {
        return;
    }

    let Some(change) = &mut entry.change else { return };
    match (&entry.binding, entry.absent.take()) {
        (Some(binding), _) => {
            if change.shape.id != binding.shape.id {
                change.shape = Arc::clone(&binding.shape);
            }
            name_partition(&binding.shape, &mut change.action);
            match fit(settings, binding, &mut change.action) {
                Ok(conversions) => entry.conversions = conversions,
                Err(error) => entry.problem = Some(Box::new(error)),
            }
        }
        (None, Some(shape)) if change.action != Action::Alter => change.shape = shape,
        (None, _) => entry.change = None,
    }
}

fn fit(settings: &Settings, binding: &Binding, action: &mut Action) -> Result<Conversions> {
    let (old, new) = action.rows_mut();
    let mut conversions = Conversions::default();
    for (row, is_old) in [(old, true), (new, false)] {
        let Some(row) = row else { continue };
        let converted = binding.fit(settings, row, is_old)?;
        if !is_old {
            conversions = converted;
        }
        if row.iter().all(|cell| *cell == Cell::Missing) && !binding.needs_no_values() {
            return Err(unreadable("it has neither a key nor a value of any column"));
        }
    }
    Ok(conversions)
}
