//! Decides whether the new database has exactly what a destination selects in the old one. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::{SourceCatalog, SourceColumn};
use highwater_pipeline_traits::selection::Narrowing;

/// Types whose values have the same text in records.
const TYPE_FAMILIES: [&[&str]; 2] = [
    &["tinyint", "smallint", "mediumint", "int", "integer", "bigint"],
    &["character varying", "varchar", "tinytext", "text", "mediumtext", "longtext"],
];

/// One source's view of both databases. Tables have their qualified names.
#[derive(Default)]
pub(super) struct DatabaseCoverage {
    pub(super) old: SourceCatalog,
    pub(super) new: SourceCatalog,
    /// The tables that were copied with all rows under their own names, each with the columns whose
    /// values the copy lacks.
    pub(super) copied: BTreeMap<String, BTreeSet<String>>,
    /// The columns that the source leaves out, including those that a rule knows by a former name.
    pub(super) excluded: BTreeMap<String, BTreeSet<String>>,
}

/// Something that a reader selects, and that the new database cannot supply as the old one has.
pub(super) struct CoverageGap {
    pub(super) table: String,
    /// `None` if the gap concerns the whole table.
    pub(super) column: Option<String>,
    pub(super) cause: String,
}

impl DatabaseCoverage {
    /// Returns the reasons why a reader with these needs cannot move.
    pub(super) fn gaps(&self, needs: &Narrowing) -> Vec<CoverageGap> {
        let tables: BTreeSet<_> = self.old.tables.keys().chain(self.new.tables.keys()).collect();
        let selected = tables.into_iter().filter(|table| needs.selects(table));
        selected.flat_map(|table| self.gaps_in(table, &needs.hidden_columns(table))).collect()
    }

    fn gaps_in(&self, table: &str, hidden: &[String]) -> Vec<CoverageGap> {
        let gap = |column: Option<&String>, cause: String| CoverageGap {
            table: table.to_owned(),
            column: column.cloned(),
            cause,
        };

        let Some(old) = self.old.tables.get(table) else {
            return vec![gap(None, format!("only the new database has table {table}"))];
        };
        let Some((new, lacking)) = self.new.tables.get(table).zip(self.copied.get(table)) else {
            let cause = format!("the new database has no whole copy of {table} under that name");
            return vec![gap(None, cause)];
        };
        if let Some(cause) = self.lacking_old_rows(table) {
            return vec![gap(None, cause)];
        }

        let is_needed = |column: &&SourceColumn| {
            let name = &column.described.name;
            !column.is_excluded
                && !hidden.contains(name)
                && self.excluded.get(table).is_none_or(|names| !names.contains(name))
        };
        let mut gaps = Vec::new();
        for column in old.iter().filter(is_needed) {
            let name = &column.described.name;
            let cause = match find_same_name(new, column) {
                Some(copy) if !lacking.contains(name) && is_compatible(column, copy) => continue,
                Some(_) if !lacking.contains(name) => {
                    format!("{table}.{name} has another type or key in the new database")
                }
                _ => format!("the new database lacks the values of {table}.{name}"),
            };
            gaps.push(gap(Some(name), cause));
        }

        for extra in new.iter().filter(is_needed).filter(|it| find_same_name(old, it).is_none()) {
            let name = &extra.described.name;
            gaps.push(gap(Some(name), format!("only the new database has {table}.{name}")));
        }
        gaps
    }

    /// Returns a cause if the new database does not log a table's old rows, although the old one does.
    fn lacking_old_rows(&self, table: &str) -> Option<String> {
        let unlogged = self.new.old_values.iter().find(|it| it.table == table)?;
        if self.old.old_values.iter().any(|it| it.table == table) {
            return None;
        }
        let fix = unlogged.sql.as_ref().map(|sql| format!(" (run there: {sql})"));
        Some(format!("the new database logs no old rows of {table}{}", fix.unwrap_or_default()))
    }
}

fn find_same_name<'a>(
    columns: &'a [SourceColumn],
    column: &SourceColumn,
) -> Option<&'a SourceColumn> {
    columns.iter().find(|other| other.described.name == column.described.name)
}

/// Returns true if two columns have the same or related types, and both or neither belong to the key.
fn is_compatible(old: &SourceColumn, new: &SourceColumn) -> bool {
    let types = [old, new].map(|it| it.base_type.as_ref().unwrap_or(&it.described.source_type));
    // Compare the families without the length and the sign, as in `int(11) unsigned`.
    let names = types.map(|text| text.split('(').next().unwrap_or_default());
    let names = names.map(|name| name.trim_end_matches(" unsigned"));
    let are_related = TYPE_FAMILIES.iter().any(|all| names.iter().all(|name| all.contains(name)));

    old.described.key == new.described.key && (types[0] == types[1] || are_related)
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::OldValues;
    use serde_json::json;

    use super::*;

    fn coverage(columns: &[(&str, &str)]) -> DatabaseCoverage {
        let column = |(name, of): &(&str, &str)| SourceColumn::new(name, of, *name == "id");
        let old = [("id", "int(11)"), ("at", "date")];

        let mut coverage = DatabaseCoverage::default();
        coverage.old.tables.insert("s.t".into(), old.iter().map(column).collect());
        coverage.new.tables.insert("s.t".into(), columns.iter().map(column).collect());
        coverage.copied.insert("s.t".into(), BTreeSet::new());
        coverage
    }

    #[test]
    fn a_column_matters_only_to_those_who_get_it() {
        let id = ("id", "bigint");
        assert!(coverage(&[("at", "date"), id]).gaps_in("s.t", &[]).is_empty());

        let mut emptied = coverage(&[id, ("at", "date")]);
        emptied.copied.insert("s.t".into(), ["at".to_owned()].into());
        for (coverage, column) in [
            (emptied, "at"),
            (coverage(&[id]), "at"),
            (coverage(&[id, ("at", "text")]), "at"),
            (coverage(&[id, ("at", "date"), ("own", "text")]), "own"),
        ] {
            let gaps = coverage.gaps_in("s.t", &[]);
            assert_eq!(gaps.len(), 1);
            assert_eq!(gaps[0].column.as_deref(), Some(column));
            assert!(gaps[0].cause.contains(&format!("s.t.{column}")));
            assert!(coverage.gaps_in("s.t", &[column.to_owned()]).is_empty());
        }
    }

    #[test]
    fn a_table_must_be_a_copy_that_logs_as_much() {
        let changes: [fn(&mut DatabaseCoverage); 3] = [
            |it| it.copied.clear(),
            |it| it.old.tables.clear(),
            |it| it.new.old_values.push(OldValues { table: "s.t".into(), sql: None }),
        ];
        let others = Narrowing::new(&json!({ "table.exclude.list": "s.t" }), &[]).unwrap();

        for change in changes {
            let mut coverage = coverage(&[("id", "int"), ("at", "date")]);
            change(&mut coverage);
            assert_eq!(coverage.gaps(&Narrowing::default()).len(), 1);
            assert!(coverage.gaps(&others).is_empty());
        }
    }
}
