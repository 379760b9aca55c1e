//! Pattern filters that select the captured tables and columns.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use highwater_cdc::columns::{ColumnRules, Mask};
use highwater_cdc::filter::{Engine, NameFilter, Patterns, WorkTable};
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_connector::definitions::Delivery;
use highwater_connector::{Config, Problem};

use super::followed_names::FollowedNames;
use crate::schema::LayoutVersion;
use crate::{Code, OracleError, TableName};

/// Filter that selects the captured tables. Each pattern is a regular expression that must match
/// all of `PDB.OWNER.TABLE`, or `OWNER.TABLE` in a non-container database.
#[derive(Clone, Debug, Default)]
pub struct TableFilter {
    names: NameFilter,
    pdbs: Vec<String>,
    /// Whether an include pattern explicitly names materialized view log tables (`MLOG$_`).
    includes_view_logs: bool,
    is_of_pipeline: bool,
    /// Clones share this, so that every part of a task selects the same tables.
    renames: Arc<Mutex<SelectedRenames>>,
}

/// The tables that are captured although no pattern matches their names.
#[derive(Debug, Default)]
struct SelectedRenames {
    names: FollowedNames,
    /// The old name of a table while its next rename is applied.
    leaving: Option<TableName>,
}

impl TableFilter {
    /// Compiles the patterns. Without an include pattern, no table is captured.
    ///
    /// # Errors
    /// Fails if a pattern is not a valid regular expression.
    pub fn new(
        include: &[String],
        exclude: &[String],
        is_case_sensitive: bool,
    ) -> Result<Self, regex::Error> {
        let names = NameFilter::new(include, exclude, is_case_sensitive)?;
        let includes_view_logs = include.iter().any(|it| it.to_uppercase().contains("MLOG"));
        Ok(Self { names, includes_view_logs, ..Self::default() })
    }

    /// Restricts the filter to these PDBs (`cdc.database.pdbs`). An empty list allows all.
    #[must_use]
    pub fn within(self, pdbs: Vec<String>) -> Self {
        Self { pdbs, ..self }
    }

    pub(crate) fn of_pipeline(self, is_of_pipeline: bool) -> Self {
        Self { is_of_pipeline, ..self }
    }

    /// Returns true if the list of a pipeline has this table's exact name.
    pub(crate) fn lists(&self, table: &TableName) -> bool {
        self.is_of_pipeline
            && self.selects(table)
            && self.names.include.spells_out(&table.to_string(), &table.table)
    }

    fn renames(&self) -> MutexGuard<'_, SelectedRenames> {
        self.renames.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the name under which the include list has a table, following renames.
    pub(crate) fn listed_as(&self, table: &TableName) -> Option<TableName> {
        let names = &self.renames().names;
        let is_own = || self.lists(table) && !names.0.contains_key(table);

        names.listed_as(table).or_else(|| is_own().then_some(table)).cloned()
    }

    /// Returns true if a listed table may stay captured under the name `to`, which no pattern selects.
    pub(crate) fn may_follow_to(&self, to: &TableName) -> bool {
        !self.selects(to)
            && !Self::is_internal(&to.table)
            && !self.is_work_table(to)
            && !self.names.exclude.matches(&to.to_string())
    }

    pub(crate) fn followed(&self) -> FollowedNames {
        self.renames().names.clone()
    }

    /// Replaces the renames. Those that the lists do not need or allow are ignored.
    pub(crate) fn follow(&self, mut names: FollowedNames) {
        names.0.retain(|listed, name| self.lists(listed) && self.may_follow_to(name));
        self.renames().names = names;
    }

    /// Replaces the renames. A captured `table` stays captured until [`Self::end_statement`].
    pub(crate) fn follow_from(&self, table: &TableName, names: FollowedNames) {
        let leaving = self.captures(table).then(|| table.clone());
        *self.renames() = SelectedRenames { names, leaving };
    }

    pub(crate) fn end_statement(&self) {
        self.renames().leaving = None;
    }

    /// Returns true if a table is captured only because a listed one was renamed to it.
    pub(crate) fn follows(&self, table: &TableName) -> bool {
        let renames = self.renames();
        renames.names.listed_as(table).is_some() || renames.leaving.as_ref() == Some(table)
    }

    /// Returns true if a rename takes a listed table out of its pipeline, and is neither a drop nor
    /// a step of an online rebuild.
    pub(crate) fn loses_listed(&self, table: &TableName, to: &TableName) -> bool {
        self.lists(table) && !self.captures(to) && !to.is_recycled() && !self.is_work_table(to)
    }

    /// Returns true if a table is captured. Internal tables that Oracle creates in a user's schema
    /// are not.
    pub fn captures(&self, table: &TableName) -> bool {
        self.selects(table) && !self.is_work_table(table) || self.follows(table)
    }

    /// Returns the include patterns that match none of these names.
    pub fn unmatched(&self, names: &[String]) -> Vec<&str> {
        let listed = self.followed().0.into_keys().map(|name| name.to_string());
        self.names.include.unmatched(&Vec::from_iter(names.iter().cloned().chain(listed)))
    }

    /// Returns true if a table is left out only because it is the work table of an online rebuild.
    pub(crate) fn leaves_out_work_table(&self, table: &TableName) -> bool {
        self.is_work_table(table) && self.selects(table)
    }

    /// Returns true for a temporary table that Oracle creates during an online table rebuild,
    /// unless the configuration names it explicitly.
    ///
    /// Such a table is not captured, because it would expose the original table's excluded and
    /// masked columns (rule R10).
    fn is_work_table(&self, table: &TableName) -> bool {
        let is_requested_log = self.includes_view_logs && table.table.starts_with("MLOG$_");
        WorkTable::recognize(Engine::Oracle, &table.owner, &table.table).is_some()
            && !is_requested_log
            && !self.names.include.spells_out(&table.to_string(), &table.table)
    }

    fn selects(&self, table: &TableName) -> bool {
        let name = table.to_string();
        let is_named = |pdb: &String| self.pdbs.iter().any(|named| named.eq_ignore_ascii_case(pdb));
        let is_within = self.pdbs.is_empty() || table.pdb.as_ref().is_none_or(is_named);
        is_within
            && !Self::is_internal(&table.table)
            && !self.names.include.is_empty()
            && self.names.accepts(&name)
    }

    /// Returns true for Oracle's internal tables in a user's schema: recycle bin entries and
    /// Compression Advisor tables. See Debezium's `SystemTablesPredicate` and DBZ-9661.
    fn is_internal(table: &str) -> bool {
        match table.split_once('$') {
            Some(("BIN", _)) => true,
            Some(("CMP3" | "CMP4", number)) => number.parse::<u64>().is_ok(),
            _ => false,
        }
    }
}

/// Filter that excludes and masks columns. A pattern must match the full table name followed by a
/// dot and the column name.
#[derive(Clone, Debug, Default)]
pub struct ColumnFilter {
    exclude: Patterns,
    /// The rules of Debezium's `column.*` keys, or `None` if no such key is set. The first set is
    /// matched against `OWNER.TABLE`, and the second against `PDB.OWNER.TABLE`.
    rules: Option<[ColumnRules; 2]>,
    /// Whether the delivered columns have the types that OSO's connector gives them.
    pub(crate) has_oso_types: bool,
}

impl ColumnFilter {
    pub(crate) fn with_oso_types(self, has_oso_types: bool) -> Self {
        Self { has_oso_types, ..self }
    }

    /// Compiles the exclude patterns.
    ///
    /// # Errors
    /// Fails if a pattern is not a valid regular expression.
    pub fn new(exclude: &[String], is_case_sensitive: bool) -> Result<Self, regex::Error> {
        Ok(Self {
            exclude: Patterns::new(exclude, is_case_sensitive)?,
            rules: None,
            has_oso_types: false,
        })
    }

    /// Adds the rules of Debezium's `column.*` keys.
    pub(crate) fn with_rules(self, config: &Config) -> Result<Self, Problem> {
        const INCLUDE: &str = "column.include.list";
        let rules = ColumnRules::read(config)?;
        let is_set = rules.names_columns() || config.given(INCLUDE).is_some();
        // A pattern that hides a column also counts if it names the PDB, as cdc.columns.exclude does.
        let hiding = ColumnRules::read(&config.clone().with(INCLUDE, ""))?;
        Ok(Self { rules: is_set.then_some([rules, hiding]), ..self })
    }

    /// Marks a column as excluded, masked or truncated if a pattern or rule matches it. `length` is
    /// the column's declared length.
    pub(crate) fn apply(
        &self,
        table: &TableName,
        column: &mut ColumnSchema,
        length: Option<usize>,
    ) {
        column.is_excluded |= self.exclude.matches(&format!("{table}.{}", column.name));
        let Some([rules, hiding]) = &self.rules else { return };
        rules.apply(&table.without_pdb(), column, length);
        if table.pdb.is_some() {
            // Of two masks, prefer one that hides the value to one that only truncates it.
            let first = column.mask.take();
            hiding.apply(&table.to_string(), column, length);
            column.mask = first.into_iter().chain(column.mask.take()).max_by_key(Mask::hides);
        }
    }

    /// Marks a column as excluded, masked or truncated according to the column rules. If the column
    /// was excluded or masked before a rename, the rules for its former name apply too.
    pub(crate) fn apply_in(
        &self,
        version: &LayoutVersion,
        column: &mut ColumnSchema,
        length: Option<usize>,
    ) {
        let plain = column.clone();
        for name in version.rule_names(&plain.name) {
            let mut named = ColumnSchema { name: name.column.to_owned(), ..plain.clone() };
            self.apply(&name.table, &mut named, length);
            column.is_excluded |= named.is_excluded;
            column.mask = named.mask.into_iter().chain(column.mask.take()).max_by_key(Mask::hides);
        }
        // An excluded column needs no mask.
        column.mask.take_if(|_| column.is_excluded);
    }

    /// Fails if the rules omit every column of a table only because it was renamed.
    pub(crate) fn check_rename(&self, version: &LayoutVersion) -> Result<(), OracleError> {
        let omits = |table: &TableName| {
            let mut columns = version.columns.iter();
            columns.all(|column| matches!(self.delivery(table, &column.name), Delivery::Excluded))
        };
        let table = &version.table;
        match version.former_tables().find(|former| !omits(former)) {
            Some(former) if omits(table) => Err(OracleError::new(
                Code::Decode,
                format!("the column rules omit every column of {table}, formerly {former}"),
                "add its columns to column.include.list under the new name and keep the old \
                 entries, or narrow the exclusion that matches the new name",
            )),
            _ => Ok(()),
        }
    }

    /// Returns true if the filter has no patterns or rules.
    pub const fn is_empty(&self) -> bool {
        self.exclude.is_empty() && self.rules.is_none()
    }

    /// Returns the patterns that match none of the qualified column `names`.
    pub fn unmatched(&self, names: &[String]) -> Vec<&str> {
        let of_rules = self.rules.iter().flat_map(|[rules, _]| rules.unmatched(names));
        self.exclude.unmatched(names).into_iter().chain(of_rules).collect()
    }

    /// Returns whether a column's values are delivered, masked or excluded.
    pub fn delivery(&self, table: &TableName, column: &str) -> Delivery {
        let mut column = ColumnSchema::new(column, LogicalType::Text, true);
        self.apply(table, &mut column, None);
        match column.mask {
            _ if column.is_excluded => Delivery::Excluded,
            Some(_) => Delivery::Masked,
            None => Delivery::Values,
        }
    }

    /// Returns true if a column's values are withheld, because it is excluded or masked.
    pub fn excludes(&self, table: &TableName, column: &str) -> bool {
        let mut column = ColumnSchema::new(column, LogicalType::Text, true);
        self.apply(table, &mut column, None);
        column.is_excluded || column.mask.as_ref().is_some_and(Mask::hides)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(pdb: Option<&str>, owner: &str, table: &str) -> TableName {
        TableName { pdb: pdb.map(str::to_owned), owner: owner.to_owned(), table: table.to_owned() }
    }

    fn filter(include: &[&str], exclude: &[&str], is_case_sensitive: bool) -> TableFilter {
        let texts = |list: &[&str]| list.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
        TableFilter::new(&texts(include), &texts(exclude), is_case_sensitive).unwrap()
    }

    #[test]
    fn a_pattern_matches_the_whole_name() {
        let filter = filter(&["HR.EMP", r"HR\.DEP.*"], &[], false);
        assert!(filter.captures(&table(None, "HR", "EMP")));
        assert!(filter.captures(&table(None, "hr", "departments")));
        assert!(!filter.captures(&table(None, "HR", "EMPLOYEE")));
        assert!(!filter.captures(&table(None, "XHR", "EMP")));
        assert!(!filter.captures(&table(Some("PDB1"), "HR", "EMP")));
    }

    #[test]
    fn every_alternative_must_match_the_whole_name() {
        let filter = filter(&[r"HR\.A|HR\.B"], &[], false);
        assert!(filter.captures(&table(None, "HR", "B")));
        assert!(!filter.captures(&table(None, "HR", "AX")));
    }

    #[test]
    fn exclusion_wins_and_the_pdb_is_part_of_the_name() {
        let filter = filter(&[r"PDB1\.HR\..*"], &[r".*\.TMP_.*"], false);
        assert!(filter.captures(&table(Some("PDB1"), "HR", "EMP")));
        assert!(!filter.captures(&table(Some("PDB1"), "HR", "TMP_1")));
        assert!(!filter.captures(&table(Some("PDB2"), "HR", "EMP")));
    }

    #[test]
    fn matching_is_case_sensitive_when_configured() {
        let filter = filter(&[r"HR\.Emp"], &[], true);
        assert!(filter.captures(&table(None, "HR", "Emp")));
        assert!(!filter.captures(&table(None, "HR", "EMP")));
    }

    #[test]
    fn nothing_is_captured_without_a_pattern_and_nothing_in_the_recycle_bin() {
        assert!(!filter(&[], &[], false).captures(&table(None, "HR", "EMP")));
        assert!(!filter(&[".*"], &[], false).captures(&table(None, "HR", "BIN$x==$0")));
    }

    #[test]
    fn a_wildcard_leaves_out_the_tables_that_oracle_creates() {
        let captures =
            |pattern, name| filter(&[pattern], &[], false).captures(&table(None, "HR", name));
        assert!(!captures(".*", "MLOG$_EMP") && !captures(".*", "CMP3$7712"));
        for name in ["RUPD$_EMP", "SYS_JOURNAL_7712"] {
            assert!(!captures(".*", name));
            assert!(filter(&[".*"], &[], false).leaves_out_work_table(&table(None, "HR", name)));
        }
        assert!(captures(r"HR\.RUPD\$_EMP", "RUPD$_EMP") && captures(".*", "SYS_JOURNAL"));
        assert!(captures(".*", "CMP3$X") && captures(r"HR\.MLOG\$_EMP", "MLOG$_EMP"));
    }

    #[test]
    fn invalid_regular_expression_is_rejected() {
        assert!(TableFilter::new(&["HR.(".to_owned()], &[], false).is_err());
        assert!(ColumnFilter::new(&["*".to_owned()], false).is_err());
    }

    #[test]
    fn columns_are_left_out_by_their_whole_name() {
        let filter = ColumnFilter::new(&[r"HR\.EMP\.S.*".to_owned()], false).unwrap();
        assert!(filter.excludes(&table(None, "HR", "EMP"), "SALARY"));
        assert!(!filter.excludes(&table(None, "HR", "EMP"), "NAME"));
        assert!(!filter.excludes(&table(None, "HR", "EMPX"), "SALARY"));
    }
}
