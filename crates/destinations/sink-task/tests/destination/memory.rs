//! A destination that keeps the conformance suite's two tables in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::apply::Applied;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_connector::{
    ConnectorError, ErrorKind, Hw, LogRecord, SinkContext, SinkRecord, TopicPartition,
};
use highwater_sink_conformance::Subject;
use highwater_sink_task::{
    Abilities, Claim, CommitPolicy, CopySink, Decoded, Entry, ErrorCodes, Reader, Reporter, Round,
    TableStore, Written,
};
use parking_lot::Mutex;
use serde_json::Value;
use serde_json::value::RawValue;

pub(crate) type Result<T> = std::result::Result<T, ConnectorError>;

pub(crate) struct Change {
    operation: Operation,
    has_key: bool,
    before: Option<Row>,
    after: Option<Row>,
}

struct Row {
    /// `None` if the value is missing or is not an integer.
    id: Option<i64>,
    note: String,
}

impl Row {
    fn parse(image: &RawValue) -> Self {
        let row: Value = image.get().parse().unwrap();
        Self { id: row["id"].as_i64(), note: row["note"].as_str().unwrap_or_default().to_owned() }
    }

    fn key(&self) -> Result<i64> {
        let what = "the key is not an integer";
        self.id.ok_or_else(|| ConnectorError::stop("RECORD", ErrorKind::Data, what, "skip it"))
    }
}

#[derive(Clone, Default)]
struct Tables {
    keyed: BTreeMap<i64, String>,
    /// The keys that a running snapshot has not delivered.
    unseen: BTreeSet<i64>,
    bag: Vec<String>,
}

impl Tables {
    fn apply(&mut self, change: &Change) -> Result<()> {
        match change.operation {
            _ if !change.has_key => {
                self.bag.extend(change.after.iter().map(|row| row.note.clone()))
            }
            Operation::Truncate => self.keyed.clear(),
            Operation::SnapshotBegin => self.unseen = self.keyed.keys().copied().collect(),
            Operation::SnapshotEnd => self.keyed.retain(|id, _| !self.unseen.remove(id)),
            _ => {
                let new_key = change.after.as_ref().map(Row::key).transpose()?;
                if let Some(old) = &change.before {
                    self.keyed.remove(&old.key()?);
                }
                if let Some((id, row)) = new_key.zip(change.after.as_ref()) {
                    self.unseen.remove(&id);
                    self.keyed.insert(id, row.note.clone());
                }
            }
        }
        Ok(())
    }
}

/// The state that survives a crash.
#[derive(Default)]
struct Committed {
    tables: Tables,
    checkpoints: BTreeMap<TopicPartition, Applied>,
    epoch: u64,
}

#[derive(Clone)]
pub(crate) struct Memory {
    policy: CommitPolicy,
    committed: Arc<Mutex<Committed>>,
    /// A test holds this lock to stall all writes.
    pub(crate) gate: Arc<tokio::sync::Mutex<()>>,
}

impl Memory {
    pub(crate) fn new(policy: CommitPolicy) -> Self {
        Self { policy, committed: Arc::default(), gate: Arc::default() }
    }
}

#[async_trait]
impl CopySink for Memory {
    type Reader = ChangeReader;
    type Store = Writer;

    const ERRORS: ErrorCodes = ErrorCodes::new("INTERRUPTED", "LOST", "the committed rows");

    fn policy(&self) -> CommitPolicy {
        self.policy
    }

    async fn connect(&mut self, _context: &Arc<dyn SinkContext>) -> Result<ChangeReader> {
        Ok(ChangeReader)
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        _reporter: Reporter,
    ) -> Result<Claim<Writer>> {
        let (writer, stored) = {
            let mut committed = self.committed.lock();
            committed.epoch += 1;
            let writer = Writer {
                store: self.clone(),
                context: Arc::clone(context),
                tables: committed.tables.clone(),
                epoch: committed.epoch,
            };
            (writer, committed.checkpoints.clone())
        };
        let mut checkpoints = BTreeMap::new();
        for partition in partitions {
            let mut applied = stored.get(partition).cloned().unwrap_or_default();
            applied.identify_topic(&**context, partition).await?;
            checkpoints.insert(partition.clone(), applied);
        }
        Ok(Claim::new(writer, checkpoints))
    }
}

pub(crate) struct ChangeReader;

impl Reader for ChangeReader {
    type Item = Option<Change>;

    async fn read(&mut self, record: &SinkRecord, _hw: Option<&Hw>) -> Result<Decoded<Self::Item>> {
        let LogRecord { offset, key, value, headers, .. } = &record.original;
        // The suite pads large records with line breaks, which are slow to parse.
        let value = value.as_deref().and_then(|value| value.split(|byte| *byte == b'\n').next());
        let event = ChangeEvent::decode(*offset, key.as_deref(), value, headers).unwrap();
        let mut decoded = Decoded::new(Some(Change {
            operation: event.operation,
            has_key: event.qualified_table() == Some("public.t"),
            before: event.envelope.before.map(Row::parse),
            after: event.envelope.after.map(Row::parse),
        }));
        decoded.is_delete = event.operation == Operation::Delete;
        decoded.is_key_change = event.other_key.is_some();
        Ok(decoded)
    }
}

pub(crate) struct Writer {
    store: Memory,
    context: Arc<dyn SinkContext>,
    /// A private copy of the tables, which each commit publishes.
    tables: Tables,
    epoch: u64,
}

#[async_trait]
impl TableStore for Writer {
    type Item = Option<Change>;

    fn abilities(&self) -> Abilities {
        Abilities { keeps_current_rows: true, keeps_transactions: true }
    }

    async fn note_gap(&mut self, table: &str, _round: &mut Round) -> Result<()> {
        panic!("no scenario lets {table} wait")
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry<Self::Item>>,
        _round: &mut Round,
    ) -> Result<Written> {
        drop(self.store.gate.lock().await);
        for (at, Entry { record, item, .. }) in batch.iter().enumerate() {
            if let Some(change) = item
                && let Err(error) = self.tables.apply(change)
                && let Err(error) =
                    self.context.report(&SinkRecord::raw(record.clone()), error).await
            {
                batch.truncate(at);
                return Ok(Written::Until(error));
            }
        }
        Ok(Written::All)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        let mut committed = self.store.committed.lock();
        if committed.epoch != self.epoch {
            return Err(Memory::ERRORS.interrupted("another task has taken over"));
        }
        committed.tables = self.tables.clone();
        committed.checkpoints.extend(round.checkpoints().clone());
        Ok(())
    }
}

impl Subject for Memory {
    async fn reset(&mut self) {
        self.committed = Arc::default();
    }

    fn store(&self) -> impl CopySink {
        self.clone()
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        let Tables { keyed, bag, .. } = self.committed.lock().tables.clone();
        if table == "bag" { bag } else { keyed.into_values().collect() }
    }
}
