//! The one reader of database URLs: it resolves a URL to the settings of a connection.

use crate::settings::Client;
use crate::{ConnectionSettings, DatabaseUrl, mysql, postgres};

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
}
