//! Pipelines as a whole: their list, the plans of their changes, and their files.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::AuditOverview;
use crate::json::open_enum;
use crate::overview::{Concern, Condition};

/// A pipeline file to plan or to apply.
// It has no `Debug`, because it can hold secrets.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FileRequest {
    /// The file's content, in YAML or JSON.
    pub text: String,
    /// The file's absolute path, for messages and as the base of relative paths. It is not opened.
    pub path: String,
    /// The `hash` of the plan to which the caller consents.
    pub approve: Option<String>,
    /// Whether the caller consents to any plan.
    pub yes: bool,
    /// Whether to do nothing if this file was the last one applied, so that later edits of the
    /// connectors stay. A change that lacks consent is then recorded as held.
    pub unattended: bool,
    /// Whether to set `REPLICA IDENTITY` on the selected PostgreSQL tables that have no usable key.
    /// `yes` does not imply it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub set_replica_identity: bool,
    /// Whether to keep the stored positions through a change that is otherwise refused, such as a
    /// new address. `yes` does not imply it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
    /// Whether a plan also shows a few rows, as each destination would get them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub preview: bool,
}

/// A request to delete a pipeline. Without consent, the answer has only the plan.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DeleteRequest {
    /// The `hash` of the plan to which the caller consents.
    pub approve: Option<String>,
    /// Whether the caller consents to any plan.
    pub yes: bool,
    /// Whether to continue if the source cannot be cleaned up. The notes then have the SQL.
    pub force: bool,
    /// Whether to remove only the record of a pipeline whose connectors and streams are gone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_record: bool,
}

/// A request to recover a pipeline. Without consent, the answer has only the plan.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RecoverRequest {
    /// The `hash` of the plan to which the caller consents.
    pub approve: Option<String>,
    /// Whether the caller consents to any plan.
    pub yes: bool,
    /// Whether to retry the failed step of a recovery at once, instead of reporting its error.
    pub retry: bool,
}

open_enum! {
    /// The kinds of step in a plan.
    Effect {
        /// A source or a destination is created.
        Create = "create",
        /// Settings change.
        Change = "change",
        /// Tables are read from the source.
        Read = "read",
        /// A column is no longer sent.
        Hide = "hide",
        /// Hidden values are sent.
        Reveal = "reveal",
        /// A destination or a table is no longer updated.
        Stop = "stop",
        /// Something is deleted.
        Delete = "delete",
    }
}

impl Effect {
    /// Returns true if a step of this kind runs only with the caller's consent.
    pub const fn needs_consent(&self) -> bool {
        !matches!(self, Self::Create | Self::Change | Self::Read | Self::Hide)
    }
}

/// One step of a plan.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanStep {
    /// Its kind.
    pub effect: Effect,
    /// The connector or stream that it concerns.
    pub part: String,
    /// The tables, columns, settings or topics that it concerns.
    pub names: Vec<String>,
    /// The step in plain words.
    pub sentence: String,
}

open_enum! {
    /// The result of a request with a plan.
    PlanState {
        /// The plan has not run, because it was only asked for or lacks consent.
        Planned = "planned",
        /// The pipeline is as the file describes it.
        Unchanged = "unchanged",
        /// The plan has run.
        Applied = "applied",
    }
}

/// A plan, and whether it has run.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelinePlan {
    /// The pipeline's name.
    pub name: String,
    /// Whether the plan has run.
    pub state: PlanState,
    /// The steps.
    pub steps: Vec<PlanStep>,
    /// Whether a step reveals values, stops updates or deletes something.
    pub needs_consent: bool,
    /// The identity of the steps that need consent.
    pub hash: String,
    /// The notes and warnings, as the command prints them.
    pub notes: Vec<String>,
    /// Those of `notes` that the command prints only with `--verbose`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
    /// The rows of a preview.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previews: Vec<TablePreview>,
}

/// A few rows of a table, as one destination would get them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TablePreview {
    /// The destination's name in the file.
    pub destination: String,
    /// The table's name, after any rename.
    pub table: String,
    /// The names of the columns.
    pub columns: Vec<String>,
    /// The values as text. Long ones are shortened.
    pub rows: Vec<Vec<Option<String>>>,
}

open_enum! {
    /// The progress of the last change to a pipeline.
    Phase {
        /// No file has been applied to its connectors.
        Adopted = "adopted",
        /// Its creation is running, or was interrupted.
        Creating = "creating",
        /// A change is running, or was interrupted.
        Changing = "changing",
        /// The last change is complete.
        Applied = "applied",
        /// Its deletion is running, or was interrupted.
        Deleting = "deleting",
    }
}

/// The pipelines whose sources the user may describe.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelineList {
    /// The pipelines, by name.
    pub pipelines: Vec<PipelineStatus>,
}

/// A source with its destinations.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelineStatus {
    /// Its name, which is also that of its source connector.
    pub name: String,
    /// The progress of its last change.
    pub phase: Phase,
    /// Its condition, as in the overview.
    pub condition: Condition,
    /// The reason why it is not running well.
    pub sentence: Option<String>,
    /// Whether a concern needs a person.
    pub needs_attention: Option<bool>,
    /// The reasons for the condition, worst first.
    #[serde(default)]
    pub concerns: Vec<Concern>,
    /// The file that was last applied.
    pub file: Option<String>,
    /// The steps of a file's change that wait for consent.
    pub held: Vec<PlanStep>,
    /// Its acknowledgements, including those whose warnings have ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acknowledged: Vec<crate::warnings::Acknowledgement>,
    /// Its last cut-over, or its role as a way back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cutover: Option<crate::cutover::CutoverState>,
    /// The former destinations that were handed over to applications.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promoted: Vec<String>,
    /// Its recent events, newest first. The list of pipelines leaves them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<crate::events::PipelineEvent>,
    /// The source. Null if its connector was deleted.
    pub source: Option<PartStatus>,
    /// The destinations.
    pub destinations: Vec<PartStatus>,
}

/// A pipeline's source, or one of its destinations.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PartStatus {
    /// Its name in the pipeline's file.
    pub name: String,
    /// The name of its connector or stream.
    pub part: String,
    /// `source`, `copy`, `events` (Kafka topics with `mode: events`), `invalidation`, `webhook`, `stream` or `sink`.
    pub kind: String,
    /// Its address, without secrets.
    pub place: Option<String>,
    /// Its state, as in the overview.
    pub state: String,
    /// The comparison of a copy with its source, if that is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit: Option<AuditOverview>,
    /// Its own tables. Empty means all.
    pub tables: Vec<String>,
    /// The tables that it leaves out.
    pub exclude_tables: Vec<String>,
    /// The columns that it leaves out.
    pub exclude_columns: Vec<String>,
    /// Its `where`, `columns`, `mask` and `rename` in words, without conditions and constants.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shape: Vec<String>,
}

/// A cut-over that has released its target to applications.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecordedCutover {
    /// The sink that has filled the target.
    pub sink: String,
    /// The target, as `DATABASE at HOST:PORT`.
    pub target: String,
}

/// The cut-overs that a server has recorded. They outlive their pipelines.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CutoverList {
    /// The cut-overs, by sink.
    pub cutovers: Vec<RecordedCutover>,
}

/// A pipeline as a file.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelineFile {
    /// The file's content, in YAML. Stored secrets are masked.
    pub text: String,
}

/// A request to pause a pipeline's destinations.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PauseRequest {
    /// Whether to pause the source too. Its database must then retain the changes.
    pub source: bool,
}

/// The result of pausing or resuming a pipeline.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Steered {
    /// The connectors whose state was changed.
    pub connectors: Vec<String>,
    /// The connectors that were left alone, because an operator or a cut-over has stopped them.
    pub stopped: Vec<String>,
}
