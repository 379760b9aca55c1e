//! Supports the configuration keys and the table naming rules of Confluent's JDBC sink.

use highwater_cdc::debezium::driver::{self, Alias, same};
use highwater_connector::Importance::{Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, List};
use highwater_connector::{Config, ConfigDef, ConfigKey, KeyType, Problem, keys};
use highwater_database::DatabaseUrl;

use super::naming::TableName;
use crate::shared::settings::Settings;
use crate::shared::types::Engine;

const NAME_FORMATS: [&str; 2] = ["table.name.format", "collection.name.format"];

/// The configuration keys of Confluent's JDBC sink that correspond to a differently named key of
/// Highwater's SQL sink.
const ALIASES: &[Alias] = &[
    Alias {
        name: "connection.user",
        key_type: KeyType::String,
        target: "connection.username",
        translate: same,
        documentation: "Database user. Overrides the user in the URL.",
    },
    Alias {
        name: "pk.mode",
        key_type: Choice(&["", "none", "kafka", "record_key", "record_value"]),
        target: "primary.key.mode",
        translate: same,
        documentation: "The origin of the key columns, as in primary.key.mode.",
    },
    Alias {
        name: "pk.fields",
        key_type: List,
        target: "primary.key.fields",
        translate: same,
        documentation: "The fields that form the key. Empty: all fields of the origin.",
    },
    Alias {
        name: "fields.whitelist",
        key_type: List,
        target: "field.include.list",
        translate: same,
        documentation: "Fields to write. Empty: all. Key fields are always written.",
    },
    Alias {
        name: "quote.sql.identifiers",
        key_type: Choice(&["", "always", "never"]),
        target: "quote.identifiers",
        translate: |value| Some((value == "always").to_string()),
        documentation: "always, or empty: names keep their case. never: names are in lower case.",
    },
];

/// Configuration keys of Confluent's JDBC sink that have no effect here. They concern retries,
/// logging or other database products.
const WITHOUT_EFFECT: [&str; 9] = [
    "connection.attempts",
    "connection.backoff.ms",
    "date.calendar.system",
    "max.retries",
    "mssql.use.merge.holdlock",
    "retry.backoff.ms",
    "table.types",
    "timestamp.precision.mode",
    "trim.sensitive.log",
];

/// Returns the configuration keys that only the emulation of Confluent's JDBC sink defines, such as
/// `auto.create`.
pub(crate) fn keys() -> Vec<ConfigKey> {
    const DIALECTS: &[&str] = &["", "PostgreSqlDatabaseDialect", "MySqlDatabaseDialect"];
    let mut all: Vec<ConfigKey> = ALIASES.iter().map(Alias::key).collect();
    all.extend(keys! {
        /// Whether the sink creates a table that does not exist.
        "auto.create": Boolean, Some("false"), Medium;
        /// Whether the sink adds a column that a table lacks.
        "auto.evolve": Boolean, Some("false"), Medium;
        /// Accepted for compatibility. The SQL dialect is always determined from connection.url.
        "dialect.name": Choice(DIALECTS), Some(""), Low;
        /// The time zone in which times are written. Only UTC is supported.
        "db.timezone": Choice(crate::shared::settings::keys::UTC), Some("UTC"), Low;
        /// The time zone in which dates are written. Both accepted values mean UTC.
        "date.timezone": Choice(&["DB_TIMEZONE", "UTC"]), Some("DB_TIMEZONE"), Low;
        /// Whether a NULL is replaced with the field's default value. Only false is supported.
        "replace.null.with.default": Choice(&["false"]), Some("false"), Low;
    });

    let reason =
        "Ignored: it concerns the retries, the logging or the Java types of Confluent's sink.";
    let ignored = |name| ConfigKey::new(name, KeyType::String, Some(""), Low, reason);
    all.extend(WITHOUT_EFFECT.map(ignored));
    all
}

/// Returns key definitions that let a Debezium JDBC sink configuration contain Confluent's keys.
/// These keys accept any value and have no effect.
pub(crate) fn ignored_confluent_keys() -> impl Iterator<Item = ConfigKey> {
    keys().into_iter().map(|key| {
        let reason = match key.name {
            "auto.create" | "auto.evolve" => {
                "Ignored: it belongs to Confluent's sink; use schema.evolution=basic."
            }
            "pk.mode" | "pk.fields" => {
                "Ignored: it belongs to Confluent's sink; use primary.key.mode and primary.key.fields."
            }
            _ => "Ignored: it belongs to Confluent's sink.",
        };
        ConfigKey::new(key.name, KeyType::String, Some(""), Low, reason)
    })
}

/// Parses the configuration of a connector whose `connector.class` is Confluent's JDBC sink.
pub(crate) fn settings(definition: &ConfigDef, given: &Config) -> Result<Settings, Problem> {
    let config = driver::applied(ALIASES, definition, given)?;
    // `table.name.format` wins if it is set.
    let format_key = NAME_FORMATS[usize::from(config.given(NAME_FORMATS[0]).is_none())];
    let format = config.text(format_key).trim().to_owned();
    if format.is_empty() || format.replace("${topic}", "").contains("${") {
        return Err(Problem::new(format_key, "must be a table name, which may contain ${topic}"));
    }

    let config = NAME_FORMATS.into_iter().fold(config, |config, key| config.with(key, ""));
    let mut settings = Settings::with_key_names(&config, true, confluents_name)?;
    settings.creates_tables |= config.flag("auto.create");
    settings.adds_columns |= config.flag("auto.evolve");

    let url = DatabaseUrl::parse(config.text("connection.url"));
    let is_postgres = settings.engine() == Engine::Postgres;
    let database = if is_postgres { url.ok().map(|url| url.database) } else { None };
    settings.confluent = Some(TableNames { format, database });
    Ok(settings)
}

/// Returns Confluent's name for a key of the SQL sink.
fn confluents_name(key: &'static str) -> &'static str {
    ALIASES.iter().find(|alias| alias.target == key).map_or(key, |alias| alias.name)
}

/// Derives table names from topic names, as Confluent's JDBC sink does. The format is split at dots
/// after `${topic}` is replaced, so the topic `shop.orders` can name a schema and a table.
#[derive(Clone, Debug)]
pub(crate) struct TableNames {
    format: String,
    /// The name of the target PostgreSQL database. A name of the form `DATABASE.SCHEMA.TABLE` is
    /// valid only if it starts with this name.
    database: Option<String>,
}

impl TableNames {
    /// Returns the table of a topic's records, or the reason that the name is invalid.
    pub(crate) fn table(&self, topic: &str) -> Result<TableName, String> {
        let name = self.format.replace("${topic}", topic);
        let parts: Vec<&str> = name.split('.').map(|part| part.trim_matches(['"', '`'])).collect();
        let invalid = || {
            format!(
                "{name} is not a table name in this database; set table.name.format, or rename the \
                 topic with RegexRouter"
            )
        };

        let (schema, table) = match parts[..] {
            _ if parts.contains(&"") => return Err(invalid()),
            [table] => (None, table),
            [schema, table] => (Some(schema), table),
            [database, schema, table] if self.database.as_deref() == Some(database) => {
                (Some(schema), table)
            }
            _ => return Err(invalid()),
        };
        Ok(TableName { schema: schema.map(str::to_owned), table: table.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dots_of_a_topic_qualify_the_table() {
        let names = TableNames { format: "${topic}".to_owned(), database: Some("shop".to_owned()) };
        for (topic, table) in [("t", "t"), ("s.t", "s.t"), ("shop.s.t", "s.t")] {
            assert_eq!(names.table(topic).unwrap().to_string(), table);
        }
        for topic in ["other.s.t", "s.", "a.shop.s.t"] {
            assert!(names.table(topic).is_err(), "{topic}");
        }
    }
}
