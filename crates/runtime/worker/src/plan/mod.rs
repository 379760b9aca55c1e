//! Turns a connector's configuration into validated, runnable plans for its tasks.
//!
//! This module imports from `config`, `secrets` and `plugins`.

mod conversion_chain;
mod plan_cache;
mod refresh;
mod sink_pipeline;
mod source_pipeline;
mod subscription;
pub(crate) mod task_plan;

pub(crate) use conversion_chain::{ConversionChain, Failure};
pub(crate) use plan_cache::{Division, PlanCache, Planned};
pub(crate) use sink_pipeline::SinkPipeline;
pub(crate) use source_pipeline::SourcePipeline;
pub(crate) use source_pipeline::{can_skip_rows, dead_letter_keys};
pub(crate) use subscription::{may_read, reads};
pub(crate) use task_plan::{Plan, TaskPlan};
