//! Tests of consumers that begin with snapshots, and of those that must not notice.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::baseline::{Answer, Baselines, Filter, HEADER, SnapshotIndex};
use highwater_connector::{ConnectorError, Hw, TableDescription, ValueFormat};
use highwater_kafka_client::ReadRecord;
use serde_json::{Value, json};

use crate::position::query::ConnectionRequest;
use crate::registry::Stream;
use crate::registry::store::Creation;
use crate::resource::qos::QualityOfService;
use crate::session::upgrade;
use crate::tests::access::Ann;
use crate::tests::client::{Server, config, log};
use crate::tests::memory::MemoryLog;
use crate::tests::sessions::pos;
use crate::tests::trails::{TRAIL, describe, envelope, hw, insert, orders, record, snapshot};

/// Finds snapshots as the worker does, for a source with two tables.
struct Source(Arc<MemoryLog>);

impl Source {
    fn index(&self) -> SnapshotIndex {
        let mut index = SnapshotIndex::default();
        for ReadRecord { offset, key, value, headers, .. } in self.0.records(TRAIL) {
            index.observe(offset, key.as_deref(), value.as_deref(), &headers);
        }
        index
    }
}

#[async_trait]
impl Baselines for Source {
    async fn start(
        &self,
        _: &str,
        wants: &(dyn for<'t> Fn(&'t str) -> bool + Sync),
        may_read: bool,
    ) -> Result<Answer, ConnectorError> {
        let mut tables = vec!["public.orders".to_owned(), "public.items".to_owned()];
        tables.retain(|table| wants(table));
        Ok(match self.index().start(&tables) {
            Ok(start) => Answer::Ready(start),
            Err(_) if may_read => Answer::Waiting("reading".to_owned()),
            Err(missing) => Answer::NeedsRead(missing),
        })
    }

    async fn resume(&self, _: &str, until: i64) -> Result<Filter, ConnectorError> {
        Ok(self.index().filter(until))
    }
}

/// Starts a server, and creates the stream unless the log already has it.
async fn serve(log: &Arc<MemoryLog>, mut body: Value) -> Server {
    describe(log, &TableDescription { table: "public.items".to_owned(), ..orders(1) });
    let mut config = config();
    config.baselines = Some(Arc::new(Source(log.clone())));
    config.limits.snapshot_wait = Duration::ZERO;
    let server = Server::start(log, config).await;
    body["source"] = json!({"trail": TRAIL});
    server.send("POST", "/services/v2/stream/orders", &body).await;
    server
}

fn baseline(log: &MemoryLog, table: &str, id: u64) {
    baseline_in(None, log, table, id);
}

fn baseline_in(format: Option<ValueFormat>, log: &MemoryLog, table: &str, id: u64) {
    let mark = |op| envelope(&format!(r#""op":"snapshot_{op}","point":"p""#));
    let values = [mark("begin"), insert(id).replace(r#""c""#, r#""r""#), mark("end")];
    for (index, value) in (0..).zip(values) {
        let mut record = record(&snapshot(index), &value.replace("orders", table));
        let mut header = Vec::new();
        snapshot(index).write_with(format, &mut header);
        record.headers[0].1 = header.into();
        record.headers.push((HEADER.to_owned(), "1".into()));
        log.append(TRAIL, ReadRecord { key: None, ..record });
    }
}

/// Writes a transaction that inserts `id` into `orders`, and `id + 1` into `items`.
fn transaction(log: &MemoryLog, id: u64) {
    log.append(TRAIL, record(&hw(id, 0), &insert(id)));
    let last = Hw { count: Some(2), ..hw(id, 1) };
    log.append(TRAIL, record(&last, &insert(id + 1).replace("orders", "items")));
}

fn history() -> Arc<MemoryLog> {
    let log = log();
    transaction(&log, 10);
    baseline(&log, "orders", 1);
    transaction(&log, 10);
    transaction(&log, 20);
    baseline(&log, "items", 2);
    transaction(&log, 30);
    log
}

fn outline(records: &[Value]) -> String {
    let word = |record: &Value| match record["op_type"].as_str().unwrap() {
        "SNAPSHOT_BEGIN" => "(".to_owned(),
        "SNAPSHOT_END" => ")".to_owned(),
        "COMMIT" => format!("={}", record["count"]),
        _ => format!("{}{}", record["after"]["id"], record["transInd"].as_str().unwrap_or("")),
    };
    records.iter().map(word).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn each_table_starts_at_its_snapshot_and_other_consumers_get_nothing_extra() {
    let server = serve(&history(), json!({})).await;
    let (new, old) =
        tokio::join!(server.backlog("begin=snapshot"), server.backlog("begin=earliest"));
    assert_eq!(outline(&new), "( 1 ) 20W ( 2 ) 30B 31E");
    assert_eq!(outline(&old), "10B 11E 20B 21E 30B 31E");
    assert_eq!(new.last(), old.last());
    let whole = server.backlog("begin=snapshot&transactions=whole").await;
    assert_eq!(outline(&whole), "( 1 ) 20W =1 ( 2 ) 30B 31E =2");
}

#[tokio::test]
async fn every_position_resumes_on_another_server_after_retention_and_a_newer_baseline() {
    let log = history();
    let all = serve(&log, json!({})).await.backlog("begin=snapshot").await;
    baseline(&log, "items", 3);
    let other = serve(&log, json!({})).await;
    let sealer = log.context(Default::default()).sealer;
    for (index, record) in all.iter().enumerate() {
        log.purge(TRAIL, sealer.open(pos(record)).unwrap().0.offset + 1);
        assert_eq!(other.backlog(&format!("begin={}", pos(record))).await, all[index + 1..]);
    }
}

#[tokio::test]
async fn a_position_is_rejected_if_a_restore_has_replaced_the_snapshots_ahead_of_it() {
    // Only records from after release 0.3.0 state their format.
    let stated = Some(ValueFormat::Source);
    for (fingerprints_snapshots, lost, replacement) in
        [(true, None, None), (false, None, stated), (false, stated, stated)]
    {
        let log = log();
        baseline(&log, "orders", 1);
        baseline_in(lost, &log, "items", 2);
        let server = serve(&log, json!({})).await;
        let registry = &server.streams.service.registry;
        let resource = registry.get("orders").unwrap().resource.clone();
        let creation = Creation { fingerprints_snapshots, ..Creation::default() };
        registry.put(Stream::new("orders", resource, creation));
        let all = server.backlog("begin=snapshot").await;
        let begin = format!("begin={}", pos(&all[1]));
        assert_eq!(server.backlog(&begin).await, all[2..]);
        // Another table's mark takes the offset of the lost one.
        log.lag(TRAIL, 3);
        baseline_in(replacement, &log, "orders", 3);
        assert_eq!(server.refused(&format!("orders?{begin}")).await.1["code"], "history_changed");
    }
}

#[tokio::test]
async fn only_a_missing_snapshot_of_a_received_table_needs_the_grant() {
    let log = log();
    baseline(&log, "orders", 1);
    let server = serve(&log, json!({"requireGrants": true})).await;
    let user = async |grants: &[&str]| server.entered_with(Ann::new(grants).by_token()).await;
    let reader = user(&["read table *"]).await;
    assert_eq!(reader.refused("orders?begin=snapshot").await.1["code"], "snapshot_not_granted");
    let granted = user(&["read table *", "snapshot stream orders"]).await;
    assert_eq!(granted.refused("orders?begin=snapshot").await.1["code"], "snapshot_pending");
    let narrow = user(&["read table public.orders"]).await;
    assert_eq!(outline(&narrow.backlog("begin=snapshot").await), "( 1 )");
    let rules = json!({"rules": [{"action": "exclude", "filter": {"objectNames": ["*.items"]}}]});
    server.send("PATCH", "/services/v2/stream/orders", &rules).await;
    assert_eq!(outline(&server.backlog("begin=snapshot").await), "( 1 )");
}

#[tokio::test]
async fn a_hundred_new_consumers_share_one_scan() {
    let log = history();
    let server = serve(&log, json!({})).await;
    let service = &server.streams.service;
    let stream = service.registry.get("orders").unwrap();
    let query = [("begin".to_owned(), "snapshot".to_owned())];
    let request = ConnectionRequest::parse(&query, QualityOfService::ExactlyOnce).unwrap();
    let before = log.fetches.load(Ordering::SeqCst);
    for _ in 0..100 {
        upgrade::open(service, &stream, request.clone(), None).await.unwrap();
    }
    // Each consumer also fetches the one record that its tokens fingerprint.
    assert!(log.fetches.load(Ordering::SeqCst) - before < 100 + 10);
}
