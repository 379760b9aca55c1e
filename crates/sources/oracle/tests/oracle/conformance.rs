//! The source conformance suite over the simulated database.

// suite: only=all_requests full

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_conformance::{
    Change, Database, Options, Outcome, Renames, Requests, Routing, Row, Source, TableFilter,
};
use highwater_oracle::settings::{DatabaseSettings, QuerySettings};
use highwater_oracle::{OracleConnector, Session, SessionError, Sessions, SupplementalLogging};
use highwater_oracle_double::{Double, Instance, ListenerConfig};
use highwater_oracle_driver::Driver;
use highwater_oracle_sim::{CAPTURED_OWNER, Ddl, Dml, Script, Simulation};
use tempfile::TempDir;

highwater_conformance::suite!(Oracle, column_filter);
highwater_conformance::rename_suite!(Oracle);

/// The request suite runs through the driver, because only the protocol server evaluates conditions.
type Served = Oracle<true>;

mod all_requests {
    highwater_conformance::request_suite!(super::Served, ignore = "slow: waits for each signal");
    highwater_conformance::suite!(@with ignore = "slow: reads many chunks", requests, super::Served:
        a_second_read_spares_rows_that_arrive_meanwhile
    );
}

/// The part of the request suite that runs with every change.
mod requests {
    highwater_conformance::suite!(@tests requests, super::Served:
        a_second_read_on_a_trail_has_marks,
        a_second_read_writes_tombstones,
        a_condition_selects_rows_and_removes_nothing,
        a_condition_may_quote_names_and_values,
        invalid_requests_are_rejected,
        a_failed_snapshot_does_not_stop_the_task,
        a_table_without_a_key_is_replaced_whole,
        the_last_row_of_the_first_snapshot_is_marked,
        a_cancelled_table_is_stale_until_it_is_read_whole,
        the_first_snapshot_cannot_be_cancelled,
        a_pause_holds_requests_across_a_restart
    );
    highwater_conformance::suite!(@tests baselines, super::Served:
        a_baseline_survives_a_crash_and_withholds_no_change,
        a_table_without_a_key_has_a_baseline
    );
}

struct Oracle<const IS_SERVED: bool = false> {
    script: Script,
    /// The protocol server, if `IS_SERVED`.
    double: Option<Double>,
    /// The spill directories, one per task start. A directory cannot be reused, because the thread
    /// of a crashed task keeps running until its next record.
    spill_dirs: Vec<TempDir>,
}

struct SimulatedSessions(Simulation);

impl Sessions for SimulatedSessions {
    fn open(
        &self,
        _: &DatabaseSettings,
        _: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError> {
        Ok(Box::new(self.0.session()))
    }
}

#[async_trait]
impl<const IS_SERVED: bool> Database for Oracle<IS_SERVED> {
    const READS_LAYOUTS_FROM_CATALOG: bool = true;

    async fn create() -> Self {
        let script = Script::new(highwater_testkit::seed());
        let double = IS_SERVED.then(|| {
            let instance = Arc::new(Instance::new(script.simulation().clone()));
            Double::start(ListenerConfig::default(), instance).unwrap()
        });
        Self { script, double, spill_dirs: Vec::new() }
    }

    async fn create_table(&mut self, table: &str, columns: &[&str]) {
        let columns: Vec<_> = columns.iter().map(|column| folded(column)).collect();
        self.script.create_table(&table.to_uppercase(), &columns);
    }

    async fn transact(&mut self, changes: &[Change], outcome: Outcome) {
        let statements: Vec<_> = changes.iter().map(statement).collect();
        match outcome {
            Outcome::Commit => self.script.commit(&statements),
            Outcome::Rollback => self.script.roll_back(&statements),
        }
        if IS_SERVED {
            // The protocol server's queries do not move the SCN past the commit.
            let mut session = self.script.simulation().session();
            (0..2).for_each(|_| assert!(session.current_scn().is_ok()));
        }
    }

    async fn truncate(&mut self, table: &str) {
        self.script.truncate(&table.to_uppercase());
    }

    async fn add_column(&mut self, table: &str, column: &str) {
        self.script.add_column(&table.to_uppercase(), &column.to_uppercase());
    }

    async fn read(&mut self, table: &str) -> Vec<Row> {
        let mut tables = self.script.simulation().tables_now().into_iter();
        let (_, rows) = tables.find(|(name, _)| name.table == table.to_uppercase()).unwrap();
        rows.iter().map(|row| renamed(row, str::to_lowercase)).collect()
    }

    fn source(&mut self, options: &Options) -> Source {
        let spill_dir = tempfile::tempdir().unwrap();
        let (included, excluded) = match options.tables {
            TableFilter::All => (patterns(&[".*"]), String::new()),
            TableFilter::Include(tables) => (patterns(tables), String::new()),
            TableFilter::Exclude(tables) => (patterns(&[".*"]), patterns(tables)),
        };
        let column = options.excluded_column.map(|column| patterns(&[&format!(r".*\.{column}")]));
        let url = self.double.as_ref().map(|it| format!("127.0.0.1:{}/ORCL", it.port()));
        let properties = [
            ("cdc.database.url", url.as_deref().unwrap_or("simulated")),
            ("cdc.database.user", "c##cdc"),
            ("cdc.database.password", "secret"),
            ("cdc.topic.prefix", "shop"),
            ("topic.routing", if options.routing == Routing::Trail { "trail" } else { "table" }),
            ("cdc.tables.include", &included),
            ("cdc.tables.exclude", &excluded),
            ("cdc.columns.exclude", &column.unwrap_or_default()),
            ("cdc.snapshot.mode", if options.snapshot { "initial" } else { "none" }),
            ("cdc.key.missing", "none"),
            ("cdc.snapshot.chunk.rows", "3"),
            ("cdc.buffer.spill.dir", spill_dir.path().to_str().unwrap()),
        ];
        let properties = BTreeMap::from(properties.map(|(key, value)| (key.into(), value.into())));
        self.spill_dirs.push(spill_dir);
        let sessions: Arc<dyn Sessions> = match IS_SERVED {
            true => Arc::new(Driver::default()),
            false => Arc::new(SimulatedSessions(self.script.simulation().clone())),
        };
        Source { connector: Box::new(OracleConnector::new(sessions)), properties }
    }
}

#[async_trait]
impl<const IS_SERVED: bool> Requests for Oracle<IS_SERVED> {
    const QUOTED_COLUMN: &'static str = "\"SIZE\"";
    const UNPAUSABLE: &'static [(&'static str, &'static str)] =
        &[("cdc.table.change.handling.mode", "snapshot")];

    async fn create_table_without_key(&mut self, table: &str) {
        self.script.create_bare_table(&table.to_uppercase(), &[], false, SupplementalLogging::All);
        self.script.settle();
    }
}

#[async_trait]
impl<const IS_SERVED: bool> Renames for Oracle<IS_SERVED> {
    async fn rename_column(&mut self, table: &str, old: &str, new: &str) {
        let ddl = Ddl::RenameColumn { from: old.to_uppercase(), to: new.to_uppercase() };
        self.script.define(&table.to_uppercase(), &ddl);
    }
}

/// Returns a comma-separated pattern list in which each of `names` is prefixed with the captured
/// schema. Patterns ignore case by default.
fn patterns(names: &[&str]) -> String {
    let patterns: Vec<_> = names.iter().map(|name| format!(r"{CAPTURED_OWNER}\.{name}")).collect();
    patterns.join(",")
}

/// Returns a column's name as the dictionary has it.
fn folded(name: &str) -> String {
    name.trim_matches('"').to_uppercase()
}

fn renamed(row: &Row, rename: fn(&str) -> String) -> Row {
    row.iter().map(|(column, value)| (rename(column), value.clone())).collect()
}

fn statement(change: &Change) -> Dml {
    let upper = |row| renamed(row, folded);
    match change {
        Change::Insert { table, row } => {
            Dml::Insert { table: table.to_uppercase(), row: upper(row) }
        }
        Change::Update { table, id, set } => {
            Dml::Update { table: table.to_uppercase(), id: (*id).into(), set: upper(set) }
        }
        Change::Delete { table, id } => {
            Dml::Delete { table: table.to_uppercase(), id: (*id).into() }
        }
    }
}
