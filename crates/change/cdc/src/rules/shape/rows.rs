//! Reads a record's rows, decides what a destination gets of them, and writes them again.

use std::borrow::Cow;
use std::ops::Range;

use highwater_connector::{ColumnStates, JsonScanner, KeyAction};

use super::definition::REREAD;
use super::error::ShapeError;
use super::table::TableShape;
use crate::apply::{EnvelopeRows, is_default_placeholder};
use crate::decode::{ChangeEvent, Image, Operation};
use crate::rules::events::FilterTransition;

const LOG_WHOLE_ROWS: &str = "make the source log whole rows (on PostgreSQL, with REPLICA IDENTITY \
                              FULL), then rebuild the table in this destination";

/// The JSON of each column of a table version, or `None` where a record lacks the value.
pub(super) type JsonCells<'a> = Vec<Option<&'a str>>;

/// A change of one row.
pub(super) struct RowImages<'a> {
    pub(super) operation: Operation,
    pub(super) old: Option<JsonCells<'a>>,
    pub(super) new: Option<JsonCells<'a>>,
    /// Whether the change is the delete of a row that failed the condition, but may have children.
    pub(super) is_cascade_only: bool,
    pub(super) transition: Option<FilterTransition>,
}

impl<'a> RowImages<'a> {
    pub(super) const fn new(
        operation: Operation,
        old: Option<JsonCells<'a>>,
        new: Option<JsonCells<'a>>,
    ) -> Self {
        Self { operation, old, new, is_cascade_only: false, transition: None }
    }
}

/// A masked value that has been written. The two rows of an update mostly share it.
pub(super) struct MaskedCell<'a> {
    column: usize,
    original: &'a str,
    written: Range<usize>,
}

/// Returns the text of a JSON value, or `None` for null.
pub(in crate::rules) fn text_of(json: &str) -> Option<Cow<'_, str>> {
    match json.as_bytes().first()? {
        b'n' => None,
        b'"' => JsonScanner(json).string::<Cow<'_, str>, String>(),
        _ => Some(Cow::Borrowed(json)),
    }
}

/// Returns true if a JSON value is the placeholder that some source sends by default.
pub(in crate::rules) fn is_placeholder(json: &str) -> bool {
    text_of(json).is_some_and(|text| is_default_placeholder(&text))
}

impl TableShape {
    /// Splits a row. A member that the description lacks is dropped, because no rule has seen it.
    pub(super) fn cells<'a>(&self, row: &'a str) -> Option<JsonCells<'a>> {
        let mut input = JsonScanner(row);
        if let Some(cells) = self.scan_cells(&mut input)
            && input.0.is_empty()
        {
            return Some(cells);
        }

        let image: Image<'a> = serde_json::from_str(row).ok()?;
        Some(self.columns.iter().map(|column| image.value(&column.source)).collect())
    }

    /// Splits a row as sources write it: compact, and in the order of the columns.
    fn scan_cells<'a>(&self, input: &mut JsonScanner<'a>) -> Option<JsonCells<'a>> {
        input.expect("{")?;
        let mut cells = Vec::with_capacity(self.members.len());
        for member in &self.members {
            cells.push(input.after(&member.source, |input| {
                let start = input.0;
                input.text().or_else(|| input.literal())?;
                let json = &start[..start.len() - input.0.len()];
                input.expect(",");
                Some(json.trim_ascii_start())
            }));
        }
        input.expect("}")?;
        Some(cells)
    }

    /// Does what [`Self::images`] does, for a record without placeholders that has not been parsed.
    pub(super) fn scan_images<'a>(
        &self,
        operation: Operation,
        rows: EnvelopeRows<'a>,
    ) -> Option<RowImages<'a>> {
        let (old, new) = rows.read(|input| self.scan_cells(input))?;
        let mut images = RowImages::new(operation, old, new);
        self.fill_unchanged(&ColumnStates::default(), &mut images);
        Some(images)
    }

    /// Reads the rows of an event, without placeholders and with the values that did not change.
    pub(super) fn images<'a>(&self, event: &ChangeEvent<'a>) -> Result<RowImages<'a>, ShapeError> {
        let [old, new] = [event.envelope.before, event.envelope.after].map(|row| {
            row.map(|row| self.cells(row.get()).ok_or_else(|| self.unreadable_error())).transpose()
        });
        let mut images = RowImages::new(event.operation, old?, new?);
        if !event.states.is_empty() {
            self.remove_placeholders(event, &mut images)?;
        }
        self.fill_unchanged(&event.states, &mut images);
        Ok(images)
    }

    /// Copies values from the old row into the gaps of the new one, unless they are unavailable.
    fn fill_unchanged(&self, states: &ColumnStates, images: &mut RowImages<'_>) {
        if let (Some(old), Some(new)) = (&images.old, &mut images.new) {
            for (at, cell) in new.iter_mut().enumerate().filter(|(_, cell)| cell.is_none()) {
                // An old row that has only its key can have NULL in place of a large value.
                let name = &self.columns[at].source;
                let is_filler = old[at] == Some("null") && states.unchanged.contains(name);
                if !is_filler && !states.unavailable.contains(name) {
                    *cell = old[at];
                }
            }
        }
    }

    /// Clears the cells that hold a placeholder. The header `hw.states` lists a column once for each row that lacks
    /// it, but does not say which row, so a single entry is resolved by looking at the values.
    fn remove_placeholders(
        &self,
        event: &ChangeEvent<'_>,
        images: &mut RowImages<'_>,
    ) -> Result<(), ShapeError> {
        let listed = || event.states.unchanged.iter().chain(&event.states.unavailable);
        for name in listed() {
            let Some(at) = self.position(name) else { continue };
            let is_listed_once = listed().filter(|other| *other == name).count() == 1;
            let is_unchanged = event.states.unchanged.contains(name);
            let old = images.old.as_mut().map(|row| &mut row[at]);
            let new = images.new.as_mut().map(|row| &mut row[at]);

            match (old, new) {
                (Some(old), Some(new)) if is_listed_once => {
                    if old.is_some_and(is_placeholder) {
                        *old = None;
                    } else if is_unchanged || new.is_none_or(is_placeholder) {
                        *new = None;
                    } else if old.is_some() {
                        let what = format!("it is unknown which row of an update lacks {name}");
                        return Err(self.error(what, "use the source's default placeholder"));
                    }
                }
                (old, new) => old.into_iter().chain(new).for_each(|cell| *cell = None),
            }
        }
        Ok(())
    }

    /// Turns a change of the table into the change of its matching rows, if there is one.
    pub(super) fn select<'a>(
        &self,
        images: RowImages<'a>,
        has_key: bool,
    ) -> Result<Option<RowImages<'a>>, ShapeError> {
        if self.filter.is_none() {
            return Ok(Some(images));
        }

        let RowImages { operation, old, new, .. } = images;
        let new_matches = match &new {
            Some(new) => {
                self.test_row(new)?.ok_or_else(|| self.missing_value_error("a tested value"))?
            }
            None => false,
        };
        if !matches!(operation, Operation::Update | Operation::Delete) {
            return Ok(new_matches.then_some(RowImages::new(operation, None, new)));
        }

        // An update without an old row has kept its key.
        let has_old = old.is_some();
        let old = old.or_else(|| new.clone().map(|new| self.key_only(new)));
        let old = old.ok_or_else(|| self.missing_value_error("its old row"))?;
        let old_matches = self.test_row(&old)?;
        // The key of a matching new row is no secret.
        let has_key_of =
            |new: &JsonCells<'a>| self.key_only(old.clone()) == self.key_only(new.clone());
        if old_matches.is_none() && !(new_matches && new.as_ref().is_some_and(has_key_of)) {
            self.check_undecided_key()?;
        }
        if self.is_for_events && operation == Operation::Update {
            // Without a new row, the old one must name the key.
            let old = (has_old || !new_matches).then_some(old);
            let new = if new_matches { new } else { None };
            return Ok(self.select_event(old, old_matches, new));
        }

        // If it is unknown whether the old row matched, only a key lets the destination apply the change anyway.
        if old_matches.is_none() && !has_key {
            return Err(self.missing_value_error("its old row"));
        }
        if let Some(new) = &new
            && !(new_matches && old_matches == Some(true))
        {
            self.check_references(&old, new)?;
            if new_matches && !self.is_whole(new) {
                return Err(
                    self.missing_value_error("values of a row that may have started to match")
                );
            }
        }

        let old = if old_matches == Some(true) { old } else { self.key_only(old) };
        // The children of a row that never matched can still be in the destination.
        let may_cascade = has_key && new.is_none() && !self.source.identity.cascades.is_empty();

        // A row that starts to match becomes an insert, and one that stops matching becomes a delete.
        Ok(match (old_matches, new_matches) {
            (Some(false), true) => Some(RowImages::new(Operation::Insert, None, new)),
            (_, true) => Some(RowImages::new(operation, has_old.then_some(old), new)),
            (Some(false), false) if !may_cascade => None,
            (_, false) => {
                let delete = RowImages::new(Operation::Delete, Some(old), None);
                Some(RowImages { is_cascade_only: old_matches == Some(false), ..delete })
            }
        })
    }

    /// Keeps an update as an update, without the row that fails the condition. `new` is the new row if
    /// it matches.
    fn select_event<'a>(
        &self,
        old: Option<JsonCells<'a>>,
        old_matches: Option<bool>,
        new: Option<JsonCells<'a>>,
    ) -> Option<RowImages<'a>> {
        let (old, transition) = match (old_matches, new.is_some()) {
            (Some(false), false) => return None,
            (Some(false), true) => (None, Some(FilterTransition::Entered)),
            (Some(true), true) => (old, None),
            (Some(true), false) => (old, Some(FilterTransition::Left)),
            (None, _) => (old.map(|old| self.key_only(old)), Some(FilterTransition::Unknown)),
        };
        Some(RowImages { transition, ..RowImages::new(Operation::Update, old, new) })
    }

    /// Tests a row. Returns `None` if it lacks a tested value.
    pub(super) fn test_row(&self, row: &[Option<&str>]) -> Result<Option<bool>, ShapeError> {
        if self.filter.iter().flat_map(|filter| &filter.tested).any(|at| row[*at].is_none()) {
            return Ok(None);
        }
        self.test(&|at| row[at].and_then(text_of)).map(Some)
    }

    pub(super) fn missing_value_error(&self, what: &str) -> ShapeError {
        self.error(format!("a change lacks {what}"), LOG_WHOLE_ROWS)
    }

    /// Returns true if the row has a value for every column that the destination receives.
    fn is_whole(&self, row: &[Option<&str>]) -> bool {
        let excluded = || self.source.identity.hidden.iter().filter(|it| it.is_excluded);
        self.columns.iter().zip(row).all(|(column, cell)| {
            cell.is_some()
                || column.target.is_none()
                || excluded().any(|it| it.name == column.source)
        })
    }

    /// Fails if an update that is not sent as one has run an unlogged foreign key action.
    fn check_references(
        &self,
        old: &[Option<&str>],
        new: &[Option<&str>],
    ) -> Result<(), ShapeError> {
        let identity = &self.source.identity;
        for key in identity.cascades.iter().filter(|key| key.on_update != KeyAction::None) {
            let mut referenced = key.parent_columns.iter().filter_map(|it| self.referenced(it));
            if identity.id.as_ref() == Some(&key.parent_id)
                && referenced.any(|at| old[at] != new[at])
            {
                let what = format!(
                    "an update of a row outside the condition may have changed {} through a \
                     foreign key, which the source does not log",
                    key.table
                );
                return Err(self.error(what, "rebuild both tables in this destination"));
            }
        }
        Ok(())
    }

    /// Fails if the default of a new column may change which of the existing rows match.
    pub(super) fn check_defaults(&self, defaults: &[Option<&str>]) -> Result<(), ShapeError> {
        if self.filter.iter().flat_map(|filter| &filter.tested).any(|at| defaults[*at].is_some()) {
            return Err(self.error("a tested column was added with a default", REREAD));
        }
        Ok(())
    }

    pub(super) fn key_only<'a>(&self, mut row: JsonCells<'a>) -> JsonCells<'a> {
        for (cell, column) in row.iter_mut().zip(&self.source.columns) {
            if !column.key {
                *cell = None;
            }
        }
        row
    }

    /// Appends the JSON object of these values, each with its column's index.
    pub(super) fn write_row<'a>(
        &self,
        row: impl Iterator<Item = (usize, &'a str)>,
        masked: &mut Vec<MaskedCell<'a>>,
        out: &mut Vec<u8>,
    ) {
        out.push(b'{');
        let first = out.len();
        for (at, json) in row {
            let Some(member) = &self.members[at].target else { continue };
            if out.len() > first {
                out.push(b',');
            }

            out.extend_from_slice(member.as_bytes());
            let Some(mask) = &self.columns[at].mask else {
                out.extend_from_slice(json.as_bytes());
                continue;
            };

            if let Some(same) = masked.iter().find(|it| it.column == at && it.original == json) {
                out.extend_from_within(same.written.clone());
            } else {
                let start = out.len();
                mask.write(json, out);
                masked.push(MaskedCell { column: at, original: json, written: start..out.len() });
            }
        }
        out.push(b'}');
    }

    /// Appends the start of an envelope, up to the end of its `after` member.
    pub(super) fn write_images(&self, images: &RowImages<'_>, out: &mut Vec<u8>) {
        let mut masked = Vec::new();
        for (member, row) in [(r#"{"before":"#, &images.old), (r#","after":"#, &images.new)] {
            out.extend_from_slice(member.as_bytes());
            match row {
                Some(row) => {
                    let present = row.iter().enumerate().filter_map(|(at, it)| Some((at, (*it)?)));
                    self.write_row(present, &mut masked, out);
                }
                None => out.extend_from_slice(b"null"),
            }
        }
    }
}
