//! Finds the snapshots from which new consumers start (their *baselines*), and requests the missing ones.
//!
//! Everything goes through the log: the source's state topic lists its tables, and its signals
//! topic takes the request. Any server can therefore do this, wherever the source runs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::baseline::{
    Ancestors, Answer, Baselines, Filter, Missing, ReadState, SourceTables,
};
use highwater_cdc::columns::HiddenBacklog;
use highwater_cdc::repair::Repair;
use highwater_cdc::rules::{CATALOG_REPORT, RowVersions, SourceCatalog};
use highwater_cdc::schema::SchemaHistory;
use highwater_cdc::{ReadReason, baseline};
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::remedy::DISCARDS;
use highwater_connector::{ConnectorError, ErrorKind, Generation, schema_topic};
use tokio::time::Instant;

use super::baseline_trail::{
    BaselineTrail, BaselineTrails, FAILED, TrailSource, avoid_hidden, avoid_unsuitable,
};
use super::filtered_baselines::RecordSearches;
use crate::config::keys::follows_readers;
use crate::herder::sources::SourceClient;
use crate::herder::state::{ConnectorRegistry, StatusView, WorkerState};
use crate::herder::{Refusal, ResourceKind};
use crate::plugins::no_response_error;
use crate::storage::log_error;
use crate::task::fill::SharedFill;
use crate::task::hidden_history::{HiddenBacklogs, HiddenHistory};
use crate::task::row_needs::UnsuitableRecords;
use crate::task::sink::has_handed_over;
use crate::task::{Shared, SinkBaselines, hidden_history, table_descriptions};

/// The time for reading a source's definitions, which grows with the number of tables.
const DEFINITIONS_TIMEOUT: Duration = Duration::from_secs(120);

/// The shortest pause between two reports of a source. Consumers that wait share the next one.
const REPORT_PAUSE: Duration = Duration::from_millis(200);

/// The pause between two checks of a sink that reads its baselines as they are written.
const FILL_PAUSE: Duration = Duration::from_millis(500);

/// Keeps an index of the snapshots in each trail on which a consumer has started.
pub(crate) struct BaselineFinder {
    pub(super) shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    statuses: Arc<StatusView>,
    sources: Arc<SourceClient>,
    trails: BaselineTrails,
    backlogs: HiddenBacklogs,
    pub(super) record_searches: RecordSearches,
}

impl BaselineFinder {
    pub(crate) fn new(state: &WorkerState, sources: &Arc<SourceClient>) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            statuses: Arc::clone(&state.statuses),
            sources: Arc::clone(sources),
            trails: Default::default(),
            backlogs: Default::default(),
            record_searches: Default::default(),
        }
    }

    /// Reads the state of the database source that writes the trail `topic`, if there is one.
    async fn trail_source(&self, topic: &str) -> Result<Option<TrailSource>, ConnectorError> {
        let Some(connector) = self.registry.trail_writer(topic) else { return Ok(None) };
        let asked_at = Instant::now();
        let (pipeline, report) =
            match self.sources.unredacted_report(&connector, baseline::REPORT).await {
                Ok(answer) => answer,
                Err(Refusal::Unknown(ResourceKind::Order, _)) => return Ok(None),
                Err(Refusal::Connector(error) | Refusal::Source(error)) => return Err(error),
                Err(other) => {
                    return Err(ConnectorError::again(FAILED, ErrorKind::Log, other.message()));
                }
            };
        let Ok(report) = serde_json::from_value::<SourceTables>(report) else { return Ok(None) };
        let ancestors = match report.tables {
            Some(_) => Ancestors::new(
                table_descriptions(&self.shared.cluster, &schema_topic(topic)).await?,
            ),
            None => Ancestors::default(),
        };
        Ok(Some(TrailSource { pipeline, report, ancestors, asked_at, answered_at: Instant::now() }))
    }

    /// Returns the described tables whose changes the trail no longer receives.
    async fn uncaptured_tables(&self, topic: &str) -> Option<Vec<String>> {
        // The descriptions come first, so that the report has every table that was added before.
        let described =
            self.sources.described_tables(&*self.registry.source_writing(topic)?).await.ok()?;
        let described = SchemaHistory::new(described).current();
        let Some(TrailSource { report, .. }) = self.trail_source(topic).await.ok()? else {
            return Some(Vec::new());
        };
        let captured = report.tables?;
        // A partitioned table is described, although only its partitions have records.
        let parents = described.iter().flat_map(|table| &table.identity.parents);
        let parents: BTreeSet<_> = parents.map(|parent| &parent.table).collect();
        let mut tables: Vec<_> = described.iter().map(|it| it.table.clone()).collect();
        if report.takes_requests {
            tables.retain(|name| !captured.contains_key(name) && !parents.contains(name));
        }
        Some(tables)
    }

    async fn request_baseline(
        &self,
        trail: &mut BaselineTrail,
        source: &TrailSource,
        tables: Vec<String>,
    ) -> Result<(), ConnectorError> {
        let tables = trail.take_due_requests(source, tables)?;
        if tables.is_empty() {
            return Ok(());
        }
        // Servers that see the same trail send the same id, so the source reads once.
        let value = baseline::request(&trail.scan.fingerprint(), &tables);
        self.sources.signal(&source.report, value).await
    }

    /// Requests the repair that a sink needs because of the gap record at `offset`, once.
    pub(crate) async fn request_default(&self, sink: &str, topic: &str, offset: i64, table: &str) {
        let trail = self.trails.get(topic);
        let request = (sink.to_owned(), offset);
        if !trail.lock().await.replaced_defaults.insert(request.clone()) {
            return;
        }

        let unique_id =
            format!("default/{sink}/{offset}/{}", jiff::Timestamp::now().as_millisecond());
        let mut repair =
            Repair { id: ReadReason::Change.request_id(&unique_id), ..Default::default() };
        (repair.sink, repair.table) = (sink.to_owned(), table.to_owned());
        let source = Box::pin(self.trail_source(topic)).await.ok().flatten();
        if let Some(source) = source
            && source.report.tables.as_ref().is_some_and(|tables| tables.contains_key(table))
            && self.sources.signal(&source.report, repair.signal()).await.is_ok()
        {
            return;
        }

        tracing::warn!(
            sink,
            "the copy of {table} lacks a column's default; fill it with a snapshot, {DISCARDS}: highwater snapshot"
        );
        trail.lock().await.replaced_defaults.remove(&request);
    }

    /// Does what [`Baselines::start`] does, and starts each table after its `unsuitable` records.
    pub(super) async fn find_start(
        &self,
        topic: &str,
        wants: &(dyn for<'t> Fn(&'t str) -> bool + Sync),
        may_read: bool,
        unsuitable: &UnsuitableRecords,
    ) -> Result<Answer, ConnectorError> {
        let called_at = Instant::now();
        let mut trail = self.trails.get(topic).lock_owned().await;
        // A report that was requested after this call began is recent enough to share.
        if trail.source.as_ref().is_none_or(|source| source.asked_at < called_at) {
            if let Some(source) = &trail.source {
                tokio::time::sleep_until(source.answered_at + REPORT_PAUSE).await;
            }
            trail.source = Box::pin(self.trail_source(topic)).await?.map(Arc::new);
        }

        let Some(source) = trail.source.clone() else {
            return Ok(Answer::Unsupported(format!(
                "topic {topic} is not the trail of a PostgreSQL, MySQL, SQL Server or Oracle connector"
            )));
        };
        let Some(mut wanted) = source.report.tables.clone() else {
            return Ok(self.waiting_for(&source, "list its tables"));
        };

        let hidden = Box::pin(hidden_history::of(&self.shared, topic, Some(&source.pipeline)));
        let HiddenHistory::Before(hidden_before) = hidden.await? else {
            return Ok(self.waiting_for(&source, "start with its new tables and columns"));
        };

        wanted.retain(|table, _| wants(table));
        trail.note_awaited(&wanted);
        // The scan follows the report, so it has the marks of every job that the report omits.
        let scanned = trail.scan.advance(&self.shared.cluster, topic, i64::MAX).await;
        if !scanned.map_err(|error| log_error(&error))? {
            return Ok(Answer::Waiting(format!("Searching topic {topic} for snapshots")));
        }

        avoid_hidden(&trail.scan.index, &mut wanted, hidden_before);
        if source.report.takes_requests {
            trail.avoid_uncaptured(&mut wanted, wants);
            avoid_unsuitable(&trail.scan.index, &mut wanted, unsuitable);
        }

        let Missing { tables, to_request } =
            match baseline::plan(&trail.scan.index, &wanted, &source.ancestors) {
                Ok(start) => {
                    trail.attempts.retain(|table, _| !wanted.contains_key(table));
                    return Ok(Answer::Ready(start));
                }
                Err(missing) => missing,
            };
        if !to_request.is_empty() && !source.report.takes_requests {
            let cause = match hidden_before {
                0 => format!("topic {topic} no longer holds that snapshot"),
                _ => "that snapshot may hold values that the connector hides today".to_owned(),
            };
            return Ok(Answer::Unsupported(format!(
                "the snapshot mode of connector {} reads its tables only once, and {cause}",
                source.pipeline.name
            )));
        }

        if !to_request.is_empty() && !source.report.has_pending_signals {
            if !may_read {
                return Ok(Answer::NeedsRead(to_request));
            }
            self.request_baseline(&mut trail, &source, to_request).await?;
        }

        let tables = match &tables[..] {
            [table] => table.clone(),
            several => format!("{} tables", several.len()),
        };
        Ok(self.waiting_for(&source, &format!("read the current rows of {tables}")))
    }

    fn waiting_for(&self, source: &TrailSource, work: &str) -> Answer {
        let name = &source.pipeline.name;
        let state = self.statuses.status(name).map_or("UNASSIGNED", |status| status.state().name());
        Answer::Waiting(format!("Waiting for connector {name} ({state}) to {work}"))
    }
}

#[async_trait]
impl Baselines for BaselineFinder {
    async fn start(
        &self,
        topic: &str,
        wants: &(dyn for<'t> Fn(&'t str) -> bool + Sync),
        may_read: bool,
    ) -> Result<Answer, ConnectorError> {
        self.find_start(topic, wants, may_read, &UnsuitableRecords::new()).await
    }

    async fn resume(&self, topic: &str, until: i64) -> Result<Filter, ConnectorError> {
        loop {
            let mut trail = self.trails.get(topic).lock_owned().await;
            let scanned = trail.scan.advance(&self.shared.cluster, topic, until).await;
            let is_at_end = scanned.map_err(|error| log_error(&error))?;
            if trail.scan.index.next_offset() >= until {
                return Ok(trail.scan.index.filter(until));
            }
            if is_at_end {
                let what = format!(
                    "topic {topic} ends before the consumer's snapshots end, at offset {until}"
                );
                let remedy = "start the consumer again without its stored position";
                return Err(ConnectorError::stop(FAILED, ErrorKind::Position, what, remedy));
            }
        }
    }

    async fn hidden_before(&self, topic: &str) -> Result<i64, ConnectorError> {
        self.hidden_history(topic).await.map(HiddenHistory::end)
    }

    async fn hidden_backlog(
        &self,
        topic: &str,
    ) -> Result<Option<Arc<HiddenBacklog>>, ConnectorError> {
        self.backlogs.get(&self.shared, topic, self.registry.source_writing(topic)).await
    }

    async fn has_bypassed_rows(&self, topic: &str) -> Result<bool, ConnectorError> {
        let source = Box::pin(self.trail_source(topic)).await?;
        let mut finished = source.and_then(|source| source.report.tables).unwrap_or_default();
        finished.retain(|_, state| *state != ReadState::Snapshot);

        // The scan follows the report, so it has the marks of every finished read.
        while !finished.is_empty() {
            let mut trail = self.trails.get(topic).lock_owned().await;
            let scanned = trail.scan.advance(&self.shared.cluster, topic, i64::MAX).await;
            let is_at_end = scanned.map_err(|error| log_error(&error))?;

            finished.retain(|table, _| !trail.scan.index.has_shared_snapshot(table));
            if is_at_end {
                break;
            }
        }
        Ok(!finished.is_empty())
    }

    async fn stale_tables(&self, topic: &str) -> Option<Vec<String>> {
        let source = self.registry.source_writing(topic)?;
        let mut tables = Box::pin(self.uncaptured_tables(topic)).await?;
        // A task on another server has its status only as JSON.
        let tasks = self.statuses.status(&source.name).map(|status| status.shown_tasks("", None));
        for task in tasks.unwrap_or_default() {
            let stale = task.highwater["stale_tables"].as_array().into_iter().flatten();
            tables.extend(stale.filter_map(|entry| entry["table"].as_str()).map(str::to_owned));
            let cascaded = task.fact(baseline::CASCADED_FACT);
            if let Some(cascaded) = cascaded {
                // A fact lacks any part of a name that equals a secret, so the names are matched alike.
                let described = self.sources.described_tables(&source).await.ok()?;
                tables.extend(described.into_iter().map(|it| it.table).filter(|name| {
                    cascaded.contains(&source.redactor.text(&serde_json::json!(name).to_string()))
                }));
            }
        }
        Some(tables)
    }

    async fn row_versions(&self, topic: &str) -> Option<RowVersions> {
        loop {
            let mut trail = self.trails.get(topic).lock_owned().await;
            if trail.scan.advance(&self.shared.cluster, topic, i64::MAX).await.ok()? {
                return Some(trail.scan.index.row_versions().clone());
            }
        }
    }

    async fn catalog(&self, topic: &str) -> Option<SourceCatalog> {
        match self.registry.source_writing(topic) {
            Some(source) => self.sources.source_report(&source.name, CATALOG_REPORT).await,
            None => Some(SourceCatalog::default()),
        }
    }
}

#[async_trait]
impl SinkBaselines for BaselineFinder {
    async fn start_after(
        &self,
        topic: &str,
        may_read: bool,
        unsuitable: &UnsuitableRecords,
    ) -> Result<Answer, ConnectorError> {
        self.find_start(topic, &|_| true, may_read, unsuitable).await
    }

    async fn offers_rows(&self, topic: &str) -> Result<bool, ConnectorError> {
        let source = Box::pin(self.trail_source(topic)).await?;
        Ok(source.is_some_and(|source| source.report.reads_data))
    }

    fn follows_readers(&self, topic: &str) -> bool {
        self.registry.source_writing(topic).is_some_and(|source| follows_readers(&source.given))
    }

    fn was_handed_over(&self, generation: Generation) -> bool {
        self.registry
            .configs()
            .pipelines()
            .values()
            .any(|record| has_handed_over(record, generation))
    }

    fn direct_sink(&self, topic: &str) -> Option<String> {
        let source = self.registry.source_writing(topic)?;
        // A recovery takes the trail, and its readers must not start after its gap records.
        let is_recovery = source.given.get("recovery.gap.enabled").is_some_and(|it| it == "true");
        if is_recovery { None } else { source.given.get(highwater_cdc::direct::SINK_KEY).cloned() }
    }

    async fn captured_tables(
        &self,
        topic: &str,
    ) -> Result<Option<BTreeSet<String>>, ConnectorError> {
        let source = Box::pin(self.trail_source(topic)).await?;
        Ok(source.and_then(|source| Some(source.report.tables?.into_keys().collect())))
    }

    async fn complete_fill(&self, topic: &str, fill: &SharedFill) -> Result<(), ConnectorError> {
        let mut requests = BaselineTrail::default();
        loop {
            tokio::time::sleep(FILL_PAUSE).await;
            let Some(source) = Box::pin(self.trail_source(topic)).await? else { continue };
            let Some(wanted) = &source.report.tables else { continue };
            // The sink must have read the marks of every job that the report omits.
            let end = self.sources.end_of_trail(topic).await?;
            while fill.lock().next_offset() < end {
                tokio::time::sleep(REPORT_PAUSE).await;
            }

            let finished = fill.lock().finish(wanted, &source.ancestors);
            let Err(Missing { to_request, .. }) = finished else { return Ok(()) };
            if source.report.has_pending_signals {
                continue;
            }

            let tables = requests.take_due_requests(&source, to_request)?;
            if !tables.is_empty() {
                let value = baseline::request(&fill.lock().fingerprint(), &tables);
                self.sources.signal(&source.report, value).await?;
            }
        }
    }

    async fn hidden_history(&self, topic: &str) -> Result<HiddenHistory, ConnectorError> {
        let source = self.registry.source_writing(topic);
        Box::pin(hidden_history::of(&self.shared, topic, source.as_deref())).await
    }

    async fn source_definitions(&self, topic: &str) -> Result<Option<Definitions>, ConnectorError> {
        let Some(source) = self.registry.source_writing(topic) else { return Ok(None) };
        let source = source.fresh(&self.shared.worker).await?;
        let config = self.sources.with_present_names(&source).await;
        let read = source.redacted(source.connector.definitions(&config, Detail::Tables));
        let read = tokio::time::timeout(DEFINITIONS_TIMEOUT, read).await;
        read.unwrap_or_else(|_| Err(no_response_error("definitions", DEFINITIONS_TIMEOUT)))
    }
}
