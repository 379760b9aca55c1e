//! The folder with the files of a server's document destinations.
//!
//! Each connector has one file, whose name starts with the [`stem`] of the connector's name.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use highwater_pipeline_traits::host::Host;
use sha2::{Digest as _, Sha256};

/// The part of a connector's name that a file name repeats, for an operator who looks at the folder.
const READABLE_CHARACTERS: usize = 64;

/// The number of hexadecimal digits that end a [`stem`].
const DIGEST_DIGITS: usize = 16;

#[derive(Clone)]
enum Location {
    Fixed(PathBuf),
    /// In the system's temporary folder, which the servers of several clusters may share.
    Temporary(Box<Host>),
}

/// The location of a server's files, of which each connector has one.
#[derive(Clone)]
pub struct Folder(Location);

impl Folder {
    /// Returns a server's folder. It is in the data folder, or else in the temporary folder.
    pub fn of(host: &Host) -> Self {
        match &host.cache {
            Some(data) => Self::in_data(data),
            None => Self(Location::Temporary(Box::new(host.clone()))),
        }
    }

    /// Returns the folder within a server's data folder.
    pub fn in_data(data: &Path) -> Self {
        Self::at(data.join("documents"))
    }

    /// Returns the folder with this path. It is created with its first file.
    pub const fn at(path: PathBuf) -> Self {
        Self(Location::Fixed(path))
    }

    async fn path(&self) -> Result<PathBuf, String> {
        match &self.0 {
            Location::Fixed(path) => Ok(path.clone()),
            Location::Temporary(host) => {
                let cluster = stem(&host.cluster_id().await?);
                Ok(std::env::temp_dir().join(format!("highwater-documents-{cluster}")))
            }
        }
    }

    pub(crate) async fn file_of(&self, connector: &str) -> Result<PathBuf, String> {
        Ok(self.path().await?.join(format!("{}.redb", stem(connector))))
    }

    /// Lists the files. Call it before listing the connectors, so that a new one cannot lose its file.
    ///
    /// # Errors
    /// If the folder's name is not known yet.
    pub async fn files(&self) -> Result<Files, String> {
        let path = self.path().await?;
        let listed = tokio::task::spawn_blocking(move || list(&path)).await;
        listed.map(Files).map_err(|error| error.to_string())
    }
}

/// The files of a folder, with their sizes.
pub struct Files(Vec<ListedFile>);

struct ListedFile {
    path: PathBuf,
    bytes: u64,
}

impl Files {
    /// Returns true if there is no file.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a connector has a file.
    pub fn has(&self, connector: &str) -> bool {
        let stem = stem(connector);
        self.0.iter().any(|file| file.path.file_stem().is_some_and(|own| *own == *stem))
    }

    /// Returns their total size.
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|file| file.bytes).sum()
    }

    /// Deletes the files of all but these connectors. A failed deletion is ignored, so the next
    /// listing has that file again.
    pub async fn keep_only(self, connectors: &[String]) {
        let stems: BTreeSet<_> = connectors.iter().map(|name| stem(name)).collect();
        for ListedFile { path, .. } in self.0 {
            if !path.file_stem().is_some_and(|own| stems.contains(&*own.to_string_lossy())) {
                let _ = tokio::task::spawn_blocking(move || fs::remove_file(path)).await;
            }
        }
    }
}

/// Lists Highwater's files in a folder. One that is missing or unreadable counts as empty.
fn list(folder: &Path) -> Vec<ListedFile> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_str().is_some_and(is_own_file))
        .filter_map(|entry| {
            Some(ListedFile { path: entry.path(), bytes: entry.metadata().ok()?.len() })
        })
        .collect()
}

/// Returns true for the name of a connector's file, or of the copy that a scrub writes. The data
/// folder may have had a folder `documents` already, with files that must not be deleted.
fn is_own_file(name: &str) -> bool {
    let Some((_, ending)) = name.rsplit_once('-') else { return false };
    let Some((digits, "redb" | "copy")) = ending.split_once('.') else { return false };
    digits.len() == DIGEST_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns a file name for any text. Distinct texts have distinct names, even if case is ignored.
pub(crate) fn stem(name: &str) -> String {
    let letters = name.chars().filter(|it| it.is_ascii_alphanumeric() || matches!(it, '-' | '_'));
    let readable: String = letters.take(READABLE_CHARACTERS).collect();
    format!("{readable}-{:.DIGEST_DIGITS$}", digest(name))
}

/// Returns the SHA-256 of a text, in hexadecimal.
pub(crate) fn digest(text: &str) -> String {
    base16ct::lower::encode_string(&Sha256::digest(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_files_of_other_programs_are_never_deleted() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = Folder::at(temporary.path().to_owned());
        let file = folder.file_of("shop-search.v2").await.unwrap();
        let own = [file.with_extension("copy"), file];
        let others = ["report.pdf", "notes-2.copy", "app.redb", "scan-0123456789abcdef.pdf"]
            .map(|name| temporary.path().join(name));
        for path in own.iter().chain(&others) {
            fs::write(path, "x").unwrap();
        }

        folder.files().await.unwrap().keep_only(&[]).await;
        assert!(!own.iter().any(|path| path.exists()));
        assert!(others.iter().all(|path| path.exists()));
    }
}
