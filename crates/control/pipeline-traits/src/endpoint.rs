//! Direct connections from `highwater replicate` and `highwater verify` to the source and target
//! databases, without going through the server.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use highwater_database::postgres::{SchemaChoice, SchemaParameter};
use highwater_database::{
    Address, ConnectionSettings, DatabaseUrl, IAM_KEYS, IAM_REMEDY, WritableSession,
};
use highwater_verify::{Cause, Database, Engine, Error};

use crate::error::{CommandError, Exit};
use crate::host::Permission;
use crate::operator::Operator;
use crate::remedy::{RENAME, Remedy};
use crate::text::{printable, segment};

/// The limit on each statement of a check.
pub const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// The variable with the target's password.
pub const TARGET_PASSWORD: &str = "HIGHWATER_TARGET_PASSWORD";

/// The option with which a PostgreSQL session writes to a database that is read-only by default.
pub const READ_WRITE_OPTION: &str = "-c default_transaction_read_only=off";

/// Pairs of a database URL query parameter and its connector setting, without the `database.`
/// prefix. Used to print a database's URL.
const URL_PARAMETERS: [(&str, &str); 14] = [
    ("sslmode", "sslmode"),
    ("sslrootcert", "sslrootcert"),
    ("sslcert", "sslcert"),
    ("sslkey", "sslkey"),
    ("sslcrl", "sslcrl"),
    ("require_auth", "require.auth"),
    ("channel_binding", "channel.binding"),
    ("hostaddr", "hostaddr"),
    ("target_session_attrs", "target.session.attrs"),
    ("options", "options"),
    ("ssl-mode", "ssl.mode"),
    ("ssl-ca", "ssl.truststore"),
    ("ssl-cert", "ssl.keystore"),
    ("ssl-key", "ssl.key"),
];

/// A database and the credentials for it.
#[derive(Clone)]
pub struct Endpoint {
    role: &'static str,
    /// The database's SQL dialect.
    pub engine: Engine,
    address: Address,
    settings: ConnectionSettings,
}

impl Endpoint {
    /// Parses a URL with the operator's variables, and reports its warnings. `role` is `source` or
    /// `target`.
    pub fn parse(
        role: &'static str,
        url: &str,
        operator: &dyn Operator,
    ) -> Result<Self, CommandError> {
        // A request's password for the source is never tried on its target.
        let has_own_password = role == "target" && !operator.is_local();
        let variable = |name: &str| {
            operator.variable(name).filter(|_| !has_own_password || name == TARGET_PASSWORD)
        };
        let endpoint =
            Self::new(role, url, &variable).map_err(|cause| invalid_url(role, &cause))?;
        endpoint.report_warnings(operator);
        Ok(endpoint)
    }

    /// Parses a URL. Returns the cause if it is invalid.
    pub fn new(
        role: &'static str,
        text: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let mut url = DatabaseUrl::parse(text)?;
        if let Some(password) = environment(TARGET_PASSWORD).filter(|_| role == "target")
            && url.password.is_empty()
        {
            // A later parameter of the URL overrides this one.
            url.parameters.insert(0, ("password".to_owned(), password));
        }

        let settings = ConnectionSettings::for_client(&url, environment)?;
        let engine = settings.engine;
        let address = Address::of(&settings)?;
        let mut endpoint = Self { role, engine, address, settings };
        if role == "target" {
            // The sink would write to a table that only a later schema of the search path has.
            let one = |name: String| SchemaChoice::one(SchemaParameter::CurrentSchema, &name);
            endpoint.set_target_schema(endpoint.schema().map(one));
        }
        Ok(endpoint)
    }

    /// Returns one database of a source connector. `url` is the endpoint of the URL from which the
    /// settings come, if any, because no setting keeps its choice of schemas.
    pub fn of_source(
        engine: Engine,
        settings: &BTreeMap<String, String>,
        database: &str,
        url: Option<&Self>,
    ) -> Result<Self, CommandError> {
        let mut settings = source_settings(engine, settings, database);
        settings.schemas = url.and_then(|url| url.settings.schemas.clone());
        Self::of_settings("source", settings)
    }

    /// Returns a database from a connector's settings. `role` is `source` or `target`.
    pub fn of_settings(
        role: &'static str,
        settings: ConnectionSettings,
    ) -> Result<Self, CommandError> {
        let address = Address::of(&settings).map_err(unusable_login)?;
        let mut endpoint = Self { role, engine: settings.engine, address, settings };
        if role == "target" {
            endpoint.set_target_schema(endpoint.settings.schemas.clone());
        }
        Ok(endpoint)
    }

    /// Reports a warning for each connection setting or file that was ignored when the database URL
    /// was parsed.
    pub fn report_warnings(&self, operator: &dyn Operator) {
        for warning in &self.settings.warnings {
            operator.warn(&format!("{}: {}", self.role, printable(warning.as_bytes())));
        }
    }

    /// Warns if the source's address looks like that of a connection pooler.
    pub fn warn_of_pooler(&self, operator: &dyn Operator) {
        if self.settings.suggests_pooler {
            operator.warn(
                "the source seems to be a connection pooler, which cannot carry replication. If the \
                 command fails, use the database's direct address",
            );
        }
    }

    /// Returns the first PostgreSQL schema that the URL names.
    pub fn schema(&self) -> Option<String> {
        self.settings.schemas.as_ref()?.names().into_iter().next()
    }

    fn set_target_schema(&mut self, schemas: Option<SchemaChoice>) {
        if let Address::Postgres(login) = &mut self.address {
            login.search_path = schemas.iter().map(|choice| choice.search_path.as_str()).collect();
        }
        self.settings.schemas = schemas;
    }

    /// Sets this target's schema to the schema that the existing sink writes to, and warns if the
    /// URL named a different one. `stored` is the sink's connection.
    pub fn keep_schema_of(&mut self, stored: ConnectionSettings, operator: &dyn Operator) {
        let wanted = self.schema();
        self.set_target_schema(stored.schemas);
        let kept = self.schema();
        if let Some(wanted) = wanted.filter(|wanted| wanted != kept.as_deref().unwrap_or("public"))
        {
            let kept =
                kept.map_or("the default schema".to_owned(), |name| format!("schema {name}"));
            let rename = operator.wording(RENAME.into());
            operator.warn(&printable(
                format!(
                    "the existing pipeline keeps writing to {kept}. For a copy in schema {wanted}, \
                     {rename}"
                )
                .as_bytes(),
            ));
        }
    }

    /// Returns the table names given with `--tables`, qualified with the schemas that the source
    /// database's URL selects, if any.
    pub fn tables(&self, given: &[String]) -> Vec<String> {
        self.settings.schemas.as_ref().map_or_else(|| given.to_vec(), |choice| choice.tables(given))
    }

    /// Returns the `table.name.format` that makes the sink write to the schema named in this
    /// target's URL.
    ///
    /// Returns `None` if the URL names no schema, or if the source tables already have that schema.
    /// `source` is `None` for SQL Server and Oracle.
    pub fn table_format(&self, source: Option<&Self>) -> Option<String> {
        let format = self.schema().map(|_| "${source.table}".to_owned());
        let Some(source) = source else { return format };

        let selection = source.settings.schemas.as_ref();
        let selection = selection.filter(|choice| choice.parameter != SchemaParameter::SearchPath);
        let source_schemas =
            selection.map_or_else(|| vec!["public".to_owned()], SchemaChoice::names);
        let has_same_schema =
            source.engine == Engine::Postgres && source_schemas.first() == Some(&self.schema()?);
        format.filter(|_| !has_same_schema)
    }

    /// Returns the connection setting `database.NAME`, such as `database.user`, or an empty string
    /// if it is not set.
    pub fn part(&self, name: &str) -> &str {
        if name == "dbname" { &self.settings.database } else { self.settings.part(name) }
    }

    /// Returns the host, the port and the database.
    pub fn place(&self) -> [&str; 3] {
        ["hostname", "port", "dbname"].map(|name| self.part(name))
    }

    /// Returns the database's URL, including connection settings that came from environment
    /// variables. The URL never contains the password.
    pub fn url(&self, has_user: bool) -> String {
        let scheme = if self.engine == Engine::Postgres { "postgres" } else { "mysql" };
        let user = if has_user { segment(self.part("user")) + "@" } else { String::new() };
        let database = self.part("dbname");
        let address = |host: &str, port: &str| match host.contains(':') && !host.starts_with('/') {
            true => format!("[{host}]:{port}"),
            false => format!("{}:{port}", segment(host)),
        };
        let addresses: Vec<_> = match &self.address {
            Address::Postgres(login) => login
                .hosts
                .all()
                .iter()
                .map(|host| address(&host.name, &host.port.to_string()))
                .collect(),
            Address::MySql(login, _) => {
                login.servers().iter().map(|it| address(&it.host, &it.port.to_string())).collect()
            }
        };

        let mut parameters = URL_PARAMETERS.map(|(name, key)| (name, self.part(key))).to_vec();
        let iam_names = IAM_KEYS.map(|key| key.name.trim_start_matches("database."));
        parameters.extend(iam_names.map(|name| (name, self.part(name))));
        // The URL takes whole seconds, and the setting has milliseconds.
        let seconds = self.part("connect.timeout.ms").strip_suffix("000");
        parameters.extend(seconds.map(|seconds| ("connect_timeout", seconds)));
        let schema = self.schema().unwrap_or_default();
        parameters.extend(self.settings.schemas.as_ref().map(|choice| match choice.parameter {
            SchemaParameter::Schema => ("schema", schema.as_str()),
            SchemaParameter::CurrentSchema => ("currentSchema", choice.search_path.as_str()),
            SchemaParameter::SearchPath => ("search_path", choice.search_path.as_str()),
        }));

        let given = parameters.into_iter().filter(|(_, value)| !value.is_empty());
        let query: Vec<_> =
            given.map(|(name, value)| format!("{name}={}", segment(value))).collect();
        let mark = if query.is_empty() { "" } else { "?" };
        let addresses = addresses.join(",");
        format!("{scheme}://{user}{addresses}/{}{mark}{}", segment(database), query.join("&"))
    }

    /// Adds [`READ_WRITE_OPTION`] to the URL of a PostgreSQL database. [`Self::connect_writable`]
    /// does not need it.
    pub fn override_read_only(&mut self) {
        if self.engine == Engine::Postgres && !self.part("options").contains(READ_WRITE_OPTION) {
            let options = format!("{} {READ_WRITE_OPTION}", self.part("options"));
            self.settings.keys.insert("database.options".to_owned(), options.trim().to_owned());
        }
    }

    /// Returns the URL with the user and the password. It must never be printed.
    pub fn login_url(&self) -> String {
        match self.part("password") {
            "" => self.url(true),
            password => self.url(true).replacen('@', &format!(":{}@", segment(password)), 1),
        }
    }

    /// Returns the address, with the password.
    pub const fn address(&self) -> &Address {
        &self.address
    }

    /// Opens a read-write connection to the database. Call [`Self::connect`] first, because only
    /// that method prompts for a missing password.
    pub async fn connect_writable(&self, timeout: Duration) -> Result<WritableSession, Error> {
        WritableSession::connect(&self.address, self.role, timeout).await
    }

    /// Opens a read-only session. On a terminal, it asks for a password if the login needs one.
    pub async fn connect(
        &mut self,
        operator: &dyn Operator,
        timeout: Duration,
    ) -> Result<Database, CommandError> {
        let mut opened = Database::connect(&self.address, self.role, timeout).await;
        let is_refused = opened.as_ref().is_err_and(|error| error.cause == Cause::Login);
        // A password in PGPASSWORD may be meant for the other database.
        if is_refused && self.address.iam().is_none() && operator.can_prompt() {
            let prompt = format!("Password for user {} of the {}:", self.part("user"), self.role);
            let password = operator.ask_password(&prompt)?;
            match &mut self.address {
                Address::Postgres(login) => login.password.clone_from(&password),
                Address::MySql(login, _) => login.password.renew(password.clone()),
            }
            self.settings.keys.insert("database.password".to_owned(), password);
            opened = Database::connect(&self.address, self.role, timeout).await;
        }

        let remedy = match (self.role, self.engine) {
            ("target", _) => Remedy::password(TARGET_PASSWORD, "the target's password"),
            (_, Engine::Postgres) => Remedy::password("PGPASSWORD", "the password"),
            (_, Engine::MySql) => Remedy::password("MYSQL_PWD", "the password"),
        };
        let mut database = opened.map_err(|error| match error.cause {
            Cause::Login if self.address.iam().is_some() => {
                CommandError::from(error).remedy(IAM_REMEDY.to_owned())
            }
            Cause::Login => CommandError::from(error).remedy(remedy),
            _ => error.into(),
        })?;

        if let Some(schema) = self.schema().filter(|_| self.role == "target")
            && database.value("SELECT current_schema()").await?.is_empty()
        {
            let what = format!("the target has no schema {schema}, or the user may not use it");
            let sql = format!("CREATE SCHEMA {}", self.engine.quoted(&schema));
            return Err(CommandError::unchanged(
                Exit::NotFound,
                "PG_CONFIG",
                printable(what.as_bytes()),
            )
            .remedy(format!(
                "correct the URL, or run this in the target: {}",
                printable(sql.as_bytes())
            )));
        }
        Ok(database)
    }
}

/// Returns what a server must allow for the IAM login in a URL. Any other URL needs nothing.
pub fn iam_permissions(url: &str) -> Vec<Permission> {
    let Ok(address) = Address::parse(url) else { return Vec::new() };
    let needs = address.iam_needs();
    // Kubernetes rotates a token by replacing the files in its folder.
    let folder = needs.token_file.as_deref().and_then(|file| Path::new(file).parent());
    let folder = folder.map(|folder| Permission::Folder(folder.to_owned()));
    needs.urls.into_iter().map(Permission::Url).chain(folder).collect()
}

/// Returns the error for a database URL that cannot be parsed.
pub fn invalid_url(role: &str, cause: &str) -> CommandError {
    CommandError::usage(format!("the {role} URL cannot be used: {cause}"))
        .remedy("write it as postgres://USER@HOST:PORT/DATABASE or mysql://USER@HOST:PORT/DATABASE")
}

/// Returns the error for a stored connector whose settings give no address.
pub fn unusable_login(why: String) -> CommandError {
    CommandError::unchanged(
        Exit::Failed,
        "CONFIG_INVALID",
        format!("a stored login cannot be used: {why}"),
    )
    .remedy("correct the connector's configuration")
}

/// The settings of a source that have a second name in its JDBC driver, and affect the login.
const DRIVER_KEYS: [(&str, &str); 5] = [
    ("driver.sslmode", "database.sslmode"),
    ("driver.sslrootcert", "database.sslrootcert"),
    ("driver.sslcert", "database.sslcert"),
    ("driver.sslkey", "database.sslkey"),
    ("driver.sslMode", "database.ssl.mode"),
];

/// Returns the address of one database of a stored source connector.
pub fn source_address(
    engine: Engine,
    settings: &BTreeMap<String, String>,
    database: &str,
) -> Result<Address, CommandError> {
    Address::of(&source_settings(engine, settings, database)).map_err(unusable_login)
}

fn source_settings(
    engine: Engine,
    settings: &BTreeMap<String, String>,
    database: &str,
) -> ConnectionSettings {
    let mut keys = settings.clone();
    for (alias, key) in DRIVER_KEYS {
        let value = settings.get(alias).filter(|value| !value.is_empty());
        keys.extend(value.map(|value| (key.to_owned(), value.clone())));
    }

    if let Some(host) = keys.get_mut("database.hostname").filter(|_| engine == Engine::MySql) {
        *host = host.trim_matches(['[', ']']).to_owned();
    }

    ConnectionSettings {
        engine,
        keys,
        database: database.to_owned(),
        schemas: None,
        suggests_pooler: false,
        warnings: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_url_is_complete_and_has_no_password() {
        let environment = |name: &str| (name == "PGSSLMODE").then(|| "require".to_owned());
        for (given, expected) in [
            (
                "postgresql://a%40b:s3cret@[::1]/x y",
                "postgres://a%40b@[::1]:5432/x%20y?sslmode=require",
            ),
            (
                "jdbc:mariadb://h/d?user=u&password=s3cret&useSSL=true",
                "mysql://u@h:3306/d?ssl-mode=required",
            ),
            ("mysql://u:s3cret@[::1]:1,b,c:3/d", "mysql://u@[::1]:1,b:3306,c:3/d"),
        ] {
            assert_eq!(Endpoint::new("source", given, &environment).unwrap().url(true), expected);
        }
    }

    #[test]
    fn the_drivers_name_of_the_tls_mode_applies_to_a_comparison() {
        let settings = [
            ("database.hostname", "[::1]"),
            ("database.port", "3306"),
            ("database.ssl.mode", "preferred"),
            ("driver.sslMode", "required"),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let Ok(Address::MySql(login, _)) = source_address(Engine::MySql, &settings, "shop") else {
            panic!("the settings are valid");
        };
        assert_eq!(login.host, "::1");
        assert_eq!(login.ssl_mode, highwater_database::mysql::SslMode::Required);
    }
}
