//! A shop, a file and a store, and a loop that starts a new task after each failure.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{Config, Retry, SinkFailure, SinkRecord, SinkTask};
use highwater_documents::{Folder, SETTING, read_outline};
use highwater_keyed_sink::keyed::Write;
use highwater_keyed_sink::kind::copy_task;
use highwater_sink_task::selection::Selection;
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::memory::{Memory, Result};
use crate::shop::{DOCUMENTS, Shop, TABLES, partition};

pub(crate) struct Pipeline {
    pub(crate) shop: Shop,
    pub(crate) store: Memory,
    pub(crate) config: Config,
    task: Option<Box<dyn SinkTask>>,
    pub(crate) folder: TempDir,
}

impl Pipeline {
    /// Returns a pipeline whose trail is empty. The shop has two orders.
    pub(crate) fn unread() -> Self {
        let mut shop = Shop::new();
        shop.seed("customers", 1, 0, 0, "Ada");
        shop.seed("customers", 2, 0, 0, "Bo");
        shop.seed("products", 1, 0, 0, "pen");
        shop.seed("orders", 1, 1, 2, "first");
        shop.seed("orders", 2, 2, 9, "second");
        shop.seed("lines", 10, 1, 1, "ten");
        shop.seed("lines", 2, 1, 9, "two");
        shop.seed("visits", 1, 0, 0, "home");

        let config = Config::default().with(SETTING, DOCUMENTS);
        Self { shop, store: Memory::default(), config, task: None, folder: TempDir::new().unwrap() }
    }

    /// Returns a pipeline that has delivered its first copy.
    pub(crate) async fn copied() -> Self {
        let mut pipeline = Self::unread();
        TABLES.iter().for_each(|table| pipeline.shop.snapshot(table));
        pipeline.settle().await;
        pipeline.take_writes();
        pipeline
    }

    /// Waits until the sink has committed the whole trail.
    pub(crate) async fn settle(&mut self) {
        for _ in 0..1_000 {
            if self.step().await {
                return;
            }
        }
        panic!("the sink did not settle");
    }

    /// Lets the sink do the work of an idle one, and the source read the requested tables.
    pub(crate) async fn idle(&mut self) {
        for _ in 0..3 {
            self.settle().await;
            sleep(Duration::from_secs(12)).await;
            self.shop.serve_requests();
        }
        self.settle().await;
    }

    /// Offers the unread records once. Returns true if all are committed.
    pub(crate) async fn step(&mut self) -> bool {
        self.deliver().await.unwrap_or_else(|error| {
            assert_eq!(error.retry, Retry::Backoff, "{error}");
            self.task = None;
            false
        })
    }

    fn new_task(&self) -> Box<dyn SinkTask> {
        let selection = Selection::read(&self.config).unwrap();
        let store = self.store.clone();
        let Some(outline) = read_outline(&self.config).unwrap() else {
            return copy_task(&self.config, store, selection);
        };
        let folder = Folder::at(self.folder.path().to_owned());
        highwater_documents::task(&self.config, store, selection, outline, folder)
    }

    async fn deliver(&mut self) -> Result<bool> {
        if self.task.is_none() {
            let mut task = self.new_task();
            task.start(Arc::clone(&self.shop.worker) as _).await?;
            task.open(&[(partition(), 0)].into()).await?;
            self.task = Some(task);
        }

        let Shop { trail, worker, .. } = &self.shop;
        let task = self.task.as_mut().unwrap();
        if task.needs_reopening() {
            task.open(&[(partition(), 0)].into()).await?;
        }
        let unread = trail.iter().skip(*worker.position.lock() as usize).take(10_000);
        let records: Vec<_> = unread.cloned().map(SinkRecord::raw).collect();
        if !records.is_empty() {
            let count = task.put(&records).await?;
            *worker.position.lock() += count as i64;
        }

        // The paused clock stands still while the file is busy.
        sleep(Duration::from_millis(10)).await;
        if let Some(SinkFailure::Failed(error)) = task.trouble() {
            return Err(error);
        }
        Ok(self.confirmed() == self.shop.trail.len() as i64)
    }

    pub(crate) fn confirmed(&self) -> i64 {
        let progress = self.task.as_ref().and_then(|task| task.progress(&BTreeMap::new()));
        progress.and_then(|it| it.confirmed.get(&partition()).copied()).unwrap_or(0)
    }

    pub(crate) async fn stop(&mut self) {
        self.task = None;
        sleep(Duration::from_millis(10)).await;
    }

    /// Ends the task as if its process had died: the file is not closed.
    pub(crate) async fn kill(&mut self) {
        let file = self.file();
        self.replace_file(file.as_deref()).await;
    }

    fn path(&self) -> Option<PathBuf> {
        fs::read_dir(self.folder.path()).unwrap().next().map(|entry| entry.unwrap().path())
    }

    pub(crate) fn file(&self) -> Option<Vec<u8>> {
        self.path().map(|path| fs::read(path).unwrap())
    }

    /// Stops the task, and then overwrites or deletes its file.
    pub(crate) async fn replace_file(&mut self, bytes: Option<&[u8]>) {
        self.stop().await;
        match (self.path(), bytes) {
            (Some(path), Some(bytes)) => fs::write(path, bytes).unwrap(),
            (Some(path), None) => fs::remove_file(path).unwrap(),
            (None, _) => {}
        }
    }

    pub(crate) fn file_has(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.file().unwrap()).contains(text)
    }

    pub(crate) fn documents(&self) -> BTreeMap<String, BTreeMap<String, Value>> {
        let mut indexes = BTreeMap::new();
        for (name, index) in &self.store.server().contents.indexes {
            let parsed = index.documents.iter().map(|(id, it)| (id.clone(), it.parse().unwrap()));
            indexes.insert(name.clone(), parsed.collect());
        }
        indexes
    }

    #[track_caller]
    pub(crate) fn assert_equals_join(&self) {
        assert_eq!(self.documents(), self.shop.join());
        assert_eq!(self.fact("tables_incomplete"), None);
    }

    /// Returns the writes since the last call.
    pub(crate) fn take_writes(&self) -> Vec<(String, Write)> {
        std::mem::take(&mut self.store.server().writes)
    }

    /// Asserts that no write since the last call had an earlier or a partial document.
    #[track_caller]
    pub(crate) fn assert_wrote_only_the_join(&self) {
        let join = self.shop.join();
        for (index, (id, document)) in self.take_writes() {
            assert_eq!(document.map(|it| it.parse().unwrap()).as_ref(), join[&index].get(&id));
        }
    }

    pub(crate) fn fact(&self, name: &str) -> Option<String> {
        let facts = self.task.as_ref()?.facts();
        facts.into_iter().find(|(own, _)| *own == name).map(|(_, text)| text)
    }

    /// Returns true if any fact has a text.
    pub(crate) fn reports(&self, text: &str) -> bool {
        self.task.iter().flat_map(|task| task.facts()).any(|(_, fact)| fact.contains(text))
    }
}
