//! Finishes small data files on other threads. Such a file costs mostly the wait for a sync or an
//! upload, and a table can need thousands of them at once.

use std::collections::VecDeque;
use std::thread::JoinHandle;

use super::DataWriter;
use crate::error::{Error, Result};
use crate::format::DataFile;

const MAX_PENDING_FILES: usize = 8;
/// A larger file is finished by the caller, so that the pending ones need little memory.
const MAX_PENDING_FILE_BYTES: u64 = 1 << 20;

struct PendingFile {
    id: u32,
    thread: JoinHandle<Result<DataFile>>,
}

/// The files that were handed over, under ids that the caller chooses.
#[derive(Default)]
pub(crate) struct Finisher {
    pending: VecDeque<PendingFile>,
    finished: Vec<(u32, DataFile)>,
}

impl Finisher {
    /// Finishes a file on this thread.
    pub(crate) fn finish(&mut self, id: u32, writer: DataWriter) -> Result<()> {
        self.finished.push((id, writer.finish()?));
        Ok(())
    }

    /// Finishes a file, possibly after this call. A later call then reports its failure.
    pub(crate) fn finish_soon(&mut self, id: u32, writer: DataWriter) -> Result<()> {
        if writer.written_bytes() + writer.buffered_bytes() as u64 > MAX_PENDING_FILE_BYTES {
            return self.finish(id, writer);
        }

        self.wait_until_pending(MAX_PENDING_FILES - 1)?;
        let thread = std::thread::Builder::new()
            .name("iceberg-finisher".to_owned())
            .spawn(move || writer.finish())?;
        self.pending.push_back(PendingFile { id, thread });
        Ok(())
    }

    /// Waits until all files are durable, and returns their ids and descriptions.
    pub(crate) fn take_all(&mut self) -> Result<Vec<(u32, DataFile)>> {
        self.wait_until_pending(0)?;
        Ok(std::mem::take(&mut self.finished))
    }

    fn wait_until_pending(&mut self, count: usize) -> Result<()> {
        while self.pending.len() > count
            && let Some(PendingFile { id, thread }) = self.pending.pop_front()
        {
            let joined = thread.join();
            let file =
                joined.map_err(|_| Error::Unavailable("a data file was not written".into()))?;
            self.finished.push((id, file?));
        }
        Ok(())
    }
}

impl Drop for Finisher {
    /// Waits for the pending files, so that none appears after the next writer has removed the orphans.
    fn drop(&mut self) {
        for PendingFile { thread, .. } in self.pending.drain(..) {
            drop(thread.join());
        }
    }
}
