//! Tests that topics can be deleted and retention can be lowered on a completely full disk.

use std::path::Path;
use std::sync::Arc;

use highwater_storage::*;

use crate::model::dice::Dice;
use crate::model::entry;
use crate::model::faults::{Bench, NOW};
use crate::model::fs::ModelFs;
use crate::model::node::Loss;
use crate::model::partition::read_all;
use crate::model::world::{config, topic_config};

fn append(log: &Log, topic: &str) -> Result<Appended, LogError> {
    let batch = entry::build(&mut Dice::new(1), 1, None, &[5, 6]);
    log.partition(topic, 0).unwrap().append(batch, AppendOptions::client(NOW))
}

/// Returns a log on a full disk. Topic `t` contains records, and appends to topic `new` are
/// rejected.
fn full(other_topics: usize) -> Bench {
    let fs = ModelFs::new(1);
    let config = LogConfig { reserve_bytes: 512 << 10, ..config() };
    let log = Log::open(Arc::new(fs.clone()), Path::new("/data"), config).unwrap();
    let names = ["t", "new", "highwater.configs"].map(str::to_owned).into_iter();
    for name in names.chain((0..other_topics).map(|at| format!("other{at}"))) {
        log.create_topic(&name, 1, topic_config(&[("retention.ms", "-1")])).unwrap();
    }
    let bench = Bench { fs, log };
    while bench.partition().size() < 200_000 {
        bench.append().unwrap();
    }
    bench.put();
    bench.log.housekeep(NOW);
    bench.fs.leave_space(Some(0));
    assert!(matches!(append(&bench.log, "new"), Err(LogError::NoSpace { .. })));
    assert_eq!(bench.log.usage().full.unwrap().cause.code(), "LOG_NO_SPACE");
    bench
}

#[test]
fn each_remedy_frees_a_full_disk() {
    let remedies: [fn(&Log); 3] = [
        |log| log.delete_topic("t").unwrap(),
        |log| {
            log.set_config("t", [("retention.ms".to_owned(), "1".to_owned())].into()).unwrap();
            assert_eq!(log.make_room(NOW), 1);
        },
        |log| {
            log.partition("t", 0).unwrap().delete_records(-1).unwrap();
            log.set_config("t", [("retention.bytes".to_owned(), "0".to_owned())].into()).unwrap();
            assert_eq!(log.make_room(NOW), 1);
        },
    ];
    for (remedy, other_topics) in remedies.iter().flat_map(|it| [(it, 0), (it, 40)]) {
        let bench = full(other_topics);
        remedy(&bench.log);
        bench.log.housekeep(NOW);
        append(&bench.log, "new").unwrap();
        assert!(bench.log.usage().full.is_none());
        bench.log.partition("new", 0).unwrap().flush().unwrap();
        let bench = bench.lose_power(Loss::All);
        assert_eq!(read_all(&bench.log.partition("new", 0).unwrap()).len(), 1);
        assert_eq!(bench.log.partition("t", 0).map_or(0, |it| it.size()), 0);
    }
}

#[test]
fn control_topics_get_half_of_the_reserve_and_other_topics_none() {
    let bench = full(0);
    bench.log.next_producer_id().unwrap();
    while append(&bench.log, "highwater.configs").is_ok() {}
    let written = bench.log.partition("highwater.configs", 0).unwrap().size();
    // In the model, each of the nine files also takes a block.
    assert!((1..=(256 + 36) << 10).contains(&written), "{written}");
    // This would be enough for the append, but the reserve comes first.
    bench.fs.leave_space(Some(100_000));
    assert!(matches!(append(&bench.log, "new"), Err(LogError::NoSpace { .. })));
    bench.fs.leave_space(Some(0));
    bench.log.delete_topic("t").unwrap();
}

#[test]
fn without_free_inodes_the_log_recovers_and_retention_works() {
    let Bench { fs, log } = full(0);
    fs.leave_space(None);
    fs.use_up_inodes();
    fs.kill();
    drop(log);
    let config = LogConfig { reserve_bytes: 512 << 10, ..config() };
    let log = Log::open(Arc::new(fs), Path::new("/data"), config).unwrap();
    append(&log, "highwater.configs").unwrap();
    log.set_config("t", [("retention.ms".to_owned(), "1".to_owned())].into()).unwrap();
    assert_eq!(log.make_room(NOW), 1);
    log.delete_topic("t").unwrap();
    log.housekeep(NOW);
    append(&log, "new").unwrap();
}

#[test]
fn lower_retention_frees_part_of_a_partition_that_has_filled_the_log() {
    let config = LogConfig { total_max_bytes: Some(3 << 20), ..config() };
    let log = Log::open(Arc::new(ModelFs::new(1)), Path::new("/data"), config).unwrap();
    log.create_topic("t", 1, topic_config(&[("retention.ms", "-1")])).unwrap();
    while append(&log, "t").is_ok() {}
    let settings = [("retention.ms", "-1"), ("retention.bytes", "1500000")];
    log.set_config("t", settings.map(|(key, it)| (key.to_owned(), it.to_owned())).into()).unwrap();
    assert_eq!(log.make_room(NOW), 1);
    append(&log, "t").unwrap();
}
