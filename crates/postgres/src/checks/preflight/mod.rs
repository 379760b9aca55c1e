//! What has to be right before a publication is made or altered, decided without I/O.
//!
//! A published UPDATE or DELETE of a table without replica identity fails at the source: adding
//! such a table to a publication would break the application. So it is refused by name.

pub(crate) mod identity;
pub(crate) mod row_security;

use std::collections::HashSet;

use highwater_connector::{ConnectorError, ErrorKind};

use crate::error::{begin_again, code};
use crate::pgoutput::ReplicaIdentity;
use crate::publication::{Publication, Published};
use crate::settings::{Autocreate, Settings, SnapshotMode};
use crate::table_name::{TableName, quoted};

/// What the server has room for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Capacity {
    /// `wal_level`.
    pub(crate) wal_level: String,
    /// `max_replication_slots`.
    pub(crate) slots: i64,
    /// Slots that stand.
    pub(crate) slots_used: i64,
    /// Whether it is a standby.
    pub(crate) in_recovery: bool,
}

/// How many readers of slots the server has room for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Room {
    /// `max_wal_senders`.
    pub(crate) senders: i64,
    /// Those in use.
    pub(crate) senders_used: i64,
}

/// A table that can be published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Table {
    /// Its OID.
    pub(crate) oid: u32,
    /// Its name.
    pub(crate) name: TableName,
    /// Whether it is a partitioned table, which holds no rows itself.
    pub(crate) partitioned: bool,
    /// Its replica identity.
    pub(crate) identity: ReplicaIdentity,
    /// Columns of the index behind that identity; none where it has none.
    pub(crate) identity_columns: Vec<String>,
    /// Its stored generated columns. Empty before PostgreSQL 18, where they do not restrict publishing.
    pub(crate) stored_columns: Vec<String>,
    /// Its virtual generated columns.
    pub(crate) virtual_columns: Vec<String>,
    /// How many columns it has, generated ones left out.
    pub(crate) columns: usize,
    /// Whether we may SELECT from it.
    pub(crate) readable: bool,
    /// Whether row-level security may hide some of its rows from the connector's user.
    pub(crate) hides_rows: bool,
    /// OIDs of the partitioned tables above it.
    pub(crate) ancestors: Vec<u32>,
}

/// What a start finds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Found<'a> {
    /// See [`Capacity`].
    pub(crate) capacity: &'a Capacity,
    /// All tables that can be published.
    pub(crate) tables: &'a [Table],
    /// The publication, if it stands.
    pub(crate) publication: Option<&'a Publication>,
    /// Slots that this start makes.
    pub(crate) new_slots: i64,
    /// Whether nothing is stored yet.
    pub(crate) first: bool,
}

/// What to do with the publication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Plan {
    /// Nothing.
    Keep,
    /// Make it, for all tables.
    CreateForAll,
    /// Make it, for these.
    Create(Vec<TableName>),
    /// Add these.
    Add(Vec<TableName>),
}

impl Plan {
    /// The statement, if there is anything to do.
    pub(crate) fn statement(&self, settings: &Settings, tables: &[Table]) -> Option<String> {
        let name = quoted(&settings.publication);
        let generated = self.added(tables).into_iter().any(Table::has_stored_identity);
        let options: Vec<&str> = [
            settings.via_root.then_some("publish_via_partition_root = true"),
            generated.then_some(identity::PUBLISH_GENERATED),
        ]
        .into_iter()
        .flatten()
        .collect();
        let with = if options.is_empty() {
            String::new()
        } else {
            format!(" WITH ({})", options.join(", "))
        };
        match self {
            Self::Keep => None,
            Self::CreateForAll => Some(format!("CREATE PUBLICATION {name} FOR ALL TABLES{with}")),
            Self::Create(tables) => {
                Some(format!("CREATE PUBLICATION {name} FOR TABLE {}{with}", only(tables)))
            }
            Self::Add(tables) => {
                Some(format!("ALTER PUBLICATION {name} ADD TABLE {}", only(tables)))
            }
        }
    }

    /// Returns the tables that the plan publishes, with their partitions.
    fn added<'a>(&self, tables: &'a [Table]) -> Vec<&'a Table> {
        match self {
            Self::Keep => Vec::new(),
            Self::CreateForAll => tables.iter().collect(),
            Self::Create(names) | Self::Add(names) => {
                let named = tables.iter().filter(|table| names.contains(&table.name));
                with_partitions(&named.map(|table| table.oid).collect(), tables).collect()
            }
        }
    }
}

/// Returns the tables with these OIDs, and their partitions.
fn with_partitions<'a>(
    oids: &HashSet<u32>,
    tables: &'a [Table],
) -> impl Iterator<Item = &'a Table> {
    tables.iter().filter(|table| {
        oids.contains(&table.oid) || table.ancestors.iter().any(|oid| oids.contains(oid))
    })
}

/// Tables for a publication, without what inherits from them.
fn only(tables: &[TableName]) -> String {
    let tables: Vec<String> = tables.iter().map(|table| format!("ONLY {}", table.sql())).collect();
    tables.join(", ")
}

/// Checks everything and plans.
///
/// # Errors
/// The first thing that is wrong, with all tables that it is wrong with.
pub(crate) fn check(settings: &Settings, found: &Found<'_>) -> Result<Plan, ConnectorError> {
    check_server(found)?;
    let wanted = wanted(settings, found.tables);
    let plan = plan(settings, found, &wanted)?;
    if let Some(publication) = found.publication {
        check_operations(settings, publication, found.first)?;
        check_filters(settings, publication, found)?;
        check_column_lists(settings, publication, found.tables)?;
    }
    identity::check(settings, &plan, found)?;
    if found.first && settings.snapshot == SnapshotMode::Initial {
        check_readable(settings, &wanted, found.tables)?;
        row_security::check(settings, &plan, found)?;
    }
    Ok(plan)
}

/// A standby has neither the slots nor the last word: it is asked before anything is decided.
///
/// # Errors
/// When it is one.
pub(crate) fn check_primary(capacity: &Capacity) -> Result<(), ConnectorError> {
    if !capacity.in_recovery {
        return Ok(());
    }
    Err(ConnectorError::again(
        code::STANDBY,
        ErrorKind::Source,
        "the server is a standby; changes are captured from the primary",
    ))
}

fn check_server(found: &Found<'_>) -> Result<(), ConnectorError> {
    let Capacity { wal_level, slots, slots_used, .. } = found.capacity;
    check_primary(found.capacity)?;
    if wal_level != "logical" {
        return Err(refusal(
            code::WAL_LEVEL,
            format!("wal_level is {wal_level}; logical is needed"),
            "ALTER SYSTEM SET wal_level = logical; then restart the server",
        ));
    }
    if slots_used + found.new_slots > *slots {
        return Err(refusal(
            code::SLOTS_FULL,
            format!("{slots_used} of {slots} replication slots are taken"),
            "drop slots that nobody reads (SELECT slot_name, active FROM pg_replication_slots), or \
             ALTER SYSTEM SET max_replication_slots, then restart the server",
        ));
    }
    Ok(())
}

/// Captured tables, partitions left out where a table above them is captured.
fn wanted<'a>(settings: &Settings, tables: &'a [Table]) -> Vec<&'a Table> {
    let matches = |oid: &u32| {
        let table = tables.iter().find(|table| table.oid == *oid);
        table.is_some_and(|table| settings.filter.matches(&table.name))
    };
    tables
        .iter()
        .filter(|table| matches(&table.oid) && !table.ancestors.iter().any(matches))
        .collect()
}

fn plan(settings: &Settings, found: &Found<'_>, wanted: &[&Table]) -> Result<Plan, ConnectorError> {
    let names: Vec<TableName> = found.tables.iter().map(|table| table.name.clone()).collect();
    let unmatched = settings.filter.unmatched(&names);
    if found.first && !unmatched.is_empty() {
        return Err(refusal(
            code::TABLE,
            format!("table.include.list names {}, which no table matches", unmatched.join(", ")),
            "make the table, or take it out of table.include.list",
        ));
    }
    if found.first && wanted.is_empty() {
        return Err(refusal(
            code::NO_TABLES,
            "no table of the database is captured",
            "make a table, or widen table.include.list and schema.include.list",
        ));
    }
    match (settings.autocreate, found.publication) {
        (Autocreate::Filtered, Some(publication)) if !publication.all_tables => {
            Ok(add(wanted, publication))
        }
        (_, Some(_)) => Ok(Plan::Keep),
        (_, None) if !found.first => Err(refusal(
            code::PUBLICATION,
            format!(
                "publication {} is gone; the log before a new one cannot be read through it",
                settings.publication
            ),
            begin_again(Some(&settings.slot)),
        )),
        (Autocreate::Disabled, None) => Err(refusal(
            code::PUBLICATION,
            format!(
                "publication {} is not there and publication.autocreate.mode is disabled",
                settings.publication
            ),
            format!("CREATE PUBLICATION {} FOR TABLE ...", quoted(&settings.publication)),
        )),
        (Autocreate::AllTables, None) => Ok(Plan::CreateForAll),
        (Autocreate::Filtered, None) => {
            Ok(Plan::Create(wanted.iter().map(|table| table.name.clone()).collect()))
        }
    }
}

/// Captured tables that the publication lacks.
fn add(wanted: &[&Table], publication: &Publication) -> Plan {
    let published = |table: &&&Table| {
        let listed = publication.tables.iter().any(|other| other.oid == table.oid);
        let member = |oid: &u32| publication.members.contains(oid);
        listed || member(&table.oid) || table.ancestors.iter().any(member)
    };
    let missing: Vec<TableName> =
        wanted.iter().filter(|table| !published(table)).map(|table| table.name.clone()).collect();
    if missing.is_empty() { Plan::Keep } else { Plan::Add(missing) }
}

/// Operations that a publication leaves out.
pub(crate) fn missing_operations(found: &Publication) -> Vec<&'static str> {
    [
        ("insert", found.insert),
        ("update", found.update),
        ("delete", found.delete),
        ("truncate", found.truncate),
    ]
    .iter()
    .filter(|(_, published)| !published)
    .map(|(operation, _)| *operation)
    .collect()
}

fn check_operations(
    settings: &Settings,
    found: &Publication,
    first: bool,
) -> Result<(), ConnectorError> {
    let missing = missing_operations(found);
    if missing.is_empty() {
        return Ok(());
    }
    let name = quoted(&settings.publication);
    Err(refusal(
        code::PUBLISH,
        format!("publication {name} leaves out {}", missing.join(", ")),
        format!(
            "ALTER PUBLICATION {name} SET (publish = 'insert, update, delete, truncate'){}",
            if first { String::new() } else { then_begin_again(settings) }
        ),
    ))
}

/// What was left out before is nowhere.
fn then_begin_again(settings: &Settings) -> String {
    format!("; then {}", begin_again(Some(&settings.slot)))
}

fn check_filters(
    settings: &Settings,
    publication: &Publication,
    found: &Found<'_>,
) -> Result<(), ConnectorError> {
    let captured = |published: &&Published| {
        let table = found.tables.iter().find(|table| table.oid == published.oid);
        table.is_some_and(|table| captured_in(settings, &published.name, table, found.tables))
    };
    let captured = publication.tables.iter().filter(captured);
    filtered(settings, captured, found.first).map_or(Ok(()), Err)
}

/// What is said of tables whose row filter keeps rows out (`WHERE`, PostgreSQL 15 and later), if
/// there are any.
pub(crate) fn filtered<'a>(
    settings: &Settings,
    captured: impl Iterator<Item = &'a Published>,
    first: bool,
) -> Option<ConnectorError> {
    let names: Vec<&TableName> =
        captured.filter(|table| table.filter.is_some()).map(|table| &table.name).collect();
    if names.is_empty() {
        return None;
    }
    let publication = quoted(&settings.publication);
    let tables: Vec<String> = names.iter().map(|table| table.sql()).collect();
    let tables = tables.join(", ");
    let begin = !first && !settings.reads_anew();
    Some(refusal(
        code::FILTER,
        format!(
            "publication {} has a row filter on {}, so rows that do not match never come",
            settings.publication,
            list(names.into_iter())
        ),
        format!(
            "ALTER PUBLICATION {publication} DROP TABLE {tables}; ALTER PUBLICATION {publication} \
             ADD TABLE {tables}{}",
            if begin { then_begin_again(settings) } else { String::new() }
        ),
    ))
}

impl Settings {
    /// Whether tables of which changes are missing are read again by themselves: where the
    /// publication is ours to widen.
    pub(crate) fn reads_anew(&self) -> bool {
        self.autocreate == Autocreate::Filtered && self.snapshot == SnapshotMode::Initial
    }
}

/// A column list that leaves out a column of the replica identity makes UPDATE and DELETE fail;
/// with FULL every list does (case P16).
fn check_column_lists(
    settings: &Settings,
    publication: &Publication,
    tables: &[Table],
) -> Result<(), ConnectorError> {
    let breaks = |published: &&Published| {
        let table = tables.iter().find(|table| table.oid == published.oid);
        let (Some(table), Some(columns)) = (table, &published.columns) else { return false };
        captured_in(settings, &published.name, table, tables)
            && published.listed(table)
            && (table.identity == ReplicaIdentity::Full
                || table.identity_columns.iter().any(|column| !columns.contains(column)))
    };
    let names: Vec<&Published> = publication.tables.iter().filter(breaks).collect();
    if names.is_empty() {
        return Ok(());
    }
    let remedies: Vec<String> = names
        .iter()
        .map(|table| {
            let publication = quoted(&settings.publication);
            let table = table.name.sql();
            format!(
                "ALTER PUBLICATION {publication} DROP TABLE {table}; ALTER PUBLICATION \
                 {publication} ADD TABLE {table}"
            )
        })
        .collect();
    Err(refusal(
        code::COLUMN_LIST,
        format!(
            "the column list of publication {} leaves out columns of the replica identity of {}, \
             so the application's own UPDATE and DELETE fail there",
            settings.publication,
            list(names.iter().map(|table| &table.name))
        ),
        remedies.join("; "),
    ))
}

impl Published {
    /// Whether a column list leaves any column of the table out.
    fn listed(&self, table: &Table) -> bool {
        let Some(columns) = &self.columns else { return false };
        columns.len() < table.columns
    }
}

fn captured_in(settings: &Settings, name: &TableName, table: &Table, tables: &[Table]) -> bool {
    let above: Vec<TableName> = tables
        .iter()
        .filter(|other| table.ancestors.contains(&other.oid))
        .map(|other| other.name.clone())
        .collect();
    settings.filter.captures(name, &above)
}

fn check_readable(
    settings: &Settings,
    wanted: &[&Table],
    tables: &[Table],
) -> Result<(), ConnectorError> {
    let wanted = wanted.iter().map(|table| table.oid).collect();
    let closed: Vec<&Table> =
        with_partitions(&wanted, tables).filter(|table| !table.readable).collect();
    if closed.is_empty() {
        return Ok(());
    }
    let names = list(closed.iter().map(|table| &table.name));
    let sql: Vec<String> = closed.iter().map(|table| table.name.sql()).collect();
    Err(refusal(
        code::PRIVILEGE,
        format!("user {} may not read {names}", settings.login.user),
        format!("GRANT SELECT ON {} TO {}", sql.join(", "), quoted(&settings.login.user)),
    ))
}

fn list<'a>(names: impl Iterator<Item = &'a TableName>) -> String {
    names.map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn refusal(
    code: &'static str,
    what: impl Into<String>,
    remedy: impl Into<String>,
) -> ConnectorError {
    ConnectorError::stop(code, ErrorKind::Source, what, remedy)
        .keeping("everything: nothing was changed at the server")
}

#[cfg(test)]
mod tests;
