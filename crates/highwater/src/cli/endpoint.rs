//! Direct connections from `highwater replicate` and `highwater verify` to the source and target
//! databases, without going through the server.

use std::time::Duration;

use highwater_cdc::filter::{self, NameFilter, WorkTable};
use highwater_database::postgres::{SchemaChoice, SchemaParameter};
use highwater_database::{Address, ConnectionSettings, DatabaseUrl, WritableSession, url_scheme};
use highwater_verify::{Cause, Database, Engine, Error, Listed, TableName};
use serde_json::Value;

use super::args::replicate::DatabaseUrls;
use super::routes::hosted;
use super::users;
use crate::error::{CliError, Exit};
use crate::output::{self, segment};
use crate::record_text::printable;

pub(super) const TARGET_PASSWORD: &str = "HIGHWATER_TARGET_PASSWORD";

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
pub(super) struct Endpoint {
    role: &'static str,
    pub(super) engine: Engine,
    address: Address,
    settings: ConnectionSettings,
}

impl Endpoint {
    /// Parses the URLs of the source and the target database, and returns both in that order.
    pub(super) fn both(urls: &DatabaseUrls) -> Result<[Self; 2], CliError> {
        Ok([Self::parse("source", &urls.source)?, Self::parse("target", &urls.target)?])
    }

    /// Parses a URL of the command line, and prints its warnings.
    pub(super) fn parse(role: &'static str, url: &str) -> Result<Self, CliError> {
        // A request's password for the source is never tried on its target.
        let has_own_password = role == "target" && hosted::is_active();
        let variable = |name: &str| {
            super::capture::variable(name).filter(|_| !has_own_password || name == TARGET_PASSWORD)
        };
        if super::lake::is_iceberg(url) {
            let what = format!(
                "Iceberg tables cannot be the {role} of this command, because they are a read-only copy"
            );
            return Err(CliError::usage(what).remedy(
                "use them as the target of highwater replicate or highwater verify; to wait for the last \
                 changes, run highwater replicate with --until-caught-up",
            ));
        }
        let endpoint = Self::new(role, url, &variable).map_err(|cause| invalid_url(role, &cause));
        endpoint.inspect(Self::print_warnings)
    }

    pub(super) fn new(
        role: &'static str,
        text: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        if let Some(other) = connector_only(text) {
            return Err(format!(
                "this command does not support {other}, only PostgreSQL, MySQL and MariaDB; {other} \
                 can be the source of highwater capture and highwater replicate"
            ));
        }
        let mut url = DatabaseUrl::parse(text)?;
        if let Some(password) = environment(TARGET_PASSWORD).filter(|_| role == "target")
            && url.password.is_empty()
        {
            // A later parameter of the URL overrides this one.
            url.parameters.insert(0, ("password".to_owned(), password));
        }
        let settings = ConnectionSettings::for_client(&url, environment)?;
        let (engine, address) = (settings.engine, Address::of(&settings)?);
        let mut endpoint = Self { role, engine, address, settings };
        if role == "target" {
            // The sink would write to a table that only a later schema of the search path has.
            let one = |name: String| SchemaChoice::one(SchemaParameter::CurrentSchema, &name);
            endpoint.set_target_schema(endpoint.schema().map(one));
        }
        Ok(endpoint)
    }

    /// Prints a warning for each connection setting or file that was ignored when the database URL
    /// was parsed.
    pub(super) fn print_warnings(&self) {
        for warning in &self.settings.warnings {
            output::note(&format!("warning  {}: {}", self.role, printable(warning.as_bytes())));
        }
    }

    /// Returns a warning if the source database's address looks like that of a connection pooler,
    /// which cannot carry replication.
    pub(super) fn pooler_warning(&self) -> Option<&'static str> {
        self.settings.suggests_pooler.then_some(
            "warning  the source seems to be a connection pooler, which cannot carry replication. If the \
             command fails, use the database's direct address",
        )
    }

    /// Returns the first PostgreSQL schema that the URL names.
    pub(super) fn schema(&self) -> Option<String> {
        self.settings.schemas.as_ref()?.names().into_iter().next()
    }

    fn set_target_schema(&mut self, schemas: Option<SchemaChoice>) {
        if let Address::Postgres(login) = &mut self.address {
            login.search_path = schemas.iter().map(|choice| choice.search_path.as_str()).collect();
        }
        self.settings.schemas = schemas;
    }

    /// Sets this target's schema to the schema that the existing sink writes to, and warns if the
    /// URL named a different one. `sink` is the sink's configuration.
    pub(super) fn keep_schema_of(&mut self, sink: &Value) {
        let Some(stored) = sink_settings(sink) else { return };
        let wanted = self.schema();
        self.set_target_schema(stored.schemas);
        let kept = self.schema();
        if let Some(wanted) = wanted.filter(|wanted| wanted != kept.as_deref().unwrap_or("public"))
        {
            let kept =
                kept.map_or("the default schema".to_owned(), |name| format!("schema {name}"));
            output::note(&printable(
                format!(
                    "warning  the existing pipeline keeps writing to {kept}. For a copy in schema {wanted}, \
                     add --name NAME"
                )
                .as_bytes(),
            ));
        }
    }

    /// Returns the table names given with `--tables`, qualified with the schemas that the source
    /// database's URL selects, if any.
    pub(super) fn tables(&self, given: &[String]) -> Vec<String> {
        self.settings.schemas.as_ref().map_or_else(|| given.to_vec(), |choice| choice.tables(given))
    }

    /// Returns the `table.name.format` that makes the sink write to the schema named in this
    /// target's URL.
    ///
    /// Returns `None` if the URL names no schema, or if the source tables already have that schema.
    /// `source` is `None` for SQL Server and Oracle.
    pub(super) fn table_format(&self, source: Option<&Self>) -> Option<String> {
        let format = self.schema().map(|_| "${source.table}".to_owned());
        let Some(source) = source else { return format };
        let selection = source.settings.schemas.as_ref();
        let selection = selection.filter(|choice| choice.parameter != SchemaParameter::SearchPath);
        let own = selection.map_or_else(|| vec!["public".to_owned()], SchemaChoice::names);
        let is_kept = source.engine == Engine::Postgres && own.first() == Some(&self.schema()?);
        format.filter(|_| !is_kept)
    }

    /// Returns the connection setting `database.NAME`, such as `database.user`, or an empty string
    /// if it is not set.
    pub(super) fn part(&self, name: &str) -> &str {
        if name == "dbname" { &self.settings.database } else { self.settings.part(name) }
    }

    /// Returns the host, the port and the database.
    pub(super) fn place(&self) -> [&str; 3] {
        ["hostname", "port", "dbname"].map(|name| self.part(name))
    }

    /// Returns the database's URL, including connection settings that came from environment
    /// variables. The URL never contains the password.
    pub(super) fn url(&self, has_user: bool) -> String {
        let scheme = if self.engine == Engine::Postgres { "postgres" } else { "mysql" };
        let user = if has_user { segment(self.part("user")) + "@" } else { String::new() };
        let [host, port, database] = self.place();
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
            Address::MySql(..) => vec![address(host, port)],
        };
        let mut parameters = URL_PARAMETERS.map(|(name, key)| (name, self.part(key))).to_vec();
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

    pub(super) const fn address(&self) -> &Address {
        &self.address
    }

    /// Opens a read-write connection to the database. Call [`Self::connect`] first, because only
    /// that method prompts for a missing password.
    pub(super) async fn connect_writable(
        &self,
        timeout: Duration,
    ) -> Result<WritableSession, Error> {
        WritableSession::connect(&self.address, self.role, timeout).await
    }

    /// Opens a read-only session. On a terminal, it asks for a password if the login needs one.
    pub(super) async fn connect(&mut self, timeout: Duration) -> Result<Database, CliError> {
        let mut opened = Database::connect(&self.address, self.role, timeout).await;
        let is_refused = opened.as_ref().is_err_and(|error| error.cause == Cause::Login);
        // A password in PGPASSWORD may be meant for the other database.
        if is_refused && hosted::can_prompt() {
            let prompt = format!("Password for user {} of the {}:", self.part("user"), self.role);
            let password = users::typed(&prompt)?;
            match &mut self.address {
                Address::Postgres(login) => login.password.clone_from(&password),
                Address::MySql(login, _) => login.password = password.as_str().into(),
            }
            self.settings.keys.insert("database.password".to_owned(), password);
            opened = Database::connect(&self.address, self.role, timeout).await;
        }
        let variable = match (self.role, self.engine) {
            ("target", _) => TARGET_PASSWORD,
            (_, Engine::Postgres) => "PGPASSWORD",
            (_, Engine::MySql) => "MYSQL_PWD",
        };
        let mut database = opened.map_err(|error| match error.cause {
            Cause::Login => CliError::from(error).remedy(format!(
                "run this command again, with the password in {variable} or in the URL"
            )),
            _ => error.into(),
        })?;
        if let Some(schema) = self.schema().filter(|_| self.role == "target")
            && database.value("SELECT current_schema()").await?.is_empty()
        {
            let what = format!("the target has no schema {schema}, or the user may not use it");
            let sql = format!("CREATE SCHEMA {}", self.engine.quoted(&schema));
            return Err(CliError::unchanged(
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

pub(super) fn invalid_url(role: &str, cause: &str) -> CliError {
    CliError::usage(format!("the {role} URL cannot be used: {cause}"))
        .remedy("write it as postgres://USER@HOST:PORT/DATABASE or mysql://USER@HOST:PORT/DATABASE")
}

/// Returns `Oracle` or `SQL Server` if the URL has that database's scheme, and otherwise `None`.
/// The command line cannot connect to these databases directly.
pub(super) fn connector_only(url: &str) -> Option<&'static str> {
    match url_scheme(url).as_str() {
        "oracle" => Some("Oracle"),
        "sqlserver" | "mssql" => Some("SQL Server"),
        _ => None,
    }
}

/// Extracts the target database's connection settings from a SQL sink's configuration, in the same
/// way as the server does.
pub(super) fn sink_settings(config: &Value) -> Option<ConnectionSettings> {
    let mut url = DatabaseUrl::parse(config["connection.url"].as_str()?).ok()?;
    let user = config["connection.username"].as_str().filter(|user| !user.is_empty());
    url.parameters.extend(user.map(|user| ("user".to_owned(), user.to_owned())));
    if url.user.is_empty() {
        // The mask of a password can cover the user.
        url.user = "unknown".to_owned();
    }
    ConnectionSettings::for_server(&url).ok()
}

impl From<Error> for CliError {
    fn from(Error { cause, code, what }: Error) -> Self {
        let (exit, remedy) = match cause {
            Cause::Connection => {
                (Exit::Unreachable, "check the URL's host, port and TLS parameters")
            }
            Cause::Login | Cause::Denied => (Exit::Denied, "check the user and its privileges"),
            Cause::NotFound => (Exit::NotFound, "correct the name, or create the database"),
            Cause::Statement => (Exit::Failed, "fix the cause in the database"),
        };
        Self::unchanged(exit, code, printable(what.as_bytes()))
            .remedy(format!("{remedy}, then run this command again"))
    }
}

/// Returns a source connector's include and exclude lists for a kind of name, such as `table`.
pub(super) fn name_filter(config: &Value, kind: &str) -> Result<NameFilter, CliError> {
    let [include, exclude] = ["include", "exclude"].map(|verb| {
        let list = config[format!("{kind}.{verb}.list")].as_str().unwrap_or_default();
        let list = list.replace(r"\\", r"\x5C").replace(r"\,", r"\x2C");
        let items = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        items.map(str::to_owned).collect::<Vec<_>>()
    });
    NameFilter::new(&include, &exclude, false).map_err(|error| {
        CliError::usage(format!("a {kind} list has an invalid regular expression: {error}"))
    })
}

/// Returns the tables and partitions that a source connector captures, according to its include and
/// exclude lists.
///
/// As in the connector, excluding a table also excludes its partitions. A migration tool's
/// temporary work table is included only if it is listed by its exact name.
pub(super) fn selected(config: &Value, tables: &[Listed]) -> Result<Vec<Listed>, CliError> {
    let [databases, schemas, names] =
        ["database", "schema", "table"].map(|it| name_filter(config, it));
    let (databases, schemas, names) = (databases?, schemas?, names?);
    let accepts = |name: &TableName| {
        databases.accepts(&name.schema)
            && schemas.accepts(&name.schema)
            && names.accepts(&name.to_string())
    };
    let excludes = |name: &TableName| {
        schemas.exclude.matches(&name.schema) || names.exclude.matches(&name.to_string())
    };
    // Only MySQL's configurations list databases.
    let engine =
        if databases.include.is_empty() { filter::Engine::Postgres } else { filter::Engine::MySql };
    let is_selected = |table: &&Listed| {
        let (name, mut lineage) = (&table.name, table.ancestors.iter().chain([&table.name]));
        let work = WorkTable::recognize(engine, &name.schema, &name.table);
        let is_left_out =
            work.is_some_and(|it| it.original.is_none()) || lineage.clone().any(excludes);
        let is_named = accepts(name) && names.include.spells_out(&name.to_string(), &name.table);
        is_named || !is_left_out && lineage.any(accepts)
    };
    Ok(tables.iter().filter(is_selected).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exclusion_reaches_partitions_and_a_work_table_needs_its_name() {
        let name = |text: &str| {
            let (schema, table) = text.split_once('.').unwrap();
            TableName { schema: schema.into(), table: table.into() }
        };
        let tables = [("a.leaf", Some("b.root")), ("a._t_gho", None), ("repack.log_1", None)].map(
            |(table, parent)| Listed {
                name: name(table),
                is_partitioned: false,
                ancestors: parent.map(name).into_iter().collect(),
            },
        );
        for (key, list, expected) in [
            ("table.include.list", ".*", "leaf _t_gho"),
            ("table.include.list", "b.root,repack.log_1", "leaf log_1"),
            ("table.exclude.list", "b.root", "_t_gho"),
            ("schema.exclude.list", "b", "_t_gho"),
            ("database.include.list", "a", "leaf"),
        ] {
            let found = selected(&serde_json::json!({ key: list }), &tables).unwrap();
            let found: Vec<&str> = found.iter().map(|it| it.name.table.as_str()).collect();
            assert_eq!(found.join(" "), expected, "{key}={list}");
        }
    }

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
        ] {
            assert_eq!(Endpoint::new("source", given, &environment).unwrap().url(true), expected);
        }
    }
}
