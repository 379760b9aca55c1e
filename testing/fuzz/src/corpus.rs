//! The fuzz corpus that is committed to the repository.

use std::path::PathBuf;

/// Returns the directory of an entry's corpus.
pub fn folder(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name)
}

/// Reads an entry's inputs, sorted by file name.
///
/// # Errors
/// Fails if the corpus is unreadable or empty, because an entry without a corpus tests almost
/// nothing.
pub fn read(name: &str) -> std::io::Result<Vec<(String, Vec<u8>)>> {
    let mut inputs = Vec::new();
    for file in std::fs::read_dir(folder(name))? {
        let path = file?.path();
        inputs.push((path.display().to_string(), std::fs::read(&path)?));
    }
    inputs.sort();
    if inputs.is_empty() { Err(std::io::ErrorKind::NotFound.into()) } else { Ok(inputs) }
}
