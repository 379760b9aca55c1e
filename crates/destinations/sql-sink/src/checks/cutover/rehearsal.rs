//! The steps of `highwater cutover --check`, and the changes that a trail does not show.

mod other_writes;
mod remaining;

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::text::show_row_data;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    CutoverTarget as _, Difference, Impact, Rehearsal, RehearsalTarget,
};
use highwater_pipeline_traits::selection::selected;
use highwater_verify::{
    Changes, CopyOptions, Database, Engine, ForeignKey, Listed, RowEffect, Scope, TableName,
};

use super::steps::{CutoverSessions, check_foreign_keys, refresh_statistics};
use super::{SqlCutover, extension_rows, large_objects};
use crate::checks::plan::obstacles::listed;
use crate::checks::plan::schema::{SchemaCopySteps, failed};
use crate::checks::plan::target_checks::unlogged_tables;
use crate::checks::stored::config::configure_comparison;
use crate::checks::stored::marker;
use crate::checks::stored::watch::Watch;
use crate::checks::verify::access::record_privileges;
use crate::definitions::{Omission, Reason};
use crate::shared::sql::bookkeeping::SingleRow;

#[async_trait(?Send)]
impl RehearsalTarget for SqlCutover<'_> {
    async fn last_rehearsal(&mut self, sink: &str) -> Result<Option<Rehearsal>, CommandError> {
        Ok(marker::read_rows(&mut self.connect_target().await?, SingleRow::Rehearsal, Some(sink))
            .await?
            .pop())
    }

    async fn store_rehearsal(
        &mut self,
        sink: &str,
        rehearsal: Option<&Rehearsal>,
    ) -> Result<(), CommandError> {
        if let Some(rehearsal) = rehearsal {
            return marker::store_row(&self.target, SingleRow::Rehearsal, sink, rehearsal).await;
        }

        if self.last_rehearsal(sink).await?.is_some() {
            let sql = marker::deletion(self.target.engine, SingleRow::Rehearsal, sink);
            self.target.connect_writable(self.timeout).await?.rows(&sql).await?;
        }
        Watch::of(sink).remove(self.target.address(), self.timeout).await
    }

    async fn constraints(&mut self) -> Result<Vec<String>, CommandError> {
        let mut target = self.connect_target().await?;
        let tables = own_tables(&mut target).await?;
        Ok(target.foreign_keys(&tables).await?.into_iter().map(|key| key.violations).collect())
    }

    async fn unlogged_tables(&mut self) -> Result<Vec<TableName>, CommandError> {
        Ok(unlogged_tables(&mut self.connect_source().await?).await?)
    }

    async fn add_unrecorded(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        changes: &mut Changes,
    ) -> Result<(), CommandError> {
        self.add_unlogged_changes(pipeline, all, changes).await?;

        let mut options = CopyOptions::default();
        configure_comparison(&pipeline.sink, &mut options);
        let captured = self.captured(pipeline, all, &options).await?;
        self.add_other_writes(&pipeline.sink.name, captured.scope(), changes).await
    }

    async fn estimate_remaining(&mut self, pipeline: &Pipeline) -> Result<Duration, CommandError> {
        self.report_remaining(pipeline).await
    }

    async fn rehearse(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &mut CopyOptions,
    ) -> Result<Vec<CommandError>, CommandError> {
        // The definitions that had to wait until the hidden columns were known can alter tables, which
        // would end the watch.
        let is_first = !self.ignored.ignores_all_hidden;
        self.ignore_columns(options.clone());
        configure_comparison(&pipeline.sink, options);
        if is_first && hides_columns(options) {
            self.create_definitions(pipeline, false).await?;
        }

        let endpoints = [&self.source, &self.target];
        let mut differences =
            Box::pin(extension_rows::copy(endpoints, pipeline, &self.narrowing, false)).await?;
        differences.extend(Box::pin(self.rebuild_tables(pipeline)).await?);

        let captured = self.captured(pipeline, all, options).await?;
        let scope = captured.scope();
        if options.changes.is_none() {
            self.watch_copies(&pipeline.sink.name, scope).await?;
        }

        let mut sessions = CutoverSessions {
            source: self.connect_source().await?,
            target: self.connect_target().await?,
            writer: self.target.connect_writable(self.timeout).await?,
        };

        let wanted: BTreeSet<_> = lineages(scope).map(|name| scope.names.of(name)).collect();
        let existing = sessions.target.tables().await?.into_iter().map(|table| table.name);
        let copies: Vec<_> = existing.filter(|name| wanted.contains(name)).collect();

        let unchecked = Unchecked::of(&mut sessions.target, &copies, scope, options).await?;
        // The second pass is timed, and the estimate has another entry for large objects.
        let mut large_object_access = Ok(());
        if [self.source.engine, self.target.engine] == [Engine::Postgres; 2]
            && options.changes.is_none()
        {
            large_object_access =
                large_objects::check_access(&mut sessions.source, scope, options).await;
        }

        let results = [
            large_object_access,
            self.log.settle(&differences),
            self.set_counters(&mut sessions, scope).await,
            check_foreign_keys(self.log, &mut sessions.target, &unchecked.foreign_keys, false)
                .await,
            refresh_statistics(
                self.log,
                self.target.engine,
                &mut sessions.writer,
                &unchecked.tables,
            )
            .await,
        ];

        let endpoints = [&self.source, &self.target];
        let accepts = |name: &str| self.log.accepts(name);
        for warning in
            record_privileges(endpoints, pipeline, &self.narrowing, false, accepts).await?
        {
            self.warn_once(&warning);
        }

        let unlogged = self.unlogged_obstacles(pipeline, options.clone()).await?;
        Ok(results.into_iter().filter_map(Result::err).chain(unlogged).collect())
    }
}

impl SqlCutover<'_> {
    /// Adds those of `all` tables that may have changed in the source without a record in the trail.
    async fn add_unlogged_changes(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        changes: &mut Changes,
    ) -> Result<(), CommandError> {
        let mut source = self.connect_source().await?;
        let tables = selected(&pipeline.source.config, all)?;
        if source.engine == Engine::MySql {
            return add_cascades(&mut source, &tables, changes).await;
        }

        let name = publication(pipeline);
        let sql = format!(
            "SELECT schemaname, tablename FROM pg_publication_tables WHERE pubname = {}",
            source.engine.literal(name)
        );
        let published = BTreeSet::from_iter(table_names(&mut source, &sql).await?);
        let mut unrecorded = self.unlogged_tables().await?;
        unrecorded.extend(source.partly_published(name).await?);

        // The trail misses changes of a table that is unlogged, partly published or not published.
        for table in tables.iter().filter(|table| !table.is_partitioned) {
            let lineage = || table.ancestors.iter().chain([&table.name]);
            if lineage().any(|name| unrecorded.contains(name))
                || !lineage().any(|name| published.contains(name))
            {
                changes.add_table(&table.name);
            }
        }
        Ok(())
    }

    /// Alters the MySQL tables that the pause would otherwise have to rebuild. Returns the failures.
    async fn rebuild_tables(&self, pipeline: &Pipeline) -> Result<Vec<Difference>, CommandError> {
        if [self.source.engine, self.target.engine] != [Engine::MySql; 2] {
            return Ok(Vec::new());
        }

        let configs = [&pipeline.source.config, &pipeline.sink.config];
        let Some(schema) =
            SchemaCopySteps::of([&self.source, &self.target], configs, &self.narrowing)
        else {
            return Ok(Vec::new());
        };

        let mut progress = self.log.operator.progress();
        progress.say("giving the tables their final form");
        let copier = schema.copier(self.log.operator).await?;
        let mut altered = Vec::new();
        let rejected = copier.rebuild_tables(|table| altered.push(table.to_string())).await;
        drop(progress);
        if !altered.is_empty() {
            self.log.say("tables", &format!("{} altered ahead of the pause", listed(&altered)));
        }

        let difference = |Omission { reason, kind, name, .. }| {
            let Reason::Rejected(cause) = reason else { return None };
            let cause = show_row_data(&cause);
            // The sink's writes did not cause the failure, so the key's change would fail again.
            let (what, impact) = if kind == "primary key" {
                (format!("cannot be made as in the source, because {cause}"), Impact::Essential)
            } else {
                (format!("is left to the pause, because {cause}"), Impact::Minor)
            };
            Some(Difference::new(&format!("{kind} {name}"), what, impact))
        };
        Ok(rejected
            .map_err(|error| failed(error.into()))?
            .into_iter()
            .filter_map(difference)
            .collect())
    }
}

fn hides_columns(options: &CopyOptions) -> bool {
    !options.base.ignored_columns.is_empty() || !options.only_columns.is_empty()
}

/// Returns the name of the publication that a PostgreSQL source reads.
pub(super) fn publication(pipeline: &Pipeline) -> &str {
    pipeline.source.config["publication.name"].as_str().unwrap_or("dbz_publication")
}

/// The slow work in the target that no rehearsal has done.
pub(super) struct Unchecked {
    /// The foreign keys to check in all rows.
    pub(super) foreign_keys: Vec<ForeignKey>,
    /// The tables to analyze.
    pub(super) tables: Vec<TableName>,
}

impl Unchecked {
    pub(super) async fn of(
        target: &mut Database,
        copies: &[TableName],
        scope: Scope<'_>,
        options: &CopyOptions,
    ) -> Result<Self, CommandError> {
        let Some(changes) = &options.changes else {
            let foreign_keys = target.foreign_keys(copies).await?;
            return Ok(Self { foreign_keys, tables: copies.to_vec() });
        };
        let whole = lineages(scope).filter(|name| changes.is_whole(name));
        let whole: BTreeSet<_> = whole.map(|name| scope.names.of(name)).collect();
        Ok(Self {
            foreign_keys: target.suspect_foreign_keys(copies, changes, scope.names).await?,
            tables: copies.iter().filter(|copy| whole.contains(*copy)).cloned().collect(),
        })
    }
}

/// Returns the selected tables, and the partitioned tables above them.
pub(super) fn lineages(scope: Scope<'_>) -> impl Iterator<Item = &TableName> {
    scope.tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name]))
}

/// Lists the tables of the session's database. MySQL's catalog also has the other databases.
pub(super) async fn own_tables(database: &mut Database) -> Result<Vec<TableName>, CommandError> {
    let names = database.tables().await?.into_iter().map(|table| table.name);
    Ok(names
        .filter(|it| database.engine == Engine::Postgres || it.schema == database.name)
        .collect())
}

async fn table_names(database: &mut Database, sql: &str) -> Result<Vec<TableName>, CommandError> {
    let name = |row: Vec<String>| {
        let [schema, table] = row.try_into().ok()?;
        Some(TableName { schema, table })
    };
    Ok(database.rows(sql).await?.into_iter().filter_map(name).collect())
}

/// Adds the tables in which a foreign key's action may have changed rows. MySQL does not log those.
async fn add_cascades(
    database: &mut Database,
    tables: &[Listed],
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let captured: Vec<_> = tables.iter().map(|table| table.name.clone()).collect();
    let keys = database.foreign_keys(&captured).await?;
    let sql = "SELECT constraint_schema, table_name, constraint_name, delete_rule \
               FROM information_schema.referential_constraints \
               WHERE constraint_schema = DATABASE() AND update_rule IN ('RESTRICT', 'NO ACTION')";
    let rules = database.rows(sql).await?;

    // `rules` has the delete rule of each key that has no action for updates. A key may have acted if
    // its parent is not captured, or has had a change that triggers the action.
    let may_have_acted = |key: &ForeignKey, changes: &Changes| {
        let name = [&key.table.schema, &key.table.table, &key.name];

        let rule = rules.iter().find(|row| row.iter().take(3).eq(name)).and_then(|row| row.last());
        let triggering_effect = match rule.map(String::as_str) {
            Some("RESTRICT" | "NO ACTION") => return false,
            Some(_) => RowEffect::Removed,
            // The key has an action for updates, or MariaDB hides its rules from this user.
            None => RowEffect::Updated,
        };
        !captured.contains(&key.parent) || changes.effect(&key.parent) >= Some(triggering_effect)
    };

    // An action can trigger another one, so the search repeats until it finds no further table.
    while let Some(key) =
        keys.iter().find(|it| !changes.is_whole(&it.table) && may_have_acted(it, changes))
    {
        changes.add_table(&key.table);
    }
    Ok(())
}
