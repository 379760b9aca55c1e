//! The table of routes, from which the OpenAPI document and the manual's list are generated.

use std::collections::BTreeMap;

use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::backup::CopyJob;
use crate::scalar::Text;
use crate::{
    backup, delivery, edits, health, lifecycle, moves, overview, pipeline_edits, pipelines, repair,
    row_history, snapshots, streams, target, topics, verify, warnings,
};

/// The start of every route's path.
pub const PREFIX: &str = "/highwater/v1";

/// Returns a type's schema, and adds the schemas that it refers to.
type Describe = fn(&mut SchemaGenerator) -> Value;

/// One HTTP method on one path.
pub struct Route {
    /// The method, in lower case.
    pub method: &'static str,
    /// The path after [`PREFIX`], with its parameters in braces.
    pub subpath: &'static str,
    /// The route's purpose.
    pub summary: &'static str,
    /// The status of a successful response.
    pub status: u16,
    /// The error statuses that do not follow from the method, the path or the body.
    pub(crate) errors: &'static [u16],
    pub(crate) query: Option<Describe>,
    pub(crate) request: Option<Describe>,
    pub(crate) requires_body: bool,
    pub(crate) response: Describe,
}

/// Returns a `$ref` to the schema of `T`, and adds that schema to the generator's definitions.
pub(crate) fn reference<T: JsonSchema>(generator: &mut SchemaGenerator) -> Value {
    json!(generator.subschema_for::<T>())
}

const fn route<Response: JsonSchema>(
    method: &'static str,
    subpath: &'static str,
    summary: &'static str,
) -> Route {
    Route {
        method,
        subpath,
        summary,
        status: 200,
        errors: &[],
        query: None,
        request: None,
        requires_body: false,
        response: reference::<Response>,
    }
}

impl Route {
    /// Returns the whole path.
    pub fn path(&self) -> String {
        format!("{PREFIX}{}", self.subpath)
    }

    const fn query<T: JsonSchema>(self) -> Self {
        Self { query: Some(|generator| json!(T::json_schema(generator))), ..self }
    }

    const fn body<T: JsonSchema>(self) -> Self {
        Self { requires_body: true, ..self.optional_body::<T>() }
    }

    const fn optional_body<T: JsonSchema>(self) -> Self {
        Self { request: Some(reference::<T>), ..self }
    }

    const fn accepted(self) -> Self {
        Self { status: 202, ..self }
    }

    const fn errors(self, errors: &'static [u16]) -> Self {
        Self { errors, ..self }
    }
}

/// All routes, by subject.
pub static ROUTES: &[Route] = &[
    route::<health::Liveness>("get", "/health/live", "Check that the process is running"),
    route::<health::Ready>("get", "/health/ready", "Check that the server accepts requests"),
    route::<health::DoctorReport>("get", "/doctor", "Run the diagnostic checks"),
    route::<health::KafkaAddress>("get", "/kafka", "Get the address for Kafka clients"),
    route::<overview::ServerOverview>(
        "get",
        "/overview",
        "Get the state of the connectors, streams, pipelines and log",
    ),
    route::<overview::ServerOverview>(
        "get",
        "/overview/granted",
        "Get the overview without the log, which needs no grant on the cluster",
    ),
    route::<pipelines::PipelineAnswer>(
        "post",
        "/pipelines/source",
        "Check a source, and list its tables",
    )
    .body::<pipelines::PipelineRequest>()
    .errors(&[409, 422]),
    route::<pipelines::PipelineAnswer>(
        "post",
        "/pipelines/check",
        "Check a source and a destination",
    )
    .body::<pipelines::PipelineRequest>()
    .errors(&[409, 422]),
    route::<pipelines::PipelineAnswer>("post", "/pipelines", "Create a pipeline")
        .body::<pipelines::PipelineRequest>()
        .errors(&[409, 422]),
    route::<lifecycle::CutoverList>(
        "get",
        "/pipelines/cutovers",
        "List the databases that were cut over",
    ),
    route::<lifecycle::RecordedCutover>(
        "post",
        "/pipelines/cutovers",
        "Record a cut-over, so that no pipeline overwrites its target",
    )
    .body::<lifecycle::RecordedCutover>(),
    route::<crate::cutover::CutoverState>(
        "post",
        "/pipelines/{pipeline}/cutover",
        "Record the progress of a pipeline's cut-over",
    )
    .body::<crate::cutover::CutoverState>(),
    route::<crate::cutover::Promotion>(
        "post",
        "/pipelines/{pipeline}/promotion",
        "Record the progress of a copy's promotion",
    )
    .body::<crate::cutover::Promotion>(),
    route::<lifecycle::PipelineList>("get", "/pipelines", "List the pipelines"),
    route::<lifecycle::PipelinePlan>(
        "post",
        "/pipelines/plan",
        "Check a pipeline file, and plan its changes; changes nothing",
    )
    .body::<lifecycle::FileRequest>()
    .errors(&[409, 422]),
    route::<lifecycle::PipelinePlan>(
        "post",
        "/pipelines/apply",
        "Create or change a pipeline from its file",
    )
    .body::<lifecycle::FileRequest>()
    .errors(&[409, 422]),
    route::<lifecycle::PipelineStatus>(
        "get",
        "/pipelines/{pipeline}/status",
        "Get a pipeline's source and destinations",
    ),
    route::<lifecycle::PipelineFile>(
        "get",
        "/pipelines/{pipeline}/file",
        "Export a pipeline as a file",
    ),
    route::<pipeline_edits::SigningSecret>(
        "get",
        "/pipelines/{pipeline}/secret",
        "Get the signing secret that was generated for a webhook",
    )
    .query::<pipeline_edits::WebhookQuery>()
    .errors(&[409]),
    route::<lifecycle::Steered>("post", "/pipelines/{pipeline}/pause", "Pause a pipeline")
        .optional_body::<lifecycle::PauseRequest>()
        .errors(&[409, 422]),
    route::<lifecycle::Steered>("post", "/pipelines/{pipeline}/resume", "Resume a pipeline")
        .errors(&[409, 422]),
    route::<warnings::AcknowledgementList>(
        "post",
        "/pipelines/{pipeline}/acknowledge",
        "Acknowledge a warning that is intended, or withdraw that",
    )
    .body::<warnings::AcknowledgeRequest>()
    .errors(&[409, 422]),
    route::<pipeline_edits::SelectableTables>(
        "get",
        "/pipelines/{pipeline}/tables",
        "List the tables and columns among which a pipeline's source or destination chooses",
    )
    .query::<pipeline_edits::PartQuery>()
    .errors(&[409, 422]),
    route::<lifecycle::PipelinePlan>(
        "post",
        "/pipelines/{pipeline}/edit",
        "Plan a change of a pipeline's destinations, tables or columns, and make it with consent",
    )
    .body::<pipeline_edits::EditRequest>()
    .errors(&[409, 422]),
    route::<lifecycle::PipelinePlan>(
        "post",
        "/pipelines/{pipeline}/delete",
        "Plan the deletion of a pipeline, and delete it with consent",
    )
    .body::<lifecycle::DeleteRequest>()
    .errors(&[409, 422]),
    route::<lifecycle::PipelinePlan>(
        "post",
        "/pipelines/{pipeline}/recover",
        "Plan the recovery of a pipeline, begin it with consent, or report its progress",
    )
    .body::<lifecycle::RecoverRequest>()
    .errors(&[409, 422]),
    route::<overview::ConnectorOverview>(
        "get",
        "/connectors/{connector}/overview",
        "Get a connector's state, with its recent rates and changes",
    ),
    route::<topics::SourceTables>(
        "get",
        "/connectors/{connector}/tables",
        "List the tables that a source has described",
    )
    .query::<topics::TableQuery>(),
    route::<edits::EditPlan>(
        "post",
        "/connectors/{connector}/config/plan",
        "Preview a patch of the configuration",
    )
    .query::<edits::EditQuery>()
    .body::<BTreeMap<String, Text>>()
    .errors(&[409]),
    route::<moves::MovePlan>(
        "post",
        "/connectors/{connector}/offsets/plan",
        "Plan a move of the offsets; changes nothing",
    )
    .body::<moves::MoveRequest>()
    .errors(&[409]),
    route::<moves::MoveResult>(
        "post",
        "/connectors/{connector}/offsets/apply",
        "Stop the connector and apply a plan",
    )
    .body::<moves::MoveApproval>()
    .errors(&[409]),
    route::<moves::MoveHistory>(
        "get",
        "/connectors/{connector}/history",
        "List the last 50 moves of the offsets",
    ),
    route::<snapshots::SnapshotAccepted>(
        "post",
        "/connectors/{connector}/snapshots",
        "Request a snapshot of tables",
    )
    .query::<snapshots::SnapshotQuery>()
    .body::<snapshots::SnapshotRequest>()
    .errors(&[409]),
    route::<snapshots::SnapshotProgress>(
        "get",
        "/connectors/{connector}/snapshots",
        "Get the progress of snapshots",
    ),
    route::<snapshots::SnapshotAccepted>(
        "delete",
        "/connectors/{connector}/snapshots",
        "Cancel running and waiting snapshots",
    )
    .errors(&[409]),
    route::<snapshots::Barrier>(
        "post",
        "/connectors/{connector}/barrier",
        "Wait until a source has written everything that was committed before the request",
    )
    .body::<snapshots::BarrierRequest>()
    .errors(&[409]),
    route::<topics::SourceActivity>(
        "get",
        "/connectors/{connector}/activity",
        "Get the sizes of a source's tables, and count their recent changes",
    ),
    route::<target::SinkTarget>(
        "get",
        "/connectors/{connector}/target",
        "Get a sink's target and the state of its tables",
    ),
    route::<verify::VerifyStatus>(
        "post",
        "/connectors/{connector}/verify",
        "Start comparing a sink's target with its source",
    )
    .optional_body::<verify::VerifyRequest>()
    .accepted()
    .errors(&[409]),
    route::<verify::VerifyStatus>(
        "get",
        "/connectors/{connector}/verify",
        "Get the newest comparison",
    ),
    route::<verify::VerifyStatus>(
        "delete",
        "/connectors/{connector}/verify",
        "Cancel a running comparison",
    ),
    route::<repair::RepairPlan>(
        "get",
        "/connectors/{connector}/repair",
        "Plan the repair of what the newest comparison found",
    )
    .errors(&[409]),
    route::<verify::VerifyStatus>(
        "post",
        "/connectors/{connector}/repair",
        "Start a repair, which ends with a new comparison",
    )
    .body::<repair::RepairRequest>()
    .accepted()
    .errors(&[409]),
    route::<repair::RebuildStatus>(
        "get",
        "/connectors/{connector}/rebuild",
        "List a sink's stopped tables and running rebuilds",
    ),
    route::<repair::RebuildStatus>(
        "post",
        "/connectors/{connector}/rebuild",
        "Read tables again for one sink, and build them under its current settings",
    )
    .body::<repair::RebuildRequest>()
    .accepted()
    .errors(&[409]),
    route::<delivery::DeadLetters>(
        "get",
        "/connectors/{connector}/dead-letters",
        "List a sink's dead letters",
    )
    .query::<delivery::DeadLetterQuery>(),
    route::<delivery::DeadLetterResults>(
        "post",
        "/connectors/{connector}/dead-letters/replay",
        "Replay dead letters",
    )
    .body::<delivery::DeadLetterIds>()
    .errors(&[409]),
    route::<delivery::DeadLetterResults>(
        "post",
        "/connectors/{connector}/dead-letters/dismiss",
        "Dismiss dead letters",
    )
    .body::<delivery::DeadLetterIds>()
    .errors(&[409]),
    route::<delivery::Attempts>(
        "get",
        "/connectors/{connector}/tasks/{task}/attempts",
        "List a webhook's latest requests",
    )
    .errors(&[409]),
    route::<delivery::Attempt>(
        "post",
        "/connectors/{connector}/test",
        "Send a test request to a webhook",
    )
    .errors(&[409]),
    route::<delivery::Attempt>(
        "post",
        "/connectors/{connector}/tasks/{task}/attempts/resend",
        "Send one of a webhook's latest requests again",
    )
    .body::<delivery::AttemptId>()
    .errors(&[409]),
    route::<delivery::Attempt>(
        "post",
        "/connectors/{connector}/sample",
        "Send a made-up row to a webhook",
    )
    .body::<delivery::Sample>()
    .errors(&[409]),
    route::<topics::TopicList>("get", "/topics", "List the topics"),
    route::<topics::RecordPage>(
        "get",
        "/topics/{topic}/records",
        "Read or search committed records",
    )
    .query::<topics::RecordQuery>(),
    route::<row_history::SearchableTables>(
        "get",
        "/topics/{topic}/tables",
        "List the tables whose rows can be searched",
    ),
    route::<row_history::RowHistory>(
        "get",
        "/topics/{topic}/row-history",
        "Get one piece of a row's history",
    )
    .query::<row_history::RowHistoryQuery>(),
    route::<streams::StreamPreview>(
        "post",
        "/topics/{topic}/stream-preview",
        "Run the stream configuration in the body over the newest records",
    )
    .body::<Map<String, Value>>(),
    route::<streams::StreamList>("get", "/streams", "List the streams' statuses"),
    route::<streams::StreamStatus>(
        "get",
        "/streams/{stream}",
        "Get a stream's status and connections",
    ),
    route::<streams::Retention>(
        "get",
        "/streams/{stream}/retention",
        "Get the limits and measured rates of a stream's topic",
    ),
    route::<streams::Ticket>(
        "post",
        "/ticket",
        "Issue a ticket with which a browser opens a stream",
    )
    .body::<streams::TicketRequest>(),
    route::<CopyJob<backup::BackupResult>>("post", "/backup", "Start a backup")
        .body::<backup::BackupRequest>()
        .accepted()
        .errors(&[409, 422]),
    route::<CopyJob<backup::BackupResult>>("get", "/backup", "Get the last backup"),
    route::<CopyJob<backup::RestoreResult>>("post", "/restore", "Start restoring one topic")
        .body::<backup::RestoreRequest>()
        .accepted()
        .errors(&[409, 422]),
    route::<CopyJob<backup::RestoreResult>>("get", "/restore", "Get the last restore"),
];
