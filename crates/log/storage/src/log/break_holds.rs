//! Overrides retention holds when the log is full, so that the records they protect can be deleted
//! (rule L7).
//!
//! One topic is processed at a time. Each overridden hold is logged as an error.

use std::sync::Arc;

use crate::counters;
use crate::log::{LogInner, Topic};
use crate::retention::{RetentionExemption, apply_retention};
use crate::topic::hold::{self, Hold};
use crate::{LogError, PartitionState, TopicConfig};

impl LogInner {
    /// Marks a retention hold as broken if records that it protects were deleted.
    ///
    /// This is detected by comparing the hold with each partition's log start offset, so it also
    /// works after a crash.
    pub(crate) fn mark_broken_holds(&self, now_ms: i64) {
        let topics: Vec<Topic> = self.topics.read().values().cloned().collect();
        for topic in topics.iter().filter(|topic| !topic.info.config.holds.is_empty()) {
            let broken = topic.broken_holds(now_ms);
            if broken.is_empty() {
                continue;
            }
            if let Err(error) = self.mark_broken(&topic.info.name, &broken, now_ms) {
                tracing::warn!(topic = topic.info.name, %error, "could not record that a retention hold was broken");
            }
        }
    }

    fn mark_broken(&self, topic: &str, broken: &[String], now_ms: i64) -> Result<(), LogError> {
        let mut catalog = self.catalog.lock();
        let mut overrides = self.stored(&catalog, topic)?.config;
        for hold in broken {
            if let Some(text) = overrides.get_mut(&format!("{}{hold}", hold::HOLD_PREFIX)) {
                *text = hold::broken_text(text, now_ms);
            }
        }

        let config = Arc::new(TopicConfig::parse(overrides)?);
        self.put_config(&mut catalog, topic, &config)?;
        for hold in broken {
            counters::hold_broken();
            tracing::error!(
                topic,
                hold,
                "a retention hold was broken because the log was full; held records past their retention were \
                 deleted"
            );
        }
        Ok(())
    }

    /// Runs retention on one topic while ignoring its retention holds. Returns the number of
    /// deleted segments.
    ///
    /// This is the last resort when the log is full. It picks the topic where the most space can be
    /// freed.
    pub(crate) fn break_holds(&self, now_ms: i64) -> usize {
        let is_archive_healthy =
            self.archive.as_ref().is_some_and(|archive| archive.fault().is_none());
        let exemption = if is_archive_healthy {
            RetentionExemption::Unarchived
        } else {
            RetentionExemption::Nothing
        };
        let topics: Vec<Topic> = self.topics.read().values().cloned().collect();
        let held_bytes = topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let kept = partitions.map(|partition| partition.kept_by_holds(exemption, now_ms));
            (kept.sum::<u64>(), topic)
        });
        let largest = held_bytes.filter(|(bytes, _)| *bytes > 0).max_by_key(|(bytes, _)| *bytes);
        let Some((_, topic)) = largest else { return 0 };
        let removed = apply_retention(&topic.partitions, exemption, now_ms);
        self.mark_broken_holds(now_ms);
        removed
    }
}

impl Topic {
    /// Returns the names of the retention holds that protect records which have been deleted.
    fn broken_holds(&self, now_ms: i64) -> Vec<String> {
        let is_broken = |hold: &&Hold| {
            (0..).zip(&self.partitions).any(|(index, partition)| {
                let watermarks = partition.watermarks_now();
                // An offline partition has no valid log start offset.
                let has_log_start =
                    matches!(watermarks.state, PartitionState::Online | PartitionState::Poisoned);
                has_log_start
                    && hold.holds(index, now_ms).is_some_and(|from| from < watermarks.log_start)
            })
        };
        self.info.config.holds.iter().filter(is_broken).map(|hold| hold.name.clone()).collect()
    }
}
