//! Operator actions on an Oracle source: `highwater offsets set --scn`,
//! `highwater oracle resnapshot` and `signal`. The server validates and applies them.

use axum::http::Method;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::text::or_dash;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::cli::api::{Api, segment};
use crate::cli::args::oracle::{Resnapshot, ToScn};
use crate::output::{self, Report};

/// An operator action to send to a connector.
struct ActionRequest<'a> {
    connector: &'a str,
    name: &'static str,
    arguments: Value,
    /// Whether to resume the connector afterwards.
    resume: bool,
}

/// The part of every action's answer that the worker adds.
#[derive(Default, Deserialize)]
struct ActionAnswer {
    /// Whether the action has left the connector stopped.
    stopped: bool,
}

/// The answer of an action that moves the offset.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ScnMove {
    from_scn: Option<String>,
    to_scn: Option<String>,
    /// The released transactions that the new offset no longer lists.
    forgotten: Vec<String>,
    /// The new offset's meaning, in sentences.
    means: Vec<String>,
}

/// The answer of an action that writes a signal.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SignalAnswer {
    signal: SentSignal,
    topic: Option<String>,
    /// The topic in which the task acknowledges the signal.
    answered_in: Option<String>,
    moved: Option<ScnMove>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SentSignal {
    id: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    data: SentSignalData,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SentSignalData {
    tables: Vec<String>,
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
    ActionRequest { connector, name: "set-scn", arguments, resume }.send(api, move_lines).await
}

pub(crate) async fn resnapshot(api: &Api, flags: &Resnapshot) -> Result<Report, CommandError> {
    let Resnapshot { name, tables, all, reason, allow_skip, resume } = flags;
    let arguments =
        json!({ "tables": tables, "all": all, "reason": reason, "allow_skip": allow_skip });
    let action = ActionRequest { connector: name, name: "resnapshot", arguments, resume: *resume };
    action.send(api, signal_lines).await
}

pub(crate) async fn signal(
    api: &Api,
    connector: &str,
    kind: &str,
    tables: &[String],
    predicate: Option<&str>,
) -> Result<Report, CommandError> {
    let arguments = json!({ "type": kind, "tables": tables, "predicate": predicate });
    ActionRequest { connector, name: "signal", arguments, resume: false }
        .send(api, signal_lines)
        .await
}

type Facts = Vec<(&'static str, String)>;

impl ActionRequest<'_> {
    async fn send<T: DeserializeOwned + Default>(
        &self,
        api: &Api,
        describe: fn(T) -> Facts,
    ) -> Result<Report, CommandError> {
        let Self { connector, name, arguments, resume } = self;
        let path = format!("/connectors/{}", segment(connector));
        let mut answer =
            api.call(Method::POST, &format!("{path}/orders/{name}"), Some(arguments)).await?;
        // The action is complete, so an unexpected answer must not prevent the resume.
        let mut facts = describe(T::deserialize(&answer).unwrap_or_default());

        let resume_command =
            format!("highwater connector resume {}", output::shell_word(connector));
        if *resume {
            let resumed = api.call(Method::PUT, &format!("{path}/resume"), None).await;
            resumed.map_err(|failure| {
                failure
                    .kept("the operation completed, but the connector was not resumed")
                    .remedy(resume_command)
            })?;
            answer["stopped"] = false.into();
            facts.push(("connector", "resuming".to_owned()));
        } else if ActionAnswer::deserialize(&answer).unwrap_or_default().stopped {
            facts.push(("connector", format!("stopped; resume it with {resume_command}")));
        }
        Ok(Report::new(answer, output::facts(&facts)))
    }
}

fn move_lines(moved: ScnMove) -> Facts {
    let from = or_dash(&moved.from_scn);
    let to = or_dash(&moved.to_scn);
    let mut facts = vec![("moved", format!("from SCN {from} to SCN {to}"))];
    facts.extend(moved.forgotten.into_iter().map(|xid| ("forgotten", xid)));

    for (nth, sentence) in moved.means.into_iter().enumerate() {
        facts.push((if nth == 0 { "means" } else { "" }, sentence));
    }
    facts
}

fn signal_lines(answer: SignalAnswer) -> Facts {
    let kind = or_dash(&answer.signal.kind);
    let id = or_dash(&answer.signal.id);
    let topic = or_dash(&answer.topic);
    let mut facts = vec![("signal", format!("{kind}, written to {topic} with id {id}"))];
    facts.extend(answer.signal.data.tables.into_iter().map(|table| ("table", table)));

    let ack_topic = or_dash(&answer.answered_in);
    facts.push((
        "answer",
        format!("a signal-ack event, once the task is running: highwater topic read {ack_topic}"),
    ));
    facts.extend(answer.moved.into_iter().flat_map(move_lines));
    facts
}
