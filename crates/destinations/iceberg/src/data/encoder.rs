//! Encodes, compresses and stores the row groups of a data file, optionally on another thread.

use std::thread::JoinHandle;

use parquet::file::writer::SerializedFileWriter;

use super::column::ColumnBuffer;
use super::writer::next_column;
use crate::error::{Error, Result};
use crate::format::Field;
use crate::storage::Writer;

type ParquetFile = SerializedFileWriter<Writer>;

/// The values of each column.
pub(super) type RowGroup = Vec<(Field, ColumnBuffer)>;

/// A row group that another thread is writing. The thread returns the file.
struct PendingGroup {
    thread: JoinHandle<Result<ParquetFile>>,
    /// The size before compression.
    bytes: usize,
}

/// Writes one row group at a time. The failure of a pending one is reported by a later call.
pub(super) struct RowGroupEncoder {
    /// `None` while a group is pending, and after a failure.
    file: Option<ParquetFile>,
    pending: Option<PendingGroup>,
    /// The file's size without the pending group.
    written_bytes: u64,
}

impl RowGroupEncoder {
    pub(super) fn new(file: ParquetFile) -> Self {
        Self { written_bytes: file.bytes_written() as u64, file: Some(file), pending: None }
    }

    pub(super) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    pub(super) fn pending_bytes(&self) -> usize {
        self.pending.as_ref().map_or(0, |pending| pending.bytes)
    }

    /// Returns true if the file has this size. Waits for a pending group only if it could change the answer.
    pub(super) fn has_reached(&mut self, bytes: u64) -> Result<bool> {
        if self.written_bytes + self.pending_bytes() as u64 >= bytes {
            self.wait()?;
        }
        Ok(self.written_bytes >= bytes)
    }

    pub(super) fn write(&mut self, group: RowGroup) -> Result<()> {
        let file = write_group(self.take_file()?, group)?;
        self.put_back(file);
        Ok(())
    }

    pub(super) fn write_in_background(&mut self, group: RowGroup) -> Result<()> {
        let file = self.take_file()?;
        let bytes = group.iter().map(|(_, buffer)| buffer.size()).sum();
        let thread = std::thread::Builder::new()
            .name("iceberg-encoder".to_owned())
            .spawn(move || write_group(file, group))?;

        self.pending = Some(PendingGroup { thread, bytes });
        Ok(())
    }

    /// Returns the file with all of its row groups.
    pub(super) fn finish(mut self) -> Result<ParquetFile> {
        self.take_file()
    }

    fn take_file(&mut self) -> Result<ParquetFile> {
        self.wait()?;
        self.file.take().ok_or_else(lost_group_error)
    }

    fn wait(&mut self) -> Result<()> {
        if let Some(pending) = self.pending.take() {
            let file = pending.thread.join().map_err(|_| lost_group_error())??;
            self.put_back(file);
        }
        Ok(())
    }

    fn put_back(&mut self, file: ParquetFile) {
        self.written_bytes = file.bytes_written() as u64;
        self.file = Some(file);
    }
}

fn lost_group_error() -> Error {
    Error::Unavailable("a row group of a data file was not written".to_owned())
}

fn write_group(mut file: ParquetFile, columns: RowGroup) -> Result<ParquetFile> {
    let mut group = file.next_row_group()?;
    for (field, buffer) in columns {
        let mut writer = next_column(&mut group)?;
        buffer.write(&field, writer.untyped())?;
        writer.close()?;
    }

    group.close()?;
    Ok(file)
}
