//! Tests of rows whose object is unknown to both the dictionary and the miner.

use super::{apply, from_scn, miner, step, texts};
use crate::Code;
use crate::mining::fake::{Fake, row, transaction};
use crate::mining::{MiningError, Step};
use crate::model::row::{ObjectId, Operation, RedoRow};
use crate::session::Dictionary;

const GONE: ObjectId = ObjectId { container: 0, number: 50 };

/// Writes a row of an object that is gone from the dictionary.
fn write_unnamed(fake: &mut Fake) -> RedoRow {
    let scn = fake.tick();
    let row = row(1, scn, fake.next_block(1), Operation::Insert, transaction(1));
    let row = fake.write_row(RedoRow { object: GONE, owner: None, table: None, ..row });
    fake.tick();
    row
}

/// Returns a fake database whose first redo log contains a LogMiner dictionary.
fn with_dictionary() -> Fake {
    let mut fake = Fake::new(1);
    fake.switch(1);
    fake.log(1, 1).begins_dictionary = true;
    fake.log(1, 1).ends_dictionary = true;
    fake
}

#[test]
fn rows_of_a_dropped_object_are_replayed_with_a_redo_dictionary() {
    let mut fake = with_dictionary();
    let scn = fake.scn;
    write_unnamed(&mut fake);
    let at = fake.tick();
    let ddl = row(1, at, fake.next_block(1), Operation::Ddl, transaction(2));
    fake.write_row(RedoRow { sql_redo: Some("drop user hr cascade".to_owned()), ..ddl });
    fake.tick();
    let mut miner = miner(&mut fake, from_scn(scn));
    let Ok(Step::Lagging { tables, objects }) = step(&mut miner, &mut fake) else { panic!() };
    assert_eq!((tables.len(), objects), (0, [GONE].into()));
    // The fake returns the same row again, so the redo dictionary cannot name it either.
    assert!(matches!(miner.replay(&mut fake, &mut std::iter::empty()), Ok(Step::Scanned)));
    // The scan finds a statement that may have dropped a captured table.
    while matches!(step(&mut miner, &mut fake), Ok(Step::Scanned)) {}
    let error = match miner.replay(&mut fake, &mut std::iter::empty()) {
        Err(MiningError::Stop(error)) => error,
        other => panic!("{other:?}"),
    };
    assert_eq!(error.code, Code::DictionaryUnavailable);
    assert!(error.what.contains("object 50"), "{error}");
    assert_eq!(fake.starts.last().unwrap().dictionary, Dictionary::Redo);
    assert!(fake.queries.last().unwrap().objects.contains(&GONE));
}

/// Checks that rereading a step with a redo dictionary also selects the row of a dropped object
/// that ended the step. Otherwise the step would not end there, and a later row would move the
/// cursor past that row.
#[test]
fn unnamed_row_that_ends_a_step_is_included_in_the_replay() {
    let mut fake = with_dictionary();
    let scn = fake.scn;
    write_unnamed(&mut fake);
    let later = ObjectId { number: 51, ..GONE };
    let end = fake.tick();
    let beyond = row(1, end, fake.next_block(1), Operation::Insert, transaction(2));
    fake.write_row(RedoRow { object: later, owner: None, table: None, ..beyond });
    fake.tick();
    let mut miner = miner(&mut fake, from_scn(scn));
    miner.limit(crate::Scn(end));
    let Ok(Step::Lagging { objects, .. }) = step(&mut miner, &mut fake) else { panic!() };
    assert_eq!(objects, [GONE, later].into());
}

#[test]
fn unnamed_rows_after_the_dictionary_lookup_cause_no_replay() {
    let mut fake = with_dictionary();
    let scn = fake.scn;
    let mut miner = miner(&mut fake, from_scn(scn));
    let asked = fake.queries.len();
    fake.tick();
    write_unnamed(&mut fake);
    let rows = apply(&mut miner, &mut fake);
    assert_eq!(rows.len(), 1, "the fake gives it, and nobody asked for it: {:?}", texts(&rows));
    let query = fake.queries.get(asked).unwrap();
    assert!(query.unnamed_until <= rows[0].at.scn);
}

#[test]
fn creating_an_uncaptured_table_causes_no_replay() {
    let mut fake = with_dictionary();
    let scn = fake.scn;
    let mut miner = miner(&mut fake, from_scn(scn));
    for (owner, is_doubted) in [("STAGING", false), ("HR", true)] {
        let scn = fake.tick();
        let ddl = row(1, scn, fake.next_block(1), Operation::Ddl, transaction(2));
        fake.write_row(RedoRow {
            owner: Some(owner.to_owned()),
            table: Some("T".to_owned()),
            sql_redo: Some(format!("create table {owner}.t (id number)")),
            ..ddl
        });
        write_unnamed(&mut fake);
        assert_eq!(apply(&mut miner, &mut fake).len(), 1);
        let next = step(&mut miner, &mut fake);
        assert_eq!(matches!(next, Ok(Step::Lagging { .. })), is_doubted, "{next:?}");
        if let Ok(Step::Rows(step)) = next {
            miner.applied(*step);
        }
    }
}
