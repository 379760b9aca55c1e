//! The cut-over steps that run after the target database has caught up and before the sink is
//! stopped. Each step is safe to repeat.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use highwater_database::WritableSession;
use highwater_sql_sink::schema::Stage;
use highwater_verify::{
    Cause, CopyOptions, CounterGap, Database, Engine, NoteKind, Options, Scope, TableName,
    counter_gaps,
};

use super::changes::indented;
use super::marker::Marker;
use super::rejected::is_essential;
use super::{Cutover, REFUSED, large_objects, refused};
use crate::cli::capture::RETRY;
use crate::cli::capture::follow::print_new_warnings;
use crate::cli::endpoint::selected;
use crate::cli::pipeline::Pipeline;
use crate::cli::replicate::schema::Schema;
use crate::cli::verify::{self, Comparison};
use crate::error::{CliError, Exit};
use crate::output;
use crate::record_text::printable;

/// Maximum number of table names listed in one warning.
const NAMED_TABLES: usize = 10;

/// The connections to the source and target databases that the cut-over steps use.
struct Sessions {
    source: Database,
    target: Database,
    writer: WritableSession,
}

impl Cutover<'_> {
    /// Prepares and verifies a target that has the trail's records before the marker's offset. Updates
    /// the marker's hash of the source's large objects, but does not store the marker.
    pub(super) async fn run_steps(
        &mut self,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<(), CliError> {
        let (offset, is_live) = (marker.offset, marker.is_final());
        self.refuse_changes(pipeline, offset).await?;
        // The source's definitions could replace those of a live target.
        let mut rejected = if is_live {
            Vec::new()
        } else {
            self.finish_schema(pipeline, Stage::CaughtUp).await?
        };
        let timeout = self.arguments.statement_timeout;
        let mut sessions = Sessions {
            source: self.connect_source().await?,
            target: self.connect_target().await?,
            writer: self.target.connect_writable(timeout).await?,
        };
        let all = sessions.source.tables().await?;
        let tables = selected(&pipeline.source.config, &all)?;
        let base =
            Options { recheck: Duration::ZERO, statement_timeout: timeout, ..Options::default() };
        let mut options = CopyOptions::from(base);
        pipeline.configure(self.api, &all, &mut options).await?;
        let format = options.base.table_format.as_deref();
        let names = sessions.target.target_names(&sessions.source, format).await?;
        let is_postgres = sessions.source.engine == Engine::Postgres;
        let own = all.iter().map(|table| &table.name);
        let left_out: Vec<_> = own
            .filter(|name| is_postgres || name.schema == sessions.source.name)
            .filter(|name| !tables.iter().any(|table| table.name == **name))
            .collect();
        let scope = Scope { tables: &tables, names: &names, is_whole: left_out.is_empty() };
        if !left_out.is_empty() {
            self.warn(&format!("the pipeline does not copy {}", listed(&left_out)));
        }
        let lineages = tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name]));
        let wanted: BTreeSet<_> = lineages.map(|name| names.of(name)).collect();
        let existing = sessions.target.tables().await?.into_iter().map(|table| table.name);
        let (copies, others): (Vec<_>, Vec<_>) = existing.partition(|name| wanted.contains(name));
        let sinks = verify::sinks_of(&mut sessions.target).await;
        let owns_target = sinks.iter().all(|sink| *sink == pipeline.sink.name)
            && !large_objects::are_used_by(&mut sessions.target, &others).await?;

        self.set_counters(&mut sessions, scope).await?;
        self.copy_large_objects(&mut sessions, scope, &options, marker, owns_target).await?;
        self.check_foreign_keys(&mut sessions.target, &copies, is_live).await?;
        self.refresh_statistics(&mut sessions.writer, &copies).await?;
        drop(sessions);
        self.refuse_changes(pipeline, offset).await?;
        self.verify(pipeline, scope, &options, marker.large_objects.is_some() && !is_live).await?;
        self.warn_of_hidden_triggers(pipeline).await?;
        // An object of another kind may depend on one that is created after the sink has stopped.
        rejected.retain(|object| is_essential(object));
        self.refuse_rejected(&rejected).await
    }

    /// Creates the schema objects that `highwater replicate` deferred until `stage`. Returns the
    /// names of the objects that the target database rejected.
    pub(super) async fn finish_schema(
        &self,
        pipeline: &Pipeline,
        stage: Stage,
    ) -> Result<Vec<String>, CliError> {
        match Schema::of(
            [&self.source, &self.target],
            [&pipeline.source.config, &pipeline.sink.config],
        ) {
            Some(schema) => schema.finish(stage).await,
            None => Ok(Vec::new()),
        }
    }

    async fn set_counters(
        &self,
        sessions: &mut Sessions,
        scope: Scope<'_>,
    ) -> Result<(), CliError> {
        let Sessions { source, target, writer } = sessions;
        let (mut count, mut source_grants, mut target_grants) = (0, Vec::new(), Vec::new());
        let reading =
            if source.engine == Engine::Postgres { "SELECT ON SEQUENCE" } else { "SELECT ON" };
        let writing = match target.engine {
            Engine::Postgres => "SELECT, UPDATE ON SEQUENCE",
            Engine::MySql => "SELECT, INSERT, ALTER ON",
        };
        for gap in counter_gaps(source, target, scope).await? {
            match gap {
                CounterGap::Behind { object, statement, .. } => match writer.rows(&statement).await
                {
                    Err(error) if error.cause == Cause::Denied => target_grants.push(object),
                    set => count += set.map(|_| 1)?,
                },
                CounterGap::Unreadable { role: "source", object } => source_grants.push(object),
                CounterGap::Unreadable { object, .. } => target_grants.push(object),
                // The verification has a note about it.
                CounterGap::Missing { .. } => {}
            }
        }
        let mut remedy = String::new();
        for (role, database, privileges, objects) in
            [("source", source, reading, source_grants), ("target", target, writing, target_grants)]
        {
            if !objects.is_empty() {
                let user = grantee(database).await?;
                let grant = |object| format!("GRANT {privileges} {object} TO {user};");
                let grants: Vec<_> = objects.iter().map(grant).collect();
                remedy += &format!("\n    -- in the {role}\n{}", indented(&grants));
            }
        }
        if !remedy.is_empty() {
            let what = "the user may not read or set some sequences";
            return Err(CliError::new(Exit::Denied, REFUSED, what)
                .remedy(format!("run this SQL as an administrator, then {RETRY}{remedy}")));
        }
        self.say("sequences", &format!("{count} set"))
    }

    async fn copy_large_objects(
        &self,
        Sessions { source, target, writer }: &mut Sessions,
        scope: Scope<'_>,
        options: &CopyOptions,
        marker: &mut Marker,
        mut may_replace: bool,
    ) -> Result<(), CliError> {
        if source.engine != Engine::Postgres || target.engine != Engine::Postgres {
            return Ok(());
        }
        if marker.is_final() {
            let copied = marker.large_objects.as_ref();
            if copied == Some(&large_objects::fingerprint(source).await?) {
                return self.say("large objects", "unchanged in the source");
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
        let copied = match large_objects::copy(source, target, writer, &selection, may_replace)
            .await
        {
            Err(error) if error.exit == Exit::Denied => {
                return Err(error.remedy(format!(
                    "use the owner of the large objects in the URLs, or GRANT SELECT ON LARGE OBJECT for each; then {RETRY}"
                )));
            }
            copied => copied?,
        };
        marker.large_objects = Some(copied.fingerprint);
        self.say("large objects", &format!("{} of {total} copied", copied.written))
    }

    /// Searches the target database for rows that violate a foreign key. Such rows can exist
    /// because the sink may write with foreign key checks disabled.
    async fn check_foreign_keys(
        &mut self,
        target: &mut Database,
        copies: &[TableName],
        is_live: bool,
    ) -> Result<(), CliError> {
        let (keys, mut names, mut queries) =
            (target.foreign_keys(copies).await?, Vec::new(), Vec::new());
        for key in &keys {
            if target.rows(&format!("{} LIMIT 1", key.violations)).await?.is_empty() {
                continue;
            }
            let name = format!("{} of {}", key.name, key.table);
            if key.is_validated {
                names.push(name);
                queries.push(format!("{};", key.violations));
            } else {
                self.warn(&format!("rows violate the foreign key {name}, which is NOT VALID"));
            }
        }
        if !names.is_empty() {
            let repair = if is_live {
                "Correct them there"
            } else {
                "Correct them in the source, or copy both tables again with highwater snapshot if the source is right"
            };
            return Err(refused(
                &format!("rows of the target violate the foreign key {}", names.join(", and ")),
                format!(
                    "these queries list the rows in the target. {repair}; then {RETRY}\n{}",
                    indented(&queries)
                ),
            ));
        }
        self.say("foreign keys", &format!("{} checked", keys.len()))
    }

    async fn refresh_statistics(
        &mut self,
        writer: &mut WritableSession,
        copies: &[TableName],
    ) -> Result<(), CliError> {
        let (engine, mut skipped) = (self.target.engine, Vec::new());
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
            self.warn(&format!("the owner must run ANALYZE on {}", listed(&skipped)));
        }
        self.say("statistics", &format!("{} tables analyzed", copies.len() - skipped.len()))
    }

    async fn verify(
        &mut self,
        pipeline: &Pipeline,
        scope: Scope<'_>,
        options: &CopyOptions,
        has_copied_large_objects: bool,
    ) -> Result<(), CliError> {
        let addresses = [self.source.address(), self.target.address()];
        let comparison =
            Comparison::of(addresses, scope, options, &mut output::Progress::new()).await?;
        if let Err(error) = comparison.outcome(Some(pipeline), scope.tables, false) {
            output::note(&comparison.text(false));
            // The connector knows why it does not capture a table.
            print_new_warnings(self.api, &pipeline.source.name, &HashSet::new()).await;
            return Err(error);
        }
        // The source connector captures neither of these, and the earlier steps have made them equal.
        let (mut source, mut target) = (self.connect_source().await?, self.connect_target().await?);
        let gaps = counter_gaps(&mut source, &mut target, scope).await?;
        if gaps.iter().any(|gap| matches!(gap, CounterGap::Behind { .. })) {
            return Err(self.still_written(pipeline, "a sequence").await);
        }
        if has_copied_large_objects
            && comparison.notes.iter().any(|note| note.kind == NoteKind::LargeObject)
        {
            return Err(self.still_written(pipeline, "a large object").await);
        }
        for report in &comparison.reports {
            let hidden = report.ignored_columns.iter();
            for column in hidden.filter(|name| options.ignores(&report.source, name)) {
                self.warn(&format!(
                    "the target lacks the values of {}.{column}, which the pipeline excludes or masks",
                    report.source
                ));
            }
        }
        comparison.notes.iter().for_each(|note| self.warn(&note.what));
        comparison.outcome(Some(pipeline), scope.tables, self.arguments.strict)?;
        self.say("verify", &format!("{} tables are equal", comparison.reports.len()))
    }
}

/// Returns the connection's current user, in the syntax of a `GRANT` statement.
pub(super) async fn grantee(database: &mut Database) -> Result<String, CliError> {
    let engine = database.engine;
    let user = database.value("SELECT CURRENT_USER").await?;
    Ok(match user.rsplit_once('@').filter(|_| engine == Engine::MySql) {
        Some((user, host)) => format!("{}@{}", engine.quoted(user), engine.quoted(host)),
        None => engine.quoted(&user),
    })
}

/// Joins the first few table names with commas, followed by a count of the remaining tables.
fn listed(tables: &[&TableName]) -> String {
    let mut names: Vec<_> = tables.iter().take(NAMED_TABLES).map(ToString::to_string).collect();
    let others = tables.len() - names.len();
    names.extend((others > 0).then(|| format!("and {others} more tables")));
    printable(names.join(", ").as_bytes())
}
