//! Processes the redo rows that one LogMiner query returned, in redo order.

use super::output::RecordOutput;
use super::{Engine, Stopped};
use crate::delivery::{DeadLetter, OnDecodeError, OpsEvent, OpsKind};
use crate::mining::StagedRow;
use crate::{Code, Image, Operation, OracleError, RedoRow, TableName, Verb};

impl<O: RecordOutput> Engine<O> {
    pub(super) fn row(&mut self, row: StagedRow) -> Result<(), Stopped> {
        let row = match row {
            StagedRow::Whole(row) => row,
            StagedRow::PartialRollback(row) => {
                return self.stream.transactions_mut().partial_rollback(&self.schema, &row);
            }
        };
        if !self.stream.admit(&row) {
            return Ok(());
        }

        self.has_found_changes |=
            row.operation.is_content() && self.stream.objects().holds(row.object);
        if self.buffer_opaque(&row)? || self.buffer_undecodable(&row)? {
            return Ok(());
        }

        match row.operation {
            Operation::Start => self.stream.transactions_mut().start(&row),
            Operation::Insert => return self.change(row, Verb::Insert),
            Operation::Delete => return self.change(row, Verb::Delete),
            Operation::Update => return self.change(row, Verb::Update),
            Operation::LobLocator
            | Operation::LobWrite
            | Operation::LobTrim
            | Operation::LobErase
            | Operation::XmlBegin
            | Operation::XmlWrite
            | Operation::XmlEnd
            | Operation::StringBegin
            | Operation::StringWrite
            | Operation::StringEnd => return self.stream.process_lob_piece(&self.schema, row),
            Operation::Internal => return self.stream.process_internal_row(&self.schema, &row),
            Operation::Commit => return self.commit(&row),
            Operation::Rollback => self.stream.rollback(&row),
            Operation::Ddl => {
                self.ddl(&row)?;
                self.settings.tables.end_statement();
            }
            Operation::Unsupported => return self.unsupported(&row),
            // The miner has already stopped at a MISSING_SCN row.
            Operation::MissingScn | Operation::Other(_) => {}
        }
        Ok(())
    }

    fn change(&mut self, row: RedoRow, verb: Verb) -> Result<(), Stopped> {
        let Some(table) = self.stream.objects().table_of(&row) else { return Ok(()) };
        self.check_object(&row, &table);
        if rule!("undo.row", row.is_undo => false) {
            return self.stream.transactions_mut().undo(&self.schema, row, verb, table);
        }

        let key = row.transaction;
        // Status 0 means that LogMiner has reconstructed the row's SQL.
        let is_empty_update = verb == Verb::Update && row.status == 0 && row.lacks_statement();
        let may_be_empty = is_empty_update || (verb == Verb::Update && row.is_temporary());
        let is_decoded = row.status == 0 && !may_be_empty && !row.is_temporary();
        if is_decoded
            && !self.schema.pending_layouts.is_empty()
            && !self.schema.is_lagging(self.stream.objects(), &row, &table)
        {
            // The online catalog decoded the row, so it has the dictionary's layout.
            self.adopt_layout(&table)?;
            if self.waiting.contains(&table) {
                return self.buffer_undecodable(&row).map(drop);
            }
        }

        let change = self.schema.change_from_row(
            self.stream.objects(),
            row,
            verb,
            table,
            Image::Statement,
        )?;
        let transactions = self.stream.transactions_mut();
        if may_be_empty && transactions.merge_empty_row(&self.schema, key, &change)? {
            return Ok(());
        }
        if transactions.has_large_objects(&self.schema, key, &change) {
            return transactions.process_row_piece(&self.schema, key, change);
        }
        transactions.close_large_objects(&self.schema, key)?;
        transactions.buffer_change(&self.schema, key, change)
    }

    fn unsupported(&mut self, row: &RedoRow) -> Result<(), Stopped> {
        let Some(table) = self.stream.objects().table_of(row) else { return Ok(()) };
        if self.settings.output.on_decode_error == OnDecodeError::Fail {
            return Err(unsupported(row, &table).into());
        }
        let version = self.schema.layouts.current(&table);
        // Without a layout, assume that the table has excluded columns.
        let has_excluded = self.settings.output.has_transforms()
            || version.is_none_or(|version| self.schema.layouts.has_excluded(version));
        self.stale.mark(self.stream.offset_mut(), &table);
        self.stream.emit_dead_letter(&DeadLetter::unsupported(row, &table, has_excluded));
        let details = vec![("table", table.to_string()), ("scn", row.at.scn.to_string())];
        self.stream.emit_event(&OpsEvent::new(OpsKind::UnsupportedRow, details));
        Ok(())
    }
}

fn unsupported(row: &RedoRow, table: &TableName) -> OracleError {
    let info = row.info.as_deref().unwrap_or("no reason given");
    OracleError::new(
        Code::Decode,
        format!(
            "LogMiner cannot reconstruct the SQL for a row of {table} at SCN {}: {info}",
            row.at.scn
        ),
        format!(
            "exclude {table} with cdc.tables.exclude, or set cdc.on.decode.error=dlq; a table with a column \
             type that LogMiner does not support cannot be captured"
        ),
    )
}
