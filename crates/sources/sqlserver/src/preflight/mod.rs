//! Checks the database before a task starts and for `highwater doctor`, and validates an operator's
//! change to the offset.

mod capture_instances;
pub(crate) mod move_plan;
pub(crate) mod row_security;
mod session;
pub(crate) mod tables;

use highwater_cdc::source::{SnapshotMode, StoredOffset as _};
use highwater_connector::{ConnectorError, Finding, Retry, Severity, SourceOffset, advice};

use crate::catalog::instances::{Known, eventual};
use crate::catalog::{Database, capture_job, user_tables};
use crate::client::sql::{self, remedy};
use crate::client::{Connection, LoginError, NO_TLS};
use crate::error::{Result, code, lost_position};
use crate::offset::{Lsn, Offset};
use crate::settings::{DIALECT, Settings};
pub(crate) use session::Session;

/// Validates and parses the stored offset. Returns `None` if the connector starts over.
pub(crate) fn stored_offset(
    settings: &Settings,
    stored: Option<&SourceOffset>,
) -> Result<Option<Offset>> {
    stored.map_or(Ok(()), |offset| check_formats(settings, offset))?;
    stored.map_or(Ok(None), Offset::parse).map_err(|why| {
        lost_position(code::OFFSET, format!("the stored offset cannot be read: {why}"))
    })
}

/// Rejects an offset imported from Debezium unless the connector is configured to write Debezium's
/// record formats. Existing consumers expect those formats (rule R6).
fn check_formats(settings: &Settings, offset: &SourceOffset) -> Result<()> {
    let is_debeziums =
        offset.0.contains_key("event_serial_no") && !offset.0.contains_key("version");
    match is_debeziums && !settings.accepts_debezium_offset {
        true => Err(DIALECT.wrong_config(
            "the offset is Debezium's, so debezium.defaults=true or all format keys must be set",
        )),
        false => Ok(()),
    }
}

/// Builds a warning whose remedy is to run `statements` in the database.
fn sql_warning(
    what: String,
    reason: &str,
    database: &Database,
    statements: Vec<String>,
) -> Finding {
    let sql = database.script(statements);
    let remedy = advice!("run this as a database administrator: <sql>{}</sql>", sql.join("; "));
    let sql = Some((sql.join(";\n") + ";").into());
    Finding { sql, ..Finding::new(Severity::Warning, code::ADVICE, what, reason, remedy) }
}

/// Returns the finding for a capture job that does not run.
pub(crate) fn stopped_job(database: &Database, why: &str) -> Finding {
    let what = format!("the capture job of database {} is not running: {why}", database.name);
    let reason = "no change arrives, and the transaction log cannot be truncated; nothing is lost";
    let job = sql_warning(what, reason, database, vec![database.platform.start_job().to_owned()]);
    let remedy = advice!("{} {}", database.platform.before_job_start(), job.remedy);
    Finding { severity: Severity::Error, code: code::CAPTURE_STOPPED.into(), remedy, ..job }
}

/// Runs the preflight checks for `highwater doctor` and `highwater capture`, and returns their
/// findings.
pub(crate) async fn examine(
    settings: &Settings,
    stored: Option<&SourceOffset>,
) -> Result<Vec<Finding>> {
    let mut session = match Connection::try_open(&settings.login).await {
        Ok(connection) => Session::new(connection, settings).await?,
        Err(LoginError { error, has_wrong_credentials: true }) => {
            return Ok(vec![Finding::from_error(&error).about("database.user\ndatabase.password")]);
        }
        Err(LoginError { error, .. }) => return Err(error),
    };
    let offset = stored_offset(settings, stored)?;
    let mut errors: Vec<ConnectorError> = Vec::new();
    let resumes = matches!(settings.source.snapshot, SnapshotMode::Initial | SnapshotMode::NoData);
    match &offset {
        Some(offset) if resumes => errors.extend(session.check(offset).await.err()),
        _ => {}
    }

    let Session { connection, database, clock, catalog } = &mut session;
    let all = user_tables(connection).await?;
    if offset.is_none() {
        errors.extend(tables::missing(settings, database, &all));
    }

    errors.extend(tables::unreadable(settings, database, catalog, connection).await?);
    if let Some(error) = errors.iter().find(|error| error.retry == Retry::Backoff) {
        return Err(error.clone());
    }

    let mut findings: Vec<_> = errors.iter().map(Finding::from_error).collect();
    findings.extend(connection.is_downgraded.then(|| {
        let remedy = "enable TLS on the server; or, to accept this, set driver.encrypt=disable";
        let reason = "anyone on the network path can read the password";
        Finding::new(Severity::Warning, code::ADVICE, NO_TLS, reason, remedy)
    }));
    let job = capture_job::read(connection, database, clock, settings).await?;
    findings.extend(job.stall.map(|why| stopped_job(database, &why)));
    if errors.is_empty() {
        let first = offset.as_ref().map_or(Lsn::ZERO, Offset::first_unread);
        findings.extend(tables::warnings(settings, database, catalog, &all, first, |name| {
            eventual(&catalog.candidates(name), Known::Never)
        }));
    }
    if settings.source.snapshot.reads_data() {
        findings.extend(row_security::warning(settings, database, connection).await?);
    }

    let mut note = |what: &str, reason, sql| {
        let finding = sql_warning(what.to_owned(), reason, database, sql);
        findings.push(Finding { severity: Severity::Note, ..finding });
    };
    if !job.is_visible {
        note(
            "the user cannot read sys.dm_cdc_log_scan_sessions",
            "a stopped capture job is noticed only after 15 minutes",
            vec![remedy::grant("VIEW DATABASE STATE", &database.user)],
        );
    }

    if !database.allows_snapshots && settings.source.snapshot.reads_data() {
        note(
            "the database does not allow snapshot isolation",
            "snapshots may wait for writers, and briefly lock the rows that they read",
            vec![remedy::allow_snapshots(&database.name)],
        );
    }

    let limit = connection.if_allowed(sql::TEXT_LIMIT).await?.and_then(|row| row.number(0));
    let limit = limit.filter(|bytes| (0..i64::from(i32::MAX)).contains(bytes));
    if let Some((limit, table)) = limit.zip(tables::with_large_columns(catalog, database)) {
        let what = format!("max text repl size is {limit} bytes, and {table} has a large column");
        let reason =
            "the application's statements fail if they write a longer value to a captured column";
        findings.push(match database.platform.text_limit_step() {
            Some(step) => Finding::new(Severity::Warning, code::ADVICE, what, reason, step),
            None => sql_warning(
                what,
                reason,
                database,
                remedy::LIFT_TEXT_LIMIT.map(str::to_owned).into(),
            ),
        });
    }
    Ok(findings)
}
