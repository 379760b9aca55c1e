//! Tests of retention holds (rule L7). Held records are deleted only when the log is full.

use std::sync::Arc;

use highwater_storage::*;
use proptest::prelude::*;

use crate::support;
use crate::support::{Bench, NOW, Put, batch, settings};

const DAY: i64 = 24 * 60 * 60 * 1000;

/// Writes ten closed segments of two records each.
fn ten_segments(partition: &Partition) {
    for _ in 0..10 {
        partition.put(batch(&[NOW, NOW]));
        partition.roll().unwrap();
    }
}

fn set(log: &Log, changes: &[(&str, &str)]) -> Result<TopicInfo, LogError> {
    let mut overrides = log.topic("t").unwrap().config.overrides().clone();
    for (name, value) in changes {
        overrides.insert((*name).to_owned(), (*value).to_owned());
    }
    log.set_config("t", overrides)
}

fn log_start(partition: &Partition) -> i64 {
    partition.watermarks_now().log_start
}

#[test]
fn held_records_outlive_retention_until_the_hold_expires() {
    let bench = Bench::new();
    let partition = bench.topic(&[("retention.bytes", "0")]);
    ten_segments(&partition);
    set(&bench.log, &[("highwater.hold.audit", "7 until 2027-01-16T00:00:00Z")]).unwrap();
    assert_eq!(bench.log.run_retention(NOW), 3, "six records below 7, in three segments");
    assert_eq!(log_start(&partition), 6);
    set(&bench.log, &[("retention.ms", "1"), ("retention.bytes", "-1")]).unwrap();
    assert_eq!(bench.log.run_retention(NOW + DAY / 2), 0);
    let bench = bench.kill();
    assert_eq!(bench.log.run_retention(NOW + DAY / 2), 0, "it is remembered");
    assert_eq!(bench.log.run_retention(NOW + 2 * DAY), 7, "the hold has ended");
    assert_eq!(log_start(&bench.partition()), 20);
}

#[test]
fn delete_records_is_rejected_with_the_name_of_the_hold() {
    let bench = Bench::new();
    let partition = bench.topic(&[]);
    ten_segments(&partition);
    set(&bench.log, &[("highwater.hold.audit", "0:7"), ("highwater.hold.other", "9")]).unwrap();
    for before in [8, 20, -1] {
        let refused = partition.delete_records(before).unwrap_err();
        assert_eq!((refused.code(), refused.kafka_code().0), ("LOG_HELD", 44));
        assert!(refused.to_string().contains("from offset 7 by audit"), "{refused}");
    }
    assert_eq!(log_start(&partition), 0);
    assert_eq!(partition.delete_records(7).unwrap(), 7);
    assert!(
        matches!(
            set(&bench.log, &[("highwater.hold.late", "6")]),
            Err(LogError::InvalidConfig { .. })
        ),
        "that is gone"
    );
    assert!(
        matches!(
            set(&bench.log, &[("highwater.hold.late", "1:9")]),
            Err(LogError::InvalidConfig { .. })
        ),
        "there is no partition 1"
    );
    set(&bench.log, &[("highwater.hold.audit", "7 until 2020-01-01T00:00:00Z")]).unwrap();
    assert_eq!(partition.delete_records(9).unwrap(), 9, "the first one has ended");
    assert!(matches!(partition.delete_records(10), Err(LogError::Held { .. })));
}

/// Creates a log at its size limit. Its topics `t` and `small` both have a retention hold from
/// offset 4.
fn full() -> (tempfile::TempDir, Log) {
    let dir = tempfile::tempdir().unwrap();
    let size = batch(&[NOW, NOW]).len() as u64;
    let config = LogConfig { total_max_bytes: Some(14 * size), ..support::manual() };
    let log = Log::open(Arc::new(RealFileSystem), dir.path(), config).unwrap();
    let held = [("retention.bytes", "0"), ("highwater.hold.audit", "4")];
    log.create_topic("t", 1, settings(&held)).unwrap();
    log.create_topic("small", 1, settings(&held)).unwrap();
    ten_segments(&log.partition("t", 0).unwrap());
    for _ in 0..4 {
        log.partition("small", 0).unwrap().put(batch(&[NOW, NOW]));
    }
    log.partition("small", 0).unwrap().roll().unwrap();
    (dir, log)
}

#[test]
fn full_log_runs_retention_and_then_breaks_the_largest_hold() {
    let (dir, log) = full();
    let t = log.partition("t", 0).unwrap();
    assert!(matches!(t.try_put(batch(&[1, 1])), Err(LogError::TotalLimit { .. })));
    assert_eq!(log.make_room(NOW), 2, "what lies below the holds");
    t.put(batch(&[NOW, NOW]));
    t.put(batch(&[NOW, NOW]));
    assert!(matches!(t.try_put(batch(&[1, 1])), Err(LogError::TotalLimit { .. })));
    assert_eq!(log.make_room(NOW), 8, "t keeps more than small");
    assert_eq!(log_start(&t), 20);
    t.put(batch(&[NOW, NOW]));
    let holds = |log: &Log, topic: &str| log.topic(topic).unwrap().config.holds.clone();
    assert_eq!(holds(&log, "t")[0].broken_ms, Some(NOW));
    assert_eq!(holds(&log, "small")[0].broken_ms, None);
    assert_eq!(log_start(&log.partition("small", 0).unwrap()), 0);
    drop((t, log));

    // The broken state survives a restart, and the hold has no effect.
    let log = support::open(dir.path()).unwrap();
    assert_eq!(holds(&log, "t")[0].broken_ms, Some(NOW));
    let text = log.topic("t").unwrap().config.overrides()["highwater.hold.audit"].clone();
    assert_eq!(text, "4 broken 2027-01-15T08:00:00Z");
    assert!(log.partition("t", 0).unwrap().delete_records(-1).is_ok());
}

#[test]
fn unrecorded_broken_hold_is_recorded_by_the_next_retention_run() {
    let bench = Bench::new();
    let partition = bench.topic(&[]);
    ten_segments(&partition);
    partition.delete_records(10).unwrap();
    set(&bench.log, &[("highwater.hold.audit", "10")]).unwrap();
    // Simulate a crash between deleting the records and marking the hold as broken.
    let path = bench.dir.path().join("topics.json");
    let Bench { log, dir } = bench;
    drop((partition, log));
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(
        &path,
        text.replace("\"highwater.hold.audit\": \"10\"", "\"highwater.hold.audit\": \"3\""),
    )
    .unwrap();
    let bench = Bench { log: support::open(dir.path()).unwrap(), dir };
    bench.log.run_retention(NOW);
    assert_eq!(bench.log.topic("t").unwrap().config.holds[0].broken_ms, Some(NOW));
}

proptest! {
    #![proptest_config(highwater_testkit::config(10))]

    /// No sequence of retention runs and DeleteRecords requests removes a held record.
    #[test]
    fn held_records_are_never_deleted(
        held in 0_i64..20,
        asked in prop::collection::vec((0_u8..3, 0_i64..24), 1..12),
    ) {
        let bench = Bench::new();
        let partition = bench.topic(&[]);
        ten_segments(&partition);
        set(&bench.log, &[("highwater.hold.audit", &held.to_string())]).unwrap();
        for (what, number) in asked {
            match what {
                0 => _ = partition.delete_records(number),
                1 => {
                    set(&bench.log, &[("retention.bytes", &(number * 20).to_string())]).unwrap();
                    bench.log.run_retention(NOW);
                }
                _ => {
                    set(&bench.log, &[("retention.ms", &number.to_string())]).unwrap();
                    bench.log.run_retention(NOW + 10);
                }
            }
            prop_assert!(log_start(&partition) <= held);
            let first = partition.read(held, 1 << 20, true, Visible::LogEnd).unwrap();
            prop_assert!(!first.is_empty());
        }
    }
}
