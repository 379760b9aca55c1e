//! Updates a table's definition when a DDL statement on the table is read from the redo.

use std::sync::Arc;

use super::column_edit::ColumnEdit;
use super::ddl_class::{DdlClass, WrittenName, classify, table_named};
use super::declared_type::{contradicts, declared_types};
use super::identity::{Identity, Predecessor};
use super::key::Key;
use super::start::Skipped;
use super::versions::{LayoutVersion, Layouts, TableVersions};
use crate::{OracleError, RedoPoint, TableLayout, TableName};

/// Maximum time by which `LAST_DDL_TIME` may follow a DDL row's time, in microseconds. A row's time
/// is derived from its SCN, which the database maps to time in steps of several seconds.
pub(crate) const TIME_SLACK_US: i64 = 10_000_000;

/// A DDL statement on a captured table, as read from the redo.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ddl<'a> {
    /// Position of the DDL row.
    pub at: RedoPoint,
    /// Time of the row, in microseconds since 1970, by the same clock as `LAST_DDL_TIME`.
    pub time_us: i64,
    /// The affected table, which the statement need not name.
    pub table: &'a TableName,
    /// The statement's classification.
    pub class: &'a DdlClass,
    /// The statement's text.
    pub sql: &'a str,
}

/// The effect of a DDL, which determines what is published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The statement changed neither the table's rows nor its layout. Only an operational event is
    /// published.
    Seen,
    /// The DDL statement left the table's definition unchanged, but a DDL record is still
    /// published.
    Kept,
    /// The table was truncated. A truncate record is published.
    Truncated,
    /// The table has a new layout version. A DDL record is published.
    Next {
        /// The new layout version.
        version: Arc<LayoutVersion>,
        /// Whether the version's description must still be stored before its first row. False if
        /// the DDL statement was already applied and is being mined again.
        is_new: bool,
    },
    /// The table was dropped or renamed, so its old name no longer exists. A DDL record is
    /// published.
    Forgotten {
        /// The table's new name, if it was renamed. If the new name is captured, the caller must
        /// apply the statement again for that name, as [`DdlClass::Create`].
        renamed_to: Option<TableName>,
    },
}

impl Effect {
    /// Returns true if a record is published for the statement. This depends only on the statement,
    /// so reading it again yields the same records.
    pub(crate) const fn is_record(&self) -> bool {
        !matches!(self, Self::Seen)
    }
}

impl WrittenName {
    /// Completes a table name from a DDL statement. The PDB is taken from `table`. The owner is
    /// also taken from `table` if the statement omits it.
    pub fn beside(&self, table: &TableName) -> TableName {
        TableName {
            pdb: table.pdb.clone(),
            owner: self.owner.clone().unwrap_or_else(|| table.owner.clone()),
            table: self.name.clone(),
        }
    }
}

/// The change that a DDL requires in a table's versions.
#[derive(Clone, PartialEq, Eq, Debug)]
enum VersionDecision {
    Nothing,
    Forget,
    Known(Arc<LayoutVersion>),
    Next { is_exact: bool },
}

impl Layouts {
    /// Applies a DDL. `layout` is the table's current layout in the dictionary, or `None` if the
    /// table is gone. It is used only if [`DdlClass::reads_layout`] is true.
    ///
    /// # Errors
    /// Fails with CDC-3001 if the table no longer has a key.
    pub fn apply(
        &mut self,
        ddl: &Ddl<'_>,
        layout: Option<TableLayout>,
    ) -> Result<Effect, OracleError> {
        match ddl.class {
            DdlClass::NoChange => return Ok(Effect::Seen),
            DdlClass::Truncate => return Ok(Effect::Truncated),
            DdlClass::Partition => return Ok(Effect::Kept),
            DdlClass::Drop => {
                self.renamed.remove(ddl.table);
                return Ok(self.forget(ddl.table, None));
            }
            DdlClass::Rename { to } => {
                let to = to.beside(ddl.table);
                self.note_rename(ddl.table, &to);
                return Ok(self.forget(ddl.table, Some(to)));
            }
            DdlClass::Create
            | DdlClass::Columns
            | DdlClass::Constraints
            | DdlClass::Logging
            | DdlClass::Index { .. }
            | DdlClass::Unknown => {}
        }

        let layout = layout.map(|layout| self.keyed(layout)).transpose()?;
        let has_missed = self.may_have_missed(ddl.table);
        let is_followed = *ddl.class != DdlClass::Create && self.follows_names(ddl.table);
        let versions = self.tables.entry(ddl.table.clone()).or_default();
        let renamed = self.renamed.remove(ddl.table);
        let edit = ColumnEdit::read(ddl.sql);
        let declared = declared_types(ddl.sql);
        let has_later_type =
            layout.as_ref().is_some_and(|(layout, _)| contradicts(&declared, &layout.columns));
        // These need a new version even if the dictionary's layout equals the current one.
        let needs_new_version = renamed.is_some()
            || has_later_type
            || has_missed
            || changes_identity(versions, ddl, &edit)
            || versions.current().is_some_and(|current| self.objects.has_later_rename(current));
        match (decide(versions, ddl, layout.as_ref(), needs_new_version), layout) {
            (VersionDecision::Next { is_exact }, Some((layout, key))) => {
                let last_ddl_us = layout.last_ddl_us.saturating_add(TIME_SLACK_US);
                let mut version = next(versions, ddl, layout, key, is_exact);
                let before = predecessor(versions, ddl, renamed.as_deref());
                version.identify(before, &edit, &self.is_excluded);

                version.identity.later_types_us = match before {
                    _ if has_later_type => Some(last_ddl_us),
                    Predecessor::Same(old) if version.has_undeclared_conversion(old, &declared) => {
                        Some(last_ddl_us)
                    }
                    Predecessor::Same(old) => {
                        old.identity.later_types_us.filter(|until| *until >= ddl.time_us)
                    }
                    Predecessor::None | Predecessor::Other(_) => None,
                };

                // Unmined statements may have renamed hidden columns, so hide every candidate.
                let is_doubtful = versions.may_have_skipped || has_missed;
                if let Some(current) = versions.current().filter(|_| is_doubtful) {
                    let has_skipped =
                        self.skipped != Skipped::Nothing && !versions.was_only_waiting;
                    version.distrust_names(current, has_skipped || has_missed, &self.is_excluded);
                }
                if let Some(current) =
                    versions.current().filter(|_| is_followed && renamed.is_none())
                {
                    version.trust_key(current, &self.is_excluded);
                }
                if let Some(replaced) = versions.all().last().filter(|_| renamed.is_some()) {
                    version.replace(replaced, &self.is_excluded);
                }
                Ok(Effect::Next { version: self.push(version), is_new: true })
            }
            (VersionDecision::Known(version), _) => {
                versions.set_current(Some(Arc::clone(&version)));
                Ok(Effect::Next { version, is_new: false })
            }
            (VersionDecision::Nothing, _) => {
                versions.confirm();
                Ok(Effect::Kept)
            }
            (VersionDecision::Forget | VersionDecision::Next { .. }, _) => {
                // The dictionary lacks this name, so a later statement may rename the table again.
                self.renamed.extend(renamed.map(|last| (ddl.table.clone(), last)));
                Ok(self.forget(ddl.table, None))
            }
        }
    }

    /// Records a table rename, so that the table keeps its ids and its excluded or masked columns
    /// under the new name. The old name need not be captured.
    pub(crate) fn note_rename(&mut self, from: &TableName, to: &TableName) {
        let last = self.renamed.remove(from).or_else(|| self.current(from).cloned());
        // A table in the recycle bin is dropped.
        self.renamed.extend(last.filter(|_| !to.is_recycled()).map(|last| (to.clone(), last)));
    }

    /// Returns a layout together with the record key that the configured `KeyRules` choose for it.
    pub(crate) fn keyed(&self, layout: TableLayout) -> Result<(TableLayout, Key), OracleError> {
        let key = self.rules.choose(&layout, |column| self.is_excluded(&layout.name, column))?;
        Ok((layout, key))
    }

    /// Clears a table's current version. Changes that are already buffered keep their versions.
    fn forget(&mut self, table: &TableName, renamed_to: Option<TableName>) -> Effect {
        if let Some(versions) = self.tables.get_mut(table) {
            versions.set_current(None);
        }
        Effect::Forgotten { renamed_to }
    }
}

/// Returns true if the statement drops or renames a column, or creates a new table under an
/// existing name.
///
/// The layout in the dictionary may still look unchanged, because later DDL may have reused the
/// name.
fn changes_identity(versions: &TableVersions, ddl: &Ddl<'_>, edit: &ColumnEdit) -> bool {
    versions.current().is_some_and(|current| match ddl.class {
        DdlClass::Create => current.from < ddl.at.scn,
        _ => current.columns.iter().any(|column| edit.frees(&column.name)),
    })
}

/// Returns the earlier layout version from which the version created by `ddl` inherits its ids and
/// hidden columns.
///
/// If the table was just renamed, `renamed` is its last version under the old name.
fn predecessor<'a>(
    versions: &'a TableVersions,
    ddl: &Ddl<'_>,
    renamed: Option<&'a LayoutVersion>,
) -> Predecessor<'a> {
    // A table may have changed unseen under a name that is not captured.
    let is_direct = |before: &LayoutVersion| {
        matches!(classify(ddl.sql), DdlClass::Rename { .. })
            && table_named(ddl.sql).is_some_and(|named| named.name == before.table.table)
    };
    match (renamed, versions.current()) {
        (Some(before), _) if is_direct(before) => Predecessor::Same(before),
        (Some(before), _) => Predecessor::Other(before),
        (None, Some(current)) if *ddl.class != DdlClass::Create || current.from >= ddl.at.scn => {
            Predecessor::Same(current)
        }
        (None, _) => {
            versions.all().last().map_or(Predecessor::None, |last| Predecessor::Other(last))
        }
    }
}

fn decide(
    versions: &TableVersions,
    ddl: &Ddl<'_>,
    layout: Option<&(TableLayout, Key)>,
    changes_identity: bool,
) -> VersionDecision {
    if let Some(version) = versions.begun_by(ddl.at) {
        return VersionDecision::Known(Arc::clone(version));
    }
    let Some((layout, key)) = layout else { return VersionDecision::Forget };
    // The dictionary already shows a later DDL, so its layout may not be this statement's result.
    let is_ahead = layout.last_ddl_us > ddl.time_us.saturating_add(TIME_SLACK_US);
    match versions.current() {
        Some(current)
            if !changes_identity && current.fits(layout, key) && (current.is_exact || is_ahead) =>
        {
            VersionDecision::Nothing
        }
        _ => VersionDecision::Next { is_exact: !is_ahead },
    }
}

fn next(
    versions: &TableVersions,
    ddl: &Ddl<'_>,
    layout: TableLayout,
    key: Key,
    is_exact: bool,
) -> LayoutVersion {
    LayoutVersion {
        table: layout.name,
        number: versions.next_number(),
        from: ddl.at.scn,
        ddl: Some(ddl.at),
        is_exact,
        columns: layout.columns,
        key,
        logging: layout.logging,
        identity: Identity::default(),
    }
}

#[cfg(test)]
mod tests;
