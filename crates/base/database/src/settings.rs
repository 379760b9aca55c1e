//! The settings of a connection, and the environment and files from which a client completes them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_connector::files;

use crate::Engine;
use crate::postgres::SchemaChoice;

/// The settings of a connection, with all defaults applied. It has no `Debug`, because it holds the
/// password.
#[derive(Clone)]
pub struct ConnectionSettings {
    /// The kind of database.
    pub engine: Engine,
    /// The settings under the keys of the engine's source connector, such as `database.hostname`.
    pub keys: BTreeMap<String, String>,
    /// The name of the database.
    pub database: String,
    /// The PostgreSQL schemas that the URL names.
    pub schemas: Option<SchemaChoice>,
    /// Whether the address or a parameter is typical of a PostgreSQL connection pooler.
    pub suggests_pooler: bool,
    /// Sentences about settings and files that were ignored.
    pub warnings: Vec<String>,
}

impl ConnectionSettings {
    /// Returns the setting `database.NAME`, or an empty string if it is not set.
    pub fn part(&self, name: &str) -> &str {
        self.keys.get(&format!("database.{name}")).map_or("", String::as_str)
    }
}

/// Converts `(NAME, value)` pairs to connector settings with the keys `database.NAME`. Empty values
/// are omitted.
pub(crate) fn connector_keys<'a>(
    parts: impl IntoIterator<Item = (&'a str, String)>,
) -> BTreeMap<String, String> {
    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| (format!("database.{name}"), value)).collect()
}

/// The environment and the files of the user who runs a command.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    pub(crate) environment: &'a dyn Fn(&str) -> Option<String>,
}

impl Client<'_> {
    /// Returns an environment variable, unless it is empty.
    pub(crate) fn variable(self, name: &str) -> Option<String> {
        (self.environment)(name).filter(|value| !value.is_empty())
    }

    /// Returns the path of a file in the user's home folder.
    pub(crate) fn home_file(self, name: &str) -> Option<PathBuf> {
        Some(Path::new(&self.variable("HOME")?).join(name))
    }

    /// Returns the absolute path of a file, because the server has another working folder and home
    /// folder. The path of a file that does not exist is unchanged, since the server may have it.
    pub(crate) fn absolute(self, path: &str) -> String {
        let file = match path.strip_prefix("~/") {
            Some(below) => self.home_file(below),
            None => std::path::absolute(path).ok(),
        };
        let file = file.filter(|file| file.is_file());
        file.as_deref().and_then(Path::to_str).unwrap_or(path).to_owned()
    }

    /// Returns the name of the operating system's user.
    pub(crate) fn user(self) -> Option<String> {
        whoami::username().ok().or_else(|| self.variable("USER"))
    }

    /// Returns the text of a file, or `None` if no regular file has this path.
    pub(crate) fn read(self, path: &Path) -> Result<Option<String>, String> {
        use std::io::Read as _;
        if !path.is_file() {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(files::MAX_BYTES).read_to_end(&mut bytes))
            .map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
        // The databases' clients do not mind a comment in another encoding.
        let lossy = |_| String::from_utf8_lossy(&bytes).into_owned();
        Ok(Some(files::decode(&bytes).unwrap_or_else(lossy)))
    }
}

/// Returns the error for a parameter that only the command line may use.
pub(crate) fn needs_client(name: &str) -> String {
    format!(
        "it has {name}, but the server reads no password, service or option file; put the \
         settings into the configuration"
    )
}
