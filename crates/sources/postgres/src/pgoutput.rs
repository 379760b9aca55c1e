//! Decodes the messages of the pgoutput plugin, protocol versions 1 to 4.
//!
//! The layouts are in the PostgreSQL manual, "Logical Replication Message Formats". Values remain
//! slices of the received bytes. An unknown message is an error, and is never skipped.
//!
//! See rule R5 in `internals/invariants.md`.

use bytes::Bytes;

use crate::client::byte_reader::{Cursor, DecodeError};
use crate::offset::lsn::Lsn;

/// One message of pgoutput.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields have the manual's names and meanings")]
pub enum Message {
    /// The start of a transaction. `commit_lsn` is the LSN at which its commit record starts.
    Begin { commit_lsn: Lsn, commit_time: PgTime, xid: u32 },
    /// A transaction commits; `end_lsn` is where its commit record ends.
    Commit { commit_lsn: Lsn, end_lsn: Lsn, commit_time: PgTime },
    /// The transaction was replayed from another server.
    Origin { commit_lsn: Lsn, name: String },
    /// A table's definition, sent before its first row and after each schema change.
    Relation(Relation),
    /// The name of a data type that is not built in. For a domain, the server sends the name of its
    /// base type.
    Type { oid: u32, schema: String, name: String },
    /// A new row.
    Insert { relation: u32, new: Tuple },
    /// A changed row.
    Update { relation: u32, old: Option<OldTuple>, new: Tuple },
    /// A deleted row.
    Delete { relation: u32, old: OldTuple },
    /// Truncated tables.
    Truncate { relations: Vec<u32>, cascade: bool, restart_identity: bool },
    /// A message from `pg_logical_emit_message`.
    Logical { transactional: bool, lsn: Lsn, prefix: String, content: Bytes },
    /// The start of a block of messages from a transaction that has not committed yet.
    StreamStart { xid: u32, first: bool },
    /// The end of a block of messages from a transaction that has not committed yet.
    StreamStop,
    /// A streamed transaction is committed.
    StreamCommit { xid: u32, commit_lsn: Lsn, end_lsn: Lsn, commit_time: PgTime },
    /// A streamed transaction, or one of its subtransactions, is rolled back.
    StreamAbort { xid: u32, subxid: u32, at: Option<(Lsn, PgTime)> },
    /// A prepared transaction begins.
    BeginPrepare { prepare_lsn: Lsn, end_lsn: Lsn, time: PgTime, xid: u32, gid: String },
    /// A transaction is prepared for two-phase commit.
    Prepare { prepare_lsn: Lsn, end_lsn: Lsn, time: PgTime, xid: u32, gid: String },
    /// A prepared transaction is committed.
    CommitPrepared { commit_lsn: Lsn, end_lsn: Lsn, time: PgTime, xid: u32, gid: String },
    /// A prepared transaction is rolled back.
    RollbackPrepared {
        prepare_end_lsn: Lsn,
        end_lsn: Lsn,
        prepare_time: PgTime,
        time: PgTime,
        xid: u32,
        gid: String,
    },
    /// A streamed transaction is prepared.
    StreamPrepare { prepare_lsn: Lsn, end_lsn: Lsn, time: PgTime, xid: u32, gid: String },
}

/// A PostgreSQL timestamp: microseconds since 2000-01-01 UTC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PgTime(pub i64);

impl PgTime {
    /// Microseconds from 1970-01-01 to 2000-01-01.
    const EPOCH_US: i64 = 946_684_800_000_000;

    /// Returns the microseconds since 1970-01-01 UTC.
    pub(crate) const fn unix_us(self) -> i64 {
        self.0.saturating_add(Self::EPOCH_US)
    }

    /// Converts from microseconds since 1970-01-01 UTC.
    pub(crate) const fn from_unix_us(us: i64) -> Self {
        Self(us.saturating_sub(Self::EPOCH_US))
    }
}

/// The columns that identify a table's rows in the WAL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaIdentity {
    /// The primary key.
    Default,
    /// No columns.
    Nothing,
    /// The whole row.
    Full,
    /// A chosen unique index.
    Index,
}

impl ReplicaIdentity {
    /// Parses the letter that the catalog and the protocol use for a replica identity.
    ///
    /// # Errors
    /// For any other letter.
    pub(crate) fn from_letter(letter: u8) -> Result<Self, DecodeError> {
        match letter {
            b'd' => Ok(Self::Default),
            b'n' => Ok(Self::Nothing),
            b'f' => Ok(Self::Full),
            b'i' => Ok(Self::Index),
            other => Err(DecodeError::Value("replica identity", i64::from(other))),
        }
    }
}

/// A table's definition in a Relation message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Relation {
    /// OID of the table.
    pub oid: u32,
    /// The schema name.
    pub schema: String,
    /// The table name.
    pub table: String,
    /// The table's replica identity.
    pub identity: ReplicaIdentity,
    /// Published columns, in the table's order.
    pub columns: Vec<RelationColumn>,
}

/// One column of a [`Relation`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelationColumn {
    /// Whether the column is part of the replica identity.
    pub key: bool,
    /// The column name.
    pub name: String,
    /// The OID of the column's type.
    pub type_oid: u32,
    /// The type modifier, or -1 for none.
    pub type_modifier: i32,
}

/// One value of a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cell {
    /// SQL NULL.
    Null,
    /// A TOASTed value that the statement did not touch, and that was not sent.
    Unchanged,
    /// The value's text form.
    Text(Bytes),
    /// The value's binary form.
    Binary(Bytes),
}

/// The values of a row, one for each column of its [`Relation`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tuple(pub Vec<Cell>);

/// The row before a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OldTuple {
    /// Only the replica identity columns have values; the others are null.
    Key(Tuple),
    /// All columns.
    Full(Tuple),
}

impl OldTuple {
    /// Returns the row's values.
    pub(crate) const fn tuple(&self) -> &Tuple {
        match self {
            Self::Key(tuple) | Self::Full(tuple) => tuple,
        }
    }
}

/// A decoder for the pgoutput messages of one replication session.
///
/// It remembers whether it is between Stream Start and Stream Stop, because row messages there have
/// an extra transaction id field.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Decoder {
    in_stream: bool,
}

impl Decoder {
    /// Decodes one message. Between Stream Start and Stream Stop, also returns the id of the
    /// transaction or subtransaction to which the message belongs.
    ///
    /// # Errors
    /// When the message is unknown, is malformed, or has trailing bytes.
    pub fn decode(&mut self, bytes: Bytes) -> Result<(Option<u32>, Message), DecodeError> {
        let mut cursor = Cursor::new(bytes);
        let tag = cursor.u8("message type")?;
        let carries_xid =
            self.in_stream && matches!(tag, b'R' | b'Y' | b'I' | b'U' | b'D' | b'T' | b'M');
        let xid = if carries_xid { Some(cursor.u32("xid")?) } else { None };
        let message = message(tag, &mut cursor)?;
        cursor.end()?;

        match message {
            Message::StreamStart { .. } => self.in_stream = true,
            Message::StreamStop => self.in_stream = false,
            _ => {}
        }
        Ok((xid, message))
    }
}

fn message(tag: u8, cursor: &mut Cursor) -> Result<Message, DecodeError> {
    match tag {
        b'B' => Ok(Message::Begin {
            commit_lsn: cursor.lsn("commit LSN")?,
            commit_time: time(cursor)?,
            xid: cursor.u32("xid")?,
        }),
        b'C' => {
            flags(cursor)?;
            let commit_lsn = cursor.lsn("commit LSN")?;
            let end_lsn = cursor.lsn("end LSN")?;
            Ok(Message::Commit { commit_lsn, end_lsn, commit_time: time(cursor)? })
        }
        b'O' => Ok(Message::Origin {
            commit_lsn: cursor.lsn("origin LSN")?,
            name: cursor.text("origin name")?,
        }),
        b'R' => relation(cursor).map(Message::Relation),
        b'Y' => Ok(Message::Type {
            oid: cursor.u32("type OID")?,
            schema: cursor.text("type schema")?,
            name: cursor.text("type name")?,
        }),
        b'I' => insert(cursor),
        b'U' => update(cursor),
        b'D' => delete(cursor),
        b'T' => truncate(cursor),
        b'M' => logical(cursor),
        other => streaming_message(other, cursor),
    }
}

/// Decodes the messages about transactions in progress, and passes any other tag on.
fn streaming_message(tag: u8, cursor: &mut Cursor) -> Result<Message, DecodeError> {
    match tag {
        b'S' => Ok(Message::StreamStart {
            xid: cursor.u32("xid")?,
            first: cursor.u8("first segment")? == 1,
        }),
        b'E' => Ok(Message::StreamStop),
        b'c' => {
            let xid = cursor.u32("xid")?;
            flags(cursor)?;
            let commit_lsn = cursor.lsn("commit LSN")?;
            let end_lsn = cursor.lsn("end LSN")?;
            Ok(Message::StreamCommit { xid, commit_lsn, end_lsn, commit_time: time(cursor)? })
        }
        b'A' => {
            let xid = cursor.u32("xid")?;
            let subxid = cursor.u32("subxid")?;
            // Protocol version 4 with parallel streaming adds the abort's LSN and time.
            let at = if cursor.left() > 0 {
                Some((cursor.lsn("abort LSN")?, time(cursor)?))
            } else {
                None
            };
            Ok(Message::StreamAbort { xid, subxid, at })
        }
        other => two_phase_message(other, cursor),
    }
}

/// Decodes the messages of two-phase commit.
fn two_phase_message(tag: u8, cursor: &mut Cursor) -> Result<Message, DecodeError> {
    if !matches!(tag, b'b' | b'P' | b'K' | b'r' | b'p') {
        return Err(DecodeError::Unknown(char::from(tag)));
    }
    if tag != b'b' {
        flags(cursor)?;
    }

    let first = cursor.lsn("LSN")?;
    let end_lsn = cursor.lsn("end LSN")?;
    let prepare_time = if tag == b'r' { time(cursor)? } else { PgTime::default() };
    let time = time(cursor)?;
    let xid = cursor.u32("xid")?;
    let gid = cursor.text("gid")?;

    Ok(match tag {
        b'b' => Message::BeginPrepare { prepare_lsn: first, end_lsn, time, xid, gid },
        b'P' => Message::Prepare { prepare_lsn: first, end_lsn, time, xid, gid },
        b'K' => Message::CommitPrepared { commit_lsn: first, end_lsn, time, xid, gid },
        b'r' => {
            let prepare_end_lsn = first;
            Message::RollbackPrepared { prepare_end_lsn, end_lsn, prepare_time, time, xid, gid }
        }
        _ => Message::StreamPrepare { prepare_lsn: first, end_lsn, time, xid, gid },
    })
}

fn time(cursor: &mut Cursor) -> Result<PgTime, DecodeError> {
    cursor.i64("time").map(PgTime)
}

/// Reads a flags byte, which must be 0 because no flag is defined.
fn flags(cursor: &mut Cursor) -> Result<(), DecodeError> {
    match cursor.u8("flags")? {
        0 => Ok(()),
        other => Err(DecodeError::Value("flags", i64::from(other))),
    }
}

fn relation(cursor: &mut Cursor) -> Result<Relation, DecodeError> {
    let oid = cursor.u32("relation OID")?;
    // The protocol writes the schema pg_catalog as an empty text.
    let schema = Some(cursor.text("schema")?).filter(|schema| !schema.is_empty());
    let table = cursor.text("table")?;
    let identity = ReplicaIdentity::from_letter(cursor.u8("replica identity")?)?;

    // The count comes from the network, so the message's length limits the allocation.
    let count = usize::from(cursor.u16("column count")?);
    let mut columns = Vec::with_capacity(count.min(cursor.left()));
    for _ in 0..count {
        columns.push(RelationColumn {
            key: cursor.u8("column flags")? & 1 == 1,
            name: cursor.text("column name")?,
            type_oid: cursor.u32("type OID")?,
            type_modifier: cursor.i32("type modifier")?,
        });
    }

    let schema = schema.unwrap_or_else(|| "pg_catalog".to_owned());
    Ok(Relation { oid, schema, table, identity, columns })
}

fn tuple(cursor: &mut Cursor) -> Result<Tuple, DecodeError> {
    let count = usize::from(cursor.u16("column count")?);
    let mut cells = Vec::with_capacity(count.min(cursor.left()));
    for _ in 0..count {
        cells.push(cell(cursor)?);
    }
    Ok(Tuple(cells))
}

fn cell(cursor: &mut Cursor) -> Result<Cell, DecodeError> {
    let kind = cursor.u8("value kind")?;
    match kind {
        b'n' => return Ok(Cell::Null),
        b'u' => return Ok(Cell::Unchanged),
        b't' | b'b' => {}
        other => return Err(DecodeError::Value("value kind", i64::from(other))),
    }

    let len = cursor.i32("value length")?;
    let len =
        usize::try_from(len).map_err(|_| DecodeError::Value("value length", i64::from(len)))?;
    let value = cursor.take(len, "value")?;
    Ok(if kind == b't' { Cell::Text(value) } else { Cell::Binary(value) })
}

fn old_tuple(kind: u8, cursor: &mut Cursor) -> Result<OldTuple, DecodeError> {
    match kind {
        b'K' => tuple(cursor).map(OldTuple::Key),
        b'O' => tuple(cursor).map(OldTuple::Full),
        other => Err(DecodeError::Value("tuple kind", i64::from(other))),
    }
}

fn new_tuple(kind: u8, cursor: &mut Cursor) -> Result<Tuple, DecodeError> {
    match kind {
        b'N' => tuple(cursor),
        other => Err(DecodeError::Value("tuple kind", i64::from(other))),
    }
}

fn insert(cursor: &mut Cursor) -> Result<Message, DecodeError> {
    let relation = cursor.u32("relation OID")?;
    let kind = cursor.u8("tuple kind")?;
    Ok(Message::Insert { relation, new: new_tuple(kind, cursor)? })
}

fn update(cursor: &mut Cursor) -> Result<Message, DecodeError> {
    let relation = cursor.u32("relation OID")?;
    let mut kind = cursor.u8("tuple kind")?;
    let mut old = None;
    if kind != b'N' {
        old = Some(old_tuple(kind, cursor)?);
        kind = cursor.u8("tuple kind")?;
    }
    Ok(Message::Update { relation, old, new: new_tuple(kind, cursor)? })
}

fn delete(cursor: &mut Cursor) -> Result<Message, DecodeError> {
    let relation = cursor.u32("relation OID")?;
    let kind = cursor.u8("tuple kind")?;
    Ok(Message::Delete { relation, old: old_tuple(kind, cursor)? })
}

fn truncate(cursor: &mut Cursor) -> Result<Message, DecodeError> {
    let count = usize::try_from(cursor.u32("relation count")?).unwrap_or(usize::MAX);
    let options = cursor.u8("truncate options")?;

    let mut relations = Vec::with_capacity(count.min(cursor.left() / 4));
    for _ in 0..count {
        relations.push(cursor.u32("relation OID")?);
    }

    let cascade = options & 1 == 1;
    let restart_identity = options & 2 == 2;
    Ok(Message::Truncate { relations, cascade, restart_identity })
}

fn logical(cursor: &mut Cursor) -> Result<Message, DecodeError> {
    let transactional = cursor.u8("message flags")? & 1 == 1;
    let lsn = cursor.lsn("message LSN")?;
    let prefix = cursor.text("message prefix")?;
    let len = usize::try_from(cursor.u32("message length")?).unwrap_or(usize::MAX);
    Ok(Message::Logical { transactional, lsn, prefix, content: cursor.take(len, "message")? })
}

/// Parses the first bytes of an oversized row message. Returns the table OID and the column values
/// that those bytes contain.
pub(crate) fn cut_row(prefix: Bytes) -> Option<(u32, Tuple)> {
    let mut cursor = Cursor::new(prefix);
    if !matches!(cursor.u8("message type"), Ok(b'I' | b'U' | b'D')) {
        return None;
    }
    let relation = cursor.u32("relation OID").ok()?;

    // The prefix ends anywhere, so a decoding error only ends the list of values.
    let mut cells = Vec::new();
    if cursor.u8("tuple kind").is_ok() && cursor.u16("column count").is_ok() {
        while let Ok(value) = cell(&mut cursor) {
            cells.push(value);
        }
    }
    Some((relation, Tuple(cells)))
}

#[cfg(test)]
mod tests;
