//! Sort orders, and the design of a new table: its partitioning and its sort order.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{PartitionField, Schema, TableMetadata, Transform};

const ORDERS: &str = "sort-orders";
const DEFAULT_ORDER: &str = "default-sort-order-id";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SortField {
    pub(crate) source_id: i32,
    transform: String,
    direction: String,
    null_order: String,
}

impl SortField {
    /// Creates a sort field in which NULL is less than every value, as in Spark.
    pub(crate) fn new(source_id: i32, is_descending: bool) -> Self {
        Self {
            source_id,
            transform: Transform::Identity.into(),
            direction: if is_descending { "desc" } else { "asc" }.to_owned(),
            null_order: if is_descending { "nulls-last" } else { "nulls-first" }.to_owned(),
        }
    }

    pub(crate) fn is_identity(&self) -> bool {
        self.transform == Transform::Identity.name()
    }

    pub(crate) fn is_descending(&self) -> bool {
        self.direction == "desc"
    }

    pub(crate) fn has_nulls_first(&self) -> bool {
        self.null_order == "nulls-first"
    }
}

/// A table's sort order. The id 0 is reserved for the order without fields.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SortOrder {
    pub(crate) order_id: i32,
    pub(crate) fields: Vec<SortField>,
}

/// The partitions and the sort order of a new table, whose fields are numbered from 1.
#[derive(Clone, Debug, Default)]
pub(crate) struct Design {
    pub(crate) partition: Vec<PartitionField>,
    pub(crate) sort: Vec<SortField>,
}

impl Design {
    pub(crate) fn spec(&self) -> Value {
        json!({"spec-id": 0, "fields": self.partition})
    }

    pub(crate) fn order(&self) -> SortOrder {
        // The id is 0 for an unsorted table, and otherwise 1.
        SortOrder { order_id: (!self.sort.is_empty()).into(), fields: self.sort.clone() }
    }
}

impl TableMetadata {
    pub(super) fn sort_orders(&self) -> Vec<SortOrder> {
        self.other.get(ORDERS).and_then(|all| Vec::deserialize(all).ok()).unwrap_or_default()
    }

    pub(crate) fn sort_order(&self) -> SortOrder {
        let id = self.other.get(DEFAULT_ORDER).unwrap_or(&Value::Null);
        self.sort_orders().into_iter().find(|order| *id == order.order_id).unwrap_or_default()
    }

    /// Returns the order that the table needs if `schema` lacks a field of the present one. A retyped
    /// column is a new field of the same name.
    pub(crate) fn sort_order_for(&self, schema: &Schema) -> Option<SortOrder> {
        let present = self.sort_order().fields;
        let successor = |field: &SortField| {
            let old = self.schema().field(field.source_id).filter(|_| field.is_identity());
            let kept = schema.field(field.source_id).filter(|it| !it.is_placeholder());
            let new = kept.or_else(|| schema.field_named(&old?.name))?;
            Some(SortField { source_id: new.id, ..field.clone() })
        };
        let fields: Vec<_> = present.iter().filter_map(successor).collect();
        let orders = self.sort_orders();
        let order_id = match orders.iter().find(|order| order.fields == fields) {
            Some(known) => known.order_id,
            None if fields.is_empty() => 0,
            None => orders.iter().map(|order| order.order_id).max()?.saturating_add(1),
        };
        (fields != present).then_some(SortOrder { order_id, fields })
    }

    pub(super) fn set_sort_order(&mut self, order: &SortOrder) {
        let mut orders = self.sort_orders();
        if !orders.contains(order) {
            orders.push(order.clone());
        }
        self.other.insert(ORDERS.to_owned(), json!(orders));
        self.other.insert(DEFAULT_ORDER.to_owned(), order.order_id.into());
    }
}
