//! Builds the configuration of a SQL Server connector from a URL.

use std::collections::BTreeMap;

use highwater_connector::{
    FindingCause, LostPosition, SnapshotGap, SourceKind, UrlForm, UrlSettings, wildcard_pattern,
};
use highwater_database::DatabaseUrl;

use super::keys::TUNING;

const DATABASES: &str = "database.names";
const PASSWORD_VARIABLE: &str = "SQLCMDPASSWORD";

/// The JDBC URL parameters that are supported as connector settings with the prefix `driver.`.
const DRIVER: [&str; 5] = [
    "encrypt",
    "trustServerCertificate",
    "trustStore",
    "hostNameInCertificate",
    "applicationIntent",
];

/// The URL syntax of this source.
pub(crate) struct Url;

impl SourceKind for Url {
    fn freshness_interval(
        &self,
        config: &highwater_connector::Config,
    ) -> Option<std::time::Duration> {
        // If the capture job's scans are hidden, an idle database answers only after 5 minutes.
        let reads_changes = config.text("snapshot.mode") != "initial_only";
        reads_changes.then_some(std::time::Duration::from_mins(6))
    }

    fn product(&self) -> &'static str {
        "SQL Server"
    }

    fn snapshot_gap(&self) -> Option<SnapshotGap> {
        Some(SnapshotGap::UncapturedColumns)
    }

    fn can_reread_dropped_values(&self) -> bool {
        // The database gives each column its id, and `present_columns` omits a dropped one for good.
        false
    }

    fn is_comparable(&self) -> bool {
        true
    }

    fn repair_condition(&self) -> Option<&'static str> {
        Some("1 = 1")
    }

    fn has_definitions(&self) -> bool {
        true
    }

    fn lost_position(&self, code: &str) -> Option<LostPosition> {
        match code {
            "SQLSERVER_CHANGES_CLEANED" => Some(LostPosition::Expired),
            "SQLSERVER_OTHER_DATABASE" => Some(LostPosition::HistoryChanged),
            _ => None,
        }
    }

    fn cause_of(&self, code: &str) -> Option<FindingCause> {
        match code {
            "SQLSERVER_CDC_DISABLED" | "SQLSERVER_CONFIG" => Some(FindingCause::TableUnusable),
            _ => None,
        }
    }
}

impl UrlForm for Url {
    fn kind(&self) -> &dyn SourceKind {
        self
    }

    fn schemes(&self) -> &'static [&'static str] {
        &["sqlserver", "mssql"]
    }

    fn syntax(&self) -> &'static str {
        "sqlserver://USER@HOST:PORT/DATABASE?NAME=VALUE, or in quotes as \
         'jdbc:sqlserver://HOST:PORT;databaseName=DATABASE;user=USER'"
    }

    fn password_variable(&self) -> &'static str {
        PASSWORD_VARIABLE
    }

    fn database_key(&self) -> &'static str {
        DATABASES
    }

    fn settings(
        &self,
        url: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<UrlSettings, String> {
        let connection = connection(&parse(url)?, environment)?;
        let database = connection.get(DATABASES).cloned().unwrap_or_default();
        Ok(UrlSettings { has_several_databases: database.contains(','), database, connection })
    }

    fn table_settings(&self, _database: &str, tables: &[String]) -> BTreeMap<String, String> {
        let patterns: Vec<_> = tables.iter().map(|table| table_pattern(table)).collect();
        [("table.include.list".to_owned(), patterns.join(","))].into()
    }

    fn defaults(&self, _connector: &str) -> BTreeMap<String, String> {
        [("connector.class".to_owned(), "sqlserver".to_owned())].into()
    }

    fn retention_note(&self) -> &'static str {
        "Run this command again before the cleanup job removes the changes, by default after three days."
    }
}

/// Splits a URL. It may end in `;NAME=VALUE` properties, as those of Microsoft's JDBC driver do.
fn parse(text: &str) -> Result<DatabaseUrl, String> {
    let (address, mut rest) = text.trim().split_once(';').unwrap_or((text, ""));
    // Otherwise the semicolon is part of a password.
    let has_properties = !address.contains('?')
        && rest.split('=').next().is_some_and(|it| it.trim().chars().all(char::is_alphanumeric));
    let (Ok(mut url), true) = (DatabaseUrl::parse(address), has_properties) else {
        let is_jdbc = text.trim().starts_with("jdbc:") && !address.contains(['?', '@']);
        return DatabaseUrl::parse(if is_jdbc { address } else { text });
    };
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=').ok_or("a property has no value")?;
        let (value, after) = property_value(after.trim_start()).ok_or("a { has no matching }")?;
        url.parameters.push((name.trim().to_ascii_lowercase(), value));
        rest = after.trim_start_matches([';', ' ']);
    }
    Ok(url)
}

/// Parses one JDBC property value from the start of `text`, and returns the value and the remaining
/// text. A value may be quoted in braces, inside which `}}` stands for `}`.
fn property_value(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('{') else {
        let (value, rest) = text.split_once(';').unwrap_or((text, ""));
        return Some((value.trim_end().to_owned(), rest));
    };
    let mut value = String::new();
    loop {
        let (part, after) = rest.split_once('}')?;
        value += part;
        let Some(after) = after.strip_prefix('}') else { return Some((value, after)) };
        value.push('}');
        rest = after;
    }
}

/// Returns the connector settings that connect to the URL's server and select its database.
fn connection(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    if url.host.contains(';') {
        return Err("a property is not NAME=VALUE".to_owned());
    }
    if url.host.contains('\\') {
        return Err("it names an instance; give the instance's port instead".to_owned());
    }

    let port = if url.port.is_empty() { "1433" } else { &url.port };
    let mut keys = BTreeMap::new();
    let mut set = |key: &str, value: &str| {
        keys.extend((!value.is_empty()).then(|| (key.to_owned(), value.to_owned())));
    };
    set("database.password", &environment(PASSWORD_VARIABLE).unwrap_or_default());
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
            // The connector has fixed values for these.
            ("multisubnetfailover" | "applicationname", _) => {}
            (name, _) if is_tuning(name) => {}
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

fn is_tuning(parameter: &str) -> bool {
    TUNING.iter().any(|key| key.eq_ignore_ascii_case(&format!("driver.{parameter}")))
}

/// Returns the regular expression that matches only this table. `*` stands for any text.
fn table_pattern(table: &str) -> String {
    let is_qualified = table.split(['[', ']']).step_by(2).any(|unquoted| unquoted.contains('.'));
    let schema = if is_qualified { "" } else { r"dbo\." };
    schema.to_owned() + &wildcard_pattern(&table.trim().replace(['[', ']'], ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(url: &str) -> Result<BTreeMap<String, String>, String> {
        connection(&parse(url)?, &|_| Some("from-env".to_owned()))
    }

    #[test]
    fn an_idle_database_can_answer_a_barrier_before_the_next_one() {
        let interval = |mode| {
            Url.freshness_interval(
                &highwater_connector::Config::default().with("snapshot.mode", mode),
            )
        };
        // The capture job of an idle database writes a marker every 5 minutes.
        assert!(interval("initial") > Some(std::time::Duration::from_mins(5)));
        assert_eq!(interval("initial_only"), None);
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

    #[test]
    fn jdbc_properties_are_read() {
        let names = ["hostname", "port", "names", "user", "password"];
        let parts = |url| names.map(|it| keys(url).unwrap()[&format!("database.{it}")].clone());
        let jdbc =
            "jdbc:sqlserver://h:14;databaseName=Shop;User=u@s;password={a;}}@x/y};loginTimeout=30;";
        assert_eq!(parts(jdbc), ["h", "14", "Shop", "u@s", "a;}@x/y"]);
        assert_eq!(parts("sqlserver://u@h;database=Shop"), ["h", "1433", "Shop", "u", "from-env"]);
        assert_eq!(parts("sqlserver://u:a;b=c@h/Shop"), ["h", "1433", "Shop", "u", "a;b=c"]);
        for bad in [
            "h;Password=a;secret=b",
            "h;password={secret",
            "h;password=a;secret",
            r"h\i;user=secret",
        ] {
            let error = keys(&format!("jdbc:sqlserver://{bad}")).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
