//! The sink's connection to a MySQL or MariaDB target.

use std::time::Duration;

use highwater_connector::advice;
use highwater_connector::text::row_data;
use highwater_database::join_statements;
use highwater_database::mysql::reader::{Malformed, Reader};
use highwater_database::mysql::{ClientError, Connection, Flavor, Login};

use super::{Rows, ShownGrants, foreign_key_error, login_refused, not_connected, statement_error};
use crate::error::{Cause, Result, SinkError, bad_record, code, retry};
use crate::shared::settings::Settings;
use crate::shared::sql::{LargeStatement, Statement, literal};
use crate::shared::types::Engine;

/// The settings that the sink adds to the common ones.
///
/// Strict mode rejects a value that does not fit instead of truncating it. The date `0000-00-00`,
/// and 0 in an `AUTO_INCREMENT` column, are stored unchanged.
const SESSION: &str = "SET character_set_results = utf8mb4, sql_mode = \
    'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO,NO_BACKSLASH_ESCAPES,NO_ENGINE_SUBSTITUTION'";

/// Keeps MySQL from adding the invisible key `my_row_id` to the copy of a keyless table, unless it
/// requires a key. Only some servers have the setting, and it needs `SESSION_VARIABLES_ADMIN`.
const NO_GENERATED_KEYS: &str = "SET sql_generate_invisible_primary_key = \
    @@sql_generate_invisible_primary_key AND @@sql_require_primary_key";

/// Timeout for a statement's response. It is long because altering or clearing a large table is
/// slow. The watchdog detects a silent server.
const ANSWER_TIMEOUT: Duration = Duration::from_hours(24);

/// The maximum size in bytes of a request that has several statements.
const MAX_REQUEST: usize = 4 << 20;

const ROW_TOO_LARGE: u16 = 1118;

const COM_QUERY: u8 = 3;

/// The status flag which shows that another result of the same request follows.
const MORE_RESULTS: u64 = 8;

/// The MySQL error numbers that indicate a bad value or a constraint violation.
///
/// The sink's upsert raises 1242 deliberately to avoid overwriting another row. A trigger's
/// `SIGNAL` raises 1644.
const BAD_VALUE: [u16; 22] = [
    1048, 1062, 1118, 1138, 1242, 1264, 1265, 1292, 1300, 1364, 1366, 1367, 1406, 1416, 1525, 1526,
    1644, 1690, 3140, 3141, 3819, 4025,
];

pub(super) struct MySql {
    connection: Connection,
    max_packet: usize,
    /// The maximum size of a request that has several statements. It is 0 if there can be none.
    request_bytes: usize,
    pub(super) database: String,
    pub(super) checks_foreign_keys: bool,
    /// Whether the server ignores the case of table names.
    pub(super) folds_case: bool,
    /// The user's privileges, if the server hides triggers from a user who lacks one.
    pub(super) grants: Option<ShownGrants>,
}

impl MySql {
    pub(super) async fn connect(
        login: &Login,
        database: &str,
        settings: &Settings,
        owner: &str,
    ) -> Result<Self> {
        let mut connection = login.connect().await.map_err(not_connected)?;
        let used = connection.execute(&format!("USE {}", Engine::MySql.quoted(database))).await;
        used.map_err(classified).map_err(|error| match error.code {
            code::TABLE => login_refused(error.what.clone()),
            _ => error,
        })?;
        let checks = u8::from(settings.checks_foreign_keys);
        connection
            .execute(&format!("{SESSION}, foreign_key_checks = {checks}"))
            .await
            .map_err(classified)?;
        // A rehearsal's triggers record the writes of every session without this variable.
        let sql = format!("SET @highwater_sink = {}", literal(&settings.connector));
        connection.execute(&sql).await.map_err(classified)?;
        let sql = format!(
            "SELECT @@max_allowed_packet, @@lower_case_table_names, VERSION(), GET_LOCK({}, 0)",
            literal(owner)
        );
        let server = connection.row(&sql).await.map_err(classified)?;
        let max_packet = server.number::<usize>(0);
        let folds_case = server.text(1) != "0";
        connection.optional(NO_GENERATED_KEYS).await.map_err(classified)?;
        let mut grants = None;
        if ShownGrants::are_needed(server.text(2)) {
            let rows = connection.optional("SHOW GRANTS").await.map_err(classified)?;
            let lines = rows.iter().flatten().map(|row| row.text(0).to_owned()).collect();
            grants = Some(ShownGrants::new(lines, folds_case));
        }

        // Separate requests cannot be sent together: those after a deadlock would run outside the transaction.
        let allows_several = connection.allow_several_statements(true).await.map_err(classified)?;
        let request_bytes =
            if allows_several { MAX_REQUEST.min(max_packet.saturating_sub(2)) } else { 0 };
        connection.timeout = ANSWER_TIMEOUT;
        Ok(Self {
            connection,
            max_packet,
            request_bytes,
            database: database.to_owned(),
            checks_foreign_keys: settings.checks_foreign_keys,
            folds_case,
            grants,
        })
    }

    pub(super) const fn collation(&self) -> &'static str {
        match self.connection.flavor {
            Flavor::MySql => " CHARACTER SET utf8mb4 COLLATE utf8mb4_0900_bin",
            Flavor::MariaDb => " CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin",
        }
    }

    pub(super) async fn query(&mut self, sql: &str) -> Result<Rows> {
        if self.fits(sql) {
            return self.connection.rows(sql).await.map_err(classified);
        }

        let large = self.prepare_large(sql).await?;
        let rows = self.connection.rows(&large.execution()).await;
        let freed = self.execute_all(large.cleanup()).await;
        rows.and_then(|rows| freed.map(|()| rows)).map_err(classified)
    }

    /// Returns false if the server would close the connection when it receives this request.
    const fn fits(&self, sql: &str) -> bool {
        sql.len() + 1 < self.max_packet
    }

    /// Sends the long values of a statement that does not fit into one request, and prepares it.
    async fn prepare_large<'a>(&mut self, sql: &'a str) -> Result<LargeStatement<'a>> {
        let limit = self.max_packet;
        let large = LargeStatement::split(sql, limit).ok_or_else(|| {
            let size = sql.len();
            too_large(format!("its statement has {size} bytes, but max_allowed_packet is {limit}"))
        })?;
        self.execute_all(large.preparation()).await.map_err(classified)?;
        Ok(large)
    }

    async fn execute_all(&mut self, requests: Vec<String>) -> Result<(), ClientError> {
        for sql in requests {
            self.connection.execute(&sql).await?;
        }
        Ok(())
    }

    /// Runs queries together, and returns the rows of each. Every query must have several columns.
    pub(super) async fn results(&mut self, queries: &[String]) -> Result<Vec<Rows>, ClientError> {
        let mut results = Vec::new();
        let mut rows = Rows::new();
        if self.request_bytes == 0 {
            for sql in queries {
                results.push(self.connection.rows(sql).await?);
            }
            return Ok(results);
        }

        // The client returns the rows of all results as one list, so a narrow row ends each result.
        let marked: Vec<_> = queries.iter().flat_map(|sql| [sql.as_str(), "SELECT 0"]).collect();
        for request in join_statements(&marked, self.request_bytes) {
            for row in self.connection.rows(&request).await? {
                match row.len() {
                    1 => results.push(std::mem::take(&mut rows)),
                    _ => rows.push(row),
                }
            }
        }
        Ok(results)
    }

    pub(super) async fn run(&mut self, statements: &[Statement<'_>]) -> Result<Vec<u64>> {
        let texts: Vec<_> = statements.iter().map(|statement| statement.sql.as_str()).collect();
        let mut counts = Vec::with_capacity(statements.len());
        for sql in join_statements(&texts, self.request_bytes) {
            if !self.fits(&sql) {
                let large = self.prepare_large(&sql).await?;
                let outcome = self.execute(&large.execution(), &mut counts).await;
                let freed = self.execute_all(large.cleanup()).await;
                outcome.and(freed).map_err(classified)?;
                continue;
            }

            let outcome = self.execute(&sql, &mut counts).await;
            // The statements without a count did not succeed. Only a final DDL statement is tried again.
            match (outcome, texts.get(counts.len()..)) {
                (Err(ClientError::Server(ROW_TOO_LARGE, _)), Some([last]))
                    if is_table_ddl(last) =>
                {
                    self.define_wide_table(last, &mut counts).await?;
                }
                (outcome, _) => outcome.map_err(classified)?,
            }
        }
        Ok(counts)
    }

    /// Runs statements up to the first that fails, and returns the number that succeeded.
    pub(super) async fn count_successes(&mut self, statements: &[String]) -> Result<usize> {
        let texts: Vec<_> = statements.iter().map(String::as_str).collect();
        let mut counts = Vec::new();
        for sql in join_statements(&texts, self.request_bytes) {
            if !self.fits(&sql) {
                break;
            }
            match self.execute(&sql, &mut counts).await {
                Ok(()) => {}
                Err(ClientError::Server(..)) => break,
                Err(error) => return Err(classified(error)),
            }
        }
        Ok(counts.len())
    }

    /// Runs DDL that InnoDB has rejected because the largest possible row exceeds half a page, as it
    /// does from 197 text columns on. A row that really is too large is still an error.
    async fn define_wide_table(&mut self, sql: &str, counts: &mut Vec<u64>) -> Result<()> {
        let relaxed = self.connection.optional("SET innodb_strict_mode = OFF").await;
        if relaxed.map_err(classified)?.is_none() {
            let what = "a table with so many columns needs innodb_strict_mode=OFF, which the sink's user may \
                        set after GRANT SESSION_VARIABLES_ADMIN ON *.*";
            return Err(statement_error(what.to_owned()));
        }

        let outcome = self.execute(sql, counts).await;
        let restored = self.connection.execute("SET innodb_strict_mode = DEFAULT").await;
        outcome.and(restored).map(drop).map_err(classified)
    }

    /// Sends one request, and appends the row count of each of its statements to `counts`.
    async fn execute(&mut self, sql: &str, counts: &mut Vec<u64>) -> Result<(), ClientError> {
        self.connection.command(COM_QUERY, sql.as_bytes()).await?;
        loop {
            let packet = self.connection.next_row().await?.unwrap_or_default();
            // An OK packet starts with 0. The row count, the last insert id and the status flags follow.
            let [0, fields @ ..] = &packet[..] else {
                return Err(Malformed("a statement returned rows").into());
            };
            let mut fields = Reader(fields);
            counts.push(fields.packed()?);
            let _last_insert_id = fields.packed()?;
            if fields.le(2)? & MORE_RESULTS == 0 {
                return Ok(());
            }
        }
    }

    /// Kills the session that holds the lock named `owner`, which each session takes when it connects.
    pub(super) async fn end_session(&mut self, owner: &str) -> Result<()> {
        let sql = format!("SELECT IS_USED_LOCK({})", literal(owner));
        match self.connection.row(&sql).await.map_err(classified)?.number::<u64>(0) {
            0 => Ok(()),
            id => {
                self.query(&format!("KILL {id}")).await?;
                // Its ALTER TABLE can still complete, and must not do so after a table was described.
                let name = literal(owner);
                match self
                    .query(&format!("SELECT GET_LOCK({name}, 10), RELEASE_LOCK({name})"))
                    .await?
                    .concat()
                    .first()
                {
                    Some(is_granted) if is_granted == "1" => Ok(()),
                    _ => Err(retry(
                        code::INTERRUPTED,
                        "the previous task's session in the target has not ended yet",
                    )),
                }
            }
        }
    }
}

fn too_large(what: String) -> SinkError {
    let remedy = advice!(
        "raise the limit: <sql>SET GLOBAL max_allowed_packet = 1073741824</sql>, or on a managed \
                  service change the parameter max_allowed_packet"
    );
    bad_record(what).with_remedy(remedy)
}

fn is_table_ddl(sql: &str) -> bool {
    sql.starts_with("CREATE TABLE") || sql.starts_with("ALTER TABLE")
}

/// The message that replaces MySQL's error 1242. The sink's upsert raises that error deliberately
/// if it would overwrite a row with a different key.
const OTHER_ROW: &str =
    "another row has the same value in a unique index, or a key that its collation treats as equal";

const fn cause(number: u16) -> Cause {
    match number {
        1062 => Cause::Unique,
        1242 => Cause::OtherRow,
        1216 | 1217 | 1451 | 1452 => Cause::ForeignKey,
        // A column is NULL, or is omitted and has no default.
        1048 | 1364 => Cause::NotNull,
        // No partition accepts the row.
        1526 => Cause::Check,
        // A table, a routine or a trigger already exists.
        1050 | 1304 | 1359 => Cause::DuplicateObject,
        1205 => Cause::LockTimeout,
        1064 => Cause::Syntax,
        1146 => Cause::MissingTable,
        _ => Cause::Other,
    }
}

/// Converts a client error into the sink's error, which says whether to retry or to reject the record.
pub(super) fn classified(error: ClientError) -> SinkError {
    let is_transient = error.is_transient();
    let (number, message) = match error {
        ClientError::Server(number, message) => (number, message),
        ClientError::Broken(error) => return not_connected(error),
    };
    let what = |message| format!("the target reported error {number}: {message}");
    let cause = cause(number);
    let server_message = message.clone();
    let error = match number {
        _ if cause == Cause::OtherRow => return bad_record(OTHER_ROW).caused_by(cause),
        _ if cause == Cause::ForeignKey => foreign_key_error(what(message)),
        _ if BAD_VALUE.contains(&number) => bad_record(what(row_data(message))),
        // These are a lock wait timeout (1205), a deadlock (1213) and a changed table definition (1412).
        // MariaDB reports 1020 for a lock on a row that is newer than the transaction's snapshot.
        1020 | 1205 | 1213 | 1412 => retry(code::INTERRUPTED, what(message)),
        // The table is full, or the server is read-only during a failover.
        1114 | 1290 | 1792 | 1836 => retry(code::CONNECTION, what(message)),
        _ if is_transient => retry(code::CONNECTION, what(message)),
        // The message of a syntax error quotes the statement, which can contain row values.
        1064 => statement_error(what(row_data(message))),
        _ => statement_error(what(message)),
    };
    let index = if cause == Cause::Unique { violated_index(&server_message) } else { None };
    error.caused_by(cause).with_constraint(index).with_server_message(server_message)
}

/// Returns the name of the index in the message of error 1062, which also quotes a row's value. A message
/// in another form, as from a proxy or in another language, yields no name, so that no value is taken for one.
fn violated_index(message: &str) -> Option<&str> {
    let (_, rest) = message.rsplit_once("' for key '")?;
    rest.strip_suffix('\'').filter(|name| !name.contains('\''))
}

#[cfg(test)]
mod tests {
    use super::violated_index;

    #[test]
    fn a_value_is_never_taken_for_the_violated_index() {
        assert_eq!(violated_index("Duplicate entry 'a'b' for key 't.seat'"), Some("t.seat"));
        assert_eq!(violated_index("Duplicate entry 'a' for key 'seat': SET name = 'a'"), None);
        assert_eq!(violated_index("Key 1 already has 'a'"), None);
    }
}
