//! Decides which of a file's column exclusions the stored parts lack, without the source's catalog
//! and whatever else is wrong in the file (rule U11). No I/O but for the resolution of references.

pub(crate) mod dropped;
pub(crate) mod kept;

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::filter::{Patterns, as_required};
use highwater_cdc::rules::Masks;
use highwater_connector::patterns;
use highwater_pipeline_traits::kind::{Settings, setting};
use serde_json::{Value, json};

use super::identity::{FileSource, has_same_url};
use super::names::compiled;
use super::shape::effects::ShapeDifference;
use super::shape::settings::stored_shape;
use super::shape::source_columns::unlisted_patterns;
use crate::file::{DestinationSpec, PartSpec, PipelineSpec, Selection, Text};
use crate::model::pipeline::{Kind, Pipeline, StoredDestination, form_of};
use crate::model::record::Exclusion;
use crate::model::selection::{
    Lists, MaskEntry, STREAM_KEYS, WEBHOOK_KEYS, names_of, to_lists, to_rules,
};
use crate::model::{Context, StoredConnector};
use crate::source::plan::EXCLUDED_COLUMNS;
use crate::source::spelling::{Spelling, split_column};

const WEBHOOK_MASKS: &str = WEBHOOK_KEYS[1];
const STREAM_MASKS: &str = STREAM_KEYS[1];

/// The list whose entries name the fields of records, and not the source's columns.
const EXCLUDED_FIELDS: &str = "field.exclude.list";
const LISTS: [&str; 4] = [EXCLUDED_COLUMNS, "cdc.columns.exclude", EXCLUDED_FIELDS, WEBHOOK_MASKS];
const MASK_PREFIX: &str = "column.mask.";
const TRUNCATION_PREFIX: &str = "column.truncate.";

/// A connector or a stream. One of each can have the same name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PartName {
    /// A source or a sink.
    Connector(String),
    /// A data stream.
    Stream(String),
}

/// The new values of each part's lists. `None` removes a list.
pub(crate) type ListPatches = BTreeMap<PartName, BTreeMap<String, Option<String>>>;

/// A column that the source captures or hides.
pub(crate) struct CapturedColumn {
    /// Every name by which a pattern or a mask can select its table.
    pub(crate) tables: Vec<String>,
    pub(crate) name: String,
}

impl Exclusion {
    pub(crate) fn part_name(&self) -> PartName {
        if self.key == STREAM_MASKS {
            PartName::Stream(self.part.clone())
        } else {
            PartName::Connector(self.part.clone())
        }
    }

    fn is_valid(&self) -> bool {
        if has_masks(&self.key) {
            parse_mask(&self.entry).is_some()
        } else {
            Patterns::new(std::slice::from_ref(&self.entry), false).is_ok()
        }
    }

    /// Returns true for a mask that keeps its column in the rows.
    fn only_masks(&self) -> bool {
        has_masks(&self.key)
            && !self.entry.parse::<Value>().is_ok_and(|mask| MaskEntry::of(&mask).remove)
    }

    /// Returns the indexes of the columns that this entry hides.
    fn hidden_among(&self, columns: &[CapturedColumn]) -> BTreeSet<usize> {
        let mask = parse_mask(&self.entry);
        let pattern = compiled(std::slice::from_ref(&self.entry));
        let hides = |column: &CapturedColumn| {
            column.tables.iter().any(|table| match &mask {
                Some(mask) => mask.find(Some(table), None, &column.name).is_some(),
                None => pattern.matches(&format!("{table}.{}", column.name)),
            })
        };

        (0..columns.len()).filter(|index| hides(&columns[*index])).collect()
    }
}

fn has_masks(key: &str) -> bool {
    key == WEBHOOK_MASKS || key == STREAM_MASKS
}

fn changes_values(key: &str) -> bool {
    key.starts_with(MASK_PREFIX) || key.starts_with(TRUNCATION_PREFIX)
}

fn parse_mask(entry: &str) -> Option<Masks> {
    Masks::from_json(&json!([entry.parse::<Value>().ok()?])).ok()
}

/// Returns a text that is equal for entries with the same meaning.
fn canonical(entry: &str) -> String {
    parse_mask(entry).map_or_else(
        || as_required(entry).to_lowercase(),
        |mask| json!(mask.as_required()).to_string(),
    )
}

/// Splits a list. Masks that cannot be read stay whole, so that no patch loses them.
fn split(key: &str, list: &str) -> Vec<String> {
    if !has_masks(key) || list.trim().is_empty() {
        return patterns(list);
    }

    match serde_json::from_str::<Vec<Value>>(list) {
        Ok(masks) => masks.iter().map(Value::to_string).collect(),
        Err(_) => vec![list.to_owned()],
    }
}

fn join(key: &str, entries: &[String]) -> Option<String> {
    let list = entries.join(",");
    match entries {
        [] => None,
        _ if has_masks(key) => Some(format!("[{list}]")),
        _ => Some(list),
    }
}

fn by_list(exclusions: &[Exclusion]) -> BTreeMap<(PartName, &str), Vec<&Exclusion>> {
    let mut lists = BTreeMap::<_, Vec<_>>::new();
    for exclusion in exclusions {
        lists.entry((exclusion.part_name(), exclusion.key.as_str())).or_default().push(exclusion);
    }
    lists
}

/// Returns a text with the values of its references, or unchanged if one cannot be resolved.
pub(super) fn with_values(context: Context<'_>, text: &str) -> String {
    let resolved = context.platform.resolve(&Settings::from([(String::new(), text.to_owned())]));
    resolved.ok().and_then(|mut it| it.remove("")).unwrap_or_else(|| text.to_owned())
}

/// The lists of hidden columns in one stored pipeline.
#[derive(Clone, Copy)]
pub(crate) struct HiddenLists<'a> {
    pub(crate) context: Context<'a>,
    pub(crate) pipeline: &'a Pipeline,
}

impl HiddenLists<'_> {
    /// Returns the file's exclusions for the parts that exist, in its order. The checks report
    /// those that are invalid.
    pub(crate) fn wanted_by(&self, spec: &PipelineSpec) -> Vec<Exclusion> {
        let spelling = FileSource::of(self.context, spec).map(|source| source.spelling);
        let spelling = spelling.as_ref();
        let mut wanted = Vec::new();

        if let Some(source) = &self.pipeline.source {
            wanted.extend(self.of_part(&spec.source, source, EXCLUDED_COLUMNS, spelling));
            if let Some(spelling) = spelling.cloned().or_else(|| self.plain_spelling()) {
                let unlisted = unlisted_patterns(&spelling, &spec.source.shape.spec);
                wanted.extend(self.of_list(source, EXCLUDED_COLUMNS, &unlisted.join(",")));
            }
        }

        for member in &self.pipeline.members {
            let Some(destination) = self.destination_of(spec, member) else { continue };
            let key = match member.kind {
                Kind::Copy | Kind::Sink => EXCLUDED_COLUMNS,
                Kind::Webhook => WEBHOOK_MASKS,
                Kind::Stream => STREAM_MASKS,
            };
            wanted.extend(self.of_part(&destination.part, &member.stored, key, spelling));

            if let Some(masks) = destination.stream.as_ref().and_then(|it| it.get(STREAM_MASKS)) {
                wanted.extend(self.of_list(&member.stored, STREAM_MASKS, &masks.to_string()));
            }
        }

        wanted.retain(Exclusion::is_valid);
        wanted
    }

    /// Returns the destinations that get values which the file's `columns` or `mask` hide. Only a plan can
    /// store those rules, because they change existing rows.
    pub(crate) fn unshaped(&self, spec: &PipelineSpec) -> Vec<PartName> {
        let is_exposed = |stored: &StoredConnector, part: &PartSpec| {
            ShapeDifference::between(&stored_shape(&stored.config), &part.shape.spec, false)
                .hides_values()
        };

        let mut parts = Vec::new();
        for member in &self.pipeline.members {
            if self
                .destination_of(spec, member)
                .is_some_and(|it| is_exposed(&member.stored, &it.part))
            {
                let name = member.stored.name.clone();
                parts.push(match member.kind {
                    Kind::Stream => PartName::Stream(name),
                    _ => PartName::Connector(name),
                });
            }
        }
        parts
    }

    /// Finds a stored destination in the file, also while a new name for it or its pipeline is held.
    fn destination_of<'s>(
        &self,
        spec: &'s PipelineSpec,
        member: &StoredDestination,
    ) -> Option<&'s DestinationSpec> {
        let is_stream = member.kind == Kind::Stream;
        let similar = || spec.destinations.iter().filter(|it| it.stream.is_some() == is_stream);
        let new = || {
            similar().filter(|it| self.pipeline.member(&spec.part_name(it), is_stream).is_none())
        };

        similar()
            .find(|it| spec.part_name(it) == member.stored.name)
            .or_else(|| new().find(|it| it.key == member.key))
            .or_else(|| new().find(|it| has_same_url(self.context, it, member)))
    }

    /// `key` is the list that the part's `exclude_columns` stands for.
    fn of_part(
        &self,
        part: &PartSpec,
        stored: &StoredConnector,
        key: &str,
        spelling: Option<&Spelling>,
    ) -> Vec<Exclusion> {
        let spell = |spelling: &Spelling, selection: &Selection| {
            let [_, masks] = to_rules(spelling, selection);
            let [.., columns] = to_lists(spelling, selection);
            if has_masks(key) { Value::from(masks).to_string() } else { columns }
        };
        let list = match spelling {
            Some(spelling) => Some(spell(spelling, &part.selection)),
            None => self.plain_spelling().map(|it| spell(&it, &in_any_schema(part, stored))),
        };

        let mut wanted = self.of_list(stored, key, &list.unwrap_or_default());
        for (setting, text) in &part.settings {
            if key != STREAM_MASKS && (LISTS.contains(&setting.as_str()) || changes_values(setting))
            {
                wanted.extend(self.of_list(stored, setting, &text.value));
            }
        }
        wanted
    }

    /// Returns the stored source's rules for names, without the defaults that its URL chooses.
    fn plain_spelling(&self) -> Option<Spelling> {
        let form = form_of(self.context.kinds, &self.pipeline.source.as_ref()?.config)?;
        Some(Spelling::new(form, "", "", &|_| None))
    }

    fn of_list(&self, stored: &StoredConnector, key: &str, list: &str) -> Vec<Exclusion> {
        let exclusion = |entry| Exclusion { part: stored.name.clone(), key: key.to_owned(), entry };
        split(key, &with_values(self.context, list)).into_iter().map(exclusion).collect()
    }

    fn config(&self, part: &PartName) -> Option<&Settings> {
        let stored = match part {
            PartName::Stream(name) => &self.pipeline.member(name, true)?.stored,
            PartName::Connector(name) => self.pipeline.connectors().find(|it| it.name == *name)?,
        };
        Some(&stored.config)
    }

    fn entries(&self, part: &PartName, key: &str) -> Vec<String> {
        let list = self.config(part).map_or("", |config| setting(config, key));
        split(key, &with_values(self.context, list))
    }

    /// Returns those of `wanted` that are not in force.
    pub(crate) fn lacking(&self, wanted: &[Exclusion]) -> Vec<Exclusion> {
        let mut lacking = Vec::new();

        for ((part, key), list) in by_list(wanted) {
            // A second mask on a column could win, and show more than the first.
            let is_equivalent_key = |stored: &&String| {
                *stored == key
                    || (key.starts_with(MASK_PREFIX) && stored.starts_with(MASK_PREFIX))
                    || (key.starts_with(TRUNCATION_PREFIX) && changes_values(stored))
            };
            let keys =
                self.config(&part).into_iter().flat_map(Settings::keys).filter(is_equivalent_key);
            let stored = keys.flat_map(|key| self.entries(&part, key));
            let stored: BTreeSet<_> = stored.map(|entry| canonical(&entry)).collect();

            let new = list.into_iter().filter(|it| !stored.contains(&canonical(&it.entry)));
            lacking.extend(new.cloned());
        }
        lacking
    }

    /// Returns the patches that put `wanted` in force. They remove nothing.
    pub(crate) fn additions(&self, wanted: &[Exclusion]) -> ListPatches {
        let lacking = self.lacking(wanted);
        let ordered = by_list(wanted);
        let mut patches = ListPatches::new();

        for (list, new) in by_list(&lacking) {
            let in_file_order = ordered.get(&list).into_iter().flatten().map(|it| &it.entry);
            let (part, key) = list;
            let stored = self.entries(&part, key);
            let all = stored.iter().chain(new.iter().map(|it| &it.entry));
            let mut due: BTreeSet<_> = all.map(|entry| canonical(entry)).collect();

            // In the file's order, so that its plan does not disconnect a stream's clients again.
            // `due.remove` lets each entry through only once.
            let entries =
                in_file_order.chain(&stored).filter(|entry| due.remove(&canonical(entry)));
            let entries: Vec<_> = entries.cloned().collect();
            patches.entry(part).or_default().insert(key.to_owned(), join(key, &entries));
        }
        patches
    }

    /// Returns the patches that remove these entries.
    pub(crate) fn removals(&self, removed: &[Exclusion]) -> ListPatches {
        let mut patches = ListPatches::new();

        for ((part, key), list) in by_list(removed) {
            let removed: BTreeSet<_> = list.iter().map(|it| canonical(&it.entry)).collect();
            let mut entries = self.entries(&part, key);
            entries.retain(|entry| !removed.contains(&canonical(entry)));
            patches.entry(part).or_default().insert(key.to_owned(), join(key, &entries));
        }
        patches
    }

    /// Returns those of `exclusions` that the parts have.
    pub(crate) fn in_force(&self, exclusions: &[Exclusion]) -> Vec<Exclusion> {
        without(exclusions, &self.lacking(exclusions))
    }
}

/// Returns the entries of `exclusions` that `others` lacks.
pub(crate) fn without(exclusions: &[Exclusion], others: &[Exclusion]) -> Vec<Exclusion> {
    let meaning = |it: &Exclusion| Exclusion { entry: canonical(&it.entry), ..it.clone() };
    let others: BTreeSet<_> = others.iter().map(meaning).collect();
    exclusions.iter().filter(|it| !others.contains(&meaning(it))).cloned().collect()
}

/// Widens a part's new exclusions to every schema, because the URL that names the default one
/// cannot be read.
fn in_any_schema(part: &PartSpec, stored: &StoredConnector) -> Selection {
    let stored_exclusions = names_of(&Lists::of(&stored.config, None).columns);
    let mut selection = Selection::default();

    for entry in &part.selection.exclude_columns {
        let ending = format!(".{}", entry.value.trim_end_matches('?')).to_lowercase();
        if stored_exclusions
            .iter()
            .any(|it| it.trim_end_matches('?').to_lowercase().ends_with(&ending))
        {
            continue;
        }

        selection.exclude_columns.push(entry.clone());
        if split_column(&entry.value).0.is_some_and(|table| !table.contains('.')) {
            selection.exclude_columns.push(Text::from(format!("*.{}", entry.value)));
        }
    }
    selection
}

/// Returns true if removing `entry` reveals none of `columns`, as long as `kept` stays in force.
pub(crate) fn is_redundant(
    entry: &Exclusion,
    kept: &[Exclusion],
    columns: &[CapturedColumn],
) -> bool {
    let mut revealed = entry.hidden_among(columns);
    for other in kept {
        if other.part == entry.part && other.key == entry.key && !other.only_masks() {
            revealed = &revealed - &other.hidden_among(columns);
        }
    }

    revealed.is_empty() && entry.key != EXCLUDED_FIELDS
}

/// Returns the pipeline as it is after these patches.
pub(crate) fn with_patches(pipeline: &Pipeline, patches: &ListPatches) -> Pipeline {
    let mut patched = pipeline.clone();
    let source = patched.source.iter_mut().map(|source| (false, source));
    let members = patched.members.iter_mut().map(|it| (it.kind == Kind::Stream, &mut it.stored));

    for (is_stream, stored) in source.chain(members) {
        let name = stored.name.clone();
        let part = if is_stream { PartName::Stream(name) } else { PartName::Connector(name) };
        for (key, list) in patches.get(&part).into_iter().flatten() {
            for settings in [&mut stored.config, &mut stored.shown] {
                settings.remove(key);
                settings.extend(list.clone().map(|list| (key.clone(), list)));
            }
        }
    }
    patched
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_entry_that_hides_nothing_by_itself_is_redundant() {
        let column = |table: &str, name: &str| CapturedColumn {
            tables: vec![table.to_owned()],
            name: name.to_owned(),
        };
        let columns = [column("s.a", "card"), column("s.a", "pin"), column("s.b", "card")];
        let removal = r#"{"column":"pin","remove":true}"#;

        for (key, entry, kept, expected) in [
            (EXCLUDED_COLUMNS, r"s\.a\.crad", r"s\.a\.card", true),
            (EXCLUDED_COLUMNS, r"s\.a\.pin", r"s\.a\.card", false),
            (EXCLUDED_COLUMNS, r".*\.a\.card", r"s\.a\.card", true),
            (EXCLUDED_COLUMNS, r".*\.card", r"s\.a\.card", false),
            (EXCLUDED_FIELDS, "card", "pin", false),
            (STREAM_MASKS, r#"{"column":"pni","remove":true}"#, removal, true),
            (STREAM_MASKS, removal, r#"{"column":"pin","keepLast":2}"#, false),
        ] {
            let [entry, kept] = [entry, kept].map(|entry| Exclusion {
                part: "shop".to_owned(),
                key: key.to_owned(),
                entry: entry.to_owned(),
            });
            assert_eq!(is_redundant(&entry, &[kept], &columns), expected, "{}", entry.entry);
        }
    }
}
