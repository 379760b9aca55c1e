//! Chooses the files to compact, and moves live rows to new files.

use std::collections::BTreeMap;

use super::contents::Contents;
use super::files::TrackedFile;
use crate::data::{Arrangement, Row, RowReader, Value};
use crate::error::Result;
use crate::format::{Field, Partition};
use crate::maintenance::{Activity, Candidate, FILES_PER_PASS, max_file_rows, plan_compaction};

/// The number of sorted files that are read at once.
const MERGE_WIDTH: usize = 8;

/// Fills a new field from the field that it replaces, for a type change that Iceberg does not allow.
pub(crate) struct Conversion {
    pub(crate) from: Field,
    /// The id of the new field.
    pub(crate) to: i32,
    pub(crate) convert: Box<dyn Fn(Value) -> Value>,
}

/// The live rows of a file that is being replaced.
struct RewriteInput<'a> {
    reader: RowReader,
    positions: roaring::bitmap::IntoIter,
    /// The conversions, with the positions of their columns.
    conversions: Vec<(usize, &'a Conversion)>,
    converted: Row,
}

impl RewriteInput<'_> {
    fn next_row(&mut self) -> Result<Option<&[Value]>> {
        let Some(position) = self.positions.next() else { return Ok(None) };
        let row = self.reader.read(position)?;
        if self.conversions.is_empty() {
            return Ok(Some(row));
        }
        row.clone_into(&mut self.converted);
        for (column, conversion) in &self.conversions {
            self.converted[*column] = (conversion.convert)(row[*column].clone());
        }
        Ok(Some(&self.converted))
    }
}

/// A sorted file that is being merged, with its next row.
struct MergeInput<'a> {
    input: RewriteInput<'a>,
    row: Row,
    key: Vec<u8>,
}

impl MergeInput<'_> {
    /// Returns false at the end of the file.
    fn advance(&mut self, arrangement: &Arrangement) -> Result<bool> {
        let Some(row) = self.input.next_row()? else { return Ok(false) };
        row.clone_into(&mut self.row);
        self.key.clear();
        arrangement.append_key(row, &mut self.key);
        Ok(true)
    }
}

impl Contents {
    /// Groups the chosen files by partition.
    pub(super) fn files_by_partition(
        &self,
        is_chosen: impl Fn(&TrackedFile) -> bool,
    ) -> BTreeMap<&Partition, Vec<Candidate>> {
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for (id, file) in self.files.data.iter().filter(|(_, file)| is_chosen(file)) {
            partitions.entry(&file.partition).or_default().push(Candidate {
                id: *id,
                bytes: file.bytes,
                rows: file.rows.into(),
                deleted_rows: file.deleted.len(),
            });
        }
        partitions
    }

    /// Plans one pass of compaction among the chosen files, each partition by itself.
    pub(super) fn files_to_compact(
        &self,
        activity: Activity,
        is_chosen: impl Fn(&TrackedFile) -> bool,
    ) -> Vec<u32> {
        let target_bytes = self.options.target_file_bytes;
        let max_rows = max_file_rows(self.schema.fields.len());
        let plans = self
            .files_by_partition(is_chosen)
            .into_values()
            .map(|files| plan_compaction(files, target_bytes, max_rows, activity));
        self.one_pass(plans)
    }

    /// Joins groups of files until they fill a pass. Changes wait while a pass runs.
    pub(super) fn one_pass(&self, groups: impl Iterator<Item = Vec<u32>>) -> Vec<u32> {
        let mut budget = self.options.target_file_bytes.saturating_mul(FILES_PER_PASS);
        let fits = |ids: &Vec<u32>| {
            let has_room = budget > 0;
            budget = budget.saturating_sub(ids.iter().map(|id| self.files.data[id].bytes).sum());
            has_room
        };
        groups.take_while(fits).flatten().collect()
    }

    /// Compacts the uncommitted files, whose descriptions would otherwise fill the memory.
    pub(super) fn merge_new_files(&mut self) -> Result<()> {
        self.close_output()?;
        let ids =
            self.files_to_compact(Activity::Busy, |file| file.added.is_some() && !file.is_empty());
        self.rewrite(&ids, &[])?;
        self.files.data.retain(|_, file| file.added.is_none() || !file.is_empty());
        Ok(())
    }

    /// Moves the live rows of some files to new ones.
    pub(super) fn rewrite(&mut self, ids: &[u32], conversions: &[Conversion]) -> Result<()> {
        self.close_output()?;
        let order = self.arrangement.sort_order_id;
        // Files of an earlier spec or order have no entry in a partition, and are arranged again.
        let mut groups = BTreeMap::<Option<Partition>, Vec<u32>>::new();
        for (id, file) in ids.iter().filter_map(|id| self.files.data.get_key_value(id)) {
            let is_arranged = file.partition.spec_id == self.arrangement.spec_id
                && (order.is_none() || file.sort_order_id == order);
            groups.entry(is_arranged.then(|| file.partition.clone())).or_default().push(*id);
        }

        for (partition, ids) in groups {
            match partition {
                None => self.rearrange(&ids, conversions)?,
                Some(partition) if order.is_some() => ids
                    .chunks(MERGE_WIDTH)
                    .try_for_each(|ids| self.merge(ids, &partition, conversions))?,
                Some(partition) => self.concatenate(&ids, &partition, conversions)?,
            }
        }
        self.close_output()
    }

    /// Moves the live rows of some files to the partitions that their values now select.
    pub(super) fn rearrange(&mut self, ids: &[u32], conversions: &[Conversion]) -> Result<()> {
        for id in ids {
            let Some(mut input) = self.take_rows(*id, conversions)? else { continue };
            while let Some(row) = input.next_row()? {
                self.append(row)?;
            }
        }
        self.write_arranged()
    }

    fn concatenate(
        &mut self,
        ids: &[u32],
        partition: &Partition,
        conversions: &[Conversion],
    ) -> Result<()> {
        for id in ids {
            let Some(mut input) = self.take_rows(*id, conversions)? else { continue };
            while let Some(row) = input.next_row()? {
                self.write(row, partition)?;
            }
        }
        Ok(())
    }

    fn merge(
        &mut self,
        ids: &[u32],
        partition: &Partition,
        conversions: &[Conversion],
    ) -> Result<()> {
        let mut heads = Vec::new();
        for id in ids {
            let Some(input) = self.take_rows(*id, conversions)? else { continue };
            let mut head = MergeInput { input, row: Row::new(), key: Vec::new() };
            if head.advance(&self.arrangement)? {
                heads.push(head);
            }
        }

        while let Some(smallest) = (0..heads.len()).min_by_key(|at| &heads[*at].key) {
            self.write(&heads[smallest].row, partition)?;
            if !heads[smallest].advance(&self.arrangement)? {
                heads.remove(smallest);
            }
        }
        self.finish_file()
    }

    /// Deletes a file's live rows, and returns them if there were any.
    fn take_rows<'a>(
        &mut self,
        id: u32,
        conversions: &'a [Conversion],
    ) -> Result<Option<RewriteInput<'a>>> {
        let Some(file) = self.files.data.get_mut(&id).filter(|file| !file.is_empty()) else {
            return Ok(None);
        };
        let mut fields = self.schema.fields.clone();
        let placed =
            |it: &'a Conversion| Some((fields.iter().position(|field| field.id == it.to)?, it));
        let conversions: Vec<_> = conversions.iter().filter_map(placed).collect();
        for (column, conversion) in &conversions {
            fields[*column] = conversion.from.clone();
        }
        let reader = file.open(&self.storage, &fields)?;
        let positions = file.live_rows().into_iter();
        file.delete_all();
        Ok(Some(RewriteInput { reader, positions, conversions, converted: Row::new() }))
    }
}
