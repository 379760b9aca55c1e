//! A partition's metadata files: leader epochs, log start offset, topic id and producer snapshots.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::path::PathBuf;
use std::sync::Arc;

use uuid::Uuid;

use super::leader_epochs::LeaderEpochs;
use crate::LogError;
use crate::disk::atomic_file;
use crate::disk::data_dir::kafka_uuid;
use crate::disk::file_name::{self, FileKind};
use crate::disk::fs::FileSystem;
use crate::producer::snapshot;
use crate::producer::state_manager::ProducerStateManager;

const EPOCHS: &str = "leader-epoch-checkpoint";
const LOG_START: &str = "log-start-offset-checkpoint";
const METADATA: &str = "partition.metadata";

/// A partition's identity and folder.
#[derive(Clone, Debug)]
pub(crate) struct PartitionDir {
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) dir: PathBuf,
    pub(crate) topic: String,
    pub(crate) index: i32,
    pub(crate) topic_id: Uuid,
}

impl PartitionDir {
    /// Returns the partition's name, `topic-index`, which is also its folder's name.
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }

    pub(crate) fn sync_dir(&self) -> Result<(), LogError> {
        site!("place.folder", self.fs.sync_dir(&self.dir)).map_err(LogError::io("sync", &self.dir))
    }

    /// Writes the leader epoch checkpoint. It is durable after the folder is synced.
    pub(crate) fn put_epochs(&self, epochs: &LeaderEpochs) -> Result<(), LogError> {
        self.put(EPOCHS, &epochs.to_text())
    }

    pub(crate) fn read_epochs(&self) -> Result<LeaderEpochs, LogError> {
        let (path, text) = self.read(EPOCHS)?;
        let text = text.ok_or_else(|| LogError::damaged(&path, "the file is missing"))?;
        LeaderEpochs::parse(&text).map_err(|reason| LogError::damaged(&path, reason))
    }

    /// Writes the log start offset in Kafka's offset checkpoint format. It is durable after the
    /// folder is synced.
    pub(crate) fn put_log_start(&self, offset: i64) -> Result<(), LogError> {
        self.put_offset(LOG_START, offset)
    }

    /// Reads the log start offset, which is 0 if no records were ever deleted.
    pub(crate) fn read_log_start(&self) -> Result<i64, LogError> {
        Ok(self.read_offset(LOG_START)?.unwrap_or(0))
    }

    pub(crate) fn put_offset(&self, name: &str, offset: i64) -> Result<(), LogError> {
        // Kafka's format: version 0, one entry, then `topic partition offset`.
        self.put(name, &format!("0\n1\n{} {} {offset}\n", self.topic, self.index))
    }

    /// Reads this partition's offset from the checkpoint file `name`, if the file exists.
    pub(crate) fn read_offset(&self, name: &str) -> Result<Option<i64>, LogError> {
        let (path, text) = self.read(name)?;
        let Some(text) = text else { return Ok(None) };
        text.strip_prefix(&format!("0\n1\n{} {} ", self.topic, self.index))
            .and_then(|offset| offset.trim_end().parse().ok())
            .map(Some)
            .ok_or_else(|| {
                LogError::damaged(&path, "the file is not an offset checkpoint for this partition")
            })
    }

    /// Writes the producer snapshot for `offset`. It is durable after the folder is synced.
    pub(crate) fn put_snapshot(
        &self,
        producers: &ProducerStateManager,
        offset: i64,
    ) -> Result<(), LogError> {
        let path = file_name::path(&self.dir, offset, FileKind::Snapshot);
        atomic_file::put(self.fs.as_ref(), &path, &snapshot::encode(producers))
    }

    /// Writes the topic id to `partition.metadata`. It is durable after the folder is synced.
    pub(crate) fn put_metadata(&self) -> Result<(), LogError> {
        self.put(METADATA, &self.metadata())
    }

    /// Fails if the partition folder belongs to a different topic that had the same name.
    pub(crate) fn check_metadata(&self) -> Result<(), LogError> {
        let (path, text) = self.read(METADATA)?;
        if text.as_deref() == Some(self.metadata().as_str()) {
            return Ok(());
        }
        Err(LogError::damaged(
            &path,
            format!("the file does not contain topic id {}", kafka_uuid(self.topic_id)),
        ))
    }

    fn metadata(&self) -> String {
        format!("version: 0\ntopic_id: {}\n", kafka_uuid(self.topic_id))
    }

    fn put(&self, name: &str, text: &str) -> Result<(), LogError> {
        atomic_file::put(self.fs.as_ref(), &self.dir.join(name), text.as_bytes())
    }

    fn read(&self, name: &str) -> Result<(PathBuf, Option<String>), LogError> {
        let path = self.dir.join(name);
        let text = atomic_file::read_text(self.fs.as_ref(), &path)?;
        Ok((path, text))
    }
}
