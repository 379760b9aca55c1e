//! The file source's task.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, ErrorKind, Fact, Position, Schema, SchemaAndValue, SourceItem, SourceOffset,
    SourceTask, Start, TaskStore, Type, Value, ValueRecord,
};

use crate::reader::{FileReadSettings, Line, Reader};
use crate::source::{offset_of, position_of};

/// Time that a poll sleeps at the end of the file, or while the file does not exist.
const PAUSE: Duration = Duration::from_millis(100);

/// A byte position in the file.
#[derive(Debug)]
struct BytePosition(u64);

impl Position for BytePosition {
    fn offset(&self) -> SourceOffset {
        offset_of(self.0)
    }
}

/// A source task that follows one file and emits each line as a record.
pub(crate) struct FileSourceTask {
    settings: FileReadSettings,
    topic: Arc<str>,
    /// The schema of a line. All records share one instance, so that anything derived from it can
    /// be cached.
    schema: Schema,
    /// The next byte to read.
    position: u64,
    /// The open file. `None` while the file does not exist, and while a blocking thread reads it.
    reader: Option<Reader>,
    at_end: bool,
}

impl FileSourceTask {
    pub(crate) fn new(settings: FileReadSettings, topic: &str) -> Self {
        let schema = Schema::new(Type::String);
        Self { settings, topic: topic.into(), schema, position: 0, reader: None, at_end: false }
    }

    /// Reads the next lines on a blocking thread, because the disk may hang. Returns `None` if the
    /// file does not exist.
    async fn read(&mut self) -> Result<Option<Vec<Line>>, ConnectorError> {
        let reader = self.reader.take();
        let settings = self.settings.clone();
        let position = self.position;
        let read = move || {
            let reader = match reader {
                Some(reader) => Some(reader),
                None => Reader::open(settings, position)?,
            };
            let Some(mut reader) = reader else { return Ok(None) };
            let lines = reader.read()?;
            Ok(Some((reader, lines)))
        };
        let read = tokio::task::spawn_blocking(read).await.map_err(|error| {
            ConnectorError::again("FILE_FAILED", ErrorKind::Source, error.to_string())
        })?;
        let Some((reader, lines)) = read? else { return Ok(None) };
        self.reader = Some(reader);
        Ok(Some(lines))
    }

    /// Builds the record for a line as Kafka Connect's file source does, with `now` as its
    /// timestamp.
    fn item(&self, (line, position): Line, now: Option<i64>) -> SourceItem {
        SourceItem::Values(ValueRecord {
            hw: None,
            topic: Arc::clone(&self.topic),
            partition: None,
            key: SchemaAndValue::default(),
            value: SchemaAndValue::of(self.schema.clone(), Value::String(line)),
            headers: Vec::new(),
            timestamp: now,
            position: Arc::new(BytePosition(position)),
            boundary: true,
        })
    }
}

#[async_trait]
impl SourceTask for FileSourceTask {
    async fn start(&mut self, start: Start, _: Arc<dyn TaskStore>) -> Result<(), ConnectorError> {
        self.position = start.offset.as_ref().map_or(Ok(0), position_of)?;
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError> {
        let lines = self.read().await?.unwrap_or_default();
        self.at_end = lines.is_empty();
        if let Some((_, position)) = lines.last() {
            self.position = *position;
        } else {
            tokio::time::sleep(PAUSE).await;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok();
        let now = now.and_then(|since| i64::try_from(since.as_millis()).ok());
        Ok(lines.into_iter().map(|line| self.item(line, now)).collect())
    }

    /// Does nothing, because a file needs no acknowledgement.
    async fn committed(&mut self, _: &dyn Position) -> Result<(), ConnectorError> {
        Ok(())
    }

    async fn stop(&mut self) {
        self.reader = None;
    }

    fn activity(&self) -> String {
        let path = self.settings.path.display();
        let position = self.position;
        match &self.reader {
            None => format!("Waiting for {path} to be created"),
            Some(_) if self.at_end => {
                format!("Waiting for more data in {path}, at byte {position}")
            }
            Some(_) => format!("Reading {path}, at byte {position}"),
        }
    }

    fn facts(&self) -> Vec<Fact> {
        vec![("position", self.position.to_string())]
    }
}
