//! Tests of the parts that query the database or write records, against a fake database.

mod defaults;

mod queries;
mod rename_warnings;
mod reselector;
mod snapshots;

use std::sync::Arc;

use super::Stopped;
use super::output::Closed;
use super::queries::Queries;
use crate::mining::fake::Fake;
use crate::mining::ora;
use crate::schema::{LayoutVersion, Layouts, sample};
use crate::{Change, ColumnLayout, ColumnValue, Image, Session, SessionError, TableRow, Verb};

impl Queries for Fake {
    fn query<T>(
        &mut self,
        mut query: impl FnMut(&mut dyn Session) -> Result<T, SessionError>,
    ) -> Result<T, Stopped> {
        query(self).map_err(|error| ora::stop(&error).into())
    }

    fn check_running(&mut self) -> Result<(), Closed> {
        Ok(())
    }
}

/// Returns version 1 of `HR.T`, with `column` after its key `ID`.
fn layouts_with(column: ColumnLayout) -> Layouts {
    let version =
        LayoutVersion { columns: vec![sample::column("ID"), column], ..sample::version(1, 1) };
    let mut layouts = sample::layouts();
    layouts.restore([version], &sample::cursor(1, None));
    layouts
}

/// Returns a database in which every read finds one row with one value.
fn database_with(value: &str) -> Fake {
    let values = vec![ColumnValue::Text(value.to_owned())];
    let mut database = Fake::new(1);
    database.table = Ok(vec![TableRow { values, row_id: String::new(), frontier: Vec::new() }]);
    database
}

/// Returns an update of `HR.T` whose SQL ends with `clauses`.
pub(super) fn update(clauses: &str) -> Change {
    Change {
        at: sample::point(1, 150, 2),
        verb: Verb::Update,
        table: Arc::new(sample::table()),
        table_version: 1,
        row_id: "AAAR9zAAHAAAACrAAB".into(),
        image: Image::Statement,
        sql: format!(r#"update "HR"."T" set {clauses};"#).into(),
        lobs: Vec::new(),
    }
}
