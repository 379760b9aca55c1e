//! Tests of a topic catalog with so many topics that changes are written to separate
//! `topics.N.json` files.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_storage::*;

use crate::model::faults::Bench;
use crate::model::fs::ModelFs;
use crate::model::node::Loss;
use crate::model::world::{open, topic_config};

fn list(fs: &ModelFs) -> String {
    String::from_utf8(fs.content(Path::new("/data/topics.json")).unwrap()).unwrap()
}

fn change_files(fs: &ModelFs) -> Vec<String> {
    let names = fs.list(Path::new("/data")).unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| name.starts_with("topics.") && name != "topics.json").collect()
}

fn large(seed: u64) -> Bench {
    let bench = Bench::seeded(seed, &[]);
    for at in 0..35 {
        bench.log.create_topic(&format!("t{at}"), 1, topic_config(&[])).unwrap();
    }
    bench
}

fn topics(log: &Log) -> BTreeMap<String, Overrides> {
    log.topics().into_iter().map(|it| (it.name, it.config.overrides().clone())).collect()
}

#[test]
fn the_bytes_written_grow_linearly_with_the_topics() {
    let bench = Bench::new(&[]);
    let (mut last, mut written) = (String::new(), 0);
    for at in 0..300 {
        bench.log.create_topic(&format!("t{at}"), 1, topic_config(&[])).unwrap();
        let now = list(&bench.fs);
        written += if now == last { 0 } else { now.len() };
        last = now;
        assert!(change_files(&bench.fs).len() <= at + 2);
    }
    bench.log.close().unwrap();
    assert!(written < 8 * list(&bench.fs).len(), "{written} bytes");
}

#[test]
fn earlier_releases_reject_the_list_exactly_while_it_is_incomplete() {
    let bench = large(1);
    let before = topics(&bench.log);
    assert!(list(&bench.fs).contains("\"format\": 2") && !change_files(&bench.fs).is_empty());
    let bench = bench.lose_power(Loss::All);
    assert_eq!(topics(&bench.log), before);
    bench.log.close().unwrap();
    assert!(list(&bench.fs).contains("\"format\": 1") && change_files(&bench.fs).is_empty());
    assert_eq!(topics(&bench.lose_power(Loss::All).log), before);
}

#[test]
fn a_missing_change_file_is_noticed() {
    let Bench { fs, log } = large(1);
    drop(log);
    let first = change_files(&fs).remove(0);
    fs.damage(&Path::new("/data").join(&first), None);
    let error = open(&fs).unwrap_err();
    assert!(error.code() == "LOG_DAMAGED" && error.to_string().contains(&first), "{error}");
}

#[test]
fn power_loss_keeps_every_acknowledged_catalog_change() {
    // The changes are enough for a merge, and the last step merges too.
    for stop in 0..300 {
        let bench = large(stop.into());
        let mut acknowledged = topics(&bench.log);
        let mut unknown = None;
        bench.fs.fail_dir_syncs(u32::from(stop % 7 == 0));
        drop(bench.log.set_config("t", Overrides::new()));
        assert_eq!(bench.fs.faults_fired(), u64::from(stop % 7 == 0));
        bench.fs.stop_after(Some(stop));
        for at in 0..34 {
            let (name, config) = (format!("t{at}"), topic_config(&[("retention.ms", "5")]));
            let done = if at % 17 == 0 {
                bench.log.delete_topic(&name).map(|()| acknowledged.remove(&name))
            } else {
                let set = bench.log.set_config(&name, config.overrides().clone());
                set.map(|_| acknowledged.insert(name.clone(), config.overrides().clone()))
            };
            if done.is_err() {
                unknown = Some(name);
                break;
            }
        }
        drop(bench.log.close());
        let mut found = topics(&bench.lose_power(Loss::Some).log);
        for topics in [&mut found, &mut acknowledged] {
            topics.retain(|name, _| Some(name) != unknown.as_ref());
        }
        assert_eq!(found, acknowledged, "stopped after {stop}");
    }
}
