//! Global transaction identifiers (GTIDs) and sets of them, in both the MySQL and the MariaDB
//! format.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use highwater_database::mysql::reader::{Parsed, Reader, lossy};
use uuid::Uuid;

/// The identifier of one transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Gtid {
    /// A MySQL GTID: the server's UUID, the tag or an empty string, and the transaction number.
    MySql(Uuid, String, u64),
    MariaDb {
        domain: u32,
        server: u32,
        sequence: u64,
    },
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MySql(uuid, tag, number) if tag.is_empty() => write!(f, "{uuid}:{number}"),
            Self::MySql(uuid, tag, number) => write!(f, "{uuid}:{tag}:{number}"),
            Self::MariaDb { domain, server, sequence } => write!(f, "{domain}-{server}-{sequence}"),
        }
    }
}

/// The transaction numbers in a MySQL GTID set that share one server UUID and tag.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Series {
    uuid: Uuid,
    tag: String,
    /// The intervals in ascending order. No two of them are adjacent.
    intervals: Vec<Interval>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Interval {
    first: u64,
    last: u64,
}

/// The latest GTID in one MariaDB replication domain, or the latest that one server wrote in that
/// domain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct DomainPosition {
    domain: u32,
    server: u32,
    sequence: u64,
}

impl DomainPosition {
    const fn has_same_writer(&self, other: &Self) -> bool {
        self.domain == other.domain && self.server == other.server
    }
}

/// A set of GTIDs, which identifies the transactions that have been read.
///
/// Only the fields for one server type, MySQL or MariaDB, are in use. Clones share unchanged data,
/// because every record position contains a clone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Gtids {
    series: Vec<Arc<Series>>,
    domains: Vec<DomainPosition>,
}

impl Gtids {
    pub(crate) const fn is_empty(&self) -> bool {
        self.series.is_empty() && self.domains.is_empty()
    }

    pub(crate) fn add(&mut self, gtid: &Gtid) {
        match *gtid {
            Gtid::MySql(uuid, ref tag, number) => {
                self.add_interval(uuid, tag, Interval { first: number, last: number });
            }
            Gtid::MariaDb { domain, server, sequence } => {
                self.domains.retain(|own| own.domain != domain);
                let at = self.domains.partition_point(|own| own.domain < domain);
                self.domains.insert(at, DomainPosition { domain, server, sequence });
            }
        }
    }

    fn find(&self, uuid: Uuid, tag: &str) -> Result<usize, usize> {
        self.series.binary_search_by(|series| (series.uuid, series.tag.as_str()).cmp(&(uuid, tag)))
    }

    fn add_interval(&mut self, uuid: Uuid, tag: &str, new: Interval) {
        let at = self.find(uuid, tag).unwrap_or_else(|at| {
            let series = Series { uuid, tag: tag.to_owned(), intervals: Vec::new() };
            self.series.insert(at, Arc::new(series));
            at
        });
        let intervals = &mut Arc::make_mut(&mut self.series[at]).intervals;
        // The intervals in `from..to` overlap or touch the new one, and are merged with it.
        let from = intervals.partition_point(|old| old.last.saturating_add(1) < new.first);
        let to = intervals.partition_point(|old| old.first <= new.last.saturating_add(1)).max(from);
        let joined = intervals.drain(from..to).fold(new, |all, old| Interval {
            first: all.first.min(old.first),
            last: all.last.max(old.last),
        });
        intervals.insert(from, joined);
    }

    /// Adds `earlier`, the GTIDs that precede a binary log file. A MariaDB domain that is already
    /// in this set is left unchanged, because its position is at least as recent.
    pub(crate) fn merge(&mut self, earlier: &Self) {
        for series in &earlier.series {
            for interval in &series.intervals {
                self.add_interval(series.uuid, &series.tag, *interval);
            }
        }
        for &DomainPosition { domain, server, sequence } in &earlier.domains {
            if self.domains.iter().all(|own| own.domain != domain) {
                self.add(&Gtid::MariaDb { domain, server, sequence });
            }
        }
    }

    /// Returns true if this GTID set is a subset of `other`.
    pub(crate) fn is_within(&self, other: &Self) -> bool {
        let has_series = |series: &Arc<Series>| {
            let found = other.find(series.uuid, &series.tag);
            let others = found.map_or(&[][..], |at| &other.series[at].intervals);
            series.intervals.iter().all(|own| {
                others.iter().any(|outer| outer.first <= own.first && own.last <= outer.last)
            })
        };
        let has_reached = |own: &DomainPosition| {
            other
                .domains
                .iter()
                .any(|last| last.domain == own.domain && last.sequence >= own.sequence)
        };
        self.series.iter().all(has_series) && self.domains.iter().all(has_reached)
    }

    /// Returns true if `executed`, a server's GTID history, includes every transaction in this set.
    /// For MariaDB, `executed` must list the last GTID of each server in each domain.
    pub(crate) fn is_executed(&self, executed: &Self) -> bool {
        let has = |own: &DomainPosition| {
            executed
                .domains
                .iter()
                .any(|last| last.has_same_writer(own) && last.sequence >= own.sequence)
        };
        self.is_within(executed) && self.domains.iter().all(has)
    }

    /// Returns true if this GTID set and `other` have an originating server in common.
    pub(crate) fn shares_history(&self, other: &Self) -> bool {
        self.series.iter().any(|own| other.series.iter().any(|series| series.uuid == own.uuid))
            || self
                .domains
                .iter()
                .any(|own| other.domains.iter().any(|last| last.has_same_writer(own)))
    }

    /// Returns true if MariaDB's sequence numbers have a gap between this set and `next`. After a
    /// change of the writing server, the numbers prove nothing.
    pub(crate) fn has_gap_before(&self, next: &Gtid) -> bool {
        let &Gtid::MariaDb { domain, server, sequence } = next else { return false };
        let next = DomainPosition { domain, server, sequence };
        self.domains
            .iter()
            .any(|last| last.has_same_writer(&next) && sequence.saturating_sub(last.sequence) > 1)
    }

    /// Returns the transactions that originated on the server with this identity.
    pub(crate) fn written_by(&self, server: &str) -> Self {
        let uuid = Uuid::try_parse(server).ok();
        let mut own = self.clone();
        own.series.retain(|series| Some(series.uuid) == uuid);
        own.domains.retain(|last| format!("server-{}", last.server) == server);
        own
    }

    /// Returns true if the MySQL server with this UUID wrote one of these transactions.
    pub(crate) fn has_server(&self, server: &str) -> bool {
        Uuid::try_parse(server)
            .is_ok_and(|uuid| self.series.iter().any(|series| series.uuid == uuid))
    }

    /// Encodes a MySQL GTID set in binary form. The tagged format is used only if the set has tags,
    /// because MySQL 8.0 does not support that format.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let count = self.series.len() as u64;
        let has_tags = self.series.iter().any(|series| !series.tag.is_empty());
        // The tagged format has the version, 1, in the first and last of eight bytes, and the count between.
        let head = if has_tags { 1 << 56 | count << 8 | 1 } else { count };
        let mut bytes = head.to_le_bytes().to_vec();
        for Series { uuid, tag, intervals } in self.series.iter().map(Arc::as_ref) {
            bytes.extend(uuid.as_bytes());
            // A tag's length is a variable-length integer, whose one-byte form is twice the value.
            bytes.extend(has_tags.then_some((tag.len() * 2) as u8).into_iter().chain(tag.bytes()));
            bytes.extend((intervals.len() as u64).to_le_bytes());
            let bounds = intervals
                .iter()
                .flat_map(|Interval { first, last }| [*first, last.saturating_add(1)]);
            bytes.extend(bounds.flat_map(u64::to_le_bytes));
        }
        bytes
    }

    /// Decodes the set in a previous-GTIDs event.
    pub(crate) fn decode(bytes: &[u8]) -> Parsed<Self> {
        let mut reader = Reader(bytes);
        let mut set = Self::default();
        let head = reader.le(8)?;
        // See `encode` for the layout.
        let has_tags = head >> 56 == 1;
        for _ in 0..if has_tags { head << 8 >> 16 } else { head } {
            let uuid = Uuid::from_bytes(reader.array()?);
            let length = if has_tags { reader.byte()? / 2 } else { 0 };
            let tag = lossy(reader.take(length.into())?);
            for _ in 0..reader.le(8)? {
                let first = reader.le(8)?;
                let end = reader.le(8)?;
                if first < end {
                    set.add_interval(uuid, &tag, Interval { first, last: end - 1 });
                }
            }
        }
        Ok(set)
    }

    /// Adds `DOMAIN-SERVER-SEQUENCE`, or `UUID[:TAG]:FIRST[-LAST]…`. Returns `None` if the text is invalid.
    fn read_item(&mut self, item: &str) -> Option<()> {
        let Some((uuid, rest)) = item.split_once(':') else {
            let mut parts = item.splitn(3, '-');
            let domain = parts.next()?.parse().ok()?;
            let server = parts.next()?.parse().ok()?;
            self.domains.push(DomainPosition {
                domain,
                server,
                sequence: parts.next()?.parse().ok()?,
            });
            return Some(());
        };

        let uuid = Uuid::try_parse(uuid.trim()).ok()?;
        let mut tag = String::new();
        for part in rest.split(':').map(str::trim) {
            if part.starts_with(|letter: char| letter.is_ascii_digit()) {
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                let first = first.parse().ok()?;
                let last = last.parse().ok()?;
                (1..=last)
                    .contains(&first)
                    .then(|| self.add_interval(uuid, &tag, Interval { first, last }))?;
            } else {
                let is_valid =
                    part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
                tag = (is_valid && (1..=32).contains(&part.len()))
                    .then(|| part.to_ascii_lowercase())?;
            }
        }
        Some(())
    }
}

impl FromStr for Gtids {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut set = Self::default();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            set.read_item(item).ok_or_else(|| format!("{item:.80?} is not a GTID set"))?;
        }
        set.domains.sort_unstable();
        Ok(set)
    }
}

impl fmt::Display for Gtids {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut comma = "";
        let mut previous = None;
        for Series { uuid, tag, intervals } in self.series.iter().map(Arc::as_ref) {
            // The tags of one server follow a single copy of its UUID.
            if previous.replace(uuid) != Some(uuid) {
                write!(f, "{}{uuid}", std::mem::replace(&mut comma, ","))?;
            }
            if !tag.is_empty() {
                write!(f, ":{tag}")?;
            }
            for Interval { first, last } in intervals {
                if first == last { write!(f, ":{first}") } else { write!(f, ":{first}-{last}") }?;
            }
        }

        self.domains.iter().try_for_each(|DomainPosition { domain, server, sequence }| {
            write!(f, "{}{domain}-{server}-{sequence}", std::mem::replace(&mut comma, ","))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn set_of(items: &[(u8, bool, u64)]) -> Gtids {
        let mut set = Gtids::default();
        for (uuid, has_tag, number) in items {
            let tag = if *has_tag { "etl" } else { "" };
            set.add(&Gtid::MySql(Uuid::from_bytes([*uuid; 16]), tag.to_owned(), *number));
        }
        set
    }

    fn items() -> impl Strategy<Value = Vec<(u8, bool, u64)>> {
        prop::collection::vec((0..2_u8, any::<bool>(), 1..7_u64), 0..24)
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn a_set_behaves_as_its_members(one in items(), other in items()) {
            let (set, other_set) = (set_of(&one), set_of(&other));
            prop_assert_eq!(set.to_string().parse(), Ok(set.clone()));
            prop_assert_eq!(Gtids::decode(&set.encode()), Ok(set.clone()));
            let is_subset = BTreeSet::from_iter(&one).is_subset(&BTreeSet::from_iter(&other));
            prop_assert_eq!(set.is_within(&other_set), is_subset);
            let mut merged = set;
            merged.merge(&other_set);
            prop_assert_eq!(merged, set_of(&[other, one].concat()));
        }
    }

    #[test]
    fn only_one_writers_skipped_numbers_are_a_gap() {
        let set: Gtids = "0-1-5,7-2-9".parse().unwrap();
        let has_gap = |(domain, server, sequence)| {
            set.has_gap_before(&Gtid::MariaDb { domain, server, sequence })
        };
        let next = [(0, 1, 7), (0, 1, 6), (0, 1, 3), (0, 2, 9), (3, 1, 9)];
        assert_eq!(next.map(has_gap), [true, false, false, false, false]);
    }

    #[test]
    fn a_tag_governs_the_intervals_after_it() {
        let uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        let set: Gtids =
            format!("{}:1-42:ETL:1-1,\n{uuid}:44", uuid.to_uppercase()).parse().unwrap();
        assert_eq!(set.to_string(), format!("{uuid}:1-42:44:etl:1"));
        for bad in ["x:1", &format!("{uuid}:5-1"), &format!("{uuid}:0"), "0-1", "0-1-2'"] {
            assert!(bad.parse::<Gtids>().is_err(), "{bad}");
        }
    }
}
