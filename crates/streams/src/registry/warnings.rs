//! Checks a stream's masks and rules against its tables and its source (rule U5 in
//! `docs/reference/invariants.md`).

use std::time::Duration;

use highwater_cdc::rules::{self, OldValues, Warning};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::config::{OldValuesOf, StreamsConfig};
use crate::resource::Resource;
use crate::source::schema_cache::SchemaCache;

/// The time for which a source's answer is reused, so that status requests cannot load its database.
const CACHE_TIME: Duration = Duration::from_secs(2);
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The age at which the warnings in the status overview are checked again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
struct LatestCheck {
    started: Option<Instant>,
    warnings: Vec<String>,
}

struct SourceAnswer {
    received: Instant,
    /// `None` if the source did not answer.
    tables: Option<Vec<OldValues>>,
}

/// The checker of one stream's rules and masks.
#[derive(Default)]
pub(crate) struct Checker {
    source: Mutex<Option<SourceAnswer>>,
    latest: parking_lot::Mutex<LatestCheck>,
}

impl Checker {
    /// Returns the texts of the latest check's warnings.
    pub(crate) fn latest(&self) -> Vec<String> {
        self.latest.lock().warnings.clone()
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.latest.lock().started.is_none_or(|started| started.elapsed() >= REFRESH_INTERVAL)
    }

    pub(crate) async fn warnings(
        &self,
        resource: &Resource,
        schemas: &SchemaCache,
        config: &StreamsConfig,
    ) -> Vec<Warning> {
        let started = Some(Instant::now());
        let found = self.check(resource, schemas, config).await;
        let warnings = found.iter().map(|warning| warning.what.clone()).collect();
        *self.latest.lock() = LatestCheck { started, warnings };
        found
    }

    async fn check(
        &self,
        resource: &Resource,
        schemas: &SchemaCache,
        config: &StreamsConfig,
    ) -> Vec<Warning> {
        let Resource { rules, masks, .. } = resource;
        if masks.is_empty() && rules.is_empty() {
            return Vec::new();
        }
        let source = resource.source();
        let tables = match schemas.tables_of(&source).await {
            Ok(Some(tables)) => tables,
            Ok(None) => return Vec::new(),
            Err(error) => {
                let what = format!("the masks and rules could not be checked: {error}");
                return vec![Warning::new(Warning::UNMATCHED, what)];
            }
        };
        let mut warnings = rules::warnings(rules, masks, &tables);
        if let Some(modes) = (config.modes_of)(&source.topic) {
            warnings.extend(rules.encoded_columns(&tables, &modes));
        }
        if rules.tests_columns() {
            match self.old_values(source.topic, &config.old_values_of).await {
                Some(partial) => warnings.extend(rules.undecidable(&tables, &partial)),
                None => {
                    let what = "the source did not answer, so it is unknown whether it logs the old \
                                values that the rules need";
                    warnings.push(Warning::new(Warning::UNDECIDABLE, what.to_owned()));
                }
            }
        }
        warnings
    }

    async fn old_values(&self, topic: String, ask: &OldValuesOf) -> Option<Vec<OldValues>> {
        let mut last = self.source.lock().await;
        if last.as_ref().is_none_or(|answer| answer.received.elapsed() >= CACHE_TIME) {
            let report = timeout(SOURCE_TIMEOUT, ask(topic)).await.ok().flatten();
            *last = Some(SourceAnswer { received: Instant::now(), tables: report });
        }
        last.as_ref()?.tables.clone()
    }
}
