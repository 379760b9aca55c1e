//! Finds the constraints, views and other objects that Highwater created in the target and that now
//! block a write or a schema change.
//!
//! The source accepted the same row or schema change, so the blocking object is removed. A later
//! comparison of the catalogs recreates the object if the source still has it.
//!
//! An object is *own* if Highwater created it, and nobody has replaced it. Two records tell that:
//!
//! - [`CreatedObjects`] lists the indexes and constraints of one *managed* table, which is a table that
//!   Highwater created. Its keys have the form `KIND NAME`.
//! - The *ledger* lists the other objects. Its *claims* are the objects that are about to be created.
//!
//! A MySQL column is *narrowed* if Highwater gave it a smaller type so that a foreign key can use it, such
//! as `varchar` for `longtext`.

use highwater_connector::Retry;

use super::changes::{CreatedObjects, DdlChange, TableEditor};
use super::links::unnarrowed;
use super::model::{DefinedColumn, DefinedTable, DefinitionCatalog, IndexOrConstraint, ObjectKind};
use super::objects::is_large;
use super::reader::CatalogSession;
use super::store::{CreationStore, ManagedTable};
use super::text::mentions;
use super::wanted::plain;
use super::{CopyLevel, partitions, target_catalog};
use crate::error::{Cause, Result, SinkError};
use crate::shared::record::{Cell, TableName};
use crate::shared::settings::Settings;
use crate::shared::sql::{SinkDialect as _, literal};
use crate::shared::target::{Target, Violation};
use crate::shared::types::Engine;

/// A finder of the objects, such as constraints, that block a write or a schema change on one
/// target table.
///
/// It is used only for tables that Highwater created, and reads the catalog through the sink's own
/// session.
pub(crate) struct Obstacles<'a> {
    store: CreationStore<'a>,
    level: CopyLevel,
    catalog: DefinitionCatalog,
    table: DefinedTable,
    created: CreatedObjects,
}

fn statements(changes: impl IntoIterator<Item = DdlChange>) -> Vec<String> {
    changes.into_iter().map(|change| change.sql()).collect()
}

/// Returns true if `error` is about the column `name`. MySQL names it only in its message.
fn names_column(error: &SinkError, name: &str) -> bool {
    if let Cause::Unfit { column } = &error.cause {
        return column == name;
    }
    let quoted = [format!("'{name}'"), format!(".{name}`"), format!("`{name}`")];
    quoted.iter().any(|part| error.server_message.contains(part))
}

/// Returns the key that [`CreatedObjects`] has for the foreign key `name`.
fn foreign_key_id(name: &str) -> String {
    IndexOrConstraint {
        kind: ObjectKind::ForeignKey,
        name: name.to_owned(),
        ..IndexOrConstraint::default()
    }
    .key()
}

/// Returns true if Highwater created the foreign key `name` of the table `child`.
fn is_own_foreign_key(
    catalog: &DefinitionCatalog,
    managed: &[ManagedTable],
    child: &DefinedTable,
    name: &str,
) -> bool {
    let Some(key) = child.object(&foreign_key_id(name)) else { return false };
    let mut owners = managed.iter().filter(|table| table.created.owns(child, key));
    owners.any(|table| {
        let owner = catalog.full_name(&table.name);
        match catalog.engine {
            Engine::Postgres => owner == child.name,
            // With `lower_case_table_names`, the catalog has the name in another case.
            Engine::MySql => {
                owner.to_string().to_lowercase() == child.name.to_string().to_lowercase()
            }
        }
    })
}

/// Returns the `ALTER TABLE` clauses that limit a MySQL `index` to the present length of the narrowed
/// `column`. Returns `None` if the index already covers only a prefix of that column.
fn prefix_clauses(index: &IndexOrConstraint, column: &DefinedColumn) -> Option<String> {
    let length = column.declared.split_once('(')?.1.split_once(')')?.0;
    let name = Engine::MySql.quoted(&index.name);
    let quoted = Engine::MySql.quoted(&column.name);
    let (before, after) = index.definition.split_once(&name)?.1.split_once(&quoted)?;
    if after.starts_with('(') {
        return None;
    }
    Some(format!("DROP INDEX {name}, ADD KEY {name}{before}{quoted}({length}){after}"))
}

impl<'a> Obstacles<'a> {
    /// Reads a table's definition. Returns `None` if Highwater has not created the table.
    pub(crate) async fn read(
        target: &'a mut Target,
        settings: &'a Settings,
        name: &TableName,
    ) -> Result<Option<Self>> {
        let mut store = CreationStore { target, connector: &settings.connector };
        let level = store.level(settings.schema_copy.level).await?;
        if level == CopyLevel::None {
            return Ok(None);
        }
        let Some(created) = store.created(name).await? else { return Ok(None) };
        let mut reader = CatalogSession::Own(store.target, settings.engine());
        let catalog = target_catalog(settings, &mut reader).await?;
        let table = reader.tables(&[catalog.full_name(name)].into()).await?.pop();
        Ok(table.map(|table| Self { store, level, catalog, table, created }))
    }

    const fn editor(&self) -> TableEditor<'_> {
        TableEditor { target: &self.catalog, table: &self.table }
    }

    fn own_objects(&self) -> impl Iterator<Item = &IndexOrConstraint> {
        self.table.objects.iter().filter(|object| self.created.owns(&self.table, object))
    }

    /// Returns true if the target column `name` is a generated column that Highwater defined.
    pub(crate) fn is_generated(&self, name: &str) -> bool {
        self.created.generated.contains_key(name)
            && self.table.column(name).is_some_and(|column| !column.generated.is_empty())
    }

    /// Returns true if the target table is partitioned. Such a table rejects a row if it lacks a
    /// partition that was added in the source.
    pub(crate) fn is_partitioned(&self) -> bool {
        !self.table.partitioning.is_empty()
    }

    /// Returns the statement that turns the generated column `name` into an ordinary column, so
    /// that the sink can write to it. The result is empty unless Highwater made the column
    /// generated.
    pub(crate) fn of_delivery(&self, name: &str) -> Vec<String> {
        if !self.is_generated(name) {
            return Vec::new();
        }
        statements(self.table.column(name).map(|column| self.editor().stop_generating(column)))
    }

    /// Returns the DDL statements that drop or relax the definition, such as a constraint, which
    /// made the target reject a row with `error`.
    ///
    /// `cells` has the row's values by column name. A transaction must be open.
    pub(crate) async fn of_row(
        &mut self,
        cells: &[(&str, &Cell)],
        error: &SinkError,
    ) -> Result<Vec<String>> {
        let engine = self.catalog.engine;
        let is_about_null = error.cause == Cause::NotNull;

        // A value that does not fit a narrowed column gives that column its original type back.
        let mut blamed = self.table.columns.iter().filter(|it| names_column(error, &it.name));
        if !is_about_null
            && Violation::of(error).is_none()
            && let Some(original) = blamed.find_map(unnarrowed)
        {
            return self.of_narrowing(&original).await;
        }

        // Drop the indexes and constraints that the error names. If a MySQL upsert would have overwritten
        // another row, the index is unknown, so all unique ones are dropped.
        let is_about_any_key = error.cause == Cause::OtherRow;
        let is_named = |object: &&IndexOrConstraint| {
            mentions(&error.server_message, &object.name)
                || is_about_any_key && object.kind == ObjectKind::Unique
        };
        let mut fixes = Vec::new();
        if !is_about_null {
            let named = self.own_objects().filter(is_named);
            fixes = statements(named.map(|object| self.editor().drop_object(object)));
        }
        let drops_named_object = !fixes.is_empty();
        if engine == Engine::Postgres && error.cause == Cause::Check && !drops_named_object {
            // The source may have dropped the row's partition since. A *spare*, which is a default
            // partition, takes such rows.
            let parents =
                self.store.target.query(&partitions::lacking_spares(&self.table.name)).await?;
            if !parents.is_empty() {
                fixes.push(partitions::add_spares(&self.table.name));
            }
        }

        if error.cause == Cause::Check && !drops_named_object {
            fixes.extend(self.own_partitioning().await?);
        }

        // Loosen each column whose custom type, collation, check or NOT NULL may have rejected the row.
        for old in self.table.columns.clone() {
            let cell = cells
                .iter()
                .find(|(name, _)| *name == old.name)
                .map_or(&Cell::Missing, |(_, cell)| *cell);
            let is_key = self.table.key.contains(&old.name);
            let is_named = names_column(error, &old.name);
            let has_own_collation =
                !["", self.catalog.exact_collation()].contains(&&*old.collation);

            let is_unfit = match engine {
                _ if drops_named_object => false,
                Engine::Postgres => {
                    old.is_custom && (is_named && !is_about_null || !self.fits(&old, cell).await?)
                }
                Engine::MySql if is_about_any_key => is_key && has_own_collation,
                Engine::MySql => {
                    is_named
                        && !is_about_null
                        && (old.is_custom
                            || has_own_collation
                            || old.other_clauses.contains("CHECK"))
                }
            };

            let mut new = if is_unfit { plain(&self.catalog, &old) } else { old.clone() };
            let has_value = match cell {
                Cell::Missing => !old.default.is_empty() || !old.identity.is_empty(),
                cell => *cell != Cell::Null,
            };
            if is_about_null && !is_key && !has_value {
                new.is_nullable = true;
                new.identity = String::new();
            }

            if is_unfit {
                fixes.extend(self.dependents(&[&old.name]).await?);
            }
            fixes.extend(statements(self.editor().alter_column(&old, &new)));
        }
        Ok(fixes)
    }

    /// Returns the statement that removes a MySQL table's partitioning, if Highwater added it, as the
    /// rehearsal of a cut-over does.
    async fn own_partitioning(&mut self) -> Result<Option<String>> {
        if self.catalog.engine != Engine::MySql || !self.is_partitioned() {
            return Ok(None);
        }

        let key = format!("partitioning of {}", self.table.name);
        let ledger = self.store.ledger().await?;
        let is_own = ledger.has_id(&key) || ledger.claims.contains(&key);
        if !is_own {
            return Ok(None);
        }

        let table = Engine::MySql.qualified(&self.table.name);
        Ok(Some(format!("ALTER TABLE {table} REMOVE PARTITIONING")))
    }

    /// Returns the statements that give a narrowed MySQL column its `original` type again.
    async fn of_narrowing(&mut self, original: &DefinedColumn) -> Result<Vec<String>> {
        let incoming = self.incoming_key_removals().await?;
        let editor = self.editor();
        let table = &self.table;
        let outgoing = self
            .own_objects()
            .filter(|it| it.kind == ObjectKind::ForeignKey && it.parent != table.name);

        // No index can cover a whole text or blob. MySQL has created one for each foreign key, with
        // the key's name.
        let indexes = table.objects.iter().filter(|object| {
            is_large(original)
                && object.kind != ObjectKind::ForeignKey
                && object.columns.contains(&original.name)
        });
        let (own_indexes, other_indexes): (Vec<_>, Vec<_>) = indexes.partition(|index| {
            self.created.owns(table, index)
                || index.kind == ObjectKind::Index
                    && self.created.objects.contains_key(&foreign_key_id(&index.name))
        });
        let removals = statements(outgoing.chain(own_indexes).map(|it| editor.drop_object(it)));

        let Some(narrowed) = table.column(&original.name) else {
            return Ok([incoming, removals].concat());
        };
        let mut widening = statements(editor.alter_column(narrowed, original));

        // Such an index outlives its key and the key's record. Its name starts with the table's, but so
        // can that of a user's index. It is therefore kept, and limited to a prefix in the same statement.
        let start = format!("{}_", table.name.table);
        for index in other_indexes {
            if index.kind == ObjectKind::Index
                && index.name.starts_with(&start)
                && let Some(clauses) = prefix_clauses(index, narrowed)
                && let Some(sql) = widening.last_mut()
            {
                sql.push_str(", ");
                sql.push_str(&clauses);
            }
        }
        Ok([incoming, removals, widening].concat())
    }

    /// Returns true if a PostgreSQL column's type accepts a value.
    async fn fits(&mut self, column: &DefinedColumn, cell: &Cell) -> Result<bool> {
        let value = cell.text().map_or("NULL".to_owned(), literal);
        let target = &mut *self.store.target;
        target.execute("SAVEPOINT probe").await?;
        let outcome = target.execute(format!("SELECT {value}::{}", column.declared)).await;
        target.execute("ROLLBACK TO SAVEPOINT probe; RELEASE SAVEPOINT probe").await?;
        match outcome {
            Err(error) if error.retry == Retry::Backoff => Err(error),
            outcome => Ok(outcome.is_ok()),
        }
    }

    /// Returns the statements that remove the views and generated columns that use `columns`.
    async fn dependents(&mut self, columns: &[&str]) -> Result<Vec<String>> {
        let uses = |column: &&DefinedColumn| {
            self.is_generated(&column.name)
                && columns.iter().any(|name| mentions(&column.generated, name))
        };
        let generated: Vec<_> = self.table.columns.iter().filter(uses).cloned().collect();
        let names: Vec<_> = columns
            .iter()
            .copied()
            .chain(generated.iter().map(|column| column.name.as_str()))
            .collect();

        let mut found =
            dependents(&mut self.store, self.catalog.engine, &self.table, Some(&names)).await?;
        // Records deliver MySQL's generated values, so that those columns can stay.
        found.extend(statements(generated.iter().map(|column| match self.catalog.engine {
            Engine::Postgres => self.editor().drop_column(column),
            Engine::MySql => self.editor().stop_generating(column),
        })));
        Ok(found)
    }

    /// Returns statements that drop the objects which may have blocked the `ALTER TABLE` statement
    /// `sql`.
    ///
    /// The statements are in groups. Groups whose objects are cheaper to recreate come first.
    pub(crate) async fn of_statement(&mut self, sql: &str) -> Result<Vec<Vec<String>>> {
        let engine = self.catalog.engine;
        // The statement's columns are found by their quoted names.
        let is_changed =
            |column: &&DefinedColumn| sql.contains(&format!(" {}", engine.quoted(&column.name)));
        let columns: Vec<_> = self.table.columns.iter().filter(is_changed).cloned().collect();
        let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
        let dependents = self.dependents(&names).await?;
        let foreign_keys = self.incoming_key_removals().await?;
        let partitioning = self.own_partitioning().await?;
        let editor = self.editor();

        // A statement without a column drops the key, which MySQL rejects while it has an auto-increment column.
        let has_default = |column: &&DefinedColumn| {
            self.level == CopyLevel::Full
                && (names.contains(&&*column.name)
                    || names.is_empty() && !column.identity.is_empty())
        };
        let defaults = self.table.columns.iter().filter(has_default).flat_map(|old| {
            editor.alter_column(
                old,
                &DefinedColumn { default: String::new(), identity: String::new(), ..old.clone() },
            )
        });

        let objects =
            self.removals(|object| names.iter().any(|name| mentions(&object.definition, name)));
        let nullable = columns.iter().filter(|column| !self.table.key.contains(&column.name));
        let nullable = nullable.flat_map(|old| {
            editor.alter_column(old, &DefinedColumn { is_nullable: true, ..old.clone() })
        });
        let generated = names.iter().flat_map(|name| self.of_delivery(name)).collect();
        Ok(vec![
            statements(defaults),
            dependents,
            objects,
            generated,
            foreign_keys,
            statements(nullable),
            Vec::from_iter(partitioning),
        ])
    }

    /// Returns the statements that remove the views and foreign keys that refer to the table.
    pub(crate) async fn of_removal(&mut self) -> Result<Vec<String>> {
        let views = dependents(&mut self.store, self.catalog.engine, &self.table, None).await?;
        Ok([views, self.incoming_key_removals().await?].concat())
    }

    /// Returns the statements that remove the views, indexes and constraints that use a column.
    pub(crate) async fn of_column_removal(&mut self, column: &str) -> Result<Vec<String>> {
        let dependents = self.dependents(&[column]).await?;
        let objects = self.removals(|object| object.columns.iter().any(|own| own == column));
        Ok([dependents, objects].concat())
    }

    /// Returns the statements that drop the table's foreign keys, when the sink stops writing it.
    /// If it `is_replaced` by a new table, its indexes and other constraints are dropped too.
    pub(crate) fn of_retirement(&self, is_replaced: bool) -> Vec<String> {
        self.removals(|object| is_replaced || object.kind == ObjectKind::ForeignKey)
    }

    /// Returns the statements that drop the chosen objects, foreign keys first: they can depend on an index.
    fn removals(&self, is_chosen: impl Fn(&IndexOrConstraint) -> bool) -> Vec<String> {
        let mut objects: Vec<_> = self.own_objects().filter(|object| is_chosen(object)).collect();
        objects.sort_by_key(|object| object.kind != ObjectKind::ForeignKey);
        statements(objects.into_iter().map(|object| self.editor().drop_object(object)))
    }

    /// Returns statements that drop the foreign keys which refer to this table, if Highwater
    /// created them.
    async fn incoming_key_removals(&mut self) -> Result<Vec<String>> {
        if self.level != CopyLevel::Full {
            return Ok(Vec::new());
        }

        let engine = self.catalog.engine;
        let name = &self.table.name;
        let sql = match engine {
            Engine::Postgres => format!(
                "SELECT nspname, relname, conname,
                     format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname)
                 FROM pg_constraint JOIN pg_class c ON c.oid = conrelid JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE confrelid = to_regclass({}) AND conparentid = 0",
                literal(&engine.qualified(name))
            ),
            Engine::MySql => format!(
                "SELECT constraint_schema, table_name, constraint_name,
                     CONCAT('ALTER TABLE `', REPLACE(constraint_schema, '`', '``'), '`.`',
                     REPLACE(table_name, '`', '``'), '` DROP FOREIGN KEY `', REPLACE(constraint_name, '`', '``'), '`')
                 FROM information_schema.referential_constraints
                 WHERE unique_constraint_schema = {} AND referenced_table_name = {}",
                literal(name.schema.as_deref().unwrap_or_default()),
                literal(&name.table)
            ),
        };

        let rows = self.store.target.query(&sql).await?;
        let managed = self.store.managed().await?;
        let rows: Vec<_> = rows.into_iter().flat_map(<[String; 4]>::try_from).collect();
        let child_of = |[schema, table, ..]: &[String; 4]| TableName {
            schema: Some(schema.clone()),
            table: table.clone(),
        };
        let mut reader = CatalogSession::Own(self.store.target, engine);
        let children = reader.tables(&rows.iter().map(child_of).collect()).await?;

        let mut removals = Vec::new();
        for row in rows {
            let child = child_of(&row);
            let [.., key, removal] = row;
            let Some(child) = children.iter().find(|it| it.name == child) else { continue };
            if is_own_foreign_key(&self.catalog, &managed, child, &key) {
                removals.push(removal);
            }
        }
        Ok(removals)
    }
}

/// Returns the statements that drop the views, triggers and policies which depend on the given
/// `columns` of a table. If `columns` is `None`, any dependency on the table counts.
///
/// Only own objects are dropped. In MySQL, no such object blocks a change.
pub(super) async fn dependents(
    store: &mut CreationStore<'_>,
    engine: Engine,
    table: &DefinedTable,
    columns: Option<&[&str]>,
) -> Result<Vec<String>> {
    if engine == Engine::MySql || columns.is_some_and(<[&str]>::is_empty) {
        return Ok(Vec::new());
    }

    let all = all_dependents(store, &table.name, columns).await?;
    Ok(all.into_iter().filter(|it| it.is_own).map(|it| format!("DROP {}", it.name)).collect())
}

impl CreationStore<'_> {
    /// Names the views, triggers and policies that depend on a PostgreSQL column, and that Highwater
    /// has not created.
    pub(crate) async fn user_dependents(
        &mut self,
        table: &TableName,
        column: &str,
    ) -> Result<Vec<String>> {
        let all = all_dependents(self, table, Some(&[column])).await?;
        Ok(all.into_iter().filter(|it| !it.is_own).map(|it| it.name).collect())
    }
}

/// A PostgreSQL object that depends on a table.
struct Dependent {
    /// The kind and the name, as they follow `DROP`.
    name: String,
    /// Whether Highwater has created the object.
    is_own: bool,
}

/// Lists the objects that depend on a table's `columns`, in an order in which they can be dropped.
async fn all_dependents(
    store: &mut CreationStore<'_>,
    table: &TableName,
    columns: Option<&[&str]>,
) -> Result<Vec<Dependent>> {
    let oid = format!("to_regclass({})", literal(&Engine::Postgres.qualified(table)));
    let columns = columns.map_or(String::new(), |names| {
        let names: Vec<_> = names.iter().map(|name| literal(name)).collect();
        format!("AND refobjsubid IN (SELECT attnum FROM pg_attribute WHERE attrelid = {oid} AND attname IN ({}))", names.join(", "))
    });

    // `direct` has the direct dependents, and `views` follows views of views. Each row has the object's
    // address (`CATALOG:OID`) and its name for DROP. The outermost views come first.
    let sql = format!(
        "WITH RECURSIVE direct AS (SELECT classid, objid FROM pg_depend WHERE refobjid = {oid} {columns}),
        views(oid, depth) AS (
            SELECT ev_class, 1 FROM direct JOIN pg_rewrite r ON classid = r.tableoid AND objid = r.oid WHERE rulename = '_RETURN'
            UNION SELECT ev_class, depth + 1 FROM views JOIN pg_depend ON refobjid = views.oid
            JOIN pg_rewrite r ON classid = r.tableoid AND objid = r.oid
            WHERE rulename = '_RETURN' AND ev_class <> views.oid AND depth < 50),
        found(kind, relation, name, depth, address) AS (
            SELECT CASE relkind WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'VIEW' END, oid, NULL::name, max(depth),
                'pg_class'::regclass::oid || ':' || oid
            FROM views JOIN pg_class USING (oid) GROUP BY 1, 2
            UNION SELECT 'TRIGGER', tgrelid, tgname, 0, classid || ':' || objid
            FROM direct JOIN pg_trigger t ON classid = t.tableoid AND objid = t.oid
            UNION SELECT 'POLICY', polrelid, polname, 0, classid || ':' || objid
            FROM direct JOIN pg_policy p ON classid = p.tableoid AND objid = p.oid)
        SELECT address, concat(kind, ' ', quote_ident(name) || ' ON ', relation::regclass)
        FROM found ORDER BY depth DESC"
    );

    let rows = store.target.query(&sql).await?;
    if rows.is_empty() {
        return Ok(Vec::new());
    }

    let own = store.own_addresses().await?;
    let rows = rows.into_iter().flat_map(<[String; 2]>::try_from);
    Ok(rows.map(|[address, name]| Dependent { name, is_own: own.contains(&address) }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(schema: &str, name: &str) -> TableName {
        TableName { schema: Some(schema.to_owned()), table: name.to_owned() }
    }

    #[test]
    fn a_foreign_key_is_own_only_on_the_table_that_records_it() {
        let catalog = DefinitionCatalog {
            engine: Engine::Postgres,
            foreign: None,
            is_mariadb: false,
            default_schema: "public".to_owned(),
            tables: Vec::new(),
            prerequisites: Vec::new(),
            collations: Vec::new(),
            unread: Vec::new(),
            has_unread_constraints: false,
        };
        let name = TableName { schema: None, table: "orders".to_owned() };
        let mut orders = ManagedTable::unexamined(name.clone(), name);
        orders.created.objects.insert(foreign_key_id("buyer"), String::new());
        let managed = [orders];

        for (child, key, expected) in [
            (table("public", "orders"), "buyer", true),
            (table("public", "orders"), "seller", false),
            (table("public", "notes"), "buyer", false),
            (table("reports", "orders"), "buyer", false),
        ] {
            let object = IndexOrConstraint {
                kind: ObjectKind::ForeignKey,
                name: key.to_owned(),
                ..IndexOrConstraint::default()
            };
            let child =
                DefinedTable { name: child, objects: vec![object], ..DefinedTable::default() };
            let is_own = is_own_foreign_key(&catalog, &managed, &child, key);
            assert_eq!(is_own, expected, "{}", child.name);
        }
    }

    #[test]
    fn an_index_keeps_the_length_of_a_column_that_is_widened() {
        let column = DefinedColumn {
            name: "email".to_owned(),
            declared: "varchar(40)".to_owned(),
            ..DefinedColumn::default()
        };
        let mut index = IndexOrConstraint {
            name: "orders_email".to_owned(),
            definition: "KEY `orders_email` (`day`,`email` DESC)".to_owned(),
            ..IndexOrConstraint::default()
        };
        assert_eq!(
            prefix_clauses(&index, &column).unwrap(),
            "DROP INDEX `orders_email`, ADD KEY `orders_email` (`day`,`email`(40) DESC)"
        );

        index.definition = "KEY `orders_email` (`email`(8))".to_owned();
        assert_eq!(prefix_clauses(&index, &column), None);
    }
}
