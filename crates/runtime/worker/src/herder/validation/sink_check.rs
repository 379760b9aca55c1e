//! Checks a sink's settings against the tables of the topics that it reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::encode::ValueModes;
use highwater_cdc::rules::{
    CATALOG_REPORT, DescribedTable, LOB_MODE, Lineage, Masks, OLD_VALUES_REPORT, OldValues,
    ReplacingWebhook, Review, Rules, SourceCatalog, Warning, catalog_with_omitted_lobs,
    omits_unchanged_lobs,
};
use highwater_connector::{Problem, Replay};
use tokio::time::timeout;

use crate::config::ownership;
use crate::herder::sources::SourceClient;
use crate::herder::state::{ConnectorRegistry, WorkerState};
use crate::plan::{Plan, SinkPipeline, SourcePipeline};
use crate::plugins::Properties;
use crate::task::Shared;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The setting that has a sink's rules.
pub(crate) const RULES_KEY: &str = "http.rules";

/// Checks a sink's rules against the tables of its sources.
pub(crate) struct SinkChecks {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    sources: Arc<SourceClient>,
}

impl SinkChecks {
    pub(crate) fn new(state: &WorkerState, sources: &Arc<SourceClient>) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            sources: Arc::clone(sources),
        }
    }

    /// Rejects new rules of a sink that keeps a copy, if they need old rows that are not logged.
    pub(crate) async fn check_copy(
        &self,
        sink: &SinkPipeline,
        wanted: &Properties,
        stored: Option<&Properties>,
    ) -> Result<(), Vec<Problem>> {
        let Some(given) = sink.connector.rules(&sink.config) else { return Ok(()) };
        let rules = Rules::from_json(&given.rules).unwrap_or_default();
        if !rules.filters_values()
            || stored
                .is_some_and(|stored| agree_on(&[RULES_KEY, "http.mode", "topics"], stored, wanted))
            || !matches!(sink.connector.replay(&sink.config), Replay::Reread { .. })
        {
            return Ok(());
        }

        let topics = self.topics_read(sink).await.unwrap_or_default();
        for (name, source) in self.sources_writing(&topics) {
            let problem = match self.sources.report_within(TIMEOUT, &name, CATALOG_REPORT).await {
                Some(catalog) => rules.copy_problem(&catalog),
                None => {
                    let tables = self.table_versions(&source).await;
                    tables.is_none_or(|tables| rules.tests_beyond_keys(&tables)).then(|| {
                        format!(
                            "needs old rows, but the database of connector {name} did not answer \
                             whether it logs them; retry when it is available"
                        )
                    })
                }
            };
            if let Some(what) = problem {
                return Err(vec![Problem::new(RULES_KEY, what)]);
            }
        }
        Ok(())
    }

    /// Rejects a webhook that replaces documents, if it would get partial rows of a table that the
    /// stored webhook does not send in that way.
    pub(crate) async fn check_whole_rows(
        &self,
        sink: &SinkPipeline,
        wanted: &Properties,
        stored: Option<&Properties>,
    ) -> Result<(), Vec<Problem>> {
        let Some(webhook) = ReplacingWebhook::of(|key| sink.config.text(key)) else {
            return Ok(());
        };

        let with_same_topics =
            stored.filter(|stored| agree_on(&["topics", "topics.regex"], stored, wanted));
        let earlier = with_same_topics.and_then(|stored| {
            ReplacingWebhook::of(|key| stored.get(key).map_or("", String::as_str))
        });
        if earlier.as_ref() == Some(&webhook) {
            return Ok(());
        }

        let what = match self.partial_rows(sink, &webhook, earlier.as_ref()).await {
            Ok(None) => return Ok(()),
            Ok(Some(what)) => what,
            Err(source) => format!(
                "needs whole rows, but the database of connector {source} did not answer whether \
                 it logs them; retry when it is available"
            ),
        };
        Err(vec![Problem::new(ReplacingWebhook::KEY, what)])
    }

    /// Describes the tables of which `webhook` can get partial rows, apart from those of `earlier`.
    /// The error is the name of a source that did not answer.
    pub(crate) async fn partial_rows(
        &self,
        sink: &SinkPipeline,
        webhook: &ReplacingWebhook,
        earlier: Option<&ReplacingWebhook>,
    ) -> Result<Option<String>, String> {
        let topics = self.topics_read(sink).await.unwrap_or_default();
        for (name, source) in self.sources_writing(&topics) {
            // An Oracle source can omit unchanged large objects, which its table versions show without a query.
            let lob_mode = source.config.text(LOB_MODE);
            let omits_by_choice =
                lob_mode == "reselect" && source.config.text("cdc.lob.unchanged.mode") == "omit";
            let catalog = if omits_by_choice || omits_unchanged_lobs(lob_mode) {
                self.table_versions(&source).await.as_deref().map(catalog_with_omitted_lobs)
            } else {
                self.sources.report_within(TIMEOUT, &name, CATALOG_REPORT).await
            };
            let catalog = catalog.ok_or(name)?;

            let mut source_topics: Vec<&str> = topics.iter().map(|topic| &**topic).collect();
            source_topics.retain(|topic| ownership::writes(&source.topics, topic));
            let mut partial = webhook.partial_tables(&catalog, &source_topics);
            if let Some(earlier) = earlier {
                partial.remove_stored(&earlier.partial_tables(&catalog, &source_topics));
            }
            if omits_by_choice && !partial.is_empty() {
                return Ok(Some(format!(
                    "replaces each document with a row, but its source omits unchanged large objects; \
                     first set cdc.lob.unchanged.mode=reselect in source {}",
                    source.name
                )));
            }
            if !partial.is_empty() {
                return Ok(partial.problem());
            }
        }
        Ok(None)
    }

    /// Returns the warnings about a sink's rules and masks (rule U5).
    pub(crate) async fn sink_warnings(&self, plan: &Plan) -> Vec<Warning> {
        self.review_rules(plan).await.warnings
    }

    /// Checks a sink's rules and masks. Other checks report a log that is unavailable.
    pub(crate) async fn review_rules(&self, plan: &Plan) -> Review {
        let Ok(review) = timeout(TIMEOUT, Box::pin(self.check_rules(plan))).await else {
            let mut review = Review::default();
            review.warnings.push(Warning::unanswered());
            return review;
        };
        review.unwrap_or_default()
    }

    async fn check_rules(&self, plan: &Plan) -> Option<Review> {
        let sink = plan.sink()?;
        let given = sink.connector.rules(&sink.config)?;
        // The sink has validated both lists, so only an empty one is rejected here.
        let rules = Rules::from_json(&given.rules).unwrap_or_default();
        let masks = Masks::from_json(&given.masks).unwrap_or_default();
        let topics = self.topics_read(sink).await?;
        let mut all_tables = Vec::new();
        let mut catalog = SourceCatalog::default();
        let mut warnings = Vec::new();
        let mut encoding_review = Review::default();
        for (name, source) in self.sources_writing(&topics) {
            let tables = self.table_versions(&source).await?;
            if rules.tests_columns() {
                let query_source = async {
                    let partial: Vec<OldValues> =
                        self.sources.source_report(&name, OLD_VALUES_REPORT).await?;
                    if rules.needs_catalog(&tables) {
                        let own: SourceCatalog =
                            self.sources.source_report(&name, CATALOG_REPORT).await?;
                        catalog.tables.extend(own.tables);
                    }
                    Some(rules.undecidable(&tables, &partial))
                };
                warnings.extend(query_source.await.unwrap_or_else(|| vec![Warning::unanswered()]));
            }

            if let Ok(Some(modes)) = ValueModes::read(&source.config, true) {
                encoding_review.add(Review::of_encodings(&rules, &tables, &modes));
            }
            all_tables.extend(tables);
        }

        let mut review = Review::of(&rules, &masks, &all_tables, &catalog);
        review.add(encoding_review);
        review.warnings.extend(warnings);
        let topics: Vec<_> = topics.iter().map(|topic| &**topic).collect();
        review.warnings.extend(rules.passing_tables(&all_tables, &topics));
        (!all_tables.is_empty()).then_some(review)
    }

    async fn table_versions(&self, source: &SourcePipeline) -> Option<Vec<DescribedTable>> {
        let mut lineage = Lineage::default();
        for description in self.sources.described_tables(source).await.ok()? {
            lineage.add(Arc::new(description));
        }
        Some(lineage.all())
    }

    async fn topics_read(&self, sink: &SinkPipeline) -> Option<Vec<Arc<str>>> {
        let partitions = sink.partitions(&self.shared.cluster.admin).await.ok()?;
        Some(partitions.into_iter().map(|partition| partition.topic).collect())
    }

    fn sources_writing(&self, topics: &[Arc<str>]) -> BTreeMap<String, Arc<SourcePipeline>> {
        let sources = topics.iter().filter_map(|topic| self.registry.source_writing(topic));
        sources.map(|source| (source.name.clone(), source)).collect()
    }
}

fn agree_on(keys: &[&str], stored: &Properties, wanted: &Properties) -> bool {
    keys.iter().all(|key| stored.get(*key) == wanted.get(*key))
}

/// Warns if new settings give a copy other rows or values than its receiver already has.
pub(crate) fn reselection_warning(stored: &Properties, wanted: &Properties) -> Option<String> {
    let mut keys = [RULES_KEY, "http.masks", "shape", "http.mode"].into_iter();
    let key = keys.find(|key| stored.get(*key) != wanted.get(*key))?;
    (wanted.get("http.mode")? == "copy").then(|| {
            format!(
                "the new {key} applies only to later records, so the receiver differs until its \
                 tables are read again; a pipeline file requests that, and so does highwater snapshot"
            )
        })
}

/// Returns the problem for which a strict validation rejects a sink's new rules.
pub(crate) fn rule_problem(review: &Review, stored: Option<&String>) -> Option<Problem> {
    let stored = stored.and_then(|json| Rules::from_json(&json.parse().ok()?).ok());
    review
        .rejection(&stored.unwrap_or_default())
        .map(|what| Problem::new(RULES_KEY, format!("is invalid: {what}")))
}
