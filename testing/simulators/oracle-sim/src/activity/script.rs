//! Statements that a test chooses, instead of the random workload.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_oracle::{RedoThread, SupplementalLogging, TableName, Verb};

use crate::activity::client::{AppliedChange, Client, OpenTransaction};
use crate::activity::migration::Ddl;
use crate::activity::pieces::Piece;
use crate::database::Database;
use crate::logs::record::{Form, RowChange};
use crate::settings::SimulationSettings;
use crate::simulation::Simulation;
use crate::storage::column::{Column, ColumnType};
use crate::storage::schema::{CAPTURED_OWNER, FIRST_OBJECT};
use crate::storage::table::{Kind, Layout, StoredRow, Table};
use crate::storage::value::Row;
use crate::truth::RowImage;

/// The type of every column but the key.
const TEXT: ColumnType = ColumnType::Varchar2(30);

/// The simulated time that an action takes.
const ACTION_MS: i64 = 20;
/// The simulated time after `CREATE TABLE`. A source cannot tell whether a DDL in the last few seconds came before
/// or after its start position.
const SETTLE_MS: i64 = 60_000;

/// A statement that changes rows of a table of [`CAPTURED_OWNER`].
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Dml {
    /// Inserts `row`. Columns that it does not name are NULL.
    Insert { table: String, row: RowImage },
    /// Assigns the columns in `set` to the row with key `id`.
    Update { table: String, id: u64, set: RowImage },
    /// Like `Update`, but SET also lists as NULL each earlier column whose default the row does not
    /// store (oracdc's `OraCdcLogMinerTable`). Those columns keep their values.
    PaddedUpdate { table: String, id: u64, set: RowImage },
    /// Deletes the row with key `id`.
    Delete { table: String, id: u64 },
    /// Gives several rows new keys, as pairs of the old and the new one. Like Oracle, it checks the
    /// keys only at its end, so it may shift or swap them. A row whose new key belongs to another
    /// partition is deleted and inserted.
    Rekey { table: String, ids: Vec<(u64, u64)> },
}

/// A simulated database that changes only when a test runs a statement.
///
/// The methods panic if a statement names a table, column or row that does not exist.
pub struct Script(Simulation);

impl Script {
    /// Creates a database without tables whose redo starts with a dictionary.
    pub fn new(seed: u64) -> Self {
        let script = Self::without_dictionary(seed);
        script.act(|database| {
            database.build_dictionary();
            // A source mines from the start of a log, and needs a dictionary that was archived before that.
            database.switch(RedoThread(1));
            database.actions += 2 * database.settings.archive_delay;
        });
        script
    }

    /// Creates a database without tables whose redo has no dictionary.
    pub fn without_dictionary(seed: u64) -> Self {
        // Small logs, so that a few transactions cause a log switch.
        let settings = SimulationSettings { log_bytes: 6_000, ..SimulationSettings::seeded(seed) };
        let simulation = Simulation::new(settings);
        simulation.advance_scn_on_read();
        simulation.database.lock().tables.clear();
        Self(simulation)
    }

    /// Returns the database, to open sessions and to read its tables.
    pub fn simulation(&self) -> &Simulation {
        &self.0
    }

    /// Creates a table with the primary key `ID` and text columns. All columns are supplementally logged.
    pub fn create_table(&self, table: &str, columns: &[String]) {
        self.create_bare_table(table, columns, true, SupplementalLogging::All);
        self.settle();
    }

    /// Creates a table that may lack its key or supplemental logging. No time passes afterwards.
    pub fn create_bare_table(
        &self,
        table: &str,
        columns: &[String],
        has_key: bool,
        logging: SupplementalLogging,
    ) {
        self.create(
            table,
            columns.iter().map(|it| Column::new(it, TEXT)).collect(),
            has_key,
            logging,
        );
    }

    /// Gives an empty table three partitions, which the key's remainder selects. With a `parent`,
    /// the table is partitioned by reference. This must precede the start of a source.
    pub fn partition(&self, table: &str, parent: Option<&str>) {
        self.act(|database| {
            let number = database.table_number(table);
            let first = database.new_object(0);
            let parent = parent.map(|name| database.table_number(name));
            let table = &mut database.tables[number];
            table.layout =
                Arc::new(Layout { kind: Kind::Partitioned, ..Layout::clone(&table.layout) });
            table.objects = vec![first, first + 1, first + 2];
            table.highest_object = first + 2;
            table.parent = parent;
            table.is_partitioned_by_reference = parent.is_some();
        });
    }

    /// Makes the redo of a table show its guard column. No source says when a real server does.
    pub fn log_guard(&self, table: &str) {
        self.act(|database| {
            let number = database.table_number(table);
            let layout = Arc::make_mut(&mut database.tables[number].layout);
            layout.columns.iter_mut().for_each(|it| it.has_logged_guard = it.is_guarded);
        });
    }

    /// Makes queries of a table's past fail with ORA-01555.
    pub fn expire_undo(&self, table: &str) {
        self.act(|database| {
            let number = database.table_number(table);
            database.tables[number].oldest_undo = database.clock.scn();
        });
    }

    /// Lets enough time pass for a source to tell that all DDL so far is in the past.
    pub fn settle(&self) {
        self.act(|database| database.clock.wait(SETTLE_MS));
    }

    /// Opens the database with RESETLOGS. Its tables keep their rows.
    pub fn reset_logs(&self) {
        self.act(Database::reset_logs);
    }

    /// Runs a DDL statement on a table.
    pub fn define(&self, table: &str, ddl: &Ddl) {
        self.act(|database| database.define(database.table_number(table), ddl));
    }

    /// Creates a table with the primary key `ID` and columns given by name, type and length.
    pub fn create_typed_table(&self, table: &str, columns: &[(&str, &'static str, u32)]) {
        let columns = columns.iter().map(|it| Column::new(it.0, ColumnType::Declared(it.1, it.2)));
        self.create(table, columns.collect(), true, SupplementalLogging::All);
        self.settle();
    }

    fn create(
        &self,
        table: &str,
        columns: Vec<Column>,
        has_key: bool,
        logging: SupplementalLogging,
    ) {
        let declared = |it: &Column| format!(", {} {}", it.name, it.layout().declared_type());
        let declared: String = columns.iter().map(declared).collect();
        let key = Column::required("ID", ColumnType::NumberOf(10, 0));
        // On 23ai, LogMiner reports each change of a table with such a column as unsupported.
        let has_boolean =
            columns.iter().any(|it| matches!(it.kind, ColumnType::Declared("BOOLEAN", _)));
        let layout = Layout {
            name: TableName { pdb: None, owner: CAPTURED_OWNER.into(), table: table.into() },
            version: 1,
            columns: [vec![key], columns].concat(),
            key: vec![0],
            logging,
            kind: if has_boolean { Kind::Unsupported } else { Kind::Heap },
        };
        self.act(|database| {
            let object = database.new_object(0).max(FIRST_OBJECT);
            let mut table = Table::new(0, layout, object, vec![object]);
            (table.has_key, table.is_scripted) = (has_key, true);
            let name = table.sql_name();
            database.tables.push(table);
            let key = if has_key { "PRIMARY KEY" } else { "NOT NULL" };
            let text = format!("CREATE TABLE {name} (ID NUMBER(10) {key}{declared})");
            database.alter(database.tables.len() - 1, &text, Vec::new());
        });
    }

    /// Adds a text column.
    pub fn add_column(&self, table: &str, column: &str) {
        self.define(table, &Ddl::AddColumn { column: column.to_owned(), default: None });
    }

    /// Truncates a table.
    pub fn truncate(&self, table: &str) {
        self.define(table, &Ddl::Truncate);
    }

    /// Drops a table.
    pub fn drop_table(&self, table: &str) {
        self.define(table, &Ddl::Drop);
    }

    /// Writes the redo of a committed transaction. The table's rows and the history do not change. `open` runs
    /// after each piece, while the transaction is open.
    pub fn commit_pieces(&self, table: &str, pieces: &[Piece<'_>], mut open: impl FnMut()) {
        let client = self.0.database.lock().clients[0].clone();
        let transaction = self.0.database.lock().begin(&client);
        self.0.database.lock().clients[0].transaction = Some(transaction);
        let take = |database: &mut Database| {
            database.clients[0]
                .transaction
                .take()
                .unwrap_or_else(|| panic!("no transaction is open"))
        };
        for piece in pieces {
            self.act(|database| {
                let (number, mut transaction) = (database.table_number(table), take(database));
                let rows = piece.contents(number, &database.tables[number]);
                let form = Form { shares_ssn: true, ..Form::default() };
                database.emit(client.thread, &mut transaction, rows, form);
                database.flush(client.thread, &mut transaction);
                database.clients[0].transaction = Some(transaction);
            });
            open();
        }
        self.act(|database| {
            let transaction = take(database);
            database.commit(&client, transaction);
        });
    }

    /// Runs the statements in one transaction and commits it.
    pub fn commit(&self, statements: &[Dml]) {
        self.transact(statements, Database::commit);
    }

    /// Runs the statements in one transaction and rolls it back.
    pub fn roll_back(&self, statements: &[Dml]) {
        self.transact(statements, Database::roll_back);
    }

    /// Runs the statements in a second session, and commits them after `open` has run.
    pub fn commit_after(&self, statements: &[Dml], open: impl FnOnce()) {
        let client = self.0.database.lock().clients[1].clone();
        self.act(|database| {
            let mut transaction = database.run(&client, statements);
            database.flush(client.thread, &mut transaction);
            database.clients[1].transaction = Some(transaction);
        });
        open();
        self.act(|database| {
            if let Some(transaction) = database.clients[1].transaction.take() {
                database.commit(&client, transaction);
            }
        });
    }

    fn transact(&self, statements: &[Dml], end: fn(&mut Database, &Client, OpenTransaction)) {
        self.act(|database| {
            let client = database.clients[0].clone();
            let open = database.run(&client, statements);
            end(database, &client, open);
        });
    }

    /// Runs one action. Logs are archived and switched as in the random workload.
    fn act(&self, action: impl FnOnce(&mut Database)) {
        let database = &mut *self.0.database.lock();
        database.actions += 1;
        database.clock.wait(ACTION_MS);
        database.archive_logs();
        action(database);
        database.switch_full_logs();
    }
}

impl Database {
    pub(crate) fn table_number(&self, name: &str) -> usize {
        let number =
            self.tables.iter().position(|it| !it.is_dropped && it.layout.name.table == name);
        number.unwrap_or_else(|| panic!("table {name} does not exist"))
    }

    fn run(&mut self, client: &Client, statements: &[Dml]) -> OpenTransaction {
        let mut open = self.begin(client);
        for statement in statements {
            for done in self.execute(client, statement) {
                self.record(client, &mut open, vec![done], Form::default());
            }
        }
        open
    }

    fn execute(&mut self, client: &Client, statement: &Dml) -> Vec<AppliedChange> {
        let (Dml::Insert { table, .. }
        | Dml::Update { table, .. }
        | Dml::PaddedUpdate { table, .. }
        | Dml::Delete { table, .. }
        | Dml::Rekey { table, .. }) = statement;
        let (number, changed) = (self.table_number(table), self.clock.scn());
        let (table, locked_by) = (&mut self.tables[number], Some(client.number));
        let update = |table: &mut Table, (place, old): (u64, StoredRow), set: &RowImage| {
            let (image, mut set) = assigned(table, &old.image, set);
            if matches!(statement, Dml::PaddedUpdate { .. }) {
                set = padded(table, &image, &set);
            }
            let after = Some(Arc::clone(&image));
            let change =
                RowChange { after, set, ..RowChange::of(number, table, &old, Verb::Update) };
            let row = StoredRow { image, locked_by, ..old.clone() };
            let (partition, _) = table.place(table.key_number(&row.image), place);
            if table.is_partitioned() && partition != old.object {
                let delete = RowChange::of(number, table, &old, Verb::Delete);
                return vec![applied(delete, place, Some(old)), insert(number, table, row)];
            }

            table.rows.insert(place, row);
            vec![applied(change, place, Some(old))]
        };
        match statement {
            Dml::Insert { row, .. } => {
                let (image, _) =
                    assigned(table, &vec![None; table.layout.columns.len()].into(), row);
                let row_id = Arc::default();
                let row =
                    StoredRow { row_id, object: 0, image, locked_by, changed, is_excluded: false };
                vec![insert(number, table, row)]
            }
            Dml::Update { id, set, .. } | Dml::PaddedUpdate { id, set, .. } => {
                let row = take_row(table, *id);
                update(table, row, set)
            }
            Dml::Delete { id, .. } => {
                let (place, old) = take_row(table, *id);
                vec![applied(RowChange::of(number, table, &old, Verb::Delete), place, Some(old))]
            }
            Dml::Rekey { ids, .. } => {
                let rows: Vec<_> =
                    ids.iter().map(|(old, new)| (take_row(table, *old), new)).collect();
                let set = |id: &u64| RowImage::from([("ID".to_owned(), Some(id.to_string()))]);
                let done =
                    rows.into_iter().flat_map(|(row, id)| update(table, row, &set(id))).collect();
                let keys = table.rows.values().map(|row| table.key_number(&row.image));
                let is_unique = keys.collect::<BTreeSet<_>>().len() == table.rows.len();
                assert!(is_unique || !table.has_key, "ORA-00001: unique constraint violated");
                done
            }
        }
    }
}

/// Stores a row in a new slot, which determines its object and ROWID.
fn insert(number: usize, table: &mut Table, mut row: StoredRow) -> AppliedChange {
    let place = table.fresh_place();
    (row.object, row.row_id) = table.place(table.key_number(&row.image), place);
    let after = Some(Arc::clone(&row.image));
    let change = RowChange { after, ..RowChange::of(number, table, &row, Verb::Insert) };

    table.rows.insert(place, row);
    applied(change, place, None)
}

/// Returns the indexes in `set`, and those of the earlier columns that `row` does not store.
fn padded(table: &Table, row: &Row, set: &[usize]) -> Vec<usize> {
    let mut places = Vec::from_iter(0..=set.last().copied().unwrap_or(0));
    places.retain(|place| {
        let column = &table.layout.columns[*place];
        set.contains(place)
            || row[*place].as_ref().is_some_and(|it| column.is_only_in_dictionary(it))
    });
    places
}

fn applied(change: RowChange, place: u64, before: Option<StoredRow>) -> AppliedChange {
    let image = before.as_ref().map(|row| Arc::clone(&row.image));
    AppliedChange { change: Arc::new(RowChange { before: image, ..change }), place, before }
}

/// Removes the row with key `id` from its table, and returns it with its slot.
fn take_row(table: &mut Table, id: u64) -> (u64, StoredRow) {
    let found = table.rows.iter().find(|(_, row)| table.key_number(&row.image) == id);
    let place = found.map(|(place, _)| *place);
    let row = place.and_then(|place| table.rows.remove_entry(&place));
    row.unwrap_or_else(|| panic!("{} has no row {id}", table.sql_name()))
}

/// Returns `row` with the given values, and the indexes of their columns.
fn assigned(table: &Table, row: &Row, values: &RowImage) -> (Row, Vec<usize>) {
    let (mut row, mut places) = (row.to_vec(), Vec::new());
    for (place, column) in table.layout.columns.iter().enumerate() {
        if let Some(value) = values.get(&column.name) {
            row[place] = value.as_deref().map(Into::into).or_else(|| column.shown_for_null());
            places.push(place);
        }
    }
    assert_eq!(places.len(), values.len(), "{} lacks a column of {values:?}", table.sql_name());
    (row.into(), places)
}
