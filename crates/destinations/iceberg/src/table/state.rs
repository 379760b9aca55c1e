//! The writer's own table property, which every commit replaces.

use highwater_connector::remedy::RESTART;
use highwater_connector::{ConnectorError, ErrorKind, advice};
use serde::{Deserialize, Serialize};

use super::TableOptions;
use crate::catalog::{LoadedTable, TableName};
use crate::error::{Error, ROLLED_BACK, Result};
use crate::format::TableMetadata;
use crate::index::StoredRun;
use crate::maintenance::ancestry;

pub(super) const PROPERTY: &str = "highwater.writer";
pub(super) const VERSION: u32 = 1;
/// The version while there is a draft, whose changes a release without drafts would lose.
pub(super) const DRAFT_VERSION: u32 = 2;

/// Counts the events after which a table needs a snapshot of its source. They commit with every
/// version, so a crash cannot hide one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Incidents {
    /// Other writers' changes of rows.
    pub(crate) outside_changes: u64,
    pub(crate) lost_drafts: u64,
}

impl Incidents {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The state that commits with the rows. Unlike a snapshot's summary, it survives expiry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct WriterState {
    pub(super) version: u32,
    /// Raised by each writer's first commit.
    pub(super) epoch: u64,
    /// The id of the commit's snapshot, by which a writer recognises its commit.
    pub(super) snapshot: String,
    pub(super) sequence: i64,
    /// Field ids. Identifier fields cannot express a key with an optional or floating-point column.
    pub(super) key: Vec<i32>,
    /// Present while a source snapshot runs.
    pub(super) confirmed_keys: Option<Vec<StoredRun>>,
    /// Whether the confirmed keys of the running snapshot were lost, so that its end deletes nothing.
    pub(super) keys_lost: bool,
    /// The number of live rows, which reveals other writers' changes after their snapshots expire.
    pub(super) rows: Option<u64>,
    /// The file with the changes that readers do not see yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) draft: Option<String>,
    /// The time since which the current files may have held deleted values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) erasable_since_ms: Option<i64>,
    /// Whether a value was ever deleted while erasure was on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_deleted: bool,
    #[serde(default, skip_serializing_if = "Incidents::is_empty")]
    pub(super) incidents: Incidents,
}

impl WriterState {
    pub(super) fn read(table: &LoadedTable) -> Result<Self> {
        let Some(text) = table.metadata.properties.get(PROPERTY) else {
            return Ok(Self {
                key: table.metadata.schema().identifier_field_ids.clone(),
                ..Self::default()
            });
        };
        serde_json::from_str::<Self>(text)
            .ok()
            .filter(|state| matches!(state.version, VERSION | DRAFT_VERSION))
            .ok_or_else(|| {
                Error::Invalid(format!(
                    "property {PROPERTY} of table {} is damaged, or a newer release wrote it",
                    table.name
                ))
            })
    }

    pub(super) fn encode(&self) -> Result<String> {
        serde_json::to_string(self).map_err(|error| Error::Invalid(error.to_string()))
    }

    /// Fails after a rollback, which restores older rows but leaves the newer checkpoint.
    pub(super) fn check_history(&self, table: &LoadedTable, options: &TableOptions) -> Result<()> {
        if options.accepts_rollback || descends_from(&table.metadata, self.sequence) {
            return Ok(());
        }

        let Self { snapshot, .. } = self;
        Err(ConnectorError::stop(
            ROLLED_BACK,
            ErrorKind::Sink,
            format!(
                "table {} was rolled back to before snapshot {snapshot}, so it lacks \
                 changes that its checkpoint covers",
                table.name
            ),
            advice!("make snapshot {snapshot} current again, then run: {RESTART}"),
        )
        .keeping("the table as it was rolled back, and all records in the log")
        .into())
    }
}

/// Returns false if the retained history of the current snapshot bypasses a sequence number.
pub(super) fn descends_from(metadata: &TableMetadata, sequence: i64) -> bool {
    sequence == 0
        || metadata.current_snapshot().is_some_and(|current| {
            ancestry(metadata, current.snapshot_id)
                .find(|ancestor| ancestor.sequence_number <= sequence)
                .is_none_or(|ancestor| ancestor.sequence_number == sequence)
        })
}

pub(super) fn fenced(table: &TableName) -> Error {
    let what = format!("another task has committed to table {table}");
    ConnectorError::again("ICEBERG_FENCED", ErrorKind::Sink, what).into()
}
