use std::sync::Arc;

use highwater_cdc::source::Warnings;
use tempfile::TempDir;

use super::{first_offset, schema_with, settings, texts};
use crate::engine::state::OpenTransactions;
use crate::mining::fake::{row, table, transaction};
use crate::transaction::buffer::{Buffer, BufferSettings};
use crate::transaction::journal::Journal;
use crate::{Change, Image, Operation, RedoRow, Scn, Verb};

/// Returns a state in which transaction 1 has an insert at SCN 150, and its spill directory.
fn with_one_insert() -> (OpenTransactions, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let settings = settings(&[]);
    let limits = BufferSettings { spill_dir: directory.path().into(), ..settings.buffer.clone() };
    let journal = Journal::new(settings.journal.clone(), 1);
    let mut transactions = OpenTransactions::new(settings, Buffer::new(&limits).unwrap(), journal);

    let insert = row(1, 150, 2, Operation::Insert, transaction(1));
    let change = Change {
        at: insert.at,
        verb: Verb::Insert,
        table: Arc::new(table("T")),
        table_version: 1,
        row_id: insert.row_id.into(),
        image: Image::Statement,
        sql: r#"insert into "HR"."T"("ID") values ('1')"#.into(),
        lobs: Vec::new(),
    };
    transactions.buffer_change(&schema_with(&[]), transaction(1), change).unwrap();
    (transactions, directory)
}

fn commit(number: u32, scn: u64) -> RedoRow {
    row(1, scn, 9, Operation::Commit, transaction(number))
}

#[test]
fn a_released_transaction_leaves_the_buffer_and_enters_the_offset() {
    let (mut transactions, _directory) = with_one_insert();
    let mut offset = first_offset();
    assert_eq!(Vec::from_iter(transactions.keys()), [transaction(1)]);

    transactions.release(&mut offset, transaction(1));
    assert_eq!(transactions.keys().count(), 0);
    assert!(offset.position().base.released.contains(transaction(1)));
}

#[test]
fn a_rollback_to_a_savepoint_keeps_the_remaining_changes() {
    let (mut transactions, _directory) = with_one_insert();
    let rollback = row(1, 160, 3, Operation::Rollback, transaction(1));
    transactions.partial_rollback(&schema_with(&[]), &rollback).unwrap();

    assert_eq!(transactions.keys().count(), 1);
}

#[test]
fn only_an_older_end_without_an_address_belongs_to_an_earlier_transaction() {
    let (transactions, _directory) = with_one_insert();
    let mut end = commit(1, 149);
    assert!(!transactions.ends_earlier_transaction(&end));

    end.at.address = None;
    assert!(transactions.ends_earlier_transaction(&end));

    end.at.scn = Scn(150);
    assert!(!transactions.ends_earlier_transaction(&end));
}

#[test]
fn only_a_commit_in_the_first_backlog_without_a_start_is_partial() {
    let (mut transactions, _directory) = with_one_insert();
    let mut warnings = Warnings::default();
    transactions.set_first_backlog(Scn(100)..=Scn(200));
    transactions.start(&row(1, 160, 3, Operation::Start, transaction(2)));

    transactions.warn_if_partial(&mut warnings, &commit(2, 170));
    transactions.warn_if_partial(&mut warnings, &commit(3, 201));
    assert!(texts(&warnings).is_empty());

    transactions.warn_if_partial(&mut warnings, &commit(1, 200));
    assert_eq!(texts(&warnings).len(), 1);
}
