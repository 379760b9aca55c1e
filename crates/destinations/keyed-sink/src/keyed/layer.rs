//! The hooks between the sink and a layer.
//!
//! A *layer* is a store that keeps the tables' rows itself, joins them to documents, and writes those to
//! another store. The sink writes to it as to any store, and also tells it about snapshots and versions. A
//! *read* is a snapshot of one table. A *repair* is a record that writes a row again after a comparison has
//! found a difference.
//!
//! These items are for Highwater's other crates. They can change in any release.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::{Fact, LogRecord, SinkContext, TableDescription};
use highwater_sink_task::Reporter;

pub use super::document::{Members, key_label, text_of};
pub use super::rejected::RejectedRows;
pub use super::saved::{CopiedTable, SavedState};

/// The task that claims a store.
#[derive(Clone)]
pub struct Claimant {
    /// The value of [`SavedState::owner`].
    pub owner: String,
    /// The trail's topic.
    pub trail: String,
    /// The worker's services.
    pub context: Arc<dyn SinkContext>,
    /// The task's status.
    pub reporter: Reporter,
}

/// A layer's part of the sink's status. Tables have their names in the source.
#[derive(Default)]
pub struct LayerStatus {
    /// The reason of each table whose documents are stopped.
    pub stops: BTreeMap<String, String>,
    /// The tables whose documents are not sent yet.
    pub waiting: Vec<String>,
    /// The copies in the other store, with their kept and rejected rows.
    pub copies: Vec<CopiedTable>,
    /// The warnings that an operator may acknowledge, by table.
    pub reviews: BTreeMap<String, String>,
    /// The layer's own facts.
    pub facts: Vec<Fact>,
}

/// A layer's hooks, which [`KeyedStore::layer`](super::KeyedStore::layer) returns.
pub trait Layer {
    /// Receives the task's services, just before the task claims the store.
    fn attach(&mut self, claimant: Claimant);

    /// Notes that the writes before the next commit include a repair.
    fn note_repair(&mut self);

    /// Notes the description of the next rows of the copy `name`. This precedes the first row of a task,
    /// of a snapshot and of a version.
    fn note_version(&mut self, name: &str, description: &TableDescription);

    /// Notes the beginning of a snapshot of the copy `name`.
    fn note_read_start(&mut self, name: &str);

    /// Notes the end of a snapshot of which no record was lost. `mark` is its end record, which has not
    /// been applied to the state in `table` yet.
    fn note_read(&mut self, table: &CopiedTable, mark: &LogRecord);

    /// Returns the tables that the source must read, although their copies have no defect.
    fn awaited_tables(&self) -> Vec<String>;

    /// Notes tables that the source will not read, because it does not capture them.
    fn note_uncaptured(&mut self, tables: &[String]);

    /// Returns true if a commit has work to do, even with an unchanged state.
    fn needs_commit(&self) -> bool;

    /// Returns the status as of the last commit.
    fn status(&self) -> LayerStatus;
}
