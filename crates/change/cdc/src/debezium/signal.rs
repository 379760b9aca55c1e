//! Debezium's signals, from its signal table or its signal topic.

use serde::Deserialize;
use serde_json::Value;

use super::overrides::select;
use crate::filter::Patterns;
use crate::snapshot::check_condition;

/// The longest signal, in bytes.
const MAX_BYTES: usize = 1 << 20;

/// The action that a Debezium signal requests. Its table patterns are matched against
/// `schema.table`.
#[derive(Clone, Debug)]
pub enum Action {
    /// Take a snapshot of the matching tables while changes continue to stream.
    Snapshot {
        /// The table patterns as the user wrote them in the signal.
        names: Vec<String>,
        /// The tables to read.
        tables: Patterns,
        /// SQL conditions that limit the rows to read, each with a table pattern. A table uses the
        /// first condition whose pattern matches it.
        conditions: Vec<(Patterns, String)>,
    },
    /// Cancel the snapshots of these tables, or all if there are no patterns.
    Stop(Patterns),
    /// Pause the snapshots.
    Pause,
    /// Resume the snapshots.
    Resume,
    /// Log this message.
    Log(String),
    /// Do nothing. The signal is a watermark that Debezium wrote to the signal table for its own
    /// incremental snapshots.
    None,
}

/// A parsed Debezium signal, which is a user's command to a running connector.
#[derive(Clone, Debug)]
pub struct Signal {
    /// The id that the sender gave the signal. Notifications about the signal include it.
    pub id: String,
    /// The action, or the reason that the signal is ignored.
    pub action: Result<Action, String>,
}

/// The `data` of a signal. Unknown members are rejected, because a misspelled one would select the
/// wrong rows.
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct Data {
    data_collections: Vec<String>,
    #[serde(rename = "type")]
    kind: String,
    additional_conditions: Vec<Condition>,
    additional_condition: Option<String>,
    /// Debezium's `surrogate-key` option. It is ignored, because snapshots always read in the order
    /// of the table's own key.
    #[serde(rename = "surrogate-key")]
    _surrogate_key: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Condition {
    data_collection: String,
    filter: String,
}

impl Signal {
    /// Parses a signal from the `id`, `type` and `data` columns of a row in Debezium's signal
    /// table.
    pub fn of_row(id: &str, kind: &str, data: &str) -> Self {
        let data =
            if data.trim().is_empty() { Ok(Value::Null) } else { parse_json(data.as_bytes()) };
        Self { id: id.to_owned(), action: data.and_then(|data| parse_action(kind, data)) }
    }

    /// Parses a signal from the JSON value of a record in Debezium's signal topic.
    pub fn of_record(value: &[u8]) -> Self {
        let mut signal = match parse_json(value) {
            Ok(Value::Object(signal)) => Value::Object(signal),
            other => {
                let reason = other.err().unwrap_or_else(|| "it is not a JSON object".to_owned());
                return Self { id: String::new(), action: Err(reason) };
            }
        };
        let data = signal["data"].take();
        let text = |name: &str| signal[name].as_str().unwrap_or_default();
        Self { id: text("id").to_owned(), action: parse_action(text("type"), data) }
    }
}

fn parse_json(bytes: &[u8]) -> Result<Value, String> {
    match bytes.len() {
        ..=MAX_BYTES => {
            serde_json::from_slice(bytes).map_err(|error| format!("it is not JSON: {error}"))
        }
        _ => Err(format!("it is longer than {MAX_BYTES} bytes")),
    }
}

fn parse_action(kind: &str, data: Value) -> Result<Action, String> {
    let parse = |data: Value| {
        let data = Option::<Data>::deserialize(data)
            .map_err(|error| format!("its data is invalid: {error}"));
        data.map(Option::unwrap_or_default)
    };
    match kind.trim() {
        "execute-snapshot" => snapshot(parse(data)?),
        "stop-snapshot" => tables(&parse(data)?.data_collections).map(Action::Stop),
        "pause-snapshot" => Ok(Action::Pause),
        "resume-snapshot" => Ok(Action::Resume),
        "log" => Ok(Action::Log(data["message"].as_str().unwrap_or_default().to_owned())),
        "snapshot-window-open" | "snapshot-window-close" => Ok(Action::None),
        _ => Err("its type must be execute-snapshot, stop-snapshot, pause-snapshot, resume-snapshot or log".to_owned()),
    }
}

/// Compiles table patterns. Names may be quoted, as in `"public"."My.Table"`.
fn tables(names: &[String]) -> Result<Patterns, String> {
    let names: Vec<String> = names.iter().map(|name| name.trim().replace('"', "")).collect();
    Patterns::new(&names, false).map_err(|error| format!("a data collection is invalid: {error}"))
}

fn snapshot(data: Data) -> Result<Action, String> {
    if data.data_collections.is_empty() {
        return Err("data-collections is empty".to_owned());
    }

    let for_all =
        data.additional_condition.map(|filter| Condition { data_collection: ".*".into(), filter });
    let mut conditions = Vec::new();
    for Condition { data_collection, filter } in
        data.additional_conditions.into_iter().chain(for_all)
    {
        // The filter of a blocking snapshot is a whole statement.
        let condition = if data.kind.eq_ignore_ascii_case("blocking") {
            select(&filter).map(|(_, condition)| condition)
        } else {
            check_condition(&filter).map(|()| Some(filter)).map_err(str::to_owned)
        };
        if let Some(condition) = condition.map_err(|fault| format!("a filter {fault}"))? {
            conditions.push((tables(&[data_collection])?, condition));
        }
    }

    Ok(Action::Snapshot {
        tables: tables(&data.data_collections)?,
        names: data.data_collections,
        conditions,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_has_its_tables_and_conditions() {
        let signal = Signal::of_record(
            br#"{"id":"a","type":"execute-snapshot","data":{"type":"BLOCKING","data-collections":["s.t.*"],
            "additional-conditions":[{"data-collection":"s.t1","filter":"SELECT * FROM s.t1 WHERE id > 1"}]}}"#,
        );
        let Ok(Action::Snapshot { tables, conditions, .. }) = signal.action else {
            panic!("{signal:?}")
        };
        assert!(tables.matches("s.t2") && !tables.matches("s.u") && signal.id == "a");
        assert!(conditions[0].0.matches("s.t1") && conditions[0].1 == "id > 1");
    }

    #[test]
    fn malformed_signals_are_ignored() {
        for data in [
            "",
            "[1]",
            r#"{"data-collections":["("]}"#,
            r#"{"data-collections":["s.t"],"additional-conditon":"id > 1"}"#,
            r#"{"data-collections":["s.t"],"additional-condition":"true); DROP TABLE t; --"}"#,
        ] {
            assert!(Signal::of_row("a", "execute-snapshot", data).action.is_err(), "{data}");
        }
        for value in ["", "7", "[]", "{}"] {
            assert!(Signal::of_record(value.as_bytes()).action.is_err());
        }
    }
}
