//! The local file with the source rows from which a sink builds its documents. All calls block.
//!
//! It is a `redb` database with one ordered map. The *catalog* is the entry that describes the
//! others, and has the checkpoint. The file is disposable: a damaged one is deleted, and filled
//! again from snapshots.
//!
//! `entries` divides the map into areas, and `handle` moves the calls off the runtime's threads.

mod entries;
mod handle;

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use highwater_connector::ConnectorError;
use highwater_sink_task::Reporter;
use redb::{
    Database, DatabaseError, Durability, ReadableDatabase as _, ReadableTable as _,
    TableDefinition, WriteTransaction,
};

pub(crate) use self::entries::{Area, Entries, Side};
pub(crate) use self::handle::FileHandle;

const MAP: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("entries");
const CACHE_BYTES: usize = 48 << 20;

/// The time that the previous task may need to close the file.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_PAUSE: Duration = Duration::from_millis(5);

/// The number of entries that a scrub copies between two reports of progress.
const ENTRIES_PER_STEP: usize = 10_000;

pub(crate) type FileResult<T> = Result<T, FileError>;

/// The reason why a call has failed.
pub(crate) enum FileError {
    /// The contents are wrong, so the file must be rebuilt.
    Damaged(String),
    /// The disk or a lock is in the way, and the contents may be intact.
    Unavailable(String),
    /// The task has ended.
    Stopped(ConnectorError),
}

/// Only the errors of the disk and of the lock leave the file in place. All others count as damage.
impl<E: Into<redb::Error>> From<E> for FileError {
    fn from(error: E) -> Self {
        match error.into() {
            redb::Error::Io(cause)
                if !matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) =>
            {
                Self::Unavailable(cause.to_string())
            }
            error @ (redb::Error::DatabaseAlreadyOpen | redb::Error::PreviousIo) => {
                Self::Unavailable(error.to_string())
            }
            error => Self::Damaged(error.to_string()),
        }
    }
}

/// An open file. Dropping it discards all changes since the last commit.
pub(crate) struct RowFile {
    /// Declared first, because it must end before the database closes.
    transaction: Option<WriteTransaction>,
    database: Database,
    path: PathBuf,
    reporter: Reporter,
}

impl RowFile {
    /// Opens or creates the file, and verifies its checksums.
    fn open(path: PathBuf, reporter: Reporter) -> FileResult<Self> {
        if let Some(folder) = path.parent() {
            create_private_folder(folder)?;
        }
        let database = open_database(&path)?;
        // A crash during a scrub leaves its copy behind.
        remove_if_present(&copy_path(&path))?;
        Ok(Self { transaction: None, database, path, reporter })
    }

    /// Returns the map with all uncommitted changes. Begins a transaction if none is open.
    pub(crate) fn entries(&mut self) -> FileResult<Entries<'_>> {
        let transaction = self.take_transaction()?;
        let map = self.transaction.insert(transaction).open_table(MAP)?;
        Ok(Entries::new(map, &self.reporter))
    }

    fn take_transaction(&mut self) -> FileResult<WriteTransaction> {
        match self.transaction.take() {
            Some(transaction) => Ok(transaction),
            None => Ok(self.database.begin_write()?),
        }
    }

    /// Commits all changes together with the catalog. A crash undoes the commits since the last one
    /// with [`Durability::Immediate`].
    pub(crate) fn commit(&mut self, catalog: &str, durability: Durability) -> FileResult<()> {
        self.entries()?.put(Area::Catalog, "", catalog)?;
        let mut transaction = self.take_transaction()?;
        transaction.set_durability(durability)?;
        Ok(transaction.commit()?)
    }

    /// Replaces the file with a copy of its committed entries, because free pages keep old values.
    /// Call it only directly after a commit.
    pub(crate) fn scrub(&mut self) -> FileResult<()> {
        let path = copy_path(&self.path);
        let copy = open_database(&path)?;
        let writing = copy.begin_write()?;
        self.copy_entries(&writing)?;
        writing.commit()?;

        fs::rename(path, &self.path)?;
        self.database = copy;
        Ok(())
    }

    fn copy_entries(&self, writing: &WriteTransaction) -> FileResult<()> {
        let reading = self.database.begin_read()?;
        let original = reading.open_table(MAP)?;
        let mut copy = writing.open_table(MAP)?;
        for (count, entry) in original.iter()?.enumerate() {
            let (key, value) = entry?;
            copy.insert(key.value(), value.value())?;
            if count % ENTRIES_PER_STEP == 0 {
                self.reporter.step().map_err(FileError::Stopped)?;
            }
        }
        Ok(())
    }

    /// Returns the file's size. Fails if it was deleted.
    pub(crate) fn bytes(&self) -> FileResult<u64> {
        Ok(fs::metadata(&self.path)?.len())
    }
}

/// Returns the path of the copy that [`RowFile::scrub`] writes.
fn copy_path(path: &Path) -> PathBuf {
    path.with_extension("copy")
}

/// Creates a folder that only this user can read. In a temporary folder, another user may have come
/// first.
fn create_private_folder(folder: &Path) -> FileResult<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;

    // The other user can also have left a link to a folder of this user.
    let user = rustix::process::geteuid().as_raw();
    if fs::symlink_metadata(folder)?.uid() != user || fs::metadata(folder)?.uid() != user {
        let reason = format!("the folder {} belongs to another user", folder.display());
        return Err(FileError::Unavailable(reason));
    }
    if fs::metadata(folder)?.mode() & 0o077 != 0 {
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        File::open(folder)?.set_permissions(private)?;
    }
    Ok(())
}

fn open_database(path: &Path) -> Result<Database, DatabaseError> {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);

    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match builder.create(path) {
            Err(DatabaseError::DatabaseAlreadyOpen) if Instant::now() < deadline => {
                std::thread::sleep(LOCK_PAUSE);
            }
            opened => return opened,
        }
    }
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
