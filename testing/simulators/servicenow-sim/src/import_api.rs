//! The Import Set API ("Import Set API" in ServiceNow's documentation). The one transform map
//! copies `u_incident_import` to `incident`, and coalesces on `correlation_id`.

use serde_json::{Value, json};

use crate::instance::Instance;
use crate::query::Query;
use crate::table::{Row, cell};
use crate::wire::{ParsedRequest, Reply};

const STAGING: &str = "u_incident_import";

impl Instance {
    pub(crate) fn import(&mut self, asked: &ParsedRequest, name: &str) -> Result<Reply, Reply> {
        let invalid = || Reply::failure(400, &format!("Invalid staging table {name}"), "");
        let staging = self.tables.get(name).filter(|_| name == STAGING).ok_or_else(invalid)?;
        let cells = self.cells(staging, asked)?;
        let mapped = cells
            .iter()
            .filter_map(|(name, it)| Some((name.strip_prefix("u_")?.into(), it.clone())));
        let mut result = self.transform(mapped.collect());
        result["table"] = "incident".into();
        self.insert(name, cells);
        // The status is 201 even if the transformation failed.
        let body =
            json!({ "import_set": "ISET0010001", "staging_table": name, "result": [result] });
        Ok(Reply::json(201, body))
    }

    fn transform(&mut self, cells: Row) -> Value {
        let key = cell(&cells, "correlation_id");
        if key.is_empty() {
            return json!({ "status": "ignored", "status_message": "Row transform ignored by onBefore script" });
        }
        let rule = self.switches.aborted_writes.get("incident").zip(self.tables.get("incident"));
        if rule.is_some_and(|(rule, table)| Query::parse(self, table, rule).matches(&cells)) {
            return json!({ "status": "error", "error_message": "Target record could not be saved" });
        }
        let found =
            self.rows("incident").into_iter().find(|row| cell(row, "correlation_id") == key);
        let Some(row) = found else {
            return json!({ "status": "inserted", "sys_id": self.insert("incident", cells) });
        };
        let id = cell(&row, "sys_id");
        if cells.iter().all(|(name, value)| cell(&row, name) == &**value) {
            return json!({ "status": "ignored", "sys_id": id, "status_message": "No field values changed" });
        }
        self.write("incident", id, cells, 0);
        json!({ "status": "updated", "sys_id": id })
    }
}
