//! `highwater status`: the whole server on one screen.

use std::io::IsTerminal as _;
use std::time::Duration;

use highwater_control::error::{CommandError, Exit};
use highwater_control::text::printable;
use highwater_control::units;
use serde_json::Value;

use super::api::Api;
use super::args::Cli;
use super::connector::status::{dead_letter_summary, stale_summary};
use crate::output::{self, Output, items, plain};

const PATH: &str = "/highwater/v1/overview";

/// Maximum width of a name in the status table. Longer names are truncated, so that they do not
/// widen every row.
const NAME_WIDTH: usize = 48;

/// Maximum number of names in one cell of the table of pipelines.
const NAMES_IN_CELL: usize = 4;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// Moves the cursor to the top left and clears the screen (ECMA-48 CUP and ED).
const CLEAR: &str = "\x1b[H\x1b[J";

pub(crate) async fn run(cli: &Cli, watch: bool) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let overview = api.get(PATH).await?;
    if watch {
        return follow(&api, cli.output, overview).await;
    }
    output::result(cli.output, &overview, &text(&api.url, &overview))?;
    if overview["blocked"] != true {
        return Ok(());
    }
    Err(CommandError::new(Exit::Failed, "STATUS_BLOCKED", "something has failed or is blocked")
        .remedy("follow the \"do\" line of each problem, then run highwater status again"))
}

/// Prints the overview repeatedly until the user interrupts the command. Continues across a restart
/// of the server.
async fn follow(api: &Api, format: Output, first: Value) -> Result<(), CommandError> {
    let mut answer: Result<Value, CommandError> = Ok(first);
    loop {
        let (document, screen) = match answer {
            Ok(overview) => (overview.to_string(), text(&api.url, &overview)),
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
        answer = api.get(PATH).await;
    }
}

fn text(url: &str, overview: &Value) -> String {
    let (connectors, streams) = (items(&overview["connectors"]), items(&overview["streams"]));
    let counts = overview["counts"].as_object().into_iter().flatten();
    let counts: Vec<_> = counts.map(|(state, count)| format!("{count} {state}")).collect();
    let facts = [
        (
            "server",
            format!(
                "{url}, version {}, at {}",
                plain(&overview["version"]),
                plain(&overview["at"])
            ),
        ),
        ("connectors", if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }),
        ("disk", disk(&overview["log"])),
    ];
    let mut sections = vec![output::facts(&facts)];
    let named = |kind: &str, it: &Value| problem(&format!("{kind} {}", safe(&it["name"])), it);
    sections.extend(problem("log", &overview["log"]));
    sections.extend(connectors.iter().filter_map(|it| named("connector", it)));
    sections.extend(streams.iter().filter_map(|it| named("stream", it)));
    // A source that nothing reads has its row among the connectors.
    let pipelines = items(&overview["pipelines"]).iter();
    let rows: Vec<_> =
        pipelines.filter(|it| !items(&it["readers"]).is_empty()).map(pipeline_row).collect();
    if !rows.is_empty() {
        sections.push(output::columns(&["PIPELINE", "SOURCE", "TOPICS", "READERS"], &rows));
    }
    sections.push(output::table(
        &["CONNECTOR", "STATE", "RATE", "LAG", "BACKLOG", "SOURCE HOLDS", "DOING"],
        &connectors.iter().map(connector_row).collect::<Vec<_>>(),
        "no connectors; create one with `highwater capture postgres://USER@HOST/DATABASE`",
    ));
    let rows: Vec<_> = streams.iter().map(stream_row).collect();
    sections.push(output::table(&["STREAM", "TOPIC", "CLIENTS"], &rows, "no streams"));
    sections.join("\n\n")
}

/// Returns a value on one line, with control characters escaped.
pub(super) fn safe(value: &Value) -> String {
    printable(plain(value).as_bytes())
}

fn amount(value: &Value, unit: fn(f64) -> String) -> Option<String> {
    plain(value).parse().ok().map(unit)
}

fn disk(log: &Value) -> String {
    let size = |key: &str| amount(&log[key], units::bytes);
    let Some(used) = size("bytes") else {
        return format!(
            "the log is in Kafka at {}; highwater doctor checks its disks",
            safe(&log["bootstrap"])
        );
    };
    let limit = size("limit_bytes").map(|limit| format!(" of {limit}")).unwrap_or_default();
    let volume = size("volume_free_bytes").zip(size("volume_bytes"));
    let volume = volume.map(|(free, all)| format!("; its volume has {free} of {all} free"));
    format!("the log uses {used}{limit}{}", volume.unwrap_or_default())
}

/// Formats the problems of a connector, a stream or the log. Returns `None` if there are none.
///
/// Problems are errors, warnings, stale tables, dead letters, and too much log retained in the
/// source database.
fn problem(subject: &str, part: &Value) -> Option<String> {
    let (error, hold) = (&part["error"], &part["hold"]);
    let mut lines = Vec::new();
    if error.is_object() {
        lines.push(("error", format!("{}: {}", safe(&error["code"]), safe(&error["what"]))));
        // This error names only the symptom.
        let is_still = error["code"] == "TASK_STANDS_STILL";
        lines.extend(is_still.then(|| ("doing", safe(&part["sentence"]))));
        let since = plain(&part["since"]).parse::<jiff::Timestamp>().ok();
        lines.extend(since.map(|since| ("since", format!("{since:.0}"))));
        lines.push(("kept", safe(&error["kept"])));
        lines.extend(output::remedy_lines(&safe(&error["do"])));
    }
    if hold["pressing"] == true {
        lines.push(("holds", safe(&hold["says"])));
        lines.extend(error.is_null().then(|| ("do", safe(&hold["do"]))));
    }
    lines.extend(stale_summary(items(&part["stale_tables"])).map(|tables| ("stale", tables)));
    lines.extend(
        dead_letter_summary(&part["name"], &part["dead_letters"])
            .map(|text| ("dead letters", text)),
    );
    lines.extend(items(&part["warnings"]).iter().map(|warning| ("warning", safe(warning))));
    (!lines.is_empty())
        .then(|| format!("{subject}\n  {}", output::facts(&lines).replace('\n', "\n  ")))
}

fn pipeline_row(pipeline: &Value) -> Vec<String> {
    let name = |name: &Value| output::cut(safe(name), NAME_WIDTH);
    let step = |step: &Value| match step["condition"] == "running" {
        true => name(&step["name"]),
        false => {
            let reason = step.get("defect").unwrap_or(&step["state"]);
            format!("{} ({})", name(&step["name"]), safe(reason))
        }
    };
    let sources = match pipeline["origin"].as_str() {
        Some("source") => cell(&pipeline["sources"], step),
        _ => format!("({})", safe(&pipeline["origin"])),
    };
    let readers = cell(&pipeline["readers"], |it| format!("{} {}", safe(&it["kind"]), step(it)));
    vec![safe(&pipeline["condition"]), sources, cell(&pipeline["topics"], name), readers]
}

/// Formats the first items of a list, followed by a count of the remaining ones.
fn cell(list: &Value, format: impl Fn(&Value) -> String) -> String {
    let named: Vec<_> = items(list).iter().take(NAMES_IN_CELL).map(format).collect();
    match items(list).len() - named.len() {
        _ if named.is_empty() => "-".to_owned(),
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

fn connector_row(connector: &Value) -> Vec<String> {
    let records =
        connector["lag_records"].as_str().map(|it| format!("{} records", units::grouped(it)));
    let code = connector["error"]["code"].as_str();
    let cells = [
        Some(output::cut(safe(&connector["name"]), NAME_WIDTH)),
        Some(safe(&connector["state"])),
        amount(&connector["rate"], units::rate),
        amount(&connector["lag_seconds"], units::duration),
        amount(&connector["lag_bytes"], units::bytes).or(records),
        amount(&connector["hold"]["facts"]["held_bytes"], units::bytes),
        Some(
            code.map_or_else(|| safe(&connector["sentence"]), |code| format!("{code}, see above")),
        ),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).into()
}

fn stream_row(stream: &Value) -> Vec<String> {
    let client = |client: &Value| {
        let name = if client["consumer"].is_string() {
            safe(&client["consumer"])
        } else {
            "unnamed".into()
        };
        format!("{name} (lag {})", client["lag"].as_str().map_or("unknown".into(), units::grouped))
    };
    let clients: Vec<_> = items(&stream["slowest_clients"]).iter().map(client).collect();
    let mut activity = safe(&stream["activity"]);
    if !clients.is_empty() {
        activity = format!("{activity}: {}", clients.join(", "));
    }
    vec![safe(&stream["name"]), safe(&stream["topic"]), activity]
}
