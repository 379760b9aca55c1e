//! Checks a request for the rebuild of a sink's tables, which `highwater_sink_task` carries out.

use highwater_connector::advice;
use highwater_connector::remedy::Action;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::text::safe;
use highwater_verify::Database;

use super::target::TargetHazards;
use super::{cut_over_error, refused, repair_failed};
use crate::audit::{AuditServer, scope};

/// Fails unless a read of whole tables is right for the sink's copy.
pub async fn check_rebuild(server: &impl AuditServer) -> Result<(), CommandError> {
    let observation = server.observe().await.map_err(repair_failed)?;
    let pipeline = observation.connectors();

    let obstacle = if observation.pipeline.repair_condition.is_none() {
        Some("this source cannot read a table again for only one destination")
    } else if scope::keeps_rows(&pipeline) {
        Some("the settings skip deletes")
    } else {
        scope::obstacle(&pipeline, &observation.captured)
    };
    if let Some(reason) = obstacle {
        let sink = &pipeline.sink.name;
        let what = format!("the tables of {} cannot be rebuilt, because {reason}", safe(sink));
        let remedy = advice!(
            "follow another remedy of {}. To replace an Iceberg table \
             yourself, drop it with all its rows, restart the sink, and request a snapshot",
            Action::Show.of(sink)
        );
        return Err(refused(what, remedy));
    }

    if let Some(address) = observation.pipeline.addresses(&observation.settings[0])?.first() {
        let source = Database::connect(address, "source", STATEMENT_TIMEOUT).await?;
        if TargetHazards::read(server, &observation, Some(&source.name), &[]).await?.is_cut_over {
            return Err(cut_over_error());
        }
    }
    Ok(())
}
