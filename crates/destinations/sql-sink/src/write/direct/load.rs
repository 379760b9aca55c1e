//! Writes the rows of one table on several sessions, and commits them together.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{join, join_all, try_join_all};
use highwater_cdc::direct::{BINARY_HEADER, BINARY_TRAILER, Rows};
use highwater_connector::Retry;
use highwater_sink_task::{Reporter, RowStream};
use tokio::sync::{Mutex, mpsc};

use super::cells::Chunk;
use super::plan::Transfer;
use crate::definitions::Follower;
use crate::error::{Result, SinkError, code, retry};
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, Coupling, Reordering};
use crate::shared::target::{Fence, Target, Violation};
use crate::shared::types::Engine;
use crate::write::status::Counts;

/// The size of one protocol message. The target loads one while the next is being sent.
const MESSAGE_BYTES: usize = 64 << 10;

/// The reason that a load has not committed all rows.
pub(super) enum LoadFailure {
    /// The table must be copied by a snapshot through the trail instead, for this reason.
    Rejected(String),
    /// The writer must stop.
    Fatal(SinkError),
}

impl From<SinkError> for LoadFailure {
    /// Classifies an error of the target. Its message can quote values, so only the trail reports it.
    fn from(error: SinkError) -> Self {
        let reason = match Violation::of(&error) {
            // Sessions that write the same key would wait for each other in the next load too.
            _ if error.code == code::INTERRUPTED => "the load conflicted with another transaction",
            _ if error.retry == Retry::Backoff => return Self::Fatal(error),
            Some(Violation::Unique) => "a row violates a unique index of the target",
            Some(Violation::ForeignKey) => "a row violates a foreign key of the target",
            None if error.code == code::RECORD => "the target rejected a row",
            None => "the target rejected a statement of the load",
        };
        Self::Rejected(reason.to_owned())
    }
}

/// An accepted offer, with its target table.
pub(super) struct TableLoad<'a> {
    pub(super) binding: &'a Binding,
    pub(super) transfer: Transfer,
    pub(super) rows: RowStream,
    pub(super) fence: &'a Fence,
    pub(super) reporter: &'a Reporter,
}

impl TableLoad<'_> {
    /// Writes and commits all rows. After a failure, the sessions' transactions may still be open.
    pub(super) async fn run(
        self,
        mut sessions: Vec<&mut Target>,
        settings: &Settings,
        follower: &Follower,
    ) -> Result<Counts, LoadFailure> {
        let Self { binding, transfer, rows, fence, reporter } = self;
        let mut is_unchecked = false;
        for session in &mut sessions {
            is_unchecked = begin(session, settings, binding).await?;
        }

        // A session that is cancelled in the middle of a statement could not be used again.
        let (sender, receiver) = mpsc::channel(1);
        let queue = Mutex::new(receiver);
        let writers = join_all(sessions.iter_mut().map(|it| write_all(it, &queue, reporter)));
        let (converted, written) = join(convert_all(rows, &transfer, sender), writers).await;
        written.into_iter().collect::<Result<(), LoadFailure>>()?;
        let mut counts = converted.map_err(LoadFailure::Rejected)?;

        // A task that claims the checkpoint now waits for the commits, and then sees the rows.
        try_join_all(sessions.iter_mut().map(|session| session.hold(fence))).await?;
        for session in &mut sessions {
            follower.hold_types(session, settings).await?;
        }
        for session in sessions {
            session.execute("COMMIT").await?;
        }

        if is_unchecked {
            counts.unchecked = counts.rows;
        }
        Ok(counts)
    }
}

/// Begins a session's transaction. Returns true if foreign keys are suspended in it.
async fn begin(session: &mut Target, settings: &Settings, binding: &Binding) -> Result<bool> {
    let begin = match settings.engine() {
        // The timeout ends the additional sessions of a stalled task. The next owner ends only the first.
        Engine::Postgres => {
            "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '5min'; SET CONSTRAINTS ALL DEFERRED"
        }
        Engine::MySql => "BEGIN",
    };
    session.execute(begin).await?;

    // Foreign keys are normally suspended only after a violation, but a load cannot repeat a batch. A table
    // with triggers is exempt, because PostgreSQL would suspend those too.
    let Reordering { coupling, parents, .. } = &binding.table.reordering;
    let has_only_foreign_keys = matches!(coupling, Coupling::Checks | Coupling::Actions);
    if settings.suspends_foreign_keys && has_only_foreign_keys && !parents.is_empty() {
        return session.suspend_foreign_keys().await;
    }
    Ok(false)
}

/// Queues a chunk for each batch, so that the next is ready when a session has written one.
async fn convert_all(
    mut rows: RowStream,
    transfer: &Transfer,
    queue: mpsc::Sender<Chunk>,
) -> Result<Counts, String> {
    let session_ended = || "a session of the load has ended".to_owned();
    let mut total = Counts::default();

    loop {
        let next = tokio::select! {
            next = rows.next() => next?,
            () = queue.closed() => return Err(session_ended()),
        };

        let chunk = match (next, transfer) {
            (Rows::End(rows), Transfer::CopyData { .. }) => return Ok(Counts { rows, ..total }),
            // The source's number includes the rows that the sink's condition leaves out.
            (Rows::End(_), Transfer::Cells(_)) => return Ok(total),
            (Rows::Batch(data), Transfer::CopyData { copy, is_binary, .. }) => {
                Chunk::Copy { copy: Arc::clone(copy), data, is_binary: *is_binary }
            }
            (Rows::Batch(cells), Transfer::Cells(converter)) => {
                // On this task, the conversion would keep the sessions from sending.
                let converter = Arc::clone(converter);
                let converted = tokio::task::spawn_blocking(move || converter.convert(&cells));
                let (chunk, counts) =
                    converted.await.map_err(|_| "the conversion of its rows has failed")??;
                total += counts;
                chunk
            }
        };
        queue.send(chunk).await.map_err(|_| session_ended())?;
    }
}

/// Writes chunks until the queue ends. A failure ends it for all sessions.
async fn write_all(
    session: &mut Target,
    queue: &Mutex<mpsc::Receiver<Chunk>>,
    reporter: &Reporter,
) -> Result<(), LoadFailure> {
    loop {
        let next = queue.lock().await.recv().await;
        let Some(chunk) = next else { return Ok(()) };

        let written = write_chunk(session, chunk).await.map_err(LoadFailure::from).and_then(|()| {
            reporter
                .step()
                .map_err(|error| LoadFailure::Fatal(retry(code::INTERRUPTED, error.what)))
        });
        if written.is_err() {
            queue.lock().await.close();
            return written;
        }
    }
}

async fn write_chunk(session: &mut Target, chunk: Chunk) -> Result<()> {
    match chunk {
        Chunk::Inserts(statements) => session.run(&statements).await.map(drop),
        Chunk::Copy { copy, data, is_binary } => {
            let frame = |part: &'static [u8]| is_binary.then(|| Bytes::from_static(part));
            let rows = data.chunks(MESSAGE_BYTES).map(|part| data.slice_ref(part));
            let messages: Vec<_> =
                frame(BINARY_HEADER).into_iter().chain(rows).chain(frame(BINARY_TRAILER)).collect();
            session.copy_in(&copy, messages.into_iter()).await
        }
    }
}
