//! The append path. Each batch is validated once (rule L3), assigned offsets and written as
//! received.

use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use highwater_protocol::records::{
    Batch, BatchError, BatchHeader, BatchMut, DECOMPRESSED_MAX, TimestampType, Validated, batches,
};

use super::record_check::check_records;
use crate::disk::reserve::Purpose;
use crate::disk::space::{Priority, Rejection};
use crate::partition::{Partition, Writer};
use crate::producer::end_marker::{EndMarker, MarkerKind};
use crate::producer::state::Origin;
use crate::producer::state::{DuplicateCheck, Sequenced};
use crate::segment::end::LogPosition;
use crate::segment::transaction_index::Entry;
use crate::segment::{Segment, Stamped};
use crate::topic::config::{Flush, StoredAs, TopicConfig};
use crate::{LogError, OpenTransaction};

/// Options of an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AppendOptions {
    /// The current time, in milliseconds since 1970.
    pub now_ms: i64,
    /// The origin of the batches, which determines how they are validated.
    pub origin: Origin,
}

impl AppendOptions {
    /// Returns the options for a client's append.
    pub fn client(now_ms: i64) -> Self {
        Self { now_ms, origin: Origin::Client }
    }
}

/// The program that built the batches of an append.
#[derive(Clone, Copy)]
enum BuiltBy {
    AnyClient,
    ThisProcess,
}

/// The result of an append: the offsets and the timestamp assigned to the records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// Offset of the first record, or -1 for a duplicate whose offsets are no longer known.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// The timestamp assigned to the records if the topic uses `LogAppendTime`. If the batch was a
    /// duplicate, this is the original batch's maximum timestamp.
    pub log_append_time_ms: Option<i64>,
    /// The partition's log start offset.
    pub log_start_offset: i64,
    /// The leader epoch of the append; [`Partition::durable`] needs it.
    pub leader_epoch: i32,
}

impl Partition {
    /// Validates a client's batches, assigns offsets and writes the batches to the page cache.
    ///
    /// Call [`Partition::durable`] to wait until they are visible and durable. An idempotent
    /// producer must send one batch per call. For a duplicate batch, the original offsets are
    /// returned. The call may block on disk I/O when a new segment is started.
    ///
    /// # Errors
    /// See [`LogError`]. Nothing is written on error.
    pub fn append(&self, batches: Bytes, options: AppendOptions) -> Result<Appended, LogError> {
        self.append_built(batches, options, BuiltBy::AnyClient)
    }

    /// Like [`Partition::append`], for batches that the producer of this process has built. See
    /// [`Batch::validate_own`] for the work that this saves.
    ///
    /// # Errors
    /// See [`LogError`]. Nothing is written on error.
    pub fn append_own(&self, batches: Bytes, options: AppendOptions) -> Result<Appended, LogError> {
        self.append_built(batches, options, BuiltBy::ThisProcess)
    }

    fn append_built(
        &self,
        batches: Bytes,
        options: AppendOptions,
        built_by: BuiltBy,
    ) -> Result<Appended, LogError> {
        let bytes = batches.len() as u64;
        let appended = if self.priority() == Priority::Control {
            self.retry_with_reserve(Purpose::Control, || {
                self.check_and_write(batches.clone(), options, built_by)
            })
        } else {
            self.check_and_write(batches, options, built_by)
        };
        self.report_space(&appended, bytes);
        appended
    }

    fn priority(&self) -> Priority {
        Priority::of_topic(&self.partition_dir.topic)
    }

    /// Runs `operation`. If the disk is full, retries it with reserved disk space released.
    pub(crate) fn retry_with_reserve<T>(
        &self,
        purpose: Purpose,
        operation: impl FnMut() -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        self.disk_usage.space.reserve.retry_with_reserve(purpose, operation)
    }

    fn check_and_write(
        &self,
        batches: Bytes,
        options: AppendOptions,
        built_by: BuiltBy,
    ) -> Result<Appended, LogError> {
        let config = self.config();

        // Validation decompresses the batches, so it runs before the writer is locked.
        let checked = check(batches, &config, options, built_by)?;

        let mut writer = self.writer.lock();
        self.check_usable()?;
        if let Some(answer) = self.answer_duplicate(&writer, &checked, options.origin)? {
            return Ok(answer);
        }

        let bytes = checked.iter().map(|batch| batch.bytes.len() as u64).sum();
        self.disk_usage.check(bytes, self.priority())?;
        self.roll_if_due(&mut writer, bytes, &config, options.now_ms)?;
        let appended = self.write(&mut writer, checked, None, &config, options.now_ms)?;
        drop(writer);
        self.request_flush_if_due(&config);
        Ok(appended)
    }

    /// Appends the commit or abort marker that ends a producer's transaction in this partition.
    ///
    /// The marker is appended even if no transaction is open, because its epoch may fence the
    /// producer. The log's size limit does not apply, because the marker unblocks `read_committed`
    /// readers. Call [`Partition::durable`] to wait until the marker is durable.
    ///
    /// # Errors
    /// [`LogError::InvalidProducerEpoch`], [`LogError::CoordinatorFenced`] or an I/O error. Nothing
    /// is written on error.
    pub fn append_marker(&self, marker: EndMarker, now_ms: i64) -> Result<Appended, LogError> {
        let appended = self
            .retry_with_reserve(Purpose::Control, || self.check_and_write_marker(marker, now_ms));
        self.report_space(&appended, 1);
        appended
    }

    fn check_and_write_marker(&self, marker: EndMarker, now_ms: i64) -> Result<Appended, LogError> {
        if marker.producer_id < 0 || marker.producer_epoch < 0 {
            return Err(invalid_record("the marker lacks a producer id or epoch"));
        }

        let config = self.config();
        let batch =
            Batch::parse(&marker.to_batch(now_ms).map_err(to_log_error)?).map_err(to_log_error)?;
        let valid = batch.validate(DECOMPRESSED_MAX).map_err(to_log_error)?;
        let checked = stamp_time(batch.header, batch.bytes.into(), &valid, &config, now_ms)?;

        let mut writer = self.writer.lock();
        self.check_usable()?;
        writer.producers.check_marker(&marker)?;
        self.roll_if_due(&mut writer, checked.bytes.len() as u64, &config, now_ms)?;
        let appended = self.write(&mut writer, vec![checked], Some(&marker), &config, now_ms)?;
        drop(writer);
        self.request_flush_if_due(&config);
        Ok(appended)
    }

    fn request_flush_if_due(&self, config: &TopicConfig) {
        if config.flush == Flush::Durable || self.unsynced() >= config.flush_bound.messages {
            self.request_flush();
        }
    }

    /// Records whether an append was rejected for lack of space. Logs once when the partition
    /// becomes full, and once when it accepts writes again.
    fn report_space(&self, appended: &Result<Appended, LogError>, bytes: u64) {
        let full = match appended {
            Ok(_) => false,
            Err(error @ (LogError::NoSpace { .. } | LogError::TotalLimit { .. })) => {
                let is_by_disk = matches!(error, LogError::NoSpace { .. });
                self.disk_usage.space.rejected(Rejection {
                    at_ms: crate::now_ms(),
                    bytes,
                    is_by_disk,
                });
                true
            }
            Err(_) => return,
        };
        // Log only a change.
        if self.is_full.swap(full, Ordering::Relaxed) == full {
            return;
        }

        let partition = self.partition_dir.name();
        match appended {
            Err(error) => {
                tracing::error!(partition, code = error.code(), %error, "cannot append to a partition; writes are rejected and reads continue");
            }
            Ok(_) => {
                self.disk_usage.space.accepted();
                tracing::info!(partition, "a partition accepts writes again");
            }
        }
    }

    /// Checks an idempotent producer's batch. Returns the original result if it is a duplicate.
    fn answer_duplicate(
        &self,
        writer: &Writer,
        checked: &[ValidatedBatch],
        origin: Origin,
    ) -> Result<Option<Appended>, LogError> {
        let Some(batch) = checked.first().and_then(|batch| Sequenced::of(&batch.header)) else {
            return Ok(None);
        };
        match writer.producers.check(&batch, origin)? {
            DuplicateCheck::New => Ok(None),
            DuplicateCheck::Duplicate { base_offset, last_offset, timestamp } => {
                // Kafka returns the batch's timestamp even if the topic does not use log append
                // time.
                let time = Some(timestamp).filter(|time| *time >= 0);
                Ok(Some(self.answer(base_offset, last_offset, time)))
            }
        }
    }

    fn answer(&self, base_offset: i64, last_offset: i64, time: Option<i64>) -> Appended {
        let positions = self.positions();
        Appended {
            base_offset,
            last_offset,
            log_append_time_ms: time,
            log_start_offset: positions.log_start,
            leader_epoch: positions.leader_epoch,
        }
    }

    /// Writes validated batches to the active segment. If `marker` is set, `checked` must contain
    /// only the control batch of that transaction marker.
    fn write(
        &self,
        writer: &mut Writer,
        checked: Vec<ValidatedBatch>,
        marker: Option<&EndMarker>,
        config: &TopicConfig,
        now_ms: i64,
    ) -> Result<Appended, LogError> {
        let segment = self.active()?;
        let before = segment.segment_end();
        let ended = marker.and_then(|one| writer.producers.ended_by(one, before.next_offset));
        let aborted = ended.filter(|ended| ended.kind == MarkerKind::Abort);

        let stamped = self.stamp(checked, before.next_offset)?;
        self.write_stamped(&segment, &stamped, aborted.map(|ended| ended.entry), config)?;
        self.disk_usage.grow(segment.segment_end().size - before.size);
        writer.active_since_ms.get_or_insert(now_ms);

        // The producers' state changes only after the write has succeeded.
        let mut at = LogPosition {
            offset: before.next_offset,
            segment: segment.base_offset,
            position: before.size,
        };
        for batch in &stamped {
            self.track_producer(writer, &batch.header, at, now_ms);
            at.offset = batch.header.next_offset();
            at.position += batch.bytes.len() as u64;
        }

        if let Some(marker) = marker {
            if let Some(ended) = ended {
                self.unstable.lock().end(ended.entry.aborted.first_offset, before.next_offset);
            }
            let time = stamped.first().map_or(now_ms, |batch| batch.header.max_timestamp);
            writer.producers.end(marker, before.next_offset, time, now_ms);
        }

        // Do this last: a reader that sees the new log end must also see the unstable transactions
        // below it.
        self.move_log_end();
        let time = (config.timestamp_type == TimestampType::LogAppendTime).then_some(now_ms);
        Ok(self.answer(before.next_offset, at.offset - 1, time))
    }

    fn stamp(&self, checked: Vec<ValidatedBatch>, mut next: i64) -> Result<Vec<Stamped>, LogError> {
        let leader_epoch = self.positions().leader_epoch;
        let stamp = |batch: ValidatedBatch| {
            let batch = batch.stamp(next, leader_epoch)?;
            next = batch.header.next_offset();
            Ok(batch)
        };
        checked.into_iter().map(stamp).collect()
    }

    /// Updates the producer and transaction state for a batch written at `at`.
    fn track_producer(
        &self,
        writer: &mut Writer,
        header: &BatchHeader,
        at: LogPosition,
        now_ms: i64,
    ) {
        let Some(batch) = Sequenced::of(header) else { return };
        if writer.producers.record(batch, now_ms) {
            let transaction = OpenTransaction {
                producer_id: batch.producer_id,
                producer_epoch: batch.epoch,
                first_offset: at.offset,
                since_ms: now_ms,
            };
            self.unstable.lock().begin(transaction, at);
        }
    }

    /// Writes batches that have their offsets, and rolls the segment back if the write fails.
    /// `aborted` is the transaction index entry of an abort marker.
    fn write_stamped(
        &self,
        segment: &Segment,
        stamped: &[Stamped],
        aborted: Option<Entry>,
        config: &TopicConfig,
    ) -> Result<(), LogError> {
        let bytes = stamped.iter().map(|batch| batch.bytes.len() as u64).sum();
        segment.reserve(bytes, stamped.len() as u64)?;
        if aborted.is_some() {
            segment.transactions.reserve(self.partition_dir.fs.as_ref())?;
        }

        let before = segment.state();
        let written = match aborted {
            Some(entry) => segment.append_aborting(stamped, config.index_interval_bytes, entry),
            None => segment.append(stamped, config.index_interval_bytes),
        };
        written.inspect_err(|_| {
            if let Err(error) = segment.undo_to(before) {
                // The partial write after the log end can be neither used nor removed.
                self.poison(&error);
            }
        })
    }

    fn move_log_end(&self) {
        let segments = self.segments.read();
        let end = crate::partition::end_of(&segments);
        self.change(|positions| positions.log_end = end);
    }
}

/// A validated record batch that is ready to have its offsets assigned.
#[derive(Debug)]
struct ValidatedBatch {
    header: BatchHeader,
    bytes: BytesMut,
}

impl ValidatedBatch {
    fn stamp(mut self, base_offset: i64, leader_epoch: i32) -> Result<Stamped, LogError> {
        let (mut batch, _) = BatchMut::parse(&mut self.bytes).map_err(to_log_error)?;
        batch.set_base_offset(base_offset);
        batch.set_leader_epoch(leader_epoch);
        let header = *batch.header();
        Ok(Stamped { header, bytes: self.bytes.into() })
    }
}

/// Validates a client's batches and sets their timestamps.
fn check(
    sent: Bytes,
    config: &TopicConfig,
    options: AppendOptions,
    built_by: BuiltBy,
) -> Result<Vec<ValidatedBatch>, LogError> {
    let mut walk = batches(sent);
    let mut checked = Vec::new();
    for batch in walk.by_ref() {
        checked.push(check_batch(batch.map_err(to_log_error)?, config, options, built_by)?);
    }
    if !walk.rest().is_empty() {
        return Err(LogError::CorruptBatch { reason: "the last batch is truncated".to_owned() });
    }

    let idempotent = checked.iter().any(|batch| batch.header.producer_id >= 0);
    match checked.len() {
        0 => Err(invalid_record("no batch was provided")),
        1 => Ok(checked),
        _ if idempotent => {
            Err(invalid_record("an idempotent producer must send one batch at a time"))
        }
        _ => Ok(checked),
    }
}

fn check_batch(
    batch: Batch,
    config: &TopicConfig,
    options: AppendOptions,
    built_by: BuiltBy,
) -> Result<ValidatedBatch, LogError> {
    check_header(&batch, config, options.origin)?;
    let valid = match built_by {
        BuiltBy::AnyClient => batch.validate(DECOMPRESSED_MAX),
        BuiltBy::ThisProcess => batch.validate_own(DECOMPRESSED_MAX),
    };
    let valid = valid.map_err(to_log_error)?;

    check_records(&batch, &valid, config, options.now_ms)?;
    stamp_time(batch.header, as_stored(batch, config)?, &valid, config, options.now_ms)
}

/// Sets the timestamp type and maximum timestamp of a validated batch.
fn stamp_time(
    received: BatchHeader,
    mut bytes: BytesMut,
    valid: &Validated,
    config: &TopicConfig,
    now_ms: i64,
) -> Result<ValidatedBatch, LogError> {
    let (mut stamp, _) = BatchMut::parse(&mut bytes).map_err(to_log_error)?;
    match config.timestamp_type {
        TimestampType::LogAppendTime => {
            stamp.set_max_timestamp(TimestampType::LogAppendTime, now_ms)
        }
        // Like Kafka, reset the timestamp type if a producer claims `LogAppendTime`.
        TimestampType::CreateTime
            if valid.max_timestamp != received.max_timestamp
                || received.timestamp_type() == TimestampType::LogAppendTime =>
        {
            stamp.set_max_timestamp(TimestampType::CreateTime, valid.max_timestamp);
        }
        TimestampType::CreateTime => {}
    }
    let header = *stamp.header();
    Ok(ValidatedBatch { header, bytes })
}

fn check_header(batch: &Batch, config: &TopicConfig, origin: Origin) -> Result<(), LogError> {
    let header = &batch.header;
    check_size(batch.bytes.len(), config)?;
    if header.base_offset != 0 && origin != Origin::Coordinator {
        return Err(invalid_record("the base offset must be 0 because the log assigns offsets"));
    }
    if header.is_control() {
        return Err(invalid_record("clients cannot write control batches"));
    }
    if header.is_transactional() && header.producer_id < 0 {
        return Err(invalid_record("a transactional batch requires a producer id"));
    }

    let lacks_sequence = header.base_sequence < 0 && origin != Origin::Coordinator;
    if header.producer_id >= 0 && (lacks_sequence || header.producer_epoch < 0) {
        return Err(invalid_record(
            "a batch with a producer id requires a sequence number and an epoch",
        ));
    }
    Ok(())
}

/// Returns the batch's bytes, recompressed if the topic specifies a different codec.
fn as_stored(batch: Batch, config: &TopicConfig) -> Result<BytesMut, LogError> {
    let received = batch.header.compression().map_err(to_log_error)?;
    let Some(StoredAs { codec, level }) =
        config.stored_as.filter(|stored| stored.codec != received)
    else {
        return Ok(batch.bytes.into());
    };
    let bytes = batch.recompressed(codec, level, DECOMPRESSED_MAX).map_err(to_log_error)?;
    check_size(bytes.len(), config)?;
    Ok(bytes.into())
}

fn check_size(size: usize, config: &TopicConfig) -> Result<(), LogError> {
    let most = config.max_message_bytes;
    if size > most { Err(LogError::RecordTooLarge { size, most }) } else { Ok(()) }
}

/// Converts a batch decoding error to a log error. Corruption in transit is retriable; a batch that
/// the producer built incorrectly is not.
pub(super) fn to_log_error(error: BatchError) -> LogError {
    match error {
        BatchError::Cut { .. } | BatchError::Crc { .. } | BatchError::Length { .. } => {
            LogError::CorruptBatch { reason: error.to_string() }
        }
        error => invalid_record(&error.to_string()),
    }
}

fn invalid_record(reason: &str) -> LogError {
    LogError::InvalidRecord { reason: reason.to_owned(), records: Vec::new() }
}
