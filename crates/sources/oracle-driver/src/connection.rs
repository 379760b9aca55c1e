//! Opens an Oracle driver connection, and runs SQL requests on the thread that owns the connection.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::Duration;

use highwater_oracle::mining::ora::OraClasses;
use highwater_oracle::settings::{DatabaseSettings, Target};
use highwater_oracle::{ErrorClass, SessionError};
use oracledb::{Config, Connection, Error, Row, ToDbValue};

use crate::failure::{self, Failure};
use crate::statement::{Bind, Statement};
use crate::unwinding;

/// Connect timeout for one address, after which the next address in the list is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A statement for a connection's thread to run.
pub(crate) struct Request {
    pub(crate) statement: Statement,
    /// Rows per fetch, or `None` if the statement is not a query.
    pub(crate) fetch: Option<u32>,
    /// Time without a response after which the server is asked to cancel the statement.
    pub(crate) timeout: Duration,
    /// The channel for the results. A query stops when the receiver is dropped.
    pub(crate) answers: SyncSender<Answer>,
}

/// One message of a request's result.
pub(crate) enum Answer {
    Rows(Vec<Row>),
    Done,
    Failed(Failure),
}

/// Logs on and returns the connection with the database's major version, such as 19.
pub(crate) fn log_on(
    database: &DatabaseSettings,
    classes: &OraClasses,
) -> Result<(Connection, usize), SessionError> {
    let log_on = || {
        let connection = oracledb::connect(config(database)?)?;
        // The driver sends this with the first statement.
        connection.set_module("highwater")?;
        let release = connection.version()?.0;
        Ok((connection, release))
    };
    match catch_unwind(AssertUnwindSafe(log_on)) {
        Ok(outcome) => outcome.map_err(|error| failure::classify_logon_error(&error, classes)),
        Err(panic) => {
            let message = panic.downcast_ref::<String>().map(String::as_str);
            Err(failure::classify_logon_panic(
                message.or(panic.downcast_ref().copied()).unwrap_or_default(),
            ))
        }
    }
}

fn config(database: &DatabaseSettings) -> Result<Config, Error> {
    let config = Config::default()
        .set_credentials(&database.user, &database.password)
        .set_transport_connect_timeout(Some(CONNECT_TIMEOUT))
        .set_wallet_password(&database.wallet_password)
        // A cached cursor would outlive a container switch or a cancelled read.
        .set_stmtcachesize(0)
        .set_connect_string(&connect_string(database))?;
    Ok(match &database.wallet {
        Some(folder) => config.set_wallet_location(folder.to_string_lossy()),
        None => config,
    })
}

/// Builds the Oracle connect descriptor.
///
/// The descriptor requests large network packets, because the driver parses a response again after
/// each packet. It sets no retry delay, because the driver would also sleep after the last attempt.
fn connect_string(database: &DatabaseSettings) -> String {
    let (host, port, data) = match &database.target {
        Target::ConnectString(text) => return text.clone(),
        Target::Service { host, port, service } => (host, port, format!("SERVICE_NAME={service}")),
        Target::Sid { host, port, sid } => (host, port, format!("SID={sid}")),
    };
    let protocol = if database.wallet.is_some() { "TCPS" } else { "TCP" };
    format!(
        "(DESCRIPTION=(SDU=65535)(RETRY_DELAY=0)(ADDRESS=(PROTOCOL={protocol})(HOST={host})(PORT={port}))\
         (CONNECT_DATA=({data})))"
    )
}

/// Runs requests until the channel closes or the connection breaks, then logs off. The logoff may
/// block indefinitely.
pub(crate) fn serve(connection: Connection, requests: Receiver<Request>, classes: &OraClasses) {
    for request in requests {
        let answers = request.answers.clone();
        let on_panic = move |message: &str| {
            let error =
                SessionError::new(ErrorClass::Transient, format!("the driver failed: {message}"));
            let _ = answers.send(Answer::Failed(Failure::Broken(error)));
        };
        let answer = match unwinding::never(on_panic, || run(&connection, &request)) {
            Ok(()) => Answer::Done,
            Err(error) => Answer::Failed(Failure::of(&error, classes)),
        };
        // A caller that stopped listening misses this error. Close the connection, so that the rest
        // of this response is not taken for the next one.
        let is_broken = matches!(answer, Answer::Failed(Failure::Broken(_)));
        let _ = request.answers.send(answer);
        if is_broken {
            break;
        }
    }
    let _ = catch_unwind(AssertUnwindSafe(|| drop(connection)));
}

fn run(connection: &Connection, request: &Request) -> Result<(), Error> {
    let Request { statement: Statement { sql, binds }, fetch, timeout, answers } = request;
    connection.set_call_timeout(Some(*timeout))?;
    let binds = binds.iter().map(|bind| match bind {
        Bind::Number(number) => number as &dyn ToDbValue,
        Bind::Text(text) => text,
    });
    let binds: Vec<_> = binds.collect();
    let statement = connection.statement(sql)?.exclude_from_cache();
    let Some(fetch) = *fetch else { return statement.build()?.execute(&binds).map(drop) };
    let mut cursor = statement.fetch_array_size(fetch).build()?.query(&binds)?;
    loop {
        let rows: Vec<Row> = cursor.by_ref().take(fetch as usize).collect::<Result<_, _>>()?;
        let is_last = rows.len() < fetch as usize;
        if answers.send(Answer::Rows(rows)).is_err() || is_last {
            return Ok(());
        }
    }
}
