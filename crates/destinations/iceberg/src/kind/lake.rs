//! The location of an `iceberg:` target, and the operator's own access to it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{AllowedPaths, ConnectorError};
use highwater_database::Fields;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::{ALLOWED_PATHS, Host};
use highwater_pipeline_traits::kind::{Defect, Inventory, Settings};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::qualified;
use highwater_pipeline_traits::text::plain;
use highwater_verify::{Cause, Error, StreamedColumn, StreamedTarget, TableName};
use serde_json::{Map, Value};
use tokio::task::block_in_place;

use crate::{Allowed, CommittedState, InspectedColumn, InspectedTable, Inspector, TargetUrl};

pub(super) const SCHEME: &str = "iceberg:";
pub(super) const WAREHOUSE: &str = "iceberg.warehouse";
pub(super) const CATALOG_URI: &str = "iceberg.catalog.uri";
pub(super) const CATALOG_PREFIX: &str = "iceberg.catalog.prefix";
pub(super) const S3_ENDPOINT: &str = "iceberg.s3.endpoint";
pub(super) const NAMESPACE: &str = "iceberg.namespace";
pub(super) const UNFIT_VALUES: &str = "iceberg.unfit.values";

/// The sink settings that identify its target.
pub(super) const PLACE_KEYS: [&str; 4] = [WAREHOUSE, CATALOG_URI, CATALOG_PREFIX, S3_ENDPOINT];

/// A folder, an S3 prefix or a REST catalog, as given on the command line.
#[derive(Clone)]
pub(super) struct LakeTarget {
    /// The URL, with the absolute path of a folder. It holds no secrets.
    pub(super) text: String,
    pub(super) url: TargetUrl,
    /// The server's allow-lists, if the target is that of a stored sink.
    allowed: Option<Allowed>,
}

pub(super) fn allowed_by(host: &Host) -> Allowed {
    let check_url = Arc::clone(&host.check_url);
    Allowed::new(host.allowed_paths.clone(), move |url| check_url(url.as_str()))
}

impl LakeTarget {
    /// Parses an `iceberg:` URL.
    pub(super) fn parse(text: &str) -> Result<Self, CommandError> {
        let url = TargetUrl::parse(text).map_err(|cause| {
            CommandError::usage(format!("the target URL cannot be used: {cause}")).remedy(
                "write it as iceberg:FOLDER, iceberg:s3://BUCKET/PREFIX or iceberg:https://CATALOG?warehouse=NAME",
            )
        })?;
        let text = match url.folders.first().filter(|_| url.urls.is_empty()) {
            Some(folder) => format!("{SCHEME}{}", folder.display()),
            None => text.to_owned(),
        };
        Ok(Self { text, url, allowed: None })
    }

    /// Returns the sink's Iceberg target. It may use only the folders and servers that the sink may.
    pub(super) fn of_sink(sink: &str, resolved: &Settings, host: &Host) -> Self {
        let mut settings = resolved.clone();
        settings.insert("name".to_owned(), sink.to_owned());
        let url = TargetUrl { settings, ..TargetUrl::default() };
        Self { text: String::new(), url, allowed: Some(allowed_by(host)) }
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
        operator: &dyn Operator,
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
            settings.extend(
                operator.variable(secret.variable).map(|value| (secret.key.to_owned(), value)),
            );
        }

        settings.extend(given.iter().map(text).filter(is_usable));
        settings.extend(self.url.settings.clone());
        let open = || match &self.allowed {
            Some(allowed) => Inspector::open_within(allowed, &settings),
            None if operator.is_local() => Inspector::open(&self.url, &settings),
            // The server has validated these folders, and must read no others for a request.
            None => {
                let given = TargetUrl { settings: settings.clone(), ..self.url.clone() };
                // An allowed folder must exist, and the sink creates its own only later.
                let existing = given.all_folders().filter_map(|folder| {
                    folder.ancestors().find(|path| path.is_dir()).map(Path::to_owned)
                });
                let paths = AllowedPaths::new(ALLOWED_PATHS, existing);
                Inspector::open_within(&self.url.allowed(paths), &settings)
            }
        };
        block_in_place(open).map(LakeReader).map_err(unreadable)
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

    /// Returns true if the sink has created a table for `source`, under its present name.
    pub(super) fn has_copy(&self, source: &str) -> Result<bool, Error> {
        block_in_place(|| self.0.has_copy(source)).map_err(unreadable)
    }

    pub(super) fn pass_of_other_trail(
        &self,
        trail_id: Option<&str>,
    ) -> Result<Option<String>, Error> {
        block_in_place(|| self.0.pass_of_other_trail(trail_id)).map_err(unreadable)
    }

    pub(super) fn has_ledger(&self) -> Result<bool, Error> {
        block_in_place(|| self.0.has_ledger()).map_err(unreadable)
    }

    pub(super) const fn commit_interval(&self) -> Duration {
        self.0.commit_interval()
    }

    pub(super) fn pending_tables(&self) -> Result<Vec<String>, Error> {
        block_in_place(|| self.0.pending_tables()).map_err(unreadable)
    }

    pub(super) fn state(&self) -> Result<CommittedState, Error> {
        block_in_place(|| self.0.state()).map_err(unreadable)
    }
}

impl Inventory for LakeReader {
    fn next_offset(&self) -> Result<u64, CommandError> {
        Ok(self.state()?.next_offset)
    }

    fn omissions(&self) -> Result<Vec<String>, CommandError> {
        Ok(block_in_place(|| self.0.omissions()).map_err(unreadable)?)
    }

    fn defects(&self) -> Result<BTreeMap<String, Defect>, CommandError> {
        let mut defects = BTreeMap::new();
        let with_kept_rows =
            block_in_place(|| self.0.tables_with_kept_rows()).map_err(unreadable)?;
        for (source, recorded) in self.state()?.tables {
            let defect = match self.table(&source)? {
                Some(_) if with_kept_rows.contains(&source) => Some(Defect::KeptRows),
                Some(_) => recorded.map(Defect::Recorded),
                None => Some(Defect::Missing),
            };
            defects.extend(defect.map(|defect| (source, defect)));
        }
        Ok(defects)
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
