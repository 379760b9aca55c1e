//! Emulates the behaviour of a source's columns, such as `ON UPDATE` or a collation that ignores case, in
//! a target that lacks it. No I/O.

use highwater_connector::Dialect;

use super::changes::DdlChange;
use super::defaults::next_row_version;
use super::model::{DefinedColumn, DefinedTable, DefinitionCatalog, IndexOrConstraint, ObjectKind};
use super::text::{distinct_name, words};
use super::wanted::TableTranslator;
use crate::shared::record::TableName;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::{ColumnType, Engine, SqlType, nearest_collation};

/// Returns true for a MySQL column with `ON UPDATE CURRENT_TIMESTAMP`.
pub(super) fn is_set_on_update(column: &DefinedColumn) -> bool {
    words(&column.other_clauses).contains(&"UPDATE")
}

impl DefinitionCatalog {
    /// Gives the columns and indexes of a MySQL source the names that a sink without quotes writes.
    pub(super) fn fold_names(&mut self, keeps_case: bool, target: Engine) {
        if keeps_case || [self.engine, target] != [Engine::MySql, Engine::Postgres] {
            return;
        }

        let fold = |name: &mut String| *name = name.to_lowercase();
        for table in &mut self.tables {
            table.columns.iter_mut().map(|column| &mut column.name).for_each(fold);
            table.key.iter_mut().for_each(fold);
            for object in &mut table.objects {
                // Only the definition has the lengths of an index's prefixes.
                for name in object.columns.iter().map(|name| Engine::MySql.quoted(name)) {
                    object.definition = object.definition.replace(&name, &name.to_lowercase());
                }
                object.columns.iter_mut().chain(&mut object.parent_columns).for_each(fold);
                fold(&mut object.name);
            }
        }
    }
}

impl TableTranslator<'_> {
    /// Returns true if the copy is meant to serve the source's applications.
    fn keeps_behaviour(&self) -> bool {
        self.is_full && self.is_mirror()
    }

    fn is_mysql_to_postgres(&self) -> bool {
        self.source.dialect() == Dialect::MySql && self.target.engine == Engine::Postgres
    }

    /// Returns the clause for a MySQL target that lacks the collation `name`.
    pub(super) fn collation_for(&self, name: &str) -> String {
        match nearest_collation(name, &self.target.collations) {
            Some(nearest) if self.keeps_behaviour() => format!(" COLLATE {nearest}"),
            _ => self.target.exact_collation().to_owned(),
        }
    }

    /// Makes MySQL's copy of a `citext` column ignore case. Keys stay exact, because a collation
    /// equates more texts than `citext` does, and would merge their rows.
    pub(super) fn keep_citext(
        &self,
        table: &DefinedTable,
        source: &DefinedColumn,
        column: &mut DefinedColumn,
    ) {
        if self.target.engine == Engine::MySql
            && self.keeps_behaviour()
            && is_citext(source)
            && !table.key.contains(&source.name)
            && !self.links.connects(&table.name, &source.name)
        {
            column.collation = self.collation_for("utf8mb4_0900_as_ci");
        }
    }

    /// Moves the clauses of `table`'s columns to where the other flavour of MySQL stores them. The
    /// columns would otherwise differ in every pass, and each pass would rebuild the table.
    pub(super) fn adapt_clauses(&self, table: &mut DefinedTable) {
        if !self.is_same_engine() || self.source.is_mariadb == self.target.is_mariadb {
            return;
        }

        for column in &mut table.columns {
            let mut parts = words(&column.other_clauses);
            // A column's check becomes a check of the table.
            if let [.., "CHECK", condition] = parts[..] {
                let name = helper_name(&table.name, &column.name, "check");
                let definition =
                    format!("CONSTRAINT {} CHECK {condition}", Engine::MySql.quoted(&name));
                table.objects.push(IndexOrConstraint {
                    kind: ObjectKind::Check,
                    name,
                    definition,
                    ..IndexOrConstraint::default()
                });
                parts.truncate(parts.len() - 2);
            }

            // Remove the versioned comments, which the other flavour ignores, but keep INVISIBLE, which both know.
            let mut is_comment = false;
            parts.retain(|word| {
                let is_inside = is_comment || word.starts_with("/*");
                is_comment = is_inside && !word.ends_with("*/");
                !is_inside || *word == "INVISIBLE"
            });
            column.other_clauses = parts.join(" ");
        }
    }

    /// Returns a unique index on the lower-case values for each key of `source` that ignores case,
    /// if the target's own index is exact. Searches and foreign keys still need that one.
    pub(super) fn caseless_indexes(
        &self,
        source: &DefinedTable,
        table: &DefinedTable,
    ) -> Vec<IndexOrConstraint> {
        let engine = self.target.engine;
        // MariaDB has no index on an expression, and its long unique keys obey the collation.
        if !self.keeps_behaviour() || self.is_same_engine() || self.target.is_mariadb {
            return Vec::new();
        }

        let primary = IndexOrConstraint {
            name: "pkey".to_owned(),
            columns: source.key.clone(),
            ..IndexOrConstraint::default()
        };
        let index = |key: &IndexOrConstraint| {
            let mut parts = Vec::new();
            let mut ignores_case = false;
            for name in &key.columns {
                let original = source.column(name)?;
                let copy = table.column(name)?;
                let kind = ColumnType::parse(engine.into(), &copy.declared).kind;
                let is_caseless = is_citext(original)
                    || self.is_mysql_to_postgres()
                        && original.collation.ends_with("_ci")
                        && !original.is_custom;
                let is_text = matches!(kind, SqlType::Text(_));
                let mut part = engine.quoted(name);
                if let Some(length) = prefix_length(key, name) {
                    part = format!("substr({part}, 1, {length})");
                }

                if is_caseless && is_text {
                    ignores_case = true;
                    part = format!("lower({part})");
                }

                // A hash keeps the part within MySQL's limit on the length of a key.
                let is_hashed =
                    engine == Engine::MySql && (is_text || matches!(kind, SqlType::Binary(_)));
                parts.push(if is_hashed { format!("(UNHEX(SHA2({part}, 256)))") } else { part });
            }

            let name = helper_name(&table.name, &key.name, "ci");
            let definition = match engine {
                Engine::Postgres => format!("({})", parts.join(", ")),
                Engine::MySql => {
                    format!("UNIQUE KEY {} ({})", engine.quoted(&name), parts.join(", "))
                }
            };

            if !ignores_case {
                return None;
            }
            Some(IndexOrConstraint {
                kind: ObjectKind::Unique,
                name,
                definition,
                ..IndexOrConstraint::default()
            })
        };
        let unique = source.objects.iter().filter(|object| object.kind == ObjectKind::Unique);
        unique.chain([&primary]).filter_map(index).collect()
    }

    /// Returns true if a trigger replaces `ON UPDATE CURRENT_TIMESTAMP`. Under column rules, the
    /// copy may lack the column.
    pub(super) fn stamps_by_trigger(&self) -> bool {
        self.keeps_behaviour() && self.is_mysql_to_postgres() && !self.has_column_rules
    }

    /// Returns the triggers that replace `ON UPDATE CURRENT_TIMESTAMP`. As in MySQL, an update that
    /// changes nothing or gives the column another value does not set the time.
    pub(super) fn stamping_triggers(&self) -> Vec<DdlChange> {
        if !self.stamps_by_trigger() {
            return Vec::new();
        }

        let engine = Engine::Postgres;
        let assignment = |column: &DefinedColumn| {
            // PostgreSQL would round up to a time that has not come yet.
            let unit = match ColumnType::parse(Dialect::MySql, &column.declared).kind {
                SqlType::Timestamp(0) | SqlType::ZonedTimestamp(0) => "second",
                SqlType::Timestamp(..=3) | SqlType::ZonedTimestamp(..=3) => "milliseconds",
                _ => "microseconds",
            };
            format!(
                "IF NEW.{0} IS NOT DISTINCT FROM OLD.{0} THEN NEW.{0} := date_trunc('{unit}', statement_timestamp()); END IF; ",
                engine.quoted(&column.name)
            )
        };

        let trigger = |table: &DefinedTable| {
            let steps: String =
                table.columns.iter().filter(|it| is_set_on_update(it)).map(assignment).collect();
            if steps.is_empty() {
                return None;
            }

            let copy = self.names.get(&table.name)?;
            Some(postgres_update_trigger(copy, &format!("IF NEW *<> OLD THEN {steps}END IF;")))
        };
        self.source.tables.iter().filter_map(trigger).collect()
    }

    /// Returns the triggers that renew each `rowversion`, on which optimistic locking relies.
    pub(super) fn row_version_triggers(&self) -> Vec<DdlChange> {
        if !self.keeps_behaviour() {
            return Vec::new();
        }

        let engine = self.target.engine;
        let trigger = |table: &DefinedTable| {
            let column = table.columns.iter().find(|column| column.is_row_version())?;
            let copy = self.names.get(&table.name)?;
            if self.selection.excludes_column(&[table.name.to_string()], &column.name) {
                return None;
            }

            let assignment =
                format!("NEW.{} := {}", engine.quoted(&column.name), next_row_version(engine));
            if engine == Engine::Postgres {
                return Some(postgres_update_trigger(copy, &format!("{assignment};")));
            }

            let name = TableName { table: helper_name(copy, "on", "update"), ..copy.clone() };
            let sql = format!(
                "CREATE TRIGGER {} BEFORE UPDATE ON {} FOR EACH ROW SET {assignment}",
                engine.qualified(&name),
                engine.qualified(copy)
            );
            Some(DdlChange::new("trigger", &format!("on_update of {copy}"), sql))
        };
        self.source.tables.iter().filter_map(trigger).collect()
    }
}

/// Returns a trigger that runs the PL/pgSQL `steps` before each update of a row.
fn postgres_update_trigger(table: &TableName, steps: &str) -> DdlChange {
    let engine = Engine::Postgres;
    let function = TableName { table: helper_name(table, "on", "update"), ..table.clone() };
    let sql = format!(
        "CREATE FUNCTION {0}() RETURNS trigger LANGUAGE plpgsql AS {1}; \
         CREATE TRIGGER on_update BEFORE UPDATE ON {2} FOR EACH ROW EXECUTE FUNCTION {0}()",
        engine.qualified(&function),
        engine.literal(&format!("BEGIN {steps} RETURN NEW; END")),
        engine.qualified(table)
    );
    DdlChange::new("trigger", &format!("on_update of {table}"), sql)
}

fn is_citext(column: &DefinedColumn) -> bool {
    column.declared.ends_with(".citext")
}

/// Returns the number of characters of `column` that a MySQL index covers, unless it covers all.
pub(super) fn prefix_length(index: &IndexOrConstraint, column: &str) -> Option<u32> {
    let (_, rest) = index.definition.split_once(&format!("{}(", Engine::MySql.quoted(column)))?;
    rest.split_once(')')?.0.parse().ok()
}

/// Returns a name that is unique in the schema of `table`.
fn helper_name(table: &TableName, part: &str, suffix: &str) -> String {
    distinct_name(&format!("{}_{part}_{suffix}", table.table), &format!("{}\0{part}", table.table))
}
