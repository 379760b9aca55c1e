//! The consumer of a data stream. After a reconnect, it resumes from the position in its checkpoint
//! store, not from the last position that it received.

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::assembler::{Assembler, ChangeSequence};
use crate::backoff::{Backoff, STABLE};
use crate::options::Shard;
use crate::socket::Socket;
use crate::{Batch, Checkpoint, Error, Options, Status, Store};

/// The placeholder that a consumer with `Begin::Now` stores as its checkpoint until its first
/// commit.
///
/// A consumer that restarts with `Begin::Now` and finds the placeholder fails. Starting at the
/// current end of the stream again would skip the changes that arrived in between.
const NOW: &str = "now";

/// A named reader of one stream, which resumes from the checkpoint in its store.
pub struct Consumer<S> {
    options: Options,
    shard: Option<Shard>,
    store: S,
    /// The checkpoint of the last delivered batch. Its `previous` field is the position last read
    /// from the store, and its `pos` field is the position after the batch.
    checkpoint: Checkpoint,
    connection: Option<Connection>,
    backoff: Backoff,
    not_before: Instant,
    status: watch::Sender<Status>,
}

struct Connection {
    socket: Socket,
    assembler: Assembler,
    since: Instant,
}

impl<S: Store> Consumer<S> {
    /// Creates a consumer and loads its checkpoint from `store`. The consumer connects to the
    /// server at the first call of [`next`](Self::next).
    pub async fn open(options: Options, mut store: S) -> Result<Self, Error> {
        let scope = options.scope.clone();
        store.enrol(&scope).await?;
        let pos = store.load(&scope).await?;
        let checkpoint = Checkpoint { scope, previous: pos.clone(), pos };
        let (connection, backoff, status) = Default::default();
        Ok(Self {
            options,
            shard: None,
            store,
            checkpoint,
            connection,
            backoff,
            not_before: Instant::now(),
            status,
        })
    }

    /// Reads only share `index` of `count`, by key and counted from 0.
    ///
    /// Each shard needs its own consumer name. The server rejects the checkpoint of another shard.
    #[must_use]
    pub fn with_shard(mut self, index: u32, count: u32) -> Self {
        self.shard = Some(Shard { index, count });
        self.connection = None;
        self
    }

    /// Waits for the batch that follows the stored checkpoint, and reconnects as needed.
    ///
    /// Cancelling the call loses no changes. However, if the consumer started at
    /// [`Begin::Now`](crate::Begin::Now) and has not committed yet, the call after a cancelled one
    /// may fail with [`Error::PositionUnknown`].
    ///
    /// # Errors
    /// Returns only errors that reconnecting cannot fix. Report them instead of retrying.
    pub async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            match self.read().await {
                Ok(run) => return Ok(self.hand_out(run)),
                Err(error) => self.schedule_retry(error)?,
            }
        }
    }

    /// Saves the checkpoint of a batch. Call it after the application has durably applied the
    /// batch's changes.
    pub async fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        self.store.save(&batch.checkpoint).await
    }

    /// Returns the checkpoint store. If the store is a database connection, the application can use
    /// it to apply a batch and save the checkpoint in one transaction.
    pub fn store(&mut self) -> &mut S {
        &mut self.store
    }

    /// Returns a watch channel with the consumer's connection state and counters. Another task can
    /// read it while the consumer runs.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    async fn read(&mut self) -> Result<ChangeSequence, Error> {
        self.confirm_checkpoint().await?;
        loop {
            let Some(Connection { socket, assembler, .. }) = &mut self.connection else {
                self.connect().await?;
                continue;
            };
            if let Some(run) = assembler.pop() {
                return run;
            }
            let message = socket.read().await?;
            self.status.send_modify(|status| assembler.push(&message, status));
        }
    }

    /// Reloads the checkpoint from the store to learn whether the application committed the last
    /// batch. Fails if the batch was not committed, or if another consumer moved the checkpoint.
    async fn confirm_checkpoint(&mut self) -> Result<(), Error> {
        let Checkpoint { scope, previous, pos } = &mut self.checkpoint;
        let stored = self.store.load(scope).await?;
        if stored == *pos {
            self.status.send_modify(|it| it.committed = position(&stored).map(str::to_owned));
            *previous = stored;
            Ok(())
        } else if stored == *previous {
            *pos = stored;
            Err(Error::Lost("the last batch was not committed, so it will be read again".into()))
        } else {
            Err(Error::CheckpointTaken(scope.clone()))
        }
    }

    async fn connect(&mut self) -> Result<(), Error> {
        let stored = &self.checkpoint.pos;
        let begin = position(stored).unwrap_or(self.options.begin.as_str());
        if begin == NOW && stored == NOW {
            return Err(Error::PositionUnknown);
        }

        sleep_until(self.not_before).await;
        let socket = Socket::open(&self.options, &self.options.url(begin, self.shard)?).await?;
        if begin == NOW {
            self.checkpoint.pos = NOW.to_owned();
            self.store.save(&self.checkpoint).await?;
            self.checkpoint.previous = NOW.to_owned();
        }

        let assembler = Assembler::new(&self.options);
        self.connection = Some(Connection { socket, assembler, since: Instant::now() });
        self.status.send_modify(|status| status.connected = true);
        Ok(())
    }

    fn hand_out(
        &mut self,
        ChangeSequence { changes, gaps, caught_up, pos }: ChangeSequence,
    ) -> Batch {
        gaps.iter().for_each(|gap| tracing::warn!("{}: {}", self.options.scope, gap.what));
        self.status.send_modify(|status| {
            status.changes += changes.len() as u64;
            status.gaps += gaps.len() as u64;
            status.received = Some(pos.clone());
        });
        self.checkpoint.pos = pos;
        Batch { changes, gaps, caught_up, checkpoint: self.checkpoint.clone() }
    }

    /// Drops the connection and schedules the next attempt. Returns the error if it is final.
    fn schedule_retry(&mut self, error: Error) -> Result<(), Error> {
        if self.connection.take().is_some_and(|it| it.since.elapsed() >= STABLE) {
            self.backoff = Backoff::default();
        }
        let wait = self.backoff.after(&error, self.options.max_backoff);
        self.status.send_modify(|status| {
            status.connected = false;
            status.retries += u64::from(wait.is_some());
            status.last_error = Some(error.code().to_owned());
        });
        let Some(wait) = wait else { return Err(error) };
        tracing::warn!("{}: {error}; retrying in {wait:.1?}", self.options.scope);
        self.not_before = Instant::now() + wait;
        Ok(())
    }
}

/// Returns the stream position in a stored checkpoint, or `None` if it is empty or the `NOW` placeholder.
fn position(stored: &str) -> Option<&str> {
    Some(stored).filter(|it| !matches!(*it, "" | NOW))
}
