use highwater_api::repair::RepairMethod;
use highwater_verify::DifferenceKind::{Different, Extra, Missing, Unsettled};
use highwater_verify::{Difference, DifferenceKind, TableName};

use super::*;

fn report(rows: &[(DifferenceKind, &str)]) -> TableReport {
    let name = TableName { schema: "s".to_owned(), table: "t".to_owned() };
    let difference = |(verdict, key): &(DifferenceKind, &str)| Difference {
        verdict: *verdict,
        key: vec![("id".to_owned(), Some((*key).to_owned()))],
        columns: Vec::new(),
    };
    TableReport {
        source: name.clone(),
        target: name,
        is_missing: false,
        missing_columns: Vec::new(),
        ignored_columns: Vec::new(),
        rows: 0,
        fetched: 0,
        counts: DifferenceKind::ALL.map(|it| rows.iter().filter(|row| row.0 == it).count() as u64),
        differences: rows.iter().map(difference).collect(),
        is_abandoned: false,
        error: None,
    }
}

#[test]
fn only_a_complete_list_of_keys_is_repaired_by_rows() {
    let mut report = report(&[(Missing, "1"), (Extra, "2"), (Extra, "3"), (Unsettled, "4")]);
    let mut listed = ListedRows::of(&report).unwrap();
    listed.settle(true);
    listed.keep_extra(vec![vec!["3".to_owned()]]);
    assert_eq!([listed.wrong.concat(), listed.extra.concat()], [&["1", "2", "4"][..], &["3"]]);
    let mut kept = ListedRows::of(&report).unwrap();
    kept.settle(false);
    assert_eq!([kept.wrong.concat(), kept.extra.concat()], [&["1", "4"][..], &[]]);
    report.differences.pop();
    assert!(ListedRows::of(&report).is_none());
}

#[test]
fn a_target_that_keeps_rows_gets_neither_marks_nor_repeated_rows() {
    let reason_to_keep_extra = Some("the settings skip deletes");
    for (rows, reason_to_keep_extra, has_key, method, conditions) in [
        (&[(Extra, "1")][..], None, false, RepairMethod::Table, vec![None]),
        (&[(Extra, "1")], reason_to_keep_extra, true, RepairMethod::None, vec![]),
        (
            &[(Extra, "1"), (Different, "2")],
            reason_to_keep_extra,
            true,
            RepairMethod::Table,
            vec![Some("TRUE")],
        ),
        (&[(Missing, "1")], reason_to_keep_extra, false, RepairMethod::None, vec![]),
    ] {
        let circumstances =
            TableCircumstances { reason_to_keep_extra, has_key, ..TableCircumstances::default() };
        let choice = choose(&report(rows), circumstances);
        let step = choice.step(String::new());
        let requests = choice.requests(false, "TRUE", Repair::default);
        assert_eq!(
            (step.method, step.removes),
            (method, reason_to_keep_extra.is_none()),
            "{rows:?}"
        );
        assert_eq!(Vec::from_iter(requests.iter().map(|it| it.condition.as_deref())), conditions);
    }
}

#[test]
fn removals_precede_reads_and_a_partition_reads_their_keys_again() {
    let rows = RowReads {
        columns: vec!["id".to_owned()],
        removals: vec![("extra".to_owned(), vec![vec!["2".to_owned()]])],
        reads: vec!["wrong".to_owned()],
        read_rows: 1,
    };
    let circumstances =
        TableCircumstances { has_key: true, rows: Some(rows), ..Default::default() };
    let choice = choose(&report(&[(Missing, "1"), (Extra, "2")]), circumstances);
    let order = |is_partition| {
        let text = |it: Repair| format!("{}:{}", it.condition.unwrap(), it.removals.len());
        choice
            .requests(is_partition, "TRUE", Repair::default)
            .into_iter()
            .map(text)
            .collect::<Vec<_>>()
    };
    assert_eq!(order(false), ["extra:1", "wrong:0"]);
    assert_eq!(order(true), ["extra:1", "extra:0", "wrong:0"]);
    let sentence = "Read 1 row again, and remove 1 row that only the target has.";
    assert_eq!(choice.step(String::new()).sentence, sentence);
}

#[test]
fn rows_that_could_wait_for_a_unique_value_are_read_in_one_snapshot() {
    let method = |reads: usize, reason_to_keep_extra, is_stale| {
        let rows = Some(RowReads { reads: vec![String::new(); reads], ..RowReads::default() });
        let circumstances = TableCircumstances {
            reason_to_keep_extra,
            is_stale,
            rows,
            has_key: true,
            has_unique_index: true,
            obstacle: None,
        };
        choose(&report(&[(Different, "1")]), circumstances).step(String::new()).method
    };
    assert_eq!(method(1, None, false), RepairMethod::Rows);
    assert_eq!(method(1, None, true), RepairMethod::Table);
    assert_eq!(method(2, None, false), RepairMethod::Table);
    assert_eq!(method(2, Some("it is shared"), false), RepairMethod::None);
}

#[test]
fn a_table_that_may_only_be_lagging_is_not_read_whole() {
    let choice = choose(&report(&[(Unsettled, "1")]), TableCircumstances::default());
    assert_eq!(choice.step(String::new()).method, RepairMethod::None);
}
