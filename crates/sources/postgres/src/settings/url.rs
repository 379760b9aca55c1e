//! Builds the configuration of a PostgreSQL connector from a URL in libpq's format.

use std::collections::BTreeMap;

use highwater_connector::{
    FindingCause, LostPosition, SourceKind, SourceOffset, UrlForm, UrlSettings, wildcard_pattern,
};
use highwater_database::{ConnectionSettings, DatabaseUrl};

use crate::offset::{State, StoredOffset};

const DATABASE: &str = "database.dbname";

/// The parser for `postgres://` and `postgresql://` connection URLs.
pub(crate) struct Url;

impl SourceKind for Url {
    fn product(&self) -> &'static str {
        "PostgreSQL"
    }

    fn is_queryable(&self) -> bool {
        true
    }

    fn lost_position(&self, code: &str) -> Option<LostPosition> {
        match code {
            "PG_SLOT_LOST" => Some(LostPosition::Expired),
            "PG_SLOT_MISSING" => Some(LostPosition::Missing),
            "PG_DUMP_RESTORED"
            | "PG_HISTORY_REWRITTEN"
            | "PG_HISTORY_UNPROVEN"
            | "PG_POSITION_AHEAD"
            | "PG_PUBLICATION_MISSING"
            | "PG_TIMELINE_FORKED" => Some(LostPosition::HistoryChanged),
            "PG_OTHER_SERVER" => Some(LostPosition::OtherServer),
            "PG_POSITION_BEHIND_SLOT" => Some(LostPosition::LogRestored),
            _ => None,
        }
    }

    fn lacks_position(&self, offset: Option<&SourceOffset>) -> bool {
        offset.is_none_or(|offset| {
            StoredOffset::read(offset).is_ok_and(|stored| stored.state == State::Intent)
        })
    }

    fn proves_history(&self, _offset: &SourceOffset) -> bool {
        true
    }

    fn can_reread_dropped_values(&self) -> bool {
        // A slot cannot go back.
        false
    }

    fn cause_of(&self, code: &str) -> Option<FindingCause> {
        match code {
            "PG_LOGIN_REFUSED" => Some(FindingCause::LoginRefused),
            "PG_TABLE_MISSING" | "PG_TABLE_NOT_PUBLISHED" | "PG_REPLICA_IDENTITY" => {
                Some(FindingCause::TableUnusable)
            }
            "PG_SLOT_WITHOUT_OFFSET" => Some(FindingCause::ForeignPosition(
                "To resume an earlier run, add its --data-dir or --url. If the slot belongs to another \
                 database, add --name NAME. If the data folder of a replication was lost, add --recover. To \
                 start over, which discards the rows that only a copy has, add --set slot.adopt=resnapshot",
            )),
            _ => None,
        }
    }
}

impl UrlForm for Url {
    fn kind(&self) -> &dyn SourceKind {
        self
    }

    fn schemes(&self) -> &'static [&'static str] {
        &["postgres", "postgresql"]
    }

    fn syntax(&self) -> &'static str {
        "postgres://USER@HOST:PORT/DATABASE"
    }

    fn password_variable(&self) -> &'static str {
        "PGPASSWORD"
    }

    fn database_key(&self) -> &'static str {
        DATABASE
    }

    fn settings(
        &self,
        url: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<UrlSettings, String> {
        let ConnectionSettings { keys: connection, database, .. } =
            ConnectionSettings::for_client(&DatabaseUrl::parse(url)?, environment)?;
        Ok(UrlSettings { database, connection, has_several_databases: false })
    }

    fn table_settings(&self, _database: &str, tables: &[String]) -> BTreeMap<String, String> {
        let patterns: Vec<_> = tables.iter().map(|table| table_pattern(table)).collect();
        [("table.include.list".to_owned(), patterns.join(","))].into()
    }

    fn defaults(&self, connector: &str) -> BTreeMap<String, String> {
        // The default names are Debezium's, and a second connector would collide with them.
        let own = format!("highwater_{}", connector.to_ascii_lowercase().replace(['-', '.'], "_"));
        let keys =
            [("connector.class", "postgres"), ("slot.name", &own), ("publication.name", &own)];
        keys.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    fn retention_note(&self) -> &'static str {
        "The database then keeps its WAL until you run this command again."
    }

    fn needs_release(&self) -> bool {
        true
    }
}

/// Converts a table name to a regular expression for `table.include.list`. Each `*` matches any
/// text, and a name without a schema is taken to be in `public`.
fn table_pattern(table: &str) -> String {
    let is_qualified = table.split('"').step_by(2).any(|unquoted| unquoted.contains('.'));
    let schema = if is_qualified { "" } else { r"public\." };
    schema.to_owned() + &wildcard_pattern(&table.trim().replace('"', ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(url: &str) -> Result<BTreeMap<String, String>, String> {
        let environment = |name: &str| (name == "PGPASSWORD").then(|| "from-env".to_owned());
        Ok(Url.settings(url, &environment)?.connection)
    }

    #[test]
    fn the_url_overrides_the_environment() {
        assert_eq!(keys("postgres://u@h/d").unwrap()["database.password"], "from-env");
        let given = keys("postgres://u:p@h/d?sslmode=verify-full&connect_timeout=5").unwrap();
        let values = ["password", "sslmode", "connect.timeout.ms"]
            .map(|key| &given[&format!("database.{key}")]);
        assert_eq!(values, ["p", "verify-full", "5000"]);
    }

    #[test]
    fn unsupported_url_part_is_named() {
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
