//! The record of `highwater cutover --check`, and the steps that depend on the two databases.

use std::time::Duration;

use async_trait::async_trait;
use highwater_verify::{Changes, CopyOptions, Listed, NamedKey, TableName};
use serde::{Deserialize, Serialize};

use crate::connector::Pipeline;
use crate::error::CommandError;

/// The proof that a target's rows were equal, apart from those that have changed since.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rehearsal {
    /// The offset of the trail's first record whose effect may not have been compared.
    pub offset: u64,
    /// The end of the comparison, in seconds since 1970.
    pub ended_at: u64,
    /// The number of compared rows.
    pub rows: u64,
    /// A hash of everything that must stay the same for the proof to hold.
    pub fingerprint: String,
    /// The rows that changed too often to be compared.
    pub unconfirmed: Vec<Unconfirmed>,
}

/// The rows of a table that a comparison has not found equal.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unconfirmed {
    /// The table's schema in the source.
    pub schema: String,
    /// The table's name in that schema.
    pub table: String,
    /// The rows' keys. `None` stands for all rows.
    pub keys: Option<Vec<NamedKey>>,
}

impl Unconfirmed {
    /// Describes some rows of a table.
    pub fn new(TableName { schema, table }: TableName, keys: Option<Vec<NamedKey>>) -> Self {
        Self { schema, table, keys }
    }
}

/// The access of a rehearsal to the source and the target. Each method is safe under writes.
#[async_trait(?Send)]
pub trait RehearsalTarget {
    /// Reads the record of a sink's last rehearsal.
    async fn last_rehearsal(&mut self, sink: &str) -> Result<Option<Rehearsal>, CommandError>;

    /// Replaces or deletes that record. Its deletion ends the recording of others' writes to the target.
    async fn store_rehearsal(
        &mut self,
        sink: &str,
        rehearsal: Option<&Rehearsal>,
    ) -> Result<(), CommandError>;

    /// Describes the target's constraints that [`Self::rehearse`] checks.
    async fn constraints(&mut self) -> Result<Vec<String>, CommandError>;

    /// Lists the source's unlogged tables, which cannot be equal before the writes have stopped.
    async fn unlogged_tables(&mut self) -> Result<Vec<TableName>, CommandError>;

    /// Adds the rows of `all` tables that may have changed, in either database, without a record in the
    /// trail. `changes` must have those with a record.
    async fn add_unrecorded(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        changes: &mut Changes,
    ) -> Result<(), CommandError>;

    /// Reports the steps that grow with the data and must wait for the pause. Returns their
    /// expected duration.
    async fn estimate_remaining(&mut self, _pipeline: &Pipeline) -> Result<Duration, CommandError> {
        Ok(Duration::ZERO)
    }

    /// Does the part of [`CutoverTarget::complete`](super::CutoverTarget::complete) that is possible
    /// under writes. Returns the error of each step that has failed. Unless `options` has changes, it also
    /// begins to record others' writes to the target.
    async fn rehearse(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &mut CopyOptions,
    ) -> Result<Vec<CommandError>, CommandError>;
}
