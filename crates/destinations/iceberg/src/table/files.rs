//! The data files of a table and their deleted rows, committed or not.

use std::collections::{BTreeMap, HashMap, HashSet};

use roaring::RoaringBitmap;

use super::equality::EqualityDeletes;
use crate::data::{RowReader, read_deletes};
use crate::error::{Error, Result};
use crate::format::{
    Content, DataFile, Field, ManifestEntry, ManifestFile, Partition, Status, TableMetadata,
    decode_manifest, decode_manifest_list,
};
use crate::storage::Storage;

/// The place of a row. File ids are local to one writer, and never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Location {
    pub(super) file: u32,
    pub(super) row: u32,
}

impl Location {
    pub(super) fn pack(self) -> u64 {
        u64::from(self.file) << 32 | u64::from(self.row)
    }

    pub(super) fn unpack(packed: u64) -> Self {
        Self { file: (packed >> 32) as u32, row: packed as u32 }
    }
}

/// A data file.
#[derive(Clone, Default)]
pub(super) struct TrackedFile {
    pub(super) path: String,
    pub(super) rows: u32,
    pub(super) bytes: u64,
    pub(super) partition: Partition,
    pub(super) sort_order_id: Option<i32>,
    /// The description of a finished file that is not committed yet.
    pub(super) added: Option<DataFile>,
    /// Includes `pending`.
    pub(super) deleted: RoaringBitmap,
    /// The rows deleted since the last commit.
    pub(super) pending: RoaringBitmap,
}

impl TrackedFile {
    pub(super) fn is_empty(&self) -> bool {
        self.deleted.len() == u64::from(self.rows)
    }

    pub(super) fn live_rows(&self) -> RoaringBitmap {
        let mut rows = RoaringBitmap::new();
        rows.insert_range(..self.rows);
        rows - &self.deleted
    }

    pub(super) fn delete_all(&mut self) {
        let live = self.live_rows();
        self.pending |= live;
        self.deleted.insert_range(..self.rows);
    }

    pub(super) fn open(&self, storage: &Storage, fields: &[Field]) -> Result<RowReader> {
        self.open_for(storage, fields, u64::MAX)
    }

    /// Opens the file in order to read about `wanted` rows.
    pub(super) fn open_for(
        &self,
        storage: &Storage,
        fields: &[Field],
        wanted: u64,
    ) -> Result<RowReader> {
        let reader = RowReader::open_for(storage, &self.path, fields, wanted)?;
        if reader.rows() != self.rows {
            return Err(Error::Invalid(format!(
                "{} has {} rows, but its manifest states {}",
                self.path,
                reader.rows(),
                self.rows
            )));
        }
        Ok(reader)
    }
}

/// A manifest and its live entries.
pub(super) struct Manifest {
    pub(super) file: ManifestFile,
    pub(super) entries: Vec<ManifestEntry>,
}

/// The difference that other engines have made to the set of data files.
pub(super) struct OutsideChanges {
    pub(super) added: Vec<u32>,
    pub(super) removed: Vec<TrackedFile>,
    /// Whether deleted rows may be live again, which the indexes lack.
    pub(super) has_revived: bool,
}

/// The files of the current snapshot, with the changes for the next commit.
#[derive(Default)]
pub(super) struct Files {
    pub(super) data: BTreeMap<u32, TrackedFile>,
    pub(super) manifests: Vec<Manifest>,
    /// The ids of the data files to which each committed delete file applies.
    pub(super) delete_targets: HashMap<String, Vec<u32>>,
    next_id: u32,
}

impl Files {
    pub(super) fn load(storage: &Storage, metadata: &TableMetadata) -> Result<Self> {
        let mut files = Self::default();
        files.advance(storage, metadata)?;
        Ok(files)
    }

    pub(super) fn add(&mut self, file: TrackedFile) -> u32 {
        self.next_id += 1;
        self.data.insert(self.next_id, file);
        self.next_id
    }

    pub(super) fn ids(&self) -> Vec<u32> {
        self.data.keys().copied().collect()
    }

    /// Counts the rows that readers see.
    pub(super) fn committed_rows(&self) -> u64 {
        let committed = self.data.values().filter(|file| file.added.is_none());
        committed.map(|file| u64::from(file.rows) + file.pending.len() - file.deleted.len()).sum()
    }

    /// Counts the rows that readers will see after the next commit.
    pub(super) fn live_rows(&self) -> u64 {
        self.data.values().map(|file| u64::from(file.rows) - file.deleted.len()).sum()
    }

    pub(super) fn is_live(&self, packed: u64) -> bool {
        let Location { file, row } = Location::unpack(packed);
        self.data.get(&file).is_some_and(|file| !file.deleted.contains(row))
    }

    /// Deletes a row. Returns false if it was not live.
    pub(super) fn delete(&mut self, Location { file, row }: Location) -> bool {
        self.data
            .get_mut(&file)
            .is_some_and(|file| file.deleted.insert(row) && file.pending.insert(row))
    }

    /// Returns the live entries of the current snapshot's files of one kind.
    pub(super) fn entries(&self, content: Content) -> impl Iterator<Item = &ManifestEntry> {
        let all = self.manifests.iter().flat_map(|manifest| &manifest.entries);
        all.filter(move |entry| entry.data_file.content == content)
    }

    /// Returns true if a delete file does not list the positions of exactly one data file.
    pub(super) fn has_stray_deletes(&self) -> bool {
        self.entries(Content::EqualityDeletes).next().is_some()
            || self
                .delete_targets
                .values()
                .any(|targets| !matches!(targets[..], [id] if self.data.contains_key(&id)))
    }

    /// Moves to a later snapshot, and keeps the uncommitted changes of the files that remain.
    pub(super) fn advance(
        &mut self,
        storage: &Storage,
        metadata: &TableMetadata,
    ) -> Result<OutsideChanges> {
        let manifests = read_manifests(storage, metadata, std::mem::take(&mut self.manifests))?;
        let (data, deletes): (Vec<_>, Vec<_>) = manifests
            .iter()
            .flat_map(|manifest| &manifest.entries)
            .partition(|entry| entry.data_file.content == Content::Data);
        let current: HashMap<_, _> =
            data.iter().map(|entry| (&entry.data_file.file_path, entry)).collect();
        let removed = self
            .data
            .extract_if(.., |_, file| file.added.is_none() && !current.contains_key(&file.path))
            .map(|(_, file)| file)
            .collect();

        let mut ids: HashMap<_, _> =
            self.data.iter().map(|(id, file)| (file.path.clone(), *id)).collect();
        let mut added = Vec::new();
        for ManifestEntry { data_file, .. } in &data {
            let path = &data_file.file_path;
            if !ids.contains_key(path) {
                let rows = u32::try_from(data_file.record_count)
                    .map_err(|_| Error::Invalid(format!("{path} has too many rows")))?;
                let bytes = data_file.file_size_in_bytes.max(0).cast_unsigned();
                let id = self.add(TrackedFile {
                    path: path.clone(),
                    rows,
                    bytes,
                    partition: data_file.partition.clone(),
                    sort_order_id: data_file.sort_order_id,
                    ..TrackedFile::default()
                });
                ids.insert(path.clone(), id);
                added.push(id);
            }
        }

        let has_revived = self.forget_removed_deletes(&deletes);
        let mut known = std::mem::take(&mut self.delete_targets);
        for entry in deletes {
            let path = &entry.data_file.file_path;
            let targets = self.delete_targets.entry(path.clone()).or_default();
            if entry.data_file.content == Content::EqualityDeletes {
                let mut deletes = EqualityDeletes::read(storage, metadata, entry)?;
                for (id, file) in &mut self.data {
                    if let Some(data) = current.get(&file.path)
                        && deletes.apply(storage, data, file)?
                    {
                        targets.push(*id);
                    }
                }
                continue;
            }

            if let Some(known) = known.remove(path) {
                *targets = known;
                continue;
            }

            for (target, mut rows) in read_deletes(storage, path)? {
                if current
                    .get(&target)
                    .is_some_and(|data| data.sequence_number <= entry.sequence_number)
                    && let Some(file) = self.data.get_mut(&ids[&target])
                {
                    rows.remove_range(file.rows..);
                    file.deleted |= rows;
                    targets.push(ids[&target]);
                }
            }
        }
        self.manifests = manifests;
        Ok(OutsideChanges { added, removed, has_revived })
    }

    /// Forgets all committed deletes if a data file has lost a delete file, and then returns true.
    fn forget_removed_deletes(&mut self, current: &[&ManifestEntry]) -> bool {
        let paths: HashSet<_> = current.iter().map(|entry| &entry.data_file.file_path).collect();
        let gone = self.delete_targets.iter().filter(|(path, _)| !paths.contains(path));
        let has_lost = gone.flat_map(|(_, ids)| ids).any(|id| self.data.contains_key(id));
        if has_lost {
            self.delete_targets.clear();
            self.data.values_mut().for_each(|file| file.deleted.clone_from(&file.pending));
        }
        has_lost
    }
}

/// Returns the manifests of the current snapshot, and reads only those that are not `known`.
fn read_manifests(
    storage: &Storage,
    metadata: &TableMetadata,
    mut known: Vec<Manifest>,
) -> Result<Vec<Manifest>> {
    let Some(snapshot) = metadata.current_snapshot() else { return Ok(Vec::new()) };
    let mut manifests = Vec::new();
    let list = &snapshot.manifest_list;
    let files = decode_manifest_list(&storage.read(list)?).map_err(|error| error.context(list))?;
    // A list that ends after its header is valid Avro, and the next commit would lose every row.
    if files.is_empty()
        && snapshot.summary.get("total-data-files").is_some_and(|total| total != "0")
    {
        return Err(Error::Invalid(format!("{list} is truncated")));
    }

    for file in files {
        if let Some(index) =
            known.iter().position(|known| known.file.manifest_path == file.manifest_path)
        {
            manifests.push(known.swap_remove(index));
            continue;
        }
        let mut entries = decode_manifest(&storage.read(&file.manifest_path)?, &file)?;
        entries.retain(|entry| entry.status != Status::Deleted);
        entries.iter().try_for_each(|entry| check_supported(&entry.data_file))?;
        manifests.push(Manifest { file, entries });
    }
    Ok(manifests)
}

fn check_supported(file: &DataFile) -> Result<()> {
    if file.file_format.eq_ignore_ascii_case("parquet") {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "another engine wrote {} in a format other than Parquet, which Highwater cannot read",
        file.file_path
    )))
}
