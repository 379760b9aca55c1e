//! Reports for operators: the journal, open transactions, snapshots and the composition of the
//! redo.

mod baseline;
mod journal;
mod redo_profile;
mod snapshot;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, SideTopics, SourceOffset};
use serde_json::Value;

use crate::OracleError;
use crate::mining::MiningError;
use crate::mining::logs::topology::Topology;
use crate::position::Position;
use crate::session_factory::{self, Sessions};
use crate::settings::Settings;
use journal::Inspection;
pub use redo_profile::{RedoHour, RedoProfile};

/// Time limit for mining a redo profile. It is shorter than the worker's timeout for a report.
const SAMPLING: Duration = Duration::from_secs(20);

/// Builds the named report. Returns `None` for an unknown name.
///
/// # Errors
/// Fails if the offset or a topic cannot be read.
pub(crate) async fn report(
    sessions: Arc<dyn Sessions>,
    settings: Settings,
    name: &str,
    offset: Option<&SourceOffset>,
    topics: &dyn SideTopics,
) -> Result<Option<Value>, ConnectorError> {
    if name == "redo-profile" {
        return Ok(Some(session_factory::offload(move || profile(&*sessions, &settings)).await?));
    }
    if name == highwater_cdc::baseline::REPORT {
        return Ok(Some(serde_json::json!(baseline::report(&settings, offset, topics).await?)));
    }
    if name == "snapshot" {
        return snapshot::report(&settings, offset, topics).await.map(Some);
    }
    if !["journal", "transactions"].contains(&name) {
        return Ok(None);
    }

    let stored = offset.map(Position::read).transpose()?;
    let journal = Inspection::of(&settings, stored.as_ref(), topics).await?;
    if name == "journal" {
        return Ok(Some(journal.report(&settings.topics.journal)));
    }

    let open = session_factory::offload(move || {
        Ok(session_factory::with_new_session(&*sessions, &settings, |session| {
            session.open_transactions()
        })?
        .1)
    });
    Ok(Some(transactions::report(stored.as_ref(), &journal, open.await)))
}

fn profile(sessions: &dyn Sessions, settings: &Settings) -> Result<Value, OracleError> {
    let (_, topology) = session_factory::with_new_session(sessions, settings, |session| {
        Topology::probe(session, &settings.mining, None)
    })?;
    let profile =
        sessions.redo_profile(settings, &topology, SAMPLING).map_err(MiningError::from)?;
    Ok(profile.report(&settings.tables.tables.clone().within(settings.database.pdbs.clone())))
}
