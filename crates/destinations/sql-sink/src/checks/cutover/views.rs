//! Fills PostgreSQL's materialized views at the end of a cut-over.
//!
//! Their rows depend on the owner's row security and on the database's settings, which are copied last.

use highwater_database::FORMAT_SETTINGS;
use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Cause, Database, Engine};

use super::SqlCutover;

/// Lists the populated views, each after those that it reads. The second column is true if the owner
/// of the view, or of a plain view inside it, may not read a relation.
///
/// `reads` has the relations in each view's query. `tree` follows them from each materialized view (`top`),
/// and `runs` stays true through plain views, whose queries run during the refresh. A view depends on more
/// relations than any view that it reads, which gives the order.
const POPULATED_VIEWS: &str = "WITH RECURSIVE reads AS (
        SELECT DISTINCT ev_class AS reader, c.oid AS relation, c.relkind = 'v' AS is_plain,
            c.relkind IN ('r', 'p', 'v', 'm') AND NOT has_any_column_privilege(v.relowner, c.oid, 'SELECT')
                AND concat(v.reloptions) !~ 'security_invoker' AS is_denied
        FROM pg_rewrite r JOIN pg_depend ON classid = r.tableoid AND objid = r.oid
        JOIN pg_class c ON refclassid = c.tableoid AND refobjid = c.oid JOIN pg_class v ON v.oid = ev_class
        WHERE ev_type = '1' AND c.oid <> ev_class),
    tree (top, relation, runs, fails) AS (SELECT oid, oid, true, false FROM pg_class WHERE relkind = 'm' AND relispopulated
        UNION SELECT top, reads.relation, runs AND is_plain, runs AND is_denied FROM tree JOIN reads ON reader = tree.relation)
    SELECT format('%I.%I', nspname, relname), bool_or(fails) FROM tree JOIN pg_class c ON c.oid = top
    JOIN pg_namespace n ON n.oid = relnamespace GROUP BY 1, top ORDER BY count(DISTINCT relation), top";

const ALL_VIEWS: &str = "SELECT format('%I.%I', schemaname, matviewname) FROM pg_matviews";

/// Returns the statements that replace the settings of Highwater's session with those that an
/// application gets.
fn default_settings() -> String {
    let names =
        FORMAT_SETTINGS.into_iter().map(|(name, _)| name).chain(["lc_monetary", "row_security"]);
    names.map(|name| format!("SET LOCAL {name} TO DEFAULT")).collect::<Vec<_>>().join("; ")
}

struct CopiedView {
    name: String,
    /// Whether a refresh would fail under the source's owners and privileges.
    is_denied: bool,
}

impl SqlCutover<'_> {
    /// Lists the target's views that are populated in the source, in the order of their refresh.
    async fn views(&self) -> Result<Vec<CopiedView>, CommandError> {
        if [self.source.engine, self.target.engine] != [Engine::Postgres; 2] {
            return Ok(Vec::new());
        }

        let mut source = Database::connect(self.source.address(), "source", self.timeout).await?;
        let rows =
            source.rows(POPULATED_VIEWS).await?.into_iter().flat_map(<[String; 2]>::try_from);
        let mut views: Vec<_> =
            rows.map(|[name, fails]| CopiedView { name, is_denied: fails == "t" }).collect();
        if !views.is_empty() {
            let mut target =
                Database::connect(self.target.address(), "target", self.timeout).await?;
            let copies = target.rows(ALL_VIEWS).await?.concat();
            views.retain(|view| copies.contains(&view.name));
        }
        Ok(views)
    }

    /// Returns the quoted names of the views that the cut-over refreshes.
    pub(super) async fn refreshed_views(&self) -> Result<Vec<String>, CommandError> {
        Ok(self.views().await?.into_iter().map(|view| view.name).collect())
    }

    /// Warns of a view that cannot be refreshed, and returns the name that `--accept` takes.
    fn warn_unfilled(&self, name: &str, cause: &str) -> String {
        self.warn_once(&format!(
            "materialized view {name} cannot be refreshed, and so is unreadable or outdated after the cut-over: {cause}"
        ));
        format!("rows of materialized view {name}")
    }

    /// Predicts the failures of [`Self::refresh_views`] once the source's access has been copied.
    pub(super) async fn denied_views(&self) -> Result<Vec<String>, CommandError> {
        let cause =
            "in the source, its owner or that of a view inside it lacks SELECT on what it reads";
        let denied = self.views().await?.into_iter().filter(|view| view.is_denied);
        Ok(denied.map(|view| self.warn_unfilled(&view.name, cause)).collect())
    }

    /// Refreshes the views that are populated in the source. Returns a name for each failure.
    pub(super) async fn refresh_views(&self) -> Result<Vec<String>, CommandError> {
        let mut waiting = self.refreshed_views().await?;
        if waiting.is_empty() {
            return Ok(Vec::new());
        }

        let mut writer = self.target.connect_writable(self.timeout).await?;
        // The order does not cover a view that reads an unpopulated one through a function, so failures are
        // retried until a round makes no progress.
        loop {
            let mut failures = Vec::new();
            for name in &waiting {
                match writer
                    .rows(&format!("{}; REFRESH MATERIALIZED VIEW {name}", default_settings()))
                    .await
                {
                    Err(error) if error.cause == Cause::Connection => return Err(error.into()),
                    Err(error) => failures.push((name.clone(), error.what)),
                    Ok(_) => {}
                }
            }

            if failures.len() == waiting.len() {
                return Ok(failures
                    .iter()
                    .map(|(name, cause)| self.warn_unfilled(name, cause))
                    .collect());
            }
            waiting = failures.into_iter().map(|(name, _)| name).collect();
        }
    }
}
