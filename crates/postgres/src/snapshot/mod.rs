//! Reads tables in one exported snapshot, in order, each between two marks.
//!
//! A table that is cut off is read again whole in a later snapshot, with a later point of its
//! own; tables that were finished stay finished. The stream then leaves out, table by table, what
//! was committed before the table's point.

pub(crate) mod copy_text;
mod progress;

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use highwater_cdc::schema::ObservedColumns;
use highwater_cdc::{Op, Origin, SnapshotMark};
use highwater_connector::{ConnectorError, ErrorKind, Fact, Position, SourceItem, SourceRecord};
use tokio::time::{Instant, timeout_at};
use tokio_postgres::CopyOutStream;

use crate::catalog::Catalog;
use crate::client::replication_connection::Session;
use crate::error::{code, from_query};
use crate::lsn::Lsn;
use crate::monitor::Watch;
use crate::offset::{Positions, State, StoredOffset};
use crate::output::row::{Image, RowError};
use crate::output::{Output, undeliverable};
use crate::publication::Published;
use crate::schema::table_schema::{Table, TableFacts};
use crate::table_name::{TableName, literal, quoted};
use copy_text::Lines;
use progress::Progress;

/// How often the progress is logged at most.
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// An exported snapshot and the connection that holds it.
pub(crate) struct Exported {
    /// The connection that made it; the server forgets it at its next command.
    pub(crate) holder: Session,
    /// Its name.
    pub(crate) name: String,
    /// The slot that exports it, where it is there for this alone: it lives as long as its connection.
    pub(crate) temporary: Option<String>,
    /// Transactions whose commit record starts below it are visible, and no others.
    pub(crate) point: Lsn,
}

/// See the module.
pub(crate) struct Snapshot {
    output: Output,
    /// Reused space for the record of one row.
    parts: Vec<SourceRecord>,
    catalog: Catalog,
    holder: Session,
    temporary: Option<String>,
    point: Lsn,
    /// The point as position text.
    position_text: String,
    time_us: i64,
    /// Records so far, over all tables of this snapshot.
    index: u64,
    offset: StoredOffset,
    position: Arc<dyn Position>,
    waiting: VecDeque<Published>,
    reading: Option<Reading>,
    watch: Watch,
    /// About how many rows each table has, by its OID, where statistics say so.
    estimates: HashMap<u32, u64>,
    begun: Instant,
    /// Rows so far, over all tables of this snapshot.
    read: u64,
    logged: Instant,
}

struct Reading {
    table: Published,
    version: Table,
    rows: Pin<Box<CopyOutStream>>,
    lines: Lines,
    count: u64,
    /// How long rows were waited for since the last ones came. Time in which the task was not asked
    /// for rows is none of the server's.
    waited: Duration,
}

impl Snapshot {
    /// Opens the snapshot and plans to read what `offset` has not finished.
    ///
    /// # Errors
    /// When the server refuses.
    pub(crate) async fn open(
        exported: Exported,
        catalog: Catalog,
        output: Output,
        mut offset: StoredOffset,
        published: &[Published],
        watch: Watch,
    ) -> Result<Self, ConnectorError> {
        let Exported { holder, name, temporary, point } = exported;
        let begin = format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT {}",
            literal(&name)
        );
        catalog.statement("opening the snapshot", &begin).await?;
        let clock = "SELECT (extract(epoch FROM now()) * 1e6)::int8";
        let time_us = catalog.one("reading the clock", clock, &[]).await?.get(0);
        let mut waiting = VecDeque::new();
        for progress in offset.snapshot.iter_mut().filter(|progress| !progress.done) {
            match published.iter().find(|table| table.name == progress.table) {
                Some(table) => waiting.push_back(table.clone()),
                // Dropped, or taken out of the publication, since.
                None => {
                    progress.done = true;
                    progress.point = Some(point);
                }
            }
        }
        let mut snapshot = Self {
            output,
            parts: Vec::new(),
            holder,
            temporary,
            point,
            position_text: point.sortable(),
            time_us,
            index: 0,
            position: Arc::new(Positions::new(&offset).whole(&offset)),
            offset,
            estimates: catalog
                .row_estimates(waiting.iter().map(|table| table.oid).collect())
                .await?,
            catalog,
            waiting,
            reading: None,
            watch,
            begun: Instant::now(),
            read: 0,
            logged: Instant::now(),
        };
        snapshot.settle();
        Ok(snapshot)
    }

    /// Whether everything is read.
    pub(crate) fn is_finished(&self) -> bool {
        self.reading.is_none() && self.waiting.is_empty()
    }

    /// Whether it has given no record.
    pub(crate) const fn is_silent(&self) -> bool {
        self.index == 0
    }

    /// Ends it, and gives what the stream goes on with.
    ///
    /// # Errors
    /// When the server fails.
    pub(crate) async fn finish(
        mut self,
    ) -> Result<(Output, Session, StoredOffset, Watch), ConnectorError> {
        if let Some(slot) = &self.temporary {
            // The stream keeps the connection, and with it the slot would go on holding WAL.
            self.holder.query(&format!("DROP_REPLICATION_SLOT {}", quoted(slot))).await?;
        }
        Ok((self.output, self.holder, self.offset, self.watch))
    }

    /// What is seen of the server meanwhile.
    pub(crate) const fn watch(&self) -> &Watch {
        &self.watch
    }

    /// Up to `most` rows, or as many as come until `deadline`.
    ///
    /// # Errors
    /// When the server fails or a row cannot be delivered.
    pub(crate) async fn read(
        &mut self,
        most: usize,
        deadline: Instant,
    ) -> Result<Vec<SourceItem>, ConnectorError> {
        let mut items = Vec::new();
        while items.len() < most && !self.is_finished() {
            if let Some(mut reading) = self.reading.take() {
                let asked = Instant::now();
                match timeout_at(deadline, reading.rows.next()).await {
                    Err(_) => {
                        reading.waited += asked.elapsed();
                        self.catalog.check_silence(reading.waited)?;
                        self.reading = Some(reading);
                        break;
                    }
                    Ok(Some(chunk)) => {
                        reading.waited = Duration::ZERO;
                        let chunk = chunk.map_err(|error| from_query("reading a table", &error))?;
                        self.rows(&mut reading, chunk, &mut items)?;
                        self.reading = Some(reading);
                    }
                    Ok(None) => self.end(&reading, &mut items)?,
                }
            } else if let Some(table) = self.waiting.pop_front() {
                self.reading = Some(self.begin(table, &mut items).await?);
            }
        }
        if self.logged.elapsed() >= LOG_PAUSE {
            self.logged = Instant::now();
            tracing::info!("{}", self.activity());
        }
        Ok(items)
    }

    /// What it is doing, in one sentence.
    pub(crate) fn activity(&self) -> String {
        let (done, tables) = self.done();
        self.progress().map_or_else(
            || format!("snapshot: {done} of {tables} tables are read"),
            |progress| progress.says(),
        )
    }

    /// The numbers of that sentence.
    pub(crate) fn facts(&self) -> Vec<Fact> {
        self.progress().map(|progress| progress.facts()).unwrap_or_default()
    }

    fn done(&self) -> (usize, usize) {
        let tables = &self.offset.snapshot;
        (tables.iter().filter(|table| table.done).count(), tables.len())
    }

    fn progress(&self) -> Option<Progress> {
        let Reading { table, count, .. } = self.reading.as_ref()?;
        let (done, tables) = self.done();
        let estimate = |table: &Published| self.estimates.get(&table.oid).copied();
        Some(Progress {
            table: table.name.to_string(),
            number: (done + 1).min(tables),
            tables,
            rows: *count,
            estimate: estimate(table).unwrap_or(0),
            waiting: self.waiting.iter().map(estimate).sum(),
            read: self.read,
            elapsed: self.begun.elapsed(),
        })
    }

    async fn begin(
        &mut self,
        table: Published,
        items: &mut Vec<SourceItem>,
    ) -> Result<Reading, ConnectorError> {
        self.lock(&table).await?;
        self.catalog.require_all_rows(&table, &mut self.holder).await?;
        let columns = self.catalog.columns(&table).await?;
        let sql = copy_statement(&table, columns.iter().map(|column| column.name.as_str()));
        let facts = match self.output.modes {
            Some(_) => self.catalog.table_facts(table.oid).await?,
            None => TableFacts::default(),
        };
        let observed = ObservedColumns { columns, keys_certain: true, nulls_certain: true };
        let resolved = self.output.resolve(&table.name, observed, &facts, (&self.position_text, 0));
        if resolved.fresh {
            let position = Arc::clone(&self.position);
            let record = self.output.description(&resolved.description, position);
            items.push(SourceItem::Record(record));
        }
        let name = table.name.clone();
        let version = self.output.table(name, &resolved.description, None, &facts)?;
        self.mark(&version, Op::SnapshotBegin(&self.point.sortable()), items)?;
        let rows = Box::pin(self.catalog.copy(&sql).await?);
        Ok(Reading {
            table,
            version,
            rows,
            lines: Lines::default(),
            count: 0,
            waited: Duration::ZERO,
        })
    }

    /// Keeps the table as it is until the snapshot ends, and makes sure that it is still the one
    /// of the snapshot: to an older snapshot a table that was rewritten or emptied since looks
    /// empty (manual, "Caveats" of concurrency control).
    async fn lock(&self, table: &Published) -> Result<(), ConnectorError> {
        let only = if table.partitioned { "" } else { "ONLY " };
        let lock = format!("LOCK TABLE {only}{} IN ACCESS SHARE MODE", table.name.sql());
        self.catalog.statement(&lock, &lock).await?;
        let sql = "SELECT coalesce(bool_and(c.relfilenode = pg_relation_filenode(c.oid)), true)
                   FROM pg_class c
                   WHERE c.relkind = 'r'
                   AND (c.oid = $1 OR c.oid IN (SELECT relid FROM pg_partition_tree($1::oid::regclass)))";
        let row = self.catalog.one("looking at the table's file", sql, &[&table.oid]).await?;
        if !row.get::<_, bool>(0) {
            return Err(ConnectorError::again(
                code::REWRITTEN,
                ErrorKind::Source,
                format!("{} was rewritten or emptied since the snapshot began", table.name),
            ));
        }
        Ok(())
    }

    fn rows(
        &mut self,
        reading: &mut Reading,
        chunk: Bytes,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        for line in reading.lines.feed(chunk) {
            let row = copy_text::row(&line, reading.version.schema.columns().len());
            let row =
                row.map_err(|error| undeliverable(&reading.table.name, self.point, &error))?;
            self.emit(&reading.version, Image::after(&reading.version, &row).map(Op::Read), items)?;
            reading.count += 1;
            self.read += 1;
        }
        Ok(())
    }

    /// Finishes a table: the mark's position says so.
    fn end(
        &mut self,
        reading: &Reading,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let name = &reading.table.name;
        let point = self.left_out_below();
        if let Some(table) = self.offset.snapshot.iter_mut().find(|table| table.table == *name) {
            table.done = true;
            table.point = Some(point);
        }
        self.settle();
        self.mark(&reading.version, Op::SnapshotEnd(&self.point.sortable()), items)
    }

    /// Below which a table's changes are left out of the stream, as part of its snapshot.
    ///
    /// On a trail SNAPSHOT_BEGIN voids what a cut-off snapshot delivered. The topic of a table has
    /// no such mark, and a row that was read, then deleted, then left out of the next snapshot
    /// would stay there for ever. So nothing that the slot gives is left out, and a reader that
    /// keeps rows by their keys comes out right.
    fn left_out_below(&self) -> Lsn {
        if self.output.is_per_table() { self.offset.lsn } else { self.point }
    }

    /// Makes the position that holds now.
    fn settle(&mut self) {
        if self.offset.snapshot.iter().all(|table| table.done) {
            self.offset.state = State::Streaming;
        }
        self.position = Arc::new(Positions::new(&self.offset).whole(&self.offset));
    }

    /// The position behind everything that was read.
    pub(crate) fn position(&self) -> Arc<dyn Position> {
        Arc::clone(&self.position)
    }

    /// A mark of the trail. Readers of a table's topic know none; the position stands alone there.
    fn mark(
        &mut self,
        table: &Table,
        op: Op<'_, Image<'_>>,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        if !self.output.is_per_table() {
            return self.emit(table, Ok(op), items);
        }
        if matches!(op, Op::SnapshotEnd(_)) {
            items.push(SourceItem::Idle(self.position()));
        }
        Ok(())
    }

    /// Every record of a table has the same position, because an interrupted table starts over.
    fn emit(
        &mut self,
        table: &Table,
        op: Result<Op<'_, Image<'_>>, RowError>,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let origin = Origin {
            position: &self.position_text,
            index: self.index,
            time_us: self.time_us,
            snapshot: Some(SnapshotMark::True),
            sequence: Some((self.point.0, self.point.0)),
            ..Origin::default()
        };
        self.index += 1;
        let position = |_| Arc::clone(&self.position);
        self.output.records((table, op), (origin, None, self.point), position, &mut self.parts)?;
        items.extend(self.parts.drain(..).map(SourceItem::Record));
        Ok(())
    }
}

/// Reads what the stream would show of a table: its published columns, and no rows of tables that inherit from it.
fn copy_statement<'a>(table: &Published, columns: impl Iterator<Item = &'a str>) -> String {
    let columns: Vec<String> = columns.map(quoted).collect();
    let only = if table.partitioned { "" } else { "ONLY " };
    format!("COPY (SELECT {} FROM {only}{}) TO STDOUT", columns.join(", "), table.name.sql())
}

/// Tables of a publication that are captured, in the order in which they are read.
pub(crate) fn progress_of(tables: &[TableName]) -> Vec<crate::offset::TableProgress> {
    let fresh = |table: &TableName| crate::offset::TableProgress {
        table: table.clone(),
        point: None,
        done: false,
    };
    tables.iter().map(fresh).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_as_it_is_published() {
        let mut table = Published {
            oid: 1,
            name: TableName::new("s", "t\""),
            columns: None,
            filter: None,
            partitioned: false,
            rows: Vec::new(),
        };
        assert_eq!(
            copy_statement(&table, ["a", "b\""].into_iter()),
            "COPY (SELECT \"a\", \"b\"\"\" FROM ONLY \"s\".\"t\"\"\") TO STDOUT"
        );
        table.partitioned = true;
        assert_eq!(
            copy_statement(&table, std::iter::empty()),
            "COPY (SELECT  FROM \"s\".\"t\"\"\") TO STDOUT"
        );
    }
}
