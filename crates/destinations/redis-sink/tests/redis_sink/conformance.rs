//! The scenarios that every destination must pass.

use highwater_keyed_sink::keyed::KeyedSink;
use highwater_sink_conformance::{self as conformance, Scenario, Subject};
use highwater_sink_task::CopySink;
use highwater_testkit::RedisServer;
use serde_json::Value;

use crate::{call, store_in};

struct Database(RedisServer);

impl Subject for Database {
    async fn reset(&mut self) {
        call::<()>(&self.0, &redis::cmd("FLUSHALL"));
    }

    fn store(&self) -> impl CopySink {
        KeyedSink::new("copy", store_in(&self.0)).with_keyless_tables()
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        // A script reads the keys and their values at one moment.
        let script = "local rows = {} \
            for _, key in ipairs(redis.call('KEYS', ARGV[1])) do \
                table.insert(rows, redis.call('GET', key)) \
            end \
            return rows";
        let rows: Vec<String> =
            call(&self.0, redis::cmd("EVAL").arg(script).arg(0).arg(format!("{table}:*")));
        let rows = rows.iter().map(|row| row.parse::<Value>().unwrap());
        rows.map(|row| row["note"].as_str().unwrap().to_owned()).collect()
    }

    fn is_atomic(&self) -> bool {
        false
    }
}

#[tokio::test]
async fn redis_passes_every_scenario() {
    let mut database = Database(RedisServer::start(&[]));
    conformance::run(&mut database).await;
    conformance::run_table_rules(&mut database).await;
}

#[tokio::test]
#[ignore = "plays each scenario many times"]
async fn redis_survives_a_crash_at_every_call() {
    let mut database = Database(RedisServer::start(&[]));
    for scenario in Scenario::ALL.iter().chain(Scenario::TABLE_RULES) {
        conformance::crash_at_every_call(&mut database, *scenario).await;
    }
}
