//! Removes or masks columns in a record that a trail already has. No I/O.

use bytes::Bytes;
use highwater_connector::{ColumnStates, Parent, STATES_HEADER};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::Mask;
use crate::decode::{ChangeEvent, Image};
use crate::header_names;
use crate::schema::{SchemaAction, SchemaChange};

type Headers = Vec<(String, Bytes)>;

/// The columns to hide in the records of one table version.
pub struct ColumnRedaction<'a> {
    /// Returns true for the name of a column that is left out.
    pub excludes: &'a dyn Fn(&str) -> bool,
    /// The text columns whose values are replaced, by name.
    pub masks: &'a [(String, Mask)],
}

impl ColumnRedaction<'_> {
    /// Returns a record's new value and headers, or `None` if it is malformed. `event` must have been
    /// decoded from `value`, and `change` replaces its schema change.
    pub fn apply(
        &self,
        value: &[u8],
        headers: &[(String, Bytes)],
        event: &ChangeEvent<'_>,
        change: Option<SchemaChange>,
    ) -> Option<(Bytes, Headers)> {
        let envelope = &event.envelope;
        let mut edits: Vec<(&RawValue, Vec<u8>)> = Vec::new();
        for image in [envelope.before, envelope.after].into_iter().flatten() {
            edits.push((image, self.row(image)?));
        }

        // A statement can quote a column's default or a partition's bounds.
        edits.extend(envelope.ddl.map(|statement| (statement, b"null".to_vec())));
        edits.extend(statement_of(value).map(|statement| (statement, b"null".to_vec())));
        if let Some((json, change)) = envelope.schema_change.zip(change) {
            edits.push((json, serde_json::to_vec(&self.schema_change(change)).ok()?));
        }

        // Each part borrows from the value, so its address gives its position. All other bytes stay,
        // because the sinks' parsers rely on them.
        edits.sort_by_key(|(part, _)| part.get().as_ptr().addr());
        let mut edited = Vec::with_capacity(value.len());
        let mut copied_until = 0;
        for (part, replacement) in edits {
            let start = part.get().as_ptr().addr().checked_sub(value.as_ptr().addr())?;
            edited.extend_from_slice(value.get(copied_until..start)?);
            edited.extend(replacement);
            copied_until = start + part.get().len();
        }

        edited.extend_from_slice(value.get(copied_until..)?);
        Some((edited.into(), self.headers(headers, &event.states)?))
    }

    /// Removes the bounds that would reveal the values of a hidden column.
    pub fn conceal_bounds(&self, parents: &mut [Parent]) {
        let is_hidden = |name: &String| (self.excludes)(name) || self.mask(name).is_some();
        for parent in parents {
            parent.bounds.take_if(|bounds| bounds.columns().iter().any(is_hidden));
        }
    }

    fn mask(&self, column: &str) -> Option<&Mask> {
        self.masks.iter().find(|(name, _)| name == column).map(|(_, mask)| mask)
    }

    fn headers(&self, original: &[(String, Bytes)], states: &ColumnStates) -> Option<Headers> {
        let mut headers = original.to_vec();
        for (_, json) in headers.iter_mut().filter(|(name, _)| name == header_names::DEFAULTS) {
            *json = self.defaults(json)?.into();
        }

        if !states.is_empty() {
            let visible = |names: &[String]| {
                names.iter().filter(|name| !(self.excludes)(name)).cloned().collect()
            };
            let states = ColumnStates {
                unchanged: visible(&states.unchanged),
                unavailable: visible(&states.unavailable),
            };
            headers.retain(|(name, _)| name != STATES_HEADER);
            if !states.is_empty() {
                headers.push((STATES_HEADER.to_owned(), states.encode().into()));
            }
        }
        Some(headers)
    }

    fn defaults(&self, json: &[u8]) -> Option<Vec<u8>> {
        #[derive(Deserialize)]
        struct DefaultsImage<'a> {
            #[serde(borrow)]
            after: Option<&'a RawValue>,
        }
        let DefaultsImage { after } = serde_json::from_slice(json).ok()?;
        let Some(after) = after else { return Some(json.to_vec()) };
        Some([&br#"{"before":null,"after":"#[..], &self.row(after)?, b"}"].concat())
    }

    fn row(&self, image: &RawValue) -> Option<Vec<u8>> {
        let mut row = Vec::with_capacity(image.get().len());
        row.push(b'{');
        for (name, json) in Image::parse(image)?.0.iter().filter(|it| !(self.excludes)(&it.0)) {
            if row.len() > 1 {
                row.push(b',');
            }
            serde_json::to_writer(&mut row, name).ok()?;
            row.push(b':');
            match self.mask(name) {
                Some(mask) => serde_json::to_writer(&mut row, &masked(mask, json)).ok()?,
                None => row.extend_from_slice(json.as_bytes()),
            }
        }
        row.push(b'}');
        Some(row)
    }

    fn schema_change(&self, mut change: SchemaChange) -> SchemaChange {
        change.columns.retain(|column| !(self.excludes)(&column.name));
        self.conceal_bounds(&mut change.parents);
        change.actions.retain_mut(|action| match action {
            SchemaAction::ColumnRenamed { to: name, .. }
            | SchemaAction::ColumnRetyped { name, .. }
            | SchemaAction::NullabilityChanged { name, .. }
            | SchemaAction::ColumnAdded { name, .. } => !(self.excludes)(name),
            SchemaAction::PartitionDetached { parents } => {
                self.conceal_bounds(parents);
                true
            }
            _ => true,
        });
        change
    }
}

/// Returns the text that a source with this mask would have written for a JSON value.
fn masked(mask: &Mask, json: &str) -> Option<String> {
    let text = serde_json::from_str::<String>(json).ok();
    match mask {
        Mask::Constant(constant) => Some(constant.clone()),
        Mask::Hash(hash) => text.map(|text| hash.of(&text)),
        Mask::Applied => text,
        Mask::Truncate(limit) => text.map(|text| Mask::truncate(&text, *limit)),
    }
}

/// Returns the statement that caused a change, if its source includes it. It can quote any table's
/// values.
fn statement_of(value: &[u8]) -> Option<&RawValue> {
    #[derive(Deserialize)]
    struct QueryEnvelope<'a> {
        #[serde(borrow)]
        source: QuerySource<'a>,
    }
    #[derive(Deserialize)]
    struct QuerySource<'a> {
        #[serde(borrow)]
        query: Option<&'a RawValue>,
    }

    // Most records have none, and need no second parse.
    let text = std::str::from_utf8(value).ok().filter(|text| text.contains(r#""query":""#))?;
    serde_json::from_str::<QueryEnvelope<'_>>(text).ok()?.source.query
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_statement_of_the_source_block_is_found() {
        let found = |value: &'static str| statement_of(value.as_bytes()).map(RawValue::get);
        assert_eq!(found(r#"{"source":{"db":"a","query":"INSERT"}}"#), Some(r#""INSERT""#));
        assert_eq!(found(r#"{"after":{"query":"a"},"source":{"query":null}}"#), None);
    }
}
