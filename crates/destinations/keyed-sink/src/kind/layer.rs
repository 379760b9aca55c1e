//! The extension point for the setting `documents`, which nests the rows of several tables in one document.
//!
//! A *layer* runs between the sink and any store. It keeps the tables' rows, and writes the joined documents
//! to the store. An *outline* is the parsed setting: the root tables, and the tables nested in each.

use highwater_connector::{Config, ConfigKey, Problem, SinkTask};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::DocumentOutline;
use highwater_pipeline_traits::operator::Operator;
use highwater_sink_task::selection::Selection;

use super::{CommandResult, Contents, PlannedTable, StoreKind};

/// The builder of documents. `()` has none, so that each table is copied alone.
pub trait DocumentLayer: Send + Sync + 'static {
    /// Its settings. Without any, a pipeline file cannot have `documents`.
    const KEYS: &'static [ConfigKey] = &[];

    /// Returns the reason why a sink with these `contents` cannot have its configuration.
    fn problem(_config: &Config, _contents: Contents) -> Option<Problem> {
        None
    }

    /// Creates the sink's task.
    ///
    /// # Errors
    /// If a setting is invalid.
    fn task<K: StoreKind>(
        config: &Config,
        store: K::Store,
        selection: Selection,
        _server: &Host,
    ) -> Result<Box<dyn SinkTask>, Problem> {
        Ok(K::task(config, store, selection))
    }

    /// Checks the outline that the user has `written` against a plan's `tables`, and returns the completed
    /// setting to store.
    ///
    /// It removes the tables that are only nested from `tables`, and adds the nested fields to the roots.
    ///
    /// # Errors
    /// The first mistake in `written`.
    fn plan(
        _operator: &dyn Operator,
        _written: &DocumentOutline,
        _tables: &mut Vec<PlannedTable>,
    ) -> CommandResult<String> {
        Ok(String::new())
    }

    /// Returns the documents that a store's committed state describes.
    fn stored_outline(_state: &str) -> DocumentOutline {
        DocumentOutline::default()
    }
}

impl DocumentLayer for () {}
