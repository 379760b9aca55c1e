//! Reads the source's tables one after another, and joins their rows to the hashes of documents.
//!
//! A member is a field of a document with the rows of another table. The row that contains it is the outer row,
//! and its rows are the inner ones.
//!
//! A scan reads every table whole. A recheck of a few documents reads only their root rows, and then the inner
//! rows with the same join values. It reads a whole table if those values are too many for one statement.

use std::collections::BTreeSet;

use highwater_connector::name_parts;
use highwater_connector::rows::RowChoice;

use super::records::{Record, Records};
use super::tree::{Branch, DocumentTree, JoinColumns, clear_unread};
use crate::hashed::LocalRead;
use crate::pair::{Key, Pair, Selection};
use crate::partitions::Subject;
use crate::read::LOOKUP_KEYS;
use crate::report::{incomplete, temp_file_error};
use crate::rows::{RowMatch, RowSides};
use crate::streamed_target::{HashedRow, definition};
use crate::{CopyOptions, Database, Error, NestedTable, StreamedTarget, TableName};

/// The position of the source in a pair's `sides`.
const SOURCE: usize = 0;

/// The number of rows in one request for a table that is read whole.
const PAGE_ROWS: usize = 10_000;

/// A source, with the target whose columns are matched with its own.
pub(crate) enum DocumentSource<'a> {
    /// A PostgreSQL or MySQL database that is queried directly.
    Sql { database: Box<Database>, target: &'a dyn StreamedTarget, options: &'a CopyOptions },
    /// A source whose connector reads the rows, either all or by key.
    Rows(RowSides<'a>),
}

/// The rows of a table that a recheck needs: those with one of these values in these columns.
struct WantedRows {
    columns: Vec<usize>,
    values: Vec<Key>,
}

impl DocumentSource<'_> {
    /// Matches the columns of a table, and of the tables that are `nested` in it.
    pub(crate) async fn describe(
        &mut self,
        name: TableName,
        nested: &[NestedTable],
    ) -> Result<DocumentTree, Error> {
        let Some(pair) = self.pair(&name).await? else {
            return Err(incomplete(format!("the target has not received table {name} yet")));
        };

        let mut tree = DocumentTree::new(name, pair);
        for member in nested {
            let name = self.table_name(&member.table);
            tree.add(member, Box::pin(self.describe(name, &member.nested)).await?)?;
        }
        Ok(tree)
    }

    fn table_name(&self, qualified: &str) -> TableName {
        match (self, name_parts(qualified).as_slice()) {
            (Self::Sql { .. }, [schema, table]) => {
                TableName { schema: schema.clone(), table: table.clone() }
            }
            _ => TableName::described(qualified),
        }
    }

    /// Matches a table's columns with the target's. Returns `None` if the target lacks the table.
    async fn pair(&mut self, name: &TableName) -> Result<Option<Pair>, Error> {
        match self {
            Self::Rows(sides) => sides.pair(name, name).await,
            Self::Sql { database, target, options } => {
                let table = Subject::whole(name.clone()).describe(database).await?;
                let copy = target.columns(name)?.map(definition);
                copy.map(|copy| options.pair(name, &table, &copy)).transpose()
            }
        }
    }

    /// Calls `take` with the hashes of at least the documents with these `keys`, or else of all.
    pub(crate) async fn join(
        &mut self,
        tree: &mut DocumentTree,
        keys: Option<&[Key]>,
        mut take: impl FnMut(HashedRow),
    ) -> Result<(), Error> {
        let columns = tree.pair.sides[SOURCE].key.clone();
        let wanted = match keys {
            Some(keys) if keys.len() <= LOOKUP_KEYS && !columns.is_empty() => {
                Some(WantedRows { columns, values: keys.to_vec() })
            }
            _ => None,
        };

        let records = self.joined_rows(tree, &JoinColumns::default(), wanted).await?;
        let read = records.read(|Record { key, label, digests, .. }| {
            take(HashedRow { key, digests, label, values: Vec::new() });
        });
        read.map_err(|error| temp_file_error(&error))
    }

    /// Returns a table's rows with all their members. `joined_by` links them to their outer rows,
    /// and is empty for the root. Without `wanted`, the whole table is read.
    async fn joined_rows(
        &mut self,
        tree: &mut DocumentTree,
        joined_by: &JoinColumns,
        wanted: Option<WantedRows>,
    ) -> Result<Records, Error> {
        let DocumentTree { name, pair, members, unread } = tree;
        let mut records = Records::new().map_err(|error| temp_file_error(&error))?;
        // The values that the rows have for each member, until there are too many for one statement.
        let mut join_values = vec![BTreeSet::new(); members.len()];

        self.read(RowMatch { name, pair }, wanted.as_ref(), |row, skipped| {
            let HashedRow { key, mut digests, label, values } = row;
            // A column is left out from the first row in which it is unreadable. Earlier rows still have
            // its hash, so they differ at first. Their recheck leaves it out too.
            unread.extend(skipped);
            clear_unread(&mut digests, unread);

            for (member, join_values) in members.iter().zip(&mut join_values) {
                if join_values.len() <= LOOKUP_KEYS {
                    join_values.extend(member.outer.texts(&values));
                }
            }
            let member_links = members.iter().map(|it| it.outer.link(&values)).collect();
            records.add(&Record {
                key,
                label,
                digests,
                outer_link: joined_by.link(&values),
                member_links,
            });
        })
        .await?;

        // Each member's table is read with its own members, and its hashes are added to these rows.
        for (at, (member, join_values)) in members.iter_mut().zip(join_values).enumerate() {
            let selects_rows = wanted.is_some()
                && join_values.len() <= LOOKUP_KEYS
                && self.can_select(pair, member);
            let wanted = selects_rows.then(|| WantedRows {
                columns: member.inner.positions(),
                values: Vec::from_iter(join_values),
            });
            let inner = Box::pin(self.joined_rows(&mut member.tree, &member.inner, wanted)).await?;
            records = records.attach(at, inner).map_err(|error| temp_file_error(&error))?;
        }
        Ok(records)
    }

    /// Returns true if the source accepts the outer rows' values in a condition on a member's table.
    ///
    /// Only SQL can select by other columns than the key. The values become literals, which match
    /// exactly only within one type, and only in a type that can be a key.
    fn can_select(&self, outer: &Pair, member: &Branch) -> bool {
        let mut links = member.outer.positions().into_iter().zip(member.inner.positions());
        matches!(self, Self::Sql { .. })
            && links.all(|(outer_at, inner_at)| {
                let (outer, _) = &outer.sides[SOURCE].columns[outer_at];
                let (inner, _) = &member.tree.pair.sides[SOURCE].columns[inner_at];
                outer.type_name == inner.type_name && inner.kind.can_be_key()
            })
    }

    /// Reads a table's rows. `take` also gets the positions of the values that were not read.
    async fn read(
        &mut self,
        table: RowMatch<'_>,
        wanted: Option<&WantedRows>,
        mut take: impl FnMut(HashedRow, &[usize]),
    ) -> Result<(), Error> {
        let local = LocalRead::new(table.pair, SOURCE);
        match (self, wanted) {
            (_, Some(WantedRows { values, .. })) if values.is_empty() => Ok(()),
            (Self::Rows(sides), None) => sides.scan_source(table, PAGE_ROWS, take).await,
            // Only a root is narrowed here, so these are its keys.
            (Self::Rows(sides), Some(WantedRows { values, .. })) => {
                sides.read_source(table, RowChoice::Keys(values), take).await.map(drop)
            }
            (Self::Sql { database, options, .. }, None) => {
                local.all(database, options.base.chunk_rows, |row| take(row, &[])).await
            }
            (Self::Sql { database, .. }, Some(WantedRows { columns, values })) => {
                // The query selects by key, so the wanted columns take the key's place.
                let mut side = table.pair.sides[SOURCE].clone();
                side.key.clone_from(columns);
                let sql = side.texts(Selection::Keys(values));
                local.query(database, &sql, |row| take(row, &[])).await
            }
        }
    }
}
