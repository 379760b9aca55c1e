//! A whole destination for a store that can get, put, delete and list keys, and save a state.
//!
//! A store implements [`KeyedStore`], and [`KeyedSink`] runs it as a task. The sink reduces each batch
//! to one write for each key, supplies unchanged values, follows migrations, removes vanished rows under
//! the guard on removals, reports incomplete tables, and has them read again. [`KeyedCopies`] gives
//! `verify` and `repair` access to the rows. `testing/examples/json-destination` is a complete example.
//!
//! A table without a key accepts only inserts. Its rows are keyed by their place in the trail.
//!
//! `writer` applies batches, through `layout` and `pending`. `tables` follows migrations, and
//! `snapshots` removes rows. `upkeep` does the work that no record causes. `saved` is the stored format.

mod inspection;
mod layout;
mod pending;
mod saved;
mod snapshots;
mod store;
mod tables;
mod upkeep;
mod writer;

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    ConfigKey, ConnectorError, ErrorKind, Hw, Importance, KeyType, SinkContext, SinkRecord,
    TopicPartition,
};
use highwater_destination::selection::Selection;
use highwater_destination::{Claim, CommitPolicy, Decoded, ErrorCodes, Reader, Reporter, Store};

pub use self::inspection::{KeyedCopies, KeyedReader};
use self::saved::SavedState;
pub use self::store::{Key, KeyPage, KeyedStore, Row, Space, Table, Write};
use self::writer::KeyedWriter;
use crate::Result;
use crate::state::CopyEvent;

/// A setting that the sink's definition must have. Without it, the sink receives no repairs.
pub const WRITE_MODE: ConfigKey = ConfigKey::new(
    "write.mode",
    KeyType::Choice(&["mirror"]),
    Some("mirror"),
    Importance::Low,
    "Declares that the target has the current rows, so that the sink receives repairs.",
);

const BATCH_RECORDS: usize = 10_000;

/// The [`Store`] of one connector. It reads original records, so the connector must reject transforms.
#[non_exhaustive]
pub struct KeyedSink<S> {
    connector: String,
    store: S,
    selection: Selection,
}

impl<S: KeyedStore> KeyedSink<S> {
    /// Creates a sink of all tables, without connecting.
    pub fn new(connector: &str, store: S) -> Self {
        Self { connector: connector.to_owned(), store, selection: Selection::default() }
    }

    /// Applies the sink's lists of tables and columns, and its shaping rules.
    #[must_use]
    pub fn with_selection(self, selection: Selection) -> Self {
        Self { selection, ..self }
    }

    fn unusable(what: impl Into<String>) -> ConnectorError {
        let remedy = "give the sink one trail, and a target that no other pipeline uses";
        ConnectorError::stop(S::REJECTED, ErrorKind::Configuration, what, remedy)
    }

    /// Parses the store's state. Fails unless it is `owner`'s.
    fn own_state(text: Option<&str>, owner: &str) -> Result<SavedState> {
        let Some(text) = text else { return Ok(SavedState::new(owner)) };
        let state = SavedState::parse(text).map_err(Self::unusable)?;
        if state.owner != owner {
            return Err(Self::unusable(format!("the target belongs to connector {}", state.owner)));
        }
        Ok(state)
    }
}

#[async_trait]
impl<S: KeyedStore> Store for KeyedSink<S> {
    type Reader = RecordMarker;
    type Destination = KeyedWriter<S>;

    const ERRORS: ErrorCodes = S::ERRORS;

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::EachBatch { records: BATCH_RECORDS }
    }

    fn selection(&self) -> Selection {
        self.selection.clone()
    }

    async fn connect(&mut self, _context: &Arc<dyn SinkContext>) -> Result<RecordMarker> {
        self.store.clone().state().await.map(|_| RecordMarker)
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<KeyedWriter<S>>> {
        let [trail] = partitions else {
            return Err(Self::unusable("the sink reads only one partition"));
        };
        let owner = format!("{} of {trail}", self.connector);

        // The first read keeps this task from fencing another sink.
        let mut store = self.store.clone();
        Self::own_state(store.state().await?.as_deref(), &owner)?;
        store.claim().await?;
        let mut state = Self::own_state(store.state().await?.as_deref(), &owner)?;

        let mut applied = state.checkpoint.restore();
        if applied.identify_topic(&**context, trail).await? {
            state.note(None, &CopyEvent::PositionChanged);
        }
        state.checkpoint = (&applied).into();
        let omissions = state.omissions.values().cloned().collect();
        let copies = state.tables.values().filter_map(|table| table.id.clone()).collect();

        let selection = self.selection.clone();
        let mut writer = KeyedWriter::new(store, state, trail, context, reporter, selection);
        // From now on the target is taken, even if no record arrives.
        writer.save().await?;

        let mut claim = Claim::new(writer, [(trail.clone(), applied)].into());
        claim.omissions = omissions;
        claim.copies = copies;
        Ok(claim)
    }
}

/// Tells records from the entries that only move the checkpoint. The writer decodes them, because an
/// event borrows from its record.
#[non_exhaustive]
pub struct RecordMarker;

impl Reader for RecordMarker {
    /// Whether the entry has a record to apply.
    type Item = bool;

    async fn read(&mut self, _record: &SinkRecord, _hw: Option<&Hw>) -> Result<Decoded<bool>> {
        Ok(Decoded::new(true))
    }
}
