//! Tests restarting at every record, resuming from Debezium's offsets, and offset changes by an
//! operator.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_cdc::encode::JSON_CONVERTER;
use highwater_connector::{
    Config, ConnectorError, Generation, MoveTarget, OffsetChange, OffsetDecision, OwnRecord,
    RecordCount, SourceConnector as _, SourceItem, SourceOffset, SourceRecord, Start, TaskStore,
};
use highwater_sqlserver::{SqlServerConnector, code};
use serde_json::{Value, json};

use crate::double::TestDatabase;

/// A log that has only the records of the state topic.
struct Store(Vec<SourceRecord>);

#[async_trait]
impl TaskStore for Store {
    async fn store(&self, _: &SourceOffset) -> Result<(), ConnectorError> {
        Ok(())
    }

    async fn read_back(
        &self,
        topic: &str,
        _: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        for record in self.0.iter().filter(|it| *it.topic == *topic) {
            take(OwnRecord { offset: 0, key: record.key.clone(), value: record.value.clone() });
        }
        Ok(())
    }
}

struct Fixture {
    database: TestDatabase,
    connector: SqlServerConnector,
    config: Config,
    /// An offset in Debezium's format that points before the test's changes.
    start: SourceOffset,
}

impl Fixture {
    /// Commits one transaction of nine events in two tables, and then the row with the id 99.
    async fn new() -> Self {
        let mut database = TestDatabase::new().await;
        for table in ["a", "b"] {
            database.run(&format!("CREATE TABLE {table} (id int PRIMARY KEY, n int)")).await;
            database.enable(table, table).await;
        }
        // The instances must be older than the offset's commit, and `datetime` has steps of 3.33 ms.
        tokio::time::sleep(Duration::from_millis(10)).await;
        database.run("INSERT INTO a VALUES (1, 0), (2, 0), (3, 0)").await;
        let rows = database.run("SELECT sys.fn_cdc_get_max_lsn()").await;
        let lsn = base16ct::lower::encode_string(rows[0].get::<&[u8], _>(0).unwrap());
        database
            .run(
                "BEGIN TRAN; INSERT INTO b VALUES (1, 0); UPDATE a SET id = id + 1; \
                 UPDATE b SET n = 1; DELETE FROM b; COMMIT TRAN; INSERT INTO b VALUES (99, 0)",
            )
            .await;
        let connector = SqlServerConnector::default();
        let more = [("snapshot.mode", "no_data"), ("streaming.fetch.size", "2")];
        let config = connector.config().parse(&database.properties(&more), &[]).unwrap();
        let start = offset(json!({ "commit_lsn": lsn, "change_lsn": "NULL" }));
        Self { database, connector, config, start }
    }

    /// Runs a task until it delivers the row with id 99. Returns the change records and,
    /// separately, all other records.
    async fn run(
        &self,
        offset: SourceOffset,
        state: &[SourceRecord],
    ) -> Result<(Vec<SourceRecord>, Vec<SourceRecord>), ConnectorError> {
        let mut task = self.connector.task(&self.config)?;
        let start =
            Start { offset: Some(offset), generation: Generation::from_bits(1), tables: vec![] };
        task.start(start, Arc::new(Store(state.to_vec()))).await?;
        let (mut records, began) = (Vec::<SourceRecord>::new(), Instant::now());
        while !records.iter().any(|it| it.key.as_deref() == Some(br#"{"id":99}"#)) {
            assert!(began.elapsed() < Duration::from_secs(120), "{}", task.activity());
            records.extend(task.poll().await?.into_iter().filter_map(|item| match item {
                SourceItem::Record(record) => Some(record),
                _ => None,
            }));
        }
        Ok(records.into_iter().partition(|it| it.hw.is_some()))
    }
}

fn offset(fields: Value) -> SourceOffset {
    serde_json::from_value(fields).unwrap()
}

fn envelope(record: &SourceRecord) -> Value {
    serde_json::from_slice(record.value.as_ref().unwrap()).unwrap()
}

/// Returns the parts of the records that must be the same in every run.
fn contents(records: &[SourceRecord]) -> Vec<Value> {
    let content = |record| {
        let value = envelope(record);
        json!([value["before"], value["after"], value["source"], format!("{:?}", record.hw)])
    };
    records.iter().map(content).collect()
}

#[tokio::test]
async fn a_restart_after_any_record_delivers_exactly_the_rest() {
    let fixture = Fixture::new().await;
    let (all, state) = fixture.run(fixture.start.clone(), &[]).await.unwrap();
    let ops: String =
        all.iter().map(|it| envelope(it)["op"].as_str().unwrap().to_owned()).collect();
    assert_eq!(ops, "cdddcccudc");
    let ends: Vec<_> =
        all.iter().filter(|it| it.boundary).map(|it| it.hw.as_ref().unwrap().count).collect();
    assert_eq!(ends, [Some(9), Some(1)]);
    for (at, record) in all[..9].iter().enumerate() {
        let (rest, _) = fixture.run(record.position.offset(), &state).await.unwrap();
        assert_eq!(contents(&rest), contents(&all[at + 1..]), "after record {at}");
    }
    let reopened = fixture.connector.before_open_transaction(&all[4].position.offset()).unwrap();
    assert_eq!(contents(&fixture.run(reopened, &state).await.unwrap().0), contents(&all));
    let lost = fixture.run(all[0].position.offset(), &[]).await.unwrap_err();
    assert_eq!(lost.code, code::OFFSET);
}

#[tokio::test]
async fn debeziums_offset_inside_a_transaction_loses_nothing() {
    let mut fixture = Fixture::new().await;
    let mut foreign = fixture.start.clone();
    foreign.set("event_serial_no", 1);
    assert_eq!(fixture.run(foreign, &[]).await.unwrap_err().code, code::CONFIG);
    for (key, value) in [
        ("topic.routing", "table"),
        ("tombstones.on.delete", "false"),
        ("key.converter", JSON_CONVERTER),
        ("key.converter.schemas.enable", "false"),
        ("value.converter", JSON_CONVERTER),
        ("value.converter.schemas.enable", "false"),
        ("decimal.handling.mode", "precise"),
        ("time.precision.mode", "adaptive"),
        ("binary.handling.mode", "bytes"),
    ] {
        fixture.config = fixture.config.with(key, value);
    }
    let (all, _) = fixture.run(fixture.start.clone(), &[]).await.unwrap();
    let place = |record| {
        let source = &envelope(record)["source"];
        let fields = ["commit_lsn", "change_lsn", "event_serial_no"];
        SourceOffset(fields.map(|it| (it.to_owned(), source[it].clone())).into_iter().collect())
    };
    for (at, record) in all[..9].iter().enumerate() {
        let (rest, _) = fixture.run(place(record), &[]).await.unwrap();
        // Both halves of a key change can have the same three fields. The earlier one counts.
        let first = all.iter().position(|it| place(it) == place(record)).unwrap();
        assert_eq!(contents(&rest), contents(&all[first + 1..]), "after record {at}");
    }
}

#[tokio::test]
async fn a_move_counts_what_it_skips_and_is_refused_outside_the_history() {
    let mut fixture = Fixture::new().await;
    let (all, _) = fixture.run(fixture.start.clone(), &[]).await.unwrap();
    let (connector, config, start) = (&fixture.connector, &fixture.config, Some(&fixture.start));
    let [middle, end] = [8, 9].map(|at| all[at].position.offset());
    let to = |offset| MoveTarget::Position(connector.position_text(offset).unwrap());
    let plan = connector.plan_move(config, start, &to(&middle)).await.unwrap();
    assert_eq!(plan.skipped, RecordCount::Exact(9));
    assert_eq!(
        contents(&fixture.run(plan.offset.unwrap(), &[]).await.unwrap().0),
        contents(&all[9..])
    );

    let change =
        OffsetChange { current: start.cloned(), wanted: Some(end.clone()), allow_skip: false };
    let verdict = connector.check_offset_change(config, &change).await.unwrap();
    assert!(
        matches!(verdict, OffsetDecision::Refused { remedy, .. } if remedy.contains("--allow-skip"))
    );
    let ahead = MoveTarget::Position("ffffffff:00000000:0001".to_owned());
    assert!(connector.plan_move(config, start, &ahead).await.unwrap_err().what.contains("ends at"));

    let mark = end.text("commit_lsn").unwrap().replace(':', "");
    let cleanup = format!(
        "EXEC sys.sp_cdc_cleanup_change_table @capture_instance = N'a', @low_water_mark = 0x{mark}"
    );
    fixture.database.run(&cleanup).await;
    let back = MoveTarget::Offset(fixture.start.clone());
    let refusal = connector.plan_move(config, Some(&end), &back).await.unwrap_err();
    assert!(refusal.what.contains("removed by cleanup"), "{refusal}");
    assert_eq!(fixture.run(fixture.start.clone(), &[]).await.unwrap_err().code, code::CLEANED);
}
