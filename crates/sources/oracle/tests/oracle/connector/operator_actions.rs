//! Tests of operator actions and reports, and of offsets written by the Kafka Connect connector.

use highwater_connector::{ActionWrite, OperatorAction, Outcome, SideTopics};
use highwater_oracle::position::Position;
use highwater_oracle::{LogPlace, LogQuery, RedoLog, RedoThread, Scn};

use super::*;

#[async_trait]
impl SideTopics for Stored {
    async fn read(
        &self,
        _: &str,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        self.1.lock().unwrap().iter().cloned().for_each(take);
        Ok(())
    }
}

/// A database with a history, its archived logs, and a connector.
struct ConnectorFixture {
    simulation: Simulation,
    logs: Vec<RedoLog>,
    bench: Bench,
}

impl ConnectorFixture {
    fn new(settings: SimulationSettings) -> Self {
        let simulation = Simulation::at(settings, 3_000);
        let all = LogQuery { from: Scn(0), to: Scn::MAX, destination: 1, with_online: false };
        let mut logs = simulation.session().logs(&all).unwrap();
        logs.retain(|log| log.thread == RedoThread(1) && log.place != LogPlace::Online);
        logs.sort_by_key(|log| log.sequence);
        assert!(logs.len() > 7, "{}", logs.len());
        let more = [("cdc.rac.enabled", "true"), ("cdc.tables.include", r"(.*\.)?SHOP\..*")];
        Self { bench: Bench::with(Simulated::of(&simulation), &more), simulation, logs }
    }

    /// Returns an offset at the start of an archived log.
    fn at(&self, log: usize) -> SourceOffset {
        let identity = self.simulation.session().database().unwrap().identity;
        offset(json!({
            "v": 1, "resume_scn": self.logs[log].first.0, "released_xids": "0:1.2.3,0:4.5.6",
            "dbid": identity.dbid, "resetlogs_scn": identity.resetlogs.0,
        }))
    }

    /// Removes a log's file while the control file still lists it.
    fn lose(&self, log: usize) {
        self.simulation.remove_files(RedoThread(1), self.logs[log].sequence);
    }

    async fn order(
        &self,
        name: &str,
        offset: &SourceOffset,
        mut arguments: Value,
    ) -> Result<Outcome, ConnectorError> {
        arguments["reason"] = json!("a test");
        let order =
            OperatorAction { name: name.to_owned(), arguments, offset: Some(offset.clone()) };
        self.bench.connector.order(&self.bench.config, &order).await.map(Option::unwrap)
    }

    async fn set(
        &self,
        from: usize,
        to: usize,
        mut more: Value,
    ) -> Result<SourceOffset, ConnectorError> {
        more["scn"] = json!(self.logs[to].first.0);
        Ok(moved(&self.order("set-scn", &self.at(from), more).await?).unwrap())
    }
}

fn offset(fields: Value) -> SourceOffset {
    serde_json::from_value(fields).unwrap()
}

fn moved(outcome: &Outcome) -> Option<SourceOffset> {
    outcome.writes.iter().find_map(|write| match write {
        ActionWrite::Offset { offset, .. } => Some(offset.clone()),
        ActionWrite::Record { .. } => None,
    })
}

fn places(outcome: &Outcome) -> Vec<&str> {
    let places = outcome.writes.iter().map(|write| match write {
        ActionWrite::Offset { .. } => "offset",
        ActionWrite::Record { topic, .. } => topic,
    });
    places.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_log_that_cannot_be_opened_counts_as_missing() {
    let plain = SimulationSettings::seeded(3);
    let of_two = SimulationSettings { threads: 2, ..plain.clone() };
    let in_pdb = SimulationSettings { pdbs: 1, is_in_pdb: true, ..plain.clone() };
    for settings in [plain, of_two, in_pdb] {
        let desk = ConnectorFixture::new(settings);
        desk.set(7, 1, json!({})).await.unwrap();
        desk.lose(2);
        desk.lose(4);
        let refusal = desk.set(7, 1, json!({})).await.unwrap_err();
        assert_eq!(refusal.code, "OFFSET_CHANGE_REFUSED");
        assert!(refusal.what.ends_with(&format!("SCN {}", desk.logs[5].first)), "{refusal}");
        assert_eq!(desk.set(7, 4, json!({})).await.unwrap_err().code, "OFFSET_CHANGE_REFUSED");
        desk.set(7, 5, json!({})).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forget_released_does_not_permit_a_forward_move() {
    let desk = ConnectorFixture::new(SimulationSettings::seeded(3));
    let left =
        async |more| desk.set(5, 2, more).await.unwrap().text("released_xids").map(str::to_owned);
    assert_eq!(left(json!({})).await.as_deref(), Some("0:1.2.3,0:4.5.6"));
    assert_eq!(left(json!({ "forget_released": ["1.2.3"] })).await.as_deref(), Some("0:4.5.6"));
    assert_eq!(left(json!({ "forget_released": [] })).await, None);
    let unknown = desk.set(5, 2, json!({ "forget_released": ["9.9.9"] })).await.unwrap_err();
    assert_eq!(unknown.code, "REQUEST_INVALID");
    let forward = desk.set(2, 5, json!({ "forget_released": [] })).await.unwrap_err();
    assert!(forward.remedy.contains("--allow-skip"), "{forward}");
    desk.set(2, 5, json!({ "allow_skip": true })).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn resnapshot_skips_a_gap_only_for_all_tables_or_with_allow_skip() {
    let desk = ConnectorFixture::new(SimulationSettings::seeded(3));
    let table = desk.simulation.tables_now().into_keys().next().unwrap().to_string();
    let (stored, one) = (desk.at(1), json!({ "tables": [table.to_lowercase()] }));
    let plain = desk.order("resnapshot", &stored, one.clone()).await.unwrap();
    assert_eq!(places(&plain), ["shop.cdc.signals"]);
    assert_eq!(plain.answer["signal"]["data"]["tables"], json!([table]));
    desk.order("resnapshot", &stored, json!({ "tables": ["SHOP.NONE"] })).await.unwrap_err();

    desk.lose(2);
    let refusal = desk.order("resnapshot", &stored, one).await.unwrap_err();
    assert!(refusal.what.contains("tables that were not requested"), "{refusal}");
    let skip = json!({ "tables": [table], "allow_skip": true });
    let passed = desk.order("resnapshot", &stored, skip).await.unwrap();
    assert_eq!(places(&passed), ["shop.cdc.signals", "offset", "shop.cdc.ops"]);
    assert_eq!(moved(&passed).unwrap().text("released_xids"), stored.text("released_xids"));
    assert_eq!(moved(&passed).unwrap().text("snapshot_pending"), Some(&*table));
    assert_eq!(passed.answer["moved"]["to_scn"], desk.logs[3].first.to_string());
}

#[tokio::test]
async fn signals_are_rejected_before_the_first_offset_is_stored() {
    let ConnectorFixture { bench, .. } = ConnectorFixture::new(SimulationSettings::seeded(3));
    let asked = [
        ("resnapshot", json!({ "all": true, "reason": "a test" })),
        ("signal", json!({ "type": "log-state" })),
    ];
    for (name, arguments) in asked {
        let order = OperatorAction { name: name.to_owned(), arguments, offset: None };
        let refusal = bench.connector.order(&bench.config, &order).await.unwrap_err();
        assert!(refusal.to_string().contains("not stored an offset yet"), "{refusal}");
    }
}

#[tokio::test]
async fn resnapshot_is_rejected_while_a_transaction_from_the_gap_is_open() {
    let desk = ConnectorFixture::new(SimulationSettings::seeded(3));
    let open = desk.simulation.open_now()[0].key;
    // Switch logs until no online log contains the transaction's changes.
    (0..4).for_each(|_| desk.simulation.switch_log(RedoThread(1)));
    desk.simulation.purge_logs(RedoThread(1), u64::MAX);
    let refusal = desk.order("resnapshot", &desk.at(1), json!({ "all": true })).await.unwrap_err();
    assert!(
        refusal.what.contains("still open") && refusal.what.contains(&open.to_string()),
        "{refusal}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn resnapshot_queues_after_a_running_one_or_replaces_it_after_a_gap() {
    let desk = ConnectorFixture::new(SimulationSettings::seeded(3));
    let (mut stored, all) = (desk.at(1), json!({ "all": true, "allow_skip": true }));
    stored.set("snapshot", r#"{"v":1,"complete":false,"tables":{}}"#);
    let follows = desk.order("resnapshot", &stored, all.clone()).await.unwrap();
    assert_eq!(places(&follows), ["shop.cdc.signals"]);
    desk.lose(2);
    let passed = desk.order("resnapshot", &stored, all).await.unwrap();
    assert!(moved(&passed).unwrap().text("snapshot").unwrap().contains(r#""complete":true"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_and_transaction_reports_match_the_recoverable_state() {
    let simulation = Simulation::at(SimulationSettings::seeded(5), 200);
    let sessions = Simulated::of(&simulation);
    // A heartbeat advances the position past the last chunk.
    let long = [("cdc.txjournal.threshold.events", "1"), ("cdc.heartbeat.interval.ms", "100")];
    let bench = Bench::with(sessions.clone(), &long);
    let mut task = bench.start(None).await.unwrap();
    simulation.run(600);
    let mut records = records(&mut *task).await;
    let began = Instant::now();
    while !records.last().is_some_and(is_heartbeat) {
        records.extend(poll(&mut *task, began).await);
    }
    task.stop().await;
    let stored = records.last().unwrap().position.offset();
    let report = async |name, journal: Vec<OwnRecord>| {
        *bench.store.1.lock().unwrap() = journal;
        let asked = bench.connector.report(&bench.config, name, Some(&stored), &*bench.store);
        asked.await.unwrap().unwrap()
    };
    let count = |list: &Value| list.as_array().unwrap().len();

    let whole = report("journal", journal(&records)).await;
    let restored = count(&whole["transactions"]);
    let is_mined_again = whole["stale_chunks"]["mined_again"] != 0;
    assert!(restored == live(&records) || (restored > 0 && is_mined_again), "{whole}");
    assert!(whole["damage"].is_null() && count(&whole["missing"]) == 0, "{whole}");
    assert!(count(&report("journal", Vec::new()).await["missing"]) > 0);
    let mut damaged = journal(&records);
    damaged[0].value = Some("{}".into());
    assert_eq!(report("journal", damaged).await["damage"]["code"], "CDC-4002");

    let listed = report("transactions", journal(&records)).await;
    let having = |report: &Value, member: &str, value: Value| {
        report["transactions"].as_array().unwrap().iter().filter(|it| it[member] == value).count()
    };
    assert_eq!(having(&listed, "open", json!(true)), simulation.open_now().len());
    assert_eq!(having(&listed, "kept", json!("journaled")), restored);
    *sessions.0.lock().unwrap() = None;
    let alone = report("transactions", journal(&records)).await;
    assert_eq!(having(&alone, "open", Value::Null), restored);
    assert_eq!(alone["errors"][0]["code"], "CDC-1001");
}

#[test]
fn kafka_connect_offsets_round_trip_without_loss() {
    let old = json!({
        "v": 1, "resume_scn": 123_456_789, "last_commit_scn": 123_456_800, "last_commit_xid": "3:7.21.1042",
        "last_commit_thread": 1, "event_index": 2, "journal_generation": 4, "schema_epoch": 1,
        "dbid": 77, "resetlogs_scn": 9, "released_xids": ["3:1.2.3"], "snapshot": null,
    });
    let newer = json!({
        "v": 1, "resume_scn": 500, "last_commit_scn": 600, "last_commit_xid": "3:1.2.3",
        "last_commit_thread": 2, "event_index": 0, "snapshot": { "v": 1, "complete": true }, "unknown": "kept",
    });
    for sample in [old, newer].map(offset) {
        let position = Position::read(&sample).unwrap();
        let written = position.write();
        assert_eq!(Position::read(&written).unwrap(), position);
        for (field, value) in sample.0.iter().filter(|(_, it)| it.is_number() || it.is_string()) {
            assert_eq!(&written.0[field], value, "{field}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn task_resumes_from_a_kafka_connect_offset_inside_a_transaction() {
    let simulation = Simulation::at(SimulationSettings::seeded(3), 200);
    let bench = Bench::new(Simulated::of(&simulation));
    let mut task = bench.start(None).await.unwrap();
    simulation.run(600);
    let all = records(&mut *task).await;
    task.stop().await;
    let is_inside =
        |it: &SourceRecord| it.hw.as_ref().is_some_and(|hw| hw.index == 1 && hw.count != Some(2));
    let cut = all.iter().rposition(is_inside).unwrap();
    // The Kafka Connect connector stores no event count, and keeps LogMiner's padding around the
    // address.
    let mut theirs = all[cut].position.offset();
    theirs.0.remove("event_count");
    theirs.set("last_commit_rs_id", format!(" {} ", theirs.text("last_commit_rs_id").unwrap()));
    let mut task = bench.start(Some(theirs)).await.unwrap();
    assert_eq!(drain(&mut *task).await.0, changes(&all[cut + 1..]));
    task.stop().await;
}
