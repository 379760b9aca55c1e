//! Derives a table's name in the target from a sink's settings, by the sink's own rules. No I/O.

use highwater_connector::{TableDescription, name_part, name_parts};
use highwater_database::postgres::SchemaParameter;
use highwater_database::{ConnectionSettings, DatabaseUrl, Engine};

use super::place::{Settings, SinkKind, setting};

const CONFLUENT: &str = "io.confluent.";
const SOURCE_SCHEMA: &str = "${source.schema}";

/// Returns the connection settings of a SQL sink's target. Like the sink, it ignores the server's
/// environment.
pub(crate) fn target_settings(sink: &Settings) -> Result<ConnectionSettings, String> {
    let mut url = DatabaseUrl::parse(setting(sink, "connection.url"))?;
    let login = [
        ("connection.user", "user"),
        ("connection.username", "user"),
        ("connection.password", "password"),
    ];
    for (key, parameter) in login {
        let value = sink.get(key).filter(|value| !value.is_empty());
        url.parameters.extend(value.map(|value| (parameter.to_owned(), value.clone())));
    }
    ConnectionSettings::for_server(&url)
}

/// Returns true if a SQL sink without a name format writes all tables to the schema in its URL.
pub(crate) fn uses_url_schema(target: &ConnectionSettings) -> bool {
    target.schemas.as_ref().is_some_and(|schemas| {
        schemas.parameter != SchemaParameter::CurrentSchema
            && schemas.names().first().is_some_and(|schema| schema != "public")
    })
}

/// Returns the ServiceNow table of a topic's records, unless each record names its own.
pub(super) fn snow_table(shown: &Settings, topic: &str) -> Option<String> {
    let table = match setting(shown, "snow.sink.routing.mode") {
        "topic_map" => setting(shown, &format!("snow.sink.topic.{topic}.table")),
        "header" => "",
        _ => setting(shown, "snow.sink.table"),
    };
    (!table.is_empty() && !table.contains("${")).then(|| table.to_owned())
}

/// The kinds of source whose tables the SQL sink names differently.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SourceKind {
    MySql,
    Oracle,
    Other,
}

/// The naming rule of one sink, for the tables of one source.
pub(super) struct Naming<'a> {
    pub(super) class: &'a str,
    /// The sink's masked settings. A name that depends on a reference is unknown.
    pub(super) shown: &'a Settings,
    /// The target of a SQL sink.
    pub(super) target: Option<ConnectionSettings>,
    pub(super) source: SourceKind,
    /// The database of a source that has one for all its schemas.
    pub(super) database: Option<&'a str>,
    pub(super) trail: Option<&'a str>,
}

impl Naming<'_> {
    /// Returns the name that a source table, read from `topic`, has in the target. Returns `None` if
    /// the target has no tables, or if the name depends on the records.
    pub(super) fn of(&self, table: &str, topic: &str) -> Option<String> {
        let mut parts = name_parts(table);
        let table = parts.pop()?;
        match SinkKind::of(self.class) {
            SinkKind::Sql => self.in_database(parts.last()?, &table, topic).map(dotted),
            SinkKind::Iceberg => {
                let namespace = match setting(self.shown, "iceberg.namespace") {
                    "" => SOURCE_SCHEMA,
                    given => given,
                };
                let is_known = !namespace.replace(SOURCE_SCHEMA, "").contains("${");
                let namespace = namespace.replace(SOURCE_SCHEMA, &parts.join("_"));
                is_known.then(|| dotted(vec![namespace, table]))
            }
            SinkKind::ServiceNow => snow_table(self.shown, topic),
            SinkKind::Webhook | SinkKind::File | SinkKind::Other => None,
        }
    }

    /// Returns the partitioned table into whose copy the sink writes a partition's rows.
    pub(super) fn merged_into<'a>(&self, table: &'a TableDescription) -> Option<&'a str> {
        let merges = self.trail.is_some() && setting(self.shown, "schema.evolution") == "follow";
        table.identity.parents.last().filter(|_| merges).map(|root| root.table.as_str())
    }

    fn in_database(&self, schema: &str, table: &str, topic: &str) -> Option<Vec<String>> {
        let target = self.target.as_ref()?;
        let formats = ["table.name.format", "collection.name.format"];
        let format = formats.map(|key| setting(self.shown, key));
        let mut parts = match (format.into_iter().find(|format| !format.is_empty()), target.engine)
        {
            // Confluent's sink splits the name after it has inserted the topic.
            (Some(format), _) if self.class.starts_with(CONFLUENT) => {
                let name = Some(format.replace("${topic}", topic));
                name.filter(|name| !name.contains("${"))?.split('.').map(str::to_owned).collect()
            }
            (Some(format), _) => {
                let topic = topic.replace('.', "_");
                let value = |placeholder: &str| match placeholder {
                    "topic" => Some(topic.as_str()),
                    "source.name" => self.trail,
                    "source.db" if self.source == SourceKind::MySql => Some(schema),
                    "source.db" => self.database,
                    "source.schema" => Some(schema),
                    "source.table" => Some(table),
                    _ => None,
                };
                formatted(format, value)?
            }
            (None, Engine::Postgres) if uses_url_schema(target) => vec![table.to_owned()],
            (None, Engine::Postgres) => vec![schema.to_owned(), table.to_owned()],
            (None, Engine::MySql)
                if self.source == SourceKind::Other && !matches!(schema, "public" | "dbo") =>
            {
                vec![format!("{schema}_{table}")]
            }
            (None, Engine::MySql) => vec![table.to_owned()],
        };
        if target.engine == Engine::Postgres
            && setting(self.shown, "quote.identifiers").eq_ignore_ascii_case("false")
        {
            parts.iter_mut().for_each(|part| *part = part.to_lowercase());
        }
        Some(parts)
    }
}

/// Fills in a name format, and returns the name's parts. Only a dot of the format separates them.
fn formatted<'a>(format: &str, value: impl Fn(&str) -> Option<&'a str>) -> Option<Vec<String>> {
    let (mut parts, mut part, mut rest) = (Vec::new(), String::new(), format);
    while let Some(letter) = rest.chars().next() {
        if let Some(inside) = rest.strip_prefix("${") {
            let (placeholder, tail) = inside.split_once('}')?;
            part.push_str(value(placeholder)?);
            rest = tail;
            continue;
        }
        match letter {
            '.' => parts.push(std::mem::take(&mut part)),
            _ => part.push(letter),
        }
        rest = &rest[letter.len_utf8()..];
    }
    parts.push(part);
    Some(parts)
}

fn dotted(parts: Vec<String>) -> String {
    parts.iter().map(|part| name_part(part)).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    use super::super::place::settings;
    use super::*;

    fn named(class: &str, pairs: &[(&str, &str)]) -> Option<String> {
        let shown = settings(pairs);
        let target = target_settings(&shown).ok();
        let (source, database, trail) = (SourceKind::Other, None, Some("shop"));
        let naming = Naming { class, shown: &shown, target, source, database, trail };
        naming.of(r#"Sales."a.b""#, "shop.x")
    }

    #[test]
    fn a_copy_is_named_as_the_sql_sink_names_it() {
        let postgres = "postgres://u@h/d";
        for (url, key, value, expected) in [
            (postgres, "", "", Some(r#"Sales."a.b""#)),
            (postgres, "quote.identifiers", "false", Some(r#"sales."a.b""#)),
            ("postgres://u@h/d?schema=copy", "", "", Some(r#""a.b""#)),
            ("mysql://u@h/d", "", "", Some(r#""Sales_a.b""#)),
            (postgres, "table.name.format", "copy.${topic}", Some("copy.shop_x")),
            (
                postgres,
                "collection.name.format",
                "${source.name}_${source.table}",
                Some(r#""shop_a.b""#),
            ),
            (postgres, "collection.name.format", "${env:FORMAT}", None),
        ] {
            let name = named("SqlSinkConnector", &[("connection.url", url), (key, value)]);
            assert_eq!(name.as_deref(), expected, "{url} {key}={value}");
        }
    }

    #[test]
    fn other_sinks_have_their_own_rules() {
        let lake = named("IcebergSinkConnector", &[("iceberg.namespace", "raw_${source.schema}")]);
        assert_eq!(lake.unwrap(), r#"raw_Sales."a.b""#);
        let mapped =
            [("snow.sink.routing.mode", "topic_map"), ("snow.sink.topic.shop.x.table", "u_x")];
        assert_eq!(named("ServiceNowSinkConnector", &mapped).unwrap(), "u_x");
        assert_eq!(named("HttpSinkConnector", &[]), None);
    }
}
