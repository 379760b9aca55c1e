//! Explains why tables that the configuration captures are not in the publication.
//!
//! See rule U5 in `internals/invariants.md`.

use std::collections::{BTreeMap, HashSet};

use highwater_cdc::source::CodedWarning;
use highwater_connector::remedy::Advice;
use highwater_connector::{Finding, Severity, advice};

use super::identity::{self, IdentityDefect};
use super::role::{after_owner_grants, owner_grants, reading_remedy};
use super::sql_list;
use crate::error::code;
use crate::inventory::{Inventory, Table};
use crate::name::{TableName, list, quoted};
use crate::schema::lineage::listed_names;
use crate::settings::{Autocreate, Settings};

/// The reason that the connector does not publish a table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum PublishObstacle {
    Unlogged,
    /// The table is a partition whose changes are published under the name of its partitioned
    /// table, and that table is not captured.
    Renamed,
    /// The connector does not alter the publication, because of its settings or because the server
    /// is a standby.
    Administered,
    Identity(IdentityDefect),
    NotOwned,
    Unreadable,
}

fn obstacle(settings: &Settings, inventory: &Inventory, table: &Table) -> Option<PublishObstacle> {
    let publication = inventory.publication.as_ref()?;
    // `top` is the topmost captured table at or above this one. A snapshot would read `queried`.
    let top = inventory.lineage(table).filter(|it| it.is_captured).last()?;
    let queried = if publication.via_root { top } else { table };
    let defect = identity::defect(inventory, table);
    Some(match () {
        () if table.partitioned || inventory.output_of(table).is_some() => return None,
        // An excluded partition is published with its parent, so its replica identity counts too.
        () if !table.is_captured => {
            let is_added = table.published.is_none() && table.is_logged && settings.adds_tables();
            PublishObstacle::Identity(defect.filter(|_| is_added)?)
        }
        () if !table.is_logged => PublishObstacle::Unlogged,
        () if table.published.is_some() => PublishObstacle::Renamed,
        () if !settings.adds_tables() || inventory.is_standby => PublishObstacle::Administered,
        () if defect.is_some() => PublishObstacle::Identity(defect?),
        () if !top.is_owned || !publication.is_owned => PublishObstacle::NotOwned,
        () if settings.snapshot.reads_data() && (!queried.readable || queried.hides_rows) => {
            PublishObstacle::Unreadable
        }
        () => return None,
    })
}

/// Returns the OIDs of the captured tables that the connector cannot publish, and of the
/// partitioned tables above them.
///
/// Unlogged tables are not included, because the connector publishes them once they are set to
/// `LOGGED`.
pub(crate) fn blocked(settings: &Settings, inventory: &Inventory) -> HashSet<u32> {
    let is_blocked = |table: &&Table| {
        obstacle(settings, inventory, table).is_some_and(|it| it != PublishObstacle::Unlogged)
    };
    let tables = inventory.below_captured().filter(is_blocked);
    tables.flat_map(|table| inventory.lineage(table)).map(|table| table.oid).collect()
}

/// Returns the items of `table.include.list` that match no table.
pub(super) fn unmatched<'a>(settings: &'a Settings, inventory: &Inventory) -> Vec<&'a str> {
    let selected = inventory.tables.values().filter(|it| settings.filter.selects(&it.name));
    let listed = inventory.captured().flat_map(|it| listed_names(&inventory.renames, &it.name));
    let names: Vec<TableName> = selected.map(|table| table.name.clone()).chain(listed).collect();
    settings.filter.unmatched(&names)
}

/// Returns warnings about captured tables that are not published, grouped by cause. Also warns
/// about include and exclude list entries that match no table.
pub(super) fn warnings(settings: &Settings, inventory: &Inventory) -> Vec<Finding> {
    let mut groups: BTreeMap<PublishObstacle, Vec<&Table>> = BTreeMap::new();
    for table in inventory.below_captured() {
        // Without an include list, an administrator's publication defines what is captured.
        let is_asked_for = |obstacle: &PublishObstacle| {
            *obstacle != PublishObstacle::Administered
                || settings.filter.is_explicit()
                || settings.autocreate == Autocreate::Filtered
        };
        if let Some(obstacle) = obstacle(settings, inventory, table).filter(is_asked_for) {
            groups.entry(obstacle).or_default().push(table);
        }
    }

    let mut findings: Vec<Finding> = groups
        .into_iter()
        .map(|(obstacle, tables)| warning(settings, inventory, obstacle, &tables))
        .collect();
    let unmatched = unmatched(settings, inventory);
    if !unmatched.is_empty() {
        findings.push(Finding::new(
            Severity::Warning,
            code::TABLE,
            format!("table.include.list contains {}, which matches no table", unmatched.join(", ")),
            "the entry has no effect until a matching table is created",
            "correct the entry, or remove it from table.include.list",
        ));
    }

    let tables: Vec<&TableName> = inventory.tables.values().map(|table| &table.name).collect();
    findings.extend(settings.filter.unmatched_filter_items(&tables).into_iter().map(
        |(key, item)| {
            Finding::new(
                Severity::Warning,
                code::TABLE,
                format!("{key} contains {item}, which matches no table"),
                "the item has no effect, so a table that it was meant to exclude is delivered",
                format!(
                    "correct the item, or remove it from {key}; a table is written as schema.table"
                ),
            )
        },
    ));
    findings
}

/// Returns the tables that a snapshot of `tables` would query, without duplicates.
fn queried_tables<'a>(inventory: &'a Inventory, tables: &[&'a Table]) -> Vec<&'a Table> {
    let via_root = inventory.publication.as_ref().is_some_and(|it| it.via_root);
    let mut queried = BTreeMap::new();
    for &table in tables {
        let top = inventory.lineage(table).filter(|it| via_root && it.is_captured).last();
        let table = top.unwrap_or(table);
        queried.insert(&table.name, table);
    }
    queried.into_values().collect()
}

fn warning(
    settings: &Settings,
    inventory: &Inventory,
    obstacle: PublishObstacle,
    tables: &[&Table],
) -> Finding {
    let name = quoted(&settings.publication);
    let user = quoted(&settings.login.user);
    let first_tables: Vec<&Table> = tables.iter().take(10).copied().collect();
    let named: &[&TableName] = &first_tables.iter().map(|it| &it.name).collect::<Vec<_>>();
    let add = format!("ALTER PUBLICATION {name} ADD TABLE {}", sql_list(named));
    let each = |action: &str| {
        named
            .iter()
            .map(|it| format!("ALTER TABLE {} {action}", it.sql()))
            .collect::<Vec<_>>()
            .join("; ")
    };
    let (cause, remedy) = match obstacle {
        PublishObstacle::Unlogged => (
            "is unlogged, so its changes are not in the WAL".to_owned(),
            after_owner_grants(&first_tables, each("SET LOGGED")),
        ),
        PublishObstacle::Renamed => (
            "is published under the name of its partitioned table, which is not captured"
                .to_owned(),
            "add the partitioned table to table.include.list".into(),
        ),
        PublishObstacle::Administered => {
            (format!("is not in publication {name}"), after_owner_grants(&first_tables, add))
        }
        PublishObstacle::Identity(defect) => {
            let defects: Vec<_> = first_tables.iter().map(|it| (*it, defect)).collect();
            let (cause, remedy) = identity::explain(settings, defect, &defects);
            (
                format!("would reject UPDATE and DELETE once published, because {cause}"),
                after_owner_grants(&first_tables, remedy),
            )
        }
        PublishObstacle::NotOwned => (
            format!(
                "is not in publication {name}, and user {user} does not own both the table and the \
                 publication"
            ),
            // With the owners' rights, the connector publishes the tables itself.
            if first_tables.iter().all(|table| table.owner_grant.is_some()) {
                Advice::sql(owner_grants(&first_tables).join("; "))
            } else {
                advice!(
                    "as the owner: <sql>{add}</sql>; or make {user} a member of the owners' roles"
                )
            },
        ),
        PublishObstacle::Unreadable => (
            format!("cannot be read in full by user {user}"),
            reading_remedy(&settings.login.user, &queried_tables(inventory, &first_tables)).into(),
        ),
    };
    let what = format!("{} is not captured: it {cause}", list(tables.iter().map(|it| &it.name)));
    Finding::new(
        Severity::Warning,
        code::NOT_PUBLISHED,
        what,
        "changes to the table are not delivered",
        remedy,
    )
    .about(CodedWarning::subject_of(tables.iter().map(|it| &it.name)))
}
