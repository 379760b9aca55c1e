//! Shares formatted records among the connections that read a stream with the same options. Each
//! chunk of records is formatted once and sent many times.
//!
//! Each chunk is built by its own task, so no client can block another. If a client is too slow to
//! use the cached chunks, its chunks are rebuilt from the log. The client shares chunks again once
//! it reaches an offset at which a shared chunk starts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use highwater_access::VisibleColumns;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;
use uuid::Uuid;

use super::chunk::{Chunk, ReadState};
use super::log_status::LogStatusCache;
use crate::pipeline::stream_context::StreamContext;
use crate::position::query::{ConnectionRequest, TransactionDelivery};
use crate::position::shard::Shard;
use crate::resource::contract::ContractHash;
use crate::resource::qos::{OnGone, QualityOfService};

/// The number of bytes by which the shared cache of formatted records may grow for each connection
/// after the first. The total is capped at `MAX_CACHE_BYTES`.
const CACHE_BYTES_PER_CONNECTION: usize = 2 << 20;
const MAX_CACHE_BYTES: usize = 32 << 20;
/// The estimated memory overhead in bytes of one cached chunk of records, in addition to its JSON
/// text.
const CHUNK_OVERHEAD_BYTES: usize = 4 << 10;
/// The cache of formatted records is emptied when no new record has arrived for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The options that determine a connection's output. Connections to one stream share formatted
/// records only if their keys are equal.
#[derive(PartialEq, Eq)]
pub(crate) struct FanoutKey {
    /// It differs between connections if the file with the mask key has changed.
    contract: ContractHash,
    topic: (Uuid, i32),
    /// The partition's leader epoch when the connection opened.
    ///
    /// Truncating the log raises the epoch. A connection opened after a truncation therefore never
    /// receives cached records from before the truncation.
    leader_epoch: Option<i32>,
    sight: Option<VisibleColumns>,
    shard: Option<Shard>,
    delivery_options: (QualityOfService, TransactionDelivery, OnGone),
}

impl FanoutKey {
    pub(crate) fn of(
        context: &StreamContext,
        request: &ConnectionRequest,
        leader_epoch: Option<i32>,
    ) -> Self {
        let delivery_options = (request.quality_of_service, request.transactions, request.on_gone);
        Self {
            contract: context.contract,
            topic: (context.topic_id, context.partitions),
            leader_epoch,
            sight: context.redaction.sight.clone(),
            shard: context.shard,
            delivery_options,
        }
    }
}

/// A group of connections that have equal options (`FanoutKey`) and therefore share formatted
/// records.
///
/// Each connection holds one `Arc` of the group, so the reference count is the number of
/// connections.
pub(crate) struct FanoutGroup {
    pub(crate) key: FanoutKey,
    pub(crate) log_status: LogStatusCache,
    cache: Mutex<ChunkCache>,
}

/// A chunk of formatted records that is built or being built. Dropping the last reference cancels
/// the work.
pub(crate) struct PendingChunk {
    pub(crate) from: Arc<ReadState>,
    /// A future that yields the chunk, or `None` if the task that builds the chunk was aborted or
    /// panicked.
    pub(crate) chunk: Shared<BoxFuture<'static, Option<Arc<Chunk>>>>,
}

#[derive(Default)]
struct ChunkCache {
    /// Weak references to the chunks that are in use or cached, keyed by each chunk's start offset.
    by_start_offset: BTreeMap<i64, Vec<Weak<PendingChunk>>>,
    /// The number of insertions left until the weak references to dropped chunks are removed from
    /// `by_start_offset`.
    until_sweep: usize,
    /// The most recently built chunks of formatted records, which are cached for slower
    /// connections. Each is paired with its size in bytes.
    recent: VecDeque<(Arc<PendingChunk>, usize)>,
    bytes: usize,
}

impl FanoutGroup {
    pub(crate) fn new(key: FanoutKey) -> Arc<Self> {
        Arc::new(Self { key, log_status: LogStatusCache::default(), cache: Mutex::default() })
    }

    /// Returns the next chunk of formatted records for a connection whose read state is `from`.
    /// Starts building the chunk unless a matching one already exists.
    pub(crate) fn next(self: &Arc<Self>, from: &Arc<ReadState>) -> Arc<PendingChunk> {
        let mut cache = self.cache.lock();
        let candidates = cache.by_start_offset.get(&from.cursor.next()).into_iter().flatten().rev();
        let found = candidates.filter_map(Weak::upgrade).find(|it| it.serves(from));
        found
            .unwrap_or_else(|| cache.register(Arc::new_cyclic(|own| self.begin(from, own.clone()))))
    }

    /// Spawns the task that builds a chunk. `own` refers to the `PendingChunk` that is returned.
    fn begin(self: &Arc<Self>, from: &Arc<ReadState>, own: Weak<PendingChunk>) -> PendingChunk {
        // A `JoinSet` aborts its task when it is dropped.
        let mut task = JoinSet::new();
        task.spawn(build_chunk(Arc::downgrade(self), from.clone(), own));
        let chunk = async move { task.join_next().await?.ok() };
        PendingChunk { from: from.clone(), chunk: chunk.boxed().shared() }
    }
}

/// Builds the chunk that starts at `from`, and caches it for slower connections.
async fn build_chunk(
    group: Weak<FanoutGroup>,
    from: Arc<ReadState>,
    own: Weak<PendingChunk>,
) -> Arc<Chunk> {
    // The chunk ends where a known chunk starts, so that a slow connection shares chunks again.
    let shared_start =
        |end| group.upgrade()?.cache.lock().last_start_offset(from.cursor.next(), end);
    let mut reading =
        Box::pin(ReadState::clone(&from).read(|end| shared_start(end).unwrap_or(end)));
    let chunk = match timeout(IDLE_TIMEOUT, &mut reading).await {
        Ok(chunk) => chunk,
        Err(_) => {
            if let Some(group) = group.upgrade() {
                group.cache.lock().trim(0);
            }
            reading.await
        }
    };

    // A single connection shares nothing, so it gets no cache.
    let capacity =
        MAX_CACHE_BYTES.min(group.strong_count().saturating_sub(1) * CACHE_BYTES_PER_CONNECTION);
    if let Some(group) = group.upgrade() {
        group.cache.lock().retain_chunk(&own, chunk.bytes + CHUNK_OVERHEAD_BYTES, capacity);
    }
    Arc::new(chunk)
}

impl PendingChunk {
    /// Returns true if a connection whose read state is `from` can send this chunk next. A chunk
    /// whose read failed is not reused, so that the read is retried.
    fn serves(&self, from: &ReadState) -> bool {
        let is_good = |chunk: Arc<Chunk>| chunk.next.is_ok();
        self.from.is_equivalent_to(from)
            && self.chunk.clone().now_or_never().is_none_or(|made| made.is_some_and(is_good))
    }
}

impl ChunkCache {
    /// Makes a new chunk available to the other connections, and returns it.
    fn register(&mut self, pending: Arc<PendingChunk>) -> Arc<PendingChunk> {
        self.by_start_offset
            .entry(pending.from.cursor.next())
            .or_default()
            .push(Arc::downgrade(&pending));
        self.until_sweep = self.until_sweep.checked_sub(1).unwrap_or_else(|| self.sweep());
        pending
    }

    /// Removes the weak references to chunks that were dropped. Returns the number of start offsets
    /// that still have a chunk.
    fn sweep(&mut self) -> usize {
        for chunks in self.by_start_offset.values_mut() {
            chunks.retain(|chunk| chunk.strong_count() > 0);
        }
        self.by_start_offset.retain(|_, all| !all.is_empty());
        self.by_start_offset.len()
    }

    /// Returns the highest start offset of a known chunk that is greater than `from` and at most
    /// `end`.
    fn last_start_offset(&self, from: i64, end: i64) -> Option<i64> {
        Some(*self.by_start_offset.range(..=end).next_back()?.0).filter(|offset| *offset > from)
    }

    /// Caches a finished chunk, and evicts the oldest chunks until at most `capacity` bytes remain.
    fn retain_chunk(&mut self, pending: &Weak<PendingChunk>, weight: usize, capacity: usize) {
        let Some(pending) = pending.upgrade() else { return };
        self.recent.push_back((pending, weight));
        self.bytes += weight;
        self.trim(capacity);
    }

    fn trim(&mut self, capacity: usize) {
        while let Some((_, weight)) = self.recent.pop_front_if(|_| self.bytes > capacity) {
            self.bytes -= weight;
        }
    }
}
