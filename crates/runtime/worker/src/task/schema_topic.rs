//! Reads the table descriptions of a schema topic, for sources and sinks.

use highwater_cdc::schema::topic::History;
use highwater_connector::{ConnectorError, ErrorKind, TableDescription};
use highwater_kafka_client::ReadRecord;

use crate::storage::{Cluster, log_error};

/// Returns the newest description of each table version.
pub(crate) async fn table_descriptions(
    cluster: &Cluster,
    topic: &str,
) -> Result<Vec<TableDescription>, ConnectorError> {
    let mut history = History::default();
    let mut each = |record: ReadRecord| history.add(record.offset, record.value.as_deref());
    cluster.reader.read_all(topic, 0, &mut each).await.map_err(|error| log_error(&error))?;
    history.finish().map_err(|(offset, error)| {
        let what = format!("record {offset} of topic {topic} is not a table description: {error}");
        let remedy = "write only table descriptions to that topic, or choose another topic.prefix";
        ConnectorError::stop("SCHEMA_UNREADABLE", ErrorKind::Log, what, remedy)
    })
}
