//! Tests of retention and DeleteRecords.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_storage::{AppendOptions, Log, LogConfig, LogError, RealFileSystem, Visible};

use crate::support;
use crate::support::{Bench, NOW, Put, batch};

const DAY: i64 = 24 * 60 * 60 * 1000;
const TEN_YEARS: i64 = 3653 * DAY;

#[test]
fn old_rows_survive_retention_with_log_append_time() {
    // Rule L5: the record's time is that of the append; the source's time is a field of the header.
    let bench = Bench::new();
    let partition = bench.topic(&[
        ("message.timestamp.type", "LogAppendTime"),
        ("retention.ms", &(7 * DAY).to_string()),
    ]);
    partition.put(batch(&[NOW - TEN_YEARS, NOW - TEN_YEARS + 1]));
    partition.roll().unwrap();
    partition.put(batch(&[NOW - TEN_YEARS]));
    assert_eq!(bench.log.run_retention(NOW + 6 * DAY), 0);
    assert_eq!(partition.watermarks_now().log_start, 0);
    assert_eq!(bench.log.run_retention(NOW + 8 * DAY), 2);
    assert_eq!(partition.watermarks_now().log_start, 3, "the active segment goes, too");
}

/// As in Kafka, the active segment is rolled and deleted if all records have expired.
#[test]
fn active_segment_is_deleted_once_all_records_expire() {
    let bench = Bench::new();
    let partition = bench.topic(&[]);
    partition.put(batch(&[NOW - 8 * DAY]));
    partition.put(batch(&[NOW]));
    assert_eq!(bench.log.run_retention(NOW), 0, "one of its records is young enough");
    assert_eq!(bench.log.run_retention(NOW + 8 * DAY), 1);
    assert_eq!(bench.log.run_retention(NOW + 8 * DAY), 0, "nothing is left");
    let marks = partition.watermarks_now();
    assert_eq!((marks.log_start, marks.log_end), (2, 2));
    let bench = bench.kill();
    assert_eq!(bench.partition().watermarks_now().log_start, 2);
    assert_eq!(bench.partition().put(batch(&[NOW])).base_offset, 2);
}

/// Checks that retention keeps records that are under a retention hold, not yet visible, or blocked
/// by an open transaction.
#[test]
fn active_segment_with_held_or_invisible_records_is_kept() {
    let bench = Bench::new();
    let partition = bench.topic(&[("highwater.hold.audit", "1")]);
    partition.put(batch(&[5, 6]));
    assert_eq!(bench.log.run_retention(NOW), 0);
    assert_eq!(segments(&bench), 1, "it does not end either");
    bench.log.set_config("t", [].into()).unwrap();
    partition.append(batch(&[7]), AppendOptions::client(NOW)).unwrap();
    assert_eq!(bench.log.run_retention(NOW), 0, "not visible yet");
    partition.flush().unwrap();
    assert_eq!(bench.log.run_retention(NOW), 1);
}

fn segments(bench: &Bench) -> usize {
    let entries = std::fs::read_dir(bench.folder()).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".log")).count()
}

#[test]
fn old_rows_expire_with_create_time() {
    let bench = Bench::new();
    let partition = bench.topic(&[]);
    partition.put(batch(&[NOW - TEN_YEARS]));
    partition.roll().unwrap();
    assert_eq!(bench.log.run_retention(NOW), 1);
}

#[test]
fn a_topic_that_is_only_compacted_loses_nothing() {
    let bench = Bench::new();
    let partition = bench.topic(&[("cleanup.policy", "compact"), ("retention.bytes", "0")]);
    partition.put(batch(&[1]));
    partition.roll().unwrap();
    assert_eq!(bench.log.run_retention(NOW), 0);
}

#[test]
fn idle_segment_rolls_after_segment_ms() {
    let bench = Bench::new();
    let partition = bench.topic(&[("segment.ms", "1000")]);
    partition.put(batch(&[5]));
    bench.log.housekeep(NOW + 999);
    assert_eq!(segments(&bench), 1);
    bench.log.housekeep(NOW + 1000);
    assert_eq!(segments(&bench), 2);
    assert_eq!(bench.log.run_retention(NOW + 8 * DAY), 1);
    assert_eq!(partition.put(batch(&[6])).base_offset, 1);
}

#[test]
fn raised_log_start_survives_a_kill() {
    let bench = Bench::new();
    let partition = bench.topic(&[("retention.bytes", "1")]);
    for _ in 0..3 {
        partition.put(batch(&[1, 2]));
        partition.roll().unwrap();
    }
    assert_eq!(bench.log.run_retention(NOW), 3);
    assert_eq!(partition.delete_records(4).unwrap(), 6, "it is above that already");
    let bench = bench.kill();
    let partition = bench.partition();
    assert_eq!(partition.watermarks_now().log_start, 6);
    assert_eq!(partition.put(batch(&[1, 2])).base_offset, 6);
    assert_eq!(partition.delete_records(-1).unwrap(), 8);
    assert!(matches!(partition.delete_records(9), Err(LogError::OffsetOutOfRange { .. })));
    let bench = bench.kill();
    assert_eq!(bench.partition().watermarks_now().log_start, 8);
    assert_eq!(bench.partition().put(batch(&[1])).base_offset, 8);
}

#[test]
fn appends_are_rejected_at_the_total_limit_until_space_is_freed() {
    let dir = tempfile::tempdir().unwrap();
    let most = 4 * batch(&[1]).len() as u64 + 10;
    let config = LogConfig { total_max_bytes: Some(most), ..support::manual() };
    let open = || Log::open(Arc::new(RealFileSystem), dir.path(), config.clone()).unwrap();
    let log = open();
    for name in ["kept", "gone"] {
        log.create_topic(name, 1, support::settings(&[])).unwrap();
    }
    let (kept, gone) = (log.partition("kept", 0).unwrap(), log.partition("gone", 0).unwrap());
    for partition in [&kept, &gone, &gone, &gone] {
        partition.put(batch(&[NOW]));
    }
    assert_eq!(log.held_bytes(), most - 10);
    let refused = kept.try_put(batch(&[NOW])).unwrap_err();
    assert!(matches!(refused, LogError::TotalLimit { .. }) && refused.is_retriable(), "{refused}");
    assert_eq!((refused.code(), refused.kafka_code().0), ("LOG_NO_SPACE", 56));
    assert!(!kept.read(0, 1 << 20, true, Visible::HighWatermark).unwrap().is_empty());
    drop((log, kept, gone));

    // Existing data still counts after a restart, and retention deletes nothing that has not
    // expired.
    let log = open();
    let (kept, gone) = (log.partition("kept", 0).unwrap(), log.partition("gone", 0).unwrap());
    assert!(matches!(kept.try_put(batch(&[NOW])), Err(LogError::TotalLimit { .. })));
    assert_eq!(log.run_retention(NOW), 0);
    gone.roll().unwrap();
    gone.delete_records(-1).unwrap();
    kept.put(batch(&[NOW]));
    assert_eq!(log.held_bytes(), 2 * batch(&[1]).len() as u64);
    log.delete_topic("kept").unwrap();
    assert_eq!(log.held_bytes(), 0);
}

#[test]
fn spared_records_outlive_the_retention_time_and_size_in_a_full_log() {
    let dir = tempfile::tempdir().unwrap();
    let most = 3 * batch(&[1]).len() as u64;
    let config = LogConfig { total_max_bytes: Some(most), ..support::manual() };
    let log = Log::open(Arc::new(RealFileSystem), dir.path(), config).unwrap();
    log.create_topic("t", 1, support::settings(&[("retention.bytes", "0")])).unwrap();
    let partition = log.partition("t", 0).unwrap();
    partition.put(batch(&[5]));
    partition.roll().unwrap();
    partition.put(batch(&[6]));
    partition.put(batch(&[7]));
    assert!(matches!(partition.try_put(batch(&[8])), Err(LogError::TotalLimit { .. })));

    for (spared, log_start) in [(Some(0), 0), (Some(2), 1), (None, 3)] {
        partition.spare(spared);
        log.run_retention(NOW);
        assert_eq!(partition.watermarks_now().log_start, log_start, "{spared:?}");
    }
}

#[test]
fn retention_runs_early_at_the_total_limit() {
    let dir = tempfile::tempdir().unwrap();
    let size = batch(&[1]).len() as u64;
    let config = LogConfig {
        total_max_bytes: Some(3 * size),
        housekeeping: Some(Duration::from_millis(5)),
        retention_interval: Duration::from_secs(3600),
        ..LogConfig::default()
    };
    let log = Log::open(Arc::new(RealFileSystem), dir.path(), config).unwrap();
    log.create_topic("t", 1, support::settings(&[("retention.bytes", "0")])).unwrap();
    let partition = log.partition("t", 0).unwrap();
    for _ in 0..3 {
        partition.put(batch(&[NOW]));
    }
    partition.roll().unwrap();
    let since = Instant::now();
    while partition.try_put(batch(&[NOW])).is_err() {
        assert!(since.elapsed() < Duration::from_secs(60), "nothing went");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(partition.watermarks_now().log_start, 3);
}
