use highwater_cdc::ReadReason::{self, Baseline, Change, First, Gap, Requested};
use highwater_connector::{LastMove, RestartHistory};

use super::KeptRows;
use super::decision::{Cause, Evidence, Grounds, cause_to_keep};

const MOVED_AT_MS: i64 = 1_000;
const BEFORE_MOVE: i64 = MOVED_AT_MS - 1;
const AFTER_MOVE: i64 = MOVED_AT_MS + 1;

fn reset(is_automatic: bool) -> Option<LastMove> {
    let moved = LastMove { at_ms: MOVED_AT_MS, is_automatic, is_reset: true };
    Some(moved)
}

fn history(change: impl FnOnce(&mut RestartHistory)) -> RestartHistory {
    let mut history = RestartHistory::default();
    change(&mut history);
    history
}

fn removal(rows: u64, table_rows: u64) -> Evidence {
    Evidence { rows, table_rows, ..Evidence::default() }
}

fn decide(reason: ReadReason, history: &RestartHistory, evidence: Evidence) -> Option<Cause> {
    cause_to_keep(Grounds::of(reason, AFTER_MOVE, history), evidence)
}

#[test]
fn a_removal_after_a_gap_waits_only_above_both_limits() {
    let recovered = history(|it| it.source_move = reset(true));

    for (rows, table_rows, waits) in
        [(100, 100, false), (101, 101, true), (101, 1_010, false), (101, 1_009, true)]
    {
        for reason in [First, Gap] {
            let cause = decide(reason, &recovered, removal(rows, table_rows));
            assert_eq!(cause, waits.then_some(Cause::ManyAfterGap), "{rows} of {table_rows}");
        }
        assert_eq!(decide(Change, &recovered, removal(rows, table_rows)), None);
    }
}

#[test]
fn evidence_keeps_a_single_row_unless_an_operator_has_asked() {
    let extra = Evidence { has_extra_rows: true, ..removal(1, 1_000) };
    let hidden = Evidence { has_hidden_rows: true, ..removal(1, 1_000) };
    let recovered = history(|it| it.source_move = reset(false));

    for (evidence, cause) in [(extra, Cause::ExtraRows), (hidden, Cause::HiddenRows)] {
        for reason in [First, Baseline, Change, Gap] {
            let decided = decide(reason, &RestartHistory::default(), evidence.clone());
            assert_eq!(decided.as_ref(), Some(&cause), "{reason:?}");
        }
        assert_eq!(decide(Requested, &RestartHistory::default(), evidence.clone()), None);
        assert_eq!(decide(First, &recovered, evidence), None);
    }
}

#[test]
fn no_consent_covers_the_rows_of_another_pipeline() {
    let always = history(|it| {
        it.always_recovers = true;
        it.source_move = reset(true);
    });

    for reason in [First, Baseline, Requested, Change, Gap] {
        let shared = Evidence { other_writer: Some("west".to_owned()), ..removal(1, 1_000) };
        assert_eq!(decide(reason, &always, shared), Some(Cause::OtherWriter("west".to_owned())));
    }
}

#[test]
fn the_policy_always_covers_recoveries_and_nothing_else() {
    let always = history(|it| {
        it.always_recovers = true;
        it.source_move = reset(true);
        it.sink_move = reset(true);
    });
    let grounds = |reason| Grounds::of(reason, AFTER_MOVE, &always);

    assert_eq!([First, Baseline].map(grounds), [Grounds::Consent; 2]);
    assert_eq!([Change, Gap].map(grounds), [Grounds::Routine, Grounds::Gap]);
}

#[test]
fn an_automatic_refill_does_not_reuse_the_consent_of_an_old_read() {
    let refilled = history(|it| it.sink_move = reset(true));

    for reason in [First, Baseline, Requested, Change] {
        assert_eq!(Grounds::of(reason, BEFORE_MOVE, &refilled), Grounds::Gap, "{reason:?}");
    }
    assert_eq!(Grounds::of(Baseline, AFTER_MOVE, &refilled), Grounds::Gap);
    assert_eq!(Grounds::of(Requested, AFTER_MOVE, &refilled), Grounds::Consent);
}

#[test]
fn an_operators_reset_of_a_sink_covers_only_its_refill() {
    let refilled = history(|it| it.sink_move = reset(false));

    assert_eq!(Grounds::of(Gap, BEFORE_MOVE, &refilled), Grounds::Consent);
    assert_eq!(Grounds::of(Baseline, AFTER_MOVE, &refilled), Grounds::Consent);
    assert_eq!(Grounds::of(Gap, AFTER_MOVE, &refilled), Grounds::Gap);
}

#[test]
fn a_source_that_starts_over_by_itself_has_no_consent() {
    let when_needed = history(|it| {
        it.starts_over_by_itself = true;
        it.source_move = reset(false);
    });

    assert_eq!(decide(First, &when_needed, removal(500, 500)), Some(Cause::ManyAfterGap));
    assert_eq!(decide(First, &RestartHistory::default(), removal(500, 500)), None);
}

#[test]
fn stored_kept_rows_are_read_and_written_unchanged() {
    for json in [
        r#"{"rows":50,"cause":"extra_rows","pipeline":"shop"}"#,
        r#"{"rows":1,"cause":"hidden_rows","pipeline":"shop"}"#,
        r#"{"rows":101,"cause":"many_after_gap","pipeline":"shop"}"#,
        r#"{"rows":7,"cause":{"other_writer":"west-replica"},"pipeline":null}"#,
    ] {
        let kept: KeptRows = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&kept).unwrap(), json);
    }
}
