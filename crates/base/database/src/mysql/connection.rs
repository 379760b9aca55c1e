//! A MySQL protocol connection, which exchanges packets and runs text queries.

use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use highwater_connector::remedy::{RESTART, TASK_RETRIES};
use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, ErrorKind, advice};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::Flavor;
use super::error::{code, connection};
use super::reader::{Malformed, Parsed, Reader, little_endian, lossy};

/// The maximum payload length of a packet. A packet of this length means that the message continues
/// in the next packet.
const MAX_PACKET: usize = 0xFF_FFFF;

/// The maximum size of a message in bytes: the largest possible `max_allowed_packet`, plus room for
/// the length prefixes of a row's fields.
const MAX_MESSAGE: usize = (1 << 30) + (1 << 20);

const READ_BYTES: usize = 256 << 10;
/// The minimum number of bytes to buffer before the start of a large packet is returned. It ensures
/// that the first piece contains all headers.
const MIN_PIECE: usize = 64 << 10;
const COM_QUERY: u8 = 3;
/// The status flag `SERVER_MORE_RESULTS_EXISTS`.
const MORE_RESULTS: u64 = 8;

/// The MySQL error numbers of temporary conditions: connection limits, shutdown, lock waits and
/// killed queries.
const TRANSIENT: [u16; 20] = [
    1021, 1037, 1038, 1040, 1041, 1053, 1135, 1152, 1158, 1159, 1160, 1161, 1203, 1205, 1213, 1226,
    1317, 1412, 1927, 4031,
];

/// The error `ER_QUERY_TIMEOUT`.
const STATEMENT_TIMED_OUT: u16 = 3024;

/// Errors that report a missing privilege.
const DENIED: [u16; 5] = [1044, 1045, 1142, 1143, 1227];

pub(super) trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

/// A row of a query as text. NULL is `None`.
#[derive(Clone, Debug, Default)]
pub struct Row(pub Vec<Option<String>>);

impl Row {
    /// Returns a field, or an empty string for NULL.
    pub fn text(&self, index: usize) -> &str {
        self.0.get(index).and_then(Option::as_deref).unwrap_or_default()
    }

    /// Parses the field at `index` as a number. Returns `T::default()` if the field is NULL or
    /// cannot be parsed.
    pub fn number<T: std::str::FromStr + Default>(&self, index: usize) -> T {
        self.text(index).parse().unwrap_or_default()
    }
}

/// The error from a failed request to a MySQL or MariaDB server.
#[derive(Debug)]
pub enum ClientError {
    /// The server's error number and message. The connection is still usable.
    Server(u16, String),
    /// An error that the server did not report, such as a network failure. The connection may be
    /// unusable.
    Broken(ConnectorError),
}

impl ClientError {
    /// Reads an error packet.
    pub fn of(packet: &[u8]) -> Self {
        // The layout is 0xFF, the number, optionally `#` and a five-character SQLSTATE, and the message.
        let number = little_endian(packet.get(1..3).unwrap_or_default()) as u16;
        let message = packet.get(if packet.get(3) == Some(&b'#') { 9 } else { 3 }..);
        let mut message = lossy(message.unwrap_or_default());
        // This message does not name its limit.
        if number == STATEMENT_TIMED_OUT {
            message.push_str(" (max_execution_time)");
        }
        Self::Server(number, message)
    }

    /// Returns true if the user lacks a privilege.
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Server(number, _) if DENIED.contains(number))
    }

    /// Returns true for an error that clears by itself, such as a lock wait or a shutdown.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Server(number, _) if TRANSIENT.contains(number))
    }

    /// Returns true if the table, its database or its tablespace does not exist.
    pub const fn is_missing(&self) -> bool {
        matches!(self, Self::Server(1049 | 1146 | 1814, _))
    }
}

impl From<ConnectorError> for ClientError {
    fn from(error: ConnectorError) -> Self {
        Self::Broken(error)
    }
}

impl From<Malformed> for ClientError {
    fn from(Malformed(why): Malformed) -> Self {
        Self::Broken(connection(format!("a response of the server cannot be decoded: {why}")))
    }
}

/// The numbers of the server errors whose message can expose row data, by quoting a value or a part
/// of a snapshot query that contains a key.
const ERRORS_WITH_ROW_DATA: [u16; 8] = [1062, 1064, 1292, 1300, 1366, 1411, 1525, 3854];

impl From<ClientError> for ConnectorError {
    fn from(error: ClientError) -> Self {
        let is_denied = error.is_denied();
        let (number, message) = match error {
            ClientError::Server(number, message) => (number, message),
            ClientError::Broken(error) => return error,
        };

        // Errors 1040 and 1203 report `max_connections` and `max_user_connections`.
        // Error 1226 covers all limits of an account, and only its message names the limit.
        let is_full =
            matches!(number, 1040 | 1203) || number == 1226 && message.contains("connections");
        let message =
            if ERRORS_WITH_ROW_DATA.contains(&number) { row_data(message) } else { message };
        let what = format!("the server reported error {number}: {message}");
        if is_full {
            let what = format!("a connection limit is reached: {what}");
            let remedy = advice!(
                "close unused connections (SHOW PROCESSLIST), or raise max_connections or the \
                 account's own limit; {TASK_RETRIES}"
            );
            return Self { remedy, ..Self::again(code::CONNECTION_LIMIT, ErrorKind::Source, what) };
        }

        let (code, remedy) = match is_denied {
            _ if TRANSIENT.contains(&number) => return connection(what),
            true => (
                code::PRIVILEGE,
                advice!("grant what <command>highwater doctor</command> lists; {RESTART}"),
            ),
            false => (code::STATEMENT, advice!("fix the cause in the database; {RESTART}")),
        };
        Self::stop(code, ErrorKind::Source, what, remedy)
    }
}

type Answer<T> = Result<T, ClientError>;

/// The next part of a result, after its column definitions.
pub(super) enum ResultItem {
    Row(Bytes),
    /// The end of the result. Another result of the same request may follow.
    End {
        has_more: bool,
    },
}

/// An open connection.
pub struct Connection {
    pub(super) stream: Box<dyn Transport>,
    pub(super) buffer: BytesMut,
    pub(super) sequence: u8,
    /// For a packet that is being read in pieces, the number of bytes left and whether the packet
    /// is the last of its message.
    pub(super) unfinished: Option<(usize, bool)>,
    /// The read and write timeout.
    pub timeout: Duration,
    /// The kind of server.
    pub flavor: Flavor,
    /// The server's identity. For MySQL it is `server_uuid`. For MariaDB it is `server-` followed
    /// by `server_id`.
    pub server: String,
}

impl Connection {
    /// Returns the next packet if it has arrived whole.
    fn buffered_packet(&mut self) -> Option<Bytes> {
        // The header has three bytes of payload length and a sequence number.
        let header = self.buffer.first_chunk::<4>()?;
        let length = little_endian(&header[..3]) as usize;
        let sequence = header[3];
        if self.buffer.len() < 4 + length {
            self.buffer.reserve(4 + length - self.buffer.len());
            return None;
        }
        self.sequence = sequence.wrapping_add(1);
        self.buffer.advance(4);
        Some(self.buffer.split_to(length).freeze())
    }

    /// Returns the payload of the next buffered packet, or the received part of a large packet. The
    /// flag is true if these bytes end a message. Returns `None` if more data must arrive first.
    #[inline]
    pub fn buffered_piece(&mut self) -> Option<(Bytes, bool)> {
        let (length, ends_message) = match self.unfinished {
            Some(rest) => rest,
            None => {
                let length = little_endian(&self.buffer.first_chunk::<4>()?[..3]) as usize;
                if self.buffer.len() < 4 + length.min(MIN_PIECE) {
                    return None;
                }
                self.buffer.advance(4);
                (length, length < MAX_PACKET)
            }
        };
        let size = length.min(self.buffer.len());
        if size == 0 && length > 0 {
            return None;
        }
        self.unfinished = (size < length).then_some((length - size, ends_message));
        Some((self.buffer.split_to(size).freeze(), ends_message && size == length))
    }

    /// Reads more bytes from the socket into the buffer, without a timeout. This method is
    /// cancellation safe.
    pub async fn fill(&mut self) -> Answer<()> {
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES / 16 {
            self.buffer.reserve(READ_BYTES);
        }
        match self.stream.read_buf(&mut self.buffer).await {
            Ok(0) => Err(broken("the server closed the connection")),
            Ok(_) => Ok(()),
            Err(error) => Err(broken(format!("the connection broke: {error}"))),
        }
    }

    /// Returns the error for a server that exceeded the timeout.
    pub fn silence(&self) -> ClientError {
        broken(format!("the server sent nothing for {} s", self.timeout.as_secs()))
    }

    async fn packet(&mut self) -> Answer<Bytes> {
        loop {
            if let Some(packet) = self.buffered_packet() {
                return Ok(packet);
            }
            tokio::time::timeout(self.timeout, self.fill()).await.map_err(|_| self.silence())??;
        }
    }

    /// Reads one protocol message, which may span several packets. An error packet from the server
    /// is returned as `Err`.
    pub(super) async fn message(&mut self) -> Answer<Bytes> {
        let first = self.packet().await?;
        if first.first() == Some(&0xFF) {
            return Err(ClientError::of(&first));
        }
        if first.len() < MAX_PACKET {
            return Ok(first);
        }

        let mut whole = BytesMut::from(first);
        while whole.len() <= MAX_MESSAGE {
            let next = self.packet().await?;
            whole.extend_from_slice(&next);
            if next.len() < MAX_PACKET {
                return Ok(whole.freeze());
            }
        }
        Err(Malformed("it is larger than 1 GiB").into())
    }

    pub(super) async fn send(&mut self, message: &[u8]) -> Answer<()> {
        let mut framed = Vec::with_capacity(message.len() + 4);
        // Only a packet below the maximum length ends a message, so an empty one may have to follow.
        let terminator = message.len().is_multiple_of(MAX_PACKET).then_some(&[][..]);
        for packet in message.chunks(MAX_PACKET).chain(terminator) {
            framed.extend(&packet.len().to_le_bytes()[..3]);
            framed.push(self.sequence);
            framed.extend(packet);
            self.sequence = self.sequence.wrapping_add(1);
        }
        let write = async {
            self.stream.write_all(&framed).await?;
            self.stream.flush().await
        };
        let written =
            tokio::time::timeout(self.timeout, write).await.map_err(|_| self.silence())?;
        written.map_err(|error| broken(format!("the connection broke: {error}")))
    }

    /// Sends a command without reading its response.
    pub async fn command(&mut self, command: u8, arguments: &[u8]) -> Answer<()> {
        self.sequence = 0;
        self.send(&[&[command], arguments].concat()).await
    }

    /// Sends a statement. Returns true if rows follow, which [`Self::next_row`] must read to the end.
    pub async fn start(&mut self, sql: &str) -> Answer<bool> {
        self.command(COM_QUERY, sql.as_bytes()).await?;
        self.result_header().await
    }

    /// Reads a result up to its first row. Returns false if it has no columns, and therefore no rows.
    pub(super) async fn result_header(&mut self) -> Answer<bool> {
        let columns = Reader(&self.message().await?).packed()?;
        // The column definitions end with an EOF packet.
        for _ in (0..=columns).filter(|_| columns > 0) {
            self.message().await?;
        }
        Ok(columns > 0)
    }

    /// Returns the next encoded row of the result, or `None` after the last row. Use [`fields`] to
    /// split the row.
    pub async fn next_row(&mut self) -> Answer<Option<Bytes>> {
        loop {
            match self.next_item().await? {
                ResultItem::Row(row) => return Ok(Some(row)),
                // A procedure sends a further result.
                ResultItem::End { has_more } => {
                    if !has_more || !self.result_header().await? {
                        return Ok(None);
                    }
                }
            }
        }
    }

    #[inline]
    pub(super) async fn next_item(&mut self) -> Answer<ResultItem> {
        let row = self.message().await?;
        // An EOF packet begins with 0xFE. So can a row, but such a row is longer.
        if row.first() != Some(&0xFE) || row.len() > 8 {
            return Ok(ResultItem::Row(row));
        }
        let has_more = little_endian(row.get(3..).unwrap_or_default()) & MORE_RESULTS != 0;
        Ok(ResultItem::End { has_more })
    }

    /// Runs a statement and returns its rows.
    pub async fn query(&mut self, sql: &str) -> Answer<Vec<Row>> {
        let mut rows = Vec::new();
        let has_rows = self.start(sql).await?;
        while has_rows && let Some(row) = self.next_row().await? {
            rows.push(text_row(&row)?);
        }
        Ok(rows)
    }

    /// Runs a statement that returns no rows, and returns the number of rows that it changed.
    pub async fn execute(&mut self, sql: &str) -> Answer<u64> {
        self.command(COM_QUERY, sql.as_bytes()).await?;
        match &self.message().await?[..] {
            // An OK packet begins with the number of affected rows.
            [0, counts @ ..] => Ok(Reader(counts).packed()?),
            _ => Err(Malformed("a statement returned rows").into()),
        }
    }

    /// Runs a query and returns its first row, which is empty if there is none.
    pub async fn row(&mut self, sql: &str) -> Answer<Row> {
        Ok(self.query(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Runs a statement that the server may not support or the user may not be allowed to run.
    /// Returns `None` if the server rejects the statement with a non-transient error.
    pub async fn optional(&mut self, sql: &str) -> Answer<Option<Vec<Row>>> {
        match self.query(sql).await {
            Err(ClientError::Server(number, _)) if !TRANSIENT.contains(&number) => Ok(None),
            answer => answer.map(Some),
        }
    }
}

impl Drop for Connection {
    /// Sends `COM_QUIT` if the socket accepts it without blocking, so that the server does not log
    /// an aborted connection.
    fn drop(&mut self) {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let _ = std::pin::Pin::new(&mut self.stream).poll_write(&mut context, &[1, 0, 0, 0, 1]);
    }
}

/// Splits a row of a text result.
pub fn fields(row: &[u8]) -> impl Iterator<Item = Parsed<Option<&[u8]>>> {
    let mut reader = Reader(row);
    std::iter::from_fn(move || {
        Some(match reader.0.first()? {
            // 0xFB stands for NULL.
            0xFB => reader.byte().map(|_| None),
            // Emptying the reader ends the iteration after an error.
            _ => reader.packed_bytes().map(Some).inspect_err(|_| reader.0 = &[]),
        })
    })
}

pub(super) fn text_row(row: &[u8]) -> Parsed<Row> {
    fields(row).map(|field| Ok(field?.map(lossy))).collect::<Parsed<_>>().map(Row)
}

pub(super) fn broken(what: impl Into<String>) -> ClientError {
    ClientError::Broken(connection(what))
}
