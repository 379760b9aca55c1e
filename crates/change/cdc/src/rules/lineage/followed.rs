//! The names by which rules know a table after its renames.

use std::collections::HashMap;

use super::Names;

/// The names by which rules match each table, partitioned or not. A name's *holder* is the table that has it.
///
/// A table keeps its former names until it takes a name that another table had. It then has that
/// table's names instead: a migration that fills `orders_tmp` and renames it to `orders` makes it
/// `orders`, and a rule that excludes `orders_tmp` must not stop its changes.
#[derive(Default)]
pub(super) struct FollowedNames {
    by_id: HashMap<String, Names>,
    /// The names of each name's latest holder, as of the time that it held the name.
    by_name: HashMap<String, Names>,
    /// The id of each name's latest holder.
    holders: HashMap<String, String>,
}

impl FollowedNames {
    /// Notes a table's current name, and returns all its names.
    pub(super) fn note(&mut self, id: Option<&str>, name: &str) -> Names {
        let mut names = self.of(id).cloned().unwrap_or_default();
        // A migration that is rolled back returns a name which another table has had since.
        let previous_holder = id.and_then(|id| self.holders.insert(name.to_owned(), id.to_owned()));
        if !names.contains(name)
            || previous_holder.is_some_and(|holder| Some(holder.as_str()) != id)
        {
            if let Some(inherited) = self.by_name.get(name) {
                // Keep only the former names that the new name extends, as `audit_old` extends `audit`. Such a
                // table was set aside, and replaces nothing.
                names.retain(|former| name.starts_with(former.as_str()));
                names.extend(inherited.iter().cloned());
            }
            names.insert(name.to_owned());
        }

        self.by_name.insert(name.to_owned(), names.clone());
        self.by_id.extend(id.map(|id| (id.to_owned(), names.clone())));
        names
    }

    /// Returns the id of a name's latest holder.
    pub(super) fn holder(&self, name: &str) -> Option<&str> {
        self.holders.get(name).map(String::as_str)
    }

    pub(super) fn of(&self, id: Option<&str>) -> Option<&Names> {
        self.by_id.get(id?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_keeps_its_names_until_it_takes_those_of_another() {
        // Each step is a table's id and its name.
        for (history, expected) in [
            ("1a 1b 1c", "abc"),
            ("1a 1b 1a", "ab"),
            ("1a 1b 2b", "ab"),
            ("1a 1b 2a", "a"),
            ("1a 2t 1o 2a", "a"),
            ("1a 2t 1o 2a 2t 1a", "a"),
            ("1a 2b 1t 2a 1b", "b"),
            ("1a 1o 2a 2o", "ao"),
            ("1ao 2a 2ao", "aao"),
        ] {
            let mut followed = FollowedNames::default();
            let mut names = Names::new();
            for (id, name) in history.split(' ').map(|step| step.split_at(1)) {
                names = followed.note(Some(id), name);
            }
            assert_eq!(String::from_iter(names), expected, "{history}");
        }
    }
}
