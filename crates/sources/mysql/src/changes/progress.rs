//! Advances the offset as the log is read. No I/O.

use crate::binlog::transaction::{Assembler, Transaction};
use crate::offset::resume::ServerLog;
use crate::offset::{Gtids, Location, Offset, Start};

/// The reader's position in the binary log, including details that the stored offset does not have.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The location after the last whole transaction.
    pub(crate) at: Location,
    /// The GTID set of the start offset, plus the GTID of every transaction read since.
    pub(crate) seen: Gtids,
    /// The binlog position up to which the server may omit transactions, after the connector has
    /// resumed by GTID. File positions before it are not stored in the offset.
    skips_until: Option<Location>,
    /// Whether the server gave every transaction a GTID when the task started.
    has_gtids: bool,
    /// The GTID set of all earlier binlog files, held until the next transaction commits. Used only
    /// if GTIDs were disabled when the task started and the offset has no GTID set.
    before_file: Option<Gtids>,
}

impl Progress {
    pub(crate) fn new(at: Location, offset: &Offset, start: &Start, log: &ServerLog) -> Self {
        Self {
            at,
            seen: offset.gtids.clone().unwrap_or_default(),
            skips_until: matches!(start, Start::After(_)).then(|| log.end()),
            has_gtids: log.gtids.is_some(),
            before_file: None,
        }
    }

    /// Records `earlier`, the set of GTIDs that precede a new binlog file.
    pub(super) fn begin_file(&mut self, offset: &mut Offset, earlier: Gtids) {
        if self.has_gtids || offset.gtids.is_some() {
            offset.gtids.get_or_insert_default().merge(&earlier);
        } else {
            self.before_file = Some(earlier);
        }
    }

    /// Adds a delivered transaction to the offset.
    pub(super) fn commit(&mut self, offset: &mut Offset, transaction: &Transaction) {
        if let Some(earlier) = self.before_file.take() {
            offset.gtids = Some(earlier);
        }
        match (&transaction.gtid, &mut offset.gtids) {
            (Some(gtid), Some(gtids)) => gtids.add(gtid),
            // The transaction or the offset has no GTID, so a start by GTID would not find this point again.
            (_, gtids) => (*gtids, offset.has_all_gtids) = (None, false),
        }
        transaction.gtid.iter().for_each(|gtid| self.seen.add(gtid));
        (offset.partial, offset.time) = (None, Some(transaction.time_us / 1_000_000));
    }

    /// Advances `offset` to the binlog location that `dump` has reached. The dump must be between
    /// two transactions.
    pub(super) fn advance(&mut self, offset: &mut Offset, dump: &Assembler) {
        self.at = dump.at.clone();
        self.skips_until.take_if(|until| self.at >= *until);
        // Only a file's time of creation tells it from a restored server's file of the same name.
        if dump.file_created.is_some() {
            offset.location = self.skips_until.is_none().then(|| self.at.clone());
            offset.file_created = dump.file_created;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offset_enters_a_file_only_with_its_time_of_creation() {
        let old = Location::new("log.000001", 900);
        let new = Location::new("log.000002", 4);
        let mut offset =
            Offset { location: Some(old.clone()), file_created: Some(1), ..Offset::default() };
        let start = Start::File(old.clone(), Some(1));
        let mut progress = Progress::new(old.clone(), &offset, &start, &ServerLog::default());
        let mut dump = Assembler::new(std::sync::Arc::new(|_| true));
        dump.at = new.clone();
        progress.advance(&mut offset, &dump);
        assert_eq!((&offset.location, offset.file_created), (&Some(old), Some(1)));
        dump.file_created = Some(2);
        progress.advance(&mut offset, &dump);
        assert_eq!((offset.location, offset.file_created), (Some(new), Some(2)));
    }
}
