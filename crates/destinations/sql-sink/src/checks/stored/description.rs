//! Describes a stored sink's database, and names a table's copy in it. No I/O.

use highwater_database::DatabaseUrl;
use highwater_pipeline_traits::kind::{Naming, Place, Settings, setting};
use highwater_verify::Engine;

use super::config::{TABLE_FORMATS, target_settings, uses_url_schema};

const CONFLUENT: &str = "io.confluent.";

pub(crate) fn database(shown: &Settings) -> Place {
    // The shown login may be masked or a `${...}` reference, so a dummy replaces it before the URL is parsed.
    let login = [("connection.username", "user"), ("connection.password", "")];
    let mut anonymous = shown.clone();
    anonymous.extend(login.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let url = DatabaseUrl::parse(setting(shown, "connection.url"));
    let is_literal = url.is_ok_and(|url| !(url.host + &url.port + &url.database).contains("${"));
    let target = match target_settings(&anonymous) {
        Ok(target) if is_literal => target,
        _ => return Place::new("Database", None),
    };

    let system = match target.engine {
        Engine::Postgres => "PostgreSQL",
        Engine::MySql => "MySQL or MariaDB",
    };
    let address = match target.part("hostname") {
        host if host.contains(':') => format!("[{host}]:{}", target.part("port")),
        host => format!("{host}:{}", target.part("port")),
    };
    let mut place = Place::new(system, Some(address));
    place.schema = target.schemas.as_ref().and_then(|schemas| schemas.names().into_iter().next());
    place.database = Some(target.database);
    place
}

/// Returns the parts of the name that a source table has in the target.
pub(crate) fn copy_name(
    naming: &Naming<'_>,
    schema: &str,
    table: &str,
    topic: &str,
) -> Option<Vec<String>> {
    let target = &target_settings(naming.resolved).ok()?;
    let source = naming.source_class.rsplit('.').next().unwrap_or_default();
    let has_schemas = !matches!(source, "MySqlConnector" | "OracleConnector");
    let format = TABLE_FORMATS.map(|key| setting(naming.shown, key));
    let mut parts = match (format.into_iter().find(|format| !format.is_empty()), target.engine) {
        // Confluent's sink splits the name after it has inserted the topic.
        (Some(format), _) if naming.class.starts_with(CONFLUENT) => {
            let name = Some(format.replace("${topic}", topic));
            name.filter(|name| !name.contains("${"))?.split('.').map(str::to_owned).collect()
        }
        (Some(format), _) => {
            let topic = topic.replace('.', "_");
            let value = |placeholder: &str| match placeholder {
                "topic" => Some(topic.as_str()),
                "source.name" => naming.trail,
                "source.db" if source == "MySqlConnector" => Some(schema),
                "source.db" => naming.database,
                "source.schema" => Some(schema),
                "source.table" => Some(table),
                _ => None,
            };
            expand_format(format, value)?
        }
        (None, Engine::Postgres) if uses_url_schema(target) => vec![table.to_owned()],
        (None, Engine::Postgres) => vec![schema.to_owned(), table.to_owned()],
        (None, Engine::MySql) if has_schemas && !matches!(schema, "public" | "dbo") => {
            vec![format!("{schema}_{table}")]
        }
        (None, Engine::MySql) => vec![table.to_owned()],
    };

    let folds_mysql = setting(naming.shown, "table.name.lowercase").eq_ignore_ascii_case("true");
    if (target.engine == Engine::Postgres || folds_mysql)
        && setting(naming.shown, "quote.identifiers").eq_ignore_ascii_case("false")
    {
        for part in &mut parts {
            *part = part.to_lowercase();
        }
    }
    Some(parts)
}

/// Fills in a name format, and returns the name's parts. Only a dot of the format separates them.
fn expand_format<'a>(format: &str, value: impl Fn(&str) -> Option<&'a str>) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut rest = format;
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

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn named(class: &str, pairs: &[(&str, &str)]) -> Option<String> {
        let shown = settings(pairs);
        let mut naming = Naming::new(class, &shown, &shown);
        naming.trail = Some("shop");
        copy_name(&naming, "Sales", "a.b", "shop.x").map(highwater_pipeline_traits::kind::dotted)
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
    fn a_database_is_shown_without_its_login_and_parameters() {
        let url = "postgres://app:********@db/copy?schema=sales&sslmode=require";
        let place = database(&settings(&[("connection.url", url)]));
        let parts = [place.address, place.database, place.schema].map(Option::unwrap);
        assert_eq!(parts, ["db:5432", "copy", "sales"]);
        let hidden = database(&settings(&[("connection.url", "${env:URL}")]));
        assert_eq!(hidden, Place::new("Database", None));
    }
}
