//! The one reader of database URLs: it resolves a URL to the settings of a connection.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_connector::files;

use crate::postgres::SchemaChoice;
use crate::{DatabaseUrl, Engine, mysql, postgres};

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
    /// Resolves a URL as the database's own client does, for the user who runs a command.
    /// `environment` looks up variables such as `PGHOST` and `HOME`. This function reads that user's
    /// password, service and option files.
    ///
    /// # Errors
    /// Returns the reason that the URL is invalid. The text never quotes a password.
    pub fn for_client(
        url: &DatabaseUrl,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        Self::resolve(url, Some(Client { environment }))
    }

    /// Resolves a URL from a connector's configuration. It uses no file, variable or user name of
    /// this process, so that a REST caller cannot log in with the server's credentials.
    ///
    /// # Errors
    /// Returns the reason that the URL is invalid. The text never quotes a password.
    pub fn for_server(url: &DatabaseUrl) -> Result<Self, String> {
        Self::resolve(url, None)
    }

    fn resolve(url: &DatabaseUrl, client: Option<Client<'_>>) -> Result<Self, String> {
        let settings = match url.scheme.as_str() {
            "postgres" => postgres::resolve(url, client)?,
            "mysql" | "mariadb" => mysql::resolve(url, client)?,
            _ => return Err("its scheme is not postgres, postgresql, mysql or mariadb".to_owned()),
        };
        // Every value but the password is printed in messages.
        let shown = settings.keys.iter().filter(|(key, _)| *key != "database.password");
        let schemas = settings.schemas.iter().map(|schemas| &schemas.search_path);
        let shown = shown.map(|(_, value)| value).chain([&settings.database]).chain(schemas);
        let is_misplaced = |value: &String| {
            let value = value.to_ascii_lowercase();
            ["password=", "pwd=", "://", "\n", "\0"].iter().any(|mark| value.contains(mark))
        };
        if shown.into_iter().any(is_misplaced) {
            return Err("one of its parts contains a password, a URL or a line break; check the \
                        separators between the parts"
                .to_owned());
        }
        Ok(settings)
    }

    /// Returns the setting `database.NAME`, or an empty string if it is not set.
    pub fn part(&self, name: &str) -> &str {
        self.keys.get(&format!("database.{name}")).map_or("", String::as_str)
    }
}

/// Returns the connector keys `database.NAME` of the parts that are not empty.
pub(crate) fn connector_keys<'a>(
    parts: impl IntoIterator<Item = (&'a str, String)>,
) -> BTreeMap<String, String> {
    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| (format!("database.{name}"), value)).collect()
}

/// The environment and the files of the user who runs a command.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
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
