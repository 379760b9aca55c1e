//! The state of a simulated instance, and its write operations.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;

use crate::clock::literal;
use crate::fault::Scheduled;
use crate::front::Entry;
use crate::login::{Grant, USER};
use crate::switches::Switches;
use crate::table::{self, Kind, Row, Table, VIEW, cell, row};

/// The initial clock value, 2026-01-01, in Unix milliseconds.
const EPOCH_MS: i64 = 1_767_225_600_000;

/// The name and ID of the property that lists the system tables whose deletes are recorded.
const AUDITED_TABLES: &str = "glide.ui.audit_deleted_tables";

/// One committed version of a row.
#[derive(Clone, Debug)]
pub struct Version {
    /// The row's table.
    pub table: String,
    /// The row's `sys_id`.
    pub id: String,
    /// The row's contents. `None` for a delete.
    pub row: Option<Arc<Row>>,
}

/// A simulated instance: its tables, clock, settings and request journal.
pub struct Instance {
    /// The instance's settings.
    pub switches: Switches,
    /// The scheduled faults.
    pub faults: Vec<Scheduled>,
    /// All received requests, in order.
    pub journal: Vec<Entry>,
    /// All commits, in order. Tests use them as the ground truth.
    pub history: Vec<Version>,
    /// Failed logins since the last successful one.
    pub failed_logins: usize,
    /// The `jti` claims of accepted JWTs.
    pub(crate) used_assertions: BTreeSet<String>,
    pub(crate) tables: BTreeMap<String, Table>,
    pub(crate) dice: StdRng,
    pub(crate) grant: Option<Grant>,
    /// Number of requests whose clients are waiting.
    pub(crate) in_flight: usize,
    /// Writes that have a timestamp but are not yet visible, each with its commit time.
    uncommitted: Vec<(i64, Version)>,
    clock: (Instant, i64),
}

impl Instance {
    pub(crate) fn new(seed: u64) -> Self {
        let mut instance = Self {
            switches: Switches::default(),
            faults: Vec::new(),
            journal: Vec::new(),
            history: Vec::new(),
            failed_logins: 0,
            used_assertions: BTreeSet::new(),
            tables: table::shipped().into_iter().map(|it| (it.name.clone(), it)).collect(),
            dice: StdRng::seed_from_u64(seed),
            grant: None,
            in_flight: 0,
            uncommitted: Vec::new(),
            clock: (Instant::now(), EPOCH_MS),
        };
        table::shipped().iter().for_each(|table| instance.describe(table));
        for (table, field) in table::INACTIVE {
            instance.list_field(table, field, "string", false);
        }

        let audited = row([("name", AUDITED_TABLES), ("value", "sys_user,sys_user_group")]);
        instance.write("sys_properties", AUDITED_TABLES, audited, 0);
        instance.history.clear();
        instance
    }

    /// Creates a table that has only the system fields, unless the name is taken.
    pub(crate) fn create_table(&mut self, name: &str) {
        if !self.tables.contains_key(name) {
            let created = table::plain_table(name);
            self.describe(&created);
            self.tables.insert(name.to_owned(), created);
        }
    }

    /// Adds a table to the dictionary. An inherited column is listed only under the table that
    /// defines it.
    fn describe(&mut self, Table { name, parent, columns, .. }: &Table) {
        let parent = parent.unwrap_or_default();
        self.write("sys_db_object", name, row([("name", &**name), ("super_class", parent)]), 0);
        self.write(
            "sys_dictionary",
            name,
            row([("name", &**name), ("internal_type", "collection"), ("audit", "true")]),
            0,
        );
        for (column, kind) in columns {
            if self.tables.get(parent).is_none_or(|parent| !parent.columns.contains_key(column)) {
                self.list_field(name, column, kind.internal_type(), true);
            }
        }
    }

    pub(crate) fn list_field(&mut self, table: &str, field: &str, kind: &str, is_active: bool) {
        let active = is_active.to_string();
        let cells =
            [("name", table), ("element", field), ("internal_type", kind), ("active", &active)];
        self.insert("sys_dictionary", row(cells));
    }

    fn records_deletes(&self, table: &str) -> bool {
        let lists = |holder: &str, id: &str, field: &str, item: &str| {
            let row = self.tables.get(holder).and_then(|holder| holder.rows.get(id));
            row.is_some_and(|row| {
                cell(row, field).split(',').any(|it| it.trim_end_matches("=true") == item)
            })
        };
        !lists("sys_dictionary", table, "attributes", "no_audit_delete")
            && (!table.starts_with("sys_")
                || lists("sys_properties", AUDITED_TABLES, "value", table))
    }

    /// Returns the instance's current time, in Unix milliseconds.
    pub fn now_ms(&self) -> i64 {
        self.clock.1 + self.clock.0.elapsed().as_millis() as i64
    }

    /// Sets the instance's clock, in Unix milliseconds.
    pub fn set_clock(&mut self, now_ms: i64) {
        self.clock = (Instant::now(), now_ms);
    }

    /// Generates a random `sys_id`.
    pub fn new_id(&mut self) -> String {
        format!("{:032x}", self.dice.random::<u128>())
    }

    /// Inserts a row and returns its ID.
    pub fn insert(&mut self, table: &str, cells: Row) -> String {
        let id = self.new_id();
        self.write(table, &id, cells, 0);
        id
    }

    /// Inserts or updates a row. The row is timestamped now, unless `cells` has timestamps, and
    /// becomes visible `late_ms` later.
    pub fn write(&mut self, table: &str, id: &str, mut cells: Row, late_ms: i64) {
        self.wait_for_lock(table, id);
        let old_class = self.class_of(table, id);
        let new_class = self.named_class(table, &cells).or(old_class.clone());
        let old_table = old_class.as_deref().unwrap_or(table);
        let table = new_class.as_deref().unwrap_or(table);
        if old_class.is_some() {
            self.audit_class_change(id, old_table, table);
        }

        let has_entries = self.append_to_journals(table, id, &mut cells);
        let Some(its) = self.tables.get(table) else { return };
        let before = self.tables.get(old_table).and_then(|it| it.rows.get(id));
        let is_same = |old: &Arc<Row>| cells.iter().all(|(name, new)| cell(old, name) == &**new);
        if before.is_some_and(is_same) && !has_entries {
            return;
        }
        let now = literal(self.now_ms() / 1000);
        let made = row([("sys_id", id), ("sys_created_on", &now), ("sys_created_by", USER)]);
        let mut new = before.map_or(made, |before| Row::clone(before));
        let count = cell(&new, "sys_mod_count").parse().map_or(0, |it: u64| it + 1).to_string();
        let stamps =
            [("sys_updated_on", &*now), ("sys_updated_by", USER), ("sys_mod_count", &count)];
        new.extend(row(stamps).into_iter().chain(cells));
        new.retain(|name, _| its.columns.contains_key(&**name));
        let version = Version { table: table.into(), id: id.into(), row: Some(Arc::new(new)) };
        self.uncommitted.push((self.now_ms() + late_ms, version));
        self.commit_what_is_due();
    }

    /// Commits the earlier writes of a row, because a writer waits for the row's lock.
    fn wait_for_lock(&mut self, table: &str, id: &str) {
        let is_shared = self.shared_base(table).is_some();
        self.commit_where(|_, version| version.id == id && (is_shared || version.table == table));
    }

    fn append_to_journals(&mut self, table: &str, id: &str, cells: &mut Row) -> bool {
        let kind = |name: &str| self.tables.get(table)?.columns.get(name).copied();
        let entries = cells.extract_if(.., |name, _| kind(name) == Some(Kind::Journal));
        let entries: Vec<_> = entries.filter(|(_, value)| !value.is_empty()).collect();
        for (name, value) in &entries {
            let cells = [("name", table), ("element", name), ("element_id", id), ("value", value)];
            self.insert("sys_journal_field", row(cells));
        }
        !entries.is_empty()
    }

    /// Deletes a row, and records the delete in `sys_audit_delete` if the table is audited.
    pub fn delete(&mut self, table: &str, id: &str) {
        self.wait_for_lock(table, id);
        let class = self.class_of(table, id);
        let table = class.as_deref().unwrap_or(table);
        self.commit(Version { table: table.into(), id: id.into(), row: None });
        if self.records_deletes(table) {
            self.insert("sys_audit_delete", row([("tablename", table), ("documentkey", id)]));
        }
    }

    pub(crate) fn commit_what_is_due(&mut self) {
        let now = self.now_ms();
        self.commit_where(|due, _| due <= now);
    }

    fn commit_where(&mut self, is_meant: impl Fn(i64, &Version) -> bool) {
        let meant = self.uncommitted.extract_if(.., |(due, version)| is_meant(*due, version));
        meant.collect::<Vec<_>>().into_iter().for_each(|(_, version)| self.commit(version));
    }

    pub(crate) fn commit(&mut self, version: Version) {
        if self.shared_base(&version.table).is_some() {
            return self.commit_in_hierarchy(version);
        }

        let Some(table) = self.tables.get_mut(&version.table) else { return };
        match &version.row {
            Some(row) => table.put(Arc::clone(row)),
            None => table.remove(&version.id),
        }
        self.history.push(version);
    }

    pub(crate) fn table(&self, name: &str) -> Option<Cow<'_, Table>> {
        if name != VIEW {
            return self.tables.get(name).map(Cow::Borrowed);
        }
        Some(Cow::Owned(table::view(self.tables.get("incident")?, self.tables.get("task_sla")?)))
    }

    /// Returns the committed rows of a table or view, including hidden ones.
    pub fn rows(&self, table: &str) -> Vec<Arc<Row>> {
        self.table(table).map_or_else(Vec::new, |table| table.rows.values().cloned().collect())
    }
}
