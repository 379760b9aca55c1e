//! The queries with which a pipeline inspects its source: the columns on offer, and the end of the log.

use crate::catalog::text;
use crate::{Database, Engine, Error, Listed, TableName};

const POSTGRES_COLUMNS: &str = "\
    SELECT nspname, relname, attname, format_type(atttypid, atttypmod),
        EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident)
            AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]))::int
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE attnum > 0 AND NOT attisdropped AND c.oid IN (
        SELECT t.oid FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace
        WHERE (s.nspname::text, t.relname::text) IN (VALUES {tables}))
    ORDER BY attnum";

const MYSQL_COLUMNS: &str = "\
    SELECT table_schema, table_name, column_name, data_type, column_key = 'PRI'
    FROM information_schema.columns WHERE table_schema = DATABASE() ORDER BY ordinal_position";

const POSTGRES_LOG_END: &str = "\
    SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";

/// A column of the source.
#[derive(Clone, Debug)]
#[non_exhaustive]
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

        let engine = self.engine;
        let pair = |Listed { name, .. }: &Listed| {
            format!("({}, {})", engine.literal(&name.schema), engine.literal(&name.table))
        };
        let sql = match engine {
            Engine::Postgres => POSTGRES_COLUMNS
                .replace("{tables}", &tables.iter().map(pair).collect::<Vec<_>>().join(", ")),
            Engine::MySql => MYSQL_COLUMNS.to_owned(),
        };
        let rows = self.rows(&format!("{sql} LIMIT {}", limit.saturating_add(1))).await?;
        if rows.len() > limit {
            return Ok(None);
        }

        let column = |[schema, table, name, type_name, is_key]: [String; 5]| ListedColumn {
            table: TableName { schema, table },
            name,
            type_name,
            is_key: is_key == "1",
        };
        Ok(Some(rows.into_iter().flat_map(<[String; 5]>::try_from).map(column).collect()))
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
