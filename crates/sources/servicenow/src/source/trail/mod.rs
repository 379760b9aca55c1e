//! The source that writes the tables of an instance to one typed trail.
//!
//! `catalog` reads a table's definition, from which `fields` derives the columns. `poll` follows
//! the changes, deletes and future rows of each table, and `snapshot` reads whole tables with a
//! `scan`. Only one request runs at a time, and rows are written in the order in which they were
//! fetched, so no record follows a newer version of its row.
//!
//! A poll lists only IDs and versions, and `fetch` reads each new version by its key. `journal`
//! chooses the work notes and comments, and `deletes` finds out which deletes the instance records.
//!
//! `departures` deletes the rows that leave a table by a change of class. For that, `tracking` keeps
//! the IDs of the table's rows in an `id_set`. Its slow polls run beside the others.

mod catalog;
mod checks;
mod deletes;
mod departures;
mod fetch;
mod fields;
mod id_set;
mod journal;
mod offset;
mod output;
mod poll;
mod row_reader;
mod scan;
mod settings;
mod snapshot;
mod task;
mod tracking;
mod url;
mod versions;

use highwater_cdc::source::DatabaseConnector;
use highwater_connector::SourceConnector;

use crate::instances::Instances;

/// Creates the source that writes a typed trail. It shares the request limits in `instances`.
pub fn trail_source(instances: Instances) -> impl SourceConnector + 'static {
    DatabaseConnector::<task::Trail>::default()
        .completing(move |settings| settings.instances = instances.clone())
}
