//! Rejects a snapshot from which row-level security may hide rows. Logical decoding ignores policies, so
//! only snapshots are affected.

use highwater_connector::remedy::RESTART;
use highwater_connector::{ConnectorError, ErrorKind, advice};
use highwater_database::Engine;

use crate::error::code;
use crate::inventory::{Inventory, Table};
use crate::name::{TableName, list, quoted};
use crate::settings::Settings;

/// The name of the suggested policy that shows every row to the connector's user.
const POLICY: &str = "highwater_snapshot";

/// Checks that row-level security hides no rows from the initial snapshot. Runs before the
/// publication and the slot are created.
pub(crate) fn check(settings: &Settings, inventory: &Inventory) -> Result<(), ConnectorError> {
    // Only the policies of the table that a query names apply: the root's, or each partition's.
    let hidden: Vec<&TableName> =
        inventory.outputs().filter(|it| it.hides_rows).map(|it| &it.name).collect();
    if hidden.is_empty() {
        return Ok(());
    }
    Err(error(&settings.login.user, &hidden)
        .keeping("everything: nothing was changed in the source database"))
}

/// Returns the error for tables that may hide rows from `user`.
pub(crate) fn error(user: &str, tables: &[&TableName]) -> ConnectorError {
    ConnectorError::stop(
        code::ROW_SECURITY,
        ErrorKind::Source,
        format!(
            "row-level security may hide rows of {} from user {user}, so a snapshot would be incomplete",
            list(tables.iter().copied())
        ),
        advice!(
            "ALTER ROLE {} BYPASSRLS; then {RESTART}. Instead of BYPASSRLS, a policy USING (true) \
             works if no restrictive policy applies to the user",
            quoted(user)
        ),
    )
    .fixed_by([bypass(user)])
}

/// Returns both ways to show `user` all rows of `tables`.
pub(super) fn remedy(user: &str, tables: &[&TableName]) -> String {
    let policies: Vec<_> = tables.iter().map(|table| policy(user, table)).collect();
    format!("{}; or, where that is not allowed: {}", bypass(user), policies.join("; "))
}

/// Returns one statement that tries both ways. The catalog does not show whether the first user of
/// a managed service may give out `BYPASSRLS`.
pub(super) fn bypass_or_policies(user: &str, tables: &[&Table]) -> String {
    let policies: Vec<_> = tables.iter().map(|table| policy(user, &table.name)).collect();
    let body = format!(
        "BEGIN {}; EXCEPTION WHEN insufficient_privilege THEN {}; END",
        bypass(user),
        policies.join("; ")
    );
    format!("DO {}", Engine::Postgres.literal(&body))
}

fn bypass(user: &str) -> String {
    format!("ALTER ROLE {} BYPASSRLS", quoted(user))
}

fn policy(user: &str, table: &TableName) -> String {
    format!("CREATE POLICY {POLICY} ON {} FOR SELECT TO {} USING (true)", table.sql(), quoted(user))
}
