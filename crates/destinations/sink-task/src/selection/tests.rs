use std::sync::Arc;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::schema::SchemaChange;
use highwater_connector::{
    Cascade, Column, Config, HW_HEADER, LogRecord, Parent, STATES_HEADER, TableDescription,
    TableIdentity, TopicPartition,
};

use super::*;

/// Describes a version of the table `id`. A column is `ID:NAME`, and the first one is the key.
fn table(id: &str, revision: u32, name: &str, version: u32, columns: &str) -> TableDescription {
    let column = |(at, text): (usize, &str)| {
        let (id, name) = text.split_once(':').unwrap();
        Column { id: Some(id.into()), name: name.into(), key: at == 0, ..Column::default() }
    };
    TableDescription {
        table: name.into(),
        version,
        // Positions go back, as after an offset reset.
        from_position: (9 - revision).to_string(),
        columns: columns.split_whitespace().enumerate().map(column).collect(),
        identity: TableIdentity { id: Some(id.into()), revision, ..TableIdentity::default() },
        ..TableDescription::default()
    }
}

fn partition(id: &str, name: &str, columns: &str) -> TableDescription {
    let mut partition = table(id, 1, name, 1, columns);
    let parent = Parent { table: "s.root".into(), id: Some("root".into()), bounds: None };
    partition.identity.parents.push(parent);
    partition
}

fn selector(key: &str, list: &str, tables: &[TableDescription]) -> Selector {
    let mut selector = Selector::new(Selection::read(&Config::default().with(key, list)).unwrap());
    selector.update(tables);
    selector
}

/// Returns the selectors of a task that saw each version arrive, and of one that started afterwards.
fn both(key: &str, list: &str, tables: &[TableDescription]) -> [Selector; 2] {
    let mut running = selector(key, list, &[]);
    (1..=tables.len()).for_each(|count| running.update(&tables[..count]));
    let reversed: Vec<_> = tables.iter().rev().cloned().collect();
    [running, selector(key, list, &reversed)]
}

fn hidden(selector: &Selector, table: &str) -> String {
    selector.hidden_columns(table).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_table_keeps_its_decision_under_a_new_name() {
    let tables = [
        table("a", 1, "s.a", 1, "1:id"),
        table("b", 1, "s.b", 1, "1:id"),
        table("a", 2, "s.c", 1, "1:id"),
        table("a", 3, "s.0", 1, "1:id"),
    ];
    for selector in both(INCLUDED_TABLES, "S.A", &tables) {
        assert!(selector.selects("s.0", &[]) && !selector.selects("s.b", &[]));
        assert_eq!([selector.warnings(), selector.unmatched_warnings()].concat(), [""; 0]);
    }
    for selector in both(EXCLUDED_TABLES, "s.a", &tables) {
        assert!(!selector.selects("s.0", &[]) && selector.selects("s.b", &[]));
        assert!(selector.warnings()[0].contains("s.0 stays excluded, because it was s.a"));
    }
}

#[test]
fn a_rule_with_a_later_name_covers_the_earlier_records() {
    let tables = [table("a", 1, "s.a", 1, "1:id 2:x"), table("a", 2, "s.b", 1, "1:id 2:y")];
    assert!(selector(EXCLUDED_TABLES, "s.b", &tables).narrowed(&tables[0].key()).is_none());
    let first = selector(EXCLUDED_COLUMNS, "s.b.y", &tables).narrowed(&tables[0].key()).unwrap();
    assert_eq!(first.columns.len(), 1);
    // The empty snapshot of the former name must not empty the copy.
    for selector in both(EXCLUDED_TABLES, "s.b", &tables) {
        assert!(!selector.admits(selector.decision("s.a", Some(1)).unwrap()));
    }
}

#[test]
fn a_column_that_is_generated_from_an_excluded_one_is_withheld() {
    let mut described = table("a", 1, "s.a", 1, "1:id 2:email 3:upper 4:initial 5:twice");
    let inputs = serde_json::json!({"computed_from": {"3": ["2"], "4": ["3"], "5": ["1"]}});
    described.notes = Some(inputs);
    let tables = [described];

    let input_only = selector(EXCLUDED_COLUMNS, "s.a.email", &tables);
    assert_eq!(hidden(&input_only, "s.a"), "email upper initial");
    assert!(input_only.warnings()[0].contains("s.a.upper is withheld"));

    let all = selector(EXCLUDED_COLUMNS, "s.a.email,s.a.upper,s.a.initial", &tables);
    assert_eq!(all.warnings(), [""; 0]);
}

#[test]
fn a_column_stays_hidden_when_it_and_its_table_are_renamed() {
    let tables = [
        table("a", 1, "s.a", 1, "1:id 2:card 3:note"),
        table("a", 2, "s.a", 2, "1:id 2:number 3:note"),
        table("a", 3, "s.b", 1, "1:id 2:number 3:note 4:extra"),
        table("rebuilt", 4, "s.b", 2, "1:id 2:number 3:note 4:extra"),
    ];
    for count in [3, 4] {
        for selector in both(EXCLUDED_COLUMNS, "s.a.card", &tables[..count]) {
            assert_eq!(hidden(&selector, "s.b"), "number");
            assert!(selector.unmatched().is_empty());
        }
    }
}

#[test]
fn a_new_column_is_withheld_until_the_hidden_one_is_known_to_be_dropped() {
    let mut tables = vec![
        table("a", 1, "s.a", 1, "1:id 2:card"),
        table("a", 2, "s.a", 2, "1:id 3:other"),
        table("a", 3, "s.a", 3, "1:id 3:other"),
    ];
    tables[2].identity.dropped_columns.push("2".into());
    for selector in both(EXCLUDED_COLUMNS, "s.a.card", &tables[..2]) {
        assert_eq!(hidden(&selector, "s.a"), "other");
        assert!(selector.warnings()[0].contains("s.a.other is withheld"));
    }
    for selector in both(EXCLUDED_COLUMNS, "s.a.card", &tables) {
        assert_eq!(hidden(&selector, "s.a"), "");
    }
}

#[test]
fn a_rename_is_followed_before_the_source_has_described_it() {
    let [old, new] = [table("a", 1, "s.a", 1, "1:id 2:card"), table("a", 2, "s.b", 1, "1:id 2:x")];
    let change = SchemaChange::between(Some(&old), &new).unwrap();
    let announced = |key, list| selector(key, list, std::slice::from_ref(&old)).announce(&change);
    assert!(announced(EXCLUDED_COLUMNS, "s.a.card").hides("x"));
    assert!(announced(INCLUDED_TABLES, "s.a").is_selected);
    assert!(!announced(EXCLUDED_TABLES, "s.a").is_selected);
}

#[test]
fn a_rule_on_a_partitioned_table_applies_to_its_partitions() {
    let tables = [partition("p", "s.p", "1:id 2:card")];
    assert!(selector(INCLUDED_TABLES, "s.root", &tables).selects("s.p", &[]));
    assert!(!selector(EXCLUDED_TABLES, "s.root", &tables).selects("s.p", &[]));
    assert_eq!(hidden(&selector(EXCLUDED_COLUMNS, "s.root.card", &tables), "s.p"), "card");
}

#[test]
fn a_partition_that_is_published_as_its_root_cannot_be_narrowed_alone() {
    let tables = [table("root", 1, "s.root", 1, "1:id 2:card"), partition("p", "s.p", "")];
    assert_eq!(selector(EXCLUDED_TABLES, "s.p", &tables).refusals().len(), 1);
    assert_eq!(selector(EXCLUDED_COLUMNS, "s.p.card", &tables).refusals().len(), 1);
    assert!(selector(EXCLUDED_COLUMNS, "s.root.card", &tables).refusals().is_empty());
    assert!(selector(INCLUDED_TABLES, "s.p", &tables).warnings()[0].contains("select s.root"));
}

#[test]
fn patterns_are_spelled_as_for_a_source() {
    let tables = [table("a", 1, r#"s."a.b""#, 1, "1:id"), table("e", 1, "PDB.HR.E12", 1, "1:ID")];
    let selector = selector(INCLUDED_TABLES, r"s\.a\.b, hr\.e[0-9]{1,2},s.typo", &tables);
    assert!(tables.iter().all(|table| selector.selects(&table.table, &[])));
    assert_eq!(selector.unmatched(), [(INCLUDED_TABLES, "s.typo".to_owned())]);
}

#[test]
fn unlogged_actions_reach_only_selected_children_and_need_their_parent() {
    let mut tables = [table("p", 1, "s.p", 1, "1:id"), table("c", 1, "s.c", 1, "1:id")];
    let parent_id = "p".into();
    let table = "s.c".into();
    let table_id = "c".into();
    tables[0].identity.cascades.push(Cascade { parent_id, table, table_id, ..Cascade::default() });
    let parent = selector(INCLUDED_TABLES, "s.p", &tables).narrowed(&tables[0].key()).unwrap();
    assert!(parent.identity.cascades.is_empty());
    assert!(selector(INCLUDED_TABLES, "s.c", &tables).warnings()[0].contains("select s.p too"));
}

#[test]
fn only_a_whole_snapshot_under_the_wider_selection_ends_an_omission() {
    use Operation::{Gap, Insert, SnapshotBegin as Begin, SnapshotEnd as End, SnapshotRow as Row};
    let tables = [table("a", 1, "s.a", 1, "1:id 2:card")];
    let wide = selector(EXCLUDED_TABLES, "", &tables);
    for (key, list) in [(EXCLUDED_TABLES, "s.a"), (EXCLUDED_COLUMNS, "s.a.card")] {
        let narrow = selector(key, list, &tables);
        let is_unfilled = |before: &[Operation], after: &[Operation]| {
            let mut all = Omissions::new();
            for (selector, operations) in [(&narrow, before), (&wide, after)] {
                let decision = selector.decision("s.a", None).unwrap();
                for operation in operations {
                    let new =
                        Omission::after(all.get("a"), decision, *operation, decision.is_selected);
                    new.into_iter().for_each(|new| new.store_in(&mut all));
                }
            }
            let stored: Vec<_> = all.values().filter_map(Omission::json).collect();
            assert!(narrow.unfilled_tables(&stored).is_empty());
            !wide.unfilled_tables(&stored).is_empty()
        };
        assert!(!is_unfilled(&[], &[Insert]));
        assert!(is_unfilled(&[Insert], &[Insert]));
        assert!(is_unfilled(&[Insert, Begin, Row], &[Row, End]));
        assert!(is_unfilled(&[Insert], &[Begin, Gap, End]));
        assert!(!is_unfilled(&[Begin, Row, End], &[Begin, Row, End]));
    }
}

pub(super) fn record(value: &str) -> LogRecord {
    let hw = r#"{"v":1,"g":"01","pos":"1","i":0}"#;
    LogRecord {
        from: TopicPartition::new("shop", 0),
        offset: 0,
        timestamp: 0,
        key: Some(r#"{"id":1}"#.into()),
        value: Some(value.to_owned().into()),
        headers: vec![
            (HW_HEADER.into(), hw.into()),
            (STATES_HEADER.into(), r#"{"unchanged":["c\"d"]}"#.into()),
        ],
    }
}

pub(super) fn event(record: &LogRecord) -> ChangeEvent<'_> {
    ChangeEvent::decode(0, record.key.as_deref(), record.value.as_deref(), &record.headers).unwrap()
}

#[test]
fn a_record_loses_its_hidden_values_and_nothing_else() {
    let tables = [table("a", 1, "s.a", 1, "1:id 2:c\"d 3:n")];
    let decision =
        |list| Arc::clone(selector(EXCLUDED_COLUMNS, list, &tables).decision("s.a", None).unwrap());
    let rest = r#""source":{"schema":"s","table":"a"},"op":"u","ts_ms":5}"#;
    let whole = record(&format!(
        r#"{{"before":{{"c\"d":"secret"}},"after":{{"id":1,"c\"d":"secret","n":1.50}},{rest}"#
    ));
    let narrowed = record::narrowed(&whole, &event(&whole), None, &decision("s.a.c.d")).unwrap();
    let expected = format!(r#"{{"before":{{}},"after":{{"id":1,"n":1.50}},{rest}"#);
    assert_eq!(narrowed.value.unwrap(), expected);
    assert_eq!(narrowed.headers.len(), 1);
    assert_eq!(record::hidden_key(&decision("s.a.c.d"), &event(&whole)), None);
    assert_eq!(record::hidden_key(&decision("s.a.id"), &event(&whole)), Some("id"));
}

#[test]
fn a_schema_change_does_not_mention_a_hidden_column() {
    let tables = [table("a", 1, "s.a", 1, "1:id"), table("a", 2, "s.a", 2, "1:id 2:card")];
    let change = SchemaChange::between(Some(&tables[0]), &tables[1]).unwrap();
    let whole = record(&format!(
        r#"{{"before":null,"after":null,"source":{{}},"op":"ddl","ddl":"ADD card DEFAULT 7","schema_change":{}}}"#,
        serde_json::to_string(&change).unwrap()
    ));
    let selector = selector(EXCLUDED_COLUMNS, "s.a.card", &tables);
    let decision = selector.decision("s.a", None).unwrap();
    let narrowed = record::narrowed(&whole, &event(&whole), Some(change), decision).unwrap();
    assert_eq!(event(&narrowed).schema_change().unwrap().unwrap().columns.len(), 1);
    assert!(!String::from_utf8_lossy(&narrowed.value.unwrap()).contains("card"));
}

#[test]
fn the_name_of_a_copy_follows_its_table_in_every_clone_of_the_selection() {
    let mut selector = selector("shape", r#"{"s.a":{"name":"copy"}}"#, &[]);
    let settings = selector.selection().clone();
    assert_eq!(settings.copy_name("s.a").as_deref(), Some("s.copy"));
    assert_eq!(settings.copy_name("s.b"), None);

    selector.update(&[table("a", 1, "s.a", 1, "1:id"), table("a", 2, "s.b", 1, "1:id")]);
    assert_eq!(settings.copy_name("s.b").as_deref(), Some("s.copy"));
}

#[test]
fn only_a_whole_snapshot_under_one_condition_brings_a_copy_into_line() {
    use Operation::{Insert, SnapshotBegin, SnapshotEnd};

    let tables = [table("a", 1, "s.a", 1, "1:id 2:x")];
    let [plain, old, new] =
        ["", r#"{"a":{"where":"x is null"}}"#, r#"{"a":{"where":"id is null"}}"#]
            .map(|rules| selector("shape", rules, &tables));
    let is_misshaped = |steps: &[(&Selector, Operation)]| {
        let mut omission = None;
        for (at, (selector, operation)) in steps.iter().enumerate() {
            let decision = selector.decision("s.a", None).unwrap();
            omission = Omission::under_rules(omission.as_ref(), decision, at > 0).or(omission);
            omission = Omission::after(omission.as_ref(), decision, *operation, true).or(omission);
        }
        omission.is_some_and(|omission| omission.is_misshaped)
    };

    assert!(!is_misshaped(&[(&old, Insert), (&old, Insert)]));
    assert!(is_misshaped(&[(&plain, Insert), (&new, Insert)]));
    assert!(is_misshaped(&[(&old, Insert), (&plain, Insert)]));
    assert!(is_misshaped(&[(&old, SnapshotBegin), (&new, SnapshotEnd)]));
    assert!(!is_misshaped(&[(&old, Insert), (&new, SnapshotBegin), (&new, SnapshotEnd)]));
}

#[test]
fn a_concealed_mask_key_serves_commands_but_no_sink() {
    for key in ["", "********", "${env:A_LONG_NAME_OF_A_KEY}"] {
        let config = Config::default().with("shape", r#"{"a":{"mask":{"x":"hash"}}}"#);
        assert!(Selection::read(&config.with("shape.mask.key", key)).unwrap().lacks_mask_key());
    }
}

#[test]
fn only_a_listed_table_waits_for_a_review() {
    let tables = [table("a", 1, "s.a", 1, "1:id"), table("b", 1, "s.b", 1, "1:id")];
    let rules = r#"{"*":{"new":"hold","reviewed":{"s.earlier":["id"]}}}"#;
    let config = Config::default().with("shape", rules).with(EXCLUDED_TABLES, "s.b");
    let mut selector = Selector::new(Selection::read(&config).unwrap());
    selector.update(&tables);

    let waits = |name| selector.waiting(selector.decision(name, None).unwrap(), true).is_some();
    assert_eq!([waits("s.a"), waits("s.b")], [true, false]);
}
