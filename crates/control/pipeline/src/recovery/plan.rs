//! Chooses the recovery for an incident, and describes what it means for each destination. No I/O.

use std::collections::BTreeMap;

use highwater_api::lifecycle::{Effect, PipelinePlan, PlanStep};
use highwater_connector::remedy::Action;
use highwater_connector::{LostPosition, advice};
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::connector::has_snapshot_rows;
use highwater_pipeline_traits::kind::setting;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::url_flag;
use serde_json::json;

use super::incident::Incident;
use super::policy::{self, Policy};
use super::{PROOF_SECONDS, Recovery, Result};
use crate::model::pipeline::{Kind, Pipeline, StoredDestination, form_of};
use crate::model::selection::Lists;
use crate::model::{Context, listed, refused};
use crate::plan::defaults::has_kafka_events;
use crate::plan::effects::{planned, step};
use crate::source::ADOPT;

pub(super) const SNAPSHOT_MODE: &str = "snapshot.mode";
const START_SCN: &str = "cdc.start.scn";

const LOSS: &str = "loses every row and value that the source does not have now. If the source was \
    restored, this may be their only copy, so save them first.";

/// Returns the plan and the work for a running source that has `doubts` about these tables.
pub(super) fn of_doubts(
    pipeline: &Pipeline,
    doubts: &BTreeMap<String, String>,
) -> (PipelinePlan, Recovery) {
    let name = &pipeline.name;
    let tables = Vec::from_iter(doubts.keys().cloned());
    let Some(reason) = doubts.values().next() else {
        return (planned(name, Vec::new()), Recovery::default());
    };

    let sentence = format!("The source reports {reason}. Read {} again.", listed(&tables));
    let mut steps = vec![step(Effect::Read, name, tables.clone(), sentence)];
    for StoredDestination { key, stored, .. } in pipeline.members.iter().filter(|it| keeps_copy(it))
    {
        let sentence = format!("Destination {key} {LOSS}");
        steps.push(step(Effect::Delete, &stored.name, Vec::new(), sentence));
    }

    let recovery = Recovery {
        code: reason.split(':').next().unwrap_or_default().to_owned(),
        doubted_tables: tables,
        proof_expires_at: Some(policy::now() + PROOF_SECONDS),
        ..Recovery::default()
    };
    (planned(name, steps), recovery)
}

/// Returns the plan for a source that is paused or stopped, and so has no error to go by.
pub(super) fn plan_for_inactive_source(pipeline: &Pipeline) -> Option<PipelinePlan> {
    let source = pipeline.source.as_ref()?;
    ConnectorState::from(source.state.as_str()).is_inactive().then(|| {
        let name = &pipeline.name;
        let state = source.state.to_lowercase();
        let sentence = format!("Resume the {state} source, which shows whether it can continue.");
        planned(name, vec![step(Effect::Change, name, Vec::new(), sentence)])
    })
}

/// Returns the work that ends an incident. Fails if the settings would leave a copy without rows.
pub(super) fn recovery(
    context: Context<'_>,
    pipeline: &Pipeline,
    incident: &Incident,
) -> Result<Recovery> {
    let config = pipeline.source.as_ref().map(|it| it.config.clone()).unwrap_or_default();
    let form = form_of(context.kinds, &config);
    let refuse_until_set = |connector: &str, action: Action, what: String| {
        refused(what, advice!("{}{}; then {RETRY}", action.of(connector), url_flag(context.api)))
    };
    if !has_snapshot_rows(&json!(config)) {
        let key = form.map_or(SNAPSHOT_MODE, |form| form.key(SNAPSHOT_MODE));
        let what =
            format!("the source's {key} reads no rows, so nothing would replace the lost changes");
        return Err(refuse_until_set(&pipeline.name, Action::set(key, "initial"), what));
    }

    let sinks: Vec<_> = incident.sinks.iter().map(|sink| sink.name.clone()).collect();
    let Some(source) = &incident.source else {
        let mut members = sinks.iter().filter_map(|name| pipeline.member(name, false));
        if let Some(StoredDestination { stored, .. }) =
            members.find(|it| !starts_with_rows(it) && !has_kafka_events(&it.stored.config))
        {
            let what = format!("destination {} would start without the current rows", stored.name);
            return Err(refuse_until_set(&stored.name, Action::set("begin", "snapshot"), what));
        }
        let code = incident.sinks.first().map(|it| it.failure.code.clone()).unwrap_or_default();
        return Ok(Recovery { code, sinks, ..Recovery::default() });
    };

    if !matches!(setting(&config, START_SCN).trim(), "" | "0") {
        let what = format!("with {START_SCN}, the source would start over in redo that is lost");
        return Err(refuse_until_set(&pipeline.name, Action::set(START_SCN, "0"), what));
    }

    let is_other_server = source.cause == LostPosition::OtherServer;
    let compares_first = is_other_server
        && sinks.is_empty()
        && form.is_some_and(|form| form.kind().is_queryable())
        && can_copies_prove_completeness(&pipeline.members);
    let replaces_slot = is_other_server && form.is_some_and(|form| form.needs_release());
    // The settings that the recovery changes for one start. Their present values are saved.
    let changed = [(SNAPSHOT_MODE, compares_first), (ADOPT, replaces_slot)];
    let changed = changed.into_iter().filter(|(_, is_changed)| *is_changed);
    Ok(Recovery {
        code: source.failure.code.clone(),
        restarts_source: true,
        compares_first,
        replaces_slot,
        sinks,
        settings: changed.map(|(key, _)| (key.to_owned(), config.get(key).cloned())).collect(),
        ..Recovery::default()
    })
}

fn keeps_copy(member: &StoredDestination) -> bool {
    member.kind == Kind::Copy && !has_kafka_events(&member.stored.config)
}

fn starts_with_rows(StoredDestination { stored, .. }: &StoredDestination) -> bool {
    let value = |key| setting(&stored.config, key).trim().to_ascii_lowercase();
    match value("begin").as_str() {
        "snapshot" => true,
        "" | "auto" => matches!(&*value("consumer.override.auto.offset.reset"), "" | "earliest"),
        _ => false,
    }
}

/// Returns true if equal copies show that no destination lacks a row (rule R9).
pub(super) fn can_copies_prove_completeness(members: &[StoredDestination]) -> bool {
    let mut copies = members.iter().filter(|member| keeps_copy(member));
    let has_everything =
        |copy: &StoredDestination| Lists::of(&copy.stored.config, None) == Lists::default();
    let has_only_copies = !members.is_empty() && copies.clone().count() == members.len();
    copies.clone().all(|copy| copy.stored.state == ConnectorState::Running.as_str())
        && (has_only_copies || copies.any(has_everything))
}

/// Returns the causes, the source's step and one step for each destination that is affected.
pub(super) fn steps(
    pipeline: &Pipeline,
    incident: &Incident,
    recovery: &Recovery,
) -> Vec<PlanStep> {
    let name = &pipeline.name;
    let mut steps = Vec::new();
    let Some(source) = &incident.source else {
        for sink in &incident.sinks {
            let member = pipeline.member(&sink.name, false);
            let key = member.map_or(&sink.name, |it| &it.key);
            let effect = if member.is_some_and(|it| has_kafka_events(&it.stored.config)) {
                "Let it continue without the changes that it has missed. It gets no row again."
            } else {
                "Fill it again from a snapshot of each table, which removes the rows that only it \
                 has. It may show older rows until it has caught up."
            };
            let sentence = format!(
                "Destination {key} has stopped with {}: {}. {effect} The other destinations receive \
                 nothing.",
                sink.failure.code, sink.failure.what
            );
            steps.push(step(Effect::Delete, &sink.name, vec![sink.failure.code.clone()], sentence));
        }
        return steps;
    };

    let read = match recovery.compares_first {
        true => {
            "Start at the server's current position and compare the copies. Read every table \
                 again unless all of them are equal."
        }
        false => "Start at the server's current position, and read every table again.",
    };
    let slot = if recovery.replaces_slot { " An unused slot of its name is replaced." } else { "" };
    let code = &source.failure.code;
    let what = &source.failure.what;
    let sentence = format!("The source has stopped with {code}: {what}. {read}{slot}");
    steps.push(step(Effect::Read, name, vec![code.clone()], sentence));
    let config = pipeline.source.as_ref().map(|it| it.config.clone()).unwrap_or_default();
    let has_gaps = Policy::of(&config).covers_source();
    let notice = match (has_gaps, recovery.compares_first) {
        (true, false) => "The trail gets a gap record and a snapshot of each table.",
        (false, false) => "The trail gets a snapshot of each table.",
        (_, true) => "If the copies are equal, it receives neither a snapshot nor a gap record.",
    };
    for StoredDestination { key, kind, stored } in &pipeline.members {
        let (effect, sentence) = match kind {
            Kind::Copy if has_kafka_events(&stored.config) => {
                (Effect::Stop, "never receives the changes that were not read.".to_owned())
            }
            Kind::Copy if source.is_history_intact => {
                (Effect::Read, "gets the source's current rows. The source has lost none.".into())
            }
            Kind::Copy => (Effect::Delete, LOSS.to_owned()),
            _ => (Effect::Stop, format!("never receives the changes that were not read. {notice}")),
        };
        steps.push(step(effect, &stored.name, Vec::new(), format!("Destination {key} {sentence}")));
    }
    steps
}
