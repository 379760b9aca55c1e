//! Runs the statements of a schema change, and follows the definitions in the source's catalog.
//!
//! An index, constraint, view or type can block a statement. The editor removes such an object only
//! if Highwater has copied it from the source, so it removes none with `schema.copy=none`.

use highwater_connector::Retry;

use crate::definitions::{CheckOccasion, Follower, define};
use crate::error::{Cause, Result, SinkError};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, TableName};
use crate::shared::settings::CopyLevel;
use crate::shared::sql::Table;
use crate::shared::sql::privileges::closed_to_web_roles;
use crate::shared::target::not_defined;
use crate::shared::types::Engine;
use crate::write::Entry;
use crate::write::session::WriteSession;
use crate::write::tables::TargetTables;

/// The writer's means of altering existing tables.
#[derive(Default)]
pub(crate) struct SchemaEditor {
    pub(crate) follower: Follower,
    /// The statements of the current schema change that PostgreSQL has not committed.
    statements: Vec<String>,
}

impl SchemaEditor {
    /// Begins a schema change. If `is_open` is true, it runs in the open PostgreSQL transaction.
    pub(crate) async fn begin(&mut self, session: &mut WriteSession, is_open: bool) -> Result<()> {
        // PostgreSQL cannot alter a table whose deferred constraints are pending.
        let sql = if is_open { "SET CONSTRAINTS ALL IMMEDIATE" } else { "BEGIN" };
        session.target.execute(sql).await?;

        self.statements.clear();
        Ok(())
    }

    /// Ends the schema change that [`Self::begin`] has begun.
    pub(crate) async fn end(&mut self, session: &mut WriteSession, is_open: bool) -> Result<()> {
        let sql = if is_open { "SET CONSTRAINTS ALL DEFERRED" } else { "COMMIT" };
        session.target.execute(sql).await?;
        Ok(())
    }

    /// Runs one statement of a schema change. A target transaction is open on return, even if the
    /// statement failed.
    pub(crate) async fn alter(&mut self, session: &mut WriteSession, sql: &str) -> Result<()> {
        let connector = &session.settings.connector;
        tracing::info!(connector, sql, "changing a table in the target");

        let engine = session.engine();
        let target = &mut session.target;
        if engine == Engine::MySql {
            // The statement commits the open transaction.
            let outcome = target.execute(sql).await;
            return outcome.and(target.execute("BEGIN").await).map(drop);
        }

        target.execute("SAVEPOINT step").await?;
        if let Err(error) = target.execute(closed_to_web_roles(sql)).await {
            if error.retry == Retry::Never {
                target.execute("ROLLBACK TO SAVEPOINT step").await?;
            }
            return Err(error);
        }

        self.statements.push(sql.to_owned());
        target.execute("RELEASE SAVEPOINT step").await?;
        Ok(())
    }

    /// Runs one statement, and returns the error of [`Self::not_altered`] if the target rejects it.
    pub(super) async fn alter_or_stop(
        &mut self,
        session: &mut WriteSession,
        sql: &str,
    ) -> Result<()> {
        self.alter(session, sql).await.map_err(|error| self.not_altered(error, sql))
    }

    /// Returns the error for a DDL statement that the target rejected. The error's remedy also
    /// lists the earlier statements of the schema change, because PostgreSQL rolls them back.
    pub(super) fn not_altered(&self, error: SinkError, sql: &str) -> SinkError {
        if error.retry == Retry::Backoff {
            return error;
        }

        let all: Vec<_> = self.statements.iter().map(String::as_str).chain([sql]).collect();
        not_defined(error, &all.join("; ")).caused_by(Cause::SchemaChange)
    }

    /// Applies changed definitions from the source's catalog to the target. The catalog is read if
    /// the polling interval has elapsed or `batch` contains a schema change.
    ///
    /// No transaction may be open.
    pub(crate) async fn follow_catalog(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        batch: &[Entry],
    ) -> Result<()> {
        let WriteSession { target, settings, .. } = session;
        let mappings = &tables.mappings;

        let changes = batch.iter().filter(|it| !it.is_evolved).filter_map(|it| it.change.as_ref());
        let altered: Vec<_> = changes.filter(|change| change.action == Action::Alter).collect();
        let occasion =
            if altered.is_empty() { CheckOccasion::Periodic } else { CheckOccasion::Migration };

        // A change that concerns only columns may not need a reading of the whole catalog.
        let subjects: Option<Vec<_>> =
            altered.iter().map(|change| mappings.sole_subject(&change.shape).cloned()).collect();
        if let Some(subjects) = subjects
            && !subjects.is_empty()
            && !self.follower.is_check_needed(target, settings, subjects, mappings.by_id()).await
        {
            return Ok(());
        }

        if self.follower.check(target, settings, occasion).await? {
            tables.forget_all();
        }
        Ok(())
    }

    /// Forgets the cached types if columns may have been narrowed. Call it before a transaction and
    /// after [`Self::follow_catalog`], whose own narrowing would otherwise fail the commit.
    pub(crate) async fn notice_narrowing(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
    ) -> Result<()> {
        if self.follower.notice_narrowing(&mut session.target, &session.settings).await? {
            tables.forget_all();
        }
        Ok(())
    }

    /// Runs statements that drop objects which block a schema change. Returns true if at least one
    /// statement succeeded.
    pub(crate) async fn remove_objects(
        &mut self,
        session: &mut WriteSession,
        statements: &[String],
    ) -> Result<bool> {
        let mut has_removed = false;
        for sql in statements {
            let outcome = match session.engine() {
                Engine::Postgres => self.alter(session, sql).await,
                Engine::MySql => {
                    let outcome = define(&mut session.target, Engine::MySql, sql, None).await;
                    outcome.and(session.target.execute("BEGIN").await.map(drop))
                }
            };

            match outcome {
                Ok(()) => has_removed = true,
                Err(error) if error.retry == Retry::Backoff => return Err(error),
                Err(_) => {}
            }
            self.follower.invalidate();
        }
        Ok(has_removed)
    }

    /// Drops objects that Highwater created, such as views, which may have blocked the DDL
    /// statement `sql`. Returns false if no such object is left.
    pub(super) async fn remove_blockers(
        &mut self,
        session: &mut WriteSession,
        table: &Table,
        sql: &str,
    ) -> Result<bool> {
        let Some(mut obstacles) = session.obstacles(&table.name).await? else { return Ok(false) };

        for statements in obstacles.of_statement(sql).await? {
            if self.remove_objects(session, &statements).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Turns a generated target column into an ordinary column, so that the sink can write the
    /// values that change records now contain. Applies only to columns that Highwater created.
    pub(super) async fn accept_values(
        &mut self,
        session: &mut WriteSession,
        table: &Table,
        column: &str,
    ) -> Result<()> {
        let Some(obstacles) = session.obstacles(&table.name).await? else { return Ok(()) };

        let statements = obstacles.of_delivery(column);
        self.remove_objects(session, &statements).await?;
        Ok(())
    }

    /// Drops a held table's foreign keys, which would act on its rows and restrict their parents. If
    /// the table `is_replaced`, its successor also needs the names of its indexes.
    pub(crate) async fn isolate(
        &mut self,
        session: &mut WriteSession,
        table: &TableName,
        is_replaced: bool,
    ) -> Result<()> {
        let Some(obstacles) = session.obstacles(table).await? else { return Ok(()) };

        let statements = obstacles.of_retirement(is_replaced);
        self.remove_objects(session, &statements).await?;
        Ok(())
    }

    /// Returns true if the sink may drop the target table. If so, first drops the dependent views
    /// and foreign keys that Highwater created.
    pub(super) async fn prepare_drop(
        &mut self,
        session: &mut WriteSession,
        mapping: &TableMapping,
        table: &Table,
    ) -> Result<bool> {
        let is_full = session.settings.schema_copy.level == CopyLevel::Full;
        let Some(mut obstacles) = session.obstacles(&table.name).await? else {
            return Ok(mapping.owns(table));
        };

        // The links and generated columns that Highwater has copied are no evidence of a user's data.
        let mut without_copied_parts =
            Table { is_linked: table.is_linked && !is_full, ..table.clone() };
        without_copied_parts.columns.retain(|column| !obstacles.is_generated(&column.name));
        let created = TableMapping { is_created: true, ..mapping.clone() };
        if !created.owns(&without_copied_parts) {
            return Ok(false);
        }

        let statements = obstacles.of_removal().await?;
        self.remove_objects(session, &statements).await?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::bad_record;

    #[test]
    fn the_remedy_repeats_the_statements_that_are_rolled_back() {
        let statements = vec!["ALTER TABLE t RENAME a TO b".to_owned()];
        let editor = SchemaEditor { statements, ..SchemaEditor::default() };

        let error = editor.not_altered(bad_record("a view needs it"), "ALTER TABLE t DROP c");

        assert!(error.remedy.contains("ALTER TABLE t RENAME a TO b; ALTER TABLE t DROP c"));
    }
}
