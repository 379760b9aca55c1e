//! Writes the trail `bench` as a connector would.

use std::time::Duration;

use highwater_connector::{Generation, HW_HEADER, Hw};
use highwater_kafka_client::{OutgoingRecord, WriterSettings, at_least_once};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use crate::{Outcome, now_us};

/// Writes `count` rows with ids from 1, one per transaction, each with a value of `bytes` bytes.
/// `rate` is in rows per second; 0 means unlimited.
#[derive(clap::Args)]
pub(crate) struct Rows {
    kafka: String,
    count: u32,
    bytes: usize,
    rate: u32,
}

impl Rows {
    pub(crate) async fn run(self) -> Outcome {
        let mut writer = at_least_once(&WriterSettings::new(&self.kafka))?;
        writer.send(description()).await?;
        writer.commit().await?;
        let began = Instant::now();
        for id in 1..=self.count {
            if let Some(due) = Duration::from_secs(id.into()).checked_div(self.rate) {
                sleep_until(began + due).await;
            }
            writer.send(self.row(id)).await?;
            writer.acknowledged()?;
        }
        Ok(writer.commit().await?)
    }

    fn row(&self, id: u32) -> OutgoingRecord {
        let at = now_us();
        let source = r#"{"connector":"postgresql","name":"bench","db":"shop","schema":"public","table":"orders"}"#;
        let head = format!(
            r#"{{"op":"c","source":{source},"ts_us":{at},"before":null,"after":{{"at":{at},"note":""#
        );
        let tail = format!(r#"","id":{id}}}}}"#);
        let note = "x".repeat(self.bytes.saturating_sub(head.len() + tail.len()));
        let hw = Hw {
            generation: Generation::from_bits(7),
            lane: Some("pg".to_owned()),
            position: format!("00000000/{id:08X}"),
            index: 0,
            part: 0,
            commit_time_us: Some(at),
            table_version: Some(1),
            xid: Some(id.to_string()),
            count: Some(1),
            repeats_from_us: None,
        };
        let headers = vec![(HW_HEADER.into(), hw.encode().into())];
        OutgoingRecord {
            headers,
            ..record("bench", format!(r#"{{"id":{id}}}"#), head + &note + &tail)
        }
    }
}

fn description() -> OutgoingRecord {
    let column = |(name, source_type, json_type)| json!({"name": name, "source_type": source_type, "json_type": json_type, "nullable": false, "key": name == "id"});
    let key = json!({"table": "public.orders", "version": 1});
    let mut table = key.clone();
    table["from_position"] = json!("");
    table["from_index"] = json!(0);
    table["columns"] = json!(
        [("at", "bigint", "number"), ("note", "text", "string"), ("id", "integer", "number")]
            .map(column)
    );
    record("bench.schema", key.to_string(), table.to_string())
}

fn record(topic: &str, key: String, value: String) -> OutgoingRecord {
    OutgoingRecord {
        topic: topic.into(),
        partition: Some(0),
        key: Some(key.into()),
        value: Some(value.into()),
        headers: Vec::new(),
    }
}
