use highwater_connector::{Bounds, Column, Limit, Parent, TableDescription, TableIdentity};

use super::*;

/// Returns a table with these columns, each written `[id=]name[:type]`. The column `id` is the key.
pub(crate) fn seen(id: &str, columns: &str) -> ObservedColumns {
    let column = |text: &str| {
        let (id, text) = text.split_once('=').map_or((None, text), |(id, rest)| (Some(id), rest));
        let (name, source_type) = text.split_once(':').unwrap_or((text, "text"));
        Column {
            id: id.map(str::to_owned),
            name: name.to_owned(),
            source_type: source_type.to_owned(),
            type_id: source_type.to_owned(),
            json_type: "string".to_owned(),
            nullable: name != "id",
            key: name == "id",
        }
    };
    let id = Some(id.to_owned()).filter(|id| !id.is_empty());
    ObservedColumns {
        columns: columns.split(' ').map(column).collect(),
        keys_certain: true,
        nulls_certain: false,
        identity: TableIdentity { id, ..TableIdentity::default() },
    }
}

pub(crate) fn dropping(mut observed: ObservedColumns, id: &str) -> ObservedColumns {
    observed.identity.dropped_columns.push(id.to_owned());
    observed
}

fn change(before: ObservedColumns, after: ObservedColumns) -> Option<SchemaChange> {
    let mut history = SchemaHistory::default();
    history.resolve("s.t", before, ("1", 0));
    history.resolve("s.t", after, ("2", 0)).change
}

fn statement(before: &str, after: &str) -> String {
    let change = change(seen("T", before), seen("T", after)).unwrap();
    change.statement(Dialect::Postgres).replace("ALTER TABLE \"s\".\"t\" ", "").replace('"', "")
}

#[test]
fn a_replay_finds_the_versions_and_changes_of_the_first_run() {
    let steps = [
        ("s.a", seen("A", "1=id")),
        ("s.b", seen("B", "1=id")),
        ("s.a", seen("A", "1=id 2=x")),
        ("s.b", seen("A", "1=id 2=x")),
        ("s.a", seen("B", "1=id")),
        ("s.a", seen("B", "1=id")),
        ("s.a", seen("C", "1=id")),
    ];
    let run = |history: &mut SchemaHistory| -> Vec<Resolved> {
        let mut resolved: Vec<_> = (0..)
            .zip(&steps)
            .map(|(index, (name, observed))| history.resolve(name, observed.clone(), ("1", index)))
            .collect();
        resolved.extend(history.drop_table("s.a", Some("B"), ("2", 0)));
        resolved
    };
    let first = run(&mut SchemaHistory::default());
    let stored = first.iter().filter(|step| step.fresh).map(|step| (*step.description).clone());
    let mut history = SchemaHistory::new(stored.collect());
    for (first, replay) in first.iter().zip(run(&mut history)) {
        assert!(!replay.fresh);
        assert_eq!((&first.description, &first.change), (&replay.description, &replay.change));
    }

    let actions = |step: usize| first[step].change.clone().map(|change| change.actions);
    let renamed = |from: &str| SchemaAction::TableRenamed { from: from.to_owned() };
    let replaced = SchemaAction::TableReplaced { id: Some("B".to_owned()) };
    assert_eq!(actions(3), Some(vec![renamed("s.a"), replaced.clone()]));
    assert_eq!(actions(4), Some(vec![renamed("s.b")]));
    assert_eq!(actions(5), None);
    assert_eq!(actions(6), Some(vec![SchemaAction::TableCreated, replaced]));
    assert_eq!(actions(7), Some(vec![SchemaAction::TableDropped]));
    let ids: Vec<_> = history.current().iter().map(|t| t.identity.id.clone().unwrap()).collect();
    assert_eq!(ids, ["C", "A"]);
    assert!(history.drop_table("s.a", Some("B"), ("3", 0)).is_none());
}

#[test]
fn a_name_that_a_dropped_table_had_starts_a_new_table() {
    let mut history = SchemaHistory::default();
    history.resolve("s.t", seen("A", "1=id"), ("1", 0));
    history.drop_table("s.t", Some("A"), ("2", 0));
    let again = history.resolve("s.t", seen("B", "1=id"), ("3", 0));
    assert!(again.change.unwrap().is_creation());
    assert_eq!(again.description.version, 3);
}

#[test]
fn a_description_without_ids_gets_them_without_a_change() {
    let stored = r#"{"table":"s.t","version":4,"from_position":"1","from_index":0,"columns":[
        {"name":"id","source_type":"text","json_type":"string","nullable":false,"key":true,"type_id":"text"}]}"#;
    let stored: TableDescription = serde_json::from_str(stored).unwrap();
    let mut history = SchemaHistory::new(vec![stored]);
    let adopted = history.resolve("s.t", seen("A", "1=id"), ("2", 0));
    assert!(adopted.fresh && adopted.change.is_none() && adopted.description.version == 5);
    let renamed = history.resolve("s.u", seen("A", "1=id"), ("3", 0)).change.unwrap();
    assert_eq!(renamed.statement(Dialect::MySql), "RENAME TABLE `s`.`t` TO `s`.`u`");
}

#[test]
fn only_a_proved_drop_is_reported_as_a_drop() {
    let first = |after| change(seen("T", "1=id 2=b"), after).unwrap().actions.remove(0);
    let id = Some("2".to_owned());
    let name = "b".to_owned();
    let dropped = SchemaAction::ColumnDropped { id: id.clone(), name: name.clone() };
    assert_eq!(first(dropping(seen("T", "1=id 3=b"), "2")), dropped);
    let removed = SchemaAction::ColumnRemoved { id, name, reason: RemovalReason::Unproven };
    assert_eq!(first(seen("T", "1=id 3=b")), removed);
}

#[test]
fn a_drop_stays_proved_for_a_reader_that_skips_versions() {
    let mut history = SchemaHistory::default();
    let first = history.resolve("s.t", seen("T", "1=id 2=b"), ("1", 0)).description;
    history.resolve("s.t", dropping(seen("T", "1=id"), "2"), ("2", 0));
    let last = history.resolve("s.t", seen("T", "1=id 3=c"), ("3", 0)).description;
    let change = SchemaChange::between(Some(&first), &last).unwrap();
    assert!(matches!(change.actions[0], SchemaAction::ColumnDropped { .. }));
}

#[test]
fn each_kind_of_difference_has_its_statement() {
    for (before, after, expected) in [
        ("1=id", "1=id 2=b", "ADD COLUMN b text"),
        ("1=id 2=b", "1=id 2=c", "RENAME COLUMN b TO c"),
        ("1=id 2=b", "1=id 3=b", "DROP COLUMN b; ADD COLUMN b text"),
        ("1=id 2=b 3=c", "1=id 3=b", "DROP COLUMN b; RENAME COLUMN c TO b"),
        ("1=id:int", "1=id:bigint", "ALTER COLUMN id TYPE bigint"),
        ("1=a", "1=a 2=id", "ADD COLUMN id text; ADD PRIMARY KEY (id)"),
        ("1=a 2=b", "1=b 2=c", "RENAME COLUMN b TO c; RENAME COLUMN a TO b"),
        (
            "1=a 2=b",
            "1=b 2=a",
            "RENAME COLUMN a TO a__swap; RENAME COLUMN b TO a; RENAME COLUMN a__swap TO b",
        ),
        ("1=a 2=b", "2=b 1=a", "-- the columns of s.t have another order"),
    ] {
        assert_eq!(statement(before, after), expected);
    }
}

#[test]
fn a_renamed_key_column_is_no_change_of_the_key() {
    let mut renamed = seen("T", "1=code");
    renamed.columns[0].key = true;
    let actions = change(seen("T", "1=id"), renamed).unwrap().actions;
    assert!(matches!(actions[..], [SchemaAction::ColumnRenamed { .. }]), "{actions:?}");
}

#[test]
fn a_partition_is_attached_renamed_with_its_parent_and_detached() {
    let under = |parent: &str| {
        let from = vec![Limit::Min];
        let to = vec![Limit::Value("9".to_owned())];
        let bounds = Some(Bounds::Range { columns: vec!["id".to_owned()], from, to });
        let mut observed = seen("T", "1=id");
        observed.identity.parents =
            vec![Parent { table: parent.to_owned(), id: Some("P".to_owned()), bounds }];
        observed
    };
    let actions = |before, after| change(before, after).unwrap().actions;
    assert_eq!(actions(seen("T", "1=id"), under("s.p")), [SchemaAction::PartitionAttached]);
    assert!(matches!(
        actions(under("s.p"), under("s.q"))[..],
        [SchemaAction::ParentRenamed { .. }]
    ));
    let parents = under("s.p").identity.parents;
    assert_eq!(
        actions(under("s.p"), seen("T", "1=id")),
        [SchemaAction::PartitionDetached { parents }]
    );
}

#[test]
fn key_flags_from_the_catalog_create_no_version() {
    let mut history = SchemaHistory::default();
    history.resolve("t", seen("", "id b"), ("0A", 0));
    let mut uncertain = seen("", "id b");
    uncertain.keys_certain = false;
    uncertain.columns[0].key = false;
    let resolved = history.resolve("t", uncertain, ("0B", 0));
    assert!(!resolved.fresh && resolved.description.columns[0].key);
}

#[test]
fn nullability_carries_over_to_the_next_version() {
    let mut required = seen("T", "1=id 2=b");
    required.columns[1].nullable = false;
    let columns = change(required, seen("T", "1=id 2=c 3=b")).unwrap().columns;
    let nullable: Vec<bool> = columns.iter().map(|column| column.nullable).collect();
    assert_eq!(nullable, [false, false, true]);
}

#[test]
fn an_action_of_a_later_release_is_readable() {
    let action: SchemaAction = serde_json::from_str(r#"{"action":"index_added","x":1}"#).unwrap();
    assert_eq!(action, SchemaAction::Unknown);
}

#[test]
fn a_drop_that_is_proved_later_gets_a_version_but_no_event() {
    let mut history = SchemaHistory::default();
    history.resolve("s.t", seen("T", "1=id 2=b"), ("1", 0));
    history.resolve("s.t", seen("T", "1=id"), ("2", 0));
    let proved = history.resolve("s.t", dropping(seen("T", "1=id"), "2"), ("3", 0));
    assert!(proved.fresh && proved.change.is_none());
    assert!(!history.resolve("s.t", dropping(seen("T", "1=id"), "2"), ("4", 0)).fresh);
}

#[test]
fn the_drop_of_a_replaced_table_leaves_the_name_to_its_successor() {
    let mut history = SchemaHistory::default();
    history.resolve("s.t", seen("A", "1=id"), ("1", 0));
    history.resolve("s.t", seen("B", "1=id"), ("2", 0));
    let change = history.drop_table("s.t", Some("A"), ("3", 0)).unwrap().change.unwrap();
    assert!(change.statement(Dialect::Postgres).starts_with("--"));
    assert_eq!(history.newest("s.t").unwrap().identity.id.as_deref(), Some("B"));
    assert!(!history.resolve("s.t", seen("B", "1=id"), ("4", 0)).fresh);
    assert_eq!(history.resolve("s.t", seen("B", "1=id 2=b"), ("5", 0)).description.version, 4);
}

#[test]
fn a_table_that_takes_its_name_back_replaces_the_other() {
    let mut history = SchemaHistory::default();
    history.resolve("s.t", seen("A", "1=id"), ("1", 0));
    history.resolve("s.t", seen("B", "1=id"), ("2", 0));
    let actions = history.resolve("s.t", seen("A", "1=id"), ("3", 0)).change.unwrap().actions;
    assert_eq!(actions, [SchemaAction::TableReplaced { id: Some("B".to_owned()) }]);
    assert!(!history.resolve("s.t", seen("A", "1=id"), ("4", 0)).fresh);
}
