//! Puts the constant default of a new column into its `ddl` record.
//!
//! The catalog may be newer than the record. That is harmless: a column number keeps its missing value
//! until a rewrite removes it, and the next catalog check compares the value again.

use bytes::Bytes;
use highwater_cdc::defaults;
use highwater_cdc::schema::{Resolved, SchemaAction};
use highwater_cdc::{Op, SnapshotMark};
use highwater_connector::{ConnectorError, SourceItem};

use super::delivery::{Delivery, SnapshotStamp};
use super::now_us;
use crate::offset::lsn::Lsn;
use crate::schema::identity::column_id;
use crate::schema::relation::MissingValue;
use crate::schema::table_schema::Table;
use crate::settings::{ChangeHandling, Settings};
use crate::tracking::compare::Survey;
use crate::tracking::defaults::AnnouncedDefault;

impl Settings {
    /// Returns true if `ddl` records carry defaults. They replace only a snapshot that would have run.
    pub(crate) fn announces_defaults(&self) -> bool {
        self.applies_defaults && self.on_table_change == ChangeHandling::Snapshot
    }
}

impl Delivery {
    /// Returns the header for the `ddl` record of a schema change at the LSN `at`, if it adds columns
    /// with missing values. The caller must write that record with the header.
    pub(crate) fn announce_defaults(
        &mut self,
        oid: u32,
        resolved: &Resolved,
        table: &Table,
        values: &[MissingValue],
        at: Lsn,
    ) -> Option<(&'static str, Bytes)> {
        let before = resolved.before.as_ref()?;
        let after = &resolved.description;
        // Readers merge partitions, and each partition has missing values of its own.
        let is_plain = [before, after].iter().all(|it| it.identity.parents.is_empty());
        // A column that has vanished without proof may be the one that looks new.
        let is_doubtful = |it: &SchemaAction| matches!(it, SchemaAction::ColumnRemoved { .. });
        // An earlier run may have written the record without the header.
        let is_usable = resolved.fresh
            && is_plain
            && before.identity.id == after.identity.id
            && !resolved.change.as_ref()?.actions.iter().any(is_doubtful)
            && table.local_money.is_empty()
            && self.tracker.has_passed_first_snapshot(&table.name, at);

        let mut added = Vec::new();
        for value in values {
            if !is_usable || !self.tracker.is_new_column(oid, value.number) {
                continue;
            }

            let id = Some(column_id(oid, value.number));
            let index =
                after.columns.iter().position(|it| it.id == id && it.type_id == value.type_id);
            let column = index.and_then(|index| table.schema.columns().get(index));
            if let Some(column) = column
                && before.columns.iter().all(|old| old.id != id)
            {
                added.push((column, value));
            }
        }

        let delivered = added.iter().filter(|(column, _)| !column.is_excluded);
        let texts: Vec<_> =
            delivered.map(|(column, value)| (&*column.name, &*value.text)).collect();
        let output = &mut self.output;
        let header = defaults::encode(&mut output.shared, &output.settings, &table.schema, &texts)?;

        for (column, value) in added {
            let announced =
                AnnouncedDefault { value: value.clone(), is_excluded: column.is_excluded };
            self.tracker.defaults.insert((oid, value.number), announced);
        }

        if texts.is_empty() { None } else { Some((defaults::HEADER, header)) }
    }

    /// Appends a gap record for each table whose default takes the place of a snapshot. Call it after the
    /// catalog check has queued its snapshots, and before its state is written.
    ///
    /// # Errors
    /// When a record cannot be built.
    pub(crate) fn confirm_defaults(
        &mut self,
        survey: &Survey,
        at: Lsn,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        for (name, columns) in self.tracker.take_defaults(survey) {
            let needs_no_snapshot =
                survey.readers_apply_defaults && self.tracker.jobs.job(&name).is_none();
            if !needs_no_snapshot {
                continue;
            }
            let Some(description) = self.newest(&name) else { continue };

            let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
            let what = &defaults::gap_text(&description.table, &names);
            let table = self.output.bare_table(&description)?;
            let op = Op::Gap { code: defaults::CODE, what };
            self.mark(&table, op, &SnapshotStamp::new(at, now_us(), SnapshotMark::True), items)?;

            if let Some(SourceItem::Record(gap)) = items.last_mut() {
                let published = &self.output.published_ids;
                let ids = columns.iter().map(|column| published.published_id(&column.id)).collect();
                gap.headers.push((defaults::HEADER, defaults::GapHeader::encode(ids)));
            }
            self.must_store = true;
        }
        Ok(())
    }
}
