//! Gives a partitioned PostgreSQL table in the target the partitions of its source table.
//!
//! The sink writes through the partitioned table, and the source's catalog can be ahead of the
//! records. So nothing here deletes a row: a partition is dropped only when it is empty, or when its
//! rows move. Rows that no partition takes wait in a spare one, until a later record removes them.
//!
//! `mysql` plans the same for a MySQL table, and `conversion` partitions a plain copy.

pub(super) mod conversion;
pub(super) mod mysql;

use std::collections::BTreeSet;

use highwater_database::ReadOnlySession;

use super::changes::DdlChange;
use super::model::{DefinedPartition, DefinedTable, DefinitionCatalog};
use super::reader::CatalogSession;
use super::runner::DdlRunner;
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::sql::{SinkDialect as _, literal};
use crate::shared::types::Engine;

/// The prefix of a spare partition, which the source does not have.
const SPARE: &str = "highwater_spare_";

/// Wraps PL/pgSQL statements in a `DO` block, which declares the variables `item` and `names`.
pub(super) fn block(body: &str) -> String {
    format!("DO {}", literal(&format!("DECLARE item record; names text; BEGIN {body} END")))
}

fn regclass(table: &TableName) -> String {
    format!("to_regclass({})", literal(&Engine::Postgres.qualified(table)))
}

impl DefinedPartition {
    fn creation(&self) -> String {
        format!("CREATE TABLE {} {}", self.name, self.clause)
    }

    /// Returns the statements that drop it. A foreign key to its table would prevent a plain `DROP`.
    fn removal(&self) -> String {
        format!("ALTER TABLE {} DETACH PARTITION {1}; DROP TABLE {1};", self.parent, self.name)
    }
}

/// Returns the query for the parts of `table` that can get a default partition.
pub(super) fn lacking_spares(table: &TableName) -> String {
    format!(
        "SELECT relid, relnamespace FROM pg_partition_tree({}) JOIN pg_class c ON c.oid = relid
         JOIN pg_partitioned_table ON partrelid = relid WHERE partdefid = 0 AND partstrat <> 'h'",
        regclass(table)
    )
}

/// Returns the statement that adds the missing default partitions, so that `table` accepts any row.
pub(super) fn add_spares(table: &TableName) -> String {
    block(&format!(
        "FOR item IN {} LOOP EXECUTE format('CREATE TABLE %s.{SPARE}%s_rest PARTITION OF %s DEFAULT',
             item.relnamespace::regnamespace, item.relid::oid, item.relid); END LOOP;",
        lacking_spares(table)
    ))
}

/// Extends the sink's `CREATE TABLE` with the partitions of `source`. The table is a plain one if
/// they do not fit the columns that the records have.
pub(super) fn partitioned(creation: &str, source: &DefinedTable) -> String {
    // Hash partitioning has no default partition that could take the place of a rejected one.
    let clauses = source.partitions.iter().map(|it| &it.clause).chain([&source.partitioning]);
    let needs_all = clauses.into_iter().any(|it| it.contains("PARTITION BY HASH"));
    let create = |partition: &DefinedPartition| {
        if needs_all {
            format!("{};", partition.creation())
        } else {
            format!("BEGIN {}; EXCEPTION WHEN others THEN END;", partition.creation())
        }
    };
    let partitions: String = source.partitions.iter().map(create).collect();
    block(&format!(
        "{creation} {}; {partitions} {}; EXCEPTION WHEN others THEN {creation};",
        source.partitioning,
        add_spares(&source.name)
    ))
}

/// Returns the query for the statement that frees `name`, if a partition of `root` has it.
///
/// A partition that is empty, or that `keeps_rows`, is detached and becomes the copy of the table that
/// has left. Otherwise its rows belong to other partitions of the source, and it stays under a spare name.
pub(crate) fn departure(root: &TableName, name: &TableName, keeps_rows: bool) -> String {
    let body = format!(
        "BEGIN LOCK %2$s; IF NOT {keeps_rows} AND EXISTS (SELECT FROM %1$s)
         THEN ALTER TABLE %1$s RENAME TO {SPARE}%3$s;
         ELSE ALTER TABLE %2$s DETACH PARTITION %1$s; END IF; END"
    );
    format!(
        "SELECT 'DO ' || quote_literal(format('{body}', relid, parentrelid, relid::oid))
         FROM pg_partition_tree({}) WHERE level > 0 AND relid = {}",
        regclass(root),
        regclass(name)
    )
}

/// Returns the query for the statement that gives a spare name to the partition `name` of one of `roots`.
pub(crate) fn renaming_to_spare(roots: &BTreeSet<&TableName>, name: &TableName) -> String {
    let roots: Vec<_> = roots.iter().copied().map(regclass).collect();
    format!(
        "SELECT format('ALTER TABLE %s RENAME TO {SPARE}%s', oid::regclass, oid) FROM pg_class
         WHERE oid = {} AND relispartition AND pg_partition_root(oid) IN ({})",
        regclass(name),
        roots.join(", ")
    )
}

/// Returns those of `partitions` that `other` lacks, with all that they contain.
fn unmatched<'a>(
    partitions: &'a [DefinedPartition],
    other: &[DefinedPartition],
) -> Vec<&'a DefinedPartition> {
    let mut found: Vec<&DefinedPartition> = Vec::new();
    for partition in partitions {
        if !other.contains(partition) || found.iter().any(|it| it.name == partition.parent) {
            found.push(partition);
        }
    }
    found
}

/// The differences between the partitions of a table and those of its copy.
pub(super) struct PartitionChanges<'a> {
    actual: &'a DefinedTable,
    missing: Vec<&'a DefinedPartition>,
    /// The partitions that Highwater has created and the source lacks, the innermost ones first.
    outdated: Vec<&'a DefinedPartition>,
    /// The missing partitions that exist as the emptied copies of tables which the source has attached.
    emptied: Vec<&'a DefinedPartition>,
    /// The clause that gives a MySQL table the source's newest partitions.
    appended: Option<String>,
}

impl<'a> PartitionChanges<'a> {
    pub(super) fn new(
        source: &'a DefinedTable,
        actual: &'a DefinedTable,
        created: &BTreeSet<String>,
    ) -> Self {
        let appended = mysql::appended(&actual.partitioning, &source.partitioning);
        let mut layout = Self {
            actual,
            missing: Vec::new(),
            outdated: Vec::new(),
            emptied: Vec::new(),
            appended,
        };

        // If the names or partition keys differ, the source's name now means another table, and the sink has
        // yet to apply that change.
        if source.name != actual.name || source.partitioning != actual.partitioning {
            return layout;
        }

        layout.missing = unmatched(&source.partitions, &actual.partitions);
        for partition in unmatched(&actual.partitions, &source.partitions).into_iter().rev() {
            let mut parts = actual.partitions.iter().filter(|it| it.parent == partition.name);
            if (created.contains(&partition.name) || partition.table.table.starts_with(SPARE))
                && parts.all(|part| layout.outdated.contains(&part))
            {
                layout.outdated.push(partition);
            }
        }
        layout
    }

    pub(super) fn lacks_partitions(&self) -> bool {
        !self.missing.is_empty() || self.appended.is_some()
    }

    fn addition(&self, new: &DefinedPartition) -> String {
        if self.emptied.contains(&new) {
            format!("ALTER TABLE {} ATTACH PARTITION {} {}", new.parent, new.name, new.bounds)
        } else {
            new.creation()
        }
    }

    /// Finds the empty tables that have the names of missing partitions, and that the sink no longer writes.
    /// Somebody else's table would be filled, and later dropped with the source's partition.
    async fn find_emptied(&mut self, runner: &mut DdlRunner<'_>) -> Result<()> {
        for &new in &self.missing {
            if is_separate(runner, new).await?
                && (runner.store().is_emptied(&regclass(&new.table)).await?
                    || runner.store().created(&new.table).await?.is_some())
                && !runner.target.remembers(&new.table).await?
                && runner
                    .target
                    .query(&format!("SELECT 1 FROM {} LIMIT 1", new.name))
                    .await?
                    .is_empty()
            {
                self.emptied.push(new);
            }
        }
        Ok(())
    }

    /// Returns the statement that replaces the outdated partitions with the missing ones, and moves
    /// their rows and those of the default partitions.
    fn rearrangement(&self) -> String {
        let root = Engine::Postgres.qualified(&self.actual.name);
        let oid = regclass(&self.actual.name);
        let is_emptied = |own: &&DefinedPartition| {
            self.outdated.contains(own)
                || own.is_default && self.missing.iter().any(|new| new.parent == own.parent)
        };
        let stash = |own: &DefinedPartition| {
            format!(
                "EXECUTE format('WITH gone AS (DELETE FROM %s RETURNING %s)
                     INSERT INTO pg_temp.highwater_moved TABLE gone', {}, names);",
                literal(&own.name)
            )
        };

        let stashes: String = self.actual.partitions.iter().filter(is_emptied).map(stash).collect();

        let removals: String = self.outdated.iter().map(|own| own.removal()).collect();
        let creations: String = self.missing.iter().map(|own| self.addition(own) + ";").collect();
        let restore = format!(
            "EXECUTE format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE TABLE pg_temp.highwater_moved', {oid}, names);"
        );
        block(&format!(
            "LOCK {root};
             IF EXISTS (SELECT FROM pg_partition_tree({oid}) JOIN (SELECT tgrelid, tgenabled FROM pg_trigger
                     WHERE tgname NOT LIKE 'highwater_watch_%'
                     UNION ALL SELECT ev_class, ev_enabled FROM pg_rewrite) actions ON tgrelid = relid
                 WHERE tgenabled::text IN ('A',
                     CASE current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END))
             THEN RAISE 'triggers or foreign keys would act on the rows that move to the new partition'; END IF;
             SELECT string_agg(quote_ident(attname), ', ') INTO names FROM pg_attribute
                 WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped AND attgenerated = '';
             EXECUTE format('CREATE TEMP TABLE highwater_moved ON COMMIT DROP AS SELECT %s FROM %s LIMIT 0', names, {oid});
             {stashes} {removals} {creations}
             BEGIN {restore} EXCEPTION WHEN check_violation THEN {}; {restore} END;",
            add_spares(&self.actual.name)
        ))
    }

    /// Changes the partitions. Empty ones are dropped only if `drops_empty` is true, because a batch that
    /// is being retried may need them. Returns false if a later check has more to do.
    pub(super) async fn apply(
        mut self,
        runner: &mut DdlRunner<'_>,
        drops_empty: bool,
    ) -> Result<bool> {
        if let Some(clause) = &self.appended {
            let table = &self.actual.name;
            let sql = format!("ALTER TABLE {} {clause}", Engine::MySql.qualified(table));
            runner
                .create_all(vec![DdlChange::new("partitioning", &format!("of {table}"), sql)])
                .await?;
        }

        self.find_emptied(runner).await?;
        let mut failure = None;

        // Create each missing partition, or rename an outdated one with the same bounds. `missing` collects
        // those that fail, and their subpartitions.
        for new in std::mem::take(&mut self.missing) {
            let has_same_bounds = |old: &&DefinedPartition| {
                old.clause == new.clause && self.outdated.iter().all(|it| it.parent != old.name)
            };
            let renamed = self.outdated.iter().position(has_same_bounds);
            let sql = match renamed {
                Some(at) => {
                    Engine::Postgres.renaming(&self.outdated[at].table, &new.table).join("; ")
                }
                None => self.addition(new),
            };

            if self.missing.iter().any(|failed| failed.name == new.parent) {
                self.missing.push(new);
            } else if runner.attempt(&sql, None).await?.is_some() {
                failure.get_or_insert_with(|| DdlChange::new("partition", &new.name, sql));
                self.missing.push(new);
            } else if let Some(at) = renamed {
                self.outdated.remove(at);
            }
        }

        // Existing rows may be in the way, so try again while moving them.
        if let Some(change) = failure {
            if let Some(error) = runner.attempt(&self.rearrangement(), None).await? {
                runner.reject(&change, &error);
            }
            return Ok(false);
        }

        let mut is_complete = true;
        for old in &self.outdated {
            let rows = format!("SELECT 1 FROM {} LIMIT 1", old.name);
            let sql = block(&format!(
                "LOCK {}; IF NOT EXISTS ({rows}) THEN {} END IF;",
                old.parent,
                old.removal()
            ));
            is_complete &= drops_empty
                && runner.target.query(&rows).await?.is_empty()
                && runner.attempt(&sql, None).await?.is_none();
        }
        Ok(is_complete)
    }
}

/// Returns true if the target has a table of the partition's name that is no partition.
async fn is_separate(runner: &mut DdlRunner<'_>, partition: &DefinedPartition) -> Result<bool> {
    let sql = format!(
        "SELECT 1 FROM pg_class WHERE oid = {} AND relkind IN ('r', 'p') AND NOT relispartition",
        regclass(&partition.table)
    );
    Ok(!runner.target.query(&sql).await?.is_empty())
}

/// Creates the source's new partitions in the partitioned tables `names`, which the operator has
/// created. A table that shares no partition with its source has a layout of its own, and keeps it.
///
/// `is_settled` is false while the sink has a batch to write.
pub(super) async fn extend_prepared(
    runner: &mut DdlRunner<'_>,
    session: &mut ReadOnlySession,
    source: &DefinitionCatalog,
    names: &BTreeSet<TableName>,
    is_settled: bool,
) -> Result<()> {
    for actual in CatalogSession::Separate(session).tables(names).await? {
        let Some(source) = source.table(&actual.name) else { continue };
        let mut layout = PartitionChanges::new(source, &actual, &BTreeSet::new());
        // The table shares a partition with its source, or has none yet.
        if layout.missing.len() < source.partitions.len() || actual.partitions.is_empty() {
            // The operator's partition may have the same bounds under another name.
            layout
                .missing
                .retain(|new| actual.partitions.iter().all(|own| own.clause != new.clause));
            let missing = layout.missing.clone();
            layout.apply(runner, is_settled).await?;

            if is_settled {
                continue;
            }

            // The sink gives up an attached table's copy in the transaction that needs the partition.
            for new in missing {
                if is_separate(runner, new).await?
                    && !runner.target.query(&lacking_spares(&actual.name)).await?.is_empty()
                {
                    runner.attempt(&add_spares(&actual.name), None).await?;
                }
            }
        }
    }
    Ok(())
}
