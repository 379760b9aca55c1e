//! Builds the configuration of a PostgreSQL connector from a URL in libpq's format.

use std::collections::BTreeMap;

use super::database_url::DatabaseUrl;
use super::plan::pattern;

/// Parameters that clients and hosting providers add, and that do not concern a connector.
const IGNORED: [&str; 5] =
    ["application_name", "ApplicationName", "schema", "currentSchema", "channel_binding"];

/// Returns the connection's keys. As in libpq, environment variables supply what the URL omits.
pub(super) fn connection(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let none = String::new();
    let parts = [
        ("hostname", "host", "PGHOST", &url.host),
        ("port", "port", "PGPORT", &url.port),
        ("user", "user", "PGUSER", &url.user),
        ("password", "password", "PGPASSWORD", &url.password),
        ("dbname", "dbname", "PGDATABASE", &url.database),
        ("sslmode", "sslmode", "PGSSLMODE", &none),
        ("sslrootcert", "sslrootcert", "PGSSLROOTCERT", &none),
        ("sslcert", "sslcert", "PGSSLCERT", &none),
        ("sslkey", "sslkey", "PGSSLKEY", &none),
    ];
    let mut keys = BTreeMap::new();
    for (key, _, variable, value) in parts {
        let value =
            Some(value.clone()).filter(|it| !it.is_empty()).or_else(|| environment(variable));
        keys.extend(value.map(|value| (format!("database.{key}"), value)));
    }
    for (name, value) in url.parameters.iter().filter(|(name, _)| !IGNORED.contains(&name.as_str()))
    {
        let (key, value) = match (parts.iter().find(|part| part.1 == name), name.as_str()) {
            (Some((key, ..)), _) => (*key, value.clone()),
            (None, "connect_timeout") => ("connect.timeout.ms", format!("{value}000")),
            (None, "ssl") if value == "true" => ("sslmode", "require".to_owned()),
            _ => {
                let known = parts.map(|part| part.1).join(", ");
                let what = url.unknown(name);
                return Err(format!("it has {what}; supported are {known} and connect_timeout"));
            }
        };
        keys.insert(format!("database.{key}"), value);
    }
    for (key, default) in [("hostname", "localhost"), ("port", "5432")] {
        keys.entry(format!("database.{key}")).or_insert_with(|| default.to_owned());
    }
    let missing =
        ["user", "dbname"].into_iter().find(|key| !keys.contains_key(&format!("database.{key}")));
    match missing {
        Some("user") => Err("it has no user".to_owned()),
        Some(_) => Err("it has no database name".to_owned()),
        None => Ok(keys),
    }
}

/// Returns the keys of a new connector that follow from its name.
pub(super) fn identity(name: &str) -> BTreeMap<String, String> {
    // The defaults are Debezium's, and a second connector would collide with them.
    let own = format!("highwater_{}", name.to_ascii_lowercase().replace(['-', '.'], "_"));
    let keys = [("connector.class", "postgres"), ("slot.name", &own), ("publication.name", &own)];
    keys.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Returns the regular expression that matches only this table. `*` stands for any text.
pub(super) fn table_pattern(table: &str) -> String {
    let is_qualified = table.split('"').step_by(2).any(|unquoted| unquoted.contains('.'));
    let schema = if is_qualified { "" } else { r"public\." };
    schema.to_owned() + &pattern(&table.trim().replace('"', ""), true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(url: &str) -> Result<BTreeMap<String, String>, String> {
        let environment = |name: &str| (name == "PGPASSWORD").then(|| "from-env".to_owned());
        connection(&DatabaseUrl::parse(url).unwrap(), &environment)
    }

    #[test]
    fn the_url_overrides_the_environment() {
        assert_eq!(keys("postgres://u@h/d").unwrap()["database.password"], "from-env");
        let given = keys("postgres://u:p@h/d?sslmode=verify-full&connect_timeout=5").unwrap();
        let values = ["password", "sslmode", "connect.timeout.ms"]
            .map(|it| &given[&format!("database.{it}")]);
        assert_eq!(values, ["p", "verify-full", "5000"]);
    }

    #[test]
    fn what_is_missing_or_unsupported_is_named() {
        assert!(keys("postgres://h/d").unwrap_err().contains("no user"));
        assert!(keys("postgres://u@h").unwrap_err().contains("no database"));
        assert!(keys("postgres://u@h/d?sslmod=require").unwrap_err().contains("sslmod;"));
        for url in ["postgres://u@h/d?password=Top&Secret=1", "postgres://u:12/c?Secret=e@h/d"] {
            assert!(keys(url).is_ok() || !keys(url).unwrap_err().contains("Secret"));
        }
    }

    #[test]
    fn table_names_are_text_and_not_expressions() {
        assert_eq!(table_pattern(" orders"), r"public\.orders");
        assert_eq!(table_pattern("billing.*"), r"billing\..*");
        assert_eq!(table_pattern(r#""a.b$""#), r"public\.a\.b\$");
    }
}
