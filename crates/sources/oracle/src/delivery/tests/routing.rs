//! Tests of the topic, key and position of each record, including changes that produce several
//! records.

use bytes::Bytes;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_connector::{OtherKey, RecordKind, TableDescription};

use super::*;
use crate::delivery::{DdlEffect, DdlEvent};
use crate::schema::KeySource;
use crate::{Code, RedoAddress, RedoPoint, TableName};

const INSERT: &str = r#"insert into "HR"."EMP"("ID","NAME") values ('1','a')"#;
const RENAME: &str = r#"update "HR"."EMP" set "NAME" = 'b' where "ID" = '1' and "NAME" = 'a'"#;
const REKEY: &str = r#"update "HR"."EMP" set "ID" = '2' where "ID" = '1' and "NAME" = 'b'"#;
const DELETE: &str = r#"delete from "HR"."EMP" where "ID" = '2' and "NAME" = 'b'"#;

fn history() -> Vec<Change> {
    let texts = [
        (Verb::Insert, INSERT),
        (Verb::Update, RENAME),
        (Verb::Update, REKEY),
        (Verb::Delete, DELETE),
    ];
    let bytes = [0x20, 0x30, 0x40, 0x50];
    texts.iter().zip(bytes).map(|((verb, sql), at)| change(*verb, at, sql, vec![])).collect()
}

fn key(id: u32) -> Bytes {
    Bytes::from(format!(r#"{{"ID":{id}}}"#))
}

/// A record's event index, part number, operation, key, other key of a key change, source position
/// and transaction boundary flag.
type Seen = (u64, u32, String, Option<Bytes>, Option<OtherKey>, i64, bool);

fn seen(record: &SourceRecord) -> Seen {
    let hw = record.hw.as_ref().unwrap();
    let op = value(record)["op"].as_str().unwrap_or("-").to_owned();
    let key = record.key.clone();
    let other_key = record.other_key.clone();
    (hw.index, hw.part, op, key, other_key, safe(record), record.boundary)
}

// dbz-2544: a stop between the three records repeats all of them, including the tombstone.
#[test]
fn per_table_key_change_is_three_records_covered_by_one_position() {
    let records = records(per_table(), sample::version(&["ID", "NAME"]), history());
    let new = || Some(OtherKey::New(key(2)));
    let old = || Some(OtherKey::Old(key(1)));
    let op = |op: &str| op.to_owned();
    let expected: [Seen; 7] = [
        (0, 0, op("c"), Some(key(1)), None, 1, false),
        (1, 0, op("u"), Some(key(1)), None, 2, false),
        (2, 0, op("d"), Some(key(1)), new(), 2, false),
        (2, 1, op("-"), Some(key(1)), new(), 2, false),
        (2, 2, op("c"), Some(key(2)), old(), 3, false),
        (3, 0, op("d"), Some(key(2)), None, 3, false),
        (3, 1, op("-"), Some(key(2)), None, 4, true),
    ];
    assert_eq!(records.iter().map(seen).collect::<Vec<_>>(), expected);
    assert!(records.iter().all(|record| &*record.topic == "shop.HR.EMP"));
    assert!(records.iter().all(|record| record.partition.is_none()));
    assert!(records.iter().all(|record| record.hw.as_ref().unwrap().count == Some(4)));
    assert_eq!(member(&records[2], "before"), r#"{"ID":1,"NAME":"b"}"#);
    assert_eq!(member(&records[4], "after"), r#"{"ID":2,"NAME":"b"}"#);
}

#[test]
fn without_tombstones_the_parts_keep_their_numbers() {
    let output = Output { has_tombstones: false, ..per_table() };
    let records = records(output, sample::version(&["ID", "NAME"]), history());
    let places: Vec<_> = records.iter().map(seen).map(|it| (it.0, it.1, it.5, it.6)).collect();
    let expected =
        [(0, 0, 1, false), (1, 0, 2, false), (2, 0, 2, false), (2, 2, 3, false), (3, 0, 4, true)];
    assert_eq!(places, expected);
}

#[test]
fn trail_key_change_is_one_update_without_tombstones() {
    let records = records(trail(), sample::version(&["ID", "NAME"]), history());
    let places: Vec<_> =
        records.iter().map(seen).map(|it| (it.2, it.3, it.4, it.5, it.6)).collect();
    let row = |op: &str, id, safe, boundary| (op.to_owned(), Some(key(id)), None, safe, boundary);
    let expected =
        [row("c", 1, 1, false), row("u", 1, 2, false), row("u", 2, 3, false), row("d", 2, 4, true)];
    assert_eq!(places, expected);
    assert_eq!(member(&records[2], "before"), r#"{"ID":1,"NAME":"b"}"#);
    assert_eq!(member(&records[2], "after"), r#"{"ID":2,"NAME":"b"}"#);
    assert!(records.iter().all(|record| record.partition == Some(0)));
}

#[test]
fn a_key_that_is_set_to_itself_does_not_change() {
    let same = r#"update "HR"."EMP" set "ID" = '1.0', "NAME" = 'x' where "ID" = '1'"#;
    let changes = vec![change(Verb::Update, 0x20, same, vec![])];
    let records = records(per_table(), sample::version(&["ID", "NAME"]), changes);
    assert_eq!(records.iter().map(seen).map(|it| it.2).collect::<Vec<_>>(), ["u"]);
}

#[test]
fn acknowledged_changes_are_counted_but_not_repeated() {
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    let (all, _) = delivered(per_table(), &layouts, committed(history()), 0);
    for (skip, from) in [(0, 0), (1, 1), (2, 2), (3, 5), (4, 7)] {
        let (rest, end) = delivered(per_table(), &layouts, committed(history()), skip);
        end.unwrap();
        let bytes = |records: &[SourceRecord]| -> Vec<_> {
            records.iter().map(|it| (it.key.clone(), it.value.clone(), it.hw.clone())).collect()
        };
        assert_eq!(bytes(&rest), bytes(&all[from..]), "{skip}");
    }
}

#[test]
fn a_change_without_its_key_is_never_delivered() {
    let partial = r#"update "HR"."EMP" set "NAME" = 'x' where "NAME" = 'y'"#;
    let rekey = r#"update "HR"."EMP" set "ID" = '2' where "NAME" = 'y'"#;
    let delete = r#"delete from "HR"."EMP" where "NAME" = 'y'"#;
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    for (verb, sql) in [(Verb::Update, partial), (Verb::Update, rekey), (Verb::Delete, delete)] {
        let changes = || committed(vec![change(verb, 0x20, sql, vec![])]);
        for output in [per_table(), trail()] {
            let error = delivered(output, &layouts, changes(), 0).1.unwrap_err();
            assert_eq!(error.code, Code::Decode);
            assert!(error.remedy.contains("SUPPLEMENTAL"), "{error}");
        }
    }
}

#[test]
fn composite_and_row_id_keys_are_encoded() {
    let keyed = |source, columns: &[&str]| LayoutVersion {
        key: sample::key(source, columns),
        ..sample::version(&["ID", "PART", "NAME"])
    };
    let sql = r#"insert into "HR"."EMP"("ID","PART","NAME") values ('1','2','x')"#;
    let key_of = |version| {
        let changes = vec![change(Verb::Insert, 0x20, sql, vec![])];
        let key = records(per_table(), version, changes).remove(0).key;
        key.map(|key| String::from_utf8(key.to_vec()).unwrap())
    };
    let two = keyed(KeySource::Override, &["NAME", "ID"]);
    assert_eq!(key_of(two).as_deref(), Some(r#"{"NAME":"x","ID":1}"#));
    let row_id = keyed(KeySource::RowId, &[]);
    assert_eq!(key_of(row_id).as_deref(), Some(r#"{"ROWID":"AAAR9zAAHAAAACrAAB"}"#));
    assert_eq!(key_of(keyed(KeySource::None, &[])), None);
    let excluded = LayoutVersion {
        key: sample::key(KeySource::Override, &["SECRET"]),
        ..sample::version(&["ID", "SECRET"])
    };
    let changes = committed(vec![change(Verb::Insert, 0x20, sql, vec![])]);
    let error = delivered(trail(), &sample::layouts(vec![excluded]), changes, 0).1.unwrap_err();
    assert_eq!(error.code, Code::Decode);
    assert!(error.what.contains("SECRET"), "{error}");
}

#[test]
fn headers_give_the_position_of_a_change() {
    let records = records(per_table(), sample::version(&["ID", "NAME"]), history());
    let headers = |record: &SourceRecord| -> Vec<(&str, String)> {
        let text = |value: &Bytes| String::from_utf8(value.to_vec()).unwrap();
        let own = record.headers.iter().filter(|(name, _)| *name != "hw.source");
        own.map(|(name, value)| (*name, text(value))).collect()
    };
    let expected = [
        ("cdc.scn", "4000"),
        ("cdc.commit_scn", "4000"),
        ("cdc.xid", "5.12.614"),
        ("cdc.event_index", "2"),
        ("cdc.event_count", "4"),
        ("cdc.schema_version", "1"),
    ]
    .map(|(name, value)| (name, value.to_owned()));
    // All parts of an event have the same headers, including its tombstone.
    for record in &records[2..5] {
        assert_eq!(headers(record), expected);
    }

    let hw = records[4].hw.as_ref().unwrap();
    assert_eq!(hw.lane.as_deref(), Some("1"));
    assert_eq!(hw.position, "1/00000007.00000008.00f0.00000000");
    assert_eq!((hw.commit_time_us, hw.table_version), (Some(COMMIT_US), Some(1)));
    assert_eq!(hw.xid.as_deref(), Some("5.12.614"));
}

#[test]
fn event_order_is_counted_per_transaction_and_per_table() {
    let other = Arc::new(TableName { table: "DEPT".to_owned(), ..(*sample::table()).clone() });
    let mut changes = vec![
        change(Verb::Insert, 0x20, INSERT, vec![]),
        change(Verb::Insert, 0x30, INSERT, vec![]),
        change(Verb::Insert, 0x40, INSERT, vec![]),
    ];
    changes[1].table = Arc::clone(&other);
    let versions = vec![
        sample::version(&["ID", "NAME"]),
        LayoutVersion { table: (*other).clone(), ..sample::version(&["ID", "NAME"]) },
    ];
    for skip in [0, 2] {
        let layouts = sample::layouts(versions.clone());
        let (records, end) = delivered(per_table(), &layouts, committed(changes.clone()), skip);
        end.unwrap();
        let last = value(records.last().unwrap());
        let expected = r#"{"id":"5.12.614","total_order":3,"data_collection_order":2}"#;
        assert_eq!(last["transaction"].to_string(), expected);
    }
}

#[test]
fn a_version_is_described_once_and_before_its_first_row() {
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    let run = |stored: &[TableDescription]| {
        let mut delivery = Delivery::new(trail(), stored);
        let mut out = Vec::new();
        for _ in 0..2 {
            let mut emission = delivery.begin(committed(history()), 1, positions());
            while delivery.deliver(&mut emission, &layouts, NOW_MS, &mut out).unwrap()
                == Delivered::Partly
            {}
        }
        out
    };
    let out = run(&[]);
    let kinds: Vec<bool> =
        out.iter().map(|record| record.kind == RecordKind::TableDescription).collect();
    assert_eq!(kinds, [true, false, false, false, false, false, false]);
    assert_eq!((&*out[0].topic, safe(&out[0])), ("shop.schema", 1));
    let description: TableDescription = serde_json::from_value(value(&out[0])).unwrap();
    assert_eq!((description.table.as_str(), description.version), ("HR.EMP", 1));
    assert_eq!(description.from_position, "1/00000007.00000008.00f0.00000000");
    assert_eq!(description.from_index, 1);
    assert_eq!(run(&[description]).len(), 6);
}

#[test]
fn only_a_version_that_no_earlier_release_described_is_marked_for_review() {
    let version = sample::version(&["ID", "NAME"]);
    let without_name = version.description(("", 0), |name| name == "NAME");
    let layouts = sample::layouts(vec![version]);

    for (stored, expected) in [(Vec::new(), false), (vec![without_name], true)] {
        let mut delivery = Delivery::new(trail(), &stored);
        let mut emission = delivery.begin(committed(history()), 1, positions());
        let mut out = Vec::new();
        while delivery.deliver(&mut emission, &layouts, NOW_MS, &mut out).unwrap()
            == Delivered::Partly
        {}

        let written: TableDescription = serde_json::from_value(value(&out[0])).unwrap();
        assert_eq!(written.columns.len(), 2);
        assert_eq!(DescribedTypes::precedes_reviews(&written), expected);
    }
}

#[test]
fn commit_without_an_address_has_no_lane() {
    let mut committed = committed(history());
    committed.commit.address = None;
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    let (records, _) = delivered(trail(), &layouts, committed, 0);
    let hw = records[0].hw.as_ref().unwrap();
    assert_eq!((hw.lane.as_deref(), hw.index), (None, 0));
    assert_eq!(hw.position, "1/scn.0000000000000fa0.0:5.12.614");
}

#[test]
fn wrong_change_count_is_reported_as_corruption() {
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    for count in [3, 5] {
        let committed = Committed { count, ..committed(history()) };
        let error = delivered(trail(), &layouts, committed, 0).1.unwrap_err();
        assert_eq!(error.code, Code::Corruption, "{count}");
    }
}

fn ddl(output: Output, effect: DdlEffect) -> Vec<SourceRecord> {
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    let address = RedoAddress { sequence: 7, block: 9, byte: 16, ssn: 1 };
    let ddl = DdlEvent {
        is_inferred: false,
        change: None,
        at: RedoPoint { address: Some(address), ..sample::at(0) },
        transaction: KEY,
        time_us: COMMIT_US,
        user: None,
        table: &sample::table(),
        version: 1,
        effect,
        sql: "alter table \"HR\".\"EMP\" add (note varchar2(9))",
    };
    let mut out = Vec::new();
    let mut delivery = Delivery::new(output, &[]);
    delivery.ddl(&ddl, &layouts, &positions()(9), NOW_MS, &mut out).unwrap();
    out.retain(|record| record.kind == RecordKind::Event);
    out
}

#[test]
fn ddl_goes_only_to_a_trail_and_truncate_to_both_routings() {
    let defined = ddl(trail(), DdlEffect::Defined).remove(0);
    assert_eq!(member(&defined, "op"), r#""ddl""#);
    assert_eq!(value(&defined)["ddl"], "alter table \"HR\".\"EMP\" add (note varchar2(9))");
    assert_eq!(value(&defined)["before"], Value::Null);
    let hw = defined.hw.as_ref().unwrap();
    assert_eq!(hw.position, "1/00000007.00000009.0010.00000001");
    assert_eq!((hw.lane.as_deref(), hw.index, hw.count), (Some("1"), 0, Some(1)));
    assert!(defined.boundary && defined.key.is_none() && defined.partition == Some(0));
    assert!(ddl(per_table(), DdlEffect::Defined).is_empty());
    for (output, topic) in [(trail(), "shop"), (per_table(), "shop.HR.EMP")] {
        let truncated = ddl(output, DdlEffect::Truncated).remove(0);
        assert_eq!((&*truncated.topic, truncated.partition), (topic, Some(0)));
        assert_eq!(member(&truncated, "op"), r#""t""#);
        assert_eq!((&truncated.key, &value(&truncated)["ddl"]), (&None, &Value::Null));
    }
}
