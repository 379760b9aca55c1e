//! A test consumer that identifies tables and columns by id, and alters its tables only when it
//! receives a `ddl` record.

use std::collections::{BTreeMap, HashSet};

use highwater_connector::{Column, TableDescription};
use serde_json::{Map, Value};

use crate::rig::{Event, Rig};

/// The rows of each table by name, ordered by their first column.
type Tables = BTreeMap<String, Vec<Value>>;

#[derive(Default)]
struct Table {
    name: String,
    columns: Vec<Column>,
    /// The table's rows by key. Each row maps column ids to values.
    rows: BTreeMap<i64, Map<String, Value>>,
}

#[derive(Default)]
struct Consumer(BTreeMap<String, Table>);

fn key(image: &Value) -> i64 {
    image.as_object().unwrap().values().next().unwrap().as_i64().unwrap()
}

impl Consumer {
    fn alter(&mut self, change: &Value) {
        let id = change["table_id"].as_str().unwrap();
        if change["actions"][0]["action"] == "table_dropped" {
            self.0.remove(id);
            return;
        }
        let table = self.0.entry(id.to_owned()).or_default();
        change["table"].as_str().unwrap().clone_into(&mut table.name);
        table.columns = serde_json::from_value(change["columns"].clone()).unwrap();
        let is_kept = |id: &String| table.columns.iter().any(|it| it.id.as_ref() == Some(id));
        table.rows.values_mut().for_each(|row| row.retain(|id, _| is_kept(id)));
    }

    fn take(&mut self, event: &Event, description: &TableDescription) {
        if description.identity.is_dropped {
            return;
        }
        let table =
            self.0.entry(description.identity.id.clone().unwrap()).or_insert_with(|| Table {
                name: description.table.clone(),
                columns: description.columns.clone(),
                ..Table::default()
            });
        let (before, after) = (&event.value["before"], &event.value["after"]);
        if matches!(event.op(), "snapshot_begin" | "t") && table.name == description.table {
            table.rows.clear();
        }
        if before.is_object() {
            table.rows.remove(&key(before));
        }
        let Some(values) = after.as_object() else { return };
        let [known, used] = [&table.columns, &description.columns]
            .map(|columns| columns.iter().map(|it| (&it.id, &it.name)).collect::<Vec<_>>());
        assert_eq!(
            (&table.name, known),
            (&description.table, used),
            "no ddl record precedes {after}"
        );
        let value = |column: &Column| Some((column.id.clone()?, values.get(&column.name)?.clone()));
        table.rows.insert(key(after), table.columns.iter().filter_map(value).collect());
    }

    fn tables(&self) -> Tables {
        let mut tables = Tables::new();
        for table in self.0.values() {
            let row = |values: &Map<String, Value>| {
                let value = |column: &Column| values.get(column.id.as_ref()?).cloned();
                let columns = table.columns.iter();
                Value::Object(columns.map(|it| (it.name.clone(), value(it).into())).collect())
            };
            let earlier = tables.insert(table.name.clone(), table.rows.values().map(row).collect());
            assert!(earlier.is_none(), "two tables have the name {}", table.name);
        }
        tables
    }
}

impl Rig {
    /// Asserts that a consumer has the tables, columns and rows of the source.
    pub(super) async fn assert_copied(&self, context: &str) {
        let (mut consumer, mut seen) = (Consumer::default(), HashSet::new());
        let is_new = |event: &&Event| {
            event.hw.lane.is_none() || seen.insert(event.hw.record_id().to_string())
        };
        for event in self.events().filter(is_new) {
            let is_used = |it: &&TableDescription| {
                it.table == format!("public.{}", event.table())
                    && Some(it.version) == event.hw.table_version
            };
            match event.value.get("schema_change") {
                Some(change) => consumer.alter(change),
                None => consumer.take(event, self.descriptions.iter().rfind(is_used).unwrap()),
            }
        }
        let names = "select coalesce(string_agg(tablename, ' '), '') from pg_tables
                     where schemaname = 'public' and tablename <> 'hw_mark'";
        let mut source = Tables::new();
        for name in self.ask(names).await.unwrap().split_whitespace() {
            let sql = format!(
                "select coalesce(json_agg(whole), '[]')::text from (table {name} order by 1) whole"
            );
            let rows = serde_json::from_str(&self.ask(&sql).await.unwrap()).unwrap();
            source.insert(format!("public.{name}"), rows);
        }
        let line = |it: &Event| format!("{} {} {}", it.table(), it.line(), it.value["ddl"]);
        let trail = self.events().map(line).collect::<Vec<_>>().join("\n");
        assert_eq!(consumer.tables(), source, "{context}\n{trail}");
    }
}
