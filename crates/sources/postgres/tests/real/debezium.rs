//! Tests compatibility with a real Debezium connector.
//!
//! Compares record keys, partitions, values and schemas under each of Debezium's value formats, and
//! resumes from an offset that Debezium wrote.
//!
//! See rule R6 in `internals/invariants.md`.

// suite: full

use std::collections::HashMap;
use std::fmt::Write as _;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::OffsetDecision;
use highwater_postgres::code;
use highwater_testkit::PostgresServer;
use serde_json::Value;

use crate::rig::{Event, Rig};

/// The partition count used to compare the partitioning of keys.
const PARTITIONS: u32 = 7;

/// The Debezium configurations to compare with. Each has a name, followed by its handling modes for
/// decimals, times, binary values and intervals.
const RUNS: [[&str; 5]; 6] = [
    ["r1", "precise", "adaptive", "bytes", "numeric"],
    ["r2", "string", "connect", "base64", "string"],
    ["r3", "double", "isostring", "hex", "numeric"],
    ["r4", "precise", "adaptive_time_microseconds", "base64-url-safe", "numeric"],
    ["r5", "precise", "microseconds", "bytes", "numeric"],
    ["r6", "precise", "nanoseconds", "bytes", "numeric"],
];

/// A table whose timestamps are too large for 64-bit nanoseconds. Both Debezium and Highwater fail
/// on its rows.
const FAR: &str = "public.k_timestamp_far";

/// One record that Debezium produced, in two forms: without and with embedded JSON schemas.
struct DebeziumRecord {
    topic: String,
    key: [Option<Vec<u8>>; 2],
    partition: [Option<u32>; 2],
    value: [Value; 2],
    headers: Vec<String>,
    offset: String,
}

impl DebeziumRecord {
    fn read(line: &Value) -> Self {
        let bytes = |name: &str| line[name].as_str().map(|text| STANDARD.decode(text).unwrap());
        let json = |name: &str| {
            bytes(name).map_or(Value::Null, |json| serde_json::from_slice(&json).unwrap())
        };
        let number = |name: &str| line[name].as_u64().map(|number| u32::try_from(number).unwrap());
        let names = line["headers"].as_array().unwrap().iter();
        Self {
            topic: line["topic"].as_str().unwrap().to_owned(),
            key: ["key", "key_with_schema"].map(bytes),
            partition: ["partition", "partition_with_schema"].map(number),
            value: ["value", "value_with_schema"].map(json),
            headers: names
                .map(|name| name.as_str().unwrap().to_owned())
                .filter(|name| !name.contains(".context."))
                .collect(),
            offset: String::from_utf8(bytes("offset").unwrap()).unwrap(),
        }
    }
}

/// Runs Debezium once for each configuration in `RUNS`, and returns the records by configuration
/// name.
fn judge(rig: &Rig) -> HashMap<String, Vec<DebeziumRecord>> {
    let root = format!("{}/../../..", env!("CARGO_MANIFEST_DIR"));
    let folder = std::env::temp_dir().join(format!("hw-judge-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let fetched =
        Command::new(format!("{root}/testing/support/servers/debezium/fetch.sh")).output().unwrap();
    assert!(fetched.status.success(), "{}", String::from_utf8_lossy(&fetched.stderr));
    let classpath = String::from_utf8(fetched.stdout).unwrap();
    let classpath = std::fs::read_to_string(classpath.trim()).unwrap();
    let mut java = Command::new("java");
    java.args(["-Xshare:auto", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp"])
        .arg(classpath)
        .arg(format!("{root}/testing/peers/debezium/Keys.java"));
    for run in &RUNS {
        let file = folder.join(run[0]);
        std::fs::write(&file, properties(rig, run)).unwrap();
        java.arg(file);
    }
    let done = java.output().unwrap();
    std::fs::remove_dir_all(&folder).unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let mut runs: HashMap<String, Vec<DebeziumRecord>> = HashMap::new();
    for line in String::from_utf8(done.stdout).unwrap().lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        runs.entry(line["run"].as_str().unwrap().to_owned())
            .or_default()
            .push(DebeziumRecord::read(&line));
    }
    runs
}

fn properties(rig: &Rig, [name, decimals, times, binaries, intervals]: &[&str; 5]) -> String {
    let mut text = format!(
        "name={name}\ntopic.prefix={name}\nslot.name={name}\n\
         connector.class=io.debezium.connector.postgresql.PostgresConnector\n\
         plugin.name=pgoutput\nsnapshot.mode=no_data\nskipped.operations=none\n\
         publication.autocreate.mode=disabled\n\
         offset.storage=org.apache.kafka.connect.storage.MemoryOffsetBackingStore\n\
         decimal.handling.mode={decimals}\ntime.precision.mode={times}\n\
         binary.handling.mode={binaries}\ninterval.handling.mode={intervals}\n\
         table.exclude.list=public.hw_mark{}\npartitions={PARTITIONS}\nlast=public.z_last\n",
        if *name == "r6" { format!(",{FAR}") } else { String::new() }
    );
    for key in ["hostname", "port", "user", "password", "dbname"] {
        writeln!(text, "database.{key}={}", rig.values[&format!("database.{key}")]).unwrap();
    }
    text
}

/// Configures the connector to take over from the Debezium run `run`.
fn state(rig: &mut Rig, run: &[&str; 5], schemas: bool) {
    let [name, decimals, times, binaries, intervals] = *run;
    let converter = "org.apache.kafka.connect.json.JsonConverter";
    let schemas = schemas.to_string();
    for (key, value) in [
        ("topic.routing", "table"),
        ("topic.prefix", name),
        ("publication.autocreate.mode", "disabled"),
        ("snapshot.mode", "no_data"),
        ("key.converter", converter),
        ("key.converter.schemas.enable", &schemas),
        ("value.converter", converter),
        ("value.converter.schemas.enable", &schemas),
        ("decimal.handling.mode", decimals),
        ("time.precision.mode", times),
        ("binary.handling.mode", binaries),
        ("interval.handling.mode", intervals),
        ("table.exclude.list", if name == "r6" { FAR } else { "" }),
    ] {
        rig.set(key, value);
    }
}

async fn slot(rig: &Rig, name: &str) {
    rig.sql(&format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')")).await;
}

/// Creates a test database with replication slots for each configuration in `RUNS`, and then writes
/// rows of all tested types.
async fn rig(server: &PostgresServer) -> Rig {
    let mut rig = Rig::on(server, include_str!("../fixtures/keys_schema.sql")).await;
    rig.sql("CREATE TABLE z_last (id int PRIMARY KEY); CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        .await;
    for run in &RUNS {
        slot(&rig, run[0]).await;
        for form in ["plain", "schema"] {
            slot(&rig, &format!("{}_{form}", run[0])).await;
        }
    }
    slot(&rig, "taken_over").await;
    for statement in
        include_str!("../fixtures/keys_rows.sql").lines().filter(|line| !line.starts_with("--"))
    {
        rig.sql(statement).await;
    }
    rig.sql("INSERT INTO z_last VALUES (1)").await;
    rig.set("slot.adopt", "stream");
    rig
}

/// Returns the partition that Kafka's producer chooses for a key (murmur2).
fn partition(key: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ u32::try_from(key.len()).unwrap();
    let (words, rest) = key.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k = (k ^ (k >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ k;
    }
    if !rest.is_empty() {
        let word = rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    ((hash ^ (hash >> 15)) & 0x7fff_ffff) % PARTITIONS
}

fn shown(bytes: Option<&[u8]>) -> String {
    bytes.map_or_else(|| "none".into(), String::from_utf8_lossy).into_owned()
}

/// Compares one record with Debezium's, and appends each mismatch to `differences`.
fn compare(ours: &Event, judged: &DebeziumRecord, form: usize, differences: &mut Vec<String>) {
    let topic = &judged.topic;
    let mut same = |what: &str, ours: String, judged: String| {
        if ours != judged {
            differences.push(format!("{topic} {what}:\n  ours     {ours}\n  Debezium {judged}"));
        }
    };
    same("topic", ours.topic.clone(), topic.clone());
    let key = ours.key_bytes.as_deref();
    same("key", shown(key), shown(judged.key[form].as_deref()));
    let chosen = judged.partition[form];
    same("partition", format!("{:?}", key.map(partition)), format!("{chosen:?}"));
    let other = ours.other_key.as_ref().map(|other| other.header().0).into_iter();
    same("headers", format!("{:?}", other.collect::<Vec<_>>()), format!("{:?}", judged.headers));
    let judged = &judged.value[form];
    let payload = |value: &Value| value.get("payload").unwrap_or(value).clone();
    same("schema", ours.value["schema"].to_string(), judged["schema"].to_string());
    let (ours, judged) = (payload(&ours.value), payload(judged));
    same("op", ours["op"].to_string(), judged["op"].to_string());
    same("after", ours["after"].to_string(), judged["after"].to_string());
    // Highwater omits the columns that the server did not send; Debezium sets them to NULL.
    for (name, value) in ours["before"].as_object().into_iter().flatten() {
        same("before", value.to_string(), judged["before"][name].to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts Debezium"]
async fn keys_and_values_match_debezium_under_each_mode() {
    // The test needs many slots at once, so it has its own server.
    let server = PostgresServer::start();
    let mut rig = rig(&server).await;
    let judged = judge(&rig);
    let mut differences = Vec::new();
    for run in &RUNS {
        for (form, name) in ["plain", "schema"].into_iter().enumerate() {
            rig.crash();
            rig.trail.clear();
            rig.stored = std::sync::Arc::default();
            rig.descriptions.clear();
            state(&mut rig, run, form == 1);
            rig.set("slot.name", &format!("{}_{name}", run[0]));
            rig.started().await;
            rig.settle().await;
            let expected = &judged[run[0]];
            let ours: Vec<&Event> = rig.events().collect();
            let last = ours.iter().position(|event| event.topic.ends_with("z_last")).unwrap();
            assert_eq!(last + 1, expected.len(), "{} records of {}", name, run[0]);
            for (ours, judged) in ours.iter().zip(expected) {
                compare(ours, judged, form, &mut differences);
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    goes_on_at_debeziums_offset(&mut rig, &judged["r1"]).await;
}

/// Checks that resuming from Debezium's offset loses no change and keeps the order. Also checks
/// that the start fails unless Debezium's value formats are configured.
async fn goes_on_at_debeziums_offset(rig: &mut Rig, judged: &[DebeziumRecord]) {
    // The second of three rows of one transaction.
    let at = judged.iter().position(|record| record.topic.ends_with("k_int4")).unwrap() + 1;
    rig.crash();
    rig.trail.clear();
    rig.descriptions.clear();
    rig.stored = std::sync::Arc::default();
    rig.stored.put(serde_json::from_str(&judged[at].offset).unwrap());
    rig.set("slot.adopt", "").set("slot.name", "taken_over");
    for key in ["key.converter", "value.converter", "decimal.handling.mode"] {
        rig.set(key, "");
    }
    rig.set("time.precision.mode", "")
        .set("binary.handling.mode", "")
        .set("interval.handling.mode", "");
    let refused = rig.refused().await;
    assert_eq!(refused.code, code::FORMS, "{refused}");
    let refused = rig.edit(&judged[at].offset, false).await;
    assert!(matches!(refused, OffsetDecision::Refused { .. }), "{refused:?}");
    state(rig, &RUNS[0], false);
    let accepted = rig.edit(&judged[at].offset, false).await;
    assert!(matches!(accepted, OffsetDecision::Accepted(Some(_))), "{accepted:?}");
    rig.started().await;
    rig.settle().await;
    let ours: Vec<_> = rig.events().map(|event| event.key_bytes.clone().map(Vec::from)).collect();
    let rest = &judged[at - 1..];
    let expected: Vec<_> = rest.iter().map(|record| record.key[0].clone()).collect();
    assert_eq!(ours[..expected.len()], expected);
}
