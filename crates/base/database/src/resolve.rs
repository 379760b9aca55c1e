//! The one reader of database URLs: it resolves a URL to the settings of a connection.

use crate::iam::{self, IamLogin};
use crate::settings::Client;
use crate::url::parameters::is_variable;
use crate::{ConnectionSettings, DatabaseUrl, mysql, postgres};

/// The settings whose values are paths, without the prefix `database.`.
const FILES: [&str; 7] =
    ["sslrootcert", "sslcert", "sslkey", "sslcrl", "ssl.truststore", "ssl.keystore", "ssl.key"];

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
        // A pasted command can set variables, as in `PGPASSWORD=… psql`.
        let prefix = if url.scheme == "postgres" { "PG" } else { "MYSQL_" };
        let is_own = |(name, _): &(String, String)| is_variable(name) && name.starts_with(prefix);
        let (variables, parameters): (Vec<_>, Vec<_>) =
            url.parameters.iter().cloned().partition(is_own);
        let environment = |name: &str| {
            let pasted = variables.iter().rfind(|(other, _)| other == name);
            pasted.map(|(_, value)| value.clone()).or_else(|| environment(name))
        };
        let client = Client { environment: &environment };
        let mut settings = Self::resolve(&DatabaseUrl { parameters, ..url.clone() }, Some(client))?;
        for (key, path) in &mut settings.keys {
            let is_file =
                FILES.contains(&key.trim_start_matches("database.")) || key == iam::TOKEN_FILE_KEY;
            if is_file && path != "system" {
                *path = client.absolute(path);
            }
        }
        Ok(settings)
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
        let mut url = url.clone();
        let iam_keys = iam::take_parameters(&mut url)?;
        if !iam_keys.is_empty() {
            // A token needs a verified server. A later parameter overrides this default.
            let (name, mode) = match url.scheme.as_str() {
                "postgres" => ("sslmode", "verify-full"),
                _ => ("ssl-mode", "verify_identity"),
            };
            url.parameters.insert(0, (name.to_owned(), mode.to_owned()));
        }

        let mut settings = match url.scheme.as_str() {
            "postgres" => postgres::resolve(&url, client)?,
            "mysql" | "mariadb" => mysql::resolve(&url, client)?,
            _ => return Err("its scheme is not postgres, postgresql, mysql or mariadb".to_owned()),
        };
        settings.keys.extend(iam_keys);
        let login = IamLogin::read(&|key| settings.keys.get(key).cloned().unwrap_or_default())?;
        // A password from a variable or a file is meant for another database.
        if login.is_some_and(|login| !login.uses_password()) {
            settings.keys.remove("database.password");
        }

        // Every value but the password is printed in messages. An endpoint has been checked as a URL.
        let shown = settings.keys.iter().filter(|(key, _)| {
            *key != "database.password" && !iam::ENDPOINT_KEYS.contains(&key.as_str())
        });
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
