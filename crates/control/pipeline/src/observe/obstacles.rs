//! Collects the obstacles in a file's source and targets, so that one attempt shows them all.

use highwater_cdc::rules::SourceCatalog;
use highwater_connector::{FindingCause, advice};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::REJECTED;
use serde_json::json;

use super::checks::Checks;
use crate::plan::changes::Changes;
use crate::plan::unmet_needs::UnmetNeeds;
use crate::source::replica_identity::{MissingIdentities, may_lack_identity};

/// The failed checks of one file.
#[derive(Default)]
pub(super) struct FileObstacles(Vec<CommandError>);

impl FileObstacles {
    /// Adds a target's error. Fails unless more targets may be checked: a wrong password must not be
    /// tried for each of them (rule R8).
    pub(super) fn add_target(&mut self, error: CommandError) -> Result<(), CommandError> {
        let may_continue = error.code == REJECTED;
        self.0.push(error);
        if may_continue { Ok(()) } else { std::mem::take(self).refuse() }
    }

    /// Fails with one error that has every obstacle and its remedy.
    pub(super) fn refuse(mut self) -> Result<(), CommandError> {
        // The error has the first one's code, which must not start a change of the source too early.
        self.0.sort_by_key(may_lack_identity);
        let [first, _, ..] = &self.0[..] else { return self.0.pop().map_or(Ok(()), Err) };

        let mut what = format!("the pipeline has {} obstacles", self.0.len());
        let mut remedy = advice!("remove each obstacle");
        for (number, obstacle) in (1..).zip(&self.0) {
            what += &format!("\n  ({number}) {}", obstacle.what);
            remedy += advice!("\n  ({number}) {}", obstacle.remedy);
        }
        let mut error = CommandError::unchanged(first.exit, &first.code, what).remedy(remedy);
        error.details.lacks_old_rows = first.details.lacks_old_rows;
        error.details.tables_without_old_rows =
            self.0.iter().flat_map(|it| it.details.tables_without_old_rows.clone()).collect();
        Err(error)
    }
}

impl Checks<'_> {
    /// Begins the list with the source's error. Fails with it if the targets cannot be judged.
    pub(super) async fn source_obstacle(
        &self,
        mut error: CommandError,
        changes: &Changes<'_>,
        has_login: bool,
    ) -> Result<FileObstacles, CommandError> {
        error = self.located(&self.wanted.source, error);
        let cause = changes.form.and_then(|form| form.kind().cause_of(&error.code));
        let is_prerequisite = matches!(cause, None | Some(FindingCause::TableUnusable));
        if !(has_login && is_prerequisite && error.details.lists_source_findings) {
            return Err(error);
        }

        if let Ok(Some(missing)) = self.missing_identities(changes, &[]).await {
            error = missing.offer(error);
        }
        Ok(FileObstacles(vec![error]))
    }

    /// Adds one obstacle for everything that the destinations need and the source does not log.
    pub(super) async fn add_unmet_needs(
        &self,
        obstacles: &mut FileObstacles,
        changes: &Changes<'_>,
        unmet: &UnmetNeeds,
    ) {
        let Some(mut error) = unmet.error(self.wanted.spec) else { return };

        if error.details.lacks_old_rows
            && let Ok(Some(missing)) = self.missing_identities(changes, &unmet.alterable()).await
        {
            error = missing.offer(error);
        } else {
            // Another engine has no replica identities to offer.
            error.details.lacks_old_rows = false;
        }
        obstacles.0.push(error);
    }

    /// Offers the replica identities that would end a target's error, if all of them are safe.
    pub(super) async fn with_identity_offer(
        &self,
        mut error: CommandError,
        changes: &Changes<'_>,
    ) -> CommandError {
        let tables = std::mem::take(&mut error.details.tables_without_old_rows);
        if !tables.is_empty()
            && let Ok(Some(catalog)) = self.rule_catalog(&changes.source.after).await
            && tables.iter().all(|table| has_safe_statement(&catalog, table))
            && let Ok(Some(missing)) = self.missing_identities(changes, &tables).await
        {
            error.details.lacks_old_rows = true;
            error.details.tables_without_old_rows = tables;
            return missing.offer(error);
        }
        error
    }

    /// Sets the missing replica identities, if the source's user may. Returns true if it has set any.
    /// `failure` is the error of the file's checks.
    pub(crate) async fn set_identities(
        &self,
        changes: &Changes<'_>,
        failure: Option<&CommandError>,
    ) -> Result<bool, CommandError> {
        let operator = self.context.api.operator();
        let mut tables = Box::pin(self.unmet_needs(changes)).await?.alterable();
        if let Some(error) = failure {
            tables.extend_from_slice(&error.details.tables_without_old_rows);
        }

        let missing = self.missing_identities(changes, &tables).await?;
        let Some(missing) = missing else { return Ok(false) };
        if !missing.can_be_set() {
            operator.warn(&format!(
                "only their owner may set the replica identity of {}",
                missing.names()
            ));
            return Ok(false);
        }

        missing.set(operator).await?;
        Ok(true)
    }

    async fn missing_identities(
        &self,
        changes: &Changes<'_>,
        need_old_rows: &[String],
    ) -> Result<Option<MissingIdentities>, CommandError> {
        let config = &changes.source.after;
        MissingIdentities::find(self.endpoint(config)?, &json!(config), need_old_rows).await
    }
}

/// Returns true if a statement makes the source log the old rows of a table, or of a partitioned
/// table above it, and lets the application's updates continue (rule R8).
fn has_safe_statement(catalog: &SourceCatalog, table: &String) -> bool {
    let parents = catalog.parents.get(table).into_iter().flatten();
    let mut names = parents.chain([table]);
    names.any(|name| catalog.old_values.iter().any(|it| it.table == *name && it.sql.is_some()))
}
