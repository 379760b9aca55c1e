//! Describes a sink's target without its secrets. No I/O.
//!
//! Only masked settings are read, and only the host and port of a URL are shown, because its login,
//! path and query can hold tokens.

use std::collections::BTreeMap;

use axum::http::Uri;
use highwater_database::{DatabaseUrl, Engine};
use serde::Serialize;

use super::names::{snow_table, target_settings};

pub(super) type Settings = BTreeMap<String, String>;

/// Returns a setting's value, or an empty string if it is not set.
pub(super) fn setting<'a>(settings: &'a Settings, key: &str) -> &'a str {
    settings.get(key).map_or("", |value| value.trim())
}

/// The kinds of target.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SinkKind {
    Sql,
    Iceberg,
    Webhook,
    File,
    ServiceNow,
    Other,
}

impl SinkKind {
    /// Returns the kind of a sink, given the canonical name of its class.
    pub(crate) fn of(class: &str) -> Self {
        match class.rsplit('.').next().unwrap_or_default() {
            "SqlSinkConnector" | "JdbcSinkConnector" => Self::Sql,
            "IcebergSinkConnector" => Self::Iceberg,
            "HttpSinkConnector" => Self::Webhook,
            "FileStreamSinkConnector" => Self::File,
            "ServiceNowSinkConnector" => Self::ServiceNow,
            _ => Self::Other,
        }
    }

    /// Returns true if the sink keeps a copy of each table of a trail.
    pub(crate) const fn replicates(self) -> bool {
        matches!(self, Self::Sql | Self::Iceberg)
    }
}

/// A target's address. Parts that do not apply are omitted.
#[derive(PartialEq, Eq, Debug, Default, Serialize)]
pub(super) struct Place {
    system: &'static str,
    /// `None` if the address comes from a reference to a secret.
    address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warehouse: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    table: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
}

/// Describes the target of a sink whose masked settings are `shown`.
pub(super) fn describe(kind: SinkKind, shown: &Settings) -> Place {
    let given = |key| {
        let value = setting(shown, key);
        (!value.is_empty() && !value.contains("${")).then(|| value.to_owned())
    };
    let at = |system, address| Place { system, address, ..Place::default() };
    let origin_of = |key| origin(setting(shown, key));
    match kind {
        SinkKind::Sql => Place { mode: given("write.mode"), ..database(shown) },
        SinkKind::Iceberg => {
            let (warehouse, mode) = (given("iceberg.warehouse"), given("write.mode"));
            match setting(shown, "iceberg.catalog.uri") {
                "" => Place { mode, ..at("Iceberg", warehouse) },
                catalog => Place { warehouse, mode, ..at("Iceberg REST catalog", origin(catalog)) },
            }
        }
        SinkKind::Webhook => at("Webhook", origin_of("http.url")),
        SinkKind::File => at("File", given("file")),
        SinkKind::ServiceNow => {
            Place { table: snow_table(shown, ""), ..at("ServiceNow", origin_of("snow.url")) }
        }
        SinkKind::Other => at("Unknown", None),
    }
}

fn database(shown: &Settings) -> Place {
    // The mask of a password can cover the user, and a reference can stand for the login.
    let login = [("connection.username", "user"), ("connection.password", "")];
    let mut anonymous = shown.clone();
    anonymous.extend(login.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let url = DatabaseUrl::parse(setting(shown, "connection.url"));
    let is_literal = url.is_ok_and(|url| !(url.host + &url.port + &url.database).contains("${"));
    let Some(target) = target_settings(&anonymous).ok().filter(|_| is_literal) else {
        return Place { system: "Database", ..Place::default() };
    };
    Place {
        system: match target.engine {
            Engine::Postgres => "PostgreSQL",
            Engine::MySql => "MySQL or MariaDB",
        },
        address: Some(match target.part("hostname") {
            host if host.contains(':') => format!("[{host}]:{}", target.part("port")),
            host => format!("{host}:{}", target.part("port")),
        }),
        schema: target.schemas.as_ref().and_then(|schemas| schemas.names().into_iter().next()),
        database: Some(target.database),
        ..Place::default()
    }
}

/// Returns the scheme, host and port of a URL.
fn origin(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let authority = rest.split(['/', '?', '#', '\\']).next()?;
    let host = authority.rsplit('@').next()?;
    let origin = format!("{scheme}://{host}");
    (!origin.contains("${") && origin.parse::<Uri>().is_ok()).then_some(origin)
}

#[cfg(test)]
pub(super) fn settings(pairs: &[(&str, &str)]) -> Settings {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_origin_of_a_webhook_is_shown() {
        for (url, expected) in [
            (
                "https://token@hooks.example:8443/T0/s3cret?key=s3cret",
                Some("https://hooks.example:8443"),
            ),
            ("http://[::1]:80?s3cret", Some("http://[::1]:80")),
            ("https://hooks.example/${file:/run/path}", Some("https://hooks.example")),
            ("https://${env:HOST}/a", None),
            ("${file:/run/url}", None),
        ] {
            let place = describe(SinkKind::Webhook, &settings(&[("http.url", url)]));
            assert_eq!(place.address.as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn a_database_is_shown_without_its_login_and_parameters() {
        let url = "postgres://app:********@db/copy?schema=sales&sslmode=require";
        let place = describe(SinkKind::Sql, &settings(&[("connection.url", url)]));
        let parts = [place.address, place.database, place.schema].map(Option::unwrap);
        assert_eq!(parts, ["db:5432", "copy", "sales"]);
        let hidden = describe(SinkKind::Sql, &settings(&[("connection.url", "${env:URL}")]));
        assert_eq!(hidden, Place { system: "Database", ..Place::default() });
    }
}
