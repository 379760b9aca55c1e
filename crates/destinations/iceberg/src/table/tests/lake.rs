//! A table behind a catalog that fails on request, and a stand-in for another engine.

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_connector::ConnectorError;
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::catalog::{Catalog, Commit, LoadedTable, TableName, in_folder};
use crate::data::{DataWriter, Row, Value};
use crate::error::{Error, Result};
use crate::format::*;
use crate::storage::Storage;
use crate::table::{TableOptions, TableWriter, scan};

/// The fate of one commit request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    None,
    RequestLost,
    AnswerLost,
    /// The request arrives just before the next one.
    Delayed,
    CompactedBefore,
    AnswerLostThenCompacted,
    CrashBefore,
    CrashAfter,
}

struct Request {
    base: LoadedTable,
    requirements: Vec<Requirement>,
    updates: Vec<Update>,
}

pub(super) struct Lake {
    pub(super) folder: TempDir,
    catalog: Arc<dyn Catalog>,
    name: TableName,
    pub(super) faults: Mutex<VecDeque<Fault>>,
    delayed: Mutex<Option<Request>>,
}

pub(super) fn schema(kinds: &[Type], key: &[i32]) -> Schema {
    let fields = (1..)
        .zip(kinds)
        .map(|(id, kind)| Field::new(id, format!("c{id}"), kind.clone(), key.contains(&id)));
    Schema { schema_id: 0, fields: fields.collect(), identifier_field_ids: key.to_vec() }
}

pub(super) fn row(id: i64, text: &str) -> Row {
    vec![Value::Integer(id), text.into()]
}

pub(super) fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by_cached_key(|row| format!("{row:?}"));
    rows
}

pub(super) fn commit(writer: &mut TableWriter) {
    writer.commit(Properties::new()).unwrap();
}

pub(super) fn code<T>(result: Result<T>) -> &'static str {
    ConnectorError::from(result.err().unwrap()).code
}

impl Lake {
    pub(super) fn new(schema: &Schema) -> Arc<Self> {
        Self::designed(schema, &Design::default())
    }

    pub(super) fn designed(schema: &Schema, design: &Design) -> Arc<Self> {
        let folder = TempDir::new().unwrap();
        let catalog = in_folder(folder.path());
        let name = TableName::new("shop", "orders");
        catalog.create(&name, schema, design, &Properties::new()).unwrap();
        Arc::new(Self {
            folder,
            catalog,
            name,
            faults: Mutex::default(),
            delayed: Mutex::default(),
        })
    }

    /// Creates a table for the rows of [`row`].
    pub(super) fn with_key(key: &[i32]) -> Arc<Self> {
        Self::new(&schema(&[Type::Long, Type::String], key))
    }

    pub(super) fn table(&self) -> LoadedTable {
        self.catalog.load_existing(&self.name).unwrap()
    }

    pub(super) fn options(&self) -> TableOptions {
        let index_folder = Some(self.folder.path().join("indexes"));
        TableOptions { index_folder, ..TableOptions::new(self.folder.path().into()) }
    }

    pub(super) fn keeping(&self, snapshots: usize) -> TableOptions {
        let mut options = self.options();
        options.retention.max_count = Some(snapshots);
        options
    }

    pub(super) fn open(self: &Arc<Self>, options: TableOptions) -> Result<TableWriter> {
        TableWriter::open(self.clone(), self.table(), options)
    }

    /// Opens a writer and commits some rows.
    pub(super) fn write(self: &Arc<Self>, rows: impl IntoIterator<Item = Row>) -> TableWriter {
        let mut writer = self.open(self.options()).unwrap();
        rows.into_iter().for_each(|row| writer.insert(row).unwrap());
        commit(&mut writer);
        writer
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        sorted(scan(self.storage(), &self.table().metadata).unwrap().map(Result::unwrap).collect())
    }

    pub(super) fn paths(&self, folder: &str) -> Vec<String> {
        let listed = self.storage().list(&self.table().metadata.path(folder)).unwrap();
        listed.into_iter().map(|file| file.location).collect()
    }

    pub(super) fn summary(&self, name: &str) -> usize {
        self.table().metadata.current_snapshot().unwrap().summary[name].parse().unwrap()
    }

    pub(super) fn edit_metadata(&self, edit: impl FnOnce(&mut serde_json::Value)) {
        let path = self.table().metadata_location;
        let mut metadata = serde_json::from_slice(&self.storage().read(&path).unwrap()).unwrap();
        edit(&mut metadata);
        self.overwrite(&path, metadata.to_string().into_bytes());
    }

    pub(super) fn set_current(&self, snapshot_id: i64) {
        self.edit_metadata(|metadata| {
            metadata["current-snapshot-id"] = snapshot_id.into();
            metadata["refs"]["main"]["snapshot-id"] = snapshot_id.into();
        });
    }

    pub(super) fn overwrite(&self, path: &str, content: Vec<u8>) {
        self.storage().delete(path).unwrap();
        self.storage().write(path, content).unwrap();
    }

    /// Moves all rows to one file in another order. Like Spark, leaves the delete files behind.
    pub(super) fn compact_outside(&self) {
        let rows = self.rows().into_iter().rev();
        self.replace_outside(Content::Data, &self.table().metadata.schema().fields, rows);
    }

    /// Deletes the first row of every data file, in one delete file.
    pub(super) fn delete_first_rows_outside(&self) {
        let fields = [
            Field::new(DELETE_FILE_PATH_ID, "file_path", Type::String, true),
            Field::new(DELETE_POS_ID, "pos", Type::Long, true),
        ];
        let rows = self.paths("data").into_iter().map(|path| vec![path.into(), Value::Integer(0)]);
        self.replace_outside(Content::PositionDeletes, &fields, rows);
    }

    /// Deletes rows by their first column, except those of the last commit.
    pub(super) fn delete_by_value_outside(&self, ids: &[i64]) {
        let rows = ids.iter().map(|id| vec![Value::Integer(*id)]);
        let table = self.table();
        self.replace_outside(Content::EqualityDeletes, &table.metadata.schema().fields[..1], rows);
    }

    /// Replaces all files of one kind with a new one.
    fn replace_outside(&self, kind: Content, fields: &[Field], rows: impl Iterator<Item = Row>) {
        let content =
            if kind == Content::Data { ManifestContent::Data } else { ManifestContent::Deletes };
        let table = self.table();
        let metadata = &table.metadata;
        let Some(parent) = metadata.current_snapshot() else { return };
        let snapshot_id = Snapshot::new_id();
        let sequence_number = metadata.last_sequence_number + 1;
        let path = metadata.path(&format!("data/outside-{snapshot_id}.parquet"));
        let mut writer = DataWriter::create(self.storage(), path, fields).unwrap();
        rows.for_each(|row| writer.write(&row).unwrap());
        let entry = ManifestEntry {
            status: Status::Added,
            snapshot_id,
            sequence_number: parent.sequence_number,
            file_sequence_number: sequence_number,
            data_file: DataFile {
                content: kind,
                equality_ids: Vec::from_iter((kind == Content::EqualityDeletes).then_some(1)),
                ..writer.finish().unwrap()
            },
        };
        let path = metadata.path(&format!("metadata/outside-{snapshot_id}.avro"));
        let header = NewManifest {
            path: &path,
            schema: metadata.schema(),
            spec: &Default::default(),
            content,
            snapshot_id,
            sequence_number,
        };
        let manifest = encode_manifest(&header, &[entry]).unwrap();
        self.storage().write(&path, manifest.bytes).unwrap();

        let mut list =
            decode_manifest_list(&self.storage().read(&parent.manifest_list).unwrap()).unwrap();
        list.retain(|manifest| manifest.content != content);
        list.push(manifest.file);
        let snapshot = Snapshot {
            snapshot_id,
            parent_snapshot_id: Some(parent.snapshot_id),
            sequence_number,
            timestamp_ms: now_ms(),
            manifest_list: metadata.path(&format!("metadata/outside-{snapshot_id}-list.avro")),
            summary: [("operation".into(), "replace".into())].into(),
            ..parent.clone()
        };
        self.storage()
            .write(&snapshot.manifest_list, encode_manifest_list(&snapshot, &list).unwrap())
            .unwrap();
        let outcome = self.catalog.commit(
            &table,
            &metadata.requirements_of_version(),
            &[Update::AddSnapshot(snapshot)],
        );
        assert!(matches!(outcome, Ok(Commit::Committed(_))));
    }

    pub(super) fn deliver_delayed(&self) {
        if let Some(Request { base, requirements, updates }) = self.delayed.lock().take() {
            self.catalog.commit(&base, &requirements, &updates).unwrap();
        }
    }
}

impl Catalog for Lake {
    fn commit(
        &self,
        base: &LoadedTable,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Commit> {
        self.deliver_delayed();
        let apply = || self.catalog.commit(base, requirements, updates);
        let failure = Error::Unavailable("injected".into());
        match self.faults.lock().pop_front().unwrap_or(Fault::None) {
            Fault::None => return apply(),
            Fault::CompactedBefore => {
                self.compact_outside();
                return apply();
            }
            Fault::CrashBefore => return Err(failure),
            Fault::CrashAfter => return apply().and(Err(failure)),
            Fault::RequestLost => {}
            Fault::AnswerLost => drop(apply()?),
            Fault::AnswerLostThenCompacted => {
                apply()?;
                self.compact_outside();
            }
            Fault::Delayed => {
                *self.delayed.lock() = Some(Request {
                    base: base.clone(),
                    requirements: requirements.to_vec(),
                    updates: updates.to_vec(),
                });
            }
        }
        Ok(Commit::Unknown(failure))
    }

    fn storage(&self) -> &Storage {
        self.catalog.storage()
    }

    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>> {
        self.catalog.load(name)
    }

    fn create(
        &self,
        name: &TableName,
        schema: &Schema,
        design: &Design,
        properties: &Properties,
    ) -> Result<LoadedTable> {
        self.catalog.create(name, schema, design, properties)
    }

    fn drop_table(&self, name: &TableName) -> Result<()> {
        self.catalog.drop_table(name)
    }
}
