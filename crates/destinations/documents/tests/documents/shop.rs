//! A source that logs only keys as old rows, and the naive join of its tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::schema::SchemaChange;
use highwater_connector::{
    Column, Generation, HW_HEADER, HiddenColumn, Hw, LogRecord, TableDescription, TableIdentity,
    TopicPartition,
};
use serde_json::{Value, json};

use crate::worker::Worker;

pub(crate) const TABLES: [&str; 5] = ["orders", "customers", "lines", "products", "visits"];

/// `customers` is a root and has two roles in `orders`. `visits` is copied plainly.
pub(crate) const DOCUMENTS: &str = r#"{
    "s.orders": {
        "buyer": {"one": "s.customers", "by": ["a"]},
        "payer": {"one": "s.customers", "by": ["b"]},
        "lines": {"many": "s.lines", "by": ["a"], "with": {"product": {"one": "s.products", "by": ["b"]}}}
    },
    "s.customers": {"orders": {"many": "s.orders", "by": ["a"]}}
}"#;

pub(crate) fn partition() -> TopicPartition {
    TopicPartition::new("shop", 0)
}

/// `(id PRIMARY KEY, a, b, text)`. Its rows have these names even after a migration.
struct SourceTable {
    description: TableDescription,
    rows: BTreeMap<i64, Value>,
}

pub(crate) struct Shop {
    tables: BTreeMap<&'static str, SourceTable>,
    pub(crate) trail: Vec<LogRecord>,
    pub(crate) worker: Arc<Worker>,
}

fn description_of(table: &str) -> TableDescription {
    let columns = ["id", "a", "b", "text"].map(|name| Column {
        name: name.to_owned(),
        id: Some(name.to_owned()),
        source_type: if name == "text" { "text" } else { "integer" }.to_owned(),
        json_type: if name == "text" { "string" } else { "number" }.to_owned(),
        type_id: "1".to_owned(),
        key: name == "id",
        nullable: name != "id",
    });
    TableDescription {
        table: format!("s.{table}"),
        columns: columns.into(),
        identity: TableIdentity { id: Some(table.to_owned()), ..TableIdentity::default() },
        ..TableDescription::default()
    }
}

impl Shop {
    pub(crate) fn new() -> Self {
        let tables = TABLES.map(|name| {
            (name, SourceTable { description: description_of(name), rows: BTreeMap::new() })
        });
        let worker = Arc::new(Worker { request_limit: 10, ..Worker::default() });
        let mut shop = Self { tables: tables.into(), trail: Vec::new(), worker };
        TABLES.iter().for_each(|table| shop.describe(table, |_| {}));
        shop
    }

    fn table(&mut self, table: &str) -> &mut SourceTable {
        self.tables.get_mut(table).unwrap()
    }

    /// Publishes another version of a table, without a record.
    pub(crate) fn describe(&mut self, table: &str, edit: impl FnOnce(&mut TableDescription)) {
        let description = &mut self.table(table).description;
        edit(description);
        description.version += 1;
        description.identity.revision += 1;
        let published = description.clone();
        self.worker.descriptions.lock().push(published);
    }

    /// Leaves a column out of all further rows, as a new rule of the source does.
    pub(crate) fn exclude(&mut self, table: &str, position: usize) {
        self.describe(table, |table| {
            let Column { id, name, .. } = table.columns.remove(position);
            let hidden = HiddenColumn { id, name, is_excluded: true, ..HiddenColumn::default() };
            table.identity.hidden.push(hidden);
        });
    }

    /// Replaces each value of `text`, as a new mask of the source does. It sends no record.
    pub(crate) fn mask_text(&mut self, table: &str) {
        let name = "text".to_owned();
        let hidden = HiddenColumn { id: Some(name.clone()), name, ..HiddenColumn::default() };
        self.describe(table, |table| table.identity.hidden.push(hidden));
        self.table(table).rows.values_mut().for_each(|row| row["text"] = "***".into());
    }

    pub(crate) fn migrate(&mut self, table: &str, edit: impl FnOnce(&mut TableDescription)) {
        let before = self.table(table).description.clone();
        self.describe(table, edit);
        let change = SchemaChange::between(Some(&before), &self.table(table).description);
        self.push(
            table,
            json!({ "before": null, "after": null, "op": "ddl", "schema_change": change }),
        );
    }

    /// Adds a row that only a snapshot delivers.
    pub(crate) fn seed(&mut self, table: &str, id: i64, a: i64, b: i64, text: &str) {
        self.table(table).rows.insert(id, json!({ "id": id, "a": a, "b": b, "text": text }));
    }

    pub(crate) fn put(&mut self, table: &str, id: i64, a: Option<i64>, b: i64, text: &str) {
        let row = json!({ "id": id, "a": a, "b": b, "text": text });
        let op = if self.table(table).rows.insert(id, row.clone()).is_some() { "u" } else { "c" };
        self.append(table, op, &Value::Null, &row);
    }

    /// Changes a key, without logging the unchanged text.
    pub(crate) fn change_key(&mut self, table: &str, from: i64, to: i64) {
        let rows = &mut self.table(table).rows;
        if rows.contains_key(&to) {
            return;
        }
        let Some(mut row) = rows.remove(&from) else { return };
        row["id"] = to.into();
        rows.insert(to, row.clone());
        row.as_object_mut().unwrap().shift_remove("text");
        self.append(table, "u", &json!({ "id": from }), &row);
    }

    pub(crate) fn delete(&mut self, table: &str, id: i64) {
        if self.delete_unlogged(table, id) {
            self.append(table, "d", &json!({ "id": id }), &Value::Null);
        }
    }

    pub(crate) fn delete_unlogged(&mut self, table: &str, id: i64) -> bool {
        self.table(table).rows.remove(&id).is_some()
    }

    pub(crate) fn truncate(&mut self, table: &str) {
        self.table(table).rows.clear();
        self.mark(table, "t");
    }

    pub(crate) fn snapshot(&mut self, table: &str) {
        self.mark(table, "snapshot_begin");
        self.read_rows(table);
        self.mark(table, "snapshot_end");
    }

    pub(crate) fn read_rows(&mut self, table: &str) {
        for row in self.table(table).rows.clone().values() {
            self.append(table, "r", &Value::Null, row);
        }
    }

    /// Reads the tables that the sink has requested.
    pub(crate) fn serve_requests(&mut self) {
        let requests = std::mem::take(&mut *self.worker.repairs.lock());
        for table in TABLES {
            if requests.contains(&self.table(table).description.table) {
                self.snapshot(table);
            }
        }
    }

    pub(crate) fn mark(&mut self, table: &str, op: &str) {
        self.append(table, op, &Value::Null, &Value::Null);
    }

    fn append(&mut self, table: &str, op: &str, before: &Value, after: &Value) {
        let [before, after] = [before, after].map(|row| self.shown(table, row));
        self.push(table, json!({ "before": before, "after": after, "op": op }));
    }

    /// Appends a record as a transaction of its own.
    fn push(&mut self, table: &str, mut value: Value) {
        let description = &self.tables[table].description;
        let offset = self.trail.len() as i64;
        let hw = Hw {
            generation: Generation::from_bits(1),
            lane: Some("log".to_owned()),
            position: format!("{offset:08}"),
            index: 0,
            part: 0,
            commit_time_us: None,
            table_version: Some(description.version),
            xid: None,
            count: Some(1),
            repeats_from_us: None,
        };
        let name = description.table.trim_start_matches("s.");
        value["source"] =
            json!({ "connector": "postgresql", "name": "shop", "schema": "s", "table": name });

        self.trail.push(LogRecord {
            from: partition(),
            offset,
            timestamp: offset,
            key: None,
            value: Some(value.to_string().into()),
            headers: vec![(HW_HEADER.to_owned(), hw.encode().into())],
        });
    }

    /// Returns a row with the present names of its columns.
    fn shown(&self, table: &str, row: &Value) -> Value {
        if row.is_null() {
            return Value::Null;
        }
        let columns = self.tables[table].description.columns.iter();
        columns
            .filter_map(|it| Some((it.name.clone(), row.get(it.id.as_ref()?)?.clone())))
            .collect()
    }

    fn one(&self, table: &str, id: &Value) -> Value {
        let row = id.as_i64().and_then(|id| self.tables[table].rows.get(&id));
        self.shown(table, row.unwrap_or(&Value::Null))
    }

    fn many<'a>(&'a self, table: &str, id: &Value) -> Vec<&'a Value> {
        self.tables[table].rows.values().filter(|row| row["a"] == *id).collect()
    }

    fn document(&self, table: &str, row: &Value) -> Value {
        let mut document = self.shown(table, row);
        match table {
            "orders" => {
                document["buyer"] = self.one("customers", &row["a"]);
                document["payer"] = self.one("customers", &row["b"]);
                let lines = self.many("lines", &row["id"]).into_iter();
                document["lines"] = lines.map(|line| self.document("lines", line)).collect();
            }
            "lines" => document["product"] = self.one("products", &row["b"]),
            "customers" => {
                let orders = self.many("orders", &row["id"]).into_iter();
                document["orders"] = orders.map(|order| self.shown("orders", order)).collect();
            }
            _ => {}
        }
        document
    }

    /// Returns the documents that [`DOCUMENTS`] gives, by index and id.
    pub(crate) fn join(&self) -> BTreeMap<String, BTreeMap<String, Value>> {
        let mut indexes = BTreeMap::new();
        for table in ["orders", "customers", "visits"] {
            let SourceTable { description, rows } = &self.tables[table];
            let documents =
                rows.iter().map(|(id, row)| (id.to_string(), self.document(table, row)));
            indexes.insert(description.table.clone(), documents.collect());
        }
        indexes
    }
}
