//! Cases that caused bugs in other CDC engines, with their issue numbers.

use std::ops::ControlFlow;

use highwater_connector::SourceRecord;
use highwater_oracle::mining::table_filter::{ColumnFilter, TableFilter};
use highwater_oracle::{
    ArchiveDestination, ClientSession, Code, Database, LogQuery, MiningStart, OpenTransaction,
    RedoLog, RedoRow, RowQuery, Scn, Session, SessionError, TableLayout, TableName, TableObject,
    TableRead, TableRow, ThreadState,
};
use highwater_oracle_sim::{Quirk, SimSession, Simulation, SimulationSettings};

use crate::replay::checker::{self, value};
use crate::replay::runs::{Delivery, Long, Lost, Plan, Reads, Run, Stop};
use crate::replay::watch::{Watch, sparing};

/// Checks up to 40 simulated histories with these database quirks. Each history stops the engine
/// three times, with only part of the records acknowledged.
fn hold(quirks: &[Quirk], delivery: Delivery) {
    for seed in 1..=u64::from(highwater_testkit::sample(40)) {
        let plan = Plan {
            settings: SimulationSettings {
                log_bytes: 6_000,
                quirks: quirks.iter().copied().collect(),
                ..sparing(seed)
            },
            actions: 200,
            pace: 5,
            stops: vec![stop(6, 99), stop(40, 55), stop(90, 80)],
            delivery,
            faults: None,
            edit: None,
            reads: Reads::Redo,
            wire: None,
            journal: Long::None,
        };
        let run = Run::of(&plan);
        assert_eq!((checker::judge(&run, &plan), run.failure), (Ok(()), None), "seed {seed}");
    }
}

/// Returns a stop that loses none of the emitted records.
fn stop(records: usize, acknowledged: u8) -> Stop {
    Stop { records, acknowledged, lost: Lost::Nothing }
}

/// dbz-2779: a transaction that is open at the first start and commits after a restart is delivered
/// completely. Earlier commits are not delivered.
#[test]
fn transaction_open_at_the_first_start_is_complete_after_a_restart() {
    hold(&[Quirk::LateStrands, Quirk::MissingStart], Delivery::AtLeastOnce);
}

/// ddl-under-dml: DDL runs while other transactions commit or stay open.
#[test]
fn a_ddl_among_changes_loses_no_row() {
    hold(&[Quirk::Ddl, Quirk::Partitions], Delivery::AtLeastOnce);
}

/// dbz-2184: checks the delivery of a row with large objects that is inserted and then updated in
/// one transaction.
#[test]
fn an_update_of_a_new_row_with_large_objects_is_delivered() {
    hold(&[Quirk::LobPieces], Delivery::ExactlyOnce);
}

/// dbz-1914, dbz-1422, dbz-1735, dbz-1917: a rollback to a savepoint undoes all later changes,
/// including LOB writes, even across mining steps.
#[test]
fn rollback_to_a_savepoint_undoes_all_later_changes() {
    let rollbacks = [Quirk::PartialXid, Quirk::ZeroAddress, Quirk::ArrayDeletes, Quirk::LobPieces];
    hold(&rollbacks, Delivery::AtLeastOnce);
}

/// dbz-1676, dbz-1735, DBZ-9199: rows and columns that real servers add do not change what is delivered.
#[test]
fn hidden_columns_and_rows_without_statements_change_nothing() {
    use Quirk::{BareNumbers, EmptyUpdates, HiddenColumns, StatementEnds, TemporaryTables};
    let added = [StatementEnds, HiddenColumns, EmptyUpdates, TemporaryTables, BareNumbers];
    hold(&[&added[..], &[Quirk::LobPieces, Quirk::LateStrands]].concat(), Delivery::AtLeastOnce);
}

/// dbz-2683: START rows with an all-zero transaction id open no transaction.
#[test]
fn start_rows_with_a_zero_xid_open_no_transaction() {
    hold(&[Quirk::ZeroXid], Delivery::AtLeastOnce);
}

/// dbz-2781, dbz-2475: the position follows the database even if no captured table changes.
#[test]
fn position_advances_without_captured_changes() {
    let simulation = Simulation::at(SimulationSettings::seeded(4), 100);
    let others = TableFilter::new(&[r"NOBODY\..*".to_owned()], &[], false).unwrap();
    let records = Watch::first(&simulation, |it| it.tables = others).run().records();
    let resumes: Vec<i64> = records
        .iter()
        .map(|record| record.position.offset().number("resume_scn").unwrap())
        .collect();
    assert!(resumes.is_sorted(), "{resumes:?}");
    let (first, last) = (resumes[0], resumes[resumes.len() - 1]);
    let now = i64::try_from(simulation.scn().0).unwrap();
    assert!(last > first && now - last < (now - first) / 10, "{first} to {last}, now {now}");
    assert!(records.iter().all(|record| record.hw.is_none()));
}

/// Checks that a transaction is not an orphan while its session is alive, even if the database no
/// longer lists it, because its end may still arrive.
#[test]
fn transaction_with_a_live_session_is_not_an_orphan() {
    let released = |is_alive: bool| {
        let orphans = SimulationSettings::seeded(7).with(Quirk::Orphans);
        let simulation = Simulation::at(orphans, 100);
        let session = Watched { is_alive, ..Watched::rewriting(simulation.session(), |_| {}) };
        let mut watch = Watch::open(&simulation, Box::new(session), None, |_| {}).unwrap();
        watch.run().events("transaction-orphan-released").len()
    };
    assert!(released(false) > 0, "there are orphans");
    assert_eq!(released(true), 0);
}

/// dbz-1599: column exclusions also apply to columns added by DDL, and to earlier rows decoded with
/// a redo dictionary.
#[test]
fn column_exclusions_apply_to_added_columns() {
    let shown = |patterns: &[String]| {
        let has_added = |record: &&SourceRecord| {
            record.hw.is_some() && value(record)["after"].to_string().contains("\"ADDED_")
        };
        let histories = (1..=10).map(|seed| {
            let simulation = Simulation::at(sparing(seed).with(Quirk::Ddl), 100);
            let left_out = ColumnFilter::new(patterns, false).unwrap();
            let records = Watch::first(&simulation, |it| it.columns = left_out).run().records();
            records.iter().filter(has_added).count()
        });
        histories.sum::<usize>()
    };
    assert!(shown(&[]) > 0, "columns are added");
    assert_eq!(shown(&[r".*\.ADDED_\d+".to_owned()]), 0);
}

/// Checks that a TRUNCATE appears as a record in the change topic, at the point where it ran.
#[test]
fn a_truncate_is_a_record_of_the_trail() {
    let (mut told, mut done) = (0, 0);
    for seed in 1..=5 {
        let simulation = Simulation::at(sparing(seed).with(Quirk::Ddl), 100);
        let records = Watch::first(&simulation, |_| {}).run().records();
        told += records.iter().filter(|record| value(record)["op"] == "t").count();
        let definitions = simulation.definitions();
        let is_truncate = |text: &str| text.to_uppercase().starts_with("TRUNCATE TABLE");
        done += definitions.iter().filter(|definition| is_truncate(&definition.text)).count();
    }
    assert!(0 < told && told == done, "{told} of {done}");
}

/// The task must stop if the dictionary lists the table under a new name that is not captured,
/// because no mining query selected the table's rows.
#[test]
fn a_table_that_was_renamed_before_it_was_looked_up_stops_the_task() {
    let rewrite = |row: &mut RedoRow| {
        if row.sql_redo.as_ref().is_some_and(|sql| sql.starts_with("GRANT")) {
            row.sql_redo = Some("ALTER TABLE SHOP.CARTS RENAME TO \"BIN$1\"".to_owned());
            (row.table, row.object.number) = (Some("CARTS".to_owned()), 7);
        }
    };
    let simulation = Simulation::at(sparing(1).with(Quirk::Ddl), 100);
    let session = Box::new(Watched::rewriting(simulation.session(), rewrite));
    let mut watch = Watch::open(&simulation, session, None, |_| {}).unwrap();
    assert_eq!(watch.follow(), Err(Code::DictionaryUnavailable));
}

/// A session wrapper that can alter rows and dictionary answers, and reports all client sessions as
/// alive or all as dead.
pub(crate) struct Watched {
    session: SimSession,
    is_alive: bool,
    /// A function that the test applies to each redo row before the engine sees it.
    rewrite: fn(&mut RedoRow),
    /// A function that the test applies to each table definition before the engine sees it.
    pub(crate) relayout: fn(&mut TableLayout),
    /// Whether the dictionary lists only one object per table.
    pub(crate) hides_partitions: bool,
    /// The columns that the dictionary reports as invisible.
    pub(crate) invisible: Vec<String>,
}

impl Watched {
    pub(crate) const fn rewriting(session: SimSession, rewrite: fn(&mut RedoRow)) -> Self {
        Self {
            session,
            is_alive: true,
            rewrite,
            relayout: |_| (),
            hides_partitions: false,
            invisible: Vec::new(),
        }
    }
}

impl Session for Watched {
    fn database(&mut self) -> Result<Database, SessionError> {
        self.session.database()
    }

    fn current_scn(&mut self) -> Result<Scn, SessionError> {
        self.session.current_scn()
    }

    fn threads(&mut self) -> Result<Vec<ThreadState>, SessionError> {
        self.session.threads()
    }

    fn archive_destinations(&mut self) -> Result<Vec<ArchiveDestination>, SessionError> {
        self.session.archive_destinations()
    }

    fn logs(&mut self, query: &LogQuery) -> Result<Vec<RedoLog>, SessionError> {
        self.session.logs(query)
    }

    fn start_mining(&mut self, start: &MiningStart) -> Result<(), SessionError> {
        self.session.start_mining(start)
    }

    fn rows(
        &mut self,
        query: &RowQuery,
        take: &mut dyn FnMut(RedoRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        self.session.rows(query, &mut |mut row| {
            (self.rewrite)(&mut row);
            take(row)
        })
    }

    fn end_mining(&mut self) {
        self.session.end_mining();
    }

    fn open_transactions(&mut self) -> Result<Vec<OpenTransaction>, SessionError> {
        self.session.open_transactions()
    }

    fn is_alive(&mut self, _: &ClientSession) -> Result<bool, SessionError> {
        Ok(self.is_alive)
    }

    fn table_objects(&mut self) -> Result<Vec<TableObject>, SessionError> {
        let mut objects = self.session.table_objects()?;
        objects.dedup_by(|one, other| self.hides_partitions && one.table == other.table);
        Ok(objects)
    }

    fn layout(&mut self, table: &TableName) -> Result<Option<TableLayout>, SessionError> {
        let mut layout = self.session.layout(table)?;
        layout.iter_mut().for_each(self.relayout);
        Ok(layout)
    }

    fn invisible_columns(&mut self, _: &TableName) -> Result<Vec<String>, SessionError> {
        Ok(self.invisible.clone())
    }

    fn scn_at(&mut self, time_us: i64) -> Result<Option<Scn>, SessionError> {
        self.session.scn_at(time_us)
    }

    fn table_rows(
        &mut self,
        read: &TableRead<'_>,
        take: &mut dyn FnMut(TableRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        self.session.table_rows(read, take)
    }

    fn reconnect(&mut self) -> Result<(), SessionError> {
        self.session.reconnect()
    }
}
