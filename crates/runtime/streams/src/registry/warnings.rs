//! Checks a stream's masks and rules against its tables and its source (rule U5 in
//! `internals/invariants.md`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::rules::events::WhenProblem;
use highwater_cdc::rules::{LateColumns, OldValues, Review, RowVersions, SourceCatalog, Warning};
use highwater_cdc::source::CodedWarning;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::store::Creation;
use crate::config::StreamsConfig;
use crate::resource::Resource;
use crate::source::refreshed::Refreshed;
use crate::source::schema_cache::SchemaCache;

/// The time for which a source's answer is reused, so that status requests cannot load its database.
const CACHE_TIME: Duration = Duration::from_secs(2);
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The age at which the warnings in the status overview are checked again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// The same age for a stream that has a warning, so that the warning ends soon after its cause.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Default)]
struct LatestCheck {
    started: Option<Instant>,
    /// The result of [`described_until`] when the check started.
    described_until: Option<i64>,
    warnings: Vec<CodedWarning>,
}

/// The problems of a stream's shape.
#[derive(Default)]
struct ShapeWarnings {
    general: Vec<String>,
    /// The warning about each filtered table whose old rows the source does not log.
    unlogged: Vec<String>,
}

/// A source's latest answer to one question, with its time.
#[derive(Default)]
struct SourceAnswer<T>(Mutex<Option<(Instant, Option<T>)>>);

impl<T: Clone> SourceAnswer<T> {
    /// Awaits `question` unless the answer is recent. Returns `None` if the source did not answer.
    async fn get(&self, question: impl Future<Output = Option<T>>) -> Option<T> {
        let mut last = self.0.lock().await;
        if last.as_ref().is_none_or(|(received, _)| received.elapsed() >= CACHE_TIME) {
            let answer = timeout(SOURCE_TIMEOUT, question).await.ok().flatten();
            *last = Some((Instant::now(), answer));
        }
        last.as_ref()?.1.clone()
    }
}

/// The checker of one stream's rules and masks.
#[derive(Default)]
pub(crate) struct Checker {
    old_values: SourceAnswer<Vec<OldValues>>,
    catalog: SourceAnswer<SourceCatalog>,
    row_versions: Refreshed<Arc<RowVersions>>,
    latest: parking_lot::Mutex<LatestCheck>,
}

impl Checker {
    /// Returns the latest check's warnings.
    pub(crate) fn latest(&self) -> Vec<CodedWarning> {
        self.latest.lock().warnings.clone()
    }

    /// Returns true if the latest check is old, or a table has changed since.
    pub(crate) async fn is_stale(&self, resource: &Resource, schemas: &SchemaCache) -> bool {
        let described_until = described_until(resource, schemas).await;
        let latest = self.latest.lock();
        let interval = if latest.warnings.is_empty() { REFRESH_INTERVAL } else { RECHECK_INTERVAL };
        latest.started.is_none_or(|started| started.elapsed() >= interval)
            || latest.described_until != described_until
    }

    /// Returns all warnings about a stream, and remembers them for [`Self::latest`].
    pub(crate) async fn warnings(
        &self,
        resource: &Resource,
        creation: Option<&Creation>,
        schemas: &SchemaCache,
        config: &StreamsConfig,
    ) -> Vec<Warning> {
        let started = Some(Instant::now());
        let described_until = described_until(resource, schemas).await;
        let mut found = self.review(resource, schemas, config).await.warnings;
        if let Some(creation) = creation.filter(|_| resource.rules.filters_values())
            && let Ok(Some(tables)) = schemas.tables_of(&resource.source()).await
        {
            // A late column got its name after its table was first described, so older rows lack it.
            let late = LateColumns::of(&tables);
            // Only a trail can show that a rule of unknown age has met no earlier rows.
            let assumed = (!resource.reads_trail()).then(BTreeSet::new);
            let known = creation.late_columns.as_ref().or(assumed.as_ref());
            let suspects = late.suspects(&resource.rules, known);
            if !suspects.is_empty() {
                let trail = self.row_versions(resource, config).await;
                found.extend(suspects.iter().filter_map(|it| it.warning(trail.as_deref())));
            }
        }

        found.extend(self.when_warnings(resource, schemas, config).await);
        let mut unlogged = Vec::new();
        if resource.shape.has_filters() {
            let question = async { (config.old_values_of)(resource.source().topic).await };
            unlogged = self.old_values.get(question).await.unwrap_or_default();
        }

        let of_shape = shape_warnings(resource, schemas, &unlogged).await.unwrap_or_default();
        for what in of_shape.unlogged {
            found.push(Warning::new(Warning::UNDECIDABLE, what));
        }
        for what in of_shape.general {
            found.push(Warning::new(Warning::UNMATCHED, what));
        }

        let coded =
            found.iter().map(|it| CodedWarning::general(it.code, it.what.clone())).collect();
        *self.latest.lock() = LatestCheck { started, described_until, warnings: coded };
        found
    }

    /// Checks `when` against the table descriptions, and against the old values that the source logs.
    async fn when_warnings(
        &self,
        resource: &Resource,
        schemas: &SchemaCache,
        config: &StreamsConfig,
    ) -> Vec<Warning> {
        if resource.when.is_empty() {
            return Vec::new();
        }
        let source = resource.source();
        let Ok(Some(tables)) = schemas.tables_of(&source).await else { return Vec::new() };

        let mut partial = Some(Vec::new());
        if resource.when.needs_old_values() {
            let question = async { (config.old_values_of)(source.topic.clone()).await };
            partial = self.old_values.get(question).await;
        }

        let mut warnings = Vec::from_iter(partial.is_none().then(Warning::unanswered));
        let lacks_old_rows = |table: &str| partial.iter().flatten().any(|it| it.table == table);
        for finding in resource.when.findings(&tables, &lacks_old_rows) {
            let code = match finding.problem {
                WhenProblem::NoOldValues(_) => Warning::UNDECIDABLE,
                WhenProblem::UnknownTable | WhenProblem::UnknownColumn => Warning::UNMATCHED,
            };
            warnings.push(Warning::new(code, finding.what));
        }
        warnings
    }

    /// Returns the table versions of the rows in the trail. This searches the stream's topic, so only
    /// streams whose rules test a late column should call it.
    pub(crate) async fn row_versions(
        &self,
        resource: &Resource,
        config: &StreamsConfig,
    ) -> Option<Arc<RowVersions>> {
        let baselines = config.baselines.clone().filter(|_| resource.reads_trail())?;
        let topic = resource.source().topic;
        self.row_versions
            .get(async move { baselines.row_versions(&topic).await.map(Arc::new) })
            .await
    }

    /// Checks the rules and masks against the table descriptions, and asks the source if necessary.
    pub(crate) async fn review(
        &self,
        resource: &Resource,
        schemas: &SchemaCache,
        config: &StreamsConfig,
    ) -> Review {
        let Resource { rules, masks, .. } = resource;
        if masks.is_empty() && rules.is_empty() {
            return Review::default();
        }

        let source = resource.source();
        let tables = match schemas.tables_of(&source).await {
            Ok(Some(tables)) => tables,
            Ok(None) => return Review::default(),
            Err(error) => {
                let what = format!("the masks and rules could not be checked: {error}");
                let mut review = Review::default();
                review.warnings.push(Warning::new(Warning::UNMATCHED, what));
                return review;
            }
        };
        // The tables whose old rows the source does not log, or `None` if the source did not answer.
        let partial = match rules.tests_columns() {
            true => {
                self.old_values
                    .get(async { (config.old_values_of)(source.topic.clone()).await })
                    .await
            }
            false => Some(Vec::new()),
        };
        let catalog = match &config.baselines {
            Some(sources) if partial.is_some() && rules.needs_catalog(&tables) => {
                self.catalog.get(sources.catalog(&source.topic)).await
            }
            _ => Some(SourceCatalog::default()),
        };
        let is_answered = partial.is_some() && catalog.is_some();
        let mut review = Review::of(rules, masks, &tables, &catalog.unwrap_or_default());
        if let Some(modes) = (config.modes_of)(&source.topic) {
            review.add(Review::of_encodings(rules, &tables, &modes));
        }
        if resource.reads_trail() {
            review.warnings.extend(masks.generated_keys(&tables));
        }

        review.warnings.extend(rules.passing_tables(&tables, &[&source.topic]));
        review.warnings.extend(rules.undecidable(&tables, &partial.unwrap_or_default()));
        review.warnings.extend((!is_answered).then(Warning::unanswered));
        review
    }
}

/// Returns the end of the schema topic, for a stream whose warnings depend on its trail's tables.
async fn described_until(resource: &Resource, schemas: &SchemaCache) -> Option<i64> {
    let Resource { rules, when, masks, shape, .. } = resource;
    let is_plain = rules.is_empty() && when.is_empty() && masks.is_empty() && shape.is_empty();
    if is_plain || !resource.reads_trail() {
        return None;
    }
    schemas.end_offset(&resource.source().topic).await
}

async fn shape_warnings(
    resource: &Resource,
    schemas: &SchemaCache,
    unlogged: &[OldValues],
) -> Option<ShapeWarnings> {
    let shape = resource.trial_shape().ok().filter(|shape| !shape.is_empty())?;
    let topic = schemas.of_server(&resource.source().topic).await.ok()?;
    topic.read_new_records().await.ok()?;

    Some(topic.with_lineage(|lineage| ShapeWarnings {
        general: shape.warnings(lineage, &resource.rules, &resource.masks),
        unlogged: shape.unlogged_tables(lineage, &resource.rules, unlogged),
    }))
}
