//! The two brokers under comparison: an Apache Kafka node and Highwater's broker.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use bytes::Bytes;
use highwater_protocol::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, ErrorCode, InitProducerIdRequest,
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData,
};
use highwater_storage::Log;
use highwater_test_broker::{BrokerSettings, TestBroker};
use highwater_testkit::{Deadline, KafkaNode};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::apache::client::Client;

/// The broker id that both Apache Kafka and Highwater use in these tests.
pub(crate) const NODE: i32 = 1;

/// Settings of the Kafka node. Retention and compaction run frequently, because some ListOffsets
/// tests wait for them.
const SETTINGS: [&str; 7] = [
    // On a busy machine the default of 9 s fences the node, which raises its leader epochs.
    "broker.session.timeout.ms=600000",
    "auto.create.topics.enable=false",
    "log.retention.check.interval.ms=500",
    "log.initial.task.delay.ms=100",
    "log.cleaner.backoff.ms=500",
    "transaction.max.timeout.ms=900000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
];

static CLUSTERS: LazyLock<RwLock<Clusters>> = LazyLock::new(|| RwLock::new(Clusters::start()));

/// The two running brokers under comparison: Apache Kafka and Highwater.
pub(crate) struct Clusters {
    pub(crate) apache: Apache,
    pub(crate) ours: Ours,
}

/// Returns shared access to both brokers. Neither is restarted while the guard is held.
pub(crate) fn clusters() -> RwLockReadGuard<'static, Clusters> {
    CLUSTERS.read().unwrap_or_else(PoisonError::into_inner)
}

/// Returns exclusive access to both brokers, for tests that restart them.
pub(crate) fn clusters_alone() -> RwLockWriteGuard<'static, Clusters> {
    CLUSTERS.write().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `ask` against both brokers, asserts that the results are equal, and returns the result.
pub(crate) fn both<T: Debug + PartialEq>(ask: impl Fn(&mut Side) -> T) -> T {
    let clusters = clusters();
    let theirs = ask(&mut clusters.apache.side());
    let ours = ask(&mut clusters.ours.side());
    assert_eq!(ours, theirs, "left: ours, right: Apache Kafka");
    theirs
}

impl Clusters {
    pub(crate) fn start() -> Self {
        Self { apache: Apache::start(), ours: Ours::start(tempfile::tempdir().unwrap()) }
    }
}

/// The Apache Kafka node.
pub(crate) struct Apache {
    node: KafkaNode,
}

impl Apache {
    fn start() -> Self {
        let apache = Self { node: KafkaNode::start(&SETTINGS) };
        apache.side().until("producer ids are given", |side| {
            side.client.call(1, &InitProducerIdRequest::default()).error_code.is_ok()
        });
        apache
    }

    pub(crate) fn side(&self) -> Side {
        Side::new("Apache Kafka", self.node.address)
    }

    /// Shuts the node down cleanly, calls `change` on its data directory, and restarts it.
    pub(crate) fn restart(&self, change: impl FnOnce(&Path)) {
        self.node.control("pause");
        change(&self.node.dir.join("data"));
        self.node.control("resume");
    }
}

/// Highwater's broker, with its log in a temporary directory.
pub(crate) struct Ours {
    runtime: Runtime,
    running: Option<TestBroker>,
    address: SocketAddr,
    dir: TempDir,
}

impl Ours {
    fn start(dir: TempDir) -> Self {
        let runtime = Runtime::new().unwrap();
        let running = runtime.block_on(serve(dir.path()));
        Self { runtime, address: running.broker.local_addr(), running: Some(running), dir }
    }

    /// Returns the log directory.
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn log(&self) -> &Log {
        &self.running.as_ref().unwrap().log
    }

    pub(crate) fn side(&self) -> Side {
        Side::new("ours", self.address)
    }

    /// Shuts the broker down cleanly, calls `change` on its data directory, and restarts it.
    pub(crate) fn restart(&mut self, change: impl FnOnce(&Path)) {
        self.runtime.block_on(self.running.take().unwrap().shutdown());
        change(self.dir.path());
        let running = self.runtime.block_on(serve(self.dir.path()));
        self.address = running.broker.local_addr();
        self.running = Some(running);
    }
}

async fn serve(dir: &Path) -> TestBroker {
    let mut settings = BrokerSettings::default();
    settings.log.retention_interval = Duration::from_millis(500);
    settings.broker.node_id = NODE;
    TestBroker::start(dir, settings).await
}

/// A named connection to one of the two brokers.
pub(crate) struct Side {
    pub(crate) name: &'static str,
    pub(crate) client: Client,
}

impl Side {
    fn new(name: &'static str, address: SocketAddr) -> Self {
        Self { name, client: Client::connect(address) }
    }

    /// Creates a single-partition topic with unlimited retention, and waits until it is usable.
    pub(crate) fn topic(&mut self, name: &str, settings: &[(&str, &str)]) {
        let setting = |(name, value): (&str, &str)| CreatableTopicConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        let keep = ("retention.ms", "-1");
        let all = [keep].into_iter().chain(settings.iter().copied());
        let mut configs: Vec<CreatableTopicConfig> = Vec::new();
        for entry in all.map(setting) {
            configs.retain(|before| before.name != entry.name);
            configs.push(entry);
        }
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            configs,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let answer = self.client.call(7, &request);
        let made = &answer.topics[0];
        assert!(made.error_code.is_ok(), "{}: {name}: {:?}", self.name, made.error_message);
        self.until("the topic can be used", |side| side.list(11, name, -1).error_code.is_ok());
    }

    /// Produces to partition 0 with `acks=all`, and returns the base offset.
    pub(crate) fn produce(&mut self, topic: &str, records: Bytes) -> i64 {
        let appended = self.try_produce(topic, records);
        assert!(appended.error_code.is_ok(), "{}: {}", self.name, appended.error_code);
        appended.base_offset
    }

    pub(crate) fn try_produce(&mut self, topic: &str, records: Bytes) -> PartitionProduceResponse {
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: topic.to_owned(),
                partition_data: vec![PartitionProduceData { index: 0, records: Some(records) }],
            }],
            ..Default::default()
        };
        self.client.call(9, &request).responses.remove(0).partition_responses.remove(0)
    }

    /// Sends a ListOffsets request for partition 0.
    pub(crate) fn list(
        &mut self,
        version: i16,
        topic: &str,
        timestamp: i64,
    ) -> ListOffsetsPartitionResponse {
        self.list_as(version, topic, ListOffsetsPartition { timestamp, ..Default::default() }, 0)
    }

    /// Sends a ListOffsets request with the given partition entry and isolation level.
    pub(crate) fn list_as(
        &mut self,
        version: i16,
        topic: &str,
        asked: ListOffsetsPartition,
        isolation_level: i8,
    ) -> ListOffsetsPartitionResponse {
        let request = ListOffsetsRequest {
            isolation_level,
            topics: vec![ListOffsetsTopic { name: topic.to_owned(), partitions: vec![asked] }],
            timeout_ms: 30_000,
            ..Default::default()
        };
        self.client.call(version, &request).topics.remove(0).partitions.remove(0)
    }

    /// Polls until the condition holds. Panics after 30 seconds.
    pub(crate) fn until(&mut self, what: &str, mut so: impl FnMut(&mut Self) -> bool) {
        let deadline = Deadline::start();
        while !so(self) {
            deadline.pause(format_args!("{}: {what}", self.name));
        }
    }
}

/// Returns a response's offset, timestamp and leader epoch, or its error.
pub(crate) fn found(answer: &ListOffsetsPartitionResponse) -> Result<(i64, i64, i32), ErrorCode> {
    let found = (answer.offset, answer.timestamp, answer.leader_epoch);
    if answer.error_code.is_ok() {
        return Ok(found);
    }
    assert_eq!(found, (-1, -1, -1), "nothing beside an error");
    Err(answer.error_code)
}

/// Returns a name that no other test uses.
pub(crate) fn fresh(stem: &str) -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    format!("{stem}-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}
