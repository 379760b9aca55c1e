//! Archived logs. Each is copied to two destinations some time after its switch, and eventually
//! deleted.

use highwater_oracle::{LogPlace, RedoLog, RedoThread};

use crate::logs::redo::Log;

/// `DEST_ID` of each archive destination.
pub(crate) const DESTINATIONS: [u32; 2] = [1, 2];

/// A row of `V$ARCHIVED_LOG`.
#[derive(Clone, Debug)]
pub(crate) struct ArchivedLog {
    pub(crate) destination: u32,
    pub(crate) log: RedoLog,
    /// Whether the file exists. The catalog may still list a deleted file.
    pub(crate) has_file: bool,
}

/// A log that waits to be copied.
#[derive(Clone, Debug)]
struct Waiting {
    destination: u32,
    due: u64,
    log: RedoLog,
}

/// The archiver and its catalog.
#[derive(Clone, Debug, Default)]
pub(crate) struct Archive {
    pub(crate) logs: Vec<ArchivedLog>,
    waiting: Vec<Waiting>,
}

impl Archive {
    /// Schedules a switched log for copying to each destination, at the action counts in `due`.
    pub(crate) fn enqueue(&mut self, thread: RedoThread, log: &Log, due: [u64; 2]) {
        let waiting = DESTINATIONS.into_iter().zip(due).map(|(destination, due)| {
            let name = format!("/arch{destination}/t{thread}_s{}.arc", log.sequence);
            Waiting { destination, due, log: archived(thread, log, name) }
        });
        self.waiting.extend(waiting);
    }

    /// Copies the logs that are due, and those for which `forced` is true because they are about to
    /// be overwritten.
    pub(crate) fn copy(&mut self, actions: u64, forced: &dyn Fn(&RedoLog) -> bool) {
        let is_due = |waiting: &Waiting| waiting.due <= actions || forced(&waiting.log);
        let (due, waiting) = std::mem::take(&mut self.waiting).into_iter().partition(is_due);
        self.waiting = waiting;
        let due: Vec<Waiting> = due;
        self.logs.extend(due.into_iter().map(|Waiting { destination, log, .. }| ArchivedLog {
            destination,
            log,
            has_file: true,
        }));
    }

    /// Deletes the logs below a sequence and marks them as deleted in the catalog, as RMAN does.
    pub(crate) fn purge(&mut self, thread: RedoThread, below: u64) {
        let old = self
            .logs
            .iter_mut()
            .filter(|archived| archived.log.thread == thread && archived.log.sequence < below);
        for archived in old {
            archived.has_file = false;
            archived.log.place = LogPlace::Archived { is_purged: true };
        }
    }

    /// Deletes a log's files without updating the catalog.
    pub(crate) fn remove_files(&mut self, thread: RedoThread, sequence: u64) {
        let is_it = |archived: &&mut ArchivedLog| {
            archived.log.thread == thread && archived.log.sequence == sequence
        };
        self.logs.iter_mut().filter(is_it).for_each(|archived| archived.has_file = false);
    }

    /// Returns true if a log exists at any destination or is waiting to be archived.
    pub(crate) fn holds(&self, thread: RedoThread, sequence: u64) -> bool {
        let is_it = |log: &RedoLog| log.thread == thread && log.sequence == sequence;
        self.logs.iter().any(|archived| archived.has_file && is_it(&archived.log))
            || self.waiting.iter().any(|waiting| is_it(&waiting.log))
    }

    /// Returns the newest catalog entry with this file name.
    pub(crate) fn file(&self, name: &str) -> Option<&ArchivedLog> {
        self.logs.iter().rev().find(|archived| archived.log.name == name)
    }
}

fn archived(thread: RedoThread, log: &Log, name: String) -> RedoLog {
    RedoLog {
        thread,
        sequence: log.sequence,
        first: log.first,
        next: log.next.unwrap_or(log.first),
        name,
        place: LogPlace::Archived { is_purged: false },
        begins_dictionary: log.dictionary[0],
        ends_dictionary: log.dictionary[1],
    }
}
