//! The cut-over steps that run after the target database has caught up and before the sink is
//! stopped. Each step is safe to repeat.

use std::collections::BTreeSet;

use highwater_database::WritableSession;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    CUTOVER_REFUSED, CutoverLog, CutoverTarget as _, Difference, Marker, refused,
};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::{omitted_extension_tables, selected};
use highwater_pipeline_traits::text::{indented, printable};
use highwater_verify::{
    Cause, CopyOptions, CounterGap, Database, Engine, ForeignKey, Listed, Scope, TableName,
    TargetNames, counter_gaps,
};

use super::privileges::counter_grants;
use super::rehearsal::{Unchecked, publication};
use super::{SqlCutover, large_objects};
use crate::checks::stored::config::configure_comparison;
use crate::checks::verify::definitions;
use crate::checks::verify::verifier::sinks_of;

/// Maximum number of table names listed in one warning.
const NAMED_TABLES: usize = 10;

/// The connections to the source and target databases that the cut-over steps use.
pub(super) struct CutoverSessions {
    pub(super) source: Database,
    pub(super) target: Database,
    pub(super) writer: WritableSession,
}

/// The tables of a pipeline.
pub(super) struct PipelineTables<'a> {
    tables: Vec<Listed>,
    names: TargetNames,
    /// The source's other tables.
    pub(super) left_out: Vec<&'a TableName>,
}

impl PipelineTables<'_> {
    pub(super) fn scope(&self) -> Scope<'_> {
        Scope { tables: &self.tables, names: &self.names, is_whole: self.left_out.is_empty() }
    }
}

impl SqlCutover<'_> {
    /// Lists the captured ones of `all` tables, and names their copies.
    pub(super) async fn captured<'t>(
        &mut self,
        pipeline: &Pipeline,
        all: &'t [Listed],
        options: &CopyOptions,
    ) -> Result<PipelineTables<'t>, CommandError> {
        let mut source = self.connect_source().await?;
        let mut tables = self.narrowing.tables(selected(&pipeline.source.config, all)?);
        let omitted = omitted_extension_tables(&mut source, &pipeline.source.config).await?;
        let of_extensions: Vec<_> =
            tables.extract_if(.., |it| omitted.contains(&it.name)).collect();

        let format = options.base.table_format.as_deref();
        let names = self.connect_target().await?.target_names(&source, format).await?;
        let names = names.folded(options.folds_names).shaped(&options.shapes);

        let all_names = all.iter().map(|table| &table.name);
        let left_out = all_names
            .filter(|name| source.engine == Engine::Postgres || name.schema == source.name)
            .filter(|name| !tables.iter().chain(&of_extensions).any(|table| table.name == **name))
            .collect();
        Ok(PipelineTables { tables, names, left_out })
    }

    /// Lists the definitions that differ, and the data that the pipeline leaves out. Changes nothing.
    pub(super) async fn definition_differences(
        &mut self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<Vec<Difference>, CommandError> {
        let mut options = self.ignored.clone();
        configure_comparison(&pipeline.sink, &mut options);
        let all = self.source_tables().await?;
        let captured = self.captured(pipeline, &all, &options).await?;
        self.ignore_unlogged_columns(pipeline, captured.scope(), &mut options).await?;
        let addresses = [self.source.address(), self.target.address()];
        let sink = Some(&pipeline.sink);
        let scope = captured.scope();
        let omissions = self.uncreated.borrow().clone();
        let found =
            definitions::compare(addresses, scope, &options, sink, is_sink_stopped, &omissions);
        let mut found = found.await?;

        // An administrator may have created the publication through which the pipeline reads.
        let own = format!("publication {}", publication(pipeline));
        found.retain(|difference| difference.name != own);
        found.extend(self.omitted_data(pipeline, &all, &options).await?);
        Ok(found)
    }

    pub(super) async fn run_steps(
        &mut self,
        captured: &PipelineTables<'_>,
        options: &CopyOptions,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        let PipelineTables { tables, names, .. } = captured;
        let mut sessions = CutoverSessions {
            source: self.connect_source().await?,
            target: self.connect_target().await?,
            writer: self.target.connect_writable(self.timeout).await?,
        };

        let lineages = tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name]));
        let wanted: BTreeSet<_> = lineages.map(|name| names.of(name)).collect();
        let existing = sessions.target.tables().await?.into_iter().map(|table| table.name);
        let (copies, others): (Vec<_>, Vec<_>) = existing.partition(|name| wanted.contains(name));
        let sinks = sinks_of(&mut sessions.target).await;

        // Large objects may be replaced only if no other sink and no other table can refer to them.
        let owns_target = sinks.iter().all(|sink| *sink == marker.sink)
            && !large_objects::are_used_by(&mut sessions.target, &others).await?;

        self.set_counters(&mut sessions, captured.scope()).await?;
        self.copy_large_objects(&mut sessions, captured.scope(), options, marker, owns_target)
            .await?;
        let unchecked =
            Unchecked::of(&mut sessions.target, &copies, captured.scope(), options).await?;
        check_foreign_keys(
            self.log,
            &mut sessions.target,
            &unchecked.foreign_keys,
            marker.is_final(),
        )
        .await?;
        refresh_statistics(self.log, self.target.engine, &mut sessions.writer, &unchecked.tables)
            .await
    }

    pub(super) async fn set_counters(
        &self,
        sessions: &mut CutoverSessions,
        scope: Scope<'_>,
    ) -> Result<(), CommandError> {
        let CutoverSessions { source, target, writer } = sessions;
        let mut count = 0;
        let mut source_grants = Vec::new();
        let mut target_grants = Vec::new();
        let read_privileges =
            if source.engine == Engine::Postgres { "SELECT ON SEQUENCE" } else { "SELECT ON" };
        let write_privileges = match target.engine {
            Engine::Postgres => "SELECT, UPDATE ON SEQUENCE",
            Engine::MySql => "SELECT, INSERT, ALTER ON",
        };

        for gap in counter_gaps(source, target, scope).await? {
            match gap {
                CounterGap::Behind { object, statement, .. } => match writer.rows(&statement).await
                {
                    Err(error) if error.cause == Cause::Denied => target_grants.push(object),
                    // Count a success, and return any other error.
                    set => count += set.map(|_| 1)?,
                },
                CounterGap::Unreadable { role: "source", object } => source_grants.push(object),
                CounterGap::Unreadable { object, .. } => target_grants.push(object),
                // The verification has a note about it.
                CounterGap::Missing { .. } => {}
            }
        }

        let mut remedy = String::new();
        for (role, database, privileges, objects) in [
            ("source", source, read_privileges, source_grants),
            ("target", target, write_privileges, target_grants),
        ] {
            if !objects.is_empty() {
                let grants = counter_grants(database, privileges, &objects).await?;
                remedy += &format!("\n    -- in the {role}\n{}", indented(&grants));
            }
        }

        if !remedy.is_empty() {
            let what = "the user may not read or set some sequences";
            return Err(CommandError::new(Exit::Denied, CUTOVER_REFUSED, what)
                .remedy(format!("run this SQL as an administrator, then {RETRY}{remedy}")));
        }
        self.log.say("sequences", &format!("{count} set"));
        Ok(())
    }

    async fn copy_large_objects(
        &self,
        CutoverSessions { source, target, writer }: &mut CutoverSessions,
        scope: Scope<'_>,
        options: &CopyOptions,
        marker: &mut Marker,
        mut may_replace: bool,
    ) -> Result<(), CommandError> {
        if source.engine != Engine::Postgres || target.engine != Engine::Postgres {
            return Ok(());
        }

        if marker.is_final() {
            let copied = marker.large_objects.as_ref();
            if copied == Some(&large_objects::fingerprint(source).await?) {
                self.log.say("large objects", "unchanged in the source");
                return Ok(());
            }
            // Any object that differs may be one that an application has written.
            may_replace &= copied == Some(&large_objects::fingerprint(target).await?);
        }

        let is_hidden = |table: &TableName, column: &str| options.ignores(table, column);
        let selection = source.select_large_objects(scope, is_hidden).await?;
        let total = selection.count;
        if total == 0 && !scope.is_whole {
            return Ok(());
        }

        let copied = large_objects::copy(source, target, writer, &selection, may_replace).await;
        let copied = copied.map_err(large_objects::with_access_remedy)?;
        marker.large_objects = Some(copied.fingerprint);
        self.log.say("large objects", &format!("{} of {total} copied", copied.written));
        Ok(())
    }
}

/// Searches the target database for rows that violate a foreign key. Such rows can exist
/// because the sink may write with foreign key checks disabled.
pub(super) async fn check_foreign_keys(
    log: &CutoverLog<'_>,
    target: &mut Database,
    keys: &[ForeignKey],
    is_live: bool,
) -> Result<(), CommandError> {
    let mut names = Vec::new();
    let mut queries = Vec::new();
    for key in keys {
        if target.rows(&format!("{} LIMIT 1", key.violations)).await?.is_empty() {
            continue;
        }
        let name = format!("{} of {}", key.name, key.table);
        if key.is_validated {
            names.push(name);
            queries.push(format!("{};", key.violations));
        } else {
            log.warn(&format!(
                "rows violate the foreign key {name}, which is NOT VALID; this query lists them \
                 in the target: {};",
                key.violations
            ));
        }
    }

    if !names.is_empty() {
        let repair = if is_live {
            "Correct them there"
        } else {
            "Correct them in the source, or replace the target's rows of both tables with highwater snapshot if the source is right"
        };
        return Err(refused(
            &format!("rows of the target violate the foreign key {}", names.join(", and ")),
            format!(
                "these queries list the rows in the target. {repair}; then {RETRY}\n{}",
                indented(&queries)
            ),
        ));
    }

    log.say("foreign keys", &format!("{} checked", keys.len()));
    Ok(())
}

pub(super) async fn refresh_statistics(
    log: &CutoverLog<'_>,
    engine: Engine,
    writer: &mut WritableSession,
    copies: &[TableName],
) -> Result<(), CommandError> {
    let mut skipped = Vec::new();
    for table in copies {
        let name = table.quoted(engine);
        let sql = match engine {
            // PostgreSQL only warns if the user may not analyze the table.
            Engine::Postgres => format!(
                "ANALYZE {name}; SELECT 'error' FROM pg_class, pg_database WHERE pg_class.oid = {}::regclass \
                 AND datname = current_database() AND NOT pg_has_role(relowner, 'USAGE') AND NOT pg_has_role(datdba, 'USAGE')",
                engine.literal(&name)
            ),
            Engine::MySql => format!("ANALYZE TABLE {name}"),
        };

        let rows = writer.rows(&sql).await?;
        if rows.iter().flatten().any(|field| field.eq_ignore_ascii_case("error")) {
            skipped.push(table);
        }
    }

    if !skipped.is_empty() {
        log.warn(&format!("the owner must run ANALYZE on {}", listed(&skipped)));
    }
    log.say("statistics", &format!("{} tables analyzed", copies.len() - skipped.len()));
    Ok(())
}

/// Joins the first few table names with commas, followed by a count of the remaining tables.
fn listed(tables: &[&TableName]) -> String {
    let mut names: Vec<_> = tables.iter().take(NAMED_TABLES).map(ToString::to_string).collect();
    let others = tables.len() - names.len();
    if others > 0 {
        names.push(format!("and {others} more tables"));
    }
    printable(names.join(", ").as_bytes())
}
