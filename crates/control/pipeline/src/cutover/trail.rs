//! Reads from the trail which rows have changed.

use std::collections::BTreeSet;
use std::ops::Range;

use highwater_api::topics::{Record, RecordPage};
use highwater_connector::HW_HEADER;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{Server, fetch};
use highwater_pipeline_traits::text::segment;
use highwater_verify::{Changes, Listed, NamedKey, RowEffect, TableName};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::changes::is_unrelated_record;
use crate::waiting::catch_up::through_outage;

/// The most records that the server returns at once.
const PAGE_SIZE: usize = 500;

#[derive(Deserialize)]
struct TrailEnvelope {
    op: String,
    source: TrailOrigin,
    before: Option<Map<String, Value>>,
}

#[derive(Deserialize)]
struct TrailOrigin {
    db: String,
    schema: Option<String>,
    table: String,
}

#[derive(Deserialize)]
struct ValueFormatHeader {
    /// The format of the record's values.
    vf: String,
}

/// Returns the changes that the records at `offsets` make to `all` tables. Returns `None` if a
/// record is gone, unreadable, or about a table that no longer has that name.
pub(super) async fn changes(
    api: &dyn Server,
    pipeline: &Pipeline,
    offsets: Range<u64>,
    all: &[Listed],
) -> Result<Option<Changes>, CommandError> {
    let trail = segment(&pipeline.trail());
    let mut collector = ChangeCollector::new(all);
    let mut from = offsets.start;
    let mut limit = PAGE_SIZE;
    while from < offsets.end {
        let path = format!("/highwater/v1/topics/{trail}/records?from={from}&limit={limit}");
        let page: RecordPage = match through_outage(async || fetch(api, &path).await).await {
            Err(error) if error.exit == Exit::Denied => return Ok(None),
            page => page?,
        };

        // The server divides a page's bytes among its records, so wide rows need shorter pages.
        let truncated = page.records.iter().position(|record| record.omitted_bytes.is_some());
        let (whole, rest) = page.records.split_at(truncated.unwrap_or(page.records.len()));
        let mut relevant =
            whole.iter().filter(|record| !is_unrelated_record(record, &pipeline.sink.name));
        if page.from.parse() != Ok(from) || !relevant.all(|record| collector.add(record).is_some())
        {
            return Ok(None);
        }

        // Resume at the truncated record. Give up if it does not fit into a page of its own.
        let next = rest.first().map_or(&page.next, |record| &record.offset);
        match next.parse() {
            Ok(next) if next > from || truncated.is_some() && limit > 1 => from = next,
            _ => return Ok(None),
        }
        limit = if truncated.is_some() { limit.div_ceil(4) } else { (limit * 2).min(PAGE_SIZE) };
    }
    Ok(Some(collector.changes))
}

/// Turns records into changes. No I/O.
struct ChangeCollector<'a> {
    all: &'a [Listed],
    names: BTreeSet<&'a TableName>,
    changes: Changes,
}

impl<'a> ChangeCollector<'a> {
    fn new(all: &'a [Listed]) -> Self {
        let names = all.iter().map(|table| &table.name).collect();
        Self { all, names, changes: Changes::default() }
    }

    /// Returns `None` if the record may concern any table.
    fn add(&mut self, record: &Record) -> Option<()> {
        let TrailEnvelope { op, source, before } =
            serde_json::from_str(record.value.as_ref()?.as_ref()?).ok()?;
        let table = TableName { schema: source.schema.unwrap_or(source.db), table: source.table };
        if !self.names.contains(&table) {
            return None;
        }

        if self.add_row(&table, record, &op, before).is_none() {
            self.changes.add_table(&table);
        }
        if op == "ddl" {
            // The table may have been detached from any of these.
            for parent in self.all.iter().filter(|table| table.is_partitioned) {
                self.changes.add_table(&parent.name);
            }
        }
        Some(())
    }

    /// Returns `None` unless the record changes one row, and its key is known.
    fn add_row(
        &mut self,
        table: &TableName,
        record: &Record,
        op: &str,
        before: Option<Map<String, Value>>,
    ) -> Option<()> {
        let effect = match op {
            "c" => RowEffect::Inserted,
            "u" => RowEffect::Updated,
            "d" => RowEffect::Removed,
            _ => return None,
        };

        let header = record.headers.iter().find(|header| header.name == HW_HEADER)?;
        let header: ValueFormatHeader = serde_json::from_str(header.value.as_ref()?).ok()?;
        if header.vf != "source" {
            return None;
        }

        let columns: Map<_, _> = serde_json::from_str(record.key.as_ref()?.as_ref()?).ok()?;
        let key_in = |row: &Map<String, Value>| -> Option<NamedKey> {
            columns.keys().map(|name| Some((name.clone(), text(row.get(name)?)?))).collect()
        };
        let key = key_in(&columns)?;
        // A change of the key also removes the row with the former key.
        if let Some(before) = before {
            let former = key_in(&before)?;
            if former != key {
                self.changes.add_row(table, former, RowEffect::Removed);
            }
        }
        self.changes.add_row(table, key, effect);
        Some(())
    }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use highwater_api::topics::RecordHeader;
    use serde_json::json;

    use super::*;

    fn name() -> TableName {
        TableName { schema: "s".to_owned(), table: "t".to_owned() }
    }

    /// Collects one record whose row had the key 1.
    fn collected(table: &str, op: &str, key: &str, format: &str) -> Option<Changes> {
        let source = json!({ "db": "d", "schema": "s", "table": table });
        let value = json!({ "op": op, "source": source, "before": { "id": 1 } }).to_string();
        let header = Some(json!({ "vf": format }).to_string());
        let record = Record {
            key: Some(Some(key.to_owned())),
            value: Some(Some(value)),
            headers: vec![RecordHeader {
                name: HW_HEADER.to_owned(),
                value: header,
                ..Default::default()
            }],
            ..Default::default()
        };
        let all = [Listed { name: name(), is_partitioned: false, ancestors: Vec::new() }];
        let mut collector = ChangeCollector::new(&all);
        collector.add(&record).map(|()| collector.changes)
    }

    #[test]
    fn a_key_change_has_both_keys() {
        let mut expected = Changes::default();
        for (id, effect) in [("1", RowEffect::Removed), ("2", RowEffect::Updated)] {
            expected.add_row(&name(), [("id".to_owned(), id.to_owned())].into(), effect);
        }
        assert_eq!(collected("t", "u", r#"{"id":2}"#, "source"), Some(expected));
    }

    #[test]
    fn any_other_record_stands_for_its_table_or_for_all() {
        let is_whole = |op, key, format| collected("t", op, key, format).unwrap().is_whole(&name());
        for op in ["ddl", "gap", "t", "r", "snapshot_begin"] {
            assert!(is_whole(op, r#"{"id":1}"#, "source"), "{op}");
        }
        for key in ["null", "{}", r#"{"id":null}"#, r#"{"other":1}"#] {
            assert!(is_whole("u", key, "source"), "{key}");
        }
        assert!(is_whole("u", r#"{"id":1}"#, "debezium"));
        assert_eq!(collected("renamed", "u", r#"{"id":1}"#, "source"), None);
    }
}
