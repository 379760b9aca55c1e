//! The before and after images of a row, as a map from each column to its value in the change.

use highwater_cdc::columns::Hash;
use highwater_cdc::{Cell, Row, Scratch};

use super::error;
use super::hashing::{digits, unmarked};
use super::output::{Output, OversizedLob};
use super::shape::Shape;
use super::value::debezium::Rewrite;
use super::value::form::{Form, LiteralError};
use crate::schema::is_system_column;
use crate::statement::{Columns, Literal};
use crate::{LobColumn, LobValue, OracleError, Verb};

/// The location of a column's value within a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Slot {
    /// The image does not contain the column.
    Absent,
    /// The value is at this index among the columns of the WHERE clause.
    Before(usize),
    /// The value is at this index in the SET clause, or among the values of an INSERT.
    After(usize),
    /// The value is at this index among the large objects that the change wrote.
    Large(usize),
    /// The redo has no value because the statement did not change the column. This is typical of
    /// large objects.
    Unchanged,
    /// The redo has no value for this large object, although the object changed or may have
    /// changed.
    Unavailable,
}

/// The representation of large objects in records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LargeObjects {
    /// Large objects are omitted (`cdc.lob.mode=skip`).
    LeftOut,
    /// Large objects have their value if the redo contains it, and a placeholder otherwise.
    Shown {
        /// The text delivered in place of an unknown value (`cdc.unavailable.placeholder`).
        placeholder: String,
    },
}

/// The parsed clauses of a change's statement, and the large objects that it wrote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Statement<'a> {
    pub(crate) verb: Verb,
    /// Columns of the WHERE clause.
    pub(crate) before: &'a Columns<'a>,
    /// Columns of SET, or of an INSERT.
    pub(crate) after: &'a Columns<'a>,
    pub(crate) lobs: &'a [LobColumn],
}

impl<'a> Statement<'a> {
    fn literal(&self, slot: Slot) -> Option<&'a Literal<'a>> {
        match slot {
            Slot::Before(at) => self.before.get(at).map(|(_, literal)| literal),
            Slot::After(at) => self.after.get(at).map(|(_, literal)| literal),
            _ => None,
        }
    }
}

/// A view of a row's values before or after a change, from which the change record is built.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowImage<'a> {
    pub(crate) shape: &'a Shape,
    pub(crate) statement: &'a Statement<'a>,
    pub(crate) slots: &'a [Slot],
    pub(crate) output: &'a Output,
    /// Whether missing key columns are an error. If false, a row with missing key columns gets a
    /// record without a key.
    pub(crate) needs_key: bool,
}

impl RowImage<'_> {
    #[inline]
    fn column(&self, index: usize) -> (Slot, Form) {
        let slot = self.slots.get(index).copied().unwrap_or(Slot::Absent);
        (slot, self.shape.forms.get(index).copied().unwrap_or(Form::Unread))
    }

    #[inline(always)]
    fn literal<'s>(
        &'s self,
        index: usize,
        scratch: &'s mut Scratch,
    ) -> Result<Cell<'s>, OracleError> {
        let (slot, form) = self.column(index);
        let Some(literal) = self.statement.literal(slot) else {
            return Ok(if slot == Slot::Unchanged { Cell::Unchanged } else { Cell::Absent });
        };
        let cell = match self.shape.rewrites.get(index) {
            Some(Some(rewrite)) => rewritten(form, literal, *rewrite, scratch),
            _ => form.cell(literal, scratch),
        };
        cell.map_err(|misfit| error::misfit(self.shape, index, &misfit))
    }

    /// Returns a masked column's cell. `hash` is `None` for a constant mask.
    #[inline(never)]
    fn masked<'s>(&self, index: usize, hash: Option<&Hash>, scratch: &'s mut Scratch) -> Cell<'s> {
        // The value was withheld, and a constant mask also replaces NULL.
        let Some(hash) = hash else { return Cell::Null };
        let (slot, _) = self.column(index);
        let literal = self.statement.literal(slot);
        let lob = if let Slot::Large(at) = slot { self.statement.lobs.get(at) } else { None };
        let hashed = match lob.map(|lob| &lob.value) {
            Some(LobValue::Text(text)) => unmarked(text).or_else(|| Some(hash.of(text))),
            Some(LobValue::Null) => return Cell::Null,
            _ => literal.and_then(|literal| digits(hash, literal)),
        };
        match (slot, hashed) {
            (_, Some(digits)) => {
                scratch.text = digits;
                Cell::Text(&scratch.text)
            }
            (Slot::Absent, _) => Cell::Absent,
            (Slot::Unchanged, _) => Cell::Unchanged,
            _ if literal == Some(&Literal::Null) => Cell::Null,
            _ => Cell::Unavailable,
        }
    }

    #[inline(never)]
    fn large<'s>(
        &'s self,
        index: usize,
        scratch: &'s mut Scratch,
    ) -> Result<Cell<'s>, OracleError> {
        let (slot, form) = self.column(index);
        let is_left_out = form.is_large() && self.output.large == LargeObjects::LeftOut;
        let lob = if let Slot::Large(at) = slot { self.statement.lobs.get(at) } else { None };
        Ok(match (slot, lob.map(|lob| &lob.value)) {
            (_, Some(LobValue::Undecodable(why))) => {
                return Err(error::lob(self.shape, index, why));
            }
            // A consumer that keeps the old value must learn that it is outdated.
            (Slot::After(_) | Slot::Large(_), _) if is_left_out => Cell::Unavailable,
            _ if is_left_out => Cell::Absent,
            // LogMiner has no text for the value (Debezium DBZ-4194).
            _ if self.statement.literal(slot) == Some(&Literal::Unsupported) => Cell::Unavailable,
            (Slot::Absent | Slot::Before(_) | Slot::After(_), _) => self.literal(index, scratch)?,
            (Slot::Unchanged, _) => Cell::Unchanged,
            (_, Some(LobValue::Null)) => Cell::Null,
            (_, Some(LobValue::Text(text))) => Cell::Text(text),
            (_, Some(LobValue::Bytes(bytes))) => Cell::Bytes(bytes),
            (_, Some(LobValue::TooLarge)) if self.output.oversized == OversizedLob::Fail => {
                return Err(error::too_large(self.shape, index));
            }
            _ => Cell::Unavailable,
        })
    }
}

#[inline(never)]
fn rewritten<'s>(
    form: Form,
    literal: &Literal<'_>,
    rewrite: Rewrite,
    scratch: &'s mut Scratch,
) -> Result<Cell<'s>, LiteralError> {
    let Cell::Text(text) = form.cell(literal, scratch)? else { return Ok(Cell::Null) };
    scratch.text = rewrite.apply(text).ok_or(LiteralError::Mode)?;
    Ok(Cell::Text(&scratch.text))
}

impl Row for RowImage<'_> {
    type Error = OracleError;

    #[inline(always)]
    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, OracleError> {
        if let Some((_, hash)) = self.shape.masked.iter().find(|(at, _)| *at == index) {
            return Ok(self.masked(index, hash.as_ref(), scratch));
        }
        let (slot, form) = self.column(index);
        match form.is_large() || matches!(slot, Slot::Large(_)) {
            true => self.large(index, scratch),
            false => self.literal(index, scratch),
        }
    }

    fn key_cell<'s>(
        &'s self,
        index: usize,
        scratch: &'s mut Scratch,
    ) -> Result<Cell<'s>, OracleError> {
        match self.literal(index, scratch)? {
            Cell::Absent | Cell::Unchanged if self.needs_key => Err(error::half_a_key(self.shape)),
            cell => Ok(cell),
        }
    }

    #[inline]
    fn repeats_before(&self, index: usize) -> bool {
        matches!(self.slots.get(index), Some(Slot::Before(_)))
    }
}

/// The before and after images of a row, with one slot per column in table order. One instance is
/// reused for all changes.
#[derive(Debug, Default)]
pub(crate) struct Images {
    /// The before image. All slots are absent for an INSERT.
    pub(crate) before: Vec<Slot>,
    /// The after image. All slots are absent for a DELETE.
    pub(crate) after: Vec<Slot>,
    /// Whether SET names a column of the key.
    pub(crate) sets_key: bool,
}

impl Images {
    /// Fills the before and after images from a parsed statement.
    ///
    /// # Errors
    /// Fails if the statement names an unknown column, or names a column twice.
    pub(crate) fn read(&mut self, shape: &Shape, row: &Statement<'_>) -> Result<(), OracleError> {
        for image in [&mut self.before, &mut self.after] {
            image.clear();
            image.resize(shape.forms.len(), Slot::Absent);
        }

        find(shape, row.before, &mut self.before, Slot::Before)?;
        find(shape, row.after, &mut self.after, Slot::After)?;
        let is_set = |(at, _)| self.after.get(at).is_some_and(|slot| *slot != Slot::Absent);
        self.sets_key = shape.schema.key_columns().any(is_set);
        for (at, lob) in row.lobs.iter().enumerate() {
            let place = match shape.place(&lob.column, at) {
                Some(place) => place,
                None if is_system_column(&lob.column) => continue,
                None => return Err(error::unknown_column(shape, &lob.column)),
            };
            if let Some(cell) = self.after.get_mut(place) {
                *cell = Slot::Large(at);
            }
        }

        match row.verb {
            Verb::Insert => self.complete(shape, false),
            Verb::Update => {
                self.complete(shape, true);
                self.outdate_documents(shape, row);
            }
            Verb::Delete => {}
        }
        Ok(())
    }

    /// Marks unchanged XMLTYPE columns as unavailable if the statement wrote a hidden `SYS_NC`
    /// column. Oracle stores XMLTYPE values in such columns, so the old values may be outdated.
    fn outdate_documents(&mut self, shape: &Shape, row: &Statement<'_>) {
        let written = row.after.iter().map(|(name, _)| &**name);
        let written = written.chain(row.lobs.iter().map(|lob| lob.column.as_str()));
        for (form, slot) in shape.forms.iter().zip(&mut self.after) {
            let is_kept = *form == Form::Xml && matches!(slot, Slot::Unchanged | Slot::Before(_));
            if is_kept && written.clone().any(|name| name.starts_with("SYS_NC")) {
                *slot = Slot::Unavailable;
            }
        }
    }

    /// Completes the after image. Columns that an UPDATE did not set keep their old values.
    fn complete(&mut self, shape: &Shape, is_update: bool) {
        let cells = self.before.iter().zip(&mut self.after);
        for (form, (before, after)) in shape.forms.iter().zip(cells) {
            *after = match (*after, *form) {
                (Slot::Absent, form) if form.is_large() && *before == Slot::Absent => {
                    if is_update {
                        Slot::Unchanged
                    } else {
                        Slot::Unavailable
                    }
                }
                (Slot::Absent, _) => *before,
                (found, _) => found,
            };
        }
    }
}

/// Records in `image` the position of each of a clause's `columns`. `slot_at` builds the slot.
fn find(
    shape: &Shape,
    columns: &Columns<'_>,
    image: &mut [Slot],
    slot_at: impl Fn(usize) -> Slot,
) -> Result<(), OracleError> {
    // Columns usually come in table order, so the next one is tried first.
    let mut expected = 0;
    for (at, (name, _)) in columns.iter().enumerate() {
        let place = match shape.place(name, expected) {
            Some(place) => place,
            None if is_system_column(name) => continue,
            None => return Err(error::unknown_column(shape, name)),
        };
        expected = place + 1;
        if let Some(found) = image.get_mut(place)
            && std::mem::replace(found, slot_at(at)) != Slot::Absent
        {
            return Err(error::named_twice(shape, name));
        }
    }
    Ok(())
}
