//! Finds the values that a change's new row lacks. No I/O.

use std::collections::{BTreeSet, HashMap};

use highwater_cdc::decode::{ChangeEvent, Image, Operation};

/// The end of every source's default placeholder.
const PLACEHOLDER_END: &str = "_unavailable_value\"";

/// Returns the columns that `hw.states` lists for the new row. The header also lists the required
/// columns that only the old row lacks, once for each row that lacks them.
pub(in crate::encode) fn listed_columns<'a>(change: &'a ChangeEvent<'_>) -> Vec<&'a str> {
    let states = &change.states;
    if states.is_empty() {
        return Vec::new();
    }

    let listed: Vec<_> =
        states.unchanged.iter().chain(&states.unavailable).map(String::as_str).collect();
    let before = change.envelope.before.and_then(Image::parse);
    let after = change.envelope.after.and_then(Image::parse);
    // A column that is listed once concerns the old row if that has a filler, and the new row has a real value.
    let is_only_of_old_row = |column: &str| {
        let old = before.as_ref().and_then(|row| row.value(column));
        let new = after.as_ref().and_then(|row| row.value(column));
        listed.iter().filter(|other| **other == column).count() == 1
            && states.unavailable.iter().any(|other| other == column)
            && old.is_some_and(|filler| filler != "null")
            && new.is_some_and(|value| !value.ends_with(PLACEHOLDER_END))
    };

    let mut columns = Vec::new();
    for column in listed.iter().copied() {
        if !is_only_of_old_row(column) && !columns.contains(&column) {
            columns.push(column);
        }
    }
    columns
}

/// Notices the rows that replace a document without all of its values.
#[derive(Default)]
pub(in crate::encode) struct PartialRows {
    tables: HashMap<String, SeenColumns>,
}

/// The columns that the rows of a table's version have had. A record of Oracle does not list the
/// columns that supplemental logging leaves out, so only an earlier row reveals them.
#[derive(Default)]
struct SeenColumns {
    version: Option<u32>,
    names: BTreeSet<String>,
}

impl PartialRows {
    /// Lists the columns that a row lacks, if there are any. `is_sent` is false for a column that a
    /// mask removes.
    pub(in crate::encode) fn omitted(
        &mut self,
        change: &ChangeEvent<'_>,
        is_sent: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let table = change.qualified_table()?;
        if !matches!(
            change.operation,
            Operation::Insert | Operation::Update | Operation::SnapshotRow
        ) {
            return None;
        }

        let row = Image::parse(change.envelope.after?)?;

        let seen = self.tables.entry(table.to_owned()).or_default();
        if seen.version != change.hw.table_version {
            *seen = SeenColumns { version: change.hw.table_version, names: BTreeSet::new() };
        }

        for (name, _) in &row.0 {
            if !seen.names.contains(&**name) {
                seen.names.insert(name.to_string());
            }
        }

        let mut omitted = BTreeSet::from_iter(listed_columns(change));
        // An update also omits the columns that earlier rows had and this one lacks.
        if change.operation == Operation::Update && row.0.len() < seen.names.len() {
            let names = seen.names.iter().map(String::as_str);
            omitted.extend(names.filter(|name| row.value(name).is_none()));
        }

        omitted.retain(|column| is_sent(column));
        (!omitted.is_empty()).then(|| Vec::from_iter(omitted).join(", "))
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::{LogRecord, STATES_HEADER};
    use serde_json::{Value, json};

    use super::*;
    use crate::encode::decode;
    use crate::encode::tests::change_record;

    fn record(operation: &str, before: &Value, after: &Value, states: &Value) -> LogRecord {
        let mut record = change_record(json!({"op": operation, "before": before, "after": after}));
        record.headers.push((STATES_HEADER.to_owned(), states.to_string().into()));
        record
    }

    #[test]
    fn a_value_that_only_the_old_row_lacks_is_not_omitted() {
        let key = json!({"id": 1});
        let filler = json!({"id": 1, "v": ""});
        let whole = json!({"id": 1, "v": "new"});
        let marked = json!({"id": 1, "v": "__cdc_unavailable_value"});
        for (before, after, states, is_omitted) in [
            (&filler, &whole, json!({"unavailable": ["v"]}), false),
            (&filler, &whole, json!({"unavailable": ["v", "v"]}), true),
            (&filler, &whole, json!({"unavailable": ["v"], "unchanged": ["v"]}), true),
            (&filler, &marked, json!({"unavailable": ["v"]}), true),
            (&filler, &key, json!({"unavailable": ["v"]}), true),
            (&key, &whole, json!({"unavailable": ["v"]}), true),
            (&Value::Null, &whole, json!({"unchanged": ["v"]}), true),
        ] {
            let update = record("u", before, after, &states);
            let change = decode(&update).unwrap();
            assert_eq!(listed_columns(&change) == ["v"], is_omitted, "{before} {after} {states}");
        }
    }

    #[test]
    fn a_partial_row_is_found_unless_a_mask_removes_its_column() {
        let key = json!({"id": 1});
        let whole = record("r", &Value::Null, &json!({"id": 1, "v": "long"}), &json!({}));
        for (operation, states) in [
            ("u", json!({"unchanged": ["v"]})),
            ("c", json!({"unavailable": ["v"]})),
            ("u", json!({})),
        ] {
            let partial = record(operation, &Value::Null, &key, &states);
            let partial = decode(&partial).unwrap();
            let mut rows = PartialRows::default();

            assert_eq!(rows.omitted(&decode(&whole).unwrap(), |_| true), None);
            assert_eq!(rows.omitted(&partial, |column| column != "v"), None);
            assert_eq!(rows.omitted(&partial, |_| true).as_deref(), Some("v"), "{states}");
        }
    }
}
