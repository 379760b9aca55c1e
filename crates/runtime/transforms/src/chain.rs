//! A connector's chain of transforms.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_config::Problem;
use highwater_connect_data::DataError;

use crate::catalog::new_transform;
use crate::effect::{Hiding, Observer, Profile, Shape, table_topics};
use crate::options::{Problems, wrong};
use crate::predicate::Predicate;
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::stray_keys::stray_keys;
use crate::transform::{Applied, Transform};

pub(crate) const TRANSFORMS: &str = "transforms";
pub(crate) const PREDICATES: &str = "predicates";

/// The failure of a transform on a record.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("transform {transform} failed: {error}")]
pub struct TransformError {
    /// The transform's name in the configuration.
    pub transform: String,
    /// The transform's class, as written in the configuration.
    pub class: String,
    /// The underlying error.
    pub error: DataError,
}

impl TransformError {
    /// Returns the stable error code.
    pub const fn code(&self) -> &'static str {
        "TRANSFORM_FAILED"
    }
}

/// One transform of a chain, with its condition and the checks of its effect.
#[derive(Debug)]
struct Link {
    name: String,
    class: String,
    transform: Box<dyn Transform>,
    condition: Option<Condition>,
    profile: Profile,
    hiding: Option<Hiding>,
    observer: Observer,
    /// The reason why the transform cannot work with the connector's converters.
    mismatch: Option<String>,
}

impl Link {
    fn apply(&self, record: Record) -> Applied {
        if !self.applies_to(&record) {
            self.observer.exclude(&record);
            return Ok(Some(record));
        }

        let before = self.observer.receive(&record);
        self.note_dropped_table(&record);
        let applied = match &self.hiding {
            Some(hiding) => {
                self.check_hiding(hiding, &record)?;
                hiding.apply(&*self.transform, record)?
            }
            None => self.transform.apply(record)?,
        };
        if let Some(before) = before {
            self.observer.compare(&before, applied.as_ref());
        }
        Ok(applied)
    }

    fn applies_to(&self, record: &Record) -> bool {
        let Some(condition) = &self.condition else { return true };
        // In a trail, all tables share one topic. A mask whose predicate names one table's topic
        // must still apply there, or that table's values would leak.
        condition.holds(record)
            || self.hiding.is_some() && !condition.negate && condition.table(record).is_some()
    }

    /// Remembers, for a warning, that a negated `Filter` dropped a record of the table that it was
    /// meant to keep.
    ///
    /// This happens when the predicate expects one topic per table, but all tables share one topic.
    fn note_dropped_table(&self, record: &Record) {
        if let Some(condition) = self.condition.as_ref().filter(|it| it.negate)
            && self.profile.kind == "Filter"
            && self.observer.dropped_table.get().is_none()
            && let Some(table) = condition.table(record)
        {
            self.observer.dropped_table.get_or_init(|| table);
        }
    }

    fn check_hiding(&self, hiding: &Hiding, record: &Record) -> Result<(), DataError> {
        let what = if let Some(field) = hiding.copied_field(record) {
            format!(
                "cannot hide {field}: an earlier transform has renamed or copied the row; list this \
                 transform before that one"
            )
        } else if let Some(field) = hiding.missed_field(record) {
            format!(
                "cannot hide {field}: a record has that field only below the top level, in unparsed text or in \
                 another spelling; list the exact name of a top-level field, or of a column of a change event, \
                 or limit the transform to its topics with a predicate"
            )
        } else {
            return Ok(());
        };
        self.observer.leak.get_or_init(|| what.clone());
        Err(DataError::unfit(what))
    }

    fn warnings(&self) -> Vec<String> {
        if let Some(mismatch) = &self.mismatch {
            return vec![format!("{} {mismatch}", self.type_key())];
        }

        let mut warnings = self.observer.warnings();
        // Warn only if the predicate is expected to match. Tombstones, and records that are marked
        // for dropping, may rightly be rare.
        let should_match = |condition: &&Condition| match condition.predicate {
            Predicate::TopicNameMatches(_) => true,
            Predicate::HasHeaderKey(_) => self.profile.kind != "Filter",
            Predicate::RecordIsTombstone => self.hiding.is_some(),
        };
        if let Some(Condition { name, .. }) = self.condition.as_ref().filter(should_match)
            && self.observer.is_always_excluded()
        {
            warnings
                .push(format!("has not run so far: predicate {name} has excluded every record"));
        }

        if let Some(table) = self.observer.dropped_table.get() {
            warnings.push(format!(
                "also drops the records of {table}, because its predicate is compared with the trail's name; \
                 select tables in the source, or set topic.routing=table there"
            ));
        }
        let subject = format!("transform {} ({})", self.name, self.profile.kind);
        warnings.into_iter().map(|warning| format!("{subject} {warning}")).collect()
    }

    fn type_key(&self) -> String {
        format!("{TRANSFORMS}.{}.type", self.name)
    }
}

/// The condition under which a transform is applied.
#[derive(Clone, Debug)]
struct Condition {
    name: String,
    predicate: Predicate,
    negate: bool,
}

impl Condition {
    /// For a record from a topic that all tables share, returns the per-table topic name that the
    /// predicate would have matched, if any.
    fn table(&self, record: &Record) -> Option<String> {
        if !matches!(self.predicate, Predicate::TopicNameMatches(_)) {
            return None;
        }
        // Comparing with `negate` undoes the negation that `holds` applies.
        let matches = |topic: &String| self.holds(&Record::new(topic.as_str())) != self.negate;
        table_topics(record).into_iter().find(matches)
    }

    fn holds(&self, record: &Record) -> bool {
        self.predicate.holds(record) != self.negate
    }
}

/// The transforms of a connector, in the order in which they are applied.
#[derive(Debug, Default)]
pub struct Chain {
    links: Vec<Link>,
    /// The predicates that no transform refers to.
    unused: Vec<String>,
}

impl Chain {
    /// Builds the chain from the `transforms` and `predicates` keys of a connector's configuration.
    ///
    /// # Errors
    /// Returns every problem found, each with its configuration key.
    pub fn new(config: &BTreeMap<String, String>) -> Result<Self, Vec<Problem>> {
        let (predicates, mut problems) = predicates(config);
        let mut links = Vec::new();
        let (names, new_problems) = names(config, TRANSFORMS);
        problems.extend(new_problems);
        for name in &names {
            match link(config, name, &predicates) {
                Ok(link) => links.push(link),
                Err(new_problems) => problems.extend(new_problems),
            }
        }

        problems.extend(stray_keys(config));
        if !problems.is_empty() {
            return Err(problems);
        }

        // Tell each observer which fields the whole chain hides.
        let hidden: Vec<_> =
            links.iter().map(|it| (it.profile.part, it.profile.hidden.clone())).collect();
        for link in &mut links {
            hidden.iter().for_each(|(part, names)| link.observer.hidden_by_chain(*part, names));
        }

        // Tell each transform that hides fields where the earlier ones have copied rows.
        let mut rest = links.as_mut_slice();
        while let [earlier, later @ ..] = rest {
            let hidings = later.iter_mut().filter_map(|link| link.hiding.as_mut());
            hidings.for_each(|hiding| hiding.note_row_copies(&earlier.profile));
            rest = later;
        }

        let conditions = || links.iter().filter_map(|link| link.condition.as_ref());
        let unused = predicates.into_keys().filter(|name| conditions().all(|it| it.name != *name));
        Ok(Self { unused: unused.collect(), links })
    }

    /// Tells the chain what kind of keys and values the sink's converters produce, such as plain
    /// strings. [`Self::mismatches`] then reports transforms that cannot handle them.
    pub fn expect_shapes(&mut self, mut key: Shape, mut value: Shape) {
        for Link { profile, mismatch, .. } in &mut self.links {
            *mismatch = profile.mismatch(if profile.part == RecordPart::Key { key } else { value });
            (key, value) =
                (profile.reshape(RecordPart::Key, key), profile.reshape(RecordPart::Value, value));
        }
    }

    /// Returns a problem for each transform that cannot handle the kind of keys or values that the
    /// sink's converters produce, as declared with `expect_shapes`.
    pub fn mismatches(&self) -> Vec<Problem> {
        let problem = |link: &Link| Some(Problem::new(&link.type_key(), link.mismatch.clone()?));
        self.links.iter().filter_map(problem).collect()
    }

    /// Returns the transforms that have rejected a record because they could not hide a field.
    pub fn leaks(&self) -> Vec<Problem> {
        let problem = |link: &Link| {
            let message = format!("is {}, which {}", link.profile.kind, link.observer.leak.get()?);
            Some(Problem::new(&link.type_key(), message))
        };
        self.links.iter().filter_map(problem).collect()
    }

    /// Returns a warning for each transform, field or predicate that cannot have an effect, or has
    /// had none on the records so far (rule U5).
    pub fn warnings(&self) -> Vec<String> {
        let unused = self.unused.iter().map(|name| format!("no transform uses predicate {name}"));
        self.links.iter().flat_map(Link::warnings).chain(unused).collect()
    }

    /// Returns true if the chain has no transforms and leaves records unchanged.
    pub fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// Returns the name of the first transform that may drop records or change their topic or
    /// partition. Such transforms are not allowed when all tables share one topic (rule R2).
    pub fn rerouting(&self) -> Option<&str> {
        self.links.iter().find(|link| link.transform.reroutes()).map(|link| link.name.as_str())
    }

    /// Returns the name of the first transform that masks or removes fields.
    pub fn hiding(&self) -> Option<&str> {
        self.links.iter().find(|link| link.hiding.is_some()).map(|link| link.name.as_str())
    }

    /// Returns true if a transform masks or removes fields of a record's value.
    pub fn hides_fields(&self) -> bool {
        self.links.iter().any(|link| link.profile.hides_fields())
    }

    /// Returns true if a change event still names its table in `source` after the transforms.
    pub fn keeps_envelopes(&self) -> bool {
        self.links.iter().all(|link| link.profile.keeps_envelope())
    }

    /// Returns true if the transforms can mask, remove or drop data of a record's key.
    pub fn may_withhold_key(&self) -> bool {
        self.links.iter().any(|link| link.profile.may_withhold(RecordPart::Key))
    }

    /// Returns true if the transforms can mask, remove or drop data of a record's value.
    pub fn may_withhold_value(&self) -> bool {
        self.links.iter().any(|link| link.profile.may_withhold(RecordPart::Value))
    }

    /// Returns the topic that the records of `topic` get, as far as its name decides that.
    pub fn route(&self, topic: &str) -> Arc<str> {
        // This bypasses the links' observers, whose warnings are about real records.
        self.links.iter().filter(|link| link.transform.reroutes()).fold(
            topic.into(),
            |topic, link| {
                let record = Some(Record::new(&*topic)).filter(|record| link.applies_to(record));
                let routed = record.and_then(|record| link.transform.apply(record).ok()?);
                routed.map_or(topic, |routed| routed.topic)
            },
        )
    }

    /// Applies the transforms to a record. Returns `None` if the record is dropped.
    ///
    /// # Errors
    /// Fails if a transform fails on the record.
    pub fn apply(&self, record: Record) -> Result<Option<Record>, TransformError> {
        let mut record = record;
        for link in &self.links {
            let applied = link.apply(record).map_err(|error| TransformError {
                transform: link.name.clone(),
                class: link.class.clone(),
                error,
            })?;
            match applied {
                Some(next) => record = next,
                None => return Ok(None),
            }
        }
        Ok(Some(record))
    }
}

/// Maximum number of transforms, and of predicates, per connector. Each may hold a compiled regular
/// expression.
const MAX_CHAIN_ENTRIES: usize = 100;

/// Parses the comma-separated transform or predicate names in the setting `key`. Also returns any
/// problems, such as a repeated name.
pub(crate) fn names(config: &BTreeMap<String, String>, key: &str) -> (Vec<String>, Problems) {
    let listed = config.get(key).map(String::as_str).unwrap_or_default();
    let mut names: Vec<String> = Vec::new();
    let mut problems = Vec::new();
    for name in listed.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        if names.iter().any(|before| before == name) {
            problems.extend(wrong(key, format!("lists {name:?} twice")));
        } else if names.len() == MAX_CHAIN_ENTRIES {
            problems.extend(wrong(key, format!("has more than {MAX_CHAIN_ENTRIES} entries")));
            break;
        } else {
            names.push(name.to_owned());
        }
    }
    (names, problems)
}

/// Returns the options whose keys start with `prefix`, with the prefix removed.
fn options(config: &BTreeMap<String, String>, prefix: &str) -> BTreeMap<String, String> {
    config
        .range(prefix.to_owned()..)
        .map_while(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())))
        .collect()
}

fn prefixed(prefix: &str, problems: Problems) -> Problems {
    let rename = |problem: Problem| Problem { key: format!("{prefix}{}", problem.key), ..problem };
    problems.into_iter().map(rename).collect()
}

fn class<'a>(options: &'a BTreeMap<String, String>, prefix: &str) -> Result<&'a str, Problems> {
    let class = options.get("type").map(|class| class.trim()).filter(|class| !class.is_empty());
    class.ok_or_else(|| wrong(&format!("{prefix}type"), "is required and has no default"))
}

fn predicates(config: &BTreeMap<String, String>) -> (BTreeMap<String, Predicate>, Problems) {
    let (names, mut problems) = names(config, PREDICATES);
    let mut predicates = BTreeMap::new();
    for name in names {
        let prefix = format!("{PREDICATES}.{name}.");
        let options = options(config, &prefix);
        let predicate_result = class(&options, &prefix).and_then(|class| {
            Predicate::new(class, &options).map_err(|problems| prefixed(&prefix, problems))
        });
        match predicate_result {
            Ok(predicate) => drop(predicates.insert(name, predicate)),
            Err(new_problems) => problems.extend(new_problems),
        }
    }
    (predicates, problems)
}

fn link(
    config: &BTreeMap<String, String>,
    name: &str,
    predicates: &BTreeMap<String, Predicate>,
) -> Result<Link, Problems> {
    let prefix = format!("{TRANSFORMS}.{name}.");
    let options = options(config, &prefix);
    let class = class(&options, &prefix)?;
    let transform =
        new_transform(class, &options).map_err(|problems| prefixed(&prefix, problems))?;
    let negate = match options.get("negate").map(|text| text.trim().to_ascii_lowercase()).as_deref()
    {
        None | Some("false") => false,
        Some("true") => true,
        Some(_) => return Err(wrong(&format!("{prefix}negate"), "must be true or false")),
    };
    let condition = match options.get("predicate").map(String::as_str) {
        None | Some("") if negate => {
            return Err(wrong(&format!("{prefix}negate"), "has no effect without predicate"));
        }
        None | Some("") => None,
        Some(named) => {
            let predicate = predicates.get(named).cloned().ok_or_else(|| {
                wrong(
                    &format!("{prefix}predicate"),
                    format!("refers to {named:?}, which is not listed in {PREDICATES}"),
                )
            })?;
            Some(Condition { name: named.to_owned(), predicate, negate })
        }
    };
    let profile = Profile::new(class, &options)
        .ok_or_else(|| wrong(&format!("{prefix}type"), "is not a known transform"))?;
    Ok(Link {
        name: name.to_owned(),
        class: class.to_owned(),
        transform,
        condition,
        hiding: Hiding::new(&profile),
        observer: Observer::new(&profile),
        profile,
        mismatch: None,
    })
}

#[cfg(test)]
mod tests {
    use highwater_connect_data::{SchemaAndValue, Value};

    use super::*;

    const PACKAGE: &str = "org.apache.kafka.connect.transforms.";

    fn config(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let full = |value: &str| value.replace('@', PACKAGE);
        pairs.iter().map(|(key, value)| ((*key).to_owned(), full(value))).collect()
    }

    fn tombstones(negate: &str) -> Chain {
        let pairs = [
            ("transforms", "drop, name"),
            ("transforms.drop.type", "@Filter"),
            ("transforms.drop.predicate", "empty"),
            ("transforms.drop.negate", negate),
            ("transforms.name.type", "@InsertHeader"),
            ("transforms.name.header", "seen"),
            ("transforms.name.value.literal", "true"),
            ("predicates", "empty"),
            ("predicates.empty.type", "@predicates.RecordIsTombstone"),
        ];
        Chain::new(&config(&pairs)).unwrap()
    }

    #[test]
    fn transform_follows_its_predicate_and_negation() {
        let empty = Record::new("a");
        let full = Record { value: SchemaAndValue::schemaless(Value::Int64(1)), ..empty.clone() };
        assert_eq!(tombstones("false").apply(empty.clone()), Ok(None));
        let passed = tombstones("false").apply(full.clone()).unwrap().unwrap();
        assert_eq!((passed.value, passed.headers.len()), (full.value.clone(), 1));
        assert_eq!(tombstones("true").apply(full), Ok(None));
        assert!(tombstones("true").apply(empty).unwrap().is_some());
        assert_eq!(tombstones("true").rerouting(), Some("drop"));
    }

    #[test]
    fn problems_name_the_configuration_key() {
        for (pairs, key) in [
            (&[("transforms", "a")][..], "transforms.a.type"),
            (&[("transforms", "a,a")], "transforms"),
            (&[("transforms", "a"), ("transforms.a.type", "@Nothing")], "transforms.a.type"),
            (&[("transforms", "a"), ("transforms.a.type", "@Cast")], "transforms.a.type"),
            (&[("transforms", "a"), ("transforms.a.type", "@Filter$Key")], "transforms.a.type"),
            (&[("transforms", "a"), ("transforms.a.type", "@Cast$Value")], "transforms.a.spec"),
            (
                &[
                    ("transforms", "a"),
                    ("transforms.a.type", "@Filter"),
                    ("transforms.a.predicate", "p"),
                ],
                "transforms.a.predicate",
            ),
            (
                &[
                    ("transforms", "a"),
                    ("transforms.a.type", "@Filter"),
                    ("transforms.a.negate", "2"),
                ],
                "transforms.a.negate",
            ),
            (&[("predicates", "p")], "predicates.p.type"),
            (
                &[
                    ("predicates", "p"),
                    ("predicates.p.type", "TopicNameMatches"),
                    ("predicates.p.pattern", "("),
                ],
                "predicates.p.pattern",
            ),
        ] {
            // There may be other problems with `a` besides the expected one.
            let problems = Chain::new(&config(pairs)).unwrap_err();
            assert!(problems.iter().any(|problem| problem.key == key), "{key}: {problems:?}");
        }
        assert!(Chain::new(&BTreeMap::new()).unwrap().is_empty());
    }

    #[test]
    fn masks_and_selections_withhold_their_part() {
        for (class, option, text, expected) in [
            ("@MaskField$Key", "fields", "a", [true, false]),
            ("@ReplaceField$Value", "exclude", "a", [false, true]),
            ("@ReplaceField$Value", "include", "a", [false, true]),
            ("@ReplaceField$Value", "renames", "a:b", [false, false]),
            ("@ExtractField$Value", "field", "a", [false, true]),
            ("@ValueToKey", "fields", "a", [true, false]),
        ] {
            let option = format!("transforms.a.{option}");
            let pairs = [("transforms", "a"), ("transforms.a.type", class), (&option, text)];
            let chain = Chain::new(&config(&pairs)).unwrap();
            assert_eq!(
                [chain.may_withhold_key(), chain.may_withhold_value()],
                expected,
                "{option}"
            );
        }
    }

    #[test]
    fn only_a_reshaped_value_loses_its_envelope() {
        for (class, option, text, is_kept) in [
            ("@ExtractField$Key", "field", "id", true),
            ("@ExtractField$Value", "field", "after", false),
            ("@ReplaceField$Value", "exclude", "card", true),
            ("@ReplaceField$Value", "exclude", "source", false),
            ("@Flatten$Value", "delimiter", "_", false),
        ] {
            let option = format!("transforms.a.{option}");
            let pairs = [("transforms", "a"), ("transforms.a.type", class), (&option, text)];
            assert_eq!(Chain::new(&config(&pairs)).unwrap().keeps_envelopes(), is_kept, "{text}");
        }
    }

    #[test]
    fn extracting_a_column_hides_the_others() {
        for (field, hides) in [("after", false), ("id", true)] {
            let pairs = [
                ("transforms", "a"),
                ("transforms.a.type", "@ExtractField$Value"),
                ("transforms.a.field", field),
            ];
            assert_eq!(Chain::new(&config(&pairs)).unwrap().hides_fields(), hides, "{field}");
        }
    }

    #[test]
    fn overlong_list_is_rejected_early() {
        let many: Vec<String> = (0..200_000).map(|number| number.to_string()).collect();
        let problems = Chain::new(&config(&[("predicates", &many.join(","))])).unwrap_err();
        let last = problems.iter().rfind(|problem| problem.key == "predicates").unwrap();
        assert!(last.message.contains("more than 100"), "{}", last.message);
        assert!(problems.len() < 1_000, "{}", problems.len());
    }

    #[test]
    fn a_failure_names_the_transform() {
        let pairs = [
            ("transforms", "key"),
            ("transforms.key.type", "@ValueToKey"),
            ("transforms.key.fields", "id"),
        ];
        let failed = Chain::new(&config(&pairs)).unwrap().apply(Record::new("a")).unwrap_err();
        assert_eq!((failed.transform.as_str(), failed.code()), ("key", "TRANSFORM_FAILED"));
    }
}
