//! The steps that remove a pipeline.

use std::collections::BTreeMap;

use highwater_connector::{Config, SourceConnector, SourceObject};

use super::pipeline::StoredDestination;

/// One action of a removal. Each can be repeated after a crash.
pub(crate) enum RemovalStep<'a> {
    /// Deletes a stream or a sink.
    RemovePart(&'a StoredDestination),
    /// Deletes the source connector, and drops what it has created in its database.
    ReleaseSource(&'a SourceRelease<'a>),
    DeleteTopics(Vec<String>),
    DeleteRecord,
}

/// The steps of one removal, in the order in which they run.
pub(crate) struct RemovalPlan<'a> {
    /// The name of the pipeline and of its source connector.
    pub(crate) name: &'a str,
    pub(crate) steps: Vec<RemovalStep<'a>>,
}

/// The remains of a pipeline's source.
pub(crate) struct SourceRelease<'a> {
    /// Whether the connector exists. An attempt that has deleted it has also dealt with its position.
    pub(crate) has_connector: bool,
    /// Whether somebody else created its position in the database, such as a slot, which then stays.
    pub(crate) is_position_adopted: bool,
    /// `None` if nothing shows which objects are the connector's.
    pub(crate) database: Option<SourceDatabase<'a>>,
}

impl SourceRelease<'_> {
    pub(crate) fn objects(&self) -> &[SourceObject] {
        self.database.as_ref().map_or(&[], |database| &database.objects)
    }
}

/// The objects that a source connector has in its database, and the login that drops them.
pub(crate) struct SourceDatabase<'a> {
    pub(crate) connector: &'a dyn SourceConnector,
    pub(crate) config: Config,
    /// An object that another connector uses counts as adopted.
    pub(crate) objects: Vec<SourceObject>,
}

impl<'a> SourceDatabase<'a> {
    pub(crate) fn new(connector: &'a dyn SourceConnector, config: Config) -> Self {
        Self { connector, objects: connector.objects(&config), config }
    }
}

/// The records in the log that a sink has not confirmed.
#[derive(Clone, Copy)]
pub(crate) enum Undelivered {
    Exactly(u64),
    AtLeast(u64),
    Unknown,
}

/// The undelivered records of each sink that is removed, by its name.
pub(crate) type UndeliveredBySink = BTreeMap<String, Undelivered>;
