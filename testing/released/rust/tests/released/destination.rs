//! Registers the frozen destination, and runs it through the conformance suite.
//!
//! This adapter is not frozen, because the suite may change.

use std::path::PathBuf;

use highwater_control::kind::Kinds;
use highwater_destination::Store;
use highwater_destination::conformance::{self, Scenario, Subject};
use tempfile::TempDir;

use crate::v0_4_0::connector::CLASS;
use crate::v0_4_0::file::{self, FILE_NAME};
use crate::v0_4_0::kind::JsonKind;
use crate::v0_4_0::store::JsonStore;

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn file(&self) -> PathBuf {
        self.0.path().join(FILE_NAME)
    }
}

impl Subject for Folder {
    async fn reset(&mut self) {
        *self = Self::new();
    }

    fn store(&self) -> impl Store {
        JsonStore { connector: "copy".to_owned(), path: self.file() }
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        let mut tables = file::read(&self.file()).unwrap().tables;
        let Some(table) = tables.remove(&format!("public.{table}")) else { return Vec::new() };

        table.rows.into_values().map(|mut row| row.pop().flatten().unwrap()).collect()
    }
}

#[test]
fn the_frozen_destination_is_found_by_its_url_and_its_class() {
    // The frozen `main.rs` compiles against `Registry`, which keeps its `Kinds` private.
    let mut kinds = Kinds::default();
    kinds.add_target(JsonKind);

    let url = "json:/copy";
    assert!(kinds.target(url).unwrap().target(url, &()).is_ok());
    assert_eq!(kinds.target_of_class(CLASS).unwrap().name(), "json");
}

#[tokio::test(start_paused = true)]
async fn the_frozen_destination_passes_every_scenario() {
    conformance::run(&mut Folder::new()).await;
}

#[tokio::test(start_paused = true)]
async fn the_frozen_destination_survives_a_crash_at_every_call() {
    // Each run of the large transaction parses several megabytes.
    for scenario in Scenario::ALL.iter().filter(|it| **it != Scenario::LargeTransaction) {
        conformance::crash_at_every_call(&mut Folder::new(), *scenario).await;
    }
}
