//! The conformance suite of destinations, on a real folder.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::PathBuf;

use highwater_example_destination::JsonStore;
use highwater_keyed_sink::keyed::KeyedSink;
use highwater_sink_conformance::{self as conformance, Scenario, Subject};
use highwater_sink_task::CopySink;
use serde_json::Value;
use tempfile::TempDir;

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn file(&self) -> PathBuf {
        self.0.path().join("tables.json")
    }
}

impl Subject for Folder {
    async fn reset(&mut self) {
        *self = Self::new();
    }

    fn store(&self) -> impl CopySink {
        KeyedSink::new("copy", JsonStore::new(self.file())).with_keyless_tables()
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        let Ok(text) = std::fs::read_to_string(self.file()) else { return Vec::new() };
        let contents: Value = text.parse().unwrap();
        let rows = contents["tables"][format!("public.{table}")]["rows"].as_object();
        let notes = rows.into_iter().flatten().map(|(_, row)| row["note"].as_str().unwrap());
        notes.map(str::to_owned).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn the_file_passes_every_scenario() {
    conformance::run(&mut Folder::new()).await;
    conformance::run_table_rules(&mut Folder::new()).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: crashes at each call"]
async fn the_file_survives_a_crash_at_every_call() {
    // Each run of the large transaction parses several megabytes.
    for scenario in Scenario::ALL
        .iter()
        .chain(Scenario::TABLE_RULES)
        .filter(|it| **it != Scenario::LargeTransaction)
    {
        conformance::crash_at_every_call(&mut Folder::new(), *scenario).await;
    }
}
