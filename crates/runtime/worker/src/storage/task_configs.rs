//! The task configurations of one connector in `config.storage.topic`.
//!
//! A task's configuration takes effect with the commit record that follows it. Compaction, or a
//! writer that crashed in between, can leave a commit without all of its tasks. Kafka Connect then
//! considers the connector inconsistent, and runs none of its tasks until they are rewritten.

use std::collections::BTreeMap;

use crate::plugins::Properties;

/// One connector's committed and pending task configurations.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TaskConfigs {
    committed: BTreeMap<u32, Properties>,
    /// Configurations written after the last commit.
    deferred: BTreeMap<u32, Properties>,
    /// The number of tasks in the last commit.
    count: Option<u32>,
    /// Whether tasks were missing at the last commit.
    incomplete: bool,
}

impl TaskConfigs {
    /// Returns the state of a connector that has no task records.
    pub(crate) const fn none() -> Self {
        Self {
            committed: BTreeMap::new(),
            deferred: BTreeMap::new(),
            count: None,
            incomplete: false,
        }
    }

    /// Applies a task's configuration record, or its tombstone.
    pub(crate) fn task(&mut self, id: u32, properties: Option<Properties>) {
        match properties {
            Some(properties) => drop(self.deferred.insert(id, properties)),
            None => {
                self.committed.remove(&id);
                self.deferred.remove(&id);
            }
        }
    }

    /// Applies a commit record of `count` tasks, or its tombstone.
    pub(crate) fn commit(&mut self, count: Option<u32>) {
        self.count = count;
        let deferred = std::mem::take(&mut self.deferred);
        // Extra IDs are allowed: compaction may have kept tasks of an earlier commit.
        self.incomplete = (0..count.unwrap_or(0)).any(|id| !deferred.contains_key(&id));
        if !self.incomplete {
            self.committed.extend(deferred);
        }
    }

    /// Returns the committed configurations in order of task ID, or `None` if any is missing.
    pub(crate) fn committed(&self) -> Option<Vec<&Properties>> {
        if self.incomplete {
            return None;
        }
        (0..self.count.unwrap_or(0)).map(|id| self.committed.get(&id)).collect()
    }

    /// Returns the IDs of all tasks that have a record.
    pub(crate) fn task_ids(&self) -> impl Iterator<Item = u32> {
        let ids: std::collections::BTreeSet<_> =
            self.committed.keys().chain(self.deferred.keys()).copied().collect();
        ids.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(file: &str) -> Properties {
        [("file".to_owned(), file.to_owned())].into()
    }

    fn files(tasks: &TaskConfigs) -> Option<Vec<&str>> {
        Some(tasks.committed()?.into_iter().map(|task| task["file"].as_str()).collect())
    }

    fn two() -> TaskConfigs {
        let mut tasks = TaskConfigs::none();
        tasks.task(0, Some(properties("a")));
        tasks.task(1, Some(properties("b")));
        tasks.commit(Some(2));
        tasks
    }

    #[test]
    fn task_configuration_takes_effect_at_its_commit() {
        let mut tasks = two();
        assert_eq!(files(&tasks), Some(vec!["a", "b"]));
        tasks.task(0, Some(properties("c")));
        assert_eq!(files(&tasks), Some(vec!["a", "b"]), "it is not committed");
        tasks.commit(Some(1));
        assert_eq!(files(&tasks), Some(vec!["c"]));
        tasks.commit(Some(0));
        assert_eq!(files(&tasks), Some(vec![]));
    }

    #[test]
    fn incomplete_commit_yields_no_tasks_until_all_are_rewritten() {
        let mut tasks = two();
        tasks.task(0, Some(properties("c")));
        tasks.commit(Some(2));
        assert_eq!(files(&tasks), None);
        tasks.task(0, Some(properties("c")));
        tasks.task(1, Some(properties("d")));
        assert_eq!(files(&tasks), None, "it is not committed");
        tasks.commit(Some(2));
        assert_eq!(files(&tasks), Some(vec!["c", "d"]));
    }

    #[test]
    fn old_tasks_left_by_compaction_are_ignored() {
        let mut tasks = TaskConfigs::none();
        for (id, file) in [(2, "old"), (0, "a"), (1, "b")] {
            tasks.task(id, Some(properties(file)));
        }
        tasks.commit(Some(2));
        assert_eq!(files(&tasks), Some(vec!["a", "b"]));
        assert_eq!(tasks.task_ids().collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[test]
    fn tombstones_remove_all_state() {
        let mut tasks = two();
        tasks.task(0, None);
        tasks.task(1, None);
        tasks.commit(None);
        assert_eq!(tasks, TaskConfigs::none());
    }
}
