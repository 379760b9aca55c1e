//! Keeps the sink from writing to a target that `highwater cutover` has released to applications.
//!
//! The decisions are in [`crate::shared::protection`].

use std::time::SystemTime;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART;
use highwater_pipeline_traits::kind::CUTOVER_REFUSED;
use highwater_pipeline_traits::text::shell_word;

use super::Target;
use crate::error::{Result, SinkError, stop};
use crate::shared::protection::statements::{self, ListedSinks};
use crate::shared::protection::{KEEP_PROMOTED, OwnCutover, Protection};
use crate::shared::sql::bookkeeping::OFFSETS;
use crate::shared::sql::{Statement, literal};

impl Target {
    /// Returns the schema of the sink's own tables.
    pub(crate) async fn default_schema(&mut self) -> Result<String> {
        let sql = statements::default_schema_query(self.engine());
        Ok(self.query(sql).await?.concat().concat())
    }

    /// Reads the cut-overs that are recorded in a schema.
    pub(crate) async fn protection(&mut self, schema: &str) -> Result<Protection> {
        let engine = self.engine();
        let mut rows = self.query(&statements::existence_query(engine, &literal(schema))).await?;
        if !rows.is_empty() {
            rows =
                self.query(&statements::rows_query(engine, schema, ListedSinks::CutOver)).await?;
        }
        Ok(Protection::parse(engine, schema, rows))
    }

    /// Fails if a cut-over has permanently stopped this connector. Call it before the first claim.
    ///
    /// While `highwater cutover --apply-changes` runs, returns the offset of the first record that
    /// the sink must not apply.
    pub(crate) async fn refuse_live_target(&mut self, has_new_topic: bool) -> Result<Option<i64>> {
        let sink = self.connector.clone();
        let schema = self.default_schema().await?;
        let protection = self.protection(&schema).await?;

        match protection.own_cutover(&sink) {
            OwnCutover::Applying(until) if !has_new_topic => return Ok(Some(until)),
            // A sink that has already run stays exempt from other sinks' cut-overs of an older release.
            OwnCutover::None if protection.lacks_exemption_row(&sink) => {
                let sql = format!("SELECT 1 FROM {OFFSETS} WHERE connector = {}", literal(&sink));
                let has_run = !self.query(&sql).await?.is_empty();
                self.execute(protection.first_exemption(&sink, has_run)).await?;
            }
            OwnCutover::None => {}
            _ if protection.is_promoted(&sink) => {
                let what = "a promotion has stopped this destination, so applications may be using the target";
                self.use_grant(&protection, what, KEEP_PROMOTED).await?;
            }
            _ => {
                let what = "a cut-over has stopped this destination, so applications may be using the target";
                let advice = "run highwater cutover with --finish or --apply-changes";
                self.use_grant(&protection, what, advice).await?;
            }
        }
        Ok(None)
    }

    /// Exempts this sink from a schema's cut-overs if an operator has allowed that. Otherwise fails
    /// with the cause `what`. `advice` is the remedy that keeps the target's rows.
    pub(crate) async fn use_grant(
        &mut self,
        protection: &Protection,
        what: &str,
        advice: &str,
    ) -> Result<()> {
        if !protection.has_grant(SystemTime::now()) {
            return Err(live_target_error(protection, what, advice));
        }
        tracing::warn!(
            connector = self.connector,
            "an operator allows an overwrite, although {what}"
        );
        self.run_all(protection.use_of_grant(&self.connector)).await
    }

    pub(crate) async fn run_all(&mut self, statements: Vec<String>) -> Result<()> {
        let statements: Vec<_> = statements.into_iter().map(Statement::from).collect();
        self.run(&statements).await.map(drop)
    }
}

fn live_target_error(protection: &Protection, what: &str, advice: &str) -> SinkError {
    let remedy = advice!(
        "{advice}; or, to let the source replace the applications' rows, run highwater allow-overwrite \
         TARGET_URL --confirm {}, and then {RESTART}",
        shell_word(&protection.confirmation_code())
    );
    stop(CUTOVER_REFUSED, what, remedy)
}
