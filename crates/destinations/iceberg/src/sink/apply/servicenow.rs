//! Derives a table's layout from the envelopes of the plain ServiceNow source, which describes no
//! tables. Each field becomes a string column, and `sys_id` is the key.

use std::sync::Arc;

use highwater_cdc::apply::Members;
use highwater_connector::{Column, LogRecord, TableDescription, TableIdentity};

use super::{Applier, Change};
use crate::sink::errors::{Result, bad_record};
use crate::sink::layout::Layout;

const ID: &str = "sys_id";

/// The schema of these tables, as in a ServiceNow trail.
pub(in crate::sink) const SCHEMA: &str = "public";

pub(in crate::sink) fn is_plain_record(record: &LogRecord) -> bool {
    record.headers.iter().any(|(name, _)| name == "snow.source.operation")
}

impl Applier {
    pub(super) fn layout_of_plain_row(&mut self, change: Change<'_>) -> Result<Arc<Layout>> {
        let envelope = &change.event.envelope;
        let image =
            envelope.after.or(envelope.before).ok_or_else(|| bad_record("it has no row"))?;
        let members = Members::of(image).map(|member| member.map(|(name, _)| name));
        let fields = members.collect::<Result<Vec<_>, _>>();
        let fields = fields.map_err(|invalid| bad_record(invalid.to_string()))?;
        if fields.iter().all(|name| name != ID) {
            return Err(bad_record("its row has no sys_id"));
        }

        let known = self.layouts.get(change.table);
        let has = |names: &[String], field: &str| names.iter().any(|name| name == field);
        if let Some(known) = known.filter(|it| fields.iter().all(|field| has(&it.names, field))) {
            return Ok(Arc::clone(known));
        }

        self.note_late_start(change);
        // A row can lack fields, and a delete has only its key, so no column is ever removed.
        self.lake.open(change.table, None)?;
        let stored = self.lake.mirrors.get(change.table).into_iter();
        let stored = stored.flat_map(|mirror| &mirror.checkpoint.mapping.columns);
        let mut names: Vec<_> = stored.map(|column| column.name.clone()).collect();
        for field in fields {
            if !has(&names, &field) {
                names.push(field.into_owned());
            }
        }

        let column = |name: String| {
            let key = name == ID;
            Column { name, key, nullable: !key, ..Column::default() }
        };
        let description = TableDescription {
            table: change.table.to_owned(),
            version: 0,
            from_position: String::new(),
            from_index: 0,
            columns: names.into_iter().map(column).collect(),
            identity: TableIdentity::default(),
            notes: None,
        };
        let layout = Arc::new(Layout::new(description, None, false));
        self.register(change, &layout)?;
        self.layouts.insert(change.table.to_owned(), Arc::clone(&layout));
        Ok(layout)
    }
}
