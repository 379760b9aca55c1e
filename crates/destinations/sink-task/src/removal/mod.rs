//! The guard on each removal of rows that no source change asked for (rules R13 and R15).
//!
//! A sink counts the rows that it is about to remove, and calls [`review`]. That gathers the
//! worker's evidence for `decision`, which has no I/O. `kept_rows` is the result of a refusal,
//! which the sink stores and reports until a later read of the table ends it.

mod decision;
mod kept_rows;
#[cfg(test)]
mod tests;

use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::{ReadReason, has_hidden_rows};
use highwater_connector::{LogRecord, RestartHistory, SinkContext};

use self::decision::{Evidence, Grounds};
pub use self::kept_rows::{KeptRows, kept_rows_facts};
use crate::Result;

/// The name of the fact that counts the rows which snapshots have removed.
pub const SWEPT_ROWS_FACT: &str = "rows_deleted_by_snapshots";
/// The name of the fact that counts the rows which repairs have removed one by one.
pub const REPAIRED_ROWS_FACT: &str = "rows_deleted_by_repairs";

/// The read of a whole table that is to replace the rows of its copy.
pub struct ReplacingRead {
    trail: String,
    /// The table's qualified name in the source.
    table: String,
    reason: ReadReason,
    /// The time at which the mark was written, in milliseconds since the Unix epoch.
    written_at_ms: i64,
    has_hidden_rows: bool,
}

impl ReplacingRead {
    /// Describes the read that a `snapshot_begin` or `snapshot_end` record marks.
    pub fn of_mark(mark: &LogRecord) -> Self {
        let LogRecord { from, offset, timestamp, key, value, headers } = mark;
        let event = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers).ok();
        let table = event.as_ref().and_then(ChangeEvent::qualified_table);

        Self {
            trail: from.topic.to_string(),
            table: table.unwrap_or_default().to_owned(),
            reason: ReadReason::of_mark(headers),
            written_at_ms: *timestamp,
            has_hidden_rows: has_hidden_rows(headers),
        }
    }

    /// Returns the read as one that an operator has requested.
    #[must_use]
    pub fn with_consent(self) -> Self {
        Self { reason: ReadReason::Requested, ..self }
    }

    /// Describes the read that will follow a migration, for which the sink must empty the copy.
    pub fn after_migration(trail: &str, table: &str) -> Self {
        Self {
            trail: trail.to_owned(),
            table: table.to_owned(),
            reason: ReadReason::Change,
            written_at_ms: i64::MAX,
            has_hidden_rows: false,
        }
    }
}

/// Another connector that has registered as a writer of the same target table.
pub struct OtherWriter {
    /// The connector's name.
    pub connector: String,
    /// Whether it has committed nothing since this sink's first start, and its source table has the
    /// same full name, including the database.
    pub may_be_predecessor: bool,
}

/// A removal, with what the sink knows about the copy.
#[derive(Default)]
pub struct Removal {
    /// The number of rows that would be removed.
    pub rows: u64,
    /// The number of rows that the copy had before the read, including those.
    pub table_rows: u64,
    /// Whether the sink has kept rows of this table before, or has seen another program write it.
    pub has_known_extra_rows: bool,
    /// The other connectors that write the table.
    pub other_writers: Vec<OtherWriter>,
}

/// Decides whether a read may remove rows. Returns `None` if it may.
///
/// # Errors
/// If the log is unreachable.
pub async fn review(
    context: &dyn SinkContext,
    read: &ReplacingRead,
    removal: &Removal,
) -> Result<Option<KeptRows>> {
    if removal.rows == 0 {
        return Ok(None);
    }

    let worker = context.removal_evidence();
    let history = match worker {
        Some(worker) => worker.restart_history(&read.trail).await?,
        None => RestartHistory::default(),
    };
    let grounds = Grounds::of(read.reason, read.written_at_ms, &history);

    let mut evidence = Evidence {
        rows: removal.rows,
        table_rows: removal.table_rows,
        has_extra_rows: removal.has_known_extra_rows,
        has_hidden_rows: read.has_hidden_rows,
        other_writer: find_other_writer(context, &removal.other_writers).await,
    };
    if let Some(worker) = worker {
        evidence.has_extra_rows |= worker.has_extra_rows(&read.trail, &read.table).await?;
    }

    let cause = decision::cause_to_keep(grounds, evidence);
    if let Some(worker) = worker
        && cause.is_none()
    {
        worker.forget_extra_rows(&read.table).await?;
    }
    Ok(cause.map(|cause| KeptRows::new(removal.rows, cause, history.source)))
}

/// Decides whether the source's own truncate or drop may empty a copy. Returns `None` if it may.
///
/// The statement covers the source's rows, but not those of another pipeline.
pub async fn review_truncation(context: &dyn SinkContext, removal: &Removal) -> Option<KeptRows> {
    let connector = find_other_writer(context, &removal.other_writers).await?;
    Some(KeptRows::new(removal.rows, decision::Cause::OtherWriter(connector), None))
}

/// Returns a writer that is not merely this sink's predecessor. A predecessor is also unknown to
/// this cluster, because it was deleted or its data folder was lost.
async fn find_other_writer(context: &dyn SinkContext, writers: &[OtherWriter]) -> Option<String> {
    for OtherWriter { connector, may_be_predecessor } in writers {
        let exists = match context.removal_evidence() {
            Some(worker) => worker.has_connector(connector).await,
            None => false,
        };
        if exists || !may_be_predecessor {
            return Some(connector.clone());
        }
    }
    None
}
