//! Tests of a connector's auxiliary (side) topics, such as a journal. They are created before the
//! connector starts, and its tasks can read them back.

use highwater_connector::OwnRecord;
use serde_json::json;

use crate::support::bench::{Bench, WAIT_TIMEOUT, config};
use crate::support::source::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn side_topics_get_their_retention_and_are_read_back_at_each_start() {
    let bench = Bench::start(Server::new(9, 7)).await;
    let mut config = config("shop");
    config["journal"] = json!("shop.journal");
    config["audit"] = json!("shop.audit");
    let life = bench.life().await;
    life.api.create("shop", config).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    life.worker.shutdown().await;
    for (topic, policy) in [("shop.journal", "compact"), ("shop.audit", "delete")] {
        let made = bench.admin.topic_config(topic).await.unwrap();
        assert_eq!((&*made["cleanup.policy"], &*made["highwater.owner"]), (policy, "shop"));
        assert_eq!(bench.admin.describe_topic(topic).await.unwrap().unwrap().partitions, 1);
    }
    let audit = bench.admin.topic_config("shop.audit").await.unwrap();
    assert_eq!(audit["retention.ms"], "3600000");

    bench.server.state().committed = 12;
    let life = bench.life().await;
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    life.worker.shutdown().await;
    let record = |offset: i64, key: &str, value: Option<&str>| OwnRecord {
        offset,
        key: Some(key.to_owned().into()),
        value: value.map(|value| value.to_owned().into()),
    };
    let starts = bench.server.state().starts.clone();
    assert_eq!(starts[0].journal, []);
    assert_eq!(starts[1].journal, [record(0, "0", Some("began"))]);

    bench.server.state().committed = 15;
    let life = bench.life().await;
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    life.worker.shutdown().await;
    let read = bench.server.last_start().journal;
    let all = [record(0, "0", Some("began")), record(1, "0", None), record(2, "1", Some("began"))];
    assert_eq!(read, all);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn side_topic_of_another_connector_is_rejected() {
    let bench = Bench::start(Server::new(3, 7)).await;
    let life = bench.life().await;
    let mut first = config("shop");
    first["journal"] = json!("shared.journal");
    life.api.create("shop", first).await.expect(201);
    let mut second = config("yard");
    second["journal"] = json!("shared.journal");
    let refused = life.api.create("yard", second).await.body.to_string();
    assert!(refused.contains("shared.journal"), "{refused}");
    life.worker.shutdown().await;
}
