//! Tests of the index and the filter, against a model of tables that have no key.

use std::collections::BTreeMap;

use highwater_connector::{Cascade, Generation, HW_HEADER, Hw, TableDescription};
use proptest::prelude::*;
use serde_json::json;

use super::*;

const TABLES: [&str; 3] = ["s.a", "s.b", "s.c"];

#[derive(Clone, Copy, Debug)]
struct Record {
    table: &'static str,
    op: &'static str,
    row: usize,
    is_baseline: bool,
}

/// Indexes a trail from offset `from` on. A `ddl` record renames `s.a` to its table.
fn index(trail: &[Record], from: usize) -> SnapshotIndex {
    let hw = Hw {
        generation: Generation::from_bits(1),
        lane: None,
        position: "0".to_owned(),
        index: 0,
        part: 0,
        commit_time_us: None,
        table_version: None,
        xid: None,
        count: None,
        repeats_from_us: None,
    };
    let mut index = SnapshotIndex::default();
    for (offset, Record { table, op, is_baseline, .. }) in (0..).zip(trail) {
        let mut headers = vec![(HW_HEADER.to_owned(), Bytes::from(hw.encode()))];
        headers.extend(is_baseline.then(|| (HEADER.to_owned(), Bytes::new())));
        let actions = json!([{ "action": "table_renamed", "from": "s.a" }]);
        let change = json!({ "table": table, "version": 1, "columns": [], "actions": actions });
        let value = json!({ "op": op, "source": { "table": table }, "schema_change": change });
        index.observe(offset, None, Some(value.to_string().as_bytes()), &headers);
    }
    index.forget_before(from as i64);
    index
}

fn snapshot(table: &'static str) -> [Record; 2] {
    ["snapshot_begin", "snapshot_end"].map(|op| Record { table, op, row: 0, is_baseline: true })
}

/// Runs a source that inserts rows, and starts, continues and abandons snapshots.
fn history(steps: &[(usize, u8)]) -> Vec<Record> {
    let mut trail = Vec::<Record>::new();
    let mut reads = BTreeMap::<&str, Vec<Record>>::new();
    for (row, &(table, action)) in steps.iter().enumerate() {
        let table = TABLES[table];
        let read = reads.entry(table).or_default();
        match action {
            0 => trail.push(Record { table, op: "c", row, is_baseline: false }),
            1 | 2 if read.iter().all(|record| record.is_baseline) => {
                let is_baseline = action == 1;
                let [begin, end] = snapshot(table).map(|mark| Record { is_baseline, ..mark });
                let rows = trail.iter().filter(|record| record.table == table && record.op == "c");
                let rows = rows.map(|insert| Record { op: "r", is_baseline, ..*insert });
                *read = [end].into_iter().chain(rows).collect();
                trail.push(begin);
            }
            _ => trail.extend(read.pop()),
        }
    }
    trail.extend(reads.into_values().flatten().rev().filter(|record| !record.is_baseline));
    trail
}

fn admitted(trail: &[Record], from: usize, filter: &Filter) -> Vec<usize> {
    let admits =
        |at: &usize| filter.admits(*at as i64, Some(trail[*at].table), trail[*at].is_baseline);
    (from..trail.len()).filter(admits).collect()
}

proptest! {
    #![proptest_config(highwater_testkit::config(300))]

    #[test]
    fn a_new_consumer_gets_each_row_once_wherever_it_resumes(
        steps in prop::collection::vec((0..3_usize, 0..9_u8), 0..120),
        places in any::<[prop::sample::Index; 3]>(),
    ) {
        let trail = history(&steps);
        let joined = places[0].index(trail.len() + 1);
        let seen = index(&trail[..joined], places[1].index(joined / 2 + 1));
        let mut tables = TABLES.map(str::to_owned).to_vec();
        tables.retain(|table| seen.snapshot(table).is_some());
        let Start { offset, filter } = seen.start(&tables).unwrap();
        let received = admitted(&trail, offset as usize, &filter);
        for table in &tables {
            let own = received.iter().map(|at| trail[*at]).filter(|record| record.table == table);
            prop_assert_eq!(own.clone().next().unwrap().op, "snapshot_begin");
            let kept = own.rev().take_while(|record| record.op != "snapshot_begin");
            let mut copy: Vec<_> = kept.filter(|record| record.op != "snapshot_end").map(|record| record.row).collect();
            copy.sort_unstable();
            let rows = trail.iter().filter(|record| record.table == table && record.op == "c");
            prop_assert_eq!(copy, rows.map(|record| record.row).collect::<Vec<_>>());
        }
        let next = offset as usize + places[2].index(joined - offset as usize + 1);
        let resumed = index(&trail, next).filter(filter.until());
        prop_assert_eq!(admitted(&trail, next, &resumed), admitted(&trail, next, &filter));
    }
}

#[test]
fn only_an_unfinished_snapshot_for_all_consumers_voids_the_one_before() {
    let [begin, end] = snapshot("s.a");
    assert_eq!(index(&[begin, end, begin], 0).snapshot("s.a"), Some(0..2));
    let common = Record { is_baseline: false, ..begin };
    assert_eq!(index(&[begin, end, common], 0).snapshot("s.a"), None);
}

#[test]
fn a_rename_voids_both_names_and_hides_their_earlier_records() {
    let rename = Record { table: "s.b", op: "ddl", row: 0, is_baseline: false };
    let mut trail = ["s.c", "s.a", "s.b"].map(snapshot).concat();
    trail.push(rename);
    let tables = TABLES.map(str::to_owned);
    assert_eq!(index(&trail, 0).start(&tables).unwrap_err(), ["s.a", "s.b"]);
    trail.extend(snapshot("s.b"));
    let start = index(&trail, 0).start(&tables[1..]).unwrap();
    assert_eq!(admitted(&trail, 0, &start.filter), [0, 1, 7, 8]);
}

#[test]
fn the_child_of_a_cascading_key_is_read_after_its_parent() {
    let mut parent = TableDescription { table: "s.b".to_owned(), version: 1, ..Default::default() };
    let key = |table: &str| Cascade { table: table.to_owned(), ..Cascade::default() };
    parent.identity.cascades = vec![key("s.a"), key("s.b")];
    let ancestors = Ancestors::new(vec![parent]);
    let wanted = ["s.a", "s.b"].map(|table| (table.to_owned(), ReadState::Idle)).into();
    let mut trail = snapshot("s.a").to_vec();
    for table in ["s.b", "s.a"] {
        assert_eq!(plan(&index(&trail, 0), &wanted, &ancestors).unwrap_err().to_request, [table]);
        trail.extend(snapshot(table));
    }
    assert_eq!(plan(&index(&trail, 0), &wanted, &ancestors).unwrap().offset, 2);
}

#[test]
fn a_snapshot_is_not_used_after_a_gap_or_for_a_stale_table() {
    let [begin, end] = snapshot("s.a");
    let gap = Record { op: "gap", is_baseline: false, ..begin };
    assert_eq!(index(&[begin, gap, end], 0).snapshot("s.a"), Some(0..3));
    assert_eq!(index(&[begin, end, gap], 0).snapshot("s.a"), None);
    let wanted = [("s.a".to_owned(), ReadState::Stale)].into();
    let missing = plan(&index(&[begin, end], 0), &wanted, &Ancestors::default()).unwrap_err();
    assert_eq!(missing.to_request, ["s.a"]);
}

#[test]
fn a_baseline_is_no_snapshot_for_a_reader_of_the_whole_trail() {
    let shared = snapshot("s.b").map(|mark| Record { is_baseline: false, ..mark });
    let trail = [snapshot("s.a"), shared].concat();

    let whole = index(&trail, 0);
    assert_eq!(TABLES.map(|table| whole.has_shared_snapshot(table)), [false, true, false]);
    assert!(!index(&trail, 3).has_shared_snapshot("s.b"));
}
