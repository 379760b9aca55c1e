//! The layout versions of each captured table, and the choice of the version that decodes a row.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_connector::advice;
use highwater_connector::remedy::{Action, OffsetEdit};

use super::identity::Identity;
use super::key::{Key, KeyRules, KeySource};
use super::object_history::ObjectHistory;
use super::silent_change::keeps_values;
use super::start::Skipped;
use crate::{
    Code, ColumnLayout, Cursor, Marks, OracleError, RedoPoint, Scn, SupplementalLogging,
    TableLayout, TableName, TableObject,
};

/// One version of a table's layout, valid from a given SCN.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LayoutVersion {
    /// The table that this layout version describes.
    pub table: TableName,
    /// The version number, starting at 1. It is never reused for the same table name.
    pub number: u32,
    /// First SCN at which rows have this layout.
    pub from: Scn,
    /// Position of the DDL that created this version. `None` if it was read from the dictionary at
    /// startup.
    pub ddl: Option<RedoPoint>,
    /// Whether this definition was read from the data dictionary before any further DDL changed the
    /// table. If false, the definition may be newer than the rows that it is used to decode.
    pub is_exact: bool,
    /// The columns, ordered as in [`TableLayout::columns`].
    pub columns: Vec<ColumnLayout>,
    /// The record key.
    pub key: Key,
    /// The table's supplemental logging level.
    pub logging: SupplementalLogging,
    /// The ids of the table and its columns.
    pub identity: Identity,
}

impl LayoutVersion {
    /// Returns the column with this name.
    pub fn column(&self, name: &str) -> Option<&ColumnLayout> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// Returns the name that this version's table has among the dictionary's `objects`.
    pub(crate) fn present_name<'a>(&self, objects: &'a [TableObject]) -> Option<&'a TableName> {
        let number = self.identity.object?;
        let own =
            objects.iter().find(|it| it.id.number == number && it.table.pdb == self.table.pdb);
        own.map(|it| &it.table)
    }

    /// Returns the ids of the key's columns, which a rename does not change.
    pub(crate) fn key_ids(&self) -> Vec<Option<&str>> {
        let id = |name| self.identity.columns.get(name).map(|column| column.id.as_str());
        self.key.columns.iter().map(id).collect()
    }

    /// Returns true if this version has the given columns, key and logging, so that no new version
    /// is needed.
    pub(crate) fn fits(&self, layout: &TableLayout, key: &Key) -> bool {
        self.columns == layout.columns && self.key == *key && self.logging == layout.logging
    }

    /// Returns true if this layout version began at or before the cursor `resume`.
    ///
    /// Redo addresses are compared if both the version and the cursor have one. SCNs are only a
    /// fallback, because Oracle writes the redo of a private strand to the log late, under its old
    /// SCN.
    pub(crate) fn began_by(&self, resume: &Cursor) -> bool {
        let mark = self.ddl.and_then(|ddl| Some((ddl.address?, mark(resume, ddl)?)));
        mark.map_or(self.from <= resume.scn, |(address, mark)| address <= mark)
    }
}

/// Returns the cursor's redo address in the thread of the point `of`.
fn mark(cursor: &Cursor, of: RedoPoint) -> Option<crate::RedoAddress> {
    match &cursor.marks {
        Marks::None => None,
        Marks::AnyThread(address) => Some(*address),
        Marks::Threads(threads) => threads.get(&of.thread).copied(),
    }
}

/// All versions of one table.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableVersions {
    /// The versions, ordered by number.
    all: Vec<Arc<LayoutVersion>>,
    current: Option<Arc<LayoutVersion>>,
    /// The highest version number ever assigned.
    last_number: u32,
    /// Whether DDL after the current version may have been skipped because an operator set the
    /// position by hand.
    pub(super) may_have_skipped: bool,
    /// Whether that DDL was mined by this task while the table waited. Its hidden columns were then
    /// followed through every rename.
    pub(super) was_only_waiting: bool,
}

impl TableVersions {
    pub(crate) fn all(&self) -> &[Arc<LayoutVersion>] {
        &self.all
    }

    pub(crate) const fn current(&self) -> Option<&Arc<LayoutVersion>> {
        self.current.as_ref()
    }

    /// Returns the version that the DDL at this position created, if that DDL has been mined
    /// before.
    pub(crate) fn begun_by(&self, ddl: RedoPoint) -> Option<&Arc<LayoutVersion>> {
        self.all.iter().find(|version| version.ddl == Some(ddl))
    }

    pub(crate) const fn next_number(&self) -> u32 {
        self.last_number.saturating_add(1)
    }

    /// Returns a copy of a version with the next number and revision.
    pub(super) fn repeat(&self, version: &LayoutVersion) -> LayoutVersion {
        let mut next = LayoutVersion { number: self.next_number(), ..version.clone() };
        next.identity.revision = next.identity.revision.saturating_add(1);
        next
    }

    /// Adds a stored layout version, or discards it if `is_useful` is false. In both cases, its
    /// version number is never assigned again.
    pub(crate) fn restore(&mut self, version: LayoutVersion, is_useful: bool) {
        self.last_number = self.last_number.max(version.number);
        if is_useful {
            self.all.push(Arc::new(version));
            self.all.sort_by_key(|version| version.number);
        }
    }

    /// Adds a new version and makes it current.
    pub(crate) fn push(&mut self, version: LayoutVersion) -> Arc<LayoutVersion> {
        self.last_number = self.last_number.max(version.number);
        let version = Arc::new(version);
        self.all.push(Arc::clone(&version));
        self.current = Some(Arc::clone(&version));
        (self.may_have_skipped, self.was_only_waiting) = (false, false);
        version
    }

    /// Notes that the current version still fits. If the table has only waited, no statement was
    /// missed, so a later one has no reason to distrust the names of its columns.
    pub(super) const fn confirm(&mut self) {
        self.may_have_skipped &= !self.was_only_waiting;
        self.was_only_waiting = false;
    }

    pub(crate) fn set_current(&mut self, version: Option<Arc<LayoutVersion>>) {
        self.current = version;
    }

    /// Replaces the current version with an amended one that has the same number.
    pub(crate) fn amend(&mut self, version: &Arc<LayoutVersion>) {
        let known = self.all.iter_mut().chain(&mut self.current);
        for known in known.filter(|known| known.number == version.number) {
            *known = Arc::clone(version);
        }
    }

    /// Returns the layout version in effect at the cursor `resume`. If every version begins later,
    /// returns the oldest.
    pub(crate) fn held_at(&self, resume: &Cursor) -> Option<&Arc<LayoutVersion>> {
        let held = self.all.iter().rev().find(|version| version.began_by(resume));
        held.or_else(|| self.all.first())
    }

    /// Removes the table definitions that were superseded before `resume`, because no redo read
    /// from there on needs them.
    fn prune(&mut self, resume: &Cursor) {
        let Some(oldest) = self.held_at(resume).map(|version| version.number) else { return };
        self.all.retain(|version| version.number >= oldest);
    }
}

/// Predicate that returns true if a table's column is excluded from capture.
pub type IsExcluded = Arc<dyn Fn(&TableName, &str) -> bool + Send + Sync>;

/// The layouts of all captured tables.
#[derive(Clone)]
pub struct Layouts {
    pub(crate) rules: KeyRules,
    pub(crate) is_excluded: IsExcluded,
    pub(crate) tables: BTreeMap<TableName, TableVersions>,
    /// The last layout version of each renamed table, keyed by the table's new name. An entry is
    /// kept until the new name has its own version.
    pub(crate) renamed: BTreeMap<TableName, Arc<LayoutVersion>>,
    pub(super) objects: ObjectHistory,
    /// The hidden columns of the tables that wait without a version.
    pub(super) sightings: Vec<LayoutVersion>,
    /// The redo that was skipped before this task start, for example because an operator moved the
    /// offset forward.
    pub(crate) skipped: Skipped,
}

impl fmt::Debug for Layouts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(&self.tables).finish()
    }
}

impl Layouts {
    /// Creates an empty set of layouts, whose keys are chosen by `rules`.
    pub fn new(rules: KeyRules, is_excluded: IsExcluded) -> Self {
        Self {
            rules,
            is_excluded,
            tables: BTreeMap::new(),
            renamed: BTreeMap::new(),
            objects: ObjectHistory::default(),
            sightings: Vec::new(),
            skipped: Skipped::Nothing,
        }
    }

    /// Returns a table's current version, or `None` if the table is not captured or was dropped.
    pub fn current(&self, table: &TableName) -> Option<&Arc<LayoutVersion>> {
        self.tables.get(table)?.current()
    }

    /// Returns the current version of each table, ordered by table name.
    pub(crate) fn all_current(&self) -> impl Iterator<Item = &Arc<LayoutVersion>> {
        self.tables.values().filter_map(TableVersions::current)
    }

    /// Returns a table's version by number.
    ///
    /// # Errors
    /// Fails with CDC-6003 if there is no such version.
    pub fn numbered(
        &self,
        table: &TableName,
        number: u32,
    ) -> Result<&Arc<LayoutVersion>, OracleError> {
        let found = self.versions(table).iter().find(|version| version.number == number);
        found.ok_or_else(|| not_stored(table, number))
    }

    /// Returns the version of a table's definition that was valid at `scn`. It is used for older
    /// rows that LogMiner decoded with a data dictionary stored in the redo.
    ///
    /// # Errors
    /// Fails with CDC-6001 if there is no such version, or it is not exact.
    pub fn at(&self, table: &TableName, scn: Scn) -> Result<&Arc<LayoutVersion>, OracleError> {
        let in_effect = self.versions(table).iter().rev().find(|version| version.from <= scn);
        in_effect.filter(|version| version.is_exact).ok_or_else(|| no_layout(table, scn, in_effect))
    }

    /// Returns true if a table of this name was known before `scn`.
    pub(crate) fn had_version_before(&self, table: &TableName, scn: Scn) -> bool {
        self.versions(table).iter().any(|version| version.from < scn)
    }

    /// Returns the first SCN at which a table is known to have stored its values as `version` does.
    /// A version that was read from the dictionary says nothing about the time before its last DDL.
    pub(crate) fn types_known_from(&self, version: &LayoutVersion) -> Scn {
        let object = version.identity.object;
        let alike = self.tables.values().flat_map(TableVersions::all).filter(|it| {
            object.is_some()
                && it.identity.object == object
                && it.table.pdb == version.table.pdb
                && it.columns.iter().zip(&version.columns).all(|(old, new)| keeps_values(old, new))
        });
        alike.map(|it| it.from).fold(version.from, Scn::min)
    }

    /// Returns true if a column of a table is NOT NULL in any known version.
    pub(crate) fn was_required(&self, table: &TableName, column: &str) -> bool {
        self.versions(table).iter().filter_map(|it| it.column(column)).any(|it| !it.is_nullable)
    }

    /// Notes that a running task begins to pass over a table's DDL statements.
    pub(crate) fn note_wait(&mut self, table: &TableName) {
        if let Some(versions) = self.tables.get_mut(table) {
            // A column that is hidden only on suspicion cannot be followed by name.
            versions.was_only_waiting |= !versions.may_have_skipped
                && versions.current().is_none_or(|it| it.has_proven_names());
        }
    }

    /// Returns true if no other version has the table id of `version`.
    pub(crate) fn has_own_id(&self, version: &LayoutVersion) -> bool {
        let all = self.tables.values().flat_map(TableVersions::all);
        let mut sharing = all.filter(|it| it.identity.table == version.identity.table);
        sharing.all(|it| it.table == version.table && it.number <= version.number)
    }

    /// Returns true if the table of `version` was renamed later, and has kept its id.
    pub(crate) fn has_later_name(&self, version: &LayoutVersion) -> bool {
        let own = &version.identity;
        let mut all = self.tables.values().flat_map(TableVersions::all);
        all.any(|it| it.identity.table == own.table && it.identity.revision > own.revision)
    }

    /// Clears the current version of a name that a new table takes at `scn`, if all of its versions
    /// are older. A restart restores those, although their ids may now belong to another name.
    pub(crate) fn forget_before(&mut self, table: &TableName, scn: Scn) {
        let versions = self.tables.get_mut(table);
        if let Some(versions) = versions.filter(|it| it.all.iter().all(|own| own.from < scn)) {
            versions.current = None;
        }
    }

    /// Records that statements on a table are not applied, so that they may rename hidden columns
    /// unseen.
    pub(crate) fn note_skipped_ddl(&mut self, table: &TableName) {
        if let Some(versions) = self.tables.get_mut(table) {
            versions.may_have_skipped = true;
        }
    }

    /// Returns true if a rule excludes or masks a column under its present name.
    pub fn is_excluded(&self, table: &TableName, column: &str) -> bool {
        (self.is_excluded)(table, column)
    }

    /// Returns true if a rule excludes or masks a column under its present or a former name.
    pub fn withholds(&self, version: &LayoutVersion, column: &str) -> bool {
        version.rule_names(column).any(|name| self.is_excluded(&name.table, name.column))
    }

    /// Returns a warning for each column that is hidden only because an exclusion or masking rule
    /// matches one of its former names.
    pub(crate) fn hiding_warnings(&self, version: &LayoutVersion) -> Vec<String> {
        let warning = |column: &ColumnLayout| {
            let table = &version.table;
            let column = &column.name;
            let name = version
                .rule_names(column)
                .find(|name| self.is_excluded(&name.table, name.column))?;
            let former = format!("{}.{}", name.table, name.column);
            (name.table != *table || name.column != column).then(|| {
                format!(
                    "column {table}.{column} stays hidden, because it may hold values of {former}; to \
                     deliver its values, remove the rule that hides {former}"
                )
            })
        };
        version.columns.iter().filter_map(warning).collect()
    }

    /// Returns true if any column of a version is excluded from capture.
    pub(crate) fn has_excluded(&self, version: &LayoutVersion) -> bool {
        let mut columns = version.columns.iter();
        columns.any(|column| self.withholds(version, &column.name))
    }

    /// Removes the table definitions that were superseded before `resume`.
    ///
    /// The caller must choose `resume` early enough that no change still held elsewhere refers to a
    /// removed definition.
    pub(crate) fn prune(&mut self, resume: &Cursor) {
        self.tables.values_mut().for_each(|versions| versions.prune(resume));
    }

    /// Returns the tables whose record key may be affected by DDL on an index. That is the table
    /// `on` if given, and otherwise every table whose key is this index.
    pub(crate) fn keyed_by(&self, index: &str, on: Option<&TableName>) -> Vec<TableName> {
        let is_on = |version: &LayoutVersion| match on {
            Some(table) => version.table == *table,
            None => version.key.source == KeySource::UniqueIndex(index.to_owned()),
        };
        self.all_current()
            .filter(|version| is_on(version))
            .map(|version| version.table.clone())
            .collect()
    }

    fn versions(&self, table: &TableName) -> &[Arc<LayoutVersion>] {
        self.tables.get(table).map_or(&[], TableVersions::all)
    }
}

/// Returns the action that moves the connector's offset to `scn`, for use in error messages.
pub(crate) fn move_position(scn: &str) -> Action {
    OffsetEdit::resume_at_scn(scn).because("TEXT")
}

fn not_stored(table: &TableName, number: u32) -> OracleError {
    OracleError::new(
        Code::SchemaMismatch,
        format!("a change to {table} uses schema version {number}, which is not stored"),
        advice!(
            "move the position back to before that change to read its redo again: {}",
            move_position("SCN")
        ),
    )
}

fn no_layout(table: &TableName, scn: Scn, in_effect: Option<&Arc<LayoutVersion>>) -> OracleError {
    let fault = match in_effect {
        Some(version) => format!(
            "schema version {} from SCN {} was read after a later DDL statement, so it may not match the row",
            version.number, version.from
        ),
        None => "no schema is known at or before that SCN".to_owned(),
    };
    OracleError::new(
        Code::DictionaryUnavailable,
        format!(
            "a row of {table} at SCN {scn} is older than a DDL statement on the table: {fault}"
        ),
        crate::error::reread_remedy(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::sample::{self, cursor, point, version};

    fn layouts(versions: Vec<LayoutVersion>) -> Layouts {
        let mut layouts = sample::layouts();
        for version in versions {
            layouts.tables.entry(version.table.clone()).or_default().push(version);
        }
        layouts
    }

    fn number_at(layouts: &Layouts, scn: u64) -> Result<u32, Code> {
        let found = layouts.at(&sample::table(), Scn(scn));
        found.map(|version| version.number).map_err(|error| error.code)
    }

    #[test]
    fn a_lagging_row_has_the_newest_version_from_its_scn_or_before() {
        let inexact = LayoutVersion { is_exact: false, ..version(2, 200) };
        let layouts = layouts(vec![version(1, 100), inexact, version(3, 300)]);
        assert_eq!(number_at(&layouts, 99), Err(Code::DictionaryUnavailable));
        assert_eq!(number_at(&layouts, 100), Ok(1));
        assert_eq!(number_at(&layouts, 199), Ok(1));
        assert_eq!(number_at(&layouts, 200), Err(Code::DictionaryUnavailable));
        assert_eq!(number_at(&layouts, 299), Err(Code::DictionaryUnavailable));
        assert_eq!(number_at(&layouts, 300), Ok(3));
        let other = TableName { table: "U".to_owned(), ..sample::table() };
        assert_eq!(layouts.at(&other, Scn(1)).unwrap_err().code, Code::DictionaryUnavailable);
    }

    #[test]
    fn a_change_keeps_the_version_that_it_was_staged_under() {
        let layouts = layouts(vec![version(1, 100), version(2, 200)]);
        let table = sample::table();
        assert_eq!(layouts.current(&table).unwrap().number, 2);
        assert_eq!(layouts.numbered(&table, 1).unwrap().from, Scn(100));
        assert_eq!(layouts.numbered(&table, 3).unwrap_err().code, Code::SchemaMismatch);
    }

    #[test]
    fn version_start_is_compared_by_address_if_available() {
        let ddl = LayoutVersion { ddl: Some(point(1, 200, 50)), ..version(2, 200) };
        // A late strand: the SCN is lower, but the address is after the DDL.
        assert!(ddl.began_by(&cursor(150, Some(60))));
        assert!(ddl.began_by(&cursor(150, Some(50))));
        assert!(!ddl.began_by(&cursor(250, Some(40))));
        assert!(ddl.began_by(&cursor(200, None)) && !ddl.began_by(&cursor(199, None)));
        let other_thread = LayoutVersion { ddl: Some(point(2, 200, 50)), ..version(2, 200) };
        assert!(!other_thread.began_by(&sample::threads(150, &[(1, 60)])));
        assert!(other_thread.began_by(&sample::threads(150, &[(1, 10), (2, 60)])));
        assert!(version(1, 100).began_by(&cursor(100, Some(1))));
    }

    #[test]
    fn prune_keeps_versions_from_the_one_in_effect() {
        let mut layouts = layouts(vec![version(1, 100), version(2, 200), version(3, 300)]);
        layouts.prune(&cursor(250, None));
        let table = sample::table();
        assert!(layouts.numbered(&table, 1).is_err());
        assert!(layouts.numbered(&table, 2).is_ok() && layouts.numbered(&table, 3).is_ok());
        layouts.prune(&cursor(1, None));
        assert!(layouts.numbered(&table, 2).is_ok());
    }
}
