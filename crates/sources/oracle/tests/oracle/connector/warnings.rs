//! Warnings about changes that the connector cannot deliver.

use highwater_oracle::{Operation, RedoRow};

use super::*;
use crate::replay::corpus::Watched;

/// Starts a connector without an offset, reads all redo, and returns the status's warnings.
async fn warnings(sessions: Arc<dyn Sessions>, start_scn: &str) -> String {
    let bench = Bench::with(sessions, &[("cdc.start.scn", start_scn), ("cdc.users.exclude", "")]);
    let mut task = bench.start(None).await.unwrap();
    drain(&mut *task).await;
    let fact = task.facts().into_iter().find(|(name, _)| *name == "warnings");
    task.stop().await;
    fact.map(|(_, warnings)| warnings).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_spans_the_start_scn_is_reported() {
    for is_spanned in [true, false] {
        let simulation = Simulation::at(SimulationSettings::seeded(3), 0);
        if is_spanned {
            simulation.run(500);
            while !simulation.open_now().iter().any(|open| open.changes > 0) {
                simulation.step();
            }
        }
        let start = simulation.scn().to_string();
        simulation.run(600);
        let warnings = warnings(Simulated::of(&simulation), &start).await;
        assert_eq!(warnings.contains("began before cdc.start.scn"), is_spanned, "{warnings}");
    }
}

/// A database whose redo shows, in place of each delete, an exchange of the table ORDERS with a
/// partition of an uncaptured table.
struct Exchanging(Simulation);

impl Sessions for Exchanging {
    fn open(
        &self,
        _: &DatabaseSettings,
        _: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError> {
        Ok(Box::new(Watched::rewriting(self.0.session(), |row: &mut RedoRow| {
            if row.operation == Operation::Delete && !row.is_undo {
                let sql = "ALTER TABLE archive.sales EXCHANGE PARTITION p WITH TABLE shop.orders";
                row.operation = Operation::Ddl;
                (row.owner, row.table) = (Some("ARCHIVE".to_owned()), Some("SALES".to_owned()));
                row.sql_redo = Some(sql.to_owned());
            }
        })))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_exchanged_with_a_partition_is_stale() {
    let simulation = Simulation::at(SimulationSettings::seeded(3), 200);
    let start = simulation.scn().to_string();
    simulation.run(600);
    // Mining waits at a DDL statement for as long as its transaction is open.
    while simulation.open_now().iter().any(|open| open.changes > 0) {
        simulation.step();
    }
    let warnings = warnings(Arc::new(Exchanging(simulation)), &start).await;
    assert!(warnings.contains("SHOP.ORDERS is stale"), "{warnings}");
    assert_eq!(warnings.matches("is stale").count(), 1, "{warnings}");
}
