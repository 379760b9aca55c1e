//! Describes and decodes documents with nested rows for `verify`. No I/O.
//!
//! A *member* is a field of an *outer* row that holds *inner* rows of another table. With `is_many`, the inner
//! rows refer to the outer row, as items do to their order. Otherwise the outer row refers to one inner row, as
//! an order does to its customer. `by` names the referring columns, in the order of `to` or else of the key.

use std::collections::BTreeMap;

use highwater_pipeline_traits::kind::OutlineMember;
use highwater_verify::{Link, LinkMatching, NestedTable, StoredRow};
use serde_json::value::RawValue;

use crate::keyed::compared::compared_text;
use crate::keyed::document::{Members, NULL};
use crate::keyed::{Field, FieldType};

/// Returns the joins of the `members` of rows with these `fields`, or `None` if the two disagree.
pub(super) fn nested_tables(
    fields: &[Field],
    members: &[OutlineMember],
) -> Option<Vec<NestedTable>> {
    let mut tables = Vec::new();
    for member in members {
        let inner_fields = field_named(fields, &member.name)?.members.as_slice();
        let (referring, referred) =
            if member.is_many { (inner_fields, fields) } else { (fields, inner_fields) };
        let key: Vec<_> = if member.to.is_empty() {
            referred.iter().filter(|field| field.is_key).collect()
        } else {
            member.to.iter().filter_map(|name| field_named(referred, name)).collect()
        };
        if key.len() != member.by.len() {
            return None;
        }

        let mut links = Vec::new();
        for (by, key_field) in member.by.iter().zip(key) {
            let matching = link_matching([field_named(referring, by)?.kind, key_field.kind]);
            let (outer, inner) =
                if member.is_many { (&key_field.name, by) } else { (by, &key_field.name) };
            links.push(Link { outer: outer.clone(), inner: inner.clone(), matching });
        }

        let nested = nested_tables(inner_fields, &member.members)?;
        tables.push(NestedTable {
            field: member.name.clone(),
            table: member.table.clone(),
            links,
            nested,
        });
    }

    // A stored field with nested rows that no member describes is a disagreement too.
    let nesting_fields = fields.iter().filter(|field| !field.members.is_empty());
    (nesting_fields.count() == tables.len()).then_some(tables)
}

fn field_named<'a>(fields: &'a [Field], name: &str) -> Option<&'a Field> {
    fields.iter().find(|field| field.name == name)
}

/// Returns how two joined columns are compared. Equal UUIDs or decimals can have different texts.
fn link_matching(kinds: [FieldType; 2]) -> LinkMatching {
    if kinds.contains(&FieldType::Uuid) {
        LinkMatching::Uuid
    } else if kinds.contains(&FieldType::Decimal) {
        LinkMatching::Number
    } else {
        LinkMatching::Exact
    }
}

/// Decodes a row with its members. Text that is no JSON object gives a row without any value.
pub(super) fn stored_row(fields: &[Field], json: &str) -> StoredRow {
    let mut row = StoredRow { values: BTreeMap::new(), members: BTreeMap::new() };
    let Some(object) = Members::parse(json) else { return row };

    for field in fields {
        let Some(json) = object.get(&field.name) else { continue };
        if field.members.is_empty() {
            row.values.extend(compared_text(field, json).map(|text| (field.name.clone(), text)));
        } else if let Some(rows) = nested_rows(field, json) {
            row.members.insert(field.name.clone(), rows);
        }
    }
    row
}

fn nested_rows(field: &Field, json: &str) -> Option<Vec<StoredRow>> {
    if field.is_array {
        let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        return Some(items.iter().map(|item| stored_row(&field.members, item.get())).collect());
    }
    Some(Vec::from_iter((json != NULL).then(|| stored_row(&field.members, json))))
}
