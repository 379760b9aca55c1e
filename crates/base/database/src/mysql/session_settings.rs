//! The settings that every MySQL or MariaDB session of Highwater has, whatever the server's defaults are.
//!
//! Each kind of session then changes a few, such as its own lock timeout. `transaction_read_only` is
//! not listed, because it can freeze a server for a cut-over.

use super::{ClientError, Connection, Flavor};

/// The settings without which results would be wrong. Values arrive in their column's character set,
/// as in the binary log. `sql_big_selects` lifts `max_join_size`.
///
/// The timeouts are long. A connector may stop reading while its output log is full, and the server
/// must not drop the connection then.
const REQUIRED: &str = "SET NAMES utf8mb4, character_set_results = NULL, time_zone = '+00:00', \
    sql_mode = 'ALLOW_INVALID_DATES', autocommit = 1, sql_big_selects = 1, lock_wait_timeout = 60, \
    sql_select_limit = 18446744073709551615, net_write_timeout = 86400, wait_timeout = 86400";

/// The settings of both products that a service or a proxy may forbid.
const OPTIONAL: [&str; 9] = [
    "net_read_timeout = 600",
    "innodb_lock_wait_timeout = 50",
    "sql_safe_updates = 0",
    "group_concat_max_len = 4294967295",
    // Otherwise `id IS NULL` finds the row that was inserted last.
    "sql_auto_is_null = 0",
    "sql_quote_show_create = 1",
    "unique_checks = 1",
    // Otherwise `COMMIT` begins another transaction, or closes the connection.
    "completion_type = 'NO_CHAIN'",
    // The names of indexes and limits are read from error messages.
    "lc_messages = 'en_US'",
];

const OPTIONAL_IN_MYSQL: [&str; 1] = ["max_execution_time = 0"];

const OPTIONAL_IN_MARIADB: [&str; 7] = [
    "max_statement_time = 0",
    "idle_transaction_timeout = 0",
    "idle_readonly_transaction_timeout = 0",
    "idle_write_transaction_timeout = 0",
    // Otherwise a system-versioned table shows its rows of an earlier time.
    "system_versioning_asof = DEFAULT",
    // Otherwise a change to a missing table succeeds.
    "sql_if_exists = 0",
    "default_regex_flags = ''",
];

/// Without this setting, the server adds defaults to a `TIMESTAMP` column, and stores NULL in it as
/// the current time. It is set only if it is off, because some releases warn of it or forbid it.
const EXPLICIT_TIMESTAMPS: &str = "SET explicit_defaults_for_timestamp = 1";

/// Applies the settings. A limit that may not be lifted stays, and its own error reports it.
pub(super) async fn apply(connection: &mut Connection) -> Result<(), ClientError> {
    let own: &[&str] = match connection.flavor {
        Flavor::MySql => &OPTIONAL_IN_MYSQL,
        Flavor::MariaDb => &OPTIONAL_IN_MARIADB,
    };
    let optional = [&OPTIONAL[..], own].concat();

    // One rejected setting fails the whole statement, so each then gets a statement of its own.
    if connection.optional(&format!("{REQUIRED}, {}", optional.join(", "))).await?.is_none() {
        connection.query(REQUIRED).await?;
        for setting in optional {
            connection.optional(&format!("SET {setting}")).await?;
        }
    }

    if connection.row("SELECT @@explicit_defaults_for_timestamp + 0").await?.text(0) == "0" {
        connection.optional(EXPLICIT_TIMESTAMPS).await?;
    }
    Ok(())
}
