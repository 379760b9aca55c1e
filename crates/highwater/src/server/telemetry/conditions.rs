//! The metric of the pipelines' conditions, which is sampled at each scrape.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_access::{Access, Session};
use highwater_api::overview::PipelineOverview;
use highwater_reports::{PipelineConditions, pipeline_names};
use metrics::{describe_gauge, gauge};
use parking_lot::Mutex;

type ConditionLabels = [(&'static str, String); 3];

pub(super) fn describe() {
    describe_gauge!(
        "highwater_pipeline_condition",
        "1 for each pipeline, by pipeline, condition and needs_attention, as highwater status shows them"
    );
}

/// One series for each pipeline.
pub(crate) struct ConditionGauge {
    conditions: PipelineConditions,
    shown: Mutex<BTreeSet<ConditionLabels>>,
}

impl ConditionGauge {
    pub(crate) fn new(conditions: PipelineConditions) -> Self {
        Self { conditions, shown: Mutex::default() }
    }

    /// Updates the series. Those of earlier conditions become NaN, which the output omits.
    pub(crate) async fn sample(&self) {
        let Some(server) = Session::of_everybody(&Arc::new(Access::trusted())) else { return };
        let pipelines = self.conditions.pipelines(&server).await;
        let current: BTreeSet<_> = pipelines.iter().flat_map(series).collect();

        let mut shown = self.shown.lock();
        for labels in current.union(&shown) {
            let value = if current.contains(labels) { 1.0 } else { f64::NAN };
            gauge!("highwater_pipeline_condition", labels).set(value);
        }
        *shown = current;
    }
}

fn series(pipeline: &PipelineOverview) -> impl Iterator<Item = ConditionLabels> {
    pipeline_names(pipeline).into_iter().map(|name| {
        [
            ("pipeline", name.to_owned()),
            ("condition", pipeline.condition.to_string()),
            ("needs_attention", (pipeline.needs_attention != Some(false)).to_string()),
        ]
    })
}
