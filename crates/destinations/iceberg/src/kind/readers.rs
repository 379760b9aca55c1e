//! The lines that open an Iceberg table in DuckDB and in Python. They never contain a secret.

use highwater_verify::TableName;
use serde_json::{Map, Value, json};

use super::lake::{CATALOG_PREFIX, CATALOG_URI, S3_ENDPOINT, WAREHOUSE};
use crate::TargetUrl;

const REGION: &str = "iceberg.s3.region";
const SIGV4_SERVICE: &str = "iceberg.catalog.sigv4.service";

/// Returns each reader's name and line.
pub(super) fn lines(url: &TargetUrl, table: &TableName) -> Vec<(&'static str, String)> {
    let mut lines = vec![("DuckDB", duckdb(url, table)), ("Python", python(url, table))];
    if !url.urls.is_empty() {
        lines.push(("", "Give each reader its own credentials.".to_owned()));
    }
    lines
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn duckdb(url: &TargetUrl, table: &TableName) -> String {
    let setting = |key: &str| url.settings.get(key).map_or("", String::as_str);
    let mut statements = Vec::new();
    if let Some((scheme, host)) = setting(S3_ENDPOINT).trim_end_matches('/').split_once("://") {
        statements.push(format!("SET s3_endpoint = {};", literal(host)));
        statements
            .push(format!("SET s3_url_style = 'path'; SET s3_use_ssl = {};", scheme == "https"));
    }

    statements.extend(
        url.settings.get(REGION).map(|region| format!("SET s3_region = {};", literal(region))),
    );
    statements.push(match url.table_location(&table.schema, &table.table) {
        Some(location) => format!("FROM iceberg_scan({});", literal(&location)),
        None => {
            let [warehouse, uri] = [WAREHOUSE, CATALOG_URI].map(|key| literal(setting(key)));
            let [namespace, name] = [&table.schema, &table.table].map(|name| TargetUrl::stored_name(name));
            let login = if setting(SIGV4_SERVICE).is_empty() { "" } else { ", AUTHORIZATION_TYPE 'sigv4'" };
            format!("ATTACH {warehouse} AS lake (TYPE iceberg, ENDPOINT {uri}{login}); FROM lake.\"{namespace}\".\"{name}\";")
        }
    });
    statements.join(" ")
}

/// Returns the line for PyIceberg. It uses JSON's strings and objects, which are also valid in Python.
fn python(url: &TargetUrl, table: &TableName) -> String {
    let location = url.table_location(&table.schema, &table.table);
    let mut names = vec![("s3.endpoint", S3_ENDPOINT), ("s3.region", REGION)];
    let mut properties = Map::new();
    if location.is_none() {
        names.extend([("uri", CATALOG_URI), ("prefix", CATALOG_PREFIX), ("warehouse", WAREHOUSE)]);
    }
    if url.settings.contains_key(SIGV4_SERVICE) {
        names.extend([("rest.signing-name", SIGV4_SERVICE), ("rest.signing-region", REGION)]);
        properties.insert("rest.sigv4-enabled".to_owned(), "true".into());
    }
    if url.settings.contains_key(S3_ENDPOINT) {
        // Without a region, PyIceberg asks Amazon for the bucket's.
        properties.insert("s3.region".to_owned(), "us-east-1".into());
    }

    for (name, key) in names {
        properties.extend(url.settings.get(key).map(|value| (name.to_owned(), json!(value))));
    }

    let opened = match location {
        Some(location) => {
            let properties_argument = if properties.is_empty() {
                String::new()
            } else {
                format!(", {}", Value::from(properties))
            };
            format!(
                "from pyiceberg.table import StaticTable; StaticTable.from_metadata({}{properties_argument})",
                json!(location)
            )
        }
        None => {
            let [namespace, name] =
                [&table.schema, &table.table].map(|name| TargetUrl::stored_name(name));
            let catalog = format!("load_catalog(\"lake\", **{})", Value::from(properties));
            format!(
                "from pyiceberg.catalog import load_catalog; {catalog}.load_table(\"{namespace}.{name}\")"
            )
        }
    };
    opened + ".scan().to_arrow()"
}
