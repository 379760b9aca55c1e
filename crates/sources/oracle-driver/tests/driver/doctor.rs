//! Tests of the doctor, the setup script and the redo profile.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connector::{Finding, Severity, SourceOffset};
use highwater_oracle::mining::topology::Topology;
use highwater_oracle::position::Position;
use highwater_oracle::{Operation, RedoProfile, Sessions as _, TableName};
use highwater_oracle_driver::{Driver, Platform};
use highwater_oracle_sim::SimulationSettings;

use crate::rig::{Rig, TEST_TIMEOUT, script};

/// Simulated misconfigurations. Each entry pairs overridden values of Oracle view columns with text
/// that the resulting `highwater doctor` finding must contain.
const FAULTS: &[(&str, &str)] = &[
    ("V$DATABASE.LOG_MODE=NOARCHIVELOG", "ALTER DATABASE ARCHIVELOG"),
    ("V$DATABASE.SUPPLEMENTAL_LOG_DATA_MIN=NO", "ALTER DATABASE ADD SUPPLEMENTAL"),
    (
        "V$DATABASE.SUPPLEMENTAL_LOG_DATA_MIN=NO,ALL_USERS.USERNAME=RDSADMIN",
        "alter_supplemental_logging",
    ),
    ("V$DATABASE.FORCE_LOGGING=NO", "ALTER DATABASE FORCE LOGGING;"),
    ("V$DATABASE.FORCE_LOGGING=NO,CDB_TABLES.LOGGING=NO", "are NOLOGGING: PDB1.SHOP."),
    ("V$DATABASE.FORCE_LOGGING=NO,ALL_USERS.USERNAME=RDSADMIN", "rdsadmin_util.force_logging"),
    ("CDB_CONSTRAINTS.DEFERRABLE=DEFERRABLE", "is deferrable"),
    ("CDB_CONSTRAINTS.VALIDATED=NOT VALIDATED", "is not validated"),
    ("ALL_USERS.USERNAME=RDSADMIN", "RDS keeps archived logs for 0 hours"),
    ("CDB_LOG_GROUPS.LOG_GROUP_TYPE=USER LOG GROUP", "no supplemental logging in"),
    ("CDB_LOG_GROUPS.LOG_GROUP_TYPE=PRIMARY KEY LOGGING", "of only the key in 2 of 2"),
    ("SESSION_PRIVS.PRIVILEGE=CREATE SESSION", "GRANT LOGMINING TO c##cdc CONTAINER=ALL;"),
    ("ALL_OBJECTS.OWNER=OTHER", "GRANT EXECUTE ON SYS.DBMS_LOGMNR TO"),
    ("V$CONTAINERS.CON_ID=1", "SET CONTAINER_DATA=ALL"),
    ("CDB_TAB_COLS.DATA_TYPE=BFILE", "unsupported types"),
    ("CDB_TAB_COLS.DATA_TYPE=JSON", "unsupported types"),
    ("CDB_TAB_COLS.COLUMN_NAME=A_NAME_OF_THIRTY_ONE_CHARACTERS", "longer than 30 characters"),
    ("CDB_TAB_COLS.DATA_TYPE=RAW,CDB_TAB_COLS.DATA_LENGTH=4001", "larger than 4000 bytes"),
    ("CDB_TAB_COLS.DATA_TYPE=CLOB", "records currently omit them"),
    ("CDB_CONSTRAINTS.STATUS=DISABLED,CDB_INDEXES.STATUS=UNUSABLE", "no usable key"),
    ("CDB_OBJECTS.OWNER=OTHER", "no table visible to the user matches"),
    ("V$ARCHIVED_LOG.DELETED=YES", "archived logs cover only"),
    ("V$PARAMETER.VALUE=119", "UNDO_RETENTION is 119"),
    ("V$ARCHIVE_DEST_STATUS.STATUS=ERROR", "no usable archive destination"),
    ("V$THREAD.ENABLED=DISABLED", "no enabled redo thread"),
    ("V$DATABASE.OPEN_MODE=MOUNTED", "and open mode"),
    ("V$INSTANCE.VERSION_FULL=18.3.0.0.0", "19c or later"),
    ("DBA_TAB_STATISTICS.OBJECT_TYPE=TABLE", "GATHER_FIXED_OBJECTS_STATS"),
    ("V$CONTAINERS.OPEN_MODE=MOUNTED", "PDB1 OPEN"),
    ("DBA_PDB_SAVED_STATES.CON_NAME=OTHER", "PDB1 SAVE STATE"),
];

fn rig() -> Rig {
    let rig = Rig::of(SimulationSettings { pdbs: 1, ..SimulationSettings::seeded(2) });
    rig.simulation.run(300);
    rig
}

fn examine(rig: &Rig, keys: &[(&str, &str)], stored: Option<&Position>) -> Vec<Finding> {
    Driver::default().examine(&rig.settings(keys), stored, TEST_TIMEOUT).unwrap()
}

#[track_caller]
fn assert_found(findings: &[Finding], words: &str) {
    assert!(format!("{findings:?}").contains(words), "{words}: {findings:#?}");
}

#[test]
#[ignore = "slow: CI runs the main path"]
fn a_healthy_database_has_no_error_and_each_fault_is_found() {
    let rig = rig();
    let healthy = examine(&rig, &[], None);
    let is_bad = |it: &Finding| it.severity == Severity::Error || it.code == "ORACLE_NOT_EXAMINED";
    assert!(!healthy.iter().any(is_bad), "{healthy:#?}");
    for (said, words) in FAULTS {
        assert!(!format!("{healthy:?}").contains(words), "{words}: {healthy:#?}");
        rig.say(said);
        assert_found(&examine(&rig, &[], None), words);
    }
}

#[test]
fn identity_invisible_and_extended_columns_are_no_errors() {
    let rig = rig();
    for said in [
        "IDENTITY_COLUMN=YES",
        "HIDDEN_COLUMN=YES",
        "DATA_LENGTH=32767,CDB_TAB_COLS.DATA_TYPE=VARCHAR2",
    ] {
        rig.say(&format!("CDB_TAB_COLS.{said}"));
        let findings = examine(&rig, &[], None);
        assert!(
            !format!("{findings:?}").contains("ORACLE_TABLES_NOT_CAPTURED"),
            "{said}: {findings:#?}"
        );
    }
}

#[test]
fn some_rules_depend_on_the_configuration() {
    let rig = Rig::of(SimulationSettings {
        threads: 2,
        has_primary_keys: false,
        ..SimulationSettings::seeded(2)
    });
    rig.say("CDB_TABLES.ROW_MOVEMENT=ENABLED,V$ARCHIVED_LOG.DICTIONARY_BEGIN=NO");
    let findings = examine(&rig, &[("cdc.key.missing", "rowid")], None);
    for words in ["cdc.rac.enabled=true", "DISABLE ROW MOVEMENT", "builds are disabled"] {
        assert_found(&findings, words);
    }
    rig.instance.shape().is_standby = true;
    let keys = [("cdc.rac.enabled", "true"), ("cdc.dictionary.build.interval.ms", "86400000")];
    let findings = examine(&rig, &keys, None);
    assert_found(&findings, "cdc.dictionary.database.url");
    assert!(!format!("{findings:?}").contains("cdc.rac.enabled"));
}

#[test]
fn logs_that_switch_often_are_found() {
    let rig = Rig::of(SimulationSettings { log_bytes: 4_096, ..SimulationSettings::seeded(2) });
    rig.simulation.run(3_000);
    assert_found(&examine(&rig, &[], None), "ADD LOGFILE THREAD 1");
}

#[test]
fn profile_fails_when_its_timeout_is_zero() {
    let rig = rig();
    let settings = rig.settings(&[]);
    let topology =
        Topology::probe(&mut *rig.session(&[]).unwrap(), &settings.mining, None).unwrap();
    let error = Driver::default().redo_profile(&settings, &topology, Duration::ZERO).unwrap_err();
    assert!(error.message.contains("the timeout expired"), "{error}");
}

#[test]
fn a_view_that_is_denied_hides_no_other_fault() {
    let rig = rig();
    rig.say("V$DATABASE.LOG_MODE=NOARCHIVELOG");
    rig.instance.shape().denied = ["V$THREAD", "CDB_TAB_COLS"].map(str::to_owned).into();
    let findings = examine(&rig, &[], None);
    for words in ["SYS.V_$THREAD", "SYS.CDB_TAB_COLS", "is not in ARCHIVELOG mode"] {
        assert_found(&findings, words);
    }
}

#[test]
fn a_position_of_another_database_or_without_redo_is_found() {
    let rig = rig();
    let identity = rig.session(&[]).unwrap().database().unwrap().identity;
    for (dbid, words) in [(identity.dbid, "are complete only from SCN"), (7, "with DBID 7")] {
        let mut offset = SourceOffset::default();
        for (field, value) in
            [("v", 1), ("dbid", dbid), ("resetlogs_scn", identity.resetlogs.0), ("resume_scn", 1)]
        {
            offset.set(field, value);
        }
        assert_found(&examine(&rig, &[], Some(&Position::read(&offset).unwrap())), words);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn script_grants_exactly_what_is_used_and_the_doctor_only_reads() {
    let rig = Rig::of(SimulationSettings {
        pdbs: 1,
        has_primary_keys: false,
        ..SimulationSettings::seeded(2)
    });
    examine(&rig, &[], None);
    assert!(rig.instance.heard().iter().all(|asked| !asked.starts_with("DBMS_")));
    let mut task = rig.task(&[("cdc.key.missing", "rowid")], &[]).await.unwrap();
    task.until(|came| came["type"] == "snapshot-complete").await;
    rig.session(&[]).unwrap().build_dictionary().unwrap();
    let heard = rig.instance.heard();
    let mut asked = BTreeSet::from_iter(heard.iter().filter_map(|it| it.split('.').next()));
    asked.retain(|it| !["DUAL", "ALL_USERS", "ALL_OBJECTS", "SESSION_PRIVS", "SHOP"].contains(it));
    // Needed only for large objects, and for a table without a log group of its own.
    asked.extend(["DBMS_LOB", "CDB_SUPPLEMENTAL_LOGGING"]);
    // Needed only for a copy of the schema.
    asked.extend(["DBA_SEQUENCES", "DBA_SOURCE"]);
    let script = script(Platform::OnPremises, true).replace("V_$", "V$");
    assert_eq!(asked, script.split_whitespace().filter_map(|it| it.strip_prefix("SYS.")).collect());
}

#[test]
fn reloads_are_flagged() {
    let mut profile = RedoProfile::default();
    let mut count = |owner: &str, operation, ddl, times| {
        let table = TableName { pdb: None, owner: owner.into(), table: "T".into() };
        (0..times).for_each(|_| profile.count(operation, Some(table.clone()), ddl));
    };
    count("SHOP", Operation::Ddl, " truncate table t", 1);
    count("STAGE", Operation::Delete, "", 1_000);
    ["SHOP", "STAGE", "LOG"].into_iter().for_each(|it| count(it, Operation::Insert, "", 1_000));
    let report = profile.report(&rig().settings(&[]).tables.tables);
    let patterns = [0, 1, 2].map(|nth| report["tables"][nth]["pattern"].as_str());
    assert_eq!(patterns, [Some("delete-and-reload"), Some("truncate-and-reload"), None]);
    assert_eq!(report["uncaptured_percent"], 74);
}

#[test]
fn the_newest_log_is_counted() {
    let rig = rig();
    let settings = rig.settings(&[]);
    let topology =
        Topology::probe(&mut *rig.session(&[]).unwrap(), &settings.mining, None).unwrap();
    let profile = Driver::default().redo_profile(&settings, &topology, TEST_TIMEOUT).unwrap();
    let report = profile.report(&settings.tables.tables);
    assert!(
        report["complete"] == true && report["hours"][0]["logs"].as_u64() > Some(0),
        "{report}"
    );
    assert!(report["tables"][0]["rows"].as_u64() > Some(0), "{report}");
}
