//! Turns the events of a committed transaction into records.

use std::sync::Arc;

use highwater_cdc::debezium::Signal;
use highwater_cdc::source::Command;
use highwater_cdc::{Cell, Op};
use highwater_connector::remedy::DISCARDS;
use highwater_connector::{ConnectorError, ErrorKind, NO_CASCADE_HEADER, advice};
use highwater_database::mysql::reader::lossy;

use super::{Window, key_of, sort_key};
use crate::binlog::event::{Event, kind};
use crate::binlog::rows::{Action, Field, Rows, table_id};
use crate::binlog::table_map::MapHead;
use crate::binlog::transaction::Body;
use crate::error::{Result, code, connection, unreadable};
use crate::name::TableName;
use crate::offset::Start;
use crate::offset::resume::skip_to;
use crate::output::OpenTransaction;
use crate::schema::Layout;
use crate::source::Context;
use crate::tracking::{
    Captured, DirectStage, Job, Mapped, MappedRows, Reach, Tracker, note_merged,
};

/// The before and the after image of a row.
pub(super) type Images<'a> = [Option<&'a [Field<'a>]>; 2];

/// The state needed to turn the binlog events of one committed transaction into records.
pub(super) struct Delivery<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) tracker: &'a mut Tracker,
    pub(super) window: Option<&'a mut Window>,
    pub(super) open: &'a mut OpenTransaction,
    /// The captured tables in this transaction, each paired with the table id that its row events
    /// use.
    pub(super) maps: Vec<(u64, Arc<Mapped>)>,
}

impl Delivery<'_> {
    pub(super) async fn deliver(mut self, mut body: Body) -> Result<()> {
        if let Some(events) = body.events.take() {
            for (number, event) in events {
                self.deliver_event(&event, body.is_undone(number)).await?;
            }
            return Ok(());
        }

        // The transaction was too large to keep, so it is read again.
        let start = Start::File(body.start.clone(), None);
        let mut reread = Box::pin(self.tracker.catalog.endpoint.scan(&start)).await?;
        let mut number = 0;
        while number < body.count {
            let event = reread.next_event().await?;
            let event =
                event.ok_or_else(|| connection("the binary log ended inside a transaction"))?;
            if Body::is_numbered(&event) {
                self.deliver_event(&event, body.is_undone(number)).await?;
                number += 1;
            }
        }
        Ok(())
    }

    async fn deliver_event(&mut self, event: &Event, is_undone: bool) -> Result<()> {
        match (event.kind, Action::of(event.kind)) {
            // A rollback does not undo a statement on a table without transactions.
            (kind::QUERY | kind::COMPRESSED_QUERY | kind::LOAD_QUERY, _) => {
                Box::pin(self.tracker.statement(self.cx, self.open, event)).await?;
            }
            _ if is_undone => {}
            (_, Some(action)) => self.deliver_rows(event, action)?,
            (kind::TABLE_MAP, _) => {
                let head =
                    MapHead::read(&event.body).map_err(|why| unreadable(&self.open.start, why))?;
                self.maps.retain(|(id, _)| *id != head.id);
                let mapped = self.tracker.map(self.cx, self.open, &head, event).await?;
                self.maps.extend(mapped.map(|mapped| (head.id, mapped)));
            }
            (kind::ROWS_QUERY | kind::ANNOTATE_ROWS, _) => {
                // In MySQL's event, a length byte precedes the text.
                let text = event.body.get(usize::from(event.kind == kind::ROWS_QUERY)..);
                self.open.query = text.filter(|_| self.cx.settings.has_queries).map(lossy);
            }
            (other, _) => return Err(unknown_event(self.open, other)),
        }

        if self.cx.is_full() {
            self.open.send(self.cx).await?;
        }
        Ok(())
    }

    fn deliver_rows(&mut self, event: &Event, action: Action) -> Result<()> {
        let location = self.open.start.clone();
        let malformed = |why| unreadable(&location, why);
        let id = table_id(event).map_err(malformed)?;
        let Some((_, mapped)) = self.maps.iter().find(|(number, _)| *number == id) else {
            return Ok(());
        };

        let mapped = Arc::clone(mapped);
        let layout = match &mapped.rows {
            MappedRows::Decoded(layout) => layout,
            MappedRows::Ignored => return Ok(()),
            MappedRows::Unnamed(obstacle) => {
                return self.tracker.handle_undecodable_rows(
                    self.cx,
                    self.open,
                    event,
                    &mapped.name,
                    *obstacle,
                );
            }
        };
        let reach = self.cx.jobs.job(&mapped.name).map(|job| job.cursor.reach.clone());
        let is_signal =
            action == Action::Insert && self.cx.settings.filter.is_signal_table(&mapped.name);
        let rows = Rows::read(event, action).map_err(malformed)?;
        let mut reader = rows.images();
        let mut images = [Vec::new(), Vec::new()];
        let mut row = 0;
        while !reader.is_empty() {
            rows.next(&layout.storage, &mut reader, &mut images).map_err(malformed)?;
            let is_row = |image: &&[Field<'_>]| !image.is_empty() && !layout.is_history(image);
            let mut change = images.each_ref().map(|image| Some(&image[..]).filter(is_row));
            // `logged` keeps both images. `change` loses those that a first snapshot has yet to read.
            let logged = change;
            if let Some(reach) = &reach {
                self.note_snapshot_change(&mapped.name, layout, change);
                change = change.map(|image| image.filter(|image| is_reached(reach, layout, image)));
                self.note_direct_copy_change(&mapped.name, layout, change);
            }

            let first_record = self.cx.output.records.len();
            self.deliver_row(&mapped, layout, change, event, row)?;
            let is_delivered =
                logged.map(|image| image.is_some()) == change.map(|image| image.is_some());
            if !is_delivered {
                note_merged(self.cx, &mapped.name);
            }

            if !mapped.cascades.is_empty() {
                // The header tells consumers not to repeat the foreign key actions for this change.
                if !rows.checks_foreign_keys || !is_delivered {
                    let header = (NO_CASCADE_HEADER, "1".into());
                    let records = self.cx.output.records[first_record..].iter_mut();
                    records
                        .filter(|record| record.hw.is_some())
                        .for_each(|record| record.headers.push(header.clone()));
                }

                if rows.checks_foreign_keys && !self.cx.shared().is_per_table {
                    self.note_cascades(&mapped.cascades, layout, logged);
                    if !self.cx.jobs.is_idle() {
                        self.cascade_during_snapshots(
                            &mapped.name,
                            &mapped.cascades,
                            layout,
                            logged,
                            is_delivered,
                        );
                    }
                }
            }

            if is_signal {
                let [_, inserted] = &images;
                self.signal(layout, inserted);
            }
            row += 1;
        }
        Ok(())
    }

    /// Executes the signal, such as a snapshot request, that a row of the signal table contains.
    fn signal(&mut self, layout: &Layout, row: &[Field<'_>]) {
        let text = |index| match row.get(index).map(|field| layout.owned(index, field)) {
            Some(Field::Text(text)) => text,
            _ => String::new(),
        };
        let signal = Signal::of_row(&text(0), &text(1), &text(2));
        let command = Command::of_signal(signal, self.cx.shared(), &Captured(self.cx));
        self.cx.jobs.apply(command);
    }

    /// Adds a change to the window of the chunk that is being read. Arranges for another snapshot if the
    /// change hides a row from the running one.
    fn note_snapshot_change(&mut self, name: &TableName, layout: &Layout, change: Images<'_>) {
        self.tracker.unchanged.remove(name);
        if let Some(window) = self.window.as_mut().filter(|window| window.table == *name) {
            window.add(layout, change);
        }

        // A row that moves out of the unread keys is never read, and a minimal image does not replace it.
        let [Some(before), Some(after)] = change else { return };
        if self.cx.jobs.job(name).is_some_and(|job| job.cursor.reach != Reach::Nothing)
            && after.contains(&Field::Absent)
            && key_of(layout, before) != key_of(layout, after)
        {
            let reason = "a key changed during the last snapshot, and its row was not logged whole";
            if self.cx.jobs.fail_baseline(name, reason) {
                return;
            }
            // The job is appended, so that a table whose keys keep changing still completes a snapshot.
            self.cx.jobs.change_table(name, |table| {
                let condition = table.jobs.front().and_then(|job| job.condition.clone());
                let job = Job { reason: Some(reason.to_owned()), condition, ..Job::default() };
                table.jobs.extend((table.jobs.len() == 1).then_some(job));
            });
        }
    }

    /// Notes a delivered change, which the sinks of a direct copy apply after all of its rows.
    fn note_direct_copy_change(&mut self, name: &TableName, layout: &Layout, change: Images<'_>) {
        if matches!(change, [None, None]) {
            return;
        }

        let stage = self.cx.jobs.job(name).and_then(|job| job.cursor.direct);
        if stage == Some(DirectStage::Offered) {
            self.cx.jobs.change_job(name, |job| job.cursor.direct = Some(DirectStage::Changed));
        }

        if let (Some(watch), [Some(before), Some(after)]) = (&mut self.tracker.direct, change) {
            let keeps_key = || key_of(layout, before) == key_of(layout, after);
            watch.note_update(name, || !after.contains(&Field::Absent) && keeps_key());
        }
    }

    #[inline]
    fn deliver_row(
        &mut self,
        mapped: &Mapped,
        layout: &Layout,
        [before, after]: Images<'_>,
        event: &Event,
        row: u64,
    ) -> Result<()> {
        let skipped = self.cx.shared().skipped;
        let is_skipped = match (before, after) {
            (None, None) => true,
            (None, Some(_)) => skipped.insert,
            (Some(_), Some(_)) => skipped.update,
            (Some(_), None) => skipped.delete,
        };
        if is_skipped {
            return Ok(());
        }

        let table = if let Some(table) = mapped.table.get() {
            table
        } else {
            let Self { cx, tracker, open, .. } = self;
            let table =
                tracker.table_for_rows(cx, open, event, &mapped.name, &layout.definition)?;
            mapped.table.get_or_init(|| table)
        };
        let op = match (before, after) {
            (Some(old), Some(new)) => Op::Update {
                before: Some(table.image(layout, old, Cell::Absent)),
                after: table.image(layout, new, Cell::Unchanged),
                key_changed: table
                    .schema
                    .key_columns()
                    .any(|(index, _)| old[index] != new[index] && old[index] != Field::Absent),
            },
            (Some(old), None) => Op::Delete(table.image(layout, old, Cell::Absent)),
            (None, new) => {
                Op::Create(table.image(layout, new.unwrap_or_default(), Cell::Unavailable))
            }
        };
        if self.cx.shared().options.skips_unchanged && op.changes_nothing(&table.schema) {
            return Ok(());
        }
        self.open.emit(self.cx, table, op, event, row)
    }
}

/// Returns true if changes to this row must be delivered. Returns false if the row's key is beyond
/// `reach`, which means that the first snapshot will read the row later.
fn is_reached(reach: &Reach, layout: &Layout, row: &[Field<'_>]) -> bool {
    match reach {
        Reach::Nothing => false,
        Reach::All => true,
        Reach::UpTo(last) => key_of(layout, row).is_none_or(|key| {
            sort_key(&layout.definition, &key) <= sort_key(&layout.definition, last)
        }),
    }
}

fn unknown_event(open: &OpenTransaction, kind: u8) -> ConnectorError {
    let what = match kind {
        kind::INCIDENT => "an incident: the server failed to log some changes".to_owned(),
        _ => format!("an event of the unknown type {kind}, which may hold rows"),
    };
    ConnectorError::stop(
        code::UNREADABLE,
        ErrorKind::Data,
        format!("the transaction at {} has {what}", open.start),
        advice!(
            "skip the transaction, and then request a snapshot of the tables that it changed, {DISCARDS}: {}",
            skip_to(&open.end)
        ),
    )
}
