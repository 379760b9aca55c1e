//! Lists the foreign keys of a database, along which a destination joins the tables of its documents.

use std::collections::BTreeMap;

use highwater_connector::definitions::{Definitions, ForeignKey, Name, Table};
use highwater_connector::{ConnectorError, Dialect};

use super::Catalog;

/// Lists one row for each foreign key. A partition has its own rows for the keys that it inherits.
const FOREIGN_KEYS: &str = "
    SELECT cn.nspname::text, c.relname::text, pn.nspname::text, p.relname::text,
           array_agg(ca.attname::text ORDER BY place), array_agg(pa.attname::text ORDER BY place)
    FROM pg_catalog.pg_constraint f
    CROSS JOIN unnest(conkey, confkey) WITH ORDINALITY k (own, other, place)
    JOIN pg_catalog.pg_class c ON c.oid = conrelid
    JOIN pg_catalog.pg_namespace cn ON cn.oid = c.relnamespace
    JOIN pg_catalog.pg_class p ON p.oid = confrelid
    JOIN pg_catalog.pg_namespace pn ON pn.oid = p.relnamespace
    JOIN pg_catalog.pg_attribute ca ON ca.attrelid = conrelid AND ca.attnum = own
    JOIN pg_catalog.pg_attribute pa ON pa.attrelid = confrelid AND pa.attnum = other
    WHERE contype = 'f' GROUP BY f.oid, 1, 2, 3, 4";

impl Catalog {
    /// Returns the tables that have foreign keys, with only the parents and the columns of those keys.
    pub(crate) async fn foreign_keys(&self) -> Result<Definitions, ConnectorError> {
        let mut tables = BTreeMap::<Name, Table>::new();
        for row in self.rows("reading the foreign keys", FOREIGN_KEYS, &[]).await? {
            let [name, parent] = [0, 2]
                .map(|at| Name::new(None, row.get::<_, &str>(at), row.get::<_, &str>(at + 1)));
            let key = ForeignKey {
                parent,
                columns: row.get(4),
                parent_columns: row.get(5),
                ..Default::default()
            };

            let table = tables.entry(name.clone()).or_default();
            table.name = name;
            table.foreign_keys.push(key);
        }

        let mut definitions = Definitions::new(Dialect::Postgres, &self.login.database);
        definitions.tables.extend(tables.into_values());
        Ok(definitions)
    }
}
