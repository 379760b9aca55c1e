//! Helpers for a running source task: the state topic, signals, the clock and the searches for
//! deleted and inserted rows. They access topics through the task's [`TaskStore`].

pub mod inserted;
pub mod journal;
pub mod request;
pub mod vanished;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_connector::{ConnectorError, OwnRecord, TaskStore};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The time between two reads of the signals topic.
const SIGNAL_PAUSE: Duration = Duration::from_millis(500);

/// A background task that ends when its owner is dropped.
#[derive(Debug)]
pub struct Background<T>(pub JoinHandle<T>);

impl<T: Send + 'static> Background<T> {
    /// Spawns `work` as a background task.
    pub fn spawn(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(tokio::spawn(work))
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Follows a topic of signals in the background.
pub struct Signals {
    /// The receiver of the signal topic's records, in offset order.
    pub records: mpsc::Receiver<OwnRecord>,
    _work: Background<()>,
}

impl Signals {
    /// Starts to read `topic` at the offset `next`.
    pub fn follow(topic: String, store: Arc<dyn TaskStore>, mut next: i64) -> Self {
        let (sender, records) = mpsc::channel(16);
        let work = Background::spawn(async move {
            loop {
                let mut found = Vec::new();
                // If the log is unavailable, the task's writes fail too. Otherwise the next read
                // catches up.
                let _ = store.read_back(&topic, next, &mut |record| found.push(record)).await;
                for record in found {
                    next = record.offset + 1;
                    let _ = sender.send(record).await;
                }
                tokio::time::sleep(SIGNAL_PAUSE).await;
            }
        });
        Self { records, _work: work }
    }
}

/// Returns the offset after the last record of `topic`. Returns `from` if the topic does not exist
/// or has no record at or after `from`.
///
/// # Errors
/// When the topic cannot be read.
pub(crate) async fn topic_end(
    store: &dyn TaskStore,
    topic: &str,
    from: i64,
) -> Result<i64, ConnectorError> {
    let mut end = from;
    if store.topic_id(topic).await?.is_some() {
        store.read_back(topic, from, &mut |record| end = record.offset + 1).await?;
    }
    Ok(end)
}

/// Returns this machine's clock, in microseconds since 1970.
pub fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(0)
}
