//! Builds the configuration of a SQL Server connector from a URL.

use std::collections::BTreeMap;

use highwater_database::DatabaseUrl;

use super::plan::pattern;

pub(super) const DATABASES: &str = "database.names";

/// The JDBC driver's parameters that the connector has as `driver.` keys.
const DRIVER: [&str; 5] = [
    "encrypt",
    "trustServerCertificate",
    "trustStore",
    "hostNameInCertificate",
    "applicationIntent",
];

/// Returns the keys of the connection and the database.
pub(super) fn connection(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    if url.host.contains([';', '\\']) {
        return Err("write a named instance as its port, and parameters as ?NAME=VALUE".to_owned());
    }
    let port = if url.port.is_empty() { "1433" } else { &url.port };
    let mut keys = BTreeMap::new();
    let mut set = |key: &str, value: &str| {
        keys.extend((!value.is_empty()).then(|| (key.to_owned(), value.to_owned())));
    };
    set("database.password", &environment("SQLCMDPASSWORD").unwrap_or_default());
    set("database.hostname", &url.host);
    set("database.port", port);
    set("database.user", &url.user);
    set("database.password", &url.password);
    set(DATABASES, &url.database);
    for (name, value) in &url.parameters {
        let driver = DRIVER.iter().find(|it| it.eq_ignore_ascii_case(name));
        match (name.to_ascii_lowercase().as_str(), driver) {
            (_, Some(name)) => set(&format!("driver.{name}"), value),
            (name @ ("user" | "password"), _) => set(&format!("database.{name}"), value),
            ("database" | "databasename", _) => set(DATABASES, value),
            _ => return Err(format!("it has {}; use {}", url.unknown(name), DRIVER.join(", "))),
        }
    }
    let required =
        [("database.hostname", "host"), ("database.user", "user"), (DATABASES, "database")];
    match required.iter().find(|(key, _)| !keys.contains_key(*key)) {
        Some((_, part)) => Err(format!("it has no {part}")),
        None => Ok(keys),
    }
}

/// Returns the regular expression that matches only this table. `*` stands for any text.
pub(super) fn table_pattern(table: &str) -> String {
    let is_qualified = table.split(['[', ']']).step_by(2).any(|unquoted| unquoted.contains('.'));
    let schema = if is_qualified { "" } else { r"dbo\." };
    schema.to_owned() + &pattern(&table.trim().replace(['[', ']'], ""), true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(url: &str) -> Result<BTreeMap<String, String>, String> {
        connection(&DatabaseUrl::parse(url).unwrap(), &|_| Some("from-env".to_owned()))
    }

    #[test]
    fn the_urls_of_drivers_are_read() {
        let read = keys("sqlserver://u@h?database=Shop&TrustServerCertificate=true").unwrap();
        let names =
            [DATABASES, "database.password", "database.port", "driver.trustServerCertificate"];
        assert_eq!(names.map(|it| &read[it]), ["Shop", "from-env", "1433", "true"]);
        assert!(keys("sqlserver://u@h").unwrap_err().contains("no database"));
        assert!(!keys("jdbc:sqlserver://h;password=Secret").unwrap_err().contains("Secret"));
        let patterns = ["orders", "sales.*", "[a.b]"].map(table_pattern);
        assert_eq!(patterns, [r"dbo\.orders", r"sales\..*", r"dbo\.a\.b"]);
    }
}
