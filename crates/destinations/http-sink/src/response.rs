//! Classifies an HTTP response as accepted, retriable, rejected or refused, and parses its
//! `Retry-After` header.

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use highwater_event_sink::{Cause, Outcome};
use highwater_net::http::header::{DATE, HeaderMap, RETRY_AFTER};

/// The longest wait that a `Retry-After` header can cause. A longer value is reduced to this one.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

/// A set of HTTP statuses.
pub(crate) struct Statuses(Vec<RangeInclusive<u16>>);

impl Statuses {
    /// Parses a list of HTTP statuses and status ranges, such as `429` and `500-599`.
    pub(crate) fn parse(items: &[&str]) -> Result<Self, &'static str> {
        let range = |item: &&str| {
            let (first, last) = item.split_once('-').unwrap_or((item, item));
            let first = first.trim().parse().ok()?;
            let last = last.trim().parse().ok()?;
            (300 <= first && first <= last && last <= 599).then_some(first..=last)
        };
        let ranges = items.iter().map(range).collect::<Option<_>>();
        ranges.map(Self).ok_or("must list statuses from 300 to 599, such as 429,500-599")
    }

    fn contains(&self, status: u16) -> bool {
        self.0.iter().any(|range| range.contains(&status))
    }
}

/// The HTTP statuses that cause a retry, and those that mark a record as rejected. Any other
/// failure status stops the task.
pub(crate) struct StatusRules {
    pub(crate) retried: Statuses,
    pub(crate) rejected: Statuses,
}

impl StatusRules {
    pub(crate) fn outcome_of(&self, status: u16) -> Outcome {
        let cause = match status {
            200..=299 => return Outcome::Accepted,
            401 => Cause::Login,
            404 => Cause::MissingTarget,
            429 => Cause::Throttled,
            502..=504 => Cause::Unavailable,
            _ => Cause::Other(status),
        };
        if self.rejected.contains(status) {
            Outcome::Rejected(cause)
        } else if self.retried.contains(status) {
            Outcome::Retry(cause)
        } else {
            Outcome::Refused(cause)
        }
    }
}

/// Returns the wait that the `Retry-After` header requests (RFC 9110, section 10.2.3).
///
/// If the header contains a date, the wait is measured from the response's `Date` header, because
/// the receiver's clock may differ from the local one. Without a `Date` header, it is measured from
/// `now`.
pub(crate) fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let value = text(RETRY_AFTER).filter(|value| !value.is_empty())?;
    let wait = if value.bytes().all(|byte| byte.is_ascii_digit()) {
        Duration::from_secs(value.parse().unwrap_or(u64::MAX))
    } else {
        date(RETRY_AFTER)?.duration_since(date(DATE).unwrap_or(now)).ok()?
    };
    Some(wait.min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_decide_the_outcome_and_the_status_its_cause() {
        let rules = StatusRules {
            retried: Statuses::parse(&["429", "500-599"]).unwrap(),
            rejected: Statuses::parse(&["501"]).unwrap(),
        };
        for (status, expected) in [
            (204, Outcome::Accepted),
            (401, Outcome::Refused(Cause::Login)),
            (403, Outcome::Refused(Cause::Other(403))),
            (404, Outcome::Refused(Cause::MissingTarget)),
            (429, Outcome::Retry(Cause::Throttled)),
            (500, Outcome::Retry(Cause::Other(500))),
            (501, Outcome::Rejected(Cause::Other(501))),
            (504, Outcome::Retry(Cause::Unavailable)),
        ] {
            assert_eq!(rules.outcome_of(status), expected, "{status}");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_and_has_a_cap() {
        let now = httpdate::parse_http_date("Thu, 01 Jan 2026 00:00:00 GMT").unwrap();
        let earlier = "Thu, 01 Jan 2026 00:01:30 GMT";
        let later = "Thu, 01 Jan 2026 00:02:00 GMT";
        for (value, date, seconds) in [
            ("7", "", Some(7)),
            ("3601", "", Some(3600)),
            ("99999999999999999999999", "", Some(3600)),
            (later, "", Some(120)),
            (later, earlier, Some(30)),
            (earlier, later, None),
            ("Fri, 31 Dec 9999 23:59:59 GMT", "", Some(3600)),
            ("-1", "", None),
            ("", "", None),
        ] {
            let headers = [(RETRY_AFTER, value), (DATE, date)];
            let headers = headers.into_iter().map(|(name, it)| (name, it.parse().unwrap()));
            let wait = retry_after(&headers.collect(), now);
            assert_eq!(wait, seconds.map(Duration::from_secs), "{value}");
        }
    }
}
