//! Follows a state topic in the background.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use highwater_kafka_client::KafkaError;

use crate::storage::WatermarkWatch;

/// Delay before retrying a state topic that could not be read.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A topic whose records every worker applies, whichever worker wrote them.
#[async_trait]
pub(crate) trait StateTopic: Send + Sync {
    /// The topic's label in log messages.
    const NAME: &'static str;

    async fn watch_watermarks(&self) -> Result<WatermarkWatch, KafkaError>;

    async fn read_new_records(&self) -> Result<(), KafkaError>;
}

/// Reads a state topic whenever it has new records, until it is dropped.
pub(crate) async fn follow_topic<T: StateTopic>(topic: Weak<T>) {
    while let Some(strong) = topic.upgrade() {
        if let Err(error) = read_on_change(strong).await {
            tracing::warn!(topic = %T::NAME, %error, "a worker state topic cannot be read");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Reads a state topic now and after each change of its watermarks, until the watch ends.
async fn read_on_change<T: StateTopic>(topic: Arc<T>) -> Result<(), KafkaError> {
    // The watch starts before the first read, so that no record falls between the two.
    let mut watermarks = topic.watch_watermarks().await?;
    topic.read_new_records().await?;

    // Waiting must not keep the topic alive.
    let weak = Arc::downgrade(&topic);
    drop(topic);
    while watermarks.wait().await {
        let Some(topic) = weak.upgrade() else { return Ok(()) };
        topic.read_new_records().await?;
    }
    Ok(())
}
