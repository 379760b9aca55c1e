//! Mines the *departed* tables: those that were renamed to an uncaptured name while no task ran.
//!
//! The dictionary no longer lists their objects as captured, but the redo before the rename still
//! has their rows. These rows are buffered as placeholders. Without them, the other changes of a
//! partly delivered transaction would get lower indexes, and count as delivered.

use super::unmined_names::name_of;
use crate::RedoRow;
use crate::engine::Stopped;
use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::engine::state::{Departures, Schema};
use crate::engine::stream::ChangeStream;
use crate::mining::objects::CapturedObjects;
use crate::schema::LastDdl;

impl Departures {
    /// Finds the departed tables at a start, and mines their objects under the former names.
    pub(in crate::engine) fn find(
        &mut self,
        stream: &mut ChangeStream<impl RecordOutput>,
        schema: &Schema,
    ) -> Result<(), Stopped> {
        let numbers = stream.objects().table_numbers();
        // The captured tables whose name no longer has the stored object number.
        let gone = schema.captured().filter_map(|it| Some((it.table.clone(), it.identity.object?)));
        let gone: Vec<_> =
            gone.filter(|(table, number_then)| numbers.get(table) != Some(number_then)).collect();
        if gone.is_empty() {
            return Ok(());
        }

        let mut objects = stream.query(|session| session.table_objects())?;
        objects.retain(|object| !stream.objects().holds(object.id));
        for (table, number) in gone {
            // A table whose number no longer exists was dropped.
            let Some(present) = name_of(&objects, &table, number) else { continue };
            let Some(layout) = stream.query(|session| session.layout(present))? else { continue };
            // A DDL that is too old to have an SCN is taken to be mined.
            let LastDdl::At(last_ddl) = stream.last_ddl(&layout)? else { continue };
            // The rename is no later than the last DDL, so mining has already passed it.
            if last_ddl <= stream.mined_to() {
                continue;
            }
            for object in objects.iter().filter(|it| it.table == *present) {
                stream.miner_mut().objects_mut().keep(object.id, table.clone());
                self.add(object.id, table.clone(), last_ddl);
            }
        }
        Ok(())
    }

    /// Ends a table's departure when `rename` gives it a captured name. The miner's next lookup of
    /// the dictionary then finds its objects under that name.
    pub(super) fn end(&mut self, objects: &mut CapturedObjects, rename: &RedoRow) {
        for (object, table) in self.take_table_of(rename.object) {
            objects.release(object, &table);
        }
    }

    /// Stops mining the departed objects once mining has passed the last DDL of all of them.
    pub(super) fn release_passed(
        &mut self,
        stream: &mut ChangeStream<impl RecordOutput>,
    ) -> Result<(), Stopped> {
        if !self.are_over(stream.mined_to()) {
            return Ok(());
        }
        let objects = stream.query(|session| session.table_objects())?;
        for (object, table) in self.take_all() {
            // An object that has its former name again is captured as usual.
            if !objects.iter().any(|it| it.id == object && it.table == table) {
                stream.miner_mut().objects_mut().release(object, &table);
            }
        }
        Ok(())
    }
}
