//! Translates a Debezium connector's database address and settings into the pipeline's source.
//!
//! `Translator::rest` has the keys that the destination has not taken. Each becomes a setting of the source, is
//! dropped with a note, or is listed as untranslated, which gives the file a comment that the user must resolve.

use std::collections::BTreeMap;

use highwater_cdc::debezium::keys::IGNORED;
use highwater_connector::{name_pattern, patterns};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::text::{safe, segment};

use super::{DEFAULT_SLOT, SLOT, TAKEOVER, Translator};
use crate::file::{PartSpec, Text};
use crate::source::plan::{EXCLUDED_COLUMNS, TRAIL, tables_of};

const MYSQL_DATABASES: &str = "database.include.list";

/// The starts of keys that concern only Kafka Connect, or Debezium's own operation.
const WITHOUT_EFFECT: [&str; 7] = [
    "tasks.max",
    "exactly.once.support",
    "transaction.boundary",
    "offsets.storage.topic",
    "config.action.reload",
    "extended.headers.enabled",
    "schema.history.internal",
];

const NO_SUCH_FORM: &str = "a Kafka destination has no such setting, so these values can differ";
const WHOLE_TABLES: &str = "a pipeline reads whole tables; to select rows, use where";
const OWN_LOG: &str = "in a pipeline, this topic is in Highwater's own log";

/// The starts of keys that a pipeline cannot express, each with its advice.
const WITHOUT_EQUIVALENT: [(&str, &str); 16] = [
    ("bigint.unsigned.handling.mode", NO_SUCH_FORM),
    ("column.propagate.source.type", NO_SUCH_FORM),
    ("converters", "Java code cannot be loaded, so these values can differ"),
    ("datatype.propagate.source.type", NO_SUCH_FORM),
    ("header.converter", NO_SUCH_FORM),
    ("hstore.handling.mode", NO_SUCH_FORM),
    ("include.query", NO_SUCH_FORM),
    ("include.unknown.datatypes", NO_SUCH_FORM),
    ("message.prefix.", "use outbox: {messages: PREFIX}, whose records have another form"),
    ("notification.", OWN_LOG),
    ("producer.override.", "give the destination the same client setting, after kafka."),
    ("signal.kafka.topic", OWN_LOG),
    ("snapshot.include.collection.list", WHOLE_TABLES),
    ("snapshot.select.statement.overrides", WHOLE_TABLES),
    ("topic.creation.", "create these topics yourself"),
    ("topic.naming.strategy", "check that the destination's topics gives the same names"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Postgres,
    MySql,
    MariaDb,
    SqlServer,
}

impl Product {
    pub(super) fn of_class(class: &str) -> Result<Self, CommandError> {
        match class.trim().rsplit('.').next() {
            Some("PostgresConnector") => Ok(Self::Postgres),
            Some("MySqlConnector") => Ok(Self::MySql),
            Some("MariaDbConnector") => Ok(Self::MariaDb),
            Some("SqlServerConnector") => Ok(Self::SqlServer),
            _ => Err(CommandError::usage(
                "a pipeline writes Debezium's records only for PostgreSQL, MySQL, MariaDB and SQL Server",
            )
            .remedy("import the connector without --write-pipeline and --pipeline")),
        }
    }

    const fn scheme_and_port(self) -> (&'static str, &'static str) {
        match self {
            Self::Postgres => ("postgres", "5432"),
            Self::MySql => ("mysql", "3306"),
            Self::MariaDb => ("mariadb", "3306"),
            Self::SqlServer => ("sqlserver", "1433"),
        }
    }
}

/// The database, and Debezium's name for it.
pub(super) struct SourceAddress {
    pub(super) product: Product,
    pub(super) database: String,
    /// The value of `topic.prefix`, which also identifies the offset.
    pub(super) prefix: String,
    url: String,
}

/// Encodes a part of a URL, unless the server must resolve it.
fn url_part(text: &str) -> String {
    if text.contains("${") { text.to_owned() } else { segment(text) }
}

impl Translator<'_> {
    pub(super) fn address(&mut self) -> Result<SourceAddress, CommandError> {
        let product = Product::of_class(&self.take("connector.class").unwrap_or_default())?;
        let database = match product {
            Product::Postgres => self.require("database.dbname")?,
            Product::MySql | Product::MariaDb => self.first_mysql_database()?,
            Product::SqlServer => self.require("database.names")?,
        };
        if product == Product::SqlServer && database.contains(',') {
            return Err(CommandError::usage(
                "the connector has several databases, but a pipeline has one",
            )
            .remedy("import the connector without --write-pipeline"));
        }

        let (scheme, default_port) = product.scheme_and_port();
        let user = url_part(&self.require("database.user")?);
        let mut host = self.require("database.hostname")?;
        if host.parse::<std::net::Ipv6Addr>().is_ok() {
            host = format!("[{host}]");
        }
        let port = self.take("database.port").unwrap_or_else(|| default_port.to_owned());
        let url = format!("{scheme}://{user}@{host}:{port}/{}", url_part(&database));
        Ok(SourceAddress { product, database, prefix: self.require(TRAIL)?, url })
    }

    /// Returns the database for the URL. The list stays among the settings.
    fn first_mysql_database(&self) -> Result<String, CommandError> {
        let list = patterns(self.rest.get(MYSQL_DATABASES).map_or("", String::as_str));
        match list.first().map(|pattern| (tables_of(pattern), pattern)) {
            Some((name, pattern)) if name_pattern(&name) == *pattern => Ok(name),
            _ => Err(CommandError::usage(format!(
                "a pipeline's URL names a database, so {MYSQL_DATABASES} must begin with a plain name"
            ))
            .remedy(format!("run this command again with --set {MYSQL_DATABASES}=NAME,NAME"))),
        }
    }

    /// Returns the source, with every remaining setting. The plan rejects those that it does not know.
    pub(super) fn source(&mut self, address: &SourceAddress) -> PartSpec {
        let password = self.rest.remove("database.password");
        let password = password.map(|value| self.written("database.password", value));

        self.exclude_hashed_columns();
        self.remove_unusable_keys(address.product);

        // The source writes a trail, and only the destination writes Debezium's records.
        let mut defaults = vec![(TRAIL, address.prefix.as_str()), ("debezium.defaults", "false")];
        if self.choices.takes_offset {
            defaults.push((TAKEOVER, "true"));
        }
        if address.product == Product::Postgres {
            // The names are Debezium's defaults. The connector's own values replace these below.
            defaults.extend([
                (SLOT, DEFAULT_SLOT),
                ("publication.name", "dbz_publication"),
                ("publication.autocreate.mode", "all_tables_if_safe"),
            ]);
        }

        let mut settings: BTreeMap<String, Text> =
            defaults.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect();
        for (key, value) in std::mem::take(&mut self.rest) {
            let text = self.written(&key, value);
            settings.insert(key, text);
        }
        PartSpec {
            url: Some(address.url.as_str().into()),
            password,
            settings,
            ..PartSpec::default()
        }
    }

    /// Excludes the columns of each `column.mask.hash` key. The key's name contains the salt, which is a
    /// secret and must not be written to the file.
    fn exclude_hashed_columns(&mut self) {
        for columns in self.take_all("column.mask.hash.").into_values() {
            let advice = format!(
                "its salt is a secret, so {columns} is in {EXCLUDED_COLUMNS} instead; for the same \
                 hashes, move it back to Debezium's key in the source's settings"
            );
            self.list_untranslated("column.mask.hash", &advice);

            let list = self.rest.entry(EXCLUDED_COLUMNS.to_owned()).or_default();
            *list = if list.is_empty() { columns } else { format!("{list},{columns}") };
        }
    }

    fn remove_unusable_keys(&mut self, product: Product) {
        // The pipeline decides these itself.
        for key in ["name", "debezium.defaults", "topic.routing"] {
            self.rest.remove(key);
        }

        let schema_changes = self.take("include.schema.changes");
        if product != Product::Postgres
            && schema_changes.is_none_or(|it| !it.eq_ignore_ascii_case("false"))
        {
            let advice = "the topic of schema changes gets no more records";
            self.list_untranslated("include.schema.changes", advice);
        }

        for (start, advice) in WITHOUT_EQUIVALENT {
            for key in self.take_all(start).into_keys() {
                self.list_untranslated(&key, advice);
            }
        }

        // In `IGNORED`, a name that ends with `<setting>` stands for all keys with its start.
        let ignored = IGNORED.iter().flat_map(|(keys, _)| keys.iter().copied());
        let mut unused = Vec::new();
        for key in ignored.chain(WITHOUT_EFFECT) {
            unused.extend(self.take_all(key.trim_end_matches("<setting>")).into_keys());
        }
        if !unused.is_empty() {
            self.notes.push(safe(format!("a pipeline does not need {}", unused.join(", "))));
        }
    }
}
