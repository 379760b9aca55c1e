//! Compares a source's tables with their copies in any kind of target.
//!
//! `verdict` evaluates a comparison, `advice` says how to repair it, and `report` formats it. `stored`
//! compares inside the server, with the logins of a pipeline's connectors. `rows` opens a source whose
//! connector reads the rows. `pipeline` compares all copies of one pipeline. `stops` finds the tables
//! that no repair can reach, and `cascades` those that the sink is about to repair.

pub(crate) mod advice;
pub(crate) mod cascades;
pub(crate) mod pipeline;
pub(crate) mod report;
pub(crate) mod rows;
pub(crate) mod stops;
mod stored;
pub(crate) mod verdict;

use std::time::Duration;

use highwater_api::topics;
use highwater_connector::UrlForm;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::{Pipeline, is_history};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    Comparison, INCOMPLETE, Kinds, SourceTables, VerifyOptions, recheck_for,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::{
    EXTENSION_TABLES, narrow_comparison, omitted_extension_tables, qualified, selected,
    with_present_names,
};
use highwater_pipeline_traits::server::{Server, fetch, own_path};
use highwater_pipeline_traits::text::safe;
use highwater_verify::{CopyOptions, Database, Listed, Options};
use serde_json::Value;

use self::stops::{TableStops, table_stops};
use crate::membership::{between, writes_to};
use crate::source::plan::table_lists;
use crate::waiting::catch_up::through_outage;
use crate::waiting::wait_for_pipeline;

pub use stored::{Findings, SourceFeed, StoredPipeline};

/// The result of `highwater verify`.
pub struct Verification {
    comparison: Comparison,
    pipeline: Option<Pipeline>,
    /// All tables of the source.
    tables: Vec<Listed>,
    recheck: Duration,
}

impl Verification {
    /// Compares the databases at two URLs. `server` is called only if a server is needed or can
    /// tell which differences are intended.
    pub async fn run<S: Server>(
        kinds: &Kinds,
        operator: &dyn Operator,
        server: impl Fn() -> Result<S, CommandError>,
        [source_url, target_url]: [&str; 2],
        mut options: VerifyOptions,
    ) -> Result<Self, CommandError> {
        let kind = kinds.source(source_url).ok().map(UrlForm::kind);
        if kind.is_some_and(|kind| kind.is_comparable() && !kind.is_queryable()) {
            let urls = [source_url, target_url];
            return Box::pin(rows::verify(kinds, operator, server, urls, options)).await;
        }

        let mut source = kinds.source_database(source_url, operator)?;
        let target = kinds.target(target_url)?.target(target_url, operator)?;
        let mut verifier = target.verifier(&source, &options)?;
        if let Some(connector) = &options.connector {
            wait_for_pipeline(&server()?, connector, |sink| writes_to(sink, connector, &*target))
                .await?;
        }

        let Options { statement_timeout, recheck, .. } = options.copy.base;
        let mut database = source.connect(operator, statement_timeout).await?;
        let may_have_sink = verifier.connect(operator, statement_timeout).await?;
        let all = database.tables().await?;
        let named = source.tables(&options.tables);
        let mut tables = named_tables(kinds.source(source_url)?, &database.name, &all, &named)?;
        require_columns(&mut database, &options.copy.base.ignored_columns).await?;
        let named_count = tables.len();

        // If a server has the pipeline, its settings decide which tables and columns are compared.
        let mut pipeline = None;
        let mut stops = TableStops::new();
        if may_have_sink
            && let Ok(api) = server()
            && let Ok(connectors) = Client::new(&api).connectors_now().await
        {
            let mut candidates = between(&connectors, &source, &*target);
            candidates.retain(|candidate| verifier.may_be_writer(&candidate.sink));
            if let Some(mut found) = only_pipeline(candidates, options.connector.as_deref()) {
                if let Ok(config) =
                    with_present_names(&api, &found.source.name, &found.source.config).await
                {
                    found.source.config = config;
                }
                // Without the stops, only the advice is less exact.
                stops = table_stops(&api, &found.sink.name).await.unwrap_or_default();
                verifier.configure(&found.sink, &mut options.copy);
                narrow_comparison(&api, &found, &mut tables, &mut options.copy).await?;
                match ignore_hidden_columns(&api, &found.source.name, &all, &mut options.copy).await
                {
                    // An error counts only if the operator has named the connector.
                    Err(error) if options.connector.is_some() => return Err(error),
                    ignored => pipeline = ignored.ok().map(|()| found),
                }
            }
        }

        let is_whole = named.is_empty() && tables.len() == named_count;
        if options.tables.is_empty() {
            omit_extension_tables(operator, &mut database, pipeline.as_ref(), &mut tables).await?;
        }

        let mut side = SourceTables::new(database, source.address(), &tables, options.copy);
        side.is_whole = is_whole;
        let sink = pipeline.as_ref().map(|pipeline| &pipeline.sink);
        let mut comparison = verifier.compare(operator, side, sink).await?;
        comparison.stops = stops;
        Ok(Self { comparison, pipeline, tables: all, recheck })
    }

    /// Returns the report for people.
    pub fn text(&self) -> String {
        report::text(&self.comparison, true)
    }

    /// Returns the report for scripts.
    pub fn json(&self) -> Value {
        serde_json::json!(report::body(&self.comparison))
    }

    /// Fails unless the rows are equal. If `is_strict` is true, also fails for a note.
    pub fn outcome(&self, operator: &dyn Operator, is_strict: bool) -> Result<(), CommandError> {
        if let Some(interval) = self.comparison.commit_interval
            && self.recheck <= interval
            && !self.comparison.is_equal()
        {
            operator.warn(&format!(
                "--recheck is not longer than the sink's commit interval, so recent changes count as \
                 differences. If the source is being written, add --recheck {}s",
                recheck_for(interval).as_secs()
            ));
        }

        if is_strict && self.tables.iter().any(|table| table.name.is_described()) {
            operator.warn("--strict compares no indexes or sequences of this source");
        }

        if is_strict
            && !(self.comparison.definitions.is_empty() && self.comparison.access.is_empty())
        {
            operator.warn(
                "the differences in definitions and access do not change the exit code; highwater \
                 cutover with --check and --strict refuses those that it cannot remove",
            );
        }
        verdict::outcome(&self.comparison, self.pipeline.as_ref(), &self.tables, is_strict)
    }
}

/// Returns the pipeline whose settings apply, unless several remain possible. `source` is the name of its source
/// connector, if the operator gave one.
fn only_pipeline(mut candidates: Vec<Pipeline>, source: Option<&str>) -> Option<Pipeline> {
    candidates.retain(|pipeline| source.is_none_or(|name| name == pipeline.source.name));
    if candidates.len() > 1 {
        candidates.retain(|pipeline| pipeline.has_same_hosts && !is_history(&pipeline.sink.config));
    }
    let [pipeline] = candidates.try_into().ok()?;
    Some(pipeline)
}

/// Selects the `named` ones of `all` tables, or all if none is named. Fails for an unknown name.
fn named_tables(
    form: &dyn UrlForm,
    database: &str,
    all: &[Listed],
    named: &[String],
) -> Result<Vec<Listed>, CommandError> {
    let select = |names: &[String]| {
        selected(&table_lists(form, database, names)?.into_iter().collect(), all)
    };
    for name in named {
        if select(std::slice::from_ref(name))?.is_empty() {
            return Err(not_in_source("table", name).remedy("correct --tables"));
        }
    }
    select(named)
}

/// Removes the tables of extensions, unless the pipeline is known to capture them.
async fn omit_extension_tables(
    operator: &dyn Operator,
    source: &mut Database,
    pipeline: Option<&Pipeline>,
    tables: &mut Vec<Listed>,
) -> Result<(), CommandError> {
    let default_config = serde_json::json!({ EXTENSION_TABLES: "false" });
    let config = pipeline.map_or(&default_config, |it| &it.source.config);
    let omitted = omitted_extension_tables(source, config).await?;

    let removed = tables.extract_if(.., |table| omitted.contains(&table.name));
    let names: Vec<_> = removed.map(|table| table.name.to_string()).collect();
    if !names.is_empty() {
        let names = safe(crate::model::listed(&names));
        operator
            .note(&format!("The tables of extensions are compared only with --tables: {names}"));
    }
    Ok(())
}

async fn require_columns(source: &mut Database, columns: &[String]) -> Result<(), CommandError> {
    for column in columns.iter().filter(|column| !column.is_empty()) {
        if !source.has_column(column).await? {
            return Err(not_in_source("column", column).remedy("correct --ignore-columns"));
        }
    }
    Ok(())
}

fn not_in_source(kind: &str, name: &str) -> CommandError {
    let what = format!("the source has no {kind} {}, or the user cannot see it", safe(name));
    CommandError::unchanged(Exit::NotFound, INCOMPLETE, what)
}

/// Makes a comparison ignore the columns that the source connector excludes or masks.
pub(crate) async fn ignore_hidden_columns(
    api: &dyn Server,
    source: &str,
    tables: &[Listed],
    options: &mut CopyOptions,
) -> Result<(), CommandError> {
    let path = own_path(source, "/tables");
    let described: topics::SourceTables = through_outage(async || fetch(api, &path).await).await?;
    for entry in described.tables.iter().flatten() {
        let hidden = &entry.hidden_columns;
        let is_entry = |table: &&Listed| entry.table == qualified(&table.name);
        // The search is skipped if the table has no hidden column.
        let table = tables.iter().take_while(|_| !hidden.is_empty()).find(is_entry);
        // A partition may be compared as a part of its partitioned table.
        for name in table.iter().flat_map(|table| table.ancestors.iter().chain([&table.name])) {
            let columns = hidden.iter().map(|column| format!("{name}.{column}"));
            options.base.ignored_columns.extend(columns);
        }
    }
    Ok(())
}
