//! Checks a request for the rebuild of a sink's tables, which `highwater_destination` carries out.

use highwater_control::endpoint::STATEMENT_TIMEOUT;
use highwater_control::error::CommandError;
use highwater_control::text::{safe, shell_word};
use highwater_verify::Database;

use super::target::Hazards;
use super::{cut_over, failure, refused};
use crate::audit::{AuditServer, scope};

/// Fails unless a read of whole tables is right for the sink's copy.
pub async fn check_rebuild(server: &impl AuditServer) -> Result<(), CommandError> {
    let seen = server.observe().await.map_err(failure)?;
    let pipeline = seen.connectors();

    let obstacle = if seen.pipeline.repair_condition.is_none() {
        Some("this source cannot read a table again for only one destination")
    } else if scope::keeps_rows(&pipeline) {
        Some("the settings skip deletes")
    } else {
        scope::obstacle(&pipeline, &seen.captured)
    };
    if let Some(reason) = obstacle {
        let sink = &pipeline.sink.name;
        let what = format!("the tables of {} cannot be rebuilt, because {reason}", safe(sink));
        let remedy = format!(
            "follow another remedy of highwater connector show {}. To replace an Iceberg table \
             yourself, drop it with all its rows, restart the sink, and request a snapshot",
            shell_word(sink)
        );
        return Err(refused(what, remedy));
    }

    if let Some(address) = seen.pipeline.addresses(&seen.settings[0])?.first() {
        let source = Database::connect(address, "source", STATEMENT_TIMEOUT).await?;
        if Hazards::read(server, &seen, Some(&source.name), &[]).await?.is_cut_over {
            return Err(cut_over());
        }
    }
    Ok(())
}
