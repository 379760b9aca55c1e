//! Reads byte ranges of a file, also for the Parquet library.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::file::reader::{ChunkReader, Length};

use super::Resolved;
use super::s3::Object;
use crate::error::{Error, Result};

/// Parquet reads page by page, which would cost two S3 requests for each page.
const BLOCK_BYTES: u64 = 512 << 10;
const CACHED_BLOCKS: usize = 32;
/// Parquet uses sequential reads only for page headers and the footer's length.
const HEADER_BUFFER_BYTES: usize = 512;

#[derive(Clone)]
pub(crate) struct Reader {
    location: Arc<str>,
    size: u64,
    source: Arc<Source>,
    /// Whether S3 is asked for exactly the ranges that are read, instead of whole blocks.
    is_exact: bool,
}

enum Source {
    Local(File),
    S3(CachedObject),
}

impl Reader {
    pub(super) fn open(location: &str, resolved: Resolved) -> Result<Self> {
        let (size, source) = match resolved {
            Resolved::Local(file) => {
                let file = file.open()?;
                (file.metadata()?.len(), Source::Local(file))
            }
            Resolved::S3(object) => {
                let size = object.size()?;
                (size, Source::S3(CachedObject { object, size, blocks: Mutex::default() }))
            }
        };
        Ok(Self { location: location.into(), size, source: Arc::new(source), is_exact: false })
    }

    /// Returns a reader that neither reads ahead nor caches.
    pub(crate) fn exact(&self) -> Self {
        Self { is_exact: true, ..self.clone() }
    }

    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    pub(crate) fn read_range(&self, range: Range<u64>) -> Result<Bytes> {
        if range.start > range.end || range.end > self.size {
            return Err(Error::Invalid(format!("{} is truncated or damaged", self.location)));
        }

        let mut content = vec![0; (range.end - range.start) as usize];
        let read = match &*self.source {
            Source::Local(file) => {
                file.read_exact_at(&mut content, range.start).map_err(Error::from)
            }
            Source::S3(cached) if self.is_exact && !range.is_empty() => cached
                .object
                .read_range(range)
                .and_then(|bytes| Ok(bytes.as_ref().read_exact(&mut content)?)),
            Source::S3(object) => object.read_exact_at(&mut content, range.start),
        };
        read.map_err(|error| error.context(&self.location))?;
        Ok(content.into())
    }
}

struct CachedObject {
    object: Object,
    size: u64,
    /// The most recently used block comes first.
    blocks: Mutex<VecDeque<Block>>,
}

struct Block {
    start: u64,
    content: Bytes,
}

impl CachedObject {
    fn read_exact_at(&self, mut buffer: &mut [u8], mut position: u64) -> Result<()> {
        while !buffer.is_empty() {
            let offset = position % BLOCK_BYTES;
            let block = self.block(position - offset)?;
            let count = block.get(offset as usize..).unwrap_or_default().read(buffer)?;
            if count == 0 {
                return Err(Error::Unavailable("S3 returned too few bytes".to_owned()));
            }
            buffer = &mut buffer[count..];
            position += count as u64;
        }
        Ok(())
    }

    fn block(&self, start: u64) -> Result<Bytes> {
        let mut blocks = self.blocks.lock();
        let cached = blocks.iter().position(|block| block.start == start);
        let content = match cached.and_then(|index| blocks.remove(index)) {
            Some(block) => block.content,
            None => {
                self.object.read_range(start..self.size.min(start.saturating_add(BLOCK_BYTES)))?
            }
        };
        blocks.push_front(Block { start, content: content.clone() });
        blocks.truncate(CACHED_BLOCKS);
        Ok(content)
    }
}

/// Reads a file from a position to its end.
pub(crate) struct Cursor {
    reader: Reader,
    position: u64,
}

impl Read for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let end = self.reader.size.min(self.position.saturating_add(buffer.len() as u64));
        let content = self.reader.read_range(self.position..end)?;
        self.position = end;
        content.as_ref().read(buffer)
    }
}

impl Length for Reader {
    fn len(&self) -> u64 {
        self.size()
    }
}

impl ChunkReader for Reader {
    type T = BufReader<Cursor>;

    fn get_read(&self, position: u64) -> parquet::errors::Result<Self::T> {
        Ok(BufReader::with_capacity(HEADER_BUFFER_BYTES, Cursor { reader: self.clone(), position }))
    }

    fn get_bytes(&self, start: u64, length: usize) -> parquet::errors::Result<Bytes> {
        Ok(self.read_range(start..start.saturating_add(length as u64))?)
    }
}
