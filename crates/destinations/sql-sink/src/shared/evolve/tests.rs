//! Tests the schema change planner against a simulated target table.

mod prepared;

use std::sync::Arc;

use highwater_connector::Limit;
use proptest::prelude::*;

use super::*;
use crate::error::Result;
use crate::shared::record::{
    Bound, Membership, MergedPartition, PartitionLevel, Shape, SourceIdentity,
};
use crate::shared::settings::Settings;
use crate::shared::sql::{Column, Marker, Table, declared_type};
use crate::shared::types::{ColumnType, Engine};

/// A simulated target table. Instead of real values, each column stores in `detail` the id of the
/// source column that filled it.
struct Model {
    settings: Settings,
    table: Table,
    mapping: TableMapping,
    next_number: u32,
}

impl Model {
    fn new(engine: &str, evolution: &str, columns: &str) -> Self {
        let values = [
            ("connection.url", format!("{engine}://u@h/d")),
            ("schema.evolution", evolution.to_owned()),
        ];
        let values = values.map(|(key, value)| (key.to_owned(), value)).into();
        let settings = Settings::new(
            &crate::shared::settings::keys::highwater().parse(&values, &[]).unwrap(),
            false,
        )
        .unwrap();
        let shape = Shape::described(&settings, columns, SourceIdentity::default());
        let key: Vec<_> = shape.key.iter().map(|at| shape.columns[*at].name.clone()).collect();
        let table = Table {
            name: shape.table.clone(),
            columns: Vec::new(),
            keys: Vec::new(),
            unique_count: 0,
            is_linked: false,
            primary_key: (!key.is_empty()).then(|| ("DROP PRIMARY KEY".to_owned(), key)),
            is_inherited: false,
            marker: Marker { scope: String::new(), table: "1".to_owned() },
            reordering: Default::default(),
        };
        let mut model =
            Self { mapping: TableMapping::new("t", &shape), settings, table, next_number: 1 };
        model.extend(&shape);
        model.apply(columns, &[]).unwrap();
        model
    }

    fn extend(&mut self, shape: &Shape) {
        let engine = self.settings.engine();
        for (at, wanted) in shape.columns.iter().enumerate() {
            if self.table.column(engine, &wanted.name).is_none() {
                let declared = declared_type(engine, shape, at);
                self.next_number += 1;
                self.table.columns.push(Column {
                    name: wanted.name.clone(),
                    kind: ColumnType::parse(engine.into(), &declared).kind,
                    declared,
                    detail: wanted.id.clone().unwrap(),
                    is_nullable: !shape.key.contains(&at),
                    is_generated: false,
                    is_identity: false,
                    can_widen: false,
                    has_default: false,
                    number: self.next_number,
                });
            }
        }
        self.renumber();
    }

    fn renumber(&mut self) {
        if self.settings.engine() == Engine::MySql {
            (1..).zip(&mut self.table.columns).for_each(|(number, column)| column.number = number);
        }
    }

    fn column(&mut self, name: &str) -> &mut Column {
        self.table.columns.iter_mut().find(|column| column.name == name).unwrap()
    }

    fn execute(&mut self, step: &EvolutionStep, shape: &Shape) {
        match step {
            EvolutionStep::Rename { from, to } => {
                assert!(self.table.columns.iter().all(|column| column.name != *to), "{step:?}");
                self.column(from).name.clone_from(to);
                let key = self.table.primary_key.iter_mut().flat_map(|(_, key)| key);
                key.filter(|name| *name == from).for_each(|name| name.clone_from(to));
            }
            EvolutionStep::Drop { name } => {
                self.table.columns.retain(|column| column.name != *name)
            }
            EvolutionStep::Retype { name, declared } => {
                self.column(name).declared.clone_from(declared)
            }
            EvolutionStep::Relax { name } => self.column(name).is_nullable = true,
            EvolutionStep::DropKey => self.table.primary_key = None,
            EvolutionStep::AddKey { names } => {
                self.table.primary_key = Some((String::new(), names.clone()))
            }
            EvolutionStep::Extend(_) => self.extend(shape),
            EvolutionStep::Copy { from, to } => {
                self.column(to).detail = self.column(from).detail.clone()
            }
            EvolutionStep::Clear { name } => self.column(name).detail.clear(),
            EvolutionStep::Inspect { .. } => {}
        }
        self.renumber();
    }

    fn shape(&self, columns: &str, dropped: &[String]) -> Arc<Shape> {
        let identity = SourceIdentity {
            dropped: dropped.to_vec(),
            is_trail: true,
            ..SourceIdentity::default()
        };
        Shape::described(&self.settings, columns, identity)
    }

    /// Runs the planner's steps until the simulated table matches `shape`. If `crashes` returns
    /// true, the step is applied but not recorded in the mapping, as after a crash.
    fn run(
        &mut self,
        shape: &Shape,
        mut crashes: impl FnMut() -> bool,
    ) -> Result<Vec<EvolutionStep>> {
        let mut steps = Vec::new();
        loop {
            assert_eq!(self.mapping.locate(self.settings.engine(), shape, &self.table), [""; 0]);
            let settings = &self.settings;
            let identity = shape.identity.as_ref().unwrap();
            let planner = EvolutionPlanner {
                settings,
                collation: "",
                shape,
                identity,
                table: &self.table,
                is_ddl: true,
            };
            let Some(step) = planner.next_step(&mut self.mapping)? else { return Ok(steps) };
            self.execute(&step, shape);
            if !crashes() {
                step.record(&mut self.mapping);
            }
            steps.push(step);
            assert!(steps.len() < 100, "{steps:?}");
        }
    }

    fn apply(&mut self, columns: &str, dropped: &[&str]) -> Result<Vec<EvolutionStep>> {
        let dropped: Vec<_> = dropped.iter().map(|id| (*id).to_owned()).collect();
        self.run(&self.shape(columns, &dropped), || false)
    }

    /// Returns a sorted summary of the simulated table: each column's name, and the source column
    /// whose values it holds.
    fn contents(&self) -> String {
        let mut all: Vec<_> =
            self.table.columns.iter().map(|own| format!("{}={}", own.name, own.detail)).collect();
        all.sort();
        all.join(" ")
    }
}

const TABLE: &str = "*1 id integer, 2 a text, 3 b text";
const ENGINES: [&str; 2] = ["postgres", "mysql"];

#[test]
fn only_the_drop_of_an_adopted_column_waits_for_consent() {
    for engine in ENGINES {
        let mut model = Model::new(engine, "follow", TABLE);
        model.mapping.mark_adopted();
        model.column("a").is_nullable = false;
        model.apply("*1 id integer, 2 a text, 3 b text, 4 c text", &[]).unwrap();
        assert_eq!(model.mapping.held_drops(), []);

        model.apply("*1 id integer, 3 b text", &["2", "4"]).unwrap();
        assert_eq!(model.contents(), "a=2 b=3 id=1");
        assert!(model.column("a").is_nullable);
        let first = model.mapping.held_drops().remove(0);

        // The code stays with the column when another one takes its name.
        model.apply("*1 id integer, 3 a text", &["2", "4"]).unwrap();
        assert_eq!(model.contents(), format!("a=3 {}=2 id=1", placeholder_name("a", "2")));
        model.apply("*1 id integer", &["2", "3", "4"]).unwrap();
        let is_covered = model.mapping.held_drops().into_iter().map(|it| it.code == first.code);
        assert_eq!(Vec::from_iter(is_covered), [true, false]);
    }
}

#[test]
fn a_rename_may_follow_a_rehearsed_order() {
    let mut model = Model::new("mysql", "follow", TABLE);
    model.table.columns.swap(1, 2);
    model.renumber();

    model.apply("*1 id integer, 3 b text, 2 c text", &[]).unwrap();
    assert_eq!(model.contents(), "b=3 c=2 id=1");
}

#[test]
fn a_swap_that_somebody_has_made_is_accepted() {
    for engine in ENGINES {
        let mut model = Model::new(engine, "none", TABLE);
        (model.table.columns[1].name, model.table.columns[2].name) =
            ("b".to_owned(), "a".to_owned());
        assert_eq!(model.apply("*1 id integer, 2 b text, 3 a text", &[]).unwrap(), []);
        assert_eq!(model.mapping.column("2").unwrap().name, "b");
    }
}

#[test]
fn older_records_follow_a_column_that_was_renamed_ahead() {
    for engine in ENGINES {
        let mut model = Model::new(engine, "follow", TABLE);
        model.column("a").name = "c".to_owned();
        assert_eq!(model.apply(TABLE, &[]).unwrap(), []);
        assert_eq!(model.mapping.place(&model.shape(TABLE, &[]), false).columns[1].name, "c");
        assert_eq!(model.apply("*1 id integer, 2 c text, 3 b text", &[]).unwrap(), []);
    }
}

#[test]
fn a_drop_before_a_rename_does_not_look_like_that_rename() {
    let mut model = Model::new("mysql", "follow", "*1 id integer, 2 a text, 3 b text, 4 c text");
    model.apply("*1 id integer, 3 c text", &["2", "4"]).unwrap();
    assert_eq!(model.contents(), "c=3 id=1");
}

#[test]
fn an_unrecorded_rename_does_not_count_for_a_swap() {
    let mut model = Model::new("mysql", "follow", "*1 id integer, 2 a text, 3 b text, 4 c text");
    let shape = model.shape("*1 id integer, 2 b text, 3 a text, 4 d text", &[]);
    model.run(&shape, || true).unwrap();
    assert_eq!(model.contents(), "a=3 b=2 d=4 id=1");
}

#[test]
fn only_a_proved_drop_removes_a_column() {
    let mut model = Model::new("postgres", "follow", TABLE);
    model.column("a").is_nullable = false;
    assert_eq!(
        model.apply("*1 id integer, 3 b text", &[]).unwrap(),
        [EvolutionStep::Relax { name: "a".to_owned() }]
    );
    model.apply("*1 id integer, 3 b text, 4 a text", &[]).unwrap();
    assert_eq!(model.contents(), format!("a=4 {}=2 b=3 id=1", placeholder_name("a", "2")));
    model.apply("*1 id integer, 3 b text, 4 a text", &["2"]).unwrap();
    assert_eq!(model.contents(), "a=4 b=3 id=1");
}

#[test]
fn an_unproven_column_keeps_the_column_of_its_name() {
    let mut model = Model::new("mysql", "follow", TABLE);
    let retype = EvolutionStep::Retype { name: "a".to_owned(), declared: "date".to_owned() };
    assert_eq!(model.apply("*4 id integer, 5 a date, 6 b text", &[]).unwrap(), [retype]);
    let proved = model.apply("*1 id integer, 2 a date, 3 b text", &["4", "5", "6"]);
    assert_eq!(proved.unwrap(), []);
}

#[test]
fn a_key_is_dropped_before_its_columns_change() {
    let mut model = Model::new("mysql", "follow", TABLE);
    let steps = model.apply("1 id integer, *2 a text, 3 b text", &[]).unwrap();
    let retype =
        EvolutionStep::Retype { name: "a".to_owned(), declared: "varchar(768)".to_owned() };
    let relax = EvolutionStep::Relax { name: "id".to_owned() };
    let key = EvolutionStep::AddKey { names: vec!["a".to_owned()] };
    assert_eq!(steps, [EvolutionStep::DropKey, retype, relax, key]);
}

#[test]
fn basic_keeps_names_and_moves_values_or_stops() {
    let mut model = Model::new("postgres", "basic", TABLE);
    model.apply("*1 id integer, 3 a text", &["2"]).unwrap();
    assert_eq!(model.contents(), "a=3 b=3 id=1");
    model.apply("*1 id integer, 3 a text, 4 b text", &["2"]).unwrap();
    assert_eq!(model.contents(), "a=3 b= id=1");
    assert!(model.apply("*1 id integer, 3 b text, 4 a text", &["2"]).is_err());
    assert!(model.apply("*1 key integer, 3 a text, 4 b text", &["2"]).is_err());
    assert!(
        Model::new("mysql", "none", TABLE).apply("*1 id integer, 2 c text, 3 b text", &[]).is_err()
    );
}

fn member(sequence: u64, bound: Bound) -> MappedPartition {
    let levels =
        vec![PartitionLevel { parent: "t".to_owned(), columns: vec!["1".to_owned()], bound }];
    let name = Default::default();
    let source = None;
    let membership = Membership::Bounds;
    let partition = MergedPartition {
        id: sequence.to_string(),
        root: "t".to_owned(),
        name,
        source,
        levels,
        membership,
    };
    MappedPartition { partition, sequence }
}

#[test]
fn a_partition_leaves_the_rows_of_its_successor() {
    let model = Model::new("mysql", "follow", TABLE);
    let below =
        |end: &str| Bound::Range { from: vec![Limit::Min], to: vec![Limit::Value(end.to_owned())] };
    let rest = Bound::Range { from: vec![Limit::Value("10".to_owned())], to: vec![Limit::Max] };
    let [old, other, new] = [member(1, below("10")), member(2, rest), member(3, below("5"))];
    let root = &model.mapping;
    let table = &model.table;
    let scopes = Scopes {
        engine: Engine::MySql,
        connector: "",
        root,
        table,
        members: vec![&old, &other, &new],
    };
    let [ten, five] = [10, 5].map(|end| {
        format!("(t.`id` IS NOT NULL AND TRUE AND (t.`id` < {end} OR t.`id` = {end} AND FALSE))")
    });
    assert_eq!(scopes.rows_of(&old), Some(format!("{ten} AND ({five}) IS NOT TRUE")));
    assert_eq!(scopes.superseded_by(&new), Some(format!("{five} AND ({ten})")));
    assert_eq!(scopes.superseded_by(&other), None);
}

proptest! {
    #![proptest_config(highwater_testkit::config(300))]

    /// Checks that the target table follows random column changes, even if the sink crashes after
    /// any step. Each change randomly assigns the names `a` to `d` to existing and new columns.
    #[test]
    fn any_change_survives_a_crash_after_any_step(
        engine in prop::sample::select(&ENGINES[..]),
        versions in prop::collection::vec(
            (Just(vec!["a", "b", "c", "d"]).prop_shuffle(), prop::collection::vec(any::<bool>(), 4), 0..3_usize),
            1..6,
        ),
        crashes in prop::collection::vec(any::<bool>(), 40),
    ) {
        let mut model = Model::new(engine, "follow", TABLE);
        let mut crashes = crashes.into_iter();
        let mut ids = vec![2, 3];
        let mut dropped = Vec::new();
        let mut next_id = 4;

        for (names, keeps, added) in versions {
            let mut keeps = keeps.into_iter();
            dropped.extend(ids.extract_if(.., |_| keeps.next() == Some(false)).map(|id| id.to_string()));
            ids.extend((next_id..).take(added.min(4 - ids.len())));
            next_id += added;
            let columns = ids.iter().zip(&names).map(|(id, name)| format!(", {id} {name} text"));
            let shape = model.shape(&format!("*1 id integer{}", columns.collect::<String>()), &dropped);
            model.run(&shape, || crashes.next() == Some(true)).unwrap();
            let mut expected: Vec<_> = ids.iter().zip(&names).map(|(id, name)| format!("{name}={id} ")).collect();
            expected.sort();
            prop_assert_eq!(model.contents(), expected.concat() + "id=1");
        }
    }
}

#[test]
fn a_table_that_replaces_another_drops_the_columns_that_it_lacks() {
    for (drops_inherited, expected) in [(true, "b=3 c=3 id=1"), (false, "a=2 b=3 c=3 id=1")] {
        for engine in ENGINES {
            let mut model = Model::new(engine, "follow", TABLE);
            let previous = model.mapping.clone();
            model.mapping =
                TableMapping { id: "u".to_owned(), drops_inherited, ..TableMapping::default() };
            model.mapping.inherit(&previous);
            model.apply("*1 id integer, 2 b text, 3 c text", &[]).unwrap();
            assert_eq!(model.contents(), expected);
        }
    }
}
