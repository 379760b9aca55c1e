//! Turns a database URL into the settings of a connection.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{DatabaseUrl, Engine, mysql, postgres};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER_TIMEOUT: Duration = Duration::from_mins(10);

/// A database and the credentials for it.
#[derive(Clone, Debug)]
pub enum Address {
    /// A PostgreSQL database.
    Postgres(postgres::Login),
    /// A MySQL or MariaDB server, and the name of the database. A new connection has not selected it.
    MySql(mysql::Login, String),
}

impl Address {
    /// Parses a database URL. As in the databases' own clients, environment variables supply the
    /// parts that the URL omits.
    ///
    /// # Errors
    /// Returns the reason that the URL is invalid, such as "it has no user". The text never quotes
    /// a password.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::of(&DatabaseUrl::parse(text)?, &|name| std::env::var(name).ok())
    }

    /// Returns the kind of database.
    pub const fn engine(&self) -> Engine {
        match self {
            Self::Postgres(_) => Engine::Postgres,
            Self::MySql(..) => Engine::MySql,
        }
    }

    /// Builds an address from a parsed URL. `environment` looks up variables such as `PGPASSWORD`.
    ///
    /// # Errors
    /// Returns the reason that the URL is invalid, such as "it has no user". The text never quotes
    /// a password.
    pub fn of(
        url: &DatabaseUrl,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        match url.scheme.as_str() {
            "postgres" | "postgresql" => {
                let keys = postgres::url_keys(url, environment)?;
                let mode = one_of(&keys, "database.sslmode", "prefer", &postgres::SslMode::NAMES)?;
                let text = |name: &str| keys.get(name).cloned().unwrap_or_default();
                let tls = postgres::Tls {
                    mode: postgres::SslMode::of(mode),
                    root: text("database.sslrootcert"),
                    certificate: text("database.sslcert"),
                    key: text("database.sslkey"),
                };
                if let Some(problem) = tls.problem() {
                    return Err(problem.replace("database.", ""));
                }
                let millis = text("database.connect.timeout.ms").parse().ok().filter(|it| *it > 0);
                Ok(Self::Postgres(postgres::Login {
                    host: text("database.hostname"),
                    port: port(&keys)?,
                    user: text("database.user"),
                    password: text("database.password"),
                    database: text("database.dbname"),
                    connect_timeout: millis.map_or(CONNECT_TIMEOUT, Duration::from_millis),
                    answer_timeout: ANSWER_TIMEOUT,
                    tls,
                }))
            }
            "mysql" | "mariadb" => {
                let keys = mysql::url_keys(url, environment)?;
                let mode = one_of(&keys, "database.ssl.mode", "preferred", &mysql::SslMode::NAMES)?;
                let given = |name: &str| keys.get(name).map(String::as_str);
                let text = |name: &str| given(name).unwrap_or_default();
                let login = mysql::Login {
                    host: text("database.hostname").to_owned(),
                    port: port(&keys)?,
                    user: text("database.user").to_owned(),
                    password: text("database.password").into(),
                    connect_timeout: CONNECT_TIMEOUT,
                    answer_timeout: ANSWER_TIMEOUT,
                    ssl_mode: mysql::SslMode::of(mode),
                    tls: mysql::client_tls(mode, given("database.ssl.truststore"), None),
                };
                Ok(Self::MySql(login, url.database.clone()))
            }
            _ => Err("its scheme is not postgres, postgresql, mysql or mariadb".to_owned()),
        }
    }
}

fn port(keys: &BTreeMap<String, String>) -> Result<u16, String> {
    let port = keys.get("database.port").and_then(|port| port.parse().ok());
    port.ok_or_else(|| "its port is not a number up to 65535".to_owned())
}

/// Returns the TLS mode under `key`, or `default` if it is unset. A mode that is not in `names` is
/// an error, so that a weaker mode never replaces it silently.
fn one_of<'a>(
    keys: &'a BTreeMap<String, String>,
    key: &str,
    default: &'a str,
    names: &[&str],
) -> Result<&'a str, String> {
    let mode = keys.get(key).map_or(default, String::as_str);
    match names.contains(&mode) {
        true => Ok(mode),
        false => Err(format!("its TLS mode is not one of {}", names.join(", "))),
    }
}
