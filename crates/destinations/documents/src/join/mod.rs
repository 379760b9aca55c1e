//! The tables of one kind of document, and the joins between them.
//!
//! | Term | Meaning |
//! |---|---|
//! | outline | The parsed setting `documents` |
//! | root | The table that has one document for each row, such as `orders` |
//! | member | A field with the rows of another table, such as an order's `lines` |
//! | outer, inner | The row that has a member, and the rows in that member |
//! | node | One use of a table in a join. A table that is both `buyer` and `payer` has two |
//! | file | The local file with the rows of all joined tables |
//!
//! | Job | Module |
//! |---|---|
//! | Following renames in the source | `names` |
//! | Turning the outline into joins, once their tables are whole | `bind` |
//! | Comparing join values and keys | `values` |
//! | Finding the documents that a change alters | `links` |
//! | Writing a document | `build` |

mod bind;
mod build;
mod links;
mod names;
mod values;

use highwater_keyed_sink::keyed::{Field, FieldType, IdFormat};
use serde::{Deserialize, Serialize};

pub(crate) use self::bind::{Binder, Obstacle};
pub(crate) use self::build::Built;
pub(crate) use self::links::RowChange;
pub(crate) use self::names::KnownIds;
use self::values::JoinColumn;
pub(crate) use self::values::can_join;
use crate::file::Side;

/// The position of the root among a join's nodes.
const ROOT: usize = 0;

/// A tree of tables. A plainly copied table is a join with only a root.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Join {
    /// Each node precedes those inside it.
    nodes: Vec<Node>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Node {
    /// The table's number in the file.
    table: u32,
    fields: Vec<Field>,
    /// The form of the rows' ids in the file.
    ids: IdFormat,
    /// `None` for the root.
    edge: Option<Edge>,
}

/// The way in which a node's rows are a member of another node's rows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Edge {
    /// The member's name in the document.
    name: String,
    /// Whether the member is a list. Otherwise it is one row, or null.
    is_many: bool,
    outer_node: usize,
    outer_columns: Vec<JoinColumn>,
    inner_columns: Vec<JoinColumn>,
}

impl Edge {
    fn columns(&self, side: Side) -> &[JoinColumn] {
        match side {
            Side::Outer => &self.outer_columns,
            Side::Inner => &self.inner_columns,
        }
    }
}

impl Join {
    /// Returns the number of the root's table.
    pub(crate) fn root(&self) -> u32 {
        self.nodes[ROOT].table
    }

    pub(crate) fn uses(&self, table: u32) -> bool {
        self.nodes.iter().any(|node| node.table == table)
    }

    pub(crate) const fn has_members(&self) -> bool {
        self.nodes.len() > 1
    }

    /// Returns the join of the root alone, which tracks changed root rows but indexes no join column.
    pub(crate) fn without_members(&self) -> Self {
        Self { nodes: vec![self.nodes[ROOT].clone()] }
    }

    /// Returns the key of the root row with this id in the file.
    pub(crate) fn root_key(&self, id: &str) -> Option<Vec<String>> {
        self.nodes[ROOT].ids.key_of(id)
    }

    /// Returns the file's id of the root row with this key.
    pub(crate) fn root_id(&self, key: &[String]) -> String {
        self.nodes[ROOT].ids.id(key)
    }

    /// Returns the fields of the documents.
    pub(crate) fn fields(&self) -> Vec<Field> {
        self.fields_of(ROOT)
    }

    fn fields_of(&self, node: usize) -> Vec<Field> {
        let mut fields = self.nodes[node].fields.clone();
        for (inner, edge) in self.members_of(node) {
            let mut field = Field::new(&edge.name, FieldType::Json);
            field.is_array = edge.is_many;
            field.members = self.fields_of(inner);
            fields.push(field);
        }
        fields
    }

    /// Returns the position and the edge of each node but the root.
    fn edges(&self) -> impl DoubleEndedIterator<Item = (usize, &Edge)> {
        self.nodes.iter().enumerate().filter_map(|(at, node)| Some((at, node.edge.as_ref()?)))
    }

    fn members_of(&self, node: usize) -> impl Iterator<Item = (usize, &Edge)> {
        self.edges().filter(move |(_, edge)| edge.outer_node == node)
    }
}
