//! Checks an operator's request for a snapshot.

use highwater_cdc::source::{Name as _, check_partial_read};
use highwater_cdc::task::request::{Arguments, invalid, table_named};
use highwater_connector::Retry;

use crate::catalog::{self, DictionaryLookup, Variables, is_locked, with_brief_wait};
use crate::error::Result;
use crate::name::TableName;
use crate::settings::Settings;

/// Resolves the table names in a snapshot request to captured tables, and checks that each can be
/// read.
pub(crate) async fn resolve(settings: &Settings, arguments: &Arguments) -> Result<Vec<TableName>> {
    let mut session = settings.login.connect().await?;
    let folds_case = Variables::read(&mut session).await?.folds_case();
    let tables = catalog::tables(&mut session, folds_case).await?;
    let captured =
        tables.into_iter().filter(|(name, is_table)| *is_table && settings.filter.matches(name));
    let captured: Vec<TableName> = captured.map(|(name, _)| name).collect();
    let mut found = Vec::new();
    for asked in &arguments.tables {
        let named = |asked: &str| {
            table_named(asked, captured.iter(), |name| {
                [name.to_string(), name.plain(), name.table.clone()]
            })
        };
        let name = named(asked).or_else(|_| named(&asked.replace('`', "")))?;
        let DictionaryLookup::Table(definition) = catalog::definition(&mut session, name).await?
        else {
            let remedy = format!("GRANT SELECT ON {} TO the connector's user", name.sql());
            return Err(invalid(
                format!("user {} cannot read {name}", settings.login.user),
                remedy,
            ));
        };

        check_partial_read(arguments, name, !definition.key.is_empty())?;
        if let Some(condition) = &arguments.condition {
            let sql = format!("SELECT 1 FROM {} WHERE ({condition}) LIMIT 0", name.sql());
            let trial = match session.query(&with_brief_wait(session.flavor, &sql)).await {
                // The snapshot itself reports a wrong condition once the lock is released.
                Err(error) if is_locked(&error) => Ok(Vec::new()),
                trial => trial,
            };
            trial.map_err(highwater_connector::ConnectorError::from).map_err(
                |error| match error.retry {
                    Retry::Never => invalid(
                        format!("the condition was rejected: {}", error.what),
                        "correct the condition",
                    ),
                    Retry::Backoff => error,
                },
            )?;
        }
        found.push(name.clone());
    }
    Ok(found)
}
