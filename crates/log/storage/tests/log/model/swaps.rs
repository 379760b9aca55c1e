//! Tests of a kill or power loss at each step of compaction. Recovery finds each segment in its old
//! or compacted form, with matching indexes.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use highwater_protocol::records::{Batch, BatchBuilder, Compression, DECOMPRESSED_MAX, batches};
use highwater_storage::*;

use crate::model::faults::{Bench, NOW};
use crate::model::fs::ModelFs;
use crate::model::node::Loss;
use crate::model::world::{open, topic_config};

const DIR: &str = "/data/t-0";
const SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    ("index.interval.bytes", "0"),
    ("segment.bytes", "1400"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];

fn batch(producer: Option<i32>, keys: &[u8], time: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    if let Some(sequence) = producer {
        builder = builder.producer(5, 0, sequence).transactional();
    }
    for (key, time) in keys.iter().zip(time..) {
        builder.push(time, Some(&[*key]), Some(&[b'v'; 60]), &[]);
    }
    builder.build().unwrap()
}

/// Creates a log with three segments of records, including an aborted and a committed transaction.
fn filled(seed: u64) -> Bench {
    let fs = ModelFs::new(seed);
    let log = open(&fs).unwrap();
    log.create_topic("t", 1, topic_config(&SETTINGS)).unwrap();
    let bench = Bench { fs, log };
    let partition = bench.partition();
    let put = |bytes| partition.append(bytes, AppendOptions::client(NOW)).map(|_| ()).unwrap();
    let end = |kind| {
        let marker = EndMarker { producer_id: 5, producer_epoch: 0, kind, coordinator_epoch: 0 };
        partition.append_marker(marker, 7).unwrap();
    };
    for round in 0..6u8 {
        put(batch(None, b"abc", 1000 - i64::from(round)));
        put(batch(None, &[b'd' + round], 5));
    }
    put(batch(Some(0), b"xa", 20));
    end(MarkerKind::Abort);
    put(batch(Some(2), b"yb", 30));
    end(MarkerKind::Commit);
    put(batch(None, b"abcxy", 40));
    partition.roll().unwrap();
    put(batch(None, b"a", 50));
    partition.flush().unwrap();
    bench
}

/// Reads each segment's batches from its file, by base offset.
fn segments(fs: &ModelFs) -> BTreeMap<i64, Vec<Batch>> {
    let mut found = BTreeMap::new();
    for Entry { name, .. } in fs.list(Path::new(DIR)).unwrap() {
        if let Some(base) = name.strip_suffix(".log") {
            let content = fs.content(&Path::new(DIR).join(&name)).unwrap();
            found.insert(
                base.parse().unwrap(),
                batches(content.into()).map(Result::unwrap).collect(),
            );
        }
    }
    found
}

fn records(batches: &[Batch]) -> Vec<(i64, Vec<u8>)> {
    let open = |batch: &Batch| {
        batch.verify_crc().unwrap();
        let records = batch.records(DECOMPRESSED_MAX).unwrap().map(Result::unwrap);
        records.map(|record| (record.offset, record.key.unwrap().to_vec())).collect::<Vec<_>>()
    };
    batches.iter().flat_map(open).collect()
}

/// Asserts that each offset index has exactly one entry per batch, except for the segment's first
/// batch.
fn check_indexes(fs: &ModelFs, place: &str) {
    for (base, batches) in segments(fs) {
        let content = |kind: &str| fs.content(&Path::new(DIR).join(format!("{base:020}.{kind}")));
        let (mut position, mut due) = (0u32, Vec::new());
        for batch in &batches {
            if position > 0 {
                due.extend(((batch.header.last_offset() - base) as u32).to_be_bytes());
                due.extend(position.to_be_bytes());
            }
            position += batch.bytes.len() as u32;
        }
        assert_eq!(content("index"), Some(due), "{place}: offset index of {base}");
        let greatest = batches.iter().map(|batch| batch.header.max_timestamp).max();
        let times = content("timeindex").unwrap();
        if let (Some(last), Some(greatest)) = (times.chunks(12).last(), greatest) {
            let timestamp = i64::from_be_bytes(last[..8].try_into().unwrap());
            assert!(timestamp <= greatest, "{place}: time index of {base} says {timestamp}");
        }
    }
}

/// Returns the records that remain after a compaction pass that is not interrupted.
fn compacted() -> Vec<(i64, Vec<u8>)> {
    let bench = filled(1);
    assert_eq!(bench.log.run_compaction(NOW), 1);
    let all: Vec<Batch> = segments(&bench.fs).into_values().flatten().collect();
    records(&all)
}

/// Returns the number of file system changes in a compaction pass.
fn changes_in_a_pass() -> u32 {
    let is_enough = |changes: &u32| {
        let bench = filled(1);
        bench.fs.stop_after(Some(*changes));
        // The result does not show completion, because it also counts a failed pass.
        bench.log.run_compaction(NOW);
        !bench.fs.is_stopped()
    };
    (0..1_000).find(is_enough).unwrap()
}

/// Crashes a compaction pass at each file system change in turn, and checks the recovered log.
///
/// If `again` is set, a power loss also interrupts recovery.
fn interrupted(seeds: u64, again: Option<u32>, lose: impl Fn(&ModelFs)) {
    let changes = changes_in_a_pass();
    let mut crashes_checked = 0;
    let (before, after) = {
        let bench = filled(1);
        let all: Vec<Batch> = segments(&bench.fs).into_values().flatten().collect();
        (records(&all), compacted())
    };
    for (seed, stop) in (0..seeds).flat_map(|seed| (0..=changes).map(move |stop| (seed, stop))) {
        let place = format!("seed {seed}, stopped after {stop}, start after {again:?}");
        let bench = filled(seed);
        bench.fs.stop_after(Some(stop));
        bench.log.run_compaction(NOW);
        let has_crashed = bench.fs.is_stopped();
        let Bench { fs, log } = bench;
        drop(log);
        lose(&fs);
        if let Some(again) = again {
            let names = fs.list(Path::new(DIR)).unwrap();
            if !names.iter().any(|entry| entry.name.ends_with(".swap")) {
                continue;
            }
            fs.stop_after(Some(again));
            drop(open(&fs));
            fs.lose_power(Loss::Some);
        }
        let log = open(&fs).unwrap();
        let partition = log.partition("t", 0).unwrap();
        assert_eq!(partition.fault().map(|fault| fault.to_string()), None, "{place}");
        let found: Vec<Batch> = segments(&fs).into_values().flatten().collect();
        let gap =
            found.windows(2).find(|pair| pair[0].header.next_offset() > pair[1].header.base_offset);
        assert!(gap.is_none(), "{place}: a batch stands twice");
        let found = records(&found);
        for record in &after {
            assert!(found.contains(record), "{place}: {record:?} is lost");
        }
        for record in &found {
            assert!(before.contains(record), "{place}: {record:?} was never there");
        }
        check_indexes(&fs, &place);
        let left = fs.list(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name);
        let left: Vec<String> = left
            .filter(|name| [".cleaned", ".swap", ".tmp"].iter().any(|end| name.ends_with(end)))
            .collect();
        assert!(left.is_empty(), "{place}: {left:?} is left over");
        // The next pass completes the work.
        log.run_compaction(NOW);
        let done: Vec<Batch> = segments(&fs).into_values().flatten().collect();
        assert_eq!(records(&done), after, "{place}: the next pass");
        assert_eq!(log.run_compaction(NOW), 0);
        let appended = partition.append(batch(None, b"z", 60), AppendOptions::client(NOW)).unwrap();
        assert_eq!(appended.base_offset, before.last().unwrap().0 + 1, "{place}");
        crashes_checked += usize::from(has_crashed);
    }
    assert!(crashes_checked > 0, "no interrupted pass was checked");
}

#[test]
fn killed_pass_leaves_the_old_or_the_new_segments() {
    interrupted(1, None, ModelFs::kill);
}

#[test]
fn power_loss_during_a_pass_leaves_the_old_or_the_new_segments() {
    interrupted(8, None, |fs| fs.lose_power(Loss::Some));
}

#[test]
#[ignore = "slow: crashes twice at each call"]
fn recovery_of_a_swap_survives_power_loss() {
    for again in 0..24 {
        interrupted(4, Some(again), |fs| fs.lose_power(Loss::Some));
    }
}

#[test]
#[ignore = "slow: crashes twice at each call"]
fn recovery_syncs_a_swap_before_removing_the_old_segments() {
    for again in 0..24 {
        interrupted(4, Some(again), ModelFs::kill);
    }
}

#[test]
fn compaction_point_is_durable_before_any_gap() {
    for seed in 0..64 {
        let bench = filled(seed);
        bench.fs.fail_dir_syncs(2);
        for later in [0, 100_000] {
            bench.log.run_compaction(NOW + later);
        }
        assert_eq!(bench.fs.faults_fired(), 2, "seed {seed}");
        let bench = bench.lose_power(Loss::Some);
        let fault = bench.partition().fault().map(|fault| fault.to_string());
        assert_eq!(fault, None, "seed {seed}");
    }
}

#[test]
fn completed_pass_survives_power_loss() {
    let bench = filled(3);
    assert_eq!(bench.log.run_compaction(NOW), 1);
    let Bench { fs, log } = bench;
    drop(log);
    fs.lose_power(Loss::All);
    let log = open(&fs).unwrap();
    assert_eq!(log.partition("t", 0).unwrap().fault().map(|fault| fault.to_string()), None);
    let found: Vec<Batch> = segments(&fs).into_values().flatten().collect();
    assert_eq!(records(&found), compacted());
    check_indexes(&fs, "after the loss");
}

#[test]
fn disk_errors_during_a_pass_lose_nothing_and_appends_continue() {
    for fault in 0..40u32 {
        let bench = filled(u64::from(fault));
        match fault % 4 {
            0 => bench.fs.leave_space(Some(4096 * (fault as usize / 4))),
            1 => bench.fs.fail_syncs(1 + fault / 8),
            2 => bench.fs.fail_dir_syncs(1 + fault / 16),
            _ => bench.fs.fail_write_after(Some(fault / 4)),
        }
        bench.log.run_compaction(NOW);
        // A new segment needs more than four blocks. The larger limits may hold the whole pass.
        let may_fit = fault % 4 == 0 && fault / 4 > 4;
        assert!(bench.fs.faults_fired() > 0 || may_fit, "fault {fault} did not fire");
        bench.fs.leave_space(None);
        bench.fs.fail_syncs(0);
        bench.fs.fail_dir_syncs(0);
        bench.fs.fail_write_after(None);
        bench.log.housekeep(NOW + 100_000);
        let partition = bench.partition();
        assert_eq!(partition.watermarks_now().state, PartitionState::Online, "fault {fault}");
        partition.append(batch(None, b"z", 60), AppendOptions::client(NOW)).unwrap();
        partition.flush().unwrap();
        bench.log.run_compaction(NOW + 4_000_000);
        let bench = bench.lose_power(Loss::All);
        let found: Vec<Batch> = segments(&bench.fs).into_values().flatten().collect();
        let found = records(&found);
        assert_eq!(found[..found.len() - 1], compacted(), "fault {fault}");
        check_indexes(&bench.fs, &format!("fault {fault}"));
    }
}
