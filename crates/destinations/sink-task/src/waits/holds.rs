//! The stopped tables of a task, and the tables that are tied to them. No I/O.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use highwater_connector::ConnectorError;
use tokio::time::Instant;

use super::{Effect, Subject, TableRef};

/// The pause before a refused table is tested. It doubles whenever the table stops again at the same record.
const FIRST_PAUSE: Duration = Duration::from_secs(4);
const MAX_PAUSE: Duration = Duration::from_mins(10);

/// The tables that wait with a stopped one. Each variant includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reach {
    /// No other table. The id of the stopped one covers its later names.
    Alone,
    /// The tables that share its names or its root.
    Table,
    /// The tables that unlogged foreign key actions connect with it.
    Cascades,
    /// The tables that share a source transaction with it.
    Transactions,
}

/// The reason why a table has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopKind {
    /// Nobody has reviewed the table for this destination.
    Review,
    /// The destination's rules cannot be applied to it.
    Rules(Reach),
    /// The target has refused the table or one of its records.
    Refused(Reach),
}

impl StopKind {
    /// Returns the tables that wait with the stopped one.
    pub const fn reach(self) -> Reach {
        match self {
            Self::Review => Reach::Alone,
            Self::Rules(reach) | Self::Refused(reach) => reach,
        }
    }
}

/// A later record of a stopped table that can end its wait. Each variant outranks the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Sequel {
    /// The refused row has changed again.
    Corrected,
    /// The table's definition has changed since the last attempt, or it was truncated.
    Changed,
    /// The table was dropped by the record at this offset.
    Dropped(i64),
    /// A snapshot that an operator has requested begins at this offset.
    RequestedRead(i64),
}

/// A table that cannot proceed.
#[derive(Clone, Debug)]
pub struct Stop {
    /// The reason.
    pub kind: StopKind,
    /// The latest error, which can quote a row.
    pub error: ConnectorError,
    /// The offset of the record at fault. `None` if the whole table was refused.
    pub record: Option<i64>,
    /// The most significant of the table's later records.
    pub sequel: Option<Sequel>,
    /// The number of times that the table has continued, and stopped again at the same place.
    pub attempts: u32,
    /// The time before which the table is not tested.
    pub rests_until: Instant,
    /// The offset at which the table was refused. Its hold can begin earlier, with its transaction.
    offset: i64,
}

/// A table whose records are withheld.
#[derive(Clone, Debug)]
pub(super) struct Hold {
    /// The offset of the first withheld record.
    pub(super) offset: i64,
    /// The name of the stopped table for which it waits, which can be its own.
    pub(super) cause: String,
    /// The offset before which its refused rows may be skipped.
    pub(super) excused_until: i64,
    /// Whether a record has been withheld since its stop, which shows its id and its ties.
    pub(super) has_withheld: bool,
    id: Option<String>,
}

/// The stops and holds of one task, by the tables' qualified names.
#[derive(Clone, Debug, Default)]
pub struct Holds {
    stops: BTreeMap<String, Stop>,
    held: BTreeMap<String, Hold>,
    /// The first name under which each id was held.
    names: HashMap<String, String>,
    /// The offset and the attempts of each table's last stop that has been released.
    released: HashMap<String, (i64, u32)>,
}

impl Holds {
    /// Returns true if no table is held.
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Returns true if a table is stopped, or waits with one that is.
    pub fn contains(&self, table: &str) -> bool {
        self.held.contains_key(table)
    }

    /// Returns the tables that are stopped, or wait with one that is.
    pub fn tables(&self) -> impl Iterator<Item = &str> {
        self.held.keys().map(String::as_str)
    }

    /// Returns the stopped tables.
    pub fn stops(&self) -> impl Iterator<Item = (&str, &Stop)> {
        self.stops.iter().map(|(table, stop)| (table.as_str(), stop))
    }

    /// Returns the stop of a table that has not merely been tied to another.
    pub fn stop_of(&self, table: &str) -> Option<&Stop> {
        self.stops.get(table)
    }

    /// Returns the same as [`Self::stop_of`], to note the result of a test.
    pub fn stop_mut(&mut self, table: &str) -> Option<&mut Stop> {
        self.stops.get_mut(table)
    }

    /// Lets the replay skip the rows before `offset` that a stopped table still refuses, under any of
    /// its names. It takes effect when the positions advance.
    pub fn excuse(&mut self, table: &str, offset: i64) {
        let id = self.held.get(table).and_then(|hold| hold.id.clone());
        for (name, hold) in &mut self.held {
            if name == table || id.is_some() && hold.id == id {
                hold.excused_until = hold.excused_until.max(offset);
            }
        }
    }

    /// Ends the stop of a table, and the holds that it has caused. The positions must have advanced
    /// past the withheld records first, and a new pass must follow.
    pub fn release(&mut self, table: &str) {
        if let Some(stop) = self.stops.remove(table) {
            self.released.insert(table.to_owned(), (stop.offset, stop.attempts));
        }
        self.held.retain(|_, hold| hold.cause != table);
        self.names.retain(|_, name| self.held.contains_key(name));
    }

    /// Releases the stop for which a table waits.
    pub(super) fn release_with(&mut self, table: &str) {
        if let Some(cause) = self.held.get(table).map(|hold| hold.cause.clone()) {
            self.release(&cause);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &Hold)> {
        self.held.iter().map(|(table, hold)| (table.as_str(), hold))
    }

    pub(super) fn get(&self, table: &str) -> Option<&Hold> {
        self.held.get(table)
    }

    pub(super) fn stop(
        &mut self,
        table: &str,
        offset: i64,
        has_record: bool,
        kind: StopKind,
        error: ConnectorError,
    ) -> bool {
        if let Some(stop) = self.stops.get_mut(table).filter(|stop| stop.offset <= offset) {
            stop.error = error;
            return false;
        }

        let earlier = self.released.remove(table).filter(|(at, _)| *at == offset);
        let attempts = earlier.map_or(0, |(_, attempts)| attempts.saturating_add(1));
        let pause = MAX_PAUSE.min(FIRST_PAUSE * 2_u32.pow(attempts.min(8)));
        let record = has_record.then_some(offset);
        let rests_until = Instant::now() + pause;
        let stop = Stop { kind, error, record, sequel: None, attempts, rests_until, offset };
        self.stops.insert(table.to_owned(), stop);

        // The table may have been tied to another, whose release must not end this stop.
        let hold = self.hold(table, offset, table);
        table.clone_into(&mut hold.cause);
        true
    }

    pub(super) fn hold(&mut self, table: &str, offset: i64, cause: &str) -> &mut Hold {
        let hold = self.held.entry(table.to_owned()).or_insert_with(|| Hold {
            offset,
            cause: cause.to_owned(),
            excused_until: 0,
            has_withheld: false,
            id: None,
        });
        hold.offset = hold.offset.min(offset);
        hold
    }

    pub(super) fn tie(&mut self, table: &TableRef, offset: i64, cause: &str) {
        let is_past_stop = self.stops.get(&table.name).is_none_or(|stop| stop.offset <= offset);
        let hold = self.hold(&table.name, offset, cause);
        hold.has_withheld |= is_past_stop;

        // A table that takes the name later waits by that name. Its id must not wait, because it may
        // only have lent the name to an empty snapshot.
        if let (None, Some(id)) = (&hold.id, &table.id) {
            hold.id = Some(id.clone());
            self.names.entry(id.clone()).or_insert_with(|| table.name.clone());
        }
    }

    /// Returns the hold under a table's name or id that applies at `offset`.
    fn find(&self, table: &TableRef, offset: i64) -> Option<&Hold> {
        let other_name = table.id.as_ref().and_then(|id| self.names.get(id));
        let holds = [&table.name].into_iter().chain(other_name).filter_map(|it| self.held.get(it));
        holds.into_iter().find(|hold| hold.offset <= offset)
    }

    /// Returns the stopped table for which a record must wait.
    pub(super) fn cause_of(&self, subject: &Subject, offset: i64) -> Option<&str> {
        let own = subject.tables_within(Reach::Table).find_map(|table| self.find(table, offset));
        let reaches_parents = |hold: &&Hold| {
            self.stops.get(&hold.cause).is_some_and(|stop| stop.kind.reach() >= Reach::Cascades)
        };
        let mut of_children = subject.children.iter().filter_map(|child| self.find(child, offset));
        own.or_else(|| of_children.find(reaches_parents)).map(|hold| hold.cause.as_str())
    }

    /// Notes a withheld record for the table `cause`, which no record may name, as with an outbox.
    pub(super) fn note_withheld(&mut self, cause: &str, offset: i64) {
        if self.stops.get(cause).is_some_and(|stop| stop.offset <= offset)
            && let Some(hold) = self.held.get_mut(cause)
        {
            hold.has_withheld = true;
        }
    }

    /// Notes a withheld record that can end the stop of its own table. A replay meets the same records
    /// again, so each counts only if it has not been acted on: `is_first_reading` and `excused_until` say so.
    pub(super) fn note_later_record(
        &mut self,
        subject: &Subject,
        offset: i64,
        is_first_reading: bool,
        excused_until: i64,
    ) {
        let TableRef { name, id } = &subject.table;
        let first_name = id.as_ref().and_then(|id| self.names.get(id));
        let name = first_name.filter(|it| self.stops.contains_key(*it)).unwrap_or(name);
        let Some(stop) = self.stops.get_mut(name).filter(|stop| stop.offset < offset) else {
            return;
        };

        let sequel = match (subject.effect, stop.kind) {
            (Effect::Drop, _) if offset >= excused_until => Sequel::Dropped(offset),
            (Effect::SchemaChange, StopKind::Review) if is_first_reading => Sequel::Changed,
            (_, StopKind::Review) => return,
            (Effect::RequestedRead, _) if offset > excused_until => Sequel::RequestedRead(offset),
            (Effect::Truncate | Effect::SchemaChange, StopKind::Refused(_))
                if offset >= excused_until =>
            {
                Sequel::Changed
            }
            _ => return,
        };
        stop.sequel = stop.sequel.max(Some(sequel));
    }
}
