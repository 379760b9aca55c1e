//! Applies queued records within the open target transaction. If the target rejects a batch, finds
//! the record that caused the error.

use highwater_cdc::SpareConnections;
use highwater_connector::{Retry, TopicPartition};

use super::cascade::{write_stages, write_with_actions};
use super::conversion::convert_batch;
use super::grouping::{PendingGroups, is_movable};
use super::lookahead::read_states;
use super::migration::{BindMode, SchemaEditor, bind, needs_wider_type};
use super::missed::{note_lost_records, note_unordered, note_unread};
use super::rejection::BadRecords;
use super::removal::{clear_where, may_truncate};
use super::rows::{ChangeOrder, RowWriter};
use super::session::WriteSession;
use super::small_tables::write_small_tables;
use super::snapshots::{apply_mark, is_declined};
use super::status::Counts;
use super::stops::RejectedRecord;
use super::tables::TargetTables;
use super::waiting::{ReleasedRows, RowRetry};
use super::{Entry, EntryFailure, is_cleanup, is_repair, untolerated};
use crate::error::{Cause, Result, SinkError, bad_record, code};
use crate::shared::record::{Action, Change, Shape};
use crate::shared::target::{Checkpoint, Target};
use crate::shared::types::Engine;

/// Owns the parts that write one connection's transactions, and hands each record to the right one.
pub(super) struct Applier {
    pub(super) session: WriteSession,
    pub(super) tables: TargetTables,
    pub(super) editor: SchemaEditor,
    pub(super) rows: RowWriter,
    pub(super) bad_records: BadRecords,
    /// Whether the task's partitions and its target allow a table to stop alone.
    pub(super) may_stop_tables: bool,
    /// Whether the target was cut over, and takes only its last changes.
    pub(super) is_cut_over: bool,
    /// The record that has ended the writer, if its table could stop alone.
    pub(super) rejected: Option<RejectedRecord>,
    /// The additional sessions of the last direct copy.
    pub(super) spare_sessions: SpareConnections<Target>,
    /// Whether the last transaction that began has committed.
    pub(super) is_committed: bool,
}

impl Applier {
    pub(super) fn new(session: WriteSession) -> Self {
        Self {
            session,
            tables: TargetTables::default(),
            editor: SchemaEditor::default(),
            rows: RowWriter::default(),
            bad_records: BadRecords::default(),
            may_stop_tables: false,
            is_cut_over: false,
            rejected: None,
            spare_sessions: SpareConnections::default(),
            is_committed: true,
        }
    }

    /// Applies the schema change that a record needs to the target table. If `is_open` is true, the
    /// change runs in the open PostgreSQL transaction.
    pub(super) async fn evolve(&mut self, change: &Change, is_open: bool) -> Result<()> {
        let shape = &change.shape;
        self.editor.begin(&mut self.session, is_open).await?;

        // Rows that were postponed after a unique violation must follow the schema change too.
        let released = match self.row_retry() {
            Some(mut retry) => retry.release(shape).await?,
            None => ReleasedRows::default(),
        };

        let Self { session, tables, editor, rows, .. } = self;
        tables.forget_altered(shape);
        bind(session, tables, editor, change, BindMode::Change, false).await?;
        if let Some(waiting) = &mut rows.waiting {
            waiting.migrate(session, &tables.mappings, shape, &released).await?;
        }
        tables.forget_altered(shape);

        editor.end(session, is_open).await
    }

    /// Reads the target again after a schema change to `shape` that has failed or was rolled back.
    pub(super) async fn forget_evolution(&mut self, shape: &Shape) -> Result<()> {
        let Self { session, tables, rows, .. } = self;
        tables.forget_all();
        if let Some(identity) = &shape.identity {
            tables.mappings.read(session, &identity.table_id).await?;
        }
        if let Some(waiting) = &mut rows.waiting {
            waiting.is_outdated = true;
        }
        Ok(())
    }

    /// Handles the failure of [`Self::evolve`]. Succeeds if the record is skipped, because a later
    /// read of its table replaces it.
    pub(super) async fn skip_schema_change(
        &mut self,
        entry: &mut Entry,
        error: SinkError,
        is_open: bool,
    ) -> Result<()> {
        let rejected = RejectedRecord::of(entry, &error);
        let replaced = rejected.as_ref().and_then(|it| it.replaced_table(&self.session.rebuilds));
        let Some((table, change)) = replaced.zip(entry.change.take()) else {
            self.rejected = rejected;
            return Err(untolerated(error));
        };

        if is_open {
            // The steps that have succeeded stay, as they would after a crash in MySQL.
            self.editor.end(&mut self.session, is_open).await?;
        } else {
            self.session.target.execute("ROLLBACK").await?;
        }
        self.forget_evolution(&change.shape).await?;
        note_lost_records(&mut self.session, &mut self.tables, &table).await
    }

    pub(super) async fn begin(&mut self) -> Result<()> {
        let Self { session, tables, rows, .. } = self;
        let engine = session.engine();

        let was_rolled_back = !std::mem::replace(&mut self.is_committed, false);
        if was_rolled_back {
            tables.forget_uncommitted();
            // A rollback does not restore MySQL's variables.
            if session.settings.suspends_foreign_keys && engine == Engine::MySql {
                session.target.resume_foreign_keys().await?;
            }
        }

        if let Some(waiting) = &mut rows.waiting {
            waiting.is_outdated |= was_rolled_back;
            waiting.load_if_outdated(&mut session.target).await?;
        }
        rows.counts = Counts::default();

        let begin = match engine {
            Engine::Postgres => "BEGIN; SET CONSTRAINTS ALL DEFERRED",
            Engine::MySql => "BEGIN",
        };
        session.target.execute(begin).await?;
        Ok(())
    }

    /// Commits the open transaction with its checkpoints, and returns its counts.
    pub(super) async fn commit(
        &mut self,
        checkpoints: &[(&TopicPartition, &Checkpoint)],
    ) -> Result<Counts> {
        let WriteSession { target, settings, .. } = &mut self.session;
        if let Some(waiting) = &mut self.rows.waiting {
            waiting.store_if_changed(target).await?;
        }
        self.editor.follower.hold_types(target, settings).await.map_err(untolerated)?;
        target.commit(checkpoints).await.map_err(untolerated)?;

        self.is_committed = true;
        self.tables.cache.may_be_outdated = true;
        Ok(self.rows.counts)
    }

    /// Applies a batch in the open transaction.
    pub(super) async fn apply(&mut self, batch: &mut [Entry]) -> Result<(), EntryFailure> {
        let Self { session, tables, .. } = self;
        let listing = Box::pin(tables.merges.check(session, &tables.mappings, batch)).await?;

        if let Err(failure) = self.apply_groups(batch).await {
            self.session.target.abandon_prefetch();
            return Err(failure);
        }
        self.session.target.end_prefetch().await.map_err(EntryFailure::at(0))?;

        if let Some(mut retry) = self.row_retry() {
            retry.after_batch(batch).await?;
        }

        if !listing.is_empty() {
            self.session
                .target
                .run(&listing)
                .await
                .map_err(untolerated)
                .map_err(EntryFailure::at(0))?;
        }
        self.tables.merges.confirm(&mut self.session, batch).await.map_err(EntryFailure::at(0))
    }

    async fn apply_groups(&mut self, batch: &mut [Entry]) -> Result<(), EntryFailure> {
        let loaded = self.write_early(batch).await.map_err(EntryFailure::at(0))?;
        let mut groups = PendingGroups::new(batch, loaded);
        let mut staged_until = 0;
        let mut grouped_until = 0;

        while let Some(range) = groups.pop() {
            let Self { session, tables, rows, .. } = self;
            let start = range.start;
            rows.is_ordered = groups.has_failed(start);

            if start >= grouped_until {
                let considered = write_small_tables(session, tables, rows, &mut batch[start..]);
                grouped_until =
                    start + Box::pin(considered).await.map_err(EntryFailure::at(start))?;
            }

            // Stages span the groups of consecutive row changes, and mark the entries that they write.
            if start >= staged_until {
                staged_until =
                    start + batch[start..].iter().take_while(|it| is_movable(it)).count();
                let stages = write_stages(session, tables, rows, &mut batch[start..staged_until]);
                Box::pin(stages).await.map_err(EntryFailure::at(start))?;
            }
            let states = read_states(&mut session.target, &batch[start..]).await;
            states.map_err(EntryFailure::at(start))?;

            let entries = &batch[range.clone()];
            let outcome = self.attempt(entries).await;
            self.tables.spellings.observe(entries);

            let Err(error) = outcome else {
                count_applied(&mut self.rows.counts, entries);
                continue;
            };
            // Try the parts of a rejected group separately, until the record at fault is alone.
            if error.retry == Retry::Never && groups.split(batch, range) {
                continue;
            }
            let rejected = RejectedRecord::of(&entries[0], &error);
            if let Err(error) = self.skip_or_fail(&entries[0], error).await {
                self.rejected = rejected;
                return Err(EntryFailure { at: start, error });
            }
        }
        Ok(())
    }

    /// Converts a batch, and writes the rows that need not wait for their group. Returns the number of
    /// leading entries that a `COPY` has written.
    async fn write_early(&mut self, batch: &mut [Entry]) -> Result<usize> {
        let Self { session, tables, rows, .. } = self;
        tables.snapshots.read_ahead(session, batch).await?;
        let loaded = rows.bulk_load(session, tables, batch).await?;

        let rest = &mut batch[loaded..];
        convert_batch(&session.settings, rest);
        rows.is_ordered = false;
        rows.write_ahead(session, tables, rest).await?;
        Ok(loaded)
    }

    /// Applies one group of entries. If the target rejects a record, the transaction is left as it
    /// was before the call.
    async fn attempt(&mut self, entries: &[Entry]) -> Result<()> {
        let Some(first) = entries.first() else { return Ok(()) };
        let Self { session, tables, rows, .. } = self;

        // After a skipped record, no running snapshot is complete.
        if first.follows_skip {
            note_unread(session, &tables.mappings).await?;
            tables.snapshots.void_all(session).await?;
        }
        if let Some(problem) = &first.problem {
            return Err((**problem).clone());
        }

        match first.change.as_ref().map(|change| &change.action) {
            Some(Action::SnapshotBegin | Action::SnapshotEnd | Action::Gap) => {
                apply_mark(session, tables, rows, first).await
            }
            Some(Action::Truncate) => self.truncate(entries).await,
            _ => {
                if is_declined(session, first).await? {
                    return Ok(());
                }
                let unwritten: Vec<_> = entries.iter().filter(|entry| !entry.is_written).collect();
                write_with_actions(session, tables, rows, &unwritten, ChangeOrder::Source).await
            }
        }
    }

    /// Removes the rows of truncated source tables from their target tables.
    async fn truncate(&mut self, entries: &[Entry]) -> Result<()> {
        let Self { session, tables, rows, .. } = self;
        note_unordered(session, entries).await?;

        let mut bindings = Vec::new();
        let mut scopes = Vec::new();
        for entry in entries {
            let Some((binding, _)) = entry.action() else { continue };

            rows.discard_waiting(binding);
            if may_truncate(session, binding).await? {
                bindings.push(binding);
                scopes.push(tables.mappings.scope(session, binding).await?);
            }
        }

        clear_where(session, &bindings, &scopes).await?;
        Ok(())
    }

    /// Handles the error of a group that cannot be split. Succeeds if its record is skipped.
    async fn skip_or_fail(&mut self, entry: &Entry, mut error: SinkError) -> Result<()> {
        // The source may have corrected a value that is too wide, like any other.
        if matches!(error.cause, Cause::PostponedType { .. })
            && let Some(rejected) = RejectedRecord::of(entry, &error)
            && rejected.replaced_table(&self.session.rebuilds).is_some()
        {
            error = bad_record(error.what.clone());
        }

        if error.code == code::RECORD {
            return self
                .bad_records
                .reject(&mut self.session, &mut self.tables, entry, error)
                .await;
        }

        if let Cause::PostponedType { column } = &error.cause
            && let Some(binding) = &entry.binding
        {
            let Self { session, tables, .. } = self;
            return Err(
                needs_wider_type(session, &tables.mappings, &binding.table.name, column).await?
            );
        }

        if error.code == code::TABLE
            && let Some(binding) = &entry.binding
        {
            error.what = format!("table {} cannot be written: {}", binding.table.name, error.what);
        }
        Err(error)
    }

    /// Returns the means to insert the waiting rows, unless postponing rows is disabled.
    fn row_retry(&mut self) -> Option<RowRetry<'_>> {
        Some(RowRetry {
            waiting: self.rows.waiting.as_mut()?,
            session: &mut self.session,
            tables: &mut self.tables,
            bad_records: &mut self.bad_records,
            counts: &mut self.rows.counts,
        })
    }
}

fn count_applied(counts: &mut Counts, applied: &[Entry]) {
    for entry in applied {
        counts.conversions += entry.conversions;
        counts.repaired += u64::from(is_cleanup(entry) && is_repair(entry));
    }
}
