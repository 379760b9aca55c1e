//! Tests of publication plans and preflight errors, without a server.

use std::collections::BTreeMap;

use super::*;
use crate::inventory::{Attribute, Member};
use crate::settings::definition;

fn settings(pairs: &[(&str, &str)]) -> Settings {
    let base = [
        ("database.hostname", "h"),
        ("database.user", "u"),
        ("database.dbname", "d"),
        ("topic.prefix", "shop"),
    ];
    let values: BTreeMap<String, String> =
        base.iter().chain(pairs).map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    Settings::new(&definition().parse(&values, &[]).unwrap()).unwrap()
}

fn table(oid: u32, name: &str) -> Table {
    Table::sample(oid, name)
}

fn bare(oid: u32, name: &str) -> Table {
    Table { identity_columns: Vec::new(), key: Vec::new(), ..table(oid, name) }
}

fn full(oid: u32, name: &str) -> Table {
    Table { identity: ReplicaIdentity::Full, ..table(oid, name) }
}

/// Makes the column with this number a generated one.
fn generated(mut table: Table, number: usize, is_virtual: bool) -> Table {
    let column = &mut table.columns[number - 1];
    *column = Attribute { is_virtual, is_stored_generated: !is_virtual, ..column.clone() };
    table
}

fn inventory(
    pairs: &[(&str, &str)],
    tables: &[Table],
    publication: Option<Publication>,
) -> Inventory {
    Inventory {
        version: 180_000,
        ..Inventory::new(tables.to_vec(), publication, &settings(pairs).filter)
    }
}

fn plan_of(
    pairs: &[(&str, &str)],
    tables: &[Table],
    members: Option<&[u32]>,
    is_first: bool,
) -> Result<PublicationPlan, &'static str> {
    let inventory = inventory(pairs, tables, members.map(Publication::sample));
    check(&settings(pairs), &inventory, is_first).map_err(|refusal| refusal.code)
}

#[test]
fn publication_is_created_for_the_captured_tables() {
    let tables = [table(1, "a"), table(2, "b")];
    assert_eq!(
        plan_of(&[("table.include.list", "public.a")], &tables, None, true),
        Ok(PublicationPlan::Create(vec![1]))
    );
    let all = plan_of(&[("publication.autocreate.mode", "all_tables")], &tables, None, true);
    assert_eq!(all, Ok(PublicationPlan::CreateForAll));
}

#[test]
fn only_unpublished_tables_are_added() {
    let tables = [table(1, "a"), table(2, "b")];
    assert_eq!(plan_of(&[], &tables, Some(&[1]), false), Ok(PublicationPlan::Add(vec![2])));
    assert_eq!(plan_of(&[], &tables, Some(&[1, 2]), false), Ok(PublicationPlan::Keep));
    let all = Publication { all_tables: true, ..Publication::sample(&[]) };
    assert_eq!(
        check(&settings(&[]), &inventory(&[], &tables, Some(all)), false).unwrap(),
        PublicationPlan::Keep
    );
}

#[test]
fn partitions_are_published_through_their_root() {
    let root = Table { partitioned: true, ..bare(1, "r") };
    let tables = [root.clone(), Table { parent: Some((1, 1)), ..table(2, "leaf") }];
    assert_eq!(plan_of(&[], &tables, None, true), Ok(PublicationPlan::Create(vec![1])));
    let leaf_alone = [("table.include.list", "public.leaf")];
    assert_eq!(plan_of(&leaf_alone, &tables, None, true), Ok(PublicationPlan::Create(vec![2])));
    assert_eq!(plan_of(&[], &tables, Some(&[1]), false), Ok(PublicationPlan::Keep));
    assert_eq!(plan_of(&leaf_alone, &tables, Some(&[1]), false), Ok(PublicationPlan::Keep));
    // With only the leaf in it, future partitions would be missed.
    assert_eq!(plan_of(&[], &tables, Some(&[2]), false), Ok(PublicationPlan::Add(vec![1])));
    // A leaf without identity breaks the application although its root is named.
    let tables = [root, Table { parent: Some((1, 1)), ..bare(2, "leaf") }];
    assert_eq!(plan_of(&[], &tables, None, true), Err(code::REPLICA_IDENTITY));
    assert_eq!(plan_of(&[], &tables, Some(&[]), false), Ok(PublicationPlan::Keep));
}

#[test]
fn only_tables_that_are_added_need_an_identity() {
    let tables = [table(1, "a"), bare(2, "bare")];
    assert_eq!(plan_of(&[], &tables, None, true), Err(code::REPLICA_IDENTITY));
    assert_eq!(plan_of(&[], &tables, Some(&[1, 2]), true), Ok(PublicationPlan::Keep));
    // After the first start, such a table does not block the others.
    assert_eq!(plan_of(&[], &tables, Some(&[]), false), Ok(PublicationPlan::Add(vec![1])));
    // A publication for all tables also covers the tables that are not captured.
    let pairs = [("publication.autocreate.mode", "all_tables"), ("table.include.list", "public.a")];
    assert_eq!(plan_of(&pairs, &tables, None, true), Err(code::REPLICA_IDENTITY));
}

#[test]
fn generated_columns_of_an_identity_must_be_published() {
    let has_option = |tables: &[Table]| {
        let plan = plan_of(&[], tables, None, true).unwrap();
        plan.statements(&settings(&[]), &inventory(&[], tables, None))[0]
            .ends_with("WITH (publish_generated_columns = stored)")
    };
    for stored in [generated(table(1, "a"), 1, false), generated(full(1, "a"), 2, false)] {
        let tables = [stored];
        assert!(has_option(&tables));
        assert_eq!(plan_of(&[], &tables, Some(&[]), true), Err(code::REPLICA_IDENTITY));
        let with_option = Publication { generated: true, ..Publication::sample(&[]) };
        let plan = check(&settings(&[]), &inventory(&[], &tables, Some(with_option)), true);
        assert_eq!(plan.unwrap(), PublicationPlan::Add(vec![1]));
    }

    assert!(has_option(&[full(1, "a")]), "a later column must not block updates");
    assert!(!has_option(&[full(1, "a"), generated(table(2, "b"), 2, false)]));
    assert!(
        !has_option(&[generated(table(1, "a"), 2, false)]),
        "records keep their columns unless the option is needed"
    );
    assert_eq!(
        plan_of(&[], &[generated(full(1, "a"), 2, true)], None, true),
        Err(code::REPLICA_IDENTITY)
    );
}

#[test]
fn every_published_table_that_blocks_updates_is_reported_even_if_it_is_not_captured() {
    let tables = [
        table(1, "a"),
        generated(full(2, "stored"), 2, false),
        generated(full(3, "virtual"), 2, true),
        bare(4, "unpublished"),
    ];
    let pairs = [("table.include.list", "public.a")];
    let warnings = warnings(
        &settings(&pairs),
        &inventory(&pairs, &tables, Some(Publication::sample(&[1, 2, 3]))),
    );
    let [first, second] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(first.what.contains("public.virtual") && second.what.contains("public.stored"));
}

#[test]
fn column_list_must_include_the_replica_identity() {
    let checked = |table: Table, columns: &[(i16, &str)]| {
        let columns =
            Some(columns.iter().map(|(number, name)| (*number, (*name).to_owned())).collect());
        let members = [(1, Member { columns, ..Member::default() })].into();
        let inventory =
            inventory(&[], &[table], Some(Publication { members, ..Publication::sample(&[]) }));
        check(&settings(&[]), &inventory, true).map_err(|refusal| refusal.code)
    };
    assert_eq!(checked(table(1, "a"), &[(1, "id")]), Ok(PublicationPlan::Keep));
    assert_eq!(checked(table(1, "a"), &[(2, "v")]), Err(code::COLUMN_LIST));
    assert_eq!(checked(full(1, "a"), &[(1, "id")]), Err(code::COLUMN_LIST));
}

#[test]
fn unsuitable_server_settings_are_rejected() {
    let fine = || Capacity {
        wal_level: "logical".to_owned(),
        slots: 10,
        version: 150_000,
        ..Capacity::default()
    };
    let refused =
        |pairs, capacity| check_server(&settings(pairs), &capacity, 1).err().map(|it| it.code);
    assert_eq!(
        refused(&[], Capacity { wal_level: "replica".to_owned(), ..fine() }),
        Some(code::WAL_LEVEL)
    );
    assert_eq!(refused(&[], Capacity { slots_used: 10, ..fine() }), Some(code::SLOTS_FULL));
    assert_eq!(refused(&[], Capacity { in_recovery: true, ..fine() }), Some(code::STANDBY));
    assert_eq!(refused(&[], Capacity { in_recovery: true, version: 160_000, ..fine() }), None);
    assert_eq!(refused(&[("slot.failover", "true")], fine()), Some(code::VERSION));
}

#[test]
fn the_slot_survives_a_failover_wherever_it_can() {
    let primary = Capacity { version: 170_000, ..Capacity::default() };
    let default = settings(&[]);
    assert!(primary.has_failover_slot(&default));
    assert!(!primary.has_failover_slot(&settings(&[("slot.failover", "false")])));
    assert!(!Capacity { version: 160_000, ..primary.clone() }.has_failover_slot(&default));
    assert!(!Capacity { in_recovery: true, ..primary.clone() }.has_failover_slot(&default));

    assert!(super::server_warnings(&default, &primary).is_empty());
    let warnings = super::server_warnings(&default, &Capacity { has_standby: true, ..primary });
    assert!(matches!(&warnings[..], [only] if only.what.contains("synchronized_standby_slots")));
}

#[test]
fn a_managed_service_gets_its_own_remedy() {
    let service = Service::of_postgres(&["admin".to_owned(), "rds_superuser".to_owned()]);
    let capacity = Capacity { service, version: 150_000, ..Capacity::default() };
    let problems = server_problems(&settings(&[]), &capacity, 1);
    assert_eq!(problems.len(), 2);
    assert!(problems[0].remedy.contains("rds.logical_replication"));
    assert!(problems.iter().all(|it| it.sql.is_none() && !it.remedy.contains("ALTER SYSTEM")));
}

#[test]
fn a_server_that_holds_changes_back_is_not_idle() {
    let waiting = Capacity { absent_standbys: vec!["standby".to_owned()], ..Capacity::default() };
    assert!(stall(&settings(&[("slot.failover", "true")]), &waiting).is_some());
    // The server waits for its standbys only on behalf of failover slots.
    assert!(stall(&settings(&[]), &waiting).is_none());
    for standby in [
        Capacity { is_replay_paused: true, ..Capacity::default() },
        Capacity { lacks_primary: true, ..Capacity::default() },
    ] {
        assert!(stall(&settings(&[]), &standby).is_some());
    }
}

#[test]
fn missing_publication_is_rejected_after_the_first_start() {
    assert_eq!(plan_of(&[], &[table(1, "a")], None, false), Err(code::PUBLICATION));
}

#[test]
fn statements_quote_names_and_batch_tables() {
    let pairs = [("publication.name", "my \"pub\""), ("publish.via.partition.root", "true")];
    let tables: Vec<Table> = (1..=201)
        .map(|oid| Table { name: TableName::new("My.S", "t"), ..table(oid, "") })
        .collect();
    let statements = |plan: PublicationPlan| {
        plan.statements(&settings(&pairs), &inventory(&pairs, &tables, None))
    };
    assert_eq!(
        statements(PublicationPlan::Create(vec![1])),
        [
            r#"CREATE PUBLICATION "my ""pub""" FOR TABLE ONLY "My.S"."t" WITH (publish_via_partition_root = true)"#
        ]
    );
    assert_eq!(
        statements(PublicationPlan::Create((1..=201).collect()))[1],
        r#"ALTER PUBLICATION "my ""pub""" ADD TABLE ONLY "My.S"."t""#
    );
    assert!(statements(PublicationPlan::Keep).is_empty());
}
