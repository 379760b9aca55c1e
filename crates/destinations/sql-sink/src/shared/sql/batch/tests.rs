use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::shared::record::Shape;
use crate::shared::sql::{Column, Marker, Table};
use crate::shared::types::{Engine, SqlType};

fn binding(name: &str, is_linked: bool, unique_count: usize) -> Binding {
    let shape = Shape::for_test(name);
    let column = |name: &str| Column {
        name: name.to_owned(),
        kind: SqlType::Integer(32),
        declared: "integer".to_owned(),
        detail: "integer".to_owned(),
        is_nullable: true,
        is_generated: false,
        can_widen: true,
        is_identity: false,
        has_default: false,
        number: 0,
    };
    let columns = vec![column("id"), column("n")];
    let keys = vec![vec!["id".to_owned()]];
    let table = Table {
        name: shape.table.clone(),
        columns,
        keys,
        unique_count,
        is_linked,
        primary_key: None,
        is_inherited: false,
        marker: Marker::default(),
        reordering: Default::default(),
    };
    Binding::new(Engine::Postgres, &shape, &Arc::new(table)).unwrap()
}

/// Builds an action of the given kind on the row with `key`. The row's second column holds
/// `number`, which identifies the change.
fn action(kind: u8, key: u8, other: u8, number: usize) -> Action {
    let row = |key: u8| -> Row {
        [key.to_string(), number.to_string()].map(|text| Cell::Text(text.into())).into()
    };
    match kind {
        0 => Action::Delete(row(key)),
        1 if key != other => {
            Action::Update { before: Some(row(other)), after: row(key), inserts: true }
        }
        3 => Action::Insert(row(key)),
        _ => Action::Upsert(row(key)),
    }
}

#[test]
fn interleaved_independent_changes_share_statements() {
    let tables = [binding("a", false, 1), binding("b", false, 1)];
    let actions: Vec<_> = (0..100).map(|key| action(key % 3, key, key, 0)).collect();
    assert_eq!(steps(tables.iter().cycle().zip(&actions)).len(), 4);
}

proptest! {
    #![proptest_config(highwater_testkit::config(500))]

    #[test]
    fn dependent_changes_keep_their_order(
        drawn in prop::collection::vec((0..4_usize, 0..4_u8, 0..5_u8, 0..5_u8), 0..60),
    ) {
        let tables =
            [binding("free", false, 1), binding("unique", false, 2), binding("parent", true, 1), binding("child", true, 1)];
        let actions: Vec<_> = drawn.iter().enumerate().map(|(at, it)| action(it.1, it.2, it.3, at)).collect();
        let planned = steps(drawn.iter().map(|it| &tables[it.0]).zip(&actions));
        let mut applied = Vec::new();
        for (index, step) in planned.iter().enumerate() {
            let number = |row: &Row| row[1].text().unwrap().parse::<usize>().unwrap();
            applied.extend(step.rows.iter().map(|(old, new)| (number(new), index, [&old[0], &new[0]])));
        }
        prop_assert_eq!(applied.len(), actions.len());
        for (at, (first, first_step, first_keys)) in applied.iter().enumerate() {
            for (second, second_step, second_keys) in &applied[at + 1..] {
                let (a, b) = (drawn[*first].0, drawn[*second].0);
                let shares_key = a == b && first_keys.iter().any(|key| second_keys.contains(key));
                prop_assert!(first < second || !(shares_key || a == b && a == 1 || a >= 2 && b >= 2));
                prop_assert!(!shares_key || first_step != second_step);
            }
        }
    }
}
