//! Decodes the registrations, states and mappings that a sink keeps in `highwater_tables`. No I/O.
//!
//! The sink may be of another release than the command, so only the needed fields are read.

use highwater_verify::TableName;
use serde::Deserialize;

use crate::shared::sql::Marker;
use crate::shared::sql::bookkeeping::{
    Registration, RowContents, RowKey, StoredRow, joined_mappings,
};
use crate::shared::target::TableState;

/// A part of the sink's mapping of a source table to its copy.
#[derive(Deserialize)]
struct StoredMapping {
    /// The source connector's `topic.prefix` and the source table's full name.
    origin: (String, String),
    is_dropped: bool,
    table: StoredCopyName,
    marker: Option<Marker>,
}

#[derive(Deserialize)]
struct StoredCopyName {
    table: String,
}

/// A sink's records of its copies.
pub(crate) struct StoredCopies {
    pub(crate) registrations: Vec<Registration>,
    states: Vec<TableState>,
    mappings: Vec<StoredMapping>,
}

impl StoredCopies {
    pub(crate) fn of(rows: &[StoredRow]) -> Self {
        let mut registrations = Vec::new();
        let mut states = Vec::new();
        for row in rows {
            match &row.contents {
                RowContents::Registration(registration) => registrations.push(registration.clone()),
                RowContents::Note(RowKey::State(_), json) => {
                    states.push(TableState::parse(json));
                }
                _ => {}
            }
        }

        let mappings = joined_mappings(rows).into_values();
        let mappings = mappings.filter_map(|json| serde_json::from_str(&json).ok()).collect();
        Self { registrations, states, mappings }
    }

    /// Returns the state of the source table whose full name `is_source` accepts.
    pub(crate) fn state(&self, is_source: impl Fn(&str) -> bool) -> Option<&TableState> {
        self.states.iter().find(|state| state.source.as_deref().is_some_and(&is_source))
    }

    /// Returns the sink's identification of the target table `copy` of the table `source`.
    pub(crate) fn marker(&self, source: &str, copy: &TableName) -> Option<&Marker> {
        let mapping = self.mappings.iter().find(|mapping| {
            mapping.origin.1 == source && !mapping.is_dropped && mapping.table.table == copy.table
        })?;
        mapping.marker.as_ref()
    }
}
