//! Applies records to the tables in memory, until a commit stores them.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::batch::{Gap, TableChange, TableEvent};
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_connector::{ConnectorError, ErrorKind, LogRecord, SinkContext, SinkRecord};
use highwater_sink_task::copy::{CopyEvent, CopyStatus, Defect};
use highwater_sink_task::{
    Abilities, Entry, Removal, ReplacingRead, Reporter, Round, TableStore, TrailItem, Written,
    rebuilds_of, review,
};

use crate::Result;
use crate::file::{Contents, TableFile};
use crate::table::Table;

const SKIPPED: CopyEvent = CopyEvent::Damaged(Defect::SkippedChange);

/// The writer of a claimed file.
pub struct FileStore {
    file: TableFile,
    contents: Contents,
    context: Arc<dyn SinkContext>,
    reporter: Reporter,
    written_rows: u64,
    swept_rows: u64,
}

fn bad_record(reason: impl ToString) -> ConnectorError {
    let remedy = "correct the row in the source, or set errors.tolerance=all";
    ConnectorError::stop("TABLES_RECORD", ErrorKind::Data, reason.to_string(), remedy)
}

impl FileStore {
    pub(crate) fn new(
        file: TableFile,
        contents: Contents,
        context: Arc<dyn SinkContext>,
        reporter: Reporter,
    ) -> Self {
        let store = Self { file, contents, context, reporter, written_rows: 0, swept_rows: 0 };
        store.publish();
        store
    }

    fn publish(&self) {
        let mut status = CopyStatus::default();
        for (name, table) in &self.contents.tables {
            status.add_defect("the file", name, &table.state);
            status.add_kept_rows(name, &table.state);
        }
        self.reporter.publish(self.written_rows, status.into_facts(self.swept_rows));
    }

    fn table(&mut self, name: &str) -> &mut Table {
        self.contents.tables.entry(name.to_owned()).or_default()
    }

    /// Applies an event to the state of one table, or of all if the table is unknown.
    fn note(&mut self, name: Option<&str>, event: CopyEvent) {
        match name {
            Some(name) => self.table(name).state.apply(event),
            None => self.contents.tables.values_mut().for_each(|it| it.state.apply(event.clone())),
        }
    }

    /// Applies one record. A bad one changes no row.
    async fn apply(&mut self, record: &LogRecord, change: &TableChange) -> Result<()> {
        match (change.event(), change.table_name()) {
            (TableEvent::Gap(gap), name) => self.note(name, CopyEvent::Gap(gap)),
            (TableEvent::SchemaChange, _) => {
                if let Some(ddl) = change.schema_change().map_err(bad_record)? {
                    self.alter(ddl);
                }
            }
            (_, None) => return Err(bad_record("the record names no table")),
            (TableEvent::Row, Some(name)) => self.write_row(name, change)?,
            (TableEvent::Truncate, Some(name)) => self.table(name).truncate(),
            (TableEvent::SnapshotBegin, Some(name)) => self.table(name).begin_snapshot(),
            (TableEvent::SnapshotEnd, Some(name)) => self.end_snapshot(name, record).await?,
        }
        Ok(())
    }

    /// Has a table read again after any migration. A store that alters its columns can avoid most reads.
    fn alter(&mut self, ddl: &SchemaChange) {
        if ddl.is_displaced || ddl.actions.contains(&SchemaAction::TableCreated) {
            return;
        }
        if ddl.actions.contains(&SchemaAction::TableDropped) {
            self.contents.tables.remove(&ddl.table);
        } else {
            self.note(Some(&ddl.table), CopyEvent::Damaged(Defect::Replaced));
        }
    }

    fn write_row(&mut self, name: &str, change: &TableChange) -> Result<()> {
        let rows = change.rows(|value| value.text).map_err(bad_record)?;
        if let Some(version) = change.table_of_rows().filter(|_| !change.is_cascade_only) {
            if !self.table(name).has_layout(version) {
                // A table that was renamed has left its rows under the former name.
                let id = &version.description.identity.id;
                let is_known = id.is_some() && self.contents.tables.values().any(|it| it.id == *id);
                self.table(name).change_layout(version, is_known);
            }
            self.table(name).write(change.operation(), rows).map_err(bad_record)?;
            self.written_rows += 1;
        }

        for child in change.cascaded_tables() {
            if let Some(child) = self.contents.tables.get_mut(child) {
                child.state.apply(CopyEvent::Damaged(Defect::UnloggedCascade));
            }
        }
        Ok(())
    }

    /// Removes the rows that a whole snapshot has not delivered, unless the guard on removals objects.
    async fn end_snapshot(&mut self, name: &str, mark: &LogRecord) -> Result<()> {
        let Some(table) = self.contents.tables.get_mut(name).filter(|it| it.state.is_reading())
        else {
            return Ok(());
        };

        let removal = Removal {
            rows: table.unconfirmed_rows(),
            table_rows: table.row_count(),
            has_known_extra_rows: table.state.kept_rows().is_some(),
            ..Removal::default()
        };
        let kept = review(&*self.context, &ReplacingRead::of_mark(mark), &removal).await?;
        if kept.is_none() {
            table.remove_unconfirmed();
            self.swept_rows += removal.rows;
        }
        table.state.apply(CopyEvent::SnapshotEnded(kept));
        Ok(())
    }

    /// Succeeds if `errors.tolerance` skips a bad record, or a new read of its table replaces it.
    async fn skip(&self, record: &LogRecord, error: ConnectorError) -> Result<()> {
        let reported = self.context.report(&SinkRecord::raw(record.clone()), error).await;
        reported.or_else(|error| rebuilds_of(&self.reporter).excuse(record, error))
    }
}

#[async_trait]
impl TableStore for FileStore {
    type Item = TrailItem;

    fn abilities(&self) -> Abilities {
        Abilities { keeps_current_rows: true, ..Abilities::default() }
    }

    async fn write(&mut self, batch: &mut Vec<Entry<TrailItem>>, _: &mut Round) -> Result<Written> {
        for (at, entry) in batch.iter().enumerate() {
            if entry.follows_skip {
                self.note(None, SKIPPED);
            }
            let (name, applied) = match &entry.item {
                None => continue,
                Some(Ok(change)) => (change.table_name(), self.apply(&entry.record, change).await),
                Some(Err(reason)) => (None, Err(bad_record(reason))),
            };
            let error = match applied {
                Ok(()) => continue,
                Err(error) if error.kind == ErrorKind::Data => error,
                Err(error) => return Err(error),
            };

            match (self.skip(&entry.record, error).await, name) {
                (Ok(()), _) => self.note(name, SKIPPED),
                // The engine withholds the table's records from here on, and tries them again later.
                (Err(error), Some(name)) => {
                    self.reporter.stop_table(name, Some(entry.record.offset), error);
                    return Ok(Written::Before(at));
                }
                (Err(error), None) => {
                    batch.truncate(at);
                    return Ok(Written::Until(error));
                }
            }
        }
        Ok(Written::All)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        if let Some(applied) = round.checkpoints().values().next() {
            self.contents.checkpoint = applied.into();
        }
        for (id, note) in round.omissions() {
            match note {
                Some(note) => self.contents.notes.insert(id, note),
                None => self.contents.notes.remove(&id),
            };
        }

        self.file.commit(self.contents.clone()).await?;
        self.publish();
        Ok(())
    }

    async fn note_gap(&mut self, table: &str, _: &mut Round) -> Result<()> {
        self.note(Some(table), CopyEvent::Gap(Gap::NeedsSnapshot));
        Ok(())
    }

    async fn wanted_reads(&mut self) -> Result<BTreeMap<String, Defect>> {
        let tables = self.contents.tables.iter();
        let defects = tables.filter_map(|(name, it)| Some((name.clone(), it.state.defect()?)));
        // A read would meet the cause of a skipped change again.
        Ok(defects.filter(|(_, defect)| *defect != Defect::SkippedChange).collect())
    }
}
