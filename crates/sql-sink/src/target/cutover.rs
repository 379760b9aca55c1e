//! Keeps the sink from writing to a target that `highwater cutover` has released to applications.
//!
//! That command records its phase as JSON, in the row of `highwater_tables` named `=cutover`.

use serde_json::Value;

use highwater_connector::remedy::RESTART;

use super::Target;
use super::checkpoint::TABLES;
use crate::error::{Result, stop};
use crate::sql::literal;

/// The phases of a cut-over in which the sink must not write.
const RELEASED: [&str; 4] = ["stopped", "reopened", "done", "removing"];

impl Target {
    /// Fails if a cut-over has permanently stopped this connector.
    ///
    /// While `highwater cutover --apply-changes` runs, returns the offset of the first record that
    /// the sink must not apply.
    pub(crate) async fn refuse_live_target(&mut self) -> Result<Option<i64>> {
        let row = format!("target_table = '=cutover' AND connector = {}", literal(&self.connector));
        let stored = self.query(&format!("SELECT source_name FROM {TABLES} WHERE {row}")).await?;
        let marker: Value = serde_json::from_str(&stored.concat().concat()).unwrap_or_default();
        if !RELEASED.iter().any(|phase| marker["phase"] == *phase) {
            return Ok(marker["until"].as_i64().filter(|_| marker["phase"] == "applying"));
        }
        Err(stop(
            "CUTOVER_REFUSED",
            "a cut-over has stopped this connector, so applications may be using the target",
            format!(
                "run highwater cutover with --finish or --apply-changes; or, to let the source \
                 overwrite the target again, run DELETE FROM {TABLES} WHERE {row} in the target, \
                 and then {RESTART}"
            ),
        ))
    }
}
