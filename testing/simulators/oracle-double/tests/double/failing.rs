//! Errors, breaks and faults.

use std::time::Duration;

use highwater_oracle_double::{Double, Fault};
use oracledb::{Connection, Error, ErrorKind};

use crate::{connect, connected, failure, one, ora, profiles, start};

#[test]
fn an_error_leaves_the_session_usable() {
    connected(|connection, _| {
        let error = failure(connection.query("select * from nowhere", &[]));
        assert_eq!(error.to_string(), "ORA-00942: table or view does not exist");
        assert_eq!(ora(connection.query("select * from misfit", &[])), 600);
        assert_eq!(one(connection).unwrap(), 1);
    });
}

#[test]
fn an_error_can_interrupt_a_result_set() {
    connected(|connection, _| {
        let mut rows = connection.query("select * from too_old", &[]).unwrap();
        // Two rows arrive with the execute call, then two full fetches. The error replaces the
        // third fetch.
        assert_eq!(rows.by_ref().take(202).flatten().count(), 202);
        assert_eq!(ora(rows.next().unwrap()), 1555);
        assert_eq!(one(connection).unwrap(), 1);
    });
}

#[test]
fn unsupported_features_are_rejected_explicitly() {
    connected(|connection, _| {
        let locators = connection.statement("select * from lobs").unwrap().fetch_lobs();
        assert_eq!(ora(locators.build().unwrap().query_row(&[])), 3001);
        let error = failure(connection.query("select :1 from dual", &[&true]));
        assert!(error.to_string().ends_with("an unreadable bind of type 252"), "{error}");
    });
}

#[test]
fn open_cursors_are_limited() {
    connected(|connection, _| {
        let open = || connection.query("select * from series", &[]);
        let _held: Vec<_> =
            (0..connection.max_open_cursors().unwrap()).map(|_| open().unwrap()).collect();
        assert_eq!(ora(open()), 1000);
    });
}

/// Returns a connection whose call has timed out. The driver applies the call timeout to the break
/// too, so this retries with a longer timeout on a loaded machine.
fn timed_out(double: &Double, wait: Duration) -> Connection {
    let connection = connect(double).unwrap();
    connection.set_call_timeout(Some(wait)).unwrap();
    match failure(connection.query("select * from slow", &[])).kind() {
        ErrorKind::CallTimeoutExceeded => connection,
        ErrorKind::UnableToRecover if wait < Duration::from_secs(10) => timed_out(double, wait * 4),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_timeout_cancels_the_call_but_keeps_the_session() {
    for double in profiles().map(start) {
        let connection = timed_out(&double, Duration::from_millis(100));
        connection.set_call_timeout(None).unwrap();
        assert_eq!(one(&connection).unwrap(), 1);
    }
}

#[test]
fn a_frozen_server_ignores_a_break() {
    connected(|connection, double| {
        double.plan(double.messages(), Fault::Delay(Duration::MAX));
        connection.set_call_timeout(Some(Duration::from_millis(50))).unwrap();
        assert_eq!(failure(one(connection)).kind(), &ErrorKind::UnableToRecover);
    });
}

#[test]
fn closing_a_connection_does_not_stop_the_server() {
    connected(|connection, double| {
        assert_eq!(
            failure(connection.query("select * from cut", &[])).kind(),
            &ErrorKind::DeadConnection
        );
        let second = connect(double).unwrap();
        double.cut_all();
        assert!(one(&second).is_err());
        assert_eq!(one(&connect(double).unwrap()).unwrap(), 1);
    });
}

/// Performs every kind of exchange once.
fn visit(double: &Double) -> Result<(), Error> {
    let mut connection = connect(double)?;
    connection.execute("begin remember(:1, :2); end;", &[&1, &2])?;
    connection.query("select * from every_type", &[])?.try_for_each(|row| row.map(drop))?;
    connection.close()
}

#[test]
fn every_fault_is_detected_in_every_response() {
    for double in profiles().map(start) {
        visit(&double).unwrap();
        for at in 0..double.messages() {
            for fault in [Fault::Cut, Fault::CutInside, Fault::Corrupt, Fault::Refuse(12516)] {
                double.plan(double.messages() + at, fault);
                assert!(visit(&double).is_err(), "{fault:?} at {at}");
            }
            double.plan(double.messages() + at, Fault::Delay(Duration::from_millis(1)));
            visit(&double).unwrap();
        }
    }
}

#[test]
fn a_refusal_carries_its_error_number() {
    connected(|connection, double| {
        double.plan(double.messages(), Fault::Refuse(1291));
        assert_eq!(ora(one(connection)), 1291);
        double.plan(double.messages(), Fault::Refuse(12516));
        let refused = failure(connect(double));
        assert!(matches!(refused.kind(), ErrorKind::ListenerRefusedConnection(.., 12516)));
    });
}

#[test]
fn flip_inverts_the_specified_byte() {
    const FIRST_MESSAGE: usize = 10;
    connected(|connection, double| {
        double.plan(double.messages(), Fault::Flip(FIRST_MESSAGE));
        assert!(matches!(
            failure(one(connection)).kind(),
            ErrorKind::UnknownTtcMessageType(239, _)
        ));
    });
}
