//! Divides the file's map into areas, whose keys and values are texts.
//!
//! A key of the map is six bytes that name the area, followed by the entry's own key. So each area is one
//! range of the map.
//!
//! A *root* is a table with one document for each row. A *member* is a field of the document with the rows
//! of another table, and a *node* is the position of that member in the root's join. A *join value* is the
//! text of the columns by which two rows are joined.

use highwater_sink_task::Reporter;
use redb::{AccessGuard, ReadableTable as _, Table};

use super::{FileError, FileResult};

const PAGE_KEYS: usize = 1_000;

/// One of the two tables that a member joins.
#[derive(Clone, Copy)]
pub(crate) enum Side {
    /// The table whose rows have the member.
    Outer,
    /// The table whose rows are in the member.
    Inner,
}

/// A part of the map. Each `u32` is the number that the catalog gives a table.
#[derive(Clone, Copy)]
pub(crate) enum Area {
    /// The one entry that describes the others.
    Catalog,
    /// A table's rows by their ids.
    Rows(u32),
    /// The ids that a running snapshot has not delivered yet.
    Unconfirmed(u32),
    /// An index of one side of a member. A key is a join value, followed by a row's id.
    Links { root: u32, node: usize, side: Side },
    /// The join values under which a member's rows have changed.
    ChangedValues { root: u32, node: usize },
    /// The ids of the root rows whose documents the target may lack.
    Marks(u32),
    /// The ids of the root rows whose documents the target has not accepted, although they may be good.
    Postponed(u32),
    /// The ids that the target should have. It is filled only while extra documents are searched for.
    TargetIds,
}

impl Area {
    /// Returns an entry's key in the map. A change of an area's layout needs a new `FORMAT` in the catalog.
    fn key(self, text: &str) -> Vec<u8> {
        let (kind, table, node) = match self {
            Self::Catalog => (0, 0, 0),
            Self::Rows(table) => (1, table, 0),
            Self::Unconfirmed(table) => (2, table, 0),
            Self::Links { root, node, side: Side::Outer } => (3, root, node),
            Self::Links { root, node, side: Side::Inner } => (4, root, node),
            Self::ChangedValues { root, node } => (5, root, node),
            Self::Marks(root) => (6, root, 0),
            Self::TargetIds => (7, 0, 0),
            Self::Postponed(root) => (8, root, 0),
        };
        // `MAX_MEMBERS` keeps a node's position within a byte.
        [&[kind, node as u8][..], &table.to_be_bytes(), text.as_bytes()].concat()
    }
}

/// The map within a transaction.
pub(crate) struct Entries<'a> {
    map: Table<'a, &'static [u8], &'static [u8]>,
    reporter: &'a Reporter,
}

impl<'a> Entries<'a> {
    pub(super) const fn new(
        map: Table<'a, &'static [u8], &'static [u8]>,
        reporter: &'a Reporter,
    ) -> Self {
        Self { map, reporter }
    }

    pub(crate) fn get(&self, area: Area, key: &str) -> FileResult<Option<String>> {
        value_text(self.map.get(area.key(key).as_slice())?)
    }

    /// Returns the earlier value.
    pub(crate) fn put(&mut self, area: Area, key: &str, value: &str) -> FileResult<Option<String>> {
        value_text(self.map.insert(area.key(key).as_slice(), value.as_bytes())?)
    }

    /// Adds a key without a value.
    pub(crate) fn add(&mut self, area: Area, key: &str) -> FileResult<()> {
        self.put(area, key, "").map(drop)
    }

    /// Returns the earlier value.
    pub(crate) fn remove(&mut self, area: Area, key: &str) -> FileResult<Option<String>> {
        value_text(self.map.remove(area.key(key).as_slice())?)
    }

    /// Returns the keys that start with `prefix`, without it. They are in order, and begin after `after`.
    pub(crate) fn keys(
        &self,
        area: Area,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> FileResult<Vec<String>> {
        let prefix = area.key(prefix);
        // With a zero byte appended, `after` becomes the smallest key that follows it.
        let start = match after {
            Some(key) => [prefix.as_slice(), key.as_bytes(), &[0]].concat(),
            None => prefix.clone(),
        };

        let mut keys = Vec::new();
        for entry in self.map.range(start.as_slice()..)?.take(limit) {
            let (key, _) = entry?;
            let Some(rest) = key.value().strip_prefix(prefix.as_slice()) else { break };
            keys.push(text(rest)?);
        }
        Ok(keys)
    }

    /// Calls `visit` with each of [`Self::keys`], in bounded memory. It may change the map.
    pub(crate) fn for_each_key(
        &mut self,
        area: Area,
        prefix: &str,
        mut visit: impl FnMut(&mut Self, &str) -> FileResult<()>,
    ) -> FileResult<()> {
        let mut last = None;
        loop {
            let mut keys = self.keys(area, prefix, last.as_deref(), PAGE_KEYS)?;
            keys.iter().try_for_each(|key| visit(self, key))?;
            if keys.len() < PAGE_KEYS {
                return Ok(());
            }
            self.reporter.step().map_err(FileError::Stopped)?;
            last = keys.pop();
        }
    }

    pub(crate) fn is_empty(&self, area: Area) -> FileResult<bool> {
        Ok(self.keys(area, "", None, 1)?.is_empty())
    }

    pub(crate) fn clear(&mut self, area: Area) -> FileResult<()> {
        self.for_each_key(area, "", |entries, key| entries.remove(area, key).map(drop))
    }
}

fn value_text(value: Option<AccessGuard<'_, &'static [u8]>>) -> FileResult<Option<String>> {
    value.map(|value| text(value.value())).transpose()
}

fn text(bytes: &[u8]) -> FileResult<String> {
    String::from_utf8(bytes.to_vec())
        .map_err(|_| FileError::Damaged("an entry is not valid text".to_owned()))
}
