//! The worker's implementation of [`TaskStore`].

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use highwater_cdc::decode::hw_header;
use highwater_connector::{
    ConnectorError, Generation, LoggedRecord, OwnRecord, SkippedRow, SourceOffset, TaskStore,
};
use highwater_kafka_client::{Admin, OffsetSpec, ReadRecord, Reader};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::pacer::Pacer;
use super::read_backwards::read_backwards;
use super::record_writer::RecordWriter;
use super::row_skipper::RowSkipper;
use crate::config::WorkerConfig;
use crate::plugins::Properties;
use crate::secrets::{UrlReference, has_reference};
use crate::status::Status;
use crate::storage::log_error;
use crate::task::shared::TaskServices;

/// A source task's access to its offset and its topics.
pub(crate) struct WriterStore {
    pub(crate) record_writer: Arc<Mutex<RecordWriter>>,
    pub(crate) reader: Reader,
    pub(crate) admin: Admin,
    pub(crate) skipper: Arc<RowSkipper>,
    pub(crate) status: watch::Sender<Status>,
    /// The task's configuration as stored, with its secret references.
    pub(crate) given: Properties,
    pub(crate) worker: WorkerConfig,
    pub(crate) services: Option<Weak<TaskServices>>,
    /// The task's topic, unless each table has its own.
    pub(crate) trail: Option<String>,
    pub(crate) pacer: parking_lot::Mutex<Pacer>,
}

impl WriterStore {
    fn trail_with_services(&self) -> Option<(&str, Arc<TaskServices>)> {
        self.trail.as_deref().zip(self.services.as_ref()?.upgrade())
    }
}

#[async_trait]
impl TaskStore for WriterStore {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        self.record_writer.lock().await.store_explicit(offset.clone()).await
    }

    async fn read_back(
        &self,
        topic: &str,
        from: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        self.reader
            .read_from(topic, 0, from, &mut |record: ReadRecord| {
                take(OwnRecord { offset: record.offset, key: record.key, value: record.value });
            })
            .await
            .map(drop)
            .map_err(|error| log_error(&error))
    }

    async fn current_secret(&self, key: &str) -> Option<String> {
        // A referenced URL also gives the user, and needs the address.
        let given = if self.given.values().any(|value| UrlReference::parse(value).is_some()) {
            Properties::clone(&self.given)
        } else {
            let reference = self.given.get(key).filter(|value| has_reference(value))?;
            Properties::from([(key.to_owned(), reference.clone())])
        };

        let WorkerConfig { secrets, checks, source_timeout, .. } = &self.worker;
        let secrets = secrets.clone();
        // Reading a secret's file can block indefinitely.
        let resolved = checks.run(*source_timeout, move || secrets.resolve(&given)).await;
        resolved.ok()?.ok()?.properties.remove(key)
    }

    async fn topic_id(&self, topic: &str) -> Result<Option<String>, ConnectorError> {
        let described =
            self.admin.describe_topic(topic).await.map_err(|error| log_error(&error))?;
        // Old brokers have no topic ids.
        Ok(described.map(|it| if it.id.is_nil() { it.name } else { it.id.to_string() }))
    }

    async fn read_newest_first(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(LoggedRecord) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        self.read_newest_with_header(topic, "", &mut |record, _| take(record)).await
    }

    async fn read_newest_with_header(
        &self,
        topic: &str,
        header: &str,
        take: &mut (dyn FnMut(LoggedRecord, Option<Bytes>) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        let described =
            self.admin.describe_topic(topic).await.map_err(|error| log_error(&error))?;
        for partition in 0..described.map_or(0, |topic| topic.partitions) {
            read_backwards(
                &self.reader,
                topic,
                partition,
                &mut |ReadRecord { key, value, headers, .. }| {
                    let record = LoggedRecord { partition, key, value, hw: hw_header(&headers) };
                    take(
                        record,
                        headers.into_iter().find(|(name, _)| name == header).map(|it| it.1),
                    )
                },
            )
            .await?;
        }
        Ok(())
    }

    async fn start_generation(&self, offset: &SourceOffset) -> Result<Generation, ConnectorError> {
        let generation = self.record_writer.lock().await.start_generation(offset.clone()).await?;
        tracing::info!(%generation, "the source started a new generation");
        self.status.send_modify(|status| {
            status.generation = Some(generation);
            status.position = Some(offset.clone());
        });
        Ok(generation)
    }

    async fn readers_apply_defaults(&self) -> bool {
        let Some((trail, services)) = self.trail_with_services() else { return false };
        services.readers.readers_apply_defaults(trail).await
    }

    async fn must_pace_snapshot(&self) -> bool {
        let Some((trail, services)) = self.trail_with_services() else { return false };
        if self.pacer.lock().is_waiting(Instant::now()) {
            return true;
        }
        let end = self.reader.list_offset(trail, 0, OffsetSpec::Latest).await;
        let end = end.ok().flatten().map_or(0, |listed| listed.offset);
        let positions = services.readers.sink_positions(trail);
        self.pacer.lock().must_wait(Instant::now(), end, &positions)
    }

    fn tolerates_errors(&self) -> bool {
        self.skipper.is_tolerant()
    }

    fn transforms_hide_values(&self) -> bool {
        self.skipper.transforms.hides_fields()
    }

    fn report_start(&self, activity: &str) {
        self.status.send_modify(|status| activity.clone_into(&mut status.activity));
    }

    fn count_dead_letter(&self) {
        self.skipper.count();
    }

    async fn skip(&self, row: SkippedRow) -> Result<(), ConnectorError> {
        self.skipper.skip(row).await
    }
}
