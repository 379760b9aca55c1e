//! Tests that tables and columns keep their ids through schema migrations.
//!
//! See rules R7, R9 and R10 in `internals/invariants.md`.

mod columns;
mod consumer;
mod hidden;
mod partitions;
mod sequences;
mod tables;
mod values;

use highwater_testkit::Deadline;
use serde_json::Value;

use crate::rig::Rig;

type Setting = (&'static str, &'static str);

const ALL_TABLES: Setting = ("publication.autocreate.mode", "all_tables");
const FOLLOW: Setting = ("consumers.follow.ids", "true");
const FAIL: Setting = ("table.change.handling.mode", "fail");
const VIA_ROOT: Setting = ("publish.via.partition.root", "true");

/// Starts a connector without periodic catalog checks. It still checks the catalog at startup, on
/// request, and when the stream shows an unknown table or column.
async fn streaming(schema: &str, settings: &[(&str, &str)]) -> Rig {
    let mut rig = Rig::watchful(schema, settings).await;
    rig.set("slot.watch.interval.ms", "3600000").barrier().await;
    rig
}

impl Rig {
    /// Asks the connector to catch up with the database, and polls until it has.
    async fn barrier(&mut self) {
        let (deadline, mut is_requested) = (Deadline::start(), false);
        loop {
            match &mut self.task {
                Some(task) if !is_requested => is_requested = task.request_barrier(),
                Some(task) if task.has_passed_barrier() => return,
                Some(_) => {}
                None => is_requested = false,
            }
            deadline.check("the barrier");
            self.turn().await;
        }
    }

    /// Runs statements, and then the connector until it has delivered their effects.
    async fn migrate(&mut self, statements: &str) {
        self.run(statements).await;
        self.barrier().await;
    }

    /// Runs SQL statements while the connector is stopped, then runs the connector until it has
    /// caught up.
    async fn migrate_while_stopped(&mut self, statements: &str) {
        self.stopped().await;
        self.migrate(statements).await;
    }

    /// Returns the table and the actions of each `ddl` record, such as `t column_added`.
    fn schema_changes(&self) -> Vec<String> {
        let line = |change: &Value| {
            let actions = change["actions"].as_array().unwrap().iter();
            let actions: Vec<_> =
                actions.map(|action| action["action"].as_str().unwrap()).collect();
            let table = change["table"].as_str().unwrap().trim_start_matches("public.");
            format!("{table} {}", actions.join(" "))
        };
        self.events().filter_map(|event| event.value.get("schema_change")).map(line).collect()
    }

    /// Returns the number of rows that snapshots have delivered.
    fn rows_read(&self) -> usize {
        self.events().filter(|event| event.op() == "r").count()
    }

    /// Asserts that no record in any topic contains the word `secret-`.
    fn assert_no_leak(&self, context: &str) {
        for (topic, record) in &self.stored.2.lock().unwrap().records {
            for part in record.key.iter().chain(&record.value) {
                let text = String::from_utf8_lossy(part);
                assert!(!text.contains("secret-"), "{context}: {topic} has {text}");
            }
        }
    }
}
