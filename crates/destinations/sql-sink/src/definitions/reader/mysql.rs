//! Reads definitions from MySQL and MariaDB, by parsing the output of `SHOW CREATE`.

use std::collections::BTreeSet;

use highwater_connector::Retry;

use super::CatalogSession;
use crate::definitions::model::{
    DefinedColumn, DefinedTable, IndexOrConstraint, ObjectKind, OtherObject,
};
use crate::definitions::text::{identifier, items, split, split_definer, string_value, words};
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

/// The most tables that one query or request covers.
const TABLES_PER_QUERY: usize = 100;

/// Runs `SHOW CREATE` for `object` and returns the result row. The row is empty if the object does
/// not exist or the user may not see it.
async fn show(reader: &mut CatalogSession<'_>, object: &str) -> Result<Vec<String>> {
    match reader.rows(&format!("SHOW CREATE {object}")).await {
        Err(error) if error.retry == Retry::Never => Ok(Vec::new()),
        rows => Ok(rows?.concat()),
    }
}

pub(super) async fn collations(reader: &mut CatalogSession<'_>) -> Result<Vec<String>> {
    // MariaDB lists its newer collations under their full names only in this table's third column.
    let sql = "SELECT * FROM information_schema.collation_character_set_applicability";
    Ok(reader.rows(sql).await?.concat())
}

pub(super) async fn tables(
    reader: &mut CatalogSession<'_>,
    names: &BTreeSet<TableName>,
) -> Result<Vec<DefinedTable>> {
    let names = Vec::from_iter(names);
    let databases = names.chunk_by(|a, b| a.schema == b.schema);
    let groups: Vec<_> = databases.flat_map(|all| all.chunks(TABLES_PER_QUERY)).collect();

    let mut tables = Vec::new();
    for group in groups {
        let existing = possibly_existing(reader, group).await?;
        let mut shown = show_tables(reader, &existing).await?;
        if !shown.is_empty() {
            add_collations(reader, &mut shown).await?;
        }
        tables.append(&mut shown);
    }
    Ok(tables)
}

/// Returns the tables of one database without those that certainly do not exist. One of those would
/// end a whole request with its error.
async fn possibly_existing<'a>(
    reader: &mut CatalogSession<'_>,
    names: &[&'a TableName],
) -> Result<Vec<&'a TableName>> {
    let mut names = names.to_vec();
    if names.len() > 1 {
        let sql =
            format!("SELECT table_name FROM information_schema.tables {}", among(reader, &names));
        let listed = reader.rows(&sql).await?.concat();
        // With `lower_case_table_names`, the server can list a table in another spelling.
        names.retain(|name| {
            !name.table.is_ascii() || listed.iter().any(|own| own.eq_ignore_ascii_case(&name.table))
        });
    }
    Ok(names)
}

async fn show_tables(
    reader: &mut CatalogSession<'_>,
    names: &[&TableName],
) -> Result<Vec<DefinedTable>> {
    let objects: Vec<_> =
        names.iter().map(|name| format!("TABLE {}", Engine::MySql.qualified(name))).collect();
    let queries: Vec<_> = objects.iter().map(|object| format!("SHOW CREATE {object}")).collect();
    let mut results = reader.leading_results(&queries).await?.into_iter();

    let mut tables = Vec::new();
    for (name, object) in names.iter().zip(&objects) {
        let created = match results.next() {
            Some(rows) => rows.concat(),
            None => show(reader, object).await?,
        };
        tables.extend(created.get(1).and_then(|text| parse(name, text)));
    }
    Ok(tables)
}

/// Sets the collations of the text columns of tables that are in one database.
async fn add_collations(
    reader: &mut CatalogSession<'_>,
    tables: &mut [DefinedTable],
) -> Result<()> {
    let sql = columns_query(reader, tables);
    let mut all_rows = reader.rows(&sql).await?;

    for table in tables {
        let mut rows: Vec<_> =
            all_rows.extract_if(.., |row| row.first() == Some(&table.name.table)).collect();
        // With `lower_case_table_names`, the server can list the table in another spelling.
        if rows.is_empty() {
            let sql = columns_query(reader, std::slice::from_ref(&*table));
            rows = reader.rows(&sql).await?;
        }

        for row in rows {
            if let [_, name, collation] = &row[..]
                && !collation.is_empty()
                && let Some(column) = table.columns.iter_mut().find(|column| column.name == *name)
            {
                column.collation = format!(" COLLATE {collation}");
            }
        }
    }
    Ok(())
}

/// Returns the query for the table, the name and the collation of each column.
fn columns_query(reader: &CatalogSession<'_>, tables: &[DefinedTable]) -> String {
    let names: Vec<_> = tables.iter().map(|table| &table.name).collect();
    let condition = among(reader, &names);
    format!(
        "SELECT table_name, column_name, collation_name FROM information_schema.columns {condition}"
    )
}

/// Returns the `WHERE` clause for tables of one database in a view of `information_schema`.
fn among(reader: &CatalogSession<'_>, names: &[&TableName]) -> String {
    let schema = names.first().and_then(|name| name.schema.as_deref()).unwrap_or_default();
    let tables: Vec<_> = names.iter().map(|name| reader.literal(&name.table)).collect();
    format!(
        "WHERE table_schema = {} AND table_name IN ({})",
        reader.literal(schema),
        tables.join(", ")
    )
}

/// Parses the output of `SHOW CREATE TABLE`. Returns `None` for a view.
fn parse(name: &TableName, text: &str) -> Option<DefinedTable> {
    let parts = words(text.strip_prefix("CREATE TABLE")?);
    let [_, body, rest @ ..] = &parts[..] else { return None };
    let mut table = DefinedTable { name: name.clone(), is_simple: true, ..DefinedTable::default() };
    for line in items(body) {
        let parts = words(line);
        if line.starts_with('`') {
            table.columns.push(column(line, &parts)?);
        } else if let ["PRIMARY", "KEY", list, ..] = &parts[..] {
            table.key = column_list(list);
            line.clone_into(&mut table.key_clause);
            // A key on a column's prefix cannot be rebuilt from the column names.
            table.is_simple &= !list.contains("`(");
        } else if let Some(object) = object(name, line, &parts) {
            table.objects.push(object);
        } else {
            table.is_simple = false;
        }
    }

    // The partitioning follows the options. MySQL prints it inside a versioned comment.
    let starts_partitioning = |word: &&str| *word == "PARTITION" || word.starts_with("/*!50");
    let (options, partitioning) =
        rest.split_at(rest.iter().position(starts_partitioning).unwrap_or(rest.len()));
    let is_kept = |word: &&str| {
        ["DEFAULT", "CHARSET=", "COLLATE=", "COMMENT="].iter().any(|start| word.starts_with(start))
    };
    table.options = options.iter().copied().filter(is_kept).collect::<Vec<_>>().join(" ");
    table.partitioning = partitioning.join(" ");
    table.is_simple &= !table.key.is_empty() && !rest.contains(&"VERSIONING");
    Some(table)
}

fn column(line: &str, parts: &[&str]) -> Option<DefinedColumn> {
    let [name, declared, rest @ ..] = parts else { return None };
    let mut rest = rest;
    let mut column = DefinedColumn {
        name: identifier(name),
        declared: (*declared).to_owned(),
        is_custom: declared.starts_with("enum(") || declared.starts_with("set("),
        is_nullable: true,
        line: line.to_owned(),
        ..DefinedColumn::default()
    };
    if column.is_custom {
        column.labels = items(declared).into_iter().filter_map(string_value).collect();
    }

    let mut others = Vec::new();
    // Each arm returns the number of words that it has consumed.
    while !rest.is_empty() {
        let used = match rest {
            [word @ ("unsigned" | "zerofill"), ..] => {
                column.declared.extend([" ", *word]);
                1
            }
            ["CHARACTER", "SET", _, ..] => 3,
            ["COLLATE", _, ..] | ["DEFAULT", "NULL", ..] => 2,
            ["NULL", ..] => 1,
            ["NOT", "NULL", ..] => {
                column.is_nullable = false;
                2
            }
            ["DEFAULT", value, ..] => {
                (*value).clone_into(&mut column.default);
                2
            }
            ["GENERATED", "ALWAYS", "AS", _, _, ..] => {
                column.generated = rest[..5].join(" ");
                5
            }
            ["AUTO_INCREMENT", ..] => {
                "AUTO_INCREMENT".clone_into(&mut column.identity);
                1
            }
            _ => {
                others.push(rest[0]);
                1
            }
        };
        rest = &rest[used..];
    }

    column.other_clauses = others.join(" ");
    Some(column)
}

/// Returns the column names in a parenthesized list, or nothing if the list has an expression.
fn column_list(list: &str) -> Vec<String> {
    let name = |item: &str| {
        if !item.starts_with('`') {
            return None;
        }
        item.rfind('`').map(|end| identifier(&item[..=end]))
    };
    items(list).into_iter().map(name).collect::<Option<_>>().unwrap_or_default()
}

fn object(table: &TableName, line: &str, parts: &[&str]) -> Option<IndexOrConstraint> {
    let named = |kind, name: &str, columns| IndexOrConstraint {
        kind,
        name: identifier(name),
        definition: line.to_owned(),
        columns,
        ..IndexOrConstraint::default()
    };

    Some(match parts {
        ["KEY", name, list, ..] => named(ObjectKind::Index, name, column_list(list)),
        ["UNIQUE", "KEY", name, list, ..] => named(ObjectKind::Unique, name, column_list(list)),
        // A FULLTEXT or SPATIAL index.
        [_, "KEY", name, ..] => named(ObjectKind::Index, name, Vec::new()),
        [
            "CONSTRAINT",
            name,
            "FOREIGN",
            "KEY",
            list,
            "REFERENCES",
            parent,
            parent_list,
            actions @ ..,
        ] => {
            let mut names: Vec<_> =
                split(parent, |letter| letter == '.').into_iter().map(identifier).collect();
            let parent_table = names.pop()?;
            IndexOrConstraint {
                parent: TableName {
                    schema: names.pop().or_else(|| table.schema.clone()),
                    table: parent_table,
                },
                parent_reference: (*parent).to_owned(),
                parent_columns: column_list(parent_list),
                actions: actions.iter().flat_map(|word| [" ", *word]).collect(),
                ..named(ObjectKind::ForeignKey, name, column_list(list))
            }
        }
        ["CONSTRAINT", name, "CHECK", ..] => named(ObjectKind::Check, name, Vec::new()),
        _ => return None,
    })
}

/// Reads the routines, views, triggers and events of the session's database, in an order in which
/// they can be created.
pub(super) async fn others(reader: &mut CatalogSession<'_>) -> Result<Vec<OtherObject>> {
    let queries = [
        "SELECT LOWER(routine_type), routine_name, '', DATABASE() FROM information_schema.routines
         WHERE routine_schema = DATABASE() ORDER BY 1, 2",
        "SELECT LOWER(table_type), table_name, '', DATABASE() FROM information_schema.tables
         WHERE table_schema = DATABASE() AND table_type IN ('VIEW', 'SEQUENCE') ORDER BY 1, 2",
        "SELECT 'trigger', trigger_name, event_object_table, DATABASE() FROM information_schema.triggers
         WHERE trigger_schema = DATABASE() AND trigger_name NOT LIKE 'highwater_watch_%' ORDER BY event_object_table, action_order",
        "SELECT 'event', event_name, '', DATABASE() FROM information_schema.events WHERE event_schema = DATABASE()",
    ];

    let mut others = Vec::new();
    for sql in queries {
        for row in reader.rows(sql).await? {
            let Ok([kind, name, table, schema]) = <[String; 4]>::try_from(row) else { continue };
            let created = show(reader, &format!("{kind} {}", Engine::MySql.quoted(&name))).await?;
            // The columns of `SHOW CREATE` depend on the kind.
            let (sql_mode, definition) = match kind.as_str() {
                "view" | "sequence" => (None, created.get(1)),
                "event" => (created.get(1), created.get(3)),
                _ => (created.get(1), created.get(2)),
            };

            let definition = definition.cloned().unwrap_or_default();
            // The target may lack the definer, and only an administrator may name another user.
            let definition = match split_definer(&definition) {
                Some((_, without_definer)) => without_definer,
                None => definition,
            };
            let table = if table.is_empty() {
                None
            } else {
                Some(TableName { schema: Some(schema), table })
            };
            others.push(OtherObject { kind, name, table, definition, sql_mode: sql_mode.cloned() });
        }
    }
    Ok(others)
}
