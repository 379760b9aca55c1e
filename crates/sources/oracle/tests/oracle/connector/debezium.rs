//! Tests of Debezium's record formats and `column.*` settings against a simulated database.

use highwater_cdc::debezium::keys::DEFAULTS;
use highwater_cdc::encode::JSON_CONVERTER;
use highwater_connector::{RecordPath, Value as Connect};

use highwater_oracle::statement::{Literal, Quoting, read_row};
use highwater_oracle::{RedoRow, Verb};

use super::*;
use crate::replay::corpus::Watched;

/// Returns a test connector configured with Debezium's defaults, JSON converters and the properties
/// in `more`.
fn bench(sessions: Arc<dyn Sessions>, path: RecordPath, more: &[(&str, &str)]) -> Bench {
    let own = [
        ("debezium.defaults", "true"),
        ("key.converter", JSON_CONVERTER),
        ("value.converter", JSON_CONVERTER),
        ("cdc.snapshot.mode", "initial"),
        ("cdc.txjournal.threshold.events", "1"),
    ];
    let defaults = OracleConnector::new(sessions.clone()).debezium_defaults();
    let mut bench = Bench::with(sessions, &[&DEFAULTS, defaults, &own, more].concat());
    bench.config = path.applied(bench.config);
    bench
}

/// Starts the connector at `offset`, runs more activity on the simulated database, and returns all
/// delivered records.
async fn run(
    bench: &Bench,
    offset: Option<SourceOffset>,
    actions: impl FnOnce(),
) -> Vec<SourceRecord> {
    let mut task = bench.start(offset).await.unwrap();
    actions();
    let records = records(&mut *task).await;
    task.stop().await;
    records
}

/// Returns all records of a snapshot and the changes after it.
async fn captured(path: RecordPath, more: &[(&str, &str)]) -> Vec<SourceRecord> {
    let simulation = Simulation::at(SimulationSettings::seeded(5), 200);
    run(&bench(Simulated::of(&simulation), path, more), None, || simulation.run(600)).await
}

fn on<'a>(records: &'a [SourceRecord], topic: &str) -> Vec<&'a SourceRecord> {
    let found: Vec<_> = records.iter().filter(|it| &*it.topic == topic).collect();
    assert!(!found.is_empty(), "{topic}");
    found
}

fn envelopes(records: &[SourceRecord], topic: &str) -> Vec<Value> {
    let values = on(records, topic).into_iter().filter_map(|it| it.value.as_ref());
    values.map(|it| serde_json::from_slice(it).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_defaults_give_debeziums_topics_types_headers_and_heartbeats() {
    let records = captured(RecordPath::Direct, &[("heartbeat.interval.ms", "100")]).await;
    let items = envelopes(&records, "shop.SHOP.ITEMS");
    let fields = items[0]["schema"]["fields"][1]["fields"].as_array().unwrap();
    let types = fields.iter().map(|it| it.get("name").unwrap_or(&it["type"]).as_str().unwrap());
    let types: Vec<_> = types.map(|it| it.trim_start_matches("io.debezium.")).collect();
    let expected = "string int64 int16 data.VariableScaleDecimal float double bytes \
        time.ZonedTimestamp time.ZonedTimestamp time.MicroDuration time.MicroDuration";
    assert_eq!(types.join(" "), expected);
    assert!(items.iter().all(|it| it["payload"]["transaction"].is_null()));
    for record in on(&records, "shop.SHOP.ORDERS") {
        for header in ["cdc.scn", "__debezium.context.connectorName"] {
            assert!(record.headers.iter().any(|(name, _)| *name == header), "{header}");
        }
    }
    let heartbeats = envelopes(&records, "__debezium-heartbeat.shop");
    assert!(heartbeats.len() > 1 && heartbeats[0]["payload"]["ts_ms"].is_i64());
}

#[tokio::test(flavor = "multi_thread")]
async fn transforms_get_changes_as_values_and_the_connectors_own_records_stay_bytes() {
    let records = captured(RecordPath::Transformed, &[]).await;
    for record in &records {
        assert_eq!(record.values.is_some(), record.hw.is_some(), "{}", record.topic);
        assert_eq!(record.key.is_none(), record.hw.is_some(), "{}", record.topic);
    }
    assert!(on(&records, JOURNAL).iter().any(|it| it.value.is_some()));
    // Only the key of this table is logged, so an update lacks the other columns.
    let items = on(&records, "shop.SHOP.ITEMS");
    assert!(items.iter().any(|it| !it.states.unchanged.is_empty()));
    assert!(
        items.iter().all(|it| matches!(it.values.as_ref().unwrap().key.value, Connect::Struct(_)))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_values_reach_neither_records_nor_the_journal() {
    use base64::Engine as _;
    let leaks = |records: &[SourceRecord], secrets: &[String]| {
        let chunks = envelopes(records, JOURNAL);
        let texts = chunks.iter().flat_map(|it| it.as_object().unwrap().values());
        let decoded =
            texts.filter_map(|it| base64::prelude::BASE64_STANDARD.decode(it.as_str()?).ok());
        let decoded: Vec<u8> = decoded.flatten().collect();
        let plain: Vec<u8> = records.iter().filter_map(|it| it.value.clone()).flatten().collect();
        [decoded, plain].map(|bytes| {
            let text = String::from_utf8_lossy(&bytes);
            secrets.iter().any(|secret| text.contains(secret))
        })
    };
    let open = captured(RecordPath::Direct, &[]).await;
    let values = |topic: &str, columns: &[&str]| {
        let rows = envelopes(&open, topic);
        let cells =
            rows.iter().flat_map(|row| columns.iter().map(|it| &row["payload"]["after"][*it]));
        cells.filter_map(Value::as_str).map(str::to_owned).collect::<Vec<_>>()
    };
    let mut secrets = values("shop.SHOP.ORDERS", &["CUSTOMER", "NOTE"]);
    let rules = [
        ("column.mask.with.3.chars", r"SHOP\.ORDERS\.CUSTOMER"),
        ("column.exclude.list", r"SHOP\.ORDERS\.NOTE"),
        ("column.truncate.to.1.chars", r"SHOP\.ORDERS\.STATE"),
        ("cdc.tables.include", r"SHOP\.ORDERS"),
    ];
    secrets.retain(|it| it.len() > 12);
    assert_eq!(leaks(&open, &secrets), [true, true]);
    let hidden = captured(RecordPath::Direct, &rules).await;
    assert_eq!(leaks(&hidden, &secrets), [false, false]);
    let hashing = [("column.mask.hash.v2.SHA-256.with.salt.s", r".*\.(CUSTOMER|NOTE)"), rules[3]];
    let hashed = captured(RecordPath::Direct, &hashing).await;
    assert_eq!(leaks(&hashed, &secrets), [false, false]);
    let customers = |records, is_read: bool| {
        let rows =
            envelopes(records, "shop.SHOP.ORDERS").into_iter().map(|it| it["payload"].clone());
        let rows = rows.filter(|it| (it["op"] == "r") == is_read);
        rows.filter_map(|it| it["after"]["CUSTOMER"].as_str().map(str::to_owned))
            .collect::<Vec<_>>()
    };
    let hash = |text: &String| {
        use sha2::Digest as _;
        base16ct::lower::encode_string(&sha2::Sha256::digest(format!("s{text}")))[..60].to_owned()
    };
    assert_eq!(
        customers(&hashed, false),
        customers(&open, false).iter().map(hash).collect::<Vec<_>>()
    );
    // The snapshot's point depends on timing, so only the form of its values is compared.
    let read = customers(&hashed, true);
    assert!(!read.is_empty() && read.iter().all(|it| it.len() == 60), "{read:?}");
    for envelope in envelopes(&hidden, "shop.SHOP.ORDERS") {
        let images = ["before", "after"].map(|it| &envelope["payload"][it]);
        for row in images.into_iter().filter(|it| !it.is_null()) {
            assert_eq!((&row["CUSTOMER"], row.get("NOTE")), (&json!("***"), None));
            assert!(row["STATE"].as_str().is_none_or(|it| it.chars().count() <= 1), "{row}");
        }
    }
}

/// Returns the transaction records, and the operation and transaction block of each change.
fn transactions(records: &[SourceRecord]) -> Vec<(usize, Value)> {
    let summary = |(at, record): (usize, &SourceRecord)| {
        let value: Value = serde_json::from_slice(record.value.as_ref()?).ok()?;
        let payload = value.get("payload")?;
        let change = || json!({ "op": payload["op"], "block": payload["transaction"] });
        Some((at, if record.hw.is_some() { change() } else { payload.clone() }))
    };
    records.iter().enumerate().filter_map(summary).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_metadata_counts_what_is_delivered_and_survives_a_restart() {
    let simulation = Simulation::at(SimulationSettings::seeded(5), 200);
    let keys = [
        ("provide.transaction.metadata", "true"),
        ("skipped.operations", "d"),
        ("cdc.snapshot.mode", "none"),
        ("cdc.txjournal.threshold.events", "100000"),
    ];
    let bench = bench(Simulated::of(&simulation), RecordPath::Direct, &keys);
    let records = run(&bench, None, || simulation.run(600)).await;
    let all = transactions(&records);
    for transaction in all.split_inclusive(|(_, it)| it["status"] == "END") {
        let [(_, begin), changes @ .., (_, end)] = transaction else { panic!("{transaction:?}") };
        assert_eq!(
            (&begin["status"], &end["event_count"]),
            (&json!("BEGIN"), &json!(changes.len()))
        );
        for (order, (_, change)) in (1..).zip(changes) {
            assert_eq!(
                (&change["block"]["id"], &change["block"]["total_order"]),
                (&end["id"], &json!(order))
            );
        }
    }
    // Only a change of the key still yields a delete.
    assert!(all.windows(2).all(|it| it[0].1["op"] != "d" || it[1].1["op"] == "c"));

    // The last change of a transaction is repeated, because only its END record covers it.
    let end = all.iter().position(|(_, it)| it["event_count"].as_u64() > Some(3)).unwrap();
    for (stored, lost) in [(end - 3, end - 2), (end - 1, end), (end, end + 1)] {
        let again = run(&bench, Some(records[all[stored].0].position.offset()), || ()).await;
        let again: Vec<_> = transactions(&again).into_iter().map(|(_, it)| it).collect();
        let from = all.len() - again.len();
        assert!((stored..=lost).contains(&from), "{from} after {stored}");
        assert_eq!(again, all[from..].iter().map(|(_, it)| it.clone()).collect::<Vec<_>>());
    }
}

/// A database whose table ORDERS is a signal table. Every insert requests a snapshot of ITEMS.
struct Signalling(Simulation);

impl Sessions for Signalling {
    fn open(
        &self,
        _: &DatabaseSettings,
        _: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError> {
        let mut session = Watched::rewriting(self.0.session(), |row: &mut RedoRow| {
            let sql = row.sql_redo.clone().unwrap_or_default();
            let Ok(mut insert) = read_row(&sql, Quoting::Strict) else { return };
            if insert.verb == Verb::Insert && insert.table == "ORDERS" {
                insert.after[1].1 = Literal::Text("execute-snapshot".into());
                insert.after[3].1 =
                    Literal::Text(r#"{"data-collections":["SIM.SHOP.ITEMS"]}"#.into());
                row.sql_redo = Some(insert.to_sql());
            }
        });
        session.relayout = |layout| {
            if layout.name.table == "ORDERS" {
                layout.columns.swap(2, 3);
            }
        };
        Ok(Box::new(session))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_of_the_signal_table_is_followed_and_stored_with_its_position() {
    let simulation = Simulation::at(SimulationSettings::seeded(5), 200);
    let keys = [
        ("signal.data.collection", "ORCL.SHOP.ORDERS"),
        ("cdc.tables.include", r"SHOP\.ITEMS"),
        ("cdc.snapshot.mode", "none"),
        ("notification.enabled.channels", "sink"),
        ("notification.sink.topic.name", "notes"),
    ];
    let bench = bench(Arc::new(Signalling(simulation.clone())), RecordPath::Direct, &keys);
    let records = run(&bench, None, || simulation.run(600)).await;
    let payload = |it: &SourceRecord| serde_json::from_slice::<Value>(it.value.as_ref()?).ok();
    let rows = on(&records, "shop.SHOP.ORDERS").into_iter();
    let (signal, row) = rows
        .filter_map(|it| Some((it, payload(it)?)))
        .find(|(_, it)| it["payload"]["after"]["CUSTOMER"] == "execute-snapshot")
        .unwrap();
    let id = row["payload"]["after"]["ID"].to_string();
    let stored: Value =
        serde_json::from_str(signal.position.offset().text("snapshot").unwrap()).unwrap();
    assert_eq!(stored["queued"], json!([{ "id": id, "tables": ["SHOP.ITEMS"] }]));

    let notes = envelopes(&records, "notes").into_iter().map(|it| it["payload"].clone());
    let kinds: Vec<_> = notes.filter(|it| it["id"] == id).map(|it| it["type"].clone()).collect();
    assert_eq!(kinds, ["STARTED", "IN_PROGRESS", "TABLE_SCAN_COMPLETED", "COMPLETED"]);
    let items = envelopes(&records, "shop.SHOP.ITEMS");
    assert!(items.iter().any(|it| it["payload"]["source"]["snapshot"] == "incremental"));
}
