//! Alters the publication of a PostgreSQL source that has its new settings already.

use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::Server;

use crate::model::intent::PublicationChange;
use crate::waiting::catch_up::barrier;

pub(super) async fn alter(
    api: &dyn Server,
    source: &str,
    change: &PublicationChange,
) -> Result<(), CommandError> {
    let renames_records = !change.consequences.is_empty();

    // A snapshot must end under the name with which it began.
    if renames_records {
        barrier(api, source).await?;
    }

    change.source.connect_writable(STATEMENT_TIMEOUT).await?.rows(&change.statement).await?;

    // A new destination must not begin with the snapshots of the partitions.
    if renames_records {
        barrier(api, source).await?;
    }
    Ok(())
}
