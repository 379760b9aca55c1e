//! Writes a new file of any size with a bounded buffer.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::mem::take;

use object_store::MultipartUpload;

use super::Resolved;
use super::local::{self, LocalFile};
use super::s3::{Object, wait};
use crate::error::{Error, Result};

const FILE_BUFFER_BYTES: usize = 64 << 10;
/// S3's minimum for every part but the last. Some services also require equal sizes.
const PART_BYTES: usize = 5 << 20;

/// A file that is being written. It is removed if it is dropped before [`Writer::finish`].
pub(crate) struct Writer {
    location: String,
    size: u64,
    output: Output,
    /// The first failed write, after which the content has a gap.
    failure: Option<Error>,
    is_finished: bool,
}

enum Output {
    Local { path: LocalFile, file: BufWriter<File> },
    S3(Upload),
}

impl Writer {
    pub(super) fn create(location: &str, resolved: Resolved) -> Result<Self> {
        let output = match resolved {
            Resolved::Local(path) => {
                let file = path.create().map_err(local::error)?;
                Output::Local { path, file: BufWriter::with_capacity(FILE_BUFFER_BYTES, file) }
            }
            Resolved::S3(object) => Output::S3(Upload { object, buffer: Vec::new(), parts: None }),
        };
        Ok(Self {
            location: location.to_owned(),
            size: 0,
            output,
            failure: None,
            is_finished: false,
        })
    }

    /// Makes the file durable, and returns its size.
    pub(crate) fn finish(mut self) -> Result<u64> {
        self.attempt(|output| match output {
            Output::Local { path, file } => {
                file.flush()?;
                file.get_ref().sync_all()?;
                Ok(path.sync_folder()?)
            }
            Output::S3(upload) => upload.finish(),
        })?;
        self.is_finished = true;
        Ok(self.size)
    }

    fn attempt(&mut self, operation: impl FnOnce(&mut Output) -> Result<()>) -> Result<()> {
        if self.failure.is_none() {
            self.failure =
                operation(&mut self.output).err().map(|error| error.context(&self.location));
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.attempt(|output| match output {
            Output::Local { file, .. } => Ok(file.write_all(bytes)?),
            Output::S3(upload) => upload.write(bytes),
        })?;
        self.size += bytes.len() as u64;
        Ok(bytes.len())
    }

    /// Does nothing, because a file is not read before it is finished.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        match &mut self.output {
            _ if self.is_finished => {}
            Output::Local { path, .. } => drop(path.delete()),
            Output::S3(upload) => upload.abort(),
        }
    }
}

/// An upload that becomes a multipart upload once it exceeds one part.
struct Upload {
    object: Object,
    buffer: Vec<u8>,
    parts: Option<Box<dyn MultipartUpload>>,
}

impl Upload {
    fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while self.buffer.len() + bytes.len() > PART_BYTES {
            let (head, rest) = bytes.split_at(PART_BYTES - self.buffer.len());
            self.buffer.extend_from_slice(head);
            bytes = rest;
            let parts = match &mut self.parts {
                Some(parts) => parts,
                none => none.insert(self.object.start_upload()?),
            };
            wait(parts.put_part(take(&mut self.buffer).into()))?;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(&mut self) -> Result<()> {
        let rest = take(&mut self.buffer);
        let Some(parts) = &mut self.parts else { return self.object.put(rest.into()) };
        wait(parts.put_part(rest.into()))?;
        wait(parts.complete()).map(drop)
    }

    /// Aborts on another thread, because a writer may be dropped where blocking is not allowed.
    fn abort(&mut self) {
        if let Some(mut parts) = self.parts.take() {
            drop(std::thread::Builder::new().spawn(move || wait(parts.abort())));
        }
    }
}
