//! Decides whether a server's binary log allows resuming from a stored offset, and chooses the
//! start position.

use highwater_cdc::source::StoredOffset as _;
use highwater_connector::remedy::{Advice, DISCARDS, OffsetEdit};
use highwater_connector::{ConnectorError, ErrorKind, advice};

use super::{Gtids, Location, Offset, Start};
use crate::error::{Result, code, start_over};

/// The state of a server's binary log: its files, and the GTIDs that it has executed and purged.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerLog {
    pub(crate) server: String,
    /// The end of each file, oldest first.
    pub(crate) files: Vec<Location>,
    /// The GTID set that marks the current end of the binary log. `None` if the server cannot
    /// stream from a GTID position.
    pub(crate) gtids: Option<Gtids>,
    /// The server's GTID history. For MySQL this is the executed GTID set. MariaDB lists the last
    /// transaction of each server in each domain.
    pub(crate) history: Gtids,
    /// The GTIDs of the transactions whose binlog files have been purged. Empty for MariaDB, which
    /// does not report them.
    pub(crate) purged: Gtids,
    /// MariaDB's GTID position at the start of its oldest file, if it is known.
    pub(crate) before_oldest: Option<Gtids>,
    /// The history of MySQL's `gtid_mode`. `None` for MariaDB, where every transaction has a GTID.
    pub(crate) mode: Option<ModeHistory>,
}

/// The time of the last change to MySQL's `gtid_mode`, as far as it is known. Times are in seconds
/// since 1970.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ModeHistory {
    /// `gtid_mode` has not changed since the server started. The field is the server's start time.
    SinceStart(i64),
    SetAt(i64),
    Unknown,
}

/// The likelihood that the server logged transactions without a GTID after a given offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AnonymousTransactions {
    Impossible,
    Unknown,
    Likely,
}

/// The server's current run, from which the connector infers that the log was only appended to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerRun {
    /// The time at which the server's process started, in seconds since 1970. It may be too early by
    /// a second.
    pub(crate) started: i64,
    /// The number of `RESET` statements since then.
    pub(crate) resets: u64,
}

/// Returns the reason why the server of `offset` may have been restored since that position.
///
/// A restored server gives the lost file names and GTIDs to new transactions, and a purge removes
/// every difference. But a restore needs a restart or a reset, so the history is intact if the
/// server has had neither since it created the offset's file.
pub(crate) fn possible_restore(offset: &Offset, run: Option<ServerRun>) -> Option<&'static str> {
    match run.zip(offset.file_created) {
        None => Some("the server does not show that it has run since that position"),
        Some((run, created)) if run.started > i64::from(created) => {
            Some("the server has restarted since that position")
        }
        Some((run, _)) => (run.resets > 0).then_some("the server has run a RESET statement"),
    }
}

impl ServerLog {
    /// Replaces the error for a purge after `offset` if the server may also have been restored.
    pub(crate) fn unproven(
        &self,
        error: ConnectorError,
        offset: &Offset,
        run: Option<ServerRun>,
    ) -> ConnectorError {
        let is_same = offset.server.as_deref() == Some(&*self.server);
        let other = (!is_same).then_some("the position is from another server");
        match other.or_else(|| possible_restore(offset, run)) {
            Some(doubt) => doubted(error, doubt),
            None => error,
        }
    }

    /// Returns true if this server has purged the file of `offset`, so that only GTIDs connect the
    /// offset with the log.
    pub(crate) fn has_purged(&self, offset: &Offset) -> bool {
        offset.server.as_deref() == Some(&*self.server)
            && offset.location.as_ref().is_some_and(|location| self.is_purged(location))
    }

    pub(crate) fn end(&self) -> Location {
        self.files.last().cloned().unwrap_or_default()
    }

    /// Returns the offset at the end of the binary log, for a connector's first start.
    ///
    /// The offset has either a non-empty GTID set or a file position, never both. The GTID set was
    /// read before the file list, so the two may disagree.
    pub(crate) fn first_offset(&self) -> Offset {
        let has_gtids = self.gtids.as_ref().is_some_and(|gtids| !gtids.is_empty());
        Offset {
            server: Some(self.server.as_str().into()),
            location: (!has_gtids).then(|| self.end()),
            gtids: self.gtids.clone(),
            is_first: true,
            ..Offset::default()
        }
    }

    /// Returns the position from which to request the binary log in order to resume at `offset`.
    ///
    /// On the server that the offset came from, this is a file position. Starting by GTID would
    /// skip transactions that have no GTID.
    pub(crate) fn start(&self, offset: &Offset) -> Result<Start> {
        let gtids = self.usable_gtids(offset);
        let is_same_server = self.is_origin(offset);
        let location = offset.location.as_ref().filter(|_| is_same_server);
        if let Some(location) = location {
            match self.files.iter().find(|end| end.file == location.file) {
                // The offset's file exists, so every purged file was read. Purged GTIDs that the offset lacks
                // were therefore never logged.
                Some(end) if location <= end && offset.lacks(&self.purged) => {
                    return Err(unlogged(offset, &self.purged));
                }
                Some(end) if location <= end => {
                    return Ok(Start::File(location.clone(), offset.file_created));
                }
                // The server lacks GTIDs of the offset. That is worse than a purge, and is reported below.
                None if self.is_purged(location)
                    && gtids.is_some_and(|gtids| !gtids.is_executed(&self.history)) => {}
                None if self.is_purged(location) => self.check_purge(offset, location)?,
                _ => {
                    return Err(reset(&format!(
                        "it has no position {location}, and ends at {}",
                        self.end()
                    )));
                }
            }
        }

        // The file position cannot be used, so the connector must resume by GTID.
        let position = offset.position_text();
        let history = &self.history;
        let Some(gtids) = gtids else {
            return Err(self.other_server_error(
                offset,
                "either the offset has no GTIDs or gtid_mode is not ON",
            ));
        };

        if !gtids.is_executed(history) || gtids.is_empty() && !is_same_server {
            return Err(match (is_same_server, gtids.shares_history(history)) {
                (true, _) => reset(&format!("it lacks transactions of {gtids}, and has {history}")),
                (false, true) => self.ahead_error(gtids),
                (false, false) => {
                    self.other_server_error(offset, "the two have no transaction in common")
                }
            });
        }

        // Whatever was read is in the offset's file or an earlier one, and all of those are purged.
        let before_oldest =
            if self.mode.is_some() { Some(&self.purged) } else { self.before_oldest.as_ref() };
        let oldest = self.oldest();
        if location.is_some() && before_oldest.is_some_and(|before| !gtids.is_within(before)) {
            return Err(reset(&format!("{} has transactions from before {position}", oldest.file)));
        }
        if !self.purged.is_within(gtids) {
            return Err(purged(&format!(
                "the position is {position}, and {} is purged",
                self.purged
            )));
        }

        match location {
            // Only MariaDB has no `gtid_mode`.
            _ if self.mode.is_none() => Ok(Start::After(gtids.clone())),
            None if !gtids.is_empty() => Ok(Start::After(gtids.clone())),
            None if oldest.number > 1 => Err(purged(&format!(
                "an empty GTID set stands for the first file, and the oldest is {}",
                oldest.file
            ))),
            // Every file that is left comes after the offset.
            _ => Ok(Start::File(oldest, None)),
        }
    }

    /// Returns a copy of the `stored` offset that is updated for this server. `start` is the
    /// position that [`Self::start`] chose for resuming.
    pub(crate) fn offset_at(&self, stored: &Offset, start: &Start) -> Offset {
        let (location, file_created) = match start {
            Start::File(location, created) => (Some(location.clone()), *created),
            Start::After(_) => (None, None),
        };
        // If this server writes no GTIDs, the set is dropped, because it would miss the new transactions.
        let gtids = self.usable_gtids(stored).cloned();
        let server = Some(self.server.as_str().into());
        let mut offset = Offset {
            server,
            location,
            file_created,
            gtids,
            has_all_gtids: false,
            ..stored.clone()
        };
        if self.mode.is_some() {
            offset.include(&self.purged);
        }
        offset
    }

    /// Returns a warning if resuming at `offset` is allowed but may silently skip transactions.
    /// This can happen if the binary log was reset or `gtid_mode` was not `ON`.
    pub(crate) fn doubt(&self, offset: &Offset) -> Option<String> {
        let gtids = self.usable_gtids(offset)?;
        let location = offset.location.as_ref().filter(|_| self.is_origin(offset));
        let cause = match (location, self.anonymous_after(offset)) {
            (Some(location), _) if !self.is_purged(location) => return None,
            (Some(_), _) if gtids.is_empty() => "the binary log was reset",
            (Some(_), AnonymousTransactions::Unknown) | (None, AnonymousTransactions::Likely) => {
                "gtid_mode was not ON"
            }
            (None, AnonymousTransactions::Unknown)
                if offset.server.is_none() && offset.time.is_some() =>
            {
                "gtid_mode was not ON"
            }
            _ => return None,
        };
        Some(format!(
            "{}: the connector continued after {} by its GTIDs; if {cause} \
             in between, changes may be missing, so request a snapshot of the tables, {DISCARDS}",
            code::PURGED,
            offset.position_text()
        ))
    }

    /// Returns true if the server probably wrote transactions without GTIDs after the offset.
    pub(crate) fn has_gtid_mode_change_after(&self, offset: &Offset) -> bool {
        self.anonymous_after(offset) == AnonymousTransactions::Likely
    }

    fn anonymous_after(&self, offset: &Offset) -> AnonymousTransactions {
        // Setting gtid_mode starts a new file, so the mode was the same throughout the offset's file.
        let reached = offset.time.max(offset.file_created.map(i64::from));
        match (self.mode, reached) {
            (None, _) => AnonymousTransactions::Impossible,
            (Some(ModeHistory::SetAt(set)), Some(reached)) if set > reached => {
                AnonymousTransactions::Likely
            }
            (Some(ModeHistory::SetAt(since) | ModeHistory::SinceStart(since)), Some(reached))
                if since < reached =>
            {
                AnonymousTransactions::Impossible
            }
            _ => AnonymousTransactions::Unknown,
        }
    }

    /// Checks that resuming is safe although the binlog file of `location` was purged. Fails if
    /// GTIDs cannot show whether unread transactions were purged too.
    fn check_purge(&self, offset: &Offset, location: &Location) -> Result<()> {
        let why = match (self.usable_gtids(offset), self.anonymous_after(offset)) {
            (None, _) => "",
            (_, AnonymousTransactions::Likely) => "; gtid_mode was changed after that position",
            (Some(gtids), AnonymousTransactions::Unknown) if gtids.is_empty() => {
                "; no transaction before that position has a GTID"
            }
            _ => return Ok(()),
        };
        Err(purged(&format!(
            "{location} is needed, and the oldest file is {}{why}",
            self.oldest().file
        )))
    }

    fn usable_gtids<'a>(&self, offset: &'a Offset) -> Option<&'a Gtids> {
        offset.gtids.as_ref().filter(|_| self.gtids.is_some())
    }

    /// Returns true if the offset's file position can be used on this server.
    ///
    /// An imported offset does not name its server. If it has GTIDs, its file position is used only
    /// when resuming by GTID would miss transactions.
    fn is_origin(&self, offset: &Offset) -> bool {
        match (&offset.server, self.usable_gtids(offset)) {
            (Some(server), _) => **server == self.server,
            (None, Some(gtids)) if !gtids.is_empty() => {
                self.has_gtid_mode_change_after(offset) && gtids.has_server(&self.server)
            }
            (None, _) => true,
        }
    }

    /// Returns the position of the first event in the oldest binlog file.
    fn oldest(&self) -> Location {
        self.files.first().map(|end| end.at(Location::FIRST)).unwrap_or_default()
    }

    fn is_purged(&self, location: &Location) -> bool {
        *location < self.oldest().at(0)
    }

    fn other_server_error(&self, offset: &Offset, why: &str) -> ConnectorError {
        let origin = offset
            .server
            .as_deref()
            .filter(|server| **server != self.server)
            .unwrap_or("another server");
        ConnectorError::stop(
            code::OTHER_SERVER,
            ErrorKind::Position,
            format!(
                "the position {} is from {origin}; it cannot continue on {}, because {why}",
                offset.position_text(),
                self.server
            ),
            advice!(
                "set database.hostname and database.port to the original server or its replica; or {}",
                start_over()
            ),
        )
    }

    /// Returns the error for an offset that has transactions which this server lacks.
    fn ahead_error(&self, gtids: &Gtids) -> ConnectorError {
        let what = format!(
            "server {} lacks transactions that were already delivered: the position is {gtids}, and the server has {}",
            self.server, self.history
        );
        let remedy = advice!(
            "wait if the server is still replicating; if it will never receive them, {}",
            start_over()
        );
        ConnectorError { remedy, ..ConnectorError::again(code::AHEAD, ErrorKind::Position, what) }
    }
}

pub(crate) fn purged(detail: &str) -> ConnectorError {
    ConnectorError::stop(
        code::PURGED,
        ErrorKind::Position,
        format!("the server has purged binary logs that were not read yet: {detail}"),
        advice!("keep binary logs for longer, and {}", start_over()),
    )
}

/// Replaces the `error` for a purge with one from which no pipeline recovers by itself.
pub(crate) fn doubted(error: ConnectorError, doubt: &str) -> ConnectorError {
    let what = format!("{}; {doubt}, so a restore cannot be ruled out", error.what);
    ConnectorError::stop(code::UNPROVEN, ErrorKind::Position, what, error.remedy)
}

pub(crate) fn reset(detail: &str) -> ConnectorError {
    ConnectorError::stop(
        code::RESET,
        ErrorKind::Position,
        format!("the binary log was reset, restored or replaced: {detail}"),
        start_over(),
    )
}

/// Returns the error for GTIDs in `purged` that the log never had.
pub(crate) fn unlogged(offset: &Offset, purged: &Gtids) -> ConnectorError {
    let what = format!(
        "the server has transactions that its binary log never had, as after loading a dump: \
         gtid_purged is {purged}, but the log up to {} had only {}",
        offset.position_text(),
        offset.gtids.clone().unwrap_or_default()
    );
    let accept = OffsetEdit::default().remove("gtids_complete").because("no captured rows");
    let remedy = advice!(
        "{}; or, if they changed no captured table, accept them: {}",
        start_over(),
        accept.while_stopped()
    );
    ConnectorError::stop(code::UNLOGGED, ErrorKind::Position, what, remedy)
}

/// Returns the commands with which an operator skips a transaction. `end` is the binlog location
/// after the transaction.
pub(crate) fn skip_to(end: &Location) -> Advice {
    let edit = OffsetEdit::default().set("file", &end.file).set("pos", end.offset);
    edit.allow_skip().because("skip one transaction").while_stopped()
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa";
    const B: &str = "bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb";

    /// Describes how an offset resumes on a test server named "one" that has binlog files 3 and 4.
    /// In the GTID sets, `A` and `B` stand for server UUIDs.
    fn start(server: &str, file: u32, pos: u64, [own, executed, gone]: [&str; 3]) -> &'static str {
        let set = |text: &str| text.replace('A', A).replace('B', B).parse::<Gtids>().ok();
        let log = ServerLog {
            server: "one".into(),
            files: vec![Location::new("b.000003", 500), Location::new("b.000004", 900)],
            gtids: set(executed),
            history: set(executed).unwrap_or_default(),
            purged: set(gone).filter(|_| gone.contains(':')).unwrap_or_default(),
            before_oldest: set(gone).filter(|set| !set.is_empty()),
            mode: executed.contains(':').then_some(ModeHistory::Unknown),
        };
        let location = Some(Location::new(&format!("b.{file:06}"), pos));
        let server = Some(server.into()).filter(|server: &std::sync::Arc<str>| !server.is_empty());
        let gtids = set(own);
        let has_all_gtids = own.contains(':');
        match log.start(&Offset { server, location, gtids, has_all_gtids, ..Offset::default() }) {
            Ok(Start::File(..)) => "file",
            Ok(Start::After(_)) => "gtids",
            Err(error) => error.code,
        }
    }

    #[test]
    fn every_kind_of_start_has_its_own_answer() {
        for (server, file, pos, sets, expected) in [
            ("one", 3, 500, ["A:1-5", "A:1-9", ""], "file"),
            ("one", 3, 500, ["A:1-5", "A:1-9", "A:1-3"], "file"),
            ("one", 3, 500, ["A:1-5", "A:1-9,B:1-2", "A:1-3,B:1-2"], code::UNLOGGED),
            ("one", 3, 500, ["A:1-5", "A:1-9", "A:7-8"], code::UNLOGGED),
            ("one", 2, 90, ["0-1-5", "0-1-9", "0-1-5"], "gtids"),
            ("one", 2, 90, ["0-1-5", "0-1-9", "0-1-4"], code::RESET),
            ("one", 2, 90, ["A:1-5", "A:1-9,B:1", "A:1-4,B:1"], code::RESET),
            ("one", 3, 501, ["A:1-5", "A:1-9", ""], code::RESET),
            ("one", 5, 4, ["off", "off", ""], code::RESET),
            ("one", 2, 90, ["off", "off", ""], code::PURGED),
            ("one", 2, 90, ["A:1-5", "A:1-9", "A:1-5"], "file"),
            ("one", 2, 90, ["A:1-5", "A:1-9", "A:1-4"], code::RESET),
            ("one", 2, 90, ["0-1-5", "0-1-9", ""], "gtids"),
            ("one", 2, 90, ["A:1-5", "A:1-9", "A:1-6"], code::PURGED),
            ("one", 2, 90, ["A:1-5", "A:1-4", ""], code::RESET),
            ("two", 3, 90, ["A:1-5", "A:1-5,B:1-2", ""], "gtids"),
            ("two", 3, 90, ["A:1-5", "A:1-5,B:1-2", "B:1"], code::PURGED),
            ("two", 3, 90, ["A:1-5", "A:1-4,B:1-2", ""], code::AHEAD),
            ("two", 3, 90, ["A:1-5", "B:1-9", ""], code::OTHER_SERVER),
            ("two", 3, 90, ["", "B:1-9", ""], code::OTHER_SERVER),
            ("two", 3, 90, ["off", "A:1-9", ""], code::OTHER_SERVER),
            ("two", 3, 90, ["0-1-5", "0-1-5,0-2-9", ""], "gtids"),
            ("two", 3, 90, ["0-1-5", "0-1-4,0-2-9", ""], code::AHEAD),
            ("two", 3, 90, ["0-1-5", "0-2-9", ""], code::OTHER_SERVER),
            ("", 3, 90, ["A:1-5", "A:1-9", ""], "gtids"),
            ("", 3, 90, ["off", "A:1-9", ""], "file"),
        ] {
            assert_eq!(start(server, file, pos, sets), expected, "{server} {file}:{pos} {sets:?}");
        }
    }

    #[test]
    fn a_purge_is_no_more_than_that_only_without_a_restart_or_a_reset() {
        let log = ServerLog { server: "one".into(), ..ServerLog::default() };
        for (server, file_created, run, expected) in [
            ("one", Some(100), Some((100, 0)), code::PURGED),
            ("one", Some(100), Some((101, 0)), code::UNPROVEN),
            ("one", Some(100), Some((50, 1)), code::UNPROVEN),
            ("one", Some(100), None, code::UNPROVEN),
            ("one", None, Some((50, 0)), code::UNPROVEN),
            ("two", Some(100), Some((50, 0)), code::UNPROVEN),
        ] {
            let offset = Offset { server: Some(server.into()), file_created, ..Offset::default() };
            let run = run.map(|(started, resets)| ServerRun { started, resets });
            assert_eq!(log.unproven(purged(""), &offset, run).code, expected, "{offset:?} {run:?}");
        }
    }

    #[test]
    fn a_restore_is_suspected_only_after_a_purge_with_a_restart_or_a_reset() {
        let files = vec![Location::new("b.000003", 500)];
        let log = ServerLog { server: "one".into(), files, ..ServerLog::default() };
        for (server, file, run, expected) in [
            ("one", "b.000002", Some((101, 0)), true),
            ("one", "b.000002", Some((100, 1)), true),
            ("one", "b.000002", None, true),
            ("one", "b.000003", Some((101, 1)), false),
            ("one", "b.000002", Some((100, 0)), false),
            ("two", "b.000002", Some((101, 1)), false),
        ] {
            let offset = Offset {
                server: Some(server.into()),
                location: Some(Location::new(file, 200)),
                file_created: Some(100),
                ..Offset::default()
            };
            let run = run.map(|(started, resets)| ServerRun { started, resets });
            let is_suspect = log.has_purged(&offset) && possible_restore(&offset, run).is_some();
            assert_eq!(is_suspect, expected, "{offset:?} {run:?}");
        }
    }

    #[test]
    fn gtids_bridge_a_gap_only_if_every_transaction_had_one() {
        use ModeHistory::{SetAt, SinceStart, Unknown};
        let set = format!("{A}:1-5");
        // The offset's file was created at the time 100. File 2 is purged, and file 3 is not.
        for (server, file, gtids, mode, expected) in [
            (Some(A), 2, &*set, Some(SinceStart(99)), "file"),
            (Some(A), 2, &set, Some(SetAt(99)), "file"),
            (Some(A), 2, &set, Some(SetAt(100)), "file with a warning"),
            (Some(A), 2, &set, Some(SetAt(101)), code::PURGED),
            (Some(A), 2, &set, Some(SinceStart(101)), "file with a warning"),
            (Some(A), 2, &set, Some(Unknown), "file with a warning"),
            (Some(A), 3, &set, Some(SetAt(101)), "file"),
            (Some(A), 2, "", Some(SetAt(100)), code::PURGED),
            (Some(A), 2, "", Some(SinceStart(101)), code::PURGED),
            (Some(A), 2, "", Some(SinceStart(99)), "file with a warning"),
            (Some(A), 2, "", None, "gtids with a warning"),
            (Some(A), 0, "", Some(SinceStart(99)), code::PURGED),
            (None, 2, "", Some(SetAt(101)), code::PURGED),
            (None, 2, &set, Some(SetAt(101)), code::PURGED),
            (None, 3, &set, Some(SetAt(101)), "file"),
            (None, 3, &set, Some(SetAt(99)), "gtids"),
            (None, 3, &set, Some(SinceStart(101)), "gtids with a warning"),
            (Some(B), 3, &set, Some(SetAt(101)), "gtids with a warning"),
            (Some(B), 3, &set, Some(SinceStart(101)), "gtids"),
        ] {
            let gtids: Gtids = gtids.parse().unwrap();
            let log = ServerLog {
                server: A.into(),
                files: vec![Location::new("b.000003", 500)],
                gtids: Some(gtids.clone()),
                history: gtids.clone(),
                purged: gtids.clone(),
                before_oldest: None,
                mode,
            };
            let offset = Offset {
                server: server.map(Into::into),
                location: (file > 0).then(|| Location::new(&format!("b.{file:06}"), 90)),
                file_created: Some(100),
                time: Some(90),
                gtids: Some(gtids),
                ..Offset::default()
            };
            let warning = log.doubt(&offset).map_or("", |_| " with a warning");
            let found = match log.start(&offset) {
                Ok(Start::File(..)) => format!("file{warning}"),
                Ok(Start::After(_)) => format!("gtids{warning}"),
                Err(error) => error.code.to_owned(),
            };
            assert_eq!(found, expected, "{offset:?} {mode:?}");
        }
    }
}
