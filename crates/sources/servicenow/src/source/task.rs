//! The task of one table. Its reader fetches the next page while the current page is converted into
//! records.
//!
//! A row's *class* is the table of a hierarchy to which it belongs, such as `incident` below the
//! *base table* `task`. A *change of class* can move a row out of the captured table, and is then
//! emitted as a delete. *Hidden rows* are those that ServiceNow's access rules withhold.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConnectorError, Fact, Finding, Position, SourceItem, SourceTask, Start, TaskStore,
    ValueFormat,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::Instrument as _;

use super::class_feed::ClassStep;
use super::feeds::{Event, Feed, Feeds};
use super::offset::{ClassProgress, Offset, Phase, SnapshotState, resumption};
use super::page::PositionedRow;
use super::reader::{ReadStatus, Reader};
use super::record::Records;
use super::table::{Range, Table};
use super::warnings::{self, Omissions};
use super::window::Cursor;
use crate::answer::excerpt;
use crate::client::Client;
use crate::counters::{self, Counters};
use crate::error::{Error, invalid};
use crate::instances::Instances;
use crate::query::is_literal;

/// Maximum time that a poll waits for a page.
const POLL_TIMEOUT: Duration = Duration::from_millis(150);

/// Maximum time that starting a task waits for the table's validation. The wait lets obvious
/// configuration errors be reported when the connector is created.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of records in one poll.
const MAX_POLL_RECORDS: usize = 256;

/// Maximum number of concurrent requests: one for the readers, which take turns, and one for a slow
/// poll of the base table for changes of class.
const MAX_REQUESTS_IN_FLIGHT: usize = 2;

pub(super) struct TableTask {
    instances: Instances,
    config: Config,
    table: Arc<Table>,
    run: Option<TableRun>,
}

/// The task's view of a reader, which itself runs in the background.
struct WatchedReader {
    feed: Feed,
    /// The settings of the table that the reader queries. For deletes, that is the audit table.
    table: Arc<Table>,
    read_status: watch::Receiver<ReadStatus>,
}

impl WatchedReader {
    fn new(feed: Feed, reader: &Reader) -> Self {
        Self { feed, table: Arc::clone(&reader.table), read_status: reader.read_status.subscribe() }
    }
}

/// The state of a task that has been started.
struct TableRun {
    table: Arc<Table>,
    client: Arc<Client>,
    counters: Counters,
    store: Arc<dyn TaskStore>,
    records: Records,
    /// The task that reads the table's changes, deletes and snapshot. Dropping the set aborts the
    /// task.
    feeds: JoinSet<()>,
    /// The read status of the table's inserts and updates.
    read_status: watch::Receiver<ReadStatus>,
    readers: Vec<WatchedReader>,
    config_warnings: Vec<Finding>,
    /// The reasons that changes of class may be missed.
    class_warnings: Vec<Finding>,
    /// The progress of the changes of class, once the current page has been emitted.
    classes: ClassProgress,
    events: mpsc::Receiver<Result<Event, Error>>,
    /// The feed from which `page` came.
    feed: Feed,
    /// The rows of the current page that have not been emitted yet.
    page: VecDeque<PositionedRow>,
    /// The offset after the last emitted record.
    emitted: Offset,
    /// The offset that was last stored, from which a restart would resume.
    stored: Offset,
}

impl TableTask {
    pub(super) fn new(instances: Instances, config: Config, table: Table) -> Self {
        Self { instances, config, table: Arc::new(table), run: None }
    }

    fn name(&self) -> (String, String) {
        (self.config.connector().to_owned(), self.table.alias.clone())
    }
}

/// Creates a reader for the table's changes, followed by readers for its deletes and its active
/// snapshot, if any.
fn readers(
    client: &Arc<Client>,
    table: &Table,
    stored: &Offset,
) -> Result<Vec<(Feed, Reader)>, Error> {
    let reader = |table: Table, cursor: &Option<Cursor>| {
        Reader::new(Arc::clone(client), Arc::new(table), cursor.as_ref())
    };
    let changes = reader(table.clone(), &stored.cursor);
    changes.read_status.send_modify(|read_status| read_status.phase = stored.phase);
    let mut readers = vec![(Feed::Changes, changes)];
    readers.extend(table.audit().map(|audit| (Feed::Deletes, reader(audit, &stored.deletes))));
    if let Some(snapshot) = stored.snapshot.as_ref().filter(|it| it.is_active()) {
        readers.push((Feed::Snapshot, reader(table.snapshot(&snapshot.range)?, &snapshot.cursor)));
    }
    Ok(readers)
}

impl TableRun {
    /// Stores the offset of the last emitted record, then waits up to `max_wait` for the next page
    /// of rows. Storing the offset first means that a crash repeats at most one page.
    async fn store_offset_and_receive(&mut self, max_wait: Duration) -> Result<(), ConnectorError> {
        if self.emitted.cursor.is_some() {
            self.emitted.phase = self.read_status.borrow().phase;
        }
        self.count_hidden();
        self.emitted.classes.clone_from(&self.classes);
        if self.stored != self.emitted {
            self.store.store(&self.emitted.offset()).await?;
            self.stored = self.emitted.clone();
        }
        let Ok(event) = timeout(max_wait, self.events.recv()).await else { return Ok(()) };
        match event.unwrap_or(Err(Error::Panicked)).map_err(|error| self.table.failure(&error))? {
            Event::Page(feed, rows) => (self.feed, self.page) = (feed, rows.into()),
            Event::ClassChanges(ClassStep { departed, progress, warnings }) => {
                self.feed = Feed::ClassChanges;
                self.page = departed.into();
                self.classes = progress;
                self.class_warnings = warnings;
            }
            Event::SnapshotEnded(error) => self.end_snapshot(error),
        }
        Ok(())
    }

    /// Copies the number of rows that ServiceNow access rules have hidden into the offset. The
    /// number would otherwise be lost at a restart, which does not count those rows again.
    ///
    /// The offset has one count for the table and one for its snapshot. Both are lower bounds, and
    /// two readers can count the same rows, so the maximum is kept instead of the sum.
    fn count_hidden(&mut self) {
        let Offset { cursor, hidden_rows, snapshot, .. } = &mut self.emitted;
        for WatchedReader { feed, read_status, .. } in &self.readers {
            let hidden = read_status.borrow().omissions.hidden_rows;
            if let (Feed::Snapshot, Some(snapshot)) = (feed, &mut *snapshot) {
                snapshot.hidden_rows = hidden.max(snapshot.hidden_rows);
            }
            // Without a cursor, a restart reads and counts from the start again.
            if *feed == Feed::Snapshot || (*feed == Feed::Changes && cursor.is_some()) {
                *hidden_rows = hidden.max(*hidden_rows);
            }
        }
    }

    fn end_snapshot(&mut self, error: Option<Error>) {
        self.count_hidden();
        let Some(snapshot) = &mut self.emitted.snapshot else { return };
        (snapshot.state, snapshot.cursor) = (SnapshotState::Completed, None);
        if let Some(error) = error {
            tracing::warn!(table = self.table.name, %error, "the snapshot failed");
            (snapshot.state, snapshot.reason) =
                (SnapshotState::Failed, excerpt(&error.to_string()));
        } else if snapshot.range == Range::ALL {
            // A snapshot of the whole table has counted again, so the table's count may fall.
            self.emitted.hidden_rows = snapshot.hidden_rows;
        }
    }

    /// Returns the offset to store once `row`, a row of the current page, has been emitted.
    fn offset_after(&self, row: &PositionedRow) -> Offset {
        let mut offset = self.emitted.clone();
        let cursor = match (self.feed, &mut offset.snapshot) {
            (Feed::Snapshot, Some(snapshot)) => {
                (snapshot.state, snapshot.rows) = (SnapshotState::Reading, snapshot.rows + 1);
                &mut snapshot.cursor
            }
            (Feed::Deletes, _) => &mut offset.deletes,
            (Feed::ClassChanges, _) => return offset,
            _ => {
                offset.phase = self.read_status.borrow().phase;
                &mut offset.cursor
            }
        };
        // A late row does not move the offset back. A restart puts the stored id into a query, so
        // an id that ServiceNow would not take literally, such as `javascript:…`, is not stored.
        if cursor.as_ref() < Some(&row.cursor) && is_literal(&row.cursor.id) {
            *cursor = Some(row.cursor.clone());
        }
        offset
    }

    /// Converts the current page's rows into records. If a row is invalid, the rows before it are
    /// returned, and the next call fails at that row.
    fn take_items(&mut self) -> Result<Vec<SourceItem>, Error> {
        let mut items = Vec::new();
        // A restart from the stored offset would read the rows from this second on again.
        let repeats_from = resumption(&self.table, self.stored.cursor.as_ref()).next_second();
        while let Some(row) = self.page.front().filter(|_| items.len() < MAX_POLL_RECORDS) {
            let offset = self.offset_after(row);
            match self.records.make(self.feed, row, offset.clone(), repeats_from) {
                Ok(record) => items.push(SourceItem::Values(record)),
                Err(error) if items.is_empty() => return Err(error),
                Err(_) => break,
            }
            self.emitted = offset;
            self.page.pop_front();
        }
        Ok(items)
    }

    /// Returns, for each reader, the rows and columns that it could not deliver.
    ///
    /// Rows that access rules hid from a snapshot are included in the entry for the table's changed
    /// rows, not in the snapshot's entry.
    fn omissions(&self) -> impl Iterator<Item = (&Table, Omissions)> {
        self.readers.iter().map(|WatchedReader { feed, table, read_status }| {
            let own = read_status.borrow().omissions.clone();
            let hidden_rows = match feed {
                Feed::Changes => own.hidden_rows.max(self.emitted.hidden_rows),
                Feed::Deletes | Feed::ClassChanges => own.hidden_rows,
                Feed::Snapshot => 0,
            };
            (&**table, Omissions { hidden_rows, ..own })
        })
    }

    fn findings(&self) -> Vec<Finding> {
        let omitted = self.omissions().flat_map(|(table, omissions)| omissions.findings(table));
        omitted.chain(self.class_warnings.iter().cloned()).collect()
    }

    /// Returns the number of seconds by which the reader of changes is behind the instance's clock.
    fn lag(&self) -> Option<usize> {
        let until = self.read_status.borrow().read_until?;
        Some((self.client.now().ok()?.0 - until.0).try_into().unwrap_or(0))
    }

    fn update_gauges(&self) {
        for (table, omissions) in self.omissions() {
            let counters = self.client.counters.by("alias", &table.alias);
            counters.set(counters::HIDDEN_ROWS, omissions.hidden_rows);
        }
        self.lag().inspect(|lag| self.counters.set(counters::LAG, *lag));
        self.counters
            .set(counters::BACKFILL, (self.read_status.borrow().phase == Phase::Backfill).into());
        self.counters.set(counters::SCHEMA_VERSION, self.records.schema_version());
    }
}

#[async_trait]
impl SourceTask for TableTask {
    async fn start(
        &mut self,
        start: Start,
        store: Arc<dyn TaskStore>,
    ) -> Result<(), ConnectorError> {
        Arc::make_mut(&mut self.table).skips_bad_rows |= store.tolerates_errors();
        let table = Arc::clone(&self.table);
        let stored = Offset::of(start.offset.as_ref(), &table);
        let stored = stored.map_err(|why| table.failure(&Error::Offset(why)))?;
        let client =
            self.instances.client(&self.config, MAX_REQUESTS_IN_FLIGHT).map_err(invalid)?;
        let readers = readers(&client, &table, &stored).map_err(|error| table.failure(&error))?;
        let watched: Vec<_> =
            readers.iter().map(|(feed, reader)| WatchedReader::new(*feed, reader)).collect();
        let feeds =
            Feeds::new(Arc::clone(&client), Arc::clone(&table), readers, stored.classes.clone());
        let (sender, events) = mpsc::channel(1);
        let run = self.run.insert(TableRun {
            counters: client.counters.by("alias", &table.alias),
            records: Records::new(Arc::clone(&table), start.generation),
            feeds: JoinSet::new(),
            // The first reader is always the reader of changes.
            read_status: watched[0].read_status.clone(),
            readers: watched,
            config_warnings: warnings::of_aliases(&self.config, &table),
            class_warnings: Vec::new(),
            classes: stored.classes.clone(),
            feed: Feed::Changes,
            page: VecDeque::new(),
            emitted: stored.clone(),
            table,
            client,
            store,
            events,
            stored,
        });
        run.feeds.spawn(feeds.run(sender).in_current_span());
        run.store_offset_and_receive(PROBE_TIMEOUT).await
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError> {
        let name = self.name();
        let Some(run) = &mut self.run else { return Ok(Vec::new()) };
        if run.page.is_empty() {
            run.store_offset_and_receive(POLL_TIMEOUT).await?;
            self.instances.warnings.lock().insert(name, run.findings());
        }
        run.update_gauges();
        run.take_items().map_err(|error| self.table.failure(&error))
    }

    /// Does nothing, because ServiceNow does not need to be told which rows have been committed.
    async fn committed(&mut self, _: &dyn Position) -> Result<(), ConnectorError> {
        Ok(())
    }

    async fn stop(&mut self) {
        if let Some(mut run) = self.run.take() {
            run.feeds.shutdown().await;
            for WatchedReader { table, .. } in &run.readers {
                run.client.counters.by("alias", &table.alias).clear_gauges();
            }
            run.client.counters.by("alias", &self.table.base_alias()).clear_gauges();
            self.instances.warnings.lock().remove(&self.name());
        }
    }

    fn value_format(&self) -> Option<ValueFormat> {
        Some(ValueFormat::Source)
    }

    fn activity(&self) -> String {
        let name = &self.table.name;
        let Some(run) = &self.run else { return format!("Not reading {name}") };
        let ReadStatus { phase, read_until, .. } = run.read_status.borrow().clone();
        let progress = match (read_until, phase) {
            (None, _) => format!("Waiting for the first page of {name}"),
            (Some(until), Phase::Backfill) => {
                format!("Catching up with {name}, read up to {until} UTC")
            }
            (Some(until), Phase::Stream) => format!("Polling {name}, read up to {until} UTC"),
        };
        let waiting = run
            .client
            .retry_after_note()
            .or(run.client.last_error().map(|why| format!("retrying: {why}")));
        let snapshot = run.emitted.snapshot.as_ref().filter(|it| it.is_active());
        let snapshot = snapshot.map(|it| format!("its snapshot has read {} rows", it.rows));
        [Some(progress), snapshot, waiting].into_iter().flatten().collect::<Vec<_>>().join("; ")
    }

    fn facts(&self) -> Vec<Fact> {
        let Some(run) = &self.run else { return Vec::new() };
        let lag = run.lag().map_or_else(|| "unknown".to_owned(), |lag| lag.to_string());
        let phase = run.read_status.borrow().phase.name().to_owned();
        let expected_lag = self.table.interval.as_secs() + self.table.lag.unsigned_abs();
        let mut facts = vec![
            ("alias", self.table.alias.clone()),
            ("phase", phase),
            ("lag_seconds", lag),
            ("expected_lag_seconds", expected_lag.to_string()),
            ("query_fingerprint", self.table.fingerprint.clone()),
        ];
        for finding in run.config_warnings.iter().chain(&run.findings()) {
            warnings::of_finding(finding).report(&mut facts);
        }
        facts
    }
}
