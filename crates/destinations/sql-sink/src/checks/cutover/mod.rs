//! The access of `highwater cutover` to its two databases.
//!
//! `access` copies owners and privileges, `unlogged` the tables that the trail lacks, and `behaviour`
//! names what another engine does differently. `unlogged_names` finds the renames that rules have missed.
//! `omissions` names the tables, columns and objects that the target does not get.
//!
//! `steps`, `views` and `large_objects` prepare the target, and
//! `privileges` and `freezing` build the SQL for administrators. `rehearsal` works while the source is written.
//! `extension_rows` copies what users have added to the tables of extensions.
//! `reversal` prepares the way back, which is a pipeline from the new database to the old one.
//! `saved_links`, `saved_triggers` and `standby` store in the old database what
//! `fallback` needs when the new one is lost. `promotion` hands a copy over while its source stays live.

mod access;
mod behaviour;
pub(crate) mod extension_rows;
mod fallback;
mod freezing;
mod large_objects;
mod omissions;
mod privileges;
pub(crate) mod promotion;
mod rehearsal;
mod reversal;
mod saved_links;
mod saved_triggers;
pub(crate) mod standby;
mod steps;
pub(crate) mod unlogged;
pub(crate) mod unlogged_names;
mod views;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use highwater_pipeline_traits::connector::{Pipeline, is_set};
use highwater_pipeline_traits::endpoint::{Endpoint, READ_WRITE_OPTION};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    Comparison, CutoverLog, CutoverTarget, Difference, FallbackTarget, Impact, Marker,
    RehearsalTarget, Rejected, ReversalTarget, TargetCheck,
};
use highwater_pipeline_traits::selection::{Narrowing, is_bookkeeping};
use highwater_verify::{CopyOptions, CounterGap, Database, Engine, Listed, counter_gaps};
use serde_json::Value;

use super::plan::copies::{TargetCopies, postponed_types};
use super::plan::schema::{SchemaCopySteps, with_full_level};
use super::stored::config::{LEVEL, configure_comparison, sink_settings};
use super::stored::marker;
use super::verify::definitions::uncompared;
use super::verify::verifier::compare_scope;
use crate::definitions::{Omission, Reason, Stage};
use crate::shared::settings::ADOPTION;

/// The kinds of object without which the applications' writes would have other effects.
const ESSENTIAL: [&str; 5] = ["trigger ", "foreign key ", "rule ", "policy ", "row security "];

/// Returns true if `object`, a kind followed by a name, must exist before applications use the target.
fn is_essential(object: &str) -> bool {
    ESSENTIAL.iter().any(|kind| object.starts_with(kind))
}

/// Gives `target` the parts of its address that the stored `sink` decides.
fn adopt_address(target: &mut Endpoint, sink: &Value, log: &CutoverLog<'_>) {
    if let Some(stored) = sink_settings(sink) {
        if stored.part("options").contains(READ_WRITE_OPTION) {
            target.override_read_only();
        }
        target.keep_schema_of(stored, log.operator);
    }
}

pub(crate) struct SqlCutover<'a> {
    pub(crate) source: Endpoint,
    pub(crate) target: Endpoint,
    pub(crate) log: &'a CutoverLog<'a>,
    /// The limit on each statement.
    pub(crate) timeout: Duration,
    pub(crate) narrowing: Narrowing,
    /// The columns that the pipeline excludes or masks.
    pub(crate) ignored: CopyOptions,
    /// The objects that the last run of the copier has left out.
    pub(crate) uncreated: RefCell<Vec<Omission>>,
}

impl SqlCutover<'_> {
    async fn connect_source(&mut self) -> Result<Database, CommandError> {
        self.source.connect(self.log.operator, self.timeout).await
    }

    async fn connect_target(&mut self) -> Result<Database, CommandError> {
        self.target.connect(self.log.operator, self.timeout).await
    }
}

#[async_trait(?Send)]
impl CutoverTarget for SqlCutover<'_> {
    fn url(&self) -> String {
        self.target.url(true)
    }

    fn database(&self) -> &str {
        self.target.part("dbname")
    }

    fn adopt(&mut self, sink: &Value) {
        adopt_address(&mut self.target, sink, self.log);
    }

    fn narrow(&mut self, narrowing: Narrowing) {
        self.narrowing = narrowing;
    }

    fn with_full_schema(&self, pipeline: &Pipeline) -> Option<Pipeline> {
        let may_fold =
            [self.source.engine, self.target.engine] == [Engine::MySql, Engine::Postgres];
        let mut raised = pipeline.clone();
        raised.sink.config =
            with_full_level(&pipeline.source.config, &pipeline.sink.config, may_fold)?;
        Some(raised)
    }

    fn rehearsal(&mut self) -> Option<&mut dyn RehearsalTarget> {
        Some(self)
    }

    fn reversal(&mut self) -> Option<&mut dyn ReversalTarget> {
        Some(self)
    }

    fn fallback(&mut self) -> Option<&mut dyn FallbackTarget> {
        Some(self)
    }

    async fn markers(&mut self) -> Result<Vec<Marker>, CommandError> {
        marker::read_all(&mut self.connect_target().await?).await
    }

    async fn store(&self, marker: &Marker) -> Result<(), CommandError> {
        marker::store(marker, &self.target).await
    }

    async fn remove_marker(&self, sink: &str) -> Result<(), CommandError> {
        marker::remove(&self.target, sink).await
    }

    async fn reach_source(&mut self) -> Result<Option<Endpoint>, CommandError> {
        self.connect_source().await?;
        Ok(Some(self.source.clone()))
    }

    async fn source_tables(&mut self) -> Result<Vec<Listed>, CommandError> {
        let mut tables = self.connect_source().await?.tables().await?;
        tables.retain(|table| !is_bookkeeping(&table.name.table));
        Ok(tables)
    }

    fn copies<'a>(&'a mut self, pipeline: &'a Pipeline) -> Box<dyn TargetCheck + 'a> {
        Box::new(TargetCopies::new(
            &mut self.target,
            &pipeline.source.config,
            &pipeline.sink.config,
        ))
    }

    /// Creates the deferred definitions, and returns those that the target still lacks. It runs
    /// while the sink writes, and again after its stop for those that would act on its writes.
    ///
    /// Access is copied after the definitions, because the sink's user may lose the right to alter
    /// the tables. The materialized views are refreshed last, under their final owners.
    async fn create_definitions(
        &self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<Vec<Rejected>, CommandError> {
        // The sink of a way back adopts the old database's tables, whose sequences were set ahead.
        if is_sink_stopped && is_set(&pipeline.sink.config, ADOPTION, "true") {
            Box::pin(self.rewind_counters(pipeline)).await?;
        }

        let configs = [&pipeline.source.config, &pipeline.sink.config];
        let stage = if is_sink_stopped { Stage::Cutover } else { Stage::CaughtUp };
        let mut options = self.ignored.clone();
        configure_comparison(&pipeline.sink, &mut options);
        let omissions =
            match SchemaCopySteps::of([&self.source, &self.target], configs, &self.narrowing) {
                Some(schema) => {
                    schema.for_cutover(options).finish(self.log.operator, stage).await?
                }
                None => Vec::new(),
            };

        // An essential object prevents the cut-over at once. The others do so as differences.
        let mut rejected = Vec::new();
        let mut uncreated = Vec::new();
        for omission in &omissions {
            let name = format!("{} {}", omission.kind, omission.name);
            let is_rejected = matches!(omission.reason, Reason::Rejected(_));
            if !(is_rejected && is_essential(&name)) {
                uncreated.push(omission.clone());
            }
            if is_rejected {
                rejected.push(Rejected::new(name.clone(), is_essential(&name)));
            }
        }
        self.uncreated.replace(uncreated);

        // PostgreSQL would round or reject the applications' values in a column that is too narrow.
        if self.target.engine == Engine::Postgres {
            let mut target =
                Database::connect(self.target.address(), "target", self.timeout).await?;
            for widening in postponed_types(&mut target, &pipeline.sink.name).await? {
                self.warn_once(&format!(
                    "the {widening} is postponed; in the target, drop the views, triggers and policies \
                     that use the column, run {}, and recreate them",
                    widening.sql()
                ));
                rejected.push(Rejected::new(widening.to_string(), true));
            }
        }

        // A lower level does not promise the views, which then belong to the operator.
        let is_full = is_set(&pipeline.sink.config, LEVEL, "full");
        let unfilled = if is_sink_stopped {
            self.copy_access(pipeline).await?;
            self.refresh_views().await?
        } else {
            self.close_routines(pipeline).await?;
            if is_full { self.denied_views().await? } else { Vec::new() }
        };
        rejected.extend(unfilled.into_iter().map(|name| Rejected::new(name, is_full)));
        Ok(rejected)
    }

    fn ignore_columns(&mut self, options: CopyOptions) {
        self.ignored = options;
    }

    async fn differences(
        &mut self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<Vec<Difference>, CommandError> {
        let mut all = self.definition_differences(pipeline, is_sink_stopped).await?;
        let omitted = self.uncreated.borrow().clone();
        let uncreated: Vec<_> = omitted.iter().filter_map(omissions::lack_of).collect();
        if self.source.engine == self.target.engine {
            // The comparison knows which of them the target lacks, but expects the copier to create them.
            for difference in all.iter_mut().filter(|it| it.impact == Impact::Pending) {
                if let Some(lack) = uncreated.iter().find(|it| it.name == difference.name) {
                    difference.clone_from(lack);
                }
            }

            // Between MySQL and MariaDB, the comparison leaves out check constraints.
            let checks = omitted.iter().filter(|it| it.kind == "check constraint");
            let mut checks: Vec<_> = checks.filter_map(omissions::lack_of).collect();
            checks.retain(|lack| all.iter().all(|it| it.name != lack.name));
            all.extend(checks);
        } else {
            all.extend(uncreated);
        }
        all.extend(self.access_differences(pipeline, is_sink_stopped).await?);

        let mut seen = BTreeSet::new();
        all.retain(|difference| seen.insert(difference.text()));

        // On the way back, the target is read-only for the operator's sessions. The operator runs
        // the fixes of the blocking differences as one script, so only the first needs the `SET`.
        if self.target.part("options").contains(READ_WRITE_OPTION)
            && let Some(first) =
                all.iter_mut().find(|it| !it.sql.is_empty() && self.log.refuses(it))
        {
            first.sql.insert(0, "SET default_transaction_read_only = off;".to_owned());
        }
        Ok(all)
    }

    /// Copies what the trail lacks, such as unlogged tables and sequences, and checks the
    /// constraints. Adds the sink's rules to `options`. Updates `marker`, but does not store it.
    async fn complete(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &mut CopyOptions,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        configure_comparison(&pipeline.sink, options);
        let captured = self.captured(pipeline, all, options).await?;
        // A final marker means that an earlier run has stopped the sink for good. Applications may
        // use the target by now, so the rows of its extensions must not be replaced.
        if !marker.is_final() {
            Box::pin(self.refuse_slow_rebuilds(pipeline)).await?;

            let endpoints = [&self.source, &self.target];
            // `true` says that the applications are about to move. `settle` fails if a remaining
            // difference prevents the cut-over.
            let copy = extension_rows::copy(endpoints, pipeline, &self.narrowing, true);
            self.log.settle(&Box::pin(copy).await?)?;
        }

        self.copy_unlogged(pipeline, captured.scope(), options, marker).await?;
        self.run_steps(&captured, options, marker).await
    }

    async fn compare(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &CopyOptions,
    ) -> Result<Comparison, CommandError> {
        let captured = self.captured(pipeline, all, options).await?;
        let addresses = [self.source.address(), self.target.address()];
        let mut comparison =
            compare_scope(addresses, captured.scope(), options, self.log.operator).await?;
        super::verify::definitions::drop_index_notes(addresses, &mut comparison);
        Ok(comparison)
    }

    async fn has_sequence_moved(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &CopyOptions,
    ) -> Result<bool, CommandError> {
        let captured = self.captured(pipeline, all, options).await?;
        let mut source = self.connect_source().await?;
        let mut target = self.connect_target().await?;
        let gaps = counter_gaps(&mut source, &mut target, captured.scope()).await?;
        Ok(gaps.iter().any(|gap| matches!(gap, CounterGap::Behind { .. })))
    }

    async fn large_objects(&mut self) -> Result<String, CommandError> {
        large_objects::fingerprint(&mut self.connect_source().await?).await
    }

    async fn written_unlogged(&mut self, marker: &Marker) -> Result<Vec<String>, CommandError> {
        if marker.unlogged_tables.is_empty() {
            return Ok(Vec::new());
        }
        Ok(unlogged::written(&mut self.connect_source().await?, marker).await?)
    }

    async fn warn_of_hidden_definitions(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<(), CommandError> {
        let mut source = self.connect_source().await?;
        let mut target = self.connect_target().await?;
        let sink = Some(&pipeline.sink);
        if let Some(sentence) = uncompared(&mut source, &mut target, sink).await? {
            self.log.warn(sentence);
        }
        Ok(())
    }

    async fn grants(&mut self) -> Result<Vec<String>, CommandError> {
        match self.target.engine {
            Engine::MySql => self.mysql_grants().await,
            Engine::Postgres => Ok(Vec::new()),
        }
    }

    async fn read_only_sql(&mut self, pipeline: &Pipeline) -> Result<Vec<String>, CommandError> {
        self.freezing_sql(pipeline).await
    }
}
