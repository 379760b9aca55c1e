//! Gives a replica identity to the selected PostgreSQL tables that lack one, with the operator's
//! consent. Publishing such a table would make the application's updates and deletes fail. A table
//! whose old rows a destination needs gets `FULL`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_pipeline_traits::connector::is_set;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::{RETRY, Remedy};
use highwater_pipeline_traits::selection::{qualified, selectable_tables, selected};
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Cause, Database, Engine, TableName};
use serde_json::Value;

use crate::listing::listed;

/// The wait for a table's lock. The application's statements queue behind that wait.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const ATTEMPTS: usize = 3;

/// Lists the tables whose updates would identify no row, each with the identity that fixes that and
/// with the user's right to set it. A generated key is published only from release 18 on, and a
/// virtual column rules out `FULL`.
///
/// `relreplident` is `f` for `FULL`, and `d` for `DEFAULT`, which needs a usable primary key. Any other identity needs
/// a usable index that is marked for it. Only permanent tables, ordinary (`r`) or partitioned (`p`), are listed.
const CANDIDATES: &str = "
    WITH usable AS (SELECT indrelid, indisprimary, indisreplident FROM pg_index
        WHERE indisvalid AND indimmediate AND (current_setting('server_version_num')::int >= 180000
            OR NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attgenerated <> ''
                AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]))))
    SELECT nspname, relname, CASE WHEN k.indisprimary THEN 'DEFAULT' ELSE 'FULL' END, pg_has_role(relowner, 'USAGE')
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    LEFT JOIN usable k ON k.indrelid = c.oid AND k.indisprimary
    WHERE relkind IN ('r', 'p') AND relpersistence = 'p'
        AND CASE relreplident WHEN 'f' THEN false WHEN 'd' THEN k.indrelid IS NULL
            ELSE c.oid NOT IN (SELECT indrelid FROM usable WHERE indisreplident) END
        AND (k.indisprimary OR NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v'))
    ORDER BY 1, 2";

/// Lists the tables that do not log their old rows, with the same columns as [`CANDIDATES`].
const WITHOUT_OLD_ROWS: &str = "
    SELECT nspname, relname, 'FULL', pg_has_role(relowner, 'USAGE')
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND relreplident <> 'f'";

/// Returns true if a replica identity may remove the first cause of a failed check.
pub fn may_lack_identity(error: &CommandError) -> bool {
    matches!(&*error.code, "PG_REPLICA_IDENTITY" | "PG_KEY_UNUSABLE" | "PG_TABLE_NOT_PUBLISHED")
        || error.details.lacks_old_rows
}

/// Shows the obstacles on a terminal, and asks whether to set the replica identities.
pub fn consents_to_identity(
    operator: &dyn Operator,
    error: &CommandError,
) -> Result<bool, CommandError> {
    let question = format!(
        "{}\nREPLICA IDENTITY FULL writes each changed row's old values to the WAL. Setting it can block \
         a table for {} s.\nSet the replica identity of the selected tables that lack one?",
        error.what,
        LOCK_TIMEOUT.as_secs()
    );
    Ok(operator.confirm(&question)? == Some(true))
}

/// Corrects the error of a check that follows [`MissingIdentities::set`].
pub(crate) fn after_setting(error: CommandError) -> CommandError {
    error.kept("the replica identities that were set; nothing else was changed")
}

struct IdentityChange {
    table: TableName,
    statement: String,
    /// Whether the source's user owns the table.
    is_allowed: bool,
}

/// The tables of one source that need a replica identity.
pub(crate) struct MissingIdentities {
    source: Endpoint,
    changes: Vec<IdentityChange>,
}

impl MissingIdentities {
    /// Finds those that a connector with this `config` would publish. `need_old_rows` are the
    /// qualified names of the tables that need `FULL`. Returns `None` if there are none.
    pub(crate) async fn find(
        source: Option<Endpoint>,
        config: &Value,
        need_old_rows: &[String],
    ) -> Result<Option<Self>, CommandError> {
        let Some(source) = source.filter(|it| it.engine == Engine::Postgres) else {
            return Ok(None);
        };
        if is_set(config, "snapshot.mode", "initial_only") {
            return Ok(None);
        }

        let mut database = Database::connect(source.address(), "source", STATEMENT_TIMEOUT).await?;
        let mut tables = selectable_tables(&mut database, config).await?;
        let captured: BTreeSet<_> =
            selected(config, &tables)?.into_iter().map(|it| it.name).collect();
        // An excluded partition is published with its parent.
        tables
            .retain(|it| it.ancestors.iter().chain([&it.name]).any(|name| captured.contains(name)));
        let publishes_roots = is_set(config, "publish.via.partition.root", "true");

        let mut published = BTreeSet::new();
        let mut full = BTreeSet::new();
        for table in &tables {
            // Partitions do not inherit the replica identity.
            let mut names = table.ancestors.iter().chain([&table.name]);
            if names.any(|name| need_old_rows.contains(&qualified(name))) {
                full.insert(table.name.clone());
            }
            if publishes_roots || !table.is_partitioned {
                published.insert(table.name.clone());
            }
        }

        // `FULL` comes second, because it replaces the identity that a key alone would need.
        let mut changes = BTreeMap::new();
        for (query, wanted) in [(CANDIDATES, &published), (WITHOUT_OLD_ROWS, &full)] {
            if wanted.is_empty() {
                continue;
            }

            let rows = database.rows(query).await?.into_iter().flat_map(<[String; 4]>::try_from);
            for [schema, table, identity, is_owned] in rows {
                let table = TableName { schema, table };
                if wanted.contains(&table) {
                    let name = table.quoted(Engine::Postgres);
                    let statement = format!("ALTER TABLE ONLY {name} REPLICA IDENTITY {identity}");
                    let is_allowed = is_owned == "t";
                    changes.insert(table.clone(), IdentityChange { table, statement, is_allowed });
                }
            }
        }

        let changes = Vec::from_iter(changes.into_values());
        Ok((!changes.is_empty()).then_some(Self { source, changes }))
    }

    /// Returns true if the source's user owns all the tables.
    pub(crate) fn can_be_set(&self) -> bool {
        self.changes.iter().all(|change| change.is_allowed)
    }

    pub(crate) fn names(&self) -> String {
        safe(listed(&Vec::from_iter(self.changes.iter().map(|it| it.table.to_string()))))
    }

    /// Adds the flag to the remedy of a failed check.
    pub(crate) fn offer(&self, error: CommandError) -> CommandError {
        let offer = if self.can_be_set() {
            ". With --set-replica-identity, Highwater sets the replica identities itself"
        } else {
            ". Only a table's owner may set its replica identity"
        };
        let remedy = error.details.remedy.clone().then(Remedy::either(offer, ""));
        error.remedy(remedy)
    }

    /// Alters each table in a transaction of its own, so that only one is locked at a time.
    pub(crate) async fn set(&self, operator: &dyn Operator) -> Result<(), CommandError> {
        let mut session = self.source.connect_writable(STATEMENT_TIMEOUT).await?;
        for IdentityChange { table, statement, .. } in &self.changes {
            let sql = format!("SET LOCAL lock_timeout = {}; {statement}", LOCK_TIMEOUT.as_millis());
            let mut outcome = session.rows(&sql).await;
            for _ in 1..ATTEMPTS {
                if outcome.as_ref().is_err_and(|error| error.cause == Cause::Statement) {
                    // The statements that have queued run meanwhile.
                    tokio::time::sleep(LOCK_TIMEOUT).await;
                    outcome = session.rows(&sql).await;
                }
            }

            if let Err(error) = outcome {
                let context = safe(format!("the replica identity of {table} was not set: "));
                let remedy =
                    format!("fix the cause, such as a long transaction on the table; then {RETRY}");
                return Err(after_setting(error.into()).after(&context).remedy(remedy));
            }
            operator.note(&safe(format!("Ran in the source: {statement}")));
        }
        Ok(())
    }
}
