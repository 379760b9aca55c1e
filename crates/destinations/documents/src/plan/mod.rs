//! Adds the setting `documents` to a destination of keys and values, such as a cache or an index.
//!
//! [`Documents`] checks the setting when a pipeline is planned, and creates the task that builds
//! the documents. The *outline* is the parsed setting. It has *roots*, which are tables with one
//! document for each row, and the tables that are nested in them.
//!
//! `resolver` completes and checks what a pipeline file says, and `joins` chooses the columns of
//! one join.

mod joins;
mod resolver;
#[cfg(test)]
mod tests;

use highwater_connector::{Config, ConfigKey, Problem, SinkTask};
use highwater_keyed_sink::kind::{Contents, DocumentLayer, PlannedTable, StoreKind};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::DocumentOutline;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::safe;
use highwater_sink_task::selection::Selection;

use self::resolver::resolve;
use crate::sink::followed_outline;
use crate::{Folder, KEY, SETTING, read_outline, task};

/// The layer that gives a `KeyedKind` the setting `documents`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Documents;

/// An error in the user's outline, and its remedy.
struct Mistake {
    what: String,
    remedy: String,
}

impl Mistake {
    fn new(what: String, remedy: impl Into<String>) -> Self {
        Self { what, remedy: remedy.into() }
    }
}

impl DocumentLayer for Documents {
    const KEYS: &'static [ConfigKey] = &[KEY];

    fn problem(config: &Config, contents: Contents) -> Option<Problem> {
        let reason = match (read_outline(config), contents) {
            (Err(problem), _) => return Some(problem),
            (Ok(None), _) | (_, Contents::Rows) => return None,
            (_, Contents::ExpiringRows) => "cannot be combined with an expiry",
            (_, Contents::Nothing) => "cannot be combined with mode invalidate",
        };
        Some(Problem::new(SETTING, reason))
    }

    fn task<K: StoreKind>(
        config: &Config,
        store: K::Store,
        selection: Selection,
        server: &Host,
    ) -> Result<Box<dyn SinkTask>, Problem> {
        Ok(match read_outline(config)? {
            Some(outline) => task(config, store, selection, outline, Folder::of(server)),
            None => K::task(config, store, selection),
        })
    }

    fn plan(
        operator: &dyn Operator,
        written: &DocumentOutline,
        tables: &mut Vec<PlannedTable>,
    ) -> Result<String, CommandError> {
        let mut resolved = resolve(written, tables)?;
        for join in &resolved.joins {
            operator.detail(&safe(join));
        }
        for warning in &resolved.warnings {
            operator.warn(&safe(warning));
        }

        // The rest of the plan describes the target. It has no copy of a table that is only nested,
        // and each root has its nested fields.
        tables.retain(|table| !resolved.outline.is_only_nested(&table.source));
        for table in tables {
            table.fields.extend(resolved.fields.remove(&table.source).unwrap_or_default());
        }
        Ok(resolved.outline.to_json())
    }

    fn stored_outline(state: &str) -> DocumentOutline {
        followed_outline(state).unwrap_or_default()
    }
}
