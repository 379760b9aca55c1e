//! Checks at a restart that the server still has the transactions that were delivered.

use highwater_connector::{ConnectorError, ErrorKind};

use super::{Starter, wait_for_release};
use crate::changes::reread;
use crate::client::replication_connection::Session;
use crate::error::{begin_again, code};
use crate::offset::StoredOffset;
use crate::offset::witness::Comparison;
use crate::preflight;
use crate::preflight::start_decision::{Action, Slot};

impl Starter<'_> {
    /// Returns `action`, or starts over if the WAL was rewritten and `snapshot.mode` allows that.
    ///
    /// # Errors
    /// When the WAL was rewritten, and an operator must decide.
    pub(super) async fn prove_history(
        mut self,
        action: Action,
        slot: Option<&Slot>,
    ) -> Result<(Self, Action), ConnectorError> {
        let settings = self.settings;
        let confirmed = slot.and_then(|slot| slot.confirmed_flush);
        let (Action::Resume(stored), Some(confirmed)) = (&action, confirmed) else {
            return Ok((self, action));
        };

        // An operator who removes `publication` accepts another one, which sends other rows.
        let witness = stored.witness.filter(|_| stored.publication.is_some());
        let started = self.capacity.started_us;
        let Some(comparison) =
            witness.and_then(|it| Comparison::new(it, started, confirmed, stored.lsn))
        else {
            return Ok((self, action));
        };

        // The server would never reach the stored position.
        let is_waiting =
            self.capacity.has_failover_slot(settings) && !self.capacity.absent_standbys.is_empty();
        if let Some(stall) = preflight::stall(settings, &self.capacity).filter(|_| is_waiting) {
            let error = ConnectorError::again(code::STALLED, ErrorKind::Source, stall.what);
            return Err(ConnectorError { remedy: stall.remedy, ..error });
        }

        let session = self.connections.session;
        let is_raw = self.connections.catalog.is_raw();
        let is_unchanged =
            reread::is_unchanged(settings, session, is_raw, confirmed, comparison).await?;
        wait_for_release(&self.connections.catalog, &settings.slot).await?;
        self.connections.session = Session::connect(&settings.login).await?;
        if is_unchanged || self.has_other_publication(stored).await? {
            return Ok((self, action));
        }

        let what = format!(
            "the server's WAL between {confirmed} and the stored position {} has other transactions \
             than those that were delivered: the server was restored, and written to since",
            stored.lsn
        );
        if settings.snapshot.may_start_over() {
            tracing::warn!(
                code = code::REWOUND,
                "{what}; starting over with a new slot and snapshot"
            );
            return Ok((self, Action::DropAndBegin));
        }
        let remedy = begin_again(Some(&settings.slot));
        Err(ConnectorError::stop(code::REWOUND, ErrorKind::Position, what, remedy))
    }

    /// Returns true if the publication's OID differs from the stored one. A recreated publication sends
    /// other rows, which says nothing about the WAL; a later check reports it.
    async fn has_other_publication(&self, stored: &StoredOffset) -> Result<bool, ConnectorError> {
        let (inventory, _) = self.connections.catalog.inventory(self.settings, None).await?;
        // The OID is the first field of the publication's `row`.
        let oid = |row: &String| row.split(':').next().map(str::to_owned);
        Ok(inventory.publication.and_then(|it| oid(&it.row))
            != stored.publication.as_ref().and_then(oid))
    }
}
