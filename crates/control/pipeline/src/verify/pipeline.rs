//! Compares each copy of a pipeline with its source, through the server's logins, and repairs it.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_api::lifecycle::{PartStatus, PipelineStatus};
use highwater_api::repair::{
    RebuildRequest, RebuildStatus, RepairMethod, RepairPlan, RepairRequest, TableRepair,
};
use highwater_api::verify::{
    ComparedTable, FinishedComparison, VerifyRequest, VerifyStage, VerifyState, VerifyStatus,
};
use highwater_connector::remedy::Advice;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::INCOMPLETE;
use highwater_pipeline_traits::server::{Server, fetch, own_path, post};
use highwater_pipeline_traits::text::{columns, safe};
use highwater_pipeline_traits::units::grouped;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::model::{listed, route};
use crate::verify::report::UNCHECKED;
use crate::verify::verdict::DIFFERENT;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The most keys that are printed for one table.
const MAX_KEYS: usize = 10;

const REBUILD_STEP: &str = "Skip the changes that cannot be written, read the whole table again, and \
    remove the rows that only the target has. An Iceberg table that is damaged, or that needs other \
    types or partitions, is dropped and created again.";

/// The comparison of each copy.
pub struct Verified(Vec<CopyComparisons>);

struct CopyComparisons {
    /// The destination's name in the pipeline.
    name: String,
    sink: String,
    status: VerifyStatus,
    /// Whether a repair has begun to change the copy.
    is_repaired: bool,
    /// The tables that this command has rebuilt. One that stops again needs the operator.
    rebuilt: Vec<String>,
    /// The warnings that the operator has received.
    warnings: BTreeSet<String>,
}

/// Runs one pass over every copy of a pipeline, or over the destination `only`. A difference must
/// last for `recheck`, whose default suits the target.
pub async fn verify(
    api: &dyn Server,
    name: &str,
    only: Option<&str>,
    recheck: Option<Duration>,
) -> Result<Verified, CommandError> {
    let pipeline: PipelineStatus = fetch(api, &route(name, "status")).await?;
    let copies = pipeline.destinations.iter().filter(|it| it.kind == "copy");
    if let Some(only) = only.filter(|only| copies.clone().all(|copy| copy.name != *only)) {
        let names: Vec<_> = copies.map(|copy| &copy.name).collect();
        let what = format!("pipeline {} has no copy named {}", safe(name), safe(only));
        let remedy = if names.is_empty() {
            "add a copy to its destinations".to_owned()
        } else {
            format!("name one of its copies: {}", safe(listed(&names)))
        };
        return Err(CommandError::usage(what).remedy(remedy));
    }
    let request =
        VerifyRequest { recheck_seconds: recheck.map(|it| it.as_secs()), ..Default::default() };
    compare(api, copies.filter(|copy| only.is_none_or(|only| copy.name == only)), &request).await
}

/// Compares the copies of these sinks at once, although their connectors may have failed.
pub(crate) async fn verify_as_is(
    api: &dyn Server,
    name: &str,
    sinks: &[&str],
) -> Result<Verified, CommandError> {
    let pipeline: PipelineStatus = fetch(api, &route(name, "status")).await?;
    let copies = pipeline.destinations.iter().filter(|it| it.kind == "copy");
    let request = VerifyRequest { recheck_seconds: Some(0), as_is: true };
    compare(api, copies.filter(|copy| sinks.contains(&copy.part.as_str())), &request).await
}

async fn compare(
    api: &dyn Server,
    copies: impl Iterator<Item = &PartStatus>,
    request: &VerifyRequest,
) -> Result<Verified, CommandError> {
    let mut results: Vec<CopyComparisons> = Vec::new();
    for copy in copies {
        let path = own_path(&copy.part, "/verify");
        let name = copy.name.clone();
        let sink = copy.part.clone();
        let status = fetch(api, &path).await?;
        let mut compared = CopyComparisons {
            name,
            sink,
            status,
            is_repaired: false,
            rebuilt: Vec::new(),
            warnings: BTreeSet::new(),
        };
        // The server finishes the comparison or repair of a command that was killed.
        compared.wait(api).await?;
        if compared.status.obstacle.clone().flatten().is_none() {
            compared.status = start_beside(api, &path, request, &mut results).await?;
        }
        results.push(compared);
    }

    for compared in &mut results {
        compared.wait(api).await?;
        compared.report_warnings(api);
    }
    Ok(Verified(results))
}

/// Starts a comparison while the `earlier` ones run, so that they wait for their differences together.
/// The server limits their number, so a refusal is retried after each one that ends.
async fn start_beside(
    api: &dyn Server,
    path: &str,
    request: &VerifyRequest,
    earlier: &mut [CopyComparisons],
) -> Result<VerifyStatus, CommandError> {
    for running in earlier.iter_mut().filter(|it| it.is_running()) {
        if let Ok(status) = post(api, path, request).await {
            return Ok(status);
        }
        running.wait(api).await?;
    }
    post(api, path, request).await
}

/// Makes `source` read tables again for one sink, which builds them under its current settings.
///
/// The request is an operator's consent to remove the rows that only the copy has. It outlives the
/// server, and may be repeated. This does not wait for the rows.
pub(crate) async fn rebuild_tables(
    api: &dyn Server,
    source: &str,
    sink: &str,
    tables: &[String],
) -> Result<(), CommandError> {
    if tables.is_empty() {
        return Ok(());
    }

    // A source that has failed may have been restored, which the consent does not cover (rule R13).
    if let Some(error) = Client::new(api).failure(source).await? {
        return Err(error);
    }

    let request = RebuildRequest { tables: tables.to_vec() };
    post::<IgnoredAny>(api, &own_path(sink, "/rebuild"), &request).await.map(drop)
}

impl CopyComparisons {
    fn is_running(&self) -> bool {
        matches!(&self.status.stage, VerifyStage::Unfinished(it)
            if matches!(it.state, VerifyState::Running | VerifyState::Cancelling))
    }

    async fn wait(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        let mut progress = api.operator().progress();
        while let VerifyStage::Unfinished(stage) = &self.status.stage
            && matches!(stage.state, VerifyState::Running | VerifyState::Cancelling)
        {
            progress.say(&format!("{}: {}", self.name, stage.step.as_deref().unwrap_or_default()));
            tokio::time::sleep(POLL_INTERVAL).await;
            self.status = fetch(api, &own_path(&self.sink, "/verify")).await?;
        }
        Ok(())
    }

    /// Passes on the warnings of the server's comparison, each of them once.
    fn report_warnings(&mut self, api: &dyn Server) {
        for warning in self.status.warnings.iter().flatten() {
            if self.warnings.insert(warning.clone()) {
                api.operator().warn(&safe(format!("destination {}: {warning}", self.name)));
            }
        }
    }

    /// Rebuilds the tables of a plan, and starts a comparison, which waits for them.
    async fn rebuild(
        &mut self,
        api: &dyn Server,
        plan: &RepairPlan,
    ) -> Result<VerifyStatus, CommandError> {
        let tables: Vec<_> = plan.tables.iter().map(|step| step.table.clone()).collect();
        let source = self.status.source.as_deref().unwrap_or_default();
        rebuild_tables(api, source, &self.sink, &tables).await?;
        self.rebuilt.extend(tables);

        let request = VerifyRequest {
            recheck_seconds: self.status.recheck_seconds.flatten(),
            ..Default::default()
        };
        post(api, &own_path(&self.sink, "/verify"), &request).await
    }

    /// Returns true if the copy differs or has unsettled rows. Under constant writes, a damaged row can stay
    /// unsettled for ever.
    fn needs_repair(&self) -> bool {
        matches!(&self.status.stage, VerifyStage::Finished(it) if it.state == VerifyState::Different
            || it.report.tables.iter().any(|table| table.unsettled != "0"))
    }
}

impl Verified {
    /// Returns the plan for each copy that has stopped tables, with the destination's name.
    pub async fn rebuild_plans(
        &self,
        api: &dyn Server,
    ) -> Result<Vec<(String, RepairPlan)>, CommandError> {
        let step = |table| {
            let sentence = REBUILD_STEP.to_owned();
            TableRepair { table, method: RepairMethod::Rebuild, removes: true, sentence }
        };

        let mut plans = Vec::new();
        for copy in self.0.iter().filter(|copy| copy.status.source.is_some()) {
            let status: RebuildStatus = fetch(api, &own_path(&copy.sink, "/rebuild")).await?;
            let mut stopped = status.stopped;
            stopped.retain(|table| !copy.rebuilt.contains(table));

            if !stopped.is_empty() {
                let tables = stopped.into_iter().map(step).collect();
                plans.push((copy.name.clone(), RepairPlan { tables, ..Default::default() }));
            }
        }
        Ok(plans)
    }

    /// Returns true if [`Self::repair_plans`] has a copy to plan for.
    pub fn has_rows_to_repair(&self) -> bool {
        self.0.iter().any(CopyComparisons::needs_repair)
    }

    /// Returns the plan for each copy that differs, with the destination's name.
    pub async fn repair_plans(
        &self,
        api: &dyn Server,
    ) -> Result<Vec<(String, RepairPlan)>, CommandError> {
        let mut plans = Vec::new();
        for copy in self.0.iter().filter(|copy| copy.needs_repair()) {
            let plan = fetch(api, &own_path(&copy.sink, "/repair")).await;
            let with_destination =
                |error: CommandError| error.after(&format!("destination {}: ", safe(&copy.name)));
            plans.push((copy.name.clone(), plan.map_err(with_destination)?));
        }
        Ok(plans)
    }

    /// Runs a destination's plan, and replaces its result with that of the comparison afterwards.
    pub async fn repair(
        &mut self,
        api: &dyn Server,
        destination: &str,
        plan: &RepairPlan,
    ) -> Result<(), CommandError> {
        let Some(copy) = self.0.iter_mut().find(|copy| copy.name == destination) else {
            return Ok(());
        };

        copy.status = if plan.tables.iter().any(|step| step.method == RepairMethod::Rebuild) {
            copy.rebuild(api, plan).await?
        } else {
            let request = RepairRequest { comparison: plan.comparison.clone() };
            post(api, &own_path(&copy.sink, "/repair"), &request).await?
        };
        copy.is_repaired = true;
        copy.wait(api).await?;
        copy.report_warnings(api);
        Ok(())
    }

    /// Returns true if a comparison that is possible did not run to its end.
    pub(crate) fn was_interrupted(&self) -> bool {
        self.0.iter().any(|CopyComparisons { status, .. }| {
            !matches!(status.stage, VerifyStage::Finished(_))
                && status.obstacle.clone().flatten().is_none()
        })
    }

    /// Returns the results as one object.
    pub fn json(&self) -> Value {
        let all: Value =
            self.0.iter().map(|copy| (copy.name.clone(), json!(copy.status))).collect();
        json!({ "equal": self.outcome().is_ok(), "destinations": all })
    }

    /// Returns the results for a terminal.
    pub fn text(&self) -> String {
        let section = |CopyComparisons { name, status, .. }: &CopyComparisons| match &status.stage {
            VerifyStage::Finished(result) => {
                format!("{}: {}\n{}", safe(name), result.state, format_tables(result))
            }
            _ => format!(
                "{}: not compared, because {}",
                safe(name),
                safe(reason_not_compared(status))
            ),
        };
        self.0.iter().map(section).collect::<Vec<_>>().join("\n\n")
    }

    /// Fails unless every copy was compared, and is equal (rule U7).
    pub fn outcome(&self) -> Result<(), CommandError> {
        let kept = match self.0.iter().any(|copy| copy.is_repaired) {
            true => "the source, which was only read, and the rows that were repaired",
            false => "both sides; they were only read",
        };
        let failed = |code, what: String| CommandError::new(Exit::Failed, code, what).kept(kept);
        let error_of = |CopyComparisons { name, status, .. }: &CopyComparisons| match &status.stage
        {
            VerifyStage::Finished(result) if result.state == VerifyState::Equal => None,
            VerifyStage::Finished(result) => {
                let details =
                    result.error.as_ref().map(|error| error.details()).unwrap_or_default();
                let code =
                    if result.state == VerifyState::Different { DIFFERENT } else { INCOMPLETE };
                let error = failed(code, safe(format!("destination {name}: {}", details.what)));
                let remedy = result.error.as_ref().map(|it| Advice::in_object(it.members()));
                Some(error.remedy(remedy.unwrap_or_default()))
            }
            stage => {
                let what = safe(format!(
                    "destination {name} was not compared: {}",
                    reason_not_compared(status)
                ));
                let has_obstacle = status.obstacle.clone().flatten().is_some();
                let remedy = match stage {
                    _ if has_obstacle && self.0.len() > 1 => {
                        Some("to compare only another copy, name it with --destination".into())
                    }
                    VerifyStage::Unfinished(it) => {
                        it.error.as_ref().map(|it| Advice::in_object(it.members()))
                    }
                    _ => None,
                };
                Some(failed(INCOMPLETE, what).remedy(remedy.unwrap_or_default()))
            }
        };
        if self.0.is_empty() {
            return Err(failed(
                INCOMPLETE,
                "the pipeline has no copy of tables to compare; a stream or a webhook cannot be verified".to_owned(),
            ));
        }

        self.0
            .iter()
            .filter_map(error_of)
            // A difference is reported before any other error.
            .min_by_key(|error| error.code != DIFFERENT)
            .map_or(Ok(()), Err)
    }
}

/// Returns the reason why a comparison has not finished.
fn reason_not_compared(status: &VerifyStatus) -> String {
    match (&status.stage, status.obstacle.clone().flatten()) {
        (_, Some(obstacle)) => obstacle,
        (VerifyStage::Unfinished(stage), None) => match &stage.error {
            Some(error) => error.details().what,
            None => "the comparison was cancelled, or the server restarted".to_owned(),
        },
        _ => String::new(),
    }
}

fn format_tables(result: &FinishedComparison) -> String {
    let row = |table: &ComparedTable| {
        let counts = [
            ("missing", &table.missing),
            ("extra", &table.extra),
            ("different", &table.different),
            ("unsettled", &table.unsettled),
        ];
        let counts = counts.into_iter().filter(|(_, count)| *count != "0");
        let mut differences: Vec<_> =
            counts.map(|(kind, count)| format!("{} {kind}", grouped(count))).collect();
        differences.extend(table.missing_table.then(|| "the table is missing".to_owned()));
        differences.extend(
            table.missing_columns.iter().map(|column| format!("column {column} is missing")),
        );
        differences.extend(table.keys.iter().take(MAX_KEYS).map(|row| json!(row.key).to_string()));
        differences.extend(table.error.as_ref().map(|error| error.details().what));
        vec![
            safe(&table.source),
            grouped(&table.rows),
            table.result.to_string(),
            safe(differences.join(", ")),
        ]
    };
    let rows: Vec<_> = result.report.tables.iter().map(row).collect();
    let unchecked = result.report.notes.iter().filter(|note| note.kind == UNCHECKED);
    let unchecked = unchecked.map(|note| format!("\n{UNCHECKED}  {}", safe(&note.what)));
    let ignored = result.report.tables.iter().filter(|table| !table.ignored_columns.is_empty());
    let ignored = ignored.map(|ComparedTable { source, ignored_columns, .. }| {
        format!("\nignored  {}: {}", safe(source), safe(ignored_columns.join(", ")))
    });
    [columns(&["TABLE", "ROWS", "RESULT", "DIFFERENCES"], &rows)]
        .into_iter()
        .chain(ignored)
        .chain(unchecked)
        .collect()
}
