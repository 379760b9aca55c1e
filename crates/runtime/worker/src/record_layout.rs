//! The facts about a source connector that a reader of its change records needs.

use highwater_cdc::baseline::SourceTables;
use highwater_cdc::columns::ColumnRules;
use highwater_cdc::encode::ValueModes;
use highwater_cdc::filter::Patterns;
use highwater_cdc::settings::Skipped;
use highwater_connector::{Routing, patterns};

use crate::worker::Worker;

/// The topics, format and column rules of a source's records, as it is configured now.
#[derive(Clone, Debug)]
pub struct RecordLayout {
    /// The topics that receive the changes.
    pub routing: Routing,
    /// The topic with the table descriptions. `None` for a source without tables.
    pub schema_topic: Option<String>,
    /// Whether converters or transforms change the records from Highwater's own format.
    pub is_converted: bool,
    /// The operations that the source leaves out.
    pub skipped: Skipped,
    /// The rules that exclude, mask or truncate columns.
    pub column_rules: ColumnRules,
    /// The patterns of the Oracle source's own `cdc.columns.exclude`.
    pub excluded_columns: Patterns,
}

impl Worker {
    /// Returns the tables that a source captures, or `None` if it does not report them.
    pub async fn source_tables(&self, source: &str) -> Option<SourceTables> {
        Box::pin(self.herder.sources.source_tables(source)).await
    }

    /// Returns the layout of a source's records. Returns `None` for a sink, and for a connector
    /// that does not exist or whose configuration is invalid.
    pub fn record_layout(&self, connector: &str) -> Option<RecordLayout> {
        let plan = self.herder.registry.plan(connector).ok()?;
        let topics = plan.topics.as_ref()?;
        let source = plan.tasks.first()?.source()?;
        let config = &source.config;
        let has_modes = matches!(ValueModes::read(config, true), Ok(Some(_)));
        let excluded = patterns(config.text("cdc.columns.exclude"));
        Some(RecordLayout {
            routing: topics.routing.clone(),
            schema_topic: topics.schema.clone(),
            is_converted: has_modes || source.conversion.is_some(),
            skipped: Skipped::of(config),
            column_rules: ColumnRules::read(config).ok()?,
            excluded_columns: Patterns::new(&excluded, false).ok()?,
        })
    }
}
