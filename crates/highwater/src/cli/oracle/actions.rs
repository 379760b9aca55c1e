//! Operator actions on an Oracle source: `highwater offsets set --scn`,
//! `highwater oracle resnapshot` and `signal`. The server validates and applies them.

use axum::http::Method;
use highwater_control::error::CommandError;
use serde_json::{Value, json};

use crate::cli::api::{Api, segment};
use crate::cli::args::oracle::{Resnapshot, ToScn};
use crate::output::{self, Report, items, plain};

/// An operator action to send to a connector.
struct ActionRequest<'a> {
    connector: &'a str,
    name: &'static str,
    arguments: Value,
    /// Whether to resume the connector afterwards.
    resume: bool,
}

pub(crate) async fn set_scn(
    api: &Api,
    connector: &str,
    to: &ToScn,
    (allow_skip, resume): (bool, bool),
    reason: &str,
) -> Result<Report, CommandError> {
    let arguments = json!({
        "scn": to.scn, "reason": reason, "allow_skip": allow_skip,
        "deliver_again": to.deliver_again, "forget_released": to.forget_released,
    });
    ActionRequest { connector, name: "set-scn", arguments, resume }.give(api, moved).await
}

pub(crate) async fn resnapshot(api: &Api, asked: &Resnapshot) -> Result<Report, CommandError> {
    let Resnapshot { name, tables, all, reason, allow_skip, resume } = asked;
    let arguments =
        json!({ "tables": tables, "all": all, "reason": reason, "allow_skip": allow_skip });
    let order = ActionRequest { connector: name, name: "resnapshot", arguments, resume: *resume };
    order.give(api, signalled).await
}

pub(crate) async fn signal(
    api: &Api,
    connector: &str,
    kind: &str,
    tables: &[String],
    predicate: Option<&str>,
) -> Result<Report, CommandError> {
    let arguments = json!({ "type": kind, "tables": tables, "predicate": predicate });
    ActionRequest { connector, name: "signal", arguments, resume: false }.give(api, signalled).await
}

type Facts = Vec<(&'static str, String)>;

impl ActionRequest<'_> {
    async fn give(&self, api: &Api, told: fn(&Value) -> Facts) -> Result<Report, CommandError> {
        let Self { connector, name, arguments, resume } = self;
        let path = format!("/connectors/{}", segment(connector));
        let mut answer =
            api.call(Method::POST, &format!("{path}/orders/{name}"), Some(arguments)).await?;
        let by_hand =
            format!("highwater connector resume {}", crate::output::shell_word(connector));
        let mut facts = told(&answer);
        if *resume {
            let resumed = api.call(Method::PUT, &format!("{path}/resume"), None).await;
            resumed.map_err(|failure| {
                failure
                    .kept("the operation completed, but the connector was not resumed")
                    .remedy(by_hand)
            })?;
            answer["stopped"] = false.into();
            facts.push(("connector", "resuming".to_owned()));
        } else if answer["stopped"] == true {
            facts.push(("connector", format!("stopped; resume it with {by_hand}")));
        }
        Ok(Report::new(answer, output::facts(&facts)))
    }
}

fn moved(answer: &Value) -> Facts {
    let from = plain(&answer["from_scn"]);
    let to = plain(&answer["to_scn"]);
    let mut facts = vec![("moved", format!("from SCN {from} to SCN {to}"))];
    facts.extend(items(&answer["forgotten"]).iter().map(|xid| ("forgotten", plain(xid))));
    let means = items(&answer["means"]).iter().enumerate();
    facts.extend(means.map(|(nth, it)| (if nth == 0 { "means" } else { "" }, plain(it))));
    facts
}

fn signalled(answer: &Value) -> Facts {
    let signal = &answer["signal"];
    let ops = plain(&answer["answered_in"]);
    let kind = plain(&signal["type"]);
    let id = plain(&signal["id"]);
    let topic = plain(&answer["topic"]);
    let mut facts = vec![("signal", format!("{kind}, written to {topic} with id {id}"))];
    facts.extend(items(&signal["data"]["tables"]).iter().map(|table| ("table", plain(table))));
    facts.push((
        "answer",
        format!("a signal-ack event, once the task is running: highwater topic read {ops}"),
    ));
    facts.extend(answer.get("moved").into_iter().flat_map(moved));
    facts
}
