//! Runs the task against a model of the receiver and the worker, in paused time.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    ConfigDef, ConnectorError, ErrorKind, LogRecord, Receipt, SinkContext, SinkFailure, SinkRecord,
    SinkTask as _, TopicPartition,
};
use highwater_net::Backoff;
use parking_lot::Mutex;
use proptest::prelude::*;
use serde::Deserialize;
use tokio::time::sleep;

use crate::{
    Cause, EventSettings, EventTask, Failure, Format, Limits, Outcome, Request, Response,
    RetryPolicy, Transport,
};

/// The time between two calls of the worker.
const TICK: Duration = Duration::from_millis(3);

/// More ticks than the longest script of failures can take.
const MAX_TICKS: usize = 10_000;

/// The receiver's behaviour for one request.
#[derive(Clone, Copy, Debug)]
struct Answer {
    outcome: Outcome,
    delay: Duration,
    retry_after: Duration,
}

/// A record's value.
#[derive(Deserialize)]
struct Numbered {
    offset: usize,
}

struct Model {
    /// The key of the record at each offset.
    keys: Vec<Option<u8>>,
    limits: Limits,
    /// The answers to the next requests. After them, the receiver accepts everything.
    answers: Mutex<VecDeque<Answer>>,
    /// The offsets of the records that were accepted or became dead letters.
    settled: Mutex<BTreeSet<usize>>,
    /// A failed assertion in a request would only restart the task, so violations are collected.
    violations: Mutex<Vec<String>>,
}

impl Model {
    fn must_precede(&self, earlier: usize, later: usize) -> bool {
        let keys = self.keys[earlier].zip(self.keys[later]);
        self.limits.requests == 1 || keys.is_none_or(|(one, other)| one == other)
    }

    /// Checks that a request overtakes no record that must precede one of its own.
    fn check_order(&self, offsets: &[usize]) {
        let settled = self.settled.lock();
        for (index, &offset) in offsets.iter().enumerate() {
            let is_pending = |it: &usize| !settled.contains(it) && !offsets[..index].contains(it);
            let overtaken =
                (0..offset).filter(is_pending).find(|it| self.must_precede(*it, offset));
            if let Some(overtaken) = overtaken {
                self.violations.lock().push(format!("{offset} overtook {overtaken}"));
            }
        }
    }

    fn record(&self, offset: usize) -> LogRecord {
        LogRecord {
            from: partition(),
            offset: offset as i64,
            timestamp: 0,
            key: self.keys[offset].map(|key| format!(r#"{{"id":{key}}}"#).into()),
            value: Some(format!(r#"{{"offset":{offset}}}"#).into()),
            headers: Vec::new(),
        }
    }
}

#[async_trait]
impl Transport for Model {
    fn receiver(&self) -> &str {
        "the model"
    }

    fn limits(&self) -> Limits {
        self.limits
    }

    fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy {
            backoff: Backoff::new(Duration::from_millis(1), Duration::from_millis(8)),
            max_attempts: Some(2),
            max_rejections: Some(2),
            missing_target_limit: Duration::from_millis(5),
        }
    }

    async fn send(&self, request: &Request, _: Option<&dyn SinkContext>) -> Response {
        let values = request.events.iter().map(|it| serde_json::from_slice::<Numbered>(&it.json));
        let offsets: Vec<_> = values.map(|value| value.unwrap().offset).collect();
        self.check_order(&offsets);

        let answer = self.answers.lock().pop_front();
        if let Some(Answer { outcome, delay, retry_after }) = answer {
            sleep(delay).await;
            if outcome != Outcome::Accepted {
                return Response { retry_after, ..Response::failed(outcome, "a failure") };
            }
        }
        self.settled.lock().extend(offsets);
        Response::accepted()
    }

    fn error(&self, _: Failure, what: String) -> ConnectorError {
        ConnectorError::again("MODEL", ErrorKind::Sink, what)
    }
}

#[async_trait]
impl SinkContext for Model {
    fn rewind(&self, _: &TopicPartition, _: i64) {}

    fn request_commit(&self) {}

    async fn report(&self, record: &SinkRecord, _: ConnectorError) -> Result<(), ConnectorError> {
        // The worker looks at the offsets while the dead letter is written.
        sleep(2 * TICK).await;
        self.settled.lock().insert(record.original.offset as usize);
        Ok(())
    }

    fn keeps_dead_letters(&self) -> bool {
        true
    }

    async fn publish(&self, _: &[Receipt]) -> Result<(), ConnectorError> {
        Ok(())
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

async fn start_task(model: &Arc<Model>) -> EventTask {
    let config = ConfigDef::new(EventSettings::keys()).parse(&[].into(), &[]).unwrap();
    let events = EventSettings::for_events(&config, Format::Value).unwrap();
    let mut task = EventTask::new(EventSettings { mode: None, ..events }, model.clone()).unwrap();
    task.start(model.clone()).await.unwrap();
    task
}

/// Delivers all records as the worker does, and restarts a failed task at its durable offset.
async fn deliver_all(model: &Arc<Model>, records_per_put: usize) {
    let count = model.keys.len();
    let mut task = start_task(model).await;
    let mut next = 0;
    for _ in 0..MAX_TICKS {
        let records = (next..count).take(records_per_put).map(|offset| model.record(offset));
        let records: Vec<_> = records.map(SinkRecord::raw).collect();
        assert!(records.iter().all(|record| task.reads_raw(&record.original)));
        next += task.put(&records).await.unwrap();
        sleep(TICK).await;

        let accepted = [(partition(), next as i64)].into();
        let durable = task.pre_commit(&accepted).await.unwrap()[&partition()] as usize;
        let lost = (0..durable).find(|offset| !model.settled.lock().contains(offset));
        assert_eq!(lost, None, "offset {durable} is durable");
        if durable == count {
            return;
        }

        if let Some(SinkFailure::Failed(error)) = task.trouble() {
            assert_eq!(error.code, "MODEL", "{error}");
            task.stop().await;
            task = start_task(model).await;
            next = durable;
        }
    }
    panic!("the task has stalled: {}", task.activity());
}

fn answer() -> impl Strategy<Value = Answer> {
    let cause = prop::sample::select(vec![
        Cause::NoAnswer,
        Cause::Throttled,
        Cause::Unavailable,
        Cause::Login,
        Cause::StaleSecret,
        Cause::MissingTarget,
        Cause::Other(1),
    ]);
    let outcome = prop_oneof![
        8 => Just(Outcome::Accepted),
        8 => cause.clone().prop_map(Outcome::Retry),
        3 => cause.clone().prop_map(Outcome::Rejected),
        1 => cause.prop_map(Outcome::Refused),
    ];
    let millis = || prop_oneof![Just(0), 0..20_u64].prop_map(Duration::from_millis);
    (outcome, millis(), millis()).prop_map(|(outcome, delay, retry_after)| Answer {
        outcome,
        delay,
        retry_after,
    })
}

fn limits() -> impl Strategy<Value = Limits> {
    (1..5_usize, 1..6_usize, 10..100_usize, 0..3_u64).prop_map(
        |(requests, batch_records, batch_bytes, wait)| Limits {
            requests,
            batch_records,
            batch_bytes,
            batch_wait: Duration::from_millis(4 * wait),
        },
    )
}

proptest! {
    #![proptest_config(highwater_testkit::config(300))]

    #[test]
    fn each_key_stays_in_order_and_no_unsettled_record_is_committed(
        keys in prop::collection::vec(prop::option::weighted(0.9, 0..4_u8), 1..40),
        answers in prop::collection::vec_deque(answer(), 0..60),
        limits in limits(),
        records_per_put in 1..12_usize,
    ) {
        let model = Arc::new(Model {
            keys,
            limits,
            answers: Mutex::new(answers),
            settled: Mutex::default(),
            violations: Mutex::default(),
        });
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(deliver_all(&model, records_per_put));

        let violations = model.violations.lock();
        prop_assert!(violations.is_empty(), "{violations:?}");
    }
}
