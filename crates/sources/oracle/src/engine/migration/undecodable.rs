//! Replaces the changes that cannot be decoded with proof by a gap and a snapshot.
//!
//! Such a row stays in its transaction as a placeholder. A rollback then removes it like any other
//! change. The transaction's other changes also keep their indexes, on which a restart and the
//! suppression of duplicates rely, even if the row was still decodable before that restart.

use std::sync::Arc;
use std::time::Instant;

use highwater_cdc::source::warning_code;

use crate::delivery::{Delivered, Emission, OnDecodeError, ReplacedChange};
use crate::engine::output::RecordOutput;
use crate::engine::state::{REPLACED, WaitingTables};
use crate::engine::{Engine, Stopped};
use crate::mining::lagging::is_lagging;
use crate::mining::objects::is_of_table;
use crate::position::TransactionPositions;
use crate::schema::Layouts;
use crate::{Change, Code, Image, Operation, RedoRow, Scn, TableName, Verb};

/// The SQL of a placeholder. The row's own SQL is discarded, because its hidden columns cannot be
/// told from the others.
pub(in crate::engine) const PLACEHOLDER: &str = "(undecodable)";

/// The parts of a change that are kept while it is delivered, in case that fails.
struct DeliveryAttempt {
    table: Arc<TableName>,
    version: u32,
    scn: Scn,
}

impl<O: RecordOutput> Engine<O> {
    /// Buffers a placeholder for a row that cannot be decoded. Returns false for any other row.
    pub(in crate::engine) fn buffer_undecodable(&mut self, row: &RedoRow) -> Result<bool, Stopped> {
        let may_apply = self.migrations.rereads || !self.waiting.is_empty();
        let is_row_undo = row.is_undo && !row.operation.is_piece();
        if !may_apply || !is_of_table(row.operation) || is_row_undo {
            return Ok(false);
        }

        let table = match self.migrations.undecodable.get(&row.object) {
            Some(table) => table.clone(),
            None => {
                let named = self.stream.objects().table_of(row);
                if let Some(table) = &named
                    && self.is_decodable(row, table)
                    && !self.precedes_name(row, table)?
                {
                    return Ok(false);
                }

                let table = named.or_else(|| self.outdate_suspects(row));
                // The later pieces of a large object name no column, so they would look decodable.
                self.migrations.undecodable.insert(row.object, table.clone());
                table
            }
        };
        if row.is_undo {
            return Ok(true);
        }

        // A table without a definition is read as soon as it gets one.
        let known =
            table.and_then(|table| Some((self.schema.layouts.current(&table)?.number, table)));
        let Some((table_version, table)) = known else { return Ok(true) };
        let verb = match row.operation {
            Operation::Insert => Verb::Insert,
            Operation::Delete => Verb::Delete,
            _ => Verb::Update,
        };
        let change = Change {
            at: row.at,
            verb,
            table,
            table_version,
            row_id: row.row_id.as_str().into(),
            image: Image::Statement,
            sql: PLACEHOLDER.into(),
            lobs: Vec::new(),
        };
        self.stream.transactions_mut().close_large_objects(&self.schema, row.transaction)?;
        self.stream.transactions_mut().buffer.add(row.transaction, change, Instant::now())?;
        Ok(true)
    }

    fn is_decodable(&self, row: &RedoRow, table: &TableName) -> bool {
        let has_departed = self.departures.former_table(row.object) == Some(table);
        if has_departed || self.waiting.contains(table) {
            return false;
        }
        let is_unsupported = row.operation == Operation::Unsupported
            && self.settings.output.on_decode_error == OnDecodeError::Fail;

        !self.migrations.rereads
            || (!is_unsupported
                && !is_lagging(row)
                && self.schema.has_layout_for(self.stream.objects(), row, table))
    }

    /// Queues every table to which a row of a dropped object may belong, and returns one of them.
    fn outdate_suspects(&mut self, row: &RedoRow) -> Option<Arc<TableName>> {
        let mut suspects = self.stream.objects().suspects(row);
        suspects.retain(|table| self.schema.layouts.current(table).is_some());
        for table in &suspects {
            self.outdate(table, "rows of a dropped segment may have belonged to it");
        }
        suspects.pop_first().map(Arc::new)
    }

    /// Appends the records of a transaction's next change. If the change cannot be decoded and the
    /// mode allows it, the change is passed over and its table is read again.
    pub(in crate::engine) fn deliver_change(
        &mut self,
        emission: &mut Emission,
        positions: &TransactionPositions,
        now_ms: i64,
    ) -> Result<Delivered, Stopped> {
        let original = emission.original_verb();
        let upcoming = if self.migrations.rereads { emission.upcoming()? } else { None };
        let skipped = &self.settings.output.debezium.skipped;
        let wanted = upcoming.filter(|change| !skipped.contains(&original.unwrap_or(change.verb)));
        let Some(change) = wanted else {
            return Ok(self.stream.emit_change(emission, &self.schema.layouts, now_ms)?);
        };

        let attempt = DeliveryAttempt {
            table: Arc::clone(&change.table),
            version: change.table_version,
            scn: change.at.scn,
        };
        let cause = match known_fault(change, &self.schema.layouts, &self.waiting) {
            Some(cause) => cause.to_owned(),
            None => match self.stream.emit_change(emission, &self.schema.layouts, now_ms) {
                Err(error) if matches!(error.code, Code::Decode | Code::DictionaryUnavailable) => {
                    error.what
                }
                delivered => return Ok(delivered?),
            },
        };
        let DeliveryAttempt { table, version, scn } = &attempt;
        let what = format!("a snapshot replaces changes of {table} from SCN {scn} on: {cause}");
        let is_reported = self.outdated.note_gap(table) || !self.stale.contains(table);
        if is_reported {
            self.warnings.warn(REPLACED, warning_code::COPY_INCOMPLETE, table, what.clone());
            self.reread(table);
            // The position that covers the change must also hold the snapshot that replaces it.
            self.stream.reposition(emission, positions);
        }

        let change = ReplacedChange {
            table,
            version: *version,
            scn: *scn,
            what: &what,
            is_reported,
            now_ms,
        };
        Ok(self.stream.replace_change(emission, &change, &self.schema.layouts)?)
    }
}

/// Returns the reason why a change must not be delivered, if that shows without decoding it.
fn known_fault(
    change: &Change,
    layouts: &Layouts,
    waiting: &WaitingTables,
) -> Option<&'static str> {
    if &*change.sql == PLACEHOLDER {
        return Some(match waiting.contains(&change.table) {
            true => "the table cannot be captured now",
            false => "the table's present name or definition does not match them",
        });
    }
    // The dictionary may show supplemental logging that was added after this change.
    let version = layouts.numbered(&change.table, change.table_version).ok()?;
    let lacks_key = change.verb == Verb::Update
        && !change.sql.is_empty()
        && !version.key.columns.iter().all(|column| mentions(&change.sql, column));
    lacks_key.then_some("the redo of an update lacks the key")
}

/// Returns true if redo SQL assigns or compares a column.
fn mentions(sql: &str, column: &str) -> bool {
    // Every second part is inside a literal.
    sql.split('\'').step_by(2).any(|part| {
        part.match_indices(column).any(|(at, _)| {
            let before = &part[..at];
            let after = &part[at + column.len()..];
            // The quoted name must be followed by `=` or by `IS NULL`.
            let rest = after.strip_prefix('"').map(str::trim_start);
            before.ends_with('"') && rest.is_some_and(|it| it.starts_with(['=', 'I', 'i']))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mentions_id(rest: &str) -> bool {
        mentions(&format!(r#"update "A"."ID" set {rest}"#), "ID")
    }

    #[test]
    fn only_a_column_outside_literals_counts_as_mentioned() {
        assert!(mentions_id(r#""N" = 'it''s' where "ID" = '1'"#));
        assert!(mentions_id(r#""N" = '1' where "ID" IS NULL"#));
        assert!(!mentions_id(r#""N" = '"ID" = 1' where "N" = '2'"#));
        assert!(!mentions_id(r#""PAID" = '1' where "IDLE" = '2'"#));
    }
}
