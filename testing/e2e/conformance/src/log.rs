//! An in-memory stand-in for the topics and the offset that a worker keeps for a task.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connect_data::{JsonConverter, JsonOptions};
use highwater_connector::{
    ConnectorError, LoggedRecord, OwnRecord, Position, RecordKind, SchemaAndValue, SideTopics,
    SourceItem, SourceOffset, SourceRecord, TableDescription, TaskStore, Topics,
};
use parking_lot::Mutex;

use crate::event::{Delivered, Op, unqualified};

/// The decoded content of an [`Entry`].
pub(crate) enum Content {
    Event(Box<Delivered>),
    Description(Box<TableDescription>),
    /// An idle position, or a record of one of the source's side topics.
    Other,
}

/// One item that a task yielded.
pub(crate) struct Entry {
    pub(crate) content: Content,
    pub(crate) record: Option<SourceRecord>,
    position: Arc<dyn Position>,
    /// Whether the entry survived a crash although no stored offset covered it. The source may repeat it.
    pub(crate) is_uncovered: bool,
}

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) entries: Vec<Entry>,
    pub(crate) offset: Option<SourceOffset>,
    /// The number of entries that no crash can remove. The running task yielded all the others.
    durable: usize,
    /// The topics that others write to the source. A crash does not affect them.
    pub(crate) signals: BTreeMap<String, SignalTopic>,
}

#[derive(Default)]
pub(crate) struct SignalTopic {
    pub(crate) records: Vec<OwnRecord>,
    /// The number of records that a task has read.
    pub(crate) read: usize,
}

impl Log {
    pub(crate) fn append(&mut self, item: SourceItem, topics: &Topics) {
        let (content, position, record) = match item {
            SourceItem::Idle(position) => (Content::Other, position, None),
            SourceItem::Record(record) => {
                let record = convert(record);
                (decode(&record, topics), Arc::clone(&record.position), Some(record))
            }
            SourceItem::Values(record) => panic!("expected an encoded record, got {record:?}"),
        };
        self.entries.push(Entry { content, record, position, is_uncovered: false });
    }

    /// Returns the number of entries after the stored offset.
    pub(crate) fn pending(&self) -> usize {
        self.entries.len() - self.durable
    }

    /// Returns, for each pending event that `matches`, the number of pending entries up to and including it.
    pub(crate) fn pending_until(&self, matches: fn(Op) -> bool) -> Vec<usize> {
        let is_match =
            |entry: &Entry| matches!(&entry.content, Content::Event(it) if matches(it.event.op));
        let pending = (1..).zip(&self.entries[self.durable..]);
        pending.filter(|(_, entry)| is_match(entry)).map(|(count, _)| count).collect()
    }

    /// Returns the number of pending entries up to the table's first description, if there is one.
    pub(crate) fn pending_until_described(&self, table: &str) -> Option<usize> {
        let describes = |entry: &Entry| match &entry.content {
            Content::Description(description) => unqualified(&description.table) == table,
            _ => false,
        };
        Some((self.entries.iter().position(describes)? + 1).saturating_sub(self.durable))
    }

    /// Stores the offset that covers the first `count` pending entries, and returns its position.
    pub(crate) fn store(&mut self, count: usize) -> Option<Arc<dyn Position>> {
        let position = Arc::clone(&self.entries[self.durable + count.checked_sub(1)?].position);
        self.durable += count;
        self.offset = Some(position.offset());
        Some(position)
    }

    /// Keeps the first `kept` pending entries, and stores the offset that covers the first `stored` of them.
    pub(crate) fn crash(&mut self, kept: usize, stored: usize) {
        self.entries.truncate(self.durable + kept);
        self.store(stored);
        self.entries[self.durable..].iter_mut().for_each(|entry| entry.is_uncovered = true);
        self.durable = self.entries.len();
    }

    /// Removes the deletes and tombstones of a table, as if its rows had vanished without row events.
    pub(crate) fn forget_deletes(&mut self, table: &str) {
        for entry in &mut self.entries {
            if let Content::Event(delivered) = &entry.content
                && delivered.event.table == table
                && matches!(delivered.event.op, Op::Delete | Op::Tombstone)
            {
                (entry.content, entry.record) = (Content::Other, None);
            }
        }
    }

    /// Panics if a record of any topic contains `text`.
    pub(crate) fn assert_never_has(&self, text: &str) {
        assert!(self.events().next().is_some(), "no event was delivered");
        for record in self.entries.iter().filter_map(|entry| entry.record.as_ref()) {
            let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
            assert!(!value.contains(text), "topic {} received {value}", record.topic);
        }
    }

    /// Returns the records of a side topic.
    fn side_topic(&self, topic: &str) -> Vec<OwnRecord> {
        if let Some(signals) = self.signals.get(topic) {
            return signals.records.clone();
        }
        let records = self.entries.iter().filter_map(|entry| entry.record.as_ref());
        let own = |(offset, record): (i64, &SourceRecord)| OwnRecord {
            offset,
            key: record.key.clone(),
            value: record.value.clone(),
        };
        (0..).zip(records.filter(|record| &*record.topic == topic)).map(own).collect()
    }

    /// Returns the events, each with its entry.
    pub(crate) fn events(&self) -> impl Iterator<Item = (&Entry, &Delivered)> {
        self.entries.iter().filter_map(|entry| match &entry.content {
            Content::Event(delivered) => Some((entry, &**delivered)),
            _ => None,
        })
    }

    pub(crate) fn descriptions(&self) -> Vec<TableDescription> {
        let description = |entry: &Entry| match &entry.content {
            Content::Description(description) => Some(description.as_ref().clone()),
            _ => None,
        };
        self.entries.iter().filter_map(description).collect()
    }
}

/// Encodes a record's Connect values as the JSON converter does without schemas.
fn convert(mut record: SourceRecord) -> SourceRecord {
    let Some(values) = record.values.take() else { return record };
    let options = JsonOptions { schemas_enable: false, ..JsonOptions::default() };
    let converter = JsonConverter::new(options).expect("valid options");
    let encode = |part: &SchemaAndValue| {
        let bytes = converter.from_connect(part.schema.as_ref(), &part.value);
        bytes.expect("a value matches its schema").filter(|_| !part.value.is_null())
    };
    SourceRecord { key: encode(&values.key), value: encode(&values.value), ..record }
}

fn decode(record: &SourceRecord, topics: &Topics) -> Content {
    if record.kind == RecordKind::TableDescription {
        assert_eq!(Some(&*record.topic), topics.schema.as_deref(), "the topic of a description");
        let value = record.value.as_deref().expect("a description has a value");
        return Content::Description(serde_json::from_slice(value).expect("a table description"));
    }
    if topics.side.iter().any(|side| side.name == *record.topic) {
        return Content::Other;
    }
    Content::Event(Box::new(Delivered::decode(record)))
}

/// The log as the task sees it.
#[derive(Default)]
pub(crate) struct SharedLog(pub(crate) Mutex<Log>);

#[async_trait]
impl SideTopics for SharedLog {
    async fn read(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        self.0.lock().side_topic(topic).into_iter().for_each(take);
        Ok(())
    }
}

#[async_trait]
impl TaskStore for SharedLog {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        let mut log = self.0.lock();
        log.durable = log.entries.len();
        log.offset = Some(offset.clone());
        Ok(())
    }

    async fn read_back(
        &self,
        topic: &str,
        from: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        let mut log = self.0.lock();
        log.side_topic(topic).into_iter().filter(|record| record.offset >= from).for_each(take);
        if let Some(signals) = log.signals.get_mut(topic) {
            signals.read = signals.records.len();
        }
        Ok(())
    }

    async fn read_newest_first(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(LoggedRecord) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        let log = self.0.lock();
        let records = log.entries.iter().rev().filter_map(|entry| entry.record.clone());
        let logged =
            |SourceRecord { key, value, hw, .. }| LoggedRecord { partition: 0, key, value, hw };
        let _ = records.filter(|record| &*record.topic == topic).map(logged).try_for_each(take);
        Ok(())
    }
}
