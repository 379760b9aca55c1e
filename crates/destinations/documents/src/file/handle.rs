//! Gives an async task access to its local file of rows, whose calls block.
//!
//! Each call moves the file to a blocking thread and back. A failed call drops the file, and with
//! it all uncommitted changes. If the file is damaged, it is also deleted, so that the next start
//! of the task rebuilds it from the source.

use std::path::PathBuf;

use highwater_sink_task::{ErrorCodes, Reporter};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::{Area, Entries, FileError, FileResult, RowFile, remove_if_present};
use crate::Result;

/// A task's file. After an error it is closed, and every further call fails.
pub(crate) struct FileHandle {
    /// `None` during a call, whose thread owns the file, and after a failed or cancelled call.
    file: Option<RowFile>,
    path: PathBuf,
    errors: ErrorCodes,
}

impl FileHandle {
    /// Opens the file, and returns it with its catalog: the entry that describes the other entries.
    ///
    /// `restore` parses the catalog's JSON, and gets `None` for an empty file. If it reports
    /// damage, or the file is damaged, the file is replaced by an empty one.
    pub(crate) async fn open<T: Send + 'static>(
        path: PathBuf,
        restore: impl Fn(Option<&str>) -> FileResult<T> + Clone + Send + 'static,
        reporter: &Reporter,
        errors: ErrorCodes,
    ) -> Result<(Self, T)> {
        let mut handle = Self { file: None, path, errors };
        let opened = match handle.load(restore.clone(), reporter).await {
            Err(FileError::Damaged(cause)) => {
                handle.discard(&cause).await;
                handle.load(restore, reporter).await
            }
            opened => opened,
        };
        match opened {
            Ok(catalog) => Ok((handle, catalog)),
            Err(error) => Err(handle.fail(error).await),
        }
    }

    async fn load<T: Send + 'static>(
        &mut self,
        restore: impl FnOnce(Option<&str>) -> FileResult<T> + Send + 'static,
        reporter: &Reporter,
    ) -> FileResult<T> {
        let path = self.path.clone();
        let reporter = reporter.clone();
        let (file, catalog) = blocking(move || {
            let mut file = RowFile::open(path, reporter)?;
            let stored = file.entries()?.get(Area::Catalog, "")?;
            Ok((file, restore(stored.as_deref())?))
        })
        .await?;
        self.file = Some(file);
        Ok(catalog)
    }

    pub(crate) async fn with_file<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut RowFile) -> FileResult<T> + Send + 'static,
    ) -> Result<T> {
        let Some(mut file) = self.file.take() else {
            return Err(self.errors.interrupted("the file of the documents is closed"));
        };
        match blocking(move || Ok((work(&mut file)?, file))).await {
            Ok((result, file)) => {
                self.file = Some(file);
                Ok(result)
            }
            Err(error) => Err(self.fail(error).await),
        }
    }

    pub(crate) async fn with_entries<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Entries<'_>) -> FileResult<T> + Send + 'static,
    ) -> Result<T> {
        self.with_file(move |file| work(&mut file.entries()?)).await
    }

    /// Returns the task's error for a failed call. Deletes the file if it is damaged.
    async fn fail(&self, error: FileError) -> highwater_connector::ConnectorError {
        let cause = match error {
            FileError::Stopped(error) => return error,
            FileError::Unavailable(cause) => cause,
            FileError::Damaged(cause) => {
                self.discard(&cause).await;
                format!("{cause}; it is rebuilt from the source")
            }
        };
        let path = self.path.display();
        self.errors.interrupted(format!("the file {path} cannot be used: {cause}"))
    }

    async fn discard(&self, cause: &str) {
        let path = self.path.clone();
        tracing::info!(path = %path.display(), cause, "the file of the documents is rebuilt");
        // If the file stays, the next attempt to open it reports the damage.
        let _ = spawn_blocking(move || remove_if_present(&path)).await;
    }
}

impl Drop for FileHandle {
    /// Closes the file on another thread, because that writes to the disk.
    fn drop(&mut self) {
        if let Some(file) = self.file.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(file));
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> FileResult<T> + Send + 'static,
) -> FileResult<T> {
    spawn_blocking(work).await.unwrap_or_else(|error| {
        // The library can panic on a page that has changed since the file was opened.
        Err(match error.is_panic() {
            true => FileError::Damaged("a page is not readable".to_owned()),
            false => FileError::Unavailable("the server is stopping".to_owned()),
        })
    })
}
