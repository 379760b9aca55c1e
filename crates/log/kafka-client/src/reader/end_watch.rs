//! Watches partition watermarks with one long poll per broker, shared by all watchers.
//!
//! A broker processes one request per connection at a time, so the long poll has a dedicated
//! connection, and one request covers all watched partitions. Adding a partition closes the
//! connection and starts a new poll that includes it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use highwater_net::{Backoff, Throttle};
use highwater_protocol::{
    ErrorCode, FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::fetch;
use super::list_offsets;
use crate::KafkaError;
use crate::network::cluster::{Cluster, Failure};
use crate::network::connection::{CallError, Connection};
use crate::reader::{Fetched, OffsetSpec, Watermarks};

/// Maximum wait of a long poll. A watermark that moves without new records, such as the log start
/// offset, is noticed within this time.
const MAX_POLL_WAIT: Duration = Duration::from_millis(500);

/// Pause between long polls when responses arrive quickly, so that a burst of appends is reported
/// together. It applies after more than `BURST` responses within this duration.
const BURST_PAUSE: Duration = Duration::from_millis(1);
const BURST: u32 = 3;

/// Maximum bytes per partition in a long poll response. After a response of at least half this
/// size, the next poll is delayed by `BURST_PAUSE`.
const POLLED_BYTES: i32 = 32 << 10;

/// Maximum age at which records received by a long poll may be returned without a new fetch. Older
/// records could belong to a topic that has since been recreated.
const MAX_POLLED_AGE: Duration = Duration::from_millis(50);

type Partition = (String, i32);

/// The partitions that are watched.
#[derive(Debug)]
pub(super) struct Watches {
    cluster: Arc<Cluster>,
    state: Mutex<WatchState>,
}

#[derive(Debug, Default)]
struct WatchState {
    watched: HashMap<Partition, WatchedPartition>,
    /// A wake-up signal for each broker's long poll task, by broker address. It is triggered when a
    /// partition is added to that poll.
    polls: HashMap<String, Arc<Notify>>,
}

#[derive(Debug)]
struct WatchedPartition {
    watchers: watch::Sender<Watermarks>,
    /// Address of the broker whose poll covers this partition.
    address: String,
    polled: Option<PolledRecords>,
}

/// The records of one partition that the latest long poll returned.
#[derive(Clone, Debug)]
struct PolledRecords {
    /// The offset that the poll asked for.
    from: i64,
    at: Instant,
    data: PartitionData,
}

impl PolledRecords {
    fn of(key: &Partition, data: PartitionData, asked: &[(Partition, i64)]) -> Option<Self> {
        if size_of_records(&data) == 0 {
            return None;
        }
        let from = asked.iter().find(|(partition, _)| partition == key)?.1;
        Some(Self { from, at: Instant::now(), data })
    }
}

impl Watches {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, state: Mutex::default() }
    }

    /// Returns a receiver of a partition's watermarks.
    pub(super) async fn watch(
        self: &Arc<Self>,
        topic: &str,
        partition: i32,
    ) -> Result<watch::Receiver<Watermarks>, KafkaError> {
        let key = (topic.to_owned(), partition);
        if let Some(watched) = self.state.lock().watched.get(&key) {
            return Ok(watched.watchers.subscribe());
        }
        let cluster = &*self.cluster;
        let watermarks = cluster.persist(|| fetch_watermarks(cluster, topic, partition)).await?;
        let leader = cluster.persist(|| cluster.leader(topic, partition)).await?;
        Ok(self.add(key, watermarks, leader.address))
    }

    /// Returns a partition's records from `offset` on, if the latest long poll has already received
    /// them.
    pub(super) fn polled(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        now: Instant,
    ) -> Option<Fetched> {
        let key = (topic.to_owned(), partition);
        let PolledRecords { from, at, data } =
            self.state.lock().watched.get(&key)?.polled.clone()?;
        if offset < from
            || offset >= data.high_watermark
            || now.saturating_duration_since(at) > MAX_POLLED_AGE
        {
            return None;
        }
        fetch::committed(data, offset, POLLED_BYTES)
            .map(|extracted| extracted.fetched)
            .ok()
            .filter(|fetched| fetched.next_offset > offset)
    }

    /// Adds a partition, or subscribes to it if another watcher added it first.
    fn add(
        self: &Arc<Self>,
        key: Partition,
        watermarks: Watermarks,
        address: String,
    ) -> watch::Receiver<Watermarks> {
        let mut state = self.state.lock();
        match state.watched.entry(key) {
            Entry::Occupied(watched) => watched.get().watchers.subscribe(),
            Entry::Vacant(slot) => {
                let (watchers, receiver) = watch::channel(watermarks);
                slot.insert(WatchedPartition { watchers, address: address.clone(), polled: None });
                self.add_to_poll(&mut state, address);
                receiver
            }
        }
    }

    /// Notifies a broker's poll of a new partition, starting the poll if necessary.
    fn add_to_poll(self: &Arc<Self>, state: &mut WatchState, address: String) {
        match state.polls.entry(address) {
            Entry::Occupied(poll) => poll.get().notify_one(),
            Entry::Vacant(slot) => {
                let poll = LongPoll::new(Arc::clone(self), slot.key().clone());
                slot.insert(Arc::clone(&poll.added));
                tokio::spawn(poll.run());
            }
        }
    }

    /// Returns the watched partitions of the broker at `address`, each with its last stable offset.
    /// Partitions that no longer have a watcher are removed first.
    ///
    /// If the result is empty, the broker's long poll is unregistered and its task must exit.
    fn polled_by(&self, address: &str) -> Vec<(Partition, i64)> {
        let mut state = self.state.lock();
        state.watched.retain(|_, watched| watched.watchers.receiver_count() > 0);
        let polled = state.watched.iter().filter(|(_, watched)| watched.address == address);
        let partitions: Vec<_> = polled
            .map(|(key, watched)| (key.clone(), watched.watchers.borrow().last_stable))
            .collect();
        if partitions.is_empty() {
            state.polls.remove(address);
        }
        partitions
    }

    /// Sends a partition's watermarks to its watchers, and stores any records that the long poll
    /// returned. Returns true if the watermarks changed.
    fn publish(
        &self,
        key: &Partition,
        watermarks: Watermarks,
        polled: Option<PolledRecords>,
    ) -> bool {
        let mut state = self.state.lock();
        let Some(watched) = state.watched.get_mut(key) else { return false };
        watched.polled = polled;
        watched
            .watchers
            .send_if_modified(|current| std::mem::replace(current, watermarks) != watermarks)
    }

    /// Looks up the leader and watermarks again for a partition whose poll failed.
    async fn find_again(self: &Arc<Self>, key: &Partition) -> Result<(), Failure> {
        let (topic, partition) = key;
        let watermarks = fetch_watermarks(&self.cluster, topic, *partition).await?;
        let leader = self.cluster.leader(topic, *partition).await?;
        self.publish(key, watermarks, None);
        self.assign(key, leader.address);
        Ok(())
    }

    /// Stops watching a partition after a permanent error, such as deletion. Its receivers see a
    /// closed channel.
    fn stop_watching(&self, key: &Partition, error: &KafkaError) {
        tracing::warn!(topic = key.0, partition = key.1, %error, "stopped watching a partition's end offset");
        self.state.lock().watched.remove(key);
    }

    fn assign(self: &Arc<Self>, key: &Partition, address: String) {
        let mut state = self.state.lock();
        let Some(watched) = state.watched.get_mut(key) else { return };
        if watched.address != address {
            watched.address.clone_from(&address);
            self.add_to_poll(&mut state, address);
        }
    }
}

/// Fetches a partition's watermarks over a pooled connection.
async fn fetch_watermarks(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
) -> Result<Watermarks, Failure> {
    let latest = list_offsets::list(cluster, topic, partition, OffsetSpec::Latest).await?;
    let offset = latest.map_or(0, |latest| latest.offset);
    Ok(fetch::fetch(cluster, topic, partition, offset, 1).await?.watermarks)
}

/// The long poll of one broker. It ends when none of the broker's partitions is watched.
struct LongPoll {
    watches: Arc<Watches>,
    address: String,
    added: Arc<Notify>,
    connection: Option<Connection>,
    backoff: Backoff,
    response_throttle: Throttle,
}

impl LongPoll {
    fn new(watches: Arc<Watches>, address: String) -> Self {
        let added = Arc::new(Notify::new());
        let backoff = Backoff::default();
        Self {
            watches,
            address,
            added,
            connection: None,
            backoff,
            response_throttle: Throttle::new(BURST, BURST_PAUSE),
        }
    }

    async fn run(mut self) {
        loop {
            let partitions = self.watches.polled_by(&self.address);
            if partitions.is_empty() {
                return;
            }
            let pause = self.poll_once(&partitions).await;
            // Even a sleep of zero lasts until the timer's next tick.
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }

    /// Sends one long poll request and returns the delay before the next one. If the broker
    /// responds early with no changes, the delay grows, which prevents a busy loop.
    async fn poll_once(&mut self, partitions: &[(Partition, i64)]) -> Duration {
        let began = Instant::now();
        let added = Arc::clone(&self.added);
        let answer = tokio::select! {
            answer = self.ask(partitions) => answer,
            () = added.notified() => {
                // Closing the connection abandons the pending poll, which lacks the new partition.
                self.connection = None;
                return Duration::ZERO;
            }
        };
        let is_large = answer.as_ref().is_ok_and(is_large);
        match answer {
            Ok(answer) => match self.handle_response(partitions, answer).await {
                PollOutcome::Some => {
                    self.backoff.reset();
                    if is_large {
                        BURST_PAUSE
                    } else {
                        self.response_throttle.pause(Instant::now())
                    }
                }
                PollOutcome::None if began.elapsed() >= MAX_POLL_WAIT / 2 => {
                    self.backoff.reset();
                    Duration::ZERO
                }
                PollOutcome::None | PollOutcome::Failed => self.backoff.next_delay(),
            },
            Err(error) => {
                tracing::debug!(address = self.address, %error, "lost the broker connection used to watch end offsets");
                self.connection = None;
                self.find_again(partitions.iter().map(|(key, _)| key)).await;
                self.backoff.next_delay()
            }
        }
    }

    async fn ask(&mut self, partitions: &[(Partition, i64)]) -> Result<FetchResponse, CallError> {
        let cluster = &self.watches.cluster;
        let limits = &cluster.limits;
        let security = &cluster.bootstrap().security;
        let connection = match self.connection.take().filter(|open| !open.is_closed()) {
            Some(connection) => connection,
            None => Connection::open(&self.address, limits, security).await?,
        };
        let connection: &Connection = self.connection.insert(connection);
        let poll = request(partitions);
        let answer = connection.call_within(&poll, MAX_POLL_WAIT + limits.request);
        cluster.unless_removed(connection, answer).await
    }

    /// Sends the watermarks in a fetch response to their watchers. For partitions with an error,
    /// looks up the leader and watermarks again.
    async fn handle_response(
        &self,
        partitions: &[(Partition, i64)],
        answer: FetchResponse,
    ) -> PollOutcome {
        let mut failed = Vec::new();
        let mut has_changed = false;
        for topic in answer.responses {
            for data in topic.partitions {
                let key = (topic.topic.clone(), data.partition_index);
                match data.error_code {
                    ErrorCode::NONE => {
                        let watermarks = fetch::watermarks(&data);
                        has_changed |= self.watches.publish(
                            &key,
                            watermarks,
                            PolledRecords::of(&key, data, partitions),
                        );
                    }
                    _ => failed.push(key),
                }
            }
        }

        if !answer.error_code.is_ok() {
            failed = partitions.iter().map(|(key, _)| key.clone()).collect();
        }

        self.find_again(failed.iter()).await;
        if has_changed {
            PollOutcome::Some
        } else if failed.is_empty() {
            PollOutcome::None
        } else {
            PollOutcome::Failed
        }
    }

    /// Looks up the leader and watermarks again for partitions whose long poll failed. The leader
    /// may have moved, or the log may have been truncated below the fetch offset.
    async fn find_again(&self, failed: impl Iterator<Item = &Partition>) {
        for key in failed {
            match self.watches.find_again(key).await {
                Ok(()) => {}
                Err(Failure::Final(error)) => self.watches.stop_watching(key, &error),
                // The remaining partitions would fail too. The next round retries them.
                Err(Failure::Transient(error)) => {
                    tracing::debug!(topic = key.0, partition = key.1, %error, "could not get a partition's end offset; retrying");
                    return;
                }
            }
        }
    }
}

fn size_of_records(data: &PartitionData) -> usize {
    data.records.clone().map_or(0, |records| records.into_bytes().len())
}

fn is_large(answer: &FetchResponse) -> bool {
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(size_of_records).sum::<usize>() >= POLLED_BYTES as usize / 2
}

/// The outcome of one poll.
enum PollOutcome {
    /// Some watermarks changed.
    Some,
    /// No watermark changed, and no partition failed.
    None,
    /// No watermark changed, and some partition failed.
    Failed,
}

/// Builds the long poll's Fetch request, which waits for records after each partition's last stable
/// offset. The broker returns the first batch even if it exceeds the size limit (KIP-74).
fn request(partitions: &[(Partition, i64)]) -> FetchRequest {
    let mut topics: HashMap<&str, Vec<FetchPartition>> = HashMap::new();
    for ((topic, partition), fetch_offset) in partitions {
        topics.entry(topic).or_default().push(FetchPartition {
            partition: *partition,
            fetch_offset: *fetch_offset,
            partition_max_bytes: POLLED_BYTES,
            ..Default::default()
        });
    }

    let topics = topics
        .into_iter()
        .map(|(topic, partitions)| FetchTopic { topic: topic.to_owned(), partitions })
        .collect();
    FetchRequest {
        max_wait_ms: i32::try_from(MAX_POLL_WAIT.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        ..fetch::request(topics, 4 * POLLED_BYTES)
    }
}
