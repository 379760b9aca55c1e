//! The rows that an operator has allowed a source to skip (rule R5), and the IDs that name them.
//!
//! The list is part of the connector's configuration. It is therefore durable, reaches every server,
//! and restarts the task when it changes.

use std::fmt::{self, Write as _};

use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{ConfigKey, Hw, Importance, KeyType, Problem, advice};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// The configuration key that lists the undeliverable rows that a source may skip.
pub const SKIP_ROWS: &str = "errors.skip.rows";

/// The definition of [`SKIP_ROWS`].
pub const KEY: ConfigKey = ConfigKey::new(
    SKIP_ROWS,
    KeyType::String,
    Some(""),
    Importance::Low,
    "Rows that are skipped if they cannot be delivered, as a JSON array of at most 1000 objects with `row` \
     and `reason`. `highwater connector skip` maintains it.",
);

const MAX_ROWS: usize = 1_000;

/// The maximum size of an operator's reason for skipping a row. The reason is written into a
/// record, which must fit even the smallest record size limit.
const MAX_REASON_BYTES: usize = 200;

const ID_BYTES: usize = 8;

/// The identity of an undeliverable row. It is the same after every restart.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RowId(String);

/// Hashes text as it is formatted, so that a large row is not copied.
struct Digester(Sha256);

impl fmt::Write for Digester {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.update(text);
        Ok(())
    }
}

impl RowId {
    /// Computes the ID of an undeliverable row by hashing its table, its key and `place`. `place`
    /// is the change's log position and event index.
    ///
    /// A snapshot row has no `place`, because its position differs at each attempt. Its `values`
    /// are hashed instead, because a record key need not be unique.
    pub fn new<V: fmt::Debug>(
        place: Option<(&str, u64)>,
        (table, key): (&str, Option<&[u8]>),
        values: impl FnOnce() -> V,
    ) -> Self {
        let mut digest = Digester(Sha256::new());
        let values = place.is_none().then(values);
        // A digest accepts all text.
        let _ = write!(digest, "{:?}", (place, table, key, values));
        Self(base16ct::lower::encode_string(&digest.0.finalize()[..ID_BYTES]))
    }

    /// Computes the ID of an undeliverable row from its encoded record in `topic`.
    pub fn of_record(hw: &Hw, topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        let is_change = hw.lane.is_some() || hw.repeats_from_us.is_some();
        let json: Value = serde_json::from_slice(value.unwrap_or_default()).unwrap_or_default();
        let envelope = match json.get("payload") {
            Some(payload) if json.get("schema").is_some() => payload,
            _ => &json,
        };
        let [database, schema, table] = ["db", "schema", "table"].map(|it| &envelope["source"][it]);

        // Only `after` is hashed, because the rest of an envelope has the time of the attempt.
        // A value without that member is hashed whole, but only if the record has no key.
        let whole_value = if key.is_none() { value } else { None };
        let values = || envelope.get("after").map(Value::to_string).ok_or(whole_value);
        let place = is_change.then_some((hw.position.as_str(), hw.index));
        Self::new(place, (&format!("{topic} {database} {schema} {table}"), key), values)
    }

    /// Returns advice for an error message: the command with which an operator can skip this row.
    ///
    /// The ID in the text is marked as sensitive row data, because it could be used to confirm a
    /// guess of the row's key.
    pub fn remedy(&self, code: &str) -> Advice {
        let reason = format!("stopped the task with {code}");
        advice!("to skip only this row: {}", Action::Skip { row: self.0.clone(), reason })
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SkipEntry {
    row: RowId,
    reason: String,
}

impl SkipEntry {
    fn check(&self) -> Result<(), String> {
        let Self { row: RowId(id), reason } = self;
        if id.len() != 2 * ID_BYTES || !id.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        {
            return Err(
                "a row ID must be the 16 hexadecimal digits from the task's error".to_owned()
            );
        }
        let is_line = !reason.trim().is_empty() && !reason.chars().any(char::is_control);
        if !is_line || reason.len() > MAX_REASON_BYTES {
            return Err(format!("a reason must be one line of 1 to {MAX_REASON_BYTES} bytes"));
        }
        Ok(())
    }
}

/// The rows that an operator has allowed the source to skip, oldest first. It is the parsed value
/// of [`SKIP_ROWS`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SkipList(Vec<SkipEntry>);

impl SkipList {
    /// Parses the JSON value of the [`SKIP_ROWS`] setting.
    ///
    /// # Errors
    /// If it is not a JSON array of valid entries, or has too many.
    pub fn parse(text: &str) -> Result<Self, Problem> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }

        let entries = serde_json::from_str::<Vec<SkipEntry>>(text).ok();
        let entries = entries.filter(|it| it.len() <= MAX_ROWS).ok_or_else(|| {
            let form = r#"{"row": ID, "reason": TEXT}"#;
            Problem::new(SKIP_ROWS, format!("must be a JSON array of at most {MAX_ROWS} {form}"))
        })?;

        let checked = entries.iter().try_for_each(SkipEntry::check);
        checked.map_err(|rule| Problem::new(SKIP_ROWS, format!("is invalid: {rule}")))?;
        Ok(Self(entries))
    }

    /// Returns true if no row may be skipped.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the operator's reason for skipping `row`, formatted to be appended to an error
    /// message. Returns `None` if the row is not in the list.
    pub fn note(&self, row: &RowId) -> Option<String> {
        let entry = self.0.iter().find(|entry| entry.row == *row)?;
        Some(format!("; the operator's reason: {}", entry.reason))
    }

    /// Adds a row to the skip list, and drops the oldest entry if the list is full. Returns false
    /// if the row was already listed.
    ///
    /// # Errors
    /// A message if the ID or the reason is invalid.
    pub fn add(&mut self, row: &str, reason: &str) -> Result<bool, String> {
        let entry = SkipEntry { row: RowId(row.to_owned()), reason: reason.to_owned() };
        entry.check()?;
        if self.note(&entry.row).is_some() {
            return Ok(false);
        }
        self.0.push(entry);
        self.0.drain(..self.0.len().saturating_sub(MAX_ROWS));
        Ok(true)
    }

    /// Serializes the list as JSON, for use as the value of the [`SKIP_ROWS`] setting.
    pub fn text(&self) -> String {
        // Strings always serialise. The escape keeps a reason from being read as a `${…}` reference.
        serde_json::to_string(&self.0).unwrap_or_default().replace('$', r"\u0024")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(header: &str, key: Option<&str>, value: &str) -> RowId {
        let hw = Hw::decode(format!(r#"{{"v":1,"g":"0",{header}}}"#).as_bytes()).unwrap();
        RowId::of_record(&hw, "shop", key.map(str::as_bytes), Some(value.as_bytes()))
    }

    #[test]
    fn an_id_survives_a_restart_and_names_one_row() {
        let row = |table: &str, after: u8, time: u8| {
            format!(r#"{{"after":{after},"source":{{"table":"{table}"}},"ts_ms":{time}}}"#)
        };
        let first = r#""pos":"a","i":0"#;
        let again = r#""pos":"b","i":5"#;
        for key in [Some("7"), None] {
            assert_eq!(id(first, key, &row("t", 1, 1)), id(again, key, &row("t", 1, 2)));
            assert_ne!(id(first, key, &row("t", 1, 1)), id(first, key, &row("u", 1, 1)));
            assert_ne!(id(first, key, &row("t", 1, 1)), id(first, key, &row("t", 2, 1)));
        }
        let change = |place| id(&format!(r#""lane":"0",{place}"#), Some("7"), "");
        assert_ne!(change(first), change(again));
    }

    #[test]
    fn a_full_list_drops_its_oldest_row() {
        let mut list = SkipList::default();
        for number in 0..=MAX_ROWS {
            assert_eq!(list.add(&format!("{number:016x}"), "${env:HOME}"), Ok(true));
        }
        assert_eq!(list.add("0000000000000001", "again"), Ok(false));
        assert_eq!(list.note(&RowId("0".repeat(16))), None);
        assert!(!list.text().contains("${"));
        assert_eq!(SkipList::parse(&list.text()).unwrap(), list);
    }

    #[test]
    fn malformed_entries_are_rejected() {
        let id = "0123456789abcdef";
        for (row, reason) in [("7", "why"), (id, " "), (id, "a\nb"), (id, &"x".repeat(201))] {
            let text = serde_json::json!([{ "row": row, "reason": reason }]).to_string();
            assert!(SkipList::parse(&text).is_err(), "{text}");
        }
        assert!(SkipList::parse(id).is_err());
    }
}
