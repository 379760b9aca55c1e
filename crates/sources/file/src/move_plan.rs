//! Counts the lines that a move of the offset repeats or skips.

use std::fs::OpenOptions;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use highwater_connector::{AllowedPaths, RecordCount};

/// Size of the largest byte range whose lines are counted. A larger range has an unknown count.
const MAX_COUNTED_BYTES: u64 = 1 << 30;

/// Counts the lines that end within a range of bytes.
pub(crate) async fn lines(path: PathBuf, allowed: AllowedPaths, bytes: Range<u64>) -> RecordCount {
    let length = bytes.end.saturating_sub(bytes.start);
    if length == 0 {
        return RecordCount::Exact(0);
    }
    let unknown = |why: &str| {
        RecordCount::Unknown(format!("The lines in {length} bytes cannot be counted: {why}."))
    };
    if length > MAX_COUNTED_BYTES {
        return unknown("the limit is 1 GiB");
    }
    match tokio::task::spawn_blocking(move || count(&path, &allowed, bytes.start, length)).await {
        Ok(Ok(lines)) => RecordCount::Exact(lines),
        Ok(Err(error)) => unknown(&error.to_string()),
        Err(error) => unknown(&error.to_string()),
    }
}

fn count(path: &Path, allowed: &AllowedPaths, start: u64, length: u64) -> io::Result<u64> {
    let mut file = allowed.open(path, OpenOptions::new().read(true))?;
    if file.metadata()?.len() < start + length {
        return Err(io::Error::other("the file has been truncated or replaced"));
    }

    file.seek(SeekFrom::Start(start))?;
    let mut range = file.take(length);
    let mut chunk = vec![0; 1 << 16];
    let mut lines = 0;
    let mut previous = 0;
    loop {
        let read = range.read(&mut chunk)?;
        if read == 0 {
            return Ok(lines);
        }
        for &byte in &chunk[..read] {
            // A line ends with LF, CR or CRLF.
            lines += u64::from(byte == b'\r' || byte == b'\n' && previous != b'\r');
            previous = byte;
        }
    }
}
