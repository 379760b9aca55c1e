//! The queries with which a pipeline inspects its source: the columns on offer, and the end of the log.

use crate::catalog::text;
use crate::column_query::{ColumnQuery, ColumnRow};
use crate::{Database, Engine, Error, Listed, TableName};

const POSTGRES_DETAILS: [&str; 2] = [
    "format_type(atttypid, atttypmod)",
    "EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident)
        AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]))::int",
];

const MYSQL_DETAILS: [&str; 2] = ["data_type", "column_key = 'PRI'"];

const POSTGRES_LOG_END: &str = "\
    SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";

/// A column of the source.
#[derive(Clone, Debug)]
pub struct ListedColumn {
    /// The column's table.
    pub table: TableName,
    /// The column's name.
    pub name: String,
    /// The type, as the database names it.
    pub type_name: String,
    /// Whether the column is part of the primary key or the replica identity.
    pub is_key: bool,
}

impl Database {
    /// Lists the columns of `tables`, each table's in their order. MySQL lists those of its whole
    /// database. Returns `None` if there are more than `limit`.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn listed_columns(
        &mut self,
        tables: &[Listed],
        limit: usize,
    ) -> Result<Option<Vec<ListedColumn>>, Error> {
        if tables.is_empty() {
            return Ok(Some(Vec::new()));
        }

        let query = ColumnQuery::with_details(POSTGRES_DETAILS, MYSQL_DETAILS).in_own_database();
        let rows = query.of_tables(tables).at_most(limit.saturating_add(1)).read(self).await?;
        if rows.len() > limit {
            return Ok(None);
        }

        let column = |row: ColumnRow<2>| {
            let [type_name, is_key] = row.details;
            ListedColumn { table: row.table, name: row.name, type_name, is_key: is_key == "1" }
        };
        Ok(Some(rows.into_iter().map(column).collect()))
    }

    /// Returns the end of the database's log: the halves of PostgreSQL's LSN, or MySQL's file number
    /// and position. Returns `None` if the database reports none.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn log_end(&mut self) -> Result<Option<(u64, u64)>, Error> {
        Ok(match self.engine {
            Engine::Postgres => lsn_halves(&self.value(POSTGRES_LOG_END).await?),
            Engine::MySql => {
                let last = self.rows("SHOW BINARY LOGS").await?.pop().unwrap_or_default();
                file_number(text(&last, 0)).zip(text(&last, 1).parse().ok())
            }
        })
    }
}

/// Returns the high and the low half of a PostgreSQL LSN, such as `0/1A2B3C8`.
pub fn lsn_halves(lsn: &str) -> Option<(u64, u64)> {
    let (high, low) = lsn.split_once('/')?;
    u64::from_str_radix(high, 16).ok().zip(u64::from_str_radix(low, 16).ok())
}

/// Returns the number in the name of a MySQL binary log file, such as `binlog.000007`.
pub fn file_number(file: &str) -> Option<u64> {
    file.rsplit('.').next()?.parse().ok()
}
