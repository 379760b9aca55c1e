//! The server as the audit and the repair of one sink see it.

use std::time::SystemTime;

use highwater_cdc::baseline::SourceTables;
use highwater_cdc::repair::Repair;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::server::Server;

use super::Hindrance;
use crate::verify::StoredPipeline;

/// A pipeline at one moment.
pub struct Observation {
    /// The connectors.
    pub pipeline: StoredPipeline,
    /// The settings of the source and of the sink, with their defaults and secrets.
    pub settings: [Settings; 2],
    /// The tables that the source captures.
    pub captured: SourceTables,
    /// Whether the source writes values as its database prints them, as the removal of a row needs.
    pub has_source_values: bool,
}

impl Observation {
    pub(crate) fn connectors(&self) -> Pipeline {
        self.pipeline.connectors(self.settings.each_ref())
    }

    /// Returns the request to read a whole table for the sink, which the caller may narrow.
    pub(crate) fn repair_of(&self, table: &str) -> Repair {
        let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Repair {
            id: format!("repair-{}", since.as_nanos()),
            sink: self.pipeline.names().sink.to_owned(),
            table: table.to_owned(),
            ..Default::default()
        }
    }
}

/// The server's view of one audited sink.
pub trait AuditServer {
    /// Returns the REST API, with the server's own rights.
    fn api(&self) -> &dyn Server;

    /// Returns the limits for destinations.
    fn host(&self) -> &Host;

    /// Fails unless both connectors run without lag.
    fn check_running(&self) -> Result<(), Hindrance>;

    /// Removes the connectors' secrets from a message.
    fn redact(&self, text: &str) -> String;

    /// Reads the pipeline's settings and state from the log.
    fn observe(&self) -> impl Future<Output = Result<Observation, Hindrance>>;

    /// Sends a request to the source that has reported `captured`.
    fn request_repair(
        &self,
        captured: &SourceTables,
        repair: &Repair,
    ) -> impl Future<Output = Result<(), Hindrance>>;

    /// Returns the end offset of a trail.
    fn trail_end(&self, trail: &str) -> impl Future<Output = Result<u64, CommandError>>;

    /// Returns true if the target has confirmed every record of the trail before `end`.
    fn has_confirmed(
        &self,
        trail: &str,
        end: u64,
    ) -> impl Future<Output = Result<bool, CommandError>>;
}
