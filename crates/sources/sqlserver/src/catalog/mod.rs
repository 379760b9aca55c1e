//! Reads the capture instances, their columns and their keys.

pub(crate) mod capture_job;
pub(crate) mod history;
pub(crate) mod instances;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use highwater_cdc::source::Name as _;
use highwater_connector::{ConnectorError, advice};

pub(crate) use crate::client::Platform;
use crate::client::sql::{self, remedy};
use crate::client::{Connection, Failure, Fields};
use crate::error::{Result, code, transient, unprepared};
use crate::offset::Lsn;
use crate::schema::{
    Column, Instance, Layout, Object, SqlType, TableName, UncapturedColumn, UserTable,
};
use crate::settings::Settings;
use instances::{Candidate, Known, eventual};

/// The settings of the connection's database.
#[derive(Clone, Debug)]
pub(crate) struct Database {
    pub(crate) name: String,
    pub(crate) has_cdc: bool,
    pub(crate) allows_snapshots: bool,
    /// Whether the database is read-only, as a secondary replica is.
    pub(crate) is_replica: bool,
    /// The database user to which the connector's login is mapped.
    pub(crate) user: String,
    /// The default collation.
    pub(crate) collation: Option<String>,
    pub(crate) platform: Platform,
}

impl Database {
    pub(crate) async fn read(connection: &mut Connection) -> Result<Self> {
        let row = connection.one(sql::DATABASE).await?;
        Ok(Self {
            name: row.text(0).ok_or_else(|| transient("sys.databases lacks the database"))?,
            has_cdc: row.flag(1),
            allows_snapshots: row.flag(2),
            is_replica: row.text(3).as_deref() == Some("READ_ONLY"),
            user: row.text(4).unwrap_or_default(),
            collation: row.text(5),
            platform: Platform::read(connection).await?,
        })
    }

    /// Returns `statements` as a script that an administrator runs in this database.
    pub(crate) fn script(&self, statements: impl IntoIterator<Item = String>) -> Vec<String> {
        self.platform.script(&self.name, statements)
    }

    /// Returns the error for a change table without the `__$command_id` column.
    ///
    /// Servers without update KB 3030352 lack this column, so the order of their changes cannot be
    /// determined.
    pub(crate) fn outdated(&self, failure: &Failure) -> ConnectorError {
        let what = format!(
            "a change table of database {} cannot be read ({}); it probably lacks __$command_id, \
             without which the order of changes is unknown",
            self.name, failure.message
        );
        let error = unprepared(code::OUTDATED, what, self.script([remedy::UPGRADE.to_owned()]));
        let remedy =
            advice!("install the latest cumulative update of SQL Server, and {}", error.remedy);
        ConnectorError { remedy, ..error }
    }

    /// Returns the error for missing permissions, such as `SELECT ON SCHEMA::cdc`.
    pub(crate) fn denied(&self, what: &str, statements: Vec<String>) -> ConnectorError {
        let what = format!("user {} of database {} {what}", self.user, self.name);
        unprepared(code::PERMISSION, what, self.script(statements))
    }

    fn denied_change_table(&self, instance: &Instance) -> ConnectorError {
        let what = format!("cannot read the change table of {}", instance.name);
        self.denied(&what, vec![self.grant_select(&sql::change_table(&instance.name))])
    }

    pub(crate) fn grant_select(&self, object: &str) -> String {
        remedy::grant(&format!("SELECT ON {object}"), &self.user)
    }

    /// Returns the error for a failed query of schema `cdc`.
    pub(crate) fn cdc_failure(&self, failure: Failure) -> ConnectorError {
        match failure.is_denied() {
            true => self.denied("cannot read schema cdc", vec![self.grant_select("SCHEMA::cdc")]),
            false => failure.into(),
        }
    }
}

/// Returns the tables that the user can see.
pub(crate) async fn user_tables(connection: &mut Connection) -> Result<Vec<UserTable>, Failure> {
    let table = |row: &Fields| {
        Some(UserTable {
            name: TableName { schema: row.text(0)?, table: row.text(1)? },
            is_tracked: row.flag(2),
            object: Object { id: row.int(3)?, created: row.time(4)? },
        })
    };
    Ok(connection.all(sql::TABLES).await?.iter().filter_map(table).collect())
}

/// The capture instances of a database. An instance that has no start LSN yet is omitted.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    pub(crate) instances: Vec<Instance>,
    /// For each table selected for capture, the indexes of its capture instances in `instances`.
    selected: BTreeMap<TableName, Vec<usize>>,
    /// The temporary tables of table-rebuild tools that have a capture instance. They remain
    /// excluded from capture even after the original table is dropped.
    pub(crate) work_tables: BTreeSet<String>,
    /// The selected tables whose capture instances are all excluded by the settings.
    pub(crate) unlisted: BTreeSet<TableName>,
    layouts: HashMap<i32, Arc<Layout>>,
    /// For each capture instance, the selected columns that it does not capture.
    lacking: HashMap<i32, Vec<UncapturedColumn>>,
    /// The ids of the capture instances that the user may not read.
    denied: HashSet<i32>,
    /// The ids of the capture instances on whose change tables the user lacks `SELECT`.
    denied_change_tables: HashSet<i32>,
    /// For each capture instance, the delivered columns whose values dynamic data masking hides
    /// from the user.
    masked: HashMap<i32, Vec<String>>,
    /// The computed columns of the selected tables.
    pub(crate) computed: BTreeMap<TableName, Vec<String>>,
}

impl Catalog {
    /// Rereads each capture instance's lowest available LSN. Returns true if anything else in the
    /// catalog has changed.
    pub(crate) async fn refresh(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<bool, Failure> {
        let rows = connection.all(sql::INSTANCES).await?;
        let instances: Vec<_> = rows.iter().filter_map(instance).collect();
        // Copy the start LSNs first, so that the comparison ignores them.
        self.instances.iter_mut().zip(&instances).for_each(|(old, new)| old.start = new.start);
        if instances == self.instances {
            return Ok(false);
        }

        let access = connection.all(sql::ACCESS).await?;
        let denied = access.iter().filter(|row| row.lsn(1) == Some(Lsn::ZERO));
        let captured = by_object(connection.all(sql::CAPTURED_COLUMNS).await?);
        let columns = by_object(connection.all(sql::COLUMNS).await?);
        let keys = by_object(connection.all(sql::KEYS).await?);
        let all = user_tables(connection).await?;
        let is_work = |name: &&TableName| {
            settings.is_left_out(name, &all) || self.work_tables.contains(&name.to_string())
        };
        let tables = instances.iter().filter_map(|instance| instance.table.as_ref());
        let work_tables = tables.filter(is_work).map(TableName::to_string).collect();
        let denied = denied.filter_map(|row| row.int(0)).collect();
        let denied_change_tables = access.iter().filter(|row| row.number(2) == Some(0));
        let denied_change_tables = denied_change_tables.filter_map(|row| row.int(0)).collect();
        *self = Self { denied, denied_change_tables, work_tables, ..Self::default() };

        for (index, instance) in instances.iter().enumerate() {
            let is_selected = |name: &&TableName| {
                settings.selects(name, &all) && !self.work_tables.contains(&name.to_string())
            };
            let Some(name) = instance.table.as_ref().filter(is_selected) else { continue };
            if !settings.instances.accepts(&instance.name) {
                self.unlisted.insert(name.clone());
                continue;
            }

            self.selected.entry(name.clone()).or_default().push(index);
            let source = columns.get(&instance.source.id).map_or(&[][..], Vec::as_slice);
            // Result column 9 of `COLUMNS` is `is_computed`, and 2 is the name.
            let computed = source.iter().filter(|row| row.flag(9)).filter_map(|row| row.text(2));
            self.computed.insert(name.clone(), computed.collect());
            let captured = captured.get(&instance.id).map_or(&[][..], Vec::as_slice);
            let mut lacking = uncaptured(captured, source);
            lacking.retain(|column| {
                settings.delivers(&name.plain(), &column.name) || settings.is_signal_table(name)
            });
            self.lacking.insert(instance.id, lacking);

            // A concurrent DROP can remove the rows of any of these queries.
            if captured.is_empty() || source.is_empty() {
                continue;
            }
            let keys = keys.get(&instance.source.id).map_or(&[][..], Vec::as_slice);
            let stored = columns.get(&instance.id).map_or(&[][..], Vec::as_slice);
            let Some(layout) = layout(captured, stored, source, keys, instance.last_ddl) else {
                continue;
            };
            let masked = layout.columns.iter().filter(|column| {
                column.is_masked
                    && !instance.may_unmask
                    && settings.delivers(&name.plain(), &column.name)
            });
            self.masked.insert(instance.id, masked.map(|column| column.name.clone()).collect());
            self.layouts.insert(instance.id, Arc::new(layout));
        }
        self.unlisted.retain(|name| !self.selected.contains_key(name));
        self.instances = instances;
        Ok(true)
    }

    /// Returns the selected tables, each with its instances.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (&TableName, Vec<&Instance>)> {
        self.selected.iter().map(|(name, indexes)| {
            (name, indexes.iter().filter_map(|at| self.instances.get(*at)).collect())
        })
    }

    /// Returns the capture instances of a selected table that the settings accept.
    pub(crate) fn candidates(&self, table: &TableName) -> Vec<Candidate<'_>> {
        let indexes = self.selected.get(table).into_iter().flatten();
        let instances = indexes.filter_map(|at| self.instances.get(*at));
        instances.map(|instance| self.candidate(instance)).collect()
    }

    pub(crate) fn candidate<'a>(&'a self, instance: &'a Instance) -> Candidate<'a> {
        let id = &instance.id;
        let is_readable = !self.is_denied(instance)
            && !self.denied_change_tables.contains(id)
            && self.masked.get(id).is_none_or(Vec::is_empty)
            && self.layouts.contains_key(id);
        let lacking = self.lacking.get(id).map_or(&[][..], Vec::as_slice);
        Candidate { instance, is_readable, lacking }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &TableName> {
        self.selected.keys()
    }

    /// Returns the selected tables, each with the instance that a connector without stored state
    /// reads once it has caught up.
    pub(crate) fn preferred(&self) -> impl Iterator<Item = (&TableName, &Instance)> {
        self.names().filter_map(|name| {
            Some((name, eventual(&self.candidates(name), Known::Never)?.instance))
        })
    }

    fn is_denied(&self, instance: &Instance) -> bool {
        self.denied.contains(&instance.id) && instance.start != Lsn::ZERO
    }

    /// Returns the error that names what the user lacks to read an unreadable capture instance.
    pub(crate) fn access_error(&self, instance: &Instance, database: &Database) -> ConnectorError {
        match self.layout(instance, database) {
            Err(error) if error.code == code::PERMISSION => error,
            _ => database.denied_change_table(instance),
        }
    }

    pub(crate) fn has(&self, table: &TableName) -> bool {
        self.selected.contains_key(table)
    }

    /// Returns the columns of a selected table's instance, if the user may read them.
    pub(crate) fn layout(&self, instance: &Instance, database: &Database) -> Result<&Arc<Layout>> {
        let Instance { id, name, role, table, .. } = instance;
        if self.is_denied(instance) {
            let mut sql =
                Vec::from_iter(table.iter().map(|table| database.grant_select(&sql::table(table))));
            sql.extend(role.iter().map(|role| remedy::join_role(role, &database.user)));
            let role =
                role.as_ref().map(|role| format!(" and the role {role}")).unwrap_or_default();
            let what = format!(
                "cannot read capture instance {name}, which requires SELECT on its table{role}"
            );
            return Err(database.denied(&what, sql));
        }

        if let Some(masked) = self.masked.get(id).filter(|columns| !columns.is_empty()) {
            let table = table.as_ref().map(TableName::to_string).unwrap_or_default();
            let what = format!(
                "would read masked values from these columns of {table}: {}",
                masked.join(", ")
            );
            return Err(database.denied(&what, vec![remedy::grant("UNMASK", &database.user)]));
        }

        match self.layouts.get(id) {
            Some(layout) => Ok(layout),
            // The catalog views hide a change table on which the user has no permission.
            None if self.denied_change_tables.contains(id) => {
                Err(database.denied_change_table(instance))
            }
            None => {
                Err(transient(format!("the columns of capture instance {name} cannot be read")))
            }
        }
    }
}

/// Groups the rows of a catalog query by the object id in their first column.
fn by_object(rows: Vec<Fields>) -> HashMap<i32, Vec<Fields>> {
    let mut groups = HashMap::<_, Vec<_>>::new();
    rows.into_iter().for_each(|row| groups.entry(row.int(0).unwrap_or(0)).or_default().push(row));
    groups
}

/// Parses a row of [`sql::INSTANCES`].
fn instance(row: &Fields) -> Option<Instance> {
    Some(Instance {
        id: row.int(0)?,
        source: Object { id: row.int(1)?, created: row.time(12).unwrap_or(0) },
        name: row.text(2)?,
        start: row.lsn(3)?,
        created: row.time(4).unwrap_or(0),
        role: row.text(5),
        table: row.text(6).zip(row.text(7)).map(|(schema, table)| TableName { schema, table }),
        modified: row.time(8),
        change_table_modified: row.time(9),
        last_ddl: row.lsn(10),
        last_ddl_time: row.time(13),
        type_changes: row.int(14).unwrap_or(0).unsigned_abs(),
        may_unmask: row.flag(11),
    })
}

/// Parses the type of a column from a row of [`sql::COLUMNS`].
pub(crate) fn sql_type(row: &Fields) -> SqlType {
    // These share a system type with others. Any other type without a system name is a CLR type.
    const OWN: [&str; 5] = ["hierarchyid", "geometry", "geography", "json", "vector"];
    let own = row.text(4).filter(|name| OWN.contains(&name.as_str()));
    let base = row.text(3).filter(|name| !OWN.contains(&name.as_str()));
    let small = |index| row.number(index).and_then(|number| number.try_into().ok()).unwrap_or(0);
    SqlType {
        name: own.or(base).unwrap_or_else(|| "clr".to_owned()),
        bytes: row.number(5).unwrap_or(-1),
        precision: small(6),
        scale: small(7),
        collation: row.text(10),
    }
}

/// Builds a capture instance's column layout from the results of the `CAPTURED_COLUMNS`, `COLUMNS`
/// and `KEYS` queries. `COLUMNS` covers both the source table and the change table.
fn layout(
    captured: &[Fields],
    stored: &[Fields],
    source: &[Fields],
    keys: &[Fields],
    last_ddl: Option<Lsn>,
) -> Option<Layout> {
    // The result columns used here, by index:
    // - `captured`: 1 name, 2 column id, 3 ordinal.
    // - `stored` and `source`: 1 column id, 2 name, 8 is nullable, 9 is computed, 11 is masked,
    //   12 is a column set.
    // - `keys`: 1 index id, 2 is primary key, 3 column id, 4 is descending.
    let stored: HashMap<_, _> = stored.iter().map(|row| (row.text(2), row)).collect();
    let mut columns = Vec::new();
    let mut ids = Vec::new();
    for row in captured {
        let source = source.iter().find(|column| column.int(1) == row.int(2));
        if source.is_some_and(|column| column.flag(9)) {
            continue;
        }
        ids.push(row.int(2));
        let stored = stored.get(&row.text(1))?;
        columns.push(Column {
            id: row.int(2)?,
            name: row.text(1)?,
            sql_type: sql_type(stored),
            source: source.and_then(|column| Some((column.text(2)?, sql_type(column)))),
            is_nullable: source.is_none_or(|column| column.flag(8)),
            ordinal: row.number(3)?.try_into().ok()?,
            is_masked: stored.flag(11) || source.is_some_and(|column| column.flag(11)),
        });
    }

    // The key is the first unique index whose columns are all captured and NOT NULL. The primary
    // key is tried first.
    let mut indexes: Vec<_> = keys.chunk_by(|left, right| left.int(1) == right.int(1)).collect();
    indexes.sort_by_key(|index| !index.iter().any(|part| part.flag(2)));
    let part = |row: &Fields| {
        ids.iter().position(|id| *id == row.int(3)).filter(|at| !columns[*at].is_nullable)
    };
    let usable = |index: &[Fields]| -> Option<Vec<_>> {
        index.iter().map(|row| Some((part(row)?, row.flag(4)))).collect()
    };
    let parts = indexes.into_iter().find_map(usable).unwrap_or_default();
    // An index can be read backwards, so only a difference between its columns matters.
    let reversed = parts.iter().filter(|(_, is_descending)| {
        parts.first().is_some_and(|(_, first)| first != is_descending)
    });
    let key = parts.iter().map(|(index, _)| *index).collect();
    let reversed = reversed.map(|(index, _)| *index).collect();

    let missing = uncaptured(captured, source);
    let column_set = source.iter().find(|row| row.flag(12)).and_then(|row| row.text(2));
    Some(Layout { columns, key, reversed, missing, column_set, last_ddl })
}

/// Returns the stored columns of a source table that a capture instance lacks. The arguments are
/// those of [`layout`].
fn uncaptured(captured: &[Fields], source: &[Fields]) -> Vec<UncapturedColumn> {
    let ids: HashSet<_> = captured.iter().map(|row| row.int(2)).collect();
    let missing = source.iter().filter(|row| !row.flag(9) && !ids.contains(&row.int(1)));
    missing
        .filter_map(|row| {
            Some(UncapturedColumn { id: row.int(1)?, name: row.text(2)?, sql_type: sql_type(row) })
        })
        .collect()
}
