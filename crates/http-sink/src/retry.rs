//! Decides whether a failed attempt is the record's fault or the receiver's. No I/O.

/// The number of consecutive failures after which the receiver counts as down.
const DOWN_AFTER: u64 = 64;

/// Returns true if a retried status can depend on the record. The others report an overloaded or
/// missing server.
pub(crate) const fn may_concern_record(status: u16) -> bool {
    !matches!(status, 429 | 502..=504)
}

/// The results of all requests of one task.
#[derive(Default)]
pub(crate) struct ReceiverHealth {
    accepted: u64,
    consecutive_failures: u64,
    /// Whether a request that was first sent after the last success has failed.
    is_doubtful: bool,
}

/// The failed attempts of one request.
pub(crate) struct Failures {
    /// The number of accepted requests at the previous failure, or before the first attempt.
    accepted: u64,
    /// The status that this request got while the receiver accepted others.
    own_status: Option<u16>,
    pub(crate) total: u64,
    /// The failures that count toward the limit of attempts.
    pub(crate) counted: u64,
}

impl ReceiverHealth {
    /// Starts the account of a request that is about to be sent for the first time.
    pub(crate) const fn begin(&self) -> Failures {
        Failures { accepted: self.accepted, own_status: None, total: 0, counted: 0 }
    }

    pub(crate) fn succeed(&mut self) {
        *self = Self { accepted: self.accepted + 1, ..Self::default() };
    }

    /// Notes a failed attempt. It counts if the receiver has accepted another request since the
    /// previous attempt. On a quiet topic, repeats of that answer count until a new request fails too.
    pub(crate) fn fail(&mut self, request: &mut Failures, status: Option<u16>) {
        let has_accepted = request.accepted != self.accepted;
        self.consecutive_failures += 1;
        self.is_doubtful |= request.total == 0 && !has_accepted;
        if has_accepted {
            request.own_status = status.filter(|status| may_concern_record(*status));
        }
        let is_repeat = status.is_some() && request.own_status == status && !self.is_doubtful;
        request.counted += u64::from(has_accepted && status != Some(429) || is_repeat);
        (request.total, request.accepted) = (request.total + 1, self.accepted);
    }

    pub(crate) const fn is_down(&self) -> bool {
        self.consecutive_failures >= DOWN_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_count_only_while_the_receiver_accepts_other_requests() {
        // x: the request fails. +: another one succeeds. -: a new one fails.
        for (history, status, counted) in [
            ("xxxx", Some(500), 0),
            ("xxx+xx", Some(500), 2),
            ("x+x-xxx", Some(500), 1),
            ("x+x-x+xx", Some(500), 3),
            ("x+xxx", Some(503), 1),
            ("x+xx+xx", None, 2),
            ("x+x+x", Some(429), 0),
        ] {
            let mut health = ReceiverHealth::default();
            health.succeed();
            let mut request = health.begin();
            for event in history.chars() {
                match event {
                    'x' => health.fail(&mut request, status),
                    '+' => health.succeed(),
                    _ => health.fail(&mut health.begin(), status),
                }
            }
            assert_eq!(request.counted, counted, "{history} {status:?}");
        }
    }
}
