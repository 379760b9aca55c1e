//! Generates synthetic workloads as redo rows.

use std::io;
use std::path::Path;

use highwater_oracle::{
    ClientSession, ObjectId, Operation, RedoAddress, RedoPoint, RedoRow, RedoThread, Scn,
    TransactionKey, Xid,
};

use crate::row_file::RowFile;
use crate::table::{self, OWNER, Row, TABLE};

/// The object number of the table.
pub(crate) const OBJECT: ObjectId = ObjectId { container: 0, number: 77_001 };

/// The SCN at which a history starts.
pub(crate) const FIRST_SCN: u64 = 1_000;

/// Number of changes in an ordinary transaction.
const CHANGES: u64 = 10;

/// Number of concurrent clients.
const CLIENTS: u64 = 8;

/// Timestamp of the first row, in microseconds since the Unix epoch.
const BEGAN_US: i64 = 1_714_979_289_000_000;

/// Interval between consecutive rows, in microseconds.
const STEP_US: u64 = 25;

/// Writes a history into `folder` and returns the number of committed changes.
pub(crate) fn write(folder: &Path, shape: &str, number: u64) -> io::Result<u64> {
    let mut history = History { file: RowFile::create(folder)?, scn: FIRST_SCN };
    let committed = match shape {
        "oltp" => history.oltp(number)?,
        "large" => history.large(number)?,
        "open" => history.open(number)?,
        other => return Err(io::Error::other(format!("{other} is no shape of a history"))),
    };
    history.file.finish(history.scn)?;
    Ok(committed)
}

struct History {
    file: RowFile,
    scn: u64,
}

impl History {
    /// Writes interleaved transactions of ten changes each, so that several are open at any time.
    fn oltp(&mut self, changes: u64) -> io::Result<u64> {
        let transactions = changes / CHANGES;
        for first in (0..transactions).step_by(CLIENTS as usize) {
            let open = first..transactions.min(first + CLIENTS);
            for transaction in open.clone() {
                self.put(Operation::Start, transaction, None)?;
            }
            for index in 0..CHANGES {
                open.clone().try_for_each(|transaction| self.change(transaction, index))?;
            }
            for transaction in open {
                self.put(Operation::Commit, transaction, None)?;
            }
        }
        Ok(transactions * CHANGES)
    }

    /// Writes a single transaction that contains all changes.
    fn large(&mut self, changes: u64) -> io::Result<u64> {
        self.put(Operation::Start, 0, None)?;
        (0..changes).try_for_each(|index| self.change(0, index))?;
        self.put(Operation::Commit, 0, None)?;
        Ok(changes)
    }

    /// Writes `transactions` transactions that stay open and, between them, four times as many that
    /// commit.
    fn open(&mut self, transactions: u64) -> io::Result<u64> {
        /// One in this many transactions stays open.
        const ONE_IN: u64 = 5;
        let all = transactions * ONE_IN;
        for transaction in 0..all {
            self.put(Operation::Start, transaction, None)?;
            (0..CHANGES).try_for_each(|index| self.change(transaction, index))?;
            if transaction % ONE_IN != 0 {
                self.put(Operation::Commit, transaction, None)?;
            }
        }
        Ok((all - transactions) * CHANGES)
    }

    /// Writes one change. Every ten changes consist of four inserts, four updates and two deletes.
    fn change(&mut self, transaction: u64, index: u64) -> io::Result<()> {
        let row = Row { number: transaction * 1_000 + index, revision: transaction % 7 };
        let mut sql = String::with_capacity(800);
        let operation = match index % CHANGES {
            0..4 => {
                row.insert(&mut sql);
                Operation::Insert
            }
            4..8 => {
                row.update(&mut sql);
                Operation::Update
            }
            _ => {
                row.delete(&mut sql);
                Operation::Delete
            }
        };
        self.put(operation, transaction, Some(sql))
    }

    fn put(
        &mut self,
        operation: Operation,
        transaction: u64,
        sql: Option<String>,
    ) -> io::Result<()> {
        let is_change = sql.is_some();
        let own = |name: &str| is_change.then(|| name.to_owned());
        let row = RedoRow {
            at: self.next(),
            transaction: key(transaction),
            operation,
            is_undo: false,
            is_continued: false,
            status: 0,
            info: None,
            time_us: BEGAN_US + ((self.scn - FIRST_SCN) * STEP_US).cast_signed(),
            object: OBJECT,
            object_version: 1,
            pdb: None,
            owner: own(OWNER),
            table: own(TABLE),
            row_id: format!("AAAR9zAAH{:09}", self.scn % 1_000_000_000),
            user: Some(table::OWNER.to_owned()),
            session: ClientSession { number: 17, serial: 4_711, client_id: None },
            sql_redo: sql,
        };
        self.file.put(&row)
    }

    fn next(&mut self) -> RedoPoint {
        self.scn += 1;
        let address = RedoAddress {
            sequence: self.file.sequence(),
            block: self.scn - FIRST_SCN,
            byte: 16,
            ssn: 0,
        };
        RedoPoint { thread: RedoThread(1), scn: Scn(self.scn), address: Some(address) }
    }
}

fn key(transaction: u64) -> TransactionKey {
    let number = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
    let xid = Xid {
        usn: 1 + number(transaction % CLIENTS),
        slot: number(transaction / CLIENTS % 1_000),
        sequence: 1 + number(transaction / CLIENTS / 1_000),
    };
    TransactionKey { container: 0, xid }
}
