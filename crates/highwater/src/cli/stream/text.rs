//! Formats a stream's records as human-readable lines: time, operation, table and changed values.

use std::collections::HashMap;

use highwater_pipeline_traits::text::{or_dash, printable};
use serde::Deserialize;
use serde_json::{Map, Value};

/// A record formatter that remembers the key columns of the tables described so far.
#[derive(Default)]
pub(crate) struct Lines {
    /// Key columns by table.
    keys: HashMap<String, Vec<String>>,
}

impl Lines {
    /// Formats a record as one line. Returns `None` for chunks and JSON schema records. A record
    /// whose fields the stream renames is shown as raw JSON.
    pub(crate) fn line(&mut self, record: &Value) -> Option<String> {
        let text = |name: &str| record.get(name).and_then(Value::as_str);
        let Some(kind) = text("op_type") else {
            let is_schema = record.get("$schema").is_some();
            return (!is_schema).then(|| printable(record.to_string().as_bytes()));
        };

        let line = match kind {
            "STREAM_METADATA" => metadata(record),
            "CHUNK" => return None,
            "OBJECT_METADATA" => self.table(record),
            "GAP" if text("qual_table").is_some() => {
                let [table, what] = ["qual_table", "what"].map(|it| text(it).unwrap_or_default());
                let key = record.get("key").map(|key| format!(" {key}")).unwrap_or_default();
                format!("-- GAP: {table}{key}: {what}")
            }
            "GAP" | "ERROR" => format!("-- {kind}: {}", text("what").unwrap_or_default()),
            // The columns are not in the usual `before` and `after` images.
            "INSERT" | "UPDATE" | "DELETE"
                if !["before", "after"].iter().any(|it| record[it].is_object()) =>
            {
                record.to_string()
            }
            kind => {
                let parts = [text("op_ts").unwrap_or("-"), kind, text("qual_table").unwrap_or("-")];
                format!(
                    "{}  {}",
                    parts.join("  "),
                    self.change(text("qual_table").unwrap_or_default(), record)
                )
            }
        };
        Some(printable(line.trim_end().as_bytes()))
    }

    /// Formats a table's metadata record, and remembers its key columns.
    fn table(&mut self, record: &Value) -> String {
        let table = plain(record.get("qual_table"));
        let columns = record.get("columns").and_then(Value::as_object);
        let columns: Vec<(&String, &Value)> = columns.into_iter().flatten().collect();
        let is_key = |column: &Value| column.get("key") == Some(&Value::Bool(true));
        let keys = columns.iter().filter(|(_, column)| is_key(column));
        self.keys.insert(table.clone(), keys.map(|(name, _)| (*name).clone()).collect());
        let columns: Vec<String> = columns
            .iter()
            .map(|(name, column)| {
                let key = if is_key(column) { " key" } else { "" };
                format!("{name} {}{key}", plain(column.get("source_type")))
            })
            .collect();
        format!("-- table {table} version {}: {}", plain(record.get("version")), columns.join(", "))
    }

    /// Formats a row's key and changed values.
    fn change(&self, table: &str, record: &Value) -> String {
        let image = |name: &str| record.get(name).and_then(Value::as_object);
        let before = image("before");
        let after = image("after");
        let keys = self.keys.get(table);
        let is_key = |name: &str| keys.is_some_and(|keys| keys.iter().any(|key| key == name));

        let mut words = Vec::new();
        match (before, after) {
            (Some(before), Some(after)) => {
                // The unchanged key columns come first. A changed one is listed among the differences.
                words.extend(format_columns(after, |name, value| {
                    is_key(name) && before.get(name).is_none_or(|old| old == value)
                }));
                words.extend(differences(before, after));
            }
            (Some(row), None) | (None, Some(row)) => {
                words.extend(format_columns(row, |name, _| is_key(name)));
                words.extend(format_columns(row, |name, _| !is_key(name)));
            }
            (None, None) => {}
        }

        for name in ["ddl", "point", "key_change", "snapshot", "_truncated", "withheld"] {
            words.extend(record.get(name).map(|value| format!("({name} {})", plain(Some(value)))));
        }
        words.join("  ")
    }
}

/// The `STREAM_METADATA` record, with which a connection begins.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StreamMetadata {
    source: MetadataSource,
    begin: MetadataBegin,
}

#[derive(Default, Deserialize)]
struct MetadataSource {
    #[serde(rename = "file")]
    topic: Option<String>,
    partition: Option<i32>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MetadataBegin {
    requested: Option<String>,
    offset: Option<String>,
    history: Option<String>,
    hidden_values: bool,
}

fn metadata(record: &Value) -> String {
    let StreamMetadata { source, begin } = StreamMetadata::deserialize(record).unwrap_or_default();
    let partition = source.partition.map(|p| format!(" partition {p}")).unwrap_or_default();
    let warning = if begin.hidden_values {
        "; this history may hold values that its source hides today, so use --begin snapshot"
    } else if begin.history.as_deref() == Some("incomplete") {
        "; older records were deleted, so use --begin snapshot to get every row"
    } else {
        ""
    };

    format!(
        "-- topic {}{partition} from offset {} ({}){warning}",
        or_dash(&source.topic),
        or_dash(&begin.offset),
        or_dash(&begin.requested),
    )
}

fn format_columns(row: &Map<String, Value>, wanted: impl Fn(&str, &Value) -> bool) -> Vec<String> {
    row.iter()
        .filter(|(name, value)| wanted(name, value))
        .map(|(name, value)| format!("{name}={}", format_value(value)))
        .collect()
}

/// Formats the columns whose values changed or are absent from the before image.
fn differences(before: &Map<String, Value>, after: &Map<String, Value>) -> Vec<String> {
    after
        .iter()
        .filter_map(|(name, value)| match before.get(name) {
            Some(old) if old == value => None,
            Some(old) => Some(format!("{name}: {} → {}", format_value(old), format_value(value))),
            None => Some(format!("{name}={}", format_value(value))),
        })
        .collect()
}

/// Formats a column value. A string is quoted only if it would otherwise be ambiguous.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::String(text) if text.is_empty() || text.contains(' ') || text == "NULL" => {
            format!("{text:?}")
        }
        other => plain(Some(other)),
    }
}

fn plain(value: Option<&Value>) -> String {
    match value {
        None => "-".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lines() -> Lines {
        let mut lines = Lines::default();
        let table = lines.line(&json!({
            "op_type": "OBJECT_METADATA", "qual_table": "public.orders", "version": 2, "columns": {
                "id": {"key": true, "source_type": "integer"},
                "note": {"key": false, "source_type": "text"},
            },
        }));
        let wanted = "-- table public.orders version 2: id integer key, note text";
        assert_eq!(table.as_deref(), Some(wanted));
        lines
    }

    fn row(op: &str, rest: Value) -> Value {
        let mut row =
            json!({"op_type": op, "qual_table": "public.orders", "op_ts": "T", "pos": "p"});
        row.as_object_mut().unwrap().extend(rest.as_object().unwrap().clone());
        row
    }

    #[test]
    fn row_line_shows_key_and_changed_values() {
        let mut lines = lines();
        let mut line = |op, rest| lines.line(&row(op, rest)).unwrap();
        assert_eq!(
            line("INSERT", json!({"after": {"note": "a b", "id": 1}})),
            "T  INSERT  public.orders  id=1  note=\"a b\""
        );
        assert_eq!(
            line(
                "UPDATE",
                json!({"before": {"id": 1, "note": "x"}, "after": {"id": 1, "note": null}})
            ),
            "T  UPDATE  public.orders  id=1  note: x → NULL"
        );
        assert_eq!(
            line("UPDATE", json!({"before": {"id": 1}, "after": {"id": 2, "note": "x"}})),
            "T  UPDATE  public.orders  id: 1 → 2  note=x"
        );
        assert_eq!(
            line("DELETE", json!({"before": {"id": 2}, "key_change": {"id": 3}})),
            "T  DELETE  public.orders  id=2  (key_change {\"id\":3})"
        );
    }

    #[test]
    fn non_row_records_are_shown_with_control_characters_escaped() {
        let mut lines = lines();
        let schema = json!({"$schema": "http://json-schema.org/draft-04/schema#", "id": "x"});
        assert_eq!(lines.line(&schema), None);
        let gap = json!({"op_type": "GAP", "what": "lost\u{1b}[2J"});
        assert_eq!(lines.line(&gap).unwrap(), "-- GAP: lost\\u{1b}[2J");
        let renamed = json!({"operation": "INSERT", "pos": "p"});
        assert_eq!(lines.line(&renamed).unwrap(), r#"{"operation":"INSERT","pos":"p"}"#);
    }
}
