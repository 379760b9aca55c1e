//! Tests Oracle's Rust driver against the double, in both profiles.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod connecting;
mod failing;
mod querying;
#[path = "../../examples/scripted_oracle/script.rs"]
mod script;

use std::sync::Arc;

use highwater_oracle_double::{Double, ListenerConfig, Profile};
use oracledb::{Config, Connection, Error, ErrorKind};

fn profiles() -> [ListenerConfig; 2] {
    [Profile::V19, Profile::V23]
        .map(|profile| ListenerConfig { profile, ..ListenerConfig::default() })
}

fn start(listening: ListenerConfig) -> Double {
    Double::start(listening, Arc::new(script::Script::default())).unwrap()
}

fn config(address: &str) -> Config {
    Config::default().set_connect_string(address).unwrap().set_credentials("c##cdc", "secret")
}

/// Returns a connect descriptor. Without `RETRY_DELAY=0`, the driver sleeps for a second after a
/// refusal, although it does not retry.
fn address(double: &Double, name: &str) -> String {
    let at = format!("(ADDRESS=(PROTOCOL=tcp)(HOST=127.0.0.1)(PORT={}))", double.port());
    format!("(DESCRIPTION=(RETRY_DELAY=0){at}(CONNECT_DATA=({name})))")
}

fn connect(double: &Double) -> Result<Connection, Error> {
    oracledb::connect(config(&address(double, "SERVICE_NAME=orcl")))
}

/// Runs a test on a connection to a double of each profile.
fn connected(test: impl Fn(&Connection, &Double)) {
    for double in profiles().map(start) {
        test(&connect(&double).unwrap(), &double);
    }
}

fn one(connection: &Connection) -> Result<u32, Error> {
    connection.query_row("select 1 from dual", &[])?.get(0)
}

fn failure<T>(result: Result<T, Error>) -> Error {
    result.err().unwrap()
}

/// Returns the ORA error number of a failed result.
fn ora<T>(result: Result<T, Error>) -> usize {
    match failure(result).kind() {
        ErrorKind::DbError(error) => error.code(),
        other => panic!("not an error of the database: {other:?}"),
    }
}
