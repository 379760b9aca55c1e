//! Errors of archiving, backup and restore, and their stable codes.

use std::path::{Path, PathBuf};

use thiserror::Error;
use uuid::Uuid;

use crate::LogError;

/// An error of archiving, backup or restore. [`CopyError::code`] is stable, but the message is not.
#[derive(Clone, Debug, Error)]
pub enum CopyError {
    /// An error of the log or the disk.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A file of a backup or archive is missing or corrupt.
    #[error("{} is damaged: {reason}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Description of the damage.
        reason: String,
    },
    /// The folder contains an incomplete backup.
    #[error("{} contains an incomplete backup", path.display())]
    Unfinished {
        /// The folder.
        path: PathBuf,
    },
    /// The folder has neither a backup nor an archive.
    #[error("{} contains neither a backup nor an archive", path.display())]
    Missing {
        /// The folder.
        path: PathBuf,
    },
    /// The folder is neither empty nor the expected backup or archive.
    #[error("{} is not empty and does not contain a Highwater {wanted}", path.display())]
    Foreign {
        /// The folder.
        path: PathBuf,
        /// The expected content: `backup` or `archive`.
        wanted: &'static str,
    },
    /// The folder contains a backup or archive of another cluster.
    #[error("{} belongs to cluster {found}, but this is cluster {ours}", path.display())]
    OtherCluster {
        /// The folder.
        path: PathBuf,
        /// The cluster id found in the folder.
        found: String,
        /// This log's cluster id.
        ours: String,
    },
    /// A previously initialized archive no longer exists.
    #[error("the archive at {} is unavailable: {} no longer exists; check that the volume is mounted", path.display(), file.display())]
    ArchiveGone {
        /// The archive's folder.
        path: PathBuf,
        /// The missing file.
        file: PathBuf,
    },
    /// Another backup has locked the folder.
    #[error("{} is in use by another backup", path.display())]
    Busy {
        /// The folder.
        path: PathBuf,
    },
    /// The restore's target folder is not empty.
    #[error("{} is not empty", path.display())]
    TargetNotEmpty {
        /// The folder.
        path: PathBuf,
    },
    /// The backup or archive does not contain the topic.
    #[error("{} does not contain topic {topic}", path.display())]
    TopicMissing {
        /// The folder.
        path: PathBuf,
        /// The requested name or id.
        topic: String,
    },
    /// The archive contains several topics with this name, because the topic was recreated.
    #[error("{} contains several topics named {topic}: {}", path.display(), listed(ids))]
    TopicAmbiguous {
        /// The folder.
        path: PathBuf,
        /// The requested name.
        topic: String,
        /// The ids of the matching topics.
        ids: Vec<Uuid>,
    },
    /// An internal topic can be restored only as part of a full restore.
    ///
    /// If it were renamed, its contents would lose their access protection. If it kept its name,
    /// the running server would not load it.
    #[error(
        "topic {topic} cannot be restored as {name}: internal topics can be restored only by a full restore"
    )]
    TopicInternal {
        /// The topic's original name.
        topic: String,
        /// The requested target name.
        name: String,
    },
    /// The operation was cancelled.
    #[error("the operation was stopped before it completed")]
    Stopped,
}

impl CopyError {
    /// Returns the stable error code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Log(error) => error.code(),
            Self::Damaged { .. } => "BACKUP_DAMAGED",
            Self::Unfinished { .. } => "BACKUP_UNFINISHED",
            Self::Missing { .. } => "BACKUP_NOT_FOUND",
            Self::Foreign { .. } => "BACKUP_FOLDER_FOREIGN",
            Self::OtherCluster { .. } => "BACKUP_OTHER_CLUSTER",
            Self::ArchiveGone { .. } => "ARCHIVE_GONE",
            Self::Busy { .. } => "BACKUP_BUSY",
            Self::TargetNotEmpty { .. } => "RESTORE_TARGET_NOT_EMPTY",
            Self::TopicMissing { .. } => "BACKUP_TOPIC_NOT_FOUND",
            Self::TopicAmbiguous { .. } => "BACKUP_TOPIC_AMBIGUOUS",
            Self::TopicInternal { .. } => "BACKUP_TOPIC_INTERNAL",
            Self::Stopped => "BACKUP_STOPPED",
        }
    }

    pub(crate) fn damaged(path: &Path, reason: String) -> Self {
        Self::Damaged { path: path.to_owned(), reason }
    }
}

fn listed(ids: &[Uuid]) -> String {
    ids.iter().map(Uuid::to_string).collect::<Vec<_>>().join(", ")
}
