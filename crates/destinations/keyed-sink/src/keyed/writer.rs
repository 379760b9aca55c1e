//! Applies batches of the trail to a store.
//!
//! Row changes are collected in `pending`, and written by `flush` at the end of a batch and before
//! each *mark*, which is a record without a row. `save` then commits the state with the checkpoint.
//! After a crash, the next task *replays* the records since that checkpoint over whatever the store
//! has already received.
//!
//! Applying a `CopyEvent` to a copy records a *defect*: a reason why it may differ from its table,
//! which a later snapshot repairs. The other modules of `keyed` add the methods for migrations and
//! snapshots.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::apply::{Cell, Rows};
use highwater_cdc::batch::{Descriptions, Gap, TableChange, TableEvent};
use highwater_cdc::decode::Operation;
use highwater_connector::remedy::Action;
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, LogRecord, SinkContext, SinkRecord, TableKey,
    TopicPartition, advice,
};
use highwater_sink_task::copy::{CopyEvent, Defect};
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{
    Abilities, Entry, Reporter, Round, TableStore, Traffic, TrailItem, Written, rebuilds_of,
};

use super::document::{key_label, without};
use super::layout::Layout;
use super::pending::{Finished, PendingRow, PendingWrites};
use super::placement::LACKS_ROWS;
use super::postponed::{OUTDATED_ROW, PostponedWrites};
use super::saved::SavedState;
use super::stops::stop_error;
use super::upkeep::Upkeep;
use super::{KeyedStore, Space, Table, Write};
use crate::Result;

/// The reason why a record was not applied.
pub(super) enum ApplyError {
    /// The record is bad, for this reason, and has changed no row.
    BadRecord(String),
    /// The record must wait, because its table has no place in the store.
    Stopped { table: String, reason: String },
    /// The store or the log has failed, possibly for the changes of many records.
    Failed(ConnectorError),
}

impl From<ConnectorError> for ApplyError {
    fn from(error: ConnectorError) -> Self {
        Self::Failed(error)
    }
}

/// The writer of a store that this task has claimed.
pub struct KeyedWriter<S> {
    pub(super) store: S,
    /// The state after the records that were applied so far.
    pub(super) state: SavedState,
    /// The state that the store has.
    pub(super) committed: SavedState,
    pub(super) trail: TopicPartition,
    pub(super) context: Arc<dyn SinkContext>,
    pub(super) reporter: Reporter,
    pub(super) selection: Selection,
    /// The descriptions of marks, and of the former names of tables.
    pub(super) descriptions: Descriptions,
    /// The layout that each copy is known to follow, by the table's name in the source.
    pub(super) layouts: HashMap<String, Arc<Layout>>,
    /// The refused versions whose records are left out, because a later version has a place.
    pub(super) superseded: HashSet<TableKey>,
    pub(super) upkeep: Upkeep,
    pub(super) postponed: PostponedWrites,
    /// The rows that the ends of snapshots have deleted in this task.
    pub(super) swept_rows: u64,
    pub(super) accepts_keyless_tables: bool,
    /// The generation to which the cached descriptions belong. It changes when the source's offset
    /// is reset or moved, after which the cache is not trusted.
    generation: Option<Generation>,
    /// The changes that the store does not have yet, by the name of their copy.
    pending: BTreeMap<String, PendingWrites>,
    /// The id of the trail's topic. It is part of a keyless row's id, because a recreated topic
    /// repeats the offsets.
    topic_id: String,
    /// The row changes that this task has applied.
    pub(super) rows: u64,
}

impl<S: KeyedStore> KeyedWriter<S> {
    pub(super) fn new(
        store: S,
        state: SavedState,
        trail: &TopicPartition,
        context: &Arc<dyn SinkContext>,
        reporter: Reporter,
        selection: Selection,
    ) -> Self {
        Self {
            store,
            topic_id: state.checkpoint.restore().topic_id.unwrap_or_default(),
            committed: state.clone(),
            state,
            trail: trail.clone(),
            context: Arc::clone(context),
            reporter,
            selection,
            descriptions: Descriptions::default(),
            layouts: HashMap::new(),
            superseded: HashSet::new(),
            upkeep: Upkeep::default(),
            postponed: PostponedWrites::default(),
            swept_rows: 0,
            accepts_keyless_tables: false,
            generation: None,
            pending: BTreeMap::new(),
            rows: 0,
        }
    }

    /// Adds a row to `pending`, or applies a mark to the store at once.
    async fn apply(&mut self, record: &LogRecord, change: &TableChange) -> Result<(), ApplyError> {
        if self.generation.replace(change.generation()) != Some(change.generation()) {
            self.descriptions = Descriptions::default();
            self.superseded.clear();
        }
        if change.event() != TableEvent::Row {
            return Box::pin(self.apply_mark(record, change)).await;
        }

        if let Some(layer) = self.store.layer()
            && change.is_repair
        {
            layer.note_repair();
        }
        let Some(layout) = self.layout_of_row(change).await? else {
            return Err(ApplyError::BadRecord("it has no row of a described table".to_owned()));
        };
        if self.state.tables.get(&layout.name).is_some_and(|table| table.stop.is_some()) {
            Box::pin(self.require_place(&layout.description.table, &layout)).await?;
            self.note_missing_rows(&layout.name);
        }
        self.add_change(record.offset, change, &layout).map_err(|reason| {
            ApplyError::BadRecord(format!("in {}, {reason}", layout.description.table))
        })
    }

    /// Applies a record that has no row.
    async fn apply_mark(
        &mut self,
        record: &LogRecord,
        mark: &TableChange,
    ) -> Result<(), ApplyError> {
        self.flush().await?;
        if mark.event() == TableEvent::SchemaChange {
            let change =
                mark.schema_change().map_err(|why| ApplyError::BadRecord(why.to_owned()))?;
            // Without a structured change, the next row shows the new columns.
            if let Some(change) = change {
                self.alter(change).await?;
            }
            return Ok(());
        }

        // There is no copy for a superseded version, an unknown table, or a former name.
        match (mark.event(), self.copy_of_mark(mark).await?) {
            (TableEvent::Gap(gap), _) => self.state.note(mark.table_name(), &CopyEvent::Gap(gap)),
            (TableEvent::Truncate, Some(name)) => self.truncate(&name).await?,
            (TableEvent::SnapshotBegin, Some(name)) => self.begin_snapshot(&name).await?,
            (TableEvent::SnapshotEnd, Some(name)) => self.end_snapshot(&name, record).await?,
            _ => {}
        }
        Ok(())
    }

    /// Adds a change to the pending writes, or returns the reason why it is bad.
    fn add_change(
        &mut self,
        offset: i64,
        change: &TableChange,
        layout: &Layout,
    ) -> Result<(), String> {
        let Rows { before, after } = layout.rows(change)?;
        // Foreign key actions can change other tables without a record. The source has run them
        // even if this record turns out to be bad.
        for child in change.cascaded_tables() {
            self.state.note(Some(child), &CopyEvent::Damaged(Defect::UnloggedCascade));
        }

        // `layout_of_row` has added the copy to the state.
        let Some(table) = self.state.tables.get(&layout.name) else { return Ok(()) };
        // A cascade-only record only reports those actions. Its own row is not selected.
        if change.is_cascade_only || table.stop.is_some() {
            return Ok(());
        }

        if !layout.has_key() && (before.is_some() || change.operation() == Operation::Update) {
            return Err("only inserts can be applied, because it has no key".to_owned());
        }
        let ids = &table.copy.address.ids;
        let old_id = before.map(|row| layout.key_of(&row)).transpose()?.map(|key| ids.id(&key));
        let pending = self.pending.entry(layout.name.clone()).or_default();

        if let Some(after) = after {
            let id = match layout.has_key() {
                true => ids.id(&layout.key_of(&after)?),
                false => ids.id(&[format!("{}-{offset}", self.topic_id)]),
            };
            let document = layout.document(&after);
            let row = match after.iter().any(Cell::is_missing) {
                true => pending.complete_from_pending(
                    &layout.fields,
                    old_id.as_ref().unwrap_or(&id),
                    document,
                ),
                false => PendingRow::Whole(document),
            };
            // If the key is unchanged, the put replaces this delete.
            if let Some(old_id) = old_id {
                pending.delete(old_id);
            }
            pending.put(id, row);
        } else {
            pending.delete(old_id.ok_or("it has no row")?);
        }
        self.rows += 1;
        Ok(())
    }

    /// Skips a bad record if `errors.tolerance` or a requested rebuild allows that.
    async fn skip(&mut self, entry: &Entry<TrailItem>, reason: &str) -> Result<()> {
        let what =
            format!("the record at position {} cannot be written: {reason}", entry.record.offset);
        let remedy = advice!("skip such records: {}", Action::set("errors.tolerance", "all"));
        let error = ConnectorError::stop(S::REJECTED, ErrorKind::Data, what, remedy);
        let reported = self.context.report(&SinkRecord::raw(entry.record.clone()), error).await;
        reported.or_else(|error| rebuilds_of(&self.reporter).excuse(&entry.record, error))?;

        let table = entry.item.iter().flatten().find_map(TableChange::table_name);
        if let Some(table) = table {
            self.register_undescribed(table);
        }
        self.state.note(table, &CopyEvent::Damaged(Defect::SkippedChange));
        Ok(())
    }

    /// Passes the pending writes to the store.
    pub(super) async fn flush(&mut self) -> Result<()> {
        for (name, pending) in std::mem::take(&mut self.pending) {
            if pending.moves_values() {
                self.mark_replay_unsafe(&name).await?;
            }
            let Some(copy) = self.state.tables.get(&name).map(|it| it.copy.clone()) else {
                continue;
            };
            let stored = self.earlier_documents(&copy, pending.origins()).await?;
            let Finished { writes, outdated, events } = pending.finish(&copy.fields, &stored);

            let Some(table) = self.state.tables.get_mut(&name) else { continue };
            // The events report partial rows without a stored document. That is no defect if rows
            // expire.
            if !self.store.expires() {
                events.into_iter().for_each(|event| table.state.apply(event));
            }
            if !outdated.is_empty() {
                table.state.apply(OUTDATED_ROW);
            }

            // The end of a running snapshot deletes the rows whose ids are still unconfirmed. A row
            // that has changed during the snapshot must survive that.
            if table.has_unconfirmed_ids() {
                let changed = writes.iter().map(|(id, _)| id).chain(&outdated);
                let confirmed: Vec<_> = changed.map(|id| (id.clone(), None)).collect();
                self.write_ids(&copy, Space::Unconfirmed, &confirmed).await?;
            }
            self.write_documents(&copy, Space::Rows, &writes).await?;
        }
        Ok(())
    }

    /// Returns the last document of each id that has one, without the values that the store alters.
    async fn earlier_documents(
        &mut self,
        copy: &Table,
        ids: Vec<String>,
    ) -> Result<HashMap<String, String>> {
        let mut found = HashMap::new();
        if ids.is_empty() {
            return Ok(found);
        }

        let altered = self.store.altered_fields(copy).await?;
        let documents = self.store.get(copy, &ids).await?;
        for (id, stored) in ids.into_iter().zip(documents) {
            let document = match self.postponed.get(&copy.name, &id) {
                Some(postponed) => Some(postponed.clone()),
                None if altered.is_empty() => stored,
                None => stored.and_then(|it| without(&copy.fields, &it, &altered)),
            };
            found.extend(document.map(|document| (id, document)));
        }
        Ok(found)
    }

    /// Writes rows. A rejected one is deleted and reported, so that no reader gets its earlier
    /// version. A postponed one is reported and retried.
    pub(super) async fn write_documents(
        &mut self,
        copy: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<()> {
        if writes.is_empty() {
            return Ok(());
        }
        let rejections = self.store.write(copy, space, writes).await?;
        self.postponed.supersede(&copy.name, writes);
        let Some(table) = self.state.tables.get_mut(&copy.name) else { return Ok(()) };
        if !table.rejected.is_empty() {
            writes.iter().for_each(|(id, _)| table.rejected.forget(id));
        }

        let mut deletes = Vec::new();
        for rejection in rejections {
            let Some((id, Some(document))) = writes.get(rejection.index) else {
                return Err(Self::rejected_id(copy, &rejection.reason));
            };
            let key = key_label(&copy.fields, document);
            if !rejection.is_postponed {
                table.rejected.add(id, key, &rejection.reason);
                deletes.push((id.clone(), None));
            } else if table.rejected.postpone(id, key, &rejection.reason) {
                self.postponed.add(&copy.name, id, document);
            } else {
                // The overflow keeps the reason for the status until the table has been read.
                table.rejected.add(id, String::new(), &rejection.reason);
                table.state.apply(OUTDATED_ROW);
            }
        }
        self.write_ids(copy, space, &deletes).await
    }

    /// Writes deletes or empty documents, which a store has no reason to reject.
    pub(super) async fn write_ids(
        &mut self,
        copy: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<()> {
        if writes.is_empty() {
            return Ok(());
        }
        match self.store.write(copy, space, writes).await?.first() {
            Some(rejection) => Err(Self::rejected_id(copy, &rejection.reason)),
            None => Ok(()),
        }
    }

    fn rejected_id(copy: &Table, reason: &str) -> ConnectorError {
        S::ERRORS.interrupted(format!("the target has rejected an id of {}: {reason}", copy.name))
    }

    /// Protects a write that a replay could not repeat correctly. Call it before that write.
    ///
    /// It commits the earlier checkpoint with a defect, but leaves `self.state` alone. The next
    /// `save` therefore removes the defect. Only after a crash before then is the table read again.
    pub(super) async fn mark_replay_unsafe(&mut self, name: &str) -> Result<()> {
        let event = CopyEvent::Gap(Gap::NeedsSnapshot);
        // An atomic store loses the write together with the commit. A table that is new since the
        // checkpoint is safe too, because its replay writes every row before it reads it.
        if !S::IS_ATOMIC
            && let Some(table) = self.committed.tables.get_mut(name)
            && table.state.changes_with(&event)
        {
            table.state.apply(event);
            self.store.commit(&self.committed.to_json()).await?;
        }
        Ok(())
    }

    /// Commits `state`, and publishes the status that follows from it.
    pub(super) async fn save(&mut self) -> Result<()> {
        self.store.commit(&self.state.to_json()).await?;
        self.committed.clone_from(&self.state);
        self.publish_status();
        Ok(())
    }
}

#[async_trait]
impl<S: KeyedStore> TableStore for KeyedWriter<S> {
    type Item = TrailItem;

    fn abilities(&self) -> Abilities {
        Abilities { keeps_current_rows: true, ..Abilities::default() }
    }

    async fn recover(&mut self) -> Result<()> {
        self.note_lost_postponed();
        let names: Vec<_> = self.state.tables.keys().cloned().collect();
        for name in names {
            self.reopen(&name).await?;
            self.note_changed_address(&name);
        }
        // This also publishes the status. The departed tables are known only after the claim.
        self.save().await
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry<TrailItem>>,
        _round: &mut Round,
    ) -> Result<Written> {
        for at in 0..batch.len() {
            let entry = &batch[at];
            // The worker has skipped a bad record. Its table is unknown, so all copies get the
            // defect.
            if entry.follows_skip {
                self.state.note(None, &CopyEvent::Damaged(Defect::SkippedChange));
            }
            let reason = match &entry.item {
                None => continue,
                Some(Err(bad)) => bad.to_string(),
                Some(Ok(change)) => match self.apply(&entry.record, change).await {
                    Ok(()) => continue,
                    Err(ApplyError::Failed(error)) => return Err(error),
                    Err(ApplyError::BadRecord(reason)) => reason,
                    Err(ApplyError::Stopped { table, reason }) => {
                        self.flush().await?;
                        let error = stop_error(S::REJECTED, &reason);
                        self.reporter.stop_table(&table, Some(entry.record.offset), error);
                        return Ok(Written::Before(at));
                    }
                },
            };
            if let Err(error) = self.skip(entry, &reason).await {
                // The records before the bad one are written, so that the task stops exactly at it.
                batch.truncate(at);
                return self.flush().await.map(|()| Written::Until(error));
            }
        }
        self.flush().await.map(|()| Written::All)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        // The notes on what the copies lack are stored with the checkpoint.
        for (id, omission) in round.omissions() {
            match omission {
                Some(text) => self.state.omissions.insert(id, text),
                None => self.state.omissions.remove(&id),
            };
        }
        if let Some(applied) = round.checkpoints().get(&self.trail) {
            self.state.checkpoint = applied.into();
        }
        self.save().await
    }

    async fn note_gap(&mut self, table: &str, _round: &mut Round) -> Result<()> {
        self.register_undescribed(table);
        self.state.note(Some(table), &LACKS_ROWS);
        Ok(())
    }

    async fn probe(
        &mut self,
        table: &str,
        _entry: Option<&Entry<TrailItem>>,
    ) -> Result<Option<ConnectorError>> {
        self.probe_table(table).await
    }

    async fn wanted_reads(&mut self) -> Result<BTreeMap<String, Defect>> {
        let mut wanted = BTreeMap::new();
        for table in self.committed.tables.values() {
            // A skipped change needs an operator, because a read would meet the same cause.
            if let Some(defect) = table.state.defect()
                && defect != Defect::SkippedChange
                && table.stop.is_none()
                && !table.is_uncaptured
            {
                wanted.insert(table.source.clone(), defect);
            }
        }
        // A store that joins rows to documents can need the read of a table that has no defect.
        for table in self.store.layer().map(|layer| layer.awaited_tables()).unwrap_or_default() {
            wanted.entry(table).or_insert(Defect::Replaced);
        }
        Ok(wanted)
    }

    async fn note_uncaptured(&mut self, tables: &[String], _round: &mut Round) -> Result<()> {
        for table in self.state.tables.values_mut() {
            table.is_uncaptured |= tables.contains(&table.source);
        }
        if let Some(layer) = self.store.layer() {
            layer.note_uncaptured(tables);
        }
        // Without a cached layout, the table's next row marks it as captured again.
        self.layouts.retain(|source, _| !tables.contains(source));
        Ok(())
    }

    async fn check(&mut self, round: &mut Round, traffic: Traffic) -> Result<()> {
        // Upkeep can commit, which must not split a source transaction.
        if round.is_open() {
            return Ok(());
        }
        self.stop_tables_without_records(round);
        if !self.upkeep.is_due() {
            return Ok(());
        }

        self.upkeep.held = round.held_tables();
        self.run_upkeep(traffic).await?;
        if self.needs_commit() {
            round.commit(self).await?;
        }
        Ok(())
    }
}
