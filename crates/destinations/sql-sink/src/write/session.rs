//! Defines `WriteSession`, which every part of the writer receives to reach the target.

use std::sync::Arc;

use highwater_connector::{Retry, SinkContext};
use highwater_sink_task::Rebuilds;

use crate::definitions::{CreationStore, Obstacles};
use crate::error::{Result, SinkError};
use crate::shared::record::{Shape, TableName};
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, SnapshotKeys, Statement, Table};
use crate::shared::target::{StateChange, Target};
use crate::shared::types::Engine;

const SAVE: &str = "SAVEPOINT attempt";
const UNDO: &str = "ROLLBACK TO SAVEPOINT attempt";
const RELEASE: &str = "RELEASE SAVEPOINT attempt";

/// A writer's connection to the target, with the settings and the services of its task.
pub(crate) struct WriteSession {
    pub(super) target: Target,
    pub(super) settings: Arc<Settings>,
    pub(super) context: Arc<dyn SinkContext>,
    pub(super) rebuilds: Arc<Rebuilds>,
}

impl WriteSession {
    pub(super) fn engine(&self) -> Engine {
        self.settings.engine()
    }

    /// Returns the SQL fragments that track which rows a snapshot has delivered, or `None` if the
    /// rows have no identity.
    pub(super) fn snapshot_keys(&self, binding: &Binding) -> Option<SnapshotKeys> {
        SnapshotKeys::of(self.engine(), &self.settings.connector, binding)
    }

    /// Returns the target's records of the definitions that Highwater has created.
    pub(super) fn schema_store(&mut self) -> CreationStore<'_> {
        CreationStore { target: &mut self.target, connector: &self.settings.connector }
    }

    /// Reads the definitions that Highwater has created for a table, if there can be any.
    pub(super) async fn obstacles(&mut self, table: &TableName) -> Result<Option<Obstacles<'_>>> {
        Obstacles::read(&mut self.target, &self.settings, table).await
    }

    /// Returns true if a query returns at least one row.
    pub(super) async fn finds_row(&mut self, sql: &str) -> Result<bool> {
        Ok(!self.target.query(sql).await?.is_empty())
    }

    pub(super) async fn has_rows(&mut self, table: &Table) -> Result<bool> {
        let sql = format!("SELECT 1 FROM {} LIMIT 1", table.rows(self.engine()));
        self.finds_row(&sql).await
    }

    /// Returns true if the target's bookkeeping shows that the sink has written a shape's table.
    pub(super) async fn has_written(&mut self, shape: &Shape) -> Result<bool> {
        Ok(self.target.remembers(&shape.table).await?
            || self.target.copy_state(&shape.copy_name().table).await?.is_written)
    }

    /// Records in the target that the sink writes a table.
    pub(super) async fn register(&mut self, shape: &Shape) -> Result<()> {
        let name = &shape.table;
        let Some(source) = &shape.source else {
            return self.target.note(shape, StateChange::Written).await;
        };

        if self.settings.deletes_rows() {
            return self.target.reserve(name, source).await;
        }

        // The table will not be empty at the next start, when it could be taken for the source.
        if self.settings.checks_source
            && let Some(provenance) = &shape.provenance
            && self.target.is_namesake(name, provenance).await?
        {
            return self.target.remember(name, source).await;
        }

        self.target.note(shape, StateChange::Written).await
    }

    /// Suspends foreign keys if the settings and the user's privileges allow that.
    pub(super) async fn suspend_foreign_keys(&mut self) -> Result<bool> {
        Ok(self.settings.suspends_foreign_keys && self.target.suspend_foreign_keys().await?)
    }

    /// Runs `statements` atomically. If the target rejects one, all are rolled back and the
    /// target's error is returned.
    pub(super) async fn try_statements(
        &mut self,
        statements: &[String],
    ) -> Result<Option<SinkError>> {
        let mut all = vec![Statement::from(SAVE.to_owned())];
        all.extend(statements.iter().cloned().map(Statement::from));
        all.push(RELEASE.to_owned().into());

        match self.target.run(&all).await {
            Ok(_) => Ok(None),
            Err(error) if error.retry == Retry::Never => {
                let undo = [UNDO, RELEASE].map(|sql| Statement::from(sql.to_owned()));
                self.target.run(&undo).await?;
                Ok(Some(error))
            }
            Err(error) => Err(error),
        }
    }
}
