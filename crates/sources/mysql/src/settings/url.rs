//! Builds the configuration of a MySQL or MariaDB connector from a URL.

use std::collections::BTreeMap;

use highwater_connector::{
    FindingCause, LostPosition, SourceKind, SourceOffset, UrlForm, UrlSettings, name_pattern,
    wildcard_pattern,
};
use highwater_database::{ConnectionSettings, DatabaseUrl};

/// The configuration key that lists the captured databases. Its first item corresponds to the
/// database in a connection URL.
const DATABASES: &str = "database.include.list";

/// The URL syntax of this source.
pub(crate) struct Url;

impl SourceKind for Url {
    fn product(&self) -> &'static str {
        "MySQL"
    }

    fn is_queryable(&self) -> bool {
        true
    }

    fn lost_position(&self, code: &str) -> Option<LostPosition> {
        match code {
            "MYSQL_LOG_PURGED" => Some(LostPosition::Expired),
            "MYSQL_DUMP_RESTORED"
            | "MYSQL_HISTORY_UNPROVEN"
            | "MYSQL_LOG_RESET"
            | "MYSQL_POSITION_AHEAD"
            | "MYSQL_UNLOGGED_TRANSACTIONS" => Some(LostPosition::HistoryChanged),
            "MYSQL_OTHER_SERVER" => Some(LostPosition::OtherServer),
            _ => None,
        }
    }

    /// Always true, because a purge without proof of an intact history has its own code,
    /// `MYSQL_HISTORY_UNPROVEN`.
    fn proves_history(&self, _offset: &SourceOffset) -> bool {
        true
    }

    fn cause_of(&self, code: &str) -> Option<FindingCause> {
        match code {
            "MYSQL_LOGIN_REFUSED" => Some(FindingCause::LoginRefused),
            "MYSQL_TABLE_MISSING" => Some(FindingCause::TableUnusable),
            _ => None,
        }
    }
}

impl UrlForm for Url {
    fn kind(&self) -> &dyn SourceKind {
        self
    }

    fn schemes(&self) -> &'static [&'static str] {
        &["mysql", "mariadb"]
    }

    fn syntax(&self) -> &'static str {
        "mysql://USER@HOST:PORT/DATABASE"
    }

    fn password_variable(&self) -> &'static str {
        "MYSQL_PWD"
    }

    fn database_key(&self) -> &'static str {
        DATABASES
    }

    fn settings(
        &self,
        url: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<UrlSettings, String> {
        let ConnectionSettings { keys: mut connection, database, .. } =
            ConnectionSettings::for_client(&DatabaseUrl::parse(url)?, environment)?;
        connection.insert(DATABASES.to_owned(), name_pattern(&database));
        Ok(UrlSettings { database, connection, has_several_databases: false })
    }

    fn table_settings(&self, database: &str, tables: &[String]) -> BTreeMap<String, String> {
        let keys = [DATABASES, "table.include.list"].map(str::to_owned);
        keys.into_iter().zip(lists(database, tables)).collect()
    }

    fn retention_note(&self) -> &'static str {
        "Run this command again before the database purges its binary logs."
    }
}

/// Returns the database and table include lists that select `tables`. A table name without a
/// database belongs to `database`.
fn lists(database: &str, tables: &[String]) -> [String; 2] {
    let split = |table: &String| {
        let table = table.trim();
        // The first dot outside backticks separates the database from the table.
        let dot = table
            .match_indices('.')
            .map(|(at, _)| at)
            .find(|at| table[..*at].matches('`').count().is_multiple_of(2));
        let part = |text: &str| wildcard_pattern(&text.replace('`', ""));
        dot.map_or_else(
            || (name_pattern(database), part(table)),
            |at| (part(&table[..at]), part(&table[at + 1..])),
        )
    };
    let mut databases = vec![name_pattern(database)];
    let mut names = Vec::new();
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
        let environment = |name: &str| (name == "MYSQL_PWD").then(|| "from-env".to_owned());
        Ok(Url.settings(url, &environment)?.connection)
    }

    #[test]
    fn the_urls_of_drivers_and_providers_are_read() {
        let read =
            keys("jdbc:mysql://h/my.shop?user=u&ssl-mode=REQUIRED&serverTimezone=UTC").unwrap();
        let values = ["user", "password", "ssl.mode", "include.list", "port"]
            .map(|key| &read[&format!("database.{key}")]);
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
