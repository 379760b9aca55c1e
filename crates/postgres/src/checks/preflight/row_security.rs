//! Rejects a snapshot from which row-level security may hide rows. Logical decoding ignores policies, so
//! only snapshots are affected.

use std::collections::HashSet;

use highwater_connector::{CONNECTOR_NAME, ConnectorError, ErrorKind};

use super::{Found, Plan, Table, captured_in, list};
use crate::error::code;
use crate::settings::Settings;
use crate::table_name::{TableName, quoted};

/// Checks the tables of a first snapshot before the publication and the slot are created.
pub(crate) fn check(
    settings: &Settings,
    plan: &Plan,
    found: &Found<'_>,
) -> Result<(), ConnectorError> {
    // Only the policies of the table that a query names apply: the root's, or each partition's.
    let via_root = found.publication.map_or(settings.via_root, |publication| publication.via_root);
    let added = plan.added(found.tables);
    let oids: HashSet<u32> = added.iter().map(|table| table.oid).collect();
    let is_queried = |table: &&Table| match via_root {
        true => !table.ancestors.iter().any(|oid| oids.contains(oid)),
        false => !table.partitioned,
    };
    let published = found.publication.iter().flat_map(|publication| &publication.tables);
    let read: HashSet<u32> = (added.into_iter().filter(is_queried).map(|table| table.oid))
        .chain(published.map(|table| table.oid))
        .collect();
    let hidden: Vec<&TableName> = (found.tables.iter())
        .filter(|table| table.hides_rows && read.contains(&table.oid))
        .filter(|table| captured_in(settings, &table.name, table, found.tables))
        .map(|table| &table.name)
        .collect();
    if hidden.is_empty() {
        return Ok(());
    }
    Err(error(&settings.login.user, &hidden)
        .keeping("everything: nothing was changed at the server"))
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
        format!(
            "ALTER ROLE {} BYPASSRLS; then highwater connector restart {CONNECTOR_NAME}. Instead of \
             BYPASSRLS, a policy USING (true) works if no restrictive policy applies to the user",
            quoted(user)
        ),
    )
}
