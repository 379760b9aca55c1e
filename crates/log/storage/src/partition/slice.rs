//! A byte range of record batches in a segment file, which can be read or sent to a socket later.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::Bytes;

use crate::LogError;
use crate::segment::Segment;

/// Buffer size in bytes for one send, if the file does not support zero-copy.
const PIECE: u64 = 64 << 10;

/// A range of whole batches in one segment. It keeps the file open, so the bytes stay readable if
/// retention or compaction deletes the segment.
#[derive(Clone, Debug)]
pub struct Slice {
    segment: Arc<Segment>,
    position: u64,
    len: u64,
    next_offset: i64,
}

impl Slice {
    pub(crate) fn new(segment: Arc<Segment>, position: u64, len: u64, next_offset: i64) -> Self {
        Self { segment, position, len, next_offset }
    }

    /// Returns the number of remaining bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns true if no bytes remain.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the offset after the slice's last batch.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Reads all remaining bytes. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`LogError::Damaged`] if the file ends too early, or an I/O error.
    pub fn read(&self) -> Result<Bytes, LogError> {
        self.segment.read(self.position, self.len)
    }

    /// Reads and consumes up to `most` bytes. Blocks on disk I/O.
    ///
    /// # Errors
    /// See [`Slice::read`].
    pub fn take(&mut self, most: u64) -> Result<Bytes, LogError> {
        let piece = self.segment.read(self.position, self.len.min(most))?;
        self.advance(piece.len());
        Ok(piece)
    }

    /// Sends as many bytes as the socket accepts and returns their number. Uses sendfile(2) if the
    /// file has a descriptor. Blocks on disk I/O, and on the socket if it is blocking.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the socket is full, [`io::ErrorKind::UnexpectedEof`] if the
    /// file ends too early, or a disk or socket error.
    pub fn send(&mut self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        if self.is_empty() {
            return Ok(0);
        }

        let sent = match self.segment.file().descriptor() {
            Some(file) => {
                let most = usize::try_from(self.len).unwrap_or(usize::MAX);
                rustix::fs::sendfile(socket, file, Some(&mut self.position.clone()), most)?
            }
            None => {
                let piece = self.segment.read(self.position, self.len.min(PIECE));
                rustix::io::write(socket, &piece.map_err(io::Error::other)?)?
            }
        };
        if sent == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.advance(sent);
        Ok(sent)
    }

    fn advance(&mut self, bytes: usize) {
        self.position += bytes as u64;
        self.len -= bytes as u64;
    }
}
