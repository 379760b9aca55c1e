//! Validates the database URLs of a request, and separates their passwords from them.
//!
//! On the command line, a URL may refer to its user's files. A request must not reach the server's.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_connector::{AllowedPaths, UrlForm, mask_connection_string};
use highwater_database::{ConnectionSettings, DatabaseUrl, unwrapped_url};

use crate::connector::PASSWORD;
use crate::endpoint::{Endpoint, TARGET_PASSWORD, invalid_url};
use crate::error::{CommandError, Exit};
use crate::host::ALLOWED_PATHS;
use crate::operator::Operator;

/// The endings of the connection settings whose values are files.
const FILE_KEY_SUFFIXES: [&str; 9] = [
    ".sslrootcert",
    ".sslcert",
    ".sslkey",
    ".sslcrl",
    ".ssl.truststore",
    ".ssl.keystore",
    ".ssl.key",
    ".trustStore",
    ".wallet.location",
];

/// A URL of a request, and its secrets. It has no `Debug`, because of the secrets.
#[derive(Default)]
pub struct Login {
    /// The URL that the operation gets.
    pub url: String,
    /// The same URL without a password.
    pub shown: String,
    /// The database, if operations can connect to it directly.
    pub endpoint: Option<Endpoint>,
    /// The secrets, under the names of the variables from which a command takes them.
    pub variables: BTreeMap<String, String>,
}

impl Login {
    /// Validates a source's URL. `password` applies if the URL has none.
    pub fn source(
        form: &dyn UrlForm,
        url: &str,
        password: &str,
        allowed: &AllowedPaths,
    ) -> Result<Self, CommandError> {
        let variable = form.password_variable();
        if form.kind().is_queryable() {
            return Self::direct("source", url, variable, password, allowed);
        }

        let url = unwrapped_url(url).trim();
        let settings = form.settings(url, &|_| None).map_err(|cause| {
            invalid_url("source", &cause).remedy(format!("write it as {}", form.syntax()))
        })?;
        check_files(&settings.connection, allowed)?;
        let password = settings.connection.get(form.key(PASSWORD)).map_or(password, String::as_str);
        Ok(Self {
            url: url.to_owned(),
            shown: mask_connection_string(url).replacen(":********@", "@", 1),
            endpoint: None,
            variables: [(variable.to_owned(), password.to_owned())].into(),
        })
    }

    /// Validates a target database's URL. `password` applies if the URL has none.
    pub fn target(url: &str, password: &str, allowed: &AllowedPaths) -> Result<Self, CommandError> {
        Self::direct("target", url, TARGET_PASSWORD, password, allowed)
    }

    fn direct(
        role: &'static str,
        url: &str,
        variable: &'static str,
        password: &str,
        allowed: &AllowedPaths,
    ) -> Result<Self, CommandError> {
        let invalid = |cause: String| invalid_url(role, &cause);
        check_files(&server_side_settings(url).map_err(invalid)?.keys, allowed)?;
        let environment = |name: &str| (name == variable).then(|| password.to_owned());
        let endpoint = Endpoint::new(role, url, &environment).map_err(invalid)?;
        let url = endpoint.url(true);
        let password = endpoint.part("password").to_owned();
        Ok(Self {
            shown: url.clone(),
            url,
            endpoint: Some(endpoint),
            variables: [(variable.to_owned(), password)].into(),
        })
    }

    /// Reports the parts of the URL that are ignored.
    pub fn report_warnings(&self, operator: &dyn Operator) {
        if let Some(endpoint) = &self.endpoint {
            endpoint.report_warnings(operator);
            endpoint.warn_of_pooler(operator);
        }
    }
}

/// Resolves a URL as a connector does, which rejects service, password and option files.
fn server_side_settings(text: &str) -> Result<ConnectionSettings, String> {
    let mut url = DatabaseUrl::parse(text)?;
    // A pasted command can set variables, and some of those name files.
    url.parameters.retain(|(name, _)| !matches!(name.as_str(), "PGPASSWORD" | "MYSQL_PWD"));
    if url.parameters.iter().any(|(name, _)| name.starts_with("PG") || name.starts_with("MYSQL_")) {
        return Err("it sets an environment variable other than the password".to_owned());
    }
    ConnectionSettings::for_server(&url)
}

/// Fails if the settings name a file or a Unix socket outside the allowed folders. Through a socket,
/// a database would accept the server's operating system user without a password.
fn check_files(
    settings: &BTreeMap<String, String>,
    allowed: &AllowedPaths,
) -> Result<(), CommandError> {
    let mut files = Vec::new();
    for (key, value) in settings {
        let is_system_roots = key.ends_with(".sslrootcert") && value == "system";
        if key == "database.hostname" {
            files.extend(value.split(',').filter(|host| host.starts_with(['/', '@'])));
        } else if FILE_KEY_SUFFIXES.iter().any(|ending| key.ends_with(ending)) && !is_system_roots {
            files.push(value.as_str());
        }
    }

    files.into_iter().try_for_each(|file| {
        // A socket is named by its folder, which may be an allowed one itself.
        allowed.resolve_folder(Path::new(file)).map(drop).map_err(|error| {
            CommandError::unchanged(Exit::Refused, "FILE_NOT_ALLOWED", error.to_string()).remedy(format!(
                "use a file or socket below a folder of {ALLOWED_PATHS}, or add its folder to that \
                 setting and restart the server"
            ))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(url: &str, password: &str) -> Result<Login, CommandError> {
        Login::target(url, password, &AllowedPaths::new(ALLOWED_PATHS, []))
    }

    #[test]
    fn the_password_moves_from_the_url_to_a_variable() {
        for (url, given) in [
            ("postgres://u:s3cret@h/d", "other"),
            ("postgres://u@h/d", "s3cret"),
            ("host=h user=u dbname=d password=s3cret", ""),
        ] {
            let login = target(url, given).unwrap();
            assert!(login.shown.starts_with("postgres://u@h:5432/d"), "{}", login.shown);
            assert_eq!(login.variables[TARGET_PASSWORD], "s3cret");
        }
    }

    #[test]
    fn a_url_cannot_use_the_files_or_the_identity_of_the_server() {
        for url in [
            "postgres://u@h/d?passfile=pgpass",
            "postgres://u@h/d?service=s",
            "postgres://u@h/d?PGPASSFILE=pgpass",
            "postgres://u@h/d?sslmode=require&sslcert=cert.pem&sslkey=key.pem",
            "postgres://u@/d?host=/sockets",
            "postgres://h/d",
            "mysql://u@h/d?defaults-file=my.cnf",
            "mysql://u@h/d?socket=/socket",
        ] {
            assert!(target(url, "").is_err(), "{url}");
        }
    }

    #[test]
    fn system_is_a_file_name_except_for_the_root_certificates() {
        let allowed = AllowedPaths::new(ALLOWED_PATHS, []);
        for ending in FILE_KEY_SUFFIXES {
            let settings = BTreeMap::from([(format!("database{ending}"), "system".to_owned())]);
            let is_accepted = check_files(&settings, &allowed).is_ok();
            assert_eq!(is_accepted, ending == ".sslrootcert", "{ending}");
        }
    }
}
