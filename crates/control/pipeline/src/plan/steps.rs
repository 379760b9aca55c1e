//! Orders the steps from the stored to the wanted pipeline, for every entry point. No I/O.

use highwater_api::lifecycle::{Effect, PlanStep};

use super::effects::step;
use crate::model::intent::{DestinationIntent, PartDifference, PartIntent, PipelineIntent};
use crate::model::listed;
use crate::model::pipeline::Kind;
use crate::model::step::{PipelineStep, PlannedStep, StepPlan};

/// Returns the steps that carry out `intent`.
pub(crate) fn plan_steps(intent: &PipelineIntent) -> StepPlan<'_> {
    let mut planner = StepPlanner { intent, steps: Vec::new() };
    planner.before_changes();
    planner.store_record();

    // A destination must hide a column before the source stops hiding it.
    planner.change_destinations();
    planner.change_source();
    if let Some(change) = &intent.publication {
        planner.add_with(PipelineStep::AlterPublication(change), &change.consequences);
    }

    // The copies of a new source exist before its snapshot, so that they all share it.
    planner.create_copies();
    planner.start_source_and_copies();
    planner.start_other_destinations();
    planner.after_changes();

    let mut steps = planner.steps;
    if intent.policy.is_recorded && steps.iter().all(|it| it.consequences.is_empty()) {
        // Nothing changes, but the target of an earlier release's pipeline may lack the record of
        // `overwrite: true`.
        steps.retain(|it| matches!(it.step, PipelineStep::RememberOverwrites));
    }
    StepPlan { intent, steps }
}

struct StepPlanner<'a> {
    intent: &'a PipelineIntent,
    steps: Vec<PlannedStep<'a>>,
}

impl<'a> StepPlanner<'a> {
    fn add(&mut self, step: PipelineStep<'a>) {
        self.add_with(step, &[]);
    }

    fn add_with(&mut self, step: PipelineStep<'a>, consequences: &[PlanStep]) {
        self.steps.push(PlannedStep { step, consequences: consequences.to_vec() });
    }

    /// Adds a step on a copy's target. It has the copy's consequences if no step changes the sink.
    fn add_for_target(&mut self, step: PipelineStep<'a>, sink: &PartIntent) {
        if sink.difference == PartDifference::Same {
            self.add_with(step, &sink.consequences);
        } else {
            self.add(step);
        }
    }

    fn starting_copies(&self) -> Vec<&'a PartIntent> {
        let copies = self.intent.destinations.iter().filter(|it| it.kind == Kind::Copy);
        copies.map(|copy| &copy.part).filter(|sink| self.intent.starts(sink)).collect()
    }

    fn before_changes(&mut self) {
        let intent = self.intent;
        for copy in intent.destinations.iter().filter(|it| it.kind == Kind::Copy) {
            if intent.starts(&copy.part) || copy.has_new_schema {
                self.add(PipelineStep::ReadDefinitions(&copy.part));
                if intent.policy.is_recorded {
                    self.add(PipelineStep::FinishSchemaLater(&copy.part));
                }
            }
        }

        // A running sink can overwrite rows as soon as it or its source has changed.
        for copy in intent.destinations.iter().filter(|it| it.is_examined && !it.part.is_new()) {
            self.add_for_target(PipelineStep::UseConsent(&copy.part), &copy.part);
        }
    }

    fn store_record(&mut self) {
        if self.intent.is_interrupted {
            let sentence = "Finish the change that was interrupted.".to_owned();
            let line = step(Effect::Change, &self.intent.source.name, Vec::new(), sentence);
            self.add_with(PipelineStep::StoreRecord, &[line]);
        } else if self.intent.policy.is_recorded {
            self.add(PipelineStep::StoreRecord);
        }
    }

    fn change_destinations(&mut self) {
        let intent = self.intent;
        // Afterwards, the source no longer describes these columns.
        for copy in intent.destinations.iter().filter(|it| !it.hidden_columns.is_empty()) {
            self.add(PipelineStep::OfferClearing(copy));
        }

        for (member, consequences) in &intent.removed {
            self.add_with(PipelineStep::Remove(member), consequences);
        }

        for DestinationIntent { kind, part, .. } in &intent.destinations {
            let PartDifference::Changed(stored) = &part.difference else { continue };
            let step = match kind {
                Kind::Stream => PipelineStep::ChangeStream { stream: part, stored },
                _ => PipelineStep::Reconfigure(part),
            };
            self.add_with(step, &part.consequences);
        }
    }

    fn change_source(&mut self) {
        let source = &self.intent.source;
        let step = match source.difference {
            PartDifference::New => PipelineStep::Create(source),
            PartDifference::Changed(_) => PipelineStep::Reconfigure(source),
            PartDifference::Same => return,
        };
        self.add_with(step, &source.consequences);
    }

    fn create_copies(&mut self) {
        let intent = self.intent;
        for sink in self.starting_copies() {
            if sink.is_new() {
                self.add_with(PipelineStep::Create(sink), &sink.consequences);
                // The leader has checked this beforehand, but a command may not list the topics.
                if intent.source.is_new() && !intent.policy.is_recorded {
                    self.add(PipelineStep::RequireEmptyTrail(sink));
                }
            }
            self.add(PipelineStep::PrepareTarget(sink));
        }

        if intent.policy.is_recorded {
            self.add(PipelineStep::RememberOverwrites);
        }
    }

    fn start_source_and_copies(&mut self) {
        let source = &self.intent.source;
        let copies = self.starting_copies();
        if source.is_new() && !copies.is_empty() {
            // A direct copy waits for every sink.
            self.add(PipelineStep::StartWithSource);
            return;
        }

        if self.intent.starts(source) {
            self.add(PipelineStep::Start(source));
        } else if !copies.is_empty() {
            self.add(PipelineStep::RestartIfFailed(source));
        }

        for sink in copies {
            self.add(PipelineStep::StartCopy(sink));
        }
    }

    fn start_other_destinations(&mut self) {
        let intent = self.intent;
        for destination in &intent.destinations {
            let part = &destination.part;
            match destination.kind {
                Kind::Stream if part.is_new() => {
                    self.add_with(PipelineStep::CreateStream(part), &part.consequences);
                }
                Kind::Webhook | Kind::Sink if intent.starts(part) => self.start_sink(destination),
                _ => {}
            }
        }
    }

    fn start_sink(&mut self, destination: &'a DestinationIntent) {
        let sink = &destination.part;
        let is_tested = destination.kind == Kind::Webhook && self.intent.policy.tests_webhooks;

        if sink.is_new() {
            if is_tested {
                self.add(PipelineStep::CheckWebhookTables(sink));
            }
            self.add_with(PipelineStep::Create(sink), &sink.consequences);
        }

        if is_tested {
            self.add(PipelineStep::TestWebhook(destination));
        }
        self.add(PipelineStep::Start(sink));
    }

    fn after_changes(&mut self) {
        let intent = self.intent;
        for copy in intent.destinations.iter().filter(|it| !it.rebuilds.is_empty()) {
            let sink = &copy.part.name;
            let tables = Vec::from_iter(copy.rebuilds.iter().cloned());
            if copy.kind == Kind::Webhook {
                let sentence = format!(
                    "Send {} to {sink} again under the new rules, in place of the receiver's rows.",
                    listed(&tables)
                );
                self.add_with(
                    PipelineStep::Rebuild(copy),
                    &[step(Effect::Delete, sink, tables, sentence)],
                );
                continue;
            }

            let sentence = format!(
                "Rebuild {} in {sink} under the new settings. The source's rows replace those of the \
                 copy, and a lake's table loses its snapshots and grants if it must be created again.",
                listed(&tables)
            );
            self.add_with(
                PipelineStep::Rebuild(copy),
                &[step(Effect::Delete, sink, tables, sentence)],
            );
        }

        // The interrupted change may have stored a configuration with which its connector failed.
        if intent.is_interrupted {
            for connector in intent.connectors().filter(|it| !intent.starts(it)) {
                self.add(PipelineStep::RestartIfFailed(connector));
            }
        }

        if !intent.reads.is_empty() {
            self.add(PipelineStep::ReadAgain);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::model::policy::EntryPolicy;

    /// Returns a part whose wanted configuration is `true`. A difference reveals something.
    fn part(name: &str, stored: Option<bool>) -> PartIntent {
        let mut part = PartIntent::new(name, stored.map(|it| json!(it)), json!(true));
        if part.difference != PartDifference::Same {
            part.consequences.push(step(Effect::Reveal, name, Vec::new(), String::new()));
        }
        part
    }

    fn position(
        plan: &StepPlan<'_>,
        is_wanted: impl Fn(PipelineStep<'_>) -> bool,
    ) -> Option<usize> {
        plan.steps.iter().position(|it| is_wanted(it.step))
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(200))]

        #[test]
        fn every_difference_is_printed_once_and_the_order_protects_data(
            policy in prop::sample::select(vec![EntryPolicy::FILE, EntryPolicy::COMMAND]),
            source in any::<Option<bool>>(),
            destinations in prop::collection::vec(
                (prop::sample::select(vec![Kind::Copy, Kind::Webhook, Kind::Stream]), any::<Option<bool>>()),
                0..5,
            ),
        ) {
            use PipelineStep::{ChangeStream, PrepareTarget, Reconfigure, Start, StartWithSource};

            let mut intent = PipelineIntent::of_command(part("source", source), Vec::new());
            intent.policy = policy;
            let mut printed = intent.source.consequences.clone();
            for (number, (kind, stored)) in destinations.into_iter().enumerate() {
                let mut destination = DestinationIntent::new(kind, part(&number.to_string(), stored));
                destination.is_examined = kind == Kind::Copy;
                printed.extend(destination.part.consequences.clone());
                intent.destinations.push(destination);
            }

            let plan = plan_steps(&intent);
            prop_assert_eq!(plan.consequences(), printed);

            let source_change = position(&plan, |it| matches!(it, Reconfigure(own) if own.name == "source"));
            let first_start = position(&plan, |it| matches!(it, Start(_) | StartWithSource));
            for DestinationIntent { kind, part, .. } in &intent.destinations {
                if part.is_changed() && intent.source.is_changed() {
                    let change = position(&plan, |it| {
                        matches!(it, Reconfigure(own) | ChangeStream { stream: own, .. } if own.name == part.name)
                    });
                    prop_assert!(change.unwrap() < source_change.unwrap());
                }
                if *kind == Kind::Copy && part.is_new() && intent.source.is_new() {
                    let prepared = position(&plan, |it| matches!(it, PrepareTarget(own) if own.name == part.name));
                    prop_assert!(prepared.unwrap() < first_start.unwrap());
                }
            }
        }
    }
}
