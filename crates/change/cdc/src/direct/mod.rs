//! A direct copy: the rows of a first snapshot pass from a source task to sink tasks of the same
//! process, and are not written to the trail.
//!
//! The source publishes an [`Offer`] for each sink, and writes a gap record whose [`HEADER`] has their
//! id. A sink takes its offer when it reaches that record, so the rows are ordered among its changes.
//! For every other reader, and for a sink that finds no offer, the record remains a gap. The trail
//! has no snapshot marks of the table, so a new reader receives a [baseline](crate::baseline).
//!
//! The rows travel as batches of cells, or as unparsed `COPY` data to a single PostgreSQL sink.
//!
//! The source counts the table as read only after a sink has committed the rows and the record's
//! offset, or has left the table out. A sink that has failed meanwhile gets a baseline of its own. If
//! any sink declines, or none succeeds, the source reads the table again for all.

pub(crate) mod cells;
pub(crate) mod fanout;
pub(crate) mod outcome;
pub(crate) mod spare;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_connector::Generation;
use tokio::sync::{mpsc, oneshot};

/// The name of the header that has the id of an offer.
pub const HEADER: &str = "hw.direct";

/// The source's setting that names the sinks, separated by commas.
pub const SINK_KEY: &str = "snapshot.direct.sink";

/// The signature, the flags and the empty extension with which binary `COPY` data begins.
pub const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

/// The field count of -1 with which binary `COPY` data ends.
pub const BINARY_TRAILER: &[u8] = b"\xff\xff";

/// A column that the source can send.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Column {
    /// The name in the source.
    pub name: String,
    /// The type as SQL, with a domain resolved to its base type. Empty if the source sends only cells.
    pub declared: String,
    /// Whether the type has the same binary format on every server.
    pub is_portable: bool,
}

impl Column {
    /// Returns a column that the source sends only as cells.
    pub fn of_cells(name: &str) -> Self {
        Self { name: name.to_owned(), declared: String::new(), is_portable: false }
    }

    /// Returns true if the source can send the column as `COPY` data.
    pub fn has_copy_data(&self) -> bool {
        !self.declared.is_empty()
    }
}

/// A table that the source can send.
#[derive(Debug)]
pub struct Offer {
    /// The columns that the source's rules do not exclude.
    pub columns: Vec<Column>,
    /// The number of connections with which the source reads.
    pub connections: usize,
    /// Receives the sink's decision. It closes without a value if the sink was interrupted.
    pub answer: oneshot::Sender<Answer>,
}

/// A sink's decision about an offer.
#[derive(Debug)]
pub enum Answer {
    /// The sink takes the rows.
    Accepted(Request),
    /// The rows must take the trail, for this reason.
    Declined(String),
    /// The sink's lists leave the table out, so nobody needs its rows yet.
    Unwanted,
}

/// A sink's request for the rows of an offer.
#[derive(Debug)]
pub struct Request {
    /// The source's names of the columns that are wanted as `COPY` data. Without any, the rows are
    /// the cells of all offered columns.
    pub columns: Vec<String>,
    /// Whether the rows have `COPY`'s binary format, without its header and trailer, or its text format.
    pub is_binary: bool,
    /// Receives the rows. It closes without [`Rows::End`] if the source was interrupted.
    pub rows: mpsc::Sender<Rows>,
    /// Reports the commit, or the reason that the rows must take the trail. It closes without a value
    /// if the sink was interrupted.
    pub outcome: oneshot::Receiver<Result<(), String>>,
}

/// A message from the source to the sink.
#[derive(Debug)]
pub enum Rows {
    /// Whole rows. Batches arrive in any order.
    Batch(Bytes),
    /// The table is complete, and had this number of rows.
    End(u64),
}

/// An offer's id, and the sink that may take it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct OfferKey {
    id: String,
    sink: String,
}

struct PublishedOffer {
    offer: Offer,
    /// The time of the publication, or of the sink's last progress since then.
    progress: Instant,
    /// Whether the sink cannot reach the gap record while the source waits.
    is_absent: bool,
}

static OFFERS: Mutex<BTreeMap<OfferKey, PublishedOffer>> = Mutex::new(BTreeMap::new());

fn offers() -> MutexGuard<'static, BTreeMap<OfferKey, PublishedOffer>> {
    OFFERS.lock().unwrap_or_else(PoisonError::into_inner)
}

static REMOTE_SINKS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

fn remote_sinks() -> MutexGuard<'static, BTreeSet<String>> {
    REMOTE_SINKS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Names the sinks that run on other servers, so that no source waits for them.
pub fn set_remote_sinks(sinks: BTreeSet<String>) {
    *remote_sinks() = sinks;
}

/// A published offer. Dropping it withdraws the offer.
#[derive(Debug)]
pub struct Ticket(OfferKey);

impl Ticket {
    /// Publishes an offer that only `sink` can take.
    pub fn publish(sink: &str, offer: Offer) -> Self {
        Self::publish_as(&Generation::mint().to_string(), sink, offer)
    }

    fn publish_as(id: &str, sink: &str, offer: Offer) -> Self {
        let key = OfferKey { id: id.to_owned(), sink: sink.to_owned() };
        let published = PublishedOffer { offer, progress: Instant::now(), is_absent: false };
        offers().insert(key.clone(), published);
        Self(key)
    }

    /// Returns the value for [`HEADER`].
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Returns the time for which the sink has made no progress. It is zero once the offer is taken,
    /// and unlimited if the sink runs on another server or waits for baselines.
    pub(crate) fn idle_time(&self) -> Duration {
        match offers().get(&self.0) {
            None => Duration::ZERO,
            Some(_) if remote_sinks().contains(&self.0.sink) => Duration::MAX,
            Some(published) if published.is_absent => Duration::MAX,
            Some(published) => published.progress.elapsed(),
        }
    }

    fn restart_idle_time(&self) {
        if let Some(published) = offers().get_mut(&self.0) {
            published.progress = Instant::now();
        }
    }

    fn is_taken(&self) -> bool {
        !offers().contains_key(&self.0)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        offers().remove(&self.0);
    }
}

/// Takes the offer with this id, if it is still published and is meant for `sink`.
pub fn take(sink: &str, id: &[u8]) -> Option<Offer> {
    let id = std::str::from_utf8(id).ok()?;
    let key = OfferKey { id: id.to_owned(), sink: sink.to_owned() };
    offers().remove(&key).map(|published| published.offer)
}

/// Reports that `sink` is working on earlier records, so that its source continues to wait.
pub fn note_progress(sink: &str) {
    for (_, published) in offers().iter_mut().filter(|(key, _)| key.sink == sink) {
        published.progress = Instant::now();
    }
}

/// Reports that `sink` reads nothing until it has baselines. Its source sends those only after the
/// direct copies, and so must not wait for the sink.
pub fn note_absence(sink: &str) {
    for (_, published) in offers().iter_mut().filter(|(key, _)| key.sink == sink) {
        published.is_absent = true;
    }
}

/// Returns the sinks that a value of [`SINK_KEY`] names.
pub fn sink_names(setting: &str) -> impl Iterator<Item = &str> {
    setting.split(',').map(str::trim).filter(|name| !name.is_empty())
}
