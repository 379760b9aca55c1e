//! Tests of specific disk faults that the randomized tests would rarely produce.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::*;

use crate::model::dice::Dice;
use crate::model::entry;
use crate::model::fs::ModelFs;
use crate::model::naive;
use crate::model::node::Loss;
use crate::model::partition::read_all;
use crate::model::world::{open, topic_config};

pub const NOW: i64 = 1_800_000_000_000;

pub struct Bench {
    pub fs: ModelFs,
    pub log: Log,
}

impl Bench {
    pub fn new(settings: &[(&str, &str)]) -> Self {
        Self::seeded(7, settings)
    }

    pub fn seeded(seed: u64, settings: &[(&str, &str)]) -> Self {
        let fs = ModelFs::new(seed);
        let log = open(&fs).unwrap();
        log.create_topic("t", 1, topic_config(settings)).unwrap();
        Self { fs, log }
    }

    pub fn partition(&self) -> Arc<Partition> {
        self.log.partition("t", 0).unwrap()
    }

    pub fn append(&self) -> Result<Appended, LogError> {
        let batch = entry::build(&mut Dice::new(1), 1, None, &[5, 6]);
        self.partition().append(batch, AppendOptions::client(NOW))
    }

    pub fn put(&self) -> Appended {
        let appended = self.append().unwrap();
        self.partition().flush().unwrap();
        appended
    }

    /// Reopens the log as after `kill -9`.
    pub fn kill(self) -> Self {
        self.fs.kill();
        Self { log: open(&self.fs).unwrap(), fs: self.fs }
    }

    pub fn lose_power(self, loss: Loss) -> Self {
        self.fs.lose_power(loss);
        Self { log: open(&self.fs).unwrap(), fs: self.fs }
    }
}

/// Runs a future that is expected to complete immediately.
fn now<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(future)
}

#[test]
fn a_failed_sync_poisons_until_the_partition_reopens_itself() {
    let bench = Bench::new(&[]);
    let partition = bench.partition();
    let safe = bench.put();
    let lost = bench.append().unwrap();
    bench.fs.fail_syncs(3);
    assert!(matches!(partition.flush(), Err(LogError::Poisoned { .. })));
    let waited = now(partition.durable(&lost)).unwrap_err();
    assert!(matches!(waited, LogError::Poisoned { .. }) && waited.is_retriable());
    assert_eq!(waited.kafka_code().0, 56);
    assert!(now(partition.durable(&safe)).is_ok());
    assert!(matches!(bench.append(), Err(LogError::Poisoned { .. })));
    let shown = partition.read(0, 1 << 20, true, Visible::HighWatermark).unwrap();
    assert_eq!(entry::parse(shown).len(), 1, "what is safe can still be read");

    // The probe fails twice, and each failure delays the next attempt.
    bench.log.housekeep(NOW);
    bench.log.housekeep(NOW + 50);
    assert_eq!(partition.watermarks_now().state, PartitionState::Poisoned);
    bench.log.housekeep(NOW + 100);
    assert_eq!(partition.watermarks_now().state, PartitionState::Poisoned);
    bench.log.housekeep(NOW + 250);
    assert_eq!(partition.watermarks_now().state, PartitionState::Poisoned, "not due yet");
    bench.log.housekeep(NOW + 300);
    let reopened = partition.watermarks_now();
    assert_eq!(reopened.state, PartitionState::Online);
    assert_eq!((reopened.leader_epoch, reopened.log_end, reopened.high_watermark), (1, 2, 2));
    assert_eq!(partition.epoch_end(0), (0, 2));
    assert_eq!(entry::segments(&bench.fs, Path::new("/data/t-0")).len(), 2, "a new segment");

    // The offsets are reused, so the lost append must not be confused with the new one.
    let next = bench.put();
    assert_eq!((next.base_offset, next.leader_epoch), (2, 1));
    assert!(matches!(now(partition.durable(&lost)), Err(LogError::Poisoned { .. })));
    assert!(now(partition.durable(&safe)).is_ok());
    let bench = bench.lose_power(Loss::All);
    assert_eq!(read_all(&bench.partition()).len(), 2);
}

#[test]
fn restart_does_not_trust_data_whose_sync_failed() {
    // After a failed fsync, the page cache serves data that is neither on disk nor dirty. A new
    // process must not treat it as durable.
    let bench = Bench::new(&[]);
    bench.put();
    bench.append().unwrap();
    bench.fs.fail_syncs(1);
    assert!(matches!(bench.partition().flush(), Err(LogError::Poisoned { .. })));
    let bench = bench.kill();
    let shown = bench.partition().watermarks_now();
    assert_eq!((shown.high_watermark, shown.leader_epoch), (2, 1));
    bench.put();
    let bench = bench.lose_power(Loss::All);
    assert_eq!(bench.partition().watermarks_now().high_watermark, 4);
}

#[test]
fn failed_truncation_keeps_only_synced_records() {
    let bench = Bench::new(&[]);
    bench.put();
    bench.append().unwrap();
    bench.append().unwrap();
    bench.fs.fail_syncs(2);
    let failed = bench.partition().truncate(4).unwrap_err();
    assert!(matches!(failed, LogError::Poisoned { .. }));
    bench.fs.fail_syncs(0);
    bench.log.housekeep(i64::MAX / 2);
    assert_eq!(bench.partition().watermarks_now().high_watermark, 2);
    bench.put();
    let bench = bench.lose_power(Loss::All);
    assert_eq!(bench.partition().watermarks_now().high_watermark, 4);
}

/// Interrupts recovery at every step with a power loss, and checks the next recovery.
fn interrupted_starts(prepare: impl Fn(&Bench), log_ends: RangeInclusive<i64>) {
    for seed in 0..30 {
        for stop in 0..40 {
            let bench = Bench::seeded(seed, &[]);
            prepare(&bench);
            let Bench { fs, log } = bench;
            drop(log);
            fs.kill();
            fs.stop_after(Some(stop));
            drop(open(&fs));
            fs.lose_power(Loss::Some);
            let log = open(&fs).unwrap();
            let partition = log.partition("t", 0).unwrap();
            let now = partition.watermarks_now();
            assert_eq!(now.state, PartitionState::Online, "{:?}", partition.flush());
            assert!(log_ends.contains(&now.log_end), "{now:?}, seed {seed}, stopped after {stop}");
        }
    }
}

#[test]
fn segment_of_a_failed_roll_does_not_reappear_after_truncation() {
    let prepare = |bench: &Bench| {
        bench.put();
        bench.append().unwrap();
        // Both the roll and its rollback fail.
        bench.fs.fail_dir_syncs(2);
        assert!(matches!(bench.partition().roll(), Err(LogError::Io { action: "sync", .. })));
        assert_eq!(bench.partition().watermarks_now().state, PartitionState::Poisoned);
    };
    // The second batch was synced, so it may survive if the power loss removes the truncation
    // marker.
    interrupted_starts(prepare, 2..=4);
}

#[test]
fn recovery_syncs_the_log_start_before_removing_segments() {
    let prepare = |bench: &Bench| {
        for _ in 0..3 {
            bench.put();
            bench.partition().roll().unwrap();
        }
        bench.fs.fail_dir_syncs(1);
        assert!(matches!(
            bench.partition().delete_records(4),
            Err(LogError::Io { action: "sync", .. })
        ));
    };
    interrupted_starts(prepare, 6..=6);
}

#[test]
fn a_full_disk_leaves_the_partition_as_it_was() {
    let bench = Bench::new(&[("segment.bytes", "2048")]);
    bench.put();
    let mut stored = 2;
    for space in (0..40).map(|step| step * 2000) {
        bench.fs.leave_space(Some(space));
        while let Ok(appended) = bench.append() {
            assert_eq!(appended.base_offset, stored);
            stored += 2;
        }
        let error = bench.append().unwrap_err();
        assert!(matches!(error, LogError::NoSpace { .. }) && error.is_retriable(), "{error}");
        assert_eq!(bench.partition().watermarks_now().log_end, stored);
        assert_eq!(bench.partition().watermarks_now().state, PartitionState::Online);
        assert_eq!(read_all(&bench.partition()).len() as i64, stored / 2);
        bench.fs.leave_space(None);
        assert_eq!(bench.put().base_offset, stored, "writable again, with {space} bytes before");
        stored += 2;
    }
    let bench = bench.lose_power(Loss::Some);
    assert_eq!(read_all(&bench.partition()).len() as i64, stored / 2);
}

#[test]
fn partial_write_is_rolled_back() {
    let bench = Bench::new(&[("index.interval.bytes", "0")]);
    let dir = Path::new("/data/t-0");
    let name = |kind| dir.join(format!("00000000000000000000.{kind}"));
    bench.put();
    // Fail each write in turn: the batch, its offset index entry, and its time index entry, which
    // is written only for a higher timestamp.
    for (number, failing) in [0, 1, 2, 0, 1, 2].into_iter().enumerate() {
        let later = || {
            let batch = entry::build(&mut Dice::new(1), 1, None, &[100 + number as i64]);
            bench.partition().append(batch, AppendOptions::client(NOW))
        };
        let files =
            || ["log", "index", "timeindex"].map(|kind| bench.fs.content(&name(kind)).unwrap());
        let before = files();
        bench.fs.fail_write_after(Some(failing));
        assert!(matches!(later(), Err(LogError::Io { .. })), "write {failing}");
        assert_eq!(files(), before, "write {failing}");
        later().unwrap();
        let segments = entry::segments(&bench.fs, dir);
        let due = naive::offset_index(0, &segments[0].1, 0);
        assert_eq!(bench.fs.content(&name("index")), Some(due));
        let times = bench.fs.content(&name("timeindex")).unwrap();
        assert_eq!(times.len(), 12 * (number + 1));
    }
    let bench = bench.kill();
    assert_eq!(read_all(&bench.partition()).len(), 7);
}

#[test]
fn retention_does_not_lower_a_log_start_whose_update_failed() {
    let bench = Bench::new(&[]);
    for _ in 0..4 {
        bench.put();
        bench.partition().roll().unwrap();
    }
    bench.fs.fail_dir_syncs(1);
    assert!(matches!(
        bench.partition().delete_records(6),
        Err(LogError::Io { action: "sync", .. })
    ));
    assert_eq!(bench.partition().watermarks_now().log_start, 6);
    // Retention deletes one of the four segments, which ends well below the log start.
    let most = (bench.partition().size() / 4 * 3).to_string();
    let settings = [("retention.ms", "-1".to_owned()), ("retention.bytes", most)];
    let settings = settings.map(|(name, value)| (name.to_owned(), value));
    bench.log.set_config("t", settings.into()).unwrap();
    assert_eq!(bench.log.run_retention(NOW), 1);
    assert_eq!(bench.partition().watermarks_now().log_start, 6);
}

#[test]
fn lost_snapshot_is_rewritten_before_older_segments_are_deleted() {
    let bench = Bench::new(&[]);
    let numbered = |bench: &Bench| {
        let batch = entry::build(&mut Dice::new(1), 1, Some((9, 0, 0)), &[5]);
        bench.partition().append(batch, AppendOptions::client(NOW)).unwrap()
    };
    numbered(&bench);
    bench.partition().roll().unwrap();
    bench.put();
    // Simulate a roll that was interrupted before the snapshot's name was durable.
    bench.fs.remove(Path::new("/data/t-0/00000000000000000001.snapshot")).unwrap();
    let bench = bench.kill();
    bench.partition().delete_records(1).unwrap();
    let bench = bench.kill();
    assert_eq!(numbered(&bench).base_offset, 0, "it is known again");
}

#[test]
fn partition_reopens_itself_after_disk_errors_at_startup() {
    for refusals in 1..4 {
        let bench = Bench::new(&[]);
        bench.put();
        bench.append().unwrap();
        let Bench { fs, log } = bench;
        drop(log);
        fs.kill();
        fs.fail_syncs(refusals);
        let log = open(&fs).unwrap();
        let partition = log.partition("t", 0).unwrap();
        if refusals > 1 {
            assert_eq!(partition.watermarks_now().state, PartitionState::Offline);
            assert!(matches!(
                partition.read(0, 1, true, Visible::HighWatermark),
                Err(LogError::Offline { .. })
            ));
            log.housekeep(i64::MAX / 2);
        }
        if refusals > 2 {
            assert_eq!(partition.watermarks_now().state, PartitionState::Offline);
            log.housekeep(i64::MAX);
        }
        assert_eq!(partition.watermarks_now().state, PartitionState::Online);
        assert_eq!(partition.watermarks_now().high_watermark, 4);
        drop(log);
        // The data whose syncs failed must still be durable.
        fs.lose_power(Loss::All);
        let log = open(&fs).unwrap();
        assert_eq!(read_all(&log.partition("t", 0).unwrap()).len(), 2, "{refusals} refusals");
    }
}

#[test]
fn a_directory_that_cannot_be_synced_is_not_opened() {
    let bench = Bench::new(&[]);
    bench.put();
    let Bench { fs, log } = bench;
    drop(log);
    fs.kill();
    fs.fail_dir_syncs(1);
    assert!(matches!(open(&fs), Err(LogError::Io { action: "sync", .. })));
    assert_eq!(read_all(&open(&fs).unwrap().partition("t", 0).unwrap()).len(), 1);
}

#[test]
fn interrupted_topic_creation_or_deletion_is_cleaned_up() {
    for seed in 0..20 {
        for stop in 0..160 {
            half_made_and_half_removed(seed, stop);
        }
    }
}

fn half_made_and_half_removed(seed: u64, stop: u32) {
    let bench = Bench::seeded(seed, &[]);
    bench.put();
    bench.fs.stop_after(Some(stop));
    let made = bench.log.create_topic("new", 2, topic_config(&[]));
    let removed = made.is_ok().then(|| bench.log.delete_topic("t"));
    let bench = bench.lose_power(Loss::Some);
    let is_there = |name: &str| bench.log.topic(name).is_some();
    assert!(made.is_err() || is_there("new"), "seed {seed}, stopped after {stop}");
    match removed {
        Some(Ok(())) => assert!(!is_there("t"), "seed {seed}, stopped after {stop}"),
        Some(Err(_)) => {}
        None => assert!(is_there("t"), "seed {seed}, stopped after {stop}"),
    }
    for topic in bench.log.topics() {
        for index in 0..topic.partitions {
            let partition = bench.log.partition(&topic.name, index).unwrap();
            let state = partition.watermarks_now().state;
            assert_eq!(state, PartitionState::Online, "seed {seed}, stopped after {stop}");
            let due = usize::from(topic.name == "t");
            assert_eq!(read_all(&partition).len(), due, "seed {seed}, stopped after {stop}");
        }
    }
    for name in ["new", "t"] {
        let _ = bench.log.delete_topic(name);
        let made = bench.log.create_topic(name, 1, topic_config(&[]));
        assert!(made.is_ok(), "{made:?}, seed {seed}, stopped after {stop}");
    }
}

#[test]
fn recovery_syncs_a_topic_deletion_before_removing_folders() {
    for seed in 0..20 {
        for stop in 0..40 {
            let bench = Bench::seeded(seed, &[]);
            bench.put();
            bench.fs.fail_dir_syncs(1);
            assert!(matches!(
                bench.log.delete_topic("t"),
                Err(LogError::Io { action: "sync", .. })
            ));
            let Bench { fs, log } = bench;
            drop(log);
            fs.kill();
            fs.stop_after(Some(stop));
            drop(open(&fs));
            fs.lose_power(Loss::Some);
            let log = open(&fs).unwrap();
            if let Some(partition) = log.partition("t", 0) {
                let state = partition.watermarks_now().state;
                assert_eq!(state, PartitionState::Online, "seed {seed}, stopped after {stop}");
                assert_eq!(read_all(&partition).len(), 1, "seed {seed}, stopped after {stop}");
            }
        }
    }
}

#[test]
fn records_are_invisible_until_synced() {
    let bench = Bench::new(&[]);
    let partition = bench.partition();
    let mut watching = partition.watermarks();
    watching.borrow_and_update();
    let appended = bench.append().unwrap();
    assert!(!watching.has_changed().unwrap(), "the log end alone wakes nobody");
    assert_eq!(watching.borrow().log_end, 2);
    assert_eq!(partition.read(0, 1 << 20, true, Visible::HighWatermark).unwrap(), Bytes::new());
    partition.flush().unwrap();
    assert!(watching.has_changed().unwrap());
    assert!(now(partition.durable(&appended)).is_ok());
    let syncs = bench.fs.syncs();
    partition.flush().unwrap();
    assert_eq!(bench.fs.syncs(), syncs, "nothing to sync, no sync");
}
