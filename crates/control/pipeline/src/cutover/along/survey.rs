//! Examines whether a source connector and its readers could continue from the new database.

use std::collections::BTreeSet;

use highwater_api::edits::EditPlan;
use highwater_cdc::rules::shape::{self, ShapeSpec};
use highwater_cdc::rules::{CATALOG_REPORT, SourceCatalog};
use highwater_cdc::schema::SchemaHistory;
use highwater_connector::TableDescription;
use highwater_pipeline_traits::connector::{Connector, PASSWORD, Pipeline, adopts_position};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{Kinds, Settings};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::{
    Narrowing, qualified, selected, versions, with_present_names,
};
use highwater_pipeline_traits::server::findings::prerequisites_of;
use highwater_pipeline_traits::server::{configs, decode, own_path, post};
use highwater_pipeline_traits::{Client, remedy};
use highwater_verify::{Engine, TargetNames};
use serde_json::json;

use super::coverage::DatabaseCoverage;
use super::handover::{SLOT, is_active, local_source, settings_at};
use super::readers::{TrailReader, can_move};
use super::{Result, names_of};
use crate::cutover::CutoverRun;
use crate::cutover::references::sink_reference;
use crate::model::staying::needs_of;
use crate::model::{listed, settings_of};
use crate::observe::row_rules::NoTopics;
use crate::source::plan::TRAIL;

/// The name under which the server checks the new database as a source. Nothing is created.
const TRIAL_NAME: &str = "highwater_cutover_check";

/// The name with which `--accept` cuts over although the new database cannot be read.
const ACCEPT_STAYING: &str = "destinations stay";

const TABLE_FORMATS: [&str; 2] = ["table.name.format", "collection.name.format"];

/// The sink's settings whose effect on the new database cannot be traced to columns.
const UNTRACEABLE: [&str; 3] = ["transforms", "field.include.list", "field.exclude.list"];

impl CutoverRun<'_> {
    /// Notes in each reader of `source` why it cannot move. `pipeline` has filled the new database.
    pub(super) async fn find_obstacles(
        &mut self,
        pipeline: &Pipeline,
        source: &Connector,
        readers: &mut [TrailReader],
    ) -> Result<()> {
        let mut obstacle = self.obstacle_in_server(pipeline, source, readers).await?;
        if obstacle.is_none() {
            obstacle = self.examine_databases(pipeline, source, readers).await?;
        }

        for reader in readers.iter_mut().filter(|reader| reader.obstacle.is_none()) {
            reader.obstacle.clone_from(&obstacle);
        }
        Ok(())
    }

    /// Returns an obstacle for all readers that the server's settings and state show.
    async fn obstacle_in_server(
        &mut self,
        pipeline: &Pipeline,
        source: &Connector,
        readers: &[TrailReader],
    ) -> Result<Option<String>> {
        if self.databases.reversal().is_none() {
            return Ok(Some("this target cannot be a source".to_owned()));
        }
        if Client::new(self.api).has_partial_view().await? {
            return Ok(Some("your grants may hide other readers of its trail".to_owned()));
        }
        if !is_active(self.api, &source.name).await? {
            return Ok(Some(format!("source {} is paused or stopped", source.name)));
        }
        if let Some(key) = UNTRACEABLE.iter().find(|key| !pipeline.sink.setting(key).is_empty()) {
            return Ok(Some(format!("the new database was filled under the setting {key}")));
        }

        // The handover patches the source, and each sink that reads definitions from the source's
        // database through `schema.source.url`. The plan of an empty patch shows whether it may.
        let patched = readers.iter().filter(|it| it.reads_definitions()).map(|it| &it.name);
        for name in patched.chain([&source.name]) {
            let plan: EditPlan =
                post(self.api, &own_path(name, "/config/plan"), &json!({})).await?;
            if let Some(file) = plan.declared_in {
                return Ok(Some(format!("only the file {file} can change {name}")));
            }
        }
        Ok(None)
    }

    /// Notes each reader's own obstacles, and returns one that applies to all.
    async fn examine_databases(
        &mut self,
        pipeline: &Pipeline,
        source: &Connector,
        readers: &mut [TrailReader],
    ) -> Result<Option<String>> {
        let [mut new, mut old] = self.endpoints().await?;
        if new.engine != old.engine {
            return Ok(Some("the new database has another engine".to_owned()));
        }
        if new.engine == Engine::MySql && new.part("dbname") != old.part("dbname") {
            let cause = "the new database has another name, which is part of every table's name";
            return Ok(Some(cause.to_owned()));
        }

        // `&()` is an operator that prints nothing and asks for no password.
        let old_session = old.connect(&(), self.options.statement_timeout).await?;
        let mut new_session = new.connect(&(), self.options.statement_timeout).await?;
        let format = TABLE_FORMATS.iter().find_map(|key| pipeline.sink.config[key].as_str());
        let names = new_session.target_names(&old_session, format).await?;

        let present = with_present_names(self.api, &source.name, &source.config).await?;
        let present = settings_of(&present);
        let versions = versions(self.api, &source.name).await?;
        let mut coverage = DatabaseCoverage {
            old: read_catalog(&self.kinds, &present, &old).await?,
            new: read_catalog(&self.kinds, &present, &new).await?,
            ..DatabaseCoverage::default()
        };
        self.add_copies(&mut coverage, pipeline, &names).await?;
        add_hidden_columns(&mut coverage, &present, &versions);

        for reader in &mut *readers {
            let mut causes = Vec::new();
            for gap in coverage.gaps(&needs_of(&reader.settings, &versions)) {
                reader.lacking.entry(gap.table).or_default().extend(gap.column);
                causes.push(gap.cause);
            }
            reader.obstacle = (!causes.is_empty()).then(|| listed(&causes));
        }
        // The source stays if every reader has an obstacle, or if a stream has one. The new database
        // then needs no check.
        if !can_move(readers) {
            return Ok(None);
        }

        let mut trial = settings_at(&self.kinds, &present, &new)?;
        trial.extend(["name", TRAIL].map(|key| (key.to_owned(), TRIAL_NAME.to_owned())));
        trial.extend(sink_reference(&pipeline.sink, &new).map(|it| (PASSWORD.to_owned(), it)));
        // On one server the old slot still has the name, which the handover frees by dropping it. The
        // check therefore uses another name, unless the source expects its slot (`slot.adopt=stream`).
        if old_session.server == new_session.server && !adopts_position(&source.config) {
            trial.entry(SLOT.to_owned()).and_modify(|name| TRIAL_NAME.clone_into(name));
        }
        self.unmet_prerequisites(&trial, readers).await
    }

    /// Records the tables that `pipeline` has copied with all their rows, and under their own names.
    async fn add_copies(
        &mut self,
        coverage: &mut DatabaseCoverage,
        Pipeline { source, sink, .. }: &Pipeline,
        names: &TargetNames,
    ) -> Result<()> {
        let narrowing = Narrowing::load(self.api, &source.name, &sink.config).await?;
        let spec = ShapeSpec::parse(sink.config[shape::SETTING].as_str().unwrap_or_default());
        let keeps_rows = spec.is_ok_and(|it| !it.has_filters());

        let all = self.databases.source_tables().await?;
        for table in narrowing.tables(selected(&source.config, &all)?) {
            let name = qualified(&table.name);
            let is_whole = keeps_rows || narrowing.shape_of(&name).is_none();
            if is_whole && names.of(&table.name) == table.name {
                let lacking = narrowing.hidden_columns(&name).into_iter().collect();
                coverage.copied.insert(name, lacking);
            }
        }
        Ok(())
    }

    /// Checks the new database as a source. Unmet prerequisites can be fixed or may be temporary, so
    /// they are an error unless the operator accepts that the readers stay behind.
    async fn unmet_prerequisites(
        &self,
        trial: &Settings,
        readers: &[TrailReader],
    ) -> Result<Option<String>> {
        let connects = true;
        let checked = configs::check(self.api, TRIAL_NAME, &json!(trial), connects).await;
        let ready = checked
            .and_then(|all| prerequisites_of("new database", &all.unwrap_or_default(), RETRY));
        let Err(error) = ready else { return Ok(None) };

        if self.log.accepts(ACCEPT_STAYING) {
            return Ok(Some(format!("the new database is not ready as a source: {}", error.code)));
        }

        let names = names_of(readers).join(", ");
        let accept = format!("to leave them there, add --accept '{ACCEPT_STAYING}'. Otherwise ");
        let steps = remedy![accept, error.details.remedy.clone()];
        Err(error.after(&format!("{names} would stay with the old database: ")).remedy(steps))
    }
}

/// Reads the tables that a source with these settings would capture in a database.
pub(super) async fn read_catalog(
    kinds: &Kinds,
    settings: &Settings,
    database: &Endpoint,
) -> Result<SourceCatalog> {
    let source = local_source(kinds, settings, database)?;
    let report = source.connector.report(&source.config, CATALOG_REPORT, None, &NoTopics).await;
    let report = report.map_err(|it| CommandError::unchanged(Exit::Failed, it.code, it.what))?;
    decode(&report.unwrap_or_default())
}

/// Records the columns that the source excludes. If it hashes any column, each column that it masks or
/// truncates counts as lacking in the new database, because a description does not name the mask.
fn add_hidden_columns(
    coverage: &mut DatabaseCoverage,
    source: &Settings,
    versions: &[TableDescription],
) {
    // The new database has the hashes, which the source would hash again.
    let has_hashes = source.keys().any(|key| key.starts_with("column.mask.hash"));

    for table in SchemaHistory::new(versions.to_vec()).current() {
        let mut excluded = BTreeSet::new();
        for column in &table.identity.hidden {
            if column.is_excluded {
                excluded.insert(column.name.clone());
            } else if has_hashes && let Some(lacking) = coverage.copied.get_mut(&table.table) {
                lacking.insert(column.name.clone());
            }
        }
        coverage.excluded.insert(table.table.clone(), excluded);
    }
}
