//! Reads a table on several connections (`cdc.snapshot.threads`).
//!
//! Each round fetches adjacent ranges in parallel, all as of the read's SCN, and passes their rows on in order.
//! The caller therefore receives exactly the rows that one connection would return (ADR 18).

use std::ops::ControlFlow;
use std::thread;

use highwater_oracle::{
    ColumnLayout, ErrorClass, SessionError, TableName, TableRead, TableRow, TableRows,
};

use super::reader::{ROWS_FOR_A_BLOCK, TableReader, Take};
use crate::link::Login;

/// Target total size in bytes of the key ranges that are fetched in parallel at one time. If a
/// snapshot chunk ends within these ranges, the remaining fetched rows are discarded.
const ROUND_BYTES: usize = 4 << 20;

/// Size in bytes at which the read of one range ends early.
const MAX_RANGE_BYTES: usize = 16 << 20;

/// Number of rows in a table's first round of parallel reads in key order, before the row size is
/// known.
const FIRST_ROUND_ROWS: usize = 4_096;

/// Assumed number of rows per block. Used to size ROWID ranges, so that parallel reads do not go
/// far beyond a small snapshot chunk.
const TYPICAL_BLOCK_ROWS: usize = 50;

/// The key or ROWID at which a range ends, inclusive; `None` for the end of the table.
type RangeEnd = Option<Vec<String>>;

/// The connections that read tables, each opened when it is first needed.
pub(crate) struct TableReaders {
    login: Login,
    is_common: bool,
    readers: Vec<TableReader>,
    /// Maximum number of connections. It is lowered from the configured number after a failed
    /// login.
    max_readers: usize,
    /// The table for which the read sizes `round_rows` and `range_blocks` were last tuned.
    table: Option<TableName>,
    /// Number of rows in one round of parallel reads, when reading in key order.
    round_rows: usize,
    /// Number of blocks in one range, when reading in ROWID order.
    range_blocks: usize,
}

/// A read of a table in key or ROWID order, which can continue after any row.
#[derive(Clone, Copy)]
struct Scan<'a> {
    read: &'a TableRead<'a>,
    order: &'a [ColumnLayout],
    /// The most rows that are still needed.
    limit: usize,
}

impl<'a> Scan<'a> {
    const fn after(self, frontier: &'a [String]) -> TableRead<'a> {
        let Self { read, order, limit } = self;
        TableRead { rows: TableRows::Behind { order, frontier, condition: None, limit }, ..*read }
    }
}

struct FetchedRange {
    rows: Vec<TableRow>,
    bytes: usize,
    /// False if a row or size limit ended the range early.
    is_whole: bool,
}

impl FetchedRange {
    fn read(
        reader: &mut TableReader,
        scan: Scan<'_>,
        after: &[String],
        end: Option<&[String]>,
    ) -> Result<Self, SessionError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let flow = reader.select(&scan.after(after), end, &mut |row| {
            bytes += row.bytes();
            rows.push(row);
            break_if(rows.len() > scan.limit || bytes >= MAX_RANGE_BYTES)
        })?;
        Ok(Self { rows, bytes, is_whole: flow.is_continue() })
    }
}

impl TableReaders {
    pub(crate) const fn new(login: Login, is_common: bool) -> Self {
        Self {
            max_readers: login.queries.table_readers,
            login,
            is_common,
            readers: Vec::new(),
            table: None,
            round_rows: FIRST_ROUND_ROWS,
            range_blocks: 1,
        }
    }

    pub(crate) fn close(&mut self) {
        self.readers.clear();
        self.max_readers = self.login.queries.table_readers;
    }

    /// Returns the first connection, and opens it if necessary.
    pub(crate) fn first(&mut self) -> Result<&mut TableReader, SessionError> {
        self.readers.retain(TableReader::is_open);
        if self.readers.is_empty() {
            self.readers.push(TableReader::open(&self.login, self.is_common)?);
        }
        Ok(&mut self.readers[0])
    }

    pub(crate) fn read(
        &mut self,
        read: &TableRead<'_>,
        take: Take<'_>,
    ) -> Result<(), SessionError> {
        self.first()?;
        match read.rows {
            // A condition may have an index of its own, which ranges of the whole table would not use.
            TableRows::Behind { order, frontier, condition: None, limit }
                if self.max_readers > 1 =>
            {
                self.read_rounds(Scan { read, order, limit: limit.max(1) }, frontier.to_vec(), take)
            }
            _ => self.readers[0].read(read, take),
        }
    }

    fn read_rounds(
        &mut self,
        mut scan: Scan<'_>,
        mut frontier: Vec<String>,
        take: Take<'_>,
    ) -> Result<(), SessionError> {
        if self.table.as_ref() != Some(scan.read.table) {
            let max_blocks = self.login.queries.table_fetch_size.div_ceil(ROWS_FOR_A_BLOCK);
            let needed_blocks = scan.limit.div_ceil(TYPICAL_BLOCK_ROWS);
            self.range_blocks = max_blocks.min(needed_blocks).div_ceil(self.max_readers);
            (self.table, self.round_rows) = (Some(scan.read.table.clone()), FIRST_ROUND_ROWS);
        }

        loop {
            let ends = match scan.order {
                [] => self.row_id_ends(scan, &frontier)?,
                _ => self.key_ends(scan, &frontier)?,
            };
            self.open(ends.len());
            for (range, end) in self.fetch(scan, &frontier, &ends)?.into_iter().zip(ends) {
                self.adapt(&range);
                scan.limit = scan.limit.saturating_sub(range.rows.len()).max(1);
                let end = match range.is_whole {
                    true => end,
                    false => range.rows.last().map(|row| row.frontier.clone()),
                };
                let flow = range.rows.into_iter().try_for_each(&mut *take);
                let Some(end) = end.filter(|_| flow.is_continue()) else { return Ok(()) };
                frontier = end;
                // The next range does not start where this one stopped, so begin a new round.
                if !range.is_whole {
                    break;
                }
            }
        }
    }

    fn row_id_ends(
        &mut self,
        scan: Scan<'_>,
        frontier: &[String],
    ) -> Result<Vec<RangeEnd>, SessionError> {
        let cuts = self.readers[0].cuts_after(scan.read.table, frontier, self.range_blocks)?;
        Ok(cuts.map(Some).chain([None]).take(self.max_readers).collect())
    }

    /// Returns the end keys of the next ranges. Reads the next keys from their index, and divides
    /// them evenly among the connections.
    fn key_ends(
        &mut self,
        scan: Scan<'_>,
        frontier: &[String],
    ) -> Result<Vec<RangeEnd>, SessionError> {
        let wanted = self.round_rows.min(scan.limit);
        let mut keys = Vec::new();
        let read = TableRead { columns: &[], ..scan.after(frontier) };
        let flow = self.readers[0].select(&read, None, &mut |row| {
            keys.push(row.frontier);
            break_if(keys.len() >= wanted)
        })?;
        let ranges = keys.chunks(keys.len().div_ceil(self.max_readers).max(1));
        let mut ends: Vec<_> = ranges.map(|range| range.last().cloned()).collect();
        // The keys ran out, so the last range extends to the end of the table.
        if flow.is_continue() {
            ends.pop();
            ends.push(None);
        }
        Ok(ends)
    }

    /// Opens connections until there are `wanted`, or the maximum. A failed login is not repeated:
    /// the user may be at a session limit, or the account may become locked.
    fn open(&mut self, wanted: usize) {
        while self.readers.len() < wanted.min(self.max_readers) {
            match TableReader::open(&self.login, self.is_common) {
                Ok(reader) => self.readers.push(reader),
                Err(error) => {
                    let sessions = self.readers.len();
                    tracing::warn!(%error, sessions, "the snapshot continues with fewer sessions");
                    self.max_readers = sessions;
                }
            }
        }
    }

    /// Fetches consecutive row ranges in parallel, one on each open connection. Entries of `ends`
    /// beyond the number of connections are not fetched.
    fn fetch(
        &mut self,
        scan: Scan<'_>,
        frontier: &[String],
        ends: &[RangeEnd],
    ) -> Result<Vec<FetchedRange>, SessionError> {
        let starts = [frontier].into_iter().chain(ends.iter().flatten().map(Vec::as_slice));
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for (reader, (after, end)) in self.readers.iter_mut().zip(starts.zip(ends)) {
                let read = move || FetchedRange::read(reader, scan, after, end.as_deref());
                let thread = thread::Builder::new().name("oracle-range".to_owned());
                threads.push(thread.spawn_scoped(scope, read).map_err(|error| {
                    SessionError::new(
                        ErrorClass::Transient,
                        format!("cannot start a thread: {error}"),
                    )
                })?);
            }
            let ranges = threads.into_iter().map(thread::ScopedJoinHandle::join);
            ranges.map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        })
    }

    /// Adjusts the size of later rounds and ranges to the bytes that `range` held.
    fn adapt(&mut self, range: &FetchedRange) {
        if let Some(row_bytes) = range.bytes.checked_div(range.rows.len()) {
            self.round_rows = (ROUND_BYTES / row_bytes.max(1)).max(self.max_readers);
        }
        if range.bytes >= MAX_RANGE_BYTES {
            self.range_blocks = self.range_blocks.div_ceil(4);
        }
    }
}

const fn break_if(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}
