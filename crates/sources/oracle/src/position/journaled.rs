//! The offset field that lists the open transactions stored in the journal topic. The list lets a
//! restart detect that journal records were lost.

use std::collections::BTreeMap;

use super::Position;
use super::fields::Fields;
use crate::{OracleError, RedoAddress, RedoPoint, RedoThread, Scn, TransactionKey};

/// Name of the offset field that lists the journaled transactions.
pub(super) const FIELD: &str = "journaled_xids";

/// Name of the field that counts the chunks of each transaction that the position needs.
pub(super) const CHUNKS_FIELD: &str = "journaled_chunks";

/// Open transactions that are in the journal, each with its first change.
pub type Journaled = BTreeMap<TransactionKey, RedoPoint>;

/// Writes comma-separated entries of the form `XID/THREAD/SCN/RS_ID/SSN`.
pub(super) fn write(journaled: &Journaled) -> String {
    let entry = |(key, first): (&TransactionKey, &RedoPoint)| {
        let address = first.address.unwrap_or(RedoAddress::start_of_log(0));
        format!("{key}/{}/{}/{}/{}", first.thread, first.scn, address.rs_id(), address.ssn)
    };
    journaled.iter().map(entry).collect::<Vec<_>>().join(",")
}

pub(super) fn read(fields: Fields<'_>) -> Result<Journaled, OracleError> {
    let entries = fields.text(FIELD)?.unwrap_or_default().split_terminator(',');
    let read: Option<Journaled> = entries.map(entry).collect();
    read.ok_or_else(|| fields.invalid(FIELD, "a list of XID/THREAD/SCN/RS_ID/SSN"))
}

fn entry(text: &str) -> Option<(TransactionKey, RedoPoint)> {
    let [key, thread, scn, rs_id, ssn] = text.splitn(5, '/').collect::<Vec<_>>()[..] else {
        return None;
    };
    let thread = RedoThread(thread.parse().ok()?);
    let scn = Scn(scn.parse().ok()?);
    let address = RedoAddress::parse(rs_id, ssn.parse().ok()?).ok()?;
    Some((key.parse().ok()?, RedoPoint { thread, scn, address }))
}

/// The records (chunks) in the journal topic that contain one long-running transaction's changes.
///
/// A restart needs only the chunks with changes before its resume point. It reads later changes
/// from the redo again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Chunks {
    /// The number of journal records that a restart needs for the transaction, as stored in the
    /// offset.
    Counted(usize),
    /// The redo position of the first row of each journal chunk.
    Written(Vec<RedoPoint>),
}

impl Position {
    /// Returns the number of a transaction's chunks that a restart from this position needs.
    pub(crate) fn needed_chunks(&self, key: TransactionKey) -> usize {
        match self.base.chunks.get(&key).filter(|_| self.base.journaled.contains_key(&key)) {
            None => 0,
            Some(Chunks::Counted(count)) => *count,
            Some(Chunks::Written(firsts)) => {
                firsts.iter().take_while(|it| !self.reads_again(it)).count()
            }
        }
    }
}

/// Formats the number of needed journal chunks per transaction as comma-separated `XID/COUNT`
/// entries.
pub(super) fn write_chunks(position: &Position) -> Option<String> {
    let counts = position.base.chunks.keys().map(|key| (key, position.needed_chunks(*key)));
    let entries =
        counts.filter(|(_, count)| *count > 0).map(|(key, count)| format!("{key}/{count}"));
    Some(entries.collect::<Vec<_>>().join(",")).filter(|text| !text.is_empty())
}

pub(super) fn read_chunks(
    fields: Fields<'_>,
) -> Result<BTreeMap<TransactionKey, Chunks>, OracleError> {
    let entry = |text: &str| {
        let (key, count) = text.split_once('/')?;
        Some((key.parse().ok()?, Chunks::Counted(count.parse().ok()?)))
    };
    let entries = fields.text(CHUNKS_FIELD)?.unwrap_or_default().split_terminator(',');
    let read: Option<_> = entries.map(entry).collect();
    read.ok_or_else(|| fields.invalid(CHUNKS_FIELD, "a list of XID/COUNT"))
}
