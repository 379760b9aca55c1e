//! Keeps a table's description current, and writes its changes.

use std::fmt;
use std::sync::Arc;

use highwater_cdc::decode::JournalField;
use highwater_cdc::schema::Dialect;
use highwater_cdc::source::{CatalogTable, Context, Described, Job, NoRow, SourceRow};
use highwater_cdc::task::now_us;
use highwater_cdc::{Cell, FieldWriter, Op, Origin, SourceFields};
use highwater_connector::{Finding, TableIdentity};
use tokio::time::Instant;

use super::catalog::{Observed, UPDATED, names_in};
use super::checks;
use super::fields::{self, Field, ID, Image};
use super::journal::{self, ChosenRow, Journal};
use super::offset::TableState;
use super::poll::Polled;
use super::settings::SCHEMA;
use super::task::{Result, Trail};
use crate::clock::Second;
use crate::counters;
use crate::keys::MAX_RESPONSE_BYTES;
use crate::row::Row;
use crate::source::table::MOD_COUNT;
use crate::source::warnings::of_finding;

/// The kind of the warning about values that access rules hide.
pub(super) const MISSING_FIELD: &str = "missing field";

/// The source-specific part of the envelope, which has no fields.
#[derive(Clone, Copy)]
pub(super) struct TableApi;

impl SourceFields for TableApi {
    fn write(&self, _: &mut impl FieldWriter) {}
}

impl fmt::Display for TableApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the instance")
    }
}

/// Replaces a table's warnings of one kind.
pub(super) fn warn(
    context: &mut Context<Trail>,
    kind: &'static str,
    table: &str,
    findings: impl IntoIterator<Item = Finding>,
) {
    context.warnings.put(kind, table, findings.into_iter().map(|it| of_finding(&it)));
}

/// Returns the delivered, active fields that some of the rows lack.
fn missing_fields(polled: &Polled, rows: &[Row]) -> Result<Vec<String>> {
    let columns = polled.schema()?.columns().iter().filter(|column| !column.is_excluded);
    let active = columns.map(|column| &column.name).filter(|it| !polled.inactive.contains_key(*it));
    Ok(active.filter(|it| rows.iter().any(|row| !row.0.contains_key(*it))).cloned().collect())
}

impl Trail {
    /// Returns a position after that of every earlier record.
    pub(super) fn next_position(&mut self) -> String {
        self.sequence += 1;
        format!("{:010}/{:012}", self.context.offset.run, self.sequence)
    }

    pub(super) fn is_of_this_run(&self, position: &str) -> bool {
        position.split_once('/').is_some_and(|(run, _)| run.parse() == Ok(self.context.offset.run))
    }

    /// Writes one change as a transaction of its own.
    pub(super) fn write<R: SourceRow>(
        &mut self,
        polled: &Polled,
        op: Op<'_, R>,
        time: Option<Second>,
    ) -> Result<()> {
        let position = self.next_position();
        let offset = self.context.position();
        let origin = Origin {
            lane: Some("main"),
            position: &position,
            count: Some(1),
            time_us: time.map_or_else(now_us, |second| second.millis() * 1_000),
            ..Origin::default()
        };
        self.context.output.change(polled.schema()?, op, origin, TableApi, |_| Arc::clone(&offset))
    }

    /// Writes the current version of a row. The API does not show its earlier one.
    pub(super) fn write_row(
        &mut self,
        polled: &Polled,
        chosen: &ChosenRow,
        time: Option<Second>,
    ) -> Result<()> {
        // A row is new if it was never modified, or if the table is polled by the time of creation.
        let is_new = chosen.row.text(MOD_COUNT) == Some("0") || polled.table.time_column != UPDATED;
        self.write_version(polled, chosen, is_new, time)
    }

    /// Writes a row as an insert if it `is_new`, and otherwise as an update.
    pub(super) fn write_version(
        &mut self,
        polled: &Polled,
        chosen: &ChosenRow,
        is_new: bool,
        time: Option<Second>,
    ) -> Result<()> {
        let after = polled.image(&chosen.row);
        let from = self.context.output.records.len();
        let skipped = self.context.shared().skipped;
        match is_new {
            true if !skipped.insert => self.write(polled, Op::Create(after), time),
            false if !skipped.update => {
                self.write(polled, Op::Update { before: None, after, key_changed: false }, time)
            }
            _ => Ok(()),
        }?;

        self.add_journal_header(chosen, from);
        Ok(())
    }

    /// Writes the delete of a row. The record has only the row's ID.
    pub(super) fn write_delete(
        &mut self,
        polled: &mut Polled,
        id: &str,
        time: Second,
    ) -> Result<()> {
        polled.versions.0.remove(id);
        let row = &Row([(ID.to_owned(), id.into())].into_iter().collect());
        let before = Image { missing: Cell::Absent, ..polled.image(row) };
        self.write(polled, Op::Delete(before), Some(time))?;
        self.untrack(&polled.name, id);
        Ok(())
    }

    /// Adds a header with a journal entry's field to its records, which begin at the index `from`.
    pub(super) fn add_journal_header(&mut self, chosen: &ChosenRow, from: usize) {
        let Some(field) = &chosen.field else { return };
        for record in &mut self.context.output.records[from..] {
            record.headers.push((JournalField::HEADER, field.to_string().into()));
        }
    }

    /// Returns the rows that may be delivered.
    pub(super) async fn choose(
        &mut self,
        polled: &Polled,
        rows: Vec<Row>,
    ) -> Result<Vec<ChosenRow>> {
        let settings = Arc::clone(&self.context.settings);
        let client = Arc::clone(&self.client);
        let choice = journal::choose(polled.journal.as_ref(), &client, &settings, rows);
        self.request(&polled.name.table, choice).await
    }

    /// Writes the gap record of a row that was skipped (rule R5).
    pub(super) fn write_gap(&mut self, polled: &Polled) -> Result<()> {
        let what = &format!(
            "a row of {} was skipped: it exceeds {MAX_RESPONSE_BYTES}, or has no valid ID or timestamp",
            polled.name.table
        );
        self.write::<NoRow>(polled, Op::Gap { code: "SNOW_BAD_ROW", what }, None)
    }

    /// Prepares to write `rows`: reads the table's definition again if they do not fit its fields, and
    /// notes their classes and IDs.
    pub(super) async fn prepare_for(&mut self, polled: &mut Polled, rows: &[Row]) -> Result<()> {
        let mut left_out = polled.omitted.clone();
        left_out.retain(|name| polled.fields.iter().all(|field| field.name != *name));
        // A row fits if each of its cells is either valid for a known field or omitted by type.
        let fits = |row: &Row| {
            let cells = polled.fields.iter().filter_map(|it| Some((it, row.0.get(&it.name)?)));
            let omitted = left_out.iter().filter(|name| row.0.contains_key(*name)).count();
            cells.filter(|(field, cell)| field.value(cell).is_ok()).count() + omitted == row.0.len()
        };
        // A field that rows begin to lack may have become inactive.
        let is_known =
            missing_fields(polled, rows)?.iter().all(|name| polled.lacking.contains(name));
        if !is_known || !rows.iter().all(fits) {
            self.refresh(polled, rows).await?;
        }
        self.note_classes(polled, rows);
        self.track(&polled.name, rows).await?;

        let lacking = missing_fields(polled, rows)?;
        polled.lacking.extend(lacking.iter().cloned());
        if let [first, others @ ..] = &lacking[..] {
            let finding = checks::missing_field(&polled.name.table, first, others.len());
            warn(&mut self.context, MISSING_FIELD, &polled.name.table, [finding]);
        }
        Ok(())
    }

    /// Reads the table's definition, and describes it. `rows` are about to be written.
    pub(super) async fn refresh(&mut self, polled: &mut Polled, rows: &[Row]) -> Result<()> {
        let settings = Arc::clone(&self.context.settings);
        let client = Arc::clone(&self.client);
        let table = polled.name.table.clone();
        let read = Observed::read_again(&client, &settings, &table, &polled.fields);
        let mut observed = self.request(&table, read).await?;
        observed.shown.extend(names_in(rows));
        observed.once_omitted.clone_from(&polled.omitted);
        if let Some(state) = self.context.state.tables().get(&polled.name) {
            observed.once_passwords.clone_from(&state.passwords);
        }
        warn(&mut self.context, "definition", &table, checks::of_definition(&observed, &settings));
        let hidden = checks::hidden_fields(&observed, &settings).len();
        client.counters.by("alias", &table).set(counters::HIDDEN_COLUMNS, hidden);

        self.note_unread_fields(polled, &observed);
        self.follow_base(polled, &observed).await?;
        if table == journal::TABLE {
            self.refresh_journal(polled).await?;
        }

        polled.definition_due = Instant::now() + settings.dictionary_interval;
        // A table without rows may not show which timestamps it has.
        if observed.table.time_column != polled.table.time_column && !observed.sample.is_empty() {
            self.change_time_column(polled, &observed.table.time_column);
        }

        let fields = observed.fields(&polled.fields, &settings);
        if fields != polled.fields {
            self.change_fields(polled, fields);
            // A restart must not describe the old fields again, or forget the rows to read.
            self.context.checkpoint().await?;
        } else if polled.schema.is_some() {
            return Ok(());
        }
        self.describe(polled)
    }

    /// Updates which fields are requested, omitted by type, and inactive.
    fn note_unread_fields(&mut self, polled: &mut Polled, observed: &Observed) {
        let settings = &self.context.settings;
        polled.table.columns = observed.needed(settings);
        let fields = observed.all_fields(&polled.fields, settings);
        polled.omitted.extend(fields.into_iter().map(|it| it.name));
        polled.omitted.retain(|field| observed.has_omitted_type(field, settings));
        self.context.state.change_table(&polled.name, |state| {
            state.omitted.clone_from(&polled.omitted);
            state.passwords = observed.passwords();
        });

        let before = std::mem::take(&mut polled.inactive);
        for name in observed.inactive() {
            let since = before.get(&name).copied().unwrap_or(polled.read_until);
            polled.inactive.insert(name, since);
        }

        // Rows that were written while a field was inactive lack its value.
        let mut unchanged = polled.fields.clone();
        unchanged
            .retain(|it| !(before.contains_key(&it.name) && observed.shown.contains(&it.name)));
        let condition = fields::outdated_rows(&unchanged, &polled.fields);
        self.read_again(polled, condition, "a field is active again");
    }

    async fn refresh_journal(&mut self, polled: &mut Polled) -> Result<()> {
        let settings = Arc::clone(&self.context.settings);
        let client = Arc::clone(&self.client);
        let names = self.context.state.tables().keys().filter(|it| it.schema == SCHEMA);
        let captured = names.map(|it| it.table.clone()).collect();
        let journal = self.request(journal::TABLE, Journal::read(&client, &captured)).await?;
        let query = journal.query(&settings);
        polled.table.query = query.map_err(|error| settings.failure(journal::TABLE, &error))?;

        let scope = journal.scope(&settings);
        let state = self.context.state.tables().get(&polled.name);
        if state.and_then(|it| it.journal_scope.as_ref()).is_some_and(|old| !scope.is_subset(old)) {
            self.read_again(
                polled,
                Some(format!("{ID}ISNOTEMPTY")),
                "more of its entries are selected",
            );
        }

        self.context.state.change_table(&polled.name, |state| state.journal_scope = Some(scope));
        polled.journal = Some(journal);
        Ok(())
    }

    /// Queues a read of the rows that meet the condition, if there is one. It removes no rows.
    fn read_again(&mut self, polled: &Polled, condition: Option<String>, reason: &str) {
        if condition.is_some() && self.context.shared().snapshot.reads_data() {
            let reason = Some(reason.to_owned());
            self.context.jobs.queue(&polled.name, Job { condition, reason, ..Job::default() });
        }
    }

    fn change_time_column(&mut self, polled: &mut Polled, column: &str) {
        polled.poll_by(&self.client, column);
        let store = |state: &mut TableState| state.time_column = Some(column.to_owned());
        self.context.state.change_table(&polled.name, store);
        if column == UPDATED {
            // The condition is the one for a new field, so that both cause only one job.
            self.read_again(
                polled,
                Some(format!("{UPDATED}ISNOTEMPTY")),
                "its updates were not captured",
            );
        }
    }

    fn change_fields(&mut self, polled: &mut Polled, fields: Vec<Field>) {
        let old = std::mem::replace(&mut polled.fields, fields);
        let is_current = |name: &String| polled.fields.iter().any(|field| field.name == *name);
        self.context.state.change_table(&polled.name, |state| {
            state.dropped.extend(old.iter().map(|field| field.name.clone()));
            state.dropped.retain(|name| !is_current(name));
            state.fields.clone_from(&polled.fields);
        });
        self.context.warnings.clear(MISSING_FIELD, &polled.name.table);
        self.read_again(
            polled,
            fields::outdated_rows(&old, &polled.fields),
            "its fields have changed",
        );
    }

    fn describe(&mut self, polled: &mut Polled) -> Result<()> {
        let settings = Arc::clone(&self.context.settings);
        let since = self.next_position();
        let state = self.context.state.tables().get(&polled.name);
        let identity = TableIdentity {
            // ServiceNow cannot rename a table.
            id: Some(polled.name.table.clone()),
            dropped_columns: state.map(|state| state.dropped.clone()).unwrap_or_default(),
            ..TableIdentity::default()
        };
        let table = CatalogTable {
            names: [&settings.instance, SCHEMA, &polled.name.table],
            identity,
            since: &since,
            columns: polled.fields.iter().map(Field::column).collect(),
        };
        let Described { schema, change } = self.context.describe(&polled.name, table)?;
        polled.schema = Some(schema);
        let Some(change) = change.filter(|change| !change.is_creation()) else { return Ok(()) };
        let statement = &change.statement(Dialect::Postgres);
        let op: Op<'_, NoRow> = Op::Ddl { statement, is_inferred: true, change: Some(&change) };
        // The record has the position from which its description applies.
        self.sequence -= 1;
        self.write(polled, op, None)
    }
}
