//! The file. One rename commits its tables together with their checkpoint.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{SinkContext, TopicPartition};
use highwater_sink_task::copy::CopyEvent;
use highwater_sink_task::{
    Claim, CommitPolicy, CopySink, ErrorCodes, Reporter, StoredCheckpoint, TrailReader,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::Result;
use crate::store::FileStore;
use crate::table::Table;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Contents {
    /// The id of the latest claim. Only its task may commit.
    claim: String,
    pub(crate) checkpoint: StoredCheckpoint,
    /// The engine's notes, by their ids. They include the positions of the tables that wait.
    pub(crate) notes: BTreeMap<String, String>,
    /// The tables, by their qualified names in the source.
    pub(crate) tables: BTreeMap<String, Table>,
}

/// The target of one connector, whose task is `CopyTask::new(TableFile::new(path))`.
#[derive(Clone)]
pub struct TableFile {
    path: PathBuf,
}

/// Replaces the file's contents with the result of `edit`, and returns that.
fn update(
    path: &Path,
    edit: impl FnOnce(Contents) -> io::Result<Contents>,
) -> io::Result<Contents> {
    // The rename replaces the file, so the lock must be on its folder.
    let folder = File::open(path.with_file_name("."))?;
    folder.lock()?;
    let contents = edit(match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Contents::default(),
        bytes => serde_json::from_slice(&bytes?)?,
    })?;

    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(&serde_json::to_vec(&contents)?)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    folder.sync_all()?;
    Ok(contents)
}

impl TableFile {
    /// Creates the target for a file that the server's allow-list has accepted.
    pub const fn new(path: PathBuf) -> Self {
        Self { path }
    }

    /// Stores the contents, unless another task has claimed the file.
    pub(crate) async fn commit(&self, contents: Contents) -> Result<()> {
        let if_owner = move |stored: Contents| match stored.claim == contents.claim {
            true => Ok(contents),
            false => Err(io::Error::other("another task has claimed the file, or it is gone")),
        };
        self.update(if_owner).await.map(drop)
    }

    /// Runs [`update`] without blocking the runtime.
    async fn update(
        &self,
        edit: impl FnOnce(Contents) -> io::Result<Contents> + Send + 'static,
    ) -> Result<Contents> {
        let path = self.path.clone();
        let updated = tokio::task::spawn_blocking(move || update(&path, edit)).await;
        let updated = updated.unwrap_or_else(|panic| Err(panic.into()));
        updated.map_err(|error| Self::ERRORS.interrupted(error.to_string()))
    }
}

#[async_trait]
impl CopySink for TableFile {
    type Reader = TrailReader;
    type Store = FileStore;

    const ERRORS: ErrorCodes = ErrorCodes::new("TABLES_RETRY", "TABLES_POSITION_LOST", "the file");

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::EachBatch { records: 1000 }
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<TrailReader> {
        Ok(TrailReader::new(context))
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<FileStore>> {
        let [trail] = partitions else {
            return Err(Self::ERRORS.interrupted("the sink reads only one partition"));
        };
        let take_over = |stored| Ok(Contents { claim: Uuid::new_v4().to_string(), ..stored });
        let mut contents = self.update(take_over).await?;

        let mut applied = contents.checkpoint.restore();
        if applied.identify_topic(&**context, trail).await? {
            for table in contents.tables.values_mut() {
                table.state.apply(CopyEvent::PositionChanged);
            }
        }

        let omissions = contents.notes.values().cloned().collect();
        let store = FileStore::new(self.clone(), contents, Arc::clone(context), reporter);
        Ok(Claim { omissions, ..Claim::new(store, [(trail.clone(), applied)].into()) })
    }
}
