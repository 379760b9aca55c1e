//! Reads the replication stream in the background, so that keepalives are answered while the task
//! is busy.
//!
//! The status updates that are sent to the server confirm only the LSN of the last stored offset.
//!
//! See rule P1 in `internals/invariants.md`.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use highwater_connector::{ConnectorError, ErrorKind};
use postgres_protocol::message::frontend;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::read_pacer::ReadPacer;
use crate::client::byte_reader::Cursor;
use crate::client::frame::Frame;
use crate::client::replication_connection::{
    SHUTDOWN_CHECK, Session, is_shutting_down, server_error,
};
use crate::error::{ServerError, begin_again, code, connection, sqlstate, unreadable};
use crate::offset::lsn::Lsn;
use crate::output::now_us;
use crate::pgoutput::PgTime;
use crate::settings::Settings;

/// The maximum number of message batches queued for the task. While the queue is full, new messages
/// are added to the batch that is being collected.
const MAX_QUEUED_BATCHES: usize = 1;

/// The size of an XLogData header: the message kind, the WAL start, the WAL end and the time.
const XLOG_HEADER_BYTES: usize = 25;

/// The batch size, in bytes, at which reading pauses.
const BATCH_BYTES: usize = 512 * 1024;

/// The pause before replying to a keepalive that requests a reply.
const ANSWER_PAUSE: Duration = Duration::from_millis(5);

/// The receive timeout is this duration plus three times `status.update.interval.ms`.
///
/// Every periodic status update requests a reply, so a longer silence means that the server is
/// unreachable.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// A message of the replication stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Wal {
    /// One pgoutput message and its LSN.
    Data { lsn: Lsn, payload: Bytes },
    /// A message that exceeds the size limit: its full size in bytes, and its first bytes.
    Cut { size: usize, prefix: Bytes },
    /// The server has sent all changes before this LSN.
    Reached(Lsn),
}

/// The task's handle to the background reader.
#[derive(Debug)]
pub(crate) struct WalReceiver {
    batches: mpsc::Receiver<Result<Vec<Wal>, ConnectorError>>,
    /// Sends the last durably stored LSN to the background reader. `None` after the stream is
    /// stopped.
    stored: Option<watch::Sender<Lsn>>,
    work: JoinHandle<()>,
}

impl WalReceiver {
    /// Starts reading a streaming session. `stored` is the position that is already durable.
    pub(crate) fn spawn(session: Session, stored: Lsn, settings: Arc<Settings>) -> Self {
        let (sender, batches) = mpsc::channel(MAX_QUEUED_BATCHES);
        let (stored, receiver) = watch::channel(stored);
        let work = tokio::spawn(async move {
            let silent_since = Instant::now();
            let batch = WalBatch::default();
            let pacer = ReadPacer::new(!settings.login.host.starts_with('/'));
            let mut pump = ReplicationPump {
                session,
                pacer,
                stored: receiver,
                settings,
                silent_since,
                batch,
                is_caught_up: false,
            };

            if let Err(error) = pump.run(&sender).await {
                // The block drops the rest of the pump, so the connection closes at once, even if the task is
                // not taking batches.
                let ReplicationPump { mut batch, .. } = { pump };
                let _ = sender.send(Ok(batch.take())).await;
                // The send fails only if the task has been dropped.
                let _ = sender.send(Err(error)).await;
            }
        });
        Self { batches, stored: Some(stored), work }
    }

    /// Returns the next batch, which is empty if none arrives within `wait`.
    ///
    /// # Errors
    /// When the stream has ended.
    pub(crate) async fn next(&mut self, wait: Duration) -> Result<Vec<Wal>, ConnectorError> {
        if wait.is_zero() {
            return self.batches.try_recv().unwrap_or_else(|_| Ok(Vec::new()));
        }
        match timeout(wait, self.batches.recv()).await {
            Err(_) => Ok(Vec::new()),
            Ok(Some(batch)) => batch,
            Ok(None) => Err(connection("the replication stream has ended")),
        }
    }

    /// Confirms to the server that everything before `lsn` is stored. The confirmed position never
    /// decreases.
    pub(crate) fn acknowledge(&self, lsn: Lsn) {
        let Some(sender) = &self.stored else { return };
        sender.send_if_modified(|stored| {
            let forward = lsn > *stored;
            *stored = lsn.max(*stored);
            forward
        });
    }

    /// Closes the stream gracefully, and waits up to two seconds for the server to release the
    /// slot.
    pub(crate) async fn stop(&mut self) {
        self.batches.close();
        if self.stored.take().is_some()
            && timeout(Duration::from_secs(2), &mut self.work).await.is_err()
        {
            self.work.abort();
        }
    }
}

/// The background task that owns the replication connection.
struct ReplicationPump {
    session: Session,
    pacer: ReadPacer,
    stored: watch::Receiver<Lsn>,
    settings: Arc<Settings>,
    /// The time from which the server's silence is measured.
    silent_since: Instant,
    batch: WalBatch,
    /// Whether the server has sent all of its WAL, as shown by a keepalive that requested no reply.
    ///
    /// If true, this connection cannot delay a server shutdown.
    is_caught_up: bool,
}

/// Received messages that the task has not taken yet.
#[derive(Default)]
struct WalBatch {
    messages: Vec<Wal>,
    bytes: usize,
}

impl WalBatch {
    fn push(&mut self, message: Wal) {
        let payload = match &message {
            Wal::Data { payload, .. } => payload.len(),
            Wal::Cut { prefix, .. } => prefix.len(),
            Wal::Reached(_) => 0,
        };
        self.bytes += payload + size_of::<Wal>();
        self.messages.push(message);
    }

    const fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    const fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    fn take(&mut self) -> Vec<Wal> {
        self.bytes = 0;
        let next = Vec::with_capacity(self.messages.len());
        std::mem::replace(&mut self.messages, next)
    }
}

type BatchSender = mpsc::Sender<Result<Vec<Wal>, ConnectorError>>;

impl ReplicationPump {
    async fn run(&mut self, batches: &BatchSender) -> Result<(), ConnectorError> {
        // Messages may have arrived together with the response to `START_REPLICATION`.
        self.collect().await?;

        let mut tick = tokio::time::interval(self.settings.status_interval);
        let mut next_read = Instant::now();
        let mut check = tokio::time::interval_at(next_read + SHUTDOWN_CHECK, SHUTDOWN_CHECK);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                read = read_after(&mut self.session, next_read), if !self.batch.is_full() => {
                    let read = read?;
                    let now = Instant::now();
                    self.silent_since = now;
                    self.collect().await?;
                    next_read = now + self.pacer.pause(read, now);
                }
                permit = batches.reserve(), if !self.batch.is_empty() => match permit {
                    Ok(permit) => permit.send(Ok(self.batch.take())),
                    Err(_) => return self.end().await,
                },
                changed = self.stored.changed() => match changed {
                    Ok(()) => self.send_status(false).await?,
                    Err(_) => return self.end().await,
                },
                _ = tick.tick() => {
                    self.check_silence(!self.batch.is_full())?;
                    self.send_status(true).await?;
                }
                _ = check.tick() => self.check_shutdown().await?,
            }
        }
    }

    /// Ends the replication stream if the server is shutting down, so that the connector does not
    /// block the shutdown.
    ///
    /// PostgreSQL waits until the client has confirmed all WAL that was sent. The task cannot
    /// confirm WAL while Highwater's log is not accepting records.
    ///
    /// See rule R8 in `internals/invariants.md`.
    async fn check_shutdown(&mut self) -> Result<(), ConnectorError> {
        if self.batch.is_full() {
            // The server's requests for an answer are not being read.
            self.send_status(false).await?;
        } else if self.is_caught_up {
            // The next change, or request for an answer, clears the flag.
            return Ok(());
        }

        if is_shutting_down(&self.settings.login).await {
            return Err(connection("the server is shutting down"));
        }
        Ok(())
    }

    /// Fails if the server has been silent for too long while the connection was being read.
    fn check_silence(&mut self, listening: bool) -> Result<(), ConnectorError> {
        if !listening {
            self.silent_since = Instant::now();
        }

        let silent = self.silent_since.elapsed();
        if silent > RECEIVE_TIMEOUT + 3 * self.settings.status_interval {
            return Err(connection(format!(
                "the server has not responded for {} s",
                silent.as_secs()
            )));
        }
        Ok(())
    }

    /// Moves the received frames into the batch, and answers the keepalives that request a reply.
    async fn collect(&mut self) -> Result<(), ConnectorError> {
        while let Some(frame) = self.session.next_buffered_frame()? {
            match frame {
                Frame::Whole { tag: b'd', body } => {
                    self.pacer.observe(&body);
                    let (wal, wants_reply) = copy_data(body)?;
                    self.is_caught_up = matches!(wal, Wal::Reached(_)) && !wants_reply;
                    self.batch.push(wal);
                    if wants_reply {
                        // A server that is shutting down asks again as soon as it has an answer.
                        tokio::time::sleep(ANSWER_PAUSE).await;
                        self.send_status(false).await?;
                    }
                }
                Frame::Whole { tag: b'E', body } => {
                    return Err(self.stream_error(body));
                }
                Frame::Whole { tag: b'N', body } if skips_publication(&body) => {
                    return Err(self.publication_missing(&server_error("streaming", body).message));
                }
                // Other notices, and parameter changes.
                Frame::Whole { tag: b'N' | b'S', .. } => {}
                // CopyDone, CommandComplete or ReadyForQuery.
                Frame::Whole { tag: b'c' | b'C' | b'Z', .. } => {
                    return Err(connection("the server ended the replication stream"));
                }
                Frame::Whole { tag, .. } => {
                    let tag = char::from(tag);
                    return Err(unreadable(format!(
                        "the server sent unexpected message {tag:?} in the replication stream"
                    )));
                }
                Frame::Cut { size, prefix, .. } => self.batch.push(cut(size, prefix)?),
            }
        }
        Ok(())
    }

    fn publication_missing(&self, message: &str) -> ConnectorError {
        let Settings { publication, slot, .. } = &*self.settings;
        let what = format!(
            "publication {publication} did not exist when the next changes were made: {message}"
        );
        ConnectorError::stop(code::PUBLICATION, ErrorKind::Source, what, begin_again(Some(slot)))
    }

    /// Converts an `ErrorResponse` in the replication stream to a `ConnectorError`.
    ///
    /// A logical decoding error is permanent, because it would recur on every retry. A server
    /// failure is retriable.
    fn stream_error(&self, body: Bytes) -> ConnectorError {
        let error = server_error("streaming", body);
        let start_over = begin_again(Some(&self.settings.slot));
        let stop =
            |code, what: String| ConnectorError::stop(code, ErrorKind::Source, what, &start_over);
        let ServerError { sqlstate, message, .. } = &error;
        match sqlstate.as_str() {
            // The publication is looked up as of each change.
            sqlstate::UNDEFINED_OBJECT => self.publication_missing(message),
            sqlstate::UNDEFINED_FILE => {
                stop(code::SLOT_LOST, format!("WAL that the slot needs was removed: {message}"))
            }
            sqlstate::INTERNAL_ERROR => stop(
                code::STREAM,
                format!("the server cannot decode its WAL: {message} (SQLSTATE {sqlstate})"),
            ),
            _ => error.into(),
        }
    }

    async fn send_status(&mut self, wants_reply: bool) -> Result<(), ConnectorError> {
        let stored = *self.stored.borrow_and_update();
        self.session.send(&status_update(stored, wants_reply)).await
    }

    /// Sends CopyDone and Terminate, without confirming a new position.
    async fn end(&mut self) -> Result<(), ConnectorError> {
        let mut out = BytesMut::new();
        frontend::copy_done(&mut out);
        frontend::terminate(&mut out);
        self.session.send(&out).await?;

        // The server closes the connection once it has released the slot.
        let closing = async {
            while self.session.read().await.is_ok() {
                while let Ok(Some(_)) = self.session.next_buffered_frame() {}
            }
        };
        let _ = timeout(Duration::from_secs(1), closing).await;
        Ok(())
    }
}

/// Waits until `next_read`, then reads. Cancel-safe.
async fn read_after(session: &mut Session, next_read: Instant) -> Result<usize, ConnectorError> {
    if Instant::now() < next_read {
        tokio::time::sleep_until(next_read).await;
    }
    session.read().await
}

/// Parses "XLogData (B)" or "Primary keepalive message (B)" of the manual's replication protocol.
/// Also returns whether the server requests a reply.
pub(crate) fn copy_data(body: Bytes) -> Result<(Wal, bool), ConnectorError> {
    let mut cursor = Cursor::new(body);
    match cursor.u8("message kind")? {
        b'w' => {
            let lsn = cursor.lsn("WAL start")?;
            cursor.take(16, "WAL end and time")?;
            Ok((Wal::Data { lsn, payload: cursor.rest() }, false))
        }
        b'k' => {
            let reached = cursor.lsn("WAL end")?;
            cursor.take(8, "time")?;
            Ok((Wal::Reached(reached), cursor.u8("reply requested")? == 1))
        }
        other => {
            let other = char::from(other);
            Err(unreadable(format!(
                "the replication stream contains a message of unknown type {other:?}"
            )))
        }
    }
}

/// Removes the XLogData header from the first bytes of an oversized message.
pub(crate) fn cut(size: usize, prefix: Bytes) -> Result<Wal, ConnectorError> {
    let mut cursor = Cursor::new(prefix);
    cursor.take(XLOG_HEADER_BYTES, "XLogData header")?;
    Ok(Wal::Cut { size: size.saturating_sub(XLOG_HEADER_BYTES), prefix: cursor.rest() })
}

/// Encodes the replication protocol's "Standby status update" message. It reports `stored` as the
/// written, flushed and applied position. `wants_reply` requests a reply.
fn status_update(stored: Lsn, wants_reply: bool) -> BytesMut {
    let mut out = BytesMut::with_capacity(39);
    // A CopyData frame of 38 bytes, which holds the message `r`.
    out.put_u8(b'd');
    out.put_u32(38);
    out.put_u8(b'r');

    // The written, flushed and applied positions.
    for _ in 0..3 {
        out.put_u64(stored.0);
    }
    out.put_i64(PgTime::from_unix_us(now_us()).0);
    out.put_u8(u8::from(wants_reply));
    out
}

/// Returns true if a server notice says that the publication does not exist.
///
/// PostgreSQL 18 and later send only a warning for this, and omit the changes. The notice is
/// recognized by the name of the server routine that raised it, because the message text may be
/// translated.
fn skips_publication(notice: &[u8]) -> bool {
    notice.split(|byte| *byte == 0).any(|field| field == b"RLoadPublications")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_repeats_the_stored_position_three_times() {
        let status = status_update(Lsn(0x0102), true);
        assert_eq!((status.len(), status[0], status[5]), (39, b'd', b'r'));
        assert_eq!(u32::from_be_bytes(status[1..5].try_into().unwrap()), 38);
        for start in [6, 14, 22] {
            assert_eq!(&status[start..start + 8], &[0, 0, 0, 0, 0, 0, 1, 2]);
        }
        assert_eq!(status[38], 1);
    }

    #[test]
    fn an_acknowledgement_never_goes_back() {
        let (stored, receiver) = watch::channel(Lsn(5));
        let (_sender, batches) = mpsc::channel(1);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let _guard = runtime.enter();
        let reader = WalReceiver { batches, stored: Some(stored), work: tokio::spawn(async {}) };
        reader.acknowledge(Lsn(9));
        reader.acknowledge(Lsn(7));
        assert_eq!(*receiver.borrow(), Lsn(9));
    }
}
