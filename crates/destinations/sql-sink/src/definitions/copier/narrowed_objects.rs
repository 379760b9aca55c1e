//! Completes a *narrowed* copy at its cut-over. Such a copy has excluded or masked columns, and gets
//! every definition that involves none of them.
//!
//! Its tables follow the source as those of any copy do. Its other objects are chosen as a shaped copy's are.

use highwater_database::ReadOnlySession;

use super::{Copier, ShapedObjects, Stage, trial};
use crate::definitions::model::{DefinitionCatalog, Omission};
use crate::definitions::runner::DdlRunner;
use crate::definitions::text::mentions;
use crate::error::Result;

impl Copier {
    /// Makes the copier give a narrowed copy the objects around its tables.
    pub(crate) fn with_narrowed_objects(self, narrowed_objects: Option<ShapedObjects>) -> Self {
        Self { narrowed_objects, ..self }
    }

    /// Lets the copy compute the generated columns that read no hidden column.
    pub(super) fn regenerate_visible(&self, source: &mut DefinitionCatalog) {
        let Some(objects) = &self.narrowed_objects else { return };
        for table in &mut source.tables {
            let hidden = objects.hidden_columns.get(&table.name).map_or(&[][..], Vec::as_slice);
            for column in &mut table.columns {
                column.is_regenerated = !hidden.contains(&column.name)
                    && !hidden.iter().any(|name| mentions(&column.generated, name));
            }
        }
    }

    /// Creates the objects that are due at `stage`, and returns those that are left out.
    ///
    /// No pass may be open. It would claim the objects, and later replace them with the source's text,
    /// which can have a hidden value.
    pub(super) async fn create_narrowed(
        &self,
        runner: &mut DdlRunner<'_>,
        session: &mut ReadOnlySession,
        stage: Stage,
    ) -> Result<Vec<Omission>> {
        let Some(objects) = &self.narrowed_objects else { return Ok(Vec::new()) };
        // `others` has the objects of the whole source, although no table is named.
        let others = self.source(&[]).await?.others;
        let owners = Box::pin(self.review_owners(runner, session)).await?;

        let planned = self.follow_objects(runner, session, objects, &others, &owners, stage);
        let mut script = Box::pin(planned).await?;
        if stage == Stage::Cutover {
            script.after.append(&mut script.at_cutover);
        }

        runner.create_all(std::mem::take(&mut script.after)).await?;
        Box::pin(trial::try_postponed(runner, &script.at_cutover)).await?;
        Ok(script.all_omissions())
    }
}
