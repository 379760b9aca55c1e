//! The manifest format that archives and backups share.
//!
//! `TOPIC-ID/PARTITION/COPY/` contains a segment's files under Kafka's names, so that Kafka's tools
//! can read them. The name `COPY` is derived from the content. A segment that has grown or was
//! compacted therefore gets a new folder, and files listed in an older manifest are never
//! overwritten. Paths are built only from numbers and ids, never from strings in a manifest.

use std::path::{Path, PathBuf};

use base16ct::lower::encode_string as hex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::error::CopyError;
use crate::disk::atomic_file;
use crate::disk::file_name::{self, FileKind};
use crate::disk::fs::FileSystem;
use crate::partition::leader_epochs::LeaderEpochs;
use crate::topic::MAX_PARTITIONS;
use crate::{LogError, Overrides, check_name};

/// The format that this program writes.
const FORMAT: u32 = 1;

/// The manifest of one topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct TopicManifest {
    pub(crate) cluster_id: String,
    pub(crate) topic: String,
    pub(crate) topic_id: Uuid,
    pub(crate) config: Overrides,
    /// The partitions, in index order.
    pub(crate) partitions: Vec<PartitionManifest>,
}

/// The manifest of one partition.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct PartitionManifest {
    pub(crate) log_start: i64,
    /// The offset after the last record.
    pub(crate) next_offset: i64,
    /// The offset below which compaction may have removed batches. Gaps below it are not damage.
    pub(crate) compacted_to: i64,
    /// Leader epochs and their start offsets.
    pub(crate) epochs: Vec<(i32, i64)>,
    /// The segments, in offset order.
    pub(crate) segments: Vec<SegmentManifest>,
}

/// The manifest of a closed segment, or of the copied part of an active one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SegmentManifest {
    pub(crate) base_offset: i64,
    pub(crate) next_offset: i64,
    /// Fingerprint of the segment, computed from its size and its last batch's header. It
    /// distinguishes segments that have the same offset range but different content.
    pub(crate) mark: u32,
    pub(crate) files: Vec<FileManifest>,
}

/// The manifest entry of one segment file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct FileManifest {
    /// The file extension, such as `log`.
    pub(crate) ending: String,
    pub(crate) bytes: u64,
    /// SHA-256 of the content, in hexadecimal.
    pub(crate) sha256: String,
}

impl TopicManifest {
    /// Returns the topic's folder below `dir`.
    pub(crate) fn folder(dir: &Path, topic_id: Uuid) -> PathBuf {
        dir.join(topic_id.to_string())
    }

    /// Returns a partition's folder below `dir`.
    pub(crate) fn partition_folder(&self, dir: &Path, index: usize) -> PathBuf {
        Self::folder(dir, self.topic_id).join(index.to_string())
    }

    /// Returns the total size of the topic's files, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let segments = self.partitions.iter().flat_map(|partition| &partition.segments);
        segments.flat_map(|segment| &segment.files).map(|file| file.bytes).sum()
    }

    /// Validates the topic name, the partition count and each partition's manifest.
    pub(crate) fn check(&self, path: &Path) -> Result<(), CopyError> {
        let refuse = |reason: String| Err(CopyError::damaged(path, reason));
        check_name(&self.topic)?;
        let most = usize::try_from(MAX_PARTITIONS).unwrap_or(0);
        if !(1..=most).contains(&self.partitions.len()) {
            return refuse(format!("topic {} has an invalid partition count", self.topic));
        }
        for (index, partition) in self.partitions.iter().enumerate() {
            if let Err(reason) = partition.check() {
                return refuse(format!("partition {}-{index}: {reason}", self.topic));
            }
        }
        Ok(())
    }
}

impl PartitionManifest {
    fn check(&self) -> Result<(), String> {
        LeaderEpochs::from_entries(self.epochs.clone())?;
        let mut previous_end = 0;
        for segment in &self.segments {
            let SegmentManifest { base_offset, next_offset, files, .. } = segment;
            if *base_offset < previous_end || next_offset <= base_offset {
                return Err(format!("segment {base_offset} to {next_offset} is out of order"));
            }
            previous_end = *next_offset;
            let is_segment_file =
                |file: &FileManifest| file_name::segment_file_kind(&file.ending).is_some();
            if !files.iter().all(is_segment_file) || !files.iter().any(|file| file.ending == "log")
            {
                return Err(format!("segment {base_offset} has missing or unexpected files"));
            }
        }

        if previous_end > self.next_offset
            || self.log_start < 0
            || self.log_start > self.next_offset
        {
            return Err("the offsets are inconsistent".to_owned());
        }
        Ok(())
    }

    /// Returns the newest segments whose offsets are contiguous. Segments before the last gap in
    /// the offsets are omitted.
    pub(crate) fn newest_run(&self) -> &[SegmentManifest] {
        let joins = |pair: &[SegmentManifest]| match pair {
            [before, after] => before.next_offset == after.base_offset,
            _ => true,
        };
        let gap = self.segments.windows(2).rposition(|pair| !joins(pair));
        self.segments.get(gap.map_or(0, |gap| gap + 1)..).unwrap_or_default()
    }
}

impl SegmentManifest {
    /// Returns the name of the folder that contains this segment's copied files, inside the
    /// partition's folder.
    pub(crate) fn folder(&self) -> String {
        format!("{:020}-{:020}-{:08x}", self.base_offset, self.next_offset, self.mark)
    }

    /// Returns the manifest entry of each of the segment's files, together with the file's path in
    /// `dir`.
    pub(crate) fn paths<'a>(
        &'a self,
        dir: &'a Path,
    ) -> impl Iterator<Item = (&'a FileManifest, PathBuf)> {
        let path = |kind: FileKind| file_name::path(dir, self.base_offset, kind);
        let known = self.files.iter();
        known
            .filter_map(move |file| Some((file, path(file_name::segment_file_kind(&file.ending)?))))
    }

    /// Returns the size of the data file, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().filter(|file| file.ending == "log").map(|file| file.bytes).sum()
    }
}

/// An envelope that adds a format version and a checksum to a manifest, so that corruption is
/// detected.
#[derive(Serialize, Deserialize)]
struct Sealed<T> {
    format: u32,
    /// SHA-256 of `content` as compact JSON.
    sha256: String,
    content: T,
}

/// Atomically writes a manifest with its checksum.
pub(crate) fn write<T: Serialize>(
    fs: &dyn FileSystem,
    path: &Path,
    content: &T,
) -> Result<(), CopyError> {
    let failed = |error: serde_json::Error| CopyError::damaged(path, error.to_string());
    let sha256 = hex(&Sha256::digest(serde_json::to_vec(content).map_err(failed)?));
    let sealed = Sealed { format: FORMAT, sha256, content };
    let bytes = serde_json::to_vec_pretty(&sealed).map_err(failed)?;
    Ok(atomic_file::replace(fs, path, &bytes)?)
}

/// Reads and verifies a manifest. Returns `None` if the file does not exist.
pub(crate) fn read<T: Serialize + DeserializeOwned>(
    fs: &dyn FileSystem,
    path: &Path,
) -> Result<Option<T>, CopyError> {
    let Some(bytes) = atomic_file::read(fs, path)? else { return Ok(None) };
    parse(path, &bytes).map(Some)
}

pub(crate) fn parse<T: Serialize + DeserializeOwned>(
    path: &Path,
    bytes: &[u8],
) -> Result<T, CopyError> {
    #[derive(Deserialize)]
    struct Format {
        format: u32,
    }
    let failed = |error: serde_json::Error| CopyError::damaged(path, error.to_string());
    let Format { format } = serde_json::from_slice(bytes).map_err(failed)?;
    if format != FORMAT {
        let found = format.to_string();
        return Err(LogError::OtherVersion { path: path.to_owned(), found, known: FORMAT }.into());
    }

    let sealed: Sealed<T> = serde_json::from_slice(bytes).map_err(failed)?;
    let content = serde_json::to_vec(&sealed.content).map_err(failed)?;
    if hex(&Sha256::digest(content)) != sealed.sha256 {
        return Err(CopyError::damaged(path, "checksum mismatch".to_owned()));
    }
    Ok(sealed.content)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(base_offset: i64, next_offset: i64) -> SegmentManifest {
        let file = FileManifest { ending: "log".to_owned(), bytes: 7, sha256: "00".to_owned() };
        SegmentManifest { base_offset, next_offset, mark: 9, files: vec![file] }
    }

    fn manifest(segments: Vec<SegmentManifest>) -> TopicManifest {
        let next_offset = segments.last().map_or(0, |segment| segment.next_offset);
        TopicManifest {
            cluster_id: "c".to_owned(),
            topic: "t".to_owned(),
            topic_id: Uuid::nil(),
            config: Overrides::new(),
            partitions: vec![PartitionManifest {
                next_offset,
                epochs: vec![(0, 0)],
                segments,
                ..Default::default()
            }],
        }
    }

    fn sealed(manifest: &TopicManifest) -> Vec<u8> {
        let sha256 = hex(&Sha256::digest(serde_json::to_vec(manifest).unwrap()));
        serde_json::to_vec(&Sealed { format: FORMAT, sha256, content: manifest }).unwrap()
    }

    #[test]
    fn bit_flip_never_parses_as_a_different_manifest() {
        let manifest = manifest(vec![segment(0, 5), segment(5, 9)]);
        let bytes = sealed(&manifest);
        assert_eq!(parse::<TopicManifest>(Path::new("m"), &bytes).unwrap(), manifest);
        for (at, bit) in (0..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << bit;
            if let Ok(read) = parse::<TopicManifest>(Path::new("m"), &flipped) {
                assert_eq!(read, manifest, "byte {at}, bit {bit}");
            }
        }
    }

    #[test]
    fn inconsistent_manifests_are_rejected() {
        let check = |manifest: &TopicManifest| manifest.check(Path::new("m")).is_ok();
        assert!(check(&manifest(vec![segment(0, 5), segment(7, 9)])), "an archive may have gaps");
        for segments in
            [vec![segment(5, 5)], vec![segment(0, 5), segment(4, 9)], vec![segment(-1, 2)]]
        {
            assert!(!check(&manifest(segments)));
        }
        let mut other = manifest(vec![segment(0, 5)]);
        other.partitions[0].segments[0].files[0].ending = "../x".to_owned();
        assert!(!check(&other));
        let named = TopicManifest { topic: "../t".to_owned(), ..manifest(Vec::new()) };
        assert!(!check(&named));
        assert!(!check(&TopicManifest { partitions: Vec::new(), ..manifest(Vec::new()) }));
    }

    #[test]
    fn newest_run_starts_after_the_last_gap() {
        let run = |segments: &[(i64, i64)]| {
            let segments = segments.iter().map(|&(base, next)| segment(base, next)).collect();
            let manifest = manifest(segments);
            let run = manifest.partitions[0].newest_run();
            run.iter().map(|segment| segment.base_offset).collect::<Vec<_>>()
        };
        assert!(run(&[]).is_empty());
        assert_eq!(run(&[(0, 5), (5, 9)]), [0, 5]);
        assert_eq!(run(&[(0, 5), (7, 9), (9, 12)]), [7, 9]);
    }
}
