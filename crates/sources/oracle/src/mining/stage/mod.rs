//! Temporary storage for the rows of one LogMiner query. The rows are kept here until the query has
//! finished, and are then processed.

pub(crate) mod row;
mod row_codec;

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_TASK;

use crate::{Code, OracleError};

use row::StagedRow;

/// Size of a frame's header in bytes: its length and its checksum.
const FRAME_HEADER_BYTES: usize = 8;

/// Collects the rows of one LogMiner query (a mining step). A step is applied only after it has
/// been read completely, so a failure midway has no effect. Rows beyond the memory limit go to an
/// unnamed file, which disappears with the process.
#[derive(Debug)]
pub struct Stage {
    memory: VecDeque<StagedRow>,
    bytes: usize,
    max_bytes: usize,
    directory: Option<PathBuf>,
    file: Option<Overflow>,
}

#[derive(Debug)]
struct Overflow {
    file: BufWriter<File>,
    rows: u64,
    frame: Vec<u8>,
}

impl Stage {
    /// Creates an empty stage. Its overflow file is created on demand in `directory`, or else in
    /// the system's temporary directory.
    pub const fn new(max_bytes: usize, directory: Option<PathBuf>) -> Self {
        Self { memory: VecDeque::new(), bytes: 0, max_bytes, directory, file: None }
    }

    /// Appends a row.
    ///
    /// # Errors
    /// Fails with CDC-4001 if the file cannot be written.
    pub fn push(&mut self, row: StagedRow) -> Result<(), OracleError> {
        let bytes = row.row().bytes();
        // Once the file exists, all later rows go there too, so that the rows stay in order.
        if rule!("step.overflow", self.file.is_none() => true)
            && self.bytes + bytes <= self.max_bytes
        {
            self.bytes += bytes;
            self.memory.push_back(row);
            return Ok(());
        }
        self.write(&row).map_err(|error| unwritable(self.directory.as_deref(), &error))
    }

    fn write(&mut self, row: &StagedRow) -> io::Result<()> {
        if self.file.is_none() {
            self.file = Some(Overflow::new(self.directory.as_deref())?);
        }
        self.file.as_mut().map_or(Ok(()), |file| file.write(row))
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.memory.is_empty() && self.file.is_none()
    }

    /// Returns the memory used by the rows, in bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Finishes staging and returns an iterator over the rows.
    ///
    /// # Errors
    /// Fails with CDC-4001 if the file cannot be written.
    pub fn finish(self) -> Result<StagedRows, OracleError> {
        let directory = self.directory;
        let file = self.file.map(Overflow::finish).transpose();
        let file = file.map_err(|error| unwritable(directory.as_deref(), &error))?;
        Ok(StagedRows { memory: self.memory, file })
    }
}

fn unwritable(directory: Option<&Path>, error: &io::Error) -> OracleError {
    let place = directory.map_or("the system's temporary directory".into(), Path::to_string_lossy);
    OracleError::new(
        Code::BufferExhausted,
        format!("cannot write the rows of a mining step to {place}: {error}"),
        "free up space on that volume, or set cdc.buffer.spill.dir to a directory on another volume",
    )
}

impl Overflow {
    fn new(directory: Option<&Path>) -> io::Result<Self> {
        let file = match directory {
            Some(directory) => tempfile::tempfile_in(directory)?,
            None => tempfile::tempfile()?,
        };
        Ok(Self { file: BufWriter::new(file), rows: 0, frame: Vec::new() })
    }

    fn write(&mut self, row: &StagedRow) -> io::Result<()> {
        self.frame.clear();
        row_codec::encode(row, &mut self.frame);
        let length = u32::try_from(self.frame.len()).map_err(io::Error::other)?;
        self.file.write_all(&length.to_le_bytes())?;
        self.file.write_all(&checksum(length, &self.frame).to_le_bytes())?;
        self.file.write_all(&self.frame)?;
        self.rows += 1;
        Ok(())
    }

    fn finish(self) -> io::Result<Frames> {
        let mut file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        let bytes = file.stream_position()?;
        file.rewind()?;
        Ok(Frames { file: BufReader::new(file), bytes, rows: self.rows })
    }
}

/// Returns a frame's checksum. It covers the length too, so that a corrupt length is detected.
fn checksum(length: u32, frame: &[u8]) -> u32 {
    let mut sum = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    sum.update(&length.to_le_bytes());
    sum.update(frame);
    sum.finalize() as u32
}

/// The rows of a mining step, in the order in which they were collected. They can be read only
/// once.
#[derive(Debug)]
pub struct StagedRows {
    memory: VecDeque<StagedRow>,
    file: Option<Frames>,
}

#[derive(Debug)]
struct Frames {
    file: BufReader<File>,
    /// Number of unread bytes.
    bytes: u64,
    /// Number of unread rows.
    rows: u64,
}

impl StagedRows {
    /// Returns the number of remaining rows.
    pub fn len(&self) -> u64 {
        self.memory.len() as u64 + self.file.as_ref().map_or(0, |file| file.rows)
    }

    /// Whether no rows are left.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Iterator for StagedRows {
    type Item = Result<StagedRow, OracleError>;

    /// Returns the next row, or CDC-3002 if the file is corrupt.
    fn next(&mut self) -> Option<Self::Item> {
        if let Some(row) = self.memory.pop_front() {
            return Some(Ok(row));
        }
        let file = self.file.as_mut().filter(|file| file.rows > 0)?;
        let row = file.read();
        file.rows = if row.is_ok() { file.rows - 1 } else { 0 };
        Some(row.map_err(|what| damaged(&what)))
    }
}

impl Frames {
    fn read(&mut self) -> Result<StagedRow, String> {
        let mut head = [0; FRAME_HEADER_BYTES];
        self.fill(&mut head)?;
        let [a, b, c, d, e, f, g, h] = head;
        let length = u32::from_le_bytes([a, b, c, d]);
        let sum = u32::from_le_bytes([e, f, g, h]);
        if u64::from(length) > self.bytes {
            return Err(format!(
                "a frame has a length of {length} bytes, but only {} remain",
                self.bytes
            ));
        }

        let mut frame = vec![0; length as usize];
        self.fill(&mut frame)?;
        match checksum(length, &frame) == sum {
            true => row_codec::decode(&frame)
                .ok_or_else(|| "a frame does not contain a valid row".to_owned()),
            false => Err("a frame has an incorrect checksum".to_owned()),
        }
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), String> {
        self.file.read_exact(buffer).map_err(|error| error.to_string())?;
        self.bytes = self.bytes.saturating_sub(buffer.len() as u64);
        Ok(())
    }
}

fn damaged(what: &str) -> OracleError {
    OracleError::new(
        Code::Corruption,
        format!("the staging file of a mining step is corrupt: {what}"),
        advice!(
            "check the volume of cdc.buffer.spill.dir, then {RESTART_TASK} to repeat the mining step"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mining::stage::row_codec::tests::any_row;
    use proptest::prelude::*;
    use std::io::SeekFrom;

    fn staged(rows: &[StagedRow], max_bytes: usize) -> Stage {
        let mut stage = Stage::new(max_bytes, None);
        rows.iter().for_each(|row| stage.push(row.clone()).unwrap());
        stage
    }

    fn some_rows(count: u64) -> Vec<StagedRow> {
        let row = |number| {
            let key = crate::mining::fake::transaction(1);
            let operation = crate::model::row::Operation::Insert;
            StagedRow::Whole(crate::mining::fake::row(1, number, number, operation, key))
        };
        (0..count).map(row).collect()
    }

    #[test]
    fn rows_beyond_the_memory_limit_go_to_the_file() {
        let rows = some_rows(10);
        let max_bytes = rows[0].row().bytes() * 3;
        let stage = staged(&rows, max_bytes);
        assert_eq!((stage.memory.len(), stage.bytes()), (3, max_bytes));
        let read = stage.finish().unwrap();
        assert_eq!(read.len(), 10);
        assert_eq!(read.collect::<Result<Vec<_>, _>>().unwrap(), rows);
    }

    #[test]
    fn once_there_is_a_file_smaller_rows_go_to_it_too() {
        let mut rows = some_rows(3);
        let max_bytes = rows[0].row().bytes() * 2;
        let StagedRow::Whole(large) = &mut rows[1] else { unreachable!() };
        large.sql_redo = Some("x".repeat(max_bytes));
        let read = staged(&rows, max_bytes).finish().unwrap();
        assert_eq!(read.collect::<Result<Vec<_>, _>>().unwrap(), rows);
    }

    /// Modifies the overflow file directly.
    fn damage(rows: &mut StagedRows, change: impl FnOnce(&mut File)) {
        let file = rows.file.as_mut().unwrap().file.get_mut();
        change(file);
        file.rewind().unwrap();
    }

    fn first_error(rows: StagedRows) -> OracleError {
        let read: Vec<_> = rows.collect();
        assert!(read[..read.len() - 1].iter().all(Result::is_ok));
        read.into_iter().next_back().unwrap().unwrap_err()
    }

    #[test]
    fn any_changed_byte_is_corruption_and_ends_iteration() {
        let length = {
            let rows = staged(&some_rows(2), 0).finish().unwrap();
            rows.file.unwrap().bytes
        };
        for at in 0..length {
            let mut rows = staged(&some_rows(2), 0).finish().unwrap();
            damage(&mut rows, |file| {
                let mut byte = [0];
                file.seek(SeekFrom::Start(at)).unwrap();
                file.read_exact(&mut byte).unwrap();
                file.seek(SeekFrom::Start(at)).unwrap();
                file.write_all(&[byte[0] ^ 0x41]).unwrap();
            });
            assert_eq!(first_error(rows).code, Code::Corruption, "byte {at}");
        }
    }

    #[test]
    fn truncated_file_is_corruption() {
        let mut rows = staged(&some_rows(2), 0).finish().unwrap();
        damage(&mut rows, |file| {
            let length = file.metadata().unwrap().len();
            file.set_len(length - 1).unwrap();
        });
        assert_eq!(first_error(rows).code, Code::Corruption);
    }

    #[test]
    fn unwritable_directory_is_named_in_the_error() {
        let mut stage = Stage::new(0, Some("/nowhere/at/all".into()));
        let error = stage.push(some_rows(1).remove(0)).unwrap_err();
        assert_eq!(error.code, Code::BufferExhausted);
        assert!(error.what.contains("/nowhere/at/all"));
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn rows_come_back_in_order_within_the_bound(
            rows in prop::collection::vec(any_row(), 0..20), max_bytes in 0_usize..4000,
        ) {
            let stage = staged(&rows, max_bytes);
            let held: usize = stage.memory.iter().map(|row| row.row().bytes()).sum();
            prop_assert!(held <= max_bytes && held == stage.bytes());
            let read: Result<Vec<_>, _> = stage.finish().unwrap().collect();
            prop_assert_eq!(read.unwrap(), rows);
        }
    }
}
