//! Builds the configuration of an Oracle connector from a URL.

use std::collections::BTreeMap;

use highwater_connector::{LostPosition, SourceKind, UrlForm, UrlSettings, wildcard_pattern};
use highwater_database::DatabaseUrl;

use crate::Code;

const PASSWORD_VARIABLE: &str = "ORACLE_PASSWORD";

const HOST: &str = "cdc.database.host";
const PORT: &str = "cdc.database.port";
const USER: &str = "cdc.database.user";
const PASSWORD: &str = "cdc.database.password";
const SERVICE: &str = "cdc.database.service";
const SID: &str = "cdc.database.sid";
const PDBS: &str = "cdc.database.pdbs";
const TABLES: &str = "cdc.tables.include";

/// A regular expression that matches any PDB or owner name in a qualified table name, including the
/// dot after it.
const ANY_PART: &str = r"[^.]*\.";

/// The URL syntax of this source.
pub(crate) struct Url;

impl SourceKind for Url {
    fn freshness_interval(
        &self,
        config: &highwater_connector::Config,
    ) -> Option<std::time::Duration> {
        // Log mining runs in windows, which can take much longer than a read of another log.
        let reads_redo = config.text("cdc.snapshot.mode") != "snapshot_only";
        reads_redo.then_some(std::time::Duration::from_mins(2))
    }

    fn product(&self) -> &'static str {
        "Oracle"
    }

    fn is_comparable(&self) -> bool {
        true
    }

    fn has_definitions(&self) -> bool {
        true
    }

    fn repair_condition(&self) -> Option<&'static str> {
        Some(crate::snapshot::repair::ALL_ROWS)
    }

    /// CDC-5001 does not count, because it also reports settings that leave the position usable.
    fn lost_position(&self, code: &str) -> Option<LostPosition> {
        if code == crate::error::RESETLOGS {
            return Some(LostPosition::HistoryChanged);
        }
        if code == crate::error::OTHER_DATABASE {
            return Some(LostPosition::OtherServer);
        }
        let is_lost = [Code::LogGap, Code::LogPurged].iter().any(|lost| lost.text() == code);
        is_lost.then_some(LostPosition::Expired)
    }
}

impl UrlForm for Url {
    fn kind(&self) -> &dyn SourceKind {
        self
    }

    fn schemes(&self) -> &'static [&'static str] {
        &["oracle"]
    }

    fn syntax(&self) -> &'static str {
        "oracle://USER@HOST:PORT/SERVICE?pdb=NAME, or in quotes as \
         'jdbc:oracle:thin:USER@//HOST:PORT/SERVICE'"
    }

    fn password_variable(&self) -> &'static str {
        PASSWORD_VARIABLE
    }

    fn database_key(&self) -> &'static str {
        SERVICE
    }

    fn key(&self, common: &'static str) -> &'static str {
        match common {
            "database.hostname" => HOST,
            "database.port" => PORT,
            "database.user" => USER,
            "database.password" => PASSWORD,
            "table.include.list" => TABLES,
            "table.exclude.list" => "cdc.tables.exclude",
            "table.change.handling.mode" => super::TABLE_CHANGES,
            "unchanged.values.mode" => "cdc.lob.unchanged.mode",
            "snapshot.mode" => "cdc.snapshot.mode",
            "topic.prefix" => "cdc.topic.prefix",
            other => other,
        }
    }

    fn identity_keys(&self) -> &'static [&'static str] {
        &[SID, PDBS]
    }

    fn settings(
        &self,
        url: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<UrlSettings, String> {
        let connection = connection(&DatabaseUrl::parse(&without_jdbc(url)?)?, environment)?;
        let pdb = connection.get(PDBS).filter(|pdbs| !pdbs.contains(','));
        let database = pdb.or(connection.get(SID)).or(connection.get(SERVICE));
        let database = database.cloned().unwrap_or_default();
        Ok(UrlSettings { database, connection, has_several_databases: false })
    }

    fn table_settings(&self, _database: &str, tables: &[String]) -> BTreeMap<String, String> {
        let patterns: Vec<_> = tables.iter().map(|table| table_pattern(table)).collect();
        [(TABLES.to_owned(), patterns.join(","))].into()
    }

    fn defaults(&self, _connector: &str) -> BTreeMap<String, String> {
        // The connector's own default omits large objects, and the redo has only part of an edited one.
        let defaults = [
            ("connector.class", "oracle"),
            (TABLES, ".*"),
            ("cdc.lob.mode", "reselect"),
            // Ten million characters of three bytes each, and room for their escapes or for base64.
            ("cdc.lob.max.bytes", "33554432"),
            ("producer.override.max.request.size", "67108864"),
        ];
        defaults.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    fn retention_note(&self) -> &'static str {
        "Run this command again before the database's archived logs are deleted."
    }
}

/// Rewrites `jdbc:oracle:thin:USER/PASSWORD@//HOST:PORT/SERVICE`, or its form that ends in
/// `@HOST:PORT:SID`, as an `oracle://` URL. Returns any other URL unchanged.
fn without_jdbc(url: &str) -> Result<String, String> {
    let Some(rest) = url.trim().strip_prefix("jdbc:oracle:thin:") else {
        return Ok(url.to_owned());
    };

    let (login, address) = rest.rsplit_once('@').ok_or("it has no @ before the host")?;
    let address = address.trim_start_matches("//");
    if address.starts_with('(') || address.contains("://") {
        let cause = "it has a connect descriptor or a protocol; name one host, and for TLS add \
                     ?wallet=FOLDER";
        return Err(cause.to_owned());
    }

    let address = match address.split(':').collect::<Vec<_>>()[..] {
        [host, port, sid] if !address.contains(['/', '[']) => {
            format!("{host}:{port}/?sid={}", sid.replacen('?', "&", 1))
        }
        _ => address.to_owned(),
    };
    let (user, password) = login.split_once('/').unwrap_or((login, ""));
    let encoded = |text: &str| -> String {
        text.trim_matches('"')
            .bytes()
            .flat_map(|byte| format!("%{byte:02X}").into_bytes())
            .map(char::from)
            .collect()
    };
    Ok(format!("oracle://{}:{}@{address}", encoded(user), encoded(password)))
}

/// Returns the connector settings that connect to the URL's database.
fn connection(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let mut keys = BTreeMap::new();
    let mut set = |key: &str, value: &str| {
        keys.extend((!value.is_empty()).then(|| (key.to_owned(), value.to_owned())));
    };
    // Later calls override earlier ones, so a password in the URL wins over the environment's.
    set(PASSWORD, &environment(PASSWORD_VARIABLE).unwrap_or_default());
    set(HOST, &url.host);
    set(PORT, if url.port.is_empty() { "1521" } else { &url.port });
    set(USER, &url.user);
    set(PASSWORD, &url.password);
    set(SERVICE, &url.database);
    for (name, value) in &url.parameters {
        let key = match name.to_ascii_lowercase().as_str() {
            "user" => USER,
            "password" => PASSWORD,
            "service_name" => SERVICE,
            "sid" => SID,
            "pdb" | "pdbs" => PDBS,
            "wallet" | "wallet_location" => "cdc.database.wallet.location",
            _ => {
                return Err(format!(
                    "it has {}; use pdb, sid, service_name, wallet",
                    url.unknown(name)
                ));
            }
        };
        set(key, value);
    }

    let has = |key: &str| keys.contains_key(key);
    let cause = match (has(SERVICE), has(SID)) {
        _ if !has(HOST) => "it has no host",
        _ if !has(USER) => "it has no user",
        (false, false) => "it has no service name",
        (true, true) => "it has both a service name and a SID",
        _ => {
            // The command line recognises an existing connector by this key.
            keys.entry(SERVICE.to_owned()).or_default();
            return Ok(keys);
        }
    };
    Err(cause.to_owned())
}

/// Returns the regular expression for `TABLE`, `OWNER.TABLE` or `PDB.OWNER.TABLE`, in which `*`
/// stands for any text. A missing PDB or owner matches any.
fn table_pattern(table: &str) -> String {
    let name = wildcard_pattern(&table.trim().replace('"', ""));
    match table.matches('.').count() {
        0 => format!("({ANY_PART})?{ANY_PART}{name}"),
        1 => format!("({ANY_PART})?{name}"),
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TableName;
    use crate::mining::table_filter::TableFilter;

    fn parts(url: &str) -> Result<String, String> {
        let keys = Url.settings(url, &|_| Some("from-env".to_owned()))?.connection;
        let parts = [USER, PASSWORD, HOST, PORT, SERVICE, SID, PDBS].map(|key| keys.get(key));
        Ok(parts.map(|part| part.map_or("", String::as_str)).join("|"))
    }

    #[test]
    fn urls_of_drivers_are_read() {
        for (url, expected) in [
            ("oracle://c##cdc@db/ORCL?pdb=PDB1", "c##cdc|from-env|db|1521|ORCL||PDB1"),
            ("oracle://u:p@db:15/?service_name=S", "u|p|db|15|S||"),
            ("jdbc:oracle:thin:u/p@%:/@//db:15/S", "u|p@%:/|db|15|S||"),
            ("jdbc:oracle:thin:@db:15:XE?user=u", "u|from-env|db|15||XE|"),
        ] {
            assert_eq!(parts(url).as_deref(), Ok(expected), "{url}");
        }
        for bad in
            ["oracle://u:hush@db", "oracle://u:hush@db/S?ssl=1", "jdbc:oracle:thin:u/hush@(A=)"]
        {
            assert!(!parts(bad).unwrap_err().contains("hush"), "{bad}");
        }
    }

    #[test]
    fn a_table_may_lack_its_pdb_and_owner() {
        let selects = |table: &str, pdb: Option<&str>| {
            let name =
                TableName { pdb: pdb.map(str::to_owned), owner: "HR".into(), table: "EMP".into() };
            TableFilter::new(&[table_pattern(table)], &[], false).unwrap().captures(&name)
        };
        for table in ["emp", "hr.emp", "HR.*"] {
            assert!(selects(table, None) && selects(table, Some("PDB1")), "{table}");
        }
        assert!(!selects("mp", None) && !selects("r.emp", None) && !selects("x.hr.emp", Some("P")));
    }
}
