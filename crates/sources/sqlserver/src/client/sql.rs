//! All T-SQL statements of the connector.
//!
//! These statements have not been run against a real server. Each query therefore follows one from
//! a production connector: Debezium's `SqlServerConnection.java`, or Estuary's `source-sqlserver`.

use highwater_connector::Dialect;
use tiberius::ColumnData;

use crate::offset::{Lsn, RowKey};
use crate::schema::{Instance, Layout, SortColumn, SqlType, TableName};

/// A statement and the values of `@P1`, `@P2` and so on.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) text: String,
    pub(crate) parameters: Vec<ColumnData<'static>>,
}

impl<T: Into<String>> From<T> for Query {
    fn from(text: T) -> Self {
        Self { text: text.into(), parameters: Vec::new() }
    }
}

/// Session settings. A lower TEXTSIZE would truncate large values. The low deadlock priority lets
/// the application win a deadlock (rule R8). The server's options can turn on implicit transactions,
/// errors for rounding, and a limit on a query's estimated cost.
pub(super) const SESSION: &str = "SET TEXTSIZE 2147483647; SET DEADLOCK_PRIORITY LOW; \
    SET IMPLICIT_TRANSACTIONS OFF; SET NUMERIC_ROUNDABORT OFF; SET QUERY_GOVERNOR_COST_LIMIT 0; \
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED";

/// Sets a lock timeout, like Debezium's `snapshot.lock.timeout.ms`. Only snapshots use it, because
/// a poll must wait for the scan of a large transaction.
pub(crate) const LOCK_TIMEOUT: &str = "SET LOCK_TIMEOUT 10000";

/// Selects snapshot isolation, like Debezium's `snapshot.isolation.mode=snapshot`.
pub(crate) const SNAPSHOT_ISOLATION: &str = "SET TRANSACTION ISOLATION LEVEL SNAPSHOT";

/// Queries the database's name, CDC and snapshot isolation states, updateability, current user and
/// collation. Based on Estuary's `open`.
pub(crate) const DATABASE: &str = "SELECT name, is_cdc_enabled, snapshot_isolation_state, \
    CAST(DATABASEPROPERTYEX(name, 'Updateability') AS nvarchar(128)), USER_NAME(), collation_name \
    FROM sys.databases WHERE name = DB_NAME()";

/// Queries the engine edition, and the ids of the databases that only Amazon RDS and Cloud SQL have.
pub(crate) const PLATFORM: &str = "SELECT CAST(SERVERPROPERTY('EngineEdition') AS int), \
    DB_ID('rdsadmin'), DB_ID('gcloud_cloudsqladmin')";

/// Queries the creation time of the oldest capture instance.
pub(crate) const FIRST_ENABLED: &str = "SELECT MIN(create_date) FROM cdc.change_tables";

/// Queries the time of each table's last `ALTER TABLE … SWITCH … TO`. The character classes make the
/// pattern independent of the collation.
pub(crate) const SWITCHES: &str = "SELECT source_object_id, MAX(ddl_time) FROM cdc.ddl_history \
    WHERE ddl_command LIKE N'%[^A-Za-z0-9_][Ss][Ww][Ii][Tt][Cc][Hh][ \t\r\n]%[Tt][Oo]%' \
    GROUP BY source_object_id";

/// Queries, for each captured table, a checksum of its partition ids and the number of non-empty
/// partitions. See Microsoft's page on `sys.partitions`.
pub(crate) const PARTITIONS: &str = "SELECT object_id, SUM(hobt_id % 1000000007), \
    SUM(CASE WHEN [rows] > 0 THEN 1 ELSE 0 END) FROM sys.partitions WHERE index_id IN (0, 1) \
    AND object_id IN (SELECT source_object_id FROM cdc.change_tables) GROUP BY object_id";

/// Queries the server's time and UTC offset. Based on Debezium's `getCurrentTimestamp`.
pub(crate) const CLOCK: &str = "SELECT SYSDATETIMEOFFSET()";

/// Queries the lowest and highest captured LSN. Based on Estuary's `cdcGetMaxLSN`.
pub(crate) const BOUNDS: &str = "SELECT MIN(start_lsn), MAX(start_lsn) FROM cdc.lsn_time_mapping";

/// Lists the capture instances. An inner join would hide the tables on which the user has no
/// permission. Based on Estuary's `cdcListCaptureInstances` and `cdcGetDDLHistory`. See Microsoft's
/// pages on `cdc.change_tables`, `cdc.ddl_history` and `HAS_PERMS_BY_NAME`.
pub(crate) const INSTANCES: &str = "SELECT ct.object_id, ct.source_object_id, ct.capture_instance, \
    ct.start_lsn, ct.create_date, ct.role_name, sch.name, tbl.name, tbl.modify_date, chg.modify_date, \
    (SELECT MAX(hist.ddl_lsn) FROM cdc.ddl_history AS hist WHERE hist.object_id = ct.object_id), \
    HAS_PERMS_BY_NAME(QUOTENAME(DB_NAME()), 'DATABASE', 'UNMASK'), tbl.create_date, \
    (SELECT MAX(hist.ddl_time) FROM cdc.ddl_history AS hist WHERE hist.object_id = ct.object_id), \
    (SELECT COUNT(*) FROM cdc.ddl_history AS hist \
    WHERE hist.object_id = ct.object_id AND hist.required_column_update = 1) \
    FROM cdc.change_tables AS ct \
    LEFT JOIN sys.tables AS tbl ON tbl.object_id = ct.source_object_id \
    LEFT JOIN sys.schemas AS sch ON sch.schema_id = tbl.schema_id \
    LEFT JOIN sys.tables AS chg ON chg.object_id = ct.object_id \
    WHERE ct.has_drop_pending IS NULL OR ct.has_drop_pending = 0 ORDER BY ct.object_id";

/// Tests the user's access to each capture instance by querying its lowest LSN, which is zero if
/// access is denied, and the permission on its change table. Based on Debezium's `GET_MIN_LSN`.
pub(crate) const ACCESS: &str = "SELECT object_id, sys.fn_cdc_get_min_lsn(capture_instance), \
    HAS_PERMS_BY_NAME('cdc.' + QUOTENAME(capture_instance + '_CT'), 'OBJECT', 'SELECT') \
    FROM cdc.change_tables";

/// Lists the columns of each capture instance. Based on Debezium's `GET_CAPTURED_COLUMNS`.
pub(crate) const CAPTURED_COLUMNS: &str = "SELECT object_id, column_name, column_id, column_ordinal \
    FROM cdc.captured_columns ORDER BY object_id, column_ordinal";

/// Lists the columns of source and change tables, with their types. Based on Debezium's
/// `GET_ALL_COLUMNS`.
///
/// Result column 11 is 1 if the column is masked and the user lacks `UNMASK` on it. SQL
/// Server 2022 can grant that permission per column. See Microsoft's pages on `sys.columns` and
/// `HAS_PERMS_BY_NAME`.
pub(crate) const COLUMNS: &str = "SELECT col.object_id, col.column_id, col.name, \
    TYPE_NAME(col.system_type_id), TYPE_NAME(col.user_type_id), col.max_length, col.precision, \
    col.scale, col.is_nullable, col.is_computed, col.collation_name, \
    CASE WHEN col.is_masked = 0 THEN 0 WHEN HAS_PERMS_BY_NAME(\
    QUOTENAME(OBJECT_SCHEMA_NAME(col.object_id)) + '.' + QUOTENAME(OBJECT_NAME(col.object_id)), \
    'OBJECT', 'UNMASK', col.name, 'COLUMN') = 1 THEN 0 ELSE 1 END, col.is_column_set \
    FROM sys.columns AS col \
    WHERE col.object_id IN (SELECT object_id FROM cdc.change_tables \
    UNION SELECT source_object_id FROM cdc.change_tables) ORDER BY col.object_id, col.column_id";

/// Lists the key columns of the captured tables' enabled, unfiltered unique indexes. Based on
/// Estuary's `queryDiscoverSecondaryIndexes` and Microsoft's page on `sys.index_columns`.
pub(crate) const KEYS: &str = "SELECT idx.object_id, idx.index_id, idx.is_primary_key, ic.column_id, \
    ic.is_descending_key FROM sys.indexes AS idx \
    JOIN sys.index_columns AS ic ON ic.object_id = idx.object_id AND ic.index_id = idx.index_id \
    WHERE idx.is_unique = 1 AND idx.has_filter = 0 AND idx.is_disabled = 0 AND ic.key_ordinal <> 0 \
    AND idx.object_id IN (SELECT source_object_id FROM cdc.change_tables) \
    ORDER BY idx.object_id, idx.index_id, ic.key_ordinal";

/// Lists the user tables, and whether CDC tracks each. See Microsoft's page on `sys.tables`.
pub(crate) const TABLES: &str = "SELECT sch.name, tbl.name, tbl.is_tracked_by_cdc, tbl.object_id, \
    tbl.create_date FROM sys.tables AS tbl JOIN sys.schemas AS sch ON sch.schema_id = tbl.schema_id \
    WHERE tbl.is_ms_shipped = 0 ORDER BY sch.name, tbl.name";

/// Queries the end time and the transactions of the last completed log scan. Based on Estuary's
/// `latestCDCLogScanSession`.
pub(crate) const LAST_SCAN: &str = "SELECT TOP (1) end_time, tran_count \
    FROM sys.dm_cdc_log_scan_sessions WHERE scan_phase = 'Done' ORDER BY session_id DESC";

/// Queries the state of the latest log scan. Session 0 is skipped because it aggregates all other
/// sessions. See Microsoft's page on `sys.dm_cdc_log_scan_sessions`.
pub(crate) const CURRENT_SCAN: &str = "SELECT TOP (1) start_time, scan_phase, error_count \
    FROM sys.dm_cdc_log_scan_sessions WHERE session_id > 0 ORDER BY session_id DESC";

/// Checks two permissions: the one to see all tables, and the one to see security policies. See
/// Microsoft's page on `sys.security_predicates`.
pub(crate) const SEES_DEFINITIONS: &str = "SELECT \
    HAS_PERMS_BY_NAME(QUOTENAME(DB_NAME()), 'DATABASE', 'VIEW DEFINITION'), \
    HAS_PERMS_BY_NAME(QUOTENAME(DB_NAME()), 'DATABASE', 'ALTER ANY SECURITY POLICY')";

/// The alias of the result column that holds the text form of a `sql_variant`. Unless the text is
/// NULL, it replaces the value of the preceding column.
pub(super) const VARIANT_TEXT: &str = "__$variant_text";

/// Queries whether SQL Server Agent is running. Based on Debezium's `AGENT_STATUS_QUERY`.
pub(crate) const AGENT: &str = "SELECT CASE WHEN dss.[status]=4 THEN 1 ELSE 0 END AS isRunning \
    FROM sys.dm_server_services dss WHERE dss.[servicename] LIKE N'SQL Server Agent (%'";

/// Queries the minutes for which the cleanup job keeps changes. See Microsoft's page on
/// `dbo.cdc_jobs`.
pub(crate) const RETENTION: &str =
    "SELECT retention FROM msdb.dbo.cdc_jobs WHERE database_id = DB_ID() AND job_type = N'cleanup'";

/// Does what [`RETENTION`] does in Azure SQL Database, which has no `msdb`.
pub(crate) const AZURE_RETENTION: &str =
    "SELECT retention FROM cdc.cdc_jobs WHERE job_type = N'cleanup'";

/// Queries the latest CDC error. See Microsoft's page on `sys.dm_cdc_errors`.
pub(crate) const LAST_ERROR: &str =
    "SELECT TOP (1) error_number, error_message FROM sys.dm_cdc_errors ORDER BY entry_time DESC";

/// Queries the `max text repl size` option. See Microsoft's page on `sys.configurations`.
pub(crate) const TEXT_LIMIT: &str = "SELECT CAST(value_in_use AS int) FROM sys.configurations \
    WHERE name = 'max text repl size (B)'";

pub(crate) fn quoted(name: &str) -> String {
    Dialect::SqlServer.quote(name)
}

fn literal(text: &str) -> String {
    format!("N'{}'", text.replace('\'', "''"))
}

pub(crate) fn table(name: &TableName) -> String {
    format!("{}.{}", quoted(&name.schema), quoted(&name.table))
}

pub(crate) fn change_table(instance: &str) -> String {
    format!("[cdc].{}", quoted(&format!("{instance}_CT")))
}

fn binary(lsn: Lsn) -> ColumnData<'static> {
    ColumnData::Binary(Some(lsn.bytes().into()))
}

fn string(text: &str) -> ColumnData<'static> {
    ColumnData::String(Some(text.to_owned().into()))
}

/// Returns a query for the first `rows` commits at or after `from`. Based on the inner query of
/// Debezium's `GET_NTH_TRANSACTION_LSN_FROM_LAST`.
pub(crate) fn commits(from: Lsn, rows: usize) -> Query {
    let text = format!(
        "SELECT TOP ({rows}) start_lsn, tran_end_time FROM cdc.lsn_time_mapping \
         WHERE start_lsn >= @P1 ORDER BY start_lsn"
    );
    Query { text, parameters: vec![binary(from)] }
}

/// Returns a query for the LSN of the last commit before `time`. See Microsoft's page on
/// `cdc.lsn_time_mapping`.
pub(crate) fn last_commit_before(time: &str) -> Query {
    let text = "SELECT MAX(start_lsn) FROM cdc.lsn_time_mapping \
                WHERE tran_end_time < CONVERT(datetime, @P1, 121)";
    Query { text: text.to_owned(), parameters: vec![string(time)] }
}

/// Returns a query for a table's enabled row-level security filters (predicate type 0). See
/// Microsoft's pages on `sys.security_predicates` and `sys.security_policies`.
pub(crate) fn filter_policy(table: i32) -> Query {
    let text = "SELECT pol.name FROM sys.security_predicates AS pre \
                JOIN sys.security_policies AS pol ON pol.object_id = pre.object_id \
                WHERE pre.target_object_id = @P1 AND pre.predicate_type = 0 AND pol.is_enabled = 1";
    Query { text: text.to_owned(), parameters: vec![ColumnData::I32(Some(table))] }
}

/// Returns a query for a table's row count in `sys.partitions`. Index 0 is a heap, and index 1 the
/// clustered index (Microsoft's page on that view).
pub(crate) fn stored_rows(table: i32) -> Query {
    let text =
        "SELECT SUM([rows]) FROM sys.partitions WHERE object_id = @P1 AND index_id IN (0, 1)";
    Query { text: text.to_owned(), parameters: vec![ColumnData::I32(Some(table))] }
}

/// Returns a query that counts the rows visible to the user. Like [`stored_rows`], it includes
/// uncommitted rows. See Microsoft's page on table hints.
pub(crate) fn visible_rows(name: &TableName) -> Query {
    format!("SELECT COUNT_BIG(*) FROM {} WITH (READUNCOMMITTED)", table(name)).into()
}

/// Returns a query that yields a row if any row of the table meets the condition.
pub(crate) fn any_row(name: &TableName, condition: Option<&str>) -> Query {
    chunk(name, "NULL", &[], &[], condition, Some(1))
}

/// Returns a query for the highest LSN of each capture instance. Based on Estuary's
/// `cdcInstanceMaxLSNsQuery`.
pub(crate) fn newest_changes<'a>(instances: impl Iterator<Item = &'a str>) -> Query {
    let select = |(index, instance)| {
        let table = change_table(instance);
        format!("SELECT {index} AS idx, MAX([__$start_lsn]) AS lsn FROM {table}")
    };
    instances.enumerate().map(select).collect::<Vec<_>>().join(" UNION ALL ").into()
}

/// Returns a query that counts a capture instance's changes with a commit LSN greater than `after`
/// and at most `upper`.
pub(crate) fn count_changes(instance: &str, after: Lsn, upper: Lsn) -> Query {
    let text = format!(
        "SELECT COUNT_BIG(*) FROM {} WHERE [__$start_lsn] > @P1 AND [__$start_lsn] <= @P2 \
         AND [__$operation] <> 3",
        change_table(instance)
    );
    Query { text, parameters: vec![binary(after), binary(upper)] }
}

/// Returns the SQL expression that selects a column. The driver rounds `money` to a float and lacks
/// some collations, so the server converts those values.
fn expression(name: &str, sql_type: &SqlType) -> String {
    let name = quoted(name);
    let target = match sql_type.name.as_str() {
        "char" | "varchar" if sql_type.length().is_some_and(|length| length <= 4_000) => {
            "nvarchar(4000)"
        }
        "hierarchyid" => "nvarchar(4000)",
        "char" | "varchar" | "text" | "ntext" | "xml" | "json" | "vector" => "nvarchar(max)",
        "money" | "smallmoney" => "decimal(19,4)",
        "image" | "geometry" | "geography" | "clr" => "varbinary(max)",
        // Inside a variant, the driver also rejects an unpaired surrogate, so text has its own column.
        "sql_variant" => {
            let base = format!("SQL_VARIANT_PROPERTY({name}, 'BaseType')");
            let is_text = format!("{base} IN ('char', 'varchar', 'nchar', 'nvarchar')");
            return format!(
                "CASE WHEN {is_text} THEN NULL WHEN {base} IN ('money', 'smallmoney') \
                 THEN CAST(CAST({name} AS decimal(19,4)) AS sql_variant) ELSE {name} END, \
                 CASE WHEN {is_text} THEN CAST({name} AS nvarchar(max)) END AS [{VARIANT_TEXT}]"
            );
        }
        _ => return name,
    };
    format!("CAST({name} AS {target})")
}

/// Returns the select lists for the change table and for the source table. Columns that are not
/// needed are NULL, so that their values never leave the database.
pub(crate) fn select_lists(layout: &Layout, is_needed: impl Fn(usize) -> bool) -> [String; 2] {
    [false, true].map(|of_source| {
        let items = layout.columns.iter().enumerate().map(|(index, column)| {
            let source = column.source.as_ref().map(|(name, sql_type)| (name, sql_type));
            let column = if of_source { source } else { Some((&column.name, &column.sql_type)) };
            let column = column.filter(|_| is_needed(index));
            column.map_or("NULL".to_owned(), |(name, sql_type)| expression(name, sql_type))
        });
        let list = items.collect::<Vec<_>>().join(", ");
        if list.is_empty() { "NULL".to_owned() } else { list }
    })
}

/// The position in a change table after which the next page of rows starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum After {
    Transaction(Lsn),
    Row(RowKey),
}

/// Returns a query for the next page of rows from a change table.
///
/// To resume inside a transaction, the query uses a union of index ranges. With an equivalent `OR`
/// condition, the server usually scans the change table from its start (debezium/dbz#2692).
pub(crate) fn changes(instance: &str, list: &str, after: After, upper: Lsn, rows: usize) -> Query {
    const ORDER: &str =
        "ORDER BY [__$start_lsn] ASC, [__$command_id] ASC, [__$seqval] ASC, [__$operation] ASC";
    const LATER_COMMITS: &str = "[__$start_lsn] > @P1 AND [__$start_lsn] <= @P2";
    let table = change_table(instance);
    let (source, parameters) = match after {
        After::Transaction(lsn) => {
            (format!("{table} WHERE {LATER_COMMITS}"), vec![binary(lsn), binary(upper)])
        }
        After::Row(RowKey { lsn, command, seqval, operation, .. }) => {
            // The ranges hold the rows after the key, in ascending order: a later operation, a later
            // seqval, a later command, and a later commit. A NULL command id sorts first.
            let (later, same) = command.map_or(("IS NOT NULL", "IS NULL"), |_| ("> @P3", "= @P3"));
            let commit = "[__$start_lsn] = @P1 AND [__$start_lsn] <= @P2 AND [__$command_id]";
            let ranges = [
                format!("{commit} {same} AND [__$seqval] = @P4 AND [__$operation] > @P5"),
                format!("{commit} {same} AND [__$seqval] > @P4"),
                format!("{commit} {later}"),
                LATER_COMMITS.to_owned(),
            ];
            let ranges = ranges.map(|range| {
                let first_rows =
                    format!("SELECT TOP ({rows}) * FROM {table} WHERE {range} {ORDER}");
                format!("SELECT * FROM ({first_rows}) AS part")
            });
            let [command, operation] = [command, Some(operation)].map(ColumnData::I32);
            (
                format!("({}) AS page", ranges.join(" UNION ALL ")),
                vec![binary(lsn), binary(upper), command, binary(seqval), operation],
            )
        }
    };
    let text = format!(
        "SELECT TOP ({rows}) [__$start_lsn], [__$command_id], [__$seqval], [__$operation], \
         [__$update_mask], {list} FROM {source} {ORDER}"
    );
    Query { text, parameters }
}

/// Returns a query for the next snapshot chunk. Without `rows` it reads the whole table, in any
/// order. Based on Estuary's `buildScanQuery`.
pub(crate) fn chunk(
    name: &TableName,
    list: &str,
    order: &[SortColumn<'_>],
    frontier: &[String],
    condition: Option<&str>,
    rows: Option<usize>,
) -> Query {
    // `frontier` is the last key read. For a key (a, b), the rows after it satisfy
    // `(a > @P1) OR (a = @P1 AND b > @P2)`.
    let mut equal = String::new();
    let mut later = Vec::new();
    let mut parameters = Vec::new();
    let mut seek = None;
    for (SortColumn { name: column, sql_type, is_descending, .. }, text) in
        order.iter().zip(frontier)
    {
        let (value, parameter) = key_value(sql_type, parameters.len() + 1, text);
        let follows = if *is_descending { '<' } else { '>' };
        // Without a bound outside the OR, the server may scan the index from its start.
        if later.is_empty() && order.len() > 1 {
            seek = Some(format!("{} {follows}= {value}", quoted(column)));
        }
        later.push(format!("({equal}{} {follows} {value})", quoted(column)));
        equal += &format!("{} = {value} AND ", quoted(column));
        parameters.push(parameter);
    }

    let later = Some(later.join(" OR ")).filter(|condition| !condition.is_empty());
    let conditions: Vec<_> =
        [seek.as_deref(), later.as_deref(), condition].into_iter().flatten().collect();
    let top = rows.map(|rows| format!("TOP ({rows}) ")).unwrap_or_default();
    let mut text = format!("SELECT {top}{list} FROM {}", table(name));
    if !conditions.is_empty() {
        text += &format!(" WHERE ({})", conditions.join(") AND ("));
    }
    if !order.is_empty() {
        let columns: Vec<_> =
            order.iter().map(|column| quoted(column.name) + column.direction()).collect();
        text += &format!(" ORDER BY {}", columns.join(", "));
    }
    Query { text, parameters }
}

/// Returns a query for the rows with these keys.
pub(crate) fn keyed(
    name: &TableName,
    list: &str,
    columns: &[SortColumn<'_>],
    keys: &[Vec<String>],
) -> Query {
    let mut alternatives = Vec::new();
    let mut parameters = Vec::new();
    for key in keys {
        let mut equals = Vec::new();
        for (column, text) in columns.iter().zip(key) {
            let (value, parameter) = key_value(column.sql_type, parameters.len() + 1, text);
            equals.push(format!("{} = {value}", quoted(column.name)));
            parameters.push(parameter);
        }
        alternatives.push(format!("({})", equals.join(" AND ")));
    }
    Query { parameters, ..chunk(name, list, &[], &[], Some(&alternatives.join(" OR ")), None) }
}

/// Returns the SQL expression and the query parameter for a key value, converted to its column's
/// type.
///
/// Without the conversion, the value would be compared as `nvarchar`, whose order can differ from
/// that of `ORDER BY` (Estuary, commit 8a23eb0b5).
fn key_value(sql_type: &SqlType, number: usize, text: &str) -> (String, ColumnData<'static>) {
    // The optimizer estimates a range better from a parameter that has the column's type.
    let typed = match sql_type.name.as_str() {
        "tinyint" => text.parse().ok().map(|value| ColumnData::U8(Some(value))),
        "smallint" => text.parse().ok().map(|value| ColumnData::I16(Some(value))),
        "int" => text.parse().ok().map(|value| ColumnData::I32(Some(value))),
        "bigint" => text.parse().ok().map(|value| ColumnData::I64(Some(value))),
        "uniqueidentifier" => text.parse().ok().map(|value| ColumnData::Guid(Some(value))),
        "nchar" | "nvarchar" => Some(string(text)),
        _ => None,
    };
    if let Some(parameter) = typed {
        return (format!("@P{number}"), parameter);
    }

    let suffix = match (sql_type.name.as_str(), &sql_type.collation) {
        // The style makes the text independent of the login's language.
        ("datetime" | "smalldatetime", _) => ", 121".to_owned(),
        // The collation selects the code page.
        ("char" | "varchar", Some(collation)) => format!(" COLLATE {collation}"),
        _ => String::new(),
    };
    let parameter = match sql_type.name.as_str() {
        "bit" => ColumnData::Bit(Some(matches!(text, "t" | "1"))),
        "real" => ColumnData::F32(text.parse().ok()),
        "float" => ColumnData::F64(text.parse().ok()),
        "binary" | "varbinary" | "timestamp" => {
            let bytes = base16ct::mixed::decode_vec(text.trim_start_matches("\\x"));
            ColumnData::Binary(bytes.ok().map(Into::into))
        }
        _ => string(text),
    };
    (format!("CONVERT({sql_type}, @P{number}{suffix})"), parameter)
}

/// The SQL statements that error messages suggest as fixes. They follow Microsoft's pages on the
/// CDC stored procedures.
pub(crate) mod remedy {
    use super::{Instance, TableName, literal, quoted};

    pub(crate) const ENABLE_DATABASE: &str = "EXEC sys.sp_cdc_enable_db";
    pub(crate) const START_JOB: &str = "EXEC sys.sp_cdc_start_job @job_type = N'capture'";
    pub(crate) const SCAN: &str = "EXEC sys.sp_cdc_scan";
    pub(crate) const UPGRADE: &str = "EXEC sys.sp_cdc_vupgrade";
    pub(crate) const LIFT_TEXT_LIMIT: [&str; 2] =
        ["EXEC sp_configure 'max text repl size', -1", "RECONFIGURE"];

    pub(crate) fn select_database(database: &str) -> String {
        format!("USE {}", quoted(database))
    }

    /// Returns a comment that names the database in which the following statements must run.
    pub(crate) fn connection_comment(database: &str) -> String {
        format!("/* while connected to database {} */ ", quoted(database).replace('*', "_"))
    }

    /// Returns the call of a cloud service's own procedure that enables CDC in a database.
    pub(crate) fn enable_through(procedure: &str, database: &str) -> String {
        format!("EXEC msdb.dbo.{procedure} {}", literal(database))
    }

    fn call(procedure: &str, TableName { schema, table }: &TableName) -> String {
        let schema = literal(schema);
        let table = literal(table);
        format!("EXEC sys.{procedure} @source_schema = {schema}, @source_name = {table}")
    }

    pub(crate) fn enable_table(name: &TableName) -> String {
        format!("{}, @role_name = NULL", call("sp_cdc_enable_table", name))
    }

    /// Returns the statement that adds the capture instance `new` to a table, with the same gating
    /// role as `old`.
    pub(crate) fn add_instance(name: &TableName, old: &Instance, new: &str) -> String {
        format!(
            "{}, @role_name = {}, @capture_instance = {}",
            call("sp_cdc_enable_table", name),
            old.role.as_deref().map_or("NULL".to_owned(), literal),
            literal(new)
        )
    }

    /// Returns the statement that stores the defaults of added columns in the rows.
    pub(crate) fn rebuild(name: &TableName) -> String {
        format!("ALTER TABLE {} REBUILD", super::table(name))
    }

    pub(crate) fn grant(permission: &str, user: &str) -> String {
        format!("GRANT {permission} TO {}", quoted(user))
    }

    pub(crate) fn create_user(login: &str) -> String {
        format!("CREATE USER {0} FOR LOGIN {0}", quoted(login))
    }

    pub(crate) fn join_role(role: &str, user: &str) -> String {
        format!("ALTER ROLE {} ADD MEMBER {}", quoted(role), quoted(user))
    }

    pub(crate) fn allow_snapshots(database: &str) -> String {
        format!("ALTER DATABASE {} SET ALLOW_SNAPSHOT_ISOLATION ON", quoted(database))
    }
}
