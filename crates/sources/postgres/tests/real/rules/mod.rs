//! Tests that excluded or masked values never reach the log, even after a rename. Also tests each
//! table's key and topic.
//!
//! See rule R10 in `internals/invariants.md`.

mod generated_keys;
mod partitions;
mod topics;
mod work_tables;

use crate::rig::Rig;

type Setting = (&'static str, &'static str);

const ALL_TABLES: Setting = ("publication.autocreate.mode", "all_tables");
const PER_TABLE: Setting = ("topic.routing", "table");

async fn streaming(schema: &str, settings: &[(&str, &str)]) -> Rig {
    let mut rig = Rig::watchful(schema, settings).await;
    rig.quiesce().await;
    rig
}

/// Runs statements, and then the connector until it has nothing left to do.
async fn run(rig: &mut Rig, statements: &str) {
    rig.run(statements).await;
    rig.quiesce().await;
}

async fn run_while_stopped(rig: &mut Rig, statements: &str) {
    rig.stopped().await;
    run(rig, statements).await;
}

/// Asserts that no record in any topic contains the word `hidden`.
fn assert_no_leak(rig: &Rig, context: impl std::fmt::Debug) {
    for (topic, record) in &rig.stored.2.lock().unwrap().records {
        for part in record.key.iter().chain(&record.value) {
            // A description lists its hidden columns under that word.
            let text = String::from_utf8_lossy(part).replace(r#""hidden":["#, "");
            assert!(!text.contains("hidden"), "{context:?}: {topic} has {text}");
        }
    }
}

/// Returns the distinct ids of the rows that were delivered with one of these operations.
fn ids(rig: &Rig, ops: &str) -> Vec<i64> {
    let events = rig.events().filter(|event| event.op().len() == 1 && ops.contains(event.op()));
    let ids = events.filter_map(|event| event.payload()["after"]["id"].as_i64());
    ids.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}
