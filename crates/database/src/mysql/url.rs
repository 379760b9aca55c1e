//! Reads a URL in the formats of MySQL's drivers.

use std::collections::BTreeMap;

use crate::DatabaseUrl;

/// Parameters that drivers and hosting providers add, and that do not concern a connector.
const IGNORED: [&str; 8] = [
    "allowpublickeyretrieval",
    "charset",
    "characterencoding",
    "connectiontimezone",
    "parsetime",
    "reconnect",
    "servertimezone",
    "useunicode",
];

/// Converts a URL to the connection settings of the MySQL source connector. If the URL has no
/// password, `MYSQL_PWD` is used, as in the `mysql` client.
///
/// # Errors
/// If a parameter is unknown, or the user or the database is missing.
pub fn url_keys(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let or = |value: &str, default: &str| if value.is_empty() { default } else { value }.to_owned();
    let mut parts = vec![
        ("hostname", or(&url.host, "localhost")),
        ("port", or(&url.port, "3306")),
        ("user", url.user.clone()),
        ("password", or(&url.password, &environment("MYSQL_PWD").unwrap_or_default())),
    ];
    for (name, value) in &url.parameters {
        let name_only = name.to_ascii_lowercase().replace(['-', '_'], "");
        parts.push(match (name_only.as_str(), value.to_ascii_lowercase()) {
            (name, _) if IGNORED.contains(&name) => continue,
            ("user", _) => ("user", value.clone()),
            ("password", _) => ("password", value.clone()),
            ("sslca", _) => ("ssl.truststore", value.clone()),
            ("sslmode", mode) => ("ssl.mode", mode),
            ("ssl" | "usessl" | "tls", flag) if flag == "true" => {
                ("ssl.mode", "required".to_owned())
            }
            ("ssl" | "usessl" | "tls", flag) if flag == "false" => {
                ("ssl.mode", "disabled".to_owned())
            }
            _ => {
                return Err(format!(
                    "it has {}; supported are user, password, ssl-mode and ssl-ca",
                    url.unknown(name)
                ));
            }
        });
    }
    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    let keys: BTreeMap<_, _> =
        given.map(|(key, value)| (format!("database.{key}"), value)).collect();
    match [keys.contains_key("database.user"), !url.database.is_empty()] {
        [false, _] => Err("it has no user".to_owned()),
        [_, false] => Err("it has no database name".to_owned()),
        _ => Ok(keys),
    }
}
