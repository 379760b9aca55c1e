//! Kafka's naming scheme for the files of a partition.

use std::path::{Path, PathBuf};

/// The type of a partition file that is named after an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    Snapshot,
    /// A file that preserves the bytes that recovery truncated from the end of a segment.
    Cut,
}

const KINDS: [(FileKind, &str); 6] = [
    (FileKind::Log, "log"),
    (FileKind::OffsetIndex, "index"),
    (FileKind::TimeIndex, "timeindex"),
    (FileKind::TransactionIndex, "txnindex"),
    (FileKind::Snapshot, "snapshot"),
    (FileKind::Cut, "cut"),
];

/// Returns the path of a partition file, such as `00000000000000000042.log`.
///
/// `offset` is the segment's base offset. For a producer snapshot, it is the first offset that the
/// snapshot does not include.
pub(crate) fn path(dir: &Path, offset: i64, kind: FileKind) -> PathBuf {
    dir.join(format!("{offset:020}.{}", ending(kind)))
}

/// The suffix of the files of a segment that compaction is still writing.
pub(crate) const CLEANED: &str = ".cleaned";

/// The kinds of file that a segment can have besides its data file, offset index and time index.
pub(crate) const OPTIONAL_KINDS: [FileKind; 2] = [FileKind::Snapshot, FileKind::TransactionIndex];

/// Returns the file extension of `kind`.
pub(crate) fn ending(kind: FileKind) -> &'static str {
    KINDS.iter().find(|(known, _)| *known == kind).map_or("", |(_, ending)| ending)
}

/// Returns the kind of segment file that has the extension `ending`. Returns `None` for `cut`,
/// because those files are not part of a segment.
pub(crate) fn segment_file_kind(ending: &str) -> Option<FileKind> {
    let kind = KINDS.iter().find(|(_, known)| *known == ending)?.0;
    (kind != FileKind::Cut).then_some(kind)
}

/// Parses a file name into its offset and kind. Returns `None` for other files.
pub(crate) fn parse(name: &str) -> Option<(i64, FileKind)> {
    let (digits, ending) = name.split_once('.')?;
    let kind = KINDS.iter().find(|(_, known)| *known == ending)?.0;
    let is_offset = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    Some((is_offset.then(|| digits.parse().ok())??, kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_round_trip() {
        for (kind, _) in KINDS {
            let path = path(Path::new("t-0"), 1_234_567, kind);
            let name = path.file_name().unwrap().to_str().unwrap();
            assert_eq!(parse(name), Some((1_234_567, kind)));
        }
        assert_eq!(
            path(Path::new("t-0"), 7, FileKind::Log).to_str(),
            Some("t-0/00000000000000000007.log")
        );
    }

    #[test]
    fn other_file_names_are_not_parsed() {
        let others = [
            "7.log",
            "leader-epoch-checkpoint",
            "00000000000000000007.log.tmp",
            ".log",
            "+0000000000000000007.log",
        ];
        for other in others {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
