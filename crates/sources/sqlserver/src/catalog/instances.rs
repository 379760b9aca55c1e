//! Decides from which capture instance a table is read, and whether changes were lost. No I/O.

use std::fmt::Display;

use highwater_cdc::source::StoredOffset as _;
use highwater_connector::ConnectorError;
use serde::{Deserialize, Serialize};

use super::Catalog;
use crate::error::{code, lost_position};
use crate::offset::{Lsn, Offset};
use crate::schema::{Instance, UncapturedColumn};

/// Identifies the capture instance from which a table is read. It is saved as JSON in the state
/// topic, so its serialized form must stay compatible.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Capture {
    pub(crate) source: i32,
    pub(crate) instance: i32,
    pub(crate) created: i64,
    /// The instance's lowest available LSN when it was first seen. Only CDC cleanup raises that
    /// LSN.
    pub(crate) since: Lsn,
    /// The number of column type changes that the capture instance had at the last check. `None` in
    /// state stored by release 0.2.0.
    pub(crate) type_changes: Option<u32>,
}

impl Capture {
    pub(crate) const fn of(instance: &Instance) -> Self {
        Self {
            source: instance.source.id,
            instance: instance.id,
            created: instance.created,
            since: instance.start,
            type_changes: Some(instance.type_changes),
        }
    }

    pub(crate) const fn is(&self, instance: &Instance) -> bool {
        self.instance == instance.id && self.created == instance.created
    }

    /// Returns true if a switch to `next` happens at its first LSN. Only such a switch is repeated
    /// at the same place after a restart.
    pub(crate) fn is_repeatable_switch(&self, next: &Instance, offset: &Offset) -> bool {
        next.created >= self.created && next.start == offset.first_unread()
    }
}

/// Whether a capture instance has all of a table's undelivered changes and, if not, the reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Continuity {
    /// The instance has every undelivered change of the table.
    Complete,
    /// The table was not captured before.
    New,
    /// Changes were lost. Either a new capture instance began too late to continue from the old
    /// one, or a different table now has this name.
    Replaced,
    /// CDC cleanup has deleted changes that were not yet delivered.
    Cleaned,
}

/// Whether and how a table with this name has been captured so far.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Known {
    Never,
    /// Consumers have the table's rows up to an imported offset, which names no capture instance.
    Imported,
    /// The table has lost its last capture instance.
    Interrupted,
    From(Capture),
}

/// One of the two capture instances that a table can have. It may belong to another tool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) instance: &'a Instance,
    pub(crate) is_readable: bool,
    /// The table's selected columns that the instance does not capture.
    pub(crate) lacking: &'a [UncapturedColumn],
}

impl Candidate<'_> {
    /// Returns true if this instance has every selected column that `other` has.
    fn covers(self, other: Self) -> bool {
        self.lacking.iter().all(|column| other.lacking.contains(column))
    }

    /// Returns true if this instance has every selected column that `other` has, and another one.
    pub(crate) fn is_wider_than(self, other: Self) -> bool {
        self.covers(other) && !other.covers(self)
    }

    /// Returns true if a table that is read from `other` should switch to this instance. A switch
    /// never loses a column.
    fn supersedes(self, other: Self) -> bool {
        let is_better = self.age() > other.age() || self.is_wider_than(other) || !other.is_readable;
        self.is_readable && self.covers(other) && is_better
    }

    /// Returns a value that sorts instances from the oldest to the newest.
    pub(crate) const fn age(self) -> (i64, i32) {
        (self.instance.created, self.instance.id)
    }

    pub(crate) fn has_begun(self, first: Lsn) -> bool {
        self.instance.start <= first
    }
}

/// Returns the instance to read if none is in use: the oldest readable one, unless the other
/// supersedes it.
fn best<'a>(candidates: impl Iterator<Item = Candidate<'a>> + Clone) -> Option<Candidate<'a>> {
    let oldest = candidates.clone().min_by_key(|it| (!it.is_readable, it.age()))?;
    Some(successor(candidates, oldest).unwrap_or(oldest))
}

/// Returns the instance that supersedes `own`, whether or not it has begun.
pub(crate) fn successor<'a>(
    candidates: impl IntoIterator<Item = Candidate<'a>>,
    own: Candidate<'a>,
) -> Option<Candidate<'a>> {
    candidates.into_iter().find(|other| other.supersedes(own))
}

fn in_use<'a>(candidates: &[Candidate<'a>], known: Known) -> Option<Candidate<'a>> {
    let Known::From(capture) = known else { return None };
    candidates.iter().copied().find(|it| capture.is(it.instance))
}

/// Returns the instance whose columns consumers have at the LSN `first`, if they have the table.
/// `is_described` is true if the connector has ever described the table.
pub(crate) fn last_read<'a>(
    candidates: &[Candidate<'a>],
    known: Known,
    is_described: bool,
    first: Lsn,
) -> Option<Candidate<'a>> {
    if let (Known::From(capture), Some(own)) = (known, in_use(candidates, known)) {
        let is_rewound = !own.has_begun(first) && own.instance.start == capture.since;
        return (!is_rewound).then_some(own);
    }
    if !is_described && !matches!(known, Known::Imported) {
        return None;
    }

    // No state names the instance after an import, a reset or a rename. Debezium reads the newest.
    let begun = candidates.iter().copied().filter(|it| it.is_readable && it.has_begun(first));
    begun.max_by_key(|it| it.age())
}

/// Returns the capture instance from which a table is read once the connector has caught up.
pub(crate) fn eventual<'a>(candidates: &[Candidate<'a>], known: Known) -> Option<Candidate<'a>> {
    match in_use(candidates, known) {
        Some(own) => Some(successor(candidates.iter().copied(), own).unwrap_or(own)),
        None => best(candidates.iter().copied()),
    }
}

/// Chooses the capture instance from which to read a table's changes after `offset`.
pub(crate) fn choose<'a>(
    candidates: &[Candidate<'a>],
    known: Known,
    offset: &Offset,
) -> Option<(&'a Instance, Continuity)> {
    if let (Known::From(capture), Some(own)) = (known, in_use(candidates, known)) {
        let other = candidates.iter().copied().find(|it| !capture.is(it.instance));
        return Some(stay_or_switch(own, capture.since, other, offset));
    }

    let first = offset.first_unread();
    let begun = best(candidates.iter().copied().filter(|it| it.has_begun(first)));
    let earliest = candidates.iter().copied();
    let earliest = earliest.min_by_key(|it| (!it.is_readable, it.instance.start, it.age()))?;
    let chosen = match begun {
        // No snapshot follows an import, so a later instance would skip changes without a trace.
        Some(begun) if begun.is_readable || matches!(known, Known::Imported) => begun,
        _ => earliest,
    };
    let continuity = match known {
        Known::Never | Known::Imported => Continuity::New,
        Known::From(capture)
            if capture.source == chosen.instance.source.id && chosen.has_begun(first) =>
        {
            Continuity::Complete
        }
        Known::From(_) | Known::Interrupted => Continuity::Replaced,
    };
    Some((chosen.instance, continuity))
}

/// Chooses between the instance in use, whose start LSN was `since` at first, and the table's other
/// instance.
fn stay_or_switch<'a>(
    own: Candidate<'a>,
    since: Lsn,
    other: Option<Candidate<'a>>,
    offset: &Offset,
) -> (&'a Instance, Continuity) {
    let first = offset.first_unread();
    let other = other.filter(|other| other.is_readable && other.has_begun(first));
    if own.has_begun(first) {
        // Instances with different columns have different rows for one transaction.
        let must_finish = offset.is_inside_transaction() && own.is_readable;
        return match other {
            Some(other) if other.supersedes(own) && !must_finish => {
                (other.instance, Continuity::Complete)
            }
            _ => (own.instance, Continuity::Complete),
        };
    }

    // An unchanged start means that the instance has not begun yet, as after a rewind of the offset.
    // A higher one means that cleanup has removed changes.
    let is_cleaned = own.instance.start != since;
    match other {
        Some(other) if other.covers(own) || !is_cleaned => (other.instance, Continuity::Complete),
        _ if is_cleaned => (own.instance, Continuity::Cleaned),
        _ => (own.instance, Continuity::Complete),
    }
}

/// Returns the LSN just before the start of each capture instance, for the tables that have two. At
/// such an LSN the connector may switch instances.
fn switches(catalog: &Catalog) -> impl Iterator<Item = Lsn> {
    let pairs = catalog.tables().filter(|(_, instances)| instances.len() > 1);
    pairs.flat_map(|(_, instances)| instances).map(|instance| instance.start.previous())
}

/// Returns the lowest LSN at or after `first` where a table's schema may change, through DDL or a
/// switch to another capture instance.
pub(crate) fn next_boundary(catalog: &Catalog, first: Lsn) -> Option<Lsn> {
    let instances = catalog.tables().flat_map(|(_, instances)| instances);
    let statements = instances.filter_map(|instance| instance.last_ddl);
    switches(catalog).chain(statements).filter(|lsn| *lsn >= first).min()
}

/// Returns the LSN after which no table switches to another instance.
pub(crate) fn last_switch(catalog: &Catalog) -> Option<Lsn> {
    switches(catalog).max()
}

/// Returns an error if CDC cleanup has removed unread changes of a table.
///
/// The check does not use the stored table state. It looks for a capture instance that was created
/// before the offset but now starts after the offset.
pub(crate) fn cleaned_table(catalog: &Catalog, offset: &Offset) -> Option<ConnectorError> {
    let time = offset.anchor.filter(|_| !offset.is_first)?.time;
    catalog.tables().find_map(|(name, instances)| {
        let oldest = instances.into_iter().min_by_key(|instance| instance.start)?;
        let is_cleaned = oldest.start > offset.first_unread() && oldest.created < time;
        is_cleaned.then(|| cleaned(name, offset, oldest.start))
    })
}

pub(crate) fn cleaned(subject: impl Display, offset: &Offset, low_bound: Lsn) -> ConnectorError {
    let what = format!(
        "cleanup has removed the changes of {subject} below LSN {low_bound}, but the connector has \
         only reached LSN {}",
        offset.lsn
    );
    lost_position(code::CLEANED, what)
}

#[cfg(test)]
mod tests {
    use super::Continuity::{Cleaned, Complete, New, Replaced};
    use super::*;
    use crate::offset::Partial;
    use crate::schema::{Object, SqlType};

    const OLD: i32 = 1;
    const NEWER: i32 = 2;

    fn lsn(number: u8) -> Lsn {
        Lsn::from_bytes(&[0, 0, 0, 0, 0, 0, 0, 0, 0, number]).unwrap()
    }

    /// A capture instance that starts at ten times its id.
    struct Fixture {
        instance: Instance,
        is_readable: bool,
        lacking: Vec<UncapturedColumn>,
    }

    /// Creates an instance that lacks the columns whose names are the letters of `lacking`.
    fn instance(id: i32, lacking: &str) -> Fixture {
        let lacking = lacking.chars().map(|letter| UncapturedColumn {
            id: letter as i32,
            name: letter.to_string(),
            sql_type: SqlType::default(),
        });
        let instance = Instance {
            id,
            source: Object { id: 7, created: 0 },
            name: String::new(),
            start: lsn(10 * u8::try_from(id).unwrap()),
            created: id.into(),
            role: None,
            table: None,
            modified: None,
            change_table_modified: None,
            last_ddl: None,
            last_ddl_time: None,
            type_changes: 0,
            may_unmask: false,
        };
        Fixture { instance, is_readable: true, lacking: lacking.collect() }
    }

    impl Fixture {
        fn gated(self) -> Self {
            Self { is_readable: false, ..self }
        }

        fn cleaned(mut self) -> Self {
            self.instance.start = lsn(200);
            self
        }

        fn candidate(&self) -> Candidate<'_> {
            Candidate {
                instance: &self.instance,
                is_readable: self.is_readable,
                lacking: &self.lacking,
            }
        }
    }

    fn using(id: i32) -> Known {
        Known::From(Capture::of(&instance(id, "").instance))
    }

    fn after(number: u8) -> Offset {
        Offset { lsn: lsn(number), ..Offset::default() }
    }

    fn chosen(instances: &[Fixture], known: Known, offset: &Offset) -> (i32, Continuity) {
        let candidates: Vec<_> = instances.iter().map(Fixture::candidate).collect();
        let (instance, continuity) = choose(&candidates, known, offset).unwrap();
        (instance.id, continuity)
    }

    #[test]
    fn a_switch_never_loses_a_column() {
        // The columns that each instance lacks, and the choice with none, OLD and NEWER in use.
        for (old, newer, expected) in [
            ("", "", [NEWER, NEWER, NEWER]),
            ("a", "", [NEWER, NEWER, NEWER]),
            ("ab", "b", [NEWER, NEWER, NEWER]),
            ("", "a", [OLD, OLD, OLD]),
            ("a", "b", [OLD, OLD, NEWER]),
        ] {
            let both = [instance(OLD, old), instance(NEWER, newer)];
            let states = [Known::Never, using(OLD), using(NEWER)];
            let found = states.map(|known| chosen(&both, known, &after(99)).0);
            assert_eq!(found, expected, "{old:?} and {newer:?}");

            let candidates = [both[0].candidate(), both[1].candidate()];
            let found = states.map(|known| eventual(&candidates, known).unwrap().instance.id);
            assert_eq!(found, expected, "{old:?} and {newer:?}");
        }
    }

    #[test]
    fn an_unreadable_instance_is_passed_over_unless_the_table_would_lose_a_column() {
        let newer_is_gated = [instance(OLD, "a"), instance(NEWER, "").gated()];
        assert_eq!(chosen(&newer_is_gated, Known::Never, &after(99)), (OLD, New));
        assert_eq!(chosen(&newer_is_gated, using(OLD), &after(99)), (OLD, Complete));
        assert_eq!(chosen(&newer_is_gated, using(NEWER), &after(99)), (NEWER, Complete));

        let equal = [instance(OLD, ""), instance(NEWER, "").gated()];
        assert_eq!(chosen(&equal, using(NEWER), &after(99)), (OLD, Complete));
    }

    #[test]
    fn only_an_imported_offset_needs_the_unreadable_instance_that_has_its_changes() {
        let both = [instance(OLD, "").gated(), instance(NEWER, "")];
        assert_eq!(chosen(&both, Known::Never, &after(15)), (NEWER, New));
        assert_eq!(chosen(&both, using(NEWER), &after(15)), (NEWER, Complete));
        assert_eq!(chosen(&both, Known::Imported, &after(15)), (OLD, New));
    }

    #[test]
    fn consumers_without_stored_state_have_the_columns_of_the_newest_instance() {
        let both = [instance(OLD, ""), instance(NEWER, "a")];
        let both = [both[0].candidate(), both[1].candidate()];
        for (known, is_described, first, expected) in [
            (Known::Never, false, 99, None),
            (Known::Never, true, 99, Some(NEWER)),
            (Known::Imported, false, 99, Some(NEWER)),
            (Known::Imported, false, 15, Some(OLD)),
            (using(OLD), true, 99, Some(OLD)),
            (using(NEWER), true, 15, None),
        ] {
            let found = last_read(&both, known, is_described, lsn(first));
            assert_eq!(found.map(|it| it.instance.id), expected, "{known:?} at {first}");
        }
    }

    #[test]
    fn a_switch_waits_for_the_first_lsn_and_for_the_end_of_a_transaction() {
        let both = [instance(OLD, "a"), instance(NEWER, "")];
        assert_eq!(chosen(&both, using(OLD), &after(18)), (OLD, Complete));
        assert_eq!(chosen(&both, using(OLD), &after(19)), (NEWER, Complete));
        let inside = Offset { partial: Some(Partial::Debezium), ..after(99) };
        assert_eq!(chosen(&both, using(OLD), &inside), (OLD, Complete));
        // A rewind to before the newer instance returns to the old one.
        assert_eq!(chosen(&both, using(NEWER), &after(15)), (OLD, Complete));
    }

    #[test]
    fn a_narrower_instance_does_not_hide_a_cleanup() {
        let narrower = [instance(OLD, "").cleaned(), instance(NEWER, "a")];
        assert_eq!(chosen(&narrower, using(OLD), &after(99)), (OLD, Cleaned));
        let equal = [instance(OLD, ""), instance(NEWER, "").cleaned()];
        assert_eq!(chosen(&equal, using(NEWER), &after(99)), (OLD, Complete));
    }

    #[test]
    fn a_dropped_instance_is_continued_only_by_a_readable_one_that_has_begun() {
        assert_eq!(chosen(&[instance(NEWER, "a")], using(OLD), &after(99)), (NEWER, Complete));
        assert_eq!(chosen(&[instance(NEWER, "")], using(OLD), &after(15)), (NEWER, Replaced));
        let recreated = [instance(NEWER, "").gated(), instance(3, "")];
        assert_eq!(chosen(&recreated, using(OLD), &after(25)), (3, Replaced));
    }
}
