//! Finds the keys in a target topic whose rows no longer exist, with the same search that sources use.

use std::ops::{ControlFlow, Range};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use highwater_cdc::route::{TopicRegistry, TopicRule};
use highwater_cdc::schema::{Key, TableSchema};
use highwater_cdc::task::Background;
use highwater_cdc::task::vanished::{Search, Vanished};
use highwater_connector::{Generation, Hw, LoggedRecord, OwnRecord, SourceOffset, TaskStore};
use highwater_kafka_client::ReadRecord;
use tokio::sync::mpsc;

use crate::author::{AuthorLookup, RecordAuthor};
use crate::cluster::TargetCluster;
use crate::error::{CODES, Result};

/// The memory for one window of keys. Kafka only reads forwards, so each window is reversed in memory.
const WINDOW_BYTES: usize = 16 << 20;
const FIRST_WINDOW_OFFSETS: i64 = 16_384;

/// A synthetic position that makes the search keep a record's key. The sink picks those records by
/// offset, which also works for a baseline and across generations.
const CURRENT: Hw = Hw {
    generation: Generation::from_bits(1),
    lane: None,
    position: String::new(),
    index: 0,
    part: 0,
    commit_time_us: None,
    table_version: None,
    xid: None,
    count: None,
    repeats_from_us: None,
};

#[derive(Clone)]
pub(super) enum SweepScope {
    Truncate,
    /// The keys whose last records precede these offsets of the partitions.
    Before(Vec<i64>),
}

/// The authors whose keys a search finds. Each variant includes the previous one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SweptAuthors {
    /// This sink, and the programs from which it has adopted the topic.
    Own,
    Programs,
    /// Only for counting, because no consent covers another pipeline's rows (rule R15).
    OtherSinks,
}

#[derive(Clone)]
pub(super) struct TopicSweep {
    pub(super) cluster: TargetCluster,
    pub(super) topic: Arc<str>,
    pub(super) authors: AuthorLookup,
    /// The offsets to search. They exclude the tombstones that the search causes.
    pub(super) extents: Vec<Range<i64>>,
    pub(super) owned_until: Vec<i64>,
    pub(super) scope: SweepScope,
}

impl TopicSweep {
    pub(super) fn ends(&self) -> Vec<i64> {
        self.extents.iter().map(|extent| extent.end).collect()
    }

    /// Starts the search for the keys to remove.
    pub(super) fn start(&self) -> RunningSweep {
        self.start_for(match self.scope {
            // A truncate in the source must not remove the rows that another program wrote.
            SweepScope::Truncate => SweptAuthors::Own,
            SweepScope::Before(_) => SweptAuthors::Programs,
        })
    }

    pub(super) fn start_for(&self, authors: SweptAuthors) -> RunningSweep {
        let log = Arc::new(SweptLog {
            sweep: self.clone(),
            authors,
            other_state_topic: OnceLock::new(),
            has_foreign_records: AtomicBool::new(false),
            current_rows: AtomicU64::new(0),
        });
        let table = TableSchema::new([""; 3], Arc::clone(&self.topic), 0, Vec::new(), Key::None);
        let topics = TopicRegistry::new(TopicRule::Debezium, Vec::new());
        let search = Search::new(&table, &topics, CURRENT.position, CURRENT.generation);

        let (sender, found) = mpsc::channel(1);
        let work = Background::spawn(search.run(Arc::clone(&log) as Arc<dyn TaskStore>, sender));
        RunningSweep { log, found, _work: work }
    }
}

pub(super) struct RunningSweep {
    log: Arc<SweptLog>,
    found: mpsc::Receiver<Vanished>,
    _work: Background<()>,
}

impl RunningSweep {
    pub(super) async fn next(&mut self) -> Vanished {
        let found = self.found.recv().await;
        found.unwrap_or_else(|| Err(CODES.interrupted("the search for vanished keys ended early")))
    }

    /// Returns true if another program has written the topic since the sink took it over.
    pub(super) fn has_foreign_records(&self) -> bool {
        self.log.has_foreign_records.load(Ordering::Relaxed)
    }

    /// Returns the state topic of another sink that has written the searched records.
    pub(super) fn other_state_topic(&self) -> Option<String> {
        self.log.other_state_topic.get().cloned()
    }

    /// Returns the number of records whose keys stay, as an estimate of the table's size.
    pub(super) fn current_rows(&self) -> u64 {
        self.log.current_rows.load(Ordering::Relaxed)
    }
}

/// The topic as the search sees it: the keys, without their values.
struct SweptLog {
    sweep: TopicSweep,
    authors: SweptAuthors,
    other_state_topic: OnceLock<String>,
    has_foreign_records: AtomicBool,
    current_rows: AtomicU64,
}

impl SweptLog {
    /// Returns true if the search must not remove the record's key.
    async fn is_kept(
        &self,
        lookup: &mut AuthorLookup,
        partition: i32,
        record: &ReadRecord,
    ) -> Result<bool> {
        let precedes =
            |offsets: &[i64]| offsets.get(partition as usize).is_some_and(|it| record.offset < *it);
        if matches!(&self.sweep.scope, SweepScope::Before(offsets) if !precedes(offsets)) {
            return Ok(true);
        }

        Ok(match lookup.author_of(record).await? {
            RecordAuthor::ThisSink => false,
            RecordAuthor::OtherSink(state_topic) => {
                self.other_state_topic.get_or_init(|| state_topic.to_owned());
                self.authors != SweptAuthors::OtherSinks
            }
            RecordAuthor::Program if precedes(&self.sweep.owned_until) => false,
            RecordAuthor::Program => {
                self.has_foreign_records.store(true, Ordering::Relaxed);
                self.authors == SweptAuthors::Own
            }
        })
    }

    /// Returns the keys at these offsets, or `None` if they exceed [`WINDOW_BYTES`].
    async fn read_window(
        &self,
        lookup: &mut AuthorLookup,
        partition: i32,
        mut unread: Range<i64>,
    ) -> Result<Option<Vec<LoggedRecord>>> {
        let TopicSweep { cluster, topic, .. } = &self.sweep;
        let mut records = Vec::new();
        let mut bytes = 0;

        while !unread.is_empty() {
            for record in cluster.next_records(topic, partition, &mut unread).await? {
                if bytes > WINDOW_BYTES {
                    return Ok(None);
                }
                bytes += size_of::<LoggedRecord>() + record.key.as_ref().map_or(0, Bytes::len);

                let is_kept = self.is_kept(lookup, partition, &record).await?;
                records.push(LoggedRecord {
                    partition,
                    hw: is_kept.then_some(CURRENT),
                    // A slice would keep the whole response in memory.
                    key: record.key.as_deref().map(Bytes::copy_from_slice),
                    value: record.value.map(|_| Bytes::new()),
                });
            }
        }
        Ok(Some(records))
    }
}

#[async_trait]
impl TaskStore for SweptLog {
    async fn store(&self, _offset: &SourceOffset) -> Result<()> {
        Err(CODES.interrupted("a search stores no offset"))
    }

    async fn read_back(
        &self,
        _topic: &str,
        _from: i64,
        _take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<()> {
        Err(CODES.interrupted("a search reads only backwards"))
    }

    async fn read_newest_first(
        &self,
        _topic: &str,
        take: &mut (dyn FnMut(LoggedRecord) -> ControlFlow<()> + Send),
    ) -> Result<()> {
        let mut lookup = self.sweep.authors.clone();
        let mut current_rows = 0;
        for (partition, mut unread) in (0..).zip(self.sweep.extents.clone()) {
            let mut width = FIRST_WINDOW_OFFSETS;
            while !unread.is_empty() {
                let start = unread.start.max(unread.end - width);
                let Some(records) =
                    self.read_window(&mut lookup, partition, start..unread.end).await?
                else {
                    width /= 2;
                    continue;
                };

                // Compaction leaves few records in a wide range.
                if (records.len() as i64) < FIRST_WINDOW_OFFSETS / 2 {
                    width = width.saturating_mul(2);
                }
                unread.end = start;
                current_rows +=
                    records.iter().filter(|it| it.hw.is_some() && it.value.is_some()).count();
                if records.into_iter().rev().try_for_each(&mut *take).is_break() {
                    return Ok(());
                }
            }
        }

        self.current_rows.store(current_rows as u64, Ordering::Relaxed);
        Ok(())
    }
}
