//! The query of `V$LOGMNR_CONTENTS`, and its rows.

use std::collections::BTreeMap;

use highwater_oracle::transaction::row_id::{PLACEHOLDER, is_placeholder, object_prefix};
use highwater_oracle::{
    ClientSession, ObjectId, Operation, RedoAddress, RedoPoint, RedoRow, RedoThread, RowMark,
    RowQuery, SessionError, TransactionKey, Xid,
};

use crate::cells::Cells;
use crate::clock::Clock;
use crate::containers::ROOT;
use crate::statement::{Binds, Statement, any_of, is_in, joined, literal};

const COLUMNS: &str = "THREAD#, SCN, RS_ID, SSN, SRC_CON_ID, XIDUSN, XIDSLT, XIDSQN, OPERATION_CODE, ROLLBACK, \
    CSF, STATUS, INFO, TIMESTAMP, DATA_OBJ#, DATA_OBJV#, SRC_CON_NAME, SEG_OWNER, TABLE_NAME, ROW_ID, USERNAME, \
    SESSION#, SERIAL#, CLIENT_ID, SQL_REDO";

/// Condition for row operations: inserts, deletes, updates, pieces of large values, and operations
/// that LogMiner does not support.
const IS_ROW_OPERATION: &str =
    "OPERATION_CODE IN (1, 2, 3, 9, 10, 11, 28, 29, 68, 70, 71, 91, 92, 93, 255)";

/// SQL condition that selects the INTERNAL LogMiner rows that mark the end of a statement on LOBs
/// (Debezium dbz#1735). Such a row has a real ROWID, and is not the first of its transaction.
const IS_STATEMENT_END: &str =
    "OPERATION_CODE = 0 AND SUBSTR(ROW_ID, 7) <> 'AAAAAAAAAAAA' AND SEQUENCE# > 1";

/// SQL condition that selects START, COMMIT and ROLLBACK rows.
const IS_TRANSACTION_BOUNDARY: &str = "OPERATION_CODE IN (6, 7, 36)";

/// SQL condition that selects DDL rows, except the frequent DDL of Oracle-maintained schemas.
const IS_USER_DDL: &str = "(OPERATION_CODE = 5 AND (SEG_OWNER IS NULL OR SEG_OWNER NOT IN ('SYS', 'SYSTEM', \
    'AUDSYS', 'XDB', 'OUTLN', 'DBSNMP', 'MDSYS', 'CTXSYS', 'ORDSYS', 'WMSYS', 'LBACSYS', 'OJVMSYS', \
    'GSMADMIN_INTERNAL', 'DVSYS', 'APPQOSSYS', 'DBSFWUSER', 'GGSYS', 'ANONYMOUS', 'REMOTE_SCHEDULER_AGENT', \
    'SYS$UMF', 'DIP', 'ORACLE_OCM', 'XS$NULL', 'ORDDATA', 'OLAPSYS', 'DVF', 'GGSHAREDCAP', 'VECSYS')))";

/// SQL condition that selects `MISSING_SCN` rows, which report missing redo.
const IS_REDO_GAP: &str = "OPERATION_CODE = 34";

/// LogMiner's placeholder for an unknown user or owner.
const UNKNOWN: &str = "UNKNOWN";

/// Builds the mining query. It has no ORDER BY, so that rows arrive in redo order.
pub(crate) fn query(query: &RowQuery, in_list_max: usize) -> Statement {
    let mut binds = Binds::default();
    let until = binds.add(query.until);
    let after_resume = after_marks(query, &mut binds);

    // Before `unnamed_until`, rows that LogMiner cannot attribute to an owner are selected too,
    // except in the root container. Without containers, SRC_CON_ID is NULL.
    let unnamed = format!(
        "((SEG_OWNER IS NULL OR SEG_OWNER = '{UNKNOWN}') AND (SRC_CON_ID IS NULL OR SRC_CON_ID <> {ROOT}) AND SCN < {})",
        binds.add(query.unnamed_until)
    );
    let named =
        object_id_conditions(query, in_list_max).chain(table_name_conditions(query, in_list_max));
    let captured = named.chain([format!("({IS_ROW_OPERATION} AND {unnamed})")]);
    let captured = any_of(captured.chain(row_id_condition(query, in_list_max)));

    let users: Vec<_> = query.excluded_users.iter().map(|user| literal(user)).collect();
    let user_not_excluded =
        format!("(USERNAME IS NULL OR NOT ({}))", is_in("USERNAME", &users, in_list_max));

    // Within the range, select:
    // - row operations and statement ends of captured tables, unless their user is excluded,
    // - transaction boundaries, unless their user is excluded,
    // - DDL and gaps in the redo, whatever their user.
    let from = format!(
        "V$LOGMNR_CONTENTS WHERE SCN < {until} AND {after_resume} AND ((((({IS_ROW_OPERATION} OR ({IS_STATEMENT_END})) \
         AND {captured}) OR {IS_TRANSACTION_BOUNDARY}) AND {user_not_excluded}) OR {IS_USER_DDL} OR {IS_REDO_GAP})"
    );
    Statement::select(COLUMNS, &from).with(binds)
}

/// Builds the SQL condition that selects LogMiner rows after the resume address of their redo
/// thread.
///
/// A row is selected by SCN instead if it has no redo address, or if its thread has no resume
/// address.
fn after_marks(query: &RowQuery, binds: &mut Binds) -> String {
    let mut alternatives: Vec<_> = query.marks.iter().map(|mark| after_mark(mark, binds)).collect();
    let threads: Option<Vec<_>> = query.marks.iter().map(|mark| mark.thread).collect();
    let no_address = "TRIM(RS_ID) = '0x000000.00000000.0000'";
    // `threads` is `None` if a mark has no thread, in which case it applies to every thread.
    let unmarked = match threads {
        None => no_address.to_owned(),
        Some(threads) if threads.is_empty() => "1 = 1".to_owned(),
        Some(threads) => format!(
            "({no_address} OR THREAD# IS NULL OR THREAD# NOT IN ({}))",
            joined(threads, ", ")
        ),
    };
    alternatives.push(format!("({unmarked} AND SCN >= {})", binds.add(query.from)));
    any_of(alternatives)
}

/// Builds the condition for rows after one redo address (`mark`). A trimmed `RS_ID` is fixed-width
/// hexadecimal, so string order equals address order.
fn after_mark(mark: &RowMark, binds: &mut Binds) -> String {
    let rs_id = mark.address.rs_id();
    let above = binds.add(&*rs_id);
    let at = binds.add(&*rs_id);
    let ssn = binds.add(mark.address.ssn);
    let thread = mark.thread.map(|thread| format!("THREAD# = {thread} AND ")).unwrap_or_default();
    let operator = if mark.is_inclusive { ">=" } else { ">" };
    format!("({thread}(TRIM(RS_ID) > {above} OR (TRIM(RS_ID) = {at} AND SSN {operator} {ssn})))")
}

/// Builds the SQL conditions that select the redo of captured tables by object ID. There are
/// separate conditions for each container, because object IDs are unique only within a container.
fn object_id_conditions(query: &RowQuery, in_list_max: usize) -> impl Iterator<Item = String> {
    let by_container =
        grouped(query.objects.iter().map(|object| (object.container, object.number)));
    by_container.into_iter().map(move |(container, numbers)| match container {
        0 => is_in("DATA_OBJ#", &numbers, in_list_max),
        _ => {
            format!("(SRC_CON_ID = {container} AND {})", is_in("DATA_OBJ#", &numbers, in_list_max))
        }
    })
}

/// Builds the condition for INTERNAL rows whose ROWID points into a captured object. These rows have
/// no table name (debezium/debezium#8076), and may lack the object number too.
fn row_id_condition(query: &RowQuery, in_list_max: usize) -> Option<String> {
    let prefixes: Vec<_> =
        query.objects.iter().map(|object| literal(&object_prefix(object.number))).collect();
    let is_captured = || is_in("SUBSTR(ROW_ID, 1, 6)", &prefixes, in_list_max);
    (!prefixes.is_empty()).then(|| format!("(OPERATION_CODE = 0 AND {})", is_captured()))
}

fn table_name_conditions(query: &RowQuery, in_list_max: usize) -> impl Iterator<Item = String> {
    let by_owner =
        grouped(query.tables.iter().map(|name| ((&name.pdb, &name.owner), literal(&name.table))));
    by_owner.into_iter().map(move |((pdb, owner), tables)| {
        let pdb = pdb
            .as_ref()
            .map(|pdb| format!("SRC_CON_NAME = {} AND ", literal(pdb)))
            .unwrap_or_default();
        format!(
            "({pdb}SEG_OWNER = {} AND {})",
            literal(owner),
            is_in("TABLE_NAME", &tables, in_list_max)
        )
    })
}

fn grouped<K: Ord, V>(pairs: impl Iterator<Item = (K, V)>) -> BTreeMap<K, Vec<V>> {
    let mut groups = BTreeMap::<K, Vec<V>>::new();
    pairs.for_each(|(key, value)| groups.entry(key).or_default().push(value));
    groups
}

/// Decodes a result row. The fields are read in the order of [`COLUMNS`].
pub(crate) fn row(row: &mut Cells, clock: Clock) -> Result<RedoRow, SessionError> {
    let at = point(row)?;
    let container = row.number_or_zero()?;
    let xid = Xid {
        usn: row.number_or_zero()?,
        slot: row.number_or_zero()?,
        sequence: row.number_or_zero()?,
    };
    let unless_unknown = |name: Option<String>| name.filter(|name| name != UNKNOWN);
    let mut redo_row = RedoRow {
        at,
        transaction: TransactionKey { container, xid },
        operation: Operation::from_code(row.number()?),
        is_undo: row.is("1")?,
        is_continued: row.is("1")?,
        status: row.number_or_zero()?,
        info: row.optional()?,
        time_us: clock.time_us(row.seconds()?),
        object: ObjectId { container, number: row.number_or_zero()? },
        object_version: row.number_or_zero()?,
        pdb: row.optional()?.filter(|_| container > ROOT),
        owner: unless_unknown(row.optional()?),
        table: row.optional()?,
        row_id: row.text()?,
        user: unless_unknown(row.optional()?),
        session: ClientSession {
            number: row.number_or_zero()?,
            serial: row.number_or_zero()?,
            client_id: row.optional()?,
        },
        sql_redo: row.optional()?,
    };
    // For an object that is missing from the dictionary, the table name is only `OBJ#` and a
    // number.
    redo_row.table.take_if(|_| redo_row.owner.is_none());
    // Placeholders are compared with each other, and some have an object number.
    if is_placeholder(&redo_row.row_id) {
        PLACEHOLDER.clone_into(&mut redo_row.row_id);
    }
    Ok(redo_row)
}

fn point(row: &mut Cells) -> Result<RedoPoint, SessionError> {
    let thread = RedoThread(row.number_or_zero()?);
    let scn = row.scn()?;
    let rs_id = row.text()?;
    let address = RedoAddress::parse(&rs_id, row.number_or_zero()?);
    Ok(RedoPoint {
        thread,
        scn,
        address: address.map_err(|error| row.unexpected(&error.to_string()))?,
    })
}
