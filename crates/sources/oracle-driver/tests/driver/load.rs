//! The load on the database: LogMiner sessions and snapshot connections.

use std::ops::ControlFlow;
use std::sync::{Arc, Condvar, Mutex};

use highwater_oracle::{
    Dictionary, LogQuery, MiningStart, RowQuery, Scn, Session, SessionError, TableRead, TableRow,
    TableRows,
};
use highwater_oracle_double::{
    Backend, Double, Instance, ListenerConfig, Ora, Reply, Statements, Value,
};
use highwater_oracle_sim::{Call, Moment, SimulationSettings, ora};

use crate::reading::layouts;
use crate::rig::{Rig, TEST_TIMEOUT};

/// Starts LogMiner on the newest log, and returns the number of transaction starts and ends in it.
pub(crate) fn mine(session: &mut dyn Session) -> Result<usize, SessionError> {
    let all = LogQuery { from: Scn(0), to: Scn::MAX, destination: 1, with_online: true };
    let log = session.logs(&all).unwrap().into_iter().max_by_key(|log| log.sequence).unwrap();
    let start = MiningStart {
        start: log.first,
        logs: vec![log],
        end: Scn::MAX,
        dictionary: Dictionary::Online,
    };
    session.start_mining(&start)?;
    let query = RowQuery {
        marks: Vec::new(),
        from: Scn(0),
        until: Scn::MAX,
        objects: Vec::new(),
        tables: Vec::new(),
        unnamed_until: Scn(0),
        excluded_users: Vec::new(),
    };
    let mut count = 0;
    let mut take = |_| {
        count += 1;
        ControlFlow::Continue(())
    };
    session.rows(&query, &mut take).map(|()| count)
}

#[test]
fn logs_are_added_again_only_after_a_switch_an_error_or_a_reconnect() {
    let rig = Rig::of(SimulationSettings { log_bytes: 400_000, ..SimulationSettings::seeded(2) });
    let session = &mut *rig.session(&[]).unwrap();
    let calls = || {
        ["ADD_LOGFILE", "END_LOGMNR"]
            .map(|it| rig.instance.times_heard(&format!("DBMS_LOGMNR.{it}")))
    };
    let before = mine(session).unwrap();
    rig.simulation.run(30);
    assert!(mine(session).unwrap() > before);
    assert_eq!(calls(), [1, 1]);
    let newest = || rig.simulation.logs(None).iter().map(|log| log.sequence).max();
    let before = newest();
    while newest() == before {
        rig.simulation.run(50);
    }
    mine(session).unwrap();
    assert_eq!(calls(), [2, 2]);
    for (call, expected) in [(Call::Rows, 3), (Call::StartMining, 4)] {
        rig.simulation.fail_next(call, Moment::Before, ora(310, "another sequence"));
        assert!(mine(session).is_err() && mine(session).is_ok());
        assert_eq!(calls(), [expected; 2]);
    }
    session.reconnect().unwrap();
    mine(session).unwrap();
    assert_eq!(calls(), [5, 5]);
}

/// A simulated database that limits the number of logins. It blocks the first range queries until
/// `together` of them are running, which proves that they run in parallel.
#[derive(Clone)]
struct Gate {
    instance: Instance,
    max_logins: usize,
    together: usize,
    logins: Arc<Mutex<usize>>,
    ranges: Arc<(Mutex<usize>, Condvar)>,
}

impl Backend for Gate {
    fn open(&self, service: &str, user: &str) -> Result<Box<dyn Statements>, Ora> {
        let mut logins = self.logins.lock().unwrap();
        *logins += 1;
        if *logins > self.max_logins {
            return Err(Ora::new(2391, "exceeded simultaneous SESSIONS_PER_USER limit"));
        }
        Ok(Box::new(GatedSession(self.clone(), self.instance.open(service, user)?)))
    }
}

struct GatedSession(Gate, Box<dyn Statements>);

impl Statements for GatedSession {
    fn execute(&mut self, sql: &str, binds: &[Value]) -> Reply {
        if sql.contains("AS OF SCN") && sql.contains(" <= :") {
            let (count, changed) = &*self.0.ranges;
            let mut count = count.lock().unwrap();
            *count += 1;
            changed.notify_all();
            let waited =
                changed.wait_timeout_while(count, TEST_TIMEOUT, |it| *it < self.0.together);
            if waited.unwrap().1.timed_out() {
                return Reply::Failed(Ora::new(600, "the ranges are not read in parallel"));
            }
        }
        self.1.execute(sql, binds)
    }
}

/// Reads all rows of SHOP.ORDERS in one call, although the request's limit is 20 rows.
fn orders(session: &mut dyn Session, by_key: bool) -> Vec<TableRow> {
    let layout =
        layouts(session).into_iter().find(|it| it.name.to_string() == "SHOP.ORDERS").unwrap();
    let key = layout.columns.iter().filter(|it| by_key && layout.primary_key.contains(&it.name));
    let (order, mut all) = (Vec::from_iter(key.cloned()), Vec::new());
    let read = TableRead {
        table: &layout.name,
        as_of: session.current_scn().unwrap(),
        columns: &layout.columns,
        large_max_bytes: 0,
        rows: TableRows::Behind { order: &order, frontier: &[], condition: None, limit: 20 },
    };
    let mut take = |row| {
        all.push(row);
        ControlFlow::Continue(())
    };
    session.table_rows(&read, &mut take).unwrap();
    all
}

#[test]
#[ignore = "slow: CI runs the main path"]
fn ranges_are_read_in_parallel_on_as_many_sessions_as_the_database_allows() {
    let rig =
        Rig::of(SimulationSettings { pdbs: 0, first_rows: 200, ..SimulationSettings::seeded(2) });
    for by_key in [true, false] {
        let serial = orders(&mut *rig.session(&[]).unwrap(), by_key);
        assert!(serial.len() > 100);
        // The first login is LogMiner's. A refused login is counted, and must not be repeated.
        for (max_logins, together, logins) in [(9, 4, 5), (3, 2, 4), (2, 1, 3)] {
            let (instance, ranges) = (rig.instance.clone(), Arc::default());
            let gate = Gate { instance, max_logins, together, logins: Arc::default(), ranges };
            let double = Double::start(ListenerConfig::default(), Arc::new(gate.clone())).unwrap();
            let port = double.port().to_string();
            let keys = [("cdc.database.port", &*port), ("cdc.snapshot.threads", "4")];
            assert!(
                orders(&mut *rig.session(&keys).unwrap(), by_key) == serial,
                "{by_key} {max_logins}"
            );
            assert_eq!(*gate.logins.lock().unwrap(), logins);
        }
    }
}

#[test]
fn any_stored_value_of_snapshot_threads_is_accepted() {
    let rig = Rig::of(SimulationSettings::seeded(2));
    let threads = |value| rig.settings(&[("cdc.snapshot.threads", value)]).queries.table_readers;
    assert_eq!(["", "0", "-1", "many", "4", "500"].map(threads), [1, 1, 1, 1, 4, 16]);
}
