//! Checkpoint stores. The Python and TypeScript clients use the same files and tables.

mod file;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;

use std::fmt;

pub use file::FileStore;

use crate::Error;
use crate::options::escaped;

/// Durable storage for checkpoints, with one position for each pair of stream and consumer.
///
/// This crate implements the trait for [`FileStore`], `rusqlite::Connection` and
/// `tokio_postgres::Client`. An application can also implement it.
pub trait Store {
    /// Prepares the store to hold the checkpoint of `scope`. An existing checkpoint is not changed.
    fn enrol(&mut self, scope: &Scope) -> impl Future<Output = Result<(), Error>> + Send;

    /// Returns the last saved position, or an empty string if there is none.
    fn load(&mut self, scope: &Scope) -> impl Future<Output = Result<String, Error>> + Send;

    /// Replaces the stored position `checkpoint.previous` with `checkpoint.pos`, atomically and
    /// durably. Returns [`Error::CheckpointTaken`] if the stored position is not
    /// `checkpoint.previous`.
    fn save(&mut self, checkpoint: &Checkpoint) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The stream name and consumer name that together identify a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scope {
    /// The name of the stream.
    pub stream: String,
    /// The consumer's name: 1 to 64 letters, digits and `-_.`.
    pub consumer: String,
}

/// Formats the consumer and stream names as text that is safe to use as a file name.
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", escaped(&self.consumer), escaped(&self.stream))
    }
}

/// An update of a consumer's stored position from `previous` to `pos`. The update is a
/// compare-and-swap, so only one writer can apply it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checkpoint {
    /// The stream and consumer that the checkpoint belongs to.
    pub scope: Scope,
    /// The position that the store must still contain for the update to succeed.
    pub previous: String,
    /// The new position.
    pub pos: String,
}

impl Checkpoint {
    /// Fails unless the store still held `previous`, which shows that no other consumer has written to it.
    fn ensure_sole_writer(&self, is_unchanged: bool) -> Result<(), Error> {
        if is_unchanged { Ok(()) } else { Err(Error::CheckpointTaken(self.scope.clone())) }
    }
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Store(error.into())
}
