//! The ids of rows in the local file and of documents in a webhook. No I/O.

use highwater_keyed_sink::keyed::{Field, FieldType, IdFormat, Template};

/// Returns a form of ids from which the keys can be recovered.
///
/// Each key column counts as text, so that a change of its type changes no id. The `k` is there only
/// because a template must start with a text. A webhook's topic stores these ids, so the form is fixed.
pub(crate) fn reversible_ids(table: &str, fields: &[Field]) -> Result<IdFormat, String> {
    let mut key: Vec<_> = fields.iter().filter(|field| field.is_key).cloned().collect();
    key.iter_mut().for_each(|field| field.kind = FieldType::Text);
    Template::parse("k{key}")?.ids(table, &key)
}
