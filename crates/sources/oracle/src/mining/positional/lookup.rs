//! Reads the present positions of a table's columns from the data dictionary.
//!
//! LogMiner names columns by position (`COL 3`) in redo from before a table's last DDL. The
//! positions from this lookup turn those into names.

use super::later_ddl::TableReferences;
use crate::schema::LayoutVersion;
use crate::{Scn, Session, SessionError, TableLayout, TableStorage};

/// The number of attempts to read a table while statements change its columns.
const ATTEMPTS: usize = 3;

/// One table's columns and objects, as read from the data dictionary.
#[derive(Debug)]
pub(super) struct PositionLookup {
    pub(super) layout: TableLayout,
    pub(super) storage: TableStorage,
    /// The names and objects by which later DDL on this table is recognized.
    pub(super) references: TableReferences,
    /// An SCN after the lookup.
    pub(super) scn: Scn,
}

impl PositionLookup {
    /// Looks up a version's table, which may have been renamed since. Returns `None` if the table
    /// is gone, or if its columns have changed during every attempt.
    pub(super) fn read(
        session: &mut dyn Session,
        version: &LayoutVersion,
    ) -> Result<Option<Self>, SessionError> {
        let objects = session.table_objects()?;
        // The name may have passed to another table. Callers detect that with `references`.
        let named = objects.iter().map(|it| &it.table).find(|name| **name == version.table);
        let Some(name) = named.or_else(|| version.present_name(&objects)) else { return Ok(None) };
        let references = TableReferences {
            names: [version.table.clone(), name.clone()],
            objects: objects.iter().filter(|it| it.table == *name).map(|it| it.id).collect(),
        };

        // The positions refer to the layout by name, so no rename may run between the two queries.
        // Equal layouts before and after the query of the positions show that.
        let mut earlier = session.layout(name)?;
        for _ in 0..ATTEMPTS {
            let Some(storage) = session.storage(name)? else { return Ok(None) };
            let Some(layout) = session.layout(name)? else { return Ok(None) };
            if earlier.is_some_and(|earlier| earlier.columns == layout.columns) {
                return Ok(Some(Self { layout, storage, references, scn: session.current_scn()? }));
            }
            earlier = Some(layout);
        }
        Ok(None)
    }
}
