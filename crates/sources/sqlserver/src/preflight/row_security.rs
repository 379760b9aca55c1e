//! Detects row-level security policies. A policy silently filters the rows of a snapshot, but does
//! not filter change tables.

use highwater_connector::remedy::{Action, RESTART_CONNECTOR};
use highwater_connector::{ConnectorError, ErrorKind, Finding, advice};

use super::sql_warning;
use crate::catalog::Database;
use crate::client::Connection;
use crate::client::sql::{self, remedy};
use crate::error::{Result, code};
use crate::output::Table;
use crate::schema::{Instance, TableName};
use crate::settings::{POLICY_EXEMPT, Settings};

/// Returns an error if the table has a row-level security filter, which could silently omit rows
/// from a snapshot.
///
/// The connector cannot tell whether the filter hides any rows. The operator confirms that it does
/// not with `snapshot.row.security.exempt`.
pub(crate) async fn filtered(
    settings: &Settings,
    connection: &mut Connection,
    name: &TableName,
    instance: &Instance,
) -> Result<Option<ConnectorError>> {
    if settings.is_policy_exempt || settings.is_signal_table(name) {
        return Ok(None);
    }

    let policy = connection.one(sql::filter_policy(instance.source.id)).await?.text(0);
    Ok(policy.map(|policy| {
        let user = &settings.login.user;
        let what = format!(
            "row-level security policy {policy} filters {name}, so its snapshot may lack rows"
        );
        let setting = format!("{POLICY_EXEMPT}=true");
        let remedy = advice!(
            "make the policy's function accept all rows for login {user}, and set {setting} to \
             confirm that; then: {}",
            Action::set(POLICY_EXEMPT, true)
        );
        ConnectorError::stop(code::PERMISSION, ErrorKind::Source, what, remedy)
    }))
}

/// Returns true if the user lacks permission to see row-level security policies, so that
/// [`filtered`] could miss one.
async fn may_be_hidden(settings: &Settings, connection: &mut Connection) -> Result<bool> {
    if settings.is_policy_exempt {
        return Ok(false);
    }
    let rights = connection.one(sql::SEES_DEFINITIONS).await?;
    Ok(!rights.flag(0) && !rights.flag(1))
}

/// Returns the statement that lets the user see the policies.
fn grant_visibility(database: &Database) -> Vec<String> {
    vec![remedy::grant("VIEW DEFINITION", &database.user)]
}

/// Returns a warning for `highwater doctor` if the database user cannot see row-level security
/// policies.
pub(super) async fn warning(
    settings: &Settings,
    database: &Database,
    connection: &mut Connection,
) -> Result<Option<Finding>> {
    let what = "the user cannot see row-level security policies";
    let reason =
        "if a policy filters a captured table, its snapshot may lack rows without an error";
    let applies = may_be_hidden(settings, connection).await?;
    Ok(applies.then(|| sql_warning(what.to_owned(), reason, database, grant_visibility(database))))
}

/// Returns true if the user sees clearly fewer rows than are stored. The catalog's row count is
/// approximate, so only a large difference counts.
fn lacks_rows(visible: u64, stored: u64) -> bool {
    stored.saturating_sub(visible) >= (stored / 10).max(10)
}

/// Returns an error if a snapshot read far fewer `rows` than the table stores. This indicates a
/// row-level security policy that the user cannot see.
pub(crate) async fn incomplete(
    settings: &Settings,
    database: &Database,
    connection: &mut Connection,
    Table { name, instance, .. }: &Table,
    rows: u64,
) -> Result<Option<ConnectorError>> {
    // A DENY on a policy or its schema hides it even from a user with the database's grant.
    if settings.is_policy_exempt {
        return Ok(None);
    }

    let mut count = async |query| -> Result<u64> {
        let number = connection.one(query).await?.number(0);
        Ok(number.and_then(|count| count.try_into().ok()).unwrap_or(0))
    };
    let before = count(sql::stored_rows(instance.source.id)).await?;
    if !lacks_rows(rows, before) {
        return Ok(None);
    }

    // The table may have grown during the snapshot.
    let visible = count(sql::visible_rows(name)).await?;
    let stored = count(sql::stored_rows(instance.source.id)).await?.min(before);
    if !lacks_rows(visible, stored) {
        return Ok(None);
    }

    let what = format!(
        "can read only {visible} of about {stored} rows of {name}, and cannot see whether a \
         row-level security policy hides the others"
    );
    let mut error = database.denied(&what, grant_visibility(database));
    if !may_be_hidden(settings, connection).await? {
        error.remedy = advice!(
            "revoke the DENY VIEW DEFINITION that hides the policy or its schema from user {}, then \
             {RESTART_CONNECTOR}",
            database.user
        );
    }
    Ok(Some(error))
}
