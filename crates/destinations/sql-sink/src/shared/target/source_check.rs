//! Detects a sink that is about to write to the very table from which its records were captured.
//!
//! Matching names are not enough, because a replica on another server often has the same names, and
//! records do not identify their server. The record's log position must also appear to come from
//! the target server's own log.

use highwater_connector::remedy::Action;
use highwater_connector::{Retry, advice};

use super::{Rows, Target};
use crate::error::{Result, SinkError, code, stop};
use crate::shared::record::{Provenance, TableName};
use crate::shared::sql::{SinkDialect as _, literal};
use crate::shared::types::Engine;

/// The result of checking whether a target table is the very table from which its records were
/// captured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SourceLikeness {
    OtherServer,
    /// The target server appears to be the source server, but the table is empty. The table
    /// therefore cannot be the source of a record that contains a row.
    Empty,
    Source,
}

impl Target {
    /// Returns true if the target table has the same engine, database, schema and name as the
    /// source table.
    pub(crate) async fn is_namesake(
        &mut self,
        table: &TableName,
        source: &Provenance,
    ) -> Result<bool> {
        let engine = self.engine();
        if source.engine != engine
            || table.table.to_lowercase() != source.table.table.to_lowercase()
        {
            return Ok(false);
        }

        let row = match self.prefetched.as_ref().and_then(|known| known.locations.get(table)) {
            Some(row) => row.clone(),
            None => self.locations(&[table]).await?.concat(),
        };
        // `first` is the database in PostgreSQL, and `lower_case_table_names` in MySQL.
        let [first, schema] = &row[..] else { return Ok(false) };
        let own =
            TableName { schema: table.schema.clone().or(Some(schema.clone())), ..table.clone() };
        Ok(match engine {
            Engine::Postgres => *first == source.database && own == source.table,
            Engine::MySql if first == "0" => own == source.table,
            Engine::MySql => {
                own.to_string().to_lowercase() == source.table.to_string().to_lowercase()
            }
        })
    }

    /// Returns each table's database and schema in PostgreSQL. In MySQL, returns
    /// `lower_case_table_names` and the default database for each table.
    pub(super) async fn locations(&mut self, tables: &[&TableName]) -> Result<Rows> {
        if self.engine() == Engine::MySql {
            let row = self.query("SELECT @@lower_case_table_names, DATABASE()").await?.concat();
            return Ok(vec![row; tables.len()]);
        }

        let sql = format!(
            "SELECT current_database(), coalesce((SELECT nspname FROM pg_catalog.pg_class c JOIN \
             pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass(name)), current_schema()) \
             FROM {} ORDER BY place",
            super::postgres_catalog::listed(tables)
        );
        self.query(&sql).await
    }

    /// Determines whether an existing target table is the source table itself. Call it only if
    /// [`Self::is_namesake`] returned true for the table.
    pub(crate) async fn likeness(&mut self, source: &Provenance) -> Result<SourceLikeness> {
        let name = self.engine().qualified(&source.table);
        let mut usage_query = format!("SELECT 1 WHERE EXISTS (SELECT 1 FROM {name})");
        let is_same_server = match self.engine() {
            Engine::Postgres => {
                let oid = format!("to_regclass({})", literal(&name));
                usage_query = format!("{usage_query} OR pg_stat_get_tuples_inserted({oid}) > 0");
                !self.query(&SLOTS.replace("$1", &source.position.to_string())).await?.is_empty()
            }
            Engine::MySql => self.binary_log().await?.has_written(source),
        };

        if !is_same_server {
            Ok(SourceLikeness::OtherServer)
        } else if self.query(&usage_query).await?.is_empty() {
            Ok(SourceLikeness::Empty)
        } else {
            Ok(SourceLikeness::Source)
        }
    }

    async fn binary_log(&mut self) -> Result<BinaryLog> {
        let variables = self.query(VARIABLES).await?;
        let variable = |name: &str| {
            let row = variables.iter().find(|row| row.first().is_some_and(|it| it == name));
            row.and_then(|row| row.last().cloned()).unwrap_or_default()
        };

        // Both statements need privileges that the sink's user may lack.
        let optional = |rows: Result<Rows>| match rows {
            Err(error) if error.retry == Retry::Never => Ok(Vec::new()),
            rows => rows,
        };
        let has_local_reader = !optional(self.query(LOCAL_READERS).await)?.is_empty();
        let last = optional(self.query("SHOW BINARY LOGS").await)?.pop().unwrap_or_default();
        let size = last.get(1).and_then(|size| size.parse().ok());
        Ok(BinaryLog {
            server_id: variable("server_id").parse().unwrap_or(0),
            uuid: variable("server_uuid"),
            path: variable("log_bin_basename"),
            end: last.first().and_then(|file| file_number(file)).zip(size),
            has_local_reader,
        })
    }
}

/// A query for the target's replication slots from which a source connector could have read the LSN
/// `$1`. Slots in use by another program, such as a subscriber, are excluded.
const SLOTS: &str = "SELECT 1 FROM pg_catalog.pg_replication_slots LEFT JOIN pg_catalog.pg_stat_activity ON pid = active_pid
    WHERE database = current_database() AND pg_current_wal_insert_lsn() - '0/0' >= $1
    AND coalesce(application_name ~* '^(highwater|debezium)', true)";

const VARIABLES: &str =
    "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('server_id', 'server_uuid', 'log_bin_basename')";

/// A query for the MySQL sessions that read the binary log from the sink's own host. Such a session
/// is taken to be a source connector, because replicas normally run on other hosts. A socket and the
/// loopback addresses are one host.
const LOCAL_READERS: &str =
    "SELECT 1 FROM information_schema.processlist r, information_schema.processlist own
    WHERE r.command LIKE 'Binlog Dump%' AND own.id = CONNECTION_ID()
    AND REGEXP_REPLACE(r.host, '^(localhost|127[.]|::1).*|:[0-9]+$', '')
        = REGEXP_REPLACE(own.host, '^(localhost|127[.]|::1).*|:[0-9]+$', '')";

/// The facts that a MySQL target reveals about its binary log.
struct BinaryLog {
    server_id: u64,
    /// The server's UUID. Empty in MariaDB.
    uuid: String,
    /// The common path prefix of the binary log files, without the numeric extension.
    path: String,
    /// The sequence number and size of the newest binary log file. `None` if the database user
    /// lacks the privilege to read this information.
    end: Option<(u64, u64)>,
    has_local_reader: bool,
}

fn file_number(file: &str) -> Option<u64> {
    file.rsplit_once('.')?.1.parse().ok()
}

impl BinaryLog {
    /// Returns true if the record's GTID or log position appears to come from this binary log.
    fn has_written(&self, source: &Provenance) -> bool {
        if source.gtid.split_once(':').is_some_and(|(uuid, _)| uuid == self.uuid) {
            return true;
        }
        let base = source.file.rsplit_once('.').map(|(base, _)| base);
        let position = file_number(&source.file).map(|number| (number, source.position));
        let has_position = base == self.path.rsplit(['/', '\\']).next()
            && self.end.is_none_or(|end| position <= Some(end));
        // Unrelated servers share the default ID, 1. A replica's log has the IDs of its primary.
        let has_own_id = source.server_id > 1 && source.server_id == self.server_id;
        has_position && (has_own_id || self.has_local_reader)
    }
}

/// Returns the error for a target table that appears to be the source table itself, according to
/// [`Target::likeness`].
pub(crate) fn writes_to_source(table: &TableName) -> SinkError {
    let what = format!(
        "table {table} appears to be the source of these records: it has the source's database and name, and \
         the target's own log is being captured; the sink would overwrite it with old values"
    );
    let remedy = advice!(
        "point connection.url at the copy: {}; or choose other tables with collection.name.format; or, only if \
         the target is another server: {}",
        Action::set("connection.url", "URL"),
        Action::set("source.check.enabled", "false")
    );
    stop(code::TABLE, what, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_settings_alone_do_not_identify_a_mysql_server() {
        for (server_id, gtid, file, has_local_reader, expected) in [
            (1, "", "binlog.000002", false, false),
            (0, "", "binlog.000002", false, false),
            (1, "other:5", "binlog.000002", false, false),
            (1, "own:5", "binlog.000002", false, true),
            (7, "", "binlog.000002", false, true),
            (0, "", "binlog.000002", true, true),
            (0, "", "binlog.000003", true, false),
            (0, "", "mysql-bin.000002", true, false),
        ] {
            let uuid = "own".to_owned();
            let path = "/data/binlog".to_owned();
            let end = Some((2, 900));
            let log = BinaryLog { server_id: server_id.max(1), uuid, path, end, has_local_reader };
            let source = Provenance {
                engine: Engine::MySql,
                database: String::new(),
                table: TableName { schema: None, table: String::new() },
                position: 900,
                file: file.to_owned(),
                server_id,
                gtid: gtid.to_owned(),
            };
            assert_eq!(log.has_written(&source), expected, "{server_id} {gtid} {file}");
        }
    }
}
