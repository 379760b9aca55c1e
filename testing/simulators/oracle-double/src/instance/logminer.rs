//! `DBMS_LOGMNR` and `V$LOGMNR_CONTENTS`.

use std::ops::ControlFlow;

use highwater_oracle::{Dictionary, MiningStart, Operation, RedoRow, Scn, Session as _};

use super::session::InstanceSession;
use super::{ZONE, shown};
use crate::sql::{Relation, row};
use crate::{Ora, Value};

const CONTENTS: &str = "THREAD# SCN RS_ID SSN SRC_CON_ID XIDUSN XIDSLT XIDSQN OPERATION_CODE ROLLBACK CSF STATUS INFO \
    TIMESTAMP DATA_OBJ# DATA_OBJV# SRC_CON_NAME SEG_OWNER TABLE_NAME ROW_ID USERNAME SESSION# SERIAL# CLIENT_ID SQL_REDO \
    SEQUENCE#";

/// The supported LogMiner option strings and the dictionary that each selects. The simulation
/// writes statements without ROWID and delimiter, and supports no other options.
const OPTIONS: [(&str, Dictionary); 2] = [
    ("DICT_FROM_ONLINE_CATALOG + NO_ROWID_IN_STMT + NO_SQL_DELIMITER); END;", Dictionary::Online),
    (
        "DICT_FROM_REDO_LOGS + DDL_DICT_TRACKING + NO_ROWID_IN_STMT + NO_SQL_DELIMITER); END;",
        Dictionary::Redo,
    ),
];

impl InstanceSession {
    /// Runs a PL/SQL block. `block` is the text after BEGIN.
    pub(super) fn run(&mut self, block: &str, binds: &[Value]) -> Result<(), Ora> {
        let (procedure, rest) = block.split_once(['(', ';']).unwrap_or((block, ""));
        let package = procedure.split('.').next().unwrap_or(procedure);
        self.hear(procedure, self.may_execute(package)).map_err(|_| {
            Ora::new(6550, format!("PLS-00201: identifier '{package}' must be declared"))
        })?;
        self.require("LOGMINING")?;
        let unknown = || Ora::new(6550, format!("the double does not know {block:.200}"));
        match (procedure, &*rest.replace("DBMS_LOGMNR.", ""), binds) {
            (
                "DBMS_LOGMNR.ADD_LOGFILE",
                "LOGFILENAME => :1, OPTIONS => NEW); END;",
                [Value::Text(name)],
            ) => {
                self.added.clear();
                self.add(name)
            }
            (
                "DBMS_LOGMNR.ADD_LOGFILE",
                "LOGFILENAME => :1, OPTIONS => ADDFILE); END;",
                [Value::Text(name)],
            ) => self.add(name),
            ("DBMS_LOGMNR.START_LOGMNR", arguments, _) => {
                let start = self.start(arguments, binds).ok_or_else(unknown)?;
                Ok(self.simulated.start_mining(&start)?)
            }
            ("DBMS_LOGMNR.END_LOGMNR", rest, []) if rest.contains("SQLCODE <> -1307") => {
                self.added.clear();
                self.simulated.end_mining();
                Ok(())
            }
            ("DBMS_LOGMNR_D.BUILD", "OPTIONS => DBMS_LOGMNR_D.STORE_IN_REDO_LOGS); END;", []) => {
                self.build()
            }
            _ => Err(unknown()),
        }
    }

    /// Adds the log that the file currently holds to the LogMiner session.
    fn add(&mut self, name: &str) -> Result<(), Ora> {
        let simulation = &self.instance.simulation;
        if simulation.is_in_pdb() {
            return Err(Ora::new(65_040, "operation not allowed from within a pluggable database"));
        }
        if self.added.iter().any(|log| log.name == name) {
            return Err(Ora::new(1289, format!("cannot add duplicate logfile {name}")));
        }
        let places = simulation.destinations().into_iter().map(Some).chain([None]);
        let log = places.flat_map(|place| simulation.logs(place)).find(|log| log.name == name);
        // An online member whose new log is not listed yet gets a different error than a missing
        // archived log.
        let number = if name.ends_with(".log") { 1291 } else { 1284 };
        self.added
            .push(log.ok_or_else(|| Ora::new(number, format!("file {name} cannot be opened")))?);
        Ok(())
    }

    fn start(&self, arguments: &str, binds: &[Value]) -> Option<MiningStart> {
        let (range, options) = arguments.split_once("OPTIONS => ")?;
        let scn = |digits: &String| digits.parse().ok().map(Scn);
        let (start, end) = match (range, binds) {
            ("STARTSCN => :1, ", [Value::Number(start)]) => (scn(start)?, Scn::MAX),
            ("STARTSCN => :1, ENDSCN => :2, ", [Value::Number(start), Value::Number(end)]) => {
                (scn(start)?, scn(end)?)
            }
            _ => return None,
        };
        let (_, dictionary) = OPTIONS.into_iter().find(|(known, _)| *known == options)?;
        Some(MiningStart { logs: self.added.clone(), start, end, dictionary })
    }

    fn build(&mut self) -> Result<(), Ora> {
        if self.instance.shape().is_standby {
            return Err(Ora::new(
                16_000,
                "database or pluggable database open for read-only access",
            ));
        }
        Ok(self.simulated.build_dictionary()?)
    }

    pub(super) fn contents(&mut self) -> Relation {
        let (mut rows, own) = (Vec::new(), self.container.0);
        let is_in_pdb = self.instance.simulation.is_in_pdb();
        let read = self.simulated.contents(None, &mut |row| {
            rows.extend((!is_in_pdb || row.transaction.container == own).then(|| values(row)));
            ControlFlow::Continue(())
        });
        Relation { failure: read.err().map(Ora::from), ..Relation::of(CONTENTS, rows) }
    }
}

/// Converts a redo row to a view row, with LogMiner's placeholders for unknown values.
fn values(row: RedoRow) -> Vec<Value> {
    let (at, xid, session) = (row.at, row.transaction.xid, row.session);
    let rs_id = at.address.map_or("0x000000.00000000.0000".to_owned(), |address| address.rs_id());
    let is_unnamed =
        row.owner.is_none() && row.object.number != 0 && row.operation != Operation::Internal;
    let (owner, table) = match is_unnamed {
        true => (Some("UNKNOWN".to_owned()), Some(format!("OBJ# {}", row.object.number))),
        false => (row.owner, row.table),
    };
    row![
        at.thread.0,
        at.scn.0,
        format!(" {rs_id} "),
        at.address.map_or(0, |address| address.ssn),
        // Oracle Database Utilities: the SRC_CON columns are NULL in a non-CDB.
        Some(row.transaction.container).filter(|container| *container != 0),
        xid.usn,
        xid.slot,
        xid.sequence,
        row.operation.code(),
        u32::from(row.is_undo),
        u32::from(row.is_continued),
        row.status,
        row.info,
        shown(row.time_us, ZONE),
        row.object.number,
        row.object_version,
        row.pdb.unwrap_or_else(|| "SIM".to_owned()),
        owner,
        table,
        row.row_id,
        row.user.unwrap_or_else(|| "UNKNOWN".to_owned()),
        session.number,
        session.serial,
        session.client_id,
        row.sql_redo,
        // The simulation does not number the statements of a transaction beyond the first.
        if row.operation == Operation::Start { 1_u32 } else { 2 },
    ]
}
