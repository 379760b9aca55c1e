//! Makes a copy fit for applications while its source stays the live database.
//!
//! Unlike a cut-over, a promotion copies nothing that the sink's rules have not seen, such as large
//! objects or the database's settings. The objects keep the target's user as their owner.
//!
//! The copy is prepared in two stages. At `Stage::CaughtUp` the sink still runs, so a failure stops nothing.
//! At `Stage::Cutover` the sink has stopped, and the copy gets what would have interfered with its writes.
//!
//! The schema comes from the source database or from the definitions that the source's connector reads.
//! If only the records are available, no schema is copied.
//!
//! A `Narrowing` is the part of the source's tables and columns that the sink receives. `Rejected`
//! is a definition that the copy lacks. It is *essential* if the applications' writes would have
//! other effects without it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_pipeline_traits::connector::{Pipeline, is_set};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    CutoverLog, CutoverTarget as _, DefinitionReader, Marker, PromotionSource, PromotionTarget,
    Rejected, TargetCheck,
};
use highwater_pipeline_traits::selection::Narrowing;
use highwater_verify::{CopyOptions, Database, Engine, Listed, TableName};
use serde_json::Value;

use super::rehearsal::lineages;
use super::steps::{CutoverSessions, check_foreign_keys, refresh_statistics};
use super::{SqlCutover, adopt_address, is_essential};
use crate::checks::plan::copies::TargetCopies;
use crate::checks::plan::registrations::written_tables;
use crate::checks::plan::schema::{SchemaCopySteps, counter_statements, shape_of};
use crate::checks::stored::config::{LEVEL, configure_comparison};
use crate::checks::stored::marker;
use crate::checks::stored::watch::Watch;
use crate::definitions::{Omission, Reason, Stage};
use crate::shared::record::{self, source_table};

type Result<T> = std::result::Result<T, CommandError>;

const NO_SCHEMA: &str = "the copy has only columns and keys, because its schema is not copied";

/// The promotion of a copy in PostgreSQL, MySQL or MariaDB.
pub(crate) struct SqlPromotion<'a> {
    pub(crate) source: PromotionSource,
    pub(crate) target: Endpoint,
    pub(crate) log: &'a CutoverLog<'a>,
    /// The limit on each statement.
    pub(crate) timeout: Duration,
}

#[async_trait(?Send)]
impl PromotionTarget for SqlPromotion<'_> {
    fn adopt(&mut self, sink: &Value) {
        adopt_address(&mut self.target, sink, self.log);
    }

    async fn markers(&mut self) -> Result<Vec<Marker>> {
        marker::read_all(&mut self.target.connect(self.log.operator, self.timeout).await?).await
    }

    async fn store(&self, marker: &Marker) -> Result<()> {
        marker::store(marker, &self.target).await
    }

    async fn reach_source(&mut self) -> Result<Option<Endpoint>> {
        let PromotionSource::Database(source) = &mut self.source else { return Ok(None) };
        source.connect(self.log.operator, self.timeout).await?;
        Ok(Some(Endpoint::clone(source)))
    }

    async fn source_tables(&mut self) -> Result<Vec<Listed>> {
        let Some(source) = self.reach_source().await? else { return Ok(Vec::new()) };
        let mut cutover = self.to_cutover(source, Narrowing::default());
        cutover.source_tables().await
    }

    fn copies<'a>(&'a mut self, pipeline: &'a Pipeline) -> Box<dyn TargetCheck + 'a> {
        let Pipeline { source, sink, .. } = pipeline;
        Box::new(TargetCopies::new(&mut self.target, &source.config, &sink.config))
    }

    async fn prepare(
        &mut self,
        pipeline: &Pipeline,
        narrowing: Narrowing,
        options: &mut CopyOptions,
        is_sink_stopped: bool,
    ) -> Result<Vec<Rejected>> {
        let stage = if is_sink_stopped { Stage::Cutover } else { Stage::CaughtUp };
        if is_sink_stopped {
            Watch::of(&pipeline.sink.name).remove(self.target.address(), self.timeout).await?;
        }

        let rejected = match &self.source {
            PromotionSource::Database(source) => {
                let mut cutover = self.to_cutover(Endpoint::clone(source), narrowing);
                return Box::pin(cutover.prepare_for_applications(pipeline, options, stage)).await;
            }
            PromotionSource::Connector(reader) => {
                Box::pin(self.create_from_connector(reader, pipeline, &narrowing, stage)).await?
            }
            PromotionSource::Records => {
                warn_once(self.log, NO_SCHEMA);
                Vec::new()
            }
        };

        if is_sink_stopped {
            let mut target = self.target.connect(self.log.operator, self.timeout).await?;
            let copies = written_copies(&mut target, &pipeline.sink.name).await?;
            check_parents(self.log, pipeline, &mut target, &copies).await?;

            let mut writer = self.target.connect_writable(self.timeout).await?;
            refresh_statistics(self.log, self.target.engine, &mut writer, &copies).await?;
        }
        Ok(rejected)
    }

    async fn grants(&mut self) -> Result<Vec<String>> {
        let Some(source) = self.reach_source().await? else { return Ok(Vec::new()) };
        let mut cutover = self.to_cutover(source, Narrowing::default());
        cutover.grants().await
    }
}

impl<'a> SqlPromotion<'a> {
    /// Returns a cut-over between the same databases, so that its steps can be reused.
    fn to_cutover(&self, source: Endpoint, narrowing: Narrowing) -> SqlCutover<'a> {
        SqlCutover {
            source,
            target: self.target.clone(),
            log: self.log,
            timeout: self.timeout,
            narrowing,
            ignored: CopyOptions::default(),
            uncreated: RefCell::default(),
        }
    }

    /// Creates the definitions that the source's connector reads, and sets the sequences.
    async fn create_from_connector(
        &self,
        reader: &DefinitionReader,
        pipeline: &Pipeline,
        narrowing: &Narrowing,
        stage: Stage,
    ) -> Result<Vec<Rejected>> {
        let Pipeline { source, sink, .. } = pipeline;
        let operator = self.log.operator;
        let configs = [&source.config, &sink.config];
        let Some(schema) = SchemaCopySteps::of_connector(reader, &self.target, configs, narrowing)
        else {
            warn_once(self.log, NO_SCHEMA);
            return Ok(Vec::new());
        };

        let mut rejected = rejected_among(self.log, schema.finish(operator, stage).await?);
        warn_once(
            self.log,
            "the copy does not get the source's triggers, checks, views and routines",
        );
        // Only a full copy has sequences and identities.
        if is_set(&sink.config, LEVEL, "full") {
            rejected.extend(self.set_sequences_from_connector(reader, pipeline, narrowing).await?);
        }
        Ok(rejected)
    }

    /// Moves the copy's sequences past the source's. Returns those whose values cannot be read.
    async fn set_sequences_from_connector(
        &self,
        reader: &DefinitionReader,
        pipeline: &Pipeline,
        narrowing: &Narrowing,
    ) -> Result<Vec<Rejected>> {
        let Pipeline { source, sink, .. } = pipeline;
        let operator = self.log.operator;
        let mut rejected = Vec::new();

        let mut definitions = reader.read(operator, &source.config, Detail::Tables).await?;
        narrow_definitions(&mut definitions, narrowing);
        // A sequence without a value would start again, and repeat the keys of the copied rows.
        for sequence in definitions.sequences.iter().filter(|it| it.counter.next.is_none()) {
            let name = format!("sequence {}", sequence.name.dotted());
            warn_once(self.log, &format!("the source's user cannot read the value of {name}"));
            // MySQL's `AUTO_INCREMENT` follows the copied rows by itself.
            let is_essential = self.target.engine == Engine::Postgres;
            rejected.push(Rejected::new(name, is_essential));
        }

        let mut target = self.target.clone();
        let name = Some(sink.name.as_str());
        let statements = counter_statements(operator, &mut target, &definitions, name).await?;
        let mut writer = target.connect_writable(self.timeout).await?;
        let mut count = 0_usize;
        for statement in &statements {
            // The statements are a script for an operator, so its warnings are SQL comments.
            if let Some(comment) = statement.strip_prefix("-- ") {
                warn_once(self.log, comment);
            } else {
                writer.rows(statement.trim_end_matches(';')).await?;
                count += 1;
            }
        }
        self.log.say("sequences", &format!("{count} set"));
        Ok(rejected)
    }
}

impl SqlCutover<'_> {
    /// Creates the definitions that are due at `stage`, sets the sequences, and checks the foreign keys.
    async fn prepare_for_applications(
        &mut self,
        pipeline: &Pipeline,
        options: &mut CopyOptions,
        stage: Stage,
    ) -> Result<Vec<Rejected>> {
        configure_comparison(&pipeline.sink, options);
        let all = self.source_tables().await?;
        let captured = self.captured(pipeline, &all, options).await?;
        let mut rejected = self.create_remaining(pipeline, stage).await?;
        // Everybody may call a new routine, so those that the source restricts are restricted now.
        self.close_routines(pipeline).await?;

        let scope = captured.scope();
        let mut sessions = CutoverSessions {
            source: self.connect_source().await?,
            target: self.connect_target().await?,
            writer: self.target.connect_writable(self.timeout).await?,
        };
        // While the sink runs, this finds a missing privilege before anything has stopped.
        self.set_counters(&mut sessions, scope).await?;
        if stage == Stage::CaughtUp {
            return Ok(rejected);
        }

        // These are the copies of the selected tables, and of the partitioned tables above them.
        let wanted: BTreeSet<_> = lineages(scope).map(|name| scope.names.of(name)).collect();
        let existing = sessions.target.tables().await?.into_iter().map(|table| table.name);
        let copies: Vec<_> = existing.filter(|name| wanted.contains(name)).collect();
        check_parents(self.log, pipeline, &mut sessions.target, &copies).await?;
        refresh_statistics(self.log, self.target.engine, &mut sessions.writer, &copies).await?;

        let unfilled_views = self.refresh_views().await?;
        let is_essential = false;
        rejected.extend(unfilled_views.into_iter().map(|name| Rejected::new(name, is_essential)));
        Ok(rejected)
    }

    /// Creates the definitions that are due at `stage`, and returns those that the target rejects.
    async fn create_remaining(&self, pipeline: &Pipeline, stage: Stage) -> Result<Vec<Rejected>> {
        let configs = [&pipeline.source.config, &pipeline.sink.config];
        let endpoints = [&self.source, &self.target];
        let Some(mut schema) = SchemaCopySteps::of(endpoints, configs, &self.narrowing) else {
            warn_once(self.log, NO_SCHEMA);
            return Ok(Vec::new());
        };

        if stage == Stage::Cutover {
            // A copy that only leaves columns out now gets the views, routines and triggers too.
            schema = schema.for_promotion();
        } else if let Some(last) = SchemaCopySteps::of(endpoints, configs, &self.narrowing) {
            // The last stage needs `pg_dump`, so its absence must show while the sink still runs.
            // `for_promotion` consumes and changes the steps, so the trial uses a second value.
            last.for_promotion().copier_for(self.log.operator, Stage::Cutover).await?;
        }
        Ok(rejected_among(self.log, schema.finish(self.log.operator, stage).await?))
    }
}

/// Reports a warning unless an earlier step has done so.
pub(super) fn warn_once(log: &CutoverLog<'_>, text: &str) {
    if log.warnings().iter().all(|earlier| earlier != text) {
        log.warn(text);
    }
}

/// Returns the omissions that the target has rejected, and warns of those that need `schema: full`.
fn rejected_among(log: &CutoverLog<'_>, omissions: Vec<Omission>) -> Vec<Rejected> {
    let mut rejected = Vec::new();
    for Omission { reason, kind, name, .. } in omissions {
        let name = format!("{kind} {name}");
        match reason {
            Reason::Rejected(_) => rejected.push(Rejected::new(name.clone(), is_essential(&name))),
            Reason::NeedsFull => warn_once(
                log,
                "the copy lacks defaults, sequences or views that only schema: full gives it",
            ),
            Reason::Unsupported | Reason::Hidden | Reason::AtCutover => {}
        }
    }
    rejected
}

/// Keeps the tables that the sink selects, and gives their columns the names that they have in the copy.
fn narrow_definitions(definitions: &mut Definitions, narrowing: &Narrowing) {
    definitions.tables.retain(|table| narrowing.selects(&table.name.qualified()));
    for table in &mut definitions.tables {
        let schema = Some(table.name.schema.clone());
        let name = record::TableName { schema, table: table.name.name.clone() };
        let Some(Ok(shape)) = narrowing.selection().shape_of(&name.to_string()) else { continue };

        for column in &mut table.columns {
            let shaped = shape.columns().iter().find(|it| it.source == column.name);
            if let Some(name) = shaped.and_then(|it| it.target.as_ref()) {
                column.name.clone_from(name);
            }
        }
    }
}

/// Lists the target's tables that `sink` has written.
async fn written_copies(target: &mut Database, sink: &str) -> Result<Vec<TableName>> {
    let default_schema = match target.engine {
        Engine::Postgres => target.value("SELECT current_schema()").await?,
        Engine::MySql => target.name.clone(),
    };
    // Such a server can list a table in another case than the sink has registered.
    let folds_case = target.engine == Engine::MySql
        && target.value("SELECT @@lower_case_table_names").await? != "0";

    let mut written = BTreeSet::new();
    for copy in written_tables(target, Some(sink)).await? {
        let record::TableName { schema, table } = source_table(&copy.target);
        let name = TableName { schema: schema.unwrap_or_else(|| default_schema.clone()), table };
        written.insert(comparable(&name, folds_case));
    }
    let existing = target.tables().await?.into_iter().map(|table| table.name);
    Ok(existing.filter(|name| written.contains(&comparable(name, folds_case))).collect())
}

/// Returns the form in which the target compares a table's name.
fn comparable(name: &TableName, folds_case: bool) -> TableName {
    if folds_case {
        TableName { schema: name.schema.to_lowercase(), table: name.table.to_lowercase() }
    } else {
        name.clone()
    }
}

/// Fails if a row of `copies` violates a validated foreign key, which the sink may have bypassed.
async fn check_parents(
    log: &CutoverLog<'_>,
    pipeline: &Pipeline,
    target: &mut Database,
    copies: &[TableName],
) -> Result<()> {
    let keys = target.foreign_keys(copies).await?;
    if !keys.is_empty() && shape_of(&pipeline.sink.config).has_filters() {
        log.operator.note(
            "A row whose parent fails the copy's condition is in the copy without that parent. \
             Each foreign key that has such rows is named below.",
        );
    }
    // The sink has stopped for good, so a correction in the source would not reach the copy.
    let is_corrected_in_target = true;
    check_foreign_keys(log, target, &keys, is_corrected_in_target).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_found_in_another_case_only_if_the_server_folds_names() {
        let registered = TableName { schema: "Shop".into(), table: "Orders".into() };
        let listed = TableName { schema: "shop".into(), table: "orders".into() };
        assert_eq!(comparable(&registered, true), comparable(&listed, true));
        assert_ne!(comparable(&registered, false), comparable(&listed, false));
    }
}
