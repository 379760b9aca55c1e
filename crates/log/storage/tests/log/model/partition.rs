//! The model of one partition and its invariants.

use std::path::PathBuf;

use bytes::Bytes;
use highwater_storage::{Flush, Partition, PartitionState, Visible, Watermarks};

use crate::model::client::Client;
use crate::model::entry::{self, Stored};
use crate::model::fs::ModelFs;
use crate::model::naive;
use crate::model::transactions::Replay;

/// The way in which the process stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    Closed,
    /// A shutdown during disk faults. Each partition may or may not be closed cleanly.
    HalfClosed,
    Killed,
    PowerLost,
}

#[derive(Debug)]
pub struct PartitionModel {
    pub dir: PathBuf,
    pub flush: Flush,
    pub interval: usize,
    pub log_start: i64,
    /// The expected batches, from the log start on.
    pub stored: Vec<Stored>,
    /// The deleted batches below the log start.
    pub removed: Vec<Stored>,
    /// The highest high watermark seen. Records below it must not be lost.
    pub shown: i64,
    /// The greatest last stable offset seen.
    pub stable: i64,
    /// The epoch of the current transaction coordinator.
    pub coordinator_epoch: i32,
    pub epoch: i32,
    pub poisoned: bool,
    pub clients: Vec<Client>,
    /// Batches whose append was interrupted or failed partway. The log's last batch may be one of
    /// them.
    pub maybe_stored: Vec<Stored>,
    /// A new log start offset whose update was interrupted by a crash, and may or may not be on
    /// disk.
    pub maybe_start: Option<i64>,
    /// The previous log start offset and the batches deleted since. A power loss may bring them
    /// back, because the deletion is not known to be durable.
    pub maybe_back: Option<(i64, Vec<Stored>)>,
    /// The offset of a truncation that was interrupted. The partition completes the truncation when
    /// it reopens, unless a crash intervenes.
    pub maybe_cut: Option<i64>,
}

impl PartitionModel {
    pub fn new(dir: PathBuf, flush: Flush, interval: usize, clients: Vec<Client>) -> Self {
        Self {
            dir,
            flush,
            interval,
            log_start: 0,
            stored: Vec::new(),
            removed: Vec::new(),
            shown: 0,
            stable: 0,
            coordinator_epoch: 0,
            epoch: 0,
            poisoned: false,
            clients,
            maybe_stored: Vec::new(),
            maybe_start: None,
            maybe_back: None,
            maybe_cut: None,
        }
    }

    /// Computes the transaction state from all appended batches that were not truncated.
    pub fn replay(&self) -> Replay {
        Replay::of(self.removed.iter().chain(&self.stored))
    }

    pub fn end(&self) -> i64 {
        self.stored.last().map_or(self.log_start, Stored::next).max(self.log_start)
    }

    /// Checks the watermarks after an operation that succeeded or was rejected.
    pub fn observe(&mut self, partition: &Partition) {
        let now = partition.watermarks_now();
        if now.state != PartitionState::Online {
            assert_eq!(now.state, PartitionState::Poisoned, "{:?}", self.dir);
            self.poisoned = true;
            return;
        }
        assert!(!self.poisoned, "it came back unseen");
        assert_eq!(now.log_end, self.end(), "log end of {:?}", self.dir);
        assert_eq!(now.leader_epoch, self.epoch);
        self.see(now);
    }

    fn see(&mut self, now: Watermarks) {
        assert!(
            now.high_watermark >= self.shown,
            "the high watermark went back: {now:?} {}",
            self.shown
        );
        assert!(now.high_watermark <= now.log_end);
        assert!(now.log_start <= now.high_watermark);
        if self.flush != Flush::Durable {
            assert_eq!(now.high_watermark, now.log_end);
        }
        self.shown = now.high_watermark;
        if self.flush == Flush::Durable {
            self.maybe_stored.retain(|maybe| maybe.base >= now.high_watermark);
        }
        self.start_at(now.log_start);
        let stable = self.replay().last_stable(self.log_start, self.shown);
        assert_eq!(now.last_stable_offset, stable, "{:?}", self.dir);
        assert!(stable >= self.stable, "the last stable offset went back from {}", self.stable);
        self.stable = stable;
        for client in &mut self.clients {
            client.acknowledge(self.shown);
        }
    }

    pub fn start_at(&mut self, log_start: i64) {
        assert!(log_start >= self.log_start, "the log start went back");
        if log_start > self.log_start && self.maybe_start.is_some() {
            let gone = self.stored.iter().filter(|stored| stored.next() <= log_start).cloned();
            self.maybe_back.get_or_insert((self.log_start, Vec::new())).1.extend(gone);
        }
        self.log_start = log_start;
        let kept = self.stored.partition_point(|stored| stored.next() <= log_start);
        self.removed.extend(self.stored.drain(..kept));
    }

    fn take_maybe_stored(&mut self, last: Option<&Stored>) {
        let maybe = std::mem::take(&mut self.maybe_stored);
        let Some(last) = last else { return };
        let same = |maybe: &Stored| {
            (maybe.base, maybe.kind, &maybe.records) == (last.base, last.kind, &last.records)
        };
        if maybe.iter().any(same) && !self.stored.contains(last) {
            let safe = if self.flush == Flush::Durable { self.shown } else { 0 };
            assert!(last.base >= safe, "it took the place of a batch that was shown");
            assert_eq!(last.epoch, self.epoch);
            self.stored.retain(|stored| stored.base < last.base);
            self.stored.push(last.clone());
        }
    }

    /// Updates the model if a power loss undid a deletion of records, so that the log start offset
    /// moved back.
    fn take_maybe_back(&mut self, log_start: i64) {
        let Some((before, mut stored)) = self.maybe_back.take() else { return };
        if log_start < self.log_start {
            assert!(log_start >= before);
            stored.retain(|stored| stored.next() > log_start);
            stored.append(&mut self.stored);
            self.stored = stored;
            self.removed.retain(|removed| removed.next() <= log_start);
            self.log_start = log_start;
            self.stable = self.stable.min(log_start);
        }
    }

    /// Updates the model if a change of the log start offset reached the disk although the call
    /// returned an error.
    fn take_maybe_start(&mut self, log_start: i64) {
        if let Some(most) = self.maybe_start.take().filter(|_| log_start > self.log_start) {
            assert!(log_start <= most, "{log_start} is above {most}");
            self.start_at(log_start);
        }
    }

    /// Applies a requested truncation at `offset` to the model.
    pub fn cut(&mut self, offset: i64) {
        self.stored.retain(|stored| stored.next() <= offset);
        self.maybe_stored.clear();
        self.shown = self.shown.min(self.end());
        self.stable = 0;
        for client in &mut self.clients {
            client.begin_again();
        }
    }

    /// Checks a partition that has reopened itself after a failed fsync, and updates the model.
    pub fn revived(&mut self, partition: &Partition) {
        let now = partition.watermarks_now();
        assert!(now.leader_epoch > self.epoch, "a cut without a new epoch");
        self.maybe_stored.clear();
        if let Some(to) = self.maybe_cut.take() {
            self.cut(to);
        }
        self.take_maybe_start(now.log_start);
        if self.flush != Flush::Durable {
            self.shown = self.shown.min(now.log_end);
            self.stable = 0;
            self.clients.iter_mut().for_each(Client::begin_again);
        }
        self.keep_prefix(&read_all(partition), now.log_end);
        self.epoch = now.leader_epoch;
        self.poisoned = false;
        self.see(now);
    }

    /// Checks a partition after a restart, and updates the model.
    pub fn reopened(&mut self, fs: &ModelFs, partition: &Partition, end: End, closed: bool) {
        let now = partition.watermarks_now();
        assert_eq!(now.state, PartitionState::Online, "{:?}: {:?}", self.dir, partition.flush());
        let poisoned = std::mem::take(&mut self.poisoned);
        if end == End::PowerLost {
            self.take_maybe_back(now.log_start);
        }
        self.take_maybe_start(now.log_start);
        assert_eq!(now.log_start, self.log_start);
        let cut = self.maybe_cut.take();
        if let Some(to) = cut {
            self.shown = self.shown.min(to);
            self.stable = 0;
        }
        let found = read_all(partition);
        self.take_maybe_stored(found.last());
        let whole = matches!(end, End::Closed | End::Killed) && !poisoned && cut.is_none();
        if whole {
            assert_eq!(found.len(), self.stored.len(), "{:?} lost records to {end:?}", self.dir);
        }
        if self.flush != Flush::Durable && !whole {
            self.shown = self.shown.min(now.log_end);
            self.stable = 0;
        }
        let may_lose = self.flush != Flush::Durable && end != End::Closed;
        assert!(now.leader_epoch >= self.epoch);
        if may_lose {
            let raised = now.leader_epoch > self.epoch || closed;
            assert!(raised, "an unclean start under the old epoch");
            // A client whose acknowledged records may be lost must restart its sequence.
            self.clients.iter_mut().for_each(Client::begin_again);
        }
        if cut.is_some() {
            self.clients.iter_mut().for_each(Client::begin_again);
        }
        self.keep_prefix(&found, now.log_end);
        self.epoch = now.leader_epoch;
        assert_eq!(now.high_watermark, now.log_end, "all that was found is shown");
        self.see(now);
        self.check_files(fs);
        self.check_transactions(partition, 500);
    }

    /// Asserts that the log is a prefix of the appended batches and contains all that were visible.
    fn keep_prefix(&mut self, found: &[Stored], log_end: i64) {
        assert_eq!(found.last().map_or(self.log_start, Stored::next).max(self.log_start), log_end);
        assert!(
            log_end >= self.shown,
            "{:?}: shown to {}, ends at {log_end}",
            self.dir,
            self.shown
        );
        assert!(found.len() <= self.stored.len(), "{:?}: more than was appended", self.dir);
        assert_eq!(found, &self.stored[..found.len()], "{:?}", self.dir);
        self.stored.truncate(found.len());
        for client in &mut self.clients {
            client.disconnect();
            client.look_up(&self.stored, self.log_start);
        }
    }

    /// Asserts that reading the log returns exactly the model's batches.
    pub fn check_content(&self, partition: &Partition) {
        assert_eq!(read_all(partition), self.stored, "{:?}", self.dir);
    }

    /// Checks `read_committed` reads and the producer state against the model.
    pub fn check_transactions(&self, partition: &Partition, most: usize) {
        let replay = self.replay();
        replay.check_producers(partition);
        replay.check_committed(partition, &self.stored, most);
    }

    /// Asserts that every index matches its segment's data.
    pub fn check_files(&self, fs: &ModelFs) {
        let replay = self.replay();
        let segments = entry::segments(fs, &self.dir);
        for (number, (base, batches)) in segments.iter().enumerate() {
            let closed = number + 1 < segments.len();
            let file =
                |kind: &str| fs.content(&self.dir.join(format!("{base:020}.{kind}"))).unwrap();
            let due = naive::offset_index(*base, batches, self.interval);
            assert_eq!(file("index"), due, "{:?} {base} offset index", self.dir);
            let end = batches.last().map_or(*base, Stored::next);
            let aborted = fs.content(&self.dir.join(format!("{base:020}.txnindex")));
            assert!(!closed || aborted.is_some(), "{:?} {base} transaction index", self.dir);
            assert_eq!(
                aborted.unwrap_or_default(),
                replay.index(*base, end),
                "{:?} {base}",
                self.dir
            );
            check_time_index(&file("timeindex"), *base, batches, &due, closed);
        }
    }

    pub fn check_unique(&self) {
        let data = self.stored.iter().filter(|stored| !stored.is_marker());
        let mut tags: Vec<Bytes> = data.map(Stored::tag).collect();
        let count = tags.len();
        tags.sort();
        tags.dedup();
        assert_eq!(tags.len(), count, "a batch stands twice in {:?}", self.dir);
    }
}

/// Checks a segment's time index against its offset index. Each indexed batch must have a time
/// index entry if the maximum timestamp has risen. A clean shutdown may add extra entries.
fn check_time_index(file: &[u8], base: i64, batches: &[Stored], offsets: &[u8], closed: bool) {
    let entries: Vec<(i64, i64)> = file
        .chunks(12)
        .map(|entry| {
            let timestamp = i64::from_be_bytes(entry[..8].try_into().unwrap());
            let relative = u32::from_be_bytes(entry[8..].try_into().unwrap());
            (timestamp, base + i64::from(relative))
        })
        .collect();
    let possible = naive::greatest_so_far(batches);
    assert!(entries.windows(2).all(|pair| pair[0].0 < pair[1].0));
    for entry in &entries {
        assert!(possible.contains(entry), "{entry:?} is not among {possible:?}");
    }
    for point in offsets.chunks(8) {
        let indexed = base + i64::from(u32::from_be_bytes(point[..4].try_into().unwrap()));
        let due = possible.iter().rev().find(|(_, last)| *last <= indexed);
        if let Some(due) = due {
            assert!(entries.contains(due), "{due:?} is missing in {entries:?}");
        }
    }
    if closed {
        assert_eq!(entries.last(), possible.last(), "a closed segment ends with its greatest");
    }
}

/// Reads all batches from the log start.
pub fn read_all(partition: &Partition) -> Vec<Stored> {
    let mut all: Vec<Stored> = Vec::new();
    let mut offset = partition.watermarks_now().log_start;
    loop {
        let bytes = partition.read(offset, 1 << 20, true, Visible::LogEnd).unwrap();
        if bytes.is_empty() {
            return all;
        }
        all.extend(entry::parse(bytes));
        offset = all[all.len() - 1].next();
    }
}
