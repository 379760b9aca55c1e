//! Tests of the connector as the worker drives it, against a simulated database.

mod debezium;
mod operator_actions;
mod starting_over;
mod takeover;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::{
    Config, ConnectorError, Generation, OffsetChange, OffsetDecision, OwnRecord, Retry,
    SourceConnector, SourceItem, SourceOffset, SourceRecord, SourceTask, Start, TaskStore,
};
use highwater_oracle::settings::{DatabaseSettings, QuerySettings};
use highwater_oracle::{ErrorClass, OracleConnector, Session, SessionError, Sessions};
use highwater_oracle_sim::{Call, Moment, Quirk, Simulation, SimulationSettings, ora};
use serde_json::{Value, json};

const JOURNAL: &str = "shop.cdc.txjournal";

/// A session factory for one simulation. `None` simulates an unreachable database.
struct Simulated(Mutex<Option<Simulation>>);

impl Simulated {
    fn of(simulation: &Simulation) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(simulation.clone()))))
    }
}

impl Sessions for Simulated {
    fn open(
        &self,
        _: &DatabaseSettings,
        _: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError> {
        match &*self.0.lock().unwrap() {
            Some(simulation) => Ok(Box::new(simulation.session())),
            None => Err(SessionError {
                ora: Some(12_541),
                class: ErrorClass::Transient,
                message: "ORA-12541: no listener".to_owned(),
            }),
        }
    }
}

/// An in-memory task store with the offsets that the task stored directly and the records of the
/// journal topic.
#[derive(Default)]
struct Stored(Mutex<Vec<SourceOffset>>, Mutex<Vec<OwnRecord>>);

#[async_trait]
impl TaskStore for Stored {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        self.0.lock().unwrap().push(offset.clone());
        Ok(())
    }

    async fn read_back(
        &self,
        topic: &str,
        _: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        self.1.lock().unwrap().iter().filter(|_| topic == JOURNAL).cloned().for_each(take);
        Ok(())
    }
}

struct Bench {
    connector: OracleConnector,
    config: Config,
    store: Arc<Stored>,
    _spill: tempfile::TempDir,
}

impl Bench {
    fn new(sessions: Arc<Simulated>) -> Self {
        Self::with(sessions, &[])
    }

    fn with(sessions: Arc<dyn Sessions>, more: &[(&str, &str)]) -> Self {
        let spill = tempfile::tempdir().unwrap();
        let connector = OracleConnector::new(sessions);
        let pairs = [
            ("cdc.database.url", "simulated"),
            ("cdc.database.user", "capture"),
            ("cdc.database.password", "hush"),
            ("cdc.tables.include", r"SHOP\..*"),
            ("cdc.users.exclude", "BATCH"),
            ("cdc.topic.prefix", "shop"),
            ("cdc.snapshot.mode", "none"),
            ("cdc.buffer.spill.dir", spill.path().to_str().unwrap()),
        ];
        let pairs = pairs.into_iter().chain(more.iter().copied());
        let given: BTreeMap<_, _> =
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let config = connector.config().parse(&given, &[]).unwrap();
        assert!(connector.problems(&config).is_empty());
        Self { connector, config, store: Arc::default(), _spill: spill }
    }

    async fn start(
        &self,
        offset: Option<SourceOffset>,
    ) -> Result<Box<dyn SourceTask>, ConnectorError> {
        let mut task = self.connector.task(&self.config)?;
        let start = Start { offset, generation: Generation::from_bits(1), tables: Vec::new() };
        task.start(start, self.store.clone()).await?;
        Ok(task)
    }
}

/// Polls the task and acknowledges its records until it is idle, and returns the records.
async fn records(task: &mut dyn SourceTask) -> Vec<SourceRecord> {
    let (mut records, began) = (Vec::new(), Instant::now());
    // An acknowledgment can cause more records, such as the journal's tombstones.
    loop {
        let earlier = records.len();
        assert!(task.request_barrier());
        while !task.has_passed_barrier() {
            records.extend(poll(task, began).await);
        }
        if records[earlier..].iter().all(is_heartbeat) {
            return records;
        }
    }
}

/// Polls the task once, and acknowledges its records. Fails if the wait that `began` hangs.
async fn poll(task: &mut dyn SourceTask, began: Instant) -> Vec<SourceRecord> {
    assert!(began.elapsed() < Duration::from_secs(300), "{}", task.activity());
    let records: Vec<_> = task.poll().await.unwrap().into_iter().filter_map(record).collect();
    if let Some(last) = records.last() {
        task.committed(&*last.position).await.unwrap();
    }
    records
}

fn is_heartbeat(record: &SourceRecord) -> bool {
    record.topic.contains("heartbeat")
}

/// Polls until the task is idle. Returns each change's redo position and index, and the last
/// offset.
async fn drain(task: &mut dyn SourceTask) -> (Vec<String>, Option<SourceOffset>) {
    let records = records(task).await;
    (changes(&records), records.last().map(|last| last.position.offset()))
}

fn changes(records: &[SourceRecord]) -> Vec<String> {
    let hw = records.iter().filter_map(|record| record.hw.as_ref());
    hw.map(|hw| format!("{} {}", hw.position, hw.index)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn first_position_is_stored_before_any_redo_is_read() {
    let simulation = Simulation::at(SimulationSettings::seeded(3), 200);
    // The bench keeps no table descriptions, so each restart would count as a takeover.
    let bench =
        Bench::with(Simulated::of(&simulation), &[("cdc.takeover.check.transactions", "false")]);
    let mut task = bench.start(None).await.unwrap();
    let first = bench.store.0.lock().unwrap().clone();
    assert_eq!(first.len(), 1, "{first:?}");
    simulation.run(600);
    let (changes, last) = drain(&mut *task).await;
    assert!(changes.len() > 20, "{}", changes.len());
    assert!(task.activity().starts_with("redo is read up to SCN "), "{}", task.activity());
    assert!(task.facts().iter().any(|(name, _)| *name == "mined_to_scn"));
    task.stop().await;

    // A restart from the first position repeats all changes, and one from the last repeats none.
    let mut again = bench.start(Some(first[0].clone())).await.unwrap();
    assert_eq!(drain(&mut *again).await.0, changes);
    again.stop().await;
    let mut behind = bench.start(last).await.unwrap();
    assert_eq!(drain(&mut *behind).await.0, Vec::<String>::new());
    behind.stop().await;
    assert_eq!(bench.store.0.lock().unwrap().len(), 1, "only the first start stores");
}

/// Checks that mining pauses between steps at the end of the redo. A slow machine only lengthens
/// the measured time, so it cannot fail this test.
#[tokio::test(flavor = "multi_thread")]
async fn mining_pauses_at_the_end_of_the_redo_although_the_scn_always_advances() {
    for actions_per_poll in [0, 1] {
        let simulation = Simulation::at(SimulationSettings::seeded(3), 200);
        simulation.advance_scn_on_read();
        let bench = Bench::new(Simulated::of(&simulation));
        let mut task = bench.start(None).await.unwrap();
        // Steps through the first backlog need no pause.
        while simulation.mining_starts() < 8 {
            task.poll().await.unwrap();
        }
        let (begun, before) = (Instant::now(), simulation.mining_starts());
        while simulation.mining_starts() < before + 10 {
            simulation.run(actions_per_poll);
            task.poll().await.unwrap();
        }
        let starts = u128::from(simulation.mining_starts() - before);
        let pauses = begun.elapsed().as_millis() / 100;
        // A log switch takes one more step.
        assert!(starts <= pauses + 3, "{starts} starts of LogMiner in {:?}", begun.elapsed());
        task.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_database_is_retried_but_missing_redo_is_fatal() {
    let simulation = Simulation::at(SimulationSettings::seeded(3), 200);
    let sessions = Simulated::of(&simulation);
    let bench = Bench::new(sessions.clone());
    *sessions.0.lock().unwrap() = None;
    let away = bench.start(None).await.err().unwrap();
    assert_eq!((away.code, away.retry), ("CDC-1001", Retry::Backoff), "{}", away.what);
    assert!(bench.store.0.lock().unwrap().is_empty());

    let missing = Simulation::at(SimulationSettings::seeded(3).with(Quirk::MissingScn), 200);
    *sessions.0.lock().unwrap() = Some(missing.clone());
    let mut task = bench.start(None).await.unwrap();
    missing.run(2_000);
    let mut records = Vec::new();
    let failed = loop {
        match task.poll().await {
            Ok(items) => records.extend(items.into_iter().filter_map(record)),
            Err(error) => break error,
        }
    };
    assert_eq!(failed.retry, Retry::Never, "{} {}", failed.code, failed.what);
    assert_eq!(task.activity(), "not reading");

    let told: Vec<Value> = records.iter().filter_map(event).collect();
    let [startup, .., stop] = &told[..] else { panic!("{told:?}") };
    assert_eq!(startup["type"], "startup");
    assert_eq!((&stop["type"], &stop["details"]["code"]), (&json!("stop"), &json!(failed.code)));
    // The stop event is the last record, and it does not advance the position.
    let [.., before, last] = &records[..] else { panic!("{} records", records.len()) };
    assert_eq!(event(last).as_ref(), Some(stop));
    assert_eq!(last.position.offset(), before.position.offset());
}

fn record(item: SourceItem) -> Option<SourceRecord> {
    match item {
        SourceItem::Record(record) => Some(record),
        _ => None,
    }
}

/// Parses a record of the ops topic. Returns `None` for other topics.
fn event(record: &SourceRecord) -> Option<Value> {
    let is_event = &*record.topic == "shop.cdc.ops";
    is_event.then(|| serde_json::from_slice(record.value.as_ref().unwrap()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn task_stops_promptly_while_the_database_is_unreachable() {
    let simulation = Simulation::at(SimulationSettings::seeded(3), 200);
    let sessions = Simulated::of(&simulation);
    let bench = Bench::with(sessions.clone(), &[("cdc.shutdown.timeout.ms", "600000")]);
    let mut task = bench.start(None).await.unwrap();
    let lost = || simulation.fail_next(Call::CurrentScn, Moment::Before, ora(3113, "end-of-file"));
    for _ in 0..50 {
        lost();
        task.poll().await.unwrap();
    }
    // The engine must not depend on the database's return to notice the stop.
    *sessions.0.lock().unwrap() = None;
    let stop = tokio::time::timeout(Duration::from_secs(120), task.stop());
    stop.await.expect("the engine ends before the shutdown timeout");
}

/// Checks that a `reconnected` event does not advance the offset beyond the change delivered before
/// it. Otherwise a crash after the event would lose the rest of that change's transaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_reconnect_during_a_transaction_is_reported_after_it() {
    let simulation = Simulation::at(SimulationSettings::seeded(3).with(Quirk::LobPieces), 200);
    let bench = Bench::with(Simulated::of(&simulation), &[("cdc.lob.mode", "reselect")]);
    let mut task = bench.start(None).await.unwrap();
    simulation.fail_next(Call::TableRows, Moment::Before, ora(3113, "end-of-file"));
    simulation.run(600);
    let mut records = Vec::new();
    let is_reconnect = |it: &SourceRecord| event(it).is_some_and(|it| it["type"] == "reconnected");
    while !records.iter().any(is_reconnect) {
        records.extend(task.poll().await.unwrap().into_iter().filter_map(record));
    }
    task.stop().await;
    let at = records.iter().position(is_reconnect).unwrap();
    let change = records[..at].iter().rfind(|it| it.hw.is_some()).unwrap();
    for field in ["last_commit_xid", "event_index"] {
        assert_eq!(records[at].position.offset().0[field], change.position.offset().0[field]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_can_only_be_moved_to_available_redo() {
    let simulation = Simulation::at(SimulationSettings::seeded(3), 600);
    let bench = Bench::new(Simulated::of(&simulation));
    let mut task = bench.start(None).await.unwrap();
    task.stop().await;
    let current = bench.store.0.lock().unwrap()[0].clone();
    let verdict = async |scn: u64| {
        let mut wanted = current.clone();
        wanted.set("resume_scn", scn);
        let change = OffsetChange {
            current: Some(current.clone()),
            wanted: Some(wanted),
            allow_skip: false,
        };
        bench.connector.check_offset_change(&bench.config, &change).await.unwrap()
    };
    let now = current.number("resume_scn").unwrap().unsigned_abs();
    assert!(matches!(verdict(now).await, OffsetDecision::Accepted(Some(_))));
    let OffsetDecision::Refused { what, .. } = verdict(1).await else { panic!("it was accepted") };
    assert!(what.contains("SCN"), "{what}");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_transaction_is_restored_from_the_journal() {
    let simulation = Simulation::at(SimulationSettings::seeded(5), 200);
    let long = [("cdc.txjournal.threshold.events", "1")];
    let bench = Bench::with(Simulated::of(&simulation), &long);
    let mut task = bench.start(None).await.unwrap();
    let first = bench.store.0.lock().unwrap()[0].clone();
    simulation.run(600);
    let before = records(&mut *task).await;
    task.stop().await;
    assert!(live(&before) > 0, "{} records", before.len());

    *bench.store.1.lock().unwrap() = journal(&before);
    let last = before.last().unwrap().position.offset();
    let mut again = bench.start(Some(last)).await.unwrap();
    let mut after = records(&mut *again).await;
    let told = again.facts().into_iter().find(|(name, _)| *name == "journaled_transactions");
    assert_eq!(told.unwrap().1, live(&before).to_string(), "{}", again.activity());
    simulation.run(2_000);
    after.extend(records(&mut *again).await);
    again.stop().await;
    let whole: Vec<SourceRecord> = before.iter().chain(&after).cloned().collect();
    assert!(live(&whole) < live(&before) + 10, "what has ended is removed");

    // The result must equal a run without a journal or a restart.
    let bench = Bench::new(Simulated::of(&simulation));
    let mut undisturbed = bench.start(Some(first)).await.unwrap();
    assert_eq!(drain(&mut *undisturbed).await.0, changes(&whole));
    undisturbed.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_are_batched_and_batches_end_at_commit_boundaries() {
    let boundaries = async |most: &str| {
        let simulation = Simulation::at(SimulationSettings::seeded(5), 100);
        let start = simulation.scn().to_string();
        simulation.run(1_000);
        let more = [("cdc.eos.batch.max.records", most), ("cdc.start.scn", &start)];
        let bench = Bench::with(Simulated::of(&simulation), &more);
        let mut task = bench.start(None).await.unwrap();
        let records = records(&mut *task).await;
        task.stop().await;
        assert!(records.last().unwrap().boundary);
        let ends = records.iter().filter(|it| it.boundary).filter_map(|it| it.hw.as_ref());
        ends.inspect(|hw| assert_eq!(hw.count, Some(hw.index + 1))).count()
    };
    let (single, shared) = (boundaries("1").await, boundaries("5000").await);
    assert!(single > 3 * shared, "{single} and {shared}");
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_pdb_is_delivered_from_neither_redo_nor_journal() {
    let simulation =
        Simulation::new(SimulationSettings { pdbs: 2, ..SimulationSettings::seeded(5) });
    let bench = |pdbs| {
        let tables = ("cdc.tables.include", r".*\.SHOP\..*");
        let more = [tables, ("cdc.database.pdbs", pdbs), ("cdc.txjournal.threshold.events", "1")];
        Bench::with(Simulated::of(&simulation), &more)
    };
    let run = async |bench: &Bench, offset| {
        let mut task = bench.start(offset).await.unwrap();
        simulation.run(600);
        simulation.switch_log(highwater_oracle::RedoThread(1));
        let records = records(&mut *task).await;
        task.stop().await;
        records
    };
    let before = run(&bench("PDB1,PDB2"), None).await;
    let last = before.last().unwrap().position.offset();
    assert!(live(&before) > 1, "{last}");
    let narrow = bench("pdb1");
    *narrow.store.1.lock().unwrap() = journal(&before);
    let after = run(&narrow, Some(last)).await;
    let rows = after.iter().filter(|record| record.hw.is_some());
    let rows =
        rows.map(|row| serde_json::from_slice::<Value>(row.value.as_ref().unwrap()).unwrap());
    assert!(rows.inspect(|row| assert_eq!(row["source"]["pdb"], "PDB1")).count() > 0);
}

/// Returns the journal's records as a task reads them back.
fn journal(records: &[SourceRecord]) -> Vec<OwnRecord> {
    let own = records.iter().filter(|record| &*record.topic == JOURNAL);
    let read = |(record, offset): (&SourceRecord, i64)| OwnRecord {
        offset,
        key: record.key.clone(),
        value: record.value.clone(),
    };
    own.zip(0..).map(read).collect()
}

/// Counts the transactions that have undeleted journal chunks.
fn live(records: &[SourceRecord]) -> usize {
    let mut chunks = BTreeMap::new();
    for OwnRecord { key, value, .. } in journal(records) {
        chunks.insert(key.unwrap(), value.is_some());
    }
    let held = chunks.iter().filter(|(_, is_held)| **is_held);
    let key = held.map(|(key, _)| serde_json::from_slice::<Value>(key).unwrap());
    key.map(|key| key["xid"].to_string()).collect::<BTreeSet<_>>().len()
}
