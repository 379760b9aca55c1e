//! Reads frames back: first those in a file, then those in memory.

use std::fs::File;
use std::io::{BufReader, Read};

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_TASK;

use super::file::SpillFile;
use super::frame::{FrameError, HEADER, check_payload, read_header, split_frame};
use crate::{Code, OracleError};

const READ_BYTES: usize = 64 << 10;

/// Reads verified frame payloads in order. `M` holds the frames that are in memory.
#[derive(Debug)]
pub(crate) struct FrameReader<M> {
    file: Option<FilePart>,
    memory: M,
    at: usize,
    has_failed: bool,
}

#[derive(Debug)]
struct FilePart {
    reader: BufReader<File>,
    name: String,
    /// Number of unread bytes in the file.
    left: u64,
    longest: u64,
    payload: Vec<u8>,
}

/// The location of frames in a spill file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InFile<'a> {
    /// The file.
    pub(crate) file: &'a SpillFile,
    /// Byte offset of the first frame to read.
    pub(crate) offset: u64,
    /// Length of the longest frame written. It bounds the allocation that a corrupt length can
    /// cause.
    pub(crate) longest: u64,
}

impl<M: AsRef<[u8]>> FrameReader<M> {
    /// Creates a reader over the file, followed by `memory` from index `at`.
    pub(crate) fn new(file: Option<InFile<'_>>, memory: M, at: usize) -> Result<Self, OracleError> {
        let file = file.filter(|part| part.offset < part.file.len());
        let file = file.map(FilePart::open).transpose()?;
        Ok(Self { file, memory, at, has_failed: false })
    }

    /// Returns the next payload, or `None` at the end or after an error.
    pub(crate) fn next_payload(&mut self) -> Result<Option<&[u8]>, OracleError> {
        if self.has_failed {
            return Ok(None);
        }
        // The file holds the older frames, so it is read to its end before the memory. `rule!`
        // evaluates the condition before `=>`. The one after it is a deliberately wrong variant,
        // which only mutation tests use.
        let read = match &mut self.file {
            Some(file) if rule!("spill.order", file.left > 0 => file.left > 0 && self.at == self.memory.as_ref().len()) => {
                file.read()
            }
            _ => next_in_memory(self.memory.as_ref(), &mut self.at),
        };
        self.has_failed = read.is_err();
        read
    }
}

fn next_in_memory<'a>(memory: &'a [u8], at: &mut usize) -> Result<Option<&'a [u8]>, OracleError> {
    let mut rest = &memory[*at..];
    if rest.is_empty() {
        return Ok(None);
    }
    let payload = split_frame(&mut rest).map_err(|error| damaged("memory", error))?;
    *at = memory.len() - rest.len();
    Ok(Some(payload))
}

impl FilePart {
    fn open(part: InFile<'_>) -> Result<Self, OracleError> {
        let InFile { file, offset, longest } = part;
        let opened = file.open(offset).map_err(|error| damaged(&file.name(), error))?;
        let reader = BufReader::with_capacity(READ_BYTES, opened);
        let left = file.len() - offset;
        Ok(Self { reader, name: file.name(), left, longest, payload: Vec::new() })
    }

    fn read(&mut self) -> Result<Option<&[u8]>, OracleError> {
        let mut header = [0; HEADER];
        self.reader.read_exact(&mut header).map_err(|error| damaged(&self.name, error))?;
        let (length, checksum) = read_header(&header);
        let rest = self.left.saturating_sub(HEADER as u64);
        if length > rest.min(self.longest) {
            return Err(damaged(&self.name, FrameError::Cut));
        }
        self.left = rest - length;
        self.payload.resize(length as usize, 0);
        self.reader.read_exact(&mut self.payload).map_err(|error| damaged(&self.name, error))?;
        check_payload(&self.payload, checksum).map_err(|error| damaged(&self.name, error))?;
        Ok(Some(&self.payload))
    }
}

/// Returns the error for frames that cannot be read back.
pub(crate) fn damaged(place: &str, why: impl std::fmt::Display) -> OracleError {
    OracleError::new(
        Code::Corruption,
        format!("cannot read the changes of an open transaction from {place}: {why}"),
        advice!(
            "check the volume of cdc.buffer.spill.dir, then {RESTART_TASK} to read the redo again"
        ),
    )
}
