use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::shared::record::{Cell, Shape, ShapeColumn};
use crate::shared::sql::{Marker, Table, Verb, steps};
use crate::shared::types::Engine;

/// The columns of every table. `code` is unique in the table `coded`, and refers to a row of
/// `parent` in the table `child`. Updates often lack `long`.
const COLUMNS: [&str; 3] = ["id", "code", "long"];

/// The value of `long` that the target rejects.
const BAD: &str = "13";

fn binding(name: &str, coupling: Coupling, key: SqlType) -> Binding {
    let kind = |name| if name == "id" { key } else { SqlType::Integer(32) };
    let shape = Shape::for_test(name).modified(|shape| {
        let column = |name: &'static str| ShapeColumn {
            name: name.to_owned(),
            column_type: kind(name).into(),
            ..shape.columns[0].clone()
        };
        shape.columns = COLUMNS.map(column).into();
    });
    let column = |name: &'static str| Column {
        name: name.to_owned(),
        kind: kind(name),
        declared: String::new(),
        detail: String::new(),
        is_nullable: true,
        is_generated: false,
        can_widen: true,
        is_identity: false,
        has_default: false,
        number: 0,
    };
    let parents = Vec::from_iter((name == "child").then(|| "parent".to_owned()));
    let table = Table {
        name: shape.table.clone(),
        columns: COLUMNS.map(column).into(),
        keys: vec![vec!["id".to_owned()]],
        unique_count: 1 + usize::from(name == "coded"),
        is_linked: matches!(name, "parent" | "child"),
        primary_key: None,
        is_inherited: false,
        marker: Marker::default(),
        reordering: Reordering { coupling, parents, ..Reordering::default() },
    };
    Binding::new(Engine::Postgres, &shape, &Arc::new(table)).unwrap()
}

/// Returns the tables for a foreign key with the given effect.
fn tables(key: Coupling) -> [Binding; 5] {
    let integer = SqlType::Integer(32);
    [
        binding("plain", Coupling::None, integer),
        binding("coded", Coupling::None, integer),
        binding("parent", key, integer),
        binding("child", key.min(Coupling::Checks), integer),
        binding("collated", Coupling::None, SqlType::Text(None)),
    ]
}

fn row(cells: [&str; 3]) -> Row {
    cells.map(|text| if text.is_empty() { Cell::Missing } else { Cell::Text(text.into()) }).into()
}

/// A target in which the keys `1` and `01` are equal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Model(BTreeMap<(String, u8), [Option<u8>; 2]>);

impl Model {
    /// Applies one change as its statements would, without constraints.
    fn change(&mut self, table: &str, verb: Verb, rows: [&Row; 2]) {
        let number = |cell: &Cell| cell.text().map(|text| text.parse::<u8>().unwrap());
        let [old, new] = rows.map(|row| (table.to_owned(), number(&row[0]).unwrap()));
        let found = self.0.remove(&old);
        if verb != Verb::Delete {
            let kept = found.or(self.0.remove(&new)).unwrap_or_default();
            self.0.insert(new, [0, 1].map(|at| number(&rows[1][at + 1]).or(kept[at])));
        }
    }

    fn force(mut self, change: (&Binding, &Action)) -> Self {
        let step = steps([change].into_iter()).remove(0);
        self.change(&change.0.table.name.table, step.verb, step.rows[0].into());
        self
    }

    /// Applies one change. Returns `None` if the target rejects it.
    fn apply(
        mut self,
        foreign: Coupling,
        table: &str,
        verb: Verb,
        rows: [&Row; 2],
    ) -> Option<Self> {
        self.change(table, verb, rows);
        let mut codes = BTreeSet::new();
        let is_unique =
            self.0.iter().all(|(key, values)| key.0 != "coded" || codes.insert(values[0]));
        if !is_unique || rows[1][2].text() == Some(BAD) {
            return None;
        }
        let before = self.0.clone();
        let has_parent = |code: Option<u8>| before.contains_key(&("parent".into(), code.unwrap()));
        self.0.retain(|key, values| {
            foreign == Coupling::None || key.0 != "child" || has_parent(values[0])
        });
        (self.0 == before || foreign == Coupling::Actions && table == "parent").then_some(self)
    }

    /// Applies changes atomically, in the order of their statements.
    fn write(&self, foreign: Coupling, changes: &[(&Binding, &Action)]) -> Option<Self> {
        steps(changes.iter().copied()).iter().try_fold(self.clone(), |model, step| {
            step.rows.iter().try_fold(model, |model, (old, new)| {
                model.apply(foreign, &step.binding.table.name.table, step.verb, [old, new])
            })
        })
    }
}

type Drawn = (usize, u8, [u8; 3], u8);

fn action((table, kind, [key, other, code], long): Drawn) -> Action {
    // `steps` reorders the rows of `plain`, because `Binding::fit` rejects such an integer.
    let spelled = if long == 14 && table > 0 { format!("0{key}") } else { key.to_string() };
    let code = code.to_string();
    let long = long.to_string();
    let whole = row([&spelled, &code, &long]);
    let partial = row([&spelled, &code, ""]);
    let before = Some(row([&other.to_string(), "", ""]));
    match kind {
        0 | 1 => Action::Delete(row([&spelled, "", ""])),
        2 if key != other => Action::Update { before, after: partial, inserts: true },
        3..=5 => Action::Update { before: None, after: partial, inserts: true },
        _ => Action::Upsert(whole),
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(300))]

    #[test]
    fn the_net_changes_leave_the_same_rows_as_the_source_order(
        foreign in prop::sample::select(&[Coupling::None, Coupling::Checks, Coupling::Actions][..]),
        unique_values in prop::sample::select(&[UniqueValues::Stay, UniqueValues::Move][..]),
        drawn in prop::collection::vec((0..5_usize, 0..10_u8, [0..4_u8, 0..4, 0..4], 0..15_u8), 0..120),
        size in 2..40_usize,
    ) {
        let tables = tables(foreign);
        let actions: Vec<_> = drawn.iter().copied().map(action).collect();
        let all: Vec<_> = drawn.iter().map(|it| &tables[it.0]).zip(&actions).collect();
        let mut model = Model::default();
        for batch in all.chunks(size) {
            // A change that the target rejects is a dead letter, and the rest is written without it.
            let (start, mut accepted) = (model.clone(), Vec::new());
            for change in batch {
                if let Some(next) = model.write(foreign, &[*change]) {
                    model = next;
                    accepted.push(*change);
                }
            }
            let reduced = |changes: &[_]| {
                let net = net_changes(changes, unique_values)?;
                let net: Vec<_> = net.iter().map(|(binding, action)| (*binding, &**action)).collect();
                Some(start.write(foreign, &net))
            };
            match reduced(&accepted) {
                Some(Some(result)) => prop_assert_eq!(&result, &model),
                Some(None) => prop_assert!(unique_values == UniqueValues::Stay || foreign == Coupling::Checks),
                None => {}
            }
            // If the net changes pass despite dead letters, those were replaced by later changes, and
            // the result is that of a target without constraints.
            if let Some(Some(result)) = reduced(batch).filter(|_| foreign != Coupling::Actions) {
                let all = batch.iter().fold(start.clone(), |model, change| model.force(*change));
                prop_assert_eq!(result, all);
            }
        }
    }
}

#[test]
fn orders_need_one_statement_per_table_unless_something_observes_them() {
    for (foreign, expected) in [
        (Coupling::None, Some(4)),
        (Coupling::Checks, Some(4)),
        (Coupling::Actions, Some(2 + 3 * 100)),
        (Coupling::Triggers, None),
    ] {
        let [plain, coded, parent, child, _] = &tables(foreign);
        let mut changes = Vec::new();
        for order in (1..=100).map(|order| order.to_string()) {
            let new = Action::Upsert(row([&order, &order, "1"]));
            changes.extend([child, parent, coded, parent].map(|table| (table, new.clone())));
            changes.push((plain, Action::Upsert(row(["1", &order, "1"]))));
        }
        let changes: Vec<_> = changes.iter().map(|(table, action)| (*table, action)).collect();
        let net = net_changes(&changes, UniqueValues::Stay);
        let planned = net.as_ref().map(|net| steps(net.iter().map(|it| (it.0, &*it.1))));
        assert_eq!(planned.as_ref().map(Vec::len), expected, "{foreign:?}");
        if let Some(planned) = planned.filter(|_| foreign == Coupling::Checks) {
            assert_eq!(planned[3].binding.table.name.table, "child");
        }
    }
}

#[test]
fn only_one_spelling_of_a_key_is_trusted() {
    let uuid = "0a1b2c3d-0000-4000-8000-00000000000f";
    for (kind, declared, trusted, others) in [
        (SqlType::Integer(32), "", "-10", &["+1", "01", "-0", "1.0", " 1", ""][..]),
        (SqlType::Uuid, "", uuid, &[&uuid.to_uppercase(), &uuid.replace('-', "")]),
        (SqlType::Binary(Some(2)), "binary(2)", "\\x0a00", &["\\x0a", "\\x0A00", "ab"]),
        (SqlType::Text(None), "", " a", &["a "]),
    ] {
        let column = binding("t", Coupling::None, kind).table.columns[0].clone();
        let column = Column { declared: declared.to_owned(), ..column };
        assert!(is_canonical(&column, trusted), "{trusted}");
        assert!(!others.iter().any(|text| is_canonical(&column, text)), "{others:?}");
    }
}

#[test]
fn keys_that_a_collation_may_equate_keep_their_order() {
    let rows = [["1", "a", ""], ["2", "a", ""], ["1", "A", ""], ["3", "a", ""]].map(row);
    let image = |index: usize| Image::new(index, &rows[index], &[0, 1]).with_exact_cells(1);
    let mut reducer = Reducer::default();
    reducer.put(image(0));
    (1..4).for_each(|index| reducer.delete(image(index)));
    assert_eq!(Vec::from_iter(reducer.finish().iter().map(|net| net.index)), [1, 0, 2, 3]);
}
