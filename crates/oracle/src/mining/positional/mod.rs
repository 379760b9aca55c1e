//! Decodes the redo that a table wrote before columns were added to it.
//!
//! LogMiner shows such a row as `"COL 2" = HEXTORAW('c102')`: the stored position and the stored
//! bytes. The dictionary has only the present positions, and equal column names do not prove that
//! they were the same. The proof is the table's DDL between the row and the dictionary query, so
//! the redo is first searched for it.
//!
//! - `later_ddl` judges those statements.
//! - `rewrite` gives a row the SQL that it would have had without them.
//! - `stored_value` reads Oracle's internal formats.

mod later_ddl;
mod rewrite;
mod stored_value;

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::LayoutVersion;
use crate::{ErrorClass, ObjectId, RedoRow, Scn, Session, SessionError, TableName};
use later_ddl::LaterDdl;
use rewrite::ColumnPositions;

/// One table's column positions and objects, as read from the data dictionary.
#[derive(Debug)]
struct PositionLookup {
    positions: ColumnPositions,
    objects: BTreeSet<ObjectId>,
    /// An SCN after the lookup.
    lookup_scn: Scn,
}

/// The column positions of the tables whose redo LogMiner could not decode.
#[derive(Debug, Default)]
pub(super) struct PositionalDecoder {
    tables: BTreeMap<TableName, PositionLookup>,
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
        let table = &version.table;
        if self.tried.contains(table) {
            return Ok(false);
        }

        let found = match lookup(session, version) {
            Err(error) if error.class != ErrorClass::Transient => {
                tracing::warn!(
                    "cannot read the stored positions of the columns of {table}: {error}"
                );
                None
            }
            found => found?,
        };
        self.tried.insert(table.clone());

        let Some(found) = found else { return Ok(false) };
        self.tables.insert(table.clone(), found);
        Ok(true)
    }

    /// Returns the SCN from which the redo must still be searched for DDL.
    pub(super) fn unscanned(&self) -> Option<Scn> {
        self.tables.values().any(|it| it.lookup_scn > self.scanned).then_some(self.scanned)
    }

    pub(super) fn scan(&mut self, ddl: &RedoRow) {
        self.ddl.add(ddl);
    }

    pub(super) const fn scanned(&mut self, until: Scn) {
        self.scanned = until;
    }

    /// Returns the SCN at which a step must end, because later rows need another lookup.
    pub(super) fn limit(&self, cursor: Scn) -> Scn {
        let ends = self.tables.values().map(|it| it.lookup_scn);
        ends.filter(|end| *end > cursor).min().unwrap_or(Scn::MAX)
    }

    /// Forgets the lookups and statements that no row from `cursor` on needs.
    pub(super) fn advance(&mut self, cursor: Scn) {
        self.tried.clear();
        self.tables.retain(|_, it| it.lookup_scn > cursor);
        if self.scanned < cursor {
            self.ddl = LaterDdl::default();
        }
    }

    /// Returns a row's SQL with names and literals, if all of them are proven.
    pub(super) fn decode(&self, table: &TableName, row: &RedoRow) -> Option<String> {
        let found = self.tables.get(table)?;
        let is_proven = row.at.scn < found.lookup_scn
            && found.lookup_scn <= self.scanned
            && found.objects.contains(&row.object)
            && self.ddl.only_adds_after(row.at.scn, table, &found.objects);
        if !is_proven {
            return None;
        }

        found.positions.rewrite(row.sql_redo.as_deref()?)
    }
}

fn lookup(
    session: &mut dyn Session,
    version: &LayoutVersion,
) -> Result<Option<PositionLookup>, SessionError> {
    let table = &version.table;
    let Some(storage) = session.storage(table)? else { return Ok(None) };
    let Some(present) = session.layout(table)? else { return Ok(None) };
    let objects = session.table_objects()?.into_iter().filter(|it| it.table == *table);

    Ok(Some(PositionLookup {
        positions: ColumnPositions::new(storage, present.columns, &version.columns),
        objects: objects.map(|it| it.id).collect(),
        lookup_scn: session.current_scn()?,
    }))
}
