//! Reports the progress of a cut-over to the server, which shows it as the pipeline's state.

use highwater_api::cutover::{CutoverStage, CutoverState};
use highwater_api::lifecycle::PipelineList;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{CutoverLog, Marker};
use highwater_pipeline_traits::record_cutover;
use highwater_pipeline_traits::server::{Server, fetch, post};

use super::CutoverRun;
use crate::membership::sink_name;
use crate::model::{PIPELINES, route};
use crate::waiting::catch_up::through_outage;

type Result<T> = std::result::Result<T, CommandError>;

/// Returns true if the cut-over points the source connector `name` at its target.
pub(super) fn moves(marker: &Marker, name: &str) -> bool {
    marker.relocation.as_ref().is_some_and(|relocation| relocation.moves(name))
}

/// Returns true if the server has no such pipeline, or the user is no administrator.
pub(super) const fn is_unavailable(error: &CommandError) -> bool {
    matches!(error.exit, Exit::NotFound | Exit::Denied)
}

impl CutoverRun<'_> {
    /// Stores the stage of the marker's pipeline, and returns its state.
    pub(super) async fn announce(
        &self,
        marker: &Marker,
        stage: CutoverStage,
    ) -> Result<CutoverState> {
        let state = CutoverState {
            moves_source: stage >= CutoverStage::Moving && moves(marker, &marker.connector),
            stage,
            sink: marker.sink.clone(),
            source: self.source.url(true),
            target: self.databases.url(),
            way_back: marker.reversal.as_ref().map(|plan| plan.name.clone()),
            source_lost: marker.lost_source.is_some(),
            ..Default::default()
        };
        self.store_state(&marker.connector, state).await
    }

    /// Marks the pipeline `name` as a way back, whose target the server then keeps ready.
    pub(super) async fn announce_way_back(&self, name: &str, forward: &str) -> Result<()> {
        let state = CutoverState {
            stage: CutoverStage::Replicating,
            sink: sink_name(name),
            source: self.databases.url(),
            target: self.source.url(true),
            way_back_of: Some(forward.to_owned()),
            ..Default::default()
        };
        self.store_state(name, state).await.map(drop)
    }

    /// Updates the pipelines that had moved to the database which a way back's cut-over leaves.
    pub(super) async fn announce_return(&self, marker: &Marker) -> Result<()> {
        let list: PipelineList = through_outage(async || fetch(self.api, PIPELINES).await).await?;
        for pipeline in list.pipelines {
            let Some(mut state) = pipeline.cutover else { continue };
            if !state.moves_source || state.way_back.as_ref() != Some(&marker.connector) {
                continue;
            }

            if !moves(marker, &pipeline.name) {
                state.returned = true;
            } else if let Some(next) = &marker.reversal {
                state.way_back = Some(next.name.clone());
            }
            self.store_state(&pipeline.name, state).await?;
        }
        Ok(())
    }

    async fn store_state(&self, name: &str, state: CutoverState) -> Result<CutoverState> {
        let path = route(name, "cutover");
        match through_outage(async || post(self.api, &path, &state).await).await {
            // `record_in_server` warns that the server keeps no record.
            Err(error) if is_unavailable(&error) => Ok(state),
            stored => stored,
        }
    }

    /// Records the cut-over in the server's data too, in case somebody drops the target's markers.
    pub(super) async fn record_in_server(&self, sink: &str) -> Result<()> {
        record_handover(self.api, self.log, sink, &self.target_label).await
    }
}

/// Records in the server's data that applications own `target`.
pub(super) async fn record_handover(
    api: &dyn Server,
    log: &CutoverLog<'_>,
    sink: &str,
    target: &str,
) -> Result<()> {
    match through_outage(async || record_cutover(api, sink, target).await).await {
        Err(error) if is_unavailable(&error) => {
            log.warn(&format!(
                "only the target's tables highwater_* record the cut-over, so keep them: {}",
                error.what
            ));
            Ok(())
        }
        recorded => recorded,
    }
}
