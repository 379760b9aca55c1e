//! Verifies a replication inside the server, with the settings and logins of its connectors. A
//! request names only the sink, so it cannot choose what is contacted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_api::problem::ErrorObject;
use highwater_api::repair::RebuildStatus;
use highwater_api::verify::{FinishedComparison, TableRemedy, VerifyState};
use highwater_cdc::decode::JournalField;
use highwater_connector::{TableDescription, UrlForm, advice, name_parts};
use highwater_database::Address;
use highwater_pipeline_traits::connector::{
    Connector, Connectors, Pipeline, is_history, is_merging,
};
use highwater_pipeline_traits::endpoint::source_address;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{
    Comparison, INCOMPLETE, Kinds, Settings, SourceRows, SourceTables, TargetKind, Verifier,
};
use highwater_pipeline_traits::reads_only;
use highwater_pipeline_traits::selection::{
    narrow_comparison, qualified, selectable_tables, selected, versions_of_existing,
    with_present_names,
};
use highwater_pipeline_traits::server::{Server, fetch, own_path};
use highwater_pipeline_traits::text::shell_word;
use highwater_verify::{
    CopyOptions, Database, Engine, Error, Listed, Options, RowSource, TableName, TableReport,
};
use serde_json::json;

use super::advice::{RepairAdvice, advice, obstacle_in_settings};
use super::cascades::pending_cascades;
use super::rows::{RowLogin, UncapturedColumns, prefixed_lists};
use super::stops::table_stops;
use super::verdict::{self, CUT_OVER, DIFFERENT};
use super::{ignore_hidden_columns, report};
use crate::model::settings_of;
use crate::waiting::wait_for_pipeline;

/// Maximum time for which a comparison waits until the pipeline has caught up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(10);

/// The pause between two checks of a running rebuild grows within these limits.
const FIRST_REBUILD_PAUSE: Duration = Duration::from_millis(500);
const MAX_REBUILD_PAUSE: Duration = Duration::from_secs(30);

/// The most keys that a comparison keeps for a repair: of one table, and of one database.
const MAX_TABLE_KEYS: usize = 10_000;
const MAX_KEYS: usize = 200_000;

/// The complete result of a comparison, from which a repair is planned. It has the keys of rows.
#[derive(Default)]
pub struct Findings {
    pub(crate) comparison: Comparison,
    /// All tables of the source.
    pub(crate) all: Vec<Listed>,
    /// The tables whose copies were expected to have extra rows when the comparison began or ended.
    pub(crate) pending_cascades: BTreeSet<String>,
}

impl Findings {
    pub(crate) fn result(&self, pipeline: &Pipeline) -> FinishedComparison {
        finished_comparison(&self.comparison, pipeline, &self.all, false)
    }
}

/// The source whose trail a sink reads.
#[derive(Default)]
pub struct SourceFeed<'a> {
    /// The source connector's name.
    pub name: &'a str,
    /// The canonical name of its class.
    pub class: &'a str,
    /// Its trail.
    pub trail: &'a str,
    /// Every version of its tables.
    pub descriptions: &'a [TableDescription],
}

/// The method by which a source's rows are read.
enum RowAccess {
    Sql(Engine),
    /// The connector of this class reads them.
    Rows {
        kinds: Kinds,
        class: String,
        descriptions: Vec<TableDescription>,
    },
}

/// A stored pipeline that can be verified.
pub struct StoredPipeline {
    source: String,
    sink: String,
    kind: Arc<dyn TargetKind>,
    access: RowAccess,
    /// A condition that every row meets, if the source can read a table again for one sink.
    pub(crate) repair_condition: Option<&'static str>,
    pub(crate) form: Option<&'static dyn UrlForm>,
    /// The sink's lists of tables and columns, for the source's row reader.
    lists: Settings,
    /// The first parts of the captured tables' names.
    namespaces: BTreeSet<String>,
    /// The columns of each table's record key.
    record_keys: BTreeMap<String, BTreeSet<String>>,
    /// The number of table descriptions, which changes with each migration.
    pub(crate) table_versions: usize,
    /// Whether a comparison first waits until the target has caught up.
    waits_for_catch_up: bool,
}

impl StoredPipeline {
    /// Returns the pipeline that ends in a sink of this canonical `class`, or the reason why it
    /// cannot be verified. `feed` is `None` unless the sink reads exactly one source's trail.
    pub fn of(
        kinds: &Kinds,
        sink: &Connector,
        class: &str,
        feed: Option<SourceFeed<'_>>,
    ) -> Result<Self, CommandError> {
        let kind = kinds
            .target_of_class(class)
            .ok_or_else(|| refused("this kind of sink has no tables to compare"))?;
        let feed =
            feed.ok_or_else(|| refused("the sink does not read the trail of exactly one source"))?;
        if !reads_only(&sink.config, feed.trail) {
            return Err(refused("the sink's setting topics is not just the name of the trail"));
        }
        if is_history(&sink.config) {
            return Err(refused("the sink writes a history of changes, which cannot be verified"));
        }

        if let Some(reason) = kind.comparison_obstacle(&settings_of(&sink.config)) {
            return Err(refused(reason));
        }

        let form = kinds.source_of_class(feed.class).and_then(|source| source.url_form());
        let access = match kinds.engine_of_class(feed.class) {
            Some(engine) => RowAccess::Sql(engine),
            None if form.map(UrlForm::kind).is_some_and(|kind| kind.is_comparable()) => {
                RowAccess::Rows {
                    kinds: kinds.clone(),
                    class: feed.class.to_owned(),
                    descriptions: feed.descriptions.to_vec(),
                }
            }
            None => return Err(refused("this kind of source has no tables to compare")),
        };
        let current = feed.descriptions.iter().filter(|table| !table.identity.is_dropped);
        let record_key = |table: &TableDescription| {
            let key = table.columns.iter().filter(|column| column.key);
            (table.table.clone(), key.map(|column| column.name.clone()).collect())
        };
        let record_keys = current.map(record_key).collect();
        Ok(Self {
            source: feed.name.to_owned(),
            sink: sink.name.clone(),
            kind,
            access,
            repair_condition: form.and_then(|form| form.kind().repair_condition()),
            form,
            lists: prefixed_lists(JournalField::COPY_PREFIX, &sink.config),
            namespaces: namespaces(feed.descriptions),
            record_keys,
            table_versions: feed.descriptions.len(),
            waits_for_catch_up: true,
        })
    }

    /// Makes comparisons begin at once, so that they work while a connector has failed.
    #[must_use]
    pub fn as_is(self) -> Self {
        Self { waits_for_catch_up: false, ..self }
    }

    /// Returns the names of the connectors.
    pub fn names(&self) -> Connectors<'_> {
        Connectors::new(&self.source, &self.sink)
    }

    /// Lets the pipeline catch up, compares the captured tables, and returns the result.
    /// Without `recheck`, a difference must last as long as suits the target.
    ///
    /// The settings have their secrets resolved, and `redact` removes those from a message.
    pub async fn verify(
        &self,
        api: &dyn Server,
        host: &Host,
        settings: [&Settings; 2],
        recheck: Option<Duration>,
        redact: &dyn Fn(&str) -> String,
    ) -> Result<FinishedComparison, CommandError> {
        Ok(self.find_differences(api, host, settings, recheck, redact).await?.0)
    }

    /// Does what [`Self::verify`] does, and also returns what a repair needs.
    pub async fn find_differences(
        &self,
        api: &dyn Server,
        host: &Host,
        settings: [&Settings; 2],
        recheck: Option<Duration>,
        redact: &dyn Fn(&str) -> String,
    ) -> Result<(FinishedComparison, Findings), CommandError> {
        let mut pipeline = self.connectors(settings);
        // A table's read can end before the comparison does.
        let mut cascades = pending_cascades(api, &self.sink).await.unwrap_or_default();
        let compared = Box::pin(self.compare(api, host, &pipeline, settings, recheck)).await;
        let (mut comparison, all) = compared.map_err(|mut error| {
            error.what = redact(&error.what);
            let remedy = error.details.remedy.form.map(redact);
            error.remedy(remedy)
        })?;
        for error in comparison.reports.iter_mut().filter_map(|report| report.error.as_mut()) {
            error.what = redact(&error.what);
        }
        comparison.stops = table_stops(api, &self.sink).await?;
        cascades.extend(pending_cascades(api, &self.sink).await?);

        pipeline.source.config =
            with_present_names(api, &self.source, &pipeline.source.config).await?;
        let can_repair =
            self.repair_condition.is_some() && obstacle_in_settings(&pipeline).is_none();
        Ok((
            finished_comparison(&comparison, &pipeline, &all, can_repair),
            Findings { comparison, all, pending_cascades: cascades },
        ))
    }

    /// Returns the columns by which the sink finds a row of a captured table, if there are any.
    pub(crate) fn record_key(&self, table: &str) -> Option<&BTreeSet<String>> {
        self.record_keys.get(table).filter(|columns| !columns.is_empty())
    }

    /// Pairs the connectors' names with their settings.
    pub(crate) fn connectors(&self, [source, sink]: [&Settings; 2]) -> Pipeline {
        let mut pipeline = Pipeline::new(
            Connector::new(&self.source, json!(source)),
            Connector::new(&self.sink, json!(sink)),
        );
        pipeline.snapshot_gap = self.form.and_then(|form| form.kind().snapshot_gap());
        pipeline
    }

    pub(crate) fn verifier(
        &self,
        host: &Host,
        sink: &Settings,
    ) -> Result<Box<dyn Verifier>, CommandError> {
        self.kind.stored_verifier(&self.sink, sink, host)
    }

    /// Returns the address of each captured database. A source whose connector reads the rows has none.
    pub(crate) fn addresses(&self, source: &Settings) -> Result<Vec<Address>, CommandError> {
        self.addresses_in(&self.namespaces, source)
    }

    /// Like [`Self::addresses`], but includes the MySQL databases whose first tables were described
    /// after this value was built, such as during the wait for a first snapshot.
    async fn current_addresses(
        &self,
        api: &dyn Server,
        source: &Settings,
    ) -> Result<Vec<Address>, CommandError> {
        if !matches!(self.access, RowAccess::Sql(Engine::MySql)) {
            return self.addresses(source);
        }
        let descriptions = versions_of_existing(api, &self.source).await?;
        self.addresses_in(&namespaces(&descriptions), source)
    }

    fn addresses_in(
        &self,
        namespaces: &BTreeSet<String>,
        source: &Settings,
    ) -> Result<Vec<Address>, CommandError> {
        let RowAccess::Sql(engine) = self.access else { return Ok(Vec::new()) };
        let databases: Vec<_> = match engine {
            Engine::Postgres => source.get("database.dbname").into_iter().collect(),
            Engine::MySql => namespaces.iter().collect(),
        };
        databases.into_iter().map(|name| source_address(engine, source, name)).collect()
    }

    /// Returns true if the source's connector reads the rows.
    pub(crate) const fn reads_rows(&self) -> bool {
        matches!(self.access, RowAccess::Rows { .. })
    }

    /// Opens a session on a source whose connector reads the rows. Returns `None` for any other.
    pub(crate) async fn open_rows(
        &self,
        settings: &Settings,
        timeout: Duration,
        uncaptured: UncapturedColumns,
    ) -> Result<Option<RowSource>, Error> {
        let RowAccess::Rows { descriptions, .. } = &self.access else { return Ok(None) };
        self.open_rows_with(descriptions, settings, timeout, uncaptured).await
    }

    /// Like [`Self::open_rows`], but knows the tables and columns that were described after this
    /// value was built, such as during the wait for a first snapshot.
    async fn open_current_rows(
        &self,
        api: &dyn Server,
        settings: &Settings,
        timeout: Duration,
    ) -> Result<Option<RowSource>, CommandError> {
        if !self.reads_rows() {
            return Ok(None);
        }
        let descriptions = versions_of_existing(api, &self.source).await?;
        Ok(self.open_rows_with(&descriptions, settings, timeout, UncapturedColumns::Fail).await?)
    }

    async fn open_rows_with(
        &self,
        descriptions: &[TableDescription],
        settings: &Settings,
        timeout: Duration,
        uncaptured: UncapturedColumns,
    ) -> Result<Option<RowSource>, Error> {
        let RowAccess::Rows { kinds, class, .. } = &self.access else { return Ok(None) };
        let Some(connector) = kinds.source_of_class(class) else { return Ok(None) };
        RowLogin { connector, settings, descriptions, lists: &self.lists, uncaptured }
            .open(timeout)
            .await
            .map(Some)
    }

    /// Returns the tables of `all` that the sink copies, and adds the columns that it does not copy
    /// and its conversions to `options`.
    pub(crate) async fn select(
        &self,
        api: &dyn Server,
        verifier: &dyn Verifier,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &mut CopyOptions,
    ) -> Result<Vec<Listed>, CommandError> {
        let config = with_present_names(api, &self.source, &pipeline.source.config).await?;
        let mut tables = selected(&config, all)?;
        narrow_comparison(api, pipeline, &mut tables, options).await?;
        verifier.configure(&pipeline.sink, options);
        ignore_hidden_columns(api, &self.source, all, options).await?;
        Ok(tables)
    }

    /// Waits for the reads that the sink has yet to request or receive, which no barrier covers.
    async fn finish_rebuilds(&self, api: &dyn Server) -> Result<(), CommandError> {
        let route = own_path(&self.sink, "/rebuild");
        let mut pause = FIRST_REBUILD_PAUSE;
        while !fetch::<RebuildStatus>(api, &route).await?.pending.is_empty() {
            // This fails if a connector or a table stops.
            self.catch_up(api).await?;
            tokio::time::sleep(pause).await;
            pause = MAX_REBUILD_PAUSE.min(pause * 3 / 2);
        }
        Ok(())
    }

    pub(crate) async fn catch_up(&self, api: &dyn Server) -> Result<(), CommandError> {
        let waiting = wait_for_pipeline(api, &self.source, |sink| sink.name == self.sink);
        tokio::time::timeout(CATCH_UP_TIMEOUT, waiting).await.map_err(|_| {
            let minutes = CATCH_UP_TIMEOUT.as_secs() / 60;
            let what = format!("the target did not catch up within {minutes} minutes");
            CommandError::unchanged(Exit::Failed, INCOMPLETE, what)
                .remedy("verify again when the source and the copy run without lag")
        })?
    }

    /// Compares the captured databases one after another. Also returns all their tables.
    async fn compare(
        &self,
        api: &dyn Server,
        host: &Host,
        pipeline: &Pipeline,
        [source, sink]: [&Settings; 2],
        recheck: Option<Duration>,
    ) -> Result<(Comparison, Vec<Listed>), CommandError> {
        if self.waits_for_catch_up {
            self.finish_rebuilds(api).await?;
            self.catch_up(api).await?;
        }

        let mut verifier = self.verifier(host, sink)?;
        let mut combined = Comparison::default();
        let mut all_tables = Vec::new();
        let mut progress = api.operator().progress();
        let mut options = CopyOptions::default();
        options.base.recheck = recheck.unwrap_or(options.base.recheck);
        let timeout = options.base.statement_timeout;
        let merged = merged_tables(&*verifier, &pipeline.sink, timeout).await?;

        // A source whose connector reads the rows is compared in one session.
        if let Some(rows) = self.open_current_rows(api, source, timeout).await? {
            verifier.connect(api.operator(), timeout).await?;
            let all = rows.tables();
            let mut tables = self.select(api, &*verifier, pipeline, &all, &mut options).await?;
            options.shapes.merged_tables.clone_from(&merged);
            // A table that the source cannot capture is reported as unchecked.
            let mut uncaptured = Vec::new();
            tables.retain(|Listed { name, .. }| {
                let reason = rows.uncaptured(name);
                uncaptured
                    .extend(reason.map(|it| format!("{name}: the whole table, because {it}")));
                reason.is_none()
            });
            options.base.max_keys =
                (MAX_KEYS / tables.len().max(1)).clamp(options.base.max_keys, MAX_TABLE_KEYS);
            let mut side = SourceRows::new(rows, &tables, options);
            side.has_default_recheck = recheck.is_none();
            combined = verifier.compare_rows(api.operator(), side, Some(&pipeline.sink)).await?;
            combined.unchecked.extend(uncaptured);
            return Ok((combined, all));
        }

        for address in self.current_addresses(api, source).await? {
            progress.say("connecting to the source and the target");
            let mut options = options.clone();
            let mut database =
                Database::connect(&address, "source", options.base.statement_timeout).await?;
            verifier.connect(api.operator(), options.base.statement_timeout).await?;
            let all = selectable_tables(&mut database, &pipeline.source.config).await?;
            let tables = self.select(api, &*verifier, pipeline, &all, &mut options).await?;
            options.shapes.merged_tables.clone_from(&merged);
            options.base.max_keys =
                (MAX_KEYS / tables.len().max(1)).clamp(options.base.max_keys, MAX_TABLE_KEYS);
            let mut side = SourceTables::new(database, &address, &tables, options);
            side.is_whole = tables.len() == all.len();
            side.has_default_recheck = recheck.is_none();
            let part = verifier.compare(api.operator(), side, Some(&pipeline.sink)).await?;
            combined.reports.extend(part.reports);
            combined.notes.extend(part.notes);
            combined.definitions.extend(part.definitions);
            combined.access.extend(part.access);
            combined.remarks.extend(part.remarks);
            combined.unchecked.extend(part.unchecked);
            combined.is_cut_over |= part.is_cut_over;
            all_tables.extend(all);
        }
        Ok((combined, all_tables))
    }
}

/// Lists the target tables that other sinks write too. Returns `None` unless `sink` merges.
async fn merged_tables(
    verifier: &dyn Verifier,
    sink: &Connector,
    timeout: Duration,
) -> Result<Option<BTreeSet<TableName>>, CommandError> {
    let Some(address) = verifier.address().filter(|_| is_merging(&sink.config)) else {
        return Ok(None);
    };

    let mut target = Database::connect(address, "target", timeout).await?;
    let mut merged = BTreeSet::new();
    for Listed { name, .. } in target.tables().await? {
        if verifier.is_shared(&mut target, &name, &sink.name).await? {
            merged.insert(name);
        }
    }
    Ok(Some(merged))
}

/// Returns the first parts of the names of the described tables.
fn namespaces(descriptions: &[TableDescription]) -> BTreeSet<String> {
    let tables = descriptions.iter().filter(|table| !table.identity.is_dropped);
    tables.filter_map(|table| name_parts(&table.table).into_iter().next()).collect()
}

fn refused(what: impl Into<String>) -> CommandError {
    CommandError::unchanged(Exit::Refused, "REQUEST_INVALID", what)
        .remedy("verify a sink that mirrors the trail of a database source")
}

/// Returns the report of `highwater verify`, with the verdict and each table's remedy.
/// `can_repair` is true if a repair of this one copy is worth trying.
fn finished_comparison(
    comparison: &Comparison,
    pipeline: &Pipeline,
    all: &[Listed],
    can_repair: bool,
) -> FinishedComparison {
    let mut result = report::body(comparison);
    for (entry, report) in result.tables.iter_mut().zip(&comparison.reports) {
        entry.keys.truncate(Options::default().max_keys);
        entry.keys.shrink_to_fit();
        entry.table = Some(qualified(&report.source));
        entry.remedy =
            report.is_different().then(|| table_remedy(comparison, pipeline, all, report));
    }

    let mut error = verdict::outcome(comparison, Some(pipeline), all, false).err();
    // A repair fixes whatever a snapshot does, and spares the other readers.
    if can_repair && result.tables.iter().flat_map(|it| &it.remedy).any(|it| it.snapshot) {
        error = error.map(|error| {
            let remedy = advice!(
                "run <command>highwater pipeline repair {}</command>, which corrects only this copy; if that does not \
                 help, {}",
                shell_word(&pipeline.source.name),
                error.remedy
            );
            error.remedy(remedy)
        });
    }

    let state = match &error {
        None => VerifyState::Equal,
        Some(error) if error.code == DIFFERENT => VerifyState::Different,
        Some(_) => VerifyState::Incomplete,
    };
    FinishedComparison { report: result, state, error: error.map(ErrorObject::of) }
}

fn table_remedy(
    comparison: &Comparison,
    pipeline: &Pipeline,
    all: &[Listed],
    report: &TableReport,
) -> TableRemedy {
    let advice = match comparison.is_cut_over {
        true => RepairAdvice { text: CUT_OVER.into(), has_snapshot: false },
        false => advice(pipeline, all, &comparison.stops, &[report]),
    };
    TableRemedy { snapshot: advice.has_snapshot, action: advice.text.to_string() }
}
