use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::KeyAction;
use proptest::prelude::*;

use super::*;
use crate::shared::record::{Cell, Row, Shape, ShapeColumn};
use crate::shared::sql::{Column, Marker, Reordering, Table};
use crate::shared::types::{Engine, SqlType};

const COLUMNS: [&str; 3] = ["id", "a", "b"];

const ROOT: usize = 0;
const TREE: usize = 1;
const TWIG: usize = 2;
const PAIR: usize = 3;
const LEAF: usize = 4;
const OTHER: usize = 5;

/// The key columns of each table. Column `a` of `ROOT` is unique too.
const KEYS: [&[usize]; 6] = [&[0], &[0], &[0], &[0, 1], &[0], &[0]];

/// A table and some of its columns.
type End = (usize, &'static [usize]);

/// The child and the parent of each foreign key.
const FOREIGN_KEYS: [(End, End); 7] = [
    ((TREE, &[1]), (ROOT, &[0])),
    ((TREE, &[2]), (TREE, &[0])),
    ((TWIG, &[1]), (TREE, &[0])),
    ((TWIG, &[2]), (ROOT, &[1])),
    ((PAIR, &[1]), (ROOT, &[0])),
    ((PAIR, &[2]), (TWIG, &[0])),
    ((LEAF, &[1, 2]), (PAIR, &[0, 1])),
];

type Values = [Option<u16>; 3];

/// A row change. It triggers no action if the source ran it without foreign key checks.
#[derive(Clone, Copy, Debug)]
struct Event {
    table: usize,
    old: Option<Values>,
    new: Option<Values>,
    is_checked: bool,
}

impl Event {
    fn of(table: usize, old: Option<Values>, new: Option<Values>) -> Self {
        Self { table, old, new, is_checked: true }
    }

    fn action(&self) -> Action {
        let cell = |value: Option<u16>| {
            value.map_or(Cell::Null, |number| Cell::Text(number.to_string().into()))
        };
        let row = |values: Values| -> Row { values.map(cell).into() };
        let key = |values: &Values| pick(values, KEYS[self.table]);
        match (self.old, self.new) {
            (Some(old), Some(new)) if key(&old) != key(&new) => {
                Action::Update { before: Some(row(old)), after: row(new), inserts: true }
            }
            (_, Some(new)) => Action::Upsert(row(new)),
            (old, None) => Action::Delete(row(old.unwrap())),
        }
    }
}

fn pick(values: &Values, columns: &[usize]) -> Vec<Option<u16>> {
    columns.iter().map(|at| values[*at]).collect()
}

fn texts(values: &Values, columns: &[usize]) -> Vec<Option<String>> {
    columns.iter().map(|at| values[*at].map(|number| number.to_string())).collect()
}

fn binding(table: usize) -> Binding {
    let shape = Shape::for_test(&format!("t{table}")).modified(|shape| {
        let column =
            |name: &'static str| ShapeColumn { name: name.to_owned(), ..shape.columns[0].clone() };
        shape.columns = COLUMNS.map(column).into();
        shape.key = KEYS[table].to_vec();
    });
    let column = |name: &'static str| Column {
        name: name.to_owned(),
        kind: SqlType::Integer(32),
        declared: String::new(),
        detail: String::new(),
        is_nullable: true,
        is_generated: false,
        can_widen: true,
        is_identity: false,
        has_default: false,
        number: 0,
    };
    let described = Table {
        name: shape.table.clone(),
        columns: COLUMNS.map(column).into(),
        keys: vec![KEYS[table].iter().map(|at| COLUMNS[*at].to_owned()).collect()],
        unique_count: 1 + usize::from(table == ROOT),
        is_linked: false,
        primary_key: None,
        is_inherited: false,
        marker: Marker::default(),
        reordering: Reordering::default(),
    };
    Binding::new(Engine::Postgres, &shape, &Arc::new(described)).unwrap()
}

/// The statement that deletes the children of `old`, or sets their references to `new`.
#[derive(Clone, PartialEq)]
struct Replay {
    link: usize,
    old: Vec<Option<u16>>,
    new: Option<Vec<Option<u16>>>,
}

impl Replay {
    /// Returns the row as the statement leaves it, or `None` if it is deleted.
    fn result(&self, mut values: Values) -> Option<Values> {
        let ((_, columns), _) = FOREIGN_KEYS[self.link];
        for (at, value) in columns.iter().zip(self.new.as_ref()?) {
            values[*at] = *value;
        }
        Some(values)
    }

    fn finds(&self, table: usize, values: &Values) -> bool {
        let ((child, columns), _) = FOREIGN_KEYS[self.link];
        table == child && !self.old.contains(&None) && pick(values, columns) == self.old
    }
}

/// The rows of all tables, sorted.
type Rows = Vec<(usize, Values)>;

struct Database {
    bindings: Vec<Binding>,
    links: Vec<ReplayedKey>,
}

impl Database {
    /// `actions` has the action on delete and the action on update of each foreign key.
    fn new(actions: &[(KeyAction, KeyAction)]) -> Self {
        let bindings: Vec<_> = (0..KEYS.len()).map(binding).collect();
        let end = |(table, columns): End| {
            let table = Arc::clone(&bindings[table].table);
            let columns = columns.iter().map(|at| table.columns[*at].clone()).collect();
            TableColumns { table, columns }
        };
        let mut links = Vec::new();
        for ((child, parent), &(on_delete, on_update)) in FOREIGN_KEYS.into_iter().zip(actions) {
            links.push(ReplayedKey {
                child: end(child),
                parent: end(parent),
                on_delete,
                on_update,
            });
        }
        Self { bindings, links }
    }

    /// Returns the actions that a change triggers directly.
    fn replays(&self, event: &Event) -> Vec<Replay> {
        let mut replays = Vec::new();
        let Some(old) = event.old.filter(|_| event.is_checked) else { return replays };
        for (link, (_, (parent, columns))) in FOREIGN_KEYS.into_iter().enumerate() {
            let old = pick(&old, columns);
            let new = event.new.map(|new| pick(&new, columns));
            if parent != event.table || new.as_ref() == Some(&old) {
                continue;
            }

            let ReplayedKey { on_delete, on_update, .. } = self.links[link];
            let action = if new.is_some() { on_update } else { on_delete };
            match action {
                KeyAction::None => {}
                KeyAction::Cascade => replays.push(Replay { link, old, new }),
                KeyAction::SetNull => {
                    replays.push(Replay { link, old, new: Some(vec![None; columns.len()]) });
                }
            }
        }
        replays
    }

    /// Writes one stage as the sink does: all levels are planned before anything changes. Returns
    /// `None` if a constraint rejects a statement.
    fn write(&self, stored: &Rows, events: &[Event]) -> Option<Rows> {
        let mut replays: Vec<_> = events.iter().flat_map(|event| self.replays(event)).collect();
        let mut planned = 0;
        while let Some(replay) = replays.get(planned).cloned() {
            for (table, values) in stored.iter().filter(|row| replay.finds(row.0, &row.1)) {
                for next in self.replays(&Event::of(*table, Some(*values), replay.result(*values)))
                {
                    if !replays.contains(&next) {
                        replays.push(next);
                    }
                }
            }
            planned += 1;
        }

        let mut rows = stored.clone();
        if events[0].new.is_none() {
            for replay in std::mem::take(&mut replays).iter().rev() {
                rows = replayed(rows, replay)?;
            }
        }
        for event in events {
            let key = |values: &Values| pick(values, KEYS[event.table]);
            let keys: Vec<_> = event.old.iter().chain(&event.new).map(key).collect();
            rows.retain(|(table, values)| *table != event.table || !keys.contains(&key(values)));
            rows.extend(event.new.map(|new| (event.table, new)));
            rows = checked(rows)?;
        }
        replays.iter().try_fold(rows, replayed)
    }

    /// Returns the stages of `events`, and whether the ancestors could be determined.
    fn plan(&self, stored: &Rows, events: &[Event]) -> (Vec<Vec<usize>>, bool) {
        let actions: Vec<_> = events.iter().map(Event::action).collect();
        let mut changes = Vec::new();
        for (event, action) in events.iter().zip(&actions) {
            let mut group = usize::from(event.new.is_some());
            let mut old_values = Vec::new();
            for Replay { link, .. } in self.replays(event) {
                let (_, (_, columns)) = FOREIGN_KEYS[link];
                group |= 2 << link;
                old_values.push((link, texts(&event.old.unwrap(), columns)));
            }

            let acts = !old_values.is_empty();
            let effect = ParentEffect { group, is_update: event.new.is_some(), old_values };
            let binding = &self.bindings[event.table];
            changes.push(OrderedChange { binding, action, parent: acts.then_some(effect) });
        }

        let family = self.bindings[..OTHER].iter().map(|it| it.table.name.clone()).collect();
        let footprints = self.footprints(stored, &changes);
        (stages(&changes, &family, footprints.as_deref()), footprints.is_some())
    }

    fn footprints(&self, stored: &Rows, changes: &[OrderedChange<'_>]) -> Option<Vec<Footprint>> {
        let mut ancestry = Ancestry::new(&self.links, changes)?;
        loop {
            let lookups = ancestry.take_lookups();
            if lookups.is_empty() {
                return ancestry.footprints();
            }

            for lookup in &lookups {
                let ((child, referring), _) = FOREIGN_KEYS[lookup.link];
                let position = |column: &Column| COLUMNS.iter().position(|it| *it == column.name);
                let mut wanted: Vec<_> = lookup.by.columns.iter().filter_map(position).collect();
                wanted.extend_from_slice(referring);
                for (_, values) in stored.iter().filter(|row| row.0 == child) {
                    let row: Option<Vec<_>> = texts(values, &wanted).into_iter().collect();
                    let Some(row) = row else { continue };
                    if lookup.values.iter().any(|values| row.starts_with(values)) {
                        ancestry.add_stored(lookup, row)?;
                    }
                }
            }
        }
    }

    /// Writes stages until one is rejected, and then the remaining changes in the source's order.
    fn write_staged(&self, stored: &Rows, events: &[Event]) -> Option<Rows> {
        let mut rows = stored.clone();
        let mut remaining = BTreeSet::from_iter(0..events.len());
        for stage in self.plan(stored, events).0 {
            let staged: Vec<_> = stage.iter().map(|at| events[*at]).collect();
            let Some(written) = self.write(&rows, &staged) else { break };
            rows = written;
            remaining.retain(|at| !stage.contains(at));
        }
        remaining.into_iter().try_fold(rows, |rows, at| self.write(&rows, &events[at..=at]))
    }
}

fn replayed(rows: Rows, replay: &Replay) -> Option<Rows> {
    let result = |(table, values): (usize, Values)| {
        let is_found = replay.finds(table, &values);
        Some((table, if is_found { replay.result(values)? } else { values }))
    };
    checked(rows.into_iter().filter_map(result).collect())
}

fn checked(mut rows: Rows) -> Option<Rows> {
    let mut keys = BTreeSet::new();
    let mut codes = BTreeSet::new();
    for (table, values) in &rows {
        let key = pick(values, KEYS[*table]);
        let is_unique = *table != ROOT || values[1].is_none_or(|code| codes.insert(code));
        if key.contains(&None) || !keys.insert((*table, key)) || !is_unique {
            return None;
        }
    }
    rows.sort_unstable();
    Some(rows)
}

/// A table, a kind of change, the choice of an existing row, and new values.
type Drawn = (usize, u8, usize, [u16; 3]);

fn with_nulls(numbers: [u16; 3]) -> Values {
    numbers.map(|number| (number > 0).then_some(number))
}

/// Returns the change that `drawn` stands for, if the rows allow it. References may dangle.
fn event(rows: &Rows, (table, kind, choice, numbers): Drawn) -> Option<Event> {
    let drawn = with_nulls(numbers);
    let own: Vec<_> = rows.iter().filter(|row| row.0 == table).map(|row| row.1).collect();
    let existing = own.get(choice % own.len().max(1)).copied();
    let (old, new) = match kind {
        0..=3 => (Some(existing?), None),
        4..=7 => {
            let mut new = existing?;
            let column = usize::from(kind - 4).min(2);
            new[column] = drawn[column];
            (existing, Some(new))
        }
        _ => (None, Some(drawn)),
    };

    let key = |values: &Values| pick(values, KEYS[table]);
    let mut others = own.iter().filter(|values| Some(**values) != old);
    let is_taken = new.is_some_and(|new| others.any(|values| key(values) == key(&new)));
    (!is_taken).then_some(Event { table, old, new, is_checked: choice > 0 })
}

fn key_action() -> impl Strategy<Value = KeyAction> {
    use KeyAction::{Cascade, SetNull};
    prop::sample::select(vec![Cascade, Cascade, Cascade, SetNull, KeyAction::None])
}

proptest! {
    #![proptest_config(highwater_testkit::config(300))]

    #[test]
    fn the_stages_leave_the_same_rows_as_the_source_order(
        actions in prop::collection::vec((key_action(), key_action()), FOREIGN_KEYS.len()),
        inserted in prop::collection::vec((0..6_usize, [0..5_u16, 0..5, 0..5]), 60),
        drawn in prop::collection::vec((0..6_usize, 0..14_u8, 0..12_usize, [0..5_u16, 0..5, 0..5]), 2..40),
        changes_pairs in prop::bool::weighted(0.3),
    ) {
        let database = Database::new(&actions);
        let mut stored = Rows::new();
        for (table, numbers) in inserted {
            let mut extended = stored.clone();
            extended.push((table, with_nulls(numbers)));
            stored = checked(extended).unwrap_or(stored);
        }

        let mut rows = stored.clone();
        let mut events = Vec::new();
        for drawn in drawn {
            // Changes of these tables often force the source's order.
            if !changes_pairs && matches!(drawn.0, PAIR | LEAF) {
                continue;
            }
            let Some(event) = event(&rows, drawn) else { continue };
            let Some(written) = database.write(&rows, &[event]) else { continue };
            rows = written;
            events.push(event);
        }

        let staged = database.write_staged(&stored, &events);
        prop_assert_eq!(staged, Some(rows), "{:?} on {:?}", events, stored);
    }
}

/// Returns the number of stages for 100 transactions, and whether the ancestors were determined.
/// Each table has the rows 1 to 100 before, which refer to the parents with their own number.
fn count_stages(transaction: impl Fn(Option<u16>, Option<u16>) -> Vec<Event>) -> (usize, bool) {
    let database = Database::new(&[(KeyAction::Cascade, KeyAction::Cascade); FOREIGN_KEYS.len()]);
    let mut stored = Rows::new();
    let mut events = Vec::new();
    for number in 1..=100 {
        stored.extend((ROOT..OTHER).map(|table| (table, [Some(number); 3])));
        events.extend(transaction(Some(number), Some(number + 1000)));
    }

    let (planned, is_exact) = database.plan(&stored, &events);
    (planned.len(), is_exact)
}

#[test]
fn independent_transactions_share_their_stages() {
    let insert = |table, id| Event::of(table, None, Some([id; 3]));
    let delete = |table, id| Event::of(table, Some([id; 3]), None);
    let rename = |old, new| Event::of(ROOT, Some([old; 3]), Some([new, old, old]));

    let unrelated = count_stages(|old, new| vec![insert(OTHER, new), delete(ROOT, old)]);
    assert_eq!(unrelated, (2, true));

    let replaced = count_stages(|old, new| {
        vec![insert(ROOT, new), insert(TREE, new), insert(TWIG, new), delete(ROOT, old)]
    });
    assert_eq!(replaced, (2, true));

    let reinserted = count_stages(|old, _| {
        vec![delete(TWIG, old), delete(ROOT, old), insert(ROOT, old), insert(TREE, old)]
    });
    assert_eq!(reinserted, (3, true));

    let renamed = count_stages(|old, new| vec![rename(old, new), insert(OTHER, new)]);
    assert_eq!(renamed, (2, true));

    // The action changes the keys of `PAIR`, so its stored rows do not show the dependencies.
    let rekeyed = count_stages(|old, new| vec![rename(old, new), insert(PAIR, new)]);
    assert_eq!(rekeyed, (200, false));
}
