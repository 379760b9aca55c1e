use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::Verb;
use crate::delivery::sample;
use crate::statement::{Columns, Literal, read_row};
use crate::transaction::lob::row_id::PLACEHOLDER;

/// Returns the change that gives a row another key. `None` stands for a row that does not exist.
fn change(row: usize, from: Option<usize>, to: Option<usize>) -> Change {
    let condition = |id| format!(r#"where "ID" = '{id}' and "NAME" = 'r{row}'"#);
    let (verb, sql) = match (from, to) {
        (Some(from), Some(to)) => {
            (Verb::Update, format!(r#"update "HR"."EMP" set "ID" = '{to}' {}"#, condition(from)))
        }
        (Some(from), None) => {
            (Verb::Delete, format!(r#"delete from "HR"."EMP" {}"#, condition(from)))
        }
        (None, to) => (
            Verb::Insert,
            format!(r#"insert into "HR"."EMP"("ID","NAME") values ('{}','r{row}')"#, to.unwrap()),
        ),
    };
    Change {
        row_id: format!("AAAR9zAAHAAAAC{row:04}").into(),
        ..sample::change(verb, 0x20, &sql, Vec::new())
    }
}

fn moved(row: usize, from: usize, to: usize) -> Change {
    change(row, Some(from), Some(to))
}

fn plan(changes: &[Change]) -> KeyPlan {
    plan_within(changes, 16 << 20, u64::MAX).unwrap()
}

fn plan_within(changes: &[Change], memory: u64, disk: u64) -> Result<KeyPlan, OracleError> {
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    let read = || Ok(changes.iter().cloned().map(Ok));
    KeyOrder::plan(
        read,
        &layouts,
        Quoting::Strict,
        Allowance::sample(&std::env::temp_dir(), memory, disk),
    )
}

#[test]
fn the_keys_and_the_waiting_changes_count_towards_the_limits() {
    let shift = Vec::from_iter((0..100).map(|row| moved(row, row, row + 1)));
    let remedy = |memory, disk| plan_within(&shift, memory, disk).err().unwrap().remedy;
    assert!(remedy(14_399, u64::MAX).contains("cdc.buffer.memory.max.bytes to at least 14400"));
    assert!(remedy(14_400, 8_000).contains("cdc.buffer.spill.max.bytes"));

    // The keys fit into this limit, but the changes that wait do not.
    let KeyOrder { steps, quoting, allowance } =
        plan_within(&shift, 14_400, 8_200).unwrap().order.unwrap();
    let mut changes =
        Reordered::new(Box::new(shift.into_iter().map(Ok)), steps, quoting, allowance);
    assert_eq!(changes.next().unwrap().unwrap_err().code, crate::Code::BufferExhausted);

    let apart = Vec::from_iter((0..100).map(|row| moved(row, row, row + 1_000)));
    assert!(plan_within(&apart, 0, 8_200).unwrap().order.is_none());
}

#[test]
fn one_transaction_may_exceed_the_memory_limit_after_the_others_have_spilled() {
    let mut allowance = Allowance::sample(&std::env::temp_dir(), 0, 0);
    assert_eq!(allowance.reserve(1 << 30).unwrap_err().code, crate::Code::BufferExhausted);
    allowance.after_spill().reserve(1 << 30).unwrap();
}

/// Returns the steps of a plan that uses no file.
fn steps_in_memory(changes: &[Change]) -> Option<Vec<Step>> {
    let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
    let read = || changes.iter().cloned().map(Ok);
    let tables = key_uses::tables_at_risk(read(), &layouts).unwrap();
    let mut uses = Vec::new();
    let count = key_uses::read(read(), &tables, &layouts, Quoting::Strict, |used| {
        uses.push(used);
        Ok(())
    });
    schedule::steps(uses, count.unwrap(), &mut BTreeSet::new())
}

/// Returns the changes in the order of delivery, and the indexes of the inserts made from updates.
fn ordered(changes: &[Change]) -> (Vec<Change>, BTreeSet<u64>) {
    let mut committed = Committed {
        key: sample::KEY,
        commit: sample::at(0xf0),
        first: sample::at(0x10),
        time_us: 0,
        user: None,
        count: changes.len() as u64,
        changes: Box::new(Vec::from(changes).into_iter().map(Ok)),
    };
    let order = plan(changes).order;
    let inserts = order.map(|it| it.apply(&mut committed));
    let changes: Vec<_> = committed.changes.map(Result::unwrap).collect();
    assert_eq!(changes.len() as u64, committed.count);
    (changes, inserts.unwrap_or_default())
}

/// Applies changes to a table that checks its key after every row. Row N initially has the key N.
fn applied(rows: usize, changes: &[Change]) -> BTreeMap<String, String> {
    let mut table: BTreeMap<_, _> =
        (0..rows).map(|row| (row.to_string(), format!("r{row}"))).collect();
    let value = |columns: &Columns<'_>, name: &str| match columns.iter().find(|it| it.0 == name) {
        Some((_, Literal::Text(text))) => Some(text.to_string()),
        _ => None,
    };
    for change in changes {
        let row = read_row(&change.sql, Quoting::Strict).unwrap();
        assert_eq!(row.verb, change.verb);
        let name = value(&row.before, "NAME").or(value(&row.after, "NAME")).unwrap();
        if let Some(old) = value(&row.before, "ID") {
            assert_eq!(table.remove(&old).as_ref(), Some(&name), "{}", change.sql);
        }
        if let Some(new) = value(&row.after, "ID") {
            assert_eq!(table.insert(new, name), None, "{}", change.sql);
        }
    }
    table
}

#[test]
fn a_shift_is_delivered_as_updates_from_its_free_end() {
    let shift: Vec<_> = (0..50).map(|row| moved(row, row, row + 1)).collect();
    let reversed: Vec<_> = shift.iter().rev().cloned().collect();
    assert_eq!(ordered(&shift), (reversed.clone(), BTreeSet::new()));
    assert_eq!(ordered(&reversed).0, reversed);
}

#[test]
fn a_swap_deletes_and_inserts_one_row_before_later_changes() {
    let later = change(7, None, Some(7));
    let (changes, inserts) = ordered(&[moved(0, 0, 1), moved(1, 1, 0), later.clone()]);
    assert_eq!(
        changes,
        [change(0, Some(0), None), moved(1, 1, 0), change(0, None, Some(1)), later]
    );
    assert_eq!(inserts, [2].into());
}

#[test]
fn a_swap_reports_both_halves_of_the_split_update() {
    let order = plan(&[moved(0, 0, 1), moved(1, 1, 0)]).order.unwrap();
    assert_eq!(order.halves(), [0, 2].into());
}

#[test]
fn an_insert_waits_for_the_delete_of_another_row_but_not_for_its_own() {
    let insert = change(5, None, Some(0));
    let own = change(5, Some(0), None);
    let other = change(0, Some(0), None);
    assert_eq!(ordered(&[insert.clone(), other.clone()]).0, [other, insert.clone()]);
    for row_id in [&*insert.row_id, PLACEHOLDER] {
        let changes = [Change { row_id: row_id.into(), ..insert.clone() }, own.clone()];
        assert_eq!(ordered(&changes).0, changes);
    }
}

#[test]
fn rows_without_rowids_are_told_apart_by_their_values() {
    let unknown = |change| Change { row_id: PLACEHOLDER.into(), ..change };
    let [first, other, same] = [moved(0, 0, 1), moved(1, 1, 2), moved(0, 1, 2)].map(unknown);
    assert_eq!(ordered(&[first.clone(), other.clone()]).0, [other, first.clone()]);
    assert_eq!(ordered(&[first.clone(), same.clone()]).0, [first, same]);
}

/// Returns a change as the redo has it once the row is in another partition.
fn elsewhere(change: Change) -> Change {
    Change { row_id: change.row_id.replace("AAAR9z", "AAAR90").into(), ..change }
}

fn is_proven(changes: &[Change]) -> bool {
    plan(changes).unproven.is_empty()
}

#[test]
fn a_row_that_moves_to_another_partition_is_deleted_last() {
    let insert = change(5, None, Some(5));
    let delete = elsewhere(change(5, Some(5), None));
    for update in [moved(5, 5, 5), elsewhere(moved(5, 5, 5))] {
        let changes = [insert.clone(), update, delete.clone()];
        assert_eq!(ordered(&changes).0, changes);
        assert!(is_proven(&changes));
    }
}

#[test]
fn a_shift_across_partitions_is_proven_only_by_different_values() {
    let first = moved(0, 0, 1);
    let other = elsewhere(moved(1, 1, 2));
    assert!(is_proven(&[first.clone(), other.clone()]));
    assert_eq!(ordered(&[first.clone(), other.clone()]).0, [other, first.clone()]);
    assert!(!is_proven(&[first, elsewhere(moved(0, 1, 2))]));
}

#[test]
fn a_row_that_passes_through_a_kept_key_is_reported() {
    let mut changes = vec![moved(0, 0, 0), change(5, None, Some(0)), change(5, Some(0), None)];
    assert!(!is_proven(&changes));
    // With these, the keys exceed the memory limit.
    changes.extend((10..40).map(|row| change(row, None, Some(row))));
    assert!(!is_proven(&changes));
}

proptest! {
    #![proptest_config(highwater_testkit::config(256))]

    /// Rows take any keys, as under a deferred constraint, and finally get distinct ones.
    #[test]
    fn any_transaction_can_be_applied_row_by_row(
        actions in prop::collection::vec((0..8_usize, prop::option::weighted(0.85, 0..6_usize)), 0..25),
        last in Just(Vec::from_iter(0..8_usize)).prop_shuffle(),
    ) {
        const ROWS: usize = 5;
        // A row that keeps its key throughout cannot be protected from rows that pass through it.
        let last = Vec::from_iter(last.iter().enumerate().map(|(row, key)| if row == *key { row + 10 } else { *key }));
        let mut keys: Vec<_> = (0..8).map(|row| (row < ROWS).then_some(row)).collect();
        let mut changes = Vec::new();
        let finally = last.iter().enumerate().map(|(row, key)| (row, Some(*key)));
        for (row, to) in actions.into_iter().chain(finally) {
            let from = std::mem::replace(&mut keys[row], to);
            changes.extend(from.or(to).map(|_| change(row, from, to)));
        }
        let expected = last.iter().enumerate().map(|(row, key)| (key.to_string(), format!("r{row}")));
        prop_assert_eq!(applied(ROWS, &ordered(&changes).0), expected.collect::<BTreeMap<_, _>>());
        // Stored positions count the steps, so the memory limit must not change them.
        prop_assert_eq!(plan(&changes).order.map(|it| it.steps), steps_in_memory(&changes));
    }
}
