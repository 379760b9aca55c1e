//! Plans, applies and lists changes of a connector's stored offset, for `highwater offsets`.

use axum::http::Method;
use highwater_control::error::{CommandError, Exit};
use serde_json::{Map, Value, json};

use super::api::{Api, segment};
use crate::output::{self, Report, items, plain, shell_word};

/// A request from the command line to move a connector's offset.
#[derive(Default)]
pub(super) struct Move<'a> {
    pub(super) name: &'a str,
    pub(super) to: String,
    pub(super) partition: Map<String, Value>,
    pub(super) hash: Option<&'a str>,
    pub(super) reason: &'a str,
    pub(super) allow_skip: Option<&'a str>,
    pub(super) resume: bool,
}

type Facts = Vec<(&'static str, String)>;

impl Move<'_> {
    fn path(&self, step: &str) -> String {
        format!("/highwater/v1/connectors/{}/offsets/{step}", segment(self.name))
    }

    /// Asks the server for the plan of the offset move. Returns an error if the server would refuse
    /// the move.
    async fn plan(&self, api: &Api) -> Result<Value, CommandError> {
        let body = json!({ "to": self.to, "partition": self.partition });
        let plan = api.call(Method::POST, &self.path("plan"), Some(&body)).await?;
        let Some(refused) = plan.get("refused").filter(|it| !it.is_null()) else { return Ok(plan) };
        let part = |name: &str| plain(&refused[name]);
        Err(CommandError::new(Exit::Refused, &part("code"), part("what"))
            .kept(part("kept"))
            .remedy(part("do")))
    }

    pub(super) async fn dry_run(&self, api: &Api) -> Result<Report, CommandError> {
        let mut plan = self.plan(api).await?;
        let mut command = format!("{} --plan {}", self.command(), plain(&plan["hash"]));
        if let Some(needed) = plan["needs"]["allow_skip"].as_str() {
            command += &format!(" --allow-skip {}", shell_word(needed));
        }
        if self.resume || plan["running"] == true {
            command += " --resume";
        }
        let reason = match (self.reason, plan["direction"] == "reset") {
            ("", true) => "start over",
            ("", false) => "planned move",
            (reason, _) => reason,
        };
        command += &format!(" --reason={}", shell_word(reason));
        let mut facts = vec![("plan", plain(&plan["summary"]))];
        facts
            .extend(lines("from", &plan["from"]["words"]).chain(lines("to", &plan["to"]["words"])));
        facts.extend(["again", "skipped"].map(|count| (count, plain(&plan[count]["words"]))));
        facts.extend(lines("effects", &plan["effects"]));
        facts.extend([("undo", plain(&plan["undo"])), ("apply", command.clone())]);
        plan["command"] = command.into();
        Ok(Report::new(plan, output::facts(&facts)))
    }

    pub(super) async fn apply(&self, api: &Api) -> Result<Report, CommandError> {
        let dry_run = format!("{} --dry-run", self.command());
        if self.reason.trim().is_empty() {
            let error =
                CommandError::unchanged(Exit::Refused, "REQUEST_INVALID", "--reason is missing");
            return Err(error.remedy(format!("add --reason TEXT, or see the plan: {dry_run}")));
        }
        let hash = match self.hash {
            Some(hash) => hash.to_owned(),
            None => plain(&self.plan(api).await?["hash"]),
        };
        let body = json!({
            "to": self.to, "partition": self.partition, "hash": hash, "reason": self.reason,
            "allow_skip": self.allow_skip, "resume": self.resume,
        });
        let applied = api.call(Method::POST, &self.path("apply"), Some(&body)).await;
        let answer = applied.map_err(|error| match error.code.as_str() {
            "OFFSET_PLAN_STALE" => {
                error.remedy(format!("stop the connector if it is busy, and plan again: {dry_run}"))
            }
            _ => error,
        })?;
        let name = shell_word(self.name);
        let mut facts = vec![("done", plain(&answer["summary"]))];
        facts.extend(lines("now", &answer["after"]["words"]));
        let stopped = format!("stopped; resume it with highwater connector resume {name}");
        facts.push(("connector", if self.resume { "resuming".to_owned() } else { stopped }));
        facts.push(("undo", format!("highwater offsets set {name} --to previous --dry-run")));
        Ok(Report::new(answer, output::facts(&facts)))
    }

    fn command(&self) -> String {
        let mut command = format!(
            "highwater offsets set {} --to {}",
            shell_word(self.name),
            shell_word(&self.to)
        );
        for (field, value) in &self.partition {
            command +=
                &format!(" --partition {}", shell_word(&format!("{field}={}", plain(value))));
        }
        command
    }
}

/// Turns a JSON array of sentences into output rows of label and text. Only the first row shows
/// `label`.
fn lines(label: &'static str, sentences: &Value) -> impl Iterator<Item = (&'static str, String)> {
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    labels.zip(items(sentences).iter().map(plain))
}

pub(super) async fn history(api: &Api, name: &str) -> Result<Report, CommandError> {
    let answer = api.get(&format!("/highwater/v1/connectors/{}/history", segment(name))).await?;
    let entry = |moved: &Value| {
        // Another user wrote the reason, so it must not control the terminal.
        let text = |field: &str| plain(&moved[field]).replace(char::is_control, " ");
        let facts: Facts = vec![
            ("at", text("at")),
            ("who", text("who")),
            ("reason", text("reason")),
            ("move", text("summary")),
        ];
        output::facts(&facts)
    };
    let entries: Vec<_> = items(&answer["moves"]).iter().map(entry).collect();
    let none = format!("connector {name} has no recorded moves");
    let text = if entries.is_empty() { none } else { entries.join("\n\n") };
    Ok(Report::new(answer, text))
}
