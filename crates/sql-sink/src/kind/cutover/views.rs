//! Fills PostgreSQL's materialized views at the end of a cut-over.
//!
//! Their rows depend on the owner's row security and on the database's settings, which are copied last.

use highwater_control::error::CommandError;
use highwater_verify::{Cause, Database, Engine};

use super::SqlCutover;

/// Lists the views in the order of their creation, with whether each is populated.
const VIEWS: &str = "SELECT format('%I.%I', nspname, relname), relispopulated FROM pg_class c
    JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'm' ORDER BY c.oid";

/// Replaces the settings of Highwater's session with those that an application gets.
const SETTINGS: &str =
    "RESET TimeZone; RESET DateStyle; RESET IntervalStyle; RESET extra_float_digits;
    RESET bytea_output; RESET lc_monetary; RESET row_security";

impl SqlCutover<'_> {
    /// Refreshes the views that are populated in the source. Returns a name for each failure.
    pub(super) async fn refresh_views(&self) -> Result<Vec<String>, CommandError> {
        if [self.source.engine, self.target.engine] != [Engine::Postgres; 2] {
            return Ok(Vec::new());
        }
        let mut source = Database::connect(self.source.address(), "source", self.timeout).await?;
        let originals = source.rows(VIEWS).await?;
        if originals.is_empty() {
            return Ok(Vec::new());
        }
        let mut writer = self.target.connect_writable(self.timeout).await?;
        let names = writer.rows(VIEWS).await?.into_iter().filter_map(|row| row.into_iter().next());
        let mut waiting: Vec<_> =
            names.filter(|name| originals.iter().any(|row| *row == [name, "t"])).collect();
        // A view that reads an unpopulated one fails until that one has been refreshed.
        loop {
            let mut failures = Vec::new();
            for name in &waiting {
                match writer.rows(&format!("{SETTINGS}; REFRESH MATERIALIZED VIEW {name}")).await {
                    Err(error) if error.cause == Cause::Connection => return Err(error.into()),
                    Err(error) => failures.push((name.clone(), error.what)),
                    Ok(_) => {}
                }
            }
            if failures.len() == waiting.len() {
                for (name, cause) in &failures {
                    self.warn_once(&format!("materialized view {name} was not refreshed: {cause}"));
                }
                return Ok(waiting
                    .iter()
                    .map(|name| format!("rows of materialized view {name}"))
                    .collect());
            }
            waiting = failures.into_iter().map(|(name, _)| name).collect();
        }
    }
}
