//! Builds the configuration of a MySQL or MariaDB connector from a URL.

use std::collections::BTreeMap;

use highwater_database::DatabaseUrl;

use super::plan::pattern;

pub(super) const DATABASES: &str = "database.include.list";

/// Returns the connector settings that connect to the URL's server and select its database.
pub(super) fn connection(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let mut keys = highwater_database::mysql::url_keys(url, environment)?;
    keys.insert(DATABASES.to_owned(), pattern(&url.database, false));
    Ok(keys)
}

/// Returns the database and table include lists that select `tables`. A table name without a
/// database belongs to `database`.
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
