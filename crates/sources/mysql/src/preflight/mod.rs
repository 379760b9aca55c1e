//! Read-only checks of the server's settings, the user's grants and the captured tables. They run
//! before the connector starts and for `highwater doctor`.
//!
//! This module also validates an operator's change to the offset. Uses `catalog` and `output`.

pub(crate) mod move_plan;
mod offset_edit;
pub(crate) mod server_settings;
mod tables;
mod unlogged;

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_cdc::source::CodedWarning;
use highwater_connector::remedy::{AS_ADMINISTRATOR, Advice, NEXT_STEP, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, Finding, Severity, SourceOffset, advice};
use highwater_database::Engine;
use highwater_database::mysql::Connection;

use crate::catalog::{Stall, Variables, log_status, server_log, stall};
use crate::client::Endpoint;
use crate::error::{DIALECT, Result, code, start_over};
use crate::name::TableName;
use crate::offset::{Location, Offset, Start, is_debezium_offset};
use crate::settings::Settings;
pub(crate) use offset_edit::check_offset_change;
pub(crate) use unlogged::cascade_notice;

/// The situation in which the preflight checks run. It determines how strict the checks are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Occasion {
    /// The connector starts for the first time. Every captured table must be readable, and a table
    /// selection that matches nothing is an error.
    FirstStart,
    Restart,
    /// The checks run in the background of a running task. Only warnings are reported, because the
    /// task detects errors itself.
    Running,
}

/// The errors and warnings that the preflight checks found.
pub(crate) struct Report {
    pub(crate) variables: Variables,
    /// The captured tables whose rows a foreign key can change without row events.
    pub(crate) cascading: BTreeSet<TableName>,
    /// The time for which the server keeps its binary logs, if it is limited and known.
    pub(crate) log_retention_seconds: Option<u64>,
    errors: Vec<ConnectorError>,
    findings: Vec<Finding>,
}

impl Report {
    /// Returns the warnings to show in the task's status. The warning about cascading foreign keys
    /// is omitted, because it is reported separately.
    pub(crate) fn warnings(&self) -> Vec<CodedWarning> {
        let warnings = self.findings.iter().filter(|finding| finding.severity > Severity::Note);
        let warnings = warnings.filter(|finding| finding.code != code::CASCADE);
        let line = |finding: &Finding| {
            let mut line = advice!("{}: {}", finding.code, finding.what);
            if finding.code == code::SETTING {
                line += advice!(". Do: {}", finding.remedy.map(|text| text.replace('\n', " ")));
            }
            CodedWarning::of_finding(finding, line)
        };
        warnings.map(line).collect()
    }

    /// Turns the errors that have `code` into warnings, so that an existing connector still starts.
    pub(crate) fn tolerate(&mut self, code: &str) {
        for error in self.errors.extract_if(.., |error| error.code == code) {
            let reason = "consumers' copies of the table are incomplete";
            self.findings.push(warning(error.code, error.what, reason, error.remedy));
        }
    }

    /// Fails if a check found an error. The returned error combines all problems that prevent a
    /// start.
    pub(crate) fn check(&self) -> Result<()> {
        let Some(first) = self.errors.first() else { return Ok(()) };
        let causes: Vec<&str> = self.errors.iter().map(|error| error.what.as_str()).collect();
        let remedies = Advice::join(self.errors.iter().map(|error| &error.remedy), NEXT_STEP);
        let sql: Vec<&str> = self.errors.iter().filter_map(|error| error.sql.as_deref()).collect();
        Err(ConnectorError {
            what: causes.join("; "),
            remedy: advice!("{remedies}; {RESTART}"),
            sql: (!sql.is_empty()).then(|| sql.join("\n").into()),
            ..first.clone()
        })
    }
}

/// Checks the server, the grants and the tables.
pub(crate) async fn inspect(
    settings: &Arc<Settings>,
    session: &mut Connection,
    occasion: Occasion,
) -> Result<Report> {
    let variables = Variables::read(session).await?;
    let mut report = Report {
        variables,
        cascading: BTreeSet::new(),
        log_retention_seconds: None,
        errors: Vec::new(),
        findings: Vec::new(),
    };
    let status = match log_status(session).await {
        Err(error) if error.is_denied() => None,
        status => Some(status?),
    };
    let mut missing = Vec::from_iter(status.is_none().then_some("REPLICATION CLIENT"));
    let endpoint = Endpoint::new(settings, session, report.variables.folds_case());
    // Requesting the log is the only test of REPLICATION SLAVE that covers roles and both kinds of
    // server. The file does not exist, so the request fails either way, and its error code tells why.
    let nowhere = Start::File(Location::new("none.0", 4), None);
    if occasion != Occasion::Running
        && endpoint.scan(&nowhere).await.is_err_and(|error| error.code == code::PRIVILEGE)
    {
        missing.push("REPLICATION SLAVE");
    }
    if !missing.is_empty() {
        let privileges = missing.join(", ");
        let what = format!("user {} lacks {privileges}", settings.login.user);
        report.errors.push(denied(session, what, [format!("{privileges} ON *.*")]).await?);
    }

    let facts =
        server_settings::HostingFacts::read(session, &report.variables, &settings.login.host)
            .await?;
    server_settings::check(&facts, settings.server_id, &mut report);
    tables::check(&endpoint, session, occasion, &status.unwrap_or_default(), &mut report).await?;
    Ok(report)
}

/// Returns the error for missing privileges, with a `GRANT` for each of `grants`.
pub(crate) async fn denied(
    session: &mut Connection,
    what: String,
    grants: impl IntoIterator<Item = String> + Send,
) -> Result<ConnectorError> {
    let current = session.row("SELECT CURRENT_USER()").await?;
    let (user, host) = current.text(0).rsplit_once('@').unwrap_or((current.text(0), "%"));
    let statements: Vec<String> = grants
        .into_iter()
        .map(|grant| {
            format!(
                "GRANT {grant} TO {}@{}",
                Engine::MySql.literal(user),
                Engine::MySql.literal(host)
            )
        })
        .collect();
    let remedy = advice!("{AS_ADMINISTRATOR} {}", statements.join("; "));
    Ok(ConnectorError::stop(code::PRIVILEGE, ErrorKind::Source, what, remedy).fixed_by(statements))
}

/// Returns the error for tables that the user may not read.
pub(crate) async fn cannot_select(
    session: &mut Connection,
    tables: &[TableName],
) -> Result<ConnectorError> {
    let names = tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let grants: Vec<String> =
        tables.iter().map(|table| format!("SELECT ON {}", table.sql())).collect();
    denied(session, format!("the user may not read all columns of {names}"), grants).await
}

/// Reads the stored offset. Returns `None` if there is none.
pub(crate) fn stored_offset(
    settings: &Settings,
    offset: Option<&SourceOffset>,
) -> Result<Option<Offset>> {
    let Some(offset) = offset.filter(|SourceOffset(fields)| !fields.is_empty()) else {
        return Ok(None);
    };

    // Without Debezium's formats, record keys would differ from Debezium's, and a row's later changes
    // would go to another partition (rule R6).
    if is_debezium_offset(offset) && !settings.accepts_debezium_offset {
        let what = "the offset was written by Debezium, but the configuration does not specify the formats that Debezium used";
        return Err(ConnectorError {
            remedy: "set debezium.defaults=true".into(),
            ..DIALECT.wrong_config(what)
        });
    }

    Offset::read(offset).map(Some).map_err(|why| {
        ConnectorError::stop(
            code::OFFSET,
            ErrorKind::Position,
            format!("the offset cannot be read: {why}"),
            start_over(),
        )
    })
}

/// Runs the preflight checks for `highwater doctor`, and returns the findings.
pub(crate) async fn examine(
    settings: &Arc<Settings>,
    offset: Option<&SourceOffset>,
) -> Result<Vec<Finding>> {
    let stored = stored_offset(settings, offset)?;
    let mut session = settings.login.connect().await?;
    let occasion = if stored.is_none() { Occasion::FirstStart } else { Occasion::Restart };
    let mut report = inspect(settings, &mut session, occasion).await?;
    let follows_log = settings.shared.snapshot.streams();
    if let Some(stored) = stored.filter(|_| follows_log && report.errors.is_empty()) {
        let log = server_log(&mut session).await?;
        let endpoint = Endpoint::new(settings, &session, report.variables.folds_case());
        let opened = async { endpoint.scan(&log.start(&stored)?).await };
        report.errors.extend(opened.await.err().map(|error| settings.shared.advised(error)));
    }

    // A single check cannot tell a promoted server from a replica, so that is only a note.
    let finding = |stall: Stall| match stall.may_be_primary() {
        true => Finding { severity: Severity::Note, ..stall.finding() },
        false => stall.finding(),
    };
    report.findings.extend(stall(&mut session).await?.map(finding));
    report.findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    Ok(report.errors.iter().map(Finding::from_error).chain(report.findings).collect())
}

fn warning(
    code: &'static str,
    what: impl Into<String>,
    reason: &str,
    remedy: impl Into<Advice>,
) -> Finding {
    Finding::new(Severity::Warning, code, what, reason, remedy)
}
