//! Removes indexes, constraints and types from the target when they block a write or a schema
//! change. Only objects that Highwater copied from the source are removed.
//!
//! This module has no effect with `schema.copy=none`.

use highwater_connector::Retry;

use super::Entry;
use super::apply::Applier;
use crate::error::{Cause, Result, SinkError, code, retry};
use crate::evolve::Mapping;
use crate::record::{Action, Change};
use crate::schema::{Obstacles, Occasion, define};
use crate::settings::Level;
use crate::sql::Table;
use crate::types::Engine;

impl Applier {
    /// Applies changed definitions from the source's catalog to the target. The catalog is read if
    /// the polling interval has elapsed or `batch` contains a schema change.
    ///
    /// No transaction may be open.
    pub(super) async fn follow_schema(&mut self, batch: &[Entry]) -> Result<()> {
        let changes = batch.iter().filter(|it| !it.is_evolved).filter_map(|it| it.change.as_ref());
        let altered: Vec<_> = changes.filter(|change| change.action == Action::Alter).collect();
        let occasion = if altered.is_empty() { Occasion::Periodic } else { Occasion::Migration };
        let subjects: Option<Vec<_>> =
            altered.iter().map(|change| self.sole_subject(&change.shape).cloned()).collect();
        if let Some(subjects) = subjects.filter(|all| !all.is_empty()) {
            let Self { follower, target, settings, mappings, .. } = self;
            if !follower.is_check_needed(target, settings, subjects, mappings).await {
                return Ok(());
            }
        }
        if self.follower.check(&mut self.target, &self.settings, occasion).await? {
            self.forget_descriptions();
        }
        Ok(())
    }

    /// Forgets the cached types if columns may have been narrowed. Call it before a transaction and
    /// after [`Self::follow_schema`], whose own narrowing would otherwise fail the commit.
    pub(super) async fn notice_narrowing(&mut self) -> Result<()> {
        if self.follower.notice_narrowing(&mut self.target, &self.settings).await? {
            self.forget_descriptions();
        }
        Ok(())
    }

    /// Returns true if the target may have rejected `entry` because of a constraint or another
    /// definition that Highwater created.
    ///
    /// In that case the caller must abort the batch with `error`. [`Self::remove_obstacles`] then
    /// removes the definition.
    pub(super) async fn meets_obstacle(
        &mut self,
        entry: &Entry,
        error: &SinkError,
    ) -> Result<bool> {
        let (Some(binding), Some(Change { shape, action, .. })) = (&entry.binding, &entry.change)
        else {
            return Ok(false);
        };

        let name = &binding.table.name;
        let Some(mut obstacles) = Obstacles::read(&mut self.target, &self.settings, name).await?
        else {
            return Ok(false);
        };

        let names = shape.columns.iter().map(|column| column.name.as_str());
        let cells: Vec<_> = names.zip(action.row().into_iter().flatten()).collect();
        let statements = obstacles.of_row(&cells, error).await?;
        let lacks_partition = obstacles.is_partitioned() && error.cause == Cause::Check;
        // The command line may have changed the table since the sink described it.
        let is_outdated = self.target.described(name).await?.columns != binding.table.columns;
        let is_met = is_outdated || lacks_partition || !statements.is_empty();
        self.removals = if is_outdated {
            Some(Vec::new())
        } else {
            Some(statements).filter(|all| !all.is_empty())
        };
        Ok(is_met)
    }

    /// Tries to remove the target definition, such as a constraint, that made the writer fail with
    /// `error`.
    ///
    /// Returns a retryable error if the transaction should be attempted again, and otherwise
    /// `error`.
    pub(super) async fn remove_obstacles(&mut self, error: SinkError) -> SinkError {
        if self.settings.schema_copy.level == Level::None
            || ![code::RECORD, code::TABLE].contains(&error.code)
        {
            return error;
        }
        match self.loosen().await {
            Ok(true) => retry(
                code::INTERRUPTED,
                "the target's schema has followed the source's, so the transaction starts again",
            ),
            Err(lost) if lost.retry == Retry::Backoff => lost,
            _ => error,
        }
    }

    /// Rolls back the failed transaction, and updates or removes the target definitions that
    /// rejected it. Returns true if the transaction should be retried.
    async fn loosen(&mut self) -> Result<bool> {
        self.target.execute("ROLLBACK").await?;
        // The catalog is asked first, because it shows the exact change, such as a label's place.
        if self.follower.check(&mut self.target, &self.settings, Occasion::Failure).await? {
            return Ok(true);
        }
        let Some(statements) = self.removals.take() else { return Ok(false) };
        for sql in statements {
            tracing::warn!(
                connector = self.settings.connector,
                sql,
                "removing a definition that rejects a row of the source"
            );
            define(&mut self.target, self.settings.engine(), &sql, None).await?;
        }
        Ok(true)
    }

    /// Runs statements that drop objects which block a schema change. Returns true if at least one
    /// statement succeeded.
    pub(super) async fn remove(&mut self, statements: &[String]) -> Result<bool> {
        let mut has_removed = false;
        for sql in statements {
            let outcome = match self.settings.engine() {
                Engine::Postgres => self.alter(sql).await,
                Engine::MySql => {
                    let outcome = define(&mut self.target, Engine::MySql, sql, None).await;
                    outcome.and(self.target.execute("BEGIN").await.map(drop))
                }
            };
            match outcome {
                Err(error) if error.retry == Retry::Backoff => return Err(error),
                outcome => has_removed |= outcome.is_ok(),
            }
            self.follower.invalidate();
        }
        Ok(has_removed)
    }

    /// Drops objects that Highwater created, such as views, which may have blocked the DDL
    /// statement `sql`. Returns false if no such object is left.
    pub(super) async fn clear_way(&mut self, table: &Table, sql: &str) -> Result<bool> {
        let Some(mut obstacles) =
            Obstacles::read(&mut self.target, &self.settings, &table.name).await?
        else {
            return Ok(false);
        };
        for statements in obstacles.of_statement(sql).await? {
            if self.remove(&statements).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Turns a generated target column into an ordinary column, so that the sink can write the
    /// values that change records now contain. Applies only to columns that Highwater created.
    pub(super) async fn accept_values(&mut self, table: &Table, column: &str) -> Result<()> {
        let obstacles = Obstacles::read(&mut self.target, &self.settings, &table.name).await?;
        let statements =
            obstacles.map(|obstacles| obstacles.of_delivery(column)).unwrap_or_default();
        self.remove(&statements).await.map(drop)
    }

    /// Returns true if the sink may drop the target table. If so, first drops the dependent views
    /// and foreign keys that Highwater created.
    pub(super) async fn prepare_drop(&mut self, mapping: &Mapping, table: &Table) -> Result<bool> {
        let is_full = self.settings.schema_copy.level == Level::Full;
        let Some(mut obstacles) =
            Obstacles::read(&mut self.target, &self.settings, &table.name).await?
        else {
            return Ok(mapping.owns(table));
        };
        let mut copied = Table { is_linked: table.is_linked && !is_full, ..table.clone() };
        copied.columns.retain(|column| !obstacles.is_generated(&column.name));
        if !(Mapping { is_created: true, ..mapping.clone() }).owns(&copied) {
            return Ok(false);
        }
        let statements = obstacles.of_removal().await?;
        self.remove(&statements).await.map(|_| true)
    }
}
