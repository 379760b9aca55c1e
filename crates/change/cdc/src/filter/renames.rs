//! Keeps a table in a pipeline after a rename, if the source's include list has its exact name.
//!
//! The entry then selects the new name, until another table takes the listed one. A wildcard
//! follows no table, and neither does a connector outside a pipeline, as in Debezium.
//!
//! Names are `SCHEMA.TABLE` without quotes, which is the form that lists match.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use highwater_connector::{
    Config, RECOVERY_POLICY, TableDescription, name_parts, name_pattern, patterns,
};
use serde::{Deserialize, Serialize};

use super::Patterns;
use crate::schema::SchemaHistory;

const INCLUDE_LIST: &str = "table.include.list";

/// Maps names that no table has any more to the names that have replaced them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableRenames(BTreeMap<String, String>);

impl TableRenames {
    /// Derives the renames that a source has described.
    pub fn described(history: &SchemaHistory) -> Self {
        let mut versions: Vec<&TableDescription> = Vec::new();
        for newest in history.newest_by_id() {
            versions.extend(
                history.versions_with_id(newest.identity.id.as_deref()).iter().map(|it| &**it),
            );
        }
        versions.retain(|table| !table.identity.is_dropped);
        versions.sort_by_key(|&it| (&it.from_position, it.from_index, it.identity.revision));

        // A partitioned table may be described only as the parent of its partitions.
        let mut parent_ids = BTreeMap::new();
        let mut parent_names = BTreeMap::new();
        for table in versions {
            parent_ids.remove(table.table.as_str());
            for parent in &table.identity.parents {
                let Some(id) = &parent.id else { continue };
                parent_ids.insert(parent.table.as_str(), id);
                parent_names.insert(id, &parent.table);
            }
        }

        // Map each name to the newest name of the table that had it last.
        let mut successors = BTreeMap::new();
        for (name, id) in parent_ids {
            if let Some(new) = parent_names.get(id) {
                successors.insert(unquoted_name(name), unquoted_name(new));
            }
        }
        for name in history.tables() {
            let holder =
                history.newest(name).and_then(|it| history.by_id(it.identity.id.as_ref()?));
            if let Some(holder) = holder {
                // An entry from above wins: a partitioned table has replaced the table of that name.
                successors
                    .entry(unquoted_name(name))
                    .or_insert_with(|| unquoted_name(&holder.table));
            }
        }
        successors.retain(|old, new| old != new);

        // Follow each chain of renames to its end, because a rebuilt copy may have taken the new name and been
        // renamed in turn. `take` ends a cycle.
        let final_name = |name: &String| {
            let chain = std::iter::successors(successors.get(name), |it| successors.get(*it));
            Some((name.clone(), chain.take(successors.len()).last()?.clone()))
        };
        Self(successors.keys().filter_map(final_name).collect())
    }

    /// Returns true if no table was renamed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns each former name with the present one.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(old, new)| (old.as_str(), new.as_str()))
    }

    /// Makes the name `listed` select the table `name`.
    pub fn insert(&mut self, listed: String, name: String) {
        self.0.insert(listed, name);
    }

    /// Forgets the former names that a table has again.
    pub fn remove_taken(&mut self, exists: impl Fn(&str) -> bool) {
        self.0.retain(|old, _| !exists(old));
    }

    /// Returns the former names that select the table `name`.
    pub fn other_names<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.pairs().filter(move |(_, new)| *new == name).map(|(old, _)| old)
    }

    /// Returns a list's entry for a table or for its columns, with the table's present name.
    pub fn update_entry(&self, entry: &str) -> String {
        let updated = self.pairs().find_map(|(old, new)| {
            let old = name_pattern(old);
            let (table, rest) = entry.split_at_checked(old.len())?;
            let is_named =
                table.eq_ignore_ascii_case(&old) && (rest.is_empty() || rest.starts_with(r"\."));
            is_named.then(|| name_pattern(new) + rest)
        });

        updated.unwrap_or_else(|| entry.to_owned())
    }

    /// Returns the warnings that ask for the list to be updated.
    pub fn warnings(&self, exists: impl Fn(&str) -> bool) -> Vec<String> {
        let warning = |(old, new)| {
            format!(
                "table {old} was renamed to {new}, and stays in the pipeline until another table takes \
                 its former name; update the name in the pipeline file, or in {INCLUDE_LIST}"
            )
        };

        self.pairs().filter(|(_, new)| exists(new)).map(warning).collect()
    }
}

/// The exact names in a pipeline's include list, and the tables that they select. Clones share
/// the renames, so that every part of a task selects the same tables.
#[derive(Clone, Debug, Default)]
pub struct ListedTables {
    /// Empty if the connector follows no rename.
    include: Patterns,
    renames: Arc<RwLock<TableRenames>>,
}

impl ListedTables {
    /// Reads a source's settings. Renames are followed only on the trail of a pipeline's source, which is
    /// recognized by its recovery policy.
    pub fn read(config: &Config) -> Self {
        if config.given(RECOVERY_POLICY).is_none() || config.text("topic.routing") == "table" {
            return Self::default();
        }

        let entries = patterns(config.given(INCLUDE_LIST).unwrap_or_default());
        Self { include: Patterns::new(&entries, false).unwrap_or_default(), ..Self::default() }
    }

    /// Returns true if no table is followed through a rename.
    pub const fn is_empty(&self) -> bool {
        self.include.is_empty()
    }

    /// Returns true if the list has exactly this name.
    pub fn lists(&self, name: &str) -> bool {
        self.include.spells_out(name, name.rsplit('.').next().unwrap_or(name))
    }

    /// Returns true if the list has this table under another name.
    pub fn is_renamed(&self, name: &str) -> bool {
        self.current().other_names(name).next().is_some()
    }

    /// Returns true if the table with this name stays selected after a rename.
    pub fn follows(&self, name: &str) -> bool {
        self.lists(name) || self.is_renamed(name)
    }

    /// Returns the renames of the listed tables.
    pub fn renames(&self) -> TableRenames {
        self.current().clone()
    }

    /// Replaces the renames. Those of names that the list lacks are ignored.
    pub fn set(&self, mut renames: TableRenames) {
        renames.0.retain(|listed, _| self.lists(listed));
        *self.renames.write().unwrap_or_else(PoisonError::into_inner) = renames;
    }

    /// Replaces the renames with those that the source has described.
    pub fn recall(&self, history: &SchemaHistory) {
        if !self.is_empty() {
            self.set(TableRenames::described(history));
        }
    }

    /// Returns an independent list for the time after `moves`, each from an old name to a new one.
    /// `exists` tells whether a table has a name by then.
    #[must_use]
    pub fn after(&self, moves: &BTreeMap<String, String>, exists: impl Fn(&str) -> bool) -> Self {
        let mut renames = self.renames();
        // A listed name first maps to itself, so that the loop below can apply its move.
        for old in moves.keys().filter(|old| self.lists(old)) {
            renames.0.entry(old.clone()).or_insert_with(|| old.clone());
        }
        renames.remove_taken(&exists);

        // After a swap, the entry stays with the name and not with the table that was set aside.
        for name in renames.0.values_mut().filter(|name| !exists(name)) {
            if let Some(new) = moves.get(name.as_str()) {
                name.clone_from(new);
            }
        }

        Self { include: self.include.clone(), renames: Arc::new(RwLock::new(renames)) }
    }

    /// Returns the include list with the present names, for code that has no task's state. Returns
    /// `None` if `versions` show no rename of a listed table.
    pub fn updated_list(self, versions: Vec<TableDescription>) -> Option<String> {
        self.recall(&SchemaHistory::new(versions));
        let renames = self.renames();
        if renames.is_empty() {
            return None;
        }

        // An entry that is written as a regular expression stays, and the new name joins it.
        let entries = self.include.0.iter().map(|(entry, _)| renames.update_entry(entry));
        let entries: BTreeSet<_> =
            entries.chain(renames.pairs().map(|(_, new)| name_pattern(new))).collect();
        Some(Vec::from_iter(entries).join(","))
    }

    fn current(&self) -> RwLockReadGuard<'_, TableRenames> {
        self.renames.read().unwrap_or_else(PoisonError::into_inner)
    }
}

fn unquoted_name(name: &str) -> String {
    name_parts(name).join(".")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::ObservedColumns;

    fn listed(list: &str) -> ListedTables {
        let config = Config::default().with("topic.prefix", "p").with("topic.routing", "trail");
        ListedTables::read(&config.with(INCLUDE_LIST, list).with(RECOVERY_POLICY, "manual"))
    }

    #[test]
    fn a_task_and_its_descriptions_agree_on_the_table_of_an_entry() {
        // Each word is the catalog at one time. A letter is a name, and its position is the table's id.
        for (list, catalogs, expected) in [
            (r"s\.a", "a b", Some("s.b")),
            (r"s\.a", "a b c", Some("s.c")),
            (r"s\.a", "a b a", None),
            (r"s\.a", "an oa", None),
            (r"s\.a", "an on oa", None),
            (r"s\.a", "an bn ob", Some("s.b")),
            (r"s\.a", "an bn ob oc", Some("s.c")),
            (r"s\.a.*", "a b", None),
        ] {
            let mut tables = listed(list);
            let mut history = SchemaHistory::default();
            let mut before = Vec::new();
            for (time, catalog) in catalogs.split(' ').enumerate() {
                let names: Vec<_> = catalog.chars().map(|name| format!("s.{name}")).collect();
                let moves = before.into_iter().zip(names.clone()).collect();
                tables = tables.after(&moves, |name| names.iter().any(|it| it == name));

                for (id, name) in names.iter().enumerate().filter(|(_, it)| tables.follows(it)) {
                    let mut seen = ObservedColumns::default();
                    seen.identity.id = Some(id.to_string());
                    history.resolve(name, seen, (&time.to_string(), 0));
                }
                before = names;
            }

            let renames = tables.renames();
            assert_eq!(renames.pairs().next().map(|(_, new)| new), expected, "{catalogs}");
            tables.recall(&history);
            assert_eq!(tables.renames(), renames, "{catalogs}");
        }
    }

    #[test]
    fn a_connector_outside_a_pipeline_follows_no_table() {
        assert!(!ListedTables::read(&Config::default().with(INCLUDE_LIST, "s.a")).follows("s.a"));
    }

    #[test]
    fn only_an_entry_for_the_whole_name_is_updated() {
        let mut renames = TableRenames::default();
        renames.insert("s.a".to_owned(), "s.b".to_owned());

        let updated =
            [r"s\.A", r"s\.a\.pin", r"s\.ab", r"s\.a.*"].map(|it| renames.update_entry(it));
        assert_eq!(updated, [r"s\.b", r"s\.b\.pin", r"s\.ab", r"s\.a.*"]);
    }
}
