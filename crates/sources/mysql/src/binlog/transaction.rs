//! Groups binlog events into transactions, and tracks the current binlog position.
//!
//! A transaction is returned only after its last event, because a later `ROLLBACK` or `XA ROLLBACK`
//! can undo rows that are already logged. A transaction that is too large to buffer is read twice.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_database::mysql::reader::{Malformed, Parsed, Reader, little_endian, lossy};
use uuid::Uuid;

use super::event::{Event, kind};
use super::rows::{Action, table_id};
use super::statement::{Control, Query};
use super::table_map::MapHead;
use crate::name::TableName;
use crate::offset::{Gtid, Gtids, Location};

/// The most bytes of one transaction that are kept in memory.
const MAX_BUFFERED_BYTES: usize = 4 << 20;

// The flags of a MariaDB GTID event.
const STANDALONE: u8 = 1;
const HAS_COMMIT_ID: u8 = 2;
const IS_XA: u8 = 0xC0;
/// The flags of a MariaDB GTID event that mark the start or the rollback of a two-phase `ALTER
/// TABLE`. Such events include the statement's text, but do not commit the change.
const UNCOMMITTED_ALTER: u8 = 2 | 8;

/// The binlog events of one transaction that can affect tables. The events are numbered from 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct Body {
    pub(crate) start: Location,
    /// The buffered events that the connector needs, each with its number in the transaction.
    /// `None` if the events must be read from the binary log again.
    pub(crate) events: Option<Vec<(u64, Event)>>,
    pub(crate) bytes: usize,
    /// The number of events in the transaction that can affect tables, including events that are
    /// not buffered.
    pub(crate) count: u64,
    /// The numbers of the events that were rolled back, in ascending order.
    pub(crate) undone: Vec<Range<u64>>,
}

impl Body {
    /// Returns true if `event` is numbered as part of its transaction. Events that cannot affect a
    /// table are not numbered, nor are transaction and file boundaries.
    pub(crate) fn is_numbered(event: &Event) -> bool {
        use kind::*;
        let boundaries = [
            ROTATE,
            FORMAT,
            XID,
            HEARTBEAT,
            GTID,
            ANONYMOUS_GTID,
            PREVIOUS_GTIDS,
            XA_PREPARE,
            TAGGED_GTID,
            MARIADB_GTID,
            GTID_LIST,
        ];
        !boundaries.contains(&event.kind) && !event.is_harmless()
    }

    pub(crate) fn is_undone(&self, number: u64) -> bool {
        self.undone
            .get(self.undone.partition_point(|range| range.end <= number))
            .is_some_and(|range| range.contains(&number))
    }

    /// Marks the events from number `from` to the latest as rolled back.
    fn undo(&mut self, from: u64) {
        self.undone.truncate(self.undone.partition_point(|range| range.start < from));
        self.undone.push(from..self.count);
    }

    /// Buffers the latest event. Drops the whole buffer once the transaction exceeds the limit.
    fn keep(&mut self, event: Event) {
        self.bytes += event.body.len() + size_of::<Event>();
        match &mut self.events {
            // A copy, because the event shares its memory with those of other tables.
            Some(events) if self.bytes <= MAX_BUFFERED_BYTES => {
                events.push((
                    self.count - 1,
                    Event { body: Bytes::copy_from_slice(&event.body), ..event },
                ));
            }
            events => *events = None,
        }
    }
}

/// The way a transaction ends. Each string is the XID of an XA transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum Ending {
    #[default]
    Commit,
    Prepare(String),
    XaCommit(String),
    XaRollback(String),
}

/// A whole transaction, or a statement outside one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) gtid: Option<Gtid>,
    /// The commit time in microseconds since 1970.
    pub(crate) time_us: i64,
    /// The id of the connection that wrote the transaction. MariaDB does not log it.
    pub(crate) thread: Option<u64>,
    pub(crate) end: Location,
    pub(crate) ending: Ending,
    pub(crate) body: Body,
}

#[derive(Default)]
struct UnfinishedTransaction {
    transaction: Transaction,
    /// Whether the transaction continues until a commit event. If false, it ends after a single
    /// statement.
    is_explicit: bool,
    /// Whether the transaction's statement changed nothing.
    is_void: bool,
    savepoints: HashMap<String, u64>,
    /// The table map ids of the tables whose row events are buffered.
    tables: Vec<u64>,
}

/// The result of passing one binlog event to the `Assembler`, which groups events into
/// transactions.
#[derive(Debug)]
pub(crate) enum Step {
    /// The event is part of an unfinished transaction.
    Inside,
    /// The event is outside any transaction. If the event lists the GTIDs of all earlier binlog
    /// files, the field holds that set.
    Between(Option<Gtids>),
    Ended(Box<Transaction>),
}

/// A predicate that returns true for the tables whose row events are buffered.
pub(crate) type Wanted = Arc<dyn Fn(&TableName) -> bool + Send + Sync>;

/// Groups the events of one binary log stream into transactions.
pub(crate) struct Assembler {
    /// The binlog position just after the last event processed.
    pub(crate) at: Location,
    /// The time at which the current file was created.
    pub(crate) file_created: Option<u32>,
    open: Option<UnfinishedTransaction>,
    wanted: Wanted,
    /// The cached results of `wanted`, by encoded database and table name.
    wanted_cache: HashMap<Box<[u8]>, bool>,
}

impl Assembler {
    pub(crate) fn new(wanted: Wanted) -> Self {
        Self {
            at: Location::default(),
            file_created: None,
            open: None,
            wanted,
            wanted_cache: HashMap::new(),
        }
    }

    pub(crate) fn push(&mut self, event: Event) -> Parsed<Step> {
        let mut reader = Reader(&event.body);
        if event.kind == kind::ROTATE {
            let offset = reader.le(8)?;
            (self.at, self.file_created) = (Location::new(&lossy(reader.0), offset), None);
        } else if event.end != 0
            && (event.kind != kind::HEARTBEAT || *event.body == *self.at.file.as_bytes())
        {
            // Offsets wrap at 4 GiB, which a file passes if its last transaction is large.
            // A difference of over 2 GiB is taken for an earlier offset, and ignored.
            let ahead = event.end.wrapping_sub(self.at.offset as u32);
            let is_stale = ahead > u32::MAX / 2;
            self.at.offset = self.at.offset.saturating_add(if is_stale { 0 } else { ahead.into() });
        }

        match event.kind {
            // An unfinished transaction at the end of a file was rolled back in crash recovery.
            kind::FORMAT => (self.file_created, self.open) = (Some(event.time), None),
            kind::PREVIOUS_GTIDS => return Ok(Step::Between(Some(Gtids::decode(&event.body)?))),
            kind::GTID_LIST if event.time != 0 => {
                return gtid_list(reader).map(|gtids| Step::Between(Some(gtids)));
            }
            kind::GTID | kind::ANONYMOUS_GTID | kind::TAGGED_GTID | kind::MARIADB_GTID => {
                let mut open = self.begin(&event);
                read_gtid(&event, &mut open)?;
                self.open = Some(open);
            }
            kind::XID => return Ok(self.end(&event, Ending::Commit)),
            kind::XA_PREPARE => return Ok(self.end(&event, prepared(reader)?)),
            _ if Body::is_numbered(&event) => return self.add(event),
            _ => {}
        }
        Ok(if self.open.is_some() { Step::Inside } else { Step::Between(None) })
    }

    fn begin(&self, event: &Event) -> UnfinishedTransaction {
        let start = self.at.at(self.at.offset.saturating_sub(event.size.into()));
        let body = Body { start, events: Some(Vec::new()), ..Body::default() };
        UnfinishedTransaction {
            transaction: Transaction { body, ..Transaction::default() },
            ..UnfinishedTransaction::default()
        }
    }

    fn end(&mut self, event: &Event, ending: Ending) -> Step {
        let Some(UnfinishedTransaction { mut transaction, .. }) = self.open.take() else {
            return Step::Between(None);
        };
        if transaction.time_us == 0 {
            transaction.time_us = i64::from(event.time) * 1_000_000;
        }
        Step::Ended(Box::new(Transaction { end: self.at.clone(), ending, ..transaction }))
    }

    fn add(&mut self, event: Event) -> Parsed<Step> {
        // No transaction is open if reading began at a Debezium position, which is after the GTID event.
        let mut open = self.open.take().unwrap_or_else(|| self.begin(&event));
        let body = &mut open.transaction.body;
        body.count += 1;
        let query = Query::read(&event)?;
        open.transaction.thread =
            query.as_ref().map(|query| query.thread).or(open.transaction.thread);
        let is_statement = query.is_some();
        let mut ending = None;
        match query.and_then(|query| query.control()) {
            Some(Control::Begin) => open.is_explicit = true,
            Some(Control::XaEnd) => {}
            Some(Control::Commit) => ending = Some(Ending::Commit),
            Some(Control::Rollback) => {
                body.undo(0);
                ending = Some(Ending::Commit);
            }
            Some(Control::XaCommit(xid)) => ending = Some(Ending::XaCommit(xid)),
            Some(Control::XaRollback(xid)) => ending = Some(Ending::XaRollback(xid)),
            Some(Control::Savepoint(name)) => drop(open.savepoints.insert(name, body.count)),
            // A savepoint that precedes the first change is not logged.
            Some(Control::RollbackTo(name)) => {
                body.undo(open.savepoints.get(&name).copied().unwrap_or(0))
            }
            None => {
                let is_of_rows =
                    matches!(event.kind, kind::TABLE_MAP | kind::ROWS_QUERY | kind::ANNOTATE_ROWS);
                if (is_of_rows || Action::of(event.kind).is_some()) && !open.is_explicit {
                    return Err(Malformed("it belongs to a transaction whose start was not read"));
                }
                if is_statement {
                    self.clear_wanted_cache();
                }
                if !open.is_void && self.is_wanted(&event, &mut open.tables)? {
                    body.keep(event.clone());
                }
                ending = (!open.is_explicit).then_some(Ending::Commit);
            }
        }
        self.open = Some(open);
        Ok(ending.map_or(Step::Inside, |ending| self.end(&event, ending)))
    }

    /// Clears the cached results of `wanted`, because a rename may have changed them.
    pub(crate) fn clear_wanted_cache(&mut self) {
        self.wanted_cache.clear();
    }

    fn is_wanted(&mut self, event: &Event, tables: &mut Vec<u64>) -> Parsed<bool> {
        if Action::of(event.kind).is_some() {
            return Ok(tables.contains(&table_id(event)?));
        }
        if event.kind != kind::TABLE_MAP {
            return Ok(true);
        }

        let head = MapHead::read(&event.body)?;
        let is_wanted = self.wanted_cache.get(head.names).copied().unwrap_or_else(|| {
            if self.wanted_cache.len() > 100_000 {
                self.wanted_cache.clear();
            }
            *self.wanted_cache.entry(head.names.into()).or_insert((self.wanted)(&head.name()))
        });
        tables.retain(|id| *id != head.id);
        tables.extend(is_wanted.then_some(head.id));
        Ok(is_wanted)
    }
}

fn read_gtid(event: &Event, open: &mut UnfinishedTransaction) -> Parsed<()> {
    let mut reader = Reader(&event.body);
    let transaction = &mut open.transaction;
    match event.kind {
        kind::MARIADB_GTID => {
            let sequence = reader.le(8)?;
            let domain = reader.le(4)? as u32;
            transaction.gtid = Some(Gtid::MariaDb { domain, server: event.server_id, sequence });
            let flags = reader.byte()?;
            open.is_explicit = flags & STANDALONE == 0;
            reader.take(if flags & HAS_COMMIT_ID == 0 { 0 } else { 8 })?;
            open.is_void =
                flags & IS_XA == 0 && reader.byte().unwrap_or(0) & UNCOMMITTED_ALTER != 0;
        }
        kind::TAGGED_GTID => read_tagged(reader, transaction)?,
        _ => {
            let _flags = reader.byte()?;
            let uuid = Uuid::from_bytes(reader.array()?);
            let number = reader.le(8)?;
            transaction.gtid =
                (event.kind == kind::GTID).then(|| Gtid::MySql(uuid, String::new(), number));
            // The commit time follows 17 bytes of logical clock. Its highest bit says that the time on the
            // original server follows.
            let local_time = reader.take(17).and_then(|_| reader.le(7)).unwrap_or(0);
            transaction.time_us =
                if local_time >> 55 == 1 { reader.le(7)? } else { local_time }.cast_signed();
        }
    }
    Ok(())
}

/// Parses a MySQL GTID event that has a tag, and stores its fields in `transaction`. The event body
/// is a header of three variable-length integers, followed by numbered fields.
fn read_tagged(mut reader: Reader<'_>, transaction: &mut Transaction) -> Parsed<()> {
    fn number(reader: &mut Reader<'_>) -> Parsed<u64> {
        // The number of low one bits is the number of further bytes.
        match reader.0.first().map_or(0, |first| first.trailing_ones() as usize) {
            8 => reader.take(9).map(|bytes| little_endian(&bytes[1..])),
            more => Ok(reader.le(more + 1)? >> (more + 1)),
        }
    }
    (0..3).try_for_each(|_| number(&mut reader).map(drop))?;
    let mut uuid = [0; 16];
    let mut tag = String::new();
    let mut sequence = 0;
    while !reader.is_empty() {
        // The fields are 1: UUID, 2: sequence number (its lowest bit is the sign), 3: tag, and 6 and 7: the
        // commit times on this server and on the original server.
        match number(&mut reader)? {
            1 => uuid
                .iter_mut()
                .try_for_each(|byte| number(&mut reader).map(|value| *byte = value as u8))?,
            2 => sequence = number(&mut reader)? >> 1,
            3 => {
                let length = number(&mut reader)? as usize;
                tag = lossy(reader.take(length)?);
            }
            6 | 7 => transaction.time_us = (number(&mut reader)? & ((1 << 55) - 1)).cast_signed(),
            8.. => break,
            _ => drop(number(&mut reader)?),
        }
    }
    transaction.gtid = Some(Gtid::MySql(Uuid::from_bytes(uuid), tag, sequence));
    Ok(())
}

/// Parses a MariaDB GTID list event. The last entry of a domain is its latest transaction.
fn gtid_list(mut reader: Reader<'_>) -> Parsed<Gtids> {
    let mut gtids = Gtids::default();
    // The top four bits of the count are flags.
    for _ in 0..reader.le(4)? & 0xFFF_FFFF {
        let domain = reader.le(4)? as u32;
        let server = reader.le(4)? as u32;
        gtids.add(&Gtid::MariaDb { domain, server, sequence: reader.le(8)? });
    }
    Ok(gtids)
}

/// Parses an XA prepare event. The XID is formatted as it appears in `XA COMMIT`, so that the two
/// can be matched. Returns [`Ending::Commit`] for a one-phase commit.
fn prepared(mut reader: Reader<'_>) -> Parsed<Ending> {
    let is_one_phase = reader.byte()? != 0;
    let format = reader.le(4)?;
    let sizes = [reader.le(4)?, reader.le(4)?];
    let [global, branch] =
        sizes.map(|size| reader.take(size as usize).map(base16ct::lower::encode_string));
    Ok(if is_one_phase {
        Ending::Commit
    } else {
        Ending::Prepare(format!("x'{}',x'{}',{format}", global?, branch?))
    })
}
