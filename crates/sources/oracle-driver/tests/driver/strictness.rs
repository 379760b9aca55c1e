//! Checks that the simulated Oracle server rejects the SQL and missing privileges that a real
//! server rejects. The other tests rely on this to validate the source's SQL and grants.

use highwater_oracle::{ErrorClass, SessionError};
use highwater_oracle_double::{Backend as _, Grants, Profile, Reply, Value};
use highwater_oracle_driver::Platform;
use highwater_oracle_sim::SimulationSettings;

use crate::load::mine;
use crate::reading::{layouts, rich, table};
use crate::rig::{Rig, script};

#[test]
fn invalid_sql_gets_oracles_error() {
    let rig = rich(Profile::V19);
    let mut session = rig.instance.open("ORCL", "c##cdc").unwrap();
    let mut error =
        |sql: &str, binds: usize| match session.execute(sql, &vec![Value::from(1); binds]) {
            Reply::Failed(error) => error.number,
            _ => 0,
        };
    let list = |items| format!("SELECT 1 FROM DUAL WHERE 1 IN ({})", vec!["1"; items].join(", "));
    for (sql, binds, expected) in [
        ("SELECT L.STATUS, MEMBER FROM V$LOG L, V$LOGFILE WHERE L.GROUP# = V$LOGFILE.GROUP#", 0, 0),
        ("SELECT STATUS FROM V$LOG, V$LOGFILE", 0, 918),
        ("SELECT STATUS, L.STATUS FROM V$LOG L ORDER BY STATUS", 0, 960),
        ("SELECT V$LOG.STATUS FROM V$LOG L", 0, 904),
        ("SELECT \"status\" FROM V$LOG", 0, 904),
        ("SELECT NO_SUCH(1) FROM DUAL WHERE 1 = 0", 0, 904),
        ("SELECT HEXTORAW('1', '2') FROM DUAL WHERE 1 = 0", 0, 909),
        ("SELECT XMLSERIALIZE(CONTENT DUMMY AS CLOB) FROM DUAL", 0, 0),
        ("SELECT 1 FROM V$NO_SUCH", 0, 942),
        ("SELECT SIZE FROM DUAL", 0, 936),
        ("SELECT 1 FROM DUAL WHERE 1 IN ()", 0, 936),
        ("SELECT \"\" FROM DUAL", 0, 1741),
        (&format!("SELECT {} FROM DUAL", "A".repeat(129)), 0, 972),
        (&format!("SELECT '{}' FROM DUAL", "A".repeat(4_001)), 0, 1704),
        (&list(1_000), 0, 0),
        (&list(1_001), 0, 1795),
        ("SELECT :1, :1 FROM DUAL", 1, 1008),
        ("SELECT :1 FROM DUAL", 2, 1006),
        (
            "BEGIN DBMS_LOGMNR.ADD_LOGFILE(LOGFILENAME => :1, OPTIONS => DBMS_LOGMNR.NEW); END;",
            0,
            1008,
        ),
        ("ALTER SESSION SET NLS_NO_SUCH = 'A'", 0, 2248),
    ] {
        assert_eq!(error(sql, binds), expected, "{sql:.100}");
    }
    assert_eq!(Grants::of_script("GRANT SELECT ON V$LOG TO U;").unwrap_err().number, 2030);
}

/// Mines a log and reads a table as a user set up by `script`.
fn capture(rig: &Rig, script: &str) -> Result<(), SessionError> {
    rig.instance.shape().grants = Some(Grants::of_script(script).unwrap());
    let session = &mut *rig.session(&[])?;
    mine(session)?;
    let layout = layouts(session).pop().unwrap();
    table(session, &layout, &[]).map(drop)
}

#[test]
fn a_missing_grant_is_reported_as_such() {
    let rig = Rig::of(SimulationSettings { pdbs: 1, ..SimulationSettings::seeded(2) });
    let whole = script(Platform::OnPremises, true);
    assert_eq!(capture(&rig, &whole), Ok(()));
    for (removed, ora) in [
        ("CREATE SESSION", 1045),
        ("GRANT LOGMINING", 1031),
        ("EXECUTE", 6550),
        ("V_$LOGMNR_CONTENTS", 942),
        ("SET CONTAINER TO", 1031),
        ("SELECT ANY TABLE", 942),
        ("FLASHBACK", 1031),
        ("DBA_EXTENTS", 942),
    ] {
        let script =
            Vec::from_iter(whole.lines().filter(|line| !line.contains(removed))).join("\n");
        let error = capture(&rig, &script).unwrap_err();
        assert_eq!((error.class, error.ora), (ErrorClass::Privilege, Some(ora)), "{removed}");
    }
    let in_root = whole.replace("DBA_EXTENTS TO c##cdc CONTAINER=ALL", "DBA_EXTENTS TO c##cdc");
    assert_eq!(capture(&rig, &in_root).unwrap_err().ora, Some(942));
    let error = capture(&rig, &whole.replace("CONTAINER_DATA=ALL", "")).unwrap_err();
    assert!(error.message.contains("CONTAINER_DATA=ALL"), "{error}");
}

#[test]
fn the_script_for_rds_grants_enough() {
    let rig = Rig::of(SimulationSettings { pdbs: 0, ..SimulationSettings::seeded(2) });
    assert_eq!(capture(&rig, &script(Platform::Rds, false)), Ok(()));
}
