//! Rebuilds the MySQL tables of a full copy while the source is written, so that a cut-over need not.

use std::collections::BTreeSet;

use highwater_connector::ConnectorError;

use super::Copier;
use crate::definitions::runner::DdlRunner;
use crate::definitions::{CopyLevel, Omission, Stage, shared_engine};
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::target::Target;
use crate::shared::types::Engine;

impl Copier {
    fn has_rebuilds(&self) -> bool {
        shared_engine(&self.settings) == Some(Engine::MySql)
            && self.settings.schema_copy.level == CopyLevel::Full
    }

    /// Runs [`Self::finish`] for a running sink, and then [`Self::rebuild_tables`].
    pub(crate) async fn finish_and_rebuild(&self) -> Result<Vec<Omission>, ConnectorError> {
        let omissions = Box::pin(self.finish(Stage::CaughtUp)).await?;

        // A rehearsal or a cut-over tries a rejected rebuild again, and reports it.
        let mut is_altered = false;
        Box::pin(self.rebuild_tables(|_| is_altered = true)).await?;
        if is_altered { Box::pin(self.finish(Stage::CaughtUp)).await } else { Ok(omissions) }
    }

    /// Gives the tables their final form, and calls `report` for each altered one. Returns the
    /// rejected changes. The target must have caught up.
    pub(crate) async fn rebuild_tables(
        &self,
        report: impl FnMut(&TableName),
    ) -> Result<Vec<Omission>> {
        if !self.has_rebuilds() {
            return Ok(Vec::new());
        }

        let mut target = Target::connect(&self.settings).await?;
        let mut runner = DdlRunner::new(&mut target, &self.settings);
        runner.lock(true).await?;

        if let Some(mut pass) = self.begin_pass(&mut runner, Stage::CaughtUp).await? {
            let mut source = self.source_session().await?;
            pass.rebuild_tables(&mut runner, &mut source).await?.iter().for_each(report);
            pass.end(&mut runner).await?;
        }
        runner.unlock().await?;
        Ok(runner.rejected)
    }

    /// Lists the tables that a cut-over would rebuild now.
    pub(crate) async fn pending_rebuilds(&self) -> Result<BTreeSet<TableName>> {
        let mut tables = BTreeSet::new();
        if !self.has_rebuilds() {
            return Ok(tables);
        }

        let mut target = Target::connect(&self.settings).await?;
        let mut runner = DdlRunner::new(&mut target, &self.settings);
        runner.lock(true).await?;

        if let Some(pass) = self.begin_pass(&mut runner, Stage::CaughtUp).await? {
            tables = pass.pending_rebuilds();
            pass.end(&mut runner).await?;
        }
        runner.unlock().await?;
        Ok(tables)
    }
}
