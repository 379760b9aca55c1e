//! Buffers prepared XA transactions until their commit or rollback is logged.
//!
//! The buffer is not persisted. If a transaction commits that is not in the buffer, its rows are
//! looked up in the server's binlog files. This happens after a restart or a failover, or if it was
//! prepared before the connector first started.

use std::collections::HashMap;

use highwater_connector::remedy::DISCARDS;
use highwater_connector::{ConnectorError, ErrorKind, advice};

use crate::binlog::transaction::{Body, Ending, Transaction};
use crate::catalog::{Catalog, server_log};
use crate::error::{Result, code};
use crate::offset::resume::skip_to;
use crate::offset::{Location, Start};

/// The memory limit for the events of all prepared transactions, in bytes. A transaction that does
/// not fit is read again at its commit.
const MAX_BYTES: usize = 16 << 20;

/// The prepared transactions by XID.
#[derive(Default)]
pub(super) struct PreparedTransactions {
    bodies: HashMap<String, Body>,
    bytes: usize,
}

impl PreparedTransactions {
    fn insert(&mut self, xid: String, mut body: Body) {
        self.remove(&xid);
        if self.bytes + body.bytes > MAX_BYTES {
            (body.events, body.bytes) = (None, 0);
        }
        self.bytes += body.bytes;
        self.bodies.insert(xid, body);
    }

    fn remove(&mut self, xid: &str) -> Option<Body> {
        self.bodies.remove(xid).inspect(|body| self.bytes -= body.bytes)
    }

    /// Returns the events that `transaction` commits. For an `XA COMMIT`, these are the events of
    /// the prepared XA transaction. Returns `None` if `transaction` only prepares or rolls back an
    /// XA transaction.
    pub(super) async fn committed_body(
        &mut self,
        catalog: &mut Catalog,
        transaction: &mut Transaction,
    ) -> Result<Option<Body>> {
        let start = transaction.body.start.clone();
        let body = std::mem::replace(&mut transaction.body, Body { start, ..Body::default() });
        match std::mem::take(&mut transaction.ending) {
            Ending::Commit => return Ok(Some(body)),
            Ending::Prepare(xid) => self.insert(xid, body),
            Ending::XaRollback(xid) => drop(self.remove(&xid)),
            Ending::XaCommit(xid) => {
                if !self.bodies.contains_key(&xid) {
                    self.search(catalog, &xid, &transaction.end).await?;
                }
                return self
                    .remove(&xid)
                    .map(Some)
                    .ok_or_else(|| purged_transaction_error(&xid, &transaction.end));
            }
        }
        Ok(None)
    }

    /// Searches the binary log files, newest first, for the prepared transaction `wanted`. Also
    /// records the locations of the other unfinished XA transactions.
    async fn search(
        &mut self,
        catalog: &mut Catalog,
        wanted: &str,
        commit: &Location,
    ) -> Result<()> {
        let files = server_log(catalog.session().await?).await?.files;
        for file in files.iter().rev().filter(|file| file.at(0) <= *commit) {
            let mut dump =
                catalog.endpoint.scan(&Start::File(file.at(Location::FIRST), None)).await?;
            let mut unfinished = HashMap::new();
            while let Some(found) = dump
                .next_transaction()
                .await?
                .filter(|next| next.end < *commit && next.end.file == file.file)
            {
                match found.ending {
                    Ending::Prepare(xid) => {
                        drop(unfinished.insert(xid, Body { events: None, bytes: 0, ..found.body }))
                    }
                    Ending::XaCommit(xid) | Ending::XaRollback(xid) => {
                        drop(unfinished.remove(&xid))
                    }
                    Ending::Commit => {}
                }
            }

            let has_wanted = unfinished.contains_key(wanted);
            for (xid, body) in unfinished {
                self.bodies.entry(xid).or_insert(body);
            }

            if has_wanted {
                break;
            }
        }
        Ok(())
    }
}

fn purged_transaction_error(xid: &str, end: &Location) -> ConnectorError {
    ConnectorError::stop(
        code::XA,
        ErrorKind::Data,
        format!("XA transaction {xid} committed at {end}, but the file with its rows was purged"),
        advice!(
            "skip the commit, and then request a snapshot of the tables that it changed, {DISCARDS}: {}",
            skip_to(end)
        ),
    )
}
