//! The control API below `/sim/`, through which other programs configure the simulator. README.md
//! lists its paths.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, from_slice, json};

use crate::classes::CLASS;
use crate::clock::literal;
use crate::instance::{Instance, Version};
use crate::table::{Kind, Row, cell, row};
use crate::wire::{ParsedRequest, Reply};

/// A request to insert many rows with past timestamps.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fill {
    /// The target table.
    pub table: String,
    /// Number of rows.
    pub rows: i64,
    /// Number of rows per timestamp second.
    pub per_second: i64,
    /// The cells that every row gets.
    #[serde(default)]
    pub cells: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Write {
    table: String,
    id: String,
    cells: BTreeMap<String, String>,
    #[serde(default)]
    late_ms: i64,
}

/// A change of a row that leaves no trace. Without `cells`, the row is deleted.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tamper {
    table: String,
    id: String,
    cells: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Create {
    table: String,
}

/// A field to add or retype. Without `internal_type`, the field is deleted.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Define {
    table: String,
    field: String,
    internal_type: Option<String>,
    /// The value that existing rows get, without a new timestamp.
    default: Option<String>,
    #[serde(default)]
    inactive: bool,
}

impl Instance {
    fn tamper(&mut self, Tamper { table, id, cells }: Tamper) {
        let old = self.tables.get(&table).and_then(|table| table.rows.get(&*id));
        let changed = |(old, cells): (&Arc<Row>, _)| {
            Arc::new(Row::clone(old).into_iter().chain(row_of(&cells)).collect())
        };
        let row = old.zip(cells).map(changed);
        self.commit(Version { table, id, row });
    }

    fn define(&mut self, Define { table, field, internal_type, default, inactive }: Define) {
        for entry in self.rows("sys_dictionary") {
            if cell(&entry, "name") == table && cell(&entry, "element") == field {
                let id = cell(&entry, "sys_id").to_owned();
                self.commit(Version { table: "sys_dictionary".to_owned(), id, row: None });
            }
        }
        let mut affected: Vec<_> = self.tables.keys().cloned().collect();
        affected.retain(|name| self.lineage(name).contains(&table));
        for its in self.tables.values_mut() {
            if affected.contains(&its.name) {
                match internal_type.as_deref() {
                    _ if inactive => its.columns.remove(&field),
                    Some("currency" | "price") => its.columns.insert(field.clone(), Kind::Currency),
                    Some("journal" | "journal_input") => {
                        its.columns.insert(field.clone(), Kind::Journal)
                    }
                    Some(_) => its.columns.insert(field.clone(), Kind::Text),
                    None => its.columns.remove(&field),
                };
            }
        }
        if let Some(kind) = &internal_type {
            self.list_field(&table, &field, kind, !inactive);
        }
        if field == CLASS {
            self.commit_again(&affected);
        }
        let Some(default) = default else { return };
        for old in self.rows(&table) {
            let (id, cells) = (cell(&old, "sys_id").into(), [(field.clone(), default.clone())]);
            self.tamper(Tamper { table: table.clone(), id, cells: Some(cells.into()) });
        }
    }

    /// Commits the rows of these tables unchanged, so that their parent tables return them too.
    fn commit_again(&mut self, tables: &[String]) {
        let mut versions = Vec::new();
        for table in tables {
            for row in self.rows(table) {
                let id = cell(&row, "sys_id").to_owned();
                versions.push(Version { table: table.clone(), id, row: Some(row) });
            }
        }
        versions.into_iter().for_each(|version| self.commit(version));
    }

    /// Inserts rows with past timestamps, of which the newest are a minute old.
    pub fn fill(&mut self, Fill { table, rows, per_second, cells }: &Fill) {
        let mut template = row_of(cells);
        for age in 0..*rows {
            if age % per_second.max(&1) == 0 {
                let time = &*literal(self.now_ms() / 1000 - 60 - age / per_second.max(&1));
                let stamps =
                    [("sys_created_on", time), ("sys_updated_on", time), ("sys_mod_count", "0")];
                template.extend(row(stamps));
            }
            let id = self.new_id();
            template.insert("sys_id".into(), id.as_str().into());
            self.commit(Version {
                table: table.clone(),
                id,
                row: Some(Arc::new(template.clone())),
            });
        }
    }

    pub(crate) fn control(&mut self, path: &str, asked: &ParsedRequest) -> Reply {
        match self.steer(path, asked.request.body()) {
            Ok(answer) => Reply::json(200, answer),
            Err(error) => Reply::failure(400, "Not understood", &error.to_string()),
        }
    }

    fn steer(&mut self, path: &str, body: &[u8]) -> Result<Value, serde_json::Error> {
        match path {
            "switches" => self.switches = from_slice(body)?,
            "faults" => self.faults = from_slice(body)?,
            "fill" => self.fill(&from_slice(body)?),
            "write" => {
                let Write { table, id, cells, late_ms } = from_slice(body)?;
                self.write(&table, &id, row_of(&cells), late_ms);
            }
            "tamper" => self.tamper(from_slice(body)?),
            "create" => self.create_table(&from_slice::<Create>(body)?.table),
            "define" => self.define(from_slice(body)?),
            "journal" => return serde_json::to_value(&self.journal),
            "history" => return Ok(self.history.iter().map(version_json).collect()),
            _ => return Err(serde::de::Error::custom("no such path")),
        }
        Ok(json!({}))
    }
}

fn row_of(cells: &BTreeMap<String, String>) -> Row {
    row(cells.iter().map(|(column, value)| (column.as_str(), value.as_str())))
}

fn version_json(Version { table, id, row }: &Version) -> Value {
    let row =
        row.as_ref().map(|row| Value::from_iter(row.iter().map(|(name, it)| (&**name, &**it))));
    json!({ "table": table, "id": id, "row": row })
}
