//! Creates, awaits and drops replication slots.

use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind, TaskStore};
use tokio::time::timeout;

use super::connections::Connections;
use crate::catalog::Catalog;
use crate::client::replication_connection::{QueryError, TextRow};
use crate::error::{code, drop_statement, sqlstate, unreadable};
use crate::name::quoted;
use crate::offset::lsn::Lsn;
use crate::preflight::start_decision::Slot;
use crate::settings::Settings;

/// The maximum number of times that startup polls a replication slot that is still in use. The slot
/// is usually held by this connector's previous connection.
const ACTIVE_TRIES: u32 = 20;
const ACTIVE_PAUSE: Duration = Duration::from_millis(250);

/// The interval at which the status names the transactions that a new slot waits for.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The name of an exported snapshot, and the slot's consistent point.
pub(super) type Export = (String, Lsn);

/// The purpose of a new slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SlotPurpose {
    /// The connector's own slot, which exports a snapshot.
    Stream,
    /// Like `Stream`, and standbys can synchronize it.
    FailoverStream,
    /// A temporary slot that only exports a snapshot.
    Snapshot,
}

/// Creates a replication slot, and returns the name and LSN of the snapshot that it exports.
pub(super) async fn create(
    connections: &mut Connections,
    settings: &Settings,
    name: &str,
    purpose: SlotPurpose,
    store: &dyn TaskStore,
) -> Result<Export, ConnectorError> {
    let Connections { session, catalog, .. } = connections;
    let limit = settings.slot_timeout;
    // The server waits for each open transaction as for a lock.
    session.query(&format!("SET lock_timeout = {}", limit.as_millis())).await?;
    let kind = match purpose {
        SlotPurpose::Snapshot => "TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT",
        SlotPurpose::FailoverStream => "LOGICAL pgoutput (SNAPSHOT 'export', FAILOVER true)",
        SlotPurpose::Stream => "LOGICAL pgoutput EXPORT_SNAPSHOT",
    };
    let sql = format!("CREATE_REPLICATION_SLOT {} {kind}", quoted(name));
    tracing::info!(slot = name, "creating the slot; open transactions must end first");

    let pid_rows = session.query("SELECT pg_backend_pid()").await?;
    let pid = pid_rows.first().and_then(|row| row.first()?.as_deref()?.parse().ok());
    let mut pending = PendingSlot { settings, pid };
    let answer = tokio::select! {
        answer = timeout(limit * 2 + Duration::from_secs(30), session.query_unbounded(&sql)) => answer,
        never = report_waiting(catalog, name, store) => match never {},
    };
    if answer.is_ok() {
        pending.pid = None;
    }

    store.report_start("Opening the source");
    match answer {
        Ok(Ok(rows)) => return parse_export(&rows),
        Ok(Err(QueryError::Refused(error))) if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => {}
        Ok(Err(error)) => return Err(error.into()),
        Err(_) => {}
    }

    let cause = describe_blockers(catalog).await;
    let what =
        format!("slot {name} could not be created within {} s because of {cause}", limit.as_secs());
    Err(ConnectorError::again(code::SLOT_WAITS, ErrorKind::Source, what))
}

/// Describes the transactions that the creation of a slot may be waiting for.
async fn describe_blockers(catalog: &Catalog) -> String {
    let open = catalog.open_transactions().await.unwrap_or_default();
    if open.is_empty() {
        return "open transactions, or an idle primary: run SELECT pg_log_standby_snapshot() there"
            .to_owned();
    }
    open.join(", ")
}

async fn report_waiting(catalog: &Catalog, name: &str, store: &dyn TaskStore) -> ! {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let cause = describe_blockers(catalog).await;
        store.report_start(&format!("Creating slot {name}, which waits for {cause}"));
    }
}

/// Cancels the creation of a slot when its task stops. A server process that waits for a transaction
/// does not notice a closed connection, and would keep the slot and its WAL.
struct PendingSlot<'a> {
    settings: &'a Settings,
    /// The server process, until it has answered.
    pid: Option<i32>,
}

impl Drop for PendingSlot<'_> {
    fn drop(&mut self) {
        let Some(pid) = self.pid else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let login = self.settings.login.clone();
        let sql = format!(
            "SELECT pg_cancel_backend(active_pid) FROM pg_replication_slots \
             WHERE active_pid = {pid} AND confirmed_flush_lsn IS NULL"
        );

        runtime.spawn(async move {
            let cancel = async { Catalog::connect(&login).await?.statement("cancelling the new slot", &sql).await };
            if let Err(error) = Box::pin(cancel).await {
                tracing::warn!(code = %error.code, pid, "the creation of the slot was not cancelled");
            }
        });
    }
}

pub(crate) async fn drop_slot(catalog: &Catalog, slot: &str) -> Result<(), ConnectorError> {
    catalog.statement("dropping the slot", &drop_statement(slot)).await
}

/// Returns the slot, after waiting up to five seconds for it to become inactive.
pub(crate) async fn wait_for_release(
    catalog: &Catalog,
    name: &str,
) -> Result<Option<Slot>, ConnectorError> {
    let mut slot = catalog.slot(name).await?;
    for _ in 0..ACTIVE_TRIES {
        if slot.as_ref().is_none_or(|slot| slot.active_pid.is_none()) {
            break;
        }
        tokio::time::sleep(ACTIVE_PAUSE).await;
        slot = catalog.slot(name).await?;
    }
    Ok(slot)
}

/// Returns a retriable error if a server process is reading the slot.
pub(super) fn check_not_in_use(name: &str, slot: Option<&Slot>) -> Result<(), ConnectorError> {
    match slot.and_then(|slot| slot.active_pid) {
        None => Ok(()),
        Some(pid) => Err(ConnectorError::again(
            code::SLOT_ACTIVE,
            ErrorKind::Source,
            format!(
                "slot {name} is in use by server process {pid}; two clients cannot share a slot"
            ),
        )),
    }
}

/// Parses the result of `CREATE_REPLICATION_SLOT`: `slot_name`, `consistent_point`,
/// `snapshot_name`, `output_plugin`.
fn parse_export(rows: &[TextRow]) -> Result<Export, ConnectorError> {
    let row = rows.first().map(Vec::as_slice).unwrap_or_default();
    let point = row.get(1).and_then(Option::as_deref).and_then(|point| point.parse().ok());
    let point = point
        .ok_or_else(|| unreadable("the server did not return the position of the new slot"))?;
    Ok((row.get(2).cloned().flatten().unwrap_or_default(), point))
}
