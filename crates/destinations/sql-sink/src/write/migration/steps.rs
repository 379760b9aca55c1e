//! Runs one step of a schema change, and recovers if the table's data prevents it.

use highwater_connector::Retry;

use super::SchemaEditor;
use super::drops::hold_rows;
use super::postponed::postpone_blocked;
use crate::error::{Cause, Result, SinkError, code};
use crate::shared::evolve::{EvolutionPlanner, EvolutionStep, TableMapping};
use crate::write::removal::{check_emptying, empty_table, with_key_removals};
use crate::write::session::WriteSession;
use crate::write::tables::MappingStore;

/// Runs a step that `planner` has chosen.
pub(super) struct StepRunner<'a> {
    pub(super) session: &'a mut WriteSession,
    pub(super) mappings: &'a mut MappingStore,
    pub(super) editor: &'a mut SchemaEditor,
    pub(super) planner: &'a EvolutionPlanner<'a>,
}

impl StepRunner<'_> {
    /// Runs a step and records it in `mapping`. It may instead remove an obstacle and record nothing,
    /// so that the step is planned again.
    pub(super) async fn run(
        &mut self,
        step: &EvolutionStep,
        mapping: &mut TableMapping,
    ) -> Result<()> {
        if postpone_blocked(self.session, self.planner, step, mapping).await? {
            return Ok(());
        }

        let table = self.planner.table;
        let sql = step.sql(self.planner);

        // This step is a query. If the column already has values, they may be wrong until a snapshot.
        if let EvolutionStep::Inspect { id, name } = step {
            self.editor.accept_values(self.session, table, name).await?;
            if self.session.finds_row(&sql).await? {
                mapping.unfilled.push(id.clone());
            }
        } else if let Err(error) = self.editor.alter(self.session, &sql).await {
            if error.retry == Retry::Never {
                // The statement of a previous task may have completed meanwhile.
                let current = self.session.target.described(&mapping.table).await?;
                if current.columns != table.columns
                    || self.editor.remove_blockers(self.session, table, &sql).await?
                {
                    return Ok(());
                }
            }
            return self.recover(step, mapping, error).await;
        }

        step.record(mapping);
        Ok(())
    }

    /// Handles a step that the target has rejected with `error`.
    async fn recover(
        &mut self,
        step: &EvolutionStep,
        mapping: &mut TableMapping,
        error: SinkError,
    ) -> Result<()> {
        let EvolutionPlanner { settings, shape, identity, .. } = *self.planner;
        let sql = step.sql(self.planner);
        let is_about_values = error.code == code::RECORD && settings.is_exact_copy();

        match step {
            // Partitions with keys of their own can have equal keys.
            EvolutionStep::AddKey { .. } if is_about_values && identity.partition.is_some() => {
                mapping.key = shape.key_ids();
                Ok(())
            }
            // A view may be the reason why the old table's copy was kept.
            EvolutionStep::Drop { name }
                if mapping.is_surplus(name)
                    && !mapping.is_prepared
                    && error.retry == Retry::Never =>
            {
                tracing::warn!(
                    "table {} keeps columns of the source table that had its name before, because {}; \
                     to remove the first of them, drop what depends on it and run: {sql}",
                    mapping.table,
                    error.what
                );
                mapping.drops_inherited = false;
                Ok(())
            }
            EvolutionStep::AddKey { .. } | EvolutionStep::Retype { .. }
                if is_about_values && identity.is_trail =>
            {
                self.run_without_values(step, mapping).await
            }
            _ => Err(self.refusal(step, error, &sql).await),
        }
    }

    /// Discards a column's values or all rows, and then retries a change of its type or of the key.
    ///
    /// The source connector takes a new snapshot after such a change. Until then, the target table
    /// is reported as incomplete.
    async fn run_without_values(
        &mut self,
        step: &EvolutionStep,
        mapping: &mut TableMapping,
    ) -> Result<()> {
        let EvolutionPlanner { shape, identity, table, .. } = *self.planner;

        if mapping.is_adopted {
            let occasion = format!("{} {}", mapping.id, identity.revision);
            let held = TableMapping::held(&mapping.wanted, &occasion);
            hold_rows(self.session, self.mappings, self.editor, held, table, "TRUE").await?;
        }

        mapping.unfilled.push(mapping.id.clone());
        self.mappings.store(self.session, mapping).await?;

        let statements = match step.without_values(self.planner) {
            Some(statements) => statements,
            None => {
                check_emptying(self.session, shape, table).await?;
                empty_table(self.session, shape, table).await?;
                vec![step.sql(self.planner)]
            }
        };
        for sql in statements {
            if let Err(error) = self.editor.alter(self.session, &sql).await {
                return Err(self.refusal(step, error, &sql).await);
            }
        }

        step.record(mapping);
        Ok(())
    }

    /// Returns the error for a statement `sql` that the target rejected.
    ///
    /// If foreign keys use the affected columns, the error's remedy is to drop those foreign keys.
    /// Running the statement manually would fail too.
    async fn refusal(
        &mut self,
        step: &EvolutionStep,
        mut error: SinkError,
        sql: &str,
    ) -> SinkError {
        let table = self.planner.table;
        // PostgreSQL's message does not name the view.
        if error.cause == Cause::DependentObjects
            && let EvolutionStep::Retype { name, .. } | EvolutionStep::Drop { name } = step
            && let Ok(users) = self.session.schema_store().user_dependents(&table.name, name).await
            && !users.is_empty()
        {
            error.what = format!("{} ({})", error.what, users.join(", "));
        }

        let error = self.editor.not_altered(error, sql);
        if error.retry == Retry::Backoff || !table.is_linked {
            return error;
        }

        let columns = match (step, &table.primary_key) {
            (EvolutionStep::Retype { name, .. } | EvolutionStep::Drop { name }, _) => {
                std::slice::from_ref(name)
            }
            (EvolutionStep::DropKey, Some((_, key))) => key,
            _ => return error,
        };
        let removals = self.session.target.foreign_key_removals(&table.name, columns, true).await;
        with_key_removals(error, &removals.unwrap_or_default())
    }
}
