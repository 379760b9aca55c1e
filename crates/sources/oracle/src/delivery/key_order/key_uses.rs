//! Finds the keys that the changes of a transaction use.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::num::{NonZeroU32, NonZeroU64};
use std::sync::Arc;

use highwater_connector::remedy::DISCARDS;

use crate::delivery::is_real_row_id;
use crate::schema::{LayoutVersion, Layouts};
use crate::statement::{Columns, Literal, Quoting, read_lob, read_row};
use crate::transaction::lob::row_id::{is_placeholder, object_number};
use crate::{Change, Code, Image, OracleError, TableName, Verb};

/// The effect of a change on one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    Insert,
    /// An update gives the row this key.
    MoveIn,
    /// An update keeps the key.
    Update,
    /// An update gives the row another key.
    MoveOut,
    Delete,
}

impl Effect {
    pub(super) const ALL: [Self; 5] =
        [Self::Insert, Self::MoveIn, Self::Update, Self::MoveOut, Self::Delete];
}

/// A change's use of a key. It holds only hashes, because a transaction can exceed the memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct KeyUse {
    /// The hash of the table's name and the key's values.
    pub(super) key: [u64; 2],
    /// The change's index in redo order.
    pub(super) index: u32,
    pub(super) effect: Effect,
    /// The row's location, if the redo has it.
    pub(super) row: Option<Location>,
    /// The hash of the row's values before the change, if the redo has all of them.
    pub(super) before: Option<NonZeroU32>,
    /// The same after the change.
    pub(super) after: Option<NonZeroU32>,
}

/// A ROWID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Location {
    pub(super) hash: NonZeroU64,
    /// The data object number, which differs between the partitions of a table.
    pub(super) segment: u32,
}

pub(super) type Tables = BTreeSet<Arc<TableName>>;

/// Returns the tables in which two rows may share a key: those with an update that may set a key
/// column, or with a delete after an insert. Every transaction is checked, so nothing is parsed.
pub(super) fn tables_at_risk(
    changes: impl Iterator<Item = Result<Change, OracleError>>,
    layouts: &Layouts,
) -> Result<Tables, OracleError> {
    let mut inserted = Tables::new();
    let mut at_risk = Tables::new();
    for change in changes {
        let change = change?;
        match change.verb {
            Verb::Insert => inserted.insert(change.table),
            Verb::Delete if inserted.contains(&change.table) => at_risk.insert(change.table),
            Verb::Update if may_set_key(&change, layouts) => at_risk.insert(change.table),
            _ => false,
        };
    }
    Ok(at_risk)
}

/// Returns true if the SQL names a key column twice: once in SET and once in WHERE.
fn may_set_key(change: &Change, layouts: &Layouts) -> bool {
    let sql = change.sql.as_bytes();
    let is_named_twice = |name: &String| {
        let is_quoted = |at: &usize| {
            sql[..*at].last() == Some(&b'"') && sql.get(at + name.len()) == Some(&b'"')
        };
        memchr::memmem::find_iter(sql, name).filter(is_quoted).nth(1).is_some()
    };
    let version = layouts.numbered(&change.table, change.table_version);
    version.is_ok_and(|version| version.key.columns.iter().any(is_named_twice))
}

/// Passes each use of a key of `tables` to `add`. Returns the number of all changes.
pub(super) fn read(
    changes: impl Iterator<Item = Result<Change, OracleError>>,
    tables: &Tables,
    layouts: &Layouts,
    quoting: Quoting,
    mut add: impl FnMut(KeyUse) -> Result<(), OracleError>,
) -> Result<u32, OracleError> {
    let mut count = 0;
    for change in changes {
        let change = change?;
        if tables.contains(&change.table)
            && let Ok(version) = layouts.numbered(&change.table, change.table_version)
        {
            // Delivery reports a change that cannot be decoded.
            let uses = uses_of_change(&change, count, version, quoting).unwrap_or_default();
            uses.into_iter().flatten().try_for_each(&mut add)?;
        }

        count += 1;
        // The schedule numbers two sides for each change in a `u32`.
        if count > u32::MAX / 2 {
            let what =
                format!("a transaction that changes keys has more than {} changes", count - 1);
            let remedy = format!(
                "skip it with highwater offsets set, and request a snapshot of its tables, {DISCARDS}"
            );
            return Err(OracleError::new(Code::Decode, what, remedy));
        }
    }
    Ok(count)
}

/// Returns a change's key uses: two for an update that changes the key, and one otherwise. Returns
/// `None` if the change cannot be parsed or lacks its key.
fn uses_of_change(
    change: &Change,
    index: u32,
    version: &LayoutVersion,
    quoting: Quoting,
) -> Option<[Option<KeyUse>; 2]> {
    let (before, after, row_id) = match change.image {
        Image::Statement => {
            read_row(&change.sql, quoting).ok().map(|it| (it.before, it.after, it.row_id))?
        }
        Image::Locator => {
            read_lob(&change.sql).ok()?.row.map(|it| (it.before, Columns::new(), it.row_id))?
        }
    };
    let row_id = row_id.as_deref().unwrap_or(&change.row_id);
    let row = (is_real_row_id(row_id) && !is_placeholder(row_id)).then(|| {
        let mut hasher = DefaultHasher::new();
        row_id.hash(&mut hasher);
        let segment = object_number(row_id).unwrap_or_default() as u32;
        // Setting the lowest bit makes the hash nonzero.
        Location { hash: NonZeroU64::MIN | hasher.finish(), segment }
    });

    // The new row takes each column from SET, or else from WHERE.
    let old_row: &[_] = &[&before];
    let new_row: &[_] = &[&after, &before];
    let values = (values_hash(version, old_row), values_hash(version, new_row));
    let key_use = |effect, image| {
        let (before, after) = values;
        Some(KeyUse { key: key_hash(version, image)?, index, effect, row, before, after })
    };
    Some(match change.verb {
        Verb::Insert => [key_use(Effect::Insert, new_row), None],
        Verb::Delete => [key_use(Effect::Delete, old_row), None],
        Verb::Update => {
            let old = key_use(Effect::MoveOut, old_row)?;
            let new = key_use(Effect::MoveIn, new_row)?;
            match old.key == new.key {
                true => [Some(KeyUse { effect: Effect::Update, ..old }), None],
                false => [Some(old), Some(new)],
            }
        }
    })
}

fn key_hash(version: &LayoutVersion, image: &[&Columns<'_>]) -> Option<[u64; 2]> {
    // A table without key columns has no key hash.
    version.key.columns.first()?;
    let mut hasher = DefaultHasher::new();
    version.table.hash(&mut hasher);
    for name in &version.key.columns {
        text(find(image, name, 0)?).hash(&mut hasher);
    }
    // The hasher's state is wider than its result, so a second result adds independent bits.
    let first = hasher.finish();
    hasher.write_u8(1);
    Some([first, hasher.finish()])
}

fn values_hash(version: &LayoutVersion, image: &[&Columns<'_>]) -> Option<NonZeroU32> {
    let mut hasher = DefaultHasher::new();
    for (place, column) in version.columns.iter().filter(|it| !it.has_pieces()).enumerate() {
        text(find(image, &column.name, place)?).hash(&mut hasher);
    }
    Some(NonZeroU32::MIN | hasher.finish() as u32)
}

/// Returns a column's value from the first list that has it. `place` is tried first in each list.
fn find<'a>(image: &[&'a Columns<'a>], name: &str, place: usize) -> Option<&'a Literal<'a>> {
    let mut all = image.iter().flat_map(|columns| columns.get(place).into_iter().chain(*columns));
    all.find(|(other, _)| other == name).map(|(_, literal)| literal)
}

fn text<'a>(literal: &'a Literal<'_>) -> Option<&'a str> {
    match literal {
        Literal::Text(text)
        | Literal::National(text)
        | Literal::Raw(text)
        | Literal::Date { value: text, .. }
        | Literal::Timestamp { value: text, .. }
        | Literal::TimestampTz { value: text, .. }
        | Literal::YearToMonth(text)
        | Literal::DayToSecond(text)
        | Literal::Other(text) => Some(text),
        Literal::Json(inner) => text(inner),
        Literal::Null | Literal::Unsupported | Literal::EmptyClob | Literal::EmptyBlob => None,
    }
}
