//! Collects the rows that destinations need and the source does not log, so that one error has the
//! remedy for all tables. No I/O.

use std::collections::BTreeSet;

use highwater_cdc::rules::{LOB_MODE, OldValues, omits_unchanged_lobs};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::safe;

use crate::file::PipelineSpec;
use crate::listing::listed;

/// The reason why a destination needs more of a change than its key and its new values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RowNeed {
    /// A `where` must know whether the old row matched.
    Filter,
    /// So must the rules of a webhook that keeps a copy.
    CopyRules,
    /// A webhook replaces each document with the new row.
    WholeRows,
    /// `update of` in a `when` compares old values with new ones.
    ChangedColumns,
    /// The Kafka key of a delete is in its old row.
    MessageKey,
}

impl RowNeed {
    fn cause(self, destination: &str, tables: &str) -> String {
        match self {
            Self::Filter => format!(
                "`where` of {destination} must know whether a row matched before, but the source \
                 does not log the old rows of {tables}"
            ),
            Self::CopyRules => format!(
                "{destination} tests columns of {tables} whose old values the source does not log, \
                 which a copy needs"
            ),
            Self::WholeRows => format!(
                "{destination} replaces each document with a row, but updates of {tables} can omit \
                 unchanged values, which the receiver would lose"
            ),
            Self::MessageKey => format!(
                "`message_key` of {destination} must know the key of a deleted row, but the source \
                 does not log the old rows of {tables}"
            ),
            Self::ChangedColumns => format!(
                "`when` of {destination} must know which columns an update changes, but the source \
                 does not log the old rows of {tables}"
            ),
        }
    }

    /// Returns the change of the destination that ends the need.
    const fn alternative(self) -> &'static str {
        match self {
            Self::Filter | Self::CopyRules => "test only key columns",
            Self::MessageKey => "use only columns of the primary key",
            Self::ChangedColumns => "write update without of",
            Self::WholeRows => "set http.method=PATCH for a receiver that keeps omitted values",
        }
    }
}

/// The way in which a source can meet a [`RowNeed`] for one table.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Provision {
    /// The connector's setting that the operator must change, as `KEY=VALUE`.
    Setting(String),
    /// The SQL to run in the source database.
    Statement(String),
    /// A statement would make the application's updates fail, because a column is not published.
    Impossible,
}

impl Provision {
    fn of(source: &Settings, table: &OldValues) -> Self {
        match &table.sql {
            Some(sql) => Self::Statement(format!("{sql};")),
            // An Oracle source in this mode omits unchanged large objects, whatever is logged.
            None if omits_unchanged_lobs(setting(source, LOB_MODE)) => {
                Self::Setting(format!("{LOB_MODE}=reselect"))
            }
            None => Self::Impossible,
        }
    }

    fn step(&self) -> String {
        match self {
            Self::Setting(setting) => format!("set {setting} in the source"),
            Self::Statement(_) => "run this SQL in the source database".to_owned(),
            Self::Impossible => "publish all columns in every publication".to_owned(),
        }
    }
}

/// One need of one destination, with the tables for which the source does not meet it.
pub(crate) struct UnmetNeed<'a> {
    /// The destination's key in the file.
    pub(crate) destination: &'a str,
    pub(crate) line: usize,
    pub(crate) need: RowNeed,
    pub(crate) tables: Vec<&'a OldValues>,
}

/// An [`UnmetNeed`] that no longer borrows from the catalog.
struct NeedEntry {
    destination: String,
    line: usize,
    need: RowNeed,
    /// Each table's name, with the way in which the source can meet the need for it.
    provisions: Vec<(String, Provision)>,
}

/// The unmet needs of a file's destinations.
#[derive(Default)]
pub(crate) struct UnmetNeeds(Vec<NeedEntry>);

impl UnmetNeeds {
    /// Adds a need, unless it has no table. `source` are the source connector's settings.
    pub(crate) fn add(&mut self, source: &Settings, unmet: UnmetNeed<'_>) {
        let UnmetNeed { destination, line, need, tables } = unmet;
        if tables.is_empty() {
            return;
        }

        let provisions = tables.iter().map(|it| (it.table.clone(), Provision::of(source, it)));
        let provisions = provisions.collect();
        self.0.push(NeedEntry { destination: destination.to_owned(), line, need, provisions });
    }

    /// Returns true if the destination with this key in the file has an unmet need.
    pub(crate) fn concerns(&self, destination: &str) -> bool {
        self.0.iter().any(|entry| entry.destination == destination)
    }

    /// Returns the qualified names of the tables for which a statement is enough.
    pub(crate) fn alterable(&self) -> Vec<String> {
        let alterable = self.provisions().filter(|(_, it)| matches!(it, Provision::Statement(_)));
        alterable.map(|(table, _)| table.clone()).collect()
    }

    fn provisions(&self) -> impl Iterator<Item = &(String, Provision)> {
        self.0.iter().flat_map(|entry| &entry.provisions)
    }

    /// Returns the error that lists every need, with each statement once.
    pub(crate) fn error(&self, spec: &PipelineSpec) -> Option<CommandError> {
        let mut causes = self.0.iter().map(|entry| {
            let tables = Vec::from_iter(entry.provisions.iter().map(|(table, _)| table));
            spec.mistake(entry.line, entry.need.cause(&entry.destination, &listed(&tables)), "")
        });
        let mut error = causes.next()?;
        error.what.extend(causes.map(|other| format!("\n  {}", other.what)));

        let steps = distinct(self.provisions().map(|(_, it)| it.step())).join(", and ");
        let alternatives = distinct(self.0.iter().map(|it| it.need.alternative())).join(", and ");
        let statements = distinct(self.provisions().filter_map(|(_, it)| match it {
            Provision::Statement(sql) => Some(safe(sql)),
            Provision::Setting(_) | Provision::Impossible => None,
        }));

        // The flag allows an automatic fix, so it is set only if SQL is enough for every table.
        error.details.lacks_old_rows = self.alterable().len() == self.provisions().count();
        let remedy = remedy![steps, "; or ", alternatives, "; then ", RETRY];
        Some(error.remedy(remedy.with_sql(statements)))
    }
}

/// Returns the first occurrence of each item.
fn distinct<T: Clone + Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.filter(|item| seen.insert(item.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_for(needs: &[(RowNeed, &[OldValues])]) -> Option<CommandError> {
        let file = "name: shop\nsource: {url: 'postgres://u@h/d'}\ndestinations: {a: {stream: {}}}";
        let mut unmet = UnmetNeeds::default();
        for (line, (need, tables)) in (1..).zip(needs) {
            let tables = tables.iter().collect();
            unmet.add(&Settings::new(), UnmetNeed { destination: "a", line, need: *need, tables });
        }
        unmet.error(&PipelineSpec::read(file, "").unwrap())
    }

    fn table(name: &str) -> OldValues {
        OldValues { table: name.to_owned(), sql: Some(format!("ALTER {name}")) }
    }

    #[test]
    fn one_error_has_each_statement_once() {
        let error = error_for(&[
            (RowNeed::Filter, &[table("x"), table("y")]),
            (RowNeed::WholeRows, &[table("y"), table("z")]),
        ]);
        let error = error.unwrap();

        assert_eq!(error.details.remedy.sql, ["ALTER x;", "ALTER y;", "ALTER z;"]);
        assert!(error.details.lacks_old_rows && error.what.contains("line 2: "), "{error:?}");
        assert!(error_for(&[(RowNeed::Filter, &[])]).is_none());
    }

    #[test]
    fn a_table_without_a_safe_statement_prevents_every_automatic_change() {
        let unsafe_table = OldValues { sql: None, ..table("y") };
        let error = error_for(&[(RowNeed::WholeRows, &[table("x"), unsafe_table])]).unwrap();

        assert!(!error.details.lacks_old_rows);
        assert!(error.remedy.contains("publish all columns") && !error.remedy.contains(LOB_MODE));
    }
}
