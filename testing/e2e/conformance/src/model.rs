//! The reference: the tables of a scenario, and the events that its changes must produce.

use std::collections::BTreeMap;

use crate::event::{Event, Op, id};
use crate::{Change, KEY, Options, Routing, Row};

pub(crate) const CUSTOMERS: &str = "customers";
pub(crate) const INVOICES: &str = "invoices";
pub(crate) const TABLES: [&str; 2] = [CUSTOMERS, INVOICES];
/// The text columns that both tables start with.
pub(crate) const COLUMNS: [&str; 2] = ["label", "secret"];
/// The column that a schema change adds.
pub(crate) const ADDED: &str = "added";

#[derive(Clone)]
struct Table {
    columns: Vec<&'static str>,
    rows: BTreeMap<u32, Row>,
}

/// The committed state. It also builds statements that are valid in that state.
#[derive(Clone)]
pub(crate) struct Model {
    options: Options,
    tables: BTreeMap<&'static str, Table>,
    /// Numbers the generated values, so that a stale or misplaced value never equals the right one.
    values: u32,
    /// The events of the captured tables, in commit order.
    pub(crate) expected: Vec<Event>,
}

impl Model {
    pub(crate) fn new(options: Options) -> Self {
        let table = || Table { columns: COLUMNS.to_vec(), rows: BTreeMap::new() };
        let tables = TABLES.map(|name| (name, table())).into();
        Self { options, tables, values: 0, expected: Vec::new() }
    }

    pub(crate) fn contains(&self, table: &str, id: u32) -> bool {
        self.tables[table].rows.contains_key(&id)
    }

    pub(crate) fn is_null(&self, table: &str, id: u32, column: &str) -> bool {
        self.tables[table].rows[&id].get(column).is_none_or(Option::is_none)
    }

    pub(crate) fn columns(&self, table: &str) -> &[&'static str] {
        &self.tables[table].columns
    }

    /// Inserts a row with a new value in every column.
    pub(crate) fn insert(&mut self, table: &'static str, id: u32) -> Change {
        let mut row = Row::from([(KEY.to_owned(), Some(id.to_string()))]);
        for column in self.columns(table).to_vec() {
            row.insert(column.to_owned(), Some(self.value(column)));
        }
        self.table(table).rows.insert(id, row.clone());
        self.expect(Event::new(Op::Create, table, Some(id), Some(row.clone())));
        Change::Insert { table, row }
    }

    /// Assigns a new value to one column.
    pub(crate) fn update(&mut self, table: &'static str, id: u32, column: &str) -> Change {
        let value = self.value(column);
        self.assign(table, id, column, Some(value))
    }

    pub(crate) fn set_null(&mut self, table: &'static str, id: u32, column: &str) -> Change {
        self.assign(table, id, column, None)
    }

    pub(crate) fn change_key(&mut self, table: &'static str, id: u32, new_id: u32) -> Change {
        self.assign(table, id, KEY, Some(new_id.to_string()))
    }

    pub(crate) fn delete(&mut self, table: &'static str, id: u32) -> Change {
        self.table(table).rows.remove(&id).expect("the row exists");
        self.expect_delete(table, id, None);
        Change::Delete { table, id }
    }

    pub(crate) fn delete_all(&mut self, table: &'static str) -> Vec<Change> {
        let ids: Vec<u32> = self.tables[table].rows.keys().copied().collect();
        ids.into_iter().map(|id| self.delete(table, id)).collect()
    }

    pub(crate) fn truncate(&mut self, table: &str) {
        self.table(table).rows.clear();
        self.expect(Event::new(Op::Truncate, table, None, None));
    }

    pub(crate) fn add_column(&mut self, table: &str) {
        let table = self.table(table);
        table.columns.push(ADDED);
        for row in table.rows.values_mut() {
            row.insert(ADDED.to_owned(), None);
        }
    }

    pub(crate) fn rename_column(&mut self, table: &str, old: &str, new: &'static str) {
        let table = self.table(table);
        *table.columns.iter_mut().find(|column| **column == old).expect("the column exists") = new;
        for row in table.rows.values_mut() {
            let value = row.remove(old).flatten();
            row.insert(new.to_owned(), value);
        }
    }

    fn assign(
        &mut self,
        table: &'static str,
        old: u32,
        column: &str,
        value: Option<String>,
    ) -> Change {
        let set = Row::from([(column.to_owned(), value)]);
        let mut row = self.table(table).rows.remove(&old).expect("the row exists");
        row.extend(set.clone());
        let new = id(&row).expect("the row has a key");
        self.table(table).rows.insert(new, row.clone());
        let other_key = (new != old).then_some(old);
        let is_split = other_key.is_some() && self.options.routing == Routing::Tables;
        if is_split {
            self.expect_delete(table, old, Some(new));
        }
        let op = if is_split { Op::Create } else { Op::Update };
        self.expect(Event { other_key, ..Event::new(op, table, Some(new), Some(row)) });
        Change::Update { table, id: old, set }
    }

    fn expect_delete(&mut self, table: &str, id: u32, other_key: Option<u32>) {
        let delete = Event { other_key, ..Event::new(Op::Delete, table, Some(id), None) };
        self.expect(delete.clone());
        if self.options.routing == Routing::Tables {
            self.expect(Event { op: Op::Tombstone, ..delete });
        }
    }

    fn expect(&mut self, mut event: Event) {
        if let (Some(after), Some(column)) = (&mut event.after, self.options.excluded_column) {
            after.remove(column);
        }
        if self.options.captures(&event.table) {
            self.expected.push(event);
        }
    }

    /// Returns a new value that starts with its column's name and needs escaping in SQL and in JSON.
    fn value(&mut self, column: &str) -> String {
        self.values += 1;
        format!("{column}-{} 'é\"", self.values)
    }

    fn table(&mut self, name: &str) -> &mut Table {
        self.tables.get_mut(name).expect("the table exists")
    }
}
