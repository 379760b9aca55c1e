//! Joins hashed rows in temporary files, so that no table must fit into memory.
//!
//! A member is a field of a document with the rows of another table. The row that contains it is the outer row,
//! and its rows are the inner ones. A member's hash is the sum of its rows' hashes, so their order does not matter.
//!
//! This is a partitioned hash join: both files are split by their links, and one part's sums are in memory at once.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};

use highwater_database::Fields;
use serde::{Deserialize, Serialize};

use crate::form::digest;
use crate::pair::Key;

/// The number of nested rows whose sums are in memory at once.
const PART_ROWS: usize = 1_000_000;

/// A row of the source. A link is the hash of the values of join columns, or `None` if one is NULL.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) key: Key,
    /// The values that identify the row in a report, if its table has no key.
    pub(super) label: Fields,
    /// The hashes of its columns, and then those of the members that have been attached.
    pub(super) digests: Vec<u64>,
    /// The link by which it belongs to outer rows.
    pub(super) outer_link: Option<u64>,
    /// The link of each of its members.
    pub(super) member_links: Vec<Option<u64>>,
}

/// A temporary file of records.
pub(super) struct Records {
    file: BufWriter<File>,
    count: usize,
    /// The first failure of a write. The callbacks that add records cannot return it.
    failure: Option<io::Error>,
}

impl Records {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self { file: BufWriter::new(tempfile::tempfile()?), count: 0, failure: None })
    }

    pub(super) fn add(&mut self, record: &Record) {
        self.count += 1;
        if self.failure.is_none() {
            self.failure = self.write(record).err();
        }
    }

    fn write(&mut self, record: &Record) -> io::Result<()> {
        serde_json::to_writer(&mut self.file, record)?;
        self.file.write_all(b"\n")
    }

    pub(super) fn read(self, mut take: impl FnMut(Record)) -> io::Result<()> {
        if let Some(error) = self.failure {
            return Err(error);
        }

        let mut file = self.file.into_inner()?;
        file.rewind()?;
        for line in BufReader::new(file).lines() {
            take(serde_json::from_str(&line?)?);
        }
        Ok(())
    }

    /// Appends the hash of the member at position `member` to each record. `inner` has all its rows.
    pub(super) fn attach(self, member: usize, inner: Self) -> io::Result<Self> {
        let parts = inner.count.div_ceil(PART_ROWS);
        self.attach_in_parts(member, inner, parts)
    }

    fn attach_in_parts(self, member: usize, inner: Self, parts: usize) -> io::Result<Self> {
        let outer_parts = self.split(parts, |record| record.member_links[member])?;
        let inner_parts = inner.split(parts, |record| record.outer_link)?;

        let mut joined = Self::new()?;
        for (outer, inner) in outer_parts.into_iter().zip(inner_parts) {
            let sums = inner.sums_by_link()?;
            outer.read(|mut record| {
                let sum = record.member_links[member].and_then(|link| sums.get(&link));
                record.digests.push(sum.copied().unwrap_or(0));
                joined.add(&record);
            })?;
        }
        Ok(joined)
    }

    /// Divides the records so that equal links are in the part with the same position.
    fn split(self, count: usize, link: impl Fn(&Record) -> Option<u64>) -> io::Result<Vec<Self>> {
        if count <= 1 {
            return Ok(vec![self]);
        }

        let mut parts = (0..count).map(|_| Self::new()).collect::<io::Result<Vec<_>>>()?;
        self.read(|record| parts[link(&record).unwrap_or(0) as usize % count].add(&record))?;
        Ok(parts)
    }

    fn sums_by_link(self) -> io::Result<HashMap<u64, u64>> {
        let mut sums = HashMap::<u64, u64>::new();
        self.read(|record| {
            if let Some(link) = record.outer_link {
                let sum = sums.entry(link).or_default();
                *sum = sum.wrapping_add(digest(&record.digests));
            }
        })?;
        Ok(sums)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(all: impl IntoIterator<Item = Record>) -> Records {
        let mut records = Records::new().unwrap();
        all.into_iter().for_each(|record| records.add(&record));
        records
    }

    #[test]
    fn a_member_is_the_sum_of_its_rows_in_any_number_of_parts() {
        let hash = |value: u64| digest(vec![value]);
        for parts in [0, 1, 3] {
            let outer = [Some(1), Some(2), Some(5), None, Some(1)].into_iter().zip(0..).map(
                |(link, id)| Record {
                    digests: vec![id],
                    member_links: vec![link],
                    ..Record::default()
                },
            );
            let inner = [(Some(1), 10), (Some(2), 20), (Some(1), 30), (None, 40), (Some(9), 50)]
                .map(|(outer_link, value)| Record {
                    digests: vec![value],
                    outer_link,
                    ..Record::default()
                });

            let mut joined = Vec::new();
            let attached = records(outer).attach_in_parts(0, records(inner), parts).unwrap();
            attached.read(|record| joined.push(record.digests)).unwrap();
            joined.sort();

            let both = hash(10).wrapping_add(hash(30));
            assert_eq!(joined, [[0, both], [1, hash(20)], [2, 0], [3, 0], [4, both]]);
        }
    }
}
