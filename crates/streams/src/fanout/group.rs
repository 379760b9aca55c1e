//! Connections to a stream with the same options share their chunks, so each chunk is formatted
//! once and sent many times.
//!
//! Each chunk is built by its own task, so no client can block another. A client that falls behind
//! the cached chunks has its chunks rebuilt from the log, and rejoins the others at one of their
//! chunk boundaries.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use highwater_access::Sight;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;
use uuid::Uuid;

use super::chunk::{Chunk, ReadState};
use super::log_status::LogStatusCache;
use crate::pipeline::stream_context::StreamContext;
use crate::position::query::{ConnectionRequest, TransactionDelivery};
use crate::resource::qos::{OnGone, QualityOfService};

/// Cache size in bytes per connection beyond the first. `MAX_CACHE_BYTES` is the upper limit.
const CACHE_BYTES_PER_CONNECTION: usize = 2 << 20;
const MAX_CACHE_BYTES: usize = 32 << 20;
/// Estimated memory of a chunk in bytes, excluding its text.
const OVERHEAD: usize = 4 << 10;
/// The idle time of a trail after which the cache is emptied.
const QUIET: Duration = Duration::from_secs(2);

/// The key of a fan-out group: everything besides the stream and position that determines a
/// connection's output.
#[derive(PartialEq, Eq)]
pub(crate) struct FanoutKey {
    topic: (Uuid, i32),
    /// The leader epoch when the connection opened. Truncation raises the epoch, so later
    /// connections never share chunks read before it.
    leader_epoch: Option<i32>,
    sight: Option<Sight>,
    asked: (QualityOfService, TransactionDelivery, OnGone),
}

impl FanoutKey {
    pub(crate) fn of(
        context: &StreamContext,
        request: &ConnectionRequest,
        leader_epoch: Option<i32>,
    ) -> Self {
        let asked = (request.quality_of_service, request.transactions, request.on_gone);
        Self {
            topic: (context.topic_id, context.partitions),
            leader_epoch,
            sight: context.redaction.sight.clone(),
            asked,
        }
    }
}

/// The connections with equal `FanoutKey`. Each holds one reference, so the reference count is the
/// number of connections.
pub(crate) struct FanoutGroup {
    pub(crate) terms: FanoutKey,
    pub(crate) log_status: LogStatusCache,
    shelf: Mutex<ChunkCache>,
}

/// A chunk of formatted records that is built or being built. Dropping the last reference cancels
/// the work.
pub(crate) struct PendingChunk {
    pub(crate) from: Arc<ReadState>,
    /// Resolves to `None` if the task was aborted or panicked.
    pub(crate) chunk: Shared<BoxFuture<'static, Option<Arc<Chunk>>>>,
}

#[derive(Default)]
struct ChunkCache {
    /// The live chunks, by start offset.
    known: BTreeMap<i64, Vec<Weak<PendingChunk>>>,
    /// The number of insertions left before dead entries are removed from `known`.
    until_sweep: usize,
    /// The most recent chunks, each with its size in bytes.
    kept: VecDeque<(Arc<PendingChunk>, usize)>,
    bytes: usize,
}

impl FanoutGroup {
    pub(crate) fn new(terms: FanoutKey) -> Arc<Self> {
        Arc::new(Self { terms, log_status: LogStatusCache::default(), shelf: Mutex::default() })
    }

    /// Returns the next chunk for a connection at `from`, and starts building it if no matching
    /// chunk exists.
    pub(crate) fn next(self: &Arc<Self>, from: &Arc<ReadState>) -> Arc<PendingChunk> {
        let mut shelf = self.shelf.lock();
        let known = shelf.known.get(&from.cursor.next()).into_iter().flatten().rev();
        let found = known.filter_map(Weak::upgrade).find(|it| it.serves(from));
        found.unwrap_or_else(|| shelf.note(Arc::new_cyclic(|own| self.begin(from, own.clone()))))
    }

    fn begin(self: &Arc<Self>, from: &Arc<ReadState>, own: Weak<PendingChunk>) -> PendingChunk {
        let mut task = JoinSet::new();
        task.spawn(make(Arc::downgrade(self), from.clone(), own));
        let chunk = async move { task.join_next().await?.ok() };
        PendingChunk { from: from.clone(), chunk: chunk.boxed().shared() }
    }
}

async fn make(
    group: Weak<FanoutGroup>,
    from: Arc<ReadState>,
    own: Weak<PendingChunk>,
) -> Arc<Chunk> {
    let meeting = |end| group.upgrade()?.shelf.lock().last_beginning(from.cursor.next(), end);
    let mut reading = Box::pin(ReadState::clone(&from).read(|end| meeting(end).unwrap_or(end)));
    let chunk = match timeout(QUIET, &mut reading).await {
        Ok(chunk) => chunk,
        Err(_) => {
            if let Some(group) = group.upgrade() {
                group.shelf.lock().trim(0);
            }
            reading.await
        }
    };
    let room =
        MAX_CACHE_BYTES.min(group.strong_count().saturating_sub(1) * CACHE_BYTES_PER_CONNECTION);
    if let Some(group) = group.upgrade() {
        group.shelf.lock().keep(&own, chunk.bytes + OVERHEAD, room);
    }
    Arc::new(chunk)
}

impl PendingChunk {
    /// Returns true if this chunk can be used for `from`. A failed chunk is not reused, so that the
    /// read is retried.
    fn serves(&self, from: &ReadState) -> bool {
        let is_good = |chunk: Arc<Chunk>| chunk.next.is_ok();
        self.from.stands_with(from)
            && self.chunk.clone().now_or_never().is_none_or(|made| made.is_some_and(is_good))
    }
}

impl ChunkCache {
    fn note(&mut self, coming: Arc<PendingChunk>) -> Arc<PendingChunk> {
        self.known.entry(coming.from.cursor.next()).or_default().push(Arc::downgrade(&coming));
        self.until_sweep = self.until_sweep.checked_sub(1).unwrap_or_else(|| self.sweep());
        coming
    }

    /// Removes dead entries and returns the number of remaining offsets.
    fn sweep(&mut self) -> usize {
        self.known.values_mut().for_each(|all| all.retain(|it| it.strong_count() > 0));
        self.known.retain(|_, all| !all.is_empty());
        self.known.len()
    }

    /// Returns the highest offset above `from` and up to `end` at which a chunk starts.
    fn last_beginning(&self, from: i64, end: i64) -> Option<i64> {
        Some(*self.known.range(..=end).next_back()?.0).filter(|offset| *offset > from)
    }

    fn keep(&mut self, coming: &Weak<PendingChunk>, weight: usize, room: usize) {
        let Some(coming) = coming.upgrade() else { return };
        self.kept.push_back((coming, weight));
        self.bytes += weight;
        self.trim(room);
    }

    fn trim(&mut self, room: usize) {
        while let Some((_, weight)) = self.kept.pop_front_if(|_| self.bytes > room) {
            self.bytes -= weight;
        }
    }
}
