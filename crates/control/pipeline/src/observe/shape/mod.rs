//! Checks `where`, `columns`, `mask` and `rename` against the source, and previews their result.
//!
//! `binding` applies a destination's rules to the source's tables, `constraints` reads what they could
//! break, `samples` tries the masks on rows, `checks` reports all that, and `preview` reads a few rows. `review` decides about later tables
//! and columns.

mod binding;
mod checks;
mod constraints;
mod document_preview;
mod preview;
mod review;
mod samples;
