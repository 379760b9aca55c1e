//! Buffers on disk the messages of transactions that the server streams before they commit.
//!
//! Each transaction has an unnamed temporary file, which disappears when the process ends. The file
//! need not be durable, because the server sends the transaction again after a restart.

use std::collections::{HashMap, HashSet};
use std::io::{self, SeekFrom};
use std::path::PathBuf;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _};

use super::wal_receiver::Wal;
use crate::offset::lsn::Lsn;

/// The size, in bytes, of one write to or read from a spill file.
const BUFFER_BYTES: usize = 256 * 1024;

/// Maximum number of transactions that are spooled at once. Each uses a file descriptor.
const MAX_TRANSACTIONS: usize = 128;

/// The maximum number of aborted subtransactions in one spooled transaction.
const MAX_ABORTS: usize = 1_000_000;

/// The size, in bytes, of the header before each message in a spill file.
///
/// The header has three fields: a flag that is 0 for a truncated message, the LSN, and the length. For
/// a truncated message, the full size replaces the LSN.
const HEADER_BYTES: usize = 13;

#[derive(Debug, Default)]
struct SpooledTransaction {
    file: Option<File>,
    bytes: u64,
    aborted: HashSet<u32>,
}

/// Temporary files that hold the messages of uncommitted transactions.
#[derive(Debug)]
pub(super) struct Spool {
    folder: PathBuf,
    limit: u64,
    bytes: u64,
    transactions: HashMap<u32, SpooledTransaction>,
    /// The id of the transaction whose messages are currently being received.
    current: Option<u32>,
    buffer: BytesMut,
}

impl Spool {
    pub(super) fn new(folder: PathBuf, limit: u64) -> Self {
        Self {
            folder,
            limit,
            bytes: 0,
            transactions: HashMap::new(),
            current: None,
            buffer: BytesMut::new(),
        }
    }

    /// Returns true between a Stream Start and a Stream Stop message, while the server is sending
    /// part of an uncommitted transaction.
    #[inline]
    pub(super) const fn is_receiving(&self) -> bool {
        self.current.is_some()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn start(&mut self, xid: u32) -> io::Result<()> {
        self.current = Some(xid);
        self.transactions.entry(xid).or_default();
        if self.transactions.len() > MAX_TRANSACTIONS {
            return Err(io::Error::other(format!(
                "more than {MAX_TRANSACTIONS} large transactions are open"
            )));
        }
        Ok(())
    }

    pub(super) async fn push(&mut self, wal: &Wal) -> io::Result<()> {
        let (is_whole, number, payload) = match wal {
            Wal::Data { lsn, payload } => (true, lsn.0, payload),
            Wal::Cut { size, prefix } => (false, *size as u64, prefix),
            Wal::Reached(_) => return Ok(()),
        };

        self.buffer.put_u8(is_whole.into());
        self.buffer.put_u64(number);
        self.buffer.put_u32(u32::try_from(payload.len()).map_err(io::Error::other)?);
        self.buffer.put_slice(payload);

        if self.buffer.len() >= BUFFER_BYTES { self.write().await } else { Ok(()) }
    }

    pub(super) async fn stop(&mut self) -> io::Result<()> {
        self.write().await?;
        self.current = None;
        Ok(())
    }

    async fn write(&mut self) -> io::Result<()> {
        let Some(spooled) = self.current.and_then(|xid| self.transactions.get_mut(&xid)) else {
            return Ok(());
        };

        let length = self.buffer.len() as u64;
        if self.bytes + length > self.limit {
            return Err(io::Error::other(format!("transaction.spill.max.bytes is {}", self.limit)));
        }

        let file = match &mut spooled.file {
            Some(file) => file,
            none => none.insert(File::from_std(tempfile::tempfile_in(&self.folder)?)),
        };
        file.write_all(&self.buffer).await?;
        file.flush().await?;

        spooled.bytes += length;
        self.bytes += length;
        self.buffer.clear();
        Ok(())
    }

    /// Handles a Stream Abort message. Discards the transaction's spill file, or, if only the
    /// subtransaction `subxid` was rolled back, remembers to skip its changes.
    pub(super) fn abort(&mut self, xid: u32, subxid: u32) -> io::Result<()> {
        if xid == subxid {
            self.take(xid);
        } else if let Some(spooled) = self.transactions.get_mut(&xid) {
            spooled.aborted.insert(subxid);
            if spooled.aborted.len() > MAX_ABORTS {
                return Err(io::Error::other(format!(
                    "a transaction has over {MAX_ABORTS} rollbacks"
                )));
            }
        }
        Ok(())
    }

    /// Removes a committed transaction and returns its messages.
    pub(super) async fn commit(&mut self, xid: u32) -> io::Result<SpoolReplay> {
        let SpooledTransaction { mut file, aborted, .. } = self.take(xid);
        if let Some(file) = &mut file {
            file.seek(SeekFrom::Start(0)).await?;
        }
        Ok(SpoolReplay { file, buffer: BytesMut::new(), aborted })
    }

    fn take(&mut self, xid: u32) -> SpooledTransaction {
        let spooled = self.transactions.remove(&xid).unwrap_or_default();
        self.bytes -= spooled.bytes;
        spooled
    }
}

/// A reader of a committed transaction's messages from its spill file.
#[derive(Debug)]
pub(super) struct SpoolReplay {
    file: Option<File>,
    buffer: BytesMut,
    aborted: HashSet<u32>,
}

impl SpoolReplay {
    /// Returns the next message from the spill file. The transaction id that pgoutput adds to the
    /// messages of in-progress transactions is removed.
    pub(super) async fn next(&mut self) -> io::Result<Option<Wal>> {
        while self.fill(HEADER_BYTES).await? {
            let is_whole = self.buffer.get_u8() == 1;
            let number = self.buffer.get_u64();
            let length = self.buffer.get_u32() as usize;
            if !self.fill(length).await? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }

            let Some(payload) = without_xid(self.buffer.split_to(length), &self.aborted) else {
                continue;
            };
            if is_whole {
                return Ok(Some(Wal::Data { lsn: Lsn(number), payload }));
            }

            // The stored size includes the four bytes of the transaction id.
            let size = (number as usize).saturating_sub(4);
            return Ok(Some(Wal::Cut { size, prefix: payload }));
        }
        Ok(None)
    }

    /// Reads from the spill file until `length` bytes are buffered. Returns false if the file ends
    /// first.
    async fn fill(&mut self, length: usize) -> io::Result<bool> {
        while self.buffer.len() < length {
            let Some(file) = &mut self.file else { return Ok(false) };
            self.buffer.reserve(BUFFER_BYTES.max(length - self.buffer.len()));
            if file.read_buf(&mut self.buffer).await? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Removes the subtransaction id that follows a message's type byte. Returns `None` for a change
/// whose subtransaction was rolled back.
///
/// Relation and Type messages are kept even after a rollback, because later rows may rely on them.
fn without_xid(mut payload: BytesMut, aborted: &HashSet<u32>) -> Option<Bytes> {
    if let [tag @ (b'R' | b'Y' | b'I' | b'U' | b'D' | b'T' | b'M'), a, b, c, d, ..] = payload[..] {
        if !matches!(tag, b'R' | b'Y') && aborted.contains(&u32::from_be_bytes([a, b, c, d])) {
            return None;
        }

        // The type byte overwrites the id's last byte, so the rest of the message is not copied.
        payload.advance(4);
        payload[0] = tag;
    }
    Some(payload.freeze())
}
