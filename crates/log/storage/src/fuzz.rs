//! Fuzz targets, one per parser, run by `testing/fuzz` (rule T5). Each accepts arbitrary bytes. A
//! panic, or a large allocation for a small input, is a bug.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_protocol::records::Batch;

use crate::disk::file_name;
use crate::disk::fs::{Entry, File, FileSystem, Lock, OpenMode};
use crate::partition::leader_epochs::LeaderEpochs;
use crate::partition::recovery::recovery_point;
use crate::producer::snapshot;
use crate::segment::offset_index::OffsetIndex;
use crate::segment::scan::{Depth, Scan, Step};
use crate::segment::time_index::TimeIndex;
use crate::segment::transaction_index::TransactionIndex;
use crate::topic::catalog;
use crate::{EndMarker, Overrides, TopicConfig};

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("epoch-checkpoint", epochs),
    ("producer-snapshot", producers),
    ("recovery-point", point),
    ("topic-catalog", topics),
    ("topic-config", config),
    ("offset-index", offsets),
    ("time-index", times),
    ("transaction-index", transactions),
    ("end-marker", marker),
    ("segment-scan", segment),
    ("file-name", name),
];

/// A read-only file system in which every path opens the same file.
#[derive(Clone, Debug)]
struct ReadOnlyFs(Arc<[u8]>);

fn epochs(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Ok(mut epochs) = LeaderEpochs::parse(text) else { return };
    assert_eq!(LeaderEpochs::parse(&epochs.to_text()).as_ref(), Ok(&epochs));
    let _ = (epochs.end(3, 50), epochs.earliest(10), epochs.starts_after(20));
    epochs.truncate_from_start(30);
    epochs.begin(40);
    assert_eq!(LeaderEpochs::parse(&epochs.to_text()).as_ref(), Ok(&epochs), "after a change");
}

/// Decodes the input as a producer snapshot, both unchanged and with a corrected checksum.
fn producers(input: &[u8]) {
    // The header is a 2-byte version and a 4-byte CRC of the rest.
    let mut with_valid_crc = input.to_vec();
    if let Some((head, body)) = with_valid_crc.split_at_mut_checked(6) {
        head[2..].copy_from_slice(&crc_fast::crc32_iscsi(body).to_be_bytes());
    }
    for bytes in [input, &with_valid_crc] {
        let Some(producers) = snapshot::decode(bytes) else { continue };
        let again = snapshot::decode(&snapshot::encode(&producers));
        assert_eq!(
            again.map(|again| again.snapshot_entries().len()),
            Some(producers.snapshot_entries().len())
        );
    }
}

/// Checks that formatting a parsed recovery point file reproduces the input bytes.
fn point(input: &[u8]) {
    let Some(offset) = recovery_point::parse(input) else { return };
    assert_eq!(recovery_point::to_text(offset).as_bytes(), input);
}

fn topics(input: &[u8]) {
    let Ok(content) = catalog::parse(Path::new("topics.json"), input) else { return };
    for (name, topic) in content.topics {
        let _ = topic.info(&name);
    }
}

fn config(input: &[u8]) {
    let Ok(overrides) = serde_json::from_slice::<Overrides>(input) else { return };
    if let Ok(config) = TopicConfig::parse(overrides) {
        let again = TopicConfig::parse(config.overrides().clone());
        assert!(matches!(again, Ok(again) if again.entries() == config.entries()));
    }
}

fn offsets(input: &[u8]) {
    let Ok(Some(index)) = OffsetIndex::open(&ReadOnlyFs(input.into()), Path::new("i"), 7) else {
        return;
    };
    let _ = index.last();
    for offset in [i64::MIN, 0, 7, 1_000, i64::MAX] {
        let _ = index.position_before(offset);
    }
}

fn times(input: &[u8]) {
    let Ok(Some(index)) = TimeIndex::open(&ReadOnlyFs(input.into()), Path::new("t"), 7) else {
        return;
    };
    let _ = index.last();
    for time in [i64::MIN, 0, 1_700_000_000_000, i64::MAX] {
        let _ = index.offset_before(time);
    }
}

fn transactions(input: &[u8]) {
    let fs = ReadOnlyFs(input.into());
    let Ok(index) = TransactionIndex::open(&fs, Path::new("a")) else { return };
    let _ = index.is_whole(0, 1_000);
    for (from, to) in [(i64::MIN, i64::MAX), (0, 1), (5, 500)] {
        let mut found = Vec::new();
        let _ = index.collect(from, to, &mut found);
        assert!(found.len() as u64 <= index.count());
    }
}

/// Checks that a transaction marker parsed from the input is unchanged after encoding and parsing
/// it again.
fn marker(input: &[u8]) {
    let Ok(batch) = Batch::parse(&Bytes::copy_from_slice(input)) else { return };
    let Some(marker) = EndMarker::parse(&batch) else { return };
    let again = marker.to_batch(0).ok().and_then(|bytes| Batch::parse(&bytes).ok());
    assert_eq!(again.and_then(|batch| EndMarker::parse(&batch)), Some(marker));
}

/// Checks that a segment scan only moves forward and terminates.
fn segment(input: &[u8]) {
    let file = ReadOnlyFs(input.into());
    for depth in [Depth::Headers, Depth::Checksums] {
        let mut scan = Scan::new(Path::new("s"), &file, depth, 0, input.len() as u64);
        let mut least = 0;
        while let Ok(Step::Batch { position, header }) = scan.step() {
            assert!(position >= least, "the walk went back");
            least = position + header.size() as u64;
        }
        assert!(least <= input.len() as u64);
        let _ = scan.has_valid_batch(least, 0);
    }
}

fn name(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Some((offset, kind)) = file_name::parse(text) else { return };
    let path = file_name::path(Path::new(""), offset, kind);
    assert_eq!(path.to_str(), Some(text));
}

impl File for ReadOnlyFs {
    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let from = usize::try_from(position).unwrap_or(usize::MAX).min(self.0.len());
        let rest = self.0.get(from..).unwrap_or_default();
        let count = rest.len().min(into.len());
        into[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn allocate(&self, _: u64, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

impl FileSystem for ReadOnlyFs {
    fn open(&self, _: &Path, _: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(self.clone()))
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove_dir(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn list(&self, _: &Path) -> io::Result<Vec<Entry>> {
        Ok(Vec::new())
    }

    fn exists(&self, _: &Path) -> io::Result<bool> {
        Ok(true)
    }

    fn is_locked(&self, _: &Path) -> io::Result<bool> {
        Ok(false)
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn Lock>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
