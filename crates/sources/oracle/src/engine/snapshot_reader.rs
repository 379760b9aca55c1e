//! Reads snapshot chunks and handles read failures.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::snapshot::{Progress, Retry, SnapshotEngine};
use highwater_connector::advice;
use highwater_connector::remedy::RESTART_TASK;

use super::output::RecordOutput;
use super::queries::Queries;
use super::table_check::{DEFECT, NOT_CAPTURED};
use super::{Engine, Stopped};
use crate::delivery::OnDecodeError;
use crate::schema::LayoutVersion;
use crate::{Code, ColumnLayout, ErrorClass, OracleError, Scn, SessionError, TableName, TableRow};

/// Delay before retrying after ORA-01466. A table cannot be read as of an SCN within three seconds
/// after a DDL on it.
const DELAY_AFTER_DDL: Duration = Duration::from_millis(3_500);

/// The table, version and columns needed to deliver a chunk's rows.
#[derive(Debug)]
pub(super) struct ChunkLayout {
    pub(super) table: Arc<TableName>,
    pub(super) version: u32,
    /// The columns that were read.
    pub(super) columns: Vec<ColumnLayout>,
}

pub(super) type Chunk = highwater_cdc::snapshot::Chunk<Scn, ChunkLayout, TableRow>;
pub(super) type Snapshots = SnapshotEngine<Scn, ChunkLayout, TableRow>;

impl<O: RecordOutput> Engine<O> {
    /// Reads the next chunk of snapshot rows, if a snapshot needs one. May read several chunks if
    /// the tables are small.
    pub(super) fn read_chunks(&mut self) -> Result<(), Stopped> {
        self.snapshots.begin_pending(self.stream.offset_mut());
        if !self.snapshots.reader.is_active() || self.stream.is_lost() {
            return Ok(());
        }
        let until = self.stream.query(|session| session.current_scn())?;
        while let Some(ahead) = self.snapshots.reader.read_ahead() {
            let Some(version) = self.next_table(&ahead) else { break };
            if !self.read_chunk(&version, &ahead, until)? {
                break;
            }
        }
        Ok(())
    }

    /// Returns the next table that a snapshot must read.
    pub(super) fn next_table(&self, snapshot: &Progress) -> Option<Arc<LayoutVersion>> {
        let ready = self.schema.captured().filter(|it| !self.waiting.contains(&it.table));
        let tables = ready.map(|version| (version.table.to_string(), version));
        self.snapshots.reader.next_table(snapshot, tables).cloned()
    }

    /// Reads one chunk of a table, and returns true if the table is finished.
    fn read_chunk(
        &mut self,
        version: &LayoutVersion,
        ahead: &Progress,
        until: Scn,
    ) -> Result<bool, Stopped> {
        let table = &version.table;
        let Some(layout) = self.stream.query(|session| session.layout(table))? else {
            // The table may have been renamed by a DDL that has not been mined yet.
            if self.snapshots.awaits_ddl(table, until, self.stream.mined_to()) {
                return Ok(false);
            }
            // No snapshot could ever repair it.
            self.stale.forget(self.stream.offset_mut(), table);
            self.report_missing(version, until)?;
            self.skip_missing_table(table);
            return Ok(true);
        };

        if rule!("snapshot.layout", layout.columns != version.columns => false) {
            return match self.snapshots.awaits_ddl(table, until, self.stream.mined_to()) {
                true => Ok(false),
                false if self.migrations.rereads => self.load_layout_now(table).map(|()| false),
                false => Err(schema_mismatch(table).into()),
            };
        }

        let columns = self.schema.read_columns(version);
        if let Some(unread) = columns.iter().find(|column| self.schema.is_unreadable(column)) {
            self.reject_unreadable(table, unread)?;
            return Ok(true);
        }

        match self.snapshots.fetch(
            self.stream.session(),
            &self.schema,
            version,
            (&layout, columns),
            ahead,
            until,
        ) {
            Ok(chunk) => {
                let is_last = chunk.is_last;
                self.snapshots.awaited_ddl = None;
                if self.stale.contains(table) {
                    self.update_defect_warning(table);
                }
                self.snapshots.reader.hold(chunk);
                Ok(is_last)
            }
            Err(error) => self.handle_read_failure(table, &error).map(|()| false),
        }
    }

    /// Handles a failed read of a snapshot chunk. Unless retries are exhausted, a later iteration
    /// of the engine's loop reads the chunk again at a later SCN.
    fn handle_read_failure(
        &mut self,
        table: &TableName,
        error: &SessionError,
    ) -> Result<(), Stopped> {
        use ErrorClass::{OutOfMemory, SnapshotTooOld, TableChanged, Timeout, Transient, Unknown};
        let has_predicate = self.snapshots.progress().condition().is_some();
        // The argument is true for the errors that a smaller chunk may avoid.
        let retry = self
            .snapshots
            .reader
            .fail(matches!(error.class, SnapshotTooOld | Timeout | OutOfMemory));
        tracing::warn!(%table, class = ?error.class, ?retry, "could not read a snapshot chunk");
        match (retry, error.class) {
            (Retry::Exhausted(rows), class)
                if class != Transient && self.snapshots.progress().is_baseline() =>
            {
                self.skip_table(table, &retries_exhausted(table, rows, error).what, None);
                Ok(())
            }
            // A predicate may fail on only some rows. A signal's sender must not be able to stop
            // the capture that way.
            (Retry::Exhausted(_), Unknown) if has_predicate => {
                self.skip_table(
                    table,
                    "the table cannot be read with the predicate",
                    Some(error.to_string()),
                );
                Ok(())
            }
            (Retry::Exhausted(rows), Unknown) if self.schema.has_override(table) => {
                let remedy = advice!(
                    "correct the snapshot condition of {table} in cdc.snapshot.select.override or snapshot.select.statement.overrides"
                );
                Err(OracleError { remedy, ..retries_exhausted(table, rows, error) }.into())
            }
            // A table that the connector chose to read stays stale, and blocks no other.
            (Retry::Exhausted(rows), ErrorClass::Privilege)
                if self.stale.contains(table) && self.snapshots.progress().is_scoped() =>
            {
                let OracleError { what, remedy, .. } = retries_exhausted(table, rows, error);
                self.warnings.warn(DEFECT, NOT_CAPTURED, table, advice!("{what}; {remedy}"));
                self.skip_table(table, &what, None);
                Ok(())
            }
            (Retry::Exhausted(rows), _) => Err(retries_exhausted(table, rows, error).into()),
            (_, TableChanged) => Ok(self.stream.wait(DELAY_AFTER_DDL)?),
            (_, Transient) => self.stream.recover(error),
            _ => Ok(()),
        }
    }

    fn reject_unreadable(
        &mut self,
        table: &TableName,
        column: &ColumnLayout,
    ) -> Result<(), OracleError> {
        let why = format!("column {} has the unsupported type {}", column.name, column.type_name);
        if self.settings.output.on_decode_error == OnDecodeError::DeadLetter
            || self.snapshots.progress().is_baseline()
        {
            self.skip_table(table, &why, None);
            return Ok(());
        }
        Err(OracleError::new(
            Code::Decode,
            format!("cannot take a snapshot of {table}: {why}"),
            format!(
                "exclude {table} with cdc.tables.exclude, or exclude the column with cdc.columns.exclude"
            ),
        ))
    }
}

fn schema_mismatch(table: &TableName) -> OracleError {
    OracleError::new(
        Code::SchemaMismatch,
        format!(
            "the columns of {table} differ from the connector's schema, and no DDL was read that explains the \
             difference"
        ),
        "with cdc.snapshot.mode=snapshot_only, no redo is read: delete the offset and start again. Otherwise, \
         set resume_scn with highwater offsets set, which reloads the schema from the data dictionary",
    )
}

fn retries_exhausted(table: &TableName, rows: usize, error: &SessionError) -> OracleError {
    let mut stop = match error.class {
        ErrorClass::SnapshotTooOld => OracleError::new(
            Code::SnapshotTooOld,
            format!("undo expired before {rows} rows could be read: {error}"),
            advice!(
                "raise UNDO_RETENTION, then {RESTART_TASK}; the snapshot resumes where it stopped"
            ),
        ),
        _ => crate::mining::ora::stop(error),
    };
    stop.what = format!("the snapshot of {table} cannot continue: {}", stop.what);
    stop
}
