//! Reads tables on a dedicated connection. That connection switches to each table's pluggable
//! database, which the LogMiner connection must not do.

use std::ops::ControlFlow;

use highwater_oracle::delivery::Form;
use highwater_oracle::{
    ColumnValue, ErrorClass, SessionError, TableName, TableRead, TableRow, TableRows, TableStorage,
};

use super::extents::{self, Block};
use super::national::{NationalCharset, parameter};
use super::select;
use crate::cells::Cells;
use crate::fetch_size::FetchSize;
use crate::link::{Link, Login};
use crate::statement::{Statement, quoted};

/// Limit on the LOB bytes in one fetch, assuming that every LOB has the maximum size.
const MAX_LOB_BYTES_PER_FETCH: u64 = 64 << 20;

/// The size up to which LOBs are fetched many rows at a time.
const USUAL_LOB_BYTES: u64 = 1 << 20;

/// Divisor that converts the fetch size in rows to the number of blocks in a ROWID range. A range
/// then holds about ten fetches of typical rows.
pub(crate) const ROWS_FOR_A_BLOCK: usize = 4;

pub(crate) type Take<'a> = &'a mut dyn FnMut(TableRow) -> ControlFlow<()>;

/// A connection that reads tables as of an SCN.
pub(crate) struct TableReader {
    link: Link,
    /// Whether the connection started in the root and must switch to a table's container.
    is_common: bool,
    /// The container to which the connection has switched.
    pdb: Option<String>,
    /// The national character set of the current container. `None` until a query reads an NCHAR,
    /// NVARCHAR2 or NCLOB column.
    national: Option<NationalCharset>,
    max_fetch_rows: usize,
    fetch: FetchSize,
    /// The fetch size for queries that select only keys. It is separate so that their narrow rows
    /// do not enlarge the fetches of whole rows.
    key_fetch: FetchSize,
    /// The cached ROWID ranges of the table that was last read in ROWID order. The tuple holds the
    /// table's name, the number of blocks per range, and the blocks at which the ranges are split.
    cuts: Option<(TableName, usize, Vec<Block>)>,
}

impl TableReader {
    pub(crate) fn open(login: &Login, is_common: bool) -> Result<Self, SessionError> {
        let mut link = Link::open(login)?;
        show_archived_rows(&mut link)?;
        let max_fetch_rows = login.queries.table_fetch_size;
        let fetch = FetchSize::default();
        Ok(Self {
            link,
            is_common,
            pdb: None,
            national: None,
            max_fetch_rows,
            fetch,
            key_fetch: fetch,
            cuts: None,
        })
    }

    pub(crate) const fn is_open(&self) -> bool {
        !self.link.is_lost()
    }

    pub(crate) fn read(
        &mut self,
        read: &TableRead<'_>,
        take: Take<'_>,
    ) -> Result<(), SessionError> {
        // An empty `order` means ROWID order, which is read one range of blocks at a time.
        let TableRows::Behind { order: [], frontier, condition, limit } = read.rows else {
            return self.select(read, None, take).map(drop);
        };
        let mut frontier = frontier.to_vec();
        let blocks = self.max_fetch_rows.div_ceil(ROWS_FOR_A_BLOCK);
        loop {
            let cut = self.cuts_after(read.table, &frontier, blocks)?.next();
            let rows = TableRows::Behind { order: &[], frontier: &frontier, condition, limit };
            let flow = self.select(&TableRead { rows, ..*read }, cut.as_deref(), take)?;
            match cut.filter(|_| flow.is_continue()) {
                Some(cut) => frontier = cut,
                None => return Ok(()),
            }
        }
    }

    /// Returns the character sets and the time zone of a table's container.
    pub(crate) fn encodings(&mut self, table: &TableName) -> Result<TableStorage, SessionError> {
        self.enter(table.pdb.as_deref())?;

        let storage = TableStorage {
            charset: parameter(&mut self.link, "NLS_CHARACTERSET")?,
            national_charset: parameter(&mut self.link, "NLS_NCHAR_CHARACTERSET")?,
            time_zone: self.link.one(Statement::select("DBTIMEZONE", "DUAL"), Cells::text)?,
            ..Default::default()
        };
        Ok(storage)
    }

    fn enter(&mut self, pdb: Option<&str>) -> Result<(), SessionError> {
        if let Some(pdb) = pdb.filter(|pdb| self.is_common && self.pdb.as_deref() != Some(pdb)) {
            (self.pdb, self.national) = (None, None);
            self.link.execute(Statement::new(format!(
                "ALTER SESSION SET CONTAINER = {}",
                quoted(pdb)
            )))?;
            self.link.set_formats()?;
            show_archived_rows(&mut self.link)?;
            self.pdb = Some(pdb.to_owned());
        }
        Ok(())
    }

    /// Returns the ROWID boundaries that split the rest of a table into ranges of `blocks` blocks.
    /// `frontier` identifies the last row already read.
    pub(crate) fn cuts_after(
        &mut self,
        table: &TableName,
        frontier: &[String],
        blocks: usize,
    ) -> Result<impl Iterator<Item = Vec<String>>, SessionError> {
        self.enter(table.pdb.as_deref())?;

        // Reuse the cached boundaries, unless the read starts at the beginning of the table.
        let cached = self.cuts.take().filter(|(of, every, _)| of == table && *every == blocks);
        let cuts = match cached.filter(|_| !frontier.is_empty()) {
            Some((.., cuts)) => cuts,
            None => extents::cuts(&mut self.link, table, blocks)?,
        };
        let (.., cuts) = self.cuts.insert((table.clone(), blocks, cuts));

        let from = frontier.first().and_then(|row_id| Block::of(row_id));
        let rest = &cuts[cuts.partition_point(|cut| Some(*cut) < from)..];
        Ok(rest.iter().map(|cut| vec![cut.last_row_id()]).filter(move |cut| cut != frontier))
    }

    /// Reads rows up to and including the key or ROWID `last`. Returns whether the
    /// callback stopped the read.
    pub(crate) fn select(
        &mut self,
        read: &TableRead<'_>,
        last: Option<&[String]>,
        take: Take<'_>,
    ) -> Result<ControlFlow<()>, SessionError> {
        let may_be_huge = read.large_max_bytes > USUAL_LOB_BYTES
            && read.columns.iter().any(|it| Form::of(it).is_large());
        let (TableRows::Behind { order, frontier, condition, limit }, true) =
            (read.rows, may_be_huge)
        else {
            return self.query(read, last, take);
        };

        // A high LOB limit allows only a few rows in each fetch. Read with the usual limit, and switch
        // to the high one at the first row that needs it.
        let mut frontier = frontier.to_vec();
        let mut has_huge = false;
        let usual = TableRead { large_max_bytes: USUAL_LOB_BYTES, ..*read };
        let flow = self.query(&usual, last, &mut |row| {
            has_huge = row.values.contains(&ColumnValue::TooLarge);
            if has_huge {
                return ControlFlow::Break(());
            }
            frontier.clone_from(&row.frontier);
            take(row)
        })?;
        if !has_huge {
            return Ok(flow);
        }

        let rows = TableRows::Behind { order, frontier: &frontier, condition, limit };
        self.query(&TableRead { rows, ..*read }, last, take)
    }

    fn query(
        &mut self,
        read: &TableRead<'_>,
        last: Option<&[String]>,
        take: Take<'_>,
    ) -> Result<ControlFlow<()>, SessionError> {
        self.enter(read.table.pdb.as_deref())?;
        let query = select::query(read, last, self.converts_national(read)?);
        let forms: Vec<Form> = read.columns.iter().map(Form::of).collect();
        let lob_bytes_per_row =
            forms.iter().filter(|form| form.is_large()).count() as u64 * read.large_max_bytes;
        let max_rows = MAX_LOB_BYTES_PER_FETCH
            .checked_div(lob_bytes_per_row)
            .map_or(self.max_fetch_rows, |rows| self.max_fetch_rows.min(rows as usize));
        let fetch = if forms.is_empty() { &mut self.key_fetch } else { &mut self.fetch };
        let rows = fetch.rows(self.link.release, max_rows);
        let mut flow = ControlFlow::Continue(());
        self.link.stream(query, rows, &mut |cells| {
            let row = select::row(cells, read, &forms)?;
            fetch.record_row(cells.bytes);
            flow = take(row);
            Ok(flow)
        })?;
        Ok(flow)
    }

    fn converts_national(&mut self, read: &TableRead<'_>) -> Result<bool, SessionError> {
        if !read.columns.iter().any(|column| column.column_type().is_national()) {
            return Ok(false);
        }
        let charset =
            self.national.take().map_or_else(|| NationalCharset::read(&mut self.link), Ok)?;
        self.national.insert(charset).needs_conversion(read)
    }
}

/// Makes queries include the archived rows of `ROW ARCHIVAL` tables, whose changes the redo has.
fn show_archived_rows(link: &mut Link) -> Result<(), SessionError> {
    match link.execute(Statement::new("ALTER SESSION SET ROW ARCHIVAL VISIBILITY = ALL")) {
        // A lockdown profile may forbid the statement, which few tables need.
        Err(error) if error.class != ErrorClass::Transient => {
            tracing::warn!("snapshots will lack the archived rows of ROW ARCHIVAL tables: {error}");
            Ok(())
        }
        done => done,
    }
}
