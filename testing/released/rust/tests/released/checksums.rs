//! Detects an edit of a frozen file.

use std::fs;
use std::path::Path;

use sha2::{Digest as _, Sha256};

/// Returns the output of `sha256sum */*` in `folder`.
fn checksums(folder: &Path) -> String {
    let entries = |folder: &Path| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = entries(folder)
        .filter(|path| path.is_dir())
        .flat_map(|release| entries(&release))
        .collect();
    files.sort();
    let lines = files.iter().map(|file| {
        let checksum = base16ct::lower::encode_string(&Sha256::digest(fs::read(file).unwrap()));
        format!("{checksum}  {}\n", file.strip_prefix(folder).unwrap().display())
    });
    lines.collect()
}

#[test]
fn the_frozen_files_are_unedited() {
    assert_eq!(
        checksums(&Path::new(env!("CARGO_MANIFEST_DIR")).join("frozen")),
        include_str!("../../frozen/SHA256SUMS"),
        "undo the edit in frozen/, and keep the crates compatible with those files instead"
    );
}
