//! Assigns tables to tasks by rendezvous hashing. When a task is added, tables move only to the new
//! task, never between existing tasks.

use sha2::{Digest, Sha256};

/// Divides the table aliases among at most `max` tasks, and returns no empty group.
pub(super) fn divide<'a>(aliases: &[&'a str], max: usize) -> Vec<Vec<&'a str>> {
    let tasks = 0..max.min(aliases.len());
    let owner = |alias| tasks.clone().max_by_key(|task| Sha256::digest(format!("{alias}#{task}")));
    let owners: Vec<_> = aliases.iter().map(|alias| (owner(alias), *alias)).collect();
    let of_task = |task| owners.iter().filter(move |it| it.0 == Some(task)).map(|it| it.1);
    tasks.map(|task| Vec::from_iter(of_task(task))).filter(|group| !group.is_empty()).collect()
}
