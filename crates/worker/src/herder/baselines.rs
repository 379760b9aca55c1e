//! Finds the snapshots from which new consumers start (their *baselines*), and requests the missing ones.
//!
//! Everything goes through the log: the source's state topic lists its tables, and its signals
//! topic takes the request. Any server can therefore do this, wherever the source runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::baseline::{
    self, Ancestors, Answer, Baselines, Filter, Missing, ReadState, SnapshotIndex, SourceTables,
};
use highwater_cdc::internal::ReadReason;
use highwater_cdc::repair::Repair;
use highwater_cdc::rules::{CATALOG_REPORT, RowVersions, SourceCatalog};
use highwater_cdc::schema::SchemaHistory;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::remedy::internal::DISCARDS;
use highwater_connector::text::shell_word;
use highwater_connector::{ConnectorError, ErrorKind, Generation, Routing, schema_topic};
use highwater_kafka::{OffsetSpec, OutgoingRecord};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Herder, Refusal, ResourceKind};
use crate::config::keys::follows_readers;
use crate::plan::SourcePipeline;
use crate::plugins::no_response_error;
use crate::storage::{TrailScan, log_error};
use crate::task::fill::SharedFill;
use crate::task::hidden_history::{self, HiddenHistory};
use crate::task::row_needs::UnsuitableRecords;
use crate::task::sink::has_handed_over;
use crate::task::{SinkBaselines, table_descriptions};

/// The time for reading a source's definitions, which grows with the number of tables.
const DEFINITIONS_TIMEOUT: Duration = Duration::from_secs(120);

/// The shortest pause between two reports of a source. Consumers that wait share the next one.
const REPORT_PAUSE: Duration = Duration::from_millis(200);

/// The shortest time between two requests for a table.
const REQUEST_PAUSE: Duration = Duration::from_secs(2);

/// The number of reads of a table that may end without a usable snapshot (rule R8).
const MAX_ATTEMPTS: u32 = 3;

/// The time for which a table is not requested after its last attempt has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

/// The time that a source gets to list a new table whose records are already in the trail.
const LISTING_TIME: Duration = Duration::from_secs(3);

/// The pause between two checks of a sink that reads its baselines as they are written.
const FILL_PAUSE: Duration = Duration::from_millis(500);

const FAILED: &str = "BASELINE_FAILED";

/// The trails on which consumers have started, by topic.
#[derive(Default)]
pub(super) struct BaselineTrails(parking_lot::Mutex<BTreeMap<String, Arc<Mutex<BaselineTrail>>>>);

impl BaselineTrails {
    fn get(&self, topic: &str) -> Arc<Mutex<BaselineTrail>> {
        Arc::clone(self.0.lock().entry(topic.to_owned()).or_default())
    }
}

#[derive(Default)]
struct BaselineTrail {
    scan: TrailScan,
    source: Option<Arc<TrailSource>>,
    attempts: BTreeMap<String, TableRequests>,
    /// The time at which the last record of an unlisted table was first noticed, by its offset.
    unlisted: BTreeMap<i64, Instant>,
    /// The sinks that have met a default which they cannot apply, each with the gap record's offset.
    replaced_defaults: BTreeSet<(String, i64)>,
}

/// The source connector of a trail, as of one moment.
struct TrailSource {
    pipeline: Arc<SourcePipeline>,
    report: SourceTables,
    ancestors: Ancestors,
    asked_at: Instant,
    answered_at: Instant,
}

/// The requests for a table since it last had a usable snapshot.
struct TableRequests {
    count: u32,
    last: Instant,
    /// The last time that a consumer waited for the table, before it was given up.
    awaited: Instant,
    is_given_up: bool,
}

/// Keeps a new consumer from starting at a table's retained snapshot. If `may_request` is set, an idle
/// table becomes stale, so that a new snapshot is requested.
fn rule_out(state: &mut ReadState, may_request: bool) {
    match state {
        ReadState::Idle if may_request => *state = ReadState::Stale,
        // This state makes the consumer wait without a request.
        ReadState::Idle | ReadState::Snapshot => *state = ReadState::Baseline,
        _ => {}
    }
}

/// Rules out the snapshots that begin before the offset `hidden_before`. That includes those of
/// unaffected tables, so that the consumer never reads a record with a hidden value.
fn avoid_hidden(
    index: &SnapshotIndex,
    wanted: &mut BTreeMap<String, ReadState>,
    hidden_before: i64,
) {
    for (table, state) in wanted {
        if index.snapshot(table).is_some_and(|offsets| offsets.start < hidden_before) {
            rule_out(state, true);
        }
    }
}

/// Rules out the snapshots that do not begin after their table's `unsuitable` records.
fn avoid_unsuitable(
    index: &SnapshotIndex,
    wanted: &mut BTreeMap<String, ReadState>,
    unsuitable: &UnsuitableRecords,
) {
    for (table, state) in wanted {
        if let Some(last) = unsuitable.get(table)
            && index.snapshot(table).is_some_and(|offsets| offsets.start <= *last)
        {
            rule_out(state, true);
        }
    }
}

impl BaselineTrail {
    /// Rules out the snapshots that begin before the last record of a table that is no longer
    /// captured. The consumer would get a copy of that table that is never updated, and its stored
    /// position cannot say which tables to hide.
    fn avoid_uncaptured(
        &mut self,
        wanted: &mut BTreeMap<String, ReadState>,
        wants: impl Fn(&str) -> bool,
    ) {
        let index = &self.scan.index;
        let is_unlisted = |table: &str| wants(table) && !wanted.contains_key(table);
        let Some(last) = index.last_record(is_unlisted) else { return };
        self.unlisted
            .retain(|offset, noticed| *offset == last || noticed.elapsed() < FAILURE_PAUSE);
        let noticed = *self.unlisted.entry(last).or_insert_with(Instant::now);
        for (table, state) in wanted {
            if index.snapshot(table).is_none_or(|offsets| offsets.start > last) {
                continue;
            }
            rule_out(state, noticed.elapsed() >= LISTING_TIME);
        }
    }

    /// Forgets the attempts of consumers that have left, and keeps those for `tables` in force.
    fn note_awaited(&mut self, tables: &BTreeMap<String, ReadState>) {
        self.attempts.retain(|_, earlier| earlier.awaited.elapsed() < FAILURE_PAUSE);
        for (table, earlier) in &mut self.attempts {
            if tables.contains_key(table) && !earlier.is_given_up {
                earlier.awaited = Instant::now();
            }
        }
    }

    /// Counts a request for those of `tables` that are due, and returns them.
    fn take_due_requests(
        &mut self,
        source: &TrailSource,
        tables: Vec<String>,
    ) -> Result<Vec<String>, ConnectorError> {
        let now = Instant::now();
        let mut due = Vec::new();
        for table in tables.into_iter().take(source.report.request_limit) {
            match self.attempts.get_mut(&table) {
                // This report may be too old to show the last request.
                Some(earlier) if source.asked_at < earlier.last + REQUEST_PAUSE => {}
                Some(earlier) if earlier.count >= MAX_ATTEMPTS => {
                    earlier.is_given_up = true;
                    return Err(attempts_exhausted(source, &table));
                }
                _ => due.push(table),
            }
        }

        for table in &due {
            let count = self.attempts.get(table).map_or(0, |earlier| earlier.count) + 1;
            self.attempts.insert(
                table.clone(),
                TableRequests { count, last: now, awaited: now, is_given_up: false },
            );
        }
        Ok(due)
    }
}

impl Herder {
    /// Reads the state of the database source that writes the trail `topic`, if there is one.
    async fn trail_source(&self, topic: &str) -> Result<Option<TrailSource>, ConnectorError> {
        let writes_trail = |name: &String| {
            let Ok(plan) = self.plan(name) else { return false };
            let routing = plan.topics.as_ref().map(|topics| &topics.routing);
            matches!(routing, Some(Routing::Trail(trail)) if trail == topic)
        };
        let Some(connector) = self.names().into_iter().find(writes_trail) else { return Ok(None) };
        let asked_at = Instant::now();
        let (pipeline, report) = match self.unredacted_report(&connector, baseline::REPORT).await {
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
        let described = self.described_tables(&*self.source_writing(topic)?).await.ok()?;
        let described = SchemaHistory::new(described).current();
        let Some(TrailSource { report, .. }) = self.trail_source(topic).await.ok()? else {
            return Some(Vec::new());
        };
        let captured = report.tables?;
        // A partitioned table is described, although only its partitions have records.
        let parents = described.iter().flat_map(|table| &table.identity.parents);
        let parents: BTreeSet<_> = parents.map(|parent| &parent.table).collect();
        let is_followed = |name: &String| {
            report.takes_requests && (captured.contains_key(name) || parents.contains(name))
        };
        Some(described.iter().map(|it| &it.table).filter(|it| !is_followed(it)).cloned().collect())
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
        self.signal(&source.report, value).await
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
        let mut repair = Repair::default();
        repair.id = ReadReason::Change.request_id(&unique_id);
        (repair.sink, repair.table) = (sink.to_owned(), table.to_owned());
        let source = Box::pin(self.trail_source(topic)).await.ok().flatten();
        let has_table = |source: &TrailSource| {
            source.report.tables.as_ref().is_some_and(|tables| tables.contains_key(table))
        };
        if let Some(source) = source.filter(has_table)
            && self.signal(&source.report, repair.signal()).await.is_ok()
        {
            return;
        }

        tracing::warn!(
            sink,
            "the copy of {table} lacks a column's default; fill it with a snapshot, {DISCARDS}: highwater snapshot"
        );
        trail.lock().await.replaced_defaults.remove(&request);
    }

    /// Writes a request to the signals topic of the source that has made `report`.
    pub(crate) async fn signal(
        &self,
        report: &baseline::SourceTables,
        value: String,
    ) -> Result<(), ConnectorError> {
        let record = OutgoingRecord {
            topic: report.signals_topic.as_str().into(),
            partition: Some(0),
            key: Some(report.signal_key.clone().into()),
            value: Some(value.into()),
            headers: Vec::new(),
        };
        self.shared.journal.write(vec![record]).await.map_err(|error| log_error(&error))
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
        let state = self.status(name).map_or("UNASSIGNED", |status| status.state().name());
        Answer::Waiting(format!("Waiting for connector {name} ({state}) to {work}"))
    }
}

#[async_trait]
impl Baselines for Herder {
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
        let source = self.source_writing(topic)?;
        let mut tables = Box::pin(self.uncaptured_tables(topic)).await?;
        // A task on another server has its status only as JSON.
        let tasks = self.status(&source.name).map(|status| status.shown_tasks("", None));
        for task in tasks.unwrap_or_default() {
            let stale = task.highwater["stale_tables"].as_array().into_iter().flatten();
            tables.extend(stale.filter_map(|entry| entry["table"].as_str()).map(str::to_owned));
            let cascaded = task.fact(baseline::CASCADED_FACT);
            if let Some(cascaded) = cascaded {
                // A fact lacks any part of a name that equals a secret, so the names are matched alike.
                let described = self.described_tables(&source).await.ok()?;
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
        match self.source_writing(topic) {
            Some(source) => self.source_report(&source.name, CATALOG_REPORT).await,
            None => Some(SourceCatalog::default()),
        }
    }
}

#[async_trait]
impl SinkBaselines for Herder {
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
        self.source_writing(topic).is_some_and(|source| follows_readers(&source.given))
    }

    fn was_handed_over(&self, generation: Generation) -> bool {
        self.configs().pipelines().values().any(|record| has_handed_over(record, generation))
    }

    fn direct_sink(&self, topic: &str) -> Option<String> {
        let source = self.source_writing(topic)?;
        // A recovery takes the trail, and its readers must not start after its gap records.
        let is_recovery = source.given.get("recovery.gap.enabled").is_some_and(|it| it == "true");
        source.given.get(highwater_cdc::direct::SINK_KEY).filter(|_| !is_recovery).cloned()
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
            let end = self.shared.cluster.reader.list_offset(topic, 0, OffsetSpec::Latest).await;
            let end = end.map_err(|error| log_error(&error))?.map_or(0, |listed| listed.offset);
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
                self.signal(&source.report, value).await?;
            }
        }
    }

    async fn hidden_history(&self, topic: &str) -> Result<HiddenHistory, ConnectorError> {
        let source = self.source_writing(topic);
        Box::pin(hidden_history::of(&self.shared, topic, source.as_deref())).await
    }

    async fn source_definitions(&self, topic: &str) -> Result<Option<Definitions>, ConnectorError> {
        let Some(source) = self.source_writing(topic) else { return Ok(None) };
        let source = source.fresh(&self.config).await?;
        let config = self.with_present_names(&source).await;
        let read = source.redacted(source.connector.definitions(&config, Detail::Tables));
        let read = tokio::time::timeout(DEFINITIONS_TIMEOUT, read).await;
        read.unwrap_or_else(|_| Err(no_response_error("definitions", DEFINITIONS_TIMEOUT)))
    }
}

fn attempts_exhausted(
    TrailSource { pipeline, report, .. }: &TrailSource,
    table: &str,
) -> ConnectorError {
    let connector = &pipeline.name;
    let cause = match report.tables.as_ref().and_then(|tables| tables.get(table)) {
        Some(ReadState::Failed(cause)) => cause,
        _ => "retention deleted its first records, or the server's log names another cause",
    };
    let what = format!(
        "connector {connector} could not provide the current rows of {table} in {MAX_ATTEMPTS} attempts: {cause}"
    );
    let remedy = format!(
        "fix the cause, and start the consumer again after a minute; or first send the table \
         to all consumers, {DISCARDS}: highwater snapshot {} {} --wait",
        shell_word(connector),
        shell_word(table)
    );
    pipeline
        .redactor
        .error(ConnectorError::stop(FAILED, ErrorKind::Source, what, remedy))
        .keeping("the source connector and its other consumers, which continue")
}
