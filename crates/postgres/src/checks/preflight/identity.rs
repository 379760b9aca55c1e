//! Checks that a publication does not make the application's UPDATE and DELETE fail.
//!
//! PostgreSQL rejects both on a published table without a replica identity. Since release 18 it also rejects
//! them if the identity has a generated column that is not published. Virtual columns cannot be published.

use std::collections::{BTreeSet, HashMap};

use highwater_connector::{ConnectorError, Finding, Severity};

use super::{Found, Plan, Table, list, refusal};
use crate::checks::publication_change::accept_change;
use crate::error::code;
use crate::pgoutput::ReplicaIdentity;
use crate::settings::Settings;
use crate::table_name::quoted;

/// The publication option that covers stored generated columns.
pub(crate) const PUBLISH_GENERATED: &str = "publish_generated_columns = stored";

/// Why a table's replica identity cannot be published.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Defect {
    Missing,
    VirtualColumn,
    StoredColumn,
}

impl Table {
    /// Returns true if the replica identity includes a stored generated column.
    pub(crate) fn has_stored_identity(&self) -> bool {
        !self.partitioned && self.stored_columns.iter().any(|column| self.identifies_by(column))
    }

    fn identifies_by(&self, column: &String) -> bool {
        self.identity == ReplicaIdentity::Full || self.identity_columns.contains(column)
    }

    /// `is_published` reports whether a stored generated column is published.
    fn defect(&self, is_published: impl Fn(&String) -> bool) -> Option<Defect> {
        let is_unpublished = |column| self.identifies_by(column) && !is_published(column);
        if self.partitioned {
            // PostgreSQL checks the partition that holds the row.
            None
        } else if self.identity != ReplicaIdentity::Full && self.identity_columns.is_empty() {
            Some(Defect::Missing)
        } else if self.virtual_columns.iter().any(|column| self.identifies_by(column)) {
            Some(Defect::VirtualColumn)
        } else {
            self.stored_columns.iter().any(is_unpublished).then_some(Defect::StoredColumn)
        }
    }
}

/// Rejects a plan that would publish a table with an unusable replica identity.
pub(crate) fn check(
    settings: &Settings,
    plan: &Plan,
    found: &Found<'_>,
) -> Result<(), ConnectorError> {
    // A new publication gets the option if one of its tables needs it.
    let generated = found.publication.is_none_or(|publication| publication.generated);
    let added = plan.added(found.tables).into_iter();
    let defects: Vec<_> =
        added.filter_map(|table| Some((table, table.defect(|_| generated)?))).collect();
    let Some((_, first)) = defects.first() else { return Ok(()) };
    let (cause, remedy) = explain(settings, found, *first, &defects);
    let filter = match plan {
        Plan::CreateForAll => "set publication.autocreate.mode=filtered and ",
        _ => "",
    };
    Err(refusal(
        code::REPLICA_IDENTITY,
        format!(
            "the application's own UPDATE and DELETE would begin to fail once published: {cause}"
        ),
        format!("{remedy}; or {filter}leave it out of the captured tables"),
    ))
}

/// Reports tables that are already published with an unusable replica identity, captured or not.
///
/// These are only warnings: stopping the capture would not help the application, and a table may be insert-only.
pub(crate) fn warnings(settings: &Settings, found: &Found<'_>) -> Vec<Finding> {
    let published = found.publication.iter().flat_map(|publication| &publication.tables);
    let published: HashMap<_, _> = published.map(|table| (table.oid, table)).collect();
    let defect = |table: &Table| {
        let entry =
            table.ancestors.iter().chain([&table.oid]).find_map(|oid| published.get(oid))?;
        table.defect(|column| entry.columns.iter().flatten().any(|it| it == column))
    };
    let defects: Vec<_> =
        found.tables.iter().filter_map(|table| Some((table, defect(table)?))).collect();
    let warning = |defect: Defect| {
        let (cause, mut remedy) = explain(settings, found, defect, &defects);
        if defect == Defect::StoredColumn && !found.first {
            remedy += ". If the column is part of a primary key, record keys gain it: reload the \
                       consumers of that table";
        }
        Finding::new(
            Severity::Warning,
            code::REPLICA_IDENTITY,
            format!("publication {} makes UPDATE and DELETE fail: {cause}", settings.publication),
            "PostgreSQL rejects these statements while the table is published; INSERT still works",
            remedy,
        )
    };
    let kinds: BTreeSet<Defect> = defects.iter().map(|(_, defect)| *defect).collect();
    kinds.into_iter().map(warning).collect()
}

/// Returns the cause and the remedy for the tables that have `defect`.
fn explain(
    settings: &Settings,
    found: &Found<'_>,
    defect: Defect,
    defects: &[(&Table, Defect)],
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
        Defect::Missing => (
            format!("{names} has no primary key and no other replica identity"),
            if tables().all(|table| table.virtual_columns.is_empty()) {
                format!("add a primary key; or {}", set_identity("FULL"))
            } else {
                use_key
            },
        ),
        Defect::VirtualColumn => (
            format!(
                "{names} has REPLICA IDENTITY FULL and a virtual generated column, which PostgreSQL \
                 cannot publish"
            ),
            use_key,
        ),
        Defect::StoredColumn => (
            format!(
                "the replica identity of {names} includes a stored generated column, which the \
                 publication leaves out"
            ),
            format!(
                "ALTER PUBLICATION {} SET ({PUBLISH_GENERATED}){}",
                quoted(&settings.publication),
                if found.first { String::new() } else { format!("; then {}", accept_change()) }
            ),
        ),
    }
}
