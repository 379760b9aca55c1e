//! Frame once, send many: the connections to a stream that have asked for the same share their chunks.
//!
//! A chunk is made by a task of its own, so no client can hold up another. Who falls behind what is kept here has
//! its chunks made from the log again, and meets the others where one of theirs begins.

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

use super::chunk::{Chunk, Reading};
use super::log_status::LogStatusCache;
use crate::pipeline::stream_context::StreamContext;
use crate::position::query::{ConnectionRequest, Sending};
use crate::resource::qos::{OnGone, QualityOfService};

/// Bytes of chunks that are kept for each connection but one, and at most.
const KEPT_EACH: usize = 2 << 20;
const KEPT_MOST: usize = 32 << 20;
/// What a chunk is taken to weigh beside its text.
const OVERHEAD: usize = 4 << 10;
/// Nothing is kept of a trail that is quiet for so long.
const QUIET: Duration = Duration::from_secs(2);

/// What decides, beside its stream and where it stands, what a connection gets.
#[derive(PartialEq, Eq)]
pub(crate) struct Terms {
    topic: (Uuid, i32),
    /// In force when it was opened. What was read before a log was cut, which raises it, is for nobody who came after.
    leader_epoch: Option<i32>,
    sight: Option<Sight>,
    asked: (QualityOfService, Sending, OnGone),
}

impl Terms {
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

/// Connections of the same terms; each holds it once.
pub(crate) struct FanoutGroup {
    pub(crate) terms: Terms,
    pub(crate) log_status: LogStatusCache,
    shelf: Mutex<Shelf>,
}

/// A chunk that is made, or will be as long as somebody holds this.
pub(crate) struct Coming {
    pub(crate) from: Arc<Reading>,
    /// `None` where its task was ended.
    pub(crate) chunk: Shared<BoxFuture<'static, Option<Arc<Chunk>>>>,
}

#[derive(Default)]
struct Shelf {
    /// By the offset at which they begin.
    known: BTreeMap<i64, Vec<Weak<Coming>>>,
    /// Additions to `known` before what is no more is taken out of it.
    until_sweep: usize,
    /// The newest, each with its weight.
    kept: VecDeque<(Arc<Coming>, usize)>,
    bytes: usize,
}

impl FanoutGroup {
    pub(crate) fn new(terms: Terms) -> Arc<Self> {
        Arc::new(Self { terms, log_status: LogStatusCache::default(), shelf: Mutex::default() })
    }

    /// The next chunk of a connection that stands there.
    pub(crate) fn next(self: &Arc<Self>, from: &Arc<Reading>) -> Arc<Coming> {
        let mut shelf = self.shelf.lock();
        let known = shelf.known.get(&from.cursor.next()).into_iter().flatten().rev();
        let found = known.filter_map(Weak::upgrade).find(|it| it.serves(from));
        found.unwrap_or_else(|| shelf.note(Arc::new_cyclic(|own| self.begin(from, own.clone()))))
    }

    fn begin(self: &Arc<Self>, from: &Arc<Reading>, own: Weak<Coming>) -> Coming {
        let mut task = JoinSet::new();
        task.spawn(make(Arc::downgrade(self), from.clone(), own));
        let chunk = async move { task.join_next().await?.ok() };
        Coming { from: from.clone(), chunk: chunk.boxed().shared() }
    }
}

async fn make(group: Weak<FanoutGroup>, from: Arc<Reading>, own: Weak<Coming>) -> Arc<Chunk> {
    let meeting = |end| group.upgrade()?.shelf.lock().last_beginning(from.cursor.next(), end);
    let mut reading = Box::pin(Reading::clone(&from).read(|end| meeting(end).unwrap_or(end)));
    let chunk = match timeout(QUIET, &mut reading).await {
        Ok(chunk) => chunk,
        Err(_) => {
            if let Some(group) = group.upgrade() {
                group.shelf.lock().trim(0);
            }
            reading.await
        }
    };
    let room = KEPT_MOST.min(group.strong_count().saturating_sub(1) * KEPT_EACH);
    if let Some(group) = group.upgrade() {
        group.shelf.lock().keep(&own, chunk.bytes + OVERHEAD, room);
    }
    Arc::new(chunk)
}

impl Coming {
    /// What has failed is tried anew.
    fn serves(&self, from: &Reading) -> bool {
        let is_good = |chunk: Arc<Chunk>| chunk.next.is_ok();
        self.from.stands_with(from)
            && self.chunk.clone().now_or_never().is_none_or(|made| made.is_some_and(is_good))
    }
}

impl Shelf {
    fn note(&mut self, coming: Arc<Coming>) -> Arc<Coming> {
        self.known.entry(coming.from.cursor.next()).or_default().push(Arc::downgrade(&coming));
        self.until_sweep = self.until_sweep.checked_sub(1).unwrap_or_else(|| self.sweep());
        coming
    }

    /// How many offsets are left.
    fn sweep(&mut self) -> usize {
        self.known.values_mut().for_each(|all| all.retain(|it| it.strong_count() > 0));
        self.known.retain(|_, all| !all.is_empty());
        self.known.len()
    }

    /// The last offset above `from` and up to `end` at which a chunk begins.
    fn last_beginning(&self, from: i64, end: i64) -> Option<i64> {
        Some(*self.known.range(..=end).next_back()?.0).filter(|offset| *offset > from)
    }

    fn keep(&mut self, coming: &Weak<Coming>, weight: usize, room: usize) {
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
