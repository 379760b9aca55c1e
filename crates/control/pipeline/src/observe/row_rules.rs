//! Checks the new rules of a file's streams and webhooks against the source's catalog.
//!
//! The connector runs in this process, because a new pipeline has neither a stored connector nor
//! table descriptions. Stored rules are not checked: they follow columns that were renamed since.

use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::rules::{
    CATALOG_REPORT, Masks, Review, Rules, SourceCatalog, SourceColumn, Warning,
};
use highwater_connector::definitions::{Column, Definitions, Delivery, Detail};
use highwater_connector::{ConnectorError, Dialect, OwnRecord, SideTopics};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::safe;
use serde_json::json;

use super::checks::Checks;
use crate::model::pipeline::Kind;
use crate::model::selection::{STREAM_KEYS, WEBHOOK_KEYS};
use crate::plan::changes::{Changes, DestinationChange};
use crate::plan::wanted::CLASS;
use crate::waiting::catch_up::barrier;

/// The time that a running source gets to describe its newest columns.
pub(super) const DESCRIPTION_TIMEOUT: Duration = Duration::from_secs(10);

type Result<T> = std::result::Result<T, CommandError>;

/// The topics of a connector that is only asked about its database.
pub(crate) struct NoTopics;

#[async_trait]
impl SideTopics for NoTopics {
    async fn read(
        &self,
        _topic: &str,
        _take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> std::result::Result<(), ConnectorError> {
        Ok(())
    }
}

/// Returns a destination's stored and new rules, if they differ and the new ones test columns.
/// Invalid ones fail other checks.
pub(super) fn new_rules(
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Option<[Rules; 2]> {
    let [key, _] = if wanted.kind == Kind::Stream { STREAM_KEYS } else { WEBHOOK_KEYS };
    let parse = |config: &Settings| Rules::from_json(&setting(config, key).parse().ok()?).ok();
    let earlier = change.before.as_ref().and_then(parse).unwrap_or_default();
    let rules = parse(&change.after).filter(|rules| rules.tests_columns() && earlier != *rules)?;
    Some([earlier, rules])
}

fn catalog_of(listing: &Definitions) -> SourceCatalog {
    let mut catalog = SourceCatalog::default();
    for table in &listing.tables {
        let column = |Column { name, declared, delivery, .. }: &Column| {
            let mut column = SourceColumn::new(name, declared, table.key.contains(name));
            // ServiceNow's listing has PostgreSQL's type names, but not its comparisons.
            if listing.dialect != Dialect::Postgres {
                column.set_database(listing.dialect);
            }
            column.is_excluded = matches!(delivery, Delivery::Excluded | Delivery::Uncaptured);
            column.is_masked = *delivery == Delivery::Masked;
            column
        };
        catalog.tables.insert(table.name.qualified(), table.columns.iter().map(column).collect());
    }
    catalog
}

impl Checks<'_> {
    /// Fails at the first destination with a test that cannot work as written.
    pub(crate) async fn confirm_rules(&self, changes: &Changes<'_>) -> Result<()> {
        let changed: Vec<_> =
            changes.destinations.iter().filter_map(|it| Some((it, new_rules(it)?))).collect();
        if changed.is_empty() {
            return Ok(());
        }

        let Some(catalog) = self.rule_catalog(&changes.source.after).await? else { return Ok(()) };
        let tables = catalog.described();
        for (DestinationChange { wanted, .. }, [earlier, rules]) in changed {
            let key = &wanted.spec.key;
            let part = &wanted.part;
            let review = Review::of(&rules, &Masks::default(), &tables, &catalog);
            if let Some(what) = review.rejection(&earlier) {
                let cause = format!("in {key}, {what}");
                let line = part.lines.get(WEBHOOK_KEYS[0]).unwrap_or(&part.line);
                return Err(self.wanted.spec.mistake(
                    *line,
                    cause,
                    "correct the rule or the table",
                ));
            }

            let mut warnings = review.warnings;
            warnings.extend(rules.passing_tables(&tables, &[]));
            warnings.extend(rules.undecidable(&tables, &catalog.old_values));
            for Warning { what, .. } in warnings {
                self.context.api.operator().warn(&format!("{key}: {what}"));
            }
        }

        // A rule often follows the migration that added its column, and would pass every row until
        // the source describes that column. If the source cannot do so now, the destination warns.
        if changes.source.before.is_some() {
            let described = Box::pin(barrier(self.context.api, &self.wanted.source.name));
            let cause = match tokio::time::timeout(DESCRIPTION_TIMEOUT, described).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(error)) => error.what,
                Err(_) => "the source is behind".to_owned(),
            };
            let warning = format!("a rule on a new column may first pass other rows: {cause}");
            self.context.api.operator().warn(&warning);
        }
        Ok(())
    }

    /// Returns `None` for a source that can describe its tables only while it runs.
    pub(super) async fn rule_catalog(&self, config: &Settings) -> Result<Option<SourceCatalog>> {
        let located = |error| self.located(&self.wanted.source, error);
        if let Some(reader) = self.listing(config)? {
            let read =
                reader.read(self.context.api.operator(), &json!(config), Detail::Columns).await;
            return Ok(Some(catalog_of(&read.map_err(located)?)));
        }
        let Some(source) = self.context.kinds.source_of_class(setting(config, CLASS)) else {
            return Ok(None);
        };

        let failed = |code, cause: String| {
            let what = format!("the rules cannot be checked against the source: {}", safe(cause));
            let error = CommandError::unchanged(Exit::Failed, code, what);
            located(error.remedy(remedy!["check that the server can log in there, then ", RETRY]))
        };
        // The worker's own keys are unknown to the connector.
        let mut settings = self.resolve(config).map_err(located)?;
        settings.retain(|name, _| source.config().keys().iter().any(|key| key.covers(name)));
        let parsed = source.config().parse(&settings, &[]);
        let parsed = parsed.map_err(|problems| failed("CONFIG_INVALID", listed(&problems)))?;
        let report = source.report(&parsed, CATALOG_REPORT, None, &NoTopics).await;
        let report = report.map_err(|error| failed(error.code, error.what))?;
        Ok(report.and_then(|report| serde_json::from_value(report).ok()))
    }
}
