//! The steps that create and change a pipeline.

use highwater_api::lifecycle::PlanStep;
use serde_json::Value;

use super::intent::{DestinationIntent, PartIntent, PipelineIntent, PublicationChange};
use super::pipeline::StoredDestination;

/// One action of the executor. Each can be repeated after a crash.
#[derive(Clone, Copy)]
pub(crate) enum PipelineStep<'a> {
    /// Reads the definitions that a copy needs, while a failure still leaves nothing behind.
    ReadDefinitions(&'a PartIntent),
    /// Makes the leader finish a copy's schema when its target has caught up.
    FinishSchemaLater(&'a PartIntent),
    /// Uses up the consent to overwrite on which the check of an existing copy has relied.
    UseConsent(&'a PartIntent),
    /// Stores the work that the connectors' configurations will not show.
    StoreRecord,
    /// Prints the SQL that clears a copy's newly hidden columns.
    OfferClearing(&'a DestinationIntent),
    Remove(&'a StoredDestination),
    /// Creates a connector as stopped.
    Create(&'a PartIntent),
    /// Replaces a configuration. A paused or stopped connector stays so.
    Reconfigure(&'a PartIntent),
    /// Gives the source's publication the options that its settings ask for.
    AlterPublication(&'a PublicationChange),
    CreateStream(&'a PartIntent),
    ChangeStream {
        stream: &'a PartIntent,
        stored: &'a Value,
    },
    /// Deletes a new source and this sink again if their trail has an earlier connector's records.
    RequireEmptyTrail(&'a PartIntent),
    /// Chooses where a copy begins, and creates its tables if it has never run.
    PrepareTarget(&'a PartIntent),
    /// Makes the targets remember that the file's `overwrite: true` is used.
    RememberOverwrites,
    /// Checks a new webhook against the tables, which only a running source describes.
    CheckWebhookTables(&'a PartIntent),
    TestWebhook(&'a DestinationIntent),
    /// Starts a connector, and waits until it runs.
    Start(&'a PartIntent),
    /// Starts a copy, with a snapshot if its trail cannot fill it.
    StartCopy(&'a PartIntent),
    /// Starts a new source together with all prepared copies.
    StartWithSource,
    RestartIfFailed(&'a PartIntent),
    /// Requests the snapshots that give existing destinations the rows and columns they have gained.
    ReadAgain,
    /// Builds some tables of one copy again under its new settings.
    Rebuild(&'a DestinationIntent),
}

/// A step with the lines that it adds to the printed plan.
pub(crate) struct PlannedStep<'a> {
    pub(crate) step: PipelineStep<'a>,
    pub(crate) consequences: Vec<PlanStep>,
}

/// The steps of one change, in the order in which they run.
pub(crate) struct StepPlan<'a> {
    pub(crate) intent: &'a PipelineIntent,
    pub(crate) steps: Vec<PlannedStep<'a>>,
}

impl StepPlan<'_> {
    /// Returns the lines of the printed plan, in the order of the file's parts.
    pub(crate) fn consequences(&self) -> Vec<PlanStep> {
        let destinations = self.intent.destinations.iter().map(|it| &it.part.name);
        let parts: Vec<_> = [&self.intent.source.name].into_iter().chain(destinations).collect();

        let mut lines: Vec<_> = self.steps.iter().flat_map(|it| it.consequences.clone()).collect();
        lines.sort_by_key(|line| {
            parts.iter().position(|it| **it == line.part).unwrap_or(parts.len())
        });
        lines
    }
}
