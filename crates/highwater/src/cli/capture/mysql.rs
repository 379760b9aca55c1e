//! Builds the configuration of a MySQL or MariaDB connector from a URL.

use std::collections::BTreeMap;

use super::database_url::DatabaseUrl;
use super::plan::pattern;

pub(super) const DATABASES: &str = "database.include.list";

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

/// Returns the keys of the connection and the database. As for `mysql`, the password may be in `MYSQL_PWD`.
pub(super) fn connection(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let or = |value: &str, default: &str| if value.is_empty() { default } else { value }.to_owned();
    let mut parts = vec![
        ("hostname", or(&url.host, "localhost")),
        ("port", or(&url.port, "3306")),
        ("user", url.user.clone()),
        ("password", or(&url.password, &environment("MYSQL_PWD").unwrap_or_default())),
        ("include.list", pattern(&url.database, false)),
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
    match ["database.user", DATABASES].map(|key| keys.contains_key(key)) {
        [false, _] => Err("it has no user".to_owned()),
        [_, false] => Err("it has no database name".to_owned()),
        _ => Ok(keys),
    }
}

/// Returns the lists that select these tables. A name without a database means the URL's.
pub(super) fn lists(database: &str, tables: &[String]) -> [String; 2] {
    let split = |table: &String| {
        let table = table.trim();
        let dot = table
            .match_indices('.')
            .map(|it| it.0)
            .find(|at| table[..*at].matches('`').count().is_multiple_of(2));
        let part = |text: &str| pattern(&text.replace('`', ""), true);
        dot.map_or_else(
            || (pattern(database, false), part(table)),
            |at| (part(&table[..at]), part(&table[at + 1..])),
        )
    };
    let (mut databases, mut names) = (vec![pattern(database, false)], Vec::new());
    for (database, table) in tables.iter().map(split) {
        names.push(format!(r"{database}\.{table}"));
        databases.extend((!databases.contains(&database)).then_some(database));
    }
    [databases.join(","), names.join(",")]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(url: &str) -> Result<BTreeMap<String, String>, String> {
        connection(&DatabaseUrl::parse(url).unwrap(), &|name| {
            (name == "MYSQL_PWD").then(|| "from-env".to_owned())
        })
    }

    #[test]
    fn the_urls_of_drivers_and_providers_are_read() {
        let read =
            keys("jdbc:mysql://h/my.shop?user=u&ssl-mode=REQUIRED&serverTimezone=UTC").unwrap();
        let values = ["user", "password", "ssl.mode", "include.list", "port"]
            .map(|it| &read[&format!("database.{it}")]);
        assert_eq!(values, ["u", "from-env", "required", r"my\.shop", "3306"]);
        assert!(keys("mysql://u@h").unwrap_err().contains("no database"));
        assert!(!keys("mysql://u@h/d?password=Top&Secret=1").unwrap_err().contains("Secret"));
    }

    #[test]
    fn a_table_of_another_database_adds_that_database() {
        let tables = ["orders", "billing.*", "`a.b`"].map(str::to_owned);
        assert_eq!(
            lists("shop", &tables),
            ["shop,billing", r"shop\.orders,billing\..*,shop\.a\.b"]
        );
    }
}
