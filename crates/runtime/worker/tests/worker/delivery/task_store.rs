//! Tests of the `TaskStore` methods that a source task calls to read its records back and to start
//! a new generation.

use std::ops::ControlFlow;
use std::time::Duration;

use highwater_connector::LoggedRecord;
use highwater_kafka_client::{NewTopic, OutgoingRecord, TransactionSettings, WriterSettings};

use crate::support::bench::{Bench, WAIT_TIMEOUT, config};
use crate::support::source::Server;
use crate::support::trail;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_records_are_read_newest_first_from_every_partition() {
    let bench = Bench::start(Server::new(0, 7)).await;
    let life = bench.life().await;
    life.api.create("shop", config("shop")).await.expect(201);
    life.api.until_task("shop", "RUNNING").await;
    let store = bench.server.state().store.clone().unwrap();
    store.read_newest_first("rows", &mut |_| panic!("it has no records")).await.unwrap();
    assert!(bench.admin.describe_topic("rows").await.unwrap().is_none());

    let topic = NewTopic { partitions: 3, ..NewTopic::of_one("rows") };
    bench.admin.create_topic(&topic).await.unwrap();
    let timeout = Duration::from_secs(600);
    let transactions = Some(TransactionSettings { id: "other".to_owned(), timeout });
    let settings = WriterSettings { transactions, ..WriterSettings::new(&bench.bootstrap) };
    let mut writer = highwater_kafka_client::writer(&settings).unwrap();
    writer.begin().await.unwrap();
    let mut expected = [Vec::new(), Vec::new(), Vec::new()];
    // The oldest records are large, so that a grown window overflows. Aborted records fill entire
    // windows.
    for (round, (count, size, commits)) in
        [(30, 700_000, true), (90, 9, false), (400, 9, true), (90, 9, false)]
            .into_iter()
            .enumerate()
    {
        for number in 0..count {
            let (key, partition) = (format!("{round}/{number}"), i32::from(number % 10 == 0));
            let record = OutgoingRecord {
                topic: "rows".into(),
                partition: Some(partition),
                key: Some(key.clone().into()),
                value: Some(vec![b'x'; size].into()),
                headers: Vec::new(),
            };
            writer.send(record).await.unwrap();
            if commits {
                expected[usize::from(partition == 1)].insert(0, key);
            }
        }
        writer.ready().await.unwrap();
        if commits { writer.commit().await } else { writer.abort().await }.unwrap();
    }
    for most in [1, usize::MAX] {
        let mut read = [Vec::new(), Vec::new(), Vec::new()];
        let mut take = |record: LoggedRecord| {
            let keys = &mut read[usize::try_from(record.partition).unwrap()];
            keys.push(String::from_utf8(record.key.unwrap().to_vec()).unwrap());
            if keys.len() < most { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        store.read_newest_first("rows", &mut take).await.unwrap();
        let newest = |keys: &Vec<String>| keys.iter().take(most).cloned().collect::<Vec<_>>();
        assert_eq!(read, expected.each_ref().map(newest));
    }
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_generation_that_the_source_starts_is_stored_and_shown() {
    let bench = Bench::start(Server::new(3, 7)).await;
    bench.server.state().renews = true;
    bench.server.state().facts = vec![("warnings", "One.".to_owned())];
    let life = bench.life().await;
    life.api.create("shop", config("shop")).await.expect(201);
    let status = life.api.until_task("shop", "RUNNING").await;
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    life.worker.shutdown().await;
    let generation = trail::rows(&bench.reader, "shop").await[0].generation;
    assert_ne!(generation, bench.server.last_start().generation);
    let shown = &status["tasks"][0]["highwater"];
    assert_eq!(shown["generation"], generation.to_string());
    assert_eq!(shown["facts"]["warnings"], "One.", "facts come with the state");
    let newest = trail::offset_rows(&bench.reader).await.pop().unwrap();
    assert_eq!(newest.mark.unwrap().generation, generation);
}
