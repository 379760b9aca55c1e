//! Finds the captured tables whose rows can change without row events: through foreign keys, `MERGE`
//! tables, and transaction-precise system versioning.

use highwater_cdc::source::{CodedWarning, Name as _};
use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{ConnectorError, ErrorKind, advice};
use highwater_database::mysql::{Connection, Flavor};

use super::{Report, warning};
use crate::catalog;
use crate::client::Endpoint;
use crate::error::{Result, code};
use crate::name::TableName;
use crate::settings::Filter;

/// Adds to `report` the captured tables whose rows can change without row events. A captured
/// `MERGE` table is an error on the first start (`is_first`), and a warning later.
pub(super) async fn check(
    endpoint: &Endpoint,
    session: &mut Connection,
    is_first: bool,
    report: &mut Report,
) -> Result<()> {
    check_cascades(endpoint, session, report).await?;
    check_merge_tables(endpoint, session, report).await?;
    if !is_first {
        report.tolerate(code::MERGE);
    }

    if endpoint.flavor == Flavor::MariaDb {
        let mut tables =
            catalog::transaction_versioned_tables(session, endpoint.folds_case).await?;
        tables.retain(|name| endpoint.settings.filter.matches(name));
        report.findings.extend((!tables.is_empty()).then(|| {
            warning(
                code::STATEMENT_LOGGED,
                format!(
                    "MariaDB logs no rows for {}, because of transaction-precise system versioning",
                    joined(&tables)
                ),
                "a write to such a table stops the pipeline, unless table.change.handling.mode is set",
                exclusion_remedy(&endpoint.settings.filter, &tables),
            )
        }));
    }
    Ok(())
}

/// Returns a warning that cascading foreign keys change rows of `tables` without logging them.
/// Returns `None` if `tables` is empty.
pub(crate) fn cascade_notice(tables: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let names = joined(tables);
    (!names.is_empty()).then(|| format!("foreign keys change rows of {names} without logging them"))
}

fn joined(names: impl IntoIterator<Item = impl ToString>) -> String {
    names.into_iter().map(|name| name.to_string()).collect::<Vec<_>>().join(", ")
}

/// Returns the advice, for an error message, on how to exclude `tables` from capture.
fn exclusion_remedy(filter: &Filter, tables: &[TableName]) -> Advice {
    if !filter.tables.include.is_empty() {
        return advice!("change table.include.list so that it does not match {}", joined(tables));
    }
    let pattern = |name: &TableName| {
        let escaped = |letter: char| match letter {
            _ if letter.is_alphanumeric() || letter == '_' => letter.to_string(),
            '.' => r"\.".to_owned(),
            _ => format!(r"\x{{{:x}}}", u32::from(letter)),
        };
        name.plain().chars().map(escaped).collect::<String>()
    };
    let earlier = Some(filter.exclude_list.clone()).filter(|list| !list.is_empty());
    let patterns: Vec<String> = earlier.into_iter().chain(tables.iter().map(pattern)).collect();
    advice!("exclude it: {}", Action::set("table.exclude.list", patterns.join(",")))
}

/// Reports captured tables with cascading foreign keys, because InnoDB changes child rows without
/// logging them. MySQL 9.6 logs them by default.
async fn check_cascades(
    endpoint: &Endpoint,
    session: &mut Connection,
    report: &mut Report,
) -> Result<()> {
    let mut found = Vec::new();
    for name in catalog::child_tables(session, endpoint.folds_case).await? {
        if endpoint.settings.filter.matches(&name)
            && let Some(keys) = catalog::foreign_keys(session, &name).await?
            && !keys.is_empty()
        {
            found.push(format!("{name} ({})", joined(keys.iter().map(|key| &key.name))));
            report.cascading.insert(name);
        }
    }

    report.findings.extend(cascade_notice(found).map(|what| {
        warning(
            code::CASCADE,
            what,
            "consumers keep the child rows that a cascade deletes or updates",
            "change the child rows in the application first, or give the consumer's copy the same foreign keys",
        )
        .about(CodedWarning::subject_of(&report.cascading))
    }));
    Ok(())
}

/// Reports `MERGE` tables that are captured or that have a captured member table. Changes can be
/// missed, because the server logs a write only under the table name that the statement used.
async fn check_merge_tables(
    endpoint: &Endpoint,
    session: &mut Connection,
    report: &mut Report,
) -> Result<()> {
    let filter = &endpoint.settings.filter;
    let mut captured = Vec::new();
    for (name, mut members) in catalog::merge_tables(session, endpoint.folds_case).await? {
        members.retain(|member| filter.matches(member));
        report.findings.extend((!members.is_empty()).then(|| {
            warning(
                code::MERGE,
                format!(
                    "writes through the MERGE table {name} are not logged as changes of {}",
                    joined(&members)
                ),
                "consumers miss the rows that such a write changes",
                "have the application write to the member tables",
            )
        }));
        captured.extend(filter.matches(&name).then_some(name));
    }

    report.errors.extend((!captured.is_empty()).then(|| {
        let what = format!(
            "the MERGE table {} misses the rows that are written to its member tables",
            joined(&captured)
        );
        ConnectorError::stop(
            code::MERGE,
            ErrorKind::Configuration,
            what,
            exclusion_remedy(filter, &captured),
        )
    }));
    Ok(())
}
