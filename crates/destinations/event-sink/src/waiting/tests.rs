//! Runs the task against a model of the worker, whose receiver refuses some rows, in paused time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    ConfigDef, ConnectorError, ErrorKind, LogRecord, RebuildEdit, RebuildLedger, RebuildStore,
    Receipt, RemovalEvidence, RestartHistory, SinkContext, SinkFailure, SinkRecord, SinkTask as _,
    SourceReads, TopicPartition,
};
use highwater_net::Backoff;
use parking_lot::Mutex;
use proptest::prelude::*;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    Cause, EventSettings, EventTask, Failure, Format, Limits, Outcome, Request, Response,
    RetryPolicy, Transport,
};

/// The time between two polls of the worker.
const TICK: Duration = Duration::from_secs(1);
const REJECTED: Outcome = Outcome::Rejected(Cause::Other(422));
const FAILED: Outcome = Outcome::Retry(Cause::Other(500));

/// The trail, the ledger and the receiver.
#[derive(Default)]
struct Site {
    batch_records: usize,
    /// The table and the key of the record at each offset.
    rows: Mutex<Vec<(char, u8)>>,
    first_offset: i64,
    ledger: Mutex<RebuildLedger>,
    rewind: Mutex<Option<i64>>,
    /// The answers to the requests that have these offsets.
    refused: Mutex<BTreeMap<i64, Outcome>>,
    /// The offsets that the receiver has accepted. A gap is -1.
    received: Mutex<Vec<i64>>,
}

fn trail() -> TopicPartition {
    TopicPartition::new("shop", 0)
}

fn record(offset: i64, (table, key): (char, u8)) -> SinkRecord {
    let source = json!({"name": "shop", "schema": "s", "table": table});
    let after = json!({"id": key, "offset": offset});
    let value = json!({"before": null, "after": after, "source": source, "op": "c"});
    let hw = json!({"v": 1, "g": "07", "lane": "pg", "pos": offset.to_string(), "i": 0, "tv": 1});
    SinkRecord::raw(LogRecord {
        from: trail(),
        offset,
        timestamp: 0,
        key: Some(json!({"id": key}).to_string().into()),
        value: Some(value.to_string().into()),
        headers: vec![("hw".to_owned(), hw.to_string().into())],
    })
}

#[async_trait]
impl Transport for Site {
    fn receiver(&self) -> &str {
        "the model"
    }

    fn limits(&self) -> Limits {
        let batch_records = self.batch_records.max(1);
        Limits { requests: 4, batch_records, batch_bytes: 1 << 20, batch_wait: Duration::ZERO }
    }

    fn retry_policy(&self) -> RetryPolicy {
        let backoff = Backoff::new(TICK / 2, TICK * 2);
        RetryPolicy { backoff, max_rejections: Some(20), ..RetryPolicy::default() }
    }

    async fn send(&self, request: &Request, _: Option<&dyn SinkContext>) -> Response {
        sleep(Duration::from_millis(10)).await;
        let values = request.events.iter().map(|it| serde_json::from_slice::<Value>(&it.json));
        let offsets: Vec<_> =
            values.map(|value| value.unwrap()["after"]["offset"].as_i64().unwrap_or(-1)).collect();
        if let Some(outcome) = offsets.iter().find_map(|it| self.refused.lock().get(it).copied()) {
            return Response::failed(outcome, "a refusal");
        }
        self.received.lock().extend(offsets);
        Response::accepted()
    }

    fn error(&self, _: Failure, what: String) -> ConnectorError {
        ConnectorError::stop("MODEL", ErrorKind::Sink, what, "fix the receiver")
    }
}

#[async_trait]
impl SinkContext for Site {
    fn rewind(&self, _: &TopicPartition, offset: i64) {
        *self.rewind.lock() = Some(offset);
    }

    fn request_commit(&self) {}

    async fn report(&self, _: &SinkRecord, error: ConnectorError) -> Result<(), ConnectorError> {
        Err(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    fn removal_evidence(&self) -> Option<&dyn RemovalEvidence> {
        Some(self)
    }

    async fn publish(&self, _: &[Receipt]) -> Result<(), ConnectorError> {
        Ok(())
    }

    async fn topic_id(&self, _: &str) -> Result<Option<String>, ConnectorError> {
        Ok(Some("id".to_owned()))
    }

    async fn first_offset(&self, _: &TopicPartition) -> Result<i64, ConnectorError> {
        Ok(self.first_offset)
    }
}

#[async_trait]
impl RemovalEvidence for Site {
    async fn restart_history(&self, _: &str) -> Result<RestartHistory, ConnectorError> {
        Ok(RestartHistory::default())
    }

    async fn has_extra_rows(&self, _: &str, _: &str) -> Result<bool, ConnectorError> {
        Ok(false)
    }

    async fn forget_extra_rows(&self, _: &str) -> Result<(), ConnectorError> {
        Ok(())
    }

    async fn has_connector(&self, _: &str) -> bool {
        true
    }

    fn rebuild_store(&self) -> Option<&dyn RebuildStore> {
        Some(self)
    }
}

#[async_trait]
impl RebuildStore for Site {
    async fn pipeline_of(&self, _: &str) -> Option<String> {
        None
    }

    async fn edit_rebuilds(&self, edit: RebuildEdit<'_>) -> Result<RebuildLedger, ConnectorError> {
        let mut ledger = self.ledger.lock();
        edit(&mut ledger);
        Ok(ledger.clone())
    }

    async fn source_reads(&self, _: &str) -> Result<Option<SourceReads>, ConnectorError> {
        Ok(None)
    }

    async fn request_reads(&self, _: &str, _: &[String]) -> Result<(), ConnectorError> {
        Ok(())
    }
}

struct Worker {
    site: Arc<Site>,
    task: EventTask,
    group_offset: i64,
    next: i64,
}

impl Worker {
    async fn start(site: &Arc<Site>, group_offset: i64) -> Self {
        let config = ConfigDef::new(EventSettings::keys()).parse(&[].into(), &[]).unwrap();
        let events = EventSettings::for_events(&config, Format::Value).unwrap();
        let settings = EventSettings { mode: None, ..events };
        let mut task = EventTask::new(settings, site.clone()).unwrap();
        task.start(site.clone()).await.unwrap();

        let mut worker = Self { site: Arc::clone(site), task, group_offset, next: group_offset };
        worker.open().await;
        worker
    }

    async fn open(&mut self) {
        self.task.open(&[(trail(), self.group_offset)].into()).await.unwrap();
        // The worker commits a rewind at once.
        self.group_offset = self.site.rewind.lock().take().unwrap_or(self.group_offset);
        self.next = self.group_offset;
    }

    async fn commit(&mut self) {
        let durable = self.task.pre_commit(&[(trail(), self.next)].into()).await.unwrap();
        self.group_offset = self.group_offset.max(durable[&trail()]);
    }

    async fn run(&mut self, ticks: usize) {
        for _ in 0..ticks {
            if self.task.needs_reopening() {
                self.commit().await;
                self.task.close(&[trail()]).await;
                self.open().await;
            }

            let rows = self.site.rows.lock().clone();
            let unread = (0..).zip(rows).skip(self.next as usize).take(3);
            let records: Vec<_> = unread.map(|(offset, row)| record(offset, row)).collect();
            assert!(records.iter().all(|record| self.task.reads_raw(&record.original)));
            self.next += self.task.put(&records).await.unwrap() as i64;

            sleep(TICK).await;
            self.commit().await;
            assert!(!matches!(self.task.trouble(), Some(SinkFailure::Failed(_))));
        }
    }

    async fn crash(self) -> Self {
        let Self { site, task, group_offset, .. } = self;
        drop(task);
        Self::start(&site, group_offset).await
    }

    fn fact(&self, name: &str) -> Option<String> {
        self.task.facts().into_iter().find(|(own, _)| *own == name).map(|(_, text)| text)
    }

    fn needed_from(&self) -> Option<i64> {
        self.task.progress(&[(trail(), self.next)].into())?.needed_from
    }
}

impl Site {
    fn append(&self, rows: impl IntoIterator<Item = (char, u8)>) {
        self.rows.lock().extend(rows);
    }

    /// Returns the offsets that were received since the last call, in ascending order.
    fn take_received(&self) -> Vec<i64> {
        let mut received = std::mem::take(&mut *self.received.lock());
        received.sort_unstable();
        received
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_table_waits_through_a_crash_and_no_other_gets_a_repeat() {
    let site = Arc::new(Site::default());
    site.refused.lock().insert(1, REJECTED);
    site.append([('b', 1), ('a', 1), ('b', 2), ('a', 2), ('b', 3), ('a', 1), ('b', 4)]);
    let mut worker = Worker::start(&site, 0).await;
    worker.run(60).await;
    assert_eq!(site.take_received(), [0, 2, 4, 6]);
    assert_eq!(worker.fact("tables_stopped").as_deref(), Some("s.a"));
    assert_eq!((worker.group_offset, worker.needed_from()), (7, Some(1)));

    // The second crash interrupts the replay, which has rewound the group.
    site.refused.lock().clear();
    let mut worker = worker.crash().await.crash().await;
    worker.run(10).await;
    assert_eq!(site.take_received(), [1, 3, 5]);
    assert_eq!((worker.fact("tables_stopped"), worker.needed_from()), (None, None));
    assert_eq!(*site.ledger.lock(), RebuildLedger::default());
}

#[tokio::test(start_paused = true)]
async fn a_failing_row_holds_back_only_its_key() {
    let site = Arc::new(Site::default());
    site.refused.lock().insert(0, FAILED);
    site.append([('a', 1), ('a', 1)]);
    let mut worker = Worker::start(&site, 0).await;
    for key in 2..42 {
        site.append([('a', key)]);
        worker.run(1).await;
    }
    assert_eq!(site.take_received(), Vec::from_iter(2..42));
    assert_eq!((worker.group_offset, worker.needed_from()), (42, Some(0)));
    assert!(worker.task.trouble().is_none());

    site.refused.lock().clear();
    worker.run(10).await;
    assert_eq!(*site.received.lock(), [0, 1]);
    assert_eq!(worker.needed_from(), None);
}

#[tokio::test(start_paused = true)]
async fn a_stop_of_an_earlier_release_continues_with_what_the_trail_has() {
    for (first_offset, expected) in [(0, &[2, 4][..]), (3, &[-1, 4])] {
        let site = Arc::new(Site { first_offset, ..Site::default() });
        let stop = r#"{"table":"s.a","offset":2,"ruled_table":"*","rules":null,"cause":"why"}"#;
        site.ledger.lock().stopped.insert(stop.to_owned());
        site.append([('a', 1), ('b', 1), ('a', 2), ('b', 2), ('a', 3), ('b', 3)]);

        // The crash precedes the delivery of the gap.
        Worker::start(&site, 6).await.crash().await.run(10).await;
        assert_eq!(site.take_received(), expected);
        assert_eq!(*site.ledger.lock(), RebuildLedger::default());
    }
}

/// An event between two runs of the worker.
#[derive(Clone, Debug)]
enum Step {
    Append((char, u8), Option<Outcome>),
    /// The receiver accepts the earliest refused row.
    Fix,
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let row = (prop::sample::select(vec!['a', 'b', 'c']), 0..3_u8);
    let answer = prop::option::weighted(0.2, prop::sample::select(vec![REJECTED, FAILED]));
    prop_oneof![
        20 => (row, answer).prop_map(|(row, answer)| Step::Append(row, answer)),
        2 => Just(Step::Fix),
        1 => Just(Step::Crash),
    ]
}

async fn run_steps(site: &Arc<Site>, steps: &[(Step, usize)]) {
    let mut worker = Worker::start(site, 0).await;
    for (step, ticks) in steps {
        match step {
            Step::Append(row, answer) => {
                let offset = site.rows.lock().len() as i64;
                site.refused.lock().extend(answer.map(|answer| (offset, answer)));
                site.append([*row]);
            }
            Step::Fix => _ = site.refused.lock().pop_first(),
            Step::Crash => worker = worker.crash().await,
        }
        worker.run(*ticks).await;
    }
    site.refused.lock().clear();
    worker.run(100).await;
}

proptest! {
    #![proptest_config(highwater_testkit::config(100))]

    #[test]
    fn every_row_arrives_in_the_order_of_its_key_and_only_a_crash_repeats_any(
        steps in prop::collection::vec((step(), 0..6_usize), 1..40),
        batch_records in 1..4_usize,
    ) {
        let site = Arc::new(Site { batch_records, ..Site::default() });
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(run_steps(&site, &steps));

        let rows = site.rows.lock();
        let received = site.received.lock();
        let mut seen = BTreeSet::new();
        for offset in received.iter().map(|offset| *offset as usize) {
            let overtaken = (0..offset).find(|it| rows[*it] == rows[offset] && !seen.contains(it));
            prop_assert_eq!(overtaken, None, "{:?}", *received);
            seen.insert(offset);
        }
        prop_assert_eq!(seen.len(), rows.len(), "{:?}", *received);
        let has_crash = steps.iter().any(|(step, _)| matches!(step, Step::Crash));
        prop_assert!(has_crash || received.len() == rows.len(), "{:?}", *received);
        prop_assert_eq!(&*site.ledger.lock(), &RebuildLedger::default());
    }
}
