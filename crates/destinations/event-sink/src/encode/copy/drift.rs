//! Notes the changes after which a receiver of single rows may differ from the source. No I/O.

use std::collections::{BTreeSet, HashSet};

use highwater_cdc::baseline::is_baseline;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::schema::SchemaAction;
use highwater_cdc::source::CodedWarning;
use highwater_connector::LogRecord;
use highwater_connector::remedy::Advice;

use crate::encode::{MAX_WARNINGS, row};
use crate::error::RECEIVER_DIFFERS;

/// The warnings that the receiver may differ from the source, and the state from which they are derived.
#[derive(Default)]
pub(crate) struct Drift {
    /// Whether an earlier run may have sent rows, of any table.
    pub(crate) is_resumed: bool,
    /// The tables of which this run has sent rows.
    sent_tables: HashSet<String>,
    pub(crate) warnings: BTreeSet<Advice>,
    /// The subject of all warnings. It names the latest occurrence, so that any further one undoes the
    /// statement that the receiver was repaired.
    subjects: Vec<String>,
}

impl Drift {
    /// Examines a change. `is_selected` is false if the rules exclude it.
    pub(in crate::encode) fn note(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        is_selected: bool,
    ) {
        let Some(table) = change.qualified_table() else { return };
        let was_sent = self.sent_tables.contains(table);
        let is_row = matches!(
            change.operation,
            Operation::Insert | Operation::Update | Operation::SnapshotRow
        );
        if is_row && is_selected && !was_sent {
            self.sent_tables.insert(table.to_owned());
        }

        let may_have_rows =
            || was_sent || is_selected && self.is_resumed && !is_baseline(&record.headers);
        let lacks_values = is_selected && !change.states.unchanged.is_empty();
        let warning = match change.operation {
            Operation::SnapshotBegin if may_have_rows() => format!(
                "a snapshot of {table} removed no rows at the receiver, which may keep rows that the source no longer has"
            ),
            Operation::Truncate if is_selected => {
                format!("a TRUNCATE of {table} removed no rows at the receiver")
            }
            Operation::Insert | Operation::Update if lacks_values && has_new_key(change) => {
                format!(
                    "a row of {table} reached the receiver under a new key without its unchanged large values"
                )
            }
            _ => return,
        };
        self.warn(warning);
    }

    /// Warns about the gaps and schema changes that matter only with `mode: copy`.
    pub(in crate::encode) fn note_for_copy(&mut self, change: &ChangeEvent<'_>) {
        let Some(table) = change.qualified_table() else { return };
        if row::is_replaced_by_snapshot(change) {
            self.warn(format!("the source could not deliver some changes of {table}"));
        }

        let Ok(Some(schema)) = change.schema_change() else { return };
        for action in schema.actions {
            let what = match action {
                SchemaAction::TableRenamed { from } => format!("{from} was renamed to {table}"),
                SchemaAction::TableReplaced { .. } => format!("another table replaced {table}"),
                // The name of a displaced table already means another one, which still exists.
                SchemaAction::TableDropped if !schema.is_displaced => {
                    format!("{table} was dropped")
                }
                SchemaAction::PartitionDetached { .. } => format!("{table} was detached"),
                SchemaAction::KeyChanged { .. } => format!("the key of {table} changed"),
                SchemaAction::ColumnRenamed { from, to, .. } => {
                    format!("column {from} of {table} was renamed to {to}")
                }
                SchemaAction::ColumnDropped { name, .. }
                | SchemaAction::ColumnRemoved { name, .. } => {
                    format!("column {name} of {table} was removed")
                }
                _ => continue,
            };
            self.warn(format!("the receiver was not told that {what}"));
        }
    }

    /// Returns the warnings with their code and subject.
    pub(in crate::encode) fn coded(&self) -> impl Iterator<Item = CodedWarning> {
        let texts = self.warnings.iter().cloned();
        texts.map(|text| CodedWarning::new(RECEIVER_DIFFERS, &self.subjects, text))
    }

    pub(in crate::encode) fn warn(&mut self, warning: impl Into<Advice>) {
        let warning = warning.into();
        self.subjects =
            CodedWarning::occurrence(RECEIVER_DIFFERS, "receiver", String::new()).subjects;
        if !self.warnings.contains(&warning) {
            tracing::warn!(cause = %warning, "the receiver may differ from the source");
            if self.warnings.len() < MAX_WARNINGS {
                self.warnings.insert(warning);
            }
        }
    }
}

fn has_new_key(change: &ChangeEvent<'_>) -> bool {
    change.other_key.is_some() || row::old_key(change).is_some()
}
