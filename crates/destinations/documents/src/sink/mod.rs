//! The store into which `keyed` writes rows, and which sends their documents at each commit.
//!
//! `keyed` is `highwater_keyed_sink::keyed`, which applies the trail to any store of keys and
//! values.
//!
//! | Term | Meaning |
//! |---|---|
//! | file | The local file with the rows of all joined tables |
//! | target | The user's cache or search server |
//! | outline | The parsed setting `documents` |
//! | root | A table that has one document for each row |
//! | output | A root of the outline, or a table that is copied without a join |
//! | claim | The step in which a task takes the target over from all earlier tasks |
//! | copy | The keys or the index of one root in the target |
//! | link | An index entry in the file that leads from a join value to the rows that have it |
//! | mark | The id of a document that must be sent again |
//!
//! | Job | Module |
//! |---|---|
//! | The traits that `keyed` calls | this one |
//! | The claim, the rows and the status | `session` |
//! | The description of the file's contents | `catalog` |
//! | The order of a commit | `commit` |
//! | Deciding which tables have documents now | `outputs` |
//! | The columns to which a join leads | `references` |
//! | The target's state | `target` |
//! | Indexes and keys in the target | `placement` |
//! | The copy of a renamed root | `renames` |
//! | Values that a later rule hides | `restrictions`, `exposure`, `stopped` |
//! | Sending and removing documents | `delivery` |

mod catalog;
mod commit;
mod delivery;
mod exposure;
mod outputs;
mod placement;
mod references;
mod renames;
mod restrictions;
mod session;
mod stopped;
mod target;

use async_trait::async_trait;
use highwater_cdc::rules::shape;
use highwater_connector::{Config, LogRecord, SinkTask, TableDescription};
use highwater_keyed_sink::keyed::layer::{Claimant, CopiedTable, Layer, LayerStatus};
use highwater_keyed_sink::keyed::{
    Address, Field, IdPage, KeyedSink, KeyedStore, Opened, Rejection, Space, Table, Write,
};
use highwater_pipeline_traits::kind::DocumentOutline;
use highwater_sink_task::selection::{
    EXCLUDED_COLUMNS, EXCLUDED_TABLES, INCLUDED_TABLES, Selection,
};
use highwater_sink_task::{CopyTask, ErrorCodes};

use self::session::Session;
pub(crate) use self::target::followed_outline;
use crate::key_ids::reversible_ids;
use crate::{Folder, Result};

/// The settings that decide which values the file may have. If one changes, the file is rebuilt.
const RULES: [&str; 5] =
    [INCLUDED_TABLES, EXCLUDED_TABLES, EXCLUDED_COLUMNS, shape::SETTING, shape::MASK_KEY];

/// Returns the task that keeps an outline's documents, and the other selected tables, in `target`.
pub fn task(
    config: &Config,
    target: impl KeyedStore,
    selection: Selection,
    outline: DocumentOutline,
    folder: Folder,
) -> Box<dyn SinkTask> {
    let connector = config.connector();
    let rules = RULES.map(|key| config.text(key)).join("\n");
    let settings = Settings {
        connector: connector.to_owned(),
        outline,
        rules,
        selection: selection.clone(),
        folder,
    };
    let store = DocumentStore { target, settings, claimant: None, session: None };
    Box::new(CopyTask::new(KeyedSink::new(connector, store).with_selection(selection)))
}

#[derive(Clone)]
struct Settings {
    connector: String,
    outline: DocumentOutline,
    /// The values of [`RULES`], which include a secret.
    rules: String,
    selection: Selection,
    folder: Folder,
}

/// The store that `keyed` sees. Its rows are in the file, and only their documents reach `target`.
struct DocumentStore<S> {
    /// Used only until the claim, which gives the session its own clone.
    target: S,
    settings: Settings,
    /// The task's identity and context, from [`Layer::attach`] until the claim moves it into the
    /// session.
    claimant: Option<Claimant>,
    /// `None` before the claim.
    session: Option<Session<S>>,
}

/// Each task starts with a clone, and must make its own claim.
impl<S: KeyedStore> Clone for DocumentStore<S> {
    fn clone(&self) -> Self {
        let settings = self.settings.clone();
        Self { target: self.target.clone(), settings, claimant: None, session: None }
    }
}

impl<S: KeyedStore> DocumentStore<S> {
    fn session(&mut self) -> Result<&mut Session<S>> {
        self.session.as_mut().ok_or_else(Self::unclaimed)
    }

    fn unclaimed() -> highwater_connector::ConnectorError {
        S::ERRORS.interrupted("the task has not claimed the target")
    }
}

#[async_trait]
impl<S: KeyedStore> KeyedStore for DocumentStore<S> {
    const ERRORS: ErrorCodes = S::ERRORS;
    const REJECTED: &'static str = S::REJECTED;
    // The file commits the rows and their checkpoint in one transaction.
    const IS_ATOMIC: bool = true;

    /// Returns the table's address in the file. Its address in the target is chosen at a commit.
    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String> {
        Ok(Address::new(name.to_owned(), reversible_ids(name, fields)?))
    }

    async fn state(&mut self) -> Result<Option<String>> {
        match &mut self.session {
            Some(session) => session.state().await,
            // Before the claim, `keyed` reads the state only to check its owner.
            None => self.target.state().await,
        }
    }

    async fn claim(&mut self) -> Result<()> {
        let claimant = self.claimant.take().ok_or_else(Self::unclaimed)?;
        self.session = Some(Session::claim(self.target.clone(), &self.settings, claimant).await?);
        Ok(())
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        self.session()?.commit(state).await
    }

    async fn get(&mut self, table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        self.session()?.rows(&table.name, ids.to_vec()).await
    }

    /// The file rejects no row. Documents that the target rejects are reported in the status.
    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        self.session()?.write(&table.name, space, writes.to_vec()).await?;
        Ok(Vec::new())
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage> {
        self.session()?.list(&table.name, space, cursor.map(str::to_owned)).await
    }

    async fn open(&mut self, table: &Table) -> Result<Opened> {
        // This adds a new table to the catalog.
        self.session()?.catalog.table(&table.name);
        Ok(Opened::Ready)
    }

    /// Returns false, so that `keyed` deletes each row. Those deletes keep the links correct. The
    /// next commit removes the table's copy from the target.
    async fn remove(&mut self, table: &Table) -> Result<bool> {
        let catalog = &mut self.session()?.catalog;
        catalog.table(&table.name).was_filled = false;
        catalog.removed.insert(table.name.clone());
        Ok(false)
    }

    // This and `has_data` ask about ownership, which only the target records.
    async fn recorded_places(&mut self) -> Result<Vec<Address>> {
        self.session()?.target.store.recorded_places().await
    }

    async fn has_data(&mut self, address: &Address) -> Result<bool> {
        self.session()?.target.store.has_data(address).await
    }

    fn layer(&mut self) -> Option<&mut dyn Layer> {
        Some(self)
    }
}

impl<S: KeyedStore> Layer for DocumentStore<S> {
    fn attach(&mut self, claimant: Claimant) {
        self.claimant = Some(claimant);
    }

    fn note_repair(&mut self) {
        if let Some(session) = &mut self.session {
            session.is_repairing = true;
        }
    }

    fn note_version(&mut self, name: &str, description: &TableDescription) {
        if let Some(session) = &mut self.session {
            session.catalog.table(name).clear_columns.add_version(description);
            session.needs_mask_check = true;
        }
    }

    fn note_read_start(&mut self, name: &str) {
        if let Some(session) = &mut self.session {
            session.catalog.table(name).clear_columns.begin_snapshot();
        }
    }

    fn note_read(&mut self, table: &CopiedTable, mark: &LogRecord) {
        if let Some(session) = &mut self.session {
            session.note_read(table, mark);
        }
    }

    fn awaited_tables(&self) -> Vec<String> {
        self.session.iter().flat_map(|session| session.outputs.awaited.iter().cloned()).collect()
    }

    fn note_uncaptured(&mut self, tables: &[String]) {
        if let Some(session) = &mut self.session {
            session.note_uncaptured(tables);
        }
    }

    fn needs_commit(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.needs_commit)
    }

    fn status(&self) -> LayerStatus {
        self.session.as_ref().map(Session::status).unwrap_or_default()
    }
}
