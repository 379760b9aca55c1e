//! `highwater connector list` and `show`, and helpers that read a connector's status.

use highwater_control::error::CommandError;
use highwater_control::server::status::{doing, part, said, task_fact, tasks, telling, warnings};
use highwater_control::text::printable;
use serde_json::{Value, json};

use crate::cli::api::{Api, segment};
use crate::output::{self, Report};

/// Maximum number of offsets shown for one connector.
const OFFSETS: usize = 10;

/// One output line: a label and its value.
type Fact = (String, String);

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
    let status = &entry["status"];
    vec![
        name.to_owned(),
        output::plain(&status["type"]),
        output::plain(&status["connector"]["state"]),
        running(status),
        [Some(doing(status)), pressing(status)]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("; "),
    ]
}

pub(crate) async fn show(api: &Api, name: &str) -> Result<Report, CommandError> {
    let path = format!("/connectors/{}", segment(name));
    let info = api.get(&path).await?;
    let status = api.get(&format!("{path}/status")).await?;
    let offsets = api.get(&format!("{path}/offsets")).await?;
    let document = json!({ "info": info, "status": status, "offsets": offsets["offsets"] });
    let mut facts = vec![fact("name", name.to_owned())];
    facts.extend(standing(&status));
    facts.extend(positions(name, &offsets["offsets"]));
    facts.extend(holding(&status));
    facts.retain(|(_, value)| value != "-");
    for (key, value) in info["config"].as_object().into_iter().flatten() {
        facts.push(fact("config", format!("{key} = {}", output::plain(value))));
    }
    Ok(Report::new(document, output::facts(&facts)))
}

/// Returns the lines that describe the state of a connector and its tasks. Several tasks are listed
/// separately; a single task is shown as the connector itself.
fn standing(status: &Value) -> Vec<Fact> {
    let connector = &status["connector"];
    let all = tasks(status);
    let own = all.len() < 2;
    let mut facts = vec![
        fact("state", output::plain(&connector["state"])),
        fact(if own { "task" } else { "tasks" }, running(status)),
    ];
    let stands = if own { part(status) } else { connector };
    if own || connector["state"] == "FAILED" {
        facts.push(fact("doing", doing(status)));
        facts.push(fact("since", output::plain(&stands["highwater"]["since"])));
        facts.extend(error(stands));
    }

    facts.push(fact("worker", output::plain(&stands["worker_id"])));
    if !own {
        facts.extend(all.iter().flat_map(task));
    }

    let skipped =
        all.iter().filter_map(|task| task_fact(task, "skipped_rows")?.parse::<u64>().ok());
    let skipped = skipped.reduce(u64::saturating_add);
    facts.extend(skipped.map(|rows| {
        let noun = if rows == 1 { "row" } else { "rows" };
        fact("skipped", format!("{rows} {noun} since the connector was created"))
    }));
    let stale = all.iter().flat_map(|task| output::items(&task["highwater"]["stale_tables"]));
    facts.extend(
        stale_summary(stale.map(|it| output::plain(&it["table"])))
            .map(|tables| fact("stale", tables)),
    );
    let pending = &status["connector"]["highwater"]["dead_letters"];
    facts.extend(
        dead_letter_summary(&output::plain(&status["name"]), pending.as_str())
            .map(|text| fact("dead letters", text)),
    );
    facts.extend(warnings(status).into_iter().map(|line| fact("warning", line.to_owned())));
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
    const NAMED: usize = 10;
    let mut names = tables.map(|table| printable(table.as_bytes()));
    let named = names.by_ref().take(NAMED).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => Some(named).filter(|named| !named.is_empty()),
        more => Some(format!("{named} and {more} more")),
    }
}

/// Returns the lines for one of several tasks: its state, worker, activity and error.
fn task(task: &Value) -> Vec<Fact> {
    let part = |key: &str| output::plain(&task[key]);
    let since = task["highwater"]["since"].as_str().map(|since| format!(" since {since}"));
    let state = part("state");
    let worker = part("worker_id");
    let since = since.unwrap_or_default();
    let says = said(task).unwrap_or_else(|| "-".to_owned());
    let stands = format!("{state} on {worker}{since}: {says}");
    [fact(&format!("task {}", part("id")), stands)].into_iter().chain(error(task)).collect()
}

/// Returns the output lines for the error of a connector or task: the error code, what data is
/// safe, and the remedy. The caller prints the error message itself.
fn error(part: &Value) -> Vec<Fact> {
    let error = part["highwater"]["error"].as_object();
    let given = |key: &str| Some(fact(key, output::plain(error?.get(key)?)));
    let remedy =
        part["highwater"]["error"]["do"].as_str().into_iter().flat_map(output::remedy_lines);
    let remedy = remedy.map(|(label, text)| fact(label, text));
    ["code", "kept"].into_iter().filter_map(given).chain(remedy).collect()
}

/// Returns the lines for the stored offsets. If there are several, each is shown with its
/// partition.
fn positions(name: &str, offsets: &Value) -> Vec<Fact> {
    let all = output::items(offsets);
    let position = |entry: &Value| {
        let offset = output::plain(&entry["offset"]);
        let whole = format!("{}: {offset}", output::plain(&entry["partition"]));
        fact("offset", if all.len() == 1 { offset } else { whole })
    };
    let more = all.len().saturating_sub(OFFSETS);
    let more = (more > 0)
        .then(|| format!("{more} more: highwater offsets show {}", output::shell_word(name)));
    all.iter().take(OFFSETS).map(position).chain(more.map(|more| fact("offset", more))).collect()
}

/// Returns the output lines that describe the transaction log, such as WAL, that the source
/// database retains for the connector. Includes a remedy if the operator should act.
fn holding(status: &Value) -> Vec<Fact> {
    let hold = held(status).unwrap_or(Value::Null);
    let remedy = pressing(status).map(|_| fact("do", output::plain(&hold["do"])));
    [fact("held", output::plain(&hold["says"]))].into_iter().chain(remedy).collect()
}

pub(crate) fn is_sink(status: &Value) -> bool {
    status["type"] == "sink"
}

/// Returns the part of a connector's status that describes the transaction log, such as WAL, that
/// the source database retains. Returns `None` if the database has not been queried yet.
pub(crate) fn held(status: &Value) -> Option<Value> {
    status["connector"]["highwater"].get("hold").cloned()
}

/// Returns the state of the only task, or how many of several tasks are running.
fn running(status: &Value) -> String {
    let all = tasks(status);
    let running = all.iter().filter(|task| task["state"] == "RUNNING").count();
    match all.len() {
        0 | 1 => output::plain(&telling(status)["state"]),
        tasks => format!("{running} of {tasks} RUNNING"),
    }
}

/// Returns a warning about the transaction log that the source database retains for the connector.
/// There is a warning only if the task is not running or the retained log is too large.
fn pressing(status: &Value) -> Option<String> {
    let hold = held(status)?;
    let reads = telling(status)["state"] == "RUNNING";
    let says = hold["says"].as_str().filter(|_| !reads || hold["pressing"] == true)?;
    Some(says.to_owned())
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
        let shown = |status: Value| (running(&status), doing(&status));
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
        assert_eq!(lines(standing(&status)), expected);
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
        assert_eq!(lines(standing(&status)), expected);
    }

    #[test]
    fn each_warning_and_the_skipped_rows_have_a_line() {
        let facts = json!({ "facts": { "warnings": "One.\nTwo.", "skipped_rows": "3" } });
        let shown = lines(standing(&json!({ "tasks": [task_of(0, "RUNNING", facts)] })));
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
            let shown = lines(standing(&status));
            for line in ["code = X_1", "kept = all", "do = mend it"] {
                assert!(shown.iter().any(|shown| shown == line), "{line} of {shown:?}");
            }
        }
    }

    #[test]
    fn multiple_offsets_are_shown_with_their_partitions() {
        let entry =
            |partition: usize| json!({ "partition": { "p": partition }, "offset": { "o": 5 } });
        let shown = |number| lines(positions("a", &(0..number).map(entry).collect()));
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
