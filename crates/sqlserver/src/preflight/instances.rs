//! Decides from which capture instance a table is read, and whether changes were lost. No I/O.

use highwater_connector::ConnectorError;

use crate::delivery::state::TableState;
use crate::error::{code, lost_position};
use crate::position::{Lsn, Offset};
use crate::schema::Instance;
use crate::server::Catalog;

/// Whether a capture instance has all of a table's undelivered changes and, if not, the reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Continuity {
    /// The instance has every undelivered change of the table.
    Complete,
    /// The table was not captured before.
    New,
    /// The instance replaced another instance too late, or its table replaced another table.
    Replaced,
    /// CDC cleanup has deleted changes that were not yet delivered.
    Cleaned,
}

/// Chooses the capture instance from which to read a table's changes starting at LSN `first`. As in
/// Debezium, that is the newest instance whose start LSN has been reached.
pub(crate) fn choose<'a>(
    instances: &[&'a Instance],
    known: Option<&TableState>,
    first: Lsn,
) -> Option<(&'a Instance, Continuity)> {
    let all = || instances.iter().copied();
    let begun = all().filter(|it| it.start <= first).max_by_key(|it| (it.created, it.id));
    let chosen = begun.or(all().min_by_key(|it| it.start))?;
    let Some(known) = known else { return Some((chosen, Continuity::New)) };
    let Some(capture) = known.capture.filter(|it| it.source == chosen.source) else {
        return Some((chosen, Continuity::Replaced));
    };
    Some(match (begun, all().find(|it| capture.is(it))) {
        (Some(begun), _) => (begun, Continuity::Complete),
        (None, Some(own)) if own.start == capture.since => (own, Continuity::Complete),
        (None, Some(own)) => (own, Continuity::Cleaned),
        (None, None) => (chosen, Continuity::Replaced),
    })
}

/// Returns the last LSN before some table switches to another instance.
pub(crate) fn next_switch(catalog: &Catalog, first: Lsn) -> Option<Lsn> {
    let pairs = catalog.tables().filter(|(_, instances)| instances.len() > 1);
    let starts = pairs.flat_map(|(_, instances)| instances).map(|it| it.start);
    starts.filter(|start| *start > first).min().map(Lsn::previous)
}

/// Returns an error if CDC cleanup has removed unread changes of a table. It does not use the
/// stored table state: it looks for a capture instance that was created before the offset but now
/// starts after it.
pub(crate) fn cleaned_table(catalog: &Catalog, offset: &Offset) -> Option<ConnectorError> {
    let time = offset.anchor.filter(|_| !offset.is_first)?.time;
    catalog.tables().find_map(|(name, instances)| {
        let oldest = instances.into_iter().min_by_key(|it| it.start)?;
        let is_cleaned = oldest.start > offset.first_unread() && oldest.created < time;
        is_cleaned.then(|| cleaned(name, offset, oldest.start))
    })
}

pub(crate) fn cleaned(subject: &str, offset: &Offset, low_bound: Lsn) -> ConnectorError {
    let what = format!(
        "cleanup has removed the changes of {subject} below LSN {low_bound}, but the connector has \
         only reached LSN {}",
        offset.lsn
    );
    lost_position(code::CLEANED, what)
}
