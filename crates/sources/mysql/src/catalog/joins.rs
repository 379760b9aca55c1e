//! Lists the foreign keys of the selected tables, along which a destination joins the tables of its
//! documents. `relations` has only the keys with actions.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::Dialect;
use highwater_connector::definitions::{Definitions, ForeignKey, Name, Table};
use highwater_database::Engine;
use highwater_database::mysql::Row;

use super::{Variables, tables};
use crate::error::Result;
use crate::name::TableName;
use crate::settings::Settings;

/// Returns the tables that have foreign keys, with only the parents and the columns of those keys.
pub(crate) async fn joinable_tables(settings: &Settings) -> Result<Definitions> {
    let mut session = settings.login.connect().await?;
    let folds_case = Variables::read(&mut session).await?.folds_case();
    let listed = tables(&mut session, folds_case).await?;
    let selected = listed.iter().filter(|(name, _)| settings.filter.matches(name));
    let databases: BTreeSet<_> = selected.map(|(name, _)| &name.database).collect();

    let name_at = |row: &Row, at: usize| {
        let name = TableName::new(row.text(at), row.text(at + 1)).folded(folds_case);
        Name::new(None, name.database, name.table)
    };
    let mut keys = BTreeMap::<Name, BTreeMap<String, ForeignKey>>::new();
    // Without a database in its condition, the query would open every table of the server.
    for database in databases {
        let sql = format!(
            "SELECT TABLE_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, REFERENCED_TABLE_SCHEMA, \
             REFERENCED_TABLE_NAME, COLUMN_NAME, REFERENCED_COLUMN_NAME \
             FROM information_schema.KEY_COLUMN_USAGE \
             WHERE TABLE_SCHEMA = {} AND REFERENCED_TABLE_NAME IS NOT NULL ORDER BY ORDINAL_POSITION",
            Engine::MySql.literal(database)
        );
        for row in &session.query(&sql).await? {
            let of_table = keys.entry(name_at(row, 0)).or_default();
            let key = of_table.entry(row.text(2).to_owned()).or_default();
            key.parent = name_at(row, 3);
            key.columns.push(row.text(5).to_owned());
            key.parent_columns.push(row.text(6).to_owned());
        }
    }

    let mut definitions = Definitions::new(Dialect::MySql, "");
    for (name, keys) in keys {
        let mut table = Table { name, ..Default::default() };
        table.foreign_keys.extend(keys.into_values());
        definitions.tables.push(table);
    }
    Ok(definitions)
}
