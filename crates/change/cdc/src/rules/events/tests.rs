use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{LogRecord, TopicPartition};
use serde_json::{Value, json};

use super::simple::tests::description;
use super::{FirstRows, When, is_event};
use crate::decode::ChangeEvent;
use crate::rules::lineage::{Aliases, DescribedTable};

/// Returns a record of the table `s.orders`.
fn record(offset: i64, mut envelope: Value) -> LogRecord {
    envelope["source"] = json!({"schema": "s", "table": "orders"});
    let hw = r#"{"v":1,"g":"07","lane":"pg","pos":"1","i":0,"tv":1}"#;
    LogRecord {
        from: TopicPartition::new("shop", 0),
        offset,
        timestamp: 0,
        key: Some(r#"{"id":1}"#.into()),
        value: Some(envelope.to_string().into()),
        headers: vec![("hw".to_owned(), hw.into())],
    }
}

fn decode(record: &LogRecord) -> ChangeEvent<'_> {
    let LogRecord { offset, key, value, headers, .. } = record;
    ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers).unwrap()
}

fn when(table: &str, text: &str) -> Result<When, String> {
    When::parse(&json!({ table: text }).to_string())
}

#[test]
fn a_trigger_selects_operations_and_changed_columns() {
    let old = json!({"id": 1, "status": "new", "note": "a"});
    let paid = json!({"op": "u", "before": old, "after": {"id": 1, "status": "paid", "note": "a"}});
    let noted = json!({"op": "u", "before": old, "after": {"id": 1, "status": "new", "note": "b"}});
    let unlogged = json!({"op": "u", "before": null, "after": old});
    let insert = json!({"op": "c", "after": old});
    let delete = json!({"op": "d", "before": old});
    let read = json!({"op": "r", "after": old});
    let records = [insert, paid, noted, unlogged, delete, read].map(|it| record(0, it));

    for (table, text, expected) in [
        ("orders", "insert, update of status", [true, true, false, true, false, true]),
        ("S.ORDERS", "UPDATE OF id, \"note\" OR DELETE", [false, false, true, true, true, true]),
        ("orders", "update", [false, true, true, true, false, true]),
        ("other.orders", "truncate", [true; 6]),
        ("ders", "truncate", [true; 6]),
    ] {
        let when = when(table, text).unwrap();
        let shown = records.each_ref().map(|record| when.show(&decode(record), None));
        assert_eq!(shown, expected, "{table}: {text}");
    }
}

#[test]
fn a_mistaken_trigger_names_its_cause() {
    for (table, text, cause) in [
        ("t", "", "missing"),
        ("t", "insert,", "missing"),
        ("t", "inserted", "inserted is not an operation"),
        ("t", "update of", "not an operation"),
        ("t", "delete of a", "not an operation"),
        ("t", "update, update of a", "repeated"),
        ("t", "update of \"a", "not closed"),
        ("*", "insert", "wildcard"),
    ] {
        let error = when(table, text).unwrap_err();
        assert!(error.contains(cause), "{text}: {error}");
    }
    assert!(When::parse(r#"{"t": "insert", "s.T": "delete"}"#).unwrap_err().contains("same table"));
}

#[test]
fn a_partition_that_is_described_without_columns_lacks_none() {
    let when = when("orders", "update of status").unwrap();
    for (columns, findings) in [(&[("id", "integer")][..], 1), (&[], 0)] {
        let description = Arc::new(description(columns));
        let aliases = Aliases {
            parents: vec!["s.orders".to_owned()],
            description: Some(Arc::clone(&description)),
            ..Aliases::default()
        };
        let partition = DescribedTable { description, aliases };
        assert_eq!(when.findings(&[partition], &|_| false).len(), findings);
    }
}

#[test]
fn a_repair_is_no_event() {
    let mut delete = record(0, json!({"op": "d", "before": {"id": 1}}));
    assert!(is_event(&delete, &decode(&delete)));
    delete.headers.push(("hw.repair".to_owned(), "sink".into()));
    assert!(!is_event(&delete, &decode(&delete)));
}

#[test]
fn only_the_first_snapshot_is_admitted_also_after_a_restart() {
    let operations = ["snapshot_begin", "r", "snapshot_end", "snapshot_begin", "r", "snapshot_end"];
    let mut first_rows = FirstRows::default();
    for _run in 0..2 {
        let mut admitted = Vec::new();
        for (offset, operation) in (0..).zip(operations) {
            let record = record(offset, json!({"op": operation, "after": {"id": 1}}));
            if first_rows.admits(&record, &decode(&record)) {
                admitted.push(offset);
            }
        }
        assert_eq!(admitted, [1]);
        first_rows = FirstRows::recall(&first_rows.stored().collect::<BTreeSet<_>>());
    }
}

#[test]
fn a_change_does_not_end_a_first_snapshot_whose_begin_mark_was_missed() {
    let operations = ["r", "c", "r", "snapshot_end", "snapshot_begin", "r"];
    let mut first_rows = FirstRows::default();
    for (offset, operation) in (0..).zip(operations) {
        let record = record(offset, json!({"op": operation, "after": {"id": 1}}));
        let is_admitted = first_rows.admits(&record, &decode(&record));
        assert_eq!(is_admitted, matches!(offset, 0 | 2), "{offset}");
    }
}

#[test]
fn a_gap_in_the_first_snapshot_is_admitted_again_after_a_restart() {
    let operations = ["snapshot_begin", "gap", "snapshot_end", "snapshot_begin", "gap"];
    let mut first_rows = FirstRows::default();
    for _run in 0..2 {
        for (offset, operation) in (0..).zip(operations) {
            let record = record(offset, json!({"op": operation}));
            assert_eq!(first_rows.admits(&record, &decode(&record)), offset == 1, "{offset}");
        }
        first_rows = FirstRows::recall(&first_rows.stored().collect::<BTreeSet<_>>());
    }
}

#[test]
fn a_migration_repeats_no_row_of_a_table_that_began_without_a_snapshot() {
    let mut first_rows = FirstRows::default();
    for (offset, operation) in (0..).zip(["c", "snapshot_begin", "r", "snapshot_end"]) {
        let record = record(offset, json!({"op": operation, "after": {"id": 1}}));
        assert!(!first_rows.admits(&record, &decode(&record)), "{operation}");
    }
}
