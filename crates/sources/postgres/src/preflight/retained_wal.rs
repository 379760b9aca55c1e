//! Reports the WAL that a replication slot retains on the server.

use highwater_connector::remedy::{Action, Advice, RESUME};
use highwater_connector::{Fact, Hold, advice};

use crate::error::drop_statement;
use crate::offset::lsn::Lsn;
use crate::preflight::start_decision::invalidation;

/// The WAL retention and lag of a replication slot, as the server reports them.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct WalRetention {
    /// The slot's `wal_status` in `pg_replication_slots`: `reserved`, `extended`, `unreserved` or
    /// `lost`.
    pub(crate) wal_status: Option<String>,
    /// The oldest LSN that the slot retains.
    pub(crate) restart_lsn: Option<Lsn>,
    /// The size of the retained WAL, in bytes.
    pub(crate) held: Option<u64>,
    /// The size of the WAL after the slot's confirmed position, in bytes.
    pub(crate) behind: Option<u64>,
    /// `max_slot_wal_keep_size` in bytes; `None` if unlimited.
    pub(crate) limit: Option<u64>,
    /// The server's `flush_lag`: seconds between a change and the connector's confirmation. `None`
    /// while the stream is idle.
    pub(crate) lag_seconds: Option<f64>,
    /// The reason that the server invalidated the slot.
    pub(crate) invalidation: Option<String>,
}

/// A slot's name and server, for messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlotLocation<'a> {
    /// Name of the slot.
    pub(crate) slot: &'a str,
    /// The server's host name.
    pub(crate) host: &'a str,
    /// The server's port.
    pub(crate) port: u16,
}

impl std::fmt::Display for SlotLocation<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { slot, host, port } = self;
        write!(f, "slot {slot} at {host}:{port}")
    }
}

impl WalRetention {
    fn is_lost(&self) -> bool {
        self.wal_status.as_deref() == Some("lost") || self.invalidation.is_some()
    }

    /// Returns true if the slot's WAL retention needs a warning.
    ///
    /// That is the case if the slot is or will soon be invalidated. It is also the case if the slot
    /// retains more than `warn` bytes, or more than half of `max_slot_wal_keep_size`.
    pub(crate) fn needs_warning(&self, warn: u64) -> bool {
        let bound = self.limit.map_or(warn, |limit| (limit / 2).min(warn));
        let is_lost_or_at_risk = self.is_lost() || self.wal_status.as_deref() == Some("unreserved");
        is_lost_or_at_risk || self.held.is_some_and(|held| held > bound)
    }

    /// Returns the retention report for operators. `above_since` is the number of seconds that the
    /// slot has been above the warning threshold, if known.
    pub(crate) fn hold(
        &self,
        place: SlotLocation<'_>,
        warn: u64,
        above_since: Option<u64>,
    ) -> Hold {
        let pressing = self.needs_warning(warn);
        Hold {
            says: self.describe(place, above_since.filter(|_| pressing)),
            remedy: self.remedy(place),
            by_hand: format!("if the slot is no longer needed: {}", drop_statement(place.slot)),
            pressing,
            facts: self.facts(place.slot),
        }
    }

    fn describe(&self, place: SlotLocation<'_>, above_since: Option<u64>) -> String {
        if self.is_lost() {
            let (cause, prevention) = invalidation(self.invalidation.as_deref());
            return format!("{place} was invalidated: {cause}; to prevent this, {prevention}");
        }

        let held = self.held.map_or_else(|| "an unknown amount".to_owned(), bytes);
        let from = self.restart_lsn.map(|lsn| format!(" from {lsn}")).unwrap_or_default();
        let limit = match self.limit {
            Some(limit) => {
                format!("and is invalidated above {} (max_slot_wal_keep_size)", bytes(limit))
            }
            None => "and the server sets no limit, so its disk may fill".to_owned(),
        };
        let since = above_since
            .map(|s| format!("; above the warning threshold for {}", duration(s)))
            .unwrap_or_default();
        format!("{place} retains {held} of WAL{from}, {limit}{since}")
    }

    fn remedy(&self, place: SlotLocation<'_>) -> Advice {
        if self.is_lost() {
            return crate::error::begin_again(Some(place.slot));
        }
        advice!(
            "resume reading the slot: {RESUME}; or, if the slot is no longer needed, run \
             {}, or in the database <sql>{}</sql>",
            Action::Delete { drops_slot: true },
            drop_statement(place.slot)
        )
    }

    /// Returns the slot's known retention and lag figures as name-value pairs for the task's
    /// status.
    pub(crate) fn facts(&self, slot: &str) -> Vec<Fact> {
        let number = |name, value: Option<u64>| Some((name, value?.to_string()));
        [
            Some(("slot", slot.to_owned())),
            self.wal_status.clone().map(|status| ("wal_status", status)),
            self.restart_lsn.map(|lsn| ("held_from", lsn.to_string())),
            number("held_bytes", self.held),
            number("held_limit_bytes", self.limit),
            number("behind_bytes", self.behind),
            self.lag_seconds.map(|seconds| ("lag_seconds", format!("{seconds:.3}"))),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

/// Formats a size with a decimal unit, such as `2.5 MB`.
pub(crate) fn bytes(bytes: u64) -> String {
    bytesize::ByteSize(bytes).display().si().to_string()
}

/// Formats a duration in seconds, minutes or hours.
pub(crate) fn duration(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3_600),
    }
}

/// Formats a number with thousands separators.
pub(crate) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::with_capacity(digits.len() * 4 / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: SlotLocation<'_> = SlotLocation { slot: "shop", host: "db", port: 5432 };
    const GB: u64 = 1_000_000_000;

    fn holding(held: u64, limit: Option<u64>) -> WalRetention {
        WalRetention {
            wal_status: Some("reserved".to_owned()),
            restart_lsn: Some(Lsn(0x16B_3748)),
            held: Some(held),
            limit,
            ..WalRetention::default()
        }
    }

    #[test]
    fn report_names_the_retained_size_and_the_limit() {
        let hold = holding(1_250_000_000, None).hold(PLACE, GB, Some(300));
        let says = "slot shop at db:5432 retains 1.2 GB of WAL from 0/16B3748, and the server sets no limit, \
             so its disk may fill; above the warning threshold for 5 min";
        assert_eq!((hold.says.as_str(), hold.pressing), (says, true));
        let hold = holding(7, Some(10 * GB)).hold(PLACE, GB, None);
        let says = "slot shop at db:5432 retains 7 B of WAL from 0/16B3748, and is invalidated above 10.0 \
             GB (max_slot_wal_keep_size)";
        assert_eq!((hold.says.as_str(), hold.pressing), (says, false));
        assert!(hold.remedy.contains("--drop-slot") && hold.remedy.contains("'shop'"));
        assert!(hold.by_hand.ends_with("SELECT pg_drop_replication_slot('shop')"));
        assert!(hold.facts.contains(&("held_bytes", "7".to_owned())));
    }

    #[test]
    fn slot_is_at_risk_above_half_its_limit_or_when_invalidated() {
        assert!(holding(6, Some(10)).needs_warning(GB));
        assert!(!holding(5, Some(10)).needs_warning(GB));
        for status in ["unreserved", "lost"] {
            let holding = WalRetention { wal_status: Some(status.to_owned()), ..holding(0, None) };
            assert!(holding.needs_warning(GB), "{status}");
        }
    }

    #[test]
    fn sizes_durations_and_counts_are_formatted() {
        assert_eq!([999, 1_000, 2_560_000].map(bytes), ["999 B", "1.0 kB", "2.6 MB"]);
        assert_eq!([40, 300, 7_300].map(duration), ["40 s", "5 min", "2 h"]);
        assert_eq!([7, 120, 1_000, 12_345_678].map(grouped), ["7", "120", "1,000", "12,345,678"]);
    }
}
