//! The `SinkConnector` of a store: it validates a configuration, creates the task, and moves
//! offsets.
//!
//! `K` is the product, such as Redis. `L` is the *layer*, which can join several tables to
//! documents in front of the store. No store is kept between calls: each one opens its own.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use async_trait::async_trait;
use highwater_connector::{
    Attempt, AttemptContent, Config, ConfigDef, ConnectorError, ErrorKind, Problem, Replay,
    SampleRow, SinkConnector, SinkTask, TopicPartition, WorkerOptions,
};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::Settings;
use highwater_sink_task::selection::Selection;

use super::settings::{StoreSettings, definition};
use super::{Contents, DocumentLayer, StoreKind};
use crate::Result;
use crate::keyed::{KeyedStore, move_checkpoint};

pub(super) struct KeyedConnector<K, L> {
    server: Host,
    definition: ConfigDef,
    kind: PhantomData<(K, L)>,
}

impl<K: StoreKind, L: DocumentLayer> KeyedConnector<K, L> {
    pub(super) fn new(server: Host) -> Self {
        let keys = definition::<K>().keys().iter().chain(L::KEYS).cloned().collect::<Vec<_>>();
        Self { server, definition: ConfigDef::new(keys), kind: PhantomData }
    }

    /// Creates a store without connecting. Fails if the server's allow-list lacks its URL.
    fn open(&self, config: &Config) -> Result<K::Store, Problem> {
        StoreSettings::<K>::read(config.clone(), Some(&self.server))?.open()
    }

    fn contents(config: &Config) -> Contents {
        let settings: Settings =
            config.keys().map(|key| (key.to_owned(), config.text(key).to_owned())).collect();
        K::contents(&settings)
    }

    /// Returns false for a sink that only invalidates a cache, and has no state in the store.
    fn keeps_rows(config: &Config) -> bool {
        Self::contents(config) != Contents::Nothing
    }

    fn invalid(Problem { key, message }: Problem) -> ConnectorError {
        let what = format!("{key} {message}");
        ConnectorError::stop(
            K::Store::REJECTED,
            ErrorKind::Configuration,
            what,
            "correct the setting",
        )
    }
}

#[async_trait]
impl<K: StoreKind, L: DocumentLayer> SinkConnector for KeyedConnector<K, L> {
    fn classes(&self) -> &'static [&'static str] {
        K::PROFILE.classes
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        let of_layer = L::problem(config, Self::contents(config));
        let of_store = self.open(config).map_or_else(Some, |store| K::problem(&store, config));
        [of_store, Selection::read(config).err(), of_layer].into_iter().flatten().collect()
    }

    fn conflicts(&self, _config: &Config, worker: WorkerOptions) -> Vec<Problem> {
        // The sink decodes the original record, so a transform's mask would have no effect.
        let problem = Problem::new("transforms", "are not supported by this sink");
        Vec::from_iter(worker.has_transforms.then_some(problem))
    }

    fn replay(&self, config: &Config) -> Replay {
        Replay::Reread { removes_rows: Self::keeps_rows(config) }
    }

    async fn send_test(&self, config: &Config) -> Result<Option<Attempt>> {
        let store = self.open(config).map_err(Self::invalid)?;
        K::send_test(&store).await
    }

    async fn send_sample(
        &self,
        config: &Config,
        sample: &SampleRow,
    ) -> Result<Option<(Attempt, AttemptContent)>> {
        let store = self.open(config).map_err(Self::invalid)?;
        K::send_sample(&store, sample).await
    }

    fn starts_read_only(&self) -> bool {
        true
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<()> {
        // A copy resumes from the checkpoint in its store, so that must move too. An invalidating
        // sink has only the consumer group's offset, which the worker moves.
        if Self::keeps_rows(config) {
            for offset in wanted.values() {
                move_checkpoint(self.open(config).map_err(Self::invalid)?, *offset).await?;
            }
        }
        Ok(())
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>> {
        let store = self.open(config).map_err(Self::invalid)?;
        let selection = Selection::read(config).map_err(Self::invalid)?;
        L::task::<K>(config, store, selection, &self.server).map_err(Self::invalid)
    }
}
