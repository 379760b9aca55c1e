//! The users file: a private TOML file that is replaced atomically on each change.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};

use super::user::{User, Users};
use crate::authn::mock_credentials::MockCredentials;
use crate::authn::token::Token;
use crate::authn::verifier::Verifier;
use crate::authz::grant::Grant;
use crate::authz::role::Role;
use crate::error::AccessError;

/// Maximum file size in bytes, enough for more than 10,000 users with their grants.
const MAX_FILE_BYTES: u64 = 16 << 20;
/// Maximum length of a user name, in bytes.
const MAX_NAME_BYTES: usize = 256;
/// Names reserved for the built-in principals.
const RESERVED: [&str; 2] = ["highwater", "ANONYMOUS"];

const HEADING: &str = "\
# Highwater users. `highwater user` rewrites this entire file, and a running server reloads it when
# it changes. The credential keys are salted, but keep this file private anyway.
";

/// A handle to the users file at a path.
#[derive(Clone, Debug)]
pub struct UsersFile {
    path: PathBuf,
}

/// The parsed contents of a users file.
#[derive(Debug, Default)]
pub struct Contents {
    /// The users that the file defines.
    pub users: Users,
    /// The key that generates mock credentials for unknown users.
    pub(crate) decoy: MockCredentials,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Document {
    decoy_key: String,
    #[serde(default, rename = "user")]
    users: Vec<Entry>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: toml::Spanned<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    role: Option<Role>,
    #[serde(default)]
    grants: Vec<String>,
    #[serde(default)]
    credentials: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tokens: Vec<String>,
}

/// A file's inode, length and ctime, used to detect changes. The ctime also changes with the mode
/// and owner.
pub(crate) type Stamp = (u64, u64, i64, i64);

impl UsersFile {
    /// Creates a handle for `path`, which need not exist yet.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads and parses the file.
    ///
    /// # Errors
    /// Fails if the file is unreadable, has unsafe permissions or is invalid.
    pub fn read(&self) -> Result<Contents, AccessError> {
        // Check the file type first, because opening a pipe blocks.
        let metadata = std::fs::metadata(&self.path).map_err(|error| self.io_error(error))?;
        if !metadata.is_file() {
            return Err(self.io_error(std::io::Error::other("not a regular file")));
        }

        let file = File::open(&self.path).map_err(|error| self.io_error(error))?;
        let mode = file.metadata().map_err(|error| self.io_error(error))?.mode() & 0o777;
        // The group may read but not write, and others may have no access.
        if mode & 0o027 != 0 {
            return Err(AccessError::Exposed { path: self.path.clone(), mode });
        }

        let mut text = String::new();
        file.take(MAX_FILE_BYTES + 1)
            .read_to_string(&mut text)
            .map_err(|error| self.io_error(error))?;
        // A truncated file could parse successfully with fewer users.
        if text.len() as u64 > MAX_FILE_BYTES {
            return Err(self.io_error(std::io::Error::other("the file is larger than 16 MiB")));
        }
        self.parse(&text)
    }

    /// Reads the users, applies `change` and writes them back. A missing file counts as empty. A
    /// file lock serializes concurrent changes.
    ///
    /// # Errors
    /// Returns the errors of [`read`](Self::read) and of `change`, or an error from writing the
    /// file.
    pub fn change<T>(
        &self,
        change: impl FnOnce(&mut Users) -> Result<T, AccessError>,
    ) -> Result<T, AccessError> {
        let with_suffix = |suffix: &str| {
            let mut name = self.path.as_os_str().to_owned();
            name.push(suffix);
            PathBuf::from(name)
        };
        let lock = open_private(&with_suffix(".lock")).map_err(|error| self.io_error(error))?;
        lock.lock().map_err(|error| self.io_error(error))?;
        let mut contents = match self.read() {
            Err(AccessError::File { source, .. })
                if source.kind() == std::io::ErrorKind::NotFound =>
            {
                Contents::default()
            }
            read => read?,
        };
        let changed = change(&mut contents.users)?;
        let text = contents.to_text();
        self.replace(&with_suffix(".new"), &text).map_err(|error| self.io_error(error))?;
        Ok(changed)
    }

    /// Returns the file's change stamp, or `None` if its metadata cannot be read.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        let file = std::fs::metadata(&self.path).ok()?;
        Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
    }

    fn io_error(&self, source: std::io::Error) -> AccessError {
        AccessError::File { path: self.path.clone(), source }
    }

    /// Atomically replaces the file with `text`, keeping its owner and mode.
    fn replace(&self, new: &Path, text: &str) -> std::io::Result<()> {
        match std::fs::remove_file(new) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = open_private(new)?;
        if let Ok(old) = std::fs::metadata(&self.path) {
            // If root makes the change, the server's user must still be able to read the file.
            chown(new, Some(old.uid()), Some(old.gid()))?;
            file.set_permissions(Permissions::from_mode(old.mode() & 0o777))?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(new, &self.path)?;
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
    }

    pub(crate) fn parse(&self, text: &str) -> Result<Contents, AccessError> {
        let line_at = |offset: usize| 1 + text.bytes().take(offset).filter(|b| *b == b'\n').count();
        let invalid =
            |line: usize, why: String| AccessError::Invalid { path: self.path.clone(), line, why };
        // The TOML error's own text quotes the value, which may be a key.
        let syntax_error = |error: toml::de::Error| {
            let line = line_at(error.span().map_or(0, |span| span.start));
            invalid(line, "invalid TOML, or not in the users file format".to_owned())
        };
        let document: Document = toml::from_str(text).map_err(syntax_error)?;
        let decoy = MockCredentials::parse(&document.decoy_key)
            .ok_or_else(|| invalid(1, "decoy_key must be 32 bytes in base64".to_owned()))?;
        let mut users = Users::default();
        for entry in document.users {
            // Compute the line number only for an error. Doing so for every user takes quadratic
            // time.
            let start = entry.name.span().start;
            let user = entry.user().map_err(|why| invalid(line_at(start), why))?;
            if users.get(&user.name).is_some() {
                return Err(invalid(
                    line_at(start),
                    format!("user {} is defined twice", user.name),
                ));
            }
            users.put(user);
        }
        Ok(Contents { users, decoy })
    }
}

/// Opens a file for writing, creating it with mode 0600 if necessary.
fn open_private(path: &Path) -> std::io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)
}

impl Entry {
    fn user(self) -> Result<User, String> {
        let name = self.name.into_inner();
        check_name(&name).map_err(|error| error.to_string())?;
        let grants: Result<Vec<Grant>, AccessError> =
            self.grants.iter().map(|grant| grant.parse()).collect();
        let verifiers: Option<Vec<Verifier>> =
            self.credentials.iter().map(|text| Verifier::parse(text)).collect();
        let tokens: Option<Vec<Token>> =
            self.tokens.iter().map(|text| Token::parse(text)).collect();
        Ok(User {
            tokens: tokens
                .ok_or_else(|| format!("user {name}: a token does not have the format LABEL$SHA-256$DIGEST"))?,
            role: self.role,
            grants: grants.map_err(|error| format!("user {name}: {error}"))?,
            verifiers: verifiers.ok_or_else(|| {
                format!("user {name}: a credential does not have the format SCRAM-SHA-256$ITERATIONS:SALT$KEY:KEY")
            })?,
            name,
        })
    }
}

impl Contents {
    pub(crate) fn to_text(&self) -> String {
        let entry = |user: &User| Entry {
            name: toml::Spanned::new(0..0, user.name.clone()),
            role: user.role,
            grants: user.grants.iter().map(ToString::to_string).collect(),
            credentials: user.verifiers.iter().map(Verifier::to_text).collect(),
            tokens: user.tokens.iter().map(Token::to_text).collect(),
        };
        let document = Document {
            decoy_key: BASE64.encode(self.decoy.key()),
            users: self.users.iter().map(entry).collect(),
        };
        // Cannot fail: the document contains only strings and lists of strings.
        format!("{HEADING}\n{}", toml::to_string(&document).unwrap_or_default())
    }
}

/// Validates a user name.
///
/// # Errors
/// Fails if the name is empty, too long or reserved, or contains a control character.
pub fn check_name(name: &str) -> Result<(), AccessError> {
    let why = if name.is_empty() {
        "the name is empty"
    } else if name.len() > MAX_NAME_BYTES {
        "the name is longer than 256 bytes"
    } else if name.chars().any(char::is_control) {
        "the name contains a control character"
    } else if RESERVED.contains(&name) {
        "the name is reserved for the server"
    } else {
        return Ok(());
    };
    Err(AccessError::Name { name: name.to_owned(), why })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::authn::mechanism::Hash;
    use crate::authn::password::Password;

    fn user(name: &str) -> User {
        User {
            name: name.to_owned(),
            role: Some(Role::View),
            grants: vec!["read topic shop.*".parse().unwrap()],
            verifiers: vec![Verifier::new(Hash::Sha256, &Password::new(b"secret"))],
            tokens: vec![Token::mint("ci").unwrap().0],
        }
    }

    fn file(dir: &tempfile::TempDir) -> UsersFile {
        UsersFile::new(dir.path().join("users.toml"))
    }

    fn with_ann(dir: &tempfile::TempDir) -> UsersFile {
        let file = file(dir);
        file.change(|users| {
            users.put(user("ann"));
            Ok(())
        })
        .unwrap();
        file
    }

    #[test]
    fn users_file_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(&dir);
        for name in ["ann", "CN=bob,O=\"x\""] {
            file.change(|users| {
                users.put(user(name));
                Ok(())
            })
            .unwrap();
        }

        let before = file.read().unwrap();
        let names: Vec<&str> = before.users.iter().map(|user| user.name.as_str()).collect();
        assert_eq!(names, ["CN=bob,O=\"x\"", "ann"]);
        let ann = before.users.get("ann").unwrap();
        assert_eq!((ann.role, ann.grants.len(), ann.verifiers.len()), (Some(Role::View), 1, 1));
        file.change(|users| {
            users.remove("ann");
            Ok(())
        })
        .unwrap();
        let after = file.read().unwrap();
        assert_eq!(after.users.iter().count(), 1);
        assert_eq!(before.decoy.key(), after.decoy.key(), "who is not there looks as before");
        let mode = std::fs::metadata(file.path()).unwrap().mode() & 0o777;
        assert_eq!(mode, 0o600);
    }

    #[test]
    fn a_change_that_fails_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let file = with_ann(&dir);
        let before = std::fs::read(file.path()).unwrap();
        let failed: Result<(), _> = file.change(|users| {
            users.remove("ann");
            Err(AccessError::Unknown { name: "bob".to_owned() })
        });
        assert!(failed.is_err());
        assert_eq!(std::fs::read(file.path()).unwrap(), before);
    }

    #[test]
    fn file_with_unsafe_permissions_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(&dir);
        file.change(|_| Ok(())).unwrap();
        for (mode, good) in
            [(0o640, true), (0o644, false), (0o660, false), (0o604, false), (0o400, true)]
        {
            std::fs::set_permissions(file.path(), Permissions::from_mode(mode)).unwrap();
            assert_eq!(file.read().is_ok(), good, "{mode:o}");
        }
    }

    /// Checks that a users file that is too large or not a regular file is rejected. Reading only
    /// part of it would lose users at the next rewrite.
    #[test]
    fn oversized_or_irregular_file_is_rejected_and_left_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let file = with_ann(&dir);
        let text = std::fs::read_to_string(file.path()).unwrap();
        let room = usize::try_from(MAX_FILE_BYTES).unwrap() - text.len() - 2;
        let padded = |more: usize| format!("# {}\n{text}", "x".repeat(room - 1 + more));
        std::fs::write(file.path(), padded(0)).unwrap();
        assert_eq!(file.read().unwrap().users.iter().count(), 1);
        std::fs::write(file.path(), padded(1)).unwrap();
        let change = file.change(|_| Ok(())).unwrap_err().to_string();
        assert!(change.contains("larger than 16 MiB"), "{change}");
        assert_eq!(std::fs::metadata(file.path()).unwrap().len(), MAX_FILE_BYTES + 1);

        let pipe = UsersFile::new(dir.path().join("pipe"));
        assert!(std::process::Command::new("mkfifo").arg(pipe.path()).status().unwrap().success());
        assert!(pipe.read().unwrap_err().to_string().contains("not a regular file"));
    }

    /// Checks that a file with 50,000 users loads. Computing each user's line number from the start
    /// of the file would take minutes.
    #[test]
    fn a_file_of_50000_users_is_read_whole() {
        let named = |number| User {
            name: format!("user-{number}"),
            role: None,
            grants: Vec::new(),
            verifiers: Vec::new(),
            tokens: Vec::new(),
        };
        let users = Users::new((0..50_000).map(named));
        let contents = Contents { users, ..Contents::default() };
        let text = contents.to_text();
        let read = UsersFile::new("users.toml").parse(&text).unwrap();
        assert_eq!(read.users.iter().count(), 50_000);
    }

    #[test]
    fn parse_errors_name_the_line_without_quoting_it() {
        let file = UsersFile::new("users.toml");
        let key = BASE64.encode([7; 32]);
        for (text, line, why) in [
            ("[[user]\nname = 's3cret'", 2, "invalid TOML"),
            ("[[user]]\nname = 'a'\npassword = 's3cret'", 4, "invalid TOML"),
            ("[[user]]\nname = 'a'\ncredentials = 's3cret'", 4, "invalid TOML"),
            ("[[user]]\nname = 'a'\ncredentials = ['s3cret']", 3, "credential"),
            ("[[user]]\nname = 'a'\ngrants = ['eat topic a']", 3, "must begin"),
            ("[[user]]\nname = 'a'\n[[user]]\nname = 'a'", 5, "twice"),
            ("[[user]]\nname = 'highwater'", 3, "reserved for the server"),
        ] {
            let error =
                file.parse(&format!("decoy_key = '{key}'\n{text}")).unwrap_err().to_string();
            assert!(error.contains(&format!("line {line}:")) && error.contains(why), "{error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
