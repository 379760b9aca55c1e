//! Tests of power loss at every step of adding partitions.

use highwater_storage::*;

use crate::model::faults::Bench;
use crate::model::node::Loss;
use crate::model::partition::read_all;
use crate::model::world::open;

/// Asserts that every partition is online with its records. Returns the partition count.
fn check(log: &Log, context: &str) -> i32 {
    let topic = log.topic("t").unwrap();
    for index in 0..topic.partitions {
        let partition = log.partition("t", index).unwrap();
        let state = partition.watermarks_now().state;
        assert_eq!(state, PartitionState::Online, "partition {index}, {context}");
        assert_eq!(read_all(&partition).len(), usize::from(index == 0), "{context}");
    }
    topic.partitions
}

#[test]
fn adding_partitions_is_atomic_under_power_loss() {
    for seed in 0..20 {
        for stop in 0..120 {
            let context = format!("seed {seed}, stopped after {stop}");
            let bench = Bench::seeded(seed, &[]);
            bench.put();
            bench.fs.stop_after(Some(stop));
            let grown = bench.log.add_partitions("t", 3);
            let bench = bench.lose_power(Loss::Some);
            let partitions = check(&bench.log, &context);
            assert!(partitions == 3 || (grown.is_err() && partitions == 1), "{context}");
            let again = bench.log.add_partitions("t", 4);
            assert!(again.is_ok(), "{again:?}, {context}");
            assert_eq!(check(&bench.log, &context), 4);
        }
    }
}

#[test]
fn leftover_partition_folders_are_removed_before_their_catalog_entry() {
    for seed in 0..20 {
        for stop in 0..120 {
            let context = format!("seed {seed}, stopped after {stop}");
            let Bench { fs, log } = Bench::seeded(seed, &[]);
            // Stop when some but not all of the folders exist.
            fs.stop_after(Some(30));
            let grown = log.add_partitions("t", 3);
            assert!(grown.is_err(), "{context}");
            drop(log);
            fs.lose_power(Loss::Some);
            fs.stop_after(Some(stop));
            drop(open(&fs));
            fs.lose_power(Loss::Some);
            let log = open(&fs).unwrap();
            let again = log.add_partitions("t", 3);
            assert!(again.is_ok(), "{again:?}, {context}");
        }
    }
}

#[test]
fn a_topic_grows_after_its_disk_has_failed_during_an_earlier_attempt() {
    for stop in 0..120 {
        let context = format!("stopped after {stop}");
        let bench = Bench::new(&[]);
        bench.put();
        bench.fs.stop_after(Some(stop));
        if bench.log.add_partitions("t", 3).is_ok() {
            continue;
        }
        bench.fs.resume();

        let again = bench.log.add_partitions("t", 4);
        assert!(again.is_ok(), "{again:?}, {context}");
        assert_eq!(check(&bench.log, &context), 4);
        assert_eq!(check(&bench.lose_power(Loss::Some).log, &context), 4);
    }
}
