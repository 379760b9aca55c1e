//! The tables of a document with their matched columns, and the hashing of stored documents. No I/O.
//!
//! A member is a field of a document with the rows of another table. The row that contains it is the outer row,
//! and its rows are the inner ones. A pair matches a source table's columns with the target's, by position.

use std::collections::BTreeSet;

use highwater_database::Fields;

use crate::column::Column;
use crate::form::{Form, digest};
use crate::pair::Pair;
use crate::report::incomplete;
use crate::streamed_target::HashedRow;
use crate::{Error, LinkMatching, NestedTable, StoredRow, TableName};

// The positions of the two sides in a pair's `sides`.
const SOURCE: usize = 0;
const TARGET: usize = 1;

/// The hash of a member that a stored row lacks. An empty member has 0.
const ABSENT: u64 = u64::MAX;

/// A table, with the members of its rows.
pub(crate) struct DocumentTree {
    pub(super) name: TableName,
    pub(super) pair: Pair,
    pub(super) members: Vec<Branch>,
    /// The positions of the columns of which the source could not read every value.
    pub(super) unread: BTreeSet<usize>,
}

/// A member, with the columns that join it.
pub(super) struct Branch {
    field: String,
    /// The columns of the containing table.
    pub(super) outer: JoinColumns,
    /// The columns of `tree`'s table that must equal them, in the same order.
    pub(super) inner: JoinColumns,
    pub(super) tree: DocumentTree,
}

/// The columns on one side of a join: their positions in the pair, each with the way in which its
/// values are compared.
#[derive(Default)]
pub(super) struct JoinColumns(pub(super) Vec<(usize, LinkMatching)>);

impl JoinColumns {
    /// Returns the hash of a row's values, or `None` if one is NULL.
    pub(super) fn link(&self, values: &Fields) -> Option<u64> {
        let texts = self.0.iter().map(|(at, it)| Some(it.normalize(values[*at].as_deref()?)));
        texts.collect::<Option<Vec<_>>>().map(digest)
    }

    /// Returns a row's values for a query of the other side, or `None` if one is NULL.
    pub(super) fn texts(&self, values: &Fields) -> Option<Vec<String>> {
        self.0.iter().map(|(at, _)| values[*at].clone()).collect()
    }

    pub(super) fn positions(&self) -> Vec<usize> {
        self.0.iter().map(|(at, _)| *at).collect()
    }
}

impl DocumentTree {
    pub(super) fn new(name: TableName, mut pair: Pair) -> Self {
        // A hashed row must keep its values too, because its links are computed from them.
        pair.keeps_values = true;
        Self { name, pair, members: Vec::new(), unread: BTreeSet::new() }
    }

    /// Adds the member `nested`, whose own table is `tree`.
    pub(super) fn add(&mut self, nested: &NestedTable, tree: Self) -> Result<(), Error> {
        let mut outer = JoinColumns::default();
        let mut inner = JoinColumns::default();
        for link in &nested.links {
            outer.0.push((self.position(&link.outer)?, link.matching));
            inner.0.push((tree.position(&link.inner)?, link.matching));
        }
        self.members.push(Branch { field: nested.field.clone(), outer, inner, tree });
        Ok(())
    }

    fn position(&self, column: &str) -> Result<usize, Error> {
        let mut columns = self.pair.sides[TARGET].columns.iter();
        columns.position(|(it, _)| it.name == column).ok_or_else(|| {
            let table = &self.name;
            incomplete(format!(
                "column {column} of {table} joins its documents, but is not compared"
            ))
        })
    }

    /// Returns the root's pair for a report, in which each member is a further column.
    pub(crate) fn reported_pair(&self) -> Pair {
        let mut pair = self.pair.clone();
        // A report takes the names of differing columns from the source's side.
        for Branch { field, .. } in &self.members {
            pair.sides[SOURCE].columns.push((Column::of_postgres(field, "text", ""), Form::Text));
        }
        pair.missing_columns = self.column_paths(|pair| pair.missing_columns.as_slice());
        pair.ignored_columns = self.column_paths(|pair| pair.ignored_columns.as_slice());
        pair
    }

    /// Lists some columns of all levels, as in `customer.name`.
    fn column_paths(&self, columns: fn(&Pair) -> &[String]) -> Vec<String> {
        let mut paths = columns(&self.pair).to_vec();
        for Branch { field, tree, .. } in &self.members {
            paths.extend(tree.column_paths(columns).iter().map(|path| format!("{field}.{path}")));
        }
        paths
    }

    /// Hashes a stored row as [`super::DocumentSource::join`] hashes the source's.
    pub(crate) fn hash_stored(&self, stored: &StoredRow) -> HashedRow {
        let columns = self.pair.sides[TARGET].columns.iter();
        let values = columns.map(|(column, _)| stored.values.get(&column.name).cloned());
        // Only a source's value can be unfit for the target's type, and so count as NULL.
        let has_null_for_unfit = false;
        let mut row = HashedRow::new(&self.pair, values.collect(), has_null_for_unfit);
        clear_unread(&mut row.digests, &self.unread);

        for Branch { field, tree, .. } in &self.members {
            row.digests
                .push(stored.members.get(field).map_or(ABSENT, |rows| tree.member_hash(rows)));
        }
        row
    }

    fn member_hash(&self, rows: &[StoredRow]) -> u64 {
        rows.iter().map(|row| digest(&self.hash_stored(row).digests)).fold(0, u64::wrapping_add)
    }
}

/// Leaves the `unread` columns out of a row's hashes.
pub(super) fn clear_unread(digests: &mut [u64], unread: &BTreeSet<usize>) {
    for (at, digest) in digests.iter_mut().enumerate() {
        if unread.contains(&at) {
            *digest = 0;
        }
    }
}
