//! Watches the records that reach one transform, and reports what has had no effect so far.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use super::hiding::column_of;
use super::members::{at_path, has_data, is_change_event, member, rows};
use super::profile::Profile;
use crate::record::Record;
use crate::record_part::RecordPart;

/// A flag that stays true once it is set.
#[derive(Debug, Default)]
struct StickyFlag(AtomicBool);

impl StickyFlag {
    fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Sets the flag if `test` returns true. Once the flag is set, `test` is no longer called.
    fn set_if(&self, test: impl FnOnce() -> bool) {
        if !self.get() && test() {
            self.0.store(true, Ordering::Release);
        }
    }
}

/// A field that the transform's options name.
#[derive(Debug)]
struct NamedField {
    name: String,
    is_hidden: bool,
    /// Set once a record has had the field.
    found: StickyFlag,
    /// Set if the field is hidden in only one of a change event's key and value, and is still
    /// visible in the other.
    exposed: StickyFlag,
    /// Whether a transform also hides the field in the key, if this transform acts on the value, or
    /// the other way round.
    is_hidden_elsewhere: bool,
    /// Set if the name matches both a top-level field of a change event, such as `op`, and a column
    /// of its row.
    ambiguous: StickyFlag,
    /// The name of the flattened field that holds this hidden field's old value, such as
    /// `before.card` for `after.card`. `None` if a transform hides that field too.
    old_name: Option<String>,
    /// Set if a flattened change event exposed the hidden field's old value in the field
    /// `old_name`.
    has_old_value: StickyFlag,
}

/// Tracks the effect of one transform on the records that it receives.
#[derive(Debug)]
pub(crate) struct Observer {
    part: RecordPart,
    has_paths: bool,
    masks: bool,
    fields: Vec<NamedField>,
    /// Set once the transform's predicate has rejected a record that carries row data.
    excluded: StickyFlag,
    /// Set once any record has reached the transform.
    matched: StickyFlag,
    /// Set once the transform has received a record that carries row data.
    received: StickyFlag,
    changed: StickyFlag,
    /// Set once a transform of the value has received a change event.
    has_events: StickyFlag,
    /// The first reason why a record was rejected for a field that could not be hidden.
    pub(crate) leak: OnceLock<String>,
    /// The per-table topic name of the first table whose records a `Filter` dropped by mistake,
    /// because the predicate expects that topic while all tables share one.
    pub(crate) dropped_table: OnceLock<String>,
}

impl Observer {
    pub(crate) fn new(profile: &Profile) -> Self {
        let field = |name: &String, is_hidden| NamedField {
            name: name.clone(),
            is_hidden,
            found: StickyFlag::default(),
            exposed: StickyFlag::default(),
            is_hidden_elsewhere: false,
            ambiguous: StickyFlag::default(),
            old_name: (name.strip_prefix("after"))
                .filter(|rest| is_hidden && rest.starts_with(|it: char| it.is_ascii_punctuation()))
                .map(|rest| format!("before{rest}")),
            has_old_value: StickyFlag::default(),
        };
        let hidden = profile.hidden.iter().map(|name| field(name, true));
        Self {
            part: profile.part,
            has_paths: profile.has_paths,
            masks: profile.kind == "MaskField",
            fields: hidden.chain(profile.read.iter().map(|name| field(name, false))).collect(),
            excluded: StickyFlag::default(),
            matched: StickyFlag::default(),
            received: StickyFlag::default(),
            changed: StickyFlag::default(),
            has_events: StickyFlag::default(),
            leak: OnceLock::new(),
            dropped_table: OnceLock::new(),
        }
    }

    /// Records that a transform in the same chain masks or removes the fields `names` in the key or
    /// value (`part`), so that no warning is raised for them.
    pub(crate) fn hidden_by_chain(&mut self, part: RecordPart, names: &[String]) {
        for field in &mut self.fields {
            if part == self.part {
                field.old_name.take_if(|old| names.contains(old));
            } else {
                let column = column_of(&field.name);
                field.is_hidden_elsewhere |= names.iter().any(|name| column_of(name) == column);
            }
        }
    }

    /// Notes a record that the predicate has excluded.
    pub(crate) fn exclude(&self, record: &Record) {
        self.excluded.set_if(|| has_data(record));
    }

    /// Inspects a record before the transform runs. Returns a copy of the record if it must be
    /// passed to [`Self::compare`] afterwards to detect a change.
    pub(crate) fn receive(&self, record: &Record) -> Option<Record> {
        self.matched.set_if(|| true);
        if self.fields.is_empty() {
            return (!self.changed.get()).then(|| record.clone());
        }

        let part = &self.part.of(record).value;
        let value = &record.value.value;
        let is_event = is_change_event(value);
        self.has_events.set_if(|| is_event && self.part == RecordPart::Value);
        for field in &self.fields {
            let column = column_of(&field.name);
            let in_rows = || is_event && rows(value).any(|row| member(row, column).is_some());
            let in_part = || match self.has_paths {
                true => at_path(part, &field.name).is_some(),
                false => member(part, &field.name).is_some(),
            };
            let hides_columns = field.is_hidden && self.part == RecordPart::Value;
            field.found.set_if(|| in_part() || hides_columns && in_rows());
            field.ambiguous.set_if(|| hides_columns && !self.masks && in_part() && in_rows());
            if let Some(old) = field.old_name.as_ref().filter(|_| !is_event) {
                let has_value = |name| member(part, name).is_some_and(|it| !it.is_null());
                // A top-level `op` shows that the record is a flattened change event.
                field.has_old_value.set_if(|| has_value(old) && has_value("op"));
            }

            if field.is_hidden && is_event && !field.is_hidden_elsewhere {
                field.exposed.set_if(|| match self.part {
                    RecordPart::Key => in_rows(),
                    RecordPart::Value => member(&record.key.value, column).is_some(),
                });
            }
        }
        self.received.set_if(|| has_data(record));
        None
    }

    /// Notes whether the transform has changed a record.
    pub(crate) fn compare(&self, before: &Record, after: Option<&Record>) {
        self.changed.set_if(|| after != Some(before));
        self.received.set_if(|| has_data(before));
    }

    /// Returns true if the predicate has excluded every record so far.
    pub(crate) fn is_always_excluded(&self) -> bool {
        self.excluded.get() && !self.matched.get()
    }

    /// Returns warnings about the transform, each worded to follow its name, such as "has not
    /// changed any record so far".
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.leak.get().cloned());
        if !self.received.get() {
            return warnings;
        }
        if self.fields.is_empty() && !self.changed.get() {
            warnings.push("has not changed any record so far".to_owned());
        }

        let (other, class) =
            if self.part == RecordPart::Key { ("value", "$Value") } else { ("key", "$Key") };
        for field @ NamedField { name, .. } in &self.fields {
            if !field.found.get() {
                let hint = match self.has_events.get() && !field.is_hidden {
                    true => "; a change event has its columns below before and after",
                    false => "",
                };
                warnings.push(format!("has not found field {name} in any record so far{hint}"));
            }

            if field.exposed.get() {
                warnings.push(format!(
                    "does not hide {name} in the record's {other}; add the transform's {class} form too"
                ));
            }
            if let Some(old) = field.old_name.as_ref().filter(|_| field.has_old_value.get()) {
                warnings.push(format!("hides {name}, but not the old value {old}; list that too"));
            }
            if field.ambiguous.get() {
                warnings.push(format!(
                    "removes the envelope's field {name}, not the column; name the column as after.{name}"
                ));
            }
        }
        warnings
    }
}
