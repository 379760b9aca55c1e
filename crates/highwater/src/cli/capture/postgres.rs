//! Builds the configuration of a PostgreSQL connector from a URL in libpq's format.

use std::collections::BTreeMap;

pub(super) use highwater_database::postgres::url_keys as connection;

use super::plan::pattern;

/// Returns a new connector's class, and its slot and publication names, which are derived from
/// `name`.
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
    use highwater_database::DatabaseUrl;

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
    fn missing_or_unsupported_url_part_is_named() {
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
