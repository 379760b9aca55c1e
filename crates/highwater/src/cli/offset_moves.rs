//! Plans, applies and lists changes of a connector's stored offset, for `highwater offsets`.

use std::collections::BTreeMap;

use highwater_api::Received;
use highwater_api::moves::{
    MoveApproval, MoveDirection, MoveHistory, MovePlan, MoveRequest, MoveResult, RecordedMove,
};
use highwater_api::problem::ErrorObject;
use highwater_api::scalar::Text;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{fetch, own_path, post};
use highwater_pipeline_traits::text::or_dash;
use serde_json::{Map, Value};

use super::api::{Api, segment};
use crate::output::{self, Report, plain, shell_word};

/// A request from the command line to move a connector's offset.
#[derive(Default)]
pub(super) struct Move<'a> {
    pub(super) name: &'a str,
    /// The target, as given with `--to`.
    pub(super) to: String,
    pub(super) partition: Map<String, Value>,
    /// The hash of the approved plan (`--plan`). Without it, a plan is requested just before the move.
    pub(super) hash: Option<&'a str>,
    pub(super) reason: &'a str,
    /// The value of `--allow-skip`, which confirms what the move skips.
    pub(super) allow_skip: Option<&'a str>,
    pub(super) resume: bool,
}

type Facts = Vec<(&'static str, String)>;

impl Move<'_> {
    fn path(&self, step: &str) -> String {
        format!("/highwater/v1/connectors/{}/offsets/{step}", segment(self.name))
    }

    fn partition(&self) -> BTreeMap<String, Text> {
        let text =
            |value: &Value| if value.is_null() { Text::default() } else { plain(value).into() };
        self.partition.iter().map(|(field, value)| (field.clone(), text(value))).collect()
    }

    /// Asks the server for the plan of the offset move. Returns an error if the server would refuse
    /// the move.
    async fn plan(&self, api: &Api) -> Result<Received<MovePlan>, CommandError> {
        let body = MoveRequest { to: self.to.clone(), partition: Some(self.partition()) };
        let plan: Received<MovePlan> = post(api, &self.path("plan"), &body).await?;
        let Some(refused) = plan.body.refused.as_ref().map(ErrorObject::details) else {
            return Ok(plan);
        };
        Err(CommandError::new(Exit::Refused, &refused.code, refused.what)
            .kept(or_dash(&refused.kept))
            .remedy(or_dash(&refused.remedy)))
    }

    pub(super) async fn dry_run(&self, api: &Api) -> Result<Report, CommandError> {
        let Received { body: plan, json: mut document, .. } = self.plan(api).await?;
        let mut command = format!("{} --plan {}", self.command(), or_dash(&plan.hash));
        if let Some(needed) = &plan.needs.allow_skip {
            command += &format!(" --allow-skip {}", shell_word(needed));
        }
        if self.resume || plan.running {
            command += " --resume";
        }

        let reason = match (self.reason, plan.direction == MoveDirection::Reset) {
            ("", true) => "start over",
            ("", false) => "planned move",
            (reason, _) => reason,
        };
        command += &format!(" --reason={}", shell_word(reason));
        let mut facts = vec![("plan", plan.summary)];
        facts.extend(lines("from", &plan.from.words).chain(lines("to", &plan.to.words)));
        facts.extend([("again", plan.again.words), ("skipped", plan.skipped.words)]);
        facts.extend(lines("effects", &plan.effects));
        facts.extend([("undo", plan.undo), ("apply", command.clone())]);
        document["command"] = command.into();
        Ok(Report::new(document, output::facts(&facts)))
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
            None => or_dash(&self.plan(api).await?.body.hash),
        };
        let body = MoveApproval {
            to: self.to.clone(),
            partition: Some(self.partition()),
            hash,
            reason: self.reason.to_owned(),
            allow_skip: self.allow_skip.map(str::to_owned),
            resume: Some(self.resume),
            ..Default::default()
        };
        let applied = post::<Received<MoveResult>>(api, &self.path("apply"), &body).await;
        let answer = applied.map_err(|error| match error.code.as_str() {
            "OFFSET_PLAN_STALE" => {
                error.remedy(format!("stop the connector if it is busy, and plan again: {dry_run}"))
            }
            _ => error,
        })?;
        let name = shell_word(self.name);
        let mut facts = vec![("done", answer.body.summary)];
        facts.extend(lines("now", &answer.body.after.words));
        let stopped = format!("stopped; resume it with highwater connector resume {name}");
        facts.push(("connector", if self.resume { "resuming".to_owned() } else { stopped }));
        facts.push(("undo", format!("highwater offsets set {name} --to previous --dry-run")));
        Ok(Report::new(answer.json, output::facts(&facts)))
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

/// Turns sentences into output rows of label and text. Only the first row shows `label`.
fn lines(
    label: &'static str,
    sentences: &[String],
) -> impl Iterator<Item = (&'static str, String)> {
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    labels.zip(sentences.iter().cloned())
}

pub(super) async fn history(api: &Api, name: &str) -> Result<Report, CommandError> {
    let answer: Received<MoveHistory> = fetch(api, &own_path(name, "/history")).await?;
    let entry = |moved: &RecordedMove| {
        // Another user wrote the reason, so it must not control the terminal.
        let text = |text: &str| text.replace(char::is_control, " ");
        let facts: Facts = vec![
            ("at", text(&moved.at)),
            ("who", text(&or_dash(&moved.who))),
            ("reason", text(&moved.reason)),
            ("move", text(&moved.summary)),
        ];
        output::facts(&facts)
    };
    let entries: Vec<_> = answer.body.moves.iter().map(entry).collect();
    let none = format!("connector {name} has no recorded moves");
    let text = if entries.is_empty() { none } else { entries.join("\n\n") };
    Ok(Report::new(answer.json, text))
}
