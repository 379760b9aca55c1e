//! Keeps the warnings about consumers' rows that only a later snapshot ends. There are two kinds:
//! - [`REPLACED`]: a *gap* record has taken the place of changes that could not be delivered. The
//!   caller raises this warning. It ends with a snapshot that began after the last gap.
//! - [`NEEDS_SNAPSHOT`]: the rows are wrong for another reason. It ends with a snapshot of all rows
//!   that began after the last warning.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::source::{CodedWarning, Warnings, warning_code};

use super::ChunkSpan;
use crate::TableName;

/// The kind of the warning about a table that is read again.
pub(in crate::engine) const REPLACED: &str = "replaced changes";

const NEEDS_SNAPSHOT: &str = "needs snapshot";

/// The warnings that ask for a snapshot of one table.
#[derive(Debug, Default)]
struct SnapshotRequest {
    reasons: BTreeSet<String>,
    /// Whether a read of the whole table has begun since the latest warning.
    has_begun: bool,
}

/// Tracks the tables whose copies are known to be incomplete. None of this is stored.
#[derive(Debug, Default)]
pub(in crate::engine) struct OutdatedCopies {
    /// The tables that have had a gap record since their last snapshot began.
    gapped: BTreeSet<String>,
    /// The tables whose warnings end with a snapshot, by name.
    snapshot_requests: BTreeMap<String, SnapshotRequest>,
}

impl OutdatedCopies {
    pub(in crate::engine) fn has_gap(&self, table: &TableName) -> bool {
        self.gapped.contains(&table.to_string())
    }

    /// Notes a gap in a table's changes. Returns true if it is the first since the table's last
    /// snapshot began.
    pub(in crate::engine) fn note_gap(&mut self, table: &TableName) -> bool {
        self.gapped.insert(table.to_string())
    }

    /// Ends the warning about a table's gaps without a read, because empty snapshot marks have
    /// voided its rows.
    pub(in crate::engine) fn close_gap(&mut self, warnings: &mut Warnings, table: &TableName) {
        self.gapped.remove(&table.to_string());
        warnings.clear(REPLACED, table);
    }

    /// Warns that consumers' rows of a table are wrong, until a later snapshot has read all of it.
    pub(in crate::engine) fn warn_until_reread(
        &mut self,
        warnings: &mut Warnings,
        table: &TableName,
        text: String,
    ) {
        let request = self.snapshot_requests.entry(table.to_string()).or_default();
        request.has_begun = false;
        if request.reasons.insert(text) {
            let code = warning_code::COPY_INCOMPLETE;
            let reasons =
                request.reasons.iter().map(|it| CodedWarning::new(code, [table], it.clone()));
            warnings.put(NEEDS_SNAPSHOT, table, reasons);
        }
    }

    /// Notes a delivered chunk of a snapshot for all consumers.
    pub(in crate::engine) fn note_reread(&mut self, warnings: &mut Warnings, chunk: ChunkSpan<'_>) {
        if chunk.is_first {
            self.gapped.remove(chunk.table);
        }
        // A gap since the first chunk is not covered by this snapshot.
        if chunk.is_last && !self.gapped.contains(chunk.table) {
            warnings.clear(REPLACED, chunk.table);
        }

        if let Some(request) = self.snapshot_requests.get_mut(chunk.table) {
            request.has_begun = chunk.continues_whole_read(request.has_begun);
            if chunk.is_last && request.has_begun {
                self.snapshot_requests.remove(chunk.table);
                warnings.clear(NEEDS_SNAPSHOT, chunk.table);
            }
        }
    }
}
