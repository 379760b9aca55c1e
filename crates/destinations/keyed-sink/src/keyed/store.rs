//! The traits that a store or a cache implements, and the types that they exchange with the sink.
//!
//! The *sink* is the shared code that applies the source's records. It keeps a *copy* of each table
//! as JSON documents in a *container*, such as an index. Its *state* is one text with its position
//! and all that it knows about the copies. The store saves that text without interpreting it.
//!
//! A task calls `claim` once, `open` for each table, and then `get`, `write` and `commit` for each
//! batch. After a crash, the next task repeats the writes since the last commit. Plans and `verify`
//! read without a claim.
//!
//! A *layer* is a store that keeps the rows itself, and writes joined documents to another store.

use async_trait::async_trait;
pub use highwater_cdc::rules::events::FieldType;
use highwater_sink_task::ErrorCodes;
use serde::{Deserialize, Serialize};

use super::IdFormat;
use super::layer::{Claimant, Layer};
use crate::Result;

/// A member of a table's documents.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Field {
    /// The column's name, after the destination's renames.
    pub name: String,
    /// The type of the value, or of an array's elements.
    pub kind: FieldType,
    /// Whether the value is an array, which may have several dimensions.
    pub is_array: bool,
    /// Whether the column is part of the key.
    pub is_key: bool,
    /// The members of a [`FieldType::Json`] object, or of an array's objects, if all have the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<Self>,
    /// Whether the source's text can be recovered from a value.
    pub(crate) is_reversible: bool,
}

impl Field {
    /// Creates a field that is neither an array nor part of the key.
    pub fn new(name: &str, kind: FieldType) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            is_array: false,
            is_key: false,
            members: Vec::new(),
            is_reversible: true,
        }
    }

    pub(super) fn has_type_of(&self, other: &Self) -> bool {
        self.kind == other.kind && self.is_array == other.is_array && self.members == other.members
    }
}

/// The place of a table's documents. The sink saves it, and moves the copy if the settings change
/// it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Address {
    /// The name of the index or collection. Empty if all tables share one set of ids.
    pub container: String,
    /// The form of the documents' ids.
    pub ids: IdFormat,
}

impl Address {
    /// Creates an address.
    pub const fn new(container: String, ids: IdFormat) -> Self {
        Self { container, ids }
    }

    /// Returns true if a document could belong to both addresses.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.container == other.container
            && (!self.container.is_empty() || self.ids.overlaps(&other.ids))
    }
}

/// The copy of a source table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Table {
    /// The qualified name, after the destination's renames.
    pub name: String,
    /// The members of its documents.
    pub fields: Vec<Field>,
    /// The result of [`KeyedStore::locate`].
    pub address: Address,
}

impl Table {
    /// Creates a table.
    pub const fn new(name: String, fields: Vec<Field>, address: Address) -> Self {
        Self { name, fields, address }
    }
}

/// One of the sets of ids that a table has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Space {
    /// The copy itself.
    Rows,
    /// The ids that a snapshot has not delivered yet. Their documents are `{}`, and are never read.
    /// The first write creates this space. Until then it is empty.
    Unconfirmed,
    /// The documents between [`KeyedStore::begin_replacement`] and [`KeyedStore::end_replacement`].
    /// They are only written.
    Replacement,
}

/// An id with its new document, or with `None` to delete it. A document is the text of a JSON
/// object.
pub type Write = (String, Option<String>);

/// A document that the store has not accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rejection {
    /// The document's position among the writes.
    pub index: usize,
    /// The cause, without any value of the document.
    pub reason: String,
    /// Whether the store may be at fault. The earlier document then stays, and the write is retried.
    pub is_postponed: bool,
}

impl Rejection {
    /// Creates the rejection of a document that is provably at fault.
    pub const fn new(index: usize, reason: String) -> Self {
        Self { index, reason, is_postponed: false }
    }

    /// Creates the rejection of a document that the store may accept later.
    pub const fn postponed(index: usize, reason: String) -> Self {
        Self { index, reason, is_postponed: true }
    }
}

/// A part of a list of ids.
#[derive(Debug)]
pub struct IdPage {
    /// The ids. A page can be empty even if it is not the last.
    pub ids: Vec<String>,
    /// The cursor of the following page, unless this is the last one.
    pub next: Option<String>,
}

impl IdPage {
    /// Creates a page.
    pub const fn new(ids: Vec<String>, next: Option<String>) -> Self {
        Self { ids, next }
    }
}

/// The result of preparing a store for a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Opened {
    /// The table's documents can be written.
    Ready,
    /// The store cannot hold the table, for this reason. The other tables continue.
    Refused(String),
}

/// A target of JSON documents with ids. Each task works with a new clone, which connects when it is
/// first used.
///
/// Reads see all earlier writes of the same clone. The store may lose its data, or return to an
/// earlier moment, if that affects the documents and the state alike, or changes
/// [`Self::instance`].
#[async_trait]
pub trait KeyedStore: Clone + Send + Sync + 'static {
    /// The codes of the errors that all destinations share.
    const ERRORS: ErrorCodes;

    /// The code of the error for a bad record, or for a target that the sink must not use.
    const REJECTED: &'static str;

    /// The size of the trail's records at which a batch ends.
    const BATCH_BYTES: usize = 4 << 20;

    /// Whether writes take effect only with the next [`Self::commit`]. Otherwise a crash during a
    /// few operations that cannot be repeated, such as renaming a column, has the table read again.
    const IS_ATOMIC: bool = false;

    /// Whether replacing a document can move others in [`Self::list`]. A new column then also needs
    /// [`Self::begin_replacement`].
    const REORDERS_ON_WRITE: bool = false;

    /// Whether the target records which connector may write each address, because other programs
    /// share it. Such a store implements [`Self::recorded_places`], [`Self::has_data`] and
    /// [`Self::end_rights`].
    const RECORDS_OWNERS: bool = false;

    /// Chooses the place of a table, without I/O. `name` is [`Table::name`].
    ///
    /// # Errors
    /// The reason why the table has no valid address. It then stops alone.
    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String>;

    /// Returns true if the settings choose a place for this very table, as opposed to a rule for
    /// all tables. The table then keeps that place when the source renames it.
    fn has_template(&self, _name: &str) -> bool {
        false
    }

    /// Returns true if documents expire, so that a missing one is no defect.
    fn expires(&self) -> bool {
        false
    }

    /// Returns the state that was last committed, as the target has it now.
    async fn state(&mut self) -> Result<Option<String>>;

    /// Takes over the target. Writes and commits must fail after a later claim, and after the store
    /// has lost anything that this clone has written.
    async fn claim(&mut self) -> Result<()>;

    /// Makes all writes durable, and then or at once replaces the state.
    async fn commit(&mut self, state: &str) -> Result<()>;

    /// Returns the document of each id, in order.
    async fn get(&mut self, table: &Table, ids: &[String]) -> Result<Vec<Option<String>>>;

    /// Returns the fields that [`Self::get`] may return with other values than were written, as
    /// after an ingest pipeline. The sink never writes those values back.
    async fn altered_fields(&mut self, _table: &Table) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Returns the fields whose numbers the store keeps only approximately. They can be written
    /// back, but not compared.
    async fn rounded_fields(&mut self, _table: &Table) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Replaces and deletes whole documents. The ids are distinct, and a deleted one need not
    /// exist. Returns the rejected documents. Unless one is postponed, the sink deletes its earlier
    /// version.
    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>>;

    /// Returns the first ids, or those at a cursor. The pages must have each id at least once, even
    /// if the ids of earlier pages are written or deleted in between. The sink ignores ids of
    /// another form.
    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage>;

    /// Creates the table's container if it is missing, and adds the fields that it lacks. The sink
    /// calls this for each table after a claim, and again whenever its fields or its instance have
    /// changed.
    async fn open(&mut self, _table: &Table) -> Result<Opened> {
        Ok(Opened::Ready)
    }

    /// Prepares the move of a table from the container of `from` to that of `to`. If the latter is
    /// missing, a store whose containers have settings creates it with those of the former. This can
    /// be repeated, and [`Self::open`] follows.
    async fn open_successor(&mut self, _from: &Table, _to: &Table) -> Result<Opened> {
        Ok(Opened::Ready)
    }

    /// Leads the readers of `from` to `to`, as by moving aliases, just before `from` is removed.
    async fn hand_over(&mut self, _from: &Table, _to: &Table) -> Result<()> {
        Ok(())
    }

    /// Returns a text that changes whenever the table's container is created again, or `None` if
    /// the container is missing. After a change that the sink has not caused, the table is read
    /// again.
    async fn instance(&mut self, _table: &Table) -> Result<Option<String>> {
        Ok(Some(String::new()))
    }

    /// Prepares an empty container with the table's new fields, in place of any unfinished one.
    /// Returns the space that receives all documents again. By default they are rewritten in place.
    async fn begin_replacement(&mut self, _table: &Table) -> Result<Space> {
        Ok(Space::Rows)
    }

    /// Shows [`Space::Replacement`] to readers in one step, and removes the earlier documents.
    async fn end_replacement(&mut self, _table: &Table) -> Result<()> {
        Ok(())
    }

    /// Removes or empties the container of a table that is gone, and returns true. By default it
    /// returns false, and the sink deletes each document.
    async fn remove(&mut self, _table: &Table) -> Result<bool> {
        Ok(false)
    }

    /// Returns the addresses that a connector of this name has written, even if the state is lost
    /// or [`Self::end_rights`] has ended the right to write them.
    async fn recorded_places(&mut self) -> Result<Vec<Address>> {
        Ok(Vec::new())
    }

    /// Returns true if an address has any data, whoever has written it.
    async fn has_data(&mut self, _address: &Address) -> Result<bool> {
        Ok(false)
    }

    /// Ends this connector's rights to all addresses but those of `kept`, and deletes no data. It
    /// needs no claim.
    async fn end_rights(&mut self, _kept: &[Table]) -> Result<()> {
        Ok(())
    }

    /// Receives the task's services from a layer in front of this store, before the claim.
    fn note_claimant(&mut self, _claimant: &Claimant) {}

    /// Returns the store's further hooks, if it is a layer in front of another store.
    fn layer(&mut self) -> Option<&mut dyn Layer> {
        None
    }
}

/// An application's own cache, from which [`InvalidatingSink`](super::InvalidatingSink) only
/// deletes. Each task works with a new clone, which connects when it is first used.
#[async_trait]
pub trait Cache: Clone + Send + Sync + 'static {
    /// The codes of the errors that all destinations share.
    const ERRORS: ErrorCodes;

    /// The code of the error for a bad record.
    const REJECTED: &'static str;

    /// Returns the form of a table's keys, without I/O, or `None` if the cache has no keys of the
    /// table.
    ///
    /// # Errors
    /// The reason why the table has no valid template. It then stops alone.
    fn ids(&self, name: &str, fields: &[Field]) -> Result<Option<IdFormat>, String>;

    /// Returns a text that changes with any table's template. All tables are then swept.
    fn templates(&self) -> String {
        String::new()
    }

    /// Returns a text that changes when the server restarts, or another one takes its place.
    async fn server_id(&mut self) -> Result<String>;

    /// Deletes keys, which need not exist.
    async fn delete(&mut self, ids: &[String]) -> Result<()>;

    /// Returns the first keys that start with `prefix`, or those at a cursor.
    async fn list(&mut self, prefix: &str, cursor: Option<&str>) -> Result<IdPage>;
}
