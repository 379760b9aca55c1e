//! Reads the items of a MySQL or MariaDB database.

use std::collections::BTreeMap;

use super::DefinitionInventory;
use super::item::DefinitionItem;
use super::spelling::{tokens, unqualified};
use crate::definitions::changes::TableEditor;
use crate::definitions::model::{DefinedColumn, DefinedTable, DefinitionCatalog, OtherObject};
use crate::definitions::reader::CatalogSession;
use crate::definitions::text::{identifier, moved_definition, words};
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::sql::{Marker, SinkDialect as _};
use crate::shared::target::ShownGrants;
use crate::shared::types::Engine;

const ENGINE: Engine = Engine::MySql;

/// The column that `sql_generate_invisible_primary_key` adds to a table without a key.
const GENERATED_KEY: &str = "my_row_id";

/// Reads the tables that are keys of `names`, and the other objects of the session's database. The
/// statements are written for the tables that are its values, and for the database `destination`.
pub(super) async fn read(
    reader: &mut CatalogSession<'_>,
    names: &BTreeMap<TableName, TableName>,
    destination: &str,
) -> Result<DefinitionInventory> {
    let catalog = reader.empty_catalog().await?;
    let mut schemas: Vec<_> = names.keys().filter_map(|name| name.schema.as_deref()).collect();
    schemas.dedup();
    let schemas: String = schemas.iter().map(|name| reader.literal(name) + ", ").collect();

    let sql = format!(
        "SELECT table_schema, table_name, table_type, engine, table_collation, table_comment, create_options
         FROM information_schema.tables WHERE table_schema IN ({schemas}DATABASE())
         AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')"
    );

    // A server that ignores case may list a table in another case than `names` has.
    let case_mode = reader.rows("SELECT @@lower_case_table_names").await?.concat();
    let ignores_case = case_mode != ["0"];
    let folded = |name: &TableName| name.to_string().to_lowercase();
    let mut names_by_lower_case = BTreeMap::new();
    if ignores_case {
        names_by_lower_case.extend(names.keys().map(|name| (folded(name), name)));
    }

    let mut items = Vec::new();
    for row in reader.rows(&sql).await? {
        let [schema, table, facts @ ..] = &row[..] else { continue };
        let name = &TableName { schema: Some(schema.clone()), table: table.clone() };
        let name = names_by_lower_case.get(&folded(name)).copied().unwrap_or(name);
        let parts = TableItems { name, copy: names.get(name).unwrap_or(name) };
        items.push(parts.item("table", "", ""));
        items.extend(parts.options(facts));
    }

    for table in reader.tables(&names.keys().cloned().collect()).await? {
        let Some(copy) = names.get(&table.name) else { continue };
        let parts = TableItems { name: &table.name, copy };
        items.extend(table.columns.iter().flat_map(|column| parts.column(column)));
        items.extend(parts.structure(&catalog, &table));
    }

    let others = reader.others().await?;
    items.extend(others.into_iter().map(|it| other_item(it, &catalog.default_schema, destination)));
    items.extend(trigger_orders(reader).await?);

    let grants = ShownGrants::new(reader.rows("SHOW GRANTS").await?.concat(), ignores_case);
    let hidden = grants.hidden_kinds(&catalog.default_schema);
    let hidden_kinds = hidden.flat_map(|own| own.kinds).copied().collect();
    Ok(DefinitionInventory {
        items,
        hidden_kinds,
        is_mariadb: catalog.is_mariadb,
        folds_names: case_mode == ["1"],
        ..DefinitionInventory::default()
    })
}

/// Returns an item for the triggers of each table and event. Their definitions do not show their order.
async fn trigger_orders(reader: &mut CatalogSession<'_>) -> Result<Vec<DefinitionItem>> {
    let sql = "SELECT DATABASE(), event_object_table, CONCAT(action_timing, ' ', event_manipulation), trigger_name
        FROM information_schema.triggers WHERE trigger_schema = DATABASE() ORDER BY action_order";
    let mut items = BTreeMap::new();
    let rows = reader.rows(sql).await?.into_iter().flat_map(<[String; 4]>::try_from);
    for [schema, table, event, trigger] in rows {
        let name = &TableName { schema: Some(schema), table };
        let item = TableItems { name, copy: name }.item("order of triggers", &event, "");
        items.entry(item.key()).or_insert(item).fields.push(trigger);
    }
    Ok(items.into_values().collect())
}

/// Builds the items of one table.
struct TableItems<'a> {
    name: &'a TableName,
    copy: &'a TableName,
}

impl TableItems<'_> {
    fn item(&self, kind: &str, name: &str, content: &str) -> DefinitionItem {
        DefinitionItem {
            kind: kind.to_owned(),
            commented_kind: match kind {
                "comment on table" => Some("table".to_owned()),
                "comment on column" => Some("column".to_owned()),
                _ => None,
            },
            name: name.to_owned(),
            relation: Some(self.name.clone()),
            root: Some(self.name.clone()),
            content: content.to_owned(),
            ..DefinitionItem::default()
        }
    }

    fn alter(&self, clause: &str) -> String {
        format!("ALTER TABLE {} {clause}", ENGINE.qualified(self.copy))
    }

    /// Returns `item` with the `ALTER TABLE` clause that both creates and changes it.
    fn set_by(&self, clause: &str, item: DefinitionItem) -> DefinitionItem {
        DefinitionItem { creation: self.alter(clause), alteration: self.alter(clause), ..item }
    }

    /// Returns the items for a table's type, engine, collation, comment and options, in that order in `facts`.
    fn options(&self, facts: &[String]) -> Vec<DefinitionItem> {
        let [kind, engine, collation, comment, options] = facts else { return Vec::new() };
        // The sink recognizes its tables by such a comment.
        let (shown, _) = Marker::split_comment(comment);
        let mut items = vec![
            self.item("option", "engine", engine),
            self.set_by(&format!("COLLATE {collation}"), self.item("option", "collate", collation)),
            self.set_by(
                &format!("COMMENT {}", ENGINE.literal(shown)),
                DefinitionItem {
                    is_marker: shown.is_empty() && !comment.is_empty(),
                    ..self.item("comment on table", "", shown)
                },
            ),
        ];
        for option in words(options) {
            let Some((name, value)) = option.split_once('=') else { continue };
            items.push(self.set_by(option, self.item("option", &name.to_lowercase(), value)));
        }

        if kind != "BASE TABLE" {
            items.push(self.item("versioning", "", ""));
        }
        items
    }

    fn column(&self, column: &DefinedColumn) -> Vec<DefinitionItem> {
        let mut clauses = words(&column.other_clauses);
        // Take `COMMENT` and its text out of the clauses.
        let comment = match clauses.iter().position(|word| *word == "COMMENT") {
            Some(at) => clauses.drain(at..clauses.len().min(at + 2)).collect(),
            None => String::new(),
        };
        let clauses: Vec<_> = clauses.into_iter().map(portable_value).collect();
        let contents = [
            ("column", portable_type(&column.declared) + &column.collation),
            ("NOT NULL of column", if column.is_nullable { "" } else { "NOT NULL" }.to_owned()),
            ("expression of column", column.generated.clone()),
            ("default of column", portable_value(&column.default)),
            ("identity of column", column.identity.clone()),
            ("clauses of column", clauses.join(" ")),
            ("comment on column", comment),
        ];

        let clause = format!("MODIFY {}", column.definition(ENGINE));
        let item = |(kind, content): &(&str, String)| DefinitionItem {
            column: Some(column.name.clone()),
            fields: vec![clause.clone()],
            ..self.set_by(&clause, self.item(kind, &column.name, content))
        };
        contents.iter().filter(|(_, content)| !content.is_empty()).map(item).collect()
    }

    /// Returns the items for the primary key, the indexes, the constraints and the partitioning.
    fn structure(&self, catalog: &DefinitionCatalog, table: &DefinedTable) -> Vec<DefinitionItem> {
        let copy = DefinedTable { name: self.copy.clone(), ..DefinedTable::default() };
        let editor = TableEditor { target: catalog, table: &copy };
        let mut items = Vec::new();
        if !table.key.is_empty() {
            let key = &table.key_clause;
            // The column of a generated key cannot exist without that key.
            let is_generated = table.key == [GENERATED_KEY]
                && table.column(GENERATED_KEY).is_some_and(|it| it.line.contains("INVISIBLE"));
            let removal = if is_generated {
                format!("DROP PRIMARY KEY, DROP COLUMN {GENERATED_KEY}")
            } else {
                "DROP PRIMARY KEY".to_owned()
            };
            items.push(DefinitionItem {
                creation: self.alter(&format!("ADD {key}")),
                alteration: self.alter(&format!("DROP PRIMARY KEY, ADD {key}")),
                removal: self.alter(&removal),
                ..self.item("primary key", "", key.trim_end_matches(" USING BTREE"))
            });
        }

        for object in &table.objects {
            let content = object.definition.replacen(&ENGINE.quoted(&object.name), "", 1);
            items.push(DefinitionItem {
                creation: editor.add_object(object).sql(),
                removal: editor.drop_object(object).sql(),
                ..self.item(object.kind.noun(), &object.name, &content)
            });
        }

        if !table.partitioning.is_empty() {
            let removal = self.alter("REMOVE PARTITIONING");
            let item =
                DefinitionItem { removal, ..self.item("partitioning", "", &table.partitioning) };
            items.push(self.set_by(&table.partitioning, item));
        }
        items
    }
}

/// Removes the display width of an integer, which only MariaDB prints. `tinyint(1)` is a Boolean.
fn portable_type(declared: &str) -> String {
    let has_meaning = declared == "tinyint(1)" || declared.ends_with("zerofill");
    match declared.split_once('(').zip(declared.split_once(')')) {
        Some(((name, _), (_, rest)))
            if !has_meaning && (name.ends_with("int") || name == "year") =>
        {
            format!("{name}{rest}")
        }
        _ => declared.to_owned(),
    }
}

/// Converts MariaDB's spelling of a number or of the current time to MySQL's.
fn portable_value(value: &str) -> String {
    match value.strip_prefix("current_timestamp") {
        Some(digits) => format!("CURRENT_TIMESTAMP{}", digits.trim_end_matches("()")),
        None if value.parse::<f64>().is_ok() => format!("'{value}'"),
        None => value.to_owned(),
    }
}

/// Returns the item for a view, routine, trigger or other object that is no part of a table.
fn other_item(other: OtherObject, database: &str, destination: &str) -> DefinitionItem {
    let OtherObject { kind, name, table, definition, sql_mode, .. } = other;
    let unqualified_tokens =
        unqualified(&tokens(&definition, true), |it| identifier(it) == database);
    // The compared content is the `sql_mode` and the definition without the database's name.
    let modes = sql_mode.iter().flat_map(|modes| modes.split(','));
    let modes = modes.filter(|mode| *mode != "NO_AUTO_CREATE_USER");

    let content = modes.chain(unqualified_tokens).collect::<Vec<_>>().join(" ");
    let creation = moved_definition(&definition, database, destination).unwrap_or_default();
    let alteration = match kind.as_str() {
        "view" => creation.replacen("CREATE", "CREATE OR REPLACE", 1),
        "sequence" => {
            let options = creation.rsplit_once(" ENGINE=").unwrap_or_default().0;
            options.replacen("CREATE", "ALTER", 1)
        }
        _ => String::new(),
    };

    DefinitionItem {
        removal: format!("DROP {} {}", kind.to_uppercase(), ENGINE.quoted(&name)),
        is_unreadable: definition.is_empty(),
        root: table,
        kind,
        name,
        content,
        creation,
        alteration,
        sql_mode,
        ..DefinitionItem::default()
    }
}
