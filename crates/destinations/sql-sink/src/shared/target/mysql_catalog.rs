//! Reads the definitions of any number of MySQL or MariaDB tables with a few round trips.

use std::collections::BTreeSet;

use highwater_connector::advice;

use super::Rows;
use super::mysql::{MySql, classified};
use crate::error::{Cause, Result, code, stop};
use crate::shared::record::TableName;
use crate::shared::sql::{
    Column, Coupling, Marker, NARROWED, Reordering, SinkDialect as _, Table, literal,
};
use crate::shared::types::{ColumnType, Engine, Origin};

/// The fields of a [`MySqlForeignKey`], and the view that has them.
const FOREIGN_KEYS: &str =
    "SELECT constraint_schema, table_name, unique_constraint_schema, referenced_table_name,
        NOT (delete_rule IN ('RESTRICT', 'NO ACTION') AND update_rule IN ('RESTRICT', 'NO ACTION'))
    FROM information_schema.referential_constraints";

struct MySqlForeignKey {
    schema: String,
    child: String,
    parent_schema: String,
    parent: String,
    has_action: bool,
}

impl MySqlForeignKey {
    fn read(row: Vec<String>) -> Option<Self> {
        let [schema, child, parent_schema, parent, action] = row.try_into().ok()?;
        Some(Self { schema, child, parent_schema, parent, has_action: action == "1" })
    }
}

/// Returns a table's database and name as SQL expressions.
fn literals(name: &TableName) -> [String; 2] {
    [name.schema.as_deref().map_or("DATABASE()".to_owned(), literal), literal(&name.table)]
}

/// Returns the `FROM` item and the `WHERE` clause for a table's rows in a view of `information_schema`.
fn own_rows(view: &str, name: &TableName) -> String {
    let [schema, table] = literals(name);
    format!("information_schema.{view} WHERE table_schema = {schema} AND table_name = {table}")
}

/// Returns the `FROM` item and the `WHERE` clause for a table's triggers.
fn own_triggers(name: &TableName) -> String {
    let [schema, table] = literals(name);
    format!(
        "information_schema.triggers WHERE event_object_schema = {schema} AND event_object_table = {table}
         AND trigger_name NOT LIKE 'highwater_watch_%'"
    )
}

/// Returns the queries whose results [`MySql::table`] reads.
fn definition(name: &TableName) -> [String; 4] {
    let tables = "tables t LEFT JOIN information_schema.engines e ON e.engine = t.engine";
    [
        format!("SHOW CREATE TABLE {}", Engine::MySql.qualified(name)),
        format!(
            "SELECT e.transactions, t.engine, EXISTS (SELECT 1 FROM {}), t.table_comment, t.table_type FROM {}",
            own_triggers(name),
            own_rows(tables, name)
        ),
        format!(
            "SELECT column_name, column_type, is_nullable, generation_expression, ordinal_position, collation_name
             FROM {} ORDER BY ordinal_position",
            own_rows("columns", name)
        ),
        format!(
            "SELECT index_name, column_name FROM {} AND non_unique = 0
             ORDER BY index_name <> 'PRIMARY', index_name, seq_in_index",
            own_rows("statistics", name)
        ),
    ]
}

/// Returns a query for the foreign keys from and to the tables `names`, and possibly some others.
///
/// The search is slow in MariaDB, which opens every table that it examines. It therefore covers
/// other databases only if the sink writes to other databases.
fn foreign_keys(names: &[&TableName]) -> String {
    let tables: BTreeSet<_> = names.iter().map(|name| literal(&name.table)).collect();
    let tables = Vec::from_iter(tables).join(", ");
    let is_local = names.iter().all(|name| name.schema.is_none());
    let scope = if is_local { "constraint_schema = DATABASE() AND " } else { "" };
    format!(
        "{FOREIGN_KEYS} WHERE {scope}(table_name IN ({tables}) OR referenced_table_name IN ({tables}))"
    )
}

/// Parses a row of `information_schema.columns`. `create_sql` is the output of SHOW CREATE TABLE.
fn column(row: &[String], create_sql: &str) -> Option<Column> {
    let [name, declared, nullable, expression, number, _] = row else { return None };
    let start = format!("  {} {declared}", Engine::MySql.quoted(name));
    let detail = create_sql.lines().find_map(|line| line.strip_prefix(&start));
    let is_generated = !expression.is_empty();

    // SHOW CREATE TABLE escapes with backslashes, which this session reads as text.
    let can_widen = !is_generated
        && detail.is_some_and(|detail| !detail.contains('\\') && !detail.contains(NARROWED));
    let detail = detail.unwrap_or_default().trim_end_matches(',').to_owned();
    let has_default =
        is_generated || detail.contains(" DEFAULT ") || detail.contains(" AUTO_INCREMENT");
    Some(Column {
        name: name.clone(),
        kind: ColumnType::parse(Origin::MySql, declared).kind,
        declared: declared.clone(),
        detail,
        is_nullable: nullable == "YES",
        is_generated,
        is_identity: false,
        can_widen,
        has_default,
        number: number.parse().ok()?,
    })
}

/// Returns the column's name if it is a `char` or `varchar` with a binary collation.
fn exact_text(row: &[String]) -> Option<String> {
    let [name, declared, .., collation] = row else { return None };
    let is_text = declared.starts_with("varchar") || declared.starts_with("char");
    if is_text && collation.ends_with("_bin") { Some(name.clone()) } else { None }
}

impl MySql {
    /// Returns the definition of each table that exists, or the reason why it cannot be written.
    pub(super) async fn describe(&mut self, names: &[&TableName]) -> Result<Vec<Result<Table>>> {
        let mut names = names.to_vec();
        let is_single = names.len() == 1;
        // A missing table would end the whole request with an error.
        if !is_single {
            let exists =
                |name: &&TableName| format!("SELECT 1, 1 FROM {}", own_rows("tables", name));
            let queries: Vec<_> = names.iter().map(exists).collect();
            let mut found = self.results(&queries).await.map_err(classified)?.into_iter();
            names.retain(|_| found.next().is_some_and(|rows| !rows.is_empty()));
        }

        if names.is_empty() {
            return Ok(Vec::new());
        }

        let mut queries: Vec<_> = names.iter().flat_map(|name| definition(name)).collect();
        queries.push(foreign_keys(&names));
        let mut results = match self.results(&queries).await {
            Err(error) if error.is_missing() && is_single => return Ok(Vec::new()),
            other => other.map_err(classified)?,
        };
        let keys: Vec<_> =
            results.pop().into_iter().flatten().filter_map(MySqlForeignKey::read).collect();
        let tables = names.into_iter().zip(results.as_chunks::<4>().0);
        Ok(tables.map(|(name, results)| self.table(name, results, &keys)).collect())
    }

    fn table(
        &self,
        name: &TableName,
        results: &[Rows; 4],
        foreign_keys: &[MySqlForeignKey],
    ) -> Result<Table> {
        let [create_sql, facts, columns, index_parts] = results;
        // The facts are: 0 transaction support, 1 storage engine, 2 existence of triggers, 3 comment, 4 table type.
        let fact = |at: usize| facts.first().and_then(|row| row.get(at)).map_or("", String::as_str);
        if fact(1).is_empty() {
            let what = format!("{name} is a view, and the sink writes only tables");
            let remedy = "replace it with an ordinary table";
            return Err(stop(code::TABLE, what, remedy).caused_by(Cause::WrongObjectType));
        }
        if fact(0) != "YES" {
            let kind = fact(1);
            let what = format!(
                "table {name} ({kind}) has no transactions, so it cannot commit with the checkpoint"
            );
            let quoted = Engine::MySql.qualified(name);
            let remedy = advice!("convert it: <sql>ALTER TABLE {quoted} ENGINE=InnoDB</sql>");
            return Err(stop(code::TABLE, what, remedy).caused_by(Cause::WrongObjectType));
        }

        let create_sql = create_sql.first().and_then(|row| row.get(1)).map_or("", String::as_str);
        let indexes = index_parts.chunk_by(|a, b| a.first() == b.first());
        let mut keys: Vec<Vec<_>> =
            indexes.map(|it| it.iter().filter_map(|row| row.last().cloned()).collect()).collect();
        let unique_count = keys.len();
        let has_primary =
            index_parts.first().and_then(|row| row.first()).is_some_and(|it| it == "PRIMARY");
        let primary = if has_primary { keys.first().cloned() } else { None };
        let (_, marker) = Marker::split_comment(fact(3));

        // A part that is an expression has no column name.
        keys.retain(|key| key.iter().all(|column| !column.is_empty()));
        let has_triggers = fact(2) == "1";
        let by_keys = self.key_coupling(name, foreign_keys);
        // Triggers and system versioning see every intermediate state of a row.
        let is_observed =
            has_triggers || fact(4) == "SYSTEM VERSIONED" || self.hides_triggers(name);
        let coupling = if is_observed {
            Coupling::Triggers
        } else if self.checks_foreign_keys {
            by_keys
        } else {
            Coupling::None
        };

        let own_keys =
            foreign_keys.iter().filter(|key| self.is_table(name, &key.schema, &key.child));
        let reordering = Reordering {
            coupling,
            parents: own_keys.map(|key| key.parent.clone()).collect(),
            temporal_keys: Vec::new(),
            exact_texts: columns.iter().filter_map(|row| exact_text(row)).collect(),
        };

        Ok(Table {
            name: name.clone(),
            columns: columns.iter().filter_map(|row| column(row, create_sql)).collect(),
            keys,
            unique_count,
            is_linked: has_triggers || by_keys > Coupling::None,
            primary_key: primary.map(|columns| ("DROP PRIMARY KEY".to_owned(), columns)),
            is_inherited: false,
            marker: Marker { scope: String::new(), table: marker.to_owned() },
            reordering,
        })
    }

    fn is_table(&self, name: &TableName, schema: &str, table: &str) -> bool {
        let is_same = |own: &str, other: &str| {
            own == other || self.folds_case && own.to_lowercase() == other.to_lowercase()
        };
        is_same(&name.table, table)
            && is_same(name.schema.as_ref().unwrap_or(&self.database), schema)
    }

    fn hides_triggers(&self, name: &TableName) -> bool {
        let schema = name.schema.as_ref().unwrap_or(&self.database);
        self.grants.as_ref().is_some_and(|grants| !grants.has_trigger(schema, &name.table))
    }

    /// Returns the effect of `keys` on writes to a table while they are checked.
    fn key_coupling(&self, name: &TableName, keys: &[MySqlForeignKey]) -> Coupling {
        let effect = |key: &MySqlForeignKey| {
            let is_parent = self.is_table(name, &key.parent_schema, &key.parent);
            if is_parent && key.has_action {
                Coupling::Actions
            } else if is_parent || self.is_table(name, &key.schema, &key.child) {
                Coupling::Checks
            } else {
                Coupling::None
            }
        };
        keys.iter().map(effect).max().unwrap_or_default()
    }

    /// Returns one of `tables` that has gained a trigger, or a foreign key from one of `tables`,
    /// which `assumption` rules out.
    pub(super) async fn changed_table(
        &mut self,
        tables: &[&Table],
        assumption: super::Assumption,
    ) -> Result<Option<String>> {
        let is_about_links = assumption == super::Assumption::Links;
        // The strongest coupling that a table may have without breaking the assumption.
        let allowed_coupling = |table: &Table| {
            if !is_about_links {
                table.reordering.coupling
            } else if table.is_linked {
                Coupling::Triggers
            } else {
                Coupling::None
            }
        };
        let suspects: Vec<_> =
            tables.iter().filter(|it| allowed_coupling(it) < Coupling::Triggers).collect();
        if assumption == super::Assumption::Inheritance || suspects.is_empty() {
            return Ok(None);
        }

        let triggers = |table: &&&Table| format!("SELECT 1, 1 FROM {}", own_triggers(&table.name));
        let mut queries: Vec<_> = suspects.iter().map(triggers).collect();
        if is_about_links || self.checks_foreign_keys {
            for table in tables {
                let [schema, name] = literals(&table.name);
                let own = format!("constraint_schema = {schema} AND table_name = {name}");
                queries.push(format!("{FOREIGN_KEYS} WHERE {own}"));
            }
        }

        let mut results = self.results(&queries).await.map_err(classified)?;
        let rows = results.split_off(suspects.len().min(results.len())).into_iter().flatten();
        let mut keys: Vec<_> = rows.filter_map(MySqlForeignKey::read).collect();

        // A new description might not find a key from another database, and would fail again.
        let is_local = tables.iter().any(|table| table.name.schema.is_none());
        keys.retain(|key| !is_local || key.schema == key.parent_schema);
        let is_changed = |(table, triggers): &(&&Table, Rows)| {
            !triggers.is_empty() || self.key_coupling(&table.name, &keys) > allowed_coupling(table)
        };
        Ok(suspects.into_iter().zip(results).find(is_changed).map(|it| it.0.name.to_string()))
    }
}

/// Returns a query that selects the number `result` if the table `name` exists and its table
/// comment does not end with `marker`.
pub(super) fn other_comment(name: &TableName, marker: &str, result: usize) -> String {
    format!(
        "SELECT {result} FROM {} AND RIGHT(table_comment, {}) <> {}",
        own_rows("tables", name),
        marker.chars().count(),
        literal(marker)
    )
}

/// Returns the query for a table's comment.
pub(super) fn comment(name: &TableName) -> String {
    format!("SELECT table_comment FROM {}", own_rows("tables", name))
}

/// Returns the query for the time at which a table was created, or last rebuilt.
pub(super) fn creation_time(name: &TableName) -> String {
    format!("SELECT CAST(create_time AS CHAR) FROM {}", own_rows("tables", name))
}

/// Returns a query for the triggers that fire when a row of the table is deleted or marked as
/// deleted. Each result row has the fields of a `CleanupLink`.
pub(super) fn removal_triggers(name: &TableName) -> String {
    format!(
        "SELECT CONCAT('trigger ', trigger_name, ' of table ', event_object_table),
             CONCAT('DROP TRIGGER `', REPLACE(trigger_schema, '`', '``'), '`.`', REPLACE(trigger_name, '`', '``'), '`'), '', '', ''
         FROM {} AND event_manipulation <> 'INSERT' ORDER BY event_manipulation = 'UPDATE'",
        own_triggers(name)
    )
}
