//! Routing of the paths below `/api/now`, and the single-row operations: get, create, update and
//! delete.

use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::cells::{HALF_PAIR, Layout};
use crate::instance::Instance;
use crate::query::Query;
use crate::table::{Kind, Row, Table, VIEW, cell};
use crate::wire::{ParsedRequest, Reply};

impl Instance {
    /// Routes an authenticated request.
    pub(crate) fn route(&mut self, asked: &ParsedRequest) -> Reply {
        let path = percent_decode_str(asked.path()).decode_utf8_lossy();
        let parts: Vec<_> = path.split('/').filter(|it| !matches!(*it, "" | "v1" | "v2")).collect();
        let reply = match parts[..] {
            ["api", "now", "batch"] => self.batch(asked),
            ["api", "now", "import", name] => self.import(asked, name),
            ["api", "now", api @ ("table" | "stats"), name] => self.call(asked, api, name, None),
            ["api", "now", "table", name, id] => self.call(asked, "table", name, Some(id)),
            _ => Err(Reply::failure(400, "Requested URI does not represent any resource", "")),
        };
        reply.unwrap_or_else(|refusal| refusal)
    }

    fn call(
        &mut self,
        asked: &ParsedRequest,
        api: &str,
        name: &str,
        id: Option<&str>,
    ) -> Result<Reply, Reply> {
        let invalid = || Reply::failure(400, &format!("Invalid table {name}"), "");
        let table = self.table(name).ok_or_else(invalid)?;
        let reads = matches!(asked.method(), "GET" | "HEAD");
        if self.switches.forbidden_tables.contains(name) || (name == VIEW && !reads) {
            return Err(Reply::failure(
                403,
                "User Not Authorized",
                "Failed API level ACL Validation",
            ));
        }
        if id.is_some_and(|id| !self.is_visible(&table, id)) {
            return Err(Reply::not_found());
        }
        match (asked.method(), id) {
            _ if api == "stats" => Ok(self.count(&table, asked)),
            (_, None) if reads => Ok(self.list(&table, asked)),
            (_, Some(id)) if reads => Ok(self.show(200, name, id, asked)),
            ("POST", None) => {
                let cells = self.cells(&table, asked)?;
                self.create(name, cells, asked)
            }
            // A PUT does not clear the columns that it omits.
            ("PATCH" | "PUT", Some(id)) => {
                let mut cells = self.cells(&table, asked)?;
                cells.remove("sys_id");
                self.write(name, id, cells, 0);
                Ok(self.show(200, name, id, asked))
            }
            ("DELETE", Some(id)) => {
                self.delete(name, id);
                Ok(Reply::empty(204))
            }
            _ => Err(Reply::failure(405, "Method not Supported", "")),
        }
    }

    fn is_visible(&self, table: &Table, id: &str) -> bool {
        table.rows.get(id).is_some_and(|row| !self.hidden(table).is_some_and(|it| it.matches(row)))
    }

    fn create(
        &mut self,
        table: &str,
        mut cells: Row,
        asked: &ParsedRequest,
    ) -> Result<Reply, Reply> {
        let id = match cell(&cells, "sys_id") {
            "" => self.new_id(),
            id => id.to_owned(),
        };
        if self.tables.get(table).is_some_and(|table| table.rows.contains_key(&*id)) {
            let detail = format!("Error during insert of {table}");
            return Err(Reply::failure(403, "Operation Failed", &detail));
        }
        cells.remove("sys_id");
        self.write(table, &id, cells, 0);
        Ok(self.show(201, table, &id, asked).with("location", asked.link(table, &id)))
    }

    fn show(&self, status: u16, table: &str, id: &str, asked: &ParsedRequest) -> Reply {
        if asked.header("x-no-response-body") == "true" {
            return Reply::empty(status);
        }
        let text = |it: &Table| Some(Layout::new(self, it, asked).text(it.rows.get(id)?));
        let text = self.table(table).and_then(|table| text(&table));
        text.map_or_else(Reply::not_found, |text| Reply::result(status, &text))
    }

    /// Converts an input value. With `sysparm_input_display_value`, a reference is given by its
    /// name ("Table API").
    fn stored(&self, table: &Table, column: &str, value: String, asked: &ParsedRequest) -> String {
        if let Some(Kind::Reference(target)) = table.columns.get(column)
            && asked.flag("sysparm_input_display_value")
        {
            let named = self.rows(target).into_iter().find(|row| cell(row, "name") == value);
            return named.map(|row| cell(&row, "sys_id").to_owned()).unwrap_or_default();
        }
        match self.switches.max_lengths.get(&format!("{}.{column}", table.name)) {
            Some(most) => {
                let kept = char::decode_utf16(value.encode_utf16().take(*most));
                kept.map(|letter| letter.unwrap_or(HALF_PAIR)).collect()
            }
            None => value,
        }
    }

    /// Returns the cells that a write may set. Unknown columns are silently dropped, and only the
    /// first object of an array is used.
    pub(crate) fn cells(&self, table: &Table, asked: &ParsedRequest) -> Result<Row, Reply> {
        if !asked.header("content-type").starts_with("application/json") {
            return Err(Reply::failure(415, "Invalid content-type", ""));
        }
        let body: Value = serde_json::from_slice(asked.request.body()).unwrap_or_default();
        let object = body.get(0).unwrap_or(&body).as_object();
        let object =
            object.ok_or_else(|| Reply::failure(400, "The payload is not valid JSON", ""))?;
        let switches = &self.switches;
        let may_set = |name: &str| {
            let is_kept = switches.read_only_columns.contains(&format!("{}.{name}", table.name))
                || (switches.admin_only_sys_fields && name.starts_with("sys_"));
            table.columns.contains_key(name) && !is_kept
        };
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let cells = object.iter().filter(|(name, value)| may_set(name) && !value.is_null());
        let stored = |name: &str, value| self.stored(table, name, text(value), asked).into();
        let cells =
            cells.map(|(name, value)| (name.as_str().into(), stored(name, value))).collect();
        let rule = switches.aborted_writes.get(&table.name);
        if rule.is_some_and(|rule| Query::parse(self, table, rule).matches(&cells)) {
            return Err(Reply::failure(
                403,
                "Operation Failed",
                "It was aborted by a Business Rule",
            ));
        }
        Ok(cells)
    }
}
