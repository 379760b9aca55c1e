//! Checks the tables of an operator's request for a snapshot.

use highwater_cdc::source::{Name as _, check_partial_read};
use highwater_cdc::task::request::{Arguments, invalid, table_named};

use crate::client::sql;
use crate::error::Result;
use crate::preflight::{Session, row_security};
use crate::schema::TableName;
use crate::settings::Settings;

/// Resolves the table names in a snapshot request to captured tables, and checks that each can be
/// read.
pub(crate) async fn resolve(settings: &Settings, arguments: &Arguments) -> Result<Vec<TableName>> {
    let Session { mut connection, database, catalog, .. } = Session::open(settings).await?;
    let mut found = Vec::new();
    for requested in &arguments.tables {
        let (name, instance) = table_named(requested, catalog.preferred(), |(name, _)| {
            [name.to_string(), name.plain(), name.table.clone()]
        })?;
        check_partial_read(arguments, name, !catalog.layout(instance, &database)?.key.is_empty())?;
        if let Some(error) =
            row_security::filtered(settings, &mut connection, name, instance).await?
        {
            return Err(invalid(error.what, error.remedy));
        }

        let trial = sql::chunk(name, "NULL", &[], &[], arguments.condition.as_deref(), Some(0));
        match connection.all(trial).await {
            Err(failure) if failure.number.is_some() && !failure.is_blocked() => {
                let what = format!("{} cannot be read: {}", name.plain(), failure.message);
                return Err(invalid(what, "correct the condition, or grant SELECT on the table"));
            }
            other => drop(other?),
        }
        found.push(name.clone());
    }
    Ok(found)
}
