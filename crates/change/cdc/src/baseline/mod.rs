//! Starts a new consumer of a trail with the current rows of its tables. No I/O.
//!
//! A *baseline* is a complete snapshot that was read for new consumers. Its rows, marks and gaps
//! carry [`HEADER`], and consumers that already have the rows skip them.
//!
//! A new consumer starts each table at its newest complete snapshot, of any kind, before the offset
//! [`Filter::until`]. That offset is all that the consumer stores: the starts that still lie ahead
//! of it can be found again in the records that it has yet to read.

mod filter;
mod index;
mod source_tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connector::ConnectorError;

use crate::columns::HiddenBacklog;
use crate::rules::{RowVersions, SourceCatalog};

pub use filter::Filter;
pub use index::{SnapshotIndex, Start};
pub use source_tables::{Ancestors, Missing, REPORT, ReadState, SourceTables, plan, request};

/// The name of the header on a baseline's rows, marks and gaps.
pub const HEADER: &str = crate::header_names::BASELINE;

/// The name of the source's fact that lists, as JSON, the tables whose rows a foreign key may have
/// changed without records. They are stale only for consumers that do not repeat such actions.
pub const CASCADED_FACT: &str = "cascaded_tables";

/// Returns true if a record with these headers belongs to a baseline.
#[inline]
pub fn is_baseline(headers: &[(String, Bytes)]) -> bool {
    headers.iter().any(|(name, _)| name == HEADER)
}

/// The answer to [`Baselines::start`].
#[derive(Clone, Debug)]
pub enum Answer {
    /// The trail holds a complete snapshot of every wanted table.
    Ready(Start),
    /// The caller must ask again. The sentence says what it is waiting for.
    Waiting(String),
    /// These tables must be read from the source, and the caller may not cause a read.
    NeedsRead(Vec<String>),
    /// The topic cannot have baselines, for this reason.
    Unsupported(String),
}

/// The service that finds snapshots in trails, and requests the missing ones from their sources.
#[async_trait]
pub trait Baselines: Send + Sync {
    /// Finds the start of a new consumer of the tables that `wants` selects. Requests a baseline of
    /// those without a snapshot if `may_read` is true. The call can be cancelled.
    ///
    /// # Errors
    /// When the log cannot be read, or the source failed to read a table.
    async fn start(
        &self,
        topic: &str,
        wants: &(dyn for<'t> Fn(&'t str) -> bool + Sync),
        may_read: bool,
    ) -> Result<Answer, ConnectorError>;

    /// Restores a consumer's filter from its [`Filter::until`].
    ///
    /// # Errors
    /// When the log cannot be read up to that offset.
    async fn resume(&self, topic: &str, until: i64) -> Result<Filter, ConnectorError>;

    /// Returns the offset before which the trail may hold tables, columns or values that its source
    /// hides today. [`Self::start`] never starts a consumer there (rule R12).
    ///
    /// # Errors
    /// When the log cannot be read.
    async fn hidden_before(&self, _topic: &str) -> Result<i64, ConnectorError> {
        Ok(0)
    }

    /// Returns what a reader must hide in the records before [`Self::hidden_before`], if anything.
    /// The answer is cached, so a reader can ask for each batch.
    ///
    /// # Errors
    /// When the log cannot be read.
    async fn hidden_backlog(
        &self,
        _topic: &str,
    ) -> Result<Option<Arc<HiddenBacklog>>, ConnectorError> {
        Ok(None)
    }

    /// Returns true if the source has finished a table of which a reader of the whole trail finds no
    /// snapshot, as after a [direct copy](crate::direct).
    ///
    /// # Errors
    /// When the log cannot be read.
    async fn has_bypassed_rows(&self, _topic: &str) -> Result<bool, ConnectorError> {
        Ok(false)
    }

    /// Returns the tables whose snapshot and later changes do not give their current rows, because
    /// they are stale or no longer captured. Returns `None` if the source's state cannot be read.
    async fn stale_tables(&self, _topic: &str) -> Option<Vec<String>> {
        Some(Vec::new())
    }

    /// Returns the versions of the trail's rows, or `None` if the log cannot be read. The first call
    /// may read the whole trail.
    async fn row_versions(&self, _topic: &str) -> Option<RowVersions> {
        None
    }

    /// Reads the catalog of the topic's source. Returns `None` if the source does not answer.
    async fn catalog(&self, _topic: &str) -> Option<SourceCatalog> {
        Some(SourceCatalog::default())
    }
}
