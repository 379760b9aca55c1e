//! The steps that create and change a pipeline.
//!
//! A *part* is the source or a destination. A *copy* is a sink that keeps the source's tables in a
//! *target*, such as a database. `plan::steps` orders the steps, and `execute::executor` runs them.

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
    /// Records in the target of an existing copy that its sink takes over the data which the user
    /// has allowed it to overwrite. This runs before any connector changes, because a running sink
    /// can overwrite rows at once.
    UseConsent(&'a PartIntent),
    /// Stores the pending starts, snapshots and rebuilds in the pipeline's record, so that an
    /// interrupted change can be finished. The connectors' configurations do not show this work.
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
    /// Fails if a new source's trail has an earlier connector's records, which would reach the
    /// target. The source and this sink, which were just created, are then deleted.
    RequireEmptyTrail(&'a PartIntent),
    /// Chooses where a copy begins, and creates its tables if it has never run.
    PrepareTarget(&'a PartIntent),
    /// Records in each target that the file's `overwrite: true` has been used. A server applies the
    /// file at every start, and the same line must not allow a second overwrite.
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
