//! The source and the target of a cut-over. They have the one table `public.t`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::kind::{
    Comparison, CutoverTarget, Defect, Inventory, Marker, Refill, Rejected, TargetCheck,
};
use highwater_verify::{CopyOptions, Listed, TableName, TableReport};
use serde_json::Value;

use super::{Result, TARGET, World};

fn table() -> TableName {
    TableName { schema: "public".to_owned(), table: "t".to_owned() }
}

impl Inventory for World {
    fn next_offset(&self) -> Result<u64> {
        self.call("next_offset", |state| state.applied as u64)
    }

    fn defects(&self) -> Result<BTreeMap<String, Defect>> {
        let defect = (table().to_string(), Defect::Recorded("is incomplete"));
        self.call("defects", |state| state.is_copy_damaged.then_some(defect).into_iter().collect())
    }
}

#[async_trait(?Send)]
impl CutoverTarget for World {
    fn url(&self) -> String {
        TARGET.to_owned()
    }

    fn database(&self) -> &str {
        "copy"
    }

    fn adopt(&mut self, _: &Value) {}

    async fn markers(&mut self) -> Result<Vec<Marker>> {
        self.call("markers", |state| Vec::from_iter(state.marker.clone()))
    }

    async fn store(&self, marker: &Marker) -> Result<()> {
        self.call("store", |state| state.marker = Some(marker.clone()))
    }

    async fn remove_marker(&self, sink: &str) -> Result<()> {
        self.call("remove_marker", |state| drop(state.marker.take_if(|it| it.sink == sink)))
    }

    async fn reach_source(&mut self) -> Result<Option<Endpoint>> {
        self.call("reach_source", |_| None)
    }

    async fn source_tables(&mut self) -> Result<Vec<Listed>> {
        let listed = Listed { name: table(), is_partitioned: false, ancestors: Vec::new() };
        self.call("source_tables", |_| vec![listed])
    }

    fn copies<'a>(&'a mut self, pipeline: &'a Pipeline) -> Box<dyn TargetCheck + 'a> {
        Box::new(Refill::new(Some(self), &pipeline.source.config, &pipeline.sink.config))
    }

    async fn create_definitions(
        &self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<Vec<Rejected>> {
        self.call(if is_sink_stopped { "triggers" } else { "indexes" }, |state| {
            assert!(!(is_sink_stopped && state.is_running(&pipeline.sink.name)));
            state.rejected.clone()
        })
    }

    async fn complete(
        &mut self,
        _: &Pipeline,
        _: &[Listed],
        _: &mut CopyOptions,
        _: &mut Marker,
    ) -> Result<()> {
        self.call("complete", |_| ())
    }

    async fn compare(&mut self, _: &Pipeline, _: &[Listed], _: &CopyOptions) -> Result<Comparison> {
        let differs = self
            .call("compare", |state| state.is_copy_damaged || state.applied < state.trail.len())?;
        let mut comparison = Comparison::default();
        comparison.reports.push(TableReport {
            source: table(),
            target: table(),
            is_missing: false,
            missing_columns: Vec::new(),
            ignored_columns: Vec::new(),
            rows: 1,
            fetched: 0,
            counts: [differs.into(), 0, 0, 0],
            differences: Vec::new(),
            is_abandoned: false,
            error: None,
        });
        Ok(comparison)
    }

    async fn has_sequence_moved(
        &mut self,
        _: &Pipeline,
        _: &[Listed],
        _: &CopyOptions,
    ) -> Result<bool> {
        self.call("has_sequence_moved", |state| state.has_sequence_moved)
    }

    async fn large_objects(&mut self) -> Result<String> {
        self.call("large_objects", |_| String::new())
    }

    async fn warn_of_hidden_definitions(&mut self, _: &Pipeline) -> Result<()> {
        self.call("warn_of_hidden_definitions", |_| ())
    }

    async fn grants(&mut self) -> Result<Vec<String>> {
        self.call("grants", |_| Vec::new())
    }

    async fn read_only_sql(&mut self, _: &Pipeline) -> Result<Vec<String>> {
        self.call("read_only_sql", |_| Vec::new())
    }
}
