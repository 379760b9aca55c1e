//! The operations that a store provides.

use async_trait::async_trait;
use highwater_connector::Column;
use highwater_destination::ErrorCodes;
use serde::{Deserialize, Serialize};

use crate::Result;

/// The source's text of each key column, in the table's order.
pub type Key = Vec<String>;

/// The source's text of each of a [`Table`]'s columns. `None` is NULL.
pub type Row = Vec<Option<String>>;

/// A key with its new row, or with `None` to delete it.
pub type Write = (Key, Option<Row>);

/// The copy of a source table. Its columns can differ in each call, so a store keeps values by name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Table {
    /// The qualified name, after the destination's renames.
    pub name: String,
    /// The columns that the sink receives.
    pub columns: Vec<Column>,
}

/// One of the two sets of keys that each table has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Space {
    /// The copy itself.
    Rows,
    /// The keys that a snapshot has not delivered yet. Their rows are empty, and are never read.
    Unconfirmed,
}

/// A part of a list of keys.
#[derive(Debug)]
#[non_exhaustive]
pub struct KeyPage {
    pub(super) keys: Vec<Key>,
    pub(super) next: Option<String>,
}

impl KeyPage {
    /// Creates a page. `next` is the cursor of the following page, unless this is the last one.
    pub const fn new(keys: Vec<Key>, next: Option<String>) -> Self {
        Self { keys, next }
    }
}

/// A target of keys and values. Each task works with a new clone, which connects when it is first used.
///
/// Reads see all earlier writes of the same clone. The store may lose its data, or return to an earlier
/// moment, if that affects the rows and the state alike.
#[async_trait]
pub trait KeyedStore: Clone + Send + Sync + 'static {
    /// The codes of the errors that all destinations share.
    const ERRORS: ErrorCodes;

    /// The code of the error for a bad record, or for a target that the sink must not use.
    const REJECTED: &'static str;

    /// Whether writes take effect only with the next [`Self::commit`]. Otherwise a crash during a few
    /// operations that cannot be repeated, such as renaming a column, has the table read again.
    const IS_ATOMIC: bool = false;

    /// Returns the state that was last committed, as the target has it now.
    async fn state(&mut self) -> Result<Option<String>>;

    /// Takes over the target. Writes and commits must fail after a later claim, and after the store
    /// has lost anything that this clone has written.
    async fn claim(&mut self) -> Result<()>;

    /// Returns the row of each key, in order. A column that a stored row lacks is NULL.
    async fn get(&mut self, table: &Table, keys: &[Key]) -> Result<Vec<Option<Row>>>;

    /// Replaces and deletes whole rows. The keys are distinct, and a deleted one need not exist.
    async fn write(&mut self, table: &Table, space: Space, writes: Vec<Write>) -> Result<()>;

    /// Returns the first keys, or those at a cursor. The pages must have each key exactly once, even if
    /// the keys of earlier pages are written or deleted in between. A table that was never written has none.
    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<KeyPage>;

    /// Makes all writes durable, and then or at once replaces the state.
    async fn commit(&mut self, state: &str) -> Result<()>;

    /// Checks a new row, in which unchanged values are still NULL.
    ///
    /// # Errors
    /// The reason why the store cannot hold it, without any value. The record then counts as bad.
    fn check_row(&self, _table: &Table, _row: &[Option<String>]) -> Result<(), String> {
        Ok(())
    }
}
