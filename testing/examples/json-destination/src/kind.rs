//! The destination's part in `highwater replicate`, `highwater verify` and the console.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_connector::SinkConnector;
use highwater_keyed_sink::keyed::{KeyedCopies, KeyedReader, Table};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::{Host, Permission};
use highwater_pipeline_traits::kind::{
    Field, Form, Location, Place, Settings, Target, TargetKind, Verifier, literal_setting, setting,
};
use highwater_pipeline_traits::operator::Operator;

use crate::connector::{CLASS, FOLDER, JsonSink};
use crate::file::{self, FILE_NAME};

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
        let copies = KeyedCopies::new(CommittedFile(folder.join(FILE_NAME)));
        let location = Location::new(url, CLASS, copies)
            .with_setting(FOLDER, folder.display())
            .with_permission(Permission::Folder(folder));
        Ok(Box::new(location))
    }

    fn stored_verifier(&self, _: &str, sink: &Settings, host: &Host) -> Result<Box<dyn Verifier>> {
        let path = Path::new(setting(sink, FOLDER)).join(FILE_NAME);
        Ok(Box::new(KeyedCopies::new(CommittedFile(host.allowed_paths.resolve(&path)?))))
    }

    fn place(&self, shown: &Settings) -> Place {
        Place::new("JSON file", literal_setting(shown, FOLDER))
    }
}

/// Reads the file again for each call, because the sink may have committed since.
#[derive(Clone)]
struct CommittedFile(PathBuf);

impl KeyedReader for CommittedFile {
    const UNREADABLE: &'static str = "JSON_UNREADABLE";

    fn state(&self) -> Result<Option<String>, String> {
        Ok(file::read(&self.0).map_err(|error| error.to_string())?.state)
    }

    fn scan(&self, table: &Table, take: &mut dyn FnMut(&str)) -> Result<(), String> {
        let mut contents = file::read(&self.0).map_err(|error| error.to_string())?;
        for document in
            contents.tables.remove(&table.address.container).unwrap_or_default().rows.values()
        {
            take(document.get());
        }
        Ok(())
    }
}
