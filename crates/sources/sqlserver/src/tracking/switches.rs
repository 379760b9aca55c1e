//! Notices `ALTER TABLE … SWITCH`, which moves rows into or out of a table without change rows
//! (rule R7).
//!
//! `cdc.ddl_history` lists a statement under the table that it alters, which is the table that loses
//! the rows. A table that receives rows is recognised by its partitions.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use crate::catalog::history::Clock;
use crate::catalog::user_tables;
use crate::client::{Connection, Fields, sql};
use crate::error::Result;
use crate::preflight::Session;
use crate::settings::Settings;
use crate::source::SqlServer;

/// A summary of a table's partitions, used to detect `ALTER TABLE … SWITCH`. It is saved as JSON in
/// the state topic, so its serialized form must stay compatible.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Partitions {
    /// A checksum of the ids of the partitions' heaps or B-trees.
    checksum: i64,
    /// The number of partitions that have rows.
    filled: i64,
    /// The server's local time of the last `ALTER TABLE … SWITCH` on this table that has been
    /// handled.
    switched: i64,
}

impl Partitions {
    /// Returns true if an `ALTER TABLE … SWITCH` has moved rows since the summary `earlier` was
    /// taken.
    ///
    /// A switch changes both the checksum and the number of non-empty partitions. An index rebuild
    /// changes only the checksum, and ordinary writes change only that number.
    const fn shows_switch(self, earlier: Self) -> bool {
        self.switched > earlier.switched
            || self.checksum != earlier.checksum && self.filled != earlier.filled
    }
}

/// Returns the checksum of each selected table's partition ids (its stamp), by table name. A switch
/// changes the checksum, so a sink that compares stamps notices it before the source's next check.
pub(crate) async fn stamps(settings: &Settings) -> Result<BTreeMap<String, String>> {
    let mut connection = Connection::open(&settings.login).await?;
    let all = user_tables(&mut connection).await?;
    let rows = connection.all(sql::PARTITIONS).await?;
    let checksums: HashMap<_, _> =
        rows.iter().filter_map(|row| row.int(0).zip(row.number(1))).collect();
    let stamps = all.iter().filter_map(|table| {
        let checksum = checksums.get(&table.object.id)?;
        settings.selects(&table.name, &all).then(|| (table.name.to_string(), checksum.to_string()))
    });
    Ok(stamps.collect())
}

impl SqlServer {
    /// Finds the tables affected by `ALTER TABLE … SWITCH` since the last check. Queues a new
    /// snapshot of each, or marks it as stale.
    pub(crate) async fn check_switches(&mut self) -> Result<()> {
        let Session { connection, database, .. } = &mut self.session;
        let statements = connection.all(sql::SWITCHES).await;
        let statements = statements.map_err(|failure| database.cdc_failure(failure))?;
        let times: HashMap<_, _> =
            statements.iter().filter_map(|row| row.int(0).zip(row.time(1))).collect();
        let summary = |row: &Fields| {
            let table = row.int(0)?;
            let checksum = row.number(1)?;
            let filled = row.number(2)?;
            let switched = times.get(&table).copied().unwrap_or(0);
            Some((table, Partitions { checksum, filled, switched }))
        };
        let found: HashMap<_, _> =
            connection.all(sql::PARTITIONS).await?.iter().filter_map(summary).collect();
        let tables = self.context.state.tables().iter().filter_map(|(name, table)| {
            Some((name.clone(), table.partitions, *found.get(&table.capture.source)?))
        });

        for (name, earlier, mut current) in tables.collect::<Vec<_>>() {
            // The stored time may be later than any in `cdc.ddl_history`, because it is set to the time
            // of detection below. Keep it, so that the same switch is not handled twice.
            current.switched = current.switched.max(earlier.map_or(0, |old| old.switched));
            if earlier.is_some_and(|earlier| current.shows_switch(earlier)) {
                // The capture job may add the same statement to `cdc.ddl_history` later.
                let clock = Clock::read(&mut self.session.connection, &self.settings).await?;
                current.switched = current.switched.max(clock.now);
                let reason = "ALTER TABLE SWITCH has moved rows into or out of it";
                self.respond_to_drift(&name, reason.to_owned());
            }
            if earlier != Some(current) {
                self.context.state.change_table(&name, |table| table.partitions = Some(current));
            }
        }
        Ok(())
    }
}
