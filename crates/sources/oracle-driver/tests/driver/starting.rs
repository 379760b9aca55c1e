//! Tables that cannot be captured correctly are rejected when the task starts.

use highwater_connector::TableDescription;
use highwater_oracle_sim::{Quirk, SimulationSettings};

use crate::rig::Rig;

const NO_LOGGING: &str = "CDB_LOG_GROUPS.LOG_GROUP_TYPE=USER LOG GROUP";
const LONG_NAME: &str = "CDB_TAB_COLS.COLUMN_NAME=A_NAME_OF_THIRTY_ONE_CHARACTERS";
const JSON: &str = "CDB_TAB_COLS.DATA_TYPE=JSON";

/// Settings for tests that fake a column type in the dictionary views. The fake applies to every
/// column, so these tests use tables without a primary key, keyed by ROWID, and take no snapshot.
const KEYS: [(&str, &str); 2] = [("cdc.key.missing", "rowid"), ("cdc.snapshot.mode", "none")];

fn keyless() -> Rig {
    Rig::of(SimulationSettings { has_primary_keys: false, ..SimulationSettings::seeded(2) })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_logminer_cannot_deliver_is_rejected_with_its_name() {
    let rig = keyless();
    for (said, words) in [
        (NO_LOGGING, "no supplemental logging"),
        (LONG_NAME, "A_NAME_OF_THIRTY_ONE_CHARACTERS is longer than 30"),
        (JSON, "unsupported type JSON"),
    ] {
        rig.say(said);
        let error = rig.task(&KEYS, &[]).await.err().unwrap();
        assert!(
            error.code == "CDC-3001" && error.what.contains("SHOP.") && error.what.contains(words),
            "{error}"
        );
        assert!(rig.task(&[KEYS[0], ("cdc.snapshot.mode", "snapshot_only")], &[]).await.is_ok());
        assert!(rig.task(&[("cdc.tables.exclude", r".*SHOP\..*")], &[]).await.is_ok());
    }
    assert!(rig.task(&[KEYS[0], ("cdc.on.decode.error", "dlq")], &[]).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_was_captured_before_gets_a_warning_in_the_status() {
    let rig = keyless();
    for said in [NO_LOGGING, JSON, LONG_NAME] {
        // A task that reads no redo describes the tables without checking them.
        rig.say(said);
        let only = [KEYS[0], ("cdc.snapshot.mode", "snapshot_only")];
        let mut first = rig.task(&only, &[]).await.unwrap();
        first.until(|came| came["type"] == "startup").await;
        let described = first.came.iter().filter_map(|it| serde_json::from_value(it.clone()).ok());
        let described: Vec<TableDescription> = described.collect();
        assert!(!described.is_empty());
        let mut started = rig.start(&KEYS, &[], described).await.unwrap();
        let warnings = loop {
            let facts = started.task.facts();
            if !facts.is_empty() {
                break facts.into_iter().find(|(name, _)| *name == "warnings");
            }
            started.task.poll().await.unwrap();
        };
        assert!(warnings.unwrap().1.starts_with("cannot capture SHOP."), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn national_text_that_cannot_be_converted_is_rejected_if_a_table_is_to_be_read() {
    let rig = Rig::of(SimulationSettings {
        pdbs: 1,
        ..SimulationSettings::seeded(2).with(Quirk::LobPieces)
    });
    rig.instance.shape().national_utf8 = Some("WE8MSWIN1252".to_owned());
    let inline = ("cdc.lob.mode", "inline");
    for keys in [&[inline][..], &[("cdc.lob.mode", "reselect"), KEYS[1]]] {
        let error = rig.task(keys, &[]).await.err().unwrap();
        let words = ["PDB1.SHOP.", "national character set UTF8", "WE8MSWIN1252"];
        assert!(
            error.code == "CDC-5001" && words.iter().all(|it| error.what.contains(it)),
            "{error}"
        );
    }
    assert!(rig.task(&[inline, KEYS[1]], &[]).await.is_ok());
    let mut task =
        rig.task(&[inline, ("cdc.columns.exclude", r".*\.(NOTE|SKU)")], &[]).await.unwrap();
    task.until(|came| came["type"] == "snapshot-complete").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supplemental_logging_of_the_whole_pdb_is_enough() {
    let rig = Rig::of(SimulationSettings { pdbs: 1, ..SimulationSettings::seeded(2) });
    for (logs_all, starts) in [("NO", false), ("YES", true)] {
        rig.say(&format!("{NO_LOGGING},CDB_SUPPLEMENTAL_LOGGING.ALL_COLUMN={logs_all}"));
        assert_eq!(rig.task(&KEYS, &[]).await.is_ok(), starts);
    }
}
