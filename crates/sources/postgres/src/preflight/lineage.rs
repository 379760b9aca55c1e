//! Checks how the include and exclude lists apply to partitions, inheriting tables and the
//! temporary tables of online rebuild tools.
//!
//! Reports tables that are unexpectedly not captured, and partitions that cannot be excluded.

use std::collections::{BTreeMap, HashSet};

use highwater_cdc::filter::work_table_notice;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{ConnectorError, ErrorKind, Finding, Severity};

use crate::error::code;
use crate::inventory::{Inventory, Table};
use crate::name::{TableName, list};
use crate::settings::Settings;
use crate::settings::filter::{Filter, LeftOut};

/// The partitions that are published under the name of one partitioned table (their root).
#[derive(Default)]
struct Partitions<'a> {
    excluded: Vec<&'a TableName>,
    has_others: bool,
}

/// Returns true if an exclude list matches the partition `name`, or an intermediate partitioned
/// table between the partition and `root`.
fn is_excluded(
    filter: &Filter,
    root: &TableName,
    name: &TableName,
    ancestors: &[TableName],
) -> bool {
    let below_root = ancestors.iter().take_while(|it| *it != root);
    [name].into_iter().chain(below_root).any(|it| filter.excludes(it))
}

/// Returns each partitioned table that has an excluded partition whose rows are published under the
/// partitioned table's name.
fn roots<'a>(filter: &Filter, inventory: &'a Inventory) -> BTreeMap<&'a TableName, Partitions<'a>> {
    let mut roots: BTreeMap<_, Partitions<'_>> = BTreeMap::new();
    for table in inventory.captured().filter(|it| !it.partitioned) {
        let Some(root) = inventory.output_of(table).filter(|it| it.oid != table.oid) else {
            continue;
        };
        let partitions = roots.entry(&root.name).or_default();
        match is_excluded(filter, &root.name, &table.name, &inventory.ancestors(table)) {
            true => partitions.excluded.push(&table.name),
            false => partitions.has_others = true,
        }
    }
    roots.retain(|_, partitions| !partitions.excluded.is_empty());
    roots
}

/// Checks that no partition is excluded whose rows are published under the name of a captured
/// partitioned table.
///
/// Such rows cannot be told apart from the rows of the other partitions. Excluding all partitions
/// is allowed, with a warning, because it is a common way to select only the partitioned table.
///
/// # Errors
/// When some, but not all, partitions of such a table are excluded.
pub(crate) fn check(settings: &Settings, inventory: &Inventory) -> Result<(), ConnectorError> {
    match roots(&settings.filter, inventory).into_iter().find(|(_, it)| it.has_others) {
        Some((root, partitions)) => {
            Err(inseparable_partition_error(root, &list(partitions.excluded)))
        }
        None => Ok(()),
    }
}

/// Checks that a newly seen partition is not excluded, when its rows are published under the name
/// of the partitioned table `root`; see [`check`].
///
/// `siblings` are the other partitions of `root`. Each partition is passed with the names of the
/// tables above it.
///
/// # Errors
/// When the new partition is excluded, but another partition of `root` is not.
pub(crate) fn check_new_partition<'a>(
    filter: &Filter,
    root: &TableName,
    name: &TableName,
    ancestors: &[TableName],
    mut siblings: impl Iterator<Item = (&'a TableName, Vec<TableName>)>,
) -> Result<(), ConnectorError> {
    if is_excluded(filter, root, name, ancestors)
        && siblings.any(|(name, ancestors)| !is_excluded(filter, root, name, &ancestors))
    {
        return Err(inseparable_partition_error(root, &name.to_string()));
    }
    Ok(())
}

fn explain(root: &TableName, excluded: &str) -> String {
    format!(
        "table.exclude.list or schema.exclude.list excludes {excluded}, whose rows are published under \
         the name {root} and cannot be told from its other rows"
    )
}

fn inseparable_partition_error(root: &TableName, excluded: &str) -> ConnectorError {
    ConnectorError::stop(
        code::CONFIG,
        ErrorKind::Configuration,
        explain(root, excluded),
        format!(
            "add {root} to table.exclude.list, or remove the item that excludes the partition; a new \
             connector can instead use a publication without publish_via_partition_root"
        ),
    )
}

/// Returns warnings about the temporary tables of online rebuild tools, and about child tables of
/// excluded or included tables.
pub(super) fn warnings(settings: &Settings, inventory: &Inventory) -> Vec<Finding> {
    let warning = |what: String, reason: &str, remedy: &str| {
        Finding::new(Severity::Warning, code::NOT_PUBLISHED, what, reason, remedy)
    };
    let mut work_tables = Vec::new();
    let mut children = BTreeMap::<_, Vec<_>>::new();
    for table in inventory.tables.values() {
        match &table.left_out {
            Some(LeftOut::WorkTable) => work_tables.push(&table.name),
            Some(LeftOut::ChildOf(parent)) => children.entry(parent).or_default().push(&table.name),
            None => {}
        }
    }

    let mut findings = Vec::from_iter(work_table_notice(work_tables).map(|what| {
        let reason = "a work table holds another table's rows, without that table's column rules";
        let remedy = "nothing, if a rebuild tool created these tables";
        Finding::new(Severity::Note, code::NOT_PUBLISHED, what, reason, remedy)
    }));
    // If some tables get no warning, none may be acknowledged.
    let is_complete = children.len() <= 10;
    findings.extend(children.into_iter().take(10).map(|(parent, names)| {
        let subject = if is_complete { CodedWarning::subject_of(&names) } else { String::new() };
        warning(
            format!(
                "{} is not captured: it was renamed from or inherits from the excluded table {parent}, \
                 or appears to have been its partition",
                list(names)
            ),
            "the table may hold rows of the excluded table",
            "to capture it, select the tables with table.include.list and give its exact name",
        )
        .about(subject)
    }));
    findings.extend(uncaptured_children(settings, inventory).map(|what| {
        let reason = "an include list selects partitions, but not tables that inherit";
        warning(what, reason, "to capture it, add it to the include list")
    }));
    findings.extend(roots(&settings.filter, inventory).into_iter().take(10).map(|(root, it)| {
        let what = explain(root, &list(it.excluded));
        let remedy = format!("exclude {root} too, or remove the item");
        Finding::new(Severity::Warning, code::TABLE, what, "the rows are delivered", remedy)
    }));
    findings
}

fn uncaptured_children(settings: &Settings, inventory: &Inventory) -> Option<String> {
    let outputs: HashSet<u32> = inventory.outputs().map(|it| it.oid).collect();
    let is_missed = |table: &&Table| {
        !table.is_captured
            && table.left_out.is_none()
            && table.inherits.iter().any(|oid| outputs.contains(oid))
            && !settings.filter.excludes(&table.name)
    };
    let names = list(inventory.tables.values().filter(is_missed).map(|it| &it.name));
    (!names.is_empty())
        .then(|| format!("{names} is not captured, but inherits from a captured table"))
}
