//! The tables and columns that somebody has reviewed for a destination, and its treatment of all others.
//!
//! A plan *reviews* a table or column by storing its label with the destination's rules. One that
//! appears later can *wait*: its values are not sent until a rule or the file's `reviewed` releases it.
//! `shape::coverage::review` decides which ones wait.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::TableDescription;
use serde::{Deserialize, Serialize};

/// The name of the shape's entry that has the condition for every table, `new` and the reviewed names.
pub const EVERY_TABLE: &str = "*";

/// The reviewed tables, each with those of its columns that the rules depend on. Both are given by
/// their labels, which are their names unless another table or column had the name first.
pub type ReviewedNames = BTreeMap<String, BTreeSet<String>>;

/// The value of a destination's `new`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NewNames {
    /// Every later table and column waits.
    Hold,
    /// Nothing waits.
    Send,
}

/// One table that a destination selects after a change.
pub struct ReviewedTable {
    /// Its newest version.
    pub description: TableDescription,
    /// Whether the destination selected it before the change.
    pub was_selected: bool,
}

/// The names to store with a destination's changed rules.
#[derive(Default)]
pub struct ShapeReview {
    /// The tables and columns that need no further review.
    pub reviewed: ReviewedNames,
    /// The qualified names of the tables and columns that no longer wait.
    pub released: Vec<String>,
}
