//! Stores the changes that a sink has moved past without delivering them, and reports them in each
//! later run until an operator clears them. A start on hidden values is kept in the same way.

use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::{Begin, ConnectorError, Fact, TopicPartition};

use super::poll_loop::RunningSink;
use crate::storage::{Shortfall, log_error};

/// A task's shortfall, and whether it has changed since it was last stored.
#[derive(Default)]
pub(super) struct KeptShortfall {
    current: Shortfall,
    is_unstored: bool,
}

impl KeptShortfall {
    fn new(stored: Shortfall, is_earliest: bool) -> Self {
        // Changing to `begin=earliest` accepts the shortfall so far, as the remedy of
        // SINK_HISTORY_INCOMPLETE advises. It does not cover later losses.
        let is_accepted = is_earliest && !stored.was_earliest && !stored.is_empty();
        let kept = if is_accepted {
            Shortfall { hidden_starts: stored.hidden_starts, ..Shortfall::default() }
        } else {
            stored
        };
        let is_unstored = is_accepted || !kept.is_empty() && kept.was_earliest != is_earliest;
        Self { current: Shortfall { was_earliest: is_earliest, ..kept }, is_unstored }
    }

    pub(super) fn add(&mut self, fact: &'static str, warning: &CodedWarning) {
        let mut facts = vec![(fact, warning.text.clone())];
        warning.add_to(&mut facts);
        self.is_unstored |= self.current.add_facts(&facts);
    }

    pub(super) fn note_hidden_start(&mut self, topic: &str, time_ms: i64) {
        self.current.hidden_starts.insert(topic.to_owned(), time_ms);
        self.is_unstored = true;
    }

    /// Returns the warning about a history with hidden values. Each start needs its own acknowledgement.
    fn hidden_history(&self) -> Option<CodedWarning> {
        let starts = &self.current.hidden_starts;
        let subject = format!("history@{}", starts.values().max()?);
        let topics: Vec<&str> = starts.keys().map(String::as_str).collect();
        let text = format!(
            "the sink delivers the history of {}, which may hold tables, columns or values that its \
             source hides today",
            topics.join(", ")
        );
        Some(CodedWarning::new(warning_code::POSSIBLE_LEAK, [subject], text))
    }

    /// Adds the differences of earlier runs to a task's facts and warnings.
    pub(super) fn complete(&self, facts: &mut Vec<Fact>) {
        for (name, text) in &self.current.facts {
            let own = facts.iter().position(|(own, _)| own == name).map(|at| facts.remove(at).1);
            let own = own.unwrap_or_default();
            let own: Vec<_> = own.split("; ").collect();
            for warning in self.current.clauses(name) {
                if !own.contains(&warning.text.as_str()) {
                    warning.report(facts);
                }
            }
            facts.push((name, text.clone()));
        }

        if let Some(warning) = self.hidden_history() {
            warning.report(facts);
        }
    }
}

impl RunningSink {
    pub(super) async fn recall_shortfall(&mut self) -> Result<(), ConnectorError> {
        let Some(shared) = &self.starts.shared else { return Ok(()) };
        let stored = shared.offsets.uncleared_shortfall(&self.context.connector, self.context.task);
        let stored = stored.await.map_err(|error| log_error(&error))?;
        self.shortfall =
            KeptShortfall::new(stored, self.starts.configured == Some(Begin::Earliest));
        Ok(())
    }

    /// Notes that the sink has skipped `count` deleted offsets.
    pub(super) fn note_loss(&mut self, partition: &TopicPartition, count: i64) {
        let mut reported = Shortfall::default();
        reported.add_facts(&self.task.facts());
        // A new copy starts from snapshots, so its jumps are harmless. Nothing replaces the first
        // records of a sink that begins now, and it has no checkpoint that would reveal their loss.
        let begin = self.task.begin(partition);
        if !reported.is_empty() || matches!(begin, Begin::Earliest | Begin::Now) {
            self.shortfall.current.add_lost(&partition.topic, count);
            self.shortfall.is_unstored = true;
        }
    }

    /// Stores what is new among the task's `facts` and losses. This must precede the commit of any
    /// later offset, after which no run would notice them again.
    pub(super) async fn store_shortfall(&mut self, facts: &[Fact]) -> Result<(), ConnectorError> {
        let KeptShortfall { current, is_unstored } = &mut self.shortfall;
        *is_unstored |= current.add_facts(facts);
        if let Some(shared) = self.starts.shared.as_ref().filter(|_| *is_unstored) {
            let connector = &self.context.connector;
            let task = self.context.task;
            let record = shared.offsets.shortfall_record(connector, task, current);
            Box::pin(shared.journal.write(vec![record])).await.map_err(|it| log_error(&it))?;
            *is_unstored = false;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_begin_earliest_accepts_only_earlier_losses() {
        for (was_earliest, is_earliest, is_kept) in
            [(false, false, true), (false, true, false), (true, true, true), (true, false, true)]
        {
            let mut stored = Shortfall { was_earliest, ..Shortfall::default() };
            stored.add_lost("shop", 1);
            assert_eq!(KeptShortfall::new(stored, is_earliest).current.is_empty(), !is_kept);
        }
    }

    #[test]
    fn a_later_run_warns_of_a_hidden_history() {
        let mut first = KeptShortfall::default();
        first.note_hidden_start("shop", 7);
        first.current.add_lost("shop", 1);
        assert!(first.is_unstored);

        let warning = KeptShortfall::new(first.current, true).hidden_history().unwrap();
        assert_eq!(warning.subjects, ["history@7"]);
    }

    #[test]
    fn only_the_warnings_of_earlier_runs_are_added() {
        let fact = |name, text: &str| (name, text.to_owned());
        let mut kept = KeptShortfall::default();
        kept.current.add_facts(&[fact("missed_changes", "old; new")]);
        let mut facts = vec![fact("warnings", "new"), fact("missed_changes", "new")];
        kept.complete(&mut facts);
        let expected = [
            fact("warnings", "new\nold"),
            fact(CodedWarning::FACT, "EVENTS_MISSED\tall@earlier\told"),
            fact("missed_changes", "old; new"),
        ];
        assert_eq!(facts, expected);
    }
}
