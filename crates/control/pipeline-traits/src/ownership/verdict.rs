//! Divides a pipeline's topics into those that it may delete and those that stay. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::claims::{TopicClaim, TopicClaims, TopicRole};
use crate::server::{Server, url_flag};
use crate::text::{safe, shell_word};
use crate::topology::{TopicUse, Topology};

/// The most kept topics that get a warning of their own. One more warning names the rest.
const MAX_WARNINGS: usize = 100;

/// The writer of a record, as its headers show.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RecordAuthor {
    /// One of Highwater's sources.
    Source,
    /// This sink, which wrote a dead letter.
    Sink(String),
    /// The record has none of Highwater's headers.
    Unknown,
}

/// The evidence about an existing topic.
#[derive(Clone, Default, Debug)]
pub struct TopicEvidence {
    /// The topic's id.
    pub id: String,
    /// The connector that the worker has recorded as the topic's creator.
    pub creator: Option<String>,
    /// The connector in the topic's setting `highwater.owner`.
    pub owner: Option<String>,
    /// The name of a retention hold.
    pub hold: Option<String>,
    /// The writers of the records that were examined.
    pub authors: BTreeSet<RecordAuthor>,
    /// The reason why the topic's settings or records could not be read.
    pub failure: Option<String>,
}

/// The reason why a topic stays.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeepReason {
    /// Nothing shows that the topic is the pipeline's.
    Unproven,
    /// It holds records that the pipeline did not write.
    ForeignRecords,
    /// This other connector created it.
    OtherCreator(String),
    /// It has this retention hold.
    Held(String),
    /// Somebody else uses it, or may.
    Used(TopicUse),
    /// It has the table descriptions for this topic, which stays.
    Describes(String),
    /// A request about it failed with this message.
    Failed(String),
    /// An interrupted attempt of this removal has decided so.
    KeptEarlier,
}

impl fmt::Display for KeepReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unproven => f.write_str("nothing proves that this pipeline created or wrote it"),
            Self::ForeignRecords => f.write_str("it holds records of another program"),
            Self::OtherCreator(name) => write!(f, "it belongs to connector {name}"),
            Self::Held(name) => write!(f, "it has the retention hold {name}"),
            Self::Used(TopicUse::Read(kind, name)) => write!(f, "{} {name} reads it", kind.noun()),
            Self::Used(TopicUse::Written(name)) => write!(f, "connector {name} uses it"),
            Self::Used(TopicUse::PossiblyRead(kind, name)) => {
                write!(f, "{} {name} may read it", kind.noun())
            }
            Self::Used(TopicUse::GroupsHidden(cause)) => {
                write!(f, "not all consumer groups can be checked for readers ({cause})")
            }
            Self::Used(TopicUse::PartsHidden) => {
                f.write_str("your grants may hide a connector or stream that reads it")
            }
            Self::Describes(topic) => write!(f, "it describes the tables in topic {topic}"),
            Self::Failed(cause) => write!(f, "a request to the log failed ({cause})"),
            Self::KeptEarlier => {
                f.write_str("an earlier attempt found that others may use it or own it")
            }
        }
    }
}

/// The fate of each of a pipeline's existing topics.
#[derive(Default, Debug)]
pub struct TopicVerdicts {
    /// The ids of the topics that may be deleted, by name.
    pub deletable: BTreeMap<String, String>,
    /// The topics that stay.
    pub kept: BTreeMap<String, KeepReason>,
}

impl TopicVerdicts {
    /// Decides about the claimed topics that have `evidence`. `others` lacks the pipeline's own parts.
    pub fn decide(
        claims: &TopicClaims,
        evidence: &BTreeMap<String, TopicEvidence>,
        others: &Topology,
    ) -> Self {
        let existing = claims.topics.iter();
        let existing: Vec<_> = existing
            .filter_map(|(topic, claim)| Some((topic, *claim, evidence.get(topic)?)))
            .collect();

        // A source creates its schema topic at its first start. If that is recorded, then so is
        // every other topic that the pipeline has created.
        let are_creations_recorded = existing.iter().any(|(_, claim, found)| {
            claim.role == TopicRole::Descriptions && found.creator.is_some()
        });

        let mut verdicts = Self::default();
        // The first topic of changes that stays, and therefore still needs the schema topic.
        let mut kept_change_topic = None;
        for (topic, claim, found) in &existing {
            let usage = others.use_of(topic).map(KeepReason::Used);
            let is_used = usage.is_some();
            let objection = objection(claims, *claim, found, are_creations_recorded);
            let Some(reason) = objection.or(usage) else {
                verdicts.deletable.insert((*topic).clone(), found.id.clone());
                continue;
            };

            let has_changes = matches!(claim.role, TopicRole::Changes | TopicRole::Routed);
            if has_changes && (is_used || found.authors.contains(&RecordAuthor::Source)) {
                kept_change_topic.get_or_insert(*topic);
            }
            verdicts.kept.insert((*topic).clone(), reason);
        }

        // The readers of changes need their table descriptions.
        for (topic, claim, _) in &existing {
            if claim.role == TopicRole::Descriptions
                && let Some(kept_change_topic) = kept_change_topic
                && verdicts.deletable.remove(*topic).is_some()
            {
                verdicts
                    .kept
                    .insert((*topic).clone(), KeepReason::Describes(kept_change_topic.clone()));
            }
        }
        verdicts
    }

    /// Returns warnings that name every topic that stays.
    pub fn warnings(&self, api: &dyn Server) -> Vec<String> {
        let url_option = url_flag(api);
        let mut warnings = Vec::new();
        for (topic, reason) in self.kept.iter().take(MAX_WARNINGS) {
            let name = shell_word(topic);
            let mut remedy = format!("highwater topic delete {name} --yes{url_option}");
            if let KeepReason::Held(hold) = reason {
                let hold = shell_word(hold);
                remedy = format!("highwater topic release {name} {hold}{url_option} && {remedy}");
            }
            let sentence = format!("topic {topic} stays, because {reason}; to delete it: {remedy}");
            warnings.push(safe(sentence));
        }

        let rest: Vec<_> = self.kept.keys().skip(MAX_WARNINGS).map(String::as_str).collect();
        if !rest.is_empty() {
            warnings.push(format!("these topics stay too: {}", rest.join(", ")));
        }
        warnings
    }
}

/// Returns the reason why the topic is not the pipeline's to delete, whoever reads it.
fn objection(
    claims: &TopicClaims,
    claim: TopicClaim,
    evidence: &TopicEvidence,
    are_creations_recorded: bool,
) -> Option<KeepReason> {
    if let Some(failure) = &evidence.failure {
        return Some(KeepReason::Failed(failure.clone()));
    }
    if let Some(hold) = &evidence.hold {
        return Some(KeepReason::Held(hold.clone()));
    }

    let was_proven = claims.proven_ids.contains(&evidence.id);
    let mut creators = evidence.creator.iter().chain(&evidence.owner);
    if !was_proven && let Some(other) = creators.find(|name| !claims.connectors.contains(*name)) {
        return Some(KeepReason::OtherCreator(other.clone()));
    }

    let has_changes = evidence.authors.contains(&RecordAuthor::Source);
    let is_foreign = |author: &RecordAuthor| match (author, claim.role) {
        (RecordAuthor::Source, _) => false,
        // An interrupted removal may already have deleted the sink.
        (RecordAuthor::Sink(name), _) => !was_proven && !claims.connectors.contains(name),
        // Heartbeats have no header, but they do not share a topic with changes.
        (RecordAuthor::Unknown, TopicRole::Routed) => has_changes,
        (RecordAuthor::Unknown, _) => true,
    };
    if evidence.authors.iter().any(is_foreign) {
        return Some(KeepReason::ForeignRecords);
    }

    // Any one of three proofs shows that the topic is the pipeline's.
    let has_created = was_proven || evidence.creator.is_some() || evidence.owner.is_some();
    let has_written = match claim.role {
        TopicRole::DeadLetters => {
            evidence.authors.iter().any(|author| matches!(author, RecordAuthor::Sink(_)))
        }
        _ => claims.has_run && has_changes,
    };
    let is_implied = claim.is_implied && claims.has_run && !are_creations_recorded;
    if has_created || has_written || is_implied { None } else { Some(KeepReason::Unproven) }
}
