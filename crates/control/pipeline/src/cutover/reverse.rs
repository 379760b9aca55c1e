//! `highwater cutover --reverse`: replaces a pipeline with one in the opposite direction.
//!
//! The databases are equal and unused after the cut-over, so the new pipeline needs no snapshot.
//! The forward pipeline is removed first, so that no change can return to its origin.

use highwater_pipeline_traits::connector::{Connector, PASSWORD, Pipeline};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    Marker, ReplicateOptions, Reversal, ReversalTarget, refused,
};
use highwater_pipeline_traits::server::configs::reconfigure;
use highwater_pipeline_traits::server::url_flag;
use highwater_pipeline_traits::text::{safe, shell_word};
use highwater_pipeline_traits::{Client, remedy};
use http::Method;
use serde_json::json;

use super::references::{SINK_PASSWORD, sink_reference, source_reference};
use super::rehearsal::RECHECK;
use super::{Cutover, CutoverOptions, CutoverRun};
use crate::membership::sink_name;
use crate::replicate::Replication;
use crate::source::plan::{MAX_NAME, SourceRequest, TABLES};
use crate::verify::{report, verdict};
use crate::waiting::{catch_up, halted};

const SNAPSHOT_MODE: &str = "snapshot.mode";
const OMIT_REVERSE: &str = "omit --reverse";

/// The pipeline that keeps the old database current.
#[derive(Debug)]
pub struct WayBack {
    /// The pipeline's name.
    pub name: String,
    /// The command that makes the old database the live one again.
    pub cutover: String,
    /// The command that removes the pipeline.
    pub removal: String,
}

impl CutoverRun<'_> {
    pub(super) fn reversal_target(&mut self) -> Result<&mut dyn ReversalTarget, CommandError> {
        self.databases
            .reversal()
            .ok_or_else(|| refused("this target cannot be a source", OMIT_REVERSE))
    }

    /// Plans the reversal, and checks both databases as for any new pipeline. Changes nothing.
    /// `keeps_trail` tells whether the other destinations move along.
    pub(super) async fn plan_reversal(
        &mut self,
        pipeline: &Pipeline,
        keeps_trail: bool,
    ) -> Result<Reversal, CommandError> {
        if !pipeline.has_same_hosts {
            let what = "--reverse gives these URLs to the server, which knows other hosts or ports";
            return Err(refused(what, "use the addresses in the pipeline's settings"));
        }

        let all = self.databases.source_tables().await?;
        let options = self.comparison_options(pipeline, &all).await?;
        let mut plan = self.reversal_target()?.plan(pipeline, &all, options).await?;
        let connectors = Client::new(self.api).connectors().await?;
        if !keeps_trail {
            self.refuse_other_readers(&connectors, &pipeline.sink.name, &pipeline.trail()).await?;
        }

        plan.name = next_way_back_name(&pipeline.source.name);
        while connectors.iter().any(|it| it.name == plan.name || it.name == sink_name(&plan.name)) {
            plan.name = next_way_back_name(&plan.name);
        }

        let [new, old] = self.endpoints().await?;
        if let Some(reference) = sink_reference(&pipeline.sink, &new) {
            plan.source_settings.insert(PASSWORD.to_owned(), reference.into());
        }
        if let Some(reference) = source_reference(&pipeline.source, &old) {
            plan.sink_settings.insert(SINK_PASSWORD.to_owned(), reference.into());
        }

        let mut trial = plan.clone();
        if !plan.triggers.is_empty() {
            // The triggers are still there, and this setting makes the checks accept them.
            trial.sink_settings.insert("foreign.key.checks".to_owned(), "true".into());
            self.log.warn(&format!(
                "the old database cannot suspend these, so --reverse saves and drops them \
                 there, until you go back: {}",
                plan.triggers.join(", ")
            ));
        }

        if plan.source_settings.contains_key(TABLES) {
            self.log
                .warn("only a part of the database moves, so future tables are not copied back");
        }

        for table in self.rehearsal_target()?.unlogged_tables().await? {
            self.log.warn(&format!("{table} is unlogged, so the old database does not follow it"));
        }
        self.checked_replication(&trial, &pipeline.sink.name).await?;
        Ok(plan)
    }

    /// Builds and checks the way back. `forward` is the sink that it replaces.
    async fn checked_replication(
        &mut self,
        plan: &Reversal,
        forward: &str,
    ) -> Result<Replication, CommandError> {
        let [new, old] = self.reversal_target()?.logins().await?;
        let mut request = SourceRequest {
            url: new,
            name: Some(plan.name.clone()),
            settings: plan.source_settings.clone(),
            ..SourceRequest::default()
        };
        request.settings.insert(SNAPSHOT_MODE.to_owned(), "no_data".into());
        let mut options = ReplicateOptions::default();
        options.sink_settings.clone_from(&plan.sink_settings);
        options.overwrite = true;
        options.until_caught_up = true;
        options.reverses = Some(forward.to_owned());
        // The operator's variables would give each database the password of the other.
        let mut replication = Replication::new(&self.kinds, &(), request, &old, options)?;
        Box::pin(replication.check(self.api, false)).await.map_err(|error| {
            // The checks name the databases by their roles in the new pipeline, unlike the command.
            let roles = format!(
                "in this step, the source is the new database {}, and the target is the old one, {}: ",
                self.databases.url(),
                self.source.url(true)
            );
            let steps = remedy![roles, error.details.remedy.clone()];
            error.after("for --reverse, the new database is the source and the old one the target: ").remedy(steps)
        })?;
        Ok(replication)
    }

    /// Starts the pipeline that the marker plans. The forward sink must be gone.
    pub(super) async fn start_way_back(
        &mut self,
        connectors: &[Connector],
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        let Some(plan) = &mut marker.reversal else { return Ok(()) };
        let sink = sink_name(&plan.name);
        if connectors.iter().all(|connector| connector.name != sink) {
            if let Some(target) = self.databases.fallback() {
                target.save_suspended(plan).await?;
            }
            self.reversal_target()?.clear_the_way(plan, &marker.sink, &sink).await?;
        }

        Box::pin(self.start_backward(plan, &marker.sink)).await?;
        self.announce_way_back(&plan.name, &marker.connector).await?;
        plan.is_established = true;
        self.databases.store(marker).await
    }

    /// Names the references that a way back needs, because the file's next version may lack them.
    pub(super) fn note_references(&self, plan: &Reversal) {
        for (database, reference) in [
            ("new", plan.source_settings.get(PASSWORD)),
            ("old", plan.sink_settings.get(SINK_PASSWORD)),
        ] {
            if let Some(reference) = reference.and_then(|it| it.as_str()) {
                self.log.operator.note(&safe(format!(
                    "Pipeline {} logs in to the {database} database with {reference}. Keep that \
                     value until you remove the pipeline.",
                    plan.name
                )));
            }
        }
    }

    /// Reports the running way back `name`, and returns its commands.
    pub(super) fn describe_way_back(&self, name: String) -> WayBack {
        self.log.say("reverse", &format!("pipeline {name} keeps the old database current"));

        let [new, old] = [self.databases.url(), self.source.url(true)].map(|url| shell_word(&url));
        let url_option = url_flag(self.api);
        let cutover = match self.options.destination {
            Some(_) => format!("highwater pipeline cutover {name} --to sink{url_option}"),
            None => format!("highwater cutover {new} {old} --name {name}{url_option}"),
        };
        WayBack { cutover, removal: format!("highwater pipeline delete {name}{url_option}"), name }
    }

    async fn start_backward(&mut self, plan: &Reversal, forward: &str) -> Result<(), CommandError> {
        let api = self.api;
        let mut replication = self.checked_replication(plan, forward).await?;
        Box::pin(replication.start(api)).await?;
        // With a stored position, this mode takes no first snapshot. It lets the connector read the
        // tables that a migration creates or rewrites.
        catch_up::barrier(api, &plan.name).await?;
        let mode = json!({ SNAPSHOT_MODE: "initial" });
        reconfigure(api, Method::PATCH, &plan.name, &mode, true).await?.1.settled().await?;
        let sink = sink_name(&plan.name);
        tokio::select! {
            reached = Box::pin(replication.catch_up(api)) => reached,
            error = halted(api, &sink) => Err(error),
            error = halted(api, &plan.name) => Err(error),
        }
    }

    /// Fails if the old database lacks rows that were written before the new one was captured.
    pub(super) async fn verify_backward(&mut self, name: &str) -> Result<(), CommandError> {
        let api = self.api;
        let client = Client::new(api);
        let pipeline =
            Pipeline::new(client.connector(name).await?, client.connector(&sink_name(name)).await?);
        let [new, old] = self.reversal_target()?.logins().await?;
        let statement_timeout = self.options.statement_timeout;
        let options = CutoverOptions { statement_timeout, ..CutoverOptions::default() };
        let Cutover { kinds, options, source, target, databases, log } =
            Cutover::new(&self.kinds, self.log, [&new, &old], options)?;
        let mut back = CutoverRun {
            api,
            kinds,
            options,
            source,
            target_label: target.label(),
            databases,
            is_schema_raised: false,
            log,
        };
        if back.databases.markers().await?.iter().any(|it| it.sink == pipeline.sink.name) {
            let what = format!("pipeline {name} has been cut over to the old database");
            return Err(refused(&what, "check that the source URL comes first"));
        }

        back.catch_up(&pipeline).await?;
        let all = back.logged_tables().await?;
        let mut options = back.comparison_options(&pipeline, &all).await?;
        options.base.recheck = RECHECK;
        let comparison = back.databases.compare(&pipeline, &all, &options).await?;
        verdict::outcome(&comparison, Some(&pipeline), &all, false)
            .inspect_err(|_| log.operator.note(&report::text(&comparison, false)))
    }
}

/// Returns the next name in the series `shop`, `shop-back`, `shop-back2`. A name is not used again,
/// because the databases keep the markers of its cut-over.
fn next_way_back_name(name: &str) -> String {
    let (base, ending) =
        match name.rsplit_once("-back").map(|(base, n)| (base, n, n.parse::<u32>())) {
            Some((base, "", _)) => (base, "-back2".to_owned()),
            Some((base, _, Ok(number))) => (base, format!("-back{}", u64::from(number) + 1)),
            _ => (name, "-back".to_owned()),
        };
    base.chars().take(MAX_NAME - ending.len()).chain(ending.chars()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reversal_has_a_new_name_within_the_limit() {
        let names = ["shop", "shop-back", "shop-back9", "shop-backup"].map(next_way_back_name);
        assert_eq!(names, ["shop-back", "shop-back2", "shop-back10", "shop-backup-back"]);
        let long = next_way_back_name(&next_way_back_name(&"a".repeat(MAX_NAME)));
        assert_eq!(long, "a".repeat(MAX_NAME - 6) + "-back2");
    }
}
