//! The seam for a sink in front of any store, which joins several tables to documents.

use highwater_connector::{Config, ConfigKey, Problem, SinkTask};
use highwater_control::host::Host;
use highwater_control::kind::internal::DocumentOutline;
use highwater_control::operator::Operator;
use highwater_destination::selection::Selection;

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

    /// Checks the documents against a plan's `tables`, and returns the setting to store. Afterwards
    /// `tables` has only those with a place in the store, with all fields of their documents.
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
