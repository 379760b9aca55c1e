//! The measurements and warnings that must outlive a server, stored in the worker's offsets topic.
//!
//! Without them, a restart would clear an alert whose cause remains. Like the history of moves, each
//! is the offset of a fictitious connector.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use highwater_api::warnings::MISSED_CHANGES;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{Fact, SourceOffset, SourcePartition};
use highwater_kafka_client::{KafkaError, OutgoingRecord};
use jiff::Timestamp;
use serde_json::Value;

use super::{OffsetTopics, StoredOffset, offset_store};

const TASK: &str = "task";
const TRAIL: &str = "trail";
const SKIPPED_BY: &str = "skipped_by";
const LOST: &str = "lost.";
const HIDDEN: &str = "hidden.";

/// The facts with which a webhook reports that its receiver lacks changes.
const DIFFERENCES: [&str; 2] = ["receiver_differs", "missed_changes"];
const SEPARATOR: &str = "; ";

/// The subject of the clauses that an earlier release has stored without one.
const EARLIER: &str = "all@earlier";

/// Maximum number of clauses (parts between separators) that a fact accumulates across task runs.
const MAX_CLAUSES: usize = 60;

/// The longest wait for a source's open transaction, which must not keep other tasks from starting.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The changes that a sink has moved past without delivering them. Only an operator clears it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Shortfall {
    /// The values of the sink's facts about its receiver.
    pub(crate) facts: BTreeMap<&'static str, String>,
    /// Those of their clauses that have a code and subjects, by their texts.
    pub(crate) coded: BTreeMap<String, CodedWarning>,
    /// The number of deleted offsets that the sink has skipped, by topic.
    pub(crate) lost: BTreeMap<String, i64>,
    /// Whether the sink already had `begin=earliest`. Setting it later accepts the shortfall.
    pub(crate) was_earliest: bool,
    /// The time in milliseconds at which the sink began to read values that may be hidden, by topic.
    /// The target lacks nothing because of that, so [`Self::is_empty`] ignores it.
    pub(crate) hidden_starts: BTreeMap<String, i64>,
}

impl Shortfall {
    /// The code of the warnings about a receiver whose copy may differ.
    pub(crate) const RECEIVER_DIFFERS: &str = "WEBHOOK_COPY_DIFFERS";

    pub(crate) fn is_empty(&self) -> bool {
        self.facts.is_empty() && self.lost.is_empty()
    }

    /// Adds the differences among a task's facts. Returns true if one of them is new.
    pub(crate) fn add_facts(&mut self, facts: &[Fact]) -> bool {
        let mut is_new = false;
        for (name, text) in facts.iter().filter(|(name, _)| DIFFERENCES.contains(name)) {
            let stored_text = self.facts.entry(name).or_default();
            let merged = merge_clauses(stored_text, text);
            is_new |= merged != *stored_text;
            *stored_text = merged;
        }

        let clauses: Vec<_> = self.facts.values().flat_map(|all| all.split(SEPARATOR)).collect();
        self.coded.retain(|text, _| clauses.contains(&text.as_str()));

        let coded = facts.iter().filter(|(name, _)| *name == CodedWarning::FACT);
        for warning in coded.flat_map(|(_, lines)| CodedWarning::parse(lines)) {
            // A text that has the separator is stored as several clauses.
            if !warning.text.split(SEPARATOR).all(|part| clauses.contains(&part)) {
                continue;
            }
            for text in warning.text.split(SEPARATOR) {
                let part = CodedWarning { text: text.to_owned(), ..warning.clone() };
                // A later occurrence has the same text and another subject.
                if self.coded.get(text) != Some(&part) {
                    self.coded.insert(text.to_owned(), part);
                    is_new = true;
                }
            }
        }
        is_new
    }

    /// Returns the clauses of a fact as warnings. A full fact may have dropped older clauses, so its
    /// warnings share one subject, which changes with each further occurrence.
    pub(crate) fn clauses(&self, fact: &str) -> Vec<CodedWarning> {
        let code = if fact == "missed_changes" { MISSED_CHANGES } else { Self::RECEIVER_DIFFERS };
        let clauses = self.facts.get(fact).into_iter().flat_map(|it| it.split(SEPARATOR));
        let mut warnings: Vec<_> = clauses
            .map(|clause| match self.coded.get(clause) {
                Some(warning) => warning.clone(),
                None => CodedWarning::new(code, [EARLIER], clause.to_owned()),
            })
            .collect();

        if warnings.len() >= MAX_CLAUSES {
            let mut hasher = DefaultHasher::new();
            for warning in &warnings {
                (&warning.text, &warning.subjects).hash(&mut hasher);
            }
            let subject = format!("all@{:x}", hasher.finish());
            for warning in &mut warnings {
                *warning = CodedWarning::new(code, [&subject], warning.text.clone());
            }
        }
        warnings
    }

    pub(crate) fn add_lost(&mut self, topic: &str, count: i64) {
        let total = self.lost.entry(topic.to_owned()).or_default();
        *total = total.saturating_add(count);
    }

    fn add_stored(&mut self, stored: &SourceOffset) {
        let fact = |name| Some((name, stored.text(name)?.to_owned()));
        let names = DIFFERENCES.into_iter().chain([CodedWarning::FACT]);
        self.add_facts(&names.filter_map(fact).collect::<Vec<_>>());
        self.was_earliest |= stored.number("earliest") == Some(1);
        for (key, count) in &stored.0 {
            if let Some((topic, count)) = key.strip_prefix(LOST).zip(count.as_i64()) {
                self.add_lost(topic, count);
            }
        }
        for (key, time) in &stored.0 {
            if let Some((topic, time)) = key.strip_prefix(HIDDEN).zip(time.as_i64()) {
                self.hidden_starts.insert(topic.to_owned(), time);
            }
        }
    }

    fn write(&self) -> SourceOffset {
        let mut stored = SourceOffset::default();
        self.facts.iter().for_each(|(name, text)| stored.set(name, text.as_str()));
        self.lost.iter().for_each(|(topic, count)| stored.set(&format!("{LOST}{topic}"), *count));
        for (topic, time) in &self.hidden_starts {
            stored.set(&format!("{HIDDEN}{topic}"), *time);
        }
        if !self.coded.is_empty() {
            let lines: Vec<_> = self.coded.values().flat_map(CodedWarning::to_lines).collect();
            stored.set(CodedWarning::FACT, lines.join("\n").as_str());
        }
        if self.was_earliest && !self.is_empty() {
            stored.set("earliest", 1);
        }
        stored
    }
}

/// Appends the new clauses of `reported` to `stored`. Beyond the limit, a new clause replaces the oldest
/// one that is no longer reported.
fn merge_clauses(stored: &str, reported: &str) -> String {
    let reported: Vec<_> = reported.split(SEPARATOR).collect();
    let mut all: Vec<_> = stored.split(SEPARATOR).filter(|it| !it.is_empty()).collect();

    for &clause in &reported {
        if all.contains(&clause) {
            continue;
        }
        if all.len() >= MAX_CLAUSES {
            let Some(oldest) = all.iter().position(|it| !reported.contains(it)) else { break };
            all.remove(oldest);
        }
        all.push(clause);
    }
    all.join(SEPARATOR)
}

/// The time up to which a source has read its database, or a sink's target has every change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reached {
    pub(crate) time: Timestamp,
    /// The time for which a source's database keeps its log.
    pub(crate) log_retention_seconds: Option<i64>,
}

/// Returns the name of the fictitious connector. No real connector's name can contain a tab.
pub(super) fn owner(connector: &str) -> String {
    format!("{connector}\thighwater-health")
}

/// Returns true if a record is the shortfall of `task`, or with `None` of any task.
fn is_shortfall(stored: &StoredOffset, task: Option<u32>) -> bool {
    let stored_task = stored.partition.0.get(TASK).and_then(Value::as_str);
    stored.offset.is_some()
        && stored_task
            .is_some_and(|stored_task| task.is_none_or(|it| stored_task == it.to_string()))
}

impl OffsetTopics {
    /// Returns the shortfall of one task of a sink, or with `None` that of all its tasks. It does not
    /// wait for open transactions.
    pub(crate) async fn shortfall(
        &self,
        connector: &str,
        task: Option<u32>,
    ) -> Result<Shortfall, KafkaError> {
        Ok(total_shortfall(&self.stable.all_stable(&owner(connector)).await?, task))
    }

    /// Returns a task's shortfall, unless an operator has just cleared it.
    pub(crate) async fn uncleared_shortfall(
        &self,
        connector: &str,
        task: u32,
    ) -> Result<Shortfall, KafkaError> {
        // An open transaction can hide the clearing. Wait for it only if there is a shortfall.
        let stored = self.shortfall(connector, Some(task)).await?;
        if stored.is_empty() && stored.hidden_starts.is_empty() {
            return Ok(Shortfall::default());
        }
        Ok(total_shortfall(&self.all(None, &owner(connector)).await?, Some(task)))
    }

    pub(crate) fn shortfall_record(
        &self,
        connector: &str,
        task: u32,
        shortfall: &Shortfall,
    ) -> OutgoingRecord {
        let partition = SourcePartition::of(TASK, &task.to_string());
        self.health_record(connector, &partition, Some(&shortfall.write()))
    }

    /// Returns the records that clear the shortfall of one task, or with `None` of all tasks.
    pub(crate) async fn shortfall_removals(
        &self,
        connector: &str,
        task: Option<u32>,
    ) -> Result<Vec<OutgoingRecord>, KafkaError> {
        self.removals(connector, |stored| is_shortfall(stored, task)).await
    }

    /// Returns the records that remove everything that is stored here for a deleted connector.
    pub(crate) async fn health_removals(
        &self,
        connector: &str,
    ) -> Result<Vec<OutgoingRecord>, KafkaError> {
        self.removals(connector, |stored| stored.offset.is_some()).await
    }

    /// Returns the number of bad records that a task has skipped. It does not wait for open
    /// transactions.
    pub(crate) async fn skip_count(&self, connector: &str, task: u32) -> Result<u64, KafkaError> {
        let partition = SourcePartition::of(SKIPPED_BY, &task.to_string());
        let stored = self.stable.find_stable(&owner(connector), &partition).await?;
        Ok(stored.and_then(|stored| stored.offset?.0.get("count")?.as_u64()).unwrap_or(0))
    }

    pub(crate) fn skip_count_record(
        &self,
        connector: &str,
        task: u32,
        count: u64,
    ) -> OutgoingRecord {
        let mut value = SourceOffset::default();
        value.set("count", count);
        self.health_record(
            connector,
            &SourcePartition::of(SKIPPED_BY, &task.to_string()),
            Some(&value),
        )
    }

    pub(crate) async fn reached(
        &self,
        connector: &str,
        trail: &str,
    ) -> Result<Option<Reached>, KafkaError> {
        let partition = SourcePartition::of(TRAIL, trail);
        let stored = self.stable.find_stable(&owner(connector), &partition).await?;
        Ok(stored.and_then(|stored| stored.offset).and_then(|stored| {
            let time = Timestamp::from_millisecond(stored.number("time_ms")?).ok()?;
            Some(Reached { time, log_retention_seconds: stored.number("log_retention_seconds") })
        }))
    }

    pub(crate) fn reached_record(
        &self,
        connector: &str,
        trail: &str,
        reached: Reached,
    ) -> OutgoingRecord {
        let mut value = SourceOffset::default();
        value.set("time_ms", reached.time.as_millisecond());
        if let Some(seconds) = reached.log_retention_seconds {
            value.set("log_retention_seconds", seconds);
        }
        self.health_record(connector, &SourcePartition::of(TRAIL, trail), Some(&value))
    }

    /// Returns everything that is stored here for a connector. A long transaction can hide the newest
    /// records.
    pub(super) async fn recent(&self, connector: &str) -> Result<Vec<StoredOffset>, KafkaError> {
        let owner = owner(connector);
        match tokio::time::timeout(TRANSACTION_TIMEOUT, self.all(None, &owner)).await {
            Ok(stored) => stored,
            Err(_) => self.stable.all_stable(&owner).await,
        }
    }

    async fn removals(
        &self,
        connector: &str,
        is_selected: impl Fn(&StoredOffset) -> bool,
    ) -> Result<Vec<OutgoingRecord>, KafkaError> {
        let stored = self.stable.all_stable(&owner(connector)).await?;
        let selected = stored.iter().filter(|stored| is_selected(stored));
        Ok(selected.map(|stored| self.health_record(connector, &stored.partition, None)).collect())
    }

    pub(super) fn health_record(
        &self,
        connector: &str,
        partition: &SourcePartition,
        value: Option<&SourceOffset>,
    ) -> OutgoingRecord {
        let key = offset_store::key(&owner(connector), partition);
        offset_store::edited_record(self.write_topic(None), &key, value, "")
    }
}

fn total_shortfall(stored: &[StoredOffset], task: Option<u32>) -> Shortfall {
    let mut shortfall = Shortfall::default();
    let selected = stored.iter().filter(|stored| is_shortfall(stored, task));
    selected.filter_map(|stored| stored.offset.as_ref()).for_each(|it| shortfall.add_stored(it));
    shortfall
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_run_adds_to_the_stored_shortfall() {
        let stored = serde_json::from_str(r#"{"missed_changes":"a; b","lost.shop":7}"#).unwrap();
        let mut shortfall = Shortfall::default();
        shortfall.add_stored(&stored);
        assert_eq!(shortfall.write(), stored);
        let facts = |name, text: &str| [(name, text.to_owned())];
        assert!(!shortfall.add_facts(&facts("missed_changes", "b")));
        assert!(!shortfall.add_facts(&facts("delivered", "3")));
        assert!(shortfall.add_facts(&facts("missed_changes", "b; c")));
        shortfall.add_lost("shop", 2);
        assert_eq!((&*shortfall.facts["missed_changes"], shortfall.lost["shop"]), ("a; b; c", 9));
    }

    #[test]
    fn a_start_on_hidden_values_is_stored_but_is_no_loss() {
        let stored = serde_json::from_str(r#"{"hidden.shop":7}"#).unwrap();
        let mut shortfall = Shortfall::default();
        shortfall.add_stored(&stored);
        assert_eq!(shortfall.hidden_starts["shop"], 7);
        assert_eq!(shortfall.write(), stored);
        assert!(shortfall.is_empty());
    }

    #[test]
    fn a_code_is_stored_with_its_clause() {
        let warning = CodedWarning::new("X", ["s.t"], "a".to_owned());
        let mut facts = vec![("missed_changes", "a; b".to_owned())];
        warning.add_to(&mut facts);
        let mut first = Shortfall::default();
        first.add_facts(&facts);

        let mut later = Shortfall::default();
        later.add_stored(&first.write());
        let uncoded = CodedWarning::new(MISSED_CHANGES, [EARLIER], "b".to_owned());
        assert_eq!(later.clauses("missed_changes"), [warning, uncoded]);

        let again = CodedWarning::new("X", ["s.t@2"], "a".to_owned());
        let mut facts = Vec::new();
        again.add_to(&mut facts);
        assert!(later.add_facts(&facts));
        assert_eq!(later.clauses("missed_changes")[0], again);
    }

    #[test]
    fn each_clause_of_a_warning_keeps_its_occurrence() {
        let warning = CodedWarning::new("X", ["s.t@1"], "cause; remedy".to_owned());
        let mut facts = vec![("receiver_differs", warning.text.clone())];
        warning.add_to(&mut facts);
        let mut first = Shortfall::default();
        first.add_facts(&facts);
        assert!(!first.add_facts(&facts));

        let mut later = Shortfall::default();
        later.add_stored(&first.write());
        let expected = ["cause", "remedy"].map(|it| CodedWarning::new("X", ["s.t@1"], it));
        assert_eq!(later.clauses("receiver_differs"), expected);
    }

    #[test]
    fn a_full_fact_stops_growing_and_changes_its_subject() {
        let mut shortfall = Shortfall::default();
        for number in 0..2 * MAX_CLAUSES {
            assert!(shortfall.add_facts(&[("missed_changes", number.to_string())]));
        }
        let full = shortfall.clauses("missed_changes");
        assert_eq!((full.len(), full[0].subjects.len()), (MAX_CLAUSES, 1));
        assert!(full.iter().all(|it| it.subjects == full[0].subjects));

        let mut later = Shortfall::default();
        later.add_stored(&shortfall.write());
        assert_eq!(later.clauses("missed_changes"), full);
        later.add_facts(&[("missed_changes", "another".to_owned())]);
        assert_ne!(later.clauses("missed_changes")[0].subjects, full[0].subjects);
    }
}
