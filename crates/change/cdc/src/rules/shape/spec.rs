//! The settings of a shape, and the checks that need no table.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::hmac;
use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem, keys, name_parts};
use serde::{Deserialize, Serialize};

use super::error::{ShapeError, ShapeRule};
use super::mask::MaskSpec;
use super::parser::RowCondition;
use crate::decode::JournalField;
use crate::rules::names::{is_name_of, is_same_name};
use crate::rules::reviewed::{EVERY_TABLE, NewNames, ReviewedNames};
use crate::schema::new_id;

/// The sink setting that has the JSON of a [`ShapeSpec`].
pub const SETTING: &str = "shape";
/// The sink setting that has the key of `hash` masks.
pub const MASK_KEY: &str = "shape.mask.key";
/// The sink setting that has the [`mask_key_id`] with which the destination's rows were hashed.
pub const MASK_KEY_ID: &str = "shape.mask.key.id";

const MIN_KEY_BYTES: usize = 16;

/// The definitions of the settings.
pub const KEYS: &[ConfigKey] = {
    use Importance::{Low, Medium};
    use KeyType::{Password, String};
    &keys! {
        /// The row filter, column list, masks and new names of each table, as a JSON object. A pipeline
        /// file sets it from where, columns, mask and rename.
        SETTING: String, Some(""), Medium;
        /// The secret key of the hash masks in shape, of at least 16 bytes.
        MASK_KEY: Password, Some(""), Medium;
        /// A fingerprint of shape.mask.key, which a pipeline sets. The sink does not start with another key.
        MASK_KEY_ID: String, Some(""), Low;
    }
};

/// Returns a short text that tells keys apart and does not reveal them.
pub fn mask_key_id(key: &str) -> String {
    key_id(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()))
}

fn key_id(key: &hmac::Key) -> String {
    base16ct::lower::encode_string(&hmac::sign(key, b"\0key id").as_ref()[..4])
}

/// The rules of a destination, by the source's table names. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ShapeSpec(pub BTreeMap<String, TableShapeSpec>);

/// The rules of one table, by the source's column names.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TableShapeSpec {
    /// The condition of the rows that are sent.
    #[serde(rename = "where", skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The only columns that may be sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub columns: Option<Vec<String>>,
    /// The mask of each masked column.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub mask: BTreeMap<String, MaskSpec>,
    /// The table's name in the destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The new name of each renamed column.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub rename: BTreeMap<String, String>,
    /// The treatment of later tables and columns. Only [`EVERY_TABLE`] has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new: Option<NewNames>,
    /// The tables and columns that are not new. Only [`EVERY_TABLE`] has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reviewed: Option<ReviewedNames>,
    /// False if a release without labels has stored `reviewed`. It then lacks most columns, unless
    /// `new` is hold.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub labelled: bool,
    /// The tables and columns that the file lists as `reviewed`. Only [`EVERY_TABLE`] has them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub released: BTreeSet<String>,
    /// The treatment of a change that may show the key of a row outside the condition. Without it, the
    /// table stops. Only [`EVERY_TABLE`] has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_keys: Option<OtherKeys>,
}

/// The value of `other_keys`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OtherKeys {
    /// The change is sent with only its key.
    Send,
}

impl ShapeSpec {
    /// Parses the value of [`SETTING`], which may be empty.
    ///
    /// # Errors
    /// If the text is not the JSON of a shape.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        serde_json::from_str(text).map_err(|error| format!("is not a valid shape: {error}"))
    }

    /// Returns the value of [`SETTING`].
    pub fn to_setting(&self) -> String {
        // The worker would take `${` in a literal for a reference to a secret.
        serde_json::to_string(self).unwrap_or_default().replace("${", r"\u0024{")
    }

    /// Returns true if there are no rules.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a column is masked, or can be NULL while it waits for a review.
    pub fn has_masks(&self) -> bool {
        self.holds_new() || self.0.values().any(|table| !table.mask.is_empty())
    }

    /// Returns the value of `new`.
    pub fn new_names(&self) -> Option<NewNames> {
        self.0.get(EVERY_TABLE)?.new
    }

    /// Returns true if every later table and column waits, which is the default with a mask.
    pub fn holds_new(&self) -> bool {
        match self.new_names() {
            Some(new) => new == NewNames::Hold,
            None => self.0.values().any(|table| !table.mask.is_empty()),
        }
    }

    /// Returns true if readers may get the keys of rows that fail a condition.
    pub fn sends_other_keys(&self) -> bool {
        self.0.get(EVERY_TABLE).is_some_and(|general| general.other_keys.is_some())
    }

    /// Returns true if a plan has stored the reviewed names as labels.
    pub fn is_labelled(&self) -> bool {
        self.0.get(EVERY_TABLE).is_some_and(|general| general.labelled)
    }

    /// Returns true if only a mask causes the hold, and no plan has stored the columns for it.
    pub(super) fn lacks_reviewed_columns(&self) -> bool {
        self.new_names().is_none() && !self.is_labelled()
    }

    /// Returns the tables and columns that the file lists as `reviewed`.
    pub fn released(&self) -> impl Iterator<Item = &String> {
        self.0.get(EVERY_TABLE).into_iter().flat_map(|general| &general.released)
    }

    /// Returns the reviewed names, if a plan has stored any.
    pub fn reviewed(&self) -> Option<&ReviewedNames> {
        self.0.get(EVERY_TABLE)?.reviewed.as_ref()
    }

    /// Returns the rules with other reviewed names. Without any, they are as a file has them.
    #[must_use]
    pub fn with_reviewed(self, reviewed: Option<ReviewedNames>) -> Self {
        self.with_general(|general| {
            general.labelled = reviewed.is_some();
            general.reviewed = reviewed;
        })
    }

    /// Returns the rules with the reviewed names of `stored`, in the form in which it has them.
    #[must_use]
    pub fn with_review_of(self, stored: &Self) -> Self {
        self.with_general(|general| {
            general.labelled = stored.is_labelled();
            general.reviewed = stored.reviewed().cloned();
        })
    }

    /// Changes the entry [`EVERY_TABLE`], which exists only if it has a member.
    fn with_general(mut self, change: impl FnOnce(&mut TableShapeSpec)) -> Self {
        change(self.0.entry(EVERY_TABLE.to_owned()).or_default());
        self.0.retain(|table, rules| table != EVERY_TABLE || *rules != TableShapeSpec::default());
        self
    }

    /// Returns the condition that selects the rows of the table with this entry: its own, or else that for every
    /// table.
    pub fn condition_of(&self, table: &str) -> Option<&str> {
        let own = self.0.get(table).filter(|rules| rules.condition.is_some());
        own.or_else(|| self.0.get(EVERY_TABLE))?.filter()
    }

    /// Returns true if a mask needs the key.
    pub fn has_hashes(&self) -> bool {
        self.0.values().any(TableShapeSpec::has_hashes)
    }

    /// Returns true if a table has a condition.
    pub fn has_filters(&self) -> bool {
        self.0.values().any(|table| table.filter().is_some())
    }

    /// Returns true if a table has a list of columns.
    pub fn has_column_lists(&self) -> bool {
        self.0.values().any(|table| table.columns.is_some())
    }

    /// Returns true if a table or a column is renamed.
    pub fn has_renames(&self) -> bool {
        self.0.values().any(|table| table.name.is_some() || !table.rename.is_empty())
    }
}

impl TableShapeSpec {
    /// Returns the condition, unless it is `true`, which only exempts a table from that for every table.
    pub fn filter(&self) -> Option<&str> {
        self.condition.as_deref().filter(|text| !text.trim().eq_ignore_ascii_case("true"))
    }

    fn has_hashes(&self) -> bool {
        self.mask.values().any(MaskSpec::needs_key)
    }

    /// Returns true if the rules mask or leave out a column with this name.
    pub(super) fn hides(&self, column: &str) -> bool {
        let is_named = |name: &String| is_same_name(name, column);
        self.mask.keys().any(is_named)
            || self.columns.as_ref().is_some_and(|list| !list.iter().any(is_named))
    }
}

/// One member of a [`ShapeSpec`], with its condition parsed.
#[derive(Clone, Debug)]
pub(super) struct ShapeEntry {
    pub(super) table: String,
    pub(super) spec: TableShapeSpec,
    pub(super) condition: Option<RowCondition>,
}

impl ShapeEntry {
    fn new(table: &str, spec: &TableShapeSpec) -> Result<Self, ShapeError> {
        let general = TableShapeSpec {
            condition: spec.condition.clone(),
            new: spec.new,
            reviewed: spec.reviewed.clone(),
            labelled: spec.labelled,
            released: spec.released.clone(),
            other_keys: spec.other_keys,
            ..TableShapeSpec::default()
        };
        if table == EVERY_TABLE && *spec != general {
            let what = "only a condition can apply to every table";
            return Err(ShapeRule::Where.error(table, what, "name the table in the other rules"));
        }
        let has_review = spec.new.is_some() || spec.reviewed.is_some() || !spec.released.is_empty();
        if table != EVERY_TABLE && (has_review || spec.other_keys.is_some()) {
            let rule = if has_review { ShapeRule::New } else { ShapeRule::Where };
            let what = "new, reviewed and other_keys apply to the whole destination";
            return Err(rule.error(table, what, "move them to the entry *"));
        }

        let condition = spec.filter().map(RowCondition::parse).transpose();
        let condition =
            condition.map_err(|why| ShapeRule::Where.error(table, why, "correct the condition"))?;
        if spec.columns.as_ref().is_some_and(Vec::is_empty) {
            let remedy = "list at least the key, or leave the table out";
            return Err(ShapeRule::Columns.error(table, "the list is empty", remedy));
        }

        let is_invalid = |name: &String| name.is_empty() || name.contains(char::is_control);
        let parts = spec.name.as_deref().map(name_parts).unwrap_or_default();
        if parts.len() > 2 || parts.iter().any(is_invalid) {
            let remedy = "write TABLE or SCHEMA.TABLE";
            return Err(ShapeRule::Rename.error(table, "the new name is invalid", remedy));
        }

        if let Some((column, _)) = spec.rename.iter().find(|(_, new)| is_invalid(new)) {
            let what = format!("the new name of {column} is empty or has a control character");
            return Err(ShapeRule::Rename.error(table, what, "choose another name").at(column));
        }
        // Each bound table keeps a copy of its entries, and the reviewed names can be many.
        let spec = TableShapeSpec { reviewed: None, released: BTreeSet::new(), ..spec.clone() };
        Ok(Self { table: table.to_owned(), spec, condition })
    }

    /// Returns true if the entry's name is the end of this qualified name.
    pub(super) fn matches_table(&self, table: &str) -> bool {
        is_name_of(&self.table, table)
    }

    /// Returns the rule under which a problem of the whole table is reported.
    pub(super) fn first_rule(&self) -> ShapeRule {
        match &self.spec {
            spec if spec.condition.is_some() => ShapeRule::Where,
            spec if spec.columns.is_some() => ShapeRule::Columns,
            spec if !spec.mask.is_empty() => ShapeRule::Mask,
            _ => ShapeRule::Rename,
        }
    }
}

/// The valid rules of one destination. The default changes nothing.
#[derive(Clone, Debug, Default)]
pub struct DestinationShape {
    spec: ShapeSpec,
    digest: String,
    /// The entries that name a table.
    pub(super) entries: Vec<ShapeEntry>,
    /// The entry with the condition for every table.
    pub(super) every_table: Option<ShapeEntry>,
    pub(super) key: Option<hmac::Key>,
    pub(super) is_for_events: bool,
    pub(super) must_hide_other_keys: bool,
}

impl DestinationShape {
    /// Reads the settings in [`KEYS`].
    ///
    /// # Errors
    /// If a setting is invalid.
    pub fn read(config: &Config) -> Result<Self, Problem> {
        let spec = ShapeSpec::parse(config.text(SETTING));
        let spec = spec.map_err(|why| Problem::new(SETTING, why))?;
        let is_other_key = |id: &str| id != mask_key_id(config.text(MASK_KEY));
        if spec.has_hashes() && config.given(MASK_KEY_ID).is_some_and(is_other_key) {
            let why = "has changed, so new hashes would not match the earlier ones; restore the key, \
                       or apply the pipeline file again, which hashes all rows with the new one";
            return Err(Problem::new(MASK_KEY, why));
        }

        Self::new(spec, Some(config.text(MASK_KEY))).map_err(|error| {
            let key = if error.rule == ShapeRule::MaskKey { MASK_KEY } else { SETTING };
            Problem::new(key, format!("is invalid: {error}"))
        })
    }

    /// Parses the conditions, and checks the new names and the key.
    ///
    /// # Errors
    /// At the first invalid rule.
    pub fn new(spec: ShapeSpec, mask_key: Option<&str>) -> Result<Self, ShapeError> {
        let entries = spec.0.iter().map(|(table, spec)| ShapeEntry::new(table, spec));
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        let (mut general, entries): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|entry| entry.table == EVERY_TABLE);
        let every_table = general.pop().filter(|entry| entry.condition.is_some());

        let key = mask_key.filter(|key| key.len() >= MIN_KEY_BYTES);
        if key.is_none()
            && let Some(entry) = entries.iter().find(|entry| entry.spec.has_hashes())
        {
            let what = format!("a hash needs a secret key of at least {MIN_KEY_BYTES} bytes");
            let remedy = "create one with: openssl rand -hex 32";
            return Err(ShapeRule::MaskKey.error(&entry.table, what, remedy));
        }

        let key = key.map(|key| hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()));
        // Neither a review nor `other_keys` changes a rule, so dead letters and positions stay valid.
        let rules = spec.clone().with_reviewed(None).with_general(|general| {
            general.released.clear();
            general.other_keys = None;
        });
        let rules = rules.to_setting();
        let digest = new_id(&[&rules, &key.as_ref().map(key_id).unwrap_or_default()]);
        Ok(Self {
            spec,
            digest,
            entries,
            every_table,
            key,
            is_for_events: false,
            must_hide_other_keys: false,
        })
    }

    /// Returns the rules with other reviewed names.
    pub(super) fn with_reviewed(&self, reviewed: ReviewedNames) -> Self {
        Self { spec: self.spec.clone().with_reviewed(Some(reviewed)), ..self.clone() }
    }

    /// Returns the rules for a destination of events. An update that enters or leaves a condition then
    /// stays an update, with a [`FilterTransition`](crate::rules::events::FilterTransition).
    #[must_use]
    pub fn for_events(self) -> Self {
        Self { is_for_events: true, ..self }
    }

    /// Returns the rules for a destination whose readers see the key of every delete, even if they
    /// never had its row. Such a change then fails, unless the rules have `other_keys`.
    #[must_use]
    pub fn showing_deleted_keys(self) -> Self {
        Self { must_hide_other_keys: !self.spec.sends_other_keys(), ..self }
    }

    /// Returns true if there are no rules.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.every_table.is_none() && !self.spec.holds_new()
    }

    /// Returns a digest of all rules and the key. Positions and dead letters store it.
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Returns the rules as they were written.
    pub const fn spec(&self) -> &ShapeSpec {
        &self.spec
    }

    /// Returns a digest of these entries' conditions and masks. Sinks store it, so it must not change.
    pub(super) fn fingerprint(&self, entries: &[&ShapeEntry]) -> String {
        let mut parts = BTreeSet::new();
        for ShapeEntry { spec, .. } in entries.iter().copied() {
            parts.extend(spec.filter().map(str::to_owned));
            parts.extend(spec.mask.iter().filter_map(|mask| serde_json::to_string(&mask).ok()));
            if spec.has_hashes() {
                parts.extend(self.key.as_ref().map(key_id));
            }
        }

        let parts: Vec<_> = parts.iter().map(String::as_str).collect();
        if parts.is_empty() { String::new() } else { new_id(&parts) }
    }

    /// Returns true if the entries of a ServiceNow journal field must be left out: the field is
    /// hidden or waits for a review, or they may belong to a row that fails a condition.
    pub fn withholds(&self, field: &JournalField) -> bool {
        self.holds_field(field) || self.hides_field(field)
    }

    /// Returns true if a rule leaves out the entries of a journal field.
    pub(super) fn hides_field(&self, field: &JournalField) -> bool {
        let tables = || field.tables.iter().filter(|table| *table != JournalField::TABLE);
        let entries =
            self.entries.iter().filter(|it| tables().any(|table| it.matches_table(table)));
        let entries = self.with_general_condition(entries.collect());
        entries.iter().any(|entry| entry.condition.is_some() || entry.spec.hides(&field.name))
    }
}
