//! `highwater dead-letters`: lists, replays and dismisses the records that a sink has skipped.

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::Received;
use highwater_api::delivery::{
    DeadLetter, DeadLetterIds, DeadLetterQuery, DeadLetterResults, DeadLetters, LetterResolution,
    LetterResult, ReplayMethod,
};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{fetch, own_path, post, url_flag, with_query};
use highwater_pipeline_traits::text::{or_dash, safe};
use serde_json::json;

use super::api::Api;
use super::args::Cli;
use super::args::delivery::DeadLettersCommand;

use crate::output::{self, Output, items, shell_word};

/// The server's limit of letters in one request.
const MAX_PAGE_SIZE: usize = 500;

/// The number of ids that one line of a result names.
const MAX_NAMED_IDS: usize = 5;

pub(crate) async fn run(cli: &Cli, command: &DeadLettersCommand) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    match command {
        DeadLettersCommand::List { connector, all, after, limit } => {
            let page = page(&api, connector, after.as_deref(), *limit, *all).await?;
            Ok(output::result(cli.output, &page.json, &list_text(&api, connector, &page.body))?)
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
) -> Result<Received<DeadLetters>, CommandError> {
    let query = DeadLetterQuery { after: after.map(str::to_owned), limit: Some(limit), all };
    fetch(api, &with_query(&own_path(name, "/dead-letters"), &query)).await
}

fn list_text(api: &Api, name: &str, page: &DeadLetters) -> String {
    let row = |letter: &DeadLetter| {
        let cause = match &letter.code {
            Some(code) => safe(format!("{code}: {}", or_dash(&letter.what))),
            None => "not stored".to_owned(),
        };
        let cells = [
            letter.id.clone(),
            or_dash(&letter.at),
            letter.state.to_string(),
            or_dash(&letter.table),
            or_dash(&letter.key),
        ];
        cells.into_iter().map(|cell| output::cut(safe(cell), 60)).chain([cause]).collect()
    };
    let rows: Vec<_> = page.dead_letters.iter().map(row).collect();
    let table =
        output::table(&["ID", "TIME", "STATE", "TABLE", "KEY", "CAUSE"], &rows, "no dead letters");
    let mut facts = vec![("pending", format!("{} in topic {}", page.pending, page.topic))];
    facts.extend(page.next.as_ref().map(|next| ("more", format!("add --after {next}"))));
    let command =
        |verb| format!("highwater dead-letters {verb} {}{}", shell_word(name), url_flag(api));
    if page.pending != "0" {
        facts.extend(
            (page.replay != ReplayMethod::Unsupported).then(|| ("replay", command("replay"))),
        );
        facts.extend(
            (page.replay == ReplayMethod::Resend)
                .then(|| ("note", "a replay is out of order".to_owned())),
        );
        facts.push(("dismiss", command("dismiss") + " --all"));
    }
    format!("{table}\n\n{}", output::facts(&facts))
}

/// Lists all ids before the replay begins, because a replay can cause new letters.
async fn pending_ids(api: &Api, name: &str) -> Result<Vec<String>, CommandError> {
    let mut ids = Vec::<String>::new();
    loop {
        let page =
            page(api, name, ids.last().map(String::as_str), MAX_PAGE_SIZE, false).await?.body;
        ids.extend(page.dead_letters.iter().map(|letter| letter.id.clone()));
        if page.next.is_none() {
            return Ok(ids);
        }
    }
}

/// Replays or dismisses the letters in `ids`, or all pending ones if `ids` is empty. `verb` is the route's name.
async fn resolve(
    api: &Api,
    name: &str,
    verb: &str,
    ids: &[String],
    format: Output,
) -> Result<(), CommandError> {
    let ids = if ids.is_empty() { pending_ids(api, name).await? } else { ids.to_vec() };
    let path = own_path(name, &format!("/dead-letters/{verb}"));
    let mut progress = output::Progress::new();
    let mut results = Vec::new();
    let mut notes = BTreeSet::new();
    let mut raw_results = Vec::new();
    for chunk in ids.chunks(MAX_PAGE_SIZE) {
        let mut remaining = chunk.to_vec();
        // The server may handle only some of the ids, and returns the others.
        while !remaining.is_empty() {
            progress.say(&format!("{} of {} dead letters", results.len(), ids.len()));
            let request = DeadLetterIds { ids: remaining };
            let answer: Received<DeadLetterResults> = post(api, &path, &request).await?;
            raw_results.extend_from_slice(items(&answer.json["results"]));
            results.extend(answer.body.results);
            notes.extend(answer.body.note);
            remaining = answer.body.remaining;
        }
    }

    progress.end();
    let document = json!({ "note": notes.first(), "results": raw_results });
    let text: Vec<_> = [results_text(&results)].into_iter().chain(notes).collect();
    output::result(format, &document, &text.join("\n\n"))?;
    let failed = results.iter().filter(|result| result.state == LetterResolution::Failed).count();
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
fn results_text(results: &[LetterResult]) -> String {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for result in results {
        groups
            .entry([safe(&result.state), safe(or_dash(&result.detail))])
            .or_default()
            .push(result.id.as_str());
    }

    let rows = groups.into_iter().map(|([state, detail], ids)| {
        let more = if ids.len() > MAX_NAMED_IDS { " …" } else { "" };
        vec![
            state,
            ids.len().to_string(),
            ids[..ids.len().min(MAX_NAMED_IDS)].join(" ") + more,
            detail,
        ]
    });
    output::table(
        &["RESULT", "LETTERS", "IDS", "DETAIL"],
        &rows.collect::<Vec<_>>(),
        "no pending dead letters",
    )
}
