//! Tests of a task against different database topologies, and of the statements that it sends.

use highwater_oracle::ErrorClass;
use highwater_oracle_sim::{Quirk, SimulationSettings};
use serde_json::{Value, json};

use crate::rig::Rig;

fn of_pdbs(pdbs: u32) -> SimulationSettings {
    SimulationSettings { pdbs, ..SimulationSettings::seeded(2) }
}

fn is_change_in(pdb: &str) -> impl Fn(&Value) -> bool {
    move |came| came["op"] == "c" && came["source"]["pdb"] == pdb
}

fn is_event(kind: &str) -> impl Fn(&Value) -> bool {
    move |came| came["type"] == kind
}

#[tokio::test(flavor = "multi_thread")]
async fn several_pluggable_databases_are_read_and_nothing_is_written() {
    let rig = Rig::of(SimulationSettings { has_primary_keys: false, ..of_pdbs(3) });
    let keys = [("cdc.database.pdbs", "pdb1,PDB3"), ("cdc.key.missing", "rowid")];
    let mut task = rig.task(&keys, &[]).await.unwrap();
    task.until(is_event("snapshot-complete")).await;
    for pdb in ["PDB1", "PDB3"] {
        task.until(is_change_in(pdb)).await;
        task.until(|came| came["op"] == "r" && came["source"]["pdb"] == pdb).await;
    }
    assert!(task.came.iter().all(|came| came["source"]["pdb"] != "PDB2"));
    let page = include_str!("../../../../../docs/sources/oracle.md");
    for asked in rig.instance.heard().iter().filter(|asked| !asked.starts_with("SHOP.")) {
        assert!(page.contains(&format!("`{asked}`")) && !asked.contains("BUILD"), "{asked}");
    }
}

#[test]
fn closed_pdb_is_a_transient_error_and_not_a_loss_of_tables() {
    let rig = Rig::of(of_pdbs(2));
    let [mut of_all, mut of_first] =
        ["", "PDB1"].map(|pdbs| rig.session(&[("cdc.database.pdbs", pdbs)]).unwrap());
    let table = of_all.table_objects().unwrap().pop().unwrap().table;
    rig.instance.shape().closed_pdb = Some("PDB2".to_owned());
    assert_eq!(of_all.table_objects().unwrap_err().class, ErrorClass::Transient);
    assert_eq!(
        of_all.layout(&table).unwrap_err().message,
        "pluggable database PDB2 is closed or restricted"
    );
    assert!(!of_first.table_objects().unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misspelt_pluggable_database_and_a_missing_grant_stop_the_start() {
    let rig = Rig::of(of_pdbs(2));
    let error = rig.task(&[("cdc.database.pdbs", "PDB1,PBD2")], &[]).await.err().unwrap();
    assert!(error.code == "CDC-5001" && error.what.contains("PBD2"), "{error}");
    rig.instance.shape().denied.insert("GV$TRANSACTION".to_owned());
    let error = rig.task(&[], &[]).await.err().unwrap();
    assert!(error.code == "CDC-5002" && error.what.contains("GV$TRANSACTION"), "{error}");
}

/// Checks that no log files are added when mining inside a PDB, as in an RDS tenant database.
#[tokio::test(flavor = "multi_thread")]
async fn mining_inside_a_pdb_adds_no_log_files() {
    let rig = Rig::of(SimulationSettings { is_in_pdb: true, ..of_pdbs(1) });
    let mut task = rig.task(&[], &[]).await.unwrap();
    task.until(is_event("snapshot-complete")).await;
    task.until(is_change_in("PDB1")).await;
    assert!(!rig.instance.heard().contains("DBMS_LOGMNR.ADD_LOGFILE"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_is_read_from_its_archive_and_its_dictionary_built_on_the_primary() {
    let [standby, primary] =
        [(); 2].map(|()| Rig::of(SimulationSettings { log_bytes: 4_000, ..of_pdbs(1) }));
    standby.instance.shape().is_standby = true;
    assert_eq!(standby.task(&[], &[]).await.err().unwrap().code, "CDC-5001");
    let url = format!("127.0.0.1:{}/ORCL", primary.double.port());
    let keys = [
        ("cdc.capture.mode", "archive_only"),
        ("cdc.dictionary.build.interval.ms", "86400000"),
        ("cdc.dictionary.database.url", &url),
    ];
    let mut task = standby.task(&keys, &[]).await.unwrap();
    assert_eq!(task.until(is_event("dictionary-build")).await["details"]["outcome"], "built");
    task.until(is_event("snapshot-complete")).await;
    task.until(is_change_in("PDB1")).await;
    assert!(primary.instance.heard().contains("DBMS_LOGMNR_D.BUILD"));
    let facts = format!("{:?}", task.task.facts());
    assert!(facts.contains("does not list the primary's open transactions"), "{facts}");
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_dictionary_build_is_reported_and_capture_continues() {
    let rig = Rig::of(of_pdbs(1));
    rig.instance.shape().denied.insert("DBMS_LOGMNR_D.BUILD".to_owned());
    let mut task = rig.task(&[("cdc.dictionary.build.interval.ms", "60000")], &[]).await.unwrap();
    assert_eq!(task.until(is_event("dictionary-build")).await["details"]["outcome"], "failed");
    task.until(is_change_in("PDB1")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_reads_the_rows_that_its_predicate_and_the_configuration_allow() {
    let rig = Rig::of(SimulationSettings { first_rows: 50, ..of_pdbs(0).with(Quirk::LobPieces) });
    let signal = |key: &str, predicate: &str| json!({"key": key, "id": predicate, "type": "snapshot", "data": {"tables": ["SHOP.ORDERS"], "predicate": predicate}});
    let signals =
        [signal("other", "ID > 0"), signal("shop", "NO_SUCH > 1"), signal("shop", "ID > 110")];
    let keys = [
        ("cdc.snapshot.mode", "on_signal"),
        ("cdc.snapshot.select.override.SHOP.ORDERS", "ID < 140 OR ID < 0"),
    ];
    let mut task = rig.task(&keys, &signals).await.unwrap();
    task.until(is_event("snapshot-complete")).await;
    let answers = task
        .came
        .iter()
        .filter(|came| came["type"] == "signal-ack")
        .map(|came| &came["details"]["outcome"]);
    assert_eq!(Vec::from_iter(answers), ["invalid", "ok"]);
    let ids: Vec<_> = task
        .came
        .iter()
        .filter(|came| came["op"] == "r")
        .map(|came| came["after"]["ID"].as_u64().unwrap())
        .collect();
    assert!(
        ids.len() > 10 && ids.is_sorted() && ids.iter().all(|id| (111..140).contains(id)),
        "{ids:?}"
    );
    assert!(task.came.iter().all(|came| came["op"] != "snapshot_begin"));
}
