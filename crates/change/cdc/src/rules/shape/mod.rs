//! A destination's *shape*: its `where`, `columns`, `mask` and `rename` rules. These items can change in any release.
//!
//! `spec` is the stored form, and `parser` reads a condition. `coverage` finds a table's rules, and
//! `binding` resolves them against one of its versions, with `predicate` and `mask` for its types. The resulting [`TableShape`]
//! rewrites records (`record`, `rows`) and table definitions (`definition`). `check` and `differences`
//! are used by pipeline plans, and `shaper` by webhooks and streams.
//!
//! Unlike [`Rules`](super::Rules), a shape fails closed: whatever it cannot decide is an error.

mod binding;
mod cells;
mod check;
mod coverage;
mod definition;
mod differences;
mod error;
mod gap;
mod mask;
mod parser;
mod predicate;
mod record;
mod rows;
mod shaper;
mod spec;
mod table;
#[cfg(test)]
mod tests;

pub use check::{OTHER_KEYS_REMEDY, ShapeFinding};
pub use error::{STOPPED, ShapeError, ShapeRule};
pub use mask::{ColumnMask, MaskError, MaskSpec};
pub use parser::{
    CastType, CompareOperator, JsonResult, JsonStep, LikePattern, RowCondition, RowValue,
    SqlLiteral, ValueCheck, ValueOperation,
};
pub use record::{is_cascade_only, without_statements};
pub(super) use rows::{is_placeholder, text_of};
pub use shaper::{ShapedRecord, TrailShaper};
pub use spec::{
    DestinationShape, KEYS, MASK_KEY, MASK_KEY_ID, OtherKeys, SETTING, ShapeSpec, TableShapeSpec,
    mask_key_id,
};
pub use table::{ShapedColumn, TableShape};
