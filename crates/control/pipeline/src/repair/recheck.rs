//! Compares only the repaired rows again. A source without SQL computes no checksums, so a second
//! whole comparison would fetch every row.

use highwater_api::repair::RepairMethod;
use highwater_api::verify::FinishedComparison;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{Comparison, Settings};
use highwater_pipeline_traits::server::Server;
use highwater_verify::{CopyOptions, Database, Matching, Sessions, Suspects};

use super::Plan;
use super::choice::needs_repair;
use crate::verify::rows::UncapturedColumns;
use crate::verify::{Findings, StoredPipeline};

/// Returns true if the plan repairs something, and addresses every row by its key.
pub fn is_by_key(plan: &Plan) -> bool {
    !plan.tables.is_empty() && plan.tables.iter().all(|table| table.method == RepairMethod::Rows)
}

/// Returns the `earlier` comparison without its differences, if all their rows are equal now. Its
/// repair must have been [by key](is_by_key).
///
/// Returns `None` if a whole comparison must decide. That one also reports any error.
pub async fn recheck_repaired(
    pipeline: &StoredPipeline,
    api: &dyn Server,
    host: &Host,
    settings: [&Settings; 2],
    earlier: &Findings,
) -> Option<(FinishedComparison, Findings)> {
    let [source, sink] = settings;
    let mut options = CopyOptions::default();
    let timeout = options.base.statement_timeout;
    let verifier = pipeline.verifier(host, sink).ok()?;
    let address = verifier.address()?;
    let rows = pipeline.open_rows(source, timeout, UncapturedColumns::Fail).await.ok()??;
    pipeline.catch_up(api).await.ok()?;

    let all = rows.tables();
    let connectors = pipeline.connectors(settings);
    let selected = pipeline.select(api, &*verifier, &connectors, &all, &mut options).await.ok()?;
    let target = Database::connect(address, "target", timeout).await.ok()?;
    let mut sessions = Sessions::Rows(rows, Box::new(target));
    let tables = sessions.copies(&selected, &options).await.ok()?;

    let mut comparison = Comparison::default();
    comparison.reports.clone_from(&earlier.comparison.reports);
    comparison.unchecked.clone_from(&earlier.comparison.unchecked);
    for report in comparison.reports.iter_mut().filter(|report| needs_repair(report)) {
        let table = tables.iter().find(|table| *table.source() == report.source)?;
        let Matching::Comparable(pair) = sessions.matching(table, &options).await.ok()? else {
            return None;
        };

        let keys = report
            .differences
            .drain(..)
            .map(|row| row.key.into_iter().filter_map(|(_, value)| value).collect());
        let mut suspects = Suspects::new(keys);
        sessions.reread(&pair, &mut suspects).await.ok()?;
        if !suspects.is_empty() {
            return None;
        }
        report.counts = [0; 4];
    }

    comparison
        .remarks
        .push("After the repair, only the repaired rows were compared again.".to_owned());
    let findings = Findings { comparison, all, pending_cascades: earlier.pending_cascades.clone() };
    Some((findings.result(&connectors), findings))
}
