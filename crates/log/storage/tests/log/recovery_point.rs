//! Tests of the recovery point. Synced data is never truncated as a torn tail, and valid batches
//! truncated above the point are saved.

use std::fs;
use std::path::PathBuf;

use highwater_storage::*;

use crate::support::{Bench, NOW, Put, batch};

fn segment(bench: &Bench) -> PathBuf {
    bench.folder().join("00000000000000000000.log")
}

fn aside(bench: &Bench) -> PathBuf {
    bench.folder().join("00000000000000000000.cut")
}

fn point(bench: &Bench) -> PathBuf {
    bench.folder().join("recovery-point")
}

/// Returns the size of one test batch, in bytes.
fn size() -> usize {
    batch(&[1]).len()
}

/// Creates a topic with `count` synced batches of one record each.
fn filled(count: usize) -> Bench {
    let bench = Bench::new();
    let partition = bench.topic(&[("segment.ms", "9223372036854775807")]);
    for _ in 0..count {
        partition.put(batch(&[1]));
    }
    assert_eq!(fs::read(segment(&bench)).unwrap().len(), count * size());
    bench
}

fn flip(bench: &Bench, position: usize) -> Vec<u8> {
    let mut bytes = fs::read(segment(bench)).unwrap();
    bytes[position] ^= 1;
    fs::write(segment(bench), &bytes).unwrap();
    bytes
}

fn log_end(bench: &Bench) -> i64 {
    let now = bench.partition().watermarks_now();
    assert_eq!(now.state, PartitionState::Online, "{:?}", bench.partition().fault());
    now.log_end
}

fn assert_damaged(bench: &Bench, due: &str) {
    let partition = bench.partition();
    assert_eq!(partition.watermarks_now().state, PartitionState::Offline);
    let fault = partition.fault().unwrap();
    assert_eq!(fault.code(), "LOG_DAMAGED");
    let text = fault.to_string();
    for part in ["00000000000000000000.log", due, "nothing was changed", "restore"] {
        assert!(text.contains(part), "{part} in {text}");
    }
    assert_eq!(bench.log.opening().offline(), 1);
    assert!(bench.log.opening().cut().is_empty());
}

#[test]
fn corruption_below_the_recovery_point_is_reported_not_truncated() {
    // Corrupt the offset, length, magic byte, checksum and a record, in the first, middle and last
    // batch.
    let places = [0, 2, 4].map(|number| [7, 11, 16, 18, 65].map(|within| (number, within)));
    for (number, within) in places.into_iter().flatten() {
        let mut bench = filled(5);
        bench.log.housekeep(NOW);
        let bytes = flip(&bench, number * size() + within);
        for _ in 0..2 {
            bench = bench.kill();
            assert_damaged(&bench, &format!("at position {}", number * size()));
            assert_eq!(fs::read(segment(&bench)).unwrap(), bytes);
            assert!(!aside(&bench).exists());
        }
        // After the repair, the partition recovers fully.
        flip(&bench, number * size() + within);
        assert_eq!(log_end(&bench.kill()), 5);
    }
}

#[test]
fn corruption_after_a_clean_shutdown_is_not_truncated_later() {
    let bench = filled(5).restart();
    assert!(point(&bench).exists(), "it is written at the stop");
    let bytes = flip(&bench, 2 * size() + 65);
    let bench = bench.restart();
    assert_eq!(log_end(&bench), 5, "a clean start does not read the data");
    let bench = bench.kill();
    assert_damaged(&bench, &format!("at position {}", 2 * size()));
    assert_eq!(fs::read(segment(&bench)).unwrap(), bytes);
}

#[test]
fn segment_that_ends_below_the_recovery_point_is_damage() {
    for left in [3 * size(), 3 * size() + 10, 0] {
        let bench = filled(5);
        bench.log.housekeep(NOW);
        let bytes = fs::read(segment(&bench)).unwrap()[..left].to_vec();
        fs::write(segment(&bench), &bytes).unwrap();
        let bench = bench.kill();
        assert_damaged(&bench, "synced up to 5");
        assert_eq!(fs::read(segment(&bench)).unwrap(), bytes);
    }
}

#[test]
fn valid_batches_truncated_above_the_recovery_point_are_saved() {
    let bench = filled(2);
    bench.log.housekeep(NOW);
    for _ in 0..3 {
        bench.partition().put(batch(&[2]));
    }
    // The recovery point is rewritten at most once a second.
    bench.log.housekeep(NOW + 999);
    let bytes = flip(&bench, 3 * size() + 65);
    let bench = bench.kill();
    assert_eq!(log_end(&bench), 3);
    assert_eq!(bench.log.opening().cut(), ["t-0"]);
    assert_eq!(fs::read(segment(&bench)).unwrap(), bytes[..3 * size()]);
    assert_eq!(fs::read(aside(&bench)).unwrap(), bytes[3 * size()..]);

    // Only the newest copy of each segment is kept.
    for _ in 0..2 {
        bench.partition().put(batch(&[3]));
    }
    let bytes = flip(&bench, 3 * size() + 65);
    let bench = bench.kill();
    assert_eq!(log_end(&bench), 3);
    assert_eq!(fs::read(aside(&bench)).unwrap(), bytes[3 * size()..]);
    // The copy is deleted with its segment.
    bench.partition().roll().unwrap();
    bench.partition().delete_records(3).unwrap();
    assert!(!segment(&bench).exists() && !aside(&bench).exists());
}

#[test]
fn torn_tail_above_the_recovery_point_is_truncated_without_a_copy() {
    for torn in [vec![0; 700], batch(&[5; 9])[..80].to_vec(), vec![1]] {
        let bench = filled(2);
        bench.log.housekeep(NOW);
        let whole = fs::read(segment(&bench)).unwrap();
        fs::write(segment(&bench), [whole.clone(), torn].concat()).unwrap();
        let bench = bench.kill();
        assert_eq!(log_end(&bench), 2);
        assert_eq!(fs::read(segment(&bench)).unwrap(), whole);
        assert!(!aside(&bench).exists() && bench.log.opening().cut().is_empty());
    }
    // The last batch is above the recovery point and corrupt, and no valid batch follows it.
    let bench = filled(2);
    bench.log.housekeep(NOW);
    bench.partition().put(batch(&[2]));
    flip(&bench, 2 * size() + 65);
    let bench = bench.kill();
    assert_eq!(log_end(&bench), 2);
    assert!(!aside(&bench).exists() && bench.log.opening().cut().is_empty());
}

#[test]
fn truncation_resets_the_recovery_point() {
    let bench = filled(5);
    bench.log.housekeep(NOW);
    bench.partition().truncate(2).unwrap();
    assert!(!point(&bench).exists());
    let bench = bench.kill();
    assert_eq!(log_end(&bench), 2);
    bench.log.housekeep(NOW);
    assert!(point(&bench).exists());
    bench.partition().put(batch(&[3]));
    assert_eq!(log_end(&bench.kill()), 3);
}

#[test]
fn missing_or_corrupt_recovery_point_allows_truncation() {
    for content in [None, Some(""), Some("00000000000000000005 00000000\n"), Some("ü")] {
        let bench = filled(5);
        bench.log.housekeep(NOW);
        match content {
            None => fs::remove_file(point(&bench)).unwrap(),
            Some(content) => fs::write(point(&bench), content).unwrap(),
        }
        flip(&bench, 2 * size() + 65);
        let bench = bench.kill();
        assert_eq!(log_end(&bench), 2, "{content:?}");
        assert_eq!(fs::read(aside(&bench)).unwrap().len(), 3 * size());
    }
}
