//! Caches each connector's plan while its configuration is unchanged.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::Problem;
use parking_lot::Mutex;

use super::task_plan::Plan;
use crate::plugins::Properties;

/// A plan, or the problems of an invalid configuration.
pub(crate) type Planned = Result<Arc<Plan>, Vec<Problem>>;

/// Each connector's plan, kept until its configuration changes.
#[derive(Default)]
pub(crate) struct PlanCache(Mutex<BTreeMap<String, CachedPlan>>);

struct CachedPlan {
    /// The revision of the configuration that was planned.
    revision: u64,
    planned: Planned,
    division: Division,
}

/// The origin of a plan's task configurations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Division {
    /// The connector generated the task configurations on this worker.
    Own,
    /// The task configurations were read from the configuration topic, where the leader stored
    /// them.
    Stored,
}

impl PlanCache {
    /// Returns a connector's cached plan. If none is cached, returns `Err` with an empty list of
    /// problems.
    pub(crate) fn get(&self, name: &str) -> Planned {
        self.0.lock().get(name).map_or_else(|| Err(Vec::new()), |cached| cached.planned.clone())
    }

    /// Returns the valid plans of all connectors except `name`.
    pub(crate) fn others(&self, name: &str) -> Vec<Arc<Plan>> {
        let cached = self.0.lock();
        let others = cached.iter().filter(|(other, _)| other.as_str() != name);
        others.filter_map(|(_, cached)| cached.planned.as_ref().ok().cloned()).collect()
    }

    /// Stores a plan, unless a later revision is cached. An unchanged plan is not replaced, so that
    /// its tasks keep running.
    pub(crate) fn set(&self, name: &str, revision: u64, planned: Planned, division: Division) {
        let mut cached = self.0.lock();
        if cached.get(name).is_some_and(|cached| cached.revision > revision) {
            return;
        }
        if let Some(cached) = cached.get_mut(name)
            && cached.revision == revision
            && let (Ok(old), Ok(new)) = (&cached.planned, &planned)
            && old.stored == new.stored
        {
            cached.division = division;
            return;
        }
        cached.insert(name.to_owned(), CachedPlan { revision, planned, division });
    }

    /// Returns true if the connector's cached plan can be reused. The plan must be valid and built
    /// from configuration `revision`. If `stored` is not empty, the plan must also have those task
    /// configurations.
    pub(crate) fn fits(&self, name: &str, revision: u64, stored: &[Properties]) -> bool {
        self.0.lock().get(name).is_some_and(|cached| {
            let has_stored_tasks = |plan: &Arc<Plan>| stored.is_empty() || plan.stored == stored;
            cached.revision == revision && cached.planned.as_ref().is_ok_and(has_stored_tasks)
        })
    }

    /// Returns the connectors whose plans use task configurations read from the log.
    pub(crate) fn divided_by_others(&self) -> Vec<String> {
        let cached = self.0.lock();
        let others = cached.iter().filter(|(_, cached)| cached.division == Division::Stored);
        others.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn remove(&self, name: &str) {
        self.0.lock().remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrong(key: &str) -> Planned {
        Err(vec![Problem { key: key.to_owned(), message: String::new() }])
    }

    #[test]
    fn older_revision_does_not_replace_a_newer_plan() {
        let plans = PlanCache::default();
        let first = |plans: &PlanCache| plans.get("a").err().unwrap()[0].key.clone();
        plans.set("a", 2, wrong("new"), Division::Own);
        plans.set("a", 1, wrong("old"), Division::Own);
        assert_eq!(first(&plans), "new");
        plans.set("a", 3, wrong("newest"), Division::Own);
        assert_eq!(first(&plans), "newest");
    }
}
