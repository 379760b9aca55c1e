//! The destinations' conformance suite, on a lake in a folder.

mod direct;
mod pipeline;
mod waits;

use std::collections::BTreeMap;
use std::path::PathBuf;

use highwater_connector::{AllowedPaths, SinkConnector as _};
use highwater_sink_conformance::{self as conformance, Scenario, Subject};
use highwater_sink_task::CopySink;
use tempfile::TempDir;

use super::IcebergStore;
use crate::settings::Settings;
use crate::{Allowed, IcebergSink, Inspector, TargetUrl};

struct Folder {
    root: TempDir,
    /// Each run has its own lake, because the last writer's thread may still be ending.
    runs: u32,
}

impl Folder {
    fn new() -> Self {
        Self { root: TempDir::new().unwrap(), runs: 0 }
    }

    fn lake(&self) -> PathBuf {
        self.root.path().join(self.runs.to_string())
    }

    fn config(&self) -> BTreeMap<String, String> {
        BTreeMap::from([
            ("iceberg.warehouse".to_owned(), self.lake().display().to_string()),
            ("iceberg.commit.interval.ms".to_owned(), "0".to_owned()),
        ])
    }

    fn settings(&self) -> Settings {
        let paths = AllowedPaths::new("worker.allowed_paths", [self.root.path().to_owned()]);
        let sink = IcebergSink::new(Allowed::new(paths, |_| Err("is not allowed".to_owned())))
            .with_cache(self.root.path().join("cache"));
        let mut settings =
            sink.settings(&sink.config().parse(&self.config(), &[]).unwrap()).unwrap();
        settings.connector = "copy".to_owned();
        settings
    }
}

impl Subject for Folder {
    fn hides_snapshots(&self) -> bool {
        true
    }

    async fn reset(&mut self) {
        self.runs += 1;
        std::fs::create_dir(self.lake()).unwrap();
    }

    fn store(&self) -> impl CopySink {
        IcebergStore::new(self.settings())
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        let url = TargetUrl::parse(&format!("iceberg:{}", self.lake().display())).unwrap();
        let lake = Inspector::open(&url, &self.config()).unwrap();
        let table = format!("public.{table}");
        let mut notes = Vec::new();
        if lake.table(&table).unwrap().is_some() {
            lake.scan(&table, &["note"], &mut |row| notes.extend(row.into_iter().flatten()))
                .unwrap();
        }
        notes
    }
}

#[tokio::test]
async fn a_folder_passes_every_scenario() {
    conformance::run(&mut Folder::new()).await;
}

#[tokio::test]
async fn a_folder_survives_a_crash_at_every_call() {
    conformance::crash_at_every_call(&mut Folder::new(), Scenario::Repeats).await;
}
