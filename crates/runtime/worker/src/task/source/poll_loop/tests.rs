//! Tests the poll loop with an in-memory log and a scripted source.

use std::collections::VecDeque;
use std::sync::Mutex as StdMutex;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connector::{
    ColumnStates, ErrorKind, Generation, GenerationMark, RecordKind, SchemaAndValue, SourceOffset,
    SourceRecord, Start, Tail, TaskStore, Type, Value,
};
use highwater_kafka_client::OutgoingRecord;

use super::*;
use crate::config::retry_policy::RetryPolicy;
use crate::config::{Boundary, DefaultConverters, ErrorTolerance, ProducerSettings};
use crate::plan::ConversionChain;
use crate::secrets::Redactor;
use crate::task::source::record_writer::{Contract, OffsetSlot};
use crate::task::source::transaction_boundary::Boundaries;
use crate::task::topics::TaskTopics;
use crate::test_support::properties;
use crate::test_support::source::MemoryWriter;

type Poll = Result<Vec<SourceItem>, ConnectorError>;

/// A call that the source received.
#[derive(Debug, PartialEq, Eq, Clone)]
enum Told {
    Committed(i64),
    Stopped,
}

#[derive(Clone, Default)]
struct Log(Arc<StdMutex<Vec<Told>>>);

struct ScriptedTask {
    polls: VecDeque<Poll>,
    told: Log,
    awaits_commit: bool,
}

#[async_trait]
impl SourceTask for ScriptedTask {
    async fn start(&mut self, _: Start, _: Arc<dyn TaskStore>) -> Result<(), ConnectorError> {
        Ok(())
    }

    async fn poll(&mut self) -> Poll {
        match self.polls.pop_front() {
            Some(poll) => poll,
            None => {
                tokio::time::sleep(Duration::from_millis(100)).await;
                Ok(Vec::new())
            }
        }
    }

    async fn committed(&mut self, position: &dyn Position) -> Result<(), ConnectorError> {
        let at = position.offset().number("at").unwrap();
        self.told.0.lock().unwrap().push(Told::Committed(at));
        Ok(())
    }

    async fn stop(&mut self) {
        self.told.0.lock().unwrap().push(Told::Stopped);
    }

    fn awaits_commit(&self) -> bool {
        self.awaits_commit
    }

    fn activity(&self) -> String {
        "Reads what the test says".to_owned()
    }
}

fn position(at: i64) -> Arc<dyn Position> {
    let mut offset = SourceOffset::default();
    offset.set("at", at);
    Arc::new(offset)
}

fn item(at: i64, boundary: bool) -> SourceItem {
    SourceItem::Record(SourceRecord {
        kind: RecordKind::Event,
        topic: "shop".into(),
        partition: Some(0),
        key: None,
        value: Some(Bytes::from(at.to_string())),
        other_key: None,
        headers: Vec::new(),
        hw: None,
        states: ColumnStates::default(),
        position: position(at),
        boundary,
        values: None,
    })
}

struct Bench {
    writer: MemoryWriter,
    told: Log,
    stop: watch::Sender<Option<Instant>>,
    running: RunningSource,
}

fn bench(polls: Vec<Poll>) -> Bench {
    bench_under(Contract::AtLeastOnce, polls)
}

/// Returns an exactly-once task with the given transaction boundary.
fn exactly_once(boundary: Boundary, polls: Vec<Poll>) -> Bench {
    bench_under(Contract::ExactlyOnce(Boundaries::new(boundary, Duration::from_secs(60))), polls)
}

fn bench_under(contract: Contract, polls: Vec<Poll>) -> Bench {
    let writer = MemoryWriter::default();
    let told = Log::default();
    let (stop, stopped) = watch::channel(None);
    let slot = OffsetSlot {
        topic: "offsets".to_owned(),
        key: Bytes::from_static(b"k"),
        mark: GenerationMark { generation: Generation::from_bits(1), fingerprint: String::new() },
    };
    let record_writer = RecordWriter::new(
        Box::new(writer.clone()),
        contract,
        Tail::default(),
        slot,
        ProducerSettings::up_to(1 << 20),
        TaskTopics::fixed([]),
    );
    let running = RunningSource {
        task: Box::new(ScriptedTask {
            polls: polls.into(),
            told: told.clone(),
            awaits_commit: false,
        }),
        writer: Arc::new(Mutex::new(record_writer)),
        values: None,
        merged_topics: None,
        retry_reason: None,
        flush_interval: Duration::from_secs(1),
        in_transaction: false,
        stop: stopped,
        status: watch::Sender::new(Status::unassigned()),
        name: "shop".to_owned(),
        meter: Arc::default(),
        events: None,
        unreported: Unreported::default(),
        barrier: BarrierPhase::None,
        is_only_reader: true,
    };
    Bench { writer, told, stop, running }
}

fn at(record: &OutgoingRecord) -> i64 {
    let offset: SourceOffset = serde_json::from_slice(record.value.as_ref().unwrap()).unwrap();
    offset.number("at").unwrap()
}

fn stored(writer: &MemoryWriter) -> Vec<(usize, i64)> {
    writer.0.lock().unwrap().offsets.iter().map(|(sent, record)| (*sent, at(record))).collect()
}

fn sent(writer: &MemoryWriter) -> usize {
    writer.0.lock().unwrap().records.len()
}

#[tokio::test(start_paused = true)]
async fn drain_finishes_the_transaction_and_stores_its_offset() {
    let polls = vec![
        Ok(vec![item(1, true), item(2, false)]),
        Ok(vec![item(3, false)]),
        Ok(vec![item(4, true), item(5, true)]),
    ];
    let Bench { writer, told, stop, mut running } = bench(polls);
    // Request the drain inside transaction 2..4.
    let first = running.task.poll().await.unwrap();
    running.send(first).await.unwrap();
    stop.send_replace(Some(Instant::now() + Duration::from_secs(5)));
    running.run().await.unwrap();
    assert_eq!(sent(&writer), 4, "it sent what lies behind the transaction, or not all of it");
    assert_eq!(stored(&writer), [(4, 4)]);
    assert_eq!(*told.0.lock().unwrap(), [Told::Committed(4), Told::Stopped]);
}

#[tokio::test(start_paused = true)]
async fn drain_timeout_stores_the_acknowledged_offset() {
    let Bench { writer, told, stop, running } = bench(vec![Ok(vec![item(1, false)])]);
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_millis(50)).await;
    let asked = Instant::now();
    stop.send_replace(Some(asked + Duration::from_secs(5)));
    running.await.unwrap().unwrap();
    let took = asked.elapsed();
    assert!(took >= Duration::from_secs(5) && took < Duration::from_secs(6), "{took:?}");
    assert_eq!(stored(&writer).last(), Some(&(1, 1)));
    assert_eq!(told.0.lock().unwrap().last(), Some(&Told::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_task_that_awaits_a_commit_does_not_wait_for_the_interval() {
    let long = Duration::from_secs(600);
    let boundaries = [Boundary::Poll, Boundary::Connector, Boundary::Interval(long)];
    let exact = boundaries.map(|boundary| exactly_once(boundary, Vec::new()));
    for Bench { told, mut running, stop: _stop, .. } in exact.into_iter().chain([bench(Vec::new())])
    {
        let polls = [Ok(vec![item(1, true)])].into();
        running.task = Box::new(ScriptedTask { polls, told: told.clone(), awaits_commit: true });
        running.flush_interval = long;
        tokio::spawn(running.run());
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(*told.0.lock().unwrap(), [Told::Committed(1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_are_stored_at_most_once_an_interval() {
    let polls = (1..=30).map(|at| Ok(vec![item(at, true)])).collect();
    let Bench { writer, stop, running, .. } = bench(polls);
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert_eq!(stored(&writer).len(), 1, "{:?}", stored(&writer));
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn nothing_is_stored_or_confirmed_without_an_acknowledgement() {
    let Bench { writer, told, stop, running } =
        bench(vec![Ok(vec![item(1, true), item(2, true), item(3, true)])]);
    writer.0.lock().unwrap().held = true;
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!((stored(&writer).len(), told.0.lock().unwrap().len()), (0, 0));
    writer.0.lock().unwrap().release(2);
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(stored(&writer), [(2, 2)]);
    assert_eq!(*told.0.lock().unwrap(), [Told::Committed(2)]);
    stop.send_replace(None);
    running.abort();
}

#[tokio::test(start_paused = true)]
async fn idle_position_is_stored_and_confirmed() {
    let Bench { writer, told, stop, running } =
        bench(vec![Ok(vec![SourceItem::Idle(position(9))])]);
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(stored(&writer), [(0, 9)]);
    assert_eq!(*told.0.lock().unwrap(), [Told::Committed(9)]);
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn source_error_stores_the_acknowledged_offset_without_confirming() {
    let error = ConnectorError::again("GONE", ErrorKind::Source, "the source went away");
    let Bench { writer, told, running, stop } = bench(vec![Ok(vec![item(1, false)]), Err(error)]);
    assert_eq!(running.run().await.unwrap_err().code, "GONE");
    assert_eq!(stored(&writer), [(1, 1)]);
    assert_eq!(*told.0.lock().unwrap(), [Told::Stopped]);
    drop(stop);
}

#[tokio::test(start_paused = true)]
async fn failed_offset_write_ends_the_run_and_confirms_nothing() {
    let Bench { writer, told, running, stop } = bench(vec![Ok(vec![item(1, true)])]);
    writer.0.lock().unwrap().offsets_fail = true;
    assert_eq!(running.run().await.unwrap_err().code, "LOG_WRITE_FAILED");
    assert_eq!((stored(&writer).len(), told.0.lock().unwrap().clone()), (0, vec![Told::Stopped]));
    drop(stop);
}

/// Returns the total record count and the offset at each commit.
fn committed(writer: &MemoryWriter) -> Vec<(usize, i64)> {
    let memory = writer.0.lock().unwrap();
    let offset = |offsets: usize| at(&memory.offsets[offsets - 1].1);
    memory.commits.iter().map(|(records, offsets)| (*records, offset(*offsets))).collect()
}

#[tokio::test(start_paused = true)]
async fn poll_boundary_never_splits_a_source_transaction() {
    let polls = vec![
        Ok(vec![item(1, true), item(2, true)]),
        Ok(vec![item(3, true), item(4, false)]),
        Ok(vec![item(5, false)]),
        Ok(vec![item(6, true)]),
    ];
    let Bench { writer, told, stop, running } = exactly_once(Boundary::Poll, polls);
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(committed(&writer), [(2, 2), (6, 6)]);
    assert_eq!(*told.0.lock().unwrap(), [Told::Committed(2), Told::Committed(6)]);
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
    assert_eq!(writer.0.lock().unwrap().aborts, 0);
}

#[tokio::test(start_paused = true)]
async fn connector_boundary_commits_mid_poll_and_aborts_a_partial_at_stop() {
    let polls = vec![Ok(vec![item(1, false), item(2, true), item(3, true), item(4, false)])];
    let Bench { writer, told, stop, running } = exactly_once(Boundary::Connector, polls);
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(committed(&writer), [(2, 2), (3, 3)]);
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
    assert_eq!((committed(&writer).len(), writer.0.lock().unwrap().aborts), (2, 1));
    let expected = [Told::Committed(2), Told::Committed(3), Told::Stopped];
    assert_eq!(*told.0.lock().unwrap(), expected);
}

#[tokio::test(start_paused = true)]
async fn open_transaction_is_committed_at_a_stop() {
    let Bench { writer, stop, running, .. } =
        exactly_once(Boundary::Interval(Duration::from_secs(50)), vec![Ok(vec![item(1, true)])]);
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(committed(&writer), []);
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
    assert_eq!(committed(&writer), [(1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn failed_task_aborts_its_open_transaction() {
    let error = ConnectorError::again("GONE", ErrorKind::Source, "the source went away");
    let polls = vec![Ok(vec![item(1, true)]), Ok(vec![item(2, false)]), Err(error)];
    let Bench { writer, told, running, stop } = exactly_once(Boundary::Poll, polls);
    assert_eq!(running.run().await.unwrap_err().code, "GONE");
    assert_eq!((committed(&writer), writer.0.lock().unwrap().aborts), (vec![(1, 1)], 1));
    assert_eq!(*told.0.lock().unwrap(), [Told::Committed(1), Told::Stopped]);
    drop(stop);
}

#[tokio::test(start_paused = true)]
async fn unknown_commit_outcome_ends_the_run_without_confirm_or_abort() {
    let Bench { writer, told, running, stop } =
        exactly_once(Boundary::Poll, vec![Ok(vec![item(1, true)])]);
    writer.0.lock().unwrap().commits_fail = true;
    assert_eq!(running.run().await.unwrap_err().code, "COMMIT_UNKNOWN");
    assert_eq!(*told.0.lock().unwrap(), [Told::Stopped]);
    assert_eq!(writer.0.lock().unwrap().aborts, 0);
    drop(stop);
}

#[tokio::test(start_paused = true)]
async fn idle_position_is_committed_in_its_own_transaction() {
    let Bench { writer, told, stop, running } =
        exactly_once(Boundary::Poll, vec![Ok(vec![SourceItem::Idle(position(9))])]);
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(committed(&writer), [(0, 9)]);
    assert_eq!(*told.0.lock().unwrap(), [Told::Committed(9)]);
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn source_metrics_count_records_batches_and_commits() {
    let polls = vec![Ok(vec![item(1, false), item(2, true)]), Ok(vec![]), Ok(vec![item(3, true)])];
    let Bench { stop, running, .. } = bench(polls);
    let record_writer =
        Arc::into_inner(running.writer).unwrap().into_inner().metered(&running.meter);
    let meter = Arc::clone(&running.meter);
    let running = RunningSource { writer: Arc::new(Mutex::new(record_writer)), ..running };
    let running = tokio::spawn(running.run());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!((meter.records.get(), meter.batches.get()), (3, 2));
    assert!(meter.bytes.get() > 0 && meter.last_record.get().is_some());
    assert_eq!(meter.lag.get(), None, "these records do not say when they were committed");
    assert!(meter.commits.cumulative_counts().last() > Some(&0));
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
}

/// Returns a value record that holds the number `at`.
fn value(at: i64) -> SourceItem {
    SourceItem::Values(ValueRecord {
        hw: None,
        topic: "shop".into(),
        partition: Some(0),
        key: SchemaAndValue::default(),
        value: SchemaAndValue::schemaless(Value::Int64(at)),
        headers: Vec::new(),
        timestamp: None,
        position: position(at),
        boundary: true,
    })
}

fn values(pairs: &[(&str, &str)], skips: bool) -> SourceConverter {
    let conversion = ConversionChain::new(
        &properties(pairs),
        &DefaultConverters::default(),
        &Redactor::default(),
    )
    .unwrap();
    let retry = RetryPolicy { cap: Duration::from_secs(1), give_up_after: Some(Duration::ZERO) };
    SourceConverter {
        conversion: Arc::new(conversion),
        tolerance: ErrorTolerance { skips, retry, logs: true, logs_records: true },
        meter: Arc::default(),
        task: 0,
    }
}

const LONG: (&str, &str) = ("value.converter", "LongConverter");

/// A transform that drops all records.
const DROPS: [(&str, &str); 2] = [("transforms", "drop"), ("transforms.drop.type", "Filter")];

fn written(writer: &MemoryWriter) -> Vec<Vec<u8>> {
    let memory = writer.0.lock().unwrap();
    memory.records.iter().map(|record| record.value.as_ref().unwrap().to_vec()).collect()
}

#[tokio::test(start_paused = true)]
async fn values_are_serialized_by_the_converter() {
    let mut bench = bench(vec![Ok(vec![value(1), value(2)])]);
    bench.running.values = Some(values(&[LONG], false));
    let writer = bench.writer.clone();
    let told = bench.told.clone();
    run_for(bench, Duration::from_secs(3)).await.unwrap();
    assert_eq!(written(&writer), [1_i64.to_be_bytes(), 2_i64.to_be_bytes()]);
    assert_eq!(told.0.lock().unwrap().first(), Some(&Told::Committed(2)));
}

#[tokio::test(start_paused = true)]
async fn dropped_record_advances_the_position_and_is_not_written() {
    for contract in [Contract::AtLeastOnce, by_poll()] {
        let mut bench = bench_under(contract, vec![Ok(vec![value(1), value(2)])]);
        bench.running.values = Some(values(&[&DROPS[..], &[LONG]].concat(), false));
        let writer = bench.writer.clone();
        let told = bench.told.clone();
        run_for(bench, Duration::from_secs(3)).await.unwrap();
        assert!(written(&writer).is_empty());
        assert_eq!(*told.0.lock().unwrap(), [Told::Committed(2), Told::Stopped]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_that_cannot_be_converted_stops_the_task_unless_it_is_tolerated() {
    let bad = || {
        let SourceItem::Values(mut record) = value(2) else { unreachable!("a value") };
        record.value = SchemaAndValue::schemaless(Value::text("no number"));
        SourceItem::Values(record)
    };
    let polls = || vec![Ok(vec![value(1), bad(), value(3)])];
    let mut strict = bench(polls());
    strict.running.values = Some(values(&[LONG], false));
    let writer = strict.writer.clone();
    let told = strict.told.clone();
    let error = run_for(strict, Duration::from_secs(3)).await.unwrap_err();
    assert_eq!(error.code, "RECORD_UNCONVERTIBLE");
    assert_eq!((written(&writer).len(), told.0.lock().unwrap().len()), (1, 1));
    let mut tolerant = bench(polls());
    tolerant.running.values = Some(values(&[LONG], true));
    let writer = tolerant.writer.clone();
    run_for(tolerant, Duration::from_secs(3)).await.unwrap();
    assert_eq!(written(&writer), [1_i64.to_be_bytes(), 3_i64.to_be_bytes()]);
}

/// The registry URL points to a port on which nothing listens.
#[tokio::test]
async fn task_with_unreachable_registry_stops_and_keeps_its_position() {
    let mut bench = bench(vec![Ok(vec![text_value(1)])]);
    let avro = [
        ("value.converter", "Avro"),
        ("value.converter.schema.registry.url", "http://127.0.0.1:1"),
        ("value.converter.max.retries", "0"),
    ];
    let mut values = values(&avro, true);
    values.tolerance.retry.give_up_after = None;
    bench.running.values = Some(values);
    let writer = bench.writer.clone();
    let told = bench.told.clone();
    let mut seen = bench.running.status.subscribe();
    let stop = bench.stop.clone();
    let running = tokio::spawn(bench.running.run());
    let says = |status: &Status| status.activity.starts_with("Retrying a record");
    seen.wait_for(says).await.unwrap();
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap().unwrap();
    assert!(written(&writer).is_empty());
    assert_eq!(*told.0.lock().unwrap(), [Told::Stopped]);
}

fn text_value(at: i64) -> SourceItem {
    let SourceItem::Values(mut record) = value(at) else { unreachable!("a value") };
    record.value = SchemaAndValue::of(Type::String, Value::text("a"));
    SourceItem::Values(record)
}

fn by_poll() -> Contract {
    Contract::ExactlyOnce(Boundaries::new(Boundary::Poll, Duration::from_secs(60)))
}

/// Runs the task for `time`, and then stops it.
async fn run_for(bench: Bench, time: Duration) -> Result<(), ConnectorError> {
    let Bench { running, stop, .. } = bench;
    let running = tokio::spawn(running.run());
    tokio::time::sleep(time).await;
    stop.send_replace(Some(Instant::now()));
    running.await.unwrap()
}
