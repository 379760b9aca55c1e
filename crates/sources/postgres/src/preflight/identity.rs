//! Checks that publishing a table will not make the application's UPDATE and DELETE statements
//! fail.
//!
//! PostgreSQL rejects these statements on a published table that has no replica identity.
//! PostgreSQL 18 and later also reject them if the replica identity includes a generated column
//! that is not published. Virtual generated columns can never be published.

use std::collections::BTreeSet;

use highwater_connector::{ConnectorError, Finding, Severity};

use super::plan::PublicationPlan;
use super::refusal;
use crate::error::code;
use crate::inventory::{Attribute, Inventory, Table};
use crate::name::{list, quoted};
use crate::pgoutput::ReplicaIdentity;
use crate::settings::Settings;

/// The publication option that covers stored generated columns.
pub(crate) const PUBLISH_GENERATED: &str = "publish_generated_columns = stored";

/// The reason that a table's replica identity would make UPDATE and DELETE fail once the table is
/// published.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum IdentityDefect {
    Missing,
    VirtualColumn,
    StoredColumn,
}

/// Returns the generated columns in a table's replica identity. From PostgreSQL 18 on, UPDATE and
/// DELETE fail unless these are published.
fn generated_identity_columns<'a>(
    inventory: &Inventory,
    table: &'a Table,
) -> impl Iterator<Item = &'a Attribute> {
    let is_restricted = inventory.version >= 180_000 && !table.partitioned;
    table.columns.iter().filter(move |column| {
        is_restricted
            && (column.is_stored_generated || column.is_virtual)
            && (table.identity == ReplicaIdentity::Full
                || table.identity_columns.contains(&column.name))
    })
}

/// Returns true if the replica identity includes a stored generated column.
pub(super) fn has_stored_identity(inventory: &Inventory, table: &Table) -> bool {
    generated_identity_columns(inventory, table).any(|column| column.is_stored_generated)
}

/// Returns the reason that publishing a table makes its UPDATE and DELETE fail.
pub(super) fn defect(inventory: &Inventory, table: &Table) -> Option<IdentityDefect> {
    // A new publication gets the option for stored columns if one of its tables needs it.
    let is_unpublished =
        |column| inventory.publication.is_some() && !inventory.publishes(table, column);
    if table.partitioned {
        // PostgreSQL checks the partition that holds the row.
        None
    } else if table.identity != ReplicaIdentity::Full && table.identity_columns.is_empty() {
        Some(IdentityDefect::Missing)
    } else if generated_identity_columns(inventory, table).any(|column| column.is_virtual) {
        Some(IdentityDefect::VirtualColumn)
    } else {
        generated_identity_columns(inventory, table)
            .any(is_unpublished)
            .then_some(IdentityDefect::StoredColumn)
    }
}

/// Returns an error for each kind of unusable replica identity among the tables that `plan` would
/// publish.
pub(crate) fn problems(
    settings: &Settings,
    plan: &PublicationPlan,
    inventory: &Inventory,
) -> Vec<ConnectorError> {
    let added = plan.added(inventory).into_iter();
    let defects: Vec<_> =
        added.filter_map(|table| Some((table, defect(inventory, table)?))).collect();
    let mode_step = match plan {
        PublicationPlan::CreateForAll => "set publication.autocreate.mode=filtered and ",
        _ => "",
    };
    let problem = |kind: IdentityDefect| {
        let (cause, remedy) = explain(settings, kind, &defects);
        let what = format!(
            "publishing would make the application's UPDATE and DELETE statements fail: {cause}"
        );
        let problem = refusal(
            code::REPLICA_IDENTITY,
            what,
            format!("{remedy}; or {mode_step}exclude the table from capture"),
        );
        let tables = || defects.iter().filter(|(_, other)| *other == kind).map(|(table, _)| table);
        // With a generated column, FULL is not enough.
        let is_plain = |table: &&Table| {
            table.columns.iter().all(|it| !it.is_virtual && !it.is_stored_generated)
        };
        let full =
            |table: &&Table| format!("ALTER TABLE {} REPLICA IDENTITY FULL", table.name.sql());
        match kind {
            IdentityDefect::Missing if inventory.version < 180_000 || tables().all(is_plain) => {
                problem.fixed_by(tables().map(full))
            }
            IdentityDefect::StoredColumn => problem.fixed_by([remedy]),
            _ => problem,
        }
    };
    let kinds: BTreeSet<IdentityDefect> = defects.iter().map(|(_, defect)| *defect).collect();
    kinds.into_iter().map(problem).collect()
}

/// Returns warnings about tables that are already published although their replica identity makes
/// UPDATE and DELETE fail. Tables that are not captured are included.
///
/// These are not errors, because stopping the connector would not fix the application's statements,
/// and because the table may only receive inserts.
pub(crate) fn warnings(settings: &Settings, inventory: &Inventory) -> Vec<Finding> {
    let published = inventory.tables.values().filter(|table| table.published.is_some());
    let defects: Vec<_> =
        published.filter_map(|table| Some((table, defect(inventory, table)?))).collect();
    let warning = |defect: IdentityDefect| {
        let (cause, remedy) = explain(settings, defect, &defects);
        let tables: Vec<_> = defects.iter().filter(|it| it.1 == defect).map(|it| it.0).collect();
        Finding::new(
            Severity::Warning,
            code::REPLICA_IDENTITY,
            format!("publication {} makes UPDATE and DELETE fail: {cause}", settings.publication),
            "PostgreSQL rejects these statements while the table is published; INSERT still works",
            super::role::after_owner_grants(&tables, remedy),
        )
    };
    let kinds: BTreeSet<IdentityDefect> = defects.iter().map(|(_, defect)| *defect).collect();
    kinds.into_iter().map(warning).collect()
}

/// Returns the cause and the remedy for the tables that have `defect`.
pub(super) fn explain(
    settings: &Settings,
    defect: IdentityDefect,
    defects: &[(&Table, IdentityDefect)],
) -> (String, String) {
    let tables = || defects.iter().filter(|(_, other)| *other == defect).map(|(table, _)| *table);
    let names = list(tables().map(|table| &table.name));
    let set_identity = |identity: &str| {
        let alter =
            |table: &Table| format!("ALTER TABLE {} REPLICA IDENTITY {identity}", table.name.sql());
        tables().map(alter).collect::<Vec<_>>().join("; ")
    };
    let use_key = format!("add a primary key if there is none, then {}", set_identity("DEFAULT"));
    match defect {
        IdentityDefect::Missing => (
            format!("{names} has no primary key and no other replica identity"),
            if tables().all(|table| table.columns.iter().all(|it| !it.is_virtual)) {
                format!("add a primary key; or {}", set_identity("FULL"))
            } else {
                use_key
            },
        ),
        IdentityDefect::VirtualColumn => (
            format!(
                "{names} has REPLICA IDENTITY FULL and a virtual generated column, which PostgreSQL \
                 cannot publish"
            ),
            use_key,
        ),
        IdentityDefect::StoredColumn => (
            format!(
                "the replica identity of {names} includes a stored generated column, which the \
                 publication leaves out"
            ),
            format!(
                "ALTER PUBLICATION {} SET ({PUBLISH_GENERATED})",
                quoted(&settings.publication)
            ),
        ),
    }
}
