//! Decodes the redo that a table wrote before DDL that moved no column and changed no stored value.
//!
//! LogMiner shows such a row as `"COL 2" = HEXTORAW('c102')`: the stored position and the stored
//! bytes. The dictionary has only the present positions, and equal column names do not prove that
//! they were the same. The proof is the table's DDL between the row and the dictionary query, so
//! the redo is first searched for it.
//!
//! - `lookup` reads the present positions.
//! - `later_ddl` judges those statements, and `renames` undoes their renames.
//! - `rewrite` gives a row the SQL that it would have had without them.
//! - `stored_value` reads Oracle's internal formats.

mod later_ddl;
mod lookup;
mod renames;
mod rewrite;
mod stored_value;

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::{LayoutVersion, Layouts};
use crate::{ErrorClass, ObjectId, RedoRow, Scn, Session, SessionError, TableLayout, TableName};
use later_ddl::{LaterDdl, TableDdl};
use lookup::PositionLookup;
use renames::{PastColumn, Rename, columns_before, past_layout};
use rewrite::ColumnPositions;

/// The way in which the next step decodes one table's rows.
#[derive(Debug)]
struct Decoding {
    ddl: TableDdl,
    /// The columns of the rows before each of the table's renames, and then of the later rows.
    columns: Vec<Option<ColumnPositions>>,
    /// The first SCN at which the version's types are known to have applied.
    types_from: Scn,
    /// The time up to which rows may have other types than the version.
    later_types_us: Option<i64>,
}

impl Decoding {
    fn columns_of(&self, row: &RedoRow) -> Option<&ColumnPositions> {
        let scn = row.at.scn;
        let is_proven = self.ddl.has_any
            && self.ddl.last_change < Some(scn)
            && (self.types_from <= scn || self.ddl.last_retype < Some(scn))
            && self.later_types_us < Some(row.time_us);
        if !is_proven {
            return None;
        }

        self.columns.get(self.ddl.renames.partition_point(|rename| rename.scn < scn))?.as_ref()
    }
}

/// The column positions of the tables whose redo LogMiner could not decode.
#[derive(Debug, Default)]
pub(super) struct PositionalDecoder {
    tables: BTreeMap<TableName, PositionLookup>,
    decodings: BTreeMap<TableName, Decoding>,
    /// The tables that were looked up since the cursor last moved.
    tried: BTreeSet<TableName>,
    ddl: LaterDdl,
    /// The first SCN that was not searched for DDL.
    scanned: Scn,
}

impl PositionalDecoder {
    /// Looks up a table's positions. Returns false if that cannot help the current step.
    pub(super) fn look_up(
        &mut self,
        session: &mut dyn Session,
        version: &LayoutVersion,
    ) -> Result<bool, SessionError> {
        if self.tried.contains(&version.table) {
            return Ok(false);
        }

        let is_found = self.read(session, version)?;
        self.tried.insert(version.table.clone());
        Ok(is_found)
    }

    /// Looks up a table's positions, unless the last lookup was after `scn`.
    pub(super) fn look_up_after(
        &mut self,
        session: &mut dyn Session,
        version: &LayoutVersion,
        scn: Scn,
    ) -> Result<bool, SessionError> {
        if self.tables.get(&version.table).is_some_and(|found| found.scn > scn) {
            return Ok(true);
        }
        self.read(session, version)
    }

    fn read(
        &mut self,
        session: &mut dyn Session,
        version: &LayoutVersion,
    ) -> Result<bool, SessionError> {
        let table = &version.table;
        let found = match PositionLookup::read(session, version) {
            Err(error) if error.class != ErrorClass::Transient => {
                tracing::warn!(
                    "cannot read the stored positions of the columns of {table}: {error}"
                );
                None
            }
            found => found?,
        };

        let Some(found) = found else { return Ok(false) };
        self.tables.insert(table.clone(), found);
        Ok(true)
    }

    /// Returns the SCN from which the redo must still be searched for DDL.
    pub(super) fn unscanned(&self) -> Option<Scn> {
        self.tables.values().any(|it| it.scn > self.scanned).then_some(self.scanned)
    }

    /// Forgets the lookups whose search for DDL is not complete.
    pub(super) fn abandon_scan(&mut self) {
        self.tables.retain(|_, it| it.scn <= self.scanned);
    }

    pub(super) fn scan(&mut self, ddl: &RedoRow) {
        self.ddl.add(ddl);
    }

    pub(super) const fn scanned(&mut self, until: Scn) {
        self.scanned = until;
    }

    /// Returns the SCN at which a step must end, because later rows need another lookup.
    pub(super) fn limit(&self, cursor: Scn) -> Scn {
        let ends = self.tables.values().map(|it| it.scn);
        ends.filter(|end| *end > cursor).min().unwrap_or(Scn::MAX)
    }

    /// Forgets the lookups and statements that no row from `cursor` on needs.
    pub(super) fn advance(&mut self, cursor: Scn) {
        self.tried.clear();
        self.decodings.clear();
        self.tables.retain(|_, it| it.scn > cursor);
        self.ddl.advance(cursor);
        if self.scanned < cursor {
            self.ddl = LaterDdl::default();
        }
    }

    /// Matches the looked-up positions with the versions that will deliver the next step's rows.
    /// `has_rules` is true if any column is excluded or masked.
    pub(super) fn prepare(&mut self, layouts: &Layouts, has_rules: bool) {
        self.decodings.clear();
        for (table, found) in self.tables.iter().filter(|(_, found)| found.scn <= self.scanned) {
            let Some(version) = layouts.current_unless_doubtful(table) else { continue };
            let ddl = self.ddl.on(&found.references, found.scn);
            let columns = (0..=ddl.renames.len())
                .map(|mined| positions(version, found, &ddl.renames[mined..], has_rules));
            let decoding = Decoding {
                columns: columns.collect(),
                ddl,
                types_from: layouts.types_known_from(version),
                later_types_us: version.identity.later_types_us,
            };
            self.decodings.insert(table.clone(), decoding);
        }
    }

    /// Returns a row's SQL with names and literals, if all of them are proven.
    pub(super) fn decode(&self, table: &TableName, row: &RedoRow) -> Option<String> {
        let found = self.tables.get(table)?;
        if row.at.scn >= found.scn || !found.references.objects.contains(&row.object) {
            return None;
        }

        let columns = self.decodings.get(table)?.columns_of(row)?;
        columns.rewrite(row.sql_redo.as_deref()?, &found.storage)
    }

    /// Returns a table's layout with the names that it had right after a statement at `scn`, if no
    /// later one has moved a column. `object` is the statement's table, if its row has that.
    pub(super) fn layout_after(
        &self,
        table: &TableName,
        scn: Scn,
        object: Option<ObjectId>,
    ) -> Option<TableLayout> {
        let found = self.tables.get(table).filter(|found| found.scn <= self.scanned)?;
        let ddl = self.ddl.on(&found.references, found.scn);
        let is_own = object.is_none_or(|object| found.references.objects.contains(&object));
        if !is_own || ddl.last_change > Some(scn) {
            return None;
        }

        let later = &ddl.renames[ddl.renames.partition_point(|rename| rename.scn <= scn)..];
        let past = columns_before(later, &found.layout, &found.storage);
        Some(TableLayout { name: table.clone(), ..past_layout(&found.layout, &past)? })
    }
}

/// Returns the positions of a version's columns in the rows that precede `renames`.
fn positions(
    version: &LayoutVersion,
    found: &PositionLookup,
    renames: &[Rename],
    has_rules: bool,
) -> Option<ColumnPositions> {
    let past = columns_before(renames, &found.layout, &found.storage);
    if renames.is_empty() || has_columns_of(version, &past) {
        return ColumnPositions::new(&version.columns, &past);
    }

    // The version was read after the renames, so the rules may not know a hidden column's new name.
    let present = columns_before(&[], &found.layout, &found.storage);
    if has_rules || !has_columns_of(version, &present) {
        return None;
    }
    ColumnPositions::new(&version.columns, &present)
}

/// Returns true if `stored` has all of a version's column names, in the same order.
fn has_columns_of(version: &LayoutVersion, stored: &[PastColumn]) -> bool {
    let mut rest = stored.iter();
    version.columns.iter().all(|column| rest.any(|it| it.layout.name == column.name))
}
