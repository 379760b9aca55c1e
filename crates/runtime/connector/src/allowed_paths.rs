//! Restricts the files that a connector may open (rule A4).

use std::fs::{File, Metadata, OpenOptions};
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The directories in which files may be opened, and the server setting that lists them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedPaths {
    setting: &'static str,
    folders: Vec<PathBuf>,
}

impl AllowedPaths {
    /// Creates a list that allows only files inside `folders`. `setting` is the name of the server
    /// setting to mention in error messages.
    pub fn new(setting: &'static str, folders: impl IntoIterator<Item = PathBuf>) -> Self {
        Self { setting, folders: folders.into_iter().collect() }
    }

    /// Resolves symbolic links in `path` and checks that the result is inside an allowed directory.
    /// The file need not exist.
    ///
    /// # Errors
    /// Returns `PermissionDenied`, naming the setting, for a path outside those directories, or the
    /// operating system's error.
    pub fn resolve(&self, path: &Path) -> Result<PathBuf> {
        // An entry can also be a single file.
        self.resolve_if(path, |resolved, entry| {
            resolved.starts_with(entry) && (resolved != entry || entry.is_file())
        })
    }

    /// Resolves a directory, which may also be one of the allowed directories itself.
    ///
    /// # Errors
    /// Fails as [`Self::resolve`] does.
    pub fn resolve_folder(&self, path: &Path) -> Result<PathBuf> {
        self.resolve_if(path, |resolved, folder| resolved.starts_with(folder))
    }

    fn resolve_if(&self, path: &Path, is_inside: fn(&Path, &Path) -> bool) -> Result<PathBuf> {
        let resolved =
            canonicalize_existing(&std::path::absolute(crate::files::expand_home(path))?)?;
        let mut folders = self.folders.iter().filter_map(|folder| folder.canonicalize().ok());
        if folders.any(|folder| is_inside(&resolved, &folder)) {
            return Ok(resolved);
        }
        Err(Error::new(ErrorKind::PermissionDenied, self.denial_message(path, &resolved)))
    }

    fn denial_message(&self, path: &Path, resolved: &Path) -> String {
        let setting = self.setting;
        let link_note = if path == resolved {
            String::new()
        } else {
            format!(", which resolves to {},", resolved.display())
        };
        match self.folders.as_slice() {
            [] => format!(
                "{}{link_note} cannot be opened: the server setting {setting} lists no directories",
                path.display()
            ),
            folders => {
                let names: Vec<_> =
                    folders.iter().map(|folder| folder.display().to_string()).collect();
                format!(
                    "{}{link_note} is outside the directories allowed by the server setting {setting}: {}",
                    path.display(),
                    names.join(", ")
                )
            }
        }
    }

    /// Opens a regular file inside an allowed directory.
    ///
    /// # Errors
    /// Fails as [`Self::resolve`] does, or if the path is not a regular file or cannot be opened.
    pub fn open(&self, path: &Path, options: &OpenOptions) -> Result<File> {
        let resolved = self.resolve(path)?;
        if let Ok(found) = resolved.metadata() {
            require_regular_file(path, &found)?;
        }
        let file = options.open(&resolved)?;
        // Guard against a symbolic link inserted after the check: the open file must be the one
        // that the path now resolves to.
        let opened = file.metadata()?;
        let found = self.resolve(path)?.metadata()?;
        require_regular_file(path, &opened)?;
        if identity(&opened) != identity(&found) {
            let message = format!("{} was replaced while it was being opened", path.display());
            return Err(Error::other(message));
        }
        Ok(file)
    }
}

/// Returns a file's device and inode, which distinguish it from a replacement with the same name.
pub fn identity(found: &Metadata) -> (u64, u64) {
    (found.dev(), found.ino())
}

/// Rejects anything but a regular file, because opening a pipe or device can block forever.
fn require_regular_file(path: &Path, found: &Metadata) -> Result<()> {
    if found.is_file() {
        return Ok(());
    }
    Err(Error::new(ErrorKind::InvalidInput, format!("{} is not a regular file", path.display())))
}

/// Canonicalizes the existing part of `path` and appends the rest, which must not contain `..`.
fn canonicalize_existing(path: &Path) -> Result<PathBuf> {
    let mut missing = Vec::new();
    let mut ancestor = path;
    loop {
        match ancestor.canonicalize() {
            Ok(mut canonical) => {
                canonical.extend(missing.iter().rev());
                return Ok(canonical);
            }
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            // A dangling link could point anywhere by the time it is opened.
            Err(error) if ancestor.symlink_metadata().is_ok() => return Err(error),
            Err(error) => match (ancestor.parent(), ancestor.file_name()) {
                (Some(parent), Some(name)) => {
                    missing.push(name);
                    ancestor = parent;
                }
                _ => return Err(error),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn opened(allowed: &AllowedPaths, path: &Path) -> Result<File> {
        allowed.open(path, OpenOptions::new().read(true))
    }

    #[test]
    fn files_open_only_inside_an_allowed_directory() {
        let inside = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        let allowed = AllowedPaths::new("the.setting", [inside.path().to_owned()]);
        std::fs::write(inside.path().join("a"), "x").unwrap();
        std::fs::write(outside.path().join("b"), "x").unwrap();
        opened(&allowed, &inside.path().join("a")).unwrap();
        let up = inside.path().join("..").join(outside.path().file_name().unwrap()).join("b");
        for path in [outside.path().join("b"), up, inside.path().to_owned(), "/etc/passwd".into()] {
            let error = opened(&allowed, &path).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{path:?}: {error}");
            assert!(error.to_string().contains("the.setting"), "{error}");
        }
    }

    #[test]
    fn symlink_cannot_escape_the_allowed_directories() {
        let inside = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        let allowed = AllowedPaths::new("the.setting", [inside.path().to_owned()]);
        std::fs::write(outside.path().join("b"), "x").unwrap();
        let link = inside.path().join("link");
        symlink(outside.path(), inside.path().join("folder")).unwrap();
        symlink(outside.path().join("b"), &link).unwrap();
        symlink(outside.path().join("none"), inside.path().join("nowhere")).unwrap();
        for path in ["link", "folder/b", "folder/new", "nowhere"] {
            assert!(allowed.resolve(&inside.path().join(path)).is_err(), "{path}");
        }

        let error = opened(&allowed, &link).unwrap_err().to_string();
        assert!(error.contains("which resolves to"), "{error}");
        // A link may point within the directory, and the allowed directory may itself be a link.
        std::fs::write(inside.path().join("a"), "x").unwrap();
        symlink(inside.path().join("a"), inside.path().join("alias")).unwrap();
        opened(&allowed, &inside.path().join("alias")).unwrap();
        let by_link = AllowedPaths::new("the.setting", [inside.path().join("folder")]);
        opened(&by_link, &outside.path().join("b")).unwrap();
    }

    #[test]
    fn missing_file_is_checked_by_its_existing_ancestor() {
        let inside = tempfile::tempdir().unwrap();
        let allowed = AllowedPaths::new("the.setting", [inside.path().to_owned()]);
        allowed.resolve(&inside.path().join("new/folder/file")).unwrap();
        assert!(allowed.resolve(&inside.path().join("new/../../file")).is_err());
    }

    #[test]
    fn empty_allow_list_rejects_every_path() {
        let error = AllowedPaths::new("the.setting", []).resolve(Path::new("/tmp/x")).unwrap_err();
        assert!(error.to_string().ends_with("the.setting lists no directories"), "{error}");
    }

    #[test]
    fn special_file_is_rejected_before_it_is_opened() {
        let inside = tempfile::tempdir().unwrap();
        let allowed = AllowedPaths::new("the.setting", [inside.path().to_owned()]);
        let socket = inside.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        assert_eq!(opened(&allowed, &socket).unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}
