//! Reads the replication stream as complete transactions in commit order. A transaction that the
//! server sends before its commit is buffered on disk until it commits.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_connector::{ConnectorError, ErrorKind};
use highwater_database::standard_literal;

use super::spool::{Spool, SpoolReplay};
use super::wal_receiver::{Wal, WalReceiver};
use crate::client::replication_connection::Session;
use crate::client::session_mark::Owner;
use crate::error::code;
use crate::name::quoted;
use crate::offset::lsn::Lsn;
use crate::pgoutput::{Decoder, Message};
use crate::settings::Settings;

/// The number of bytes by which a replication message may exceed the record size limit. This allows
/// for message headers, and for the NULL placeholders of non-key columns in an old row.
const FRAME_SLACK: usize = 64 * 1024;

/// The most bytes of one change that are held in memory before the column rules are applied.
const LARGEST_MESSAGE: usize = 256 << 20;

/// One event of the replication stream.
#[derive(Debug)]
pub(super) enum Event {
    Message(Lsn, Message),
    /// A row message that exceeds the size limit: its full size in bytes, and its first bytes.
    Cut(usize, Bytes),
    /// The server has sent all changes before this LSN.
    Reached(Lsn),
}

/// The protocol options of the replication stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Protocol {
    /// Whether transactions are sent while they are in progress (PostgreSQL 14 and later).
    pub(crate) is_streaming: bool,
    /// Whether the server sends values without encoding conversion. True if the database encoding
    /// is `SQL_ASCII`.
    pub(crate) is_raw: bool,
    /// Whether logical decoding messages are sent (PostgreSQL 14 and later).
    pub(crate) has_messages: bool,
}

pub(super) struct Input {
    settings: Arc<Settings>,
    protocol: Protocol,
    pub(super) reader: WalReceiver,
    received: VecDeque<Wal>,
    spool: Spool,
    /// The committed transaction that is being read back from its spill file, and its commit event.
    replay: Option<(SpoolReplay, Event)>,
    unread: Option<Event>,
    /// The error from spilling a transaction to disk. Cleared when replication is restarted.
    overflow: Option<io::Error>,
}

impl Input {
    /// Starts replication at the LSN `from`. `stored` is the LSN of the stored offset, which is
    /// reported to the server as confirmed.
    pub(super) async fn start(
        settings: Arc<Settings>,
        mut session: Session,
        protocol: Protocol,
        from: Lsn,
        stored: Lsn,
    ) -> Result<Self, ConnectorError> {
        if let Some(topic_id) = &settings.state_topic_id {
            session.mark(Owner::of(topic_id)).await?;
        }
        if protocol.is_raw {
            // The server would end the stream at a value that is not UTF-8, whatever its table.
            session.query("SET client_encoding = 'SQL_ASCII'").await?;
        }

        let version = if protocol.is_streaming {
            "proto_version '2', streaming 'on'"
        } else {
            "proto_version '1'"
        };
        let slot = quoted(&settings.slot);
        let publication = standard_literal(&quoted(&settings.publication));
        let messages = if protocol.has_messages { ", messages 'true'" } else { "" };
        let sql = format!(
            "START_REPLICATION SLOT {slot} LOGICAL {from} ({version}, publication_names {publication}{messages})"
        );
        // A message includes the values that the column rules remove, so only its record is measured.
        let hides_values = !settings.options.columns.is_empty();
        let limit = settings.record_limit.max(if hides_values { LARGEST_MESSAGE } else { 0 });
        session.start_replication(&sql, limit + FRAME_SLACK).await?;
        Ok(Self {
            reader: WalReceiver::spawn(session, stored, Arc::clone(&settings)),
            spool: Spool::new(settings.spill_dir.clone(), settings.spill_limit),
            settings,
            protocol,
            received: VecDeque::new(),
            replay: None,
            unread: None,
            overflow: None,
        })
    }

    pub(super) const fn spilled_bytes(&self) -> u64 {
        self.spool.bytes()
    }

    /// Returns true if spilling a transaction to disk failed. The caller must then call
    /// [`Self::restart`].
    pub(super) const fn has_overflowed(&self) -> bool {
        self.overflow.is_some()
    }

    /// Restarts replication at `from` without streaming of in-progress transactions, so that the
    /// server buffers each transaction until it commits.
    pub(super) async fn restart(&mut self, from: Lsn, stored: Lsn) -> Result<(), ConnectorError> {
        let cause = self.overflow.take().map(|error| error.to_string()).unwrap_or_default();
        tracing::warn!(
            "a transaction in progress cannot be spilled ({cause}); the server now keeps such transactions until they commit"
        );
        self.reader.stop().await;
        let session = Session::connect(&self.settings.login).await?;
        let protocol = Protocol { is_streaming: false, ..self.protocol };
        *self = Self::start(Arc::clone(&self.settings), session, protocol, from, stored).await?;
        Ok(())
    }

    /// Puts an event back, so that [`Self::next`] returns it again.
    pub(super) fn unread(&mut self, event: Event) {
        self.unread = Some(event);
    }

    /// Waits up to `wait` for more messages. Returns false if there are none.
    pub(super) async fn receive(&mut self, wait: Duration) -> Result<bool, ConnectorError> {
        if self.overflow.is_some() {
            return Ok(false);
        }
        self.received.extend(self.reader.next(wait).await?);
        Ok(!self.received.is_empty())
    }

    /// Returns the next event from the messages received so far, or `None` if more messages are
    /// needed.
    pub(super) async fn next(&mut self) -> Result<Option<Event>, ConnectorError> {
        if let Some(event) = self.unread.take() {
            return Ok(Some(event));
        }

        if let Some((replay, _)) = &mut self.replay {
            return match replay.next().await.map_err(|error| unreadable_spool(&error))? {
                Some(wal) => decode(wal).map(Some),
                None => Ok(self.replay.take().map(|(_, commit)| commit)),
            };
        }

        while let Some(wal) = self.received.pop_front() {
            // Between Stream Start and Stream Stop (`E`), messages go to the spool without being decoded.
            let is_stop =
                matches!(&wal, Wal::Data { payload, .. } if payload.first() == Some(&b'E'));
            let spooled = match self.spool.is_receiving() && !is_stop {
                true => self.spool.push(&wal).await,
                false => match decode(wal)? {
                    Event::Message(_, Message::StreamStart { xid, .. }) => self.spool.start(xid),
                    Event::Message(_, Message::StreamStop) => self.spool.stop().await,
                    Event::Message(_, Message::StreamAbort { xid, subxid, .. }) => {
                        self.spool.abort(xid, subxid)
                    }
                    Event::Message(
                        lsn,
                        Message::StreamCommit { xid, commit_lsn, end_lsn, commit_time },
                    ) => {
                        // The transaction is replayed as if it had not been streamed: Begin, its messages, Commit.
                        let replay = self
                            .spool
                            .commit(xid)
                            .await
                            .map_err(|error| unreadable_spool(&error))?;
                        self.replay = Some((
                            replay,
                            Event::Message(
                                lsn,
                                Message::Commit { commit_lsn, end_lsn, commit_time },
                            ),
                        ));
                        return Ok(Some(Event::Message(
                            lsn,
                            Message::Begin { commit_lsn, commit_time, xid },
                        )));
                    }
                    event => return Ok(Some(event)),
                },
            };
            if let Err(error) = spooled {
                self.received.clear();
                self.overflow = Some(error);
            }
        }
        Ok(None)
    }
}

#[inline]
fn decode(wal: Wal) -> Result<Event, ConnectorError> {
    Ok(match wal {
        Wal::Data { lsn, payload } => Event::Message(lsn, Decoder::default().decode(payload)?.1),
        Wal::Cut { size, prefix } => Event::Cut(size, prefix),
        Wal::Reached(lsn) => Event::Reached(lsn),
    })
}

fn unreadable_spool(error: &io::Error) -> ConnectorError {
    let what =
        format!("a spilled transaction cannot be read back from transaction.spill.dir: {error}");
    ConnectorError::again(code::STREAM, ErrorKind::Source, what)
}
