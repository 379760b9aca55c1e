//! Turns a change of a table into the change of its selected rows, for `mode: copy`. No I/O.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use highwater_cdc::baseline::is_baseline;
use highwater_cdc::decode::{ChangeEvent, Image, Operation, key_columns};
use highwater_cdc::rules::{Aliases, Rules};
use highwater_connector::{ColumnStates, LogRecord, STATES_HEADER};
use serde_json::value::RawValue;

use super::new_columns::NewColumns;
use crate::encode::rewrite::object;
use crate::encode::{decode, row};
use crate::message::payload;

/// The result of applying the rules to a record.
#[derive(PartialEq, Eq, Debug)]
pub(in crate::encode) enum Selected {
    Nothing,
    Record,
    /// Another record at the same offset, such as the delete of a row that no longer matches the rules.
    Replacement(LogRecord),
}

impl From<bool> for Selected {
    fn from(is_selected: bool) -> Self {
        if is_selected { Self::Record } else { Self::Nothing }
    }
}

impl Selected {
    /// Returns true if the update `change` reaches the receiver as a row that lacks values.
    pub(in crate::encode) fn is_partial_update(&self, change: &ChangeEvent<'_>) -> bool {
        let is_partial =
            |sent: &ChangeEvent<'_>| sent.operation != Operation::Delete && !sent.states.is_empty();
        match self {
            _ if change.operation != Operation::Update => false,
            Self::Nothing => false,
            Self::Record => is_partial(change),
            Self::Replacement(record) => decode(record).is_some_and(|sent| is_partial(&sent)),
        }
    }
}

/// Applies rules so that the receiver has exactly the rows that they select.
#[derive(Default)]
pub(in crate::encode) struct Selection {
    /// For each table that has had a snapshot mark, whether its first snapshot is still open.
    in_first_snapshot: HashMap<String, bool>,
    /// The tables whose open snapshot began with a mark that the rules selected.
    emptied: HashSet<String>,
    pub(in crate::encode) new_columns: NewColumns,
}

impl Selection {
    /// Returns true for a snapshot's row that the receiver may have from before.
    pub(in crate::encode) fn is_reread(
        &self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> bool {
        change.operation == Operation::SnapshotRow
            && !is_baseline(&record.headers)
            && !self.is_first(change)
    }

    /// Returns true if the table's open snapshot is the first that the receiver gets.
    pub(in crate::encode) fn is_first(&self, change: &ChangeEvent<'_>) -> bool {
        let table = change.qualified_table().unwrap_or_default();
        self.in_first_snapshot.get(table) == Some(&true)
    }

    /// Returns true if a receiver that gets snapshot marks has emptied the table for the open snapshot.
    pub(in crate::encode) fn is_emptied(&self, change: &ChangeEvent<'_>) -> bool {
        change.qualified_table().is_some_and(|table| self.emptied.contains(table))
    }

    /// Decides what the receiver gets for a record. `is_resumed` is true if an earlier run may have sent rows.
    pub(in crate::encode) fn select(
        &mut self,
        rules: &Rules,
        (record, change): (&LogRecord, &ChangeEvent<'_>),
        aliases: Option<&Aliases>,
        is_resumed: bool,
    ) -> Selected {
        let is_shown = rules.show(change, aliases);
        let Some(table) = change.qualified_table() else { return is_shown.into() };
        self.new_columns.note(table, change);
        match change.operation {
            Operation::SnapshotBegin | Operation::SnapshotEnd => {
                let is_first = change.operation == Operation::SnapshotBegin
                    && !is_resumed
                    && !self.in_first_snapshot.contains_key(table);
                self.in_first_snapshot.insert(table.to_owned(), is_first);

                if change.operation == Operation::SnapshotBegin && is_shown {
                    self.emptied.insert(table.to_owned());
                } else {
                    self.emptied.remove(table);
                }
                is_shown.into()
            }
            // A reread row that does not match is deleted at the receiver. A migration can make a row stop matching
            // without an update, and a replay reads a row whose update never arrived.
            Operation::SnapshotRow
                if !is_shown
                    && self.is_reread(record, change)
                    && rules.selects_table(table, aliases) =>
            {
                let key = change.key.and_then(key_columns).map(RawValue::get);
                let delete = key.and_then(|key| with_rows(record, "d", Some(key), None));
                delete.map_or(Selected::Nothing, Selected::Replacement)
            }
            Operation::Update if is_shown => {
                select_update(rules, record, change, aliases).unwrap_or(Selected::Record)
            }
            _ => is_shown.into(),
        }
    }
}

/// Tests the old and the new row separately. Returns `None` if the update lacks them.
fn select_update(
    rules: &Rules,
    record: &LogRecord,
    change: &ChangeEvent<'_>,
    aliases: Option<&Aliases>,
) -> Option<Selected> {
    if !rules.filters_values() && change.states.unchanged.is_empty() {
        return Some(Selected::Record);
    }

    let before = change.envelope.before.map(RawValue::get);
    let (after, states) = completed_row(change)?;
    let with_states = |mut record: LogRecord| {
        record.headers.retain(|(name, _)| name != STATES_HEADER);
        if !states.is_empty() {
            record.headers.push((STATES_HEADER.to_owned(), states.encode().into()));
        }
        record
    };

    // Express the update as a delete of the old row and an insert of the new one, and test each.
    let insert = with_states(with_rows(record, "c", None, Some(&after))?);
    let old = before.or_else(|| change.key.and_then(key_columns).map(RawValue::get))?;
    let mut delete = with_states(with_rows(record, "d", Some(old), None)?);
    if let Some(old_key) = row::old_key(change) {
        delete.key = Some(old_key.into());
    }

    // A row that a rule cannot test counts as selected, so at worst an absent row is deleted.
    let is_selected = |record| decode(record).map(|change| rules.show(&change, aliases));
    Some(match (is_selected(&delete)?, is_selected(&insert)?) {
        (false, false) => Selected::Nothing,
        (true, false) => Selected::Replacement(delete),
        (false, true) => Selected::Replacement(insert),
        (true, true) if states == change.states => Selected::Record,
        (true, true) => {
            Selected::Replacement(with_states(with_rows(record, "u", before, Some(&after))?))
        }
    })
}

/// Returns an update's new row with the unchanged values that its old row has, and the columns that
/// it still lacks. The receiver does not have those values if the row has just become selected.
fn completed_row(change: &ChangeEvent<'_>) -> Option<(String, ColumnStates)> {
    let Image(mut columns) = Image::parse(change.envelope.after?)?;
    let before = change.envelope.before.and_then(Image::parse);
    let mut states = change.states.clone();
    for (name, old) in before.into_iter().flat_map(|Image(columns)| columns) {
        let Some(index) = states.unchanged.iter().position(|column| *column == name) else {
            continue;
        };
        match columns.iter_mut().find(|(own, _)| *own == name) {
            // An old row that has only its key can have NULL in the other columns.
            _ if old == "null" => continue,
            // Equal values are both placeholders.
            Some((_, new)) if *new == old => continue,
            Some((_, new)) => *new = old,
            None => columns.push((name, old)),
        }
        states.unchanged.remove(index);
    }
    Some((object(columns.iter().map(|(name, json)| (&**name, *json))), states))
}

/// Returns the record with another operation and other rows.
fn with_rows(
    record: &LogRecord,
    operation: &str,
    before: Option<&str>,
    after: Option<&str>,
) -> Option<LogRecord> {
    let Image(members) = serde_json::from_str(payload(record.value.as_deref()?)?).ok()?;
    let operation = format!("\"{operation}\"");
    let rows = [("before", before.unwrap_or("null")), ("after", after.unwrap_or("null"))];
    let others = members.iter().filter_map(|(name, json)| match &**name {
        "before" | "after" => None,
        "op" => Some(("op", operation.as_str())),
        name => Some((name, *json)),
    });
    let value = Bytes::from(object(rows.into_iter().chain(others)));
    Some(LogRecord { value: Some(value), ..record.clone() })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::encode::tests::change_record;

    /// Returns the key and the envelope that the receiver gets.
    fn sent(selection: &mut Selection, filter: &Value, record: &LogRecord) -> Option<Value> {
        let rules = Rules::from_json(&json!([{"action": "include", "filter": filter}])).unwrap();
        let change = decode(record).unwrap();
        let sent = match selection.select(&rules, (record, &change), None, false) {
            Selected::Nothing => return None,
            Selected::Record => record.clone(),
            Selected::Replacement(other) => other,
        };
        let unchanged = decode(&sent).unwrap().states.unchanged;
        let [key, value] = [&sent.key, &sent.value]
            .map(|part| serde_json::from_slice::<Value>(part.as_ref().unwrap()).unwrap());
        Some(json!([value["op"], key["id"], value["before"], value["after"], unchanged]))
    }

    #[test]
    fn an_update_deletes_a_row_that_leaves_the_rules_and_inserts_one_that_enters() {
        let row = |id: u8, state: &str| json!({"id": id, "state": state});
        let [on, off] = ["on", "off"].map(|state| row(1, state));
        for filter in
            [json!({"where": {"state": {"eq": "on"}}}), json!({"columnValues": {"state": ["on"]}})]
        {
            for (before, after, expected) in [
                (&on, &on, Some(json!(["u", 1, on, on, []]))),
                (&on, &off, Some(json!(["d", 1, on, null, []]))),
                (&off, &on, Some(json!(["c", 1, null, on, []]))),
                (&off, &off, None),
                (&Value::Null, &off, Some(json!(["d", 1, {"id": 1}, null, []]))),
                (&row(7, "on"), &off, Some(json!(["d", 7, row(7, "on"), null, []]))),
            ] {
                let update = change_record(json!({"op": "u", "before": before, "after": after}));
                assert_eq!(sent(&mut Selection::default(), &filter, &update), expected);
            }
        }
    }

    #[test]
    fn a_row_that_enters_has_its_unchanged_large_values() {
        let row = |state: &str, text: Option<&str>| json!({"id": 1, "state": state, "text": text});
        let marked = row("on", Some("?"));
        let omitted = json!({"id": 1, "state": "on"});
        let whole = json!(["c", 1, null, row("on", Some("long")), []]);
        let partial = json!(["c", 1, null, marked, ["text"]]);
        for (old, after, expected) in [
            (Some("long"), &marked, &whole),
            (Some("long"), &omitted, &whole),
            (None, &marked, &partial),
        ] {
            let mut update =
                change_record(json!({"op": "u", "before": row("off", old), "after": after}));
            let states = ColumnStates { unchanged: vec!["text".into()], ..ColumnStates::default() };
            update.headers.push((STATES_HEADER.to_owned(), states.encode().into()));
            let filter = json!({"where": {"state": {"eq": "on"}}});
            assert_eq!(sent(&mut Selection::default(), &filter, &update).as_ref(), Some(expected));
        }
    }

    #[test]
    fn only_a_second_read_deletes_the_rows_that_are_not_selected() {
        let read = change_record(json!({"op": "r", "after": {"id": 1, "state": "off"}}));
        let filter = json!({"where": {"state": {"eq": "on"}}});
        let mut selection = Selection::default();
        for expected in [None, Some(json!(["d", 1, {"id": 1}, null, []]))] {
            sent(&mut selection, &filter, &change_record(json!({"op": "snapshot_begin"})));
            assert_eq!(sent(&mut selection, &filter, &read), expected);
            sent(&mut selection, &filter, &change_record(json!({"op": "snapshot_end"})));
        }
        assert_eq!(sent(&mut selection, &json!({"objectNames": ["s.other"]}), &read), None);
    }
}
