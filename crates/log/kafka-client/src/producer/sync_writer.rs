//! Writes state records and waits until they are durable.

use tokio::sync::Mutex;

use crate::{KafkaError, OutgoingRecord, Writer};

type WriterFactory = Box<dyn Fn() -> Result<Box<dyn Writer>, KafkaError> + Send + Sync>;

/// A writer that waits until each write is durable, and runs one write at a time. It is used for
/// configurations, statuses, stream definitions and offset edits.
pub struct SyncWriter {
    make: WriterFactory,
    writer: Mutex<Option<Box<dyn Writer>>>,
}

impl std::fmt::Debug for SyncWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Journal").finish_non_exhaustive()
    }
}

impl SyncWriter {
    /// Creates a synchronous writer. `make` is called on first use and again after an error.
    pub fn new(
        make: impl Fn() -> Result<Box<dyn Writer>, KafkaError> + Send + Sync + 'static,
    ) -> Self {
        Self { make: Box::new(make), writer: Mutex::default() }
    }

    /// Writes `records` in order. On return, all of them are durable.
    ///
    /// # Errors
    /// After an error the outcome is unknown, and the next write uses a new writer.
    pub async fn write(&self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
        let mut slot = self.writer.lock().await;
        let mut writer = match slot.take() {
            Some(writer) => writer,
            None => (self.make)()?,
        };
        writer.begin().await?;
        for record in records {
            writer.send(record).await?;
        }
        writer.commit().await?;
        // Drain the acknowledgements, which would otherwise accumulate.
        writer.acknowledged()?;
        *slot = Some(writer);
        Ok(())
    }

    /// Closes the connection to the log. A later write opens a new one.
    pub async fn close(&self) {
        self.writer.lock().await.take();
    }
}
