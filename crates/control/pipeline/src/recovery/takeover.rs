//! Sets a pipeline up again on a server that has lost its data folder.
//!
//! The databases still have the earlier pipeline's slot and rows. For one start, the source may
//! replace the slot and the sinks may overwrite the rows. The earlier exclusions and masks are known
//! only from the copies, and without their record nothing is sent unless the operator accepts that.

use highwater_api::lifecycle::{Effect, FileRequest, PipelinePlan, PlanStep};
use highwater_connector::LostPosition;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Kinds, rejected, setting};
use highwater_pipeline_traits::server::{Server, post};
use highwater_pipeline_traits::text::safe;
use serde_json::json;

use super::Result;
use super::client::require_consent;
use super::incident::is_lost_checkpoint;
use super::rules::{Forgotten, Rules};
use super::steps::{patch, source_reached};
use crate::file::{DestinationSpec, PipelineSpec};
use crate::model::pipeline::Kind;
use crate::model::{Context, PIPELINES, listed, settings_of};
use crate::observe::checks::CheckResults;
use crate::plan::changes::Changes;
use crate::plan::effects::step;
use crate::plan::wanted::WEBHOOK_MODE;
use crate::replicate::Replication;
use crate::source::{ADOPT, SourceRequest};
use crate::waiting::catch_up::{UNSUPPORTED, sink_offset};

/// The value of [`ADOPT`] that drops the slot.
pub(super) const REPLACE: &str = "resnapshot";

const CONSEQUENCES: &str = "This server has no such pipeline, so it is set up again. An unused slot \
    of its name is replaced, and every table is read. Each copy loses the rows and values that the \
    source does not have now. Readers of events never receive the changes since the loss; they \
    get a gap record before each table's snapshot. Exclusions and masks come only from this command or \
    file. A copy has no record of those that were added while it was unreachable.";

/// The setting with which a source writes a gap record before each first snapshot.
const RECOVERY_GAP: &str = "recovery.gap.enabled";

/// The name in the step which says that the earlier pipeline's rules are known.
const RECORD: &str = "rules";

/// The operator's answers to a takeover.
#[derive(Clone, Copy, Debug, Default)]
pub struct Consent {
    /// Whether the pipeline is set up again without a question.
    pub yes: bool,
    /// Whether it may send what the lost pipeline hid, or may have hidden.
    pub reveals_missing: bool,
}

impl Consent {
    /// Creates the answers of `--yes` and `--reveal-missing`.
    pub const fn new(yes: bool, reveals_missing: bool) -> Self {
        Self { yes, reveals_missing }
    }

    /// Rejects the `missing` names unless they are admitted. `lists` are the means to exclude them.
    pub(super) fn admit(self, missing: &[String], lists: &str) -> Result<()> {
        if missing.is_empty() || self.reveals_missing {
            return Ok(());
        }
        let what = format!(
            "the existing copy lacks {}, so this could reveal values that the lost pipeline hid",
            safe(listed(missing))
        );
        Err(rejected(
            &what,
            format!(
                "repeat the earlier exclusions with {lists}; to send the rest, add --reveal-missing"
            ),
        ))
    }

    /// Rejects a pipeline that lacks an earlier rule, or whose earlier rules are unknown, unless that
    /// is admitted.
    fn admit_rules(self, api: &dyn Server, forgotten: &Forgotten) -> Result<()> {
        let (what, remedy) = match forgotten {
            Forgotten { is_known: false, .. } => (
                "no copy has a record of the lost pipeline's exclusions and masks, so this could \
                 reveal hidden values"
                    .to_owned(),
                "use the pipeline's earlier name; or make sure that every exclusion and mask is \
                 repeated, and add --reveal-missing",
            ),
            Forgotten { rules, .. } if rules.is_empty() => return Ok(()),
            Forgotten { rules, .. } => (
                safe(format!(
                    "this would reveal hidden values, because it lacks {}",
                    listed(rules)
                )),
                "repeat these rules; to send what they hid, add --reveal-missing",
            ),
        };
        if !self.reveals_missing {
            return Err(rejected(&what, remedy));
        }
        api.operator().warn(&what);
        Ok(())
    }

    fn ask(self, api: &dyn Server) -> Result<()> {
        api.operator().note(CONSEQUENCES);
        require_consent(api, self.yes)
    }
}

/// Lets the source of `request` replace its slot and report the gap. Call [`compare_rules`] and
/// [`confirm_takeover`] before it starts.
pub fn take_over_source(kinds: &Kinds, request: &mut SourceRequest) -> Result<()> {
    if kinds.source(&request.url)?.needs_release() {
        request.settings.insert(ADOPT.to_owned(), REPLACE.into());
    }
    request.settings.insert(RECOVERY_GAP.to_owned(), "true".into());
    Ok(())
}

/// Compares a checked replication that overwrites a copy with the rules of that copy's pipeline. A
/// takeover has a `consent`, and is rejected if it may reveal more. Any other start only warns.
pub async fn compare_rules(
    api: &dyn Server,
    checked: &mut Replication,
    consent: Option<Consent>,
) -> Result<()> {
    let records = checked.earlier_rules(api).await;
    let (form, configs) = checked.configs();
    let [source, sink] = configs.map(settings_of);
    let names = checked.names();
    let rules = Rules::new(names.source, (&source, Some(form)), [(names.sink, &sink)].into_iter());
    let forgotten = rules.compare(&records);
    warn_of_unused(api, &forgotten);
    match consent {
        Some(consent) => consent.admit_rules(api, &forgotten),
        // With `reveals_missing`, a forgotten rule is only a warning.
        None if forgotten.is_known => Consent::new(false, true).admit_rules(api, &forgotten),
        None => Ok(()),
    }
}

fn warn_of_unused(api: &dyn Server, Forgotten { unused, .. }: &Forgotten) {
    if !unused.is_empty() {
        api.operator().warn(&safe(format!(
            "the earlier pipeline had more destinations; if you add them again, repeat {}",
            listed(unused)
        )));
    }
}

/// Returns the steps that a new pipeline has because a copy has the rules of an earlier one.
pub(crate) fn steps_for_earlier_rules(
    context: Context<'_>,
    name: &str,
    changes: &Changes<'_>,
    checked: &CheckResults,
) -> Vec<PlanStep> {
    let records = checked.copies.iter().flat_map(|copy| copy.earlier_rules.clone());
    let parts = changes.destinations.iter().map(|it| (&*it.wanted.part.name, &it.change.after));
    let rules = Rules::new(name, (&changes.source.after, changes.form), parts);
    let forgotten = rules.compare(&Vec::from_iter(records));
    if !forgotten.is_known {
        return Vec::new();
    }
    warn_of_unused(context.api, &forgotten);
    let sentence = "Replace the record of the earlier pipeline's exclusions and masks.".to_owned();
    let mut steps = vec![step(Effect::Change, name, vec![RECORD.to_owned()], sentence)];
    if !forgotten.rules.is_empty() {
        let sentence = format!("Send what was hidden by {}.", listed(&forgotten.rules));
        steps.push(step(Effect::Reveal, name, forgotten.rules, sentence));
    }
    steps
}

/// Makes the new webhooks of a takeover read the whole new trail. One for events would otherwise begin
/// after the gap records.
pub(crate) fn begin_before_gaps(changes: &mut Changes<'_>) {
    if !setting(&changes.source.after, RECOVERY_GAP).eq_ignore_ascii_case("true") {
        return;
    }
    for destination in changes.destinations.iter_mut().filter(|it| it.wanted.kind == Kind::Webhook)
    {
        let change = &mut destination.change;
        if change.before.is_none() && setting(&change.after, WEBHOOK_MODE) == "events" {
            change.after.entry("begin".to_owned()).or_insert_with(|| "earliest".to_owned());
        }
    }
}

/// Rejects a checked replication that may reveal hidden values. Otherwise shows the consequences,
/// and asks.
pub fn confirm_takeover(api: &dyn Server, checked: &Replication, consent: Consent) -> Result<()> {
    consent
        .admit(checked.missing_from_copy(), "--tables, --exclude-tables or --exclude-columns")?;
    consent.ask(api)
}

/// Removes the settings of [`take_over_source`] from a source that has started. Waits for its first
/// snapshots, because a restart must report the gaps of the remaining tables.
pub async fn finish_takeover(api: &dyn Server, name: &str) -> Result<()> {
    let config = Client::new(api).connector(name).await?.config;
    if config[ADOPT] == REPLACE {
        patch(api, name, json!({ ADOPT: null })).await?;
    }
    if config[RECOVERY_GAP] == "true" {
        wait_for_first_snapshots(api, name).await?;
        patch(api, name, json!({ RECOVERY_GAP: null })).await?;
    }
    Ok(())
}

/// Waits until the source has written its snapshots. Returns at once if it has no barriers.
async fn wait_for_first_snapshots(api: &dyn Server, name: &str) -> Result<()> {
    match source_reached(api, name).await {
        Err(error) if error.code != UNSUPPORTED => Err(error),
        _ => Ok(()),
    }
}

/// Does what [`confirm_takeover`] does. Then creates a file's pipeline over the earlier slot and rows. The unchanged
/// file is applied last, which removes the temporary settings of the takeover.
pub async fn take_over_file(api: &dyn Server, file: &FileRequest, consent: Consent) -> Result<()> {
    let mut spec = PipelineSpec::read(&file.text, &file.path)?;
    for destination in spec.destinations.iter_mut().filter(|it| may_be_copy(it)) {
        destination.overwrite = true;
    }

    // A webhook of events has had its first rows, and must not get them again.
    let mut had_first_rows = Vec::new();
    for destination in &mut spec.destinations {
        let settings = &mut destination.part.settings;
        if destination.mode.as_ref().is_some_and(|it| it.value == "events")
            && settings.get("begin").is_some_and(|it| it.value.eq_ignore_ascii_case("snapshot"))
        {
            settings.remove("begin");
            had_first_rows.push(destination.key.clone());
        }
    }

    spec.source.settings.insert(RECOVERY_GAP.to_owned(), "true".into());
    let send = async |action: &str, spec: &PipelineSpec| {
        let mut request = file.clone();
        (request.text, request.yes) = (spec.to_yaml(), true);
        post::<PipelinePlan>(api, &format!("{PIPELINES}/{action}"), &request).await
    };
    // The URL may be a reference, so only the server's check shows whether the source has a slot.
    let mut planned = send("plan", &spec).await;
    let has_slot = planned.as_ref().is_err_and(|it| it.code.ends_with("_SLOT_WITHOUT_OFFSET"));
    if has_slot {
        spec.source.settings.insert(ADOPT.to_owned(), REPLACE.into());
        planned = send("plan", &spec).await;
    }

    let plan = planned?;
    // A revealing step of the source names forgotten rules, and one of a destination names the tables and columns
    // that its copy lacks. A new pipeline has no other steps that reveal.
    let revealed = |is_of_source: bool| -> Vec<String> {
        let steps = plan.steps.iter().filter(|step| step.effect == Effect::Reveal);
        let steps = steps.filter(|step| (step.part == plan.name) == is_of_source);
        steps.flat_map(|step| step.names.clone()).collect()
    };
    let is_known = plan.steps.iter().any(|it| it.effect == Effect::Change && it.names == [RECORD]);
    consent.admit_rules(api, &Forgotten { is_known, rules: revealed(true), unused: Vec::new() })?;
    consent.admit(&revealed(false), "tables:, exclude_tables: or exclude_columns:")?;
    plan.notes.iter().for_each(|note| api.operator().note(note));
    consent.ask(api)?;
    send("apply", &spec).await?;
    if has_slot {
        // The permission to replace the slot is for one start only. After an interruption here, the
        // file's next apply removes it. It has no effect on a source that has stored an offset.
        spec.source.settings.remove(ADOPT);
        send("apply", &spec).await?;
    }

    wait_for_first_snapshots(api, spec.name()).await?;
    let spec = PipelineSpec::read(&file.text, &file.path)?;
    for destination in spec.destinations.iter().filter(|it| had_first_rows.contains(&it.key)) {
        // A file cannot change the start of a stored destination.
        let begin = destination.part.settings.get("begin").map(|it| it.value.as_str());
        patch(api, &spec.part_name(destination), json!({ "begin": begin })).await?;
    }

    send("apply", &spec).await?;
    let is_events = |it: &&DestinationSpec| it.mode.as_ref().is_some_and(|it| it.value == "events");
    for webhook in spec.destinations.iter().filter(is_events) {
        // Without an offset, the webhook still needs the setting of `begin_before_gaps`.
        let name = spec.part_name(webhook);
        if !webhook.part.settings.contains_key("begin") && sink_offset(api, &name).await?.is_some()
        {
            patch(api, &name, json!({ "begin": null })).await?;
        }
    }
    Ok(())
}

/// Returns true for a destination that keeps a copy, or may do so. Only the server can tell whether a
/// reference stands for a webhook's URL.
fn may_be_copy(DestinationSpec { part, mode, secret, .. }: &DestinationSpec) -> bool {
    let Some(url) = &part.url else { return false };
    let url = url.value.trim_start().to_ascii_lowercase();
    if secret.is_some() || url.starts_with("http") {
        return false;
    }
    mode.as_ref().is_none_or(|mode| mode.value == "copy")
}

/// Adds the flag `--recover` to the remedy for a lost position. The command's own server ends with
/// the error, so `highwater pipeline recover` would find none.
pub fn offer_takeover(kinds: &Kinds, source_url: &str, error: CommandError) -> CommandError {
    let lost_position =
        kinds.source(source_url).ok().and_then(|it| LostPosition::of(it.kind(), &error.code));
    if lost_position.is_none() && !is_lost_checkpoint(&error.code) {
        return error;
    }
    let earlier = error.details.remedy.clone();
    let first = "run this command again with --recover; or, with a running server: ";
    error.remedy(highwater_pipeline_traits::remedy![first, earlier])
}
