//! Reads table definitions and character sets from `information_schema`.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_database::Engine;
use highwater_database::mysql::{ClientError, Connection, Flavor, Row};

use super::locks::probe_all;
use super::relations::all_foreign_keys;
use super::{foreign_keys, is_locked, probe, with_brief_wait};
use crate::binlog::charset::{Charset, Charsets, CodeTable};
use crate::binlog::statement::{ForeignKey, names_in};
use crate::error::Result;
use crate::name::TableName;
use crate::schema::{Column, Definition, Kind, ROW_HASH};

const TABLE: &str = "SELECT TABLE_TYPE, ENGINE, TABLE_COLLATION";
const COLUMNS: &str = "SELECT COLUMN_NAME, COLUMN_TYPE, CHARACTER_MAXIMUM_LENGTH, CHARACTER_SET_NAME, \
                       IS_NULLABLE, COLUMN_DEFAULT, EXTRA, COLUMN_KEY, GENERATION_EXPRESSION";
const COLUMN_ORDER: &str = "ORDER BY ORDINAL_POSITION";
/// Selects the parts of indexes: one row for each column of an index.
const PARTS: &str = "SELECT INDEX_NAME, COLUMN_NAME, SUB_PART, INDEX_TYPE, COLLATION";
const UNIQUE_PARTS: &str = "AND NON_UNIQUE = 0 ORDER BY SEQ_IN_INDEX";
const FOREIGN_PARTS: &str = "AND REFERENCED_TABLE_NAME IS NOT NULL";

/// The number of tables whose definitions one query reads.
const TABLES_PER_QUERY: usize = 100;

/// The result of looking up a table's definition in `information_schema`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every lookup finds a table")]
pub(crate) enum DictionaryLookup {
    Table(Definition),
    Sequence,
    /// The name does not exist, or is a view.
    Missing,
    /// The user may not read all of the table's columns.
    Denied,
}

/// Lists the tables and MariaDB sequences that the database user can see. The flag is true for a
/// table and false for a sequence.
pub(crate) async fn tables(
    session: &mut Connection,
    folds_case: bool,
) -> Result<Vec<(TableName, bool)>> {
    let sql = "SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_TYPE FROM information_schema.TABLES \
               WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED', 'SEQUENCE')";
    let table = |row: &Row| {
        (TableName::new(row.text(0), row.text(1)).folded(folds_case), row.text(2) != "SEQUENCE")
    };
    Ok(session.query(sql).await?.iter().map(table).collect())
}

/// Reads the current definition of a table.
pub(crate) async fn definition(
    session: &mut Connection,
    name: &TableName,
) -> Result<DictionaryLookup> {
    // This also waits for a DDL statement that is logged and not yet visible in the dictionary.
    let opened = match probe(session, name).await {
        // This statement waits for DDL, but not for `LOCK TABLES`.
        Err(error) if is_locked(&error) => {
            session.query(&format!("SHOW COLUMNS FROM {}", name.sql())).await.map(drop)
        }
        opened => opened,
    };
    match opened {
        // Error 1356 is that of a view whose table is gone.
        Err(error) if error.is_missing() || matches!(error, ClientError::Server(1356, _)) => {
            return Ok(DictionaryLookup::Missing);
        }
        Err(error) if error.is_denied() => return Ok(DictionaryLookup::Denied),
        opened => opened?,
    }
    listed_definition(session, name).await
}

/// Reads a table's definition from `information_schema` without waiting for table locks.
///
/// The result may not reflect the latest DDL in the binary log. It omits columns that the user may
/// not read.
pub(crate) async fn listed_definition(
    session: &mut Connection,
    name: &TableName,
) -> Result<DictionaryLookup> {
    show_generated_keys(session).await?;
    let view_of_table = |view: &str| {
        let database = Engine::MySql.literal(&name.database);
        let table = Engine::MySql.literal(&name.table);
        format!(
            "information_schema.{view} WHERE TABLE_SCHEMA = {database} AND TABLE_NAME = {table}"
        )
    };
    let table = session.row(&format!("{TABLE} FROM {}", view_of_table("TABLES"))).await?;
    let columns = session
        .query(&format!("{COLUMNS} FROM {} {COLUMN_ORDER}", view_of_table("COLUMNS")))
        .await?;
    let parts = session
        .query(&format!("{PARTS} FROM {} {UNIQUE_PARTS}", view_of_table("STATISTICS")))
        .await?;
    Ok(match table.text(0) {
        _ if columns.is_empty() => DictionaryLookup::Missing,
        "BASE TABLE" | "SYSTEM VERSIONED" => {
            let definition =
                build_definition(&table, &columns, &parts, session.flavor == Flavor::MariaDb);
            with_keys(definition, foreign_keys(session, name).await?)
        }
        "SEQUENCE" => DictionaryLookup::Sequence,
        _ => DictionaryLookup::Missing,
    })
}

/// Reads the definitions of many tables, with a few queries for each hundred. The result equals that
/// of [`definition`] if `probes_tables` is true, and otherwise that of [`listed_definition`].
///
/// The caller must look up each table that the result omits. That includes all tables of a group
/// in which one is locked, missing or unreadable.
pub(crate) async fn definitions(
    session: &mut Connection,
    names: &[&TableName],
    probes_tables: bool,
) -> Result<HashMap<TableName, DictionaryLookup>> {
    let mut found = HashMap::new();
    let databases = names.chunk_by(|a, b| a.database == b.database);
    for group in
        databases.flat_map(|all| all.chunks(TABLES_PER_QUERY)).filter(|group| group.len() > 2)
    {
        if probes_tables && !probe_all(session, group).await? {
            continue;
        }

        show_generated_keys(session).await?;
        let (Some(tables), Some(columns), Some(parts), Some(children)) = (
            rows_by_table(session, group, [TABLE, "TABLES", ""]).await?,
            rows_by_table(session, group, [COLUMNS, "COLUMNS", COLUMN_ORDER]).await?,
            rows_by_table(session, group, [PARTS, "STATISTICS", UNIQUE_PARTS]).await?,
            rows_by_table(session, group, ["SELECT 1", "KEY_COLUMN_USAGE", FOREIGN_PARTS]).await?,
        ) else {
            continue;
        };

        let with_parents: Vec<_> =
            group.iter().copied().filter(|name| children.contains_key(&name.table)).collect();
        let mut all_keys = all_foreign_keys(session, &with_parents).await?;

        for name in group {
            let table = tables.get(&name.table).and_then(|rows| rows.first());
            let table = table.filter(|it| matches!(it.text(0), "BASE TABLE" | "SYSTEM VERSIONED"));
            let Some((table, columns)) = table.zip(columns.get(&name.table)) else { continue };
            let parts = parts.get(&name.table).map_or(&[][..], Vec::as_slice);
            let definition =
                build_definition(table, columns, parts, session.flavor == Flavor::MariaDb);
            let keys = all_keys.remove(name).unwrap_or(Some(Vec::new()));
            found.insert((*name).clone(), with_keys(definition, keys));
        }
    }
    Ok(found)
}

/// Returns the tables that have at least `min_bytes` according to the server's statistics.
pub(crate) async fn large_tables<'a>(
    session: &mut Connection,
    names: &[&'a TableName],
    min_bytes: usize,
) -> Result<Vec<&'a TableName>> {
    let select = with_brief_wait(session.flavor, "SELECT DATA_LENGTH");
    let mut large = Vec::new();
    for group in names.chunk_by(|a, b| a.database == b.database) {
        let sizes =
            rows_by_table(session, group, [&select, "TABLES", ""]).await?.unwrap_or_default();
        for name in group {
            let size = sizes.get(&name.table).and_then(|rows| rows.first());
            if size.is_some_and(|row| row.number::<usize>(0) >= min_bytes) {
                large.push(*name);
            }
        }
    }
    Ok(large)
}

/// Queries one view of `information_schema` for tables of one database. Returns `None` if the server
/// rejects the query.
async fn rows_by_table(
    session: &mut Connection,
    names: &[&TableName],
    [select, view, rest]: [&str; 3],
) -> Result<Option<HashMap<String, Vec<Row>>>> {
    let database = Engine::MySql.literal(names.first().map_or("", |name| &name.database));
    let tables: Vec<_> = names.iter().map(|name| Engine::MySql.literal(&name.table)).collect();
    let sql = format!(
        "{select}, TABLE_NAME FROM information_schema.{view} WHERE TABLE_SCHEMA = {database} \
         AND TABLE_NAME IN ({}) {rest}",
        tables.join(", ")
    );
    let Some(rows) = session.optional(&sql).await? else { return Ok(None) };
    let mut by_table: HashMap<String, Vec<Row>> = HashMap::new();
    for row in rows {
        let table = row.text(row.0.len().saturating_sub(1)).to_owned();
        by_table.entry(table).or_default().push(row);
    }
    Ok(Some(by_table))
}

/// Makes MySQL list generated invisible primary keys.
async fn show_generated_keys(session: &mut Connection) -> Result<()> {
    if session.flavor != Flavor::MariaDb {
        session.optional("SET show_gipk_in_create_table_and_information_schema = ON").await?;
    }
    Ok(())
}

fn with_keys(definition: Definition, keys: Option<Vec<ForeignKey>>) -> DictionaryLookup {
    DictionaryLookup::Table(Definition {
        has_listed_keys: keys.is_some(),
        foreign_keys: keys.unwrap_or_default(),
        ..definition
    })
}

/// Builds a definition from the results of `TABLE`, `COLUMNS` and `PARTS`. The field indexes below follow
/// the select lists of those constants.
fn build_definition(table: &Row, rows: &[Row], parts: &[Row], is_mariadb: bool) -> Definition {
    let column = |row: &Row| {
        let mut column = Column {
            sql_type: row.text(1).to_owned(),
            charset: charset_name(row.text(3)).trim_start_matches("binary").to_owned(),
            is_nullable: row.text(4) == "YES",
            is_auto_increment: row.text(6).contains("auto_increment"),
            inputs: names_in(row.text(8)),
            ..Column::new(row.text(0), Kind::parse(row.text(1), row.text(2).parse().ok()))
        };
        if let Some(Some(default)) = row.0.get(5) {
            column.set_default(default, is_mariadb, row.text(6).contains("DEFAULT_GENERATED"));
        }
        column
    };
    let mut definition = Definition {
        columns: rows.iter().map(column).collect(),
        charset: charset_of(table.text(2)).to_owned(),
        ..Definition::default()
    };
    let hidden = |name: &str, kind| Column { is_hidden: true, ..Column::new(name, kind) };
    if table.text(0) == "SYSTEM VERSIONED" {
        let named = rows.iter().find(|row| row.text(8) == "ROW END").map(|row| row.text(0));
        match named {
            Some(name) => definition.row_end = Some(name.to_owned()),
            None => definition.add_implicit_period(),
        }
    }

    let mut indexes: HashMap<&str, Vec<&Row>> = HashMap::new();
    for part in parts.iter().filter(|part| Some(part.text(1)) != definition.row_end.as_deref()) {
        indexes.entry(part.text(0)).or_default().push(part);
    }

    // MariaDB backs each long unique index with a hidden hash column, which row events include.
    let hashed = indexes
        .values()
        .filter(|parts| is_mariadb && parts[0].text(3) == "HASH" && table.text(1) != "MEMORY");
    let hash = |nth| hidden(&format!("{ROW_HASH}{nth}"), Kind::Int { bytes: 8, is_unsigned: true });
    definition.columns.extend((1..=hashed.count()).map(hash));

    // Without a primary key, the server marks the columns of the unique key that it uses in its place.
    let is_key =
        |row: &&Row| row.text(7) == "PRI" && Some(row.text(0)) != definition.row_end.as_deref();
    let marked: Vec<&str> = rows.iter().filter(is_key).map(|row| row.text(0)).collect();
    let is_marked = |parts: &[&Row]| {
        parts.len() == marked.len() && parts.iter().all(|part| marked.contains(&part.text(1)))
    };
    let key = indexes
        .iter()
        .filter(|(_, parts)| is_marked(parts))
        .min_by_key(|(name, _)| (**name != "PRIMARY", **name));
    let key = key.map(|(_, parts)| &parts[..]).unwrap_or_default();
    // The flag is set if a part indexes only a prefix (`SUB_PART`), or the parts sort in different directions.
    definition.has_prefix_key =
        key.iter().any(|part| !part.text(2).is_empty() || part.text(4) != key[0].text(4));
    definition.key = key.iter().map(|part| part.text(1).to_owned()).collect();
    definition
}

/// Returns the character set of a collation.
fn charset_of(collation: &str) -> &str {
    charset_name(collation.split('_').next().unwrap_or_default())
}

/// Reads a database's default character set. The result is empty if the database does not exist.
pub(super) async fn database_charset(session: &mut Connection, database: &str) -> Result<String> {
    let sql = format!(
        "SELECT DEFAULT_CHARACTER_SET_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = {}",
        Engine::MySql.literal(database)
    );
    Ok(charset_name(session.row(&sql).await?.text(0)).to_owned())
}

/// Lists MariaDB's system-versioned tables whose row history uses transaction ids instead of
/// timestamps.
pub(crate) async fn transaction_versioned_tables(
    session: &mut Connection,
    folds_case: bool,
) -> Result<Vec<TableName>> {
    let sql = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE = 'SYSTEM VERSIONED'";
    let mut tables = Vec::new();
    for row in session.query(sql).await? {
        let name = TableName::new(row.text(0), row.text(1)).folded(folds_case);
        if let DictionaryLookup::Table(table) = listed_definition(session, &name).await? {
            tables.extend(table.is_versioned_by_transaction().then_some(name));
        }
    }
    Ok(tables)
}

fn charset_name(name: &str) -> &str {
    if name == "utf8" { "utf8mb3" } else { name }
}

/// Loads the conversion tables for the character sets in `names` into `charsets`. The first call
/// also loads the server's list of collations.
pub(crate) async fn load_charsets(
    session: &mut Connection,
    charsets: &mut Charsets,
    names: Vec<String>,
) -> Result<()> {
    // MariaDB 10.10 lists the ids of its newer collations only in the second view. `take` skips both
    // views once the collations are loaded.
    for view in ["COLLATIONS", "COLLATION_CHARACTER_SET_APPLICABILITY"]
        .iter()
        .take(2 * usize::from(charsets.names.is_empty()))
    {
        let sql =
            format!("SELECT ID, CHARACTER_SET_NAME FROM information_schema.{view} WHERE ID > 0");
        let rows = session.optional(&sql).await?.unwrap_or_default();
        charsets
            .names
            .extend(rows.iter().map(|row| (row.number(0), charset_name(row.text(1)).to_owned())));
    }

    for name in names {
        if charsets.get(&name).is_none() {
            let table = code_table(session, &name).await?;
            charsets.tables.insert(name, Charset::Mapped(Arc::new(table)));
        }
    }
    Ok(())
}

/// Builds a character set's conversion table by asking the server to convert every byte sequence
/// that may be a character.
async fn code_table(session: &mut Connection, name: &str) -> Result<CodeTable> {
    let sql = format!(
        "SELECT MAXLEN FROM information_schema.CHARACTER_SETS WHERE CHARACTER_SET_NAME = {}",
        Engine::MySql.literal(name)
    );
    let max_bytes: usize = session.row(&sql).await?.number(0);
    let bytes =
        (0..256).map(|byte| format!("SELECT {byte} n")).collect::<Vec<_>>().join(" UNION ALL ");
    let pairs = |base: u32| {
        format!(
            "SELECT {base} + 256 * a.n + b.n n FROM ({bytes}) a, ({bytes}) b WHERE a.n > 128 AND b.n > 63"
        )
    };
    let mut table = HashMap::new();
    // Characters of three bytes exist only in EUC-JP, after the byte 8F.
    for codes in [bytes.clone(), pairs(0), pairs(0x8F_0000)].iter().take(max_bytes) {
        let sql = format!(
            "SELECT n, CONVERT(CHAR(n USING {}) USING utf8mb4) FROM ({codes}) codes",
            Engine::MySql.quoted(name)
        );
        for row in session.query(&sql).await? {
            let code = row.number::<u32>(0);
            let mut letters = row.text(1).chars();
            // A question mark may stand for the first byte of a longer character.
            let is_lead = |letter| {
                letter == '?'
                    && (code > 0x7F && code < 0x100 || code >> 8 == 0x8F && max_bytes == 3)
                    && max_bytes > 1
            };
            if let (Some(letter), None) =
                (letters.next().filter(|letter| !is_lead(*letter)), letters.next())
            {
                table.insert(code, letter);
            }
        }
    }
    Ok(CodeTable::new(table))
}
