//! Reads the binary log over a replication connection.

use std::time::Duration;

use bytes::Buf as _;
use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{ConnectorError, ErrorKind};
use highwater_database::Engine;
use highwater_database::mysql::reader::Malformed;
use highwater_database::mysql::{ClientError, Connection, Flavor};
use tokio::time::Instant;

use super::Endpoint;
use crate::binlog::event::{Event, EventReader, kind};
use crate::binlog::transaction::{Assembler, Step, Transaction, Wanted};
use crate::error::{Result, code, connection, unreadable};
use crate::offset::resume::{purged, reset};
use crate::offset::{Location, Start};

const COM_BINLOG_DUMP: u8 = 0x12;
const COM_BINLOG_DUMP_GTID: u8 = 0x1E;
const NON_BLOCKING: u16 = 1;
const WITH_ANNOTATIONS: u16 = 2;
const THROUGH_GTID: u16 = 4;
const MAX_EVENT: usize = (1 << 31) + (1 << 20);

/// The SQL that sets up a replication connection. It announces support for checksums and
/// MariaDB-specific events, and requests two heartbeats a second.
const REPLICA_SETUP: &str = "SET @master_binlog_checksum = 'CRC32', @source_binlog_checksum = 'CRC32', \
    @master_heartbeat_period = 500000000, @source_heartbeat_period = 500000000, @mariadb_slave_capability = 4";

/// An open stream of binary log events from the server.
pub(crate) struct Dump {
    connection: Connection,
    events: EventReader,
    pub(crate) assembler: Assembler,
    server_id: u32,
    last_heard: Instant,
    is_ended: bool,
}

impl Dump {
    /// Requests the binary log, and reads the first events so that a rejected request fails here.
    pub(super) async fn open(
        endpoint: &Endpoint,
        start: &Start,
        server_id: u32,
        wanted: Wanted,
    ) -> Result<Self> {
        let mut connection = endpoint.connect().await?;
        connection.query(REPLICA_SETUP).await?;
        let has_annotations = endpoint.settings.has_queries && endpoint.flavor == Flavor::MariaDb;
        // Server id 0 marks a scan, which stops at the end of the log.
        let flags = if server_id == 0 { NON_BLOCKING } else { 0 }
            | if has_annotations { WITH_ANNOTATIONS } else { 0 };
        let id = server_id.to_le_bytes();
        let mut skip_to = None;
        let by_file = |file: &str, offset: u32| {
            [&offset.to_le_bytes()[..], &flags.to_le_bytes(), &id, file.as_bytes()].concat()
        };
        let (command, request) = match (start, endpoint.flavor) {
            (Start::File(location, _), _) => {
                let offset = u32::try_from(location.offset)
                    .inspect_err(|_| skip_to = Some(location.clone()));
                (COM_BINLOG_DUMP, by_file(&location.file, offset.unwrap_or(4)))
            }
            (Start::After(gtids), Flavor::MariaDb) => {
                connection
                    .query(&format!(
                        "SET @slave_connect_state = {}",
                        Engine::MySql.literal(&gtids.to_string())
                    ))
                    .await?;
                (COM_BINLOG_DUMP, by_file("", 4))
            }
            (Start::After(gtids), Flavor::MySql) => {
                let set = gtids.encode();
                let flags = (flags | THROUGH_GTID).to_le_bytes();
                let first = Location::FIRST.to_le_bytes();
                let size = (set.len() as u32).to_le_bytes();
                // The four zero bytes are the length of an empty file name.
                (COM_BINLOG_DUMP_GTID, [&flags[..], &id, &[0; 4], &first, &size, &set].concat())
            }
        };
        connection.command(command, &request).await?;

        let events = EventReader::new(MAX_EVENT);
        let assembler = Assembler::new(wanted);
        let last_heard = Instant::now();
        let mut dump =
            Self { connection, events, assembler, server_id, last_heard, is_ended: false };
        // A request cannot name an offset above 4 GiB, so the file is then read from its start.
        while dump.assembler.file_created.is_none()
            || skip_to.as_ref().is_some_and(|target| dump.assembler.at < *target)
        {
            let event = dump
                .next_event()
                .await?
                .ok_or_else(|| self::connection("the server sent no binary log"))?;
            dump.assemble(event)?;
        }
        dump.assembler.clear_wanted_cache();

        match start {
            Start::File(location, Some(created))
                if dump.assembler.file_created != Some(*created) =>
            {
                Err(reset(&format!("{} is another file than the one that was read", location.file)))
            }
            _ => Ok(dump),
        }
    }

    /// Returns the next event if it has arrived.
    fn buffered_event(&mut self) -> Result<Option<Event>> {
        loop {
            if let Some(event) = self.events.next().map_err(|why| self.unreadable(why))? {
                return Ok(Some(event));
            }
            let Some((mut packet, is_last)) = self.connection.buffered_piece() else {
                return Ok(None);
            };

            if !self.events.is_inside_event() {
                // A status byte precedes each event: 0 for OK, or 0xFF for an error. Any other ends the stream.
                match packet.first() {
                    Some(0) => packet.advance(1),
                    Some(0xFF) => return Err(self.refusal(ClientError::of(&packet))),
                    _ if self.server_id == 0 => {
                        self.is_ended = true;
                        return Ok(None);
                    }
                    _ => return Err(connection("the server ended the binary log stream")),
                }
            }
            self.events.push(packet, is_last).map_err(|why| self.unreadable(why))?;
        }
    }

    /// Waits up to `limit` for more bytes.
    pub(crate) async fn wait(&mut self, limit: Duration) -> Result<()> {
        match tokio::time::timeout(limit, self.connection.fill()).await {
            Ok(filled) => filled.map(|()| self.last_heard = Instant::now()),
            Err(_) if self.last_heard.elapsed() < self.connection.timeout => Ok(()),
            Err(_) => Err(self.connection.silence()),
        }
        .map_err(Into::into)
    }

    /// Waits for the next binlog event. Returns `None` at the end of the log if the stream was
    /// opened with `Endpoint::scan`.
    pub(crate) async fn next_event(&mut self) -> Result<Option<Event>> {
        while !self.is_ended {
            match self.buffered_event()? {
                None if !self.is_ended => self.wait(self.connection.timeout).await?,
                event => return Ok(event),
            }
        }
        Ok(None)
    }

    fn assemble(&mut self, event: Event) -> Result<Step> {
        let is_rotation = event.kind == kind::ROTATE;
        let step = self.assembler.push(event).map_err(|why| self.unreadable(why))?;
        // A position counts from the first event of a file, which says when the file was created.
        Ok(if is_rotation { Step::Inside } else { step })
    }

    /// Processes the received events until a transaction ends or an event between transactions is
    /// found. Returns `None` if more data must arrive first.
    pub(crate) fn buffered_step(&mut self) -> Result<Option<Step>> {
        while let Some(event) = self.buffered_event()? {
            match self.assemble(event)? {
                Step::Inside => {}
                step => return Ok(Some(step)),
            }
        }
        Ok(None)
    }

    /// Waits for the next complete transaction. Returns `None` at the end of the log if the stream
    /// was opened with `Endpoint::scan`.
    pub(crate) async fn next_transaction(&mut self) -> Result<Option<Box<Transaction>>> {
        while let Some(event) = self.next_event().await? {
            if let Step::Ended(transaction) = self.assemble(event)? {
                return Ok(Some(transaction));
            }
        }
        Ok(None)
    }

    fn unreadable(&self, why: Malformed) -> ConnectorError {
        unreadable(&self.assembler.at, why)
    }

    /// Converts the server's rejection of a binlog request to an error. Nearly all rejections have
    /// the number 1236, so they are distinguished by their text.
    fn refusal(&self, error: ClientError) -> ConnectorError {
        let ClientError::Server(1236 | 4052, message) = &error else { return error.into() };
        let has = |parts: &[&str]| parts.iter().any(|part| message.contains(part));
        if has(&["same server_uuid"]) {
            let id = self.server_id;
            let what = format!(
                "another reader with server id {id} connected, and the server evicted this one"
            );
            ConnectorError::stop(
                code::SERVER_ID,
                ErrorKind::Configuration,
                what,
                Advice::from(Action::set("database.server.id", 0)),
            )
        } else if has(&["purged", "Could not find first log file"]) {
            purged(message)
        } else if has(&[
            "more GTIDs",
            "position > file size",
            "impossible position",
            "not in the master's binlog",
        ]) {
            reset(message)
        } else if has(&[
            "bogus data",
            "truncated in the middle",
            "exceeded max_allowed_packet",
            "crc",
            "anonymous",
        ]) {
            let error = self.unreadable(Malformed("the server cannot read it"));
            ConnectorError { what: format!("{}: {message}", error.what), ..error }
        } else {
            connection(format!("the server stopped sending the binary log: {message}"))
        }
    }
}
