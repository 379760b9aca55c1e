//! Tests of successful statements.

use highwater_oracle_double::ListenerConfig;
use oracledb::{OracleIntervalDS, OracleIntervalYM, OracleNumber, OracleTimestamp, Row};

use crate::{connect, connected, profiles, start};

fn all(connection: &oracledb::Connection, sql: &str) -> Vec<Row> {
    connection.query(sql, &[]).unwrap().map(Result::unwrap).collect()
}

fn is_null(row: &Row) -> bool {
    (0..row.columns().len()).all(|at| matches!(row.get::<Option<String>>(at), Ok(None)))
}

#[test]
fn every_type_is_fetched_as_value_repeat_and_null() {
    connected(|connection, _| {
        let rows = all(connection, "select * from every_type");
        rows[..2].iter().for_each(has_every_type);
        assert!(rows.len() == 3 && is_null(&rows[2]));
    });
}

fn has_every_type(row: &Row) {
    let texts = [0, 1, 2, 3, 12].map(|at| row.get::<String>(at).unwrap());
    let number = "-1234567890123456789012345678.0123456789";
    assert_eq!(texts, [number, "grüß 🌊", "水位 🌊", "long", "AAAR3sAAEAAAACXAA/"]);
    let time = |at: usize| row.get::<OracleTimestamp>(at).unwrap().to_string();
    assert_eq!(time(4), "2024-02-29T23:59:58.000000000");
    assert_eq!(time(5), "2024-02-29T23:59:58.123456789");
    assert_eq!(time(6), "2024-03-01T04:59:58.123456789Z");
    assert_eq!(row.get::<Vec<u8>>("C8").unwrap(), [0, 1, 255]);
    assert_eq!((row.get::<f32>(8).unwrap(), row.get::<f64>(9).unwrap()), (1.5, -0.1));
    assert_eq!(row.get::<OracleIntervalYM>(10).unwrap(), OracleIntervalYM::new(-1, -2));
    assert_eq!(
        row.get::<OracleIntervalDS>(11).unwrap(),
        OracleIntervalDS::new(1, 2, 3, 4, 500_000_000)
    );
}

#[test]
fn bind_values_round_trip() {
    let number: OracleNumber = "-0.00123".parse().unwrap();
    let time = OracleTimestamp::new_timestamp(1999, 12, 31, 1, 2, 3, 4);
    connected(|connection, _| {
        let sql = "select :1, :2, :3, :4, :5, :6 from dual";
        let row = connection
            .query_row(sql, &[&number, &"ü", &time, &vec![7_u8], &-2.5_f64, &None::<String>])
            .unwrap();
        assert_eq!([0, 1].map(|at| row.get::<String>(at).unwrap()), ["-0.00123", "ü"]);
        assert_eq!((row.get(2).unwrap(), row.get(3).unwrap()), (time, vec![7_u8]));
        assert_eq!((row.get(4).unwrap(), row.get(5).unwrap()), (-2.5_f64, None::<String>));
    });
}

#[test]
fn a_long_request_spans_packets_and_its_binds_keep_their_order() {
    let (sql, long) =
        (format!("select :1, :2 from dual{}", " ".repeat(200_000)), "x".repeat(50_000));
    connected(|connection, _| {
        let row = connection.query_row(&sql, &[&long, &"short"]).unwrap();
        assert_eq!([0, 1].map(|at| row.get::<String>(at).unwrap()), [&long, "short"]);
    });
}

#[test]
fn an_open_cursor_is_reexecuted_with_new_binds() {
    connected(|connection, _| {
        for (prefetch, n) in [(1, 1), (1, 2), (0, 3), (2, 4)] {
            let statement =
                connection.statement("select :1 from dual").unwrap().prefetch_rows(prefetch);
            let row = statement.fetch_array_size(1).build().unwrap().query_row(&[&n]).unwrap();
            assert_eq!(row.get::<i32>(0).unwrap(), n);
        }
    });
}

#[test]
fn large_results_are_fetched_with_any_packet_size() {
    let expected: Vec<_> = (0..5000).map(|n| (n, format!("group {}", n / 7))).collect();
    for (usual, largest_packet) in
        profiles().into_iter().flat_map(|usual| [(usual.clone(), 512), (usual, 8192)])
    {
        let double = start(ListenerConfig { largest_packet, ..usual });
        let rows = all(&connect(&double).unwrap(), "select * from series");
        let rows: Vec<(u32, String)> =
            rows.iter().map(|row| (row.get(0).unwrap(), row.get(1).unwrap())).collect();
        assert_eq!(rows, expected);
    }
}

#[test]
fn lobs_are_fetched_inline() {
    connected(|connection, _| {
        // The first query leaves its cursor open with its defines, the second closes it.
        let first = connection.statement("select * from lobs").unwrap().fetch_array_size(1);
        has_lobs(&first.build().unwrap().query_row(&[]).unwrap());
        for rows in [(); 2].map(|()| all(connection, "select * from lobs")) {
            rows[..2].iter().for_each(has_lobs);
            assert!(rows.len() == 3 && is_null(&rows[2]));
        }
    });
}

fn has_lobs(row: &Row) {
    assert!(row.get::<String>(1).unwrap() == "ä🌊".repeat(50_000));
    assert!(row.get::<String>(2).unwrap() == "水🌊".repeat(1000));
    assert!(row.get::<Vec<u8>>(3).unwrap() == [29; 70_000]);
}

#[test]
fn plsql_block_receives_its_binds_on_each_execution() {
    connected(|connection, _| {
        for (scn, name) in [(u64::MAX, "one"), (2, "two"), (3, "a longer one")] {
            connection.execute("begin remember(:1, :2); end;", &[&scn, &name]).unwrap();
            let row = connection.query_row("select * from remembered", &[]).unwrap();
            assert_eq!((row.get(0).unwrap(), row.get(1).unwrap()), (scn, name));
        }
    });
}

#[test]
fn piggybacks_are_read_and_cursors_closed() {
    connected(|connection, _| {
        connection.set_module("module").and(connection.set_client_info("")).unwrap();
        connection.execute("alter session set time_zone = 'UTC'", &[]).unwrap();
        connection.ping().and(connection.commit()).and(connection.rollback()).unwrap();
        // The driver closes a cursor when its rows end, and opens another the next time.
        for _ in 0..=connection.max_open_cursors().unwrap() {
            assert_eq!(all(connection, "select 1 from dual").len(), 1);
        }
    });
}
