//! The trail's implementation of the traits that database sources share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::encode::Format;
use highwater_cdc::source::{
    self, CapturedTables, Context, DatabasePlugin, DatabaseSource, Job, Name as _, Output,
    QualifiedName, SnapshotMode, Status, StoredOffset as _,
};
use highwater_cdc::task::now_us;
use highwater_cdc::task::request::{Arguments, table_named};
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::rows::{ReadContext, RowReader};
use highwater_connector::{
    Config, ConfigDef, ConnectorError, ErrorKind, ExactlyOnce, Finding, Problem, SourceOffset,
    UrlForm, advice, start_over_remedy,
};
use tokio::time::Instant;

use super::catalog::{self, Observed};
use super::departures::Family;
use super::offset::{Offset, ReadUntil, SharedState, TableState};
use super::output::warn;
use super::poll::Polled;
use super::row_reader::Comparison;
use super::settings::{self, DIALECT, SCHEMA, Settings, qualified};
use super::snapshot::{Progress, RunningScan};
use super::{checks, url};
use crate::client::Client;
use crate::clock::Second;
use crate::error::Error;

pub(super) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

/// The interval at which the status shows why a request is delayed.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Trail {
    pub(super) context: Context<Self>,
    pub(super) client: Arc<Client>,
    /// The tables. One is taken out while it is read.
    pub(super) tables: BTreeMap<QualifiedName, Polled>,
    /// The polls for changes of class, by base table.
    pub(super) families: BTreeMap<String, Family>,
    /// The number of positions that this run has used.
    pub(super) sequence: u64,
    /// The instance's time at the newest barrier.
    pub(super) barrier: Option<Second>,
    pub(super) running: Option<RunningScan>,
}

#[async_trait]
impl DatabasePlugin for Trail {
    const CLASSES: &'static [&'static str] =
        &["io.highwater.servicenow.ServiceNowTrailConnector", "servicenow", "servicenow-trail"];
    const DEBEZIUM_DEFAULTS: &'static [(&'static str, &'static str)] = &[];
    const URL_FORM: Option<&'static dyn UrlForm> = Some(&url::Url);

    type Settings = Settings;
    type Offset = Offset;
    type Name = QualifiedName;

    fn definition() -> ConfigDef {
        settings::definition()
    }

    fn settings(config: &Config) -> Result<Settings> {
        Settings::read(config)
    }

    fn problems(config: &Config) -> Vec<Problem> {
        settings::problem(config).into_iter().collect()
    }

    /// No setting matters, because no position is used twice.
    fn fingerprint(_: &Config) -> String {
        "servicenow".to_owned()
    }

    fn format(settings: &Settings) -> Format {
        Output::format(&settings.shared, "servicenow", &[])
    }

    async fn resolve_request(
        settings: Settings,
        request: &Arguments,
    ) -> Result<Vec<QualifiedName>> {
        let tables = catalog::selected(&*settings.client(1)?, &settings).await?;
        let names = |name: &QualifiedName| [name.to_string(), name.plain(), name.table.clone()];
        let resolve = |it: &String| table_named(it, tables.iter().map(|it| qualified(it)), names);
        request.tables.iter().map(resolve).collect()
    }

    async fn examine(settings: Settings, _: Option<&SourceOffset>) -> Result<Vec<Finding>> {
        checks::examine(&settings).await
    }

    async fn definitions(settings: Settings, detail: Detail) -> Result<Option<Definitions>> {
        match detail <= Detail::Columns {
            true => catalog::listing(&settings, detail).await.map(Some),
            false => Ok(None),
        }
    }

    fn row_reader(
        settings: Settings,
        context: ReadContext<'_>,
    ) -> Result<Option<Box<dyn RowReader>>> {
        Ok(Some(Box::new(Comparison::new(settings, context.descriptions)?)))
    }

    fn exactly_once(_: &Config) -> ExactlyOnce {
        ExactlyOnce::Unsupported
    }
}

impl CapturedTables<QualifiedName> for Trail {
    fn captured(&self) -> Vec<QualifiedName> {
        self.tables.keys().cloned().collect()
    }
}

#[async_trait]
impl DatabaseSource for Trail {
    type Cursor = Progress;
    type TableState = TableState;
    type Header = SharedState;
    type Entry = source::Entry<QualifiedName, TableState, Progress, SharedState>;
    type LogEnd = i64;

    const OPENS_WHEN_COMPLETE: bool = true;

    fn has_rows(_: &Settings, name: &QualifiedName, _: &TableState) -> bool {
        name.schema == SCHEMA
    }

    async fn open(mut context: Context<Self>, stored: Option<SourceOffset>) -> Result<Self> {
        let settings = Arc::clone(&context.settings);
        // Beside the task's one request, each family can have a slow one.
        let client = settings.client(1 + catalog::MAX_TABLES)?;
        let names = catalog::selected(&client, &settings).await?;
        let stored = stored.as_ref().map_or(Ok(None), Offset::parse).map_err(|why| {
            let what = Error::Offset(why);
            let remedy = start_over_remedy("read all tables again");
            ConnectorError::stop(DIALECT.offset_code, ErrorKind::Position, what.to_string(), remedy)
        })?;
        match stored {
            Some(offset) => context.resume(offset).await?,
            None => context.begin(Offset::default(), false).await?,
        }

        let address = settings.address();
        let mut addresses = context.state.tables().values().filter_map(|it| it.address.as_ref());
        if let Some(other) = addresses.find(|it| **it != address) {
            let what =
                format!("the stored positions belong to the instance {other}, not {address}");
            let start_over = start_over_remedy("read all tables again");
            let remedy = advice!("restore database.hostname and database.port; or {start_over}");
            return Err(ConnectorError::stop(
                DIALECT.offset_code,
                ErrorKind::Position,
                what,
                remedy,
            ));
        }

        // The clock keeps the positions of descriptions in order after an offset reset. The main
        // loop stores the offset before the first record.
        context.offset.run = (context.offset.run + 1).max(now_us().unsigned_abs() / 1_000_000);
        let known: Vec<_> = context.state.tables().keys().cloned().collect();
        for name in known.iter().filter(|it| it.schema == SCHEMA && !names.contains(&it.table)) {
            context.state.set_table(name, None);
            context.jobs.remove(name);
        }

        let mut trail = Self {
            context,
            client,
            tables: BTreeMap::new(),
            families: BTreeMap::new(),
            sequence: 0,
            barrier: None,
            running: None,
        };
        for name in &names {
            trail.add_table(name).await?;
        }
        trail.resume_tracking();
        trail.resume_families()?;
        Ok(trail)
    }

    fn context(&mut self) -> &mut Context<Self> {
        &mut self.context
    }

    async fn read_changes(&mut self, wait: Duration) -> Result<()> {
        let jobs = &self.context.jobs;
        let now = self.client.now().ok();
        // The changes of a table follow its first snapshot.
        let is_ready = |polled: &&Polled| {
            polled.has_work(self.barrier, now)
                && jobs.job(&polled.name).is_none_or(|it| !it.is_first)
        };
        let next = self.tables.values().filter(is_ready).min_by_key(|polled| polled.due);
        let next = next.filter(|_| self.context.shared().snapshot.streams());
        let limit = next.map_or_else(Instant::now, |polled| polled.due.min(Instant::now()));
        if let Some(base) = self.due_family(limit) {
            return self.poll_family(&base).await;
        }

        let Some(mut polled) =
            next.map(|it| it.name.clone()).and_then(|it| self.tables.remove(&it))
        else {
            tokio::time::sleep(wait).await;
            return Ok(());
        };

        self.poll(&mut polled).await?;
        self.tables.insert(polled.name.clone(), polled);
        Ok(())
    }

    async fn read_chunk(&mut self, name: &QualifiedName) -> Result<bool> {
        let Some(mut polled) = self.tables.remove(name) else {
            self.context.jobs.remove(name);
            return Ok(false);
        };
        self.read_snapshot(&mut polled).await?;
        self.tables.insert(polled.name.clone(), polled);
        Ok(true)
    }

    async fn log_end(&mut self) -> Result<i64> {
        // The estimate of the instance's clock lacks the fraction of a second.
        let end = self.now()?.plus(1);
        self.barrier = self.barrier.max(Some(end));
        Ok(end.0)
    }

    async fn has_passed(&mut self, end: &i64) -> Result<bool> {
        let end = Second(*end);
        Ok(self.tables.values().all(|polled| polled.passed >= Some(end))
            && !self.families.values().any(|family| family.delays(end)))
    }

    fn status(&mut self) -> Status {
        let until = self.tables.values().map(|polled| polled.read_until).min().unwrap_or(Second(0));
        let lag = self.client.now().map_or(0, |now| (now.0 - until.0).max(0));
        let count = self.tables.len();
        let plural = if self.tables.len() == 1 { "" } else { "s" };
        let activity = format!("polling {count} table{plural}, read up to {until} UTC");

        let delay = |it: &Polled| it.table.interval.as_secs() + it.table.lag.unsigned_abs();
        let expected = self.tables.values().map(delay).max().unwrap_or(0);
        let facts =
            vec![("lag_seconds", lag.to_string()), ("expected_lag_seconds", expected.to_string())];
        Status::new(activity, facts)
    }
}

impl Trail {
    async fn add_table(&mut self, table: &str) -> Result<()> {
        let settings = Arc::clone(&self.context.settings);
        let client = Arc::clone(&self.client);
        let mut observed = self.request(table, Observed::read(&client, &settings, table)).await?;
        observed.table.skips_bad_rows |= self.context.store.tolerates_errors();
        warn(&mut self.context, "definition", table, checks::of_definition(&observed, &settings));
        let name = qualified(table);
        let mode = settings.shared.snapshot;
        let known = self.context.state.tables().get(&name).cloned();
        if mode.reads_data() && known.is_none() || mode == SnapshotMode::Always {
            let was_delivered = self.context.output.history.knows(&name.to_string());
            let cursor = Progress::new(known.is_none() && was_delivered && settings.recovers());
            self.context
                .jobs
                .queue(&name, Job { is_first: known.is_none(), cursor, ..Job::default() });
        }

        let start = ReadUntil::new(self.now()?.minus(observed.table.lag + 1).0);
        let mut state =
            known.unwrap_or_else(|| TableState::new(observed.fields(&[], &settings), start));
        state.address = Some(settings.address());
        // A table continues with its stored field until `refresh` changes both.
        let column = state.time_column.get_or_insert_with(|| observed.table.time_column.clone());
        observed.table.time_column.clone_from(column);
        let polled = Polled::new(&client, name.clone(), observed.table, &state);
        self.context.state.set_table(&name, Some(state));
        self.tables.insert(name, polled);
        Ok(())
    }

    pub(super) fn now(&self) -> Result<Second> {
        self.client.now().map_err(|error| DIALECT.transient(error.to_string()))
    }

    /// Runs requests about a table. Their failure ends the task.
    pub(super) async fn request<T>(
        &mut self,
        table: &str,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T> {
        self.watch(work).await.map_err(|error| self.context.settings.failure(table, &error))
    }

    /// Runs requests, and meanwhile shows in the status what delays them (rule U4).
    pub(super) async fn watch<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        loop {
            if let Ok(result) = tokio::time::timeout(WATCH_INTERVAL, &mut work).await {
                return result;
            }
            let retry = || self.client.last_error().map(|why| format!("retrying: {why}"));
            if let Some(delay) = self.client.retry_after_note().or_else(retry) {
                self.context.show_activity(delay);
            }
        }
    }
}
