//! The destination's part in `highwater replicate`, `highwater verify` and the console.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_connector::{Column, SinkConnector};
use highwater_control::error::CommandError;
use highwater_control::host::{Host, Permission};
use highwater_control::kind::{
    Defect, Field, Form, Inventory, Location, Place, Settings, Target, TargetKind, Verifier,
    literal_setting, setting,
};
use highwater_control::operator::Operator;
use highwater_control::selection::qualified;
use highwater_verify::{Cause, Error, StreamedColumn, StreamedTarget, TableName};

use crate::connector::{CLASS, FOLDER, JsonSink};
use crate::file::{self, FILE_NAME};
use crate::table::{Row, Table};

type Result<T, E = CommandError> = std::result::Result<T, E>;

/// The kind of the targets whose URLs begin with `json:`.
pub struct JsonKind;

impl TargetKind for JsonKind {
    fn name(&self) -> &'static str {
        "json"
    }

    fn scheme(&self) -> &'static str {
        "json:"
    }

    fn form(&self) -> Form {
        let choice = Field::new("JSON", "Small tables are kept current in one file.");
        let url = Field::new("Folder", "An existing folder in `worker.allowed_paths`.");
        Form::new(self.name(), choice).with_url(url, "json:/FOLDER")
    }

    fn has_class(&self, class: &str) -> bool {
        class == CLASS
    }

    fn connector(&self, host: &Host) -> Option<Arc<dyn SinkConnector>> {
        Some(Arc::new(JsonSink::new(host.allowed_paths.clone())))
    }

    fn target(&self, url: &str, operator: &dyn Operator) -> Result<Box<dyn Target>> {
        let given = url.strip_prefix(self.scheme()).unwrap_or(url);
        // A request must not learn which folders the server has.
        if given.is_empty() || operator.is_local() && !Path::new(given).is_dir() {
            let error = CommandError::usage(format!("{given:?} is not a folder"));
            return Err(error.remedy("create the folder, and write the target as json:FOLDER"));
        }
        // The server has another working folder than the command.
        let folder = std::path::absolute(given)?;
        let url = format!("{}{}", self.scheme(), folder.display());
        let location = Location::new(url, CLASS, CommittedFile(folder.join(FILE_NAME)))
            .with_setting(FOLDER, folder.display())
            .with_permission(Permission::Folder(folder));
        Ok(Box::new(location))
    }

    fn stored_verifier(&self, _: &str, sink: &Settings, host: &Host) -> Result<Box<dyn Verifier>> {
        let path = Path::new(setting(sink, FOLDER)).join(FILE_NAME);
        Ok(Box::new(CommittedFile(host.allowed_paths.resolve(&path)?)))
    }

    fn place(&self, shown: &Settings) -> Place {
        Place::new("JSON file", literal_setting(shown, FOLDER))
    }
}

/// Reads the file again for each call, because the sink may have committed since.
#[derive(Clone)]
struct CommittedFile(PathBuf);

impl CommittedFile {
    fn table(&self, name: &TableName) -> Result<Option<Table>, Error> {
        Ok(file::read(&self.0).map_err(unreadable)?.tables.remove(&qualified(name)))
    }
}

fn unreadable(cause: impl ToString) -> Error {
    Error { cause: Cause::Statement, code: "JSON_UNREADABLE", what: cause.to_string() }
}

impl Inventory for CommittedFile {
    fn next_offset(&self) -> Result<u64> {
        Ok(file::read(&self.0)?.checkpoint.next_offset.map_or(0, i64::unsigned_abs))
    }

    fn defects(&self) -> Result<BTreeMap<String, Defect>> {
        // The sink stops instead of leaving a table incomplete.
        Ok(BTreeMap::new())
    }
}

impl StreamedTarget for CommittedFile {
    fn name_of(&self, source: &TableName) -> TableName {
        source.clone()
    }

    fn columns(&self, source: &TableName) -> Result<Option<Vec<StreamedColumn>>, Error> {
        let as_text = |Column { name, .. }| StreamedColumn { name, type_name: "text" };
        Ok(self.table(source)?.map(|table| table.columns.into_iter().map(as_text).collect()))
    }

    fn scan(
        &self,
        source: &TableName,
        names: &[&str],
        take: &mut dyn FnMut(Row),
    ) -> Result<(), Error> {
        let table = self.table(source)?.ok_or_else(|| unreadable("the table is missing"))?;
        let position = |name: &&str| table.columns.iter().position(|column| column.name == *name);
        for row in table.rows.values() {
            let values = names.iter().map(|name| row.get(position(name)?).cloned());
            take(values.collect::<Option<_>>().ok_or_else(|| unreadable("a column is missing"))?);
        }
        Ok(())
    }
}
