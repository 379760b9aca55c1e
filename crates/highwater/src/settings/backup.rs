//! Settings for the segment archive and for backups.

use std::path::{Path, PathBuf};

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem};
use highwater_storage::ArchiveConfig;

const ARCHIVE_DIR: &str = "Folder to which closed segments of topics with highwater.archive=true are copied before retention or DeleteRecords deletes them. Created if missing; preferably on another volume. Deletion waits for the copy, unless the archive is failing and the log has reached log.total_max_bytes or the disk is full. Empty: nothing is archived.";
const ARCHIVE_BY_DEFAULT: &str = "Whether topics that do not set highwater.archive are archived. Compacted topics are never archived.";
const BACKUP_DIR: &str = "Folder in which the server writes backups and from which it restores topics, on HTTP requests from this machine only. Must be separate from the data folder. Empty: disabled; the data folder of a stopped server can still be backed up.";

/// Returns the configuration keys for the archive and backups.
pub(crate) fn keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    let key = ConfigKey::new;
    vec![
        key("archive.dir", KeyType::Path, Some(""), Medium, ARCHIVE_DIR),
        key("archive.by_default", KeyType::Boolean, Some("false"), Low, ARCHIVE_BY_DEFAULT),
        key("backup.dir", KeyType::Path, Some(""), Medium, BACKUP_DIR),
    ]
}

/// Reads the archive's settings.
pub(crate) fn archive(config: &Config) -> Result<Option<ArchiveConfig>, Problem> {
    let by_default = config.flag("archive.by_default");
    Ok(folder(config, "archive.dir")?.map(|dir| ArchiveConfig { dir, by_default }))
}

/// Returns the archive or backup folder that `key` configures. Rejects a folder that overlaps the
/// data folder, because the log and the backup would mistake each other's files for their own.
pub(crate) fn folder(config: &Config, key: &str) -> Result<Option<PathBuf>, Problem> {
    let text = config.text(key).trim();
    if text.is_empty() {
        return Ok(None);
    }
    check_outside_data_dir(key, text, config)?;
    Ok(Some(absolute(text)))
}

/// Rejects a folder that is inside the data folder or contains it.
pub(crate) fn check_outside_data_dir(
    key: &str,
    text: &str,
    config: &Config,
) -> Result<(), Problem> {
    check_no_overlap(key, text, config.text("data_dir"), "the data folder")
}

/// Rejects a folder that is inside `other` or contains it. `name` describes `other` in the error.
pub(crate) fn check_no_overlap(
    key: &str,
    text: &str,
    other: &str,
    name: &str,
) -> Result<(), Problem> {
    let dir = absolute(text);
    let other = absolute(other);
    if !dir.starts_with(&other) && !other.starts_with(&dir) {
        return Ok(());
    }
    let message = format!("is {text:?}; it must not overlap {name}");
    Err(Problem::new(key, message))
}

fn absolute(text: &str) -> PathBuf {
    std::path::absolute(text).unwrap_or_else(|_| Path::new(text).to_owned())
}
