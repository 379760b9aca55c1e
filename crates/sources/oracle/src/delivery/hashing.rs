//! Hashing of masked column values. A value is hashed before its change is buffered, because
//! buffered changes may be written to the journal topic.

use highwater_cdc::columns::{Hash, Mask};
use highwater_cdc::schema::{ColumnSchema, LogicalType};

use super::value::form::Form;
use crate::ColumnLayout;
use crate::mining::table_filter::ColumnFilter;
use crate::schema::LayoutVersion;
use crate::statement::Literal;

/// Prefix that identifies a buffered literal as a hash. The masking rules may change before the
/// commit, so a hash must never be mistaken for a value, or a value for a hash.
const MARK: &str = "HIGHWATER.HASHED('";

/// Returns the hash function that masks a column, or `None` if the column is not hashed. Only
/// character columns are hashed.
pub(crate) fn hash_of(
    filter: &ColumnFilter,
    version: &LayoutVersion,
    layout: &ColumnLayout,
) -> Option<Hash> {
    let mut column = ColumnSchema::new(&layout.name, LogicalType::Text, true);
    filter.apply_in(version, &mut column, layout.length.map(|it| it as usize));
    match column.mask {
        Some(Mask::Hash(hash)) if !column.is_excluded && Form::of(layout) == Form::Text => {
            Some(hash)
        }
        _ => None,
    }
}

/// Returns the literal that is buffered in place of a hashed column's original value.
pub(crate) fn hashed(hash: &Hash, literal: &Literal<'_>) -> Literal<'static> {
    match digits(hash, literal) {
        Some(digits) => Literal::Other(marked(&digits).into()),
        None if *literal == Literal::Null => Literal::Null,
        None => Literal::Unsupported,
    }
}

/// Hashes a text literal, or extracts the hash from a literal that was already hashed. Returns
/// `None` for other literals.
pub(super) fn digits(hash: &Hash, literal: &Literal<'_>) -> Option<String> {
    match literal {
        Literal::Text(text) | Literal::National(text) => Some(hash.of(text)),
        Literal::Other(call) => unmarked(call),
        _ => None,
    }
}

/// Wraps a hash in the marker text with which it is buffered.
pub(crate) fn marked(digits: &str) -> String {
    format!("{MARK}{digits}')")
}

/// Extracts the hash from text produced by `marked`.
pub(super) fn unmarked(text: &str) -> Option<String> {
    text.strip_prefix(MARK)?.strip_suffix("')").map(str::to_owned)
}
