//! Tests that the stored table state is loaded correctly after any crash and any compaction of the
//! state topic.

use std::collections::HashSet;

use highwater_cdc::source::TableJobs;
use highwater_connector::OwnRecord;
use proptest::prelude::*;

use super::*;
use crate::inventory::{Inventory, Publication, Table};
use crate::offset::lsn::Lsn;
use job::Job;

type Entries = (BTreeMap<u32, TableState>, BTreeMap<TableName, TableJobs<JobCursor>>);

fn load(topic: &[OwnRecord], offset: &StoredOffset) -> Result<Tracker, ConnectorError> {
    let mut records = StoredRecords::default();
    topic.iter().for_each(|record| records.add(record));
    Tracker::load(&Arc::new(Settings::sample()), records, offset.clone())
}

fn entries(tracker: &Tracker) -> Entries {
    (tracker.tables.clone(), tracker.jobs.tables().clone())
}

/// Writes the tracker's pending changes, and returns the state topic records and the offset that
/// refers to them.
fn flush(tracker: &mut Tracker) -> (Vec<OwnRecord>, StoredOffset) {
    let mut items = Vec::new();
    let at = (Lsn(1), None);
    tracker.flush(at, Generation::from_bits(1), &mut items);
    let record = |item| match item {
        SourceItem::Record(SourceRecord { key, value, .. }) => OwnRecord { offset: 0, key, value },
        other => panic!("{other:?}"),
    };
    (
        items.into_iter().map(record).collect(),
        StoredOffset::read(&tracker.position(at).offset()).unwrap(),
    )
}

/// Creates a tracker with `tables` tables, and returns it with its state topic records and its
/// offset.
fn started(tables: u32) -> (Tracker, Vec<OwnRecord>, StoredOffset) {
    let mut tracker = load(&[], &StoredOffset::default()).unwrap();
    let oids: Vec<u32> = (0..tables).collect();
    let tables = oids.iter().map(|oid| Table::sample(*oid, &format!("t{oid}"))).collect();
    let inventory =
        Inventory::new(tables, Some(Publication::sample(&oids)), &tracker.settings.filter);
    tracker.take_baseline(&inventory, &HashSet::new());
    let (topic, offset) = flush(&mut tracker);
    tracker.set_stored(offset.tables);
    (tracker, topic, offset)
}

/// Simulates log compaction: keeps only the newest record of each key, and removes the key if that
/// record is a tombstone.
fn compact(topic: &mut Vec<OwnRecord>) {
    let newest: BTreeMap<_, _> =
        topic.drain(..).map(|record| (record.key.clone(), record)).collect();
    topic.extend(newest.into_values().filter(|record| record.value.is_some()));
}

proptest! {
    #![proptest_config(highwater_testkit::config(200))]

    /// Checks that a restart loads the table state that belongs to the stored offset.
    ///
    /// Each random step changes a table. It then stores the offset, stores nothing, or crashes
    /// after writing some of the state records.
    #[test]
    fn a_restart_finds_the_state_that_the_offset_covers(
        steps in prop::collection::vec((0..3_u32, 0..3_u32, 0..3_u8, any::<prop::sample::Index>()), 1..30),
    ) {
        let (mut tracker, mut topic, mut stored) = started(3);
        let mut covered = entries(&tracker);
        for (oid, file, ending, written) in steps {
            tracker.set_table(oid, (file > 0).then(|| TableState { file, ..TableState::default() }));
            tracker.jobs.queue(&TableName::new("public", "t"), Job { rows: file.into(), ..Job::default() });
            let (records, offset) = flush(&mut tracker);
            let written = if ending == 2 { written.index(records.len() + 1) } else { records.len() };
            topic.extend(records.into_iter().take(written));
            compact(&mut topic);
            if ending == 0 {
                (stored, covered) = (offset, entries(&tracker));
                tracker.set_stored(stored.tables);
            } else if ending == 2 {
                tracker = load(&topic, &stored).unwrap();
                prop_assert_eq!(&entries(&tracker), &covered);
            }
        }
        let mut tracker = load(&topic, &stored).unwrap();
        prop_assert_eq!(&entries(&tracker), &covered);
        // Superseded records do not pile up.
        tracker.header_mut();
        topic.extend(flush(&mut tracker).0);
        compact(&mut topic);
        prop_assert!(topic.len() <= 6, "{} records", topic.len());
    }
}

#[test]
fn the_offset_stays_small_with_ten_thousand_tables() {
    let (_, topic, offset) = started(10_000);
    assert!(offset.write().to_string().len() < 200, "{}", offset.write());
    assert_eq!(load(&topic, &offset).unwrap().tables.len(), 10_000);
}

#[test]
fn reset_discards_the_state_and_a_lost_record_stops_the_start() {
    let (_, topic, offset) = started(3);
    assert!(load(&topic, &StoredOffset::default()).unwrap().tables.is_empty());
    assert_eq!(load(&topic[1..], &offset).unwrap_err().code, code::STATE);
    let accepted = StoredOffset { publication: None, ..offset };
    assert!(!load(&topic[1..], &accepted).unwrap().has_baseline());
}

#[test]
fn the_fixture_of_form_2_loads() {
    let fixture: serde_json::Value =
        serde_json::from_str(include_str!("../../tests/fixtures/offset-form-2.json")).unwrap();
    let bytes = |json: &serde_json::Value| (!json.is_null()).then(|| json.to_string().into());
    let record = |it: &serde_json::Value| OwnRecord {
        offset: 0,
        key: bytes(&it["key"]),
        value: bytes(&it["value"]),
    };
    let topic: Vec<_> = fixture["state"].as_array().unwrap().iter().map(record).collect();
    let offset = serde_json::from_value(fixture["offset"].clone()).unwrap();
    let tracker = load(&topic, &StoredOffset::read(&offset).unwrap()).unwrap();
    let tables: Vec<_> = tracker
        .tables()
        .map(|(_, it)| (it.name.table.as_str(), it.columns.len(), it.ancestors.len()))
        .collect();
    assert_eq!(tables, [("fence", 1, 0), ("orders", 3, 0), ("events", 1, 0), ("events_1", 1, 1)]);
    assert!(tracker.jobs.stale_tables()[0].reason.contains("column n was added with values"));
}

#[test]
fn table_with_a_row_streamed_after_the_probe_is_not_empty() {
    let (mut tracker, ..) = started(1);
    let table = Table::sample(0, "t0");
    let name = TableName::new("public", "t0");
    let mut inventory =
        Inventory::new(vec![table], Some(Publication::sample(&[0])), &tracker.settings.filter);
    inventory.visibility = crate::offset::xid::Visibility::parse("10:10:").unwrap();
    let survey = compare::Survey { inventory, empty: HashSet::from([0]), ..Default::default() };
    for (xid, is_empty) in [(9, true), (10, false)] {
        tracker.note_rows(&attribution::SentRows {
            oid: 0,
            name: &name,
            places: &[],
            output_oid: 0,
            output: &name,
            is_captured: true,
            commit: Commit { xid, lsn: Lsn(5) },
        });
        assert_eq!(tracker.compare(&survey).unwrap().tables[&0].is_empty, is_empty);
    }
}
