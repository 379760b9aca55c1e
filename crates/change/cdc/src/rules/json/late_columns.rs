//! Finds the *late* columns that rules test: those that got their name after the table was first described.
//!
//! The earlier rows passed for lack of the column, or were tested by another one. No record selects
//! them again, so a reader's copy can keep a row whose delete is dropped, or lack a row.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{TableDescription, TableKey};

use super::filter::{RuleFilter, Rules};
use crate::rules::lineage::{DescribedTable, existing};
use crate::rules::row_versions::RowVersions;
use crate::rules::warning::Warning;

/// The way in which a column got its name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NameOrigin {
    Added,
    Renamed,
    /// Another column had the name before.
    Replaced,
}

/// The time and the way in which a late column got its name.
struct LateName {
    origin: NameOrigin,
    /// The revision of the table in which the column got the name.
    revision: u32,
    /// The number of the table's versions before that one.
    earlier_versions: usize,
}

/// Returns the late names of a table, whose versions are in ascending order.
fn late_names(versions: &[&TableDescription]) -> BTreeMap<String, LateName> {
    let position = |table: &TableDescription, id: &String| {
        table.columns.iter().position(|column| column.id.as_ref() == Some(id))
    };

    let mut late = BTreeMap::new();
    // The id of the column that last had each name.
    let mut id_by_name = BTreeMap::new();

    for (index, version) in versions.iter().enumerate() {
        for (name, id) in version.columns.iter().filter_map(|it| Some((&it.name, it.id.as_ref()?)))
        {
            let origin = match id_by_name.insert(name, id) {
                _ if index == 0 => continue,
                None if position(versions[0], id).is_some() => NameOrigin::Renamed,
                None => NameOrigin::Added,
                Some(old) if old == id => continue,
                Some(old) => {
                    let previous = versions[index - 1];
                    // A new id at the same position, without a drop or a move, is the same column. The source has
                    // only lost its proof of that.
                    let is_same = position(previous, old) == position(version, id)
                        && position(previous, id).or(position(version, old)).is_none()
                        && !version.identity.dropped_columns.contains(old);
                    if is_same {
                        continue;
                    }
                    NameOrigin::Replaced
                }
            };

            late.insert(
                name.clone(),
                LateName { origin, revision: version.identity.revision, earlier_versions: index },
            );
        }
    }
    late
}

struct TableWithLateNames {
    newest: DescribedTable,
    versions: Vec<TableKey>,
    names: BTreeMap<String, LateName>,
}

/// A late column that a rule tests.
pub struct LateColumn<'a> {
    /// The rule's number, starting at 1.
    number: usize,
    filter: &'a RuleFilter,
    table: &'a TableWithLateNames,
    name: &'a str,
    late: &'a LateName,
    /// Whether the rule is older than the column, if that is known.
    is_newer_than_rule: Option<bool>,
}

impl<'a> LateColumn<'a> {
    fn id(&self) -> String {
        let table = self.table.newest.description.identity.id.as_deref().unwrap_or_default();
        format!("{table}/{}/{}", self.late.revision, self.name)
    }

    /// Returns true if a rule that knows the column gives the right answer for earlier records.
    fn is_correct_for_earlier_rows(&self) -> bool {
        match self.late.origin {
            NameOrigin::Added => self.filter.has_exact_names(),
            NameOrigin::Renamed => true,
            NameOrigin::Replaced => false,
        }
    }

    fn has_earlier_rows(&self, trail: Option<&RowVersions>) -> Option<bool> {
        trail?.has_rows(&self.table.versions, self.late.earlier_versions)
    }

    /// Returns true if every reader of the earlier rows has selected them without this column.
    pub fn affects_all_readers(&self) -> bool {
        self.is_newer_than_rule == Some(true) || self.late.origin == NameOrigin::Replaced
    }

    /// Returns the table's name if its readers still have rows from before the column, or if
    /// its trail has not been searched yet.
    pub fn stale_table(&self, trail: Option<&RowVersions>) -> Option<&'a String> {
        if trail.is_some() && !self.has_earlier_rows(trail)? {
            return None;
        }
        Some(&self.table.newest.description.table)
    }

    /// Warns if readers may have rows from before the column. `trail` is `None` if it is unknown.
    pub fn warning(&self, trail: Option<&RowVersions>) -> Option<Warning> {
        let remedy = match self.has_earlier_rows(trail) {
            Some(true) => "read the table again with highwater snapshot",
            None if self.is_newer_than_rule.unwrap_or(trail.is_some()) => {
                "unless they have reloaded the table since, start them over; a recreated stream \
                 has no such warning"
            }
            _ => return None,
        };

        let how = match self.late.origin {
            NameOrigin::Added => "was added to",
            NameOrigin::Renamed => "had another name in",
            NameOrigin::Replaced => "replaced another column of",
        };
        let what = format!(
            "rule {} tests {}, which {how} {}, so consumers may have other rows than it selects; {remedy}",
            self.number, self.name, self.table.newest.description.table
        );
        Some(Warning::new(Warning::UNDECIDABLE, what))
    }
}

/// The columns of a source that got their names after their tables were first described.
#[derive(Default)]
pub struct LateColumns(Vec<TableWithLateNames>);

impl LateColumns {
    /// Examines all versions of a source's tables.
    pub fn of(tables: &[DescribedTable]) -> Self {
        let mut histories = BTreeMap::<_, Vec<&TableDescription>>::new();
        for DescribedTable { description, .. } in tables {
            if description.columns.iter().any(|column| column.id.is_some()) {
                histories.entry(&description.identity.id).or_default().push(description);
            }
        }

        let found = existing(tables).into_iter().filter_map(|table| {
            let DescribedTable { description, aliases } = table;
            let mut versions = histories.remove(&description.identity.id)?;
            versions.sort_by_key(|version| version.identity.revision);
            Some(TableWithLateNames {
                names: Some(late_names(&versions)).filter(|names| !names.is_empty())?,
                newest: DescribedTable {
                    description: description.clone(),
                    aliases: aliases.clone(),
                },
                versions: versions.iter().map(|version| version.key()).collect(),
            })
        });
        Self(found.collect())
    }

    fn tested<'a>(&'a self, rules: &'a Rules) -> Vec<LateColumn<'a>> {
        let mut tested = Vec::new();
        for table in self.0.iter().filter(|table| rules.may_deliver(&table.newest)) {
            let DescribedTable { description, aliases } = &table.newest;
            for (number, filter) in rules.filters_of(&description.table, aliases) {
                tested.extend(filter.value_columns().filter_map(|name| {
                    let late = table.names.get(name)?;
                    Some(LateColumn { number, filter, table, name, late, is_newer_than_rule: None })
                }));
            }
        }
        tested
    }

    /// Returns the ids of the late columns that the rules test, which a stream stores with new rules.
    pub fn ids(&self, rules: &Rules) -> BTreeSet<String> {
        self.tested(rules).iter().map(LateColumn::id).collect()
    }

    /// Returns the tested late columns for which earlier rows may have been selected wrongly. `known` is the
    /// result of [`Self::ids`] from when the rules were written, if that was stored.
    pub fn suspects<'a>(
        &'a self,
        rules: &'a Rules,
        known: Option<&BTreeSet<String>>,
    ) -> Vec<LateColumn<'a>> {
        let mut tested = self.tested(rules);
        tested.retain_mut(|column| {
            column.is_newer_than_rule = known.map(|known| !known.contains(&column.id()));
            column.is_newer_than_rule != Some(false) || !column.is_correct_for_earlier_rows()
        });
        tested
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::Column;
    use serde_json::json;

    use super::*;
    use crate::rules::Lineage;

    /// Each version lists its columns as `id=name`, and the dropped ones as `-id`.
    fn history(versions: &[&str]) -> LateColumns {
        let mut lineage = Lineage::default();
        for (version, columns) in (1..).zip(versions) {
            let mut table = TableDescription { table: "s.t".into(), version, ..Default::default() };
            (table.identity.id, table.identity.revision) = (Some("t".into()), version);
            for word in columns.split(' ') {
                table.identity.dropped_columns.extend(word.strip_prefix('-').map(str::to_owned));
                table.columns.extend(word.split_once('=').map(|(id, name)| Column {
                    id: Some(id.into()),
                    name: name.into(),
                    ..Column::default()
                }));
            }
            lineage.add(table.into());
        }
        LateColumns::of(&lineage.all())
    }

    fn rules() -> Rules {
        let filter = json!({"objectNames": ["s.t"], "where": {"zone": {"eq": 1}}});
        Rules::from_json(&json!([{"action": "include", "filter": filter}])).unwrap()
    }

    #[test]
    fn a_late_column_matters_while_readers_have_earlier_rows() {
        let late = history(&["1=a", "1=zone"]);
        let rules = rules();
        let column = late.suspects(&rules, Some(&BTreeSet::new())).remove(0);
        let stale_and_warns = |trail: &RowVersions| {
            [column.stale_table(Some(trail)).is_some(), column.warning(Some(trail)).is_some()]
        };
        let mut trail = RowVersions::default();
        assert_eq!(stale_and_warns(&trail), [false, false]);
        trail.note_snapshot("s.t", 1, 0);
        trail.note_row("s.t", 1, 1);
        assert_eq!(stale_and_warns(&trail), [true, true]);
        trail.note_snapshot("s.t", 2, 2);
        trail.note_row("s.t", 2, 3);
        assert_eq!(stale_and_warns(&trail), [false, false]);
        trail.note_gap();
        assert_eq!(stale_and_warns(&trail), [false, true]);
        let of_unknown_age = late.suspects(&rules, None).remove(0);
        assert!(of_unknown_age.warning(Some(&trail)).is_some());
    }

    #[test]
    fn a_table_is_stale_if_a_tested_name_gets_another_column_after_the_rule() {
        let rules = rules();
        // The versions, whether the last one makes the table stale, and whether a new rule warns.
        let cases: [(&[&str], bool, bool); 11] = [
            (&["1=zone 2=a", "2=a 3=zone"], true, true),
            (&["1=a", "1=a 2=zone"], true, false),
            (&["1=a", "1=zone"], true, false),
            (&["1=a 2=zone", "1=zone 2=a"], true, true),
            (&["1=zone", "-1 2=zone"], true, true),
            (&["1=zone 2=a", "2=zone"], true, true),
            (&["1=zone", "1=a", "1=a 2=zone"], true, true),
            (&["1=a", "1=a 2=zone", "1=a", "1=a 3=zone"], true, true),
            (&["1=zone", "1=a", "1=zone"], false, false),
            (&["1=zone", "1=zone 2=a"], false, false),
            (&["1=zone", "2=zone"], false, false),
        ];
        for (versions, is_stale, warns) in cases {
            let known = history(&versions[..versions.len() - 1]).ids(&rules);
            let late = history(versions);
            let suspects = late.suspects(&rules, Some(&known));
            assert_eq!(
                suspects.iter().any(LateColumn::affects_all_readers),
                is_stale,
                "{versions:?}"
            );
            let of_new_rule = late.suspects(&rules, Some(&late.ids(&rules)));
            assert_eq!(!of_new_rule.is_empty(), warns, "{versions:?}");
        }
    }
}
