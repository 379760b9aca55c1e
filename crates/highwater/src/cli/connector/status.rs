//! `highwater connector list` and `show`.

use highwater_api::ConnectorState;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::status::{doing, part, said, tasks, telling, warnings};
use highwater_pipeline_traits::text::{or_dash, printable};
use highwater_pipeline_traits::units::bytes;
use highwater_reports::{ConnectorPart, DetailedStatus};
use serde::Deserialize;
use serde_json::{Value, json};

use super::answers::{ConnectorInfo, OffsetEntry, OffsetList};
use crate::cli::api::{Api, decode_or_default, segment};
use crate::output::{self, Report};

/// Maximum number of offsets shown for one connector.
const MAX_SHOWN_OFFSETS: usize = 10;

/// One output line: a label and its value.
type Fact = (String, String);

/// An entry in the list of connectors.
#[derive(Default, Deserialize)]
struct ExpandedConnector {
    status: Value,
}

fn fact(label: &str, text: String) -> Fact {
    (label.to_owned(), text)
}

pub(crate) async fn list(api: &Api) -> Result<Report, CommandError> {
    let all = api.get("/connectors?expand=status").await?;
    let rows: Vec<Vec<String>> =
        all.as_object().into_iter().flatten().map(|(name, entry)| row(name, entry)).collect();
    let empty = "no connectors; create one with `highwater connector create --file FILE`";
    let headings = ["NAME", "TYPE", "STATE", "TASK", "DOING"];
    Ok(Report::new(all, output::table(&headings, &rows, empty)))
}

fn row(name: &str, entry: &Value) -> Vec<String> {
    let json = ExpandedConnector::deserialize(entry).unwrap_or_default().status;
    let status = DetailedStatus::of(&json);

    let mut activity = doing(&json);
    // `telling` selects the task that most needs attention.
    if let Some(warning) = hold_warning(&status, &ConnectorPart::of(telling(&json))) {
        activity = format!("{activity}; {warning}");
    }

    vec![
        name.to_owned(),
        or_dash(&status.kind),
        or_dash(&status.connector.state),
        task_summary(&status),
        activity,
    ]
}

pub(crate) async fn show(api: &Api, name: &str) -> Result<Report, CommandError> {
    let path = format!("/connectors/{}", segment(name));
    let info = api.get(&path).await?;
    let status = api.get(&format!("{path}/status")).await?;
    let OffsetList { offsets } = decode_or_default(&api.get(&format!("{path}/offsets")).await?)?;

    let mut facts = vec![fact("name", name.to_owned())];
    facts.extend(state_lines(&status));
    facts.extend(offset_lines(name, &offsets.body));
    facts.extend(hold_lines(&status));
    facts.retain(|(_, value)| value != "-");

    let ConnectorInfo { config, .. } = decode_or_default(&info)?;
    for (key, value) in config.as_object().into_iter().flatten() {
        facts.push(fact("config", format!("{key} = {}", output::plain(value))));
    }

    let document = json!({ "info": info, "status": status, "offsets": offsets.json });
    Ok(Report::new(document, output::facts(&facts)))
}

/// Returns the lines that describe the state of a connector and its tasks. Several tasks are listed
/// separately; a single task is shown as the connector itself.
fn state_lines(json: &Value) -> Vec<Fact> {
    let status = DetailedStatus::of(json);
    let lists_tasks = status.tasks.len() > 1;
    let worst_part = ConnectorPart::of(part(json));
    let shown = if lists_tasks { &status.connector } else { &worst_part };

    let mut facts = vec![
        fact("state", or_dash(&status.connector.state)),
        fact(if lists_tasks { "tasks" } else { "task" }, task_summary(&status)),
    ];
    if !lists_tasks || status.connector.is(ConnectorState::Failed) {
        facts.push(fact("doing", doing(json)));
        facts.push(fact("since", or_dash(&shown.details.since)));
        facts.extend(error_lines(shown));
    }

    facts.push(fact("worker", or_dash(&shown.worker_id)));
    if lists_tasks {
        facts.extend(tasks(json).iter().flat_map(task_lines));
    }

    let skipped = status.task_facts("skipped_rows").filter_map(|rows| rows.parse::<u64>().ok());
    if let Some(rows) = skipped.reduce(u64::saturating_add) {
        let noun = if rows == 1 { "row" } else { "rows" };
        facts.push(fact("skipped", format!("{rows} {noun} since the connector was created")));
    }

    if let Some(Ok(size)) = status.task_fact("documents_file_bytes").map(str::parse::<f64>) {
        facts.push(fact("local rows", format!("{} on disk, for its documents", bytes(size))));
    }

    if let Some(tables) = stale_summary(status.stale_tables().map(|stale| stale.table.clone())) {
        facts.push(fact("stale", tables));
    }

    let pending = status.connector.details.dead_letters.as_deref();
    if let Some(text) = dead_letter_summary(&or_dash(&status.name), pending) {
        facts.push(fact("dead letters", text));
    }

    facts.extend(warnings(json).into_iter().map(|line| fact("warning", line.to_owned())));
    facts
}

/// Formats the number of a sink's pending dead letters, unless there are none.
pub(crate) fn dead_letter_summary(name: &str, pending: Option<&str>) -> Option<String> {
    let pending = pending.filter(|count| *count != "0")?;
    Some(format!("{pending} pending: highwater dead-letters list {}", output::shell_word(name)))
}

/// Formats the names of up to ten stale tables, followed by a count of the remaining ones. Returns
/// `None` if no table is stale.
pub(crate) fn stale_summary(tables: impl Iterator<Item = String>) -> Option<String> {
    const MAX_NAMED_TABLES: usize = 10;
    let mut names = tables.map(|table| printable(table.as_bytes()));
    let named = names.by_ref().take(MAX_NAMED_TABLES).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => Some(named).filter(|named| !named.is_empty()),
        more => Some(format!("{named} and {more} more")),
    }
}

/// Returns the lines for one of several tasks: its state, worker, activity and error.
fn task_lines(json: &Value) -> Vec<Fact> {
    let task = ConnectorPart::of(json);
    let state = or_dash(&task.state);
    let worker = or_dash(&task.worker_id);
    let since =
        task.details.since.as_ref().map(|since| format!(" since {since}")).unwrap_or_default();
    let activity = or_dash(&said(json));

    let label = format!("task {}", or_dash(&task.id));
    let mut facts = vec![fact(&label, format!("{state} on {worker}{since}: {activity}"))];
    facts.extend(error_lines(&task));
    facts
}

/// Returns the output lines for the error of a connector or task: the error code, what data is
/// safe, and the remedy. The caller prints the error message itself.
fn error_lines(part: &ConnectorPart) -> Vec<Fact> {
    let Some(error) = &part.details.error else { return Vec::new() };
    let error = &error.body;

    let mut facts = vec![fact("code", or_dash(&error.code)), fact("kept", or_dash(&error.kept))];
    if let Some(remedy) = &error.remedy {
        facts.extend(output::remedy_lines(remedy).map(|(label, text)| fact(label, text)));
    }
    facts
}

/// Returns the lines for the stored offsets. If there are several, each is shown with its
/// partition.
fn offset_lines(name: &str, entries: &[OffsetEntry]) -> Vec<Fact> {
    let line = |entry: &OffsetEntry| {
        let offset = output::plain(&entry.offset);
        let with_partition = format!("{}: {offset}", output::plain(&entry.partition));
        fact("offset", if entries.len() == 1 { offset } else { with_partition })
    };
    let mut facts: Vec<_> = entries.iter().take(MAX_SHOWN_OFFSETS).map(line).collect();

    let more = entries.len().saturating_sub(MAX_SHOWN_OFFSETS);
    if more > 0 {
        let command = format!("highwater offsets show {}", output::shell_word(name));
        facts.push(fact("offset", format!("{more} more: {command}")));
    }
    facts
}

/// Returns the output lines that describe the transaction log, such as WAL, that the source
/// database retains for the connector. Includes a remedy if the operator should act.
fn hold_lines(json: &Value) -> Vec<Fact> {
    let status = DetailedStatus::of(json);
    let Some(hold) = &status.connector.details.hold else { return Vec::new() };

    let mut facts = vec![fact("held", or_dash(&hold.body.says))];
    if hold_warning(&status, &ConnectorPart::of(telling(json))).is_some() {
        facts.push(fact("do", or_dash(&hold.body.remedy)));
    }
    facts
}

/// Returns the state of the only task, or how many of several tasks are running.
fn task_summary(status: &DetailedStatus) -> String {
    match status.tasks.as_slice() {
        [] => "-".to_owned(),
        [task] => or_dash(&task.state),
        all => {
            let running = all.iter().filter(|task| task.is(ConnectorState::Running)).count();
            format!("{running} of {} RUNNING", all.len())
        }
    }
}

/// Returns a warning about the transaction log that the source database retains for the connector.
/// There is a warning only if the task is not running or the retained log is too large.
fn hold_warning(status: &DetailedStatus, worst_task: &ConnectorPart) -> Option<String> {
    let hold = &status.connector.details.hold.as_ref()?.body;
    if worst_task.is(ConnectorState::Running) && !hold.pressing {
        return None;
    }
    hold.says.clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(task: &str, hold: Value) -> Value {
        json!({
            "connector": { "state": "RUNNING", "highwater": { "hold": hold } },
            "tasks": [{ "state": task, "highwater": { "activity": "reads" } }],
        })
    }

    fn task_of(id: u32, state: &str, ours: Value) -> Value {
        json!({ "id": id, "state": state, "worker_id": format!("w{id}:1"), "highwater": ours })
    }

    fn failed() -> Value {
        json!({
            "activity": "a row is odd", "since": "then",
            "error": { "code": "X_1", "what": "a row is odd", "kept": "all", "do": "mend it" },
        })
    }

    fn lines(facts: Vec<Fact>) -> Vec<String> {
        facts.into_iter().map(|(label, text)| format!("{label} = {text}")).collect()
    }

    #[test]
    fn failed_task_is_reported_in_preference_to_running_ones() {
        let task = |id, state, says: &str| task_of(id, state, json!({ "activity": says }));
        let two = |second| json!({ "tasks": [task(0, "RUNNING", "reads"), second] });
        let shown = |status: Value| (task_summary(&DetailedStatus::of(&status)), doing(&status));
        let pair = |tasks: &str, doing: &str| (tasks.to_owned(), doing.to_owned());
        let fails = shown(two(task(1, "FAILED", "fails")));
        assert_eq!(fails, pair("1 of 2 RUNNING", "task 1: fails"));
        let reads = shown(two(task(1, "RUNNING", "reads on")));
        assert_eq!(reads, pair("2 of 2 RUNNING", "task 0: reads"));
        assert_eq!(shown(json!({ "tasks": [] })), pair("-", "-"));
    }

    #[test]
    fn each_task_is_shown_with_its_worker_and_error() {
        let status = json!({
            "connector": { "state": "RUNNING", "worker_id": "w0:1" },
            "tasks": [task_of(0, "RUNNING", json!({ "activity": "reads" })), task_of(1, "FAILED", failed())],
        });
        let expected = [
            "state = RUNNING",
            "tasks = 1 of 2 RUNNING",
            "worker = w0:1",
            "task 0 = RUNNING on w0:1: reads",
            "task 1 = FAILED on w1:1 since then: a row is odd",
            "code = X_1",
            "kept = all",
            "do = mend it",
        ];
        assert_eq!(lines(state_lines(&status)), expected);
    }

    #[test]
    fn one_task_is_shown_as_the_connector_with_its_own_worker() {
        let status = json!({
            "connector": { "state": "RUNNING", "worker_id": "w0:1" },
            "tasks": [task_of(7, "FAILED", failed())],
        });
        let expected = [
            "state = RUNNING",
            "task = FAILED",
            "doing = a row is odd",
            "since = then",
            "code = X_1",
            "kept = all",
            "do = mend it",
            "worker = w7:1",
        ];
        assert_eq!(lines(state_lines(&status)), expected);
    }

    #[test]
    fn each_warning_and_the_skipped_rows_have_a_line() {
        let facts = json!({ "facts": { "warnings": "One.\nTwo.", "skipped_rows": "3" } });
        let shown = lines(state_lines(&json!({ "tasks": [task_of(0, "RUNNING", facts)] })));
        let expected = [
            "skipped = 3 rows since the connector was created",
            "warning = One.",
            "warning = Two.",
        ];
        assert_eq!(shown[shown.len() - 3..], expected);
    }

    #[test]
    fn failed_connector_shows_its_own_error_and_remedy() {
        let connector = json!({ "state": "FAILED", "worker_id": "w:1", "highwater": failed() });
        for tasks in [json!([]), json!([task_of(0, "UNASSIGNED", json!({ "activity": "waits" }))])]
        {
            let status = json!({ "connector": connector, "tasks": tasks });
            assert_eq!(doing(&status), "a row is odd");
            let shown = lines(state_lines(&status));
            for line in ["code = X_1", "kept = all", "do = mend it"] {
                assert!(shown.iter().any(|shown| shown == line), "{line} of {shown:?}");
            }
        }
    }

    #[test]
    fn multiple_offsets_are_shown_with_their_partitions() {
        let entry = |partition: usize| OffsetEntry {
            partition: json!({ "p": partition }),
            offset: json!({ "o": 5 }),
            ..OffsetEntry::default()
        };
        let shown = |number| lines(offset_lines("a", &Vec::from_iter((0..number).map(entry))));
        assert_eq!(shown(1), [r#"offset = {"o":5}"#]);
        assert_eq!(shown(2), [r#"offset = {"p":0}: {"o":5}"#, r#"offset = {"p":1}: {"o":5}"#]);
        assert_eq!(shown(12).last().unwrap(), "offset = 2 more: highwater offsets show a");
    }

    #[test]
    fn source_retention_is_listed_only_if_unread_or_excessive() {
        let hold = |pressing| json!({ "says": "slot a holds 7 bytes", "pressing": pressing });
        let listed = |status: Value| row("a", &json!({ "status": status }))[4].clone();
        assert_eq!(listed(status("RUNNING", hold(false))), "reads");
        let said = "reads; slot a holds 7 bytes";
        assert_eq!(listed(status("RUNNING", hold(true))), said);
        assert_eq!(listed(status("FAILED", hold(false))), said);
        assert_eq!(listed(status("FAILED", Value::Null)), "reads");
    }
}
