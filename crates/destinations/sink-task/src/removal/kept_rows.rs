//! The record of the rows that a sink has kept, and its warning. No I/O.

use highwater_connector::Fact;
use highwater_connector::text::shell_word;
use serde::{Deserialize, Serialize};

use super::decision::Cause;

/// Rows that the guard has kept from removal. Its JSON is a stored format: fields may only be added.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeptRows {
    rows: u64,
    cause: Cause,
    /// The pipeline's name, for the remedy.
    pipeline: Option<String>,
}

impl KeptRows {
    pub(super) const fn new(rows: u64, cause: Cause, pipeline: Option<String>) -> Self {
        Self { rows, cause, pipeline }
    }

    /// Returns the connector that also writes the table, if that is why the rows are kept.
    pub fn other_writer(&self) -> Option<&str> {
        match &self.cause {
            Cause::OtherWriter(connector) => Some(connector),
            _ => None,
        }
    }

    /// Returns the clause that explains why the rows are kept.
    pub fn reason(&self) -> String {
        match &self.cause {
            Cause::OtherWriter(connector) => format!("connector {connector} writes the table too"),
            Cause::HiddenRows => "the source has hidden rows from its user".to_owned(),
            Cause::ExtraRows => "the copy is known to have rows that the source lacks".to_owned(),
            Cause::ManyAfterGap => {
                "changes were lost, and these rows are more than a tenth of the table".to_owned()
            }
        }
    }

    /// Returns the sentence that reports the rows of `table`, without a remedy.
    pub fn report(&self, table: &str) -> String {
        let noun = if self.rows == 1 { "row" } else { "rows" };
        let reason = self.reason();
        format!("table {table} keeps {} {noun} instead of removing them: {reason}", self.rows)
    }

    /// Returns the command with which an operator sees the rows and decides.
    pub fn remedy(&self) -> String {
        let pipeline = self.pipeline.as_deref().map_or("PIPELINE".into(), shell_word);
        format!(
            "highwater pipeline repair {pipeline} shows them, and asks before it removes any. If it \
             finds no difference, a snapshot of the table ends this warning"
        )
    }
}

/// Returns the status facts for the tables that have kept rows.
pub fn kept_rows_facts<'a>(tables: impl IntoIterator<Item = (&'a str, &'a KeptRows)>) -> Vec<Fact> {
    let (names, kept): (Vec<_>, Vec<_>) = tables.into_iter().unzip();
    if names.is_empty() {
        return Vec::new();
    }

    let rows: u64 = kept.iter().map(|it| it.rows).sum();
    vec![("rows_kept", rows.to_string()), ("tables_with_kept_rows", names.join(", "))]
}
