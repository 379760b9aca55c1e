//! Turns a database URL into the settings of a connection.

use std::time::Duration;

use highwater_connector::Problem;

use crate::iam::{IamLogin, IamNeeds, check_policy};
use crate::url::port_number;
use crate::{ConnectionSettings, DatabaseUrl, Engine, mysql, postgres};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER_TIMEOUT: Duration = Duration::from_mins(10);

/// A database and the credentials for it.
#[derive(Clone, Debug)]
pub enum Address {
    /// A PostgreSQL database.
    Postgres(postgres::Login),
    /// A login for a MySQL or MariaDB server, and a database name. Connecting does not select that
    /// database automatically.
    MySql(mysql::Login, String),
}

impl Address {
    /// Parses a database URL. As in the databases' own clients, environment variables and the
    /// user's files supply the parts that the URL omits.
    ///
    /// # Errors
    /// Returns the reason that the URL is invalid, such as "it has no scheme". The text never quotes
    /// a password.
    pub fn parse(text: &str) -> Result<Self, String> {
        let environment = |name: &str| std::env::var(name).ok();
        Self::of(&ConnectionSettings::for_client(&DatabaseUrl::parse(text)?, &environment)?)
    }

    /// Returns the kind of database.
    pub const fn engine(&self) -> Engine {
        match self {
            Self::Postgres(_) => Engine::Postgres,
            Self::MySql(..) => Engine::MySql,
        }
    }

    /// Returns the IAM login, if tokens replace the password.
    pub fn iam(&self) -> Option<IamLogin> {
        match self {
            Self::Postgres(login) => login.iam().cloned(),
            Self::MySql(login, _) => login.iam(),
        }
    }

    /// Returns everything that a server must allow for the IAM login, if there is one.
    pub fn iam_needs(&self) -> IamNeeds {
        let servers: Vec<_> = match self {
            Self::Postgres(login) => {
                login.hosts.all().iter().map(postgres::Host::recipient).collect()
            }
            Self::MySql(login, _) => login.servers().iter().map(mysql::Login::recipient).collect(),
        };
        self.iam().map(|iam| iam.needs(&servers)).unwrap_or_default()
    }

    /// Returns a problem with `key` if this process may not use the IAM login. A server must not
    /// store such a login, because a command that reads it has no allow-lists.
    pub fn iam_problem(&self, key: &str) -> Option<Problem> {
        self.iam()?;
        let why = check_policy(&self.iam_needs()).err()?;
        Some(Problem::new(key, format!("has an IAM login that is not allowed: {why}")))
    }

    /// Builds an address from resolved settings.
    ///
    /// # Errors
    /// Returns the reason that the settings are inconsistent. The text never quotes a password.
    pub fn of(settings: &ConnectionSettings) -> Result<Self, String> {
        let text = |key: &str| settings.keys.get(key).cloned().unwrap_or_default();
        match settings.engine {
            Engine::Postgres => {
                let millis = settings.part("connect.timeout.ms").parse().ok();
                let timeout = millis.map_or(CONNECT_TIMEOUT, Duration::from_millis);
                let login = postgres::Login::with_key_prefix(&text, "", timeout, ANSWER_TIMEOUT);
                login.map(Self::Postgres)
            }
            Engine::MySql => {
                let given = |name: &str| Some(settings.part(name)).filter(|it| !it.is_empty());
                let mode = given("ssl.mode").unwrap_or("preferred");
                let tls = mysql::client_tls(mode, given("ssl.truststore"), given("ssl.keystore"));
                let login = mysql::Login {
                    host: text("database.hostname"),
                    port: port_number(settings.part("port"))?,
                    user: text("database.user"),
                    password: settings.part("password").into(),
                    connect_timeout: CONNECT_TIMEOUT,
                    answer_timeout: ANSWER_TIMEOUT,
                    ssl_mode: mysql::SslMode::of(mode),
                    tls: mysql::with_key_file(tls, given("ssl.key")),
                };
                Ok(Self::MySql(login.with_iam(&text)?, settings.database.clone()))
            }
        }
    }
}
