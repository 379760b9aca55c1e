//! An `iceberg:` target of `highwater replicate` and `highwater verify`, and this command's own access to it.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connector::{ConnectorError, qualified_name};
use highwater_database::Fields;
use highwater_iceberg::{CommittedState, InspectedColumn, InspectedTable, Inspector, TargetUrl};
use highwater_verify::{Cause, Error, StreamedColumn, StreamedTarget, TableName};
use serde_json::{Map, Value};
use tokio::task::block_in_place;

use super::capture::variable;
use crate::error::CliError;
use crate::output::plain;

const SCHEME: &str = "iceberg:";
pub(super) const WAREHOUSE: &str = "iceberg.warehouse";
pub(super) const CATALOG_URI: &str = "iceberg.catalog.uri";
pub(super) const CATALOG_PREFIX: &str = "iceberg.catalog.prefix";
pub(super) const S3_ENDPOINT: &str = "iceberg.s3.endpoint";
pub(super) const NAMESPACE: &str = "iceberg.namespace";
pub(super) const UNFIT_VALUES: &str = "iceberg.unfit.values";

/// The sink settings that identify its target.
pub(super) const PLACE_KEYS: [&str; 4] = [WAREHOUSE, CATALOG_URI, CATALOG_PREFIX, S3_ENDPOINT];

pub(super) fn is_iceberg(url: &str) -> bool {
    url.starts_with(SCHEME)
}

pub(super) fn qualified(table: &TableName) -> String {
    qualified_name(&table.schema, &table.table)
}

pub(super) fn is_history(sink: &Value) -> bool {
    plain(&sink["write.mode"]).trim().eq_ignore_ascii_case("history")
}

/// A folder, an S3 prefix or a REST catalog, as given on the command line.
pub(super) struct LakeTarget {
    /// The URL, with the absolute path of a folder. It holds no secrets.
    pub(super) text: String,
    pub(super) url: TargetUrl,
}

impl LakeTarget {
    /// Parses an `iceberg:` URL. Returns `None` for any other scheme.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, CliError> {
        if !is_iceberg(text) {
            return Ok(None);
        }
        let url = TargetUrl::parse(text).map_err(|cause| {
            CliError::usage(format!("the target URL cannot be used: {cause}")).remedy(
                "write it as iceberg:FOLDER, iceberg:s3://BUCKET/PREFIX or iceberg:https://CATALOG?warehouse=NAME",
            )
        })?;
        let text = match url.folders.first().filter(|_| url.urls.is_empty()) {
            Some(folder) => format!("{SCHEME}{}", folder.display()),
            None => text.to_owned(),
        };
        Ok(Some(Self { text, url }))
    }

    /// Returns true if a sink's configuration names this target.
    pub(super) fn is_target_of(&self, sink: &Value) -> bool {
        PLACE_KEYS.iter().all(|key| {
            let own = self.url.settings.get(*key).map_or("", String::as_str);
            sink[key].as_str().unwrap_or_default().trim_end_matches('/')
                == own.trim_end_matches('/')
        })
    }

    /// Opens the target for reading. `sink` is the sink's configuration, and `given` are the settings
    /// of `--sink-set`. Secrets come only from those and from the environment.
    pub(super) fn open(
        &self,
        sink: &Value,
        given: &Map<String, Value>,
    ) -> Result<LakeReader, Error> {
        // Only the server can resolve a reference to a secret.
        let is_usable = |(key, value): &(String, String)| key == NAMESPACE || !value.contains("${");
        let text = |(key, value): (&String, &Value)| (key.clone(), plain(value));
        let mut settings: BTreeMap<_, _> =
            sink.as_object().into_iter().flatten().map(text).filter(is_usable).collect();
        for secret in self.url.environment() {
            settings.remove(secret.key);
            settings.extend(variable(secret.variable).map(|value| (secret.key.to_owned(), value)));
        }
        settings.extend(given.iter().map(text).filter(is_usable));
        settings.extend(self.url.settings.clone());
        block_in_place(|| Inspector::open(&self.url, &settings)).map(LakeReader).map_err(unreadable)
    }
}

/// A read-only connection to the target. Tables are named by their qualified names in the source.
pub(super) struct LakeReader(Inspector);

impl LakeReader {
    pub(super) fn copy_name(&self, source: &str) -> TableName {
        let [schema, table] = self.0.copy_name(source);
        TableName { schema, table }
    }

    pub(super) fn table(&self, source: &str) -> Result<Option<InspectedTable>, Error> {
        block_in_place(|| self.0.table(source)).map_err(unreadable)
    }

    pub(super) const fn commit_interval(&self) -> Duration {
        self.0.commit_interval()
    }

    pub(super) fn state(&self) -> Result<CommittedState, Error> {
        block_in_place(|| self.0.state()).map_err(unreadable)
    }
}

impl StreamedTarget for LakeReader {
    fn name_of(&self, source: &TableName) -> TableName {
        self.copy_name(&qualified(source))
    }

    fn columns(&self, source: &TableName) -> Result<Option<Vec<StreamedColumn>>, Error> {
        let column = |InspectedColumn { name, type_name }| StreamedColumn { name, type_name };
        Ok(self
            .table(&qualified(source))?
            .map(|table| table.columns.into_iter().map(column).collect()))
    }

    fn scan(
        &self,
        source: &TableName,
        columns: &[&str],
        take: &mut dyn FnMut(Fields),
    ) -> Result<(), Error> {
        block_in_place(|| self.0.scan(&qualified(source), columns, take)).map_err(unreadable)
    }
}

fn unreadable(error: ConnectorError) -> Error {
    let cause = match error.code {
        "ICEBERG_UNAVAILABLE" => Cause::Connection,
        "ICEBERG_REJECTED" => Cause::Denied,
        _ => Cause::Statement,
    };
    Error { cause, code: error.code, what: format!("target: {}", error.what) }
}
