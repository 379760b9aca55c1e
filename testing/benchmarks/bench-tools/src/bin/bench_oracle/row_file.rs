//! Stores redo rows in one file, and the list of their logs in another.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::history::FIRST_SCN;
use crate::row_bytes;
use highwater_oracle::RedoRow;

/// Number of rows per log.
const LOG_ROWS: u64 = 20_000;

/// Size of the file buffers, in bytes.
const READ_BYTES: usize = 256 << 10;

/// A redo log, which may still be incomplete.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Log {
    /// The log's sequence number.
    pub(crate) sequence: u64,
    /// The first SCN in the log.
    pub(crate) first: u64,
    /// The first SCN of the next log, or 0 while this log is current.
    pub(crate) next: u64,
    /// The file offset of the log's first row.
    pub(crate) offset: u64,
    /// The number of rows in the log.
    pub(crate) rows: u64,
}

/// A writer for the row file.
pub(crate) struct RowFile {
    folder: PathBuf,
    file: BufWriter<File>,
    logs: Vec<Log>,
    written: u64,
    bytes: Vec<u8>,
}

impl RowFile {
    /// Creates an empty row file in `folder`.
    pub(crate) fn create(folder: &Path) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let file = BufWriter::with_capacity(READ_BYTES, File::create(folder.join("rows"))?);
        let first = Log { sequence: 1, first: FIRST_SCN, next: 0, offset: 0, rows: 0 };
        Ok(Self {
            folder: folder.to_owned(),
            file,
            logs: vec![first],
            written: 0,
            bytes: Vec::new(),
        })
    }

    /// Returns the sequence number of the current log.
    pub(crate) fn sequence(&self) -> u64 {
        self.logs.len() as u64
    }

    /// Appends a row, and switches logs if the current one is then full.
    pub(crate) fn put(&mut self, row: &RedoRow) -> io::Result<()> {
        self.bytes.clear();
        row_bytes::write(row, &mut self.bytes);
        self.file.write_all(&self.bytes)?;
        self.written += self.bytes.len() as u64;
        let Some(log) = self.logs.last_mut() else { return Ok(()) };
        log.rows += 1;
        if log.rows == LOG_ROWS {
            self.switch(row.at.scn.0 + 1);
        }
        Ok(())
    }

    fn switch(&mut self, next: u64) {
        let sequence = self.sequence() + 1;
        if let Some(log) = self.logs.last_mut() {
            log.next = next;
        }
        self.logs.push(Log { sequence, first: next, next: 0, offset: self.written, rows: 0 });
    }

    /// Switches logs once more, so that the current log is empty, then flushes the rows and writes
    /// the list of logs.
    pub(crate) fn finish(mut self, last_scn: u64) -> io::Result<()> {
        self.switch(last_scn + 1);
        self.file.flush()?;
        let logs: Vec<Value> = self.logs.iter().map(Log::json).collect();
        fs::write(self.folder.join("logs.json"), Value::from(logs).to_string())
    }
}

impl Log {
    fn json(&self) -> Value {
        let Self { sequence, first, next, offset, rows } = self;
        json!([sequence, first, next, offset, rows])
    }

    fn read(value: &Value) -> Option<Self> {
        let number = |at: usize| value.get(at)?.as_u64();
        Some(Self {
            sequence: number(0)?,
            first: number(1)?,
            next: number(2)?,
            offset: number(3)?,
            rows: number(4)?,
        })
    }
}

/// Reads the list of logs in `folder`.
pub(crate) fn logs(folder: &Path) -> io::Result<Vec<Log>> {
    let text = fs::read_to_string(folder.join("logs.json"))?;
    let logs: Vec<Value> = serde_json::from_str(&text)?;
    let logs: Option<Vec<Log>> = logs.iter().map(Log::read).collect();
    logs.ok_or_else(|| io::Error::other("logs.json is not what was written"))
}

/// A reader for the rows of one log.
pub(crate) struct LogRows {
    file: BufReader<File>,
    left: u64,
    bytes: Vec<u8>,
}

impl LogRows {
    /// Opens the row file at the log's first row.
    pub(crate) fn open(folder: &Path, log: &Log) -> io::Result<Self> {
        let mut file = BufReader::with_capacity(READ_BYTES, File::open(folder.join("rows"))?);
        file.seek(SeekFrom::Start(log.offset))?;
        Ok(Self { file, left: log.rows, bytes: Vec::new() })
    }

    /// Returns the next row, or `None` at the end of the log.
    pub(crate) fn next(&mut self) -> io::Result<Option<RedoRow>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        let mut length = [0; 4];
        self.file.read_exact(&mut length)?;
        self.bytes.resize(u32::from_le_bytes(length) as usize, 0);
        self.file.read_exact(&mut self.bytes)?;
        row_bytes::read(&self.bytes).map(Some).ok_or_else(|| io::Error::other("a row is damaged"))
    }
}
