//! Counts the memory and the files that order a transaction's changes towards the buffer's limits.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_TASK;

use super::buffer::BufferSettings;
use super::meter::{Held, Meter};
use crate::{Code, OracleError};

/// The lowest value of `cdc.buffer.memory.max.bytes`.
const LEAST_MEMORY: u64 = 16 << 20;

/// A share of the buffer's memory, which is released on drop.
pub(crate) struct Allowance {
    settings: BufferSettings,
    memory: Held,
    /// The memory of the open transactions that could be spilled instead.
    spillable_bytes: u64,
    may_exceed: bool,
    disk: Meter,
}

impl Allowance {
    pub(super) fn new(settings: &BufferSettings, memory: &Meter, disk: Meter) -> Self {
        let spillable_bytes = memory.bytes();
        Self {
            settings: settings.clone(),
            memory: memory.holder(),
            spillable_bytes,
            may_exceed: false,
            disk,
        }
    }

    /// Allows exceeding the memory limit, because no open transaction can release any more.
    pub(crate) fn after_spill(self) -> Self {
        Self { spillable_bytes: 0, may_exceed: true, ..self }
    }

    /// Adds `bytes` to this share, before they are allocated.
    pub(crate) fn reserve(&mut self, bytes: u64) -> Result<(), OracleError> {
        let needed = self.memory.bytes() + bytes;
        let limit = self.settings.memory_max_bytes.max(LEAST_MEMORY);
        if self.spillable_bytes + needed > limit {
            let what = format!(
                "ordering a transaction that shifts or swaps keys needs {needed} bytes of memory, \
                 and cdc.buffer.memory.max.bytes is {limit}"
            );
            if !self.may_exceed {
                let remedy = format!("raise cdc.buffer.memory.max.bytes to at least {needed}");
                return Err(OracleError::new(Code::BufferExhausted, what, remedy));
            }
            tracing::warn!("{what}; the limit is exceeded until the transaction is delivered");
        }

        self.memory.set(needed);
        Ok(())
    }

    /// Returns an unnamed file in the spill directory. Its first write creates it.
    pub(crate) fn file(&self) -> ScratchFile {
        let size = self.disk.holder();
        ScratchFile { settings: self.settings.clone(), file: None, size, disk: self.disk.clone() }
    }
}

/// A temporary file whose size counts towards `cdc.buffer.spill.max.bytes`.
pub(crate) struct ScratchFile {
    settings: BufferSettings,
    file: Option<File>,
    size: Held,
    disk: Meter,
}

impl ScratchFile {
    pub(crate) fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), OracleError> {
        let size = self.size.bytes().max(offset + bytes.len() as u64);
        let needed = self.disk.bytes() + size - self.size.bytes();
        let limit = self.settings.spill_max_bytes;
        if needed > limit {
            return Err(OracleError::new(
                Code::BufferExhausted,
                format!(
                    "ordering a transaction's keys would use {needed} of {limit} bytes of spill storage"
                ),
                advice!("raise cdc.buffer.spill.max.bytes, then {RESTART_TASK}"),
            ));
        }

        let directory = &self.settings.spill_dir;
        let file = self.file.take().map_or_else(|| tempfile::tempfile_in(directory), Ok);
        file.and_then(|file| self.file.insert(file).write_all_at(bytes, offset)).map_err(
            |error| {
                OracleError::new(
                    Code::BufferExhausted,
                    format!(
                        "cannot order the keys of a transaction in {}: {error}",
                        directory.display()
                    ),
                    "free up space on that volume, or set cdc.buffer.spill.dir to another volume",
                )
            },
        )?;

        self.size.set(size);
        Ok(())
    }

    pub(crate) fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.as_ref().ok_or(io::ErrorKind::NotFound)?.read_exact_at(bytes, offset)
    }
}

#[cfg(test)]
impl Allowance {
    /// Returns an allowance with this many bytes of free memory and of free spill storage.
    pub(crate) fn sample(directory: &std::path::Path, memory: u64, disk: u64) -> Self {
        let settings = BufferSettings {
            memory_max_bytes: LEAST_MEMORY,
            spill_dir: directory.to_owned(),
            spill_max_bytes: disk,
        };
        Self {
            spillable_bytes: LEAST_MEMORY - memory,
            ..Self::new(&settings, &Meter::default(), Meter::default())
        }
    }
}
