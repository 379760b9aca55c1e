//! Checks that the selected tables exist, can be read, and have all their changes logged.

use std::collections::BTreeSet;

use highwater_cdc::filter::work_table_notice;
use highwater_cdc::schema::SchemaHistory;
use highwater_cdc::source::Name as _;
use highwater_connector::{ConnectorError, ErrorKind, Finding, Severity, advice};
use highwater_database::Engine;
use highwater_database::mysql::{Connection, Row};

use super::{Occasion, Report, cannot_select, denied, unlogged, warning};
use crate::catalog::{self, DictionaryLookup};
use crate::client::Endpoint;
use crate::error::{Result, code};
use crate::name::TableName;
use crate::output::TableShape;
use crate::schema::Kind;

/// The maximum number of names listed in one warning or error message.
const MAX_LISTED_NAMES: usize = 10;

fn list(names: impl IntoIterator<Item = String>) -> String {
    let names: Vec<String> = names.into_iter().collect();
    let more = names
        .len()
        .checked_sub(MAX_LISTED_NAMES)
        .filter(|rest| *rest > 0)
        .map(|rest| format!(" and {rest} more"));
    names[..names.len().min(MAX_LISTED_NAMES)].join(", ") + &more.unwrap_or_default()
}

/// Runs the preflight checks of the captured tables. `status` is the row of
/// `SHOW BINARY LOG STATUS`.
pub(super) async fn check(
    endpoint: &Endpoint,
    session: &mut Connection,
    occasion: Occasion,
    status: &Row,
    report: &mut Report,
) -> Result<()> {
    let filter = &endpoint.settings.filter;
    let is_first = occasion == Occasion::FirstStart;
    let visible = catalog::tables(session, endpoint.folds_case).await?.into_iter();
    let visible =
        visible.filter(|(name, is_table)| *is_table && filter.has_database(&name.database));
    let visible: Vec<TableName> = visible.map(|(name, _)| name).collect();
    let captured: Vec<&TableName> = visible.iter().filter(|name| filter.matches(name)).collect();
    check_patterns(endpoint, session, &visible, is_first && captured.is_empty(), report).await?;

    // These fields are `Binlog_Do_DB` and `Binlog_Ignore_DB`. The second applies only without the first.
    let [only, ignored] = [2, 3]
        .map(|at| status.text(at).split(',').filter(|name| !name.is_empty()).collect::<Vec<_>>());
    let is_unlogged = |database: &&str| {
        ignored.contains(database) && only.is_empty()
            || !only.is_empty() && !only.contains(database)
    };
    let omitted: BTreeSet<&str> =
        captured.iter().map(|name| name.database.as_str()).filter(is_unlogged).collect();
    if !omitted.is_empty() {
        let what = format!(
            "the server does not log the changes of {}",
            list(omitted.into_iter().map(str::to_owned))
        );
        let remedy = "remove binlog_do_db and binlog_ignore_db from the server's option file, and restart the server";
        report.errors.push(ConnectorError::stop(code::SETTING, ErrorKind::Source, what, remedy));
    }

    let work_tables = visible.iter().filter(|name| filter.is_left_out(name));
    report.findings.extend(work_table_notice(work_tables).map(|what| {
        let reason = "such a table holds another table's rows, and that table's rules miss it";
        let remedy = "to capture it, add its full name to table.include.list";
        Finding::new(Severity::Note, code::TABLE, what, reason, remedy)
    }));
    unlogged::check(endpoint, session, is_first, report).await?;
    if is_first || endpoint.settings.shared.options.columns.has_patterns() {
        check_columns(endpoint, session, &captured, is_first, report).await?;
    }
    Ok(())
}

/// Reports the include and exclude patterns that match no database or table. If `is_error` is true,
/// an unmatched include pattern is an error instead of a warning.
async fn check_patterns(
    endpoint: &Endpoint,
    session: &mut Connection,
    visible: &[TableName],
    is_error: bool,
    report: &mut Report,
) -> Result<()> {
    let filter = &endpoint.settings.filter;
    let databases: Vec<String> =
        session.query("SHOW DATABASES").await?.iter().map(|row| row.text(0).to_owned()).collect();
    let mut names: Vec<String> = visible.iter().map(TableName::plain).collect();
    // A pattern also counts as matched if its table has been renamed.
    for (listed, name) in filter.listed.renames().pairs() {
        if names.iter().any(|visible| visible == name) {
            names.push(listed.to_owned());
        }
    }

    let lists = [
        ("database.include.list", filter.databases.include.unmatched(&databases)),
        ("table.include.list", filter.tables.include.unmatched(&names)),
        ("database.exclude.list", filter.databases.exclude.unmatched(&databases)),
        ("table.exclude.list", filter.tables.exclude.unmatched(&names)),
        ("the snapshot's filter", endpoint.settings.shared.options.snapshot.unmatched(&names)),
    ];
    for (key, patterns) in lists.into_iter().filter(|(_, patterns)| !patterns.is_empty()) {
        let what = format!(
            "{key} has {}, which matches nothing that the user can see",
            list(patterns.iter().map(|pattern| (*pattern).to_owned()))
        );
        // If a pattern begins with a plain database name that the user cannot see, a grant may be missing.
        let database_of = |pattern: &&str| {
            pattern
                .replace('\\', "")
                .split('.')
                .next()
                .filter(|database| !database.contains(['*', '+', '(', '[', '|', '?']))
                .map(|name| Engine::MySql.quoted(name))
        };
        let hidden: BTreeSet<String> = patterns
            .iter()
            .filter_map(database_of)
            .filter(|database| databases.iter().all(|seen| Engine::MySql.quoted(seen) != *database))
            .collect();
        let mut error = ConnectorError::stop(
            code::TABLE,
            ErrorKind::Configuration,
            what.clone(),
            "check the spelling and the user's grants",
        );
        if !hidden.is_empty() && key.contains("include") {
            let grant = denied(
                session,
                what,
                hidden.into_iter().map(|database| format!("SELECT ON {database}.*")),
            )
            .await?;
            error = ConnectorError {
                code: code::TABLE,
                remedy: advice!("check the spelling; {}", grant.remedy),
                ..grant
            };
        }

        match is_error && key.contains("include") {
            // The database list has already caused an error with the same grant.
            true if error.sql.is_some()
                && report.errors.iter().any(|other| other.sql == error.sql) => {}
            true => report.errors.push(error),
            false => report.findings.push(warning(
                code::TABLE,
                error.what,
                "the item has no effect until such a table exists",
                error.remedy,
            )),
        }
    }
    Ok(())
}

/// Checks that the column exclusions, masks and key settings are valid for each captured table. If
/// `is_first` is true, every table must also be readable.
async fn check_columns(
    endpoint: &Endpoint,
    session: &mut Connection,
    captured: &[&TableName],
    is_first: bool,
    report: &mut Report,
) -> Result<()> {
    let mut unreadable = Vec::new();
    let mut columns = Vec::new();
    let mut inexact = Vec::new();
    let mut definitions = catalog::definitions(session, captured, is_first).await?;
    for name in captured {
        let found = match definitions.remove(*name) {
            Some(found) => found,
            None if is_first => catalog::definition(session, name).await?,
            None => catalog::listed_definition(session, name).await?,
        };
        match found {
            DictionaryLookup::Table(definition) => {
                let shape = TableShape::new(
                    &endpoint.settings,
                    &SchemaHistory::default(),
                    name,
                    &definition,
                    ("", 0),
                );
                report.errors.extend(shape.check().err().filter(|_| is_first));
                for column in &definition.columns {
                    columns.push(format!("{}.{}", name.plain(), column.name));
                    if matches!(&column.kind, Kind::Enum(labels) | Kind::Set(labels) if labels.iter().any(|label| label.contains('?')))
                    {
                        inexact.extend(columns.last().cloned());
                    }
                }
            }
            DictionaryLookup::Denied => unreadable.push((*name).clone()),
            DictionaryLookup::Missing | DictionaryLookup::Sequence => {}
        }
    }

    if !unreadable.is_empty() {
        report.errors.push(cannot_select(session, &unreadable).await?);
    }

    let unmatched = endpoint.settings.shared.options.columns.unmatched(&columns);
    report.findings.extend((!unmatched.is_empty()).then(|| {
        let patterns = list(unmatched.iter().copied().map(str::to_owned));
        let what = format!("the rule for {patterns} matches no captured column");
        warning(
            code::CONFIG,
            what,
            "a column that was meant to be hidden may be delivered",
            "write the pattern as database.table.column",
        )
        .about(unmatched.join("\n"))
    }));
    if !inexact.is_empty() && report.variables.get("binlog_row_metadata") != "FULL" {
        let what =
            format!("the dictionary shows a label of {} with a question mark", list(inexact));
        let reason =
            "if it stands for a character such as an emoji, changes have the question mark too";
        report.findings.push(warning(
            code::SETTING,
            what,
            reason,
            "set binlog_row_metadata to FULL",
        ));
    }
    Ok(())
}
