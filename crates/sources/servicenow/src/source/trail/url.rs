//! Builds the configuration of a trail from a URL.

use std::collections::BTreeMap;
use std::net::IpAddr;

use highwater_connector::{
    FindingCause, SnapshotGap, SourceKind, UrlForm, UrlSettings, wildcard_pattern,
};
use highwater_database::DatabaseUrl;

use super::scan::{is_listable, with_ids};
use super::settings::{HOST, INSTANCE, JOURNAL_TABLES, OMITTED_TYPES, PORT, SCHEMA, TABLES, TLS};
use crate::keys::{PASSWORD, USERNAME};

const PASSWORD_VARIABLE: &str = "SERVICENOW_PASSWORD";

/// The URL syntax of this source.
pub(super) struct Url;

impl SourceKind for Url {
    fn freshness_interval(
        &self,
        config: &highwater_connector::Config,
    ) -> Option<std::time::Duration> {
        // A barrier costs requests for each table, which count against the instance's quota.
        let reads_changes = config.text("snapshot.mode") != "initial_only";
        reads_changes.then_some(std::time::Duration::from_mins(5))
    }

    fn product(&self) -> &'static str {
        "ServiceNow"
    }

    fn cause_of(&self, code: &str) -> Option<FindingCause> {
        match code {
            "SNOW_LOGIN_REFUSED" => Some(FindingCause::LoginRefused),
            "SNOW_TABLES" => Some(FindingCause::TableUnusable),
            _ => None,
        }
    }

    fn snapshot_gap(&self) -> Option<SnapshotGap> {
        Some(SnapshotGap::HiddenRows)
    }

    fn is_comparable(&self) -> bool {
        true
    }

    fn lists_columns(&self) -> bool {
        true
    }

    fn needs_table_names(&self) -> bool {
        true
    }

    fn key_condition(&self, keys: &[Vec<String>]) -> Option<String> {
        let ids = keys.concat();
        ids.iter().all(|id| is_listable(id)).then(|| with_ids(&ids))
    }

    fn repair_condition(&self) -> Option<&'static str> {
        Some("sys_idISNOTEMPTY")
    }
}

impl UrlForm for Url {
    fn kind(&self) -> &dyn SourceKind {
        self
    }

    fn schemes(&self) -> &'static [&'static str] {
        &["servicenow"]
    }

    fn syntax(&self) -> &'static str {
        "servicenow://USER@INSTANCE.service-now.com"
    }

    fn password_variable(&self) -> &'static str {
        PASSWORD_VARIABLE
    }

    fn database_key(&self) -> &'static str {
        INSTANCE
    }

    fn key(&self, common: &'static str) -> &'static str {
        match common {
            "database.user" => USERNAME,
            "database.password" => PASSWORD,
            _ => common,
        }
    }

    fn settings(
        &self,
        url: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<UrlSettings, String> {
        let url = DatabaseUrl::parse(url)?;
        let host = url.host.trim_matches(['[', ']']).to_ascii_lowercase();
        if host.is_empty() {
            return Err("it has no host".to_owned());
        }

        let address = host.parse::<IpAddr>().ok();
        // Only a simulator or a local proxy listens there, and the password stays on this machine.
        let mut has_tls = host != "localhost" && !address.is_some_and(|it| it.is_loopback());
        for (name, value) in &url.parameters {
            has_tls = match (&*name.to_ascii_lowercase(), &*value.to_ascii_lowercase()) {
                ("sslmode", "disable") | ("ssl" | "tls", "false") => false,
                ("sslmode", "require" | "verify-full") | ("ssl" | "tls", "true") => true,
                ("sslmode" | "ssl" | "tls", _) => {
                    return Err("it must have sslmode=verify-full or sslmode=disable".to_owned());
                }
                _ => return Err(format!("it has {}; use sslmode", url.unknown(name))),
            };
        }

        let label = host.split('.').next().filter(|_| address.is_none() && host != "localhost");
        let database = match &*url.database {
            "" => label.unwrap_or("servicenow"),
            name if name.contains(['/', '.']) => {
                return Err("it has a path; give only the instance's host".to_owned());
            }
            name => name,
        };
        let default_port = if has_tls { "443" } else { "80" };
        let variable = environment(PASSWORD_VARIABLE).unwrap_or_default();
        let keys = [
            (HOST, &*host),
            (PORT, if url.port.is_empty() { default_port } else { &url.port }),
            (INSTANCE, database),
            (TLS, if has_tls { "verify-full" } else { "disable" }),
            (USERNAME, &url.user),
            (PASSWORD, if url.password.is_empty() { &variable } else { &url.password }),
        ];
        let given = keys.into_iter().filter(|(_, value)| !value.is_empty());
        Ok(UrlSettings {
            connection: given.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
            database: database.to_owned(),
            has_several_databases: false,
        })
    }

    fn table_settings(&self, _database: &str, tables: &[String]) -> BTreeMap<String, String> {
        let pattern = |table: &String| {
            let table = table.trim().to_ascii_lowercase();
            let schema = if table.contains('.') { String::new() } else { format!(r"{SCHEMA}\.") };
            schema + &wildcard_pattern(&table)
        };
        [(TABLES.to_owned(), tables.iter().map(pattern).collect::<Vec<_>>().join(","))].into()
    }

    fn defaults(&self, _connector: &str) -> BTreeMap<String, String> {
        let defaults = [(OMITTED_TYPES, "password,password2"), (JOURNAL_TABLES, "captured")];
        defaults.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    fn retention_note(&self) -> &'static str {
        "The next run delivers the latest version of each row that has changed meanwhile."
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(url: &str) -> Result<String, String> {
        let keys = Url.settings(url, &|_| Some("from-env".to_owned()))?.connection;
        Ok([HOST, PORT, INSTANCE, TLS, PASSWORD].map(|key| &*keys[key]).join(" "))
    }

    #[test]
    fn only_a_loopback_address_has_no_tls_by_default() {
        for (url, expected) in [
            ("u@Acme.service-now.com", "acme.service-now.com 443 acme verify-full from-env"),
            ("u:pw@127.0.0.1:8080/", "127.0.0.1 8080 servicenow disable pw"),
            ("u@[::1]:1/itsm?sslmode=require", "::1 1 itsm verify-full from-env"),
            ("u@localhost.example", "localhost.example 443 localhost verify-full from-env"),
            ("u@proxy?sslmode=disable", "proxy 80 proxy disable from-env"),
        ] {
            assert_eq!(parts(&format!("servicenow://{url}")).unwrap(), expected);
        }
        for wrong in ["u:secret@h?sslmode=prefer", "u:secret@h?a=b", "u:secret@h/nav_to.do"] {
            assert!(!parts(&format!("servicenow://{wrong}")).unwrap_err().contains("secret"));
        }
    }
}
