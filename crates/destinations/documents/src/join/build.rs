//! Writes a document from the file's rows. Their text is copied, so no digit changes.
//!
//! A document is a row of the root table, with one more field for each *member*: the joined rows of another
//! table, which can have members too. `node` is the position of such a table in the join. The rows of a
//! member are found in its index, whose keys are a join value followed by a row's id.

use highwater_keyed_sink::keyed::layer::Members;
use serde_json::Value;

use super::values::{compare_keys, join_value};
use super::{Edge, Join, Node, ROOT};
use crate::file::{Area, Entries, FileError, FileResult, Side};
use crate::setting::MAX_DOCUMENT_BYTES;

/// No array with this many rows fits into a document, because `{"a":1},` is the shortest row.
const MAX_ROWS: usize = MAX_DOCUMENT_BYTES / 8 + 1;

/// The document of a root row.
pub(crate) enum Built {
    Document(String),
    /// The row does not exist.
    Absent,
    /// The document would exceed [`MAX_DOCUMENT_BYTES`]. This is its root row.
    Oversized(String),
}

impl Join {
    pub(crate) fn build(&self, entries: &Entries<'_>, id: &str) -> FileResult<Built> {
        let Some(row) = entries.get(Area::Rows(self.root()), id)? else { return Ok(Built::Absent) };
        if !self.has_members() {
            return Ok(Built::Document(row));
        }

        let mut document = String::new();
        self.write_row(entries, ROOT, &row, &mut document)?;
        Ok(match document.len() > MAX_DOCUMENT_BYTES {
            true => Built::Oversized(row),
            false => Built::Document(document),
        })
    }

    /// Appends a row with its members. Leaves out rows once the document is too large.
    fn write_row(
        &self,
        entries: &Entries<'_>,
        node: usize,
        row: &str,
        document: &mut String,
    ) -> FileResult<()> {
        if self.members_of(node).next().is_none() {
            document.push_str(row);
            return Ok(());
        }
        let (Some(values), Some(unclosed)) = (Members::parse(row), row.strip_suffix('}')) else {
            return Err(FileError::Damaged("a row is not a JSON object".to_owned()));
        };

        // The members go before the row's closing brace. A row always has a key, so a comma precedes each.
        document.push_str(unclosed);
        for (inner, edge) in self.members_of(node) {
            document.extend([",", Value::from(edge.name.as_str()).to_string().as_str(), ":"]);
            let ids = self.inner_ids(entries, inner, edge, &values)?;
            if edge.is_many {
                document.push('[');
                self.write_rows(entries, inner, &ids, document)?;
                document.push(']');
            } else if ids.is_empty() {
                document.push_str("null");
            } else {
                self.write_rows(entries, inner, &ids[..1], document)?;
            }
        }
        document.push('}');
        Ok(())
    }

    fn write_rows(
        &self,
        entries: &Entries<'_>,
        node: usize,
        ids: &[String],
        document: &mut String,
    ) -> FileResult<()> {
        for (at, id) in ids.iter().enumerate() {
            if document.len() > MAX_DOCUMENT_BYTES {
                break;
            }
            let Some(row) = entries.get(Area::Rows(self.nodes[node].table), id)? else {
                return Err(FileError::Damaged("an index has a row that is missing".to_owned()));
            };
            if at > 0 {
                document.push(',');
            }
            self.write_row(entries, node, &row, document)?;
        }
        Ok(())
    }

    /// Returns the ids of the rows in a member of `outer_row`, in the order of their keys.
    fn inner_ids(
        &self,
        entries: &Entries<'_>,
        node: usize,
        edge: &Edge,
        outer_row: &Members<'_>,
    ) -> FileResult<Vec<String>> {
        let Some(value) = join_value(&edge.outer_columns, outer_row) else { return Ok(Vec::new()) };
        let found = entries.keys(self.links(node, Side::Inner), &value, None, MAX_ROWS)?;
        if found.len() < 2 {
            return Ok(found);
        }

        // The index is ordered by the text of the ids, in which 10 precedes 2.
        let Node { fields, ids, .. } = &self.nodes[node];
        let mut keyed: Vec<_> =
            found.into_iter().map(|id| (ids.key_of(&id).unwrap_or_default(), id)).collect();
        keyed.sort_by(|(left, _), (right, _)| compare_keys(fields, left, right));
        Ok(keyed.into_iter().map(|(_, id)| id).collect())
    }
}
