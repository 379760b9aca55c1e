//! `highwater dead-letters`: lists, replays and dismisses the records that a sink has skipped.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use highwater_control::error::{CommandError, Exit};
use highwater_control::server::{own_path, url_flag};
use serde_json::{Value, json};

use super::api::{Api, segment};
use super::args::Cli;
use super::args::delivery::DeadLettersCommand;
use super::status::safe;
use crate::output::{self, Output, items, plain, shell_word};

/// The server's limit of letters in one request.
const PAGE: usize = 500;

/// The number of ids that one line of a result names.
const NAMED: usize = 5;

pub(crate) async fn run(cli: &Cli, command: &DeadLettersCommand) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    match command {
        DeadLettersCommand::List { connector, all, after, limit } => {
            let page = page(&api, connector, after.as_deref(), *limit, *all).await?;
            Ok(output::result(cli.output, &page, &list_text(&api, connector, &page))?)
        }
        DeadLettersCommand::Replay { connector, ids } => {
            resolve(&api, connector, "replay", ids, cli.output).await
        }
        DeadLettersCommand::Dismiss { connector, ids, .. } => {
            resolve(&api, connector, "dismiss", ids, cli.output).await
        }
    }
}

async fn page(
    api: &Api,
    name: &str,
    after: Option<&str>,
    limit: usize,
    all: bool,
) -> Result<Value, CommandError> {
    let after = after.map(|id| format!("&after={}", segment(id))).unwrap_or_default();
    api.get(&own_path(name, &format!("/dead-letters?limit={limit}&all={all}{after}"))).await
}

fn list_text(api: &Api, name: &str, page: &Value) -> String {
    let row = |letter: &Value| {
        let cause = match letter["code"].is_string() {
            true => format!("{}: {}", safe(&letter["code"]), safe(&letter["what"])),
            false => "not stored".to_owned(),
        };
        let cells =
            ["id", "at", "state", "table", "key"].map(|name| output::cut(safe(&letter[name]), 60));
        cells.into_iter().chain([cause]).collect()
    };
    let rows: Vec<_> = items(&page["dead_letters"]).iter().map(row).collect();
    let table =
        output::table(&["ID", "TIME", "STATE", "TABLE", "KEY", "CAUSE"], &rows, "no dead letters");
    let mut facts = vec![(
        "pending",
        format!("{} in topic {}", plain(&page["pending"]), plain(&page["topic"])),
    )];
    facts.extend(page["next"].as_str().map(|next| ("more", format!("add --after {next}"))));
    let command =
        |verb| format!("highwater dead-letters {verb} {}{}", shell_word(name), url_flag(api));
    if page["pending"] != "0" {
        facts.extend((page["replay"] != "unsupported").then(|| ("replay", command("replay"))));
        facts.extend(
            (page["replay"] == "resend").then(|| ("note", "a replay is out of order".to_owned())),
        );
        facts.push(("dismiss", command("dismiss") + " --all"));
    }
    format!("{table}\n\n{}", output::facts(&facts))
}

/// Lists all ids before the replay begins, because a replay can cause new letters.
async fn pending_ids(api: &Api, name: &str) -> Result<Vec<String>, CommandError> {
    let mut ids = Vec::<String>::new();
    loop {
        let page = page(api, name, ids.last().map(String::as_str), PAGE, false).await?;
        ids.extend(items(&page["dead_letters"]).iter().map(|letter| plain(&letter["id"])));
        if page["next"].is_null() {
            return Ok(ids);
        }
    }
}

async fn resolve(
    api: &Api,
    name: &str,
    verb: &str,
    ids: &[String],
    format: Output,
) -> Result<(), CommandError> {
    let ids = if ids.is_empty() { pending_ids(api, name).await? } else { ids.to_vec() };
    let (path, mut progress) =
        (own_path(name, &format!("/dead-letters/{verb}")), output::Progress::new());
    let (mut results, mut notes) = (Vec::new(), BTreeSet::new());
    for chunk in ids.chunks(PAGE) {
        let mut remaining = json!(chunk);
        while !items(&remaining).is_empty() {
            progress.say(&format!("{} of {} dead letters", results.len(), ids.len()));
            let mut answer =
                api.call(Method::POST, &path, Some(&json!({ "ids": remaining }))).await?;
            results.extend_from_slice(items(&answer["results"]));
            notes.extend(answer["note"].as_str().map(str::to_owned));
            remaining = answer["remaining"].take();
        }
    }
    progress.end();
    let document = json!({ "note": notes.first(), "results": results });
    let text: Vec<_> = [results_text(&results)].into_iter().chain(notes).collect();
    output::result(format, &document, &text.join("\n\n"))?;
    let failed = results.iter().filter(|result| result["state"] == "failed").count();
    if failed == 0 {
        return Ok(());
    }
    let what = format!("{failed} of {} dead letters could not be replayed", results.len());
    Err(CommandError::new(Exit::Failed, "DEAD_LETTERS_PENDING", what)
        .kept("the letters that failed")
        .remedy(format!(
            "fix the cause, then run highwater dead-letters replay {}{}",
            shell_word(name),
            url_flag(api)
        )))
}

/// Formats one line for each distinct result.
fn results_text(results: &[Value]) -> String {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for result in results {
        groups
            .entry([safe(&result["state"]), safe(&result["detail"])])
            .or_default()
            .push(plain(&result["id"]));
    }
    let rows = groups.into_iter().map(|([state, detail], ids)| {
        let more = if ids.len() > NAMED { " …" } else { "" };
        vec![state, ids.len().to_string(), ids[..ids.len().min(NAMED)].join(" ") + more, detail]
    });
    output::table(
        &["RESULT", "LETTERS", "IDS", "DETAIL"],
        &rows.collect::<Vec<_>>(),
        "no pending dead letters",
    )
}
