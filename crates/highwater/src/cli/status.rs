//! `highwater status`: the whole server on one screen.

use std::io::IsTerminal as _;
use std::time::Duration;

use highwater_api::Received;
use highwater_api::audit::{AuditOverview, AuditState};
use highwater_api::overview::{
    ConcernKind, Condition, ConnectorKind, ConnectorOverview, Hold, LogOverview, Origin,
    PipelineOverview, ServerOverview, Step,
};
use highwater_api::problem::ErrorObject;
use highwater_api::streams::{ClientLag, StreamStatus};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::fetch;
use highwater_pipeline_traits::text::{or_dash, safe};
use highwater_pipeline_traits::units;
use highwater_reports::pipeline_names;
use serde_json::Value;

use super::api::Api;
use super::args::Cli;
use super::connector::status::{dead_letter_summary, stale_summary};
use crate::output::{self, Output};

pub(super) const PATH: &str = "/highwater/v1/overview";

/// Maximum width of a name in the status table. Longer names are truncated, so that they do not
/// widen every row.
const NAME_WIDTH: usize = 48;

/// Maximum number of names in one cell of the table of pipelines.
const NAMES_IN_CELL: usize = 4;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// Moves the cursor to the top left and clears the screen (ECMA-48 CUP and ED).
const CLEAR: &str = "\x1b[H\x1b[J";

pub(crate) async fn run(cli: &Cli, watch: bool, check: bool) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let overview: Received<ServerOverview> = fetch(&api, PATH).await?;
    if watch {
        return follow(&api, cli.output, overview).await;
    }
    output::result(cli.output, &overview.json, &text(&api.url, &overview.body))?;
    if !overview.body.blocked {
        return if check { require_no_attention(&overview.body) } else { Ok(()) };
    }
    Err(CommandError::new(Exit::Failed, "STATUS_BLOCKED", "something has failed or is blocked")
        .remedy("follow the \"do\" line of each problem, then run highwater status again"))
}

/// Fails if a pipeline needs a person.
fn require_no_attention(overview: &ServerOverview) -> Result<(), CommandError> {
    let troubled = overview.pipelines.iter().filter(|it| it.needs_attention != Some(false));
    let names: Vec<_> = troubled.flat_map(pipeline_names).collect();
    if names.is_empty() {
        return Ok(());
    }

    let what = format!("a person should look at pipeline {}", cell(&names, |name| safe(name)));
    Err(CommandError::new(Exit::Failed, "PIPELINE_CONDITION", what)
        .remedy("follow the advice of each problem, then run highwater status --check again"))
}

/// Prints the overview repeatedly until the user interrupts the command. Continues across a restart
/// of the server.
async fn follow(
    api: &Api,
    format: Output,
    first: Received<ServerOverview>,
) -> Result<(), CommandError> {
    let mut answer: Result<_, CommandError> = Ok(first);
    loop {
        let (document, screen) = match answer {
            Ok(overview) => (overview.json.to_string(), text(&api.url, &overview.body)),
            Err(error) if error.exit == Exit::Denied => return Err(error),
            Err(error) => (serde_json::json!({ "error": error }).to_string(), error.text()),
        };
        match format {
            Output::Json => output::line(&document)?,
            Output::Text if std::io::stdout().is_terminal() => {
                output::line(&format!("{CLEAR}{}", output::fit_to_terminal(&screen)))?;
            }
            Output::Text => output::line(&format!("{screen}\n"))?,
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
        answer = fetch(api, PATH).await;
    }
}

fn text(url: &str, overview: &ServerOverview) -> String {
    let ServerOverview { at, version, counts, connectors, streams, pipelines, .. } = overview;
    let log = overview.log.clone().unwrap_or_default();
    let counts: Vec<_> = counts.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let has_only_files = !connectors.is_empty() && connectors.iter().all(|it| it.file.is_some());
    let labels = if has_only_files { FILE_LABELS } else { CONNECT_LABELS };
    let facts = [
        ("server", format!("{url}, version {version}, at {at}")),
        (labels.counts, if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }),
        ("disk", disk(&log)),
    ];
    let mut sections = vec![output::facts(&facts)];
    sections.extend(section("log", &error_lines(&log.error.flatten(), None, &log.since.flatten())));
    sections.extend(pipelines.iter().filter_map(pipeline_problems));
    sections.extend(connectors.iter().filter_map(connector_problems));
    sections.extend(streams.iter().filter_map(stream_problems));
    // A source that nothing reads has its row among the connectors.
    let rows: Vec<_> =
        pipelines.iter().filter(|it| !it.readers.is_empty()).map(pipeline_row).collect();
    if !rows.is_empty() {
        sections.push(output::columns(&["PIPELINE", "SOURCE", labels.topics, "READERS"], &rows));
    }

    sections.push(output::table(
        &[labels.connector, "STATE", "RATE", "LAG", "BACKLOG", "SOURCE HOLDS", "DOING"],
        &connectors.iter().map(connector_row).collect::<Vec<_>>(),
        "no connectors; create one with `highwater capture postgres://USER@HOST/DATABASE`",
    ));
    let rows: Vec<_> = connectors.iter().filter_map(audit_row).collect();
    if !rows.is_empty() {
        sections.push(output::columns(&["COPY", "AUDIT"], &rows));
    }

    let rows: Vec<_> = streams.iter().map(stream_row).collect();
    sections.push(output::table(&["STREAM", labels.topic, "CLIENTS"], &rows, "no streams"));
    sections.join("\n\n")
}

/// The words for connectors and topics in the overview.
struct Labels {
    counts: &'static str,
    connector: &'static str,
    topic: &'static str,
    topics: &'static str,
}

const CONNECT_LABELS: Labels =
    Labels { counts: "connectors", connector: "CONNECTOR", topic: "TOPIC", topics: "TOPICS" };

/// A user of pipeline files knows the parts of a pipeline and their log.
const FILE_LABELS: Labels =
    Labels { counts: "parts", connector: "PART", topic: "LOG", topics: "LOG" };

fn size(bytes: Option<&str>) -> Option<String> {
    bytes?.parse().ok().map(units::bytes)
}

fn disk(log: &LogOverview) -> String {
    let Some(used) = size(log.bytes.as_deref()) else {
        let address = safe(or_dash(&log.bootstrap));
        return format!("the log is in Kafka at {address}; highwater doctor checks its disks");
    };
    let format_size = |bytes: &Option<Option<String>>| size(bytes.as_ref()?.as_deref());
    let limit =
        format_size(&log.limit_bytes).map(|limit| format!(" of {limit}")).unwrap_or_default();
    let volume = format_size(&log.volume_free_bytes).zip(format_size(&log.volume_bytes));
    let volume = volume.map(|(free, all)| format!("; its volume has {free} of {all} free"));
    format!("the log uses {used}{limit}{}", volume.unwrap_or_default())
}

/// Formats the problems of a pipeline, a connector, a stream or the log. Returns `None` if there are none.
fn section(subject: &str, lines: &[(&str, String)]) -> Option<String> {
    (!lines.is_empty()).then(|| {
        format!("{}\n  {}", safe(subject), output::paragraphs(lines).replace('\n', "\n  "))
    })
}

fn error_lines(
    error: &Option<ErrorObject>,
    activity: Option<&str>,
    since: &Option<String>,
) -> Vec<(&'static str, String)> {
    let Some(error) = error.as_ref().map(ErrorObject::details) else { return Vec::new() };
    let mut lines = vec![("error", safe(format!("{}: {}", error.code, error.what)))];
    // `TASK_STANDS_STILL` names only the symptom, so the task's activity is added.
    let activity = activity.filter(|_| error.code == "TASK_STANDS_STILL");
    lines.extend(activity.map(|activity| ("doing", safe(activity))));
    let since = since.as_ref().and_then(|since| since.parse::<jiff::Timestamp>().ok());
    lines.extend(since.map(|since| ("since", format!("{since:.0}"))));
    lines.push(("kept", safe(or_dash(&error.kept))));
    lines.extend(output::remedy_lines(&or_dash(&error.remedy)));
    lines
}

/// Formats a pipeline's condition, and those of its concerns that the sections of its connectors and streams omit.
fn pipeline_problems(pipeline: &PipelineOverview) -> Option<String> {
    let sentence = pipeline.sentence.as_deref()?;
    let mut lines = vec![("state", format!("{}: {sentence}", pipeline.condition))];

    for concern in &pipeline.concerns {
        // A connector's own section has advice only for an error.
        let lacks_advice =
            concern.kind == ConcernKind::State && concern.needs_attention && concern.code.is_none();
        if concern.part.is_none() || concern.kind == ConcernKind::Schema || lacks_advice {
            lines.extend(output::concern_lines(concern, Some(sentence)));
        } else {
            lines.extend(output::acknowledge_lines(concern));
        }
    }
    section(&format!("pipeline {}", cell(&pipeline_names(pipeline), |name| safe(name))), &lines)
}

fn connector_problems(connector: &ConnectorOverview) -> Option<String> {
    let ConnectorOverview { name, error, sentence, since, .. } = connector;
    let mut lines = error_lines(error, Some(sentence), since);
    let hold = connector.hold.as_ref().map(Hold::details).unwrap_or_default();
    if hold.pressing == Some(true) {
        lines.push(("holds", safe(or_dash(&hold.says))));
        lines.extend(error.is_none().then(|| ("do", or_dash(&hold.remedy))));
    }
    let stale = connector.stale_tables.iter().flatten().map(|stale| stale.table.clone());
    lines.extend(stale_summary(stale).map(|tables| ("stale", tables)));
    let letters = dead_letter_summary(name, connector.dead_letters.as_deref());
    lines.extend(letters.map(|text| ("dead letters", text)));
    for (index, warning) in connector.warnings.iter().enumerate() {
        let is_acknowledged =
            connector.warning_details.get(index).is_some_and(|it| it.acknowledged);
        lines.push((if is_acknowledged { "acknowledged" } else { "warning" }, warning.clone()));
    }
    lines.extend(connector.audit.iter().flat_map(audit_lines));

    section(&format!("{} {name}", connector_noun(connector)), &lines)
}

/// Returns the word by which a connector's user knows it. A pipeline file has no "connectors".
pub(super) fn connector_noun(connector: &ConnectorOverview) -> &'static str {
    match (&connector.file, &connector.kind) {
        (None, _) => "connector",
        (Some(_), ConnectorKind::Sink) => "destination",
        (Some(_), _) => "source",
    }
}

fn audit_lines(audit: &AuditOverview) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    for table in &audit.tables {
        let label = if table.state == AuditState::Different { "differs" } else { "unchecked" };
        lines.push((label, safe(format!("{}: {}", table.table, table.what))));
        lines.extend(table.rows.iter().map(|row| ("row", safe(row))));
        lines.extend(table.remedy.iter().map(|remedy| ("do", remedy.clone())));
    }
    lines
}

fn audit_row(connector: &ConnectorOverview) -> Option<Vec<String>> {
    let sentence = safe(&connector.audit.as_ref()?.sentence);
    Some(vec![output::cut(safe(&connector.name), NAME_WIDTH), sentence])
}

fn stream_problems(stream: &StreamStatus) -> Option<String> {
    let mut lines = error_lines(&stream.error, None, &None);
    lines.extend(stream.warnings.iter().flatten().map(|warning| ("warning", safe(warning))));
    section(&format!("stream {}", stream.name), &lines)
}

/// Formats a pipeline's row. A step is one of its connectors or streams; its state is shown unless it is running.
fn pipeline_row(pipeline: &PipelineOverview) -> Vec<String> {
    let name = |name: &String| output::cut(safe(name), NAME_WIDTH);
    let step = |step: &Step| match step.condition {
        Condition::Running => name(&step.name),
        _ => {
            format!("{} ({})", name(&step.name), safe(step.defect.as_ref().unwrap_or(&step.state)))
        }
    };
    let sources = match &pipeline.origin {
        Origin::Source => cell(&pipeline.sources, step),
        origin => format!("({})", safe(origin)),
    };
    let readers = cell(&pipeline.readers, |it| format!("{} {}", safe(&it.kind), step(it)));
    vec![safe(&pipeline.condition), sources, cell(&pipeline.topics, name), readers]
}

/// Formats the first items of a list, followed by a count of the remaining ones.
fn cell<T>(list: &[T], format: impl Fn(&T) -> String) -> String {
    let named: Vec<_> = list.iter().take(NAMES_IN_CELL).map(format).collect();
    match list.len() - named.len() {
        _ if named.is_empty() => "-".to_owned(),
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

fn connector_row(connector: &ConnectorOverview) -> Vec<String> {
    let records =
        connector.lag_records.as_deref().map(|it| format!("{} records", units::grouped(it)));
    let code = connector.error.as_ref().map(|error| error.details().code);
    let hold = connector.hold.as_ref().map(Hold::details).unwrap_or_default();
    let cells = [
        Some(output::cut(safe(&connector.name), NAME_WIDTH)),
        Some(safe(&connector.state)),
        connector.rate.map(units::rate),
        connector.lag_seconds.map(units::duration),
        size(connector.lag_bytes.as_deref()).or(records),
        size(hold.facts.get("held_bytes").and_then(Value::as_str)),
        Some(code.map_or_else(|| safe(&connector.sentence), |code| format!("{code}, see above"))),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).into()
}

fn stream_row(stream: &StreamStatus) -> Vec<String> {
    let client = |client: &ClientLag| {
        let name = safe(client.consumer.as_deref().unwrap_or("unnamed"));
        format!("{name} (lag {})", client.lag.as_deref().map_or("unknown".into(), units::grouped))
    };
    let clients: Vec<_> = stream.slowest_clients.iter().flatten().map(client).collect();
    let mut activity = safe(&stream.activity);
    if !clients.is_empty() {
        activity = format!("{activity}: {}", clients.join(", "));
    }
    vec![safe(&stream.name), safe(or_dash(&stream.topic)), activity]
}
