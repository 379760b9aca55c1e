//! Keeps track of the existing streams, their connections and the consumer names in use. Stream
//! definitions are stored in a topic.
//!
//! This module may import from every module folder of the crate except `session` and `api`.

pub(crate) mod consumers;
pub(crate) mod lease;
pub(crate) mod store;
pub(crate) mod validate_topic;
mod warnings;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use axum::http::StatusCode;
use highwater_kafka_client::Watermarks;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::api_error::ApiError;
use crate::config::Limits;
use crate::fanout::group::{FanoutGroup, FanoutKey};
use crate::position::query::ConnectionRequest;
use crate::position::shard::Shard;
use crate::resource::Resource;
use crate::resource::qos::QualityOfService;
use crate::source::look_back::LookBackCache;
use crate::time;
use consumers::ConsumerPosition;
use store::{Creation, Restored, Unreadable};
pub(crate) use warnings::Checker;

/// A stream's state, as broadcast to its connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Notice {
    /// The stream is running.
    Open,
    /// The configuration has changed.
    Reconfigured,
    /// The stream was deleted.
    Deleted,
    /// The server is shutting down.
    Stopping,
}

/// A data stream with its configuration and connections. Changing the configuration replaces this
/// value with a new `Stream`.
pub(crate) struct Stream {
    pub(crate) name: String,
    pub(crate) resource: Resource,
    pub(crate) creation: Creation,
    pub(crate) checker: Checker,
    pub(crate) look_back: LookBackCache,
    notice: watch::Sender<Notice>,
    sessions: Mutex<BTreeMap<u64, Arc<SessionStatus>>>,
    /// The positions of the listed consumers that have connected, by name.
    positions: Mutex<BTreeMap<String, ConsumerPosition>>,
    groups: Mutex<Vec<Weak<FanoutGroup>>>,
}

/// The status of one connection, as reported by the status endpoint.
#[derive(Debug)]
pub(crate) struct SessionStatus {
    pub(crate) id: u64,
    pub(crate) since: String,
    pub(crate) begin: &'static str,
    pub(crate) consumer: Option<String>,
    pub(crate) shard: Option<Shard>,
    pub(crate) quality_of_service: QualityOfService,
    pub(crate) progress: Mutex<Progress>,
    pub(crate) watermarks: Mutex<Option<watch::Receiver<Watermarks>>>,
}

/// A connection's delivery progress.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// Offset of the last record sent.
    pub(crate) last_sent: Option<i64>,
    /// Next offset to read.
    pub(crate) next: i64,
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    pub(crate) suppressed: u64,
    /// The time and offset at which the connection fell behind, or None if it has caught up.
    behind: Option<(Instant, i64)>,
    /// The rate, in offsets per second, at which the connection read the last time that it was
    /// behind. `None` if it has never been behind long enough to measure.
    pub(crate) drain_rate: Option<f64>,
}

impl Progress {
    /// Minimum time in seconds over which a connection's catch-up rate is measured. A shorter
    /// measurement would only show how fast the network buffers fill.
    const MIN_RATE_SECONDS: f64 = 5.0;

    /// Records the next offset to read, and measures the catch-up rate while the client is behind.
    pub(crate) fn reach(&mut self, next: i64, is_drained: bool) {
        self.next = next;
        if is_drained {
            self.behind = None;
            return;
        }
        let (since, from) = *self.behind.get_or_insert_with(|| (Instant::now(), next));
        let seconds =
            Some(since.elapsed().as_secs_f64()).filter(|it| *it >= Self::MIN_RATE_SECONDS);
        self.drain_rate = seconds.map(|seconds| (next - from) as f64 / seconds).or(self.drain_rate);
    }
}

impl SessionStatus {
    /// Returns the number of offsets between the read position and the last stable offset, or
    /// `None` if unknown.
    pub(crate) fn lag(&self) -> Option<i64> {
        let last_stable = self.watermarks.lock().as_ref()?.borrow().last_stable;
        Some((last_stable - self.progress.lock().next).max(0))
    }
}

impl Stream {
    pub(crate) fn new(name: &str, resource: Resource, creation: Creation) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            resource,
            creation,
            checker: Checker::default(),
            look_back: LookBackCache::default(),
            notice: watch::Sender::new(Notice::Open),
            sessions: Mutex::default(),
            positions: Mutex::default(),
            groups: Mutex::default(),
        })
    }

    pub(crate) fn notice(&self) -> watch::Receiver<Notice> {
        self.notice.subscribe()
    }

    pub(crate) fn sessions(&self) -> Vec<Arc<SessionStatus>> {
        self.sessions.lock().values().cloned().collect()
    }

    /// Returns the fan-out group (connections that share formatted records) for this key, and
    /// creates it if necessary.
    pub(crate) fn group(&self, key: FanoutKey) -> Arc<FanoutGroup> {
        let mut all = self.groups.lock();
        all.retain(|group| group.strong_count() > 0);
        let found = all.iter().filter_map(Weak::upgrade).find(|group| group.key == key);
        found.unwrap_or_else(|| {
            let group = FanoutGroup::new(key);
            all.push(Arc::downgrade(&group));
            group
        })
    }

    /// Returns the gauge of this stream's open connections.
    pub(crate) fn gauge(&self) -> metrics::Gauge {
        metrics::gauge!("highwater_stream_sessions", "stream" => self.name.clone())
    }

    fn end(&self, notice: Notice) {
        self.notice.send_replace(notice);
    }
}

/// All streams, by name.
pub(crate) struct Registry {
    limits: Limits,
    streams: RwLock<BTreeMap<String, Arc<Stream>>>,
    /// Stored streams that this release cannot read, by name.
    unreadable: RwLock<BTreeMap<String, Unreadable>>,
    next_session: AtomicU64,
    /// The number of open connections across all streams.
    open: watch::Sender<usize>,
}

impl Registry {
    pub(crate) fn new(limits: Limits, restored: Restored) -> Self {
        let named = |stream: Arc<Stream>| (stream.name.clone(), stream);
        let streams = restored.streams.into_iter().map(named).collect();
        let named = |unreadable: Unreadable| (unreadable.stream.clone(), unreadable);
        let unreadable = restored.unreadable.into_iter().map(named).collect();
        Self {
            limits,
            streams: RwLock::new(streams),
            unreadable: RwLock::new(unreadable),
            next_session: AtomicU64::new(1),
            open: watch::Sender::new(0),
        }
    }

    pub(crate) fn all(&self) -> Vec<Arc<Stream>> {
        self.streams.read().values().cloned().collect()
    }

    pub(crate) fn unreadable(&self) -> Vec<Unreadable> {
        self.unreadable.read().values().cloned().collect()
    }

    /// Returns the stream with this name.
    ///
    /// # Errors
    /// Fails if the stream does not exist or its definition is unreadable.
    pub(crate) fn get(&self, name: &str) -> Result<Arc<Stream>, ApiError> {
        if let Some(unreadable) = self.unreadable.read().get(name) {
            return Err(unreadable.error());
        }
        self.streams.read().get(name).cloned().ok_or_else(|| ApiError::not_found(name))
    }

    /// Checks that a stream with this name is stored, whether or not it is readable.
    ///
    /// # Errors
    /// Fails if there is no such stream.
    pub(crate) fn check_exists(&self, name: &str) -> Result<(), ApiError> {
        let is_unreadable = self.unreadable.read().contains_key(name);
        if is_unreadable { Ok(()) } else { self.get(name).map(drop) }
    }

    /// Returns true if the stream limit has been reached.
    pub(crate) fn is_full(&self) -> bool {
        self.streams.read().len() + self.unreadable.read().len() >= self.limits.streams
    }

    /// Adds or replaces a stream. The connections of a replaced stream are closed.
    pub(crate) fn put(&self, stream: Arc<Stream>) {
        let before = self.streams.write().insert(stream.name.clone(), stream);
        if let Some(before) = before {
            before.end(Notice::Reconfigured);
        }
    }

    pub(crate) fn remove(&self, name: &str) {
        self.unreadable.write().remove(name);
        let before = self.streams.write().remove(name);
        if let Some(before) = before {
            before.end(Notice::Deleted);
        }
    }

    /// Synchronizes the registry with the stored streams. Connections to unchanged streams stay
    /// open.
    pub(crate) fn follow(&self, stored: Restored) {
        let is_stored = |name: &str| stored.streams.iter().any(|stream| stream.name == name);
        self.all()
            .iter()
            .filter(|it| !is_stored(&it.name))
            .for_each(|gone| self.remove(&gone.name));
        let named = |unreadable: Unreadable| (unreadable.stream.clone(), unreadable);
        *self.unreadable.write() = stored.unreadable.into_iter().map(named).collect();
        for stream in stored.streams {
            let is_same = |known: Arc<Stream>| {
                known.resource == stream.resource && known.creation == stream.creation
            };
            if !self.get(&stream.name).is_ok_and(is_same) {
                self.put(stream);
            }
        }
    }

    /// Ends all connections and waits until they are closed.
    pub(crate) async fn stop(&self) {
        self.all().iter().for_each(|stream| stream.end(Notice::Stopping));
        let mut open = self.open.subscribe();
        // `self` owns the sender, so the channel cannot close. Sessions apply their own close
        // timeouts.
        let closed = open.wait_for(|open| *open == 0);
        let bound = self.limits.close_wait * 2;
        if tokio::time::timeout(bound, closed).await.is_err() {
            tracing::warn!("some stream connections did not close in time");
        }
    }

    /// Admits a new connection and counts it toward the connection limit.
    ///
    /// # Errors
    /// Fails if the limit is reached. Also fails during shutdown, because a client that reconnects
    /// immediately would delay the shutdown.
    pub(crate) fn admit(
        self: &Arc<Self>,
        stream: &Arc<Stream>,
        request: &ConnectionRequest,
    ) -> Result<Admission, ApiError> {
        if *stream.notice.borrow() == Notice::Stopping {
            return Err(stopping());
        }

        let admitted = self.open.send_if_modified(|open| {
            let admitted = *open < self.limits.sessions;
            *open += usize::from(admitted);
            admitted
        });
        if !admitted {
            return Err(too_many(&stream.name, &self.limits));
        }

        let status = Arc::new(SessionStatus {
            id: self.next_session.fetch_add(1, Ordering::Relaxed),
            since: time::now(),
            begin: request.begin.name(),
            consumer: request.consumer.clone(),
            shard: request.shard,
            quality_of_service: request.quality_of_service,
            progress: Mutex::default(),
            watermarks: Mutex::default(),
        });
        stream.sessions.lock().insert(status.id, status.clone());
        stream.gauge().increment(1.0);
        Ok(Admission { registry: self.clone(), stream: stream.clone(), status })
    }
}

fn stopping() -> ApiError {
    ApiError::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "server_stopping",
        "the server is stopping",
        "reconnect in a few seconds with the pos of the last record that you processed",
    )
}

fn too_many(stream: &str, limits: &Limits) -> ApiError {
    ApiError::new(
        StatusCode::TOO_MANY_REQUESTS,
        "too_many_connections",
        format!(
            "cannot connect to stream {stream}: the server-wide limit of {} connections is reached",
            limits.sessions
        ),
        "close a connection, or raise streams.max_connections",
    )
}

/// A guard that counts one connection toward the server's connection limit until it is dropped.
pub(crate) struct Admission {
    registry: Arc<Registry>,
    pub(crate) stream: Arc<Stream>,
    pub(crate) status: Arc<SessionStatus>,
}

impl Admission {
    /// Removes the connection from the stream's status. The connection counts toward the connection
    /// limit until its socket is closed.
    pub(crate) fn leave(&self) {
        if self.stream.sessions.lock().remove(&self.status.id).is_some() {
            self.stream.gauge().decrement(1.0);
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.leave();
        self.registry.open.send_modify(|open| *open -= 1);
    }
}
