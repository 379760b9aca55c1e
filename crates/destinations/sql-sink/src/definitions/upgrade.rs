//! Converts the stored data of earlier releases to today's form.

use highwater_database::ReadOnlySession;

use super::runner::DdlRunner;
use super::{read_only, shared_engine};
use crate::error::Result;

/// Gives the definitions of an earlier release their fingerprints, while they still equal the source's.
pub(super) async fn review_once(
    runner: &mut DdlRunner<'_>,
    target: &mut ReadOnlySession,
) -> Result<()> {
    let settings = runner.settings;
    if shared_engine(settings).is_some()
        && runner.store().needs_first_review().await?
        && let Some(address) = &settings.current_source().await
    {
        runner.store().review(&mut read_only(address, "source").await?, target).await?;
    }
    Ok(())
}
