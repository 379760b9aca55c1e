//! The checkpoint file, which stores the last printed position of a stream.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

/// Returns the stored position, or `None` if the file does not exist yet.
pub(crate) fn load(path: &Path) -> std::io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) if text.trim().is_empty() => Err(std::io::Error::new(
            std::io::ErrorKind::InvalidData,
            format!(
                "the checkpoint file {} does not contain a position; delete the file to start over",
                path.display()
            ),
        )),
        Ok(text) => Ok(Some(text.trim().to_owned())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Checks that the checkpoint file can be written. Call it before reading any records.
pub(crate) fn check(path: &Path) -> std::io::Result<()> {
    let temporary_path = temporary_path(path);
    let result = if path.is_dir() {
        Err(std::io::Error::from(std::io::ErrorKind::IsADirectory))
    } else {
        File::create(&temporary_path).and_then(|_| fs::remove_file(&temporary_path))
    };
    result.map_err(|error| {
        let what = format!("cannot store the position in {}: {error}", path.display());
        std::io::Error::new(error.kind(), what)
    })
}

/// Returns the path of the file that is written first and then renamed to `path`.
fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    PathBuf::from(name)
}

/// Replaces the stored position atomically, so that a crash leaves either the old or the new
/// position.
pub(crate) fn store(path: &Path, position: &str) -> std::io::Result<()> {
    let temporary_path = temporary_path(path);
    let mut file = File::create(&temporary_path)?;
    writeln!(file, "{position}")?;
    file.sync_all()?;
    fs::rename(&temporary_path, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_position_is_loaded() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("shop.pos");
        assert_eq!(load(&path).unwrap(), None);
        store(&path, "one").unwrap();
        store(&path, "two").unwrap();
        assert_eq!(load(&path).unwrap().as_deref(), Some("two"));
        check(&path).unwrap();
        assert!(check(&folder.path().join("nowhere").join("shop.pos")).is_err());
        assert!(check(folder.path()).is_err());
        assert_eq!(load(&path).unwrap().as_deref(), Some("two"));
        fs::write(&path, "\n").unwrap();
        assert!(load(&path).is_err());
    }
}
