use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use highwater_api::audit::AuditState::{Different, Matched, Unchecked};
use highwater_cdc::baseline::{ReadState, SourceTables};
use highwater_connector::text::hide_row_data;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::kind::Settings;
use highwater_verify::{Cursor, Listed, TableName};
use serde_json::{Value, json};

use super::ledger::{DifferingRow, Gap, ListedTable, PassOutcome, RangeResult, RowKind, TableWork};
use super::progress::{AuditedState, expect_progress};
use super::schedule::{Pace, SuspectReads};
use super::{Hindrance, Ledger, Schedule, Side, scope};

const PACE: Pace = Pace { percent: 1, interval: Duration::from_hours(1), repairs: false };
const MINUTE: i64 = 60_000;

fn ledger(tables: &[&str]) -> Ledger {
    let mut ledger = Ledger::default();
    ledger.list(tables.iter().map(|name| sized(name, 0)).collect(), 0);
    ledger
}

fn sized(name: &str, rows: u64) -> ListedTable {
    ListedTable { name: name.to_owned(), rows, gap: None }
}

fn range(keys: std::ops::Range<u32>, is_last: bool) -> RangeResult {
    let row = |key: u32| DifferingRow {
        key: vec![key.to_string()],
        kind: RowKind::Missing,
        columns: Vec::new(),
        confirmed_at: 0,
        is_requested: false,
    };
    let confirmed = keys.map(row).collect();
    RangeResult { is_last, key_columns: vec!["id".to_owned()], confirmed, ..Default::default() }
}

fn scan(ledger: &mut Ledger, table: &str, range: RangeResult, now: i64) -> bool {
    ledger.table(table).visit(TableWork::Scan, now);
    ledger.table(table).cursor("definition", now);
    ledger.note_range(table, range, now)
}

fn settings(key: &str, value: &str) -> Settings {
    [(key.to_owned(), value.to_owned())].into()
}

#[test]
fn only_a_new_doubt_makes_a_pass_due_at_once() {
    let status = |reason: &str| {
        let stale = json!({ "stale_tables": [{ "table": "a", "reason": reason }] });
        json!({ "tasks": [{ "state": "RUNNING", "highwater": stale }] })
    };
    let mut ledger = ledger(&["a"]);
    let doubt = status("MYSQL_HISTORY_DOUBTFUL: a gap");
    scan(&mut ledger, "a", range(0..0, true), 0);
    assert!(!ledger.note_doubts(&status("a cascade")) && ledger.next(PACE, MINUTE).is_none());
    assert!(ledger.note_doubts(&doubt));
    assert_eq!(ledger.next(PACE, MINUTE), Some(("a".to_owned(), TableWork::Scan)));
    assert!(!ledger.note_doubts(&doubt) && !ledger.note_doubts(&json!({ "tasks": [] })));
}

#[test]
fn a_table_has_matched_only_after_a_whole_pass_and_since_its_start() {
    assert_eq!(ledger(&[]).overview().state, Unchecked);
    let mut ledger = ledger(&["a", "b"]);
    assert!(!scan(&mut ledger, "a", range(0..0, false), 1_000));
    assert_eq!(ledger.next(PACE, 2_000), Some(("b".to_owned(), TableWork::Scan)));
    assert!(scan(&mut ledger, "b", range(0..0, true), 2_000));
    assert_eq!((ledger.overview().state, ledger.overview().matched), (Unchecked, 1));
    let mut ledger: Ledger = serde_json::from_value(json!(ledger)).unwrap();
    scan(&mut ledger, "a", range(0..0, true), 3_000);
    assert_eq!(ledger.overview().state, Matched);
    assert_eq!(ledger.overview().matched_since.as_deref(), Some("1970-01-01T00:00:01.000Z"));
    assert_eq!(ledger.next(PACE, 59 * MINUTE), None);
    assert!(ledger.next(PACE, 61 * MINUTE).is_some());
}

#[test]
fn unsettled_rows_slow_ranges_and_failures_void_a_match() {
    let mut smallest = Cursor::default();
    smallest.shrink_to(0);
    let causes: [&dyn Fn(&mut Ledger) -> bool; 3] = [
        &|it| scan(it, "a", RangeResult { unsettled: 1, ..range(0..0, true) }, 9),
        &|it| scan(it, "a", RangeResult { cursor: smallest.clone(), ..range(0..0, false) }, 9),
        &|it| it.table("a").fail("timeout", 9),
    ];
    for cause in causes {
        let mut ledger = ledger(&["a"]);
        scan(&mut ledger, "a", range(0..0, true), 1);
        assert!((0..3).any(|_| cause(&mut ledger)));
        let overview = ledger.overview();
        assert_eq!((overview.state, overview.tables.len()), (Unchecked, 1));
        assert_eq!(ledger.next(PACE, 10), None);
    }
}

#[test]
fn a_difference_lasts_until_its_rows_are_equal() {
    let mut ledger = ledger(&["a"]);
    scan(&mut ledger, "a", range(7..9, true), 1);
    assert_eq!(hide_row_data(&ledger.overview().tables[0].rows[0]), "missing [row data hidden]");
    assert_eq!(ledger.next(PACE, 2), None);
    assert_eq!(ledger.next(PACE, 2 * MINUTE), Some(("a".to_owned(), TableWork::Recheck)));
    assert!((0..3).any(|_| ledger.table("a").fail("timeout", 3)));
    ledger.table("a").note_recheck(|key| key == ["7"]);
    assert_eq!(ledger.overview().tables[0].what, "rows differ: 1 missing");
    ledger.table("a").note_recheck(|_| false);
    assert_eq!(ledger.overview().state, Unchecked);
    assert_eq!(ledger.next(PACE, 4), Some(("a".to_owned(), TableWork::Scan)));
}

#[test]
fn a_range_with_too_many_differences_is_held_until_it_matches() {
    let mut ledger = ledger(&["a"]);
    assert!(scan(&mut ledger, "a", range(0..500, false), 1));
    assert_eq!(ledger.overview().tables[0].what, "rows differ: 200 missing, and more");
    assert_eq!(ledger.next(PACE, 2), None);
    ledger.table("a").note_recheck(|_| false);
    assert_eq!(ledger.overview().state, Different);
    assert_eq!(ledger.next(PACE, 2), Some(("a".to_owned(), TableWork::Scan)));
    scan(&mut ledger, "a", range(0..0, false), 3);
    assert_eq!(ledger.overview().state, Unchecked);
}

#[test]
fn other_settings_void_matches_but_not_differences() {
    let mut ledger = ledger(&["a", "b"]);
    let none = Settings::new();
    ledger.adopt([&none, &none]);
    scan(&mut ledger, "a", range(0..0, true), 1);
    scan(&mut ledger, "b", range(0..1, true), 1);
    assert!(
        !ledger.adopt([&settings("database.password", "x"), &settings("audit.interval.ms", "1")])
    );
    assert!(ledger.adopt([&none, &settings("connection.url", "other")]));
    assert_eq!((ledger.overview().matched, ledger.overview().different), (0, 1));
}

#[test]
fn the_rest_after_a_step_keeps_the_budget() {
    let mut schedule = Schedule::default();
    let now = Instant::now();
    let failed = Some(Hindrance::Failed(String::new()));
    for (percent, hindrance, seconds) in [
        (1, None, 99),
        (50, None, 1),
        (1, failed.clone(), 99),
        (50, failed.clone(), 30),
        (50, failed, 60),
    ] {
        schedule.pace = Some(Pace { percent, ..PACE });
        schedule.note_step(Duration::from_secs(1), hindrance, now);
        let end = now + Duration::from_secs(seconds);
        assert!(schedule.allows_step(end) && !schedule.allows_step(end - Duration::from_millis(1)));
    }
}

#[test]
fn a_rejected_login_waits_for_another_secret_or_a_restart_of_its_connector() {
    let logins = |source: &str, sink: &str| [source, sink].map(|it| settings("password", it));
    let mut schedule = Schedule::default();
    schedule.note_rejection(Side::Source, &settings("password", "a"), "no");
    schedule.note_restart(Side::Sink);
    assert!(schedule.allow_logins(&logins("a", "b")).is_err());
    assert!(schedule.allow_logins(&logins("b", "b")).is_ok());
    schedule.note_rejection(Side::Sink, &settings("password", "b"), "no");
    assert!(schedule.allow_logins(&logins("c", "b")).is_err());
    schedule.note_restart(Side::Sink);
    assert!(schedule.allow_logins(&logins("c", "b")).is_ok());
}

#[test]
fn only_a_changing_row_is_read_often() {
    let count = |is_changing, has_budget| {
        let mut reads = SuspectReads::default();
        1 + std::iter::from_fn(|| reads.pause_after(is_changing, has_budget)).count()
    };
    assert_eq!([count(false, true), count(true, true), count(true, false)], [4, 40, 4]);
}

#[test]
fn intended_differences_and_running_copies_are_not_compared() {
    let admit = |source: Value, sink: Value, state: ReadState| {
        let pipeline = Pipeline::new(Connector::new("a", source), Connector::new("b", sink));
        let tables = Some([("s.t".to_owned(), state)].into());
        let captured =
            SourceTables { tables, reads_data: true, takes_requests: true, ..Default::default() };
        scope::admit(&pipeline, &captured).map(|()| scope::keeps_rows(&pipeline))
    };
    let idle = |source, sink| admit(source, sink, ReadState::Idle);
    assert_eq!(idle(json!({ "skipped.operations": "none" }), json!({})), Ok(false));
    assert_eq!(idle(json!({ "skipped.operations": "d" }), json!({})), Ok(true));
    assert_eq!(idle(json!({}), json!({ "delete.enabled": "false" })), Ok(true));
    for sink in [
        json!({ "transforms": "t" }),
        json!({ "begin": "now" }),
        json!({ "insert.mode": "insert" }),
    ] {
        assert!(matches!(idle(json!({}), sink), Err(Hindrance::Obstacle(_))));
    }

    for key in ["cdc.users.exclude", "cdc.snapshot.select.override.HR.T"] {
        assert!(matches!(idle(json!({ key: "x" }), json!({})), Err(Hindrance::Obstacle(_))));
    }
    assert!(matches!(admit(json!({}), json!({}), ReadState::Snapshot), Err(Hindrance::Waiting(_))));
}

#[test]
fn a_partitioned_table_is_compared_whole_only_if_all_partitions_are_captured() {
    let name = |table: &str| TableName { schema: "s".to_owned(), table: table.to_owned() };
    let all = ["root", "a", "b", "plain"].map(|table| Listed {
        name: name(table),
        is_partitioned: table == "root",
        ancestors: (table.len() == 1).then(|| name("root")).into_iter().collect(),
    });
    for (captured, expected) in [("a b", "root a b"), ("root", "root a b"), ("a plain", "a plain")]
    {
        let captured: BTreeMap<_, _> =
            captured.split(' ').map(|table| (format!("s.{table}"), ReadState::Idle)).collect();
        let kept = scope::captured_tables(all.to_vec(), &all, &captured);
        assert_eq!(
            kept.iter().map(|it| it.name.table.as_str()).collect::<Vec<_>>().join(" "),
            expected
        );
    }
    let stale = [("s.a".to_owned(), ReadState::Stale)].into();
    assert!(scope::exemptions(&all, &stale, &[]).keys().eq([&name("a"), &name("root")]));
}

#[test]
fn a_row_is_repaired_once_for_each_pass_and_an_extra_row_never() {
    let mut ledger = ledger(&["a"]);
    let due =
        |ledger: &mut Ledger| ledger.table("a").rows_to_repair().map(|(_, keys)| keys.concat());
    scan(&mut ledger, "a", range(1..3, false), 1_000);
    assert!(!ledger.table("a").has_only_rows_to_repair());
    scan(&mut ledger, "a", range(0..0, true), 2_000);
    assert!(ledger.table("a").has_only_rows_to_repair());
    ledger.table("a").note_repair(&[vec!["1".to_owned()]]);
    assert_eq!(due(&mut ledger).unwrap(), ["2"]);
    let mut next = range(1..3, true);
    next.confirmed[1].kind = RowKind::Extra;
    scan(&mut ledger, "a", next, 61 * MINUTE);
    assert_eq!(due(&mut ledger).unwrap(), ["1"]);
    assert!(!ledger.table("a").has_only_rows_to_repair());
}

fn equal_rows(rows: u64, is_last: bool) -> RangeResult {
    RangeResult { rows, ..range(0..0, is_last) }
}

fn paced() -> Schedule {
    let mut schedule = Schedule::default();
    schedule.pace = Some(PACE);
    schedule
}

#[test]
fn large_tables_get_ranges_in_proportion_to_their_rows() {
    let small = (0..999).map(|number| sized(&format!("small{number}"), 100));
    let mut ledger = Ledger::default();
    ledger.list(small.chain([sized("x", 3_000_000), sized("y", 1_000_000)]).collect(), 0);

    for now in 1..=100 {
        let name = ledger.next_by_size(PACE, now).unwrap();
        scan(&mut ledger, &name, equal_rows(10_000, false), now);
    }
    assert_eq!(["x", "y"].map(|name| ledger.table(name).compared()), [750_000, 250_000]);
    assert_eq!(ledger.next(PACE, 101), Some(("small0".to_owned(), TableWork::Scan)));
}

#[test]
fn coverage_and_the_expected_end_follow_the_rows() {
    let mut schedule = paced();
    let mut ledger = Ledger::default();
    ledger.list(vec![sized("a", 400_000)], 0);
    ledger.begin_round(PACE, 0);
    scan(&mut ledger, "a", equal_rows(100_000, false), 0);
    schedule.speed.note_visit(ledger.table("a"), 100_000, Duration::from_secs(1));
    schedule.speed.note_cycle(Duration::from_secs(100));
    ledger.note_step(&schedule, Duration::from_secs(99), 0, 0);
    assert_eq!(ledger.coverage(), Some(0.25));
    assert!(ledger.progress.expected_end.unwrap().abs_diff(5 * MINUTE) <= 1);

    // The statistics were too low.
    scan(&mut ledger, "a", equal_rows(700_000, false), 1);
    assert!(ledger.coverage() < Some(1.0));
    scan(&mut ledger, "a", equal_rows(0, true), 2);
    ledger.note_step(&schedule, Duration::ZERO, 1, 2);
    assert_eq!((ledger.coverage(), ledger.progress.expected_end), (Some(1.0), None));

    ledger.begin_round(PACE, 61 * MINUTE);
    scan(&mut ledger, "a", equal_rows(100_000, false), 61 * MINUTE);
    assert_eq!(ledger.coverage(), Some(0.125));
}

#[test]
fn only_progress_or_a_pause_by_a_person_postpones_a_stall() {
    let schedule = paced();
    let mut ledger = ledger(&["a"]);
    let deadline = |ledger: &mut Ledger, state, minute: i64| {
        ledger.note_step(&schedule, Duration::ZERO, minute * MINUTE, minute * MINUTE);
        expect_progress(ledger, &schedule, state, &Settings::new(), minute * MINUTE);
        ledger.progress.stalls_at.map(|at| at / MINUTE)
    };
    assert_eq!(deadline(&mut ledger, AuditedState::Running, 0), Some(30));
    assert_eq!(deadline(&mut ledger, AuditedState::Delayed, 5), Some(30));

    scan(&mut ledger, "a", equal_rows(1, false), 10 * MINUTE);
    assert_eq!(deadline(&mut ledger, AuditedState::Running, 10), Some(40));

    assert!((0..3).any(|_| ledger.table("a").fail("timeout", 20 * MINUTE)));
    assert_eq!(deadline(&mut ledger, AuditedState::Running, 20), Some(40));
    assert_eq!(ledger.coverage(), Some(0.0));
    assert_eq!(deadline(&mut ledger, AuditedState::Suspended, 21), None);

    scan(&mut ledger, "a", equal_rows(1, true), 100 * MINUTE);
    assert_eq!(deadline(&mut ledger, AuditedState::Running, 100), Some(190));
}

#[test]
fn a_table_that_is_not_copied_loses_its_match_until_a_new_pass() {
    let mut ledger = ledger(&["a"]);
    scan(&mut ledger, "a", equal_rows(1, true), 1);
    ledger
        .list(vec![ListedTable { gap: Some((Gap::Uncopied, "unpublished")), ..sized("a", 0) }], 2);
    assert_eq!((ledger.overview().state, ledger.overview().uncopied), (Unchecked, 1));
    assert_eq!(ledger.next(PACE, 99 * MINUTE), None);

    ledger.list(vec![sized("a", 0)], 3);
    assert_eq!((ledger.overview().state, ledger.overview().uncopied), (Unchecked, 0));
    assert!(ledger.next(PACE, 3).is_some());
}

#[test]
fn a_signal_table_needs_no_copy() {
    let source = Connector::new("a", json!({ "signal.data.collection": "shop.Signals" }));
    let selected = ["orders", "signals"].map(|table| Listed {
        name: TableName { schema: "shop".into(), table: table.into() },
        is_partitioned: false,
        ancestors: Vec::new(),
    });
    assert_eq!(scope::uncaptured_tables(&source, &selected, &BTreeMap::new()), [&selected[0].name]);
}

#[test]
fn an_administrators_choice_of_tables_is_no_fault() {
    let gap = |mode: &str, list: &str| {
        let config = json!({ "publication.autocreate.mode": mode, "table.include.list": list });
        scope::uncaptured_gap(&Connector::new("a", config), false)
    };
    assert_eq!(gap("disabled", ""), Gap::Exempt);
    assert_eq!([gap("disabled", "s.t"), gap("filtered", ""), gap("", "")], [Gap::Uncopied; 3]);
}

#[test]
fn a_group_has_only_small_tables_that_need_no_pass_of_their_own() {
    let mut ledger = Ledger::default();
    let sizes = [("a", 4_000), ("begun", 1), ("c", 4_000), ("d", 4_000), ("large", 6_000)];
    ledger.list(sizes.map(|(name, rows)| sized(name, rows)).into(), 0);
    ledger.table("begun").cursor("columns", 0);

    let none = BTreeSet::new();
    assert_eq!(ledger.group_with("c", &none, PACE, 0), ["c", "a"]);
    assert!(ledger.group_with("begun", &none, PACE, 0).is_empty());
    assert!(ledger.group_with("large", &none, PACE, 0).is_empty());

    let tried = BTreeSet::from(["a".to_owned()]);
    assert!(ledger.group_with("a", &tried, PACE, 0).is_empty());
    assert_eq!(ledger.group_with("c", &tried, PACE, 0), ["c", "d"]);

    ledger.note_equal("a", 3_000, 1, 2);
    assert_eq!(ledger.table("a").outcome, PassOutcome::MatchedSince(1));
    assert_eq!(ledger.table("a").rows, 3_000);
    assert_eq!(ledger.group_with("c", &none, PACE, 2), ["c", "d"]);
}
