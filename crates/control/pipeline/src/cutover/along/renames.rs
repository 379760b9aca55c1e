//! Finds the renames on which a moved source and the old database disagree. No I/O.
//!
//! A handover matches tables and columns by name. When the new database is lost, nothing has compared
//! the two, and the source may have read more or fewer of its migrations than the way back.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::schema::SchemaHistory;
use highwater_connector::TableDescription;

/// The names of each table's columns.
pub(super) type ColumnNames = BTreeMap<String, BTreeSet<String>>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DescribedRename {
    /// The present name of a renamed column's table. `None` if a table was renamed.
    table: Option<String>,
    former: String,
    present: String,
}

/// Describes a rename after which a name could give one table or column the rules of another.
/// `source_versions` and `way_back` are the descriptions of the two sources, and `old` is the old database.
///
/// A column that has merely vanished is safe, because every column that could be it is withheld.
pub(super) fn doubtful_rename(
    source_versions: &[TableDescription],
    way_back: &[TableDescription],
    old: &ColumnNames,
) -> Option<String> {
    let mut source_columns = ColumnNames::new();
    for table in SchemaHistory::new(source_versions.to_vec()).current() {
        let names = columns_of(&table).into_iter().map(|(_, name)| name.to_owned());
        source_columns.insert(table.table.clone(), names.collect());
    }
    let has_column = |names: &ColumnNames, table: &str, column: &str| {
        names.get(table).is_some_and(|columns| columns.contains(column))
    };
    let is_in_both = |table: &str, column: &str| {
        has_column(&source_columns, table, column) && has_column(old, table, column)
    };

    // The old database is ahead if only the way back has seen the rename, and behind if it still has
    // the former name. A column's rename matters only if both sides use one of its two names.
    let is_ahead = |DescribedRename { table, former, present }: &&DescribedRename| match table {
        Some(table) => is_in_both(table, former) || is_in_both(table, present),
        None => true,
    };
    let is_behind = |DescribedRename { table, former, present }: &&DescribedRename| match table {
        Some(table) => {
            has_column(old, table, former)
                && source_columns.get(table) != old.get(table)
                && (is_in_both(table, former) || is_in_both(table, present))
        }
        None => old.contains_key(former) && !old.contains_key(present),
    };

    let followed = renames_in(source_versions);
    let applied = renames_in(way_back);
    let ahead = applied.difference(&followed).find(is_ahead);
    let DescribedRename { table, former, present } =
        ahead.or_else(|| followed.iter().find(is_behind))?;

    Some(match table {
        Some(table) => format!("column {table}.{former} to {present}"),
        None => format!("table {former} to {present}"),
    })
}

/// Pairs each former name of a table or column that still exists with its present one.
fn renames_in(versions: &[TableDescription]) -> BTreeSet<DescribedRename> {
    let history = SchemaHistory::new(versions.to_vec());
    let mut renames = BTreeSet::new();

    for version in versions {
        let newest = version.identity.id.as_deref().and_then(|id| history.by_id(id));
        let Some(newest) = newest.filter(|newest| !newest.identity.is_dropped) else { continue };

        for (table, earlier, later) in [
            (None, tables_of(version), tables_of(&newest)),
            (Some(&newest.table), columns_of(version), columns_of(&newest)),
        ] {
            let later = BTreeMap::from_iter(later);
            for (id, former) in earlier {
                if let Some(present) = later.get(id).filter(|present| **present != former) {
                    renames.insert(DescribedRename {
                        table: table.cloned(),
                        former: former.to_owned(),
                        present: (*present).to_owned(),
                    });
                }
            }
        }
    }
    renames
}

/// Returns the id and the name of a table, and of each partitioned table that contains it.
fn tables_of(table: &TableDescription) -> Vec<(&str, &str)> {
    let parents = table.identity.parents.iter().map(|parent| (&parent.id, &parent.table));
    identified(parents.chain([(&table.identity.id, &table.table)]))
}

/// Returns the id and the name of each column, also of those that the source hides.
fn columns_of(table: &TableDescription) -> Vec<(&str, &str)> {
    let delivered = table.columns.iter().map(|column| (&column.id, &column.name));
    let hidden = table.identity.hidden.iter().filter(|column| column.position.is_some());
    identified(delivered.chain(hidden.map(|column| (&column.id, &column.name))))
}

fn identified<'a>(
    names: impl Iterator<Item = (&'a Option<String>, &'a String)>,
) -> Vec<(&'a str, &'a str)> {
    names.filter_map(|(id, name)| Some((id.as_deref()?, name.as_str()))).collect()
}

#[cfg(test)]
mod tests {
    use highwater_connector::Column;

    use super::*;

    /// Describes the versions of one table, each as `TABLE ID=COLUMN…`.
    fn history(versions: &[&str]) -> Vec<TableDescription> {
        let mut all = Vec::new();
        for (version, text) in (1..).zip(versions) {
            let mut words = text.split(' ');
            let table = words.next().unwrap().to_owned();
            let mut description = TableDescription { table, version, ..Default::default() };
            description.identity.id = Some("t".to_owned());
            description.identity.revision = version;

            for (id, name) in words.filter_map(|word| word.split_once('=')) {
                let id = Some(id.to_owned());
                description.columns.push(Column { id, name: name.to_owned(), ..Column::default() });
            }
            all.push(description);
        }
        all
    }

    /// Decides for an old database that has the way back's last version.
    fn is_doubtful(own: &[&str], way_back: &[&str]) -> bool {
        let way_back = history(way_back);
        let last = way_back.last().unwrap();
        let columns = last.columns.iter().map(|column| column.name.clone()).collect();
        let old = ColumnNames::from([(last.table.clone(), columns)]);

        doubtful_rename(&history(own), &way_back, &old).is_some()
    }

    #[test]
    fn a_rename_that_one_side_lacks_is_doubtful_if_a_name_could_mislead() {
        let first = "people 1=name 2=card";
        for (later, expected) in [
            ("people 1=name 2=pan", false),
            ("people 1=name 2=card 3=age", false),
            ("people 1=name 2=pan 3=card", true),
            ("people 2=name", true),
            ("clients 1=name 2=card", true),
        ] {
            assert_eq!(is_doubtful(&[first], &[first, later]), expected, "ahead: {later}");
            assert_eq!(is_doubtful(&[first, later], &[first]), expected, "behind: {later}");
            assert!(!is_doubtful(&[first, later], &[first, later]), "followed: {later}");
            assert!(!is_doubtful(&[first, later], &[later]), "before the move: {later}");
        }
        assert!(is_doubtful(&[first], &[first, "people 1=card 2=name"]));
    }
}
