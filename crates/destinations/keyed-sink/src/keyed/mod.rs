//! A whole destination for a store that can get, put, delete and list JSON documents, and save a
//! state.
//!
//! A store implements [`KeyedStore`], and [`KeyedSink`] runs it as a task. The sink turns each row
//! into an id and a document with the values of `format: simple`. It reduces each batch to one
//! write for each id, supplies unchanged values, follows migrations, removes vanished rows under
//! the guard on removals, reports incomplete tables, and has them read again. [`InvalidatingSink`]
//! only deletes keys from a [`Cache`]. `testing/examples/json-destination` is a complete example.
//!
//! | Term | Meaning |
//! |---|---|
//! | trail | the topic in which the source writes its changes and snapshots in order |
//! | checkpoint | the position in the trail up to which the store has all records |
//! | copy | the documents of one source table, under the table's name after the destination's renames |
//! | address | the container, such as an index, and the form of the ids in which a copy is stored |
//! | state | one JSON text in the store, with the checkpoint and all that is known about each copy |
//! | claim | a task's takeover of the store, after which the writes of earlier tasks fail |
//! | defect | a recorded reason why a copy may differ from its table, which a snapshot repairs |
//! | layer | a store that keeps the rows itself, and writes joined documents to another store |
//!
//! | Job | Modules |
//! |---|---|
//! | Ids | `ids`, `template`, `pattern` |
//! | Documents | `layout`, `document`, `pending` |
//! | Batches | `writer`, `postponed` |
//! | Migrations | `tables`, `renames`, `placement`, `rewrite` |
//! | Tables that wait | `stops` |
//! | Removal of rows | `snapshots` |
//! | Work that no record causes | `upkeep`, `leftovers` |
//! | `verify` | `inspection`, `compared` |
//! | Stores in front of another store | `layer` |
//! | Plans and moved offsets | `maintenance` |
//! | The stored state, and its warnings | `saved`, `rejected`, `report` |

mod compared;
mod document;
mod ids;
mod inspection;
mod invalidate;
pub mod layer;
mod layout;
mod leftovers;
mod maintenance;
mod pattern;
mod pending;
mod placement;
mod postponed;
mod rejected;
mod renames;
mod report;
mod rewrite;
mod saved;
mod snapshots;
mod stops;
mod store;
mod tables;
mod template;
mod upkeep;
mod writer;

use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::apply::Applied;
use highwater_cdc::batch::Gap;
use highwater_connector::{
    ConfigKey, ConnectorError, ErrorKind, Importance, KeyType, SinkContext, SinkOffsets,
    TopicPartition,
};
use highwater_sink_task::copy::CopyEvent;
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{Claim, CommitPolicy, CopySink, ErrorCodes, Reporter, TrailReader};

pub use self::document::fields_of;
pub use self::ids::{Alphabet, IdFormat};
pub use self::inspection::{KeyedCopies, KeyedReader};
pub use self::invalidate::InvalidatingSink;
use self::layer::Claimant;
pub(crate) use self::maintenance::{OwnPlaces, has_position, move_checkpoint, start_over};
use self::saved::SavedState;
pub use self::store::{
    Address, Cache, Field, FieldType, IdPage, KeyedStore, Opened, Rejection, Space, Table, Write,
};
pub use self::template::Template;
use self::writer::KeyedWriter;
use crate::Result;

/// A setting that the sink's definition must have. Without it, the sink receives no repairs.
pub const WRITE_MODE: ConfigKey = ConfigKey::new(
    "write.mode",
    KeyType::Choice(&["mirror"]),
    Some("mirror"),
    Importance::Low,
    "Declares that the target has the current rows, so that the sink receives repairs.",
);

/// The most records in a batch. Unless they are very small, their size ends it first.
pub const BATCH_RECORDS: usize = 32_000;

/// The [`CopySink`] of one connector. It reads original records, so the connector must reject
/// transforms.
pub struct KeyedSink<S> {
    connector: String,
    store: S,
    selection: Selection,
    accepts_keyless_tables: bool,
    /// The consumer group's offsets. They serve only to detect that the store has lost commits.
    group_offsets: SinkOffsets,
}

impl<S: KeyedStore> KeyedSink<S> {
    /// Creates a sink of all tables, without connecting.
    pub fn new(connector: &str, store: S) -> Self {
        Self {
            connector: connector.to_owned(),
            store,
            selection: Selection::default(),
            accepts_keyless_tables: false,
            group_offsets: SinkOffsets::new(),
        }
    }

    /// Applies the sink's lists of tables and columns, and its shaping rules.
    #[must_use]
    pub fn with_selection(self, selection: Selection) -> Self {
        Self { selection, ..self }
    }

    /// Keeps the inserts of a table without a key, under their places in the trail. An update or a
    /// delete is then a bad record. By default such a table stops.
    #[must_use]
    pub fn with_keyless_tables(self) -> Self {
        Self { accepts_keyless_tables: true, ..self }
    }

    /// Parses the store's state. Fails unless it is `owner`'s.
    fn own_state(text: Option<&str>, owner: &str) -> Result<SavedState> {
        let Some(text) = text else { return Ok(SavedState::new(owner)) };
        let state = SavedState::parse(text).map_err(|what| unusable(S::REJECTED, what))?;
        if state.owner != owner {
            return Err(unusable(
                S::REJECTED,
                format!("the target belongs to connector {}", state.owner),
            ));
        }
        Ok(state)
    }

    /// Returns the position at which the task continues, and records in `state` whether the copies
    /// may lack records because of it.
    async fn resume_position(
        &self,
        context: &dyn SinkContext,
        trail: &TopicPartition,
        state: &mut SavedState,
    ) -> Result<Applied> {
        let mut applied = state.checkpoint.restore();
        let is_topic_recreated = applied.identify_topic(context, trail).await?;
        if is_topic_recreated {
            state.note(None, &CopyEvent::PositionChanged);
        }

        // The consumer group is ahead of the store only if the store has lost commits. The sink
        // then replays the trail, unless retention has deleted those records.
        let has_rolled_back = self.group_offsets.get(trail).copied() > applied.next_offset;
        if has_rolled_back && is_beyond_retention(context, trail, &applied).await? {
            // A sink without a checkpoint starts from snapshots, whose ends remove the deleted
            // rows.
            applied = Applied { topic_id: applied.topic_id, ..Applied::default() };
            state.note(None, &CopyEvent::Gap(Gap::NeedsSnapshot));
        }
        Ok(applied)
    }
}

#[async_trait]
impl<S: KeyedStore> CopySink for KeyedSink<S> {
    type Reader = TrailReader;
    type Store = KeyedWriter<S>;

    const ERRORS: ErrorCodes = S::ERRORS;

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::EachBatch { records: BATCH_RECORDS }
    }

    fn batch_bytes(&self) -> usize {
        S::BATCH_BYTES
    }

    fn selection(&self) -> Selection {
        self.selection.clone()
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<TrailReader> {
        self.store.clone().state().await.map(|_| TrailReader::new(context))
    }

    fn note_group_offsets(&mut self, offsets: &SinkOffsets) {
        self.group_offsets.clone_from(offsets);
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<KeyedWriter<S>>> {
        let trail = one_trail(partitions, S::REJECTED)?;
        let owner = format!("{} of {trail}", self.connector);

        // The owner is checked before the claim, which would fence another sink's task. The state
        // is read again afterwards, because an earlier task can commit until then.
        let mut store = self.store.clone();
        Self::own_state(store.state().await?.as_deref(), &owner)?;
        if let Some(layer) = store.layer() {
            layer.attach(Claimant {
                owner: owner.clone(),
                trail: trail.topic.to_string(),
                context: Arc::clone(context),
                reporter: reporter.clone(),
            });
        }
        store.claim().await?;
        let mut state = Self::own_state(store.state().await?.as_deref(), &owner)?;
        // A layer that has claimed returns its own state. A plain store may have one that a layer
        // has left, if the sink has stopped using that layer.
        state.leave_layer();

        let applied = self.resume_position(&**context, trail, &mut state).await?;
        state.checkpoint = (&applied).into();
        // The engine needs to know which data it has left out, and which tables have a copy.
        let omissions = state.omissions.values().cloned().collect();
        let copies = state.tables.values().filter_map(|table| table.id.clone()).collect();

        let selection = self.selection.clone();
        let mut writer = KeyedWriter::new(store, state, trail, context, reporter, selection);
        writer.accepts_keyless_tables = self.accepts_keyless_tables;
        // This stores the owner, so that other sinks are rejected even if no record arrives.
        writer.save().await?;

        let mut claim = Claim::new(writer, [(trail.clone(), applied)].into());
        claim.omissions = omissions;
        claim.copies = copies;
        Ok(claim)
    }
}

/// Returns the error that stops a sink whose topics or target it must not use.
fn unusable(code: &'static str, what: String) -> ConnectorError {
    let remedy = "give the sink one trail, and a target that no other pipeline uses";
    ConnectorError::stop(code, ErrorKind::Configuration, what, remedy)
}

fn one_trail<'a>(
    partitions: &'a [TopicPartition],
    code: &'static str,
) -> Result<&'a TopicPartition> {
    match partitions {
        [trail] => Ok(trail),
        _ => Err(unusable(code, "the sink reads only one partition".to_owned())),
    }
}

/// Returns true if the trail no longer has the checkpoint's last record.
async fn is_beyond_retention(
    context: &dyn SinkContext,
    trail: &TopicPartition,
    applied: &Applied,
) -> Result<bool> {
    let Some(last) = applied.last_record else { return Ok(false) };
    // Time 0 finds the oldest record. An empty trail gives `None`, and counts as not truncated.
    Ok(context.record_time(trail, 0).await? > Some(last.timestamp))
}
