//! The checks that end every scenario. They do no I/O.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use highwater_connector::{Hw, Topics};

use crate::event::{Delivered, Event, Op, id, unqualified};
use crate::log::{Content, Log};
use crate::model::TABLES;
use crate::{Options, Routing, Row};

/// A guarantee that the suite checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Guarantee {
    /// Only captured tables are delivered, each on the topic that the routing prescribes.
    Routing,
    /// A description precedes the rows that name its version, and lists their columns.
    Descriptions,
    /// Identities increase within a lane, and a repeated identity has the same content.
    Identities,
    /// A change that a stored offset covers is not delivered again.
    Resumption,
    /// The delivered changes are the committed ones, in commit order.
    Changes,
    /// Replaying the records gives the tables of the database.
    Tables,
}

/// A guarantee that the source broke.
#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) guarantee: Guarantee,
    detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.guarantee, self.detail)
    }
}

/// Checks the log against the `expected` events and the rows of the captured `tables`.
pub(crate) fn all(
    log: &Log,
    options: &Options,
    topics: &Topics,
    expected: &[Event],
    tables: &[(&str, Vec<Row>)],
) -> Result<(), Violation> {
    let broken = |guarantee| {
        move |problem: String| Violation { guarantee, detail: format!("{problem}\n{}", dump(log)) }
    };
    routing(log, options, topics).map_err(broken(Guarantee::Routing))?;
    descriptions(log).map_err(broken(Guarantee::Descriptions))?;
    let events = suppress_duplicates(log).map_err(broken(Guarantee::Identities))?;
    resumption(log, options).map_err(broken(Guarantee::Resumption))?;
    changes(&events, expected, options).map_err(broken(Guarantee::Changes))?;
    tables
        .iter()
        .try_for_each(|(table, rows)| replay(&events, table, rows, options))
        .map_err(broken(Guarantee::Tables))
}

fn routing(log: &Log, options: &Options, topics: &Topics) -> Result<(), String> {
    use highwater_connector::Routing::{Tables, Trail};
    for (_, Delivered { event, topic, .. }) in log.events() {
        let is_routed = match (options.routing, &topics.routing) {
            (Routing::Trail, Trail(trail)) => topic == trail,
            (Routing::Tables, Tables(prefix)) => {
                let is_mark = matches!(event.op, Op::Ddl | Op::SnapshotBegin | Op::SnapshotEnd);
                let has_prefix = topic.starts_with(&format!("{prefix}."));
                !is_mark && has_prefix && unqualified(topic) == event.table
            }
            _ => false,
        };
        if !is_routed || !options.captures(&event.table) {
            return Err(format!("{event:?} does not belong on topic {topic}"));
        }
    }
    Ok(())
}

fn descriptions(log: &Log) -> Result<(), String> {
    let mut described = HashMap::new();
    for entry in &log.entries {
        match &entry.content {
            Content::Description(it) => {
                let earlier = described.insert((unqualified(&it.table), it.version), &it.columns);
                if earlier.is_some_and(|earlier| *earlier != it.columns) {
                    return Err(format!("version {} of {} was redefined", it.version, it.table));
                }
            }
            Content::Event(delivered) if delivered.event.key.is_some() => {
                let Delivered { event, hw, .. } = &**delivered;
                let version = (event.table.clone(), hw.table_version.unwrap_or_default());
                let columns = described.get(&version);
                let columns = columns.ok_or_else(|| format!("{version:?} is not described yet"))?;
                let has = |name: &String| columns.iter().any(|it| it.name.to_lowercase() == *name);
                if !event.after.iter().flat_map(Row::keys).all(has) {
                    return Err(format!("{version:?} lacks a column of {event:?}"));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the snapshot records and the first delivery of each change, as a data stream does.
fn suppress_duplicates(log: &Log) -> Result<Vec<&Event>, String> {
    let (mut events, mut seen, mut lanes) = (Vec::new(), HashMap::new(), HashMap::new());
    for (_, Delivered { event, hw, .. }) in log.events() {
        // A schema change that a catalog check finds belongs to no transaction.
        if hw.lane.is_none() != event.op.is_snapshot() && event.op != Op::Ddl {
            return Err(format!("changes have a lane and snapshot records do not: {event:?}"));
        }
        if let Some(lane) = &hw.lane {
            match seen.insert((lane, hw.record_id()), event) {
                Some(first) if first == event => continue,
                Some(first) => return Err(format!("{first:?} was repeated as {event:?}")),
                None => {}
            }
            let order = (&hw.position, hw.index, hw.part);
            if lanes.insert(lane, order).is_some_and(|previous| previous > order) {
                return Err(format!("{} arrived after a later record", hw.record_id()));
            }
        }
        events.push(event);
    }
    Ok(events)
}

fn resumption(log: &Log, options: &Options) -> Result<(), String> {
    let mut covered = HashSet::new();
    let mut last: Option<&Hw> = None;
    for (entry, Delivered { hw, .. }) in log.events().filter(|(_, it)| it.hw.lane.is_some()) {
        // On table topics an event can have several parts. An offset between them repeats the whole event.
        let is_same_event = |last: &Hw| (&last.position, last.index) == (&hw.position, hw.index);
        let may_repeat = options.routing == Routing::Tables && last.is_some_and(is_same_event);
        if covered.contains(&(&hw.lane, hw.record_id())) && !may_repeat {
            return Err(format!("{} was repeated although its offset was stored", hw.record_id()));
        }
        if !entry.is_uncovered {
            covered.insert((&hw.lane, hw.record_id()));
            last = Some(hw);
        }
    }
    Ok(())
}

fn changes(events: &[&Event], expected: &[Event], options: &Options) -> Result<(), String> {
    let is_change = |event: &&&Event| {
        !event.op.is_snapshot() && event.op != Op::Ddl && TABLES.contains(&event.table.as_str())
    };
    let mut expected = expected.iter();
    for event in events.iter().filter(is_change) {
        let next = expected.clone().next();
        // A source may leave out a change whose effect is in its snapshot. `replay` finds one that is not.
        let found = match options.snapshot {
            true => expected.any(|committed| committed == *event || is_half(event, committed)),
            false => expected.next() == Some(event),
        };
        if !found {
            return Err(format!("expected {next:?}, got {event:?}"));
        }
    }
    match expected.next() {
        Some(missing) if !options.snapshot => Err(format!("{missing:?} was not delivered")),
        _ => Ok(()),
    }
}

/// A key change across the edge of a resumed snapshot arrives as the half that the snapshot lacks.
fn is_half(event: &Event, committed: &Event) -> bool {
    let Event { op: Op::Update, table, key, other_key: Some(old_key), after } = committed else {
        return false;
    };
    *event == Event::new(Op::Delete, table, Some(*old_key), None)
        || *event == Event::new(Op::Create, table, *key, after.clone())
}

fn replay(events: &[&Event], table: &str, rows: &[Row], options: &Options) -> Result<(), String> {
    let mut replica = BTreeMap::new();
    for event in events.iter().filter(|event| event.table == table) {
        match event.op {
            Op::SnapshotBegin | Op::Truncate | Op::SnapshotTruncate => replica.clear(),
            Op::Delete | Op::Tombstone | Op::Vanished => drop(replica.remove(&event.key)),
            Op::Create | Op::Update | Op::Read => {
                if event.op == Op::Update && event.other_key.is_some() {
                    replica.remove(&event.other_key);
                }
                replica.insert(event.key, without_nulls(event.after.iter().flatten()));
            }
            Op::Ddl | Op::SnapshotEnd => {}
        }
    }
    let is_captured = |(column, _): &(&String, _)| Some(column.as_str()) != options.excluded_column;
    let captured = |row| (id(row), without_nulls(Row::iter(row).filter(is_captured)));
    let database: BTreeMap<_, _> = rows.iter().map(captured).collect();
    match replica == database {
        true => Ok(()),
        false => Err(format!("{table} replays to {replica:?}, but the database has {database:?}")),
    }
}

/// A row that was delivered before a column was added lacks that column, while the database has NULL in it.
fn without_nulls<'a>(cells: impl Iterator<Item = (&'a String, &'a Option<String>)>) -> Row {
    let cells = cells.filter(|(_, value)| value.is_some());
    cells.map(|(column, value)| (column.clone(), value.clone())).collect()
}

/// Lists the events for a failure message.
fn dump(log: &Log) -> String {
    let mut text =
        "delivered (? marks a record that survived a crash without its offset):".to_owned();
    for (entry, Delivered { event, hw, .. }) in log.events() {
        let Event { op, table, key, after, .. } = event;
        let values: Vec<_> = after.iter().flat_map(Row::values).flatten().collect();
        let mark = if entry.is_uncovered { '?' } else { ' ' };
        text += &format!("\n{mark} {} {op:?} {table} {key:?} {values:?}", hw.record_id());
    }
    text
}
