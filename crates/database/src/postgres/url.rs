//! Reads a URL in libpq's format.

use std::collections::BTreeMap;

use crate::DatabaseUrl;

/// Parameters that clients and hosting providers add, and that do not concern a connector.
const IGNORED: [&str; 5] =
    ["application_name", "ApplicationName", "schema", "currentSchema", "channel_binding"];

/// Converts a URL to the connection settings of the PostgreSQL source connector. As in libpq,
/// environment variables supply the parts that the URL omits.
///
/// # Errors
/// If a parameter is unknown, or the user or the database is missing.
pub fn url_keys(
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
