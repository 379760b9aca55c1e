//! The rights that a grant on a pipeline gives on the pipeline's parts.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::operation::Operation;
use super::resource::{Kind, Resource};

/// The pipeline to which each connector, stream and topic belongs.
#[derive(Default)]
pub struct PipelineParts(HashMap<Kind, HashMap<String, String>>);

impl PipelineParts {
    /// Adds a part of `pipeline`.
    pub fn add(&mut self, pipeline: &str, part: Resource<'_>) {
        // A check of the name `*` asks for a right on all resources.
        if part.name() != "*" && !part.is_internal() {
            let names = self.0.entry(part.kind()).or_default();
            names.insert(part.name().to_owned(), pipeline.to_owned());
        }
    }
}

type PartsReader = dyn FnMut() -> Arc<PipelineParts> + Send;

/// The server's pipelines as of the last refresh.
#[derive(Default)]
pub(crate) struct PipelineIndex {
    reader: Mutex<Option<Box<PartsReader>>>,
    parts: RwLock<Arc<PipelineParts>>,
}

impl PipelineIndex {
    pub(crate) fn set_reader(&self, reader: Box<PartsReader>) {
        *self.reader.lock() = Some(reader);
    }

    pub(crate) fn refresh(&self) {
        // The lock keeps an older result from replacing a newer one.
        if let Some(read) = &mut *self.reader.lock() {
            let parts = read();
            *self.parts.write() = parts;
        }
    }

    pub(crate) fn owner(&self, part: Resource<'_>) -> Option<String> {
        self.parts.read().0.get(&part.kind())?.get(part.name()).cloned()
    }
}

impl fmt::Debug for PipelineIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PipelineIndex")
    }
}

/// Returns the operation on a pipeline that allows `operation` on one of its parts. No grant on a
/// pipeline allows reading records or changing a configuration.
pub(crate) const fn required_on_pipeline(operation: Operation, part: Kind) -> Option<Operation> {
    match (operation, part) {
        (Operation::Describe, _) | (Operation::DescribeConfigs, Kind::Connector) => {
            Some(Operation::Describe)
        }
        // Reading a stream's rules requires `Alter`, as the role `view` cannot read them either.
        (Operation::Alter, Kind::Connector) | (Operation::DescribeConfigs, Kind::Stream) => {
            Some(Operation::Alter)
        }
        _ => None,
    }
}
