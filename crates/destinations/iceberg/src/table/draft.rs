//! A draft: changes that are durable, and that the checkpoint covers, but that readers do not see.
//!
//! It is the writer's uncommitted state in one file. Unlike a branch, it needs nothing of a catalog,
//! and follows an outside compaction as any uncommitted change does.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::TableWriter;
use super::contents::Contents;
use super::files::TrackedFile;
use super::rebase::{MovedRows, rebase};
use crate::error::{Error, Result};
use crate::format::{DataFile, NewSpec, Partition, Schema};

/// A stored format: JSON, compressed with Zstandard.
#[derive(Serialize, Deserialize)]
struct Draft {
    schema: Schema,
    #[serde(skip_serializing_if = "Option::is_none")]
    new_spec: Option<NewSpec>,
    key: Vec<i32>,
    /// The table's highest field id, above which the draft has chosen its own.
    last_column_id: i32,
    moved_rows: MovedRows,
    files: Vec<DraftFile>,
}

#[derive(Serialize, Deserialize)]
struct DraftFile {
    path: String,
    rows: u32,
    bytes: u64,
    partition: Partition,
    sort_order_id: Option<i32>,
    added: Option<DataFile>,
    /// The rows that the draft deletes, as a Roaring bitmap in base64.
    deleted: String,
}

fn damaged(error: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("the draft is damaged: {error}"))
}

impl DraftFile {
    fn of(file: &TrackedFile) -> Result<Self> {
        let mut deleted = Vec::new();
        file.pending.serialize_into(&mut deleted)?;
        Ok(Self {
            path: file.path.clone(),
            rows: file.rows,
            bytes: file.bytes,
            partition: file.partition.clone(),
            sort_order_id: file.sort_order_id,
            added: file.added.clone(),
            deleted: BASE64_STANDARD.encode(deleted),
        })
    }

    fn restore(self) -> Result<TrackedFile> {
        let Self { path, rows, bytes, partition, sort_order_id, added, deleted } = self;
        let deleted = BASE64_STANDARD.decode(deleted).map_err(damaged)?;
        let mut pending = RoaringBitmap::deserialize_from(deleted.as_slice()).map_err(damaged)?;
        pending.remove_range(rows..);
        Ok(TrackedFile {
            path,
            rows,
            bytes,
            partition,
            sort_order_id,
            added,
            deleted: pending.clone(),
            pending,
        })
    }
}

impl Contents {
    /// Fails if a new file is gone. To other engines, a draft's files are orphans.
    pub(super) fn check_new_files(&self) -> Result<()> {
        let mut new = self.files.data.values().filter(|it| it.added.is_some() && !it.is_empty());
        new.try_for_each(|file| self.storage.open(&file.path).map(drop))
    }
}

impl TableWriter {
    pub(crate) fn has_draft(&self) -> bool {
        self.state.draft.is_some()
    }

    /// Writes the uncommitted state to a new file, and returns its path.
    pub(super) fn write_draft(&self) -> Result<String> {
        let draft = Draft {
            schema: self.schema().clone(),
            new_spec: self.contents.new_spec.clone(),
            key: self.key.clone(),
            last_column_id: self.metadata().last_column_id,
            moved_rows: self.moved_rows,
            files: self.contents.files.data.values().map(DraftFile::of).collect::<Result<_>>()?,
        };
        let mut encoder = zstd::Encoder::new(Vec::new(), 1)?;
        encoder.include_checksum(true)?;
        std::io::Write::write_all(&mut encoder, &serde_json::to_vec(&draft)?)?;
        let path = self.contents.names.draft();
        self.contents.storage.write(&path, encoder.finish()?)?;
        Ok(path)
    }

    /// Continues the stored draft. Returns false, and changes nothing, if it cannot be used.
    pub(super) fn resume_draft(&mut self, path: &str) -> Result<bool> {
        match self.read_draft(path) {
            Err(error @ (Error::NotFound(_) | Error::Invalid(_))) => {
                tracing::warn!(table = %self.table.name, %error, "the unpublished changes are lost");
                Ok(false)
            }
            outcome => outcome.map(|()| true),
        }
    }

    fn read_draft(&mut self, path: &str) -> Result<()> {
        let Contents { storage, options, names, .. } = &self.contents;
        let stored = storage.read(path)?;
        let json = std::io::BufReader::new(zstd::Decoder::with_buffer(stored.as_ref())?);
        let draft: Draft = serde_json::from_reader(json).map_err(damaged)?;
        let metadata = &self.table.metadata;
        if draft.last_column_id != metadata.last_column_id {
            return Err(Error::Invalid("another engine has added a column".to_owned()));
        }
        if draft.new_spec.as_ref().is_some_and(|spec| !metadata.accepts_spec(spec)) {
            return Err(Error::Invalid("another engine has changed the partitions".to_owned()));
        }

        let mut contents = Contents::new(
            storage,
            options,
            names,
            metadata,
            draft.schema,
            draft.new_spec,
            &draft.key,
        )?;
        for file in draft.files {
            contents.files.add(file.restore()?);
        }

        contents.check_new_files()?;
        rebase(&mut contents, metadata, draft.moved_rows)?;
        self.contents = contents;
        self.key = draft.key;
        self.moved_rows = draft.moved_rows;
        Ok(())
    }
}
