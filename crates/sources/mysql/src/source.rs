//! Implements the MySQL source. The main loop that calls it is in `highwater_cdc::source`.

use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::source::{
    self, CapturedTables, DatabaseSource, Entry, Status, tick, warning_code,
};
use highwater_cdc::task::now_us;
use highwater_connector::{ConnectorError, Retry, SourceOffset};
use highwater_database::mysql::Flavor;

use crate::catalog::purged_gtids;
use crate::changes::LogReader;
use crate::error::Result;
use crate::monitor::{Monitor, Purge};
use crate::name::TableName;
use crate::offset::resume::unlogged;
use crate::offset::{Gtids, Location};
use crate::snapshot::{DirectCopies, Readers, Schedule, Step};
use crate::startup;
use crate::tracking::{Captured, Cursor, Header, Known, Tracker};

/// The maximum time that one read waits for binary log data while the connector catches up.
const WAIT: Duration = Duration::from_millis(50);

/// The shared state of a running task: its output, offset, stored state and snapshot jobs.
pub(crate) type Context = source::Context<MySqlSource>;

/// A running source task that captures changes from one MySQL or MariaDB server.
pub struct MySqlSource {
    pub(crate) cx: Context,
    pub(crate) log: LogReader,
    pub(crate) tracker: Tracker,
    pub(crate) schedule: Schedule,
    pub(crate) readers: Readers,
    pub(crate) direct: DirectCopies,
    pub(crate) monitor: Monitor,
    /// The purged transactions that are checked once the log has been read far enough.
    pub(crate) purge: Option<Purge>,
    /// Whether the schemas of the captured tables have been published or confirmed since the task
    /// started.
    pub(crate) is_described: bool,
}

impl MySqlSource {
    /// Reads every transaction that the server has logged by now.
    pub(crate) async fn catch_up(&mut self) -> Result<()> {
        let end = self.tracker.catalog.log_end().await?;
        self.run_to(&end).await
    }

    /// Reads the log up to `end`, and no further.
    pub(crate) async fn run_to(&mut self, end: &Location) -> Result<()> {
        while self.log.progress.at < *end {
            self.read_and_tick(WAIT).await?;
        }
        Ok(())
    }

    /// Fails if MySQL has purged transactions that were never read. The log must have been read up
    /// to where it ended after `purged` was queried.
    fn check_purged(&mut self, purged: &Gtids) -> Result<()> {
        if !self.cx.offset.lacks(purged) {
            self.cx.offset.include(purged);
            return Ok(());
        }
        // Only a starting task can start over, so the error restarts the task.
        let may_start_over = self.cx.shared().snapshot.may_start_over();
        let retry = if may_start_over { Retry::Backoff } else { Retry::Never };
        Err(ConnectorError { retry, ..unlogged(&self.cx.offset, purged) })
    }

    /// Processes one transaction, or waits up to `wait` for one, and then runs the task's periodic
    /// work. Long operations such as snapshot reads call this method.
    pub(crate) async fn read_and_tick(&mut self, wait: Duration) -> Result<()> {
        if !self.log.step(&mut self.cx, &mut self.tracker).await? {
            self.cx.flush().await?;
            self.log.wait(wait).await?;
        } else if self.cx.is_full() {
            self.cx.flush().await?;
        }
        tick(self).await
    }
}

impl CapturedTables<TableName> for MySqlSource {
    fn captured(&self) -> Vec<TableName> {
        Captured(&self.cx).captured()
    }

    fn may_appear(&self, name: &TableName) -> bool {
        self.cx.settings.filter.matches(name)
    }
}

#[async_trait]
impl DatabaseSource for MySqlSource {
    type Cursor = Cursor;
    type TableState = Known;
    type Header = Header;
    type Entry = Entry<TableName, Known, Cursor, Header>;
    type LogEnd = Location;

    async fn has_added_tables(context: &mut Context) -> bool {
        startup::has_added_tables(context).await
    }

    async fn open(context: Context, stored: Option<SourceOffset>) -> Result<Self> {
        startup::open(context, stored.as_ref()).await
    }

    fn context(&mut self) -> &mut Context {
        &mut self.cx
    }

    async fn read_changes(&mut self, wait: Duration) -> Result<()> {
        let Self { cx, log, tracker, .. } = self;
        if !std::mem::replace(&mut self.is_described, true) {
            // This is done here and not at startup, because the ids must be stored before descriptions name them.
            tracker.describe_all(cx, &log.progress.at)?;
            cx.checkpoint().await?;
        }
        if !log.step(cx, tracker).await? {
            log.wait(wait).await?;
        }

        while !cx.is_full() && log.step(cx, tracker).await? {}
        self.check_transfer();

        if self.purge.is_none() {
            self.purge = self.monitor.backlog.take_purge();
        }

        match self.purge.take_if(|purge| self.log.progress.at >= purge.before) {
            Some(purge) => self.check_purged(&purge.gtids),
            None => Ok(()),
        }
    }

    fn has_rows(settings: &Self::Settings, name: &TableName, known: &Known) -> bool {
        *known != Known::Sequence && !settings.filter.is_signal_table(name)
    }

    fn next_job(&mut self) -> Option<TableName> {
        // The sinks read nothing else until a direct copy has ended.
        self.direct.table().cloned().or_else(|| self.schedule.next(&self.cx))
    }

    async fn read_chunk(&mut self, table: &TableName) -> Result<bool> {
        Step { source: self, name: table }.run().await
    }

    async fn log_end(&mut self) -> Result<Location> {
        let catalog = &mut self.tracker.catalog;
        let purged = match catalog.endpoint.flavor {
            Flavor::MySql => Some(purged_gtids(catalog.session().await?).await?),
            Flavor::MariaDb => None,
        };
        let end = catalog.log_end().await?;
        self.run_to(&end).await?;
        if let Some(purged) = purged {
            self.check_purged(&purged)?;
        }
        self.tracker.check_all(&mut self.cx, &self.log.progress.at).await?;
        self.tracker.catalog.keep_session().await;
        Ok(end)
    }

    async fn has_passed(&mut self, end: &Location) -> Result<bool> {
        Ok(self.log.progress.at >= *end)
    }

    fn status(&mut self) -> Status {
        let Self { cx, log, tracker, monitor, schedule, readers, .. } = self;
        readers.close_if_idle();
        tracker.catalog.close_if_idle();
        tracker.update_warnings(cx);
        monitor.update_warnings(&mut cx.warnings, std::mem::take(&mut tracker.has_seen_ddl));
        let repeated = tracker.repeated_cascades(cx);
        monitor.warn_of_cascades(&mut cx.warnings, &tracker.cascading, &repeated);
        cx.warnings.replace_general(
            "locked tables",
            warning_code::TABLE_WAITING,
            schedule.lock_notice(),
        );
        let at = &log.progress.at;
        let age = cx.offset.time.map(|time| (now_us() / 1_000_000 - time).max(0));
        let is_busy = std::mem::take(&mut log.is_busy);
        let activity = match age.filter(|_| is_busy) {
            Some(seconds) => format!("reading changes at {at}, committed {seconds} s ago"),
            None => format!("waiting for changes at {at}"),
        };
        let server = tracker.catalog.endpoint.server.clone();
        let mut facts = vec![("binlog_position", at.to_string()), ("server", server)];
        let gtids = cx.offset.gtids.as_ref().filter(|gtids| !gtids.is_empty());
        facts.extend(gtids.map(|gtids| ("gtids", gtids.to_string())));
        facts.extend(monitor.backlog.fact(at).into_iter().chain(monitor.facts()));
        facts.extend(tracker.cascade_fact(cx));
        Status::new(activity, facts)
    }

    fn snapshot_obstacle(&self, table: &TableName) -> Option<String> {
        self.schedule.obstacle(table)
    }
}
