//! The calls of `DBMS_LOGMNR`.

use std::time::Duration;

use highwater_oracle::{Dictionary, ErrorClass, MiningStart, RedoLog, Scn, SessionError};

use crate::link::Link;
use crate::statement::{Binds, Statement};

/// The ORA code for "LogMiner was not started".
const NOT_STARTED: u32 = 1307;

/// Timeout of a dictionary build, which waits for running DDL.
const BUILD: Duration = Duration::from_secs(6 * 3_600);

/// Ends the LogMiner session and registers these logs for the next one.
pub(crate) fn set_logs(link: &mut Link, logs: &[RedoLog]) -> Result<(), SessionError> {
    end(link)?;
    for (nth, log) in logs.iter().enumerate() {
        let option = if nth == 0 { "NEW" } else { "ADDFILE" };
        let add = format!(
            "BEGIN DBMS_LOGMNR.ADD_LOGFILE(LOGFILENAME => :1, OPTIONS => DBMS_LOGMNR.{option}); END;"
        );
        link.execute(Statement::new(add).bind(&*log.name))?;
    }
    check_added(link, logs)
}

/// Starts LogMiner on the logs that were set. A further call replaces the range and the options.
pub(crate) fn start(link: &mut Link, start: &MiningStart) -> Result<(), SessionError> {
    let dictionary = match start.dictionary {
        Dictionary::Online => "DBMS_LOGMNR.DICT_FROM_ONLINE_CATALOG",
        Dictionary::Redo => "DBMS_LOGMNR.DICT_FROM_REDO_LOGS + DBMS_LOGMNR.DDL_DICT_TRACKING",
    };
    let mut binds = Binds::default();
    let first = binds.add(start.start);
    let last = if start.end == Scn::MAX {
        String::new()
    } else {
        format!("ENDSCN => {}, ", binds.add(start.end))
    };
    let call = format!(
        "BEGIN DBMS_LOGMNR.START_LOGMNR(STARTSCN => {first}, {last}OPTIONS => {dictionary} + \
         DBMS_LOGMNR.NO_ROWID_IN_STMT + DBMS_LOGMNR.NO_SQL_DELIMITER); END;"
    );
    link.execute(Statement::new(call).with(binds))
}

/// Checks that LogMiner registered the expected log sequences. Logs are added by file name, and an
/// online log may have been reused in the meantime. With several threads, LogMiner may not notice
/// the missing sequence.
fn check_added(link: &mut Link, logs: &[RedoLog]) -> Result<(), SessionError> {
    if logs.is_empty() {
        return Ok(());
    }
    // STATUS 4 marks a log file that is missing from the list.
    let query = Statement::select("THREAD_ID, THREAD_SQN", "V$LOGMNR_LOGS WHERE STATUS <> 4");
    let added: Vec<(u32, u64)> =
        link.list_dynamic_view(query, |row| Ok((row.number()?, row.number()?)))?;
    let Some(log) = logs.iter().find(|log| !added.contains(&(log.thread.0, log.sequence))) else {
        return Ok(());
    };
    let message = format!(
        "{} no longer contains sequence {} of thread {}",
        log.name, log.sequence, log.thread
    );
    Err(SessionError::new(ErrorClass::StepRetry, message))
}

pub(crate) fn end(link: &mut Link) -> Result<(), SessionError> {
    // Catch the error on the server. Before 23ai, every returned error costs an extra marker
    // exchange.
    link.execute(Statement::new(format!(
        "BEGIN DBMS_LOGMNR.END_LOGMNR; EXCEPTION WHEN OTHERS THEN IF SQLCODE <> -{NOT_STARTED} THEN RAISE; END IF; END;"
    )))
}

pub(crate) fn build_dictionary(link: &mut Link) -> Result<(), SessionError> {
    let call = "BEGIN DBMS_LOGMNR_D.BUILD(OPTIONS => DBMS_LOGMNR_D.STORE_IN_REDO_LOGS); END;";
    link.execute_within(Statement::new(call), BUILD)
}
