//! Decides how long to pause between reads of the replication connection.
//!
//! The server writes each message to the socket separately. If the client reads each one
//! immediately, the kernel cannot combine messages, which doubles the server's work. So while there
//! is a backlog, the client pauses and reads many messages at a time. Once it has caught up, it
//! reads immediately.

use std::time::Duration;

use highwater_net::Throttle;
use tokio::time::Instant;

use crate::pgoutput::PgTime;

/// The replication lag, in microseconds, above which the connector is considered to have a backlog.
const BACKLOG_LAG_US: i64 = 200_000;

/// The pause during which a backlog accumulates in the socket buffers.
const BACKLOG_PAUSE: Duration = Duration::from_millis(8);

/// The interval over which received bytes are counted. If fewer than [`FULL_INTERVAL_BYTES`] arrive
/// in one interval, the socket buffers are assumed to be empty.
const INTERVAL: Duration = Duration::from_micros(300);
const FULL_INTERVAL_BYTES: usize = 24 * 1024;

/// The number of small reads allowed per millisecond when there is no backlog.
const BURST: u32 = 8;

/// A read of this many bytes suggests that more data is waiting. It is the size of a full TLS
/// record.
const LARGE_READ_BYTES: usize = 16 * 1024;

/// Chooses the pause between two reads of the replication connection.
#[derive(Debug)]
pub(super) struct ReadPacer {
    /// Whether the connection uses TCP. Only TCP buffers enough messages to allow a long pause
    /// between reads; a Unix socket does not.
    is_tcp: bool,
    has_backlog: bool,
    /// The time at which the current measuring interval began, and the number of bytes read since
    /// then.
    interval: Option<(Instant, usize)>,
    small_reads: Throttle,
}

impl ReadPacer {
    pub(super) const fn new(is_tcp: bool) -> Self {
        let small_reads = Throttle::new(BURST, Duration::from_millis(1));
        Self { is_tcp, has_backlog: false, interval: None, small_reads }
    }

    /// Decides from the body of a `CopyData` message whether the connector has a backlog.
    ///
    /// A backlog is assumed if a transaction is sent long after its commit, or is so large that it
    /// is sent before its commit. On a standby, replay lag and clock skew also look like a backlog.
    #[inline]
    pub(super) fn observe(&mut self, body: &[u8]) {
        let time =
            |at: usize| body.get(at..)?.first_chunk().map(|it| PgTime(i64::from_be_bytes(*it)));
        // An XLogData message (`w`) has its send time at byte 17, and a pgoutput message from byte 25.
        // A Begin message (`B`) has its commit time at byte 34.
        match (body.first(), body.get(25)) {
            (Some(b'w'), Some(b'B')) => {
                let lag =
                    time(17).zip(time(34)).map(|(sent, commit)| sent.0.saturating_sub(commit.0));
                self.has_backlog = lag > Some(BACKLOG_LAG_US);
            }
            // Only a large transaction is sent before its commit.
            (Some(b'w'), Some(b'S')) => self.has_backlog = true,
            _ => {}
        }
    }

    /// Returns the pause after a read of `read` bytes.
    pub(super) fn pause(&mut self, read: usize, now: Instant) -> Duration {
        let (start, before) = self.interval.take().unwrap_or((now, 0));
        if !(self.has_backlog && self.is_tcp) {
            return if read < LARGE_READ_BYTES {
                self.small_reads.pause(now)
            } else {
                Duration::ZERO
            };
        }

        // With a backlog, pause only after a whole interval in which little has arrived.
        if read < LARGE_READ_BYTES && now < start + INTERVAL {
            self.interval = Some((start, before + read));
        } else if read < LARGE_READ_BYTES && before + read < FULL_INTERVAL_BYTES {
            return BACKLOG_PAUSE;
        }
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(lag_us: i64) -> Vec<u8> {
        let sent = (1_000_000 + lag_us).to_be_bytes();
        let commit = 1_000_000_i64.to_be_bytes();
        [&b"w"[..], &[0; 16], &sent, b"B", &[0; 8], &commit, &[0; 4]].concat()
    }

    /// Returns the longest pause among ten reads of this size, 100 µs apart.
    fn longest_pause(pacer: &mut ReadPacer, size: usize) -> Duration {
        let start = Instant::now();
        (0..10)
            .map(|nth| pacer.pause(size, start + Duration::from_micros(100 * nth)))
            .max()
            .unwrap()
    }

    fn pacer(is_tcp: bool, lags_us: &[i64]) -> ReadPacer {
        let mut pacer = ReadPacer::new(is_tcp);
        lags_us.iter().for_each(|lag| pacer.observe(&begin(*lag)));
        pacer
    }

    #[test]
    fn a_backlog_collects_only_while_little_is_waiting() {
        assert_eq!(longest_pause(&mut pacer(true, &[900_000]), 300), BACKLOG_PAUSE);
        assert_eq!(longest_pause(&mut pacer(true, &[900_000]), 10_000), Duration::ZERO);
        assert_eq!(longest_pause(&mut pacer(true, &[900_000]), 100_000), Duration::ZERO);
    }

    #[test]
    fn a_current_stream_or_a_unix_socket_never_gets_the_long_pause() {
        for mut pacer in [pacer(true, &[900_000, 500]), pacer(false, &[900_000])] {
            assert_eq!(longest_pause(&mut pacer, 300), Duration::from_millis(1));
        }
    }

    #[test]
    fn a_single_transaction_is_read_without_a_pause() {
        let mut pacer = pacer(true, &[500]);
        let now = Instant::now();
        assert!((0..3).all(|_| pacer.pause(100, now).is_zero()));
    }
}
