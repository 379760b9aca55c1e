//! Files in local folders and in S3. Every call blocks, and checks the operator's allow-lists,
//! because locations also come from catalogs and from other writers' metadata.

mod http;
mod lease;
mod local;
mod location;
mod reader;
mod s3;
mod writer;

use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use highwater_connector::AllowedPaths;
pub(crate) use highwater_net::http::base_url;

pub(crate) use self::http::{Http, UrlCheck, block_on, is_throttled};
pub(crate) use self::lease::{Lease, Renewal};
use self::local::LocalFile;
pub(crate) use self::location::Location;
pub(crate) use self::reader::Reader;
use self::s3::Object;
pub(crate) use self::s3::{S3, S3Settings, amazon_endpoint};
pub(crate) use self::writer::Writer;
use crate::error::{Error, Result};

/// The limit for a file or a response that is read into memory at once.
const MAX_READ_BYTES: usize = 256 << 20;

#[derive(Clone)]
pub(crate) struct Storage {
    paths: Arc<AllowedPaths>,
    s3: Arc<S3>,
}

/// A file in a folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Listed {
    /// The path from the listed folder.
    pub(crate) name: String,
    pub(crate) location: String,
    pub(crate) modified: SystemTime,
}

/// The depth of a listing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    Folder,
    /// Includes the files of all subfolders.
    Tree,
}

/// A location that has passed the allow-lists.
enum Resolved {
    Local(LocalFile),
    S3(Object),
}

impl Storage {
    pub(crate) fn new(paths: AllowedPaths, s3: Arc<S3>) -> Self {
        Self { paths: Arc::new(paths), s3 }
    }

    /// Uses a catalog's credentials for the files below `folder`.
    pub(crate) fn lease(&self, folder: &str, lease: Lease) {
        if let Ok(Location::S3 { bucket, key }) = Location::parse(folder) {
            self.s3.leases.set(format!("{bucket}/{key}").trim_end_matches('/'), lease);
        }
    }

    fn resolve(&self, location: &str) -> Result<Resolved> {
        match Location::parse(location).map_err(|why| Error::Rejected(why.to_owned()))? {
            Location::Local(path) => LocalFile::resolve(&self.paths, path).map(Resolved::Local),
            Location::S3 { bucket, key } => self.s3.object(bucket, key).map(Resolved::S3),
        }
    }

    pub(crate) fn allows(&self, location: &str) -> bool {
        !matches!(self.resolve(location), Err(Error::Rejected(_) | Error::Connector(_)))
    }

    /// Runs an operation on a location, and names the location in any error.
    fn with_resolved<T>(
        &self,
        location: &str,
        operation: impl FnOnce(Resolved) -> Result<T>,
    ) -> Result<T> {
        self.resolve(location).and_then(operation).map_err(|error| error.context(location))
    }

    pub(crate) fn read(&self, location: &str) -> Result<Bytes> {
        self.with_resolved(location, |resolved| match resolved {
            Resolved::Local(file) => file.read(),
            Resolved::S3(object) => object.read(),
        })
    }

    /// Opens a file for reads of byte ranges.
    pub(crate) fn open(&self, location: &str) -> Result<Reader> {
        self.with_resolved(location, |resolved| Reader::open(location, resolved))
    }

    /// Starts a new file, and creates its folder if necessary.
    pub(crate) fn create(&self, location: &str) -> Result<Writer> {
        self.with_resolved(location, |resolved| Writer::create(location, resolved))
    }

    /// Writes a new file durably.
    pub(crate) fn write(&self, location: &str, content: impl Into<Bytes>) -> Result<()> {
        let mut writer = self.create(location)?;
        writer.write_all(&content.into())?;
        writer.finish().map(drop)
    }

    /// Creates or replaces a file atomically. The caller must hold the folder's lock.
    pub(crate) fn replace(&self, location: &str, content: Bytes) -> Result<()> {
        self.with_resolved(location, |resolved| match resolved {
            Resolved::Local(file) => file.replace(&content).map_err(local::error),
            Resolved::S3(object) => object.put(content),
        })
    }

    /// Creates a file atomically, or returns false if another writer has created it. After an
    /// error the file may exist. The caller must hold the folder's lock.
    pub(crate) fn publish(&self, location: &str, content: Bytes) -> Result<bool> {
        self.with_resolved(location, |resolved| match resolved {
            Resolved::Local(file) => file.publish(&content).map_err(local::error),
            Resolved::S3(object) => object.publish(content),
        })
    }

    /// Locks a local file until the result is dropped. S3 has no locks.
    pub(crate) fn lock(&self, location: &str) -> Result<Option<File>> {
        self.with_resolved(location, |resolved| match resolved {
            Resolved::Local(file) => file.lock().map(Some).map_err(local::error),
            Resolved::S3(_) => Ok(None),
        })
    }

    /// Deletes a file if it exists.
    pub(crate) fn delete(&self, location: &str) -> Result<()> {
        let deleted = self.with_resolved(location, |resolved| match resolved {
            Resolved::Local(file) => file.delete().map_err(local::error),
            Resolved::S3(object) => object.delete(),
        });
        if_found(deleted).map(drop)
    }

    /// Makes the deletions in the folder of `location` durable.
    pub(crate) fn sync_deletion(&self, location: &str) -> Result<()> {
        self.with_resolved(location, |resolved| match resolved {
            Resolved::Local(file) => file.sync_folder().map_err(local::error),
            Resolved::S3(_) => Ok(()),
        })
    }

    /// Lists the files directly in a folder. A missing folder is empty.
    pub(crate) fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        self.list_to(folder, Depth::Folder)
    }

    pub(crate) fn list_to(&self, folder: &str, depth: Depth) -> Result<Vec<Listed>> {
        let folder = folder.trim_end_matches('/');
        let names = self.with_resolved(folder, |resolved| match resolved {
            Resolved::Local(folder) => folder.files(depth).map_err(local::error),
            Resolved::S3(prefix) => prefix.files(depth),
        });
        let listed =
            |(name, modified)| Listed { location: format!("{folder}/{name}"), name, modified };
        Ok(if_found(names)?.into_iter().flatten().map(listed).collect())
    }
}

/// Converts [`Error::NotFound`] to `None`.
pub(crate) fn if_found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}

fn too_large() -> Error {
    Error::Invalid(format!("a read exceeds the limit of {} MiB", MAX_READ_BYTES >> 20))
}
