//! Converts between a part's rules and its stored settings.

use highwater_cdc::rules::ReviewedNames;
use highwater_cdc::rules::shape::{MASK_KEY, MASK_KEY_ID, SETTING, ShapeSpec, mask_key_id};
use highwater_connector::name_parts;
use highwater_pipeline_traits::kind::{Settings, setting};

use crate::file::{MASK, PartSpec, Text, WrittenShape};
use crate::plan::changes::Change;

/// A stream's attribute for [`MASK_KEY`]. Its rules are under [`SETTING`], like those of a sink.
pub(crate) const STREAM_MASK_KEY: &str = "maskKey";

/// Returns the rules of a sink or a stream. The part's own check reports invalid ones.
pub(crate) fn stored_shape(config: &Settings) -> ShapeSpec {
    ShapeSpec::parse(setting(config, SETTING)).unwrap_or_default()
}

/// Gives a part's next rules these reviewed names.
pub(crate) fn set_reviewed(change: &mut Change, reviewed: Option<ReviewedNames>) {
    change_shape(change, |written| written.with_reviewed(reviewed));
}

/// Changes a part's next rules, if it has any. If they then equal the stored rules, so does their text.
fn change_shape(change: &mut Change, edit: impl FnOnce(ShapeSpec) -> ShapeSpec) {
    let written = stored_shape(&change.after);
    if written.is_empty() {
        return;
    }

    let spec = edit(written.clone());
    if let Some(before) = change.before.as_ref().filter(|before| stored_shape(before) == spec) {
        change.after.insert(SETTING.to_owned(), setting(before, SETTING).to_owned());
    } else if spec != written {
        change.after.insert(SETTING.to_owned(), spec.to_setting());
    }
}

/// Keeps a part's reviewed names, which no file has.
pub(crate) fn keep_reviewed(change: &mut Change) {
    let stored = change.before.as_ref().map(stored_shape).unwrap_or_default();
    if stored.reviewed().is_some() {
        change_shape(change, |written| written.with_review_of(&stored));
    }
}

/// Returns the mask key of a sink or a stream, or the reference to it.
pub(crate) fn stored_mask_key(config: &Settings) -> Option<String> {
    let of_stream = || serde_json::from_str(config.get(STREAM_MASK_KEY)?).ok();
    config.get(MASK_KEY).cloned().or_else(of_stream)
}

/// Returns true if the same value gets another hash after a change.
pub(crate) fn has_other_mask_key(before: &Settings, after: &Settings) -> bool {
    let id = |config: &Settings| {
        config.get(MASK_KEY_ID).cloned().or_else(|| Some(mask_key_id(&stored_mask_key(config)?)))
    };
    // The same reference can stand for another key, which only two stored ids can show.
    let is_unchanged = stored_mask_key(before) == stored_mask_key(after)
        && !(before.contains_key(MASK_KEY_ID) && after.contains_key(MASK_KEY_ID));

    !is_unchanged && id(before) != id(after)
}

/// Moves the rules out of `rest`, if a file's members can express them.
pub(crate) fn take_shape(rest: &mut Settings) -> PartSpec {
    let shape = WrittenShape::of_stored(stored_shape(rest).with_reviewed(None));
    let shape = shape.filter(|it| !it.spec.is_empty());
    let Some(shape) = shape else { return PartSpec::default() };

    let shown = |key: String| Text::from(if key.starts_with("${") { &key } else { MASK });
    let mask_key = stored_mask_key(rest).map(shown);
    for key in [SETTING, MASK_KEY, MASK_KEY_ID, STREAM_MASK_KEY] {
        rest.remove(key);
    }
    PartSpec { shape, mask_key, ..PartSpec::default() }
}

/// Returns a table's name after its rename. A new name without a schema keeps the table's.
pub(crate) fn renamed_table(table: &str, new: Option<&str>) -> String {
    let new = new.map(name_parts).unwrap_or_default();
    let mut parts = name_parts(table);
    parts.truncate(parts.len().saturating_sub(new.len()));
    [parts, new].concat().join(".")
}
