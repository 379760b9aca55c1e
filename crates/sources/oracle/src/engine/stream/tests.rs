use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{Generation, Hw, SourceOffset, SourceRecord};
use tempfile::TempDir;

use super::ChangeStream;
use crate::engine::migration::TrailEnd;
use crate::engine::output::{Closed, RecordOutput};
use crate::engine::queries::Queries;
use crate::engine::state::tests::{schema_with, settings};
use crate::engine::tests::update;
use crate::engine::{JournalTopic, RecordPosition};
use crate::mining::fake::{Fake, error, row, transaction};
use crate::position::{CommitPoint, Position, ResumePoint};
use crate::transaction::journal::record::JournalRecord;
use crate::{ErrorClass, Operation, OracleError, RedoThread, Scn};

/// An output that discards its records, and a journal topic that has none.
struct Empty;

impl RecordOutput for Empty {
    fn put(&mut self, records: &mut Vec<SourceRecord>) -> Result<(), Closed> {
        records.clear();
        Ok(())
    }

    fn idle(&mut self, _: RecordPosition) -> Result<(), Closed> {
        Ok(())
    }

    fn stored(&mut self) -> Option<SourceOffset> {
        None
    }

    fn wait(&mut self, _: Duration) -> Result<(), Closed> {
        Ok(())
    }
}

impl JournalTopic for Empty {
    fn read(&self, _: &mut (dyn FnMut(u64, JournalRecord) + Send)) -> Result<(), OracleError> {
        Ok(())
    }
}

/// Returns a stream at SCN 100, and its spill directory.
fn open() -> (ChangeStream<Empty>, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let mut settings = Arc::unwrap_or_clone(settings(&[]));
    settings.buffer.spill_dir = directory.path().into();
    let database = Fake::new(1);
    let resume = ResumePoint { scn: Scn(100), address: None };
    let position =
        Position::first(database.about.identity, resume, None, &BTreeSet::from([RedoThread(1)]));

    let opened =
        ChangeStream::open(Arc::new(settings), Box::new(database), position, &[], &Empty, Empty);
    (opened.unwrap().0, directory)
}

#[test]
fn a_query_is_repeated_after_a_reconnect_which_is_reported() {
    let (mut stream, _directory) = open();
    let mut failure = Some(error(3113, ErrorClass::Transient));

    assert_eq!(stream.query(|_| failure.take().map_or(Ok(7), Err)), Ok(7));
    assert_eq!(stream.outbox.records.len(), 1);
}

#[test]
fn a_permanent_error_ends_a_query() {
    let (mut stream, _directory) = open();

    assert!(stream.query::<()>(|_| Err(error(1031, ErrorClass::Privilege))).is_err());
    assert!(stream.outbox.records.is_empty());
}

#[test]
fn an_event_waits_for_the_end_of_a_delivery() {
    let (mut stream, _directory) = open();
    stream.outbox.begin_transaction();
    stream.report_startup();
    assert!(stream.outbox.records.is_empty());

    stream.end_delivery();
    assert_eq!(stream.outbox.records.len(), 1);
}

#[test]
fn a_rollback_discards_only_its_own_transaction() {
    let (mut stream, _directory) = open();
    for key in [transaction(1), transaction(2)] {
        let change = update(r#""ID" = '2' where "ID" = '1'"#);
        stream.transactions.buffer.add(key, change, Instant::now()).unwrap();
    }

    stream.rollback(&row(1, 160, 3, Operation::Rollback, transaction(1)));
    assert_eq!(Vec::from_iter(stream.transactions.keys()), [transaction(2)]);
}

#[test]
fn a_transaction_is_interrupted_if_the_trail_ends_inside_it() {
    let (mut stream, _directory) = open();
    let change = update(r#""ID" = '2' where "ID" = '1'"#);
    stream.transactions.buffer.add(transaction(1), change, Instant::now()).unwrap();
    let commit = CommitPoint { key: transaction(1), at: crate::schema::sample::point(1, 200, 3) };
    let (lane, position) = crate::delivery::place(&commit.at, &commit.key);
    let generation = Generation::from_bits(1);
    let first_of_two = Hw {
        generation,
        lane,
        position,
        index: 0,
        part: 0,
        commit_time_us: None,
        table_version: None,
        xid: None,
        count: Some(2),
        repeats_from_us: None,
    };

    for (index, expected) in [(0, true), (1, false)] {
        let mut end = TrailEnd::new(generation);
        end.note(Hw { index, ..first_of_two.clone() });
        let interrupted = end.interrupted(&mut stream, &commit);
        assert_eq!(interrupted.unwrap().is_some(), expected);
    }
}

#[test]
fn the_position_of_a_gap_event_no_longer_has_the_skip() {
    let (mut stream, _directory) = open();
    stream.progress.base().skipped_from = Some(Scn(50));

    stream.report_gap(&schema_with(&[])).unwrap();
    let offset = stream.outbox.last_sent().unwrap().position.offset();
    assert_eq!(Position::read(&offset).unwrap().base.skipped_from, None);
}

#[test]
fn only_the_joins_are_added_to_the_starting_position() {
    let (mut stream, _directory) = open();
    stream.progress.base().joined_tables = Some("{}".to_owned());
    stream.progress.base().signal_offset = Some(7);

    stream.add_joins_to_start();
    assert_eq!(stream.stored().base.joined_tables.as_deref(), Some("{}"));
    assert_eq!(stream.stored().base.signal_offset, None);
}
