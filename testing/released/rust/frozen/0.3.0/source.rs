//! A source for the database in `database.rs`. Everything that it does not show comes from `highwater_cdc::source`.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::encode::Format;
use highwater_cdc::filter::NameFilter;
use highwater_cdc::schema::{self, LogicalType};
use highwater_cdc::source::{
    self, CapturedTables, CatalogColumn, CatalogTable, Cleanup, Context, DatabasePlugin,
    DatabaseSource, Described, Dialect, Ending, Job, Name as _, Output, QualifiedName,
    SourceSettings, Stamp, Status, StoredOffset, TableRead,
};
use highwater_cdc::task::request::{Arguments, invalid, table_named};
use highwater_cdc::task::{journal::Mark, now_us};
use highwater_cdc::{Cell, FieldWriter, Op, Origin, SnapshotMark, SourceFields};
use highwater_connector::{
    Config, ConfigDef, ConnectorError, Importance, KeyType, Position, SourceOffset, TableIdentity,
    Type, keys,
};
use serde::{Deserialize, Serialize};

use crate::database::{self, Action, Client, Definition, Event, Page, Values};

type Result<T, E = ConnectorError> = std::result::Result<T, E>;

static DIALECT: Dialect = Dialect {
    config_code: "EXAMPLE_CONFIG",
    connection_code: "EXAMPLE_CONNECTION",
    offset_code: "EXAMPLE_OFFSET",
    value_code: "EXAMPLE_VALUE",
    check_condition: highwater_cdc::snapshot::check_condition,
};

/// The next change to deliver: the number of its transaction, and its index among the captured ones there.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Offset {
    transaction: u64,
    event: u64,
    state: Option<Mark>,
}

impl Position for Offset {
    fn offset(&self) -> SourceOffset {
        let mut stored = SourceOffset::default();
        stored.set("transaction", self.transaction);
        stored.set("event", self.event);
        stored.set("state", self.state.map(|mark| mark.to_string()));
        stored
    }
}

impl StoredOffset for Offset {
    fn parse(stored: &SourceOffset) -> Result<Option<Self>, String> {
        let number = |key| stored.number(key).and_then(|number| number.try_into().ok());
        let (transaction, event) =
            number("transaction").zip(number("event")).ok_or("it lacks a number")?;
        Ok(Some(Self { transaction, event, state: stored.text("state").and_then(Mark::parse) }))
    }

    fn state(&self) -> Option<Mark> {
        self.state
    }

    fn set_state(&mut self, mark: Mark) {
        self.state = Some(mark);
    }

    fn is_inside_transaction(&self) -> bool {
        self.event > 0
    }

    fn before_open_transaction(stored: &SourceOffset) -> Option<SourceOffset> {
        let open = Self::parse(stored).ok()?.filter(Self::is_inside_transaction)?;
        Some(Self { event: 0, ..open }.offset())
    }

    fn position_text(&self) -> String {
        self.transaction.to_string()
    }

    fn compare(&self, other: &Self) -> Option<Ordering> {
        Some((self.transaction, self.event).cmp(&(other.transaction, other.event)))
    }
}

/// The number of a transaction. It is displayed as text that sorts in log order.
#[derive(Clone, Copy)]
struct Transaction(u64);

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}", self.0)
    }
}

impl SourceFields for Transaction {
    fn write(&self, out: &mut impl FieldWriter) {
        out.integer("transaction", Some(self.0));
    }
}

pub(crate) struct Settings {
    shared: SourceSettings,
    tables: NameFilter,
    database: String,
}

impl AsRef<SourceSettings> for Settings {
    fn as_ref(&self) -> &SourceSettings {
        &self.shared
    }
}

impl Settings {
    fn connect(&self) -> Result<Client> {
        database::connect(&self.database).ok_or_else(|| DIALECT.transient("no such database"))
    }

    fn captured(&self, client: &Client) -> Vec<QualifiedName> {
        let names = client.lock().tables().into_iter().map(|table| table.qualified_name());
        names.filter(|name| self.tables.accepts(&name.plain())).collect()
    }

    fn delivers(&self, Event { table, action, .. }: &Event) -> bool {
        let is_skipped = match action {
            Action::Insert => self.shared.skipped.insert,
            Action::Update => self.shared.skipped.update,
            Action::Delete => self.shared.skipped.delete,
            Action::Truncate => self.shared.skipped.truncate,
            Action::Define(_) => false,
        };
        !is_skipped && self.tables.accepts(&table.qualified_name().plain())
    }
}

fn cells(row: &Values) -> Vec<Cell<'_>> {
    row.iter().map(|value| value.as_deref().map_or(Cell::Null, Cell::Text)).collect()
}

pub(crate) struct Example {
    context: Context<Self>,
    client: Client,
}

#[async_trait]
impl DatabasePlugin for Example {
    const CLASSES: &'static [&'static str] = &["example"];
    type Settings = Settings;
    type Offset = Offset;
    type Name = QualifiedName;

    fn definition() -> ConfigDef {
        let own = keys! {
            /// The database to capture.
            "database.dbname": KeyType::String, None, Importance::High;
        };
        source::keys::definition(own.into(), &[], &[])
    }

    fn settings(config: &Config) -> Result<Settings> {
        let wrong = |problem| DIALECT.wrong_key(&problem);
        Ok(Settings {
            shared: SourceSettings::new(config, DIALECT.options(config).map_err(wrong)?, &DIALECT)?,
            tables: source::name_filter(config, "table").map_err(wrong)?,
            database: config.text("database.dbname").to_owned(),
        })
    }

    fn fingerprint(config: &Config) -> String {
        let keys = ["table.include.list", "table.exclude.list", "skipped.operations"];
        schema::new_id(&keys.map(|key| config.text(key)))
    }

    fn format(settings: &Settings) -> Format {
        Output::format(&settings.shared, "example", &[("transaction", Type::Int64)])
    }

    async fn resolve_request(
        settings: Settings,
        request: &Arguments,
    ) -> Result<Vec<QualifiedName>> {
        let client = settings.connect()?;
        let resolve = |asked: &String| {
            let names = |name: &QualifiedName| [name.to_string(), name.plain(), name.table.clone()];
            let name = table_named(asked, settings.captured(&client).into_iter(), names)?;
            let trial = client.lock().select(&name.table, request.condition.as_deref(), None, 0);
            let trial = trial.map_err(|cause| invalid(cause, "correct the condition"))?;
            source::check_partial_read(request, &name, trial.table.has_key).map(|()| name)
        };
        request.tables.iter().map(resolve).collect()
    }
}

impl CapturedTables<QualifiedName> for Example {
    fn captured(&self) -> Vec<QualifiedName> {
        self.context.settings.captured(&self.client)
    }
}

/// The progress of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// The position of the first chunk.
    began: Option<String>,
    generation: String,
    last_key: Option<u32>,
}

impl source::Cursor for Cursor {
    fn has_begun(&self) -> bool {
        self.began.is_some()
    }
}

#[async_trait]
impl DatabaseSource for Example {
    type Cursor = Cursor;
    /// Only the list of tables is stored, for new consumers. JSON would read `()` as no entry.
    type TableState = bool;
    type Header = ();
    type Entry = source::Entry<QualifiedName, bool, Cursor, ()>;
    type LogEnd = u64;

    async fn open(mut context: Context<Self>, stored: Option<SourceOffset>) -> Result<Self> {
        let client = context.settings.connect()?;
        let stored = stored.as_ref().map_or(Ok(None), Offset::parse);
        let end = Offset { transaction: client.lock().commits(), ..Offset::default() };
        match stored.map_err(|cause| DIALECT.wrong_config(cause))? {
            Some(offset) => context.resume(offset).await?,
            None => context.begin(end, false).await?,
        }
        for name in context.settings.captured(&client) {
            context.state.set_table(&name, Some(true));
            if context.offset.state.is_none() && context.shared().snapshot.reads_data() {
                context.jobs.queue(&name, Job { is_first: true, ..Job::default() });
            }
        }
        Ok(Self { context, client })
    }

    fn context(&mut self) -> &mut Context<Self> {
        &mut self.context
    }

    async fn read_changes(&mut self, wait: Duration) -> Result<()> {
        let end = self.log_end().await?;
        if self.context.offset.transaction == end {
            tokio::time::sleep(wait).await;
        }
        self.deliver_until(end).await
    }

    async fn read_chunk(&mut self, name: &QualifiedName) -> Result<bool> {
        let Some(mut job) = self.context.jobs.job(name).cloned() else { return Ok(false) };
        // The search for vanished keys recognises a snapshot's rows only within one generation.
        let generation = self.context.output.generation().to_string();
        if job.cursor.generation != generation {
            (job.cursor, job.rows) = (Cursor { generation, ..Cursor::default() }, 0);
        }
        let (condition, limit) = (job.condition.as_deref(), self.context.shared().chunk_rows);
        let page = self.client.lock().select(&name.table, condition, job.cursor.last_key, limit);
        match page {
            Ok(page) => self.deliver_chunk(job, page).await?,
            Err(cause) if !job.is_optional() => return Err(DIALECT.transient(cause)),
            Err(cause) => self.context.jobs.end(name, Ending::Failed, Some(cause)),
        }
        Ok(true)
    }

    async fn log_end(&mut self) -> Result<u64> {
        Ok(self.client.lock().commits())
    }

    async fn has_passed(&mut self, end: &u64) -> Result<bool> {
        Ok(self.context.offset.transaction >= *end)
    }

    fn status(&mut self) -> Status {
        Status::new(format!("at transaction {}", self.context.offset.transaction), Vec::new())
    }
}

impl Example {
    /// Delivers the transactions before `end`. Every restart numbers their events alike.
    async fn deliver_until(&mut self, end: u64) -> Result<()> {
        for number in self.context.offset.transaction..end {
            let mut events = self.client.lock().transaction(number).unwrap_or_default();
            events.retain(|event| self.context.settings.delivers(event));
            let (source, count) = (Transaction(number), events.len() as u64);
            let (position, first) = (source.to_string(), self.context.offset.event);
            let (lane, time_us) = (Some("main"), now_us());
            let origin = Origin { lane, position: &position, time_us, ..Origin::default() };
            for (index, event) in (0..).zip(&events).filter(|(index, _)| *index >= first) {
                let count = (index + 1 == count).then_some(count);
                self.deliver(event, Origin { index, count, ..origin }, source)?;
            }
            (self.context.offset.transaction, self.context.offset.event) = (number + 1, 0);
            self.context.flush().await?;
        }
        Ok(())
    }

    fn deliver(&mut self, event: &Event, origin: Origin<'_>, source: Transaction) -> Result<()> {
        // The schema change is the difference from the earlier version, so that must be known.
        if let Action::Define(Some(before)) = &event.action {
            self.describe(before)?;
        }
        let Described { schema: table, change } = self.describe(&event.table)?;
        let (old, new) = (cells(&event.before), cells(&event.after));
        let statement = change.as_ref().map(|change| change.statement(schema::Dialect::Postgres));
        let op = match (&event.action, &statement) {
            (Action::Insert, _) => Op::Create(&new[..]),
            (Action::Delete, _) => Op::Delete(&old[..]),
            (Action::Update, _) => {
                let key_changed = table.key_columns().any(|(index, _)| old[index] != new[index]);
                Op::Update { before: Some(&old[..]), after: &new[..], key_changed }
            }
            (Action::Truncate, _) => Op::Truncate,
            (Action::Define(_), None) => return Ok(()),
            (Action::Define(_), Some(statement)) => {
                Op::Ddl { statement, is_inferred: true, change: change.as_ref() }
            }
        };
        let before = self.context.position();
        self.context.offset.event = origin.index + 1;
        let after = self.context.position();
        // Only the last record of an event moves the position past it.
        let position = |is_last| Arc::clone(if is_last { &after } else { &before });
        self.context.output.change(&table, op, origin, source, position)
    }

    fn describe(&mut self, table: &Definition) -> Result<Described> {
        let column = |(index, name): (usize, &String)| CatalogColumn {
            id: index.to_string(),
            name: name.clone(),
            source_type: if index == 0 { "integer" } else { "text" }.to_owned(),
            logical_type: if index == 0 { LogicalType::Int32 } else { LogicalType::Text },
            is_nullable: index > 0,
            is_key: index == 0 && table.has_key,
        };
        let (name, settings) = (table.qualified_name(), Arc::clone(&self.context.settings));
        let table = CatalogTable {
            names: [&settings.database, &name.schema, &name.table],
            identity: TableIdentity { id: Some(table.id.to_string()), ..TableIdentity::default() },
            since: &Transaction(table.since).to_string(),
            columns: table.columns.iter().enumerate().map(column).collect(),
        };
        self.context.describe(&name, table)
    }

    /// Delivers a chunk at its place in the log: after the changes that it contains, and before the others.
    async fn deliver_chunk(&mut self, mut job: Job<Cursor>, page: Page) -> Result<()> {
        self.deliver_until(page.commits).await?;
        let name = page.table.qualified_name();
        let table = self.describe(&page.table)?.schema;
        let (context, source) = (&mut self.context, Transaction(page.commits - 1));
        let mut stamp = Stamp::new(format!("{source}/{:020}", now_us()));
        let (point, position) = (source.to_string(), context.position());
        let write = |context: &mut Context<Self>, op: Op<'_, &[Cell<'_>]>, origin: Origin<'_>| {
            context.output.change(&table, op, origin, source, |_| Arc::clone(&position))
        };
        let has_key = table.key_columns().next().is_some();
        let is_repeat = !job.is_first && !job.is_baseline();
        let read = TableRead { is_partial: !job.replaces(), is_repeat, has_key };
        let opening = source::before_first_row(context.shared(), read).op(&point);
        if let Some(op) = opening.filter(|_| job.cursor.began.is_none()) {
            write(context, op, stamp.origin(job.mark()))?;
        }
        let began = job.cursor.began.get_or_insert_with(|| stamp.point.clone()).clone();
        let is_final = context.jobs.waiting_count() == 1;
        let last = if is_final { SnapshotMark::Last } else { SnapshotMark::LastOfTable };
        for (number, row) in (1..).zip(&page.rows) {
            (job.rows, job.cursor.last_key) = (job.rows + 1, database::key(row));
            let last = (page.is_last && number == page.rows.len()).then_some(last);
            let mark = context.jobs.row_mark(&job, job.rows, last);
            write(context, Op::Read(&cells(row)), stamp.origin(mark))?;
        }
        context.jobs.change_job(&name, |stored| stored.clone_from(&job));
        if page.is_last {
            let cleanup = source::after_last_row(context.shared(), read);
            if let Some(op) = cleanup.op(&point) {
                write(context, op, stamp.origin(job.mark()))?;
            } else if cleanup == Cleanup::Tombstones {
                context.write_tombstones(&table, began, &mut stamp, source).await?;
            }
            if read.repeats_rows(context.shared()) {
                context.warnings.raise_repeated_rows(&name);
            }
            context.jobs.end(&name, Ending::Completed, None);
        }
        // A restart continues after this chunk once the offset that covers the job is stored.
        context.save_state();
        context.flush().await
    }
}
