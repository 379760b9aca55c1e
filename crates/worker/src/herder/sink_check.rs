//! Checks a sink's settings against the tables of the topics that it reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::encode::ValueModes;
use highwater_cdc::rules::{self, Lineage, Masks, OLD_VALUES_REPORT, OldValues, Rules, Warning};
use highwater_connector::{OwnRecord, Problem, Replay, SideTopics as _, TableDescription};
use tokio::time::timeout;

use super::{Herder, Refusal};
use crate::config::ownership;
use crate::plan::{Plan, SourcePipeline};

const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(15);

impl Herder {
    /// Returns the warnings that are errors for a sink that keeps a copy: without the old row, it cannot
    /// complete a row that enters its rules.
    pub(crate) fn copy_problems(plan: &Plan, warnings: &[Warning]) -> Vec<Problem> {
        let keeps_copy = || {
            plan.sink().is_some_and(|sink| {
                matches!(sink.connector.replay(&sink.config), Replay::Reread { .. })
            })
        };
        let fixes: BTreeSet<&str> = warnings.iter().filter_map(|it| it.sql.as_deref()).collect();
        if fixes.is_empty() || !keeps_copy() {
            return Vec::new();
        }
        let what = format!(
            "tests columns whose old values the source does not log, which a copy needs; run in the \
         source database: {}",
            Vec::from_iter(fixes).join(" ")
        );
        vec![Problem::new("http.rules", what)]
    }

    /// Returns the warnings about a sink's rules and masks (rule U5). Other checks report a log or a
    /// source that is unavailable.
    pub(crate) async fn sink_warnings(&self, plan: &Plan) -> Vec<Warning> {
        timeout(TIMEOUT, Box::pin(self.check_rules(plan))).await.ok().flatten().unwrap_or_default()
    }

    async fn check_rules(&self, plan: &Plan) -> Option<Vec<Warning>> {
        let sink = plan.sink()?;
        let given = sink.connector.rules(&sink.config)?;
        // The sink has validated both lists, so only an empty one is rejected here.
        let rules = Rules::from_json(&given.rules).unwrap_or_default();
        let masks = Masks::from_json(&given.masks).unwrap_or_default();
        let mut sources = BTreeMap::new();
        for partition in sink.partitions(&self.shared.cluster.admin).await.ok()? {
            sources.extend(
                self.source_writing(&partition.topic).map(|source| (source.name.clone(), source)),
            );
        }
        let (mut all_tables, mut warnings) = (Vec::new(), Vec::new());
        for (name, source) in sources {
            let mut lineage = Lineage::default();
            for description in self.described_tables(&source).await.ok()? {
                lineage.add(Arc::new(description));
            }
            let tables = lineage.all();
            if rules.tests_columns()
                && let Ok(Ok(report)) =
                    timeout(SOURCE_TIMEOUT, self.report(&name, OLD_VALUES_REPORT)).await
                && let Ok(partial) = serde_json::from_value::<Vec<OldValues>>(report)
            {
                warnings.extend(rules.undecidable(&tables, &partial));
            }
            if let Ok(Some(modes)) = ValueModes::read(&source.config, true) {
                warnings.extend(rules.encoded_columns(&tables, &modes));
            }
            all_tables.extend(tables);
        }
        warnings.extend(rules::warnings(&rules, &masks, &all_tables));
        (!all_tables.is_empty()).then_some(warnings)
    }

    /// Reads a source's table descriptions in the order of their topic, which shows the renames.
    pub(super) async fn described_tables(
        &self,
        source: &SourcePipeline,
    ) -> Result<Vec<TableDescription>, Refusal> {
        let mut tables = Vec::new();
        let mut add = |record: OwnRecord| {
            tables.extend(
                record
                    .value
                    .and_then(|value| serde_json::from_slice::<TableDescription>(&value).ok()),
            );
        };
        if let Some(topic) = &source.topics.schema {
            self.shared.cluster.read(topic, &mut add).await.map_err(Refusal::Source)?;
        }
        Ok(tables)
    }

    /// Returns the pipeline of the source connector that writes a topic.
    pub(crate) fn source_writing(&self, topic: &str) -> Option<Arc<SourcePipeline>> {
        let mut plans = self.names().into_iter().filter_map(|name| self.plan(&name).ok());
        let plan = plans.find(|plan| {
            plan.topics.as_ref().is_some_and(|topics| ownership::writes(topics, topic))
        })?;
        plan.tasks.first()?.source().cloned()
    }
}
