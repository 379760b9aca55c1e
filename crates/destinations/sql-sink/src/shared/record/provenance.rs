//! The source table and log position of a record. They are used to detect a target that is the
//! record's source.

use super::TableName;
use crate::shared::types::{Engine, Origin, dialect_of};

/// The source table and log position of a record, read from the `source` field of its envelope.
///
/// Only records from PostgreSQL and MySQL have one, because only those databases can also be the
/// sink's target.
#[derive(Clone, Debug)]
pub(crate) struct Provenance {
    pub(crate) engine: Engine,
    pub(crate) database: String,
    /// The source table. In MySQL, its schema is the database.
    pub(crate) table: TableName,
    /// The record's position in the source's log: the LSN in PostgreSQL, or the offset within the
    /// binlog file in MySQL.
    pub(crate) position: u64,
    pub(crate) file: String,
    /// MySQL's server ID. It is 0 for snapshot rows.
    pub(crate) server_id: u64,
    pub(crate) gtid: String,
}

impl Provenance {
    /// Reads the `source` field of a change envelope. The callback `field` returns one member of
    /// `source` by name. Returns `None` unless the source is PostgreSQL or MySQL.
    pub(super) fn read(field: impl Fn(&str) -> Option<String>) -> Option<Self> {
        // ServiceNow only borrows PostgreSQL's type names.
        let connector = field("connector").filter(|name| name != "servicenow")?;
        let (engine, schema, position) = match dialect_of(&connector)? {
            Origin::Postgres => (Engine::Postgres, "schema", "lsn"),
            Origin::MySql => (Engine::MySql, "db", "pos"),
            Origin::Oracle | Origin::SqlServer => return None,
        };

        let number = |name| field(name).and_then(|it| it.parse().ok()).unwrap_or(0);
        Some(Self {
            engine,
            database: field("db")?,
            table: TableName { schema: Some(field(schema)?), table: field("table")? },
            position: number(position),
            file: field("file").unwrap_or_default(),
            server_id: number("server_id"),
            gtid: field("gtid").unwrap_or_default(),
        })
    }
}
