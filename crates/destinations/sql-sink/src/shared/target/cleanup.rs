//! Removes target rows for which the source ran no `DELETE`, and ensures that the removal changes
//! no other table.
//!
//! The catalog does not show which tables a trigger writes. The sink therefore compares the
//! session's counters of changed rows before and after the removal. The caller's transaction must
//! be open.

use std::collections::BTreeMap;

use highwater_connector::remedy::{Action, Advice, RESTART};
use highwater_connector::{Retry, advice};

use super::{Assumption, Target};
use crate::error::{Result, SinkError, code, stop};
use crate::shared::settings::Settings;
use crate::shared::sql::bookkeeping::TABLES;
use crate::shared::sql::{Binding, Statement, literal};
use crate::shared::types::Engine;

/// Statements that remove target rows for which the source ran no `DELETE`, such as rows that a
/// snapshot did not contain. They must not affect other tables.
pub(crate) struct Cleanup<'a> {
    pub(crate) tables: &'a [&'a Binding],
    pub(crate) statements: &'a [Statement<'a>],
    /// Whether the statements remove every row of their tables.
    pub(crate) empties: bool,
}

/// A foreign key, trigger, rule or partition through which a delete can reach another table.
struct CleanupLink {
    description: String,
    /// The SQL statement that removes this foreign key, trigger, rule or partition.
    removal: String,
    /// The other table that is changed when a delete propagates through this foreign key or
    /// partition. Empty for a trigger or a rule.
    reaches: String,
    /// Whether changes made through this foreign key or trigger can be missing from PostgreSQL's
    /// statistics of changed rows. A trigger that runs at commit is an example.
    is_unmeasured: bool,
    /// Whether setting `session_replication_role` disables this foreign key, trigger or rule.
    can_suspend: bool,
}

impl CleanupLink {
    fn read(row: Vec<String>) -> Option<Self> {
        let [description, removal, reaches, unmeasured, suspends] = row.try_into().ok()?;
        let [is_unmeasured, can_suspend] = [unmeasured, suspends].map(|flag| flag == "t");
        Some(Self { description, removal, reaches, is_unmeasured, can_suspend })
    }
}

/// The result of one attempt to remove rows from a PostgreSQL table without changing other tables.
enum CleanupOutcome<'a> {
    Removed(u64),
    RolledBack(&'a CleanupLink),
}

/// SQL common table expressions that list the tables from which rows are being removed, and their
/// partitions.
///
/// A partition is excluded if a different source table is replicated to it.
const OWN_TABLES_CTE: &str = "WITH named AS (SELECT unnest(ARRAY[{tables}]) AS id),
    tree AS (SELECT id FROM named UNION SELECT relid FROM named, pg_partition_tree(id)),
    copies AS (SELECT id FROM tree JOIN pg_catalog.pg_class c ON c.oid = id
        JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
        WHERE id NOT IN (TABLE named) AND relkind = 'r' AND EXISTS (SELECT FROM {registry}
            WHERE target_table IN (relname::text, nspname || '.' || relname))),
    own AS (TABLE tree EXCEPT TABLE copies)";

/// A query for the foreign keys, triggers, rules and partitions through which a delete can change
/// other tables.
///
/// Bits 8 and 16 of `tgtype` mean DELETE and UPDATE. UPDATE matters because a soft delete is an
/// update.
const LINKS: &str = "SELECT description, removal, reaches, is_late OR NOT current_setting('track_counts')::boolean,
    can_suspend FROM (
    SELECT 1, format('partition %s, which is the copy of another source table,', id),
        format('ALTER TABLE %s DETACH PARTITION %s', inhparent::regclass, id), id::text, false, false
    FROM copies JOIN pg_catalog.pg_inherits ON inhrelid = id
    UNION ALL SELECT 2, format('foreign key %I of table %s', conname, conrelid::regclass),
        format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname), conrelid::regclass::text, false, true
    FROM pg_catalog.pg_constraint WHERE confdeltype IN ('c', 'n', 'd') AND conparentid = 0
        AND current_setting('session_replication_role') <> 'replica'
        AND confrelid IN (TABLE tree UNION SELECT relid FROM named, pg_partition_ancestors(id))
    UNION ALL SELECT 3, format('trigger %I of table %s', tgname, tgrelid::regclass),
        format('ALTER TABLE %s DISABLE TRIGGER %I', tgrelid::regclass, tgname), '', tgdeferrable, tgenabled = 'O'
    FROM pg_catalog.pg_trigger WHERE tgrelid IN (TABLE tree) AND NOT tgisinternal AND tgtype & 24 <> 0
        AND tgname NOT LIKE 'highwater_watch_%'
        AND tgenabled::text IN ('A', {enabled})
    UNION ALL SELECT 4, format('rule %I of table %s', rulename, ev_class::regclass),
        format('ALTER TABLE %s DISABLE RULE %I', ev_class::regclass, rulename), '', false, ev_enabled = 'O'
    FROM pg_catalog.pg_rewrite WHERE ev_class IN (TABLE named) AND ev_type IN ('2', '4')
        AND ev_enabled::text IN ('A', {enabled})
    ) links(rank, description, removal, reaches, is_late, can_suspend) ORDER BY rank, description";

/// An SQL expression for the `tgenabled` or `ev_enabled` value of the triggers and rules that fire in this
/// session. Those with the value `A` fire in every session.
const ENABLED: &str =
    "CASE current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END";

/// A query for the number of rows that this transaction has changed in each table. The tables whose
/// rows are being removed are summed under an empty name.
///
/// PostgreSQL does not count a `TRUNCATE` or writes to a foreign table, so the query also lists the
/// locks that those operations take.
const CHANGED_ROWS: &str =
    "SELECT CASE WHEN is_own THEN '' WHEN relid IN (TABLE copies) THEN relid::regclass::text
            ELSE coalesce(pg_partition_root(relid), relid::regclass)::text END,
        sum(n_tup_upd + n_tup_del + CASE WHEN is_own THEN 0 ELSE n_tup_ins END)
    FROM (SELECT *, relid IN (TABLE own) AS is_own FROM pg_catalog.pg_stat_xact_user_tables
        WHERE n_tup_ins + n_tup_upd + n_tup_del > 0 AND schemaname !~ '^pg_temp') counted GROUP BY 1
    UNION ALL SELECT CASE WHEN relation IN (TABLE tree) OR starts_with(relname, 'highwater_')
            THEN 'own lock on ' ELSE 'lock on ' END || relation, 1 FROM pg_catalog.pg_locks
        JOIN pg_catalog.pg_class c ON c.oid = relation
    WHERE pid = pg_backend_pid() AND relpersistence <> 't'
        AND (relkind::text, mode) IN (('r', 'AccessExclusiveLock'), ('f', 'RowExclusiveLock'))";

/// A query for the session's counts of write statements, which include those that triggers run. A
/// MySQL trigger cannot write its own table, so any extra statement wrote another table.
const WRITES: &str =
    "SHOW SESSION STATUS WHERE Variable_name IN ('Com_insert', 'Com_insert_select', 'Com_update',
    'Com_update_multi', 'Com_delete', 'Com_delete_multi', 'Com_replace', 'Com_replace_select')";

const UNDO: &str = "ROLLBACK TO SAVEPOINT cleanup";

impl Target {
    /// Removes target rows for which the source ran no `DELETE`, such as rows missing from a
    /// snapshot, without changing any other table. Returns the number of rows removed.
    pub(crate) async fn clean_up(
        &mut self,
        settings: &Settings,
        cleanup: &Cleanup<'_>,
    ) -> Result<u64> {
        self.check_descriptions(cleanup.tables, Assumption::Inheritance).await?;
        match self.engine() {
            Engine::Postgres if settings.cleanup_cascades => self.run_removals(cleanup).await,
            Engine::Postgres => self.clean_up_postgres(settings, cleanup).await,
            Engine::MySql => {
                // Without foreign key checks, MySQL also runs no cascading action.
                let suspends =
                    settings.checks_foreign_keys && (cleanup.empties || !settings.cleanup_cascades);
                if !suspends {
                    return self.clean_up_mysql(settings, cleanup).await;
                }
                self.execute("SET foreign_key_checks = 0").await?;
                let removed = self.clean_up_mysql(settings, cleanup).await;
                let restored = self.execute("SET foreign_key_checks = 1").await;
                removed.and_then(|rows| restored.map(|_| rows))
            }
        }
    }

    async fn run_removals(&mut self, cleanup: &Cleanup<'_>) -> Result<u64> {
        Ok(self.run(cleanup.statements).await?.into_iter().sum())
    }

    async fn counters(&mut self, sql: &str) -> Result<BTreeMap<String, u64>> {
        let counter = |row: Vec<String>| {
            let [name, value] = row.try_into().ok()?;
            Some((name, value.parse().ok()?))
        };
        Ok(self.query(sql).await?.into_iter().filter_map(counter).collect())
    }

    async fn clean_up_mysql(&mut self, settings: &Settings, cleanup: &Cleanup<'_>) -> Result<u64> {
        let before: u64 = self.counters(WRITES).await?.values().sum();
        let rows = self.run_removals(cleanup).await?;
        let after: u64 = self.counters(WRITES).await?.values().sum();
        if settings.cleanup_cascades || after <= before + cleanup.statements.len() as u64 {
            return Ok(rows);
        }

        let mut links = Vec::new();
        for binding in cleanup.tables {
            let sql = super::mysql_catalog::removal_triggers(&binding.table.name);
            links.extend(self.query(&sql).await?.into_iter().filter_map(CleanupLink::read));
        }

        // Only a user with the TRIGGER privilege sees the names.
        let unnamed = CleanupLink {
            description: "a trigger".to_owned(),
            removal: "drop the trigger that SHOW TRIGGERS lists for an administrator".to_owned(),
            reaches: String::new(),
            is_unmeasured: false,
            can_suspend: false,
        };
        Err(other_table_error(cleanup, links.first().unwrap_or(&unnamed), ""))
    }

    /// Runs the row removal statements of `cleanup` on PostgreSQL, and returns the number of
    /// removed rows.
    ///
    /// The first attempt leaves all constraints and triggers enabled, so that they can still reject
    /// a delete.
    async fn clean_up_postgres(
        &mut self,
        settings: &Settings,
        cleanup: &Cleanup<'_>,
    ) -> Result<u64> {
        let list = |item: fn(&Binding) -> String| {
            cleanup.tables.iter().map(|binding| item(binding)).collect::<Vec<_>>().join(", ")
        };

        // The lock keeps others from adding a foreign key or a trigger meanwhile.
        let locked = list(|binding| binding.rows.clone());
        self.execute(format!("LOCK TABLE {locked} IN ROW EXCLUSIVE MODE")).await?;
        let tables = list(|binding| format!("to_regclass({})", literal(&binding.name)));
        let own = OWN_TABLES_CTE.replace("{registry}", TABLES).replace("{tables}", &tables);
        let links = self.links(&own).await?;
        if links.is_empty() {
            return self.run_removals(cleanup).await;
        }

        self.execute("SAVEPOINT cleanup").await?;
        let rows = match self.run_measured(cleanup, &own, &links).await? {
            CleanupOutcome::Removed(rows) => rows,
            CleanupOutcome::RolledBack(link)
                if link.can_suspend && settings.checks_foreign_keys =>
            {
                self.run_suspended(cleanup, &own, link).await?
            }
            CleanupOutcome::RolledBack(link) => return Err(other_table_error(cleanup, link, "")),
        };
        self.execute("RELEASE SAVEPOINT cleanup").await.map(|_| rows)
    }

    async fn links(&mut self, own: &str) -> Result<Vec<CleanupLink>> {
        let sql = format!("{own} {}", LINKS.replace("{enabled}", ENABLED));
        Ok(self.query(&sql).await?.into_iter().filter_map(CleanupLink::read).collect())
    }

    /// Runs the cleanup's statements, and rolls them back if they changed, or may have changed,
    /// another table.
    async fn run_measured<'a>(
        &mut self,
        cleanup: &Cleanup<'_>,
        own: &str,
        links: &'a [CleanupLink],
    ) -> Result<CleanupOutcome<'a>> {
        let sql = format!("{own} {CHANGED_ROWS}");
        let before = self.counters(&sql).await?;
        let rows = self.run_removals(cleanup).await?;
        let mut changed = self.counters(&sql).await?;
        // The empty name stands for the cleaned tables. They count only if more rows changed than were removed.
        changed.retain(|table, count| {
            let count = count.saturating_sub(before.get(table).copied().unwrap_or(0));
            if table.is_empty() { !cleanup.empties && count > rows } else { count > 0 }
        });

        // A lock that the transaction already holds cannot show that a trigger or rule took it again.
        let holds_lock = before.keys().any(|name| name.starts_with("lock on "));
        // A statement-level trigger also fires if no row is removed.
        let is_unmeasured = |link: &&CleanupLink| {
            link.is_unmeasured && rows > 0 || holds_lock && link.reaches.is_empty()
        };

        // Blame the link that leads to a changed table, or else a trigger or rule, whose target is unknown.
        let unmeasured = links.iter().find(is_unmeasured);
        let direct = links.iter().find(|link| changed.contains_key(&link.reaches));
        let indirect = || links.iter().find(|link| link.reaches.is_empty()).or(links.first());
        let affected = if changed.is_empty() { None } else { direct.or_else(indirect) };

        match affected.or(unmeasured) {
            Some(link) => self.execute(UNDO).await.map(|_| CleanupOutcome::RolledBack(link)),
            None => Ok(CleanupOutcome::Removed(rows)),
        }
    }

    /// Runs the cleanup's statements with foreign keys, triggers and rules disabled. This requires
    /// the privilege to set `session_replication_role`.
    async fn run_suspended(
        &mut self,
        cleanup: &Cleanup<'_>,
        own: &str,
        link: &CleanupLink,
    ) -> Result<u64> {
        match self.execute("SET LOCAL session_replication_role = replica").await {
            Err(error) if error.retry == Retry::Never => {
                self.execute(UNDO).await?;
                let sql = "SELECT format('GRANT SET ON PARAMETER session_replication_role TO %I',
                    current_user) WHERE current_setting('server_version_num')::int >= 150000";
                let grant = self.query(sql).await?.concat().concat();
                return Err(other_table_error(cleanup, link, &grant));
            }
            other => other?,
        };
        let links = self.links(own).await?;
        match self.run_measured(cleanup, own, &links).await? {
            CleanupOutcome::RolledBack(link) => Err(other_table_error(cleanup, link, "")),
            CleanupOutcome::Removed(rows) => {
                tracing::warn!(
                    connector = self.connector,
                    "{} was suspended while the sink removed rows of {}",
                    link.description,
                    names(cleanup)
                );
                self.execute("SET LOCAL session_replication_role = DEFAULT").await.map(|_| rows)
            }
        }
    }
}

fn names(cleanup: &Cleanup<'_>) -> String {
    let names = cleanup.tables.iter().map(|binding| binding.table.name.to_string());
    names.collect::<Vec<_>>().join(", ")
}

/// Returns the error for a row removal that would change another table through the foreign key or
/// trigger `link`.
///
/// `grant` is the `GRANT` statement that would let the sink disable the link, or an empty string.
fn other_table_error(cleanup: &Cleanup<'_>, link: &CleanupLink, grant: &str) -> SinkError {
    let what = format!(
        "removing old rows of {} would also change other rows, because {} acts on them",
        names(cleanup),
        link.description
    );
    let restart = advice!(", then run {RESTART}");
    let suspend = match grant {
        "" => Advice::default(),
        _ => advice!("; or let the sink suspend it: <sql>{grant}</sql>{restart}"),
    };
    let remedy = advice!(
        "remove it: <sql>{}</sql>{restart}{suspend}; or allow such changes: {}",
        link.removal,
        Action::set("cleanup.cascade.enabled", "true")
    );
    stop(code::TABLE, what, remedy)
}
