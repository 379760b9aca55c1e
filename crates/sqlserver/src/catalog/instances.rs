//! Decides from which capture instance a table is read, and whether changes were lost. No I/O.

use std::fmt::Display;

use highwater_connector::ConnectorError;
use serde::{Deserialize, Serialize};

use super::Catalog;
use crate::error::{code, lost_position};
use crate::offset::{Lsn, Offset};
use crate::schema::Instance;

/// Identifies the capture instance from which a table is read. It is saved as JSON in the state
/// topic, so its serialized form must stay compatible.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Capture {
    pub(crate) source: i32,
    pub(crate) instance: i32,
    pub(crate) created: i64,
    /// The instance's lowest available LSN when it was first seen. Only CDC cleanup raises that
    /// LSN.
    pub(crate) since: Lsn,
    /// The number of column type changes that the capture instance had at the last check. `None` in
    /// state stored by release 0.2.0.
    pub(crate) type_changes: Option<u32>,
}

impl Capture {
    pub(crate) const fn of(instance: &Instance) -> Self {
        Self {
            source: instance.source.id,
            instance: instance.id,
            created: instance.created,
            since: instance.start,
            type_changes: Some(instance.type_changes),
        }
    }

    pub(crate) const fn is(&self, instance: &Instance) -> bool {
        self.instance == instance.id && self.created == instance.created
    }
}

/// Whether a capture instance has all of a table's undelivered changes and, if not, the reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Continuity {
    /// The instance has every undelivered change of the table.
    Complete,
    /// The table was not captured before.
    New,
    /// Changes were lost. Either a new capture instance began too late to continue from the old
    /// one, or a different table now has this name.
    Replaced,
    /// CDC cleanup has deleted changes that were not yet delivered.
    Cleaned,
}

/// Whether and how a table with this name has been captured so far.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Known {
    Never,
    /// The table has lost its last capture instance.
    Interrupted,
    From(Capture),
}

/// Chooses the capture instance from which to read a table's changes starting at LSN `first`. As in
/// Debezium, that is the newest instance whose start LSN has been reached.
pub(crate) fn choose<'a>(
    instances: &[&'a Instance],
    known: Known,
    first: Lsn,
) -> Option<(&'a Instance, Continuity)> {
    let all = || instances.iter().copied();
    let begun = all()
        .filter(|instance| instance.start <= first)
        .max_by_key(|instance| (instance.created, instance.id));
    let chosen = begun.or(all().min_by_key(|instance| instance.start))?;
    let capture = match known {
        Known::Never => return Some((chosen, Continuity::New)),
        Known::From(capture) if capture.source == chosen.source.id => capture,
        Known::From(_) | Known::Interrupted => return Some((chosen, Continuity::Replaced)),
    };
    // If every instance starts after `first`, the instance in use decides. An unchanged start means
    // that it has simply not begun yet, and a higher one that cleanup has removed changes.
    Some(match (begun, all().find(|instance| capture.is(instance))) {
        (Some(begun), _) => (begun, Continuity::Complete),
        (None, Some(own)) if own.start == capture.since => (own, Continuity::Complete),
        (None, Some(own)) => (own, Continuity::Cleaned),
        (None, None) => (chosen, Continuity::Replaced),
    })
}

/// Returns the LSN just before the start of each capture instance, for the tables that have two. At
/// such an LSN the connector may switch instances.
fn switches(catalog: &Catalog) -> impl Iterator<Item = Lsn> {
    let pairs = catalog.tables().filter(|(_, instances)| instances.len() > 1);
    pairs.flat_map(|(_, instances)| instances).map(|instance| instance.start.previous())
}

/// Returns the lowest LSN at or after `first` where a table's schema may change, through DDL or a
/// switch to another capture instance.
pub(crate) fn next_boundary(catalog: &Catalog, first: Lsn) -> Option<Lsn> {
    let instances = catalog.tables().flat_map(|(_, instances)| instances);
    let statements = instances.filter_map(|instance| instance.last_ddl);
    switches(catalog).chain(statements).filter(|lsn| *lsn >= first).min()
}

/// Returns the LSN after which every table is read from its newest instance.
pub(crate) fn last_switch(catalog: &Catalog) -> Option<Lsn> {
    switches(catalog).max()
}

/// Returns an error if CDC cleanup has removed unread changes of a table.
///
/// The check does not use the stored table state. It looks for a capture instance that was created
/// before the offset but now starts after the offset.
pub(crate) fn cleaned_table(catalog: &Catalog, offset: &Offset) -> Option<ConnectorError> {
    let time = offset.anchor.filter(|_| !offset.is_first)?.time;
    catalog.tables().find_map(|(name, instances)| {
        let oldest = instances.into_iter().min_by_key(|instance| instance.start)?;
        let is_cleaned = oldest.start > offset.first_unread() && oldest.created < time;
        is_cleaned.then(|| cleaned(name, offset, oldest.start))
    })
}

pub(crate) fn cleaned(subject: impl Display, offset: &Offset, low_bound: Lsn) -> ConnectorError {
    let what = format!(
        "cleanup has removed the changes of {subject} below LSN {low_bound}, but the connector has \
         only reached LSN {}",
        offset.lsn
    );
    lost_position(code::CLEANED, what)
}
