//! Reads lines from a file, starting at a position. This is the blocking part of the source task.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use encoding_rs::{Encoding, UTF_8};
use highwater_connector::{AllowedPaths, ConnectorError, identity};

use crate::error;
use crate::lines::Lines;

/// Size of one read, in bytes.
const CHUNK: usize = 256 << 10;

/// Total size of lines at which a batch is full, in bytes.
const BATCH_BYTES: usize = 1 << 20;

/// The file that a source reads, and its batch and line limits.
#[derive(Clone, Debug)]
pub(crate) struct FileReadSettings {
    pub(crate) path: PathBuf,
    pub(crate) allowed: AllowedPaths,
    /// Maximum number of lines in one batch.
    pub(crate) batch: usize,
    /// Maximum line length in bytes.
    pub(crate) max_line_bytes: usize,
    /// The configuration key that sets `max_line_bytes`, for error messages.
    pub(crate) max_line_key: &'static str,
}

/// A line, and the byte position just after it.
pub(crate) type Line = (Arc<str>, u64);

/// Returns true if a line begins at this byte of the file.
///
/// # Errors
/// Fails if the path is not allowed or the file cannot be read.
pub(crate) fn begins_line(path: &Path, allowed: &AllowedPaths, position: u64) -> io::Result<bool> {
    let Some(before) = position.checked_sub(1) else { return Ok(true) };
    let mut file = allowed.open(path, OpenOptions::new().read(true))?;
    file.seek(SeekFrom::Start(before))?;
    let mut around = Vec::new();
    file.take(2).read_to_end(&mut around)?;
    Ok(match around.as_slice() {
        [b'\n', ..] => true,
        // CR followed by LF is a single terminator.
        [b'\r', after, ..] => *after != b'\n',
        _ => false,
    })
}

/// An open source file that yields batches of lines and detects truncation and replacement.
#[derive(Debug)]
pub(crate) struct Reader {
    settings: FileReadSettings,
    file: File,
    /// Byte position at which the next line begins.
    position: u64,
    lines: Lines,
    chunk: Box<[u8]>,
}

impl Reader {
    /// Opens the file at `position`. Returns `None` if the file does not exist yet.
    ///
    /// # Errors
    /// Fails if the path is not allowed, the file cannot be opened, or the file is shorter than
    /// `position`.
    pub(crate) fn open(
        settings: FileReadSettings,
        position: u64,
    ) -> Result<Option<Self>, ConnectorError> {
        let path = &settings.path;
        let failed = |error: &std::io::Error| error::failed(path, "read", error);
        let mut file = match settings.allowed.open(path, OpenOptions::new().read(true)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(|error| failed(&error))?,
        };
        let length = file.metadata().map_err(|error| failed(&error))?.len();
        if length < position {
            return Err(error::truncated(path, position, length));
        }
        file.seek(SeekFrom::Start(position)).map_err(|error| failed(&error))?;
        let chunk = vec![0; CHUNK].into_boxed_slice();
        Ok(Some(Self { settings, file, position, lines: Lines::default(), chunk }))
    }

    /// Returns the next batch of lines, which is empty at the end of the file.
    ///
    /// # Errors
    /// Fails if the file was truncated or replaced, or if a line is invalid. The lines before an
    /// invalid line are returned first.
    pub(crate) fn read(&mut self) -> Result<Vec<Line>, ConnectorError> {
        let mut lines = Vec::new();
        let mut bytes = 0;
        while lines.len() < self.settings.batch && bytes < BATCH_BYTES {
            match self.next_line() {
                Ok(Some(line)) => {
                    bytes += line.0.len();
                    lines.push(line);
                }
                // The next call reaches the invalid line again and reports it.
                Err(_) if !lines.is_empty() => break,
                Err(error) => return Err(error),
                Ok(None) if self.fill()? => {}
                Ok(None) => break,
            }
        }

        if lines.is_empty() {
            self.check_not_truncated_or_replaced()?;
        }
        Ok(lines)
    }

    fn next_line(&mut self) -> Result<Option<Line>, ConnectorError> {
        let FileReadSettings { path, max_line_bytes, max_line_key, .. } = &self.settings;
        let begin = self.position;
        let unfinished = self.lines.unfinished();
        let Some((line, taken)) = self.lines.peek() else {
            return match unfinished > *max_line_bytes {
                true => Err(error::too_long(path, begin, max_line_key, *max_line_bytes)),
                false => Ok(None),
            };
        };

        if line.len() > *max_line_bytes {
            return Err(error::too_long(path, begin, max_line_key, *max_line_bytes));
        }
        if begin == 0
            && let Some((encoding, _)) = Encoding::for_bom(line)
            && encoding != UTF_8
        {
            return Err(error::other_encoding(path, encoding.name()));
        }
        let Ok(line) = std::str::from_utf8(line) else {
            return Err(error::not_text(path, begin));
        };

        let line = Arc::from(line.strip_prefix('\u{feff}').filter(|_| begin == 0).unwrap_or(line));
        self.lines.pass(taken);
        self.position += taken as u64;
        Ok(Some((line, self.position)))
    }

    /// Reads the next chunk into the buffer. Returns false at the end of the file.
    fn fill(&mut self) -> Result<bool, ConnectorError> {
        let read = self.file.read(&mut self.chunk);
        let read = read.map_err(|error| error::failed(&self.settings.path, "read", &error))?;
        self.lines.push(self.chunk.get(..read).unwrap_or_default());
        Ok(read > 0)
    }

    /// Checks, at the end of the file, that the file has been neither truncated nor replaced.
    fn check_not_truncated_or_replaced(&self) -> Result<(), ConnectorError> {
        let path = &self.settings.path;
        let open = self.file.metadata().map_err(|error| error::failed(path, "read", &error))?;
        let read_to = self.position + self.lines.unfinished() as u64;
        if open.len() < read_to {
            return Err(error::truncated(path, read_to, open.len()));
        }
        match path.metadata() {
            Ok(found) if identity(&found) != identity(&open) => {
                Err(error::replaced(path, self.position))
            }
            // Keep reading a removed file, because a writer may still have it open.
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    struct Bench {
        dir: tempfile::TempDir,
    }

    impl Bench {
        fn new(text: &[u8]) -> Self {
            let bench = Self { dir: tempfile::tempdir().unwrap() };
            std::fs::write(bench.path(), text).unwrap();
            bench
        }

        fn path(&self) -> PathBuf {
            self.dir.path().join("lines")
        }

        fn open(&self, position: u64) -> Result<Option<Reader>, ConnectorError> {
            let allowed = AllowedPaths::new("the.setting", [self.dir.path().to_owned()]);
            let batch = 3;
            let max_line_bytes = 10;
            let max_line_key = "line.max.bytes";
            Reader::open(
                FileReadSettings {
                    path: self.path(),
                    allowed,
                    batch,
                    max_line_bytes,
                    max_line_key,
                },
                position,
            )
        }

        fn reader(&self) -> Reader {
            self.open(0).unwrap().unwrap()
        }

        fn append(&self, text: &[u8]) {
            let mut file = OpenOptions::new().append(true).open(self.path()).unwrap();
            file.write_all(text).unwrap();
        }
    }

    fn line(text: &str, position: u64) -> Line {
        (text.into(), position)
    }

    #[test]
    fn lines_are_batched_with_the_position_after_each() {
        let bench = Bench::new("a\nb\nč\nd\nunfinished".as_bytes());
        let mut reader = bench.reader();
        assert_eq!(reader.read().unwrap(), [line("a", 2), line("b", 4), line("č", 7)]);
        assert_eq!(reader.read().unwrap(), [line("d", 9)]);
        assert_eq!(reader.read().unwrap(), []);
        bench.append(b"\n");
        assert_eq!(reader.read().unwrap(), [line("unfinished", 20)]);
        let mut later = bench.open(7).unwrap().unwrap();
        assert_eq!(later.read().unwrap()[0], line("d", 9));
    }

    #[test]
    fn a_byte_order_mark_is_dropped_and_another_encoding_is_named() {
        let bench = Bench::new("\u{feff}a\n\u{feff}b\n".as_bytes());
        assert_eq!(bench.reader().read().unwrap(), [line("a", 5), line("\u{feff}b", 10)]);
        for bytes in [&b"\xff\xfea\0\n\0"[..], b"\xfe\xff\0a\0\n"] {
            let error = Bench::new(bytes).reader().read().unwrap_err();
            assert!(error.code == "FILE_NOT_TEXT" && error.what.contains("UTF-16"), "{error}");
        }
    }

    #[test]
    fn truncation_is_detected_on_open_and_while_reading() {
        let bench = Bench::new(b"a\nb\n");
        assert_eq!(bench.open(5).unwrap_err().code, "FILE_TRUNCATED");
        let mut reader = bench.reader();
        reader.read().unwrap();
        std::fs::write(bench.path(), "c\n").unwrap();
        let error = reader.read().unwrap_err();
        assert_eq!(error.code, "FILE_TRUNCATED");
        assert!(error.what.contains("has 2 bytes, but was read up to byte 4"), "{error}");
    }

    #[test]
    fn replaced_file_is_read_to_its_end_and_then_fails() {
        let bench = Bench::new(b"a\n");
        let mut reader = bench.reader();
        std::fs::rename(bench.path(), bench.dir.path().join("rotated")).unwrap();
        assert_eq!(reader.read().unwrap(), [line("a", 2)]);
        assert_eq!(reader.read().unwrap(), [], "no other bears its name yet");
        std::fs::write(bench.path(), "c\n").unwrap();
        assert_eq!(reader.read().unwrap_err().code, "FILE_REPLACED");
    }

    #[test]
    fn invalid_line_fails_after_the_preceding_lines_are_returned() {
        let bench = Bench::new(b"a\n\xff\n");
        let mut reader = bench.reader();
        assert_eq!(reader.read().unwrap(), [line("a", 2)]);
        for _ in 0..2 {
            assert_eq!(reader.read().unwrap_err().code, "FILE_NOT_TEXT", "and stays so");
        }
        let bench = Bench::new(b"a\nlonger than ten");
        let mut reader = bench.reader();
        assert_eq!(reader.read().unwrap(), [line("a", 2)]);
        let error = reader.read().unwrap_err();
        assert_eq!(error.code, "FILE_LINE_TOO_LONG");
        assert!(error.what.contains("begins at byte 2"), "{error}");
        assert!(error.what.contains("line.max.bytes, which is 10"), "{error}");
    }

    #[test]
    fn missing_file_is_not_an_error() {
        let bench = Bench::new(b"");
        std::fs::remove_file(bench.path()).unwrap();
        assert!(bench.open(0).unwrap().is_none());
        std::fs::write(bench.path(), "a\n").unwrap();
        assert!(bench.open(0).unwrap().is_some());
    }
}
