//! Carries the `source` and `transaction` blocks of a trail's record over to the encoders. No I/O.

use std::borrow::Cow;
use std::sync::LazyLock;

use highwater_cdc::apply::Cell;
use highwater_cdc::{FieldWriter, Origin, SnapshotMark, SourceFields};
use highwater_connector::{JsonScanner, Type};
use memchr::memmem::FinderRev;

pub(super) type FieldList = &'static [(&'static str, Type)];

const POSTGRES_FIELDS: FieldList = &[
    ("txId", Type::Int64),
    ("lsn", Type::Int64),
    ("xmin", Type::Int64),
    ("origin", Type::String),
    ("origin_lsn", Type::Int64),
];

const BINLOG_FIELDS: FieldList = &[
    ("server_id", Type::Int64),
    ("gtid", Type::String),
    ("file", Type::String),
    ("pos", Type::Int64),
    ("row", Type::Int32),
    ("thread", Type::Int64),
    ("query", Type::String),
];

const SQL_SERVER_FIELDS: FieldList =
    &[("change_lsn", Type::String), ("commit_lsn", Type::String), ("event_serial_no", Type::Int64)];

pub(super) const SQL_SERVER: &str = "sqlserver";

/// The sources that support Debezium's format, each with its specific fields of the `source` block.
pub(super) const DEBEZIUM_SOURCES: [(&str, FieldList); 4] = [
    ("postgresql", POSTGRES_FIELDS),
    ("mysql", BINLOG_FIELDS),
    ("mariadb", BINLOG_FIELDS),
    (SQL_SERVER, SQL_SERVER_FIELDS),
];

const SOURCE_START: &str = r#","source":"#;

static SOURCE_FINDER: LazyLock<FinderRev<'static>> = LazyLock::new(|| FinderRev::new(SOURCE_START));

/// The members of both blocks, which have no name in common.
#[derive(Default)]
pub(super) struct TrailSource<'a> {
    members: Vec<(&'a str, Cell<Cow<'a, str>>)>,
    /// The members that [`SourceFields::write`] passes on.
    fields: FieldList,
}

impl<'a> TrailSource<'a> {
    pub(super) fn parse(envelope: &'a [u8], fields: FieldList) -> Option<Self> {
        // The last match is the block itself: the rows precede it, and quotes within strings are escaped.
        let start = SOURCE_FINDER.rfind(envelope)?;
        let mut input = JsonScanner(str::from_utf8(&envelope[start + SOURCE_START.len()..]).ok()?);

        let mut members = Vec::with_capacity(20);
        let mut add = |input: &mut JsonScanner<'a>, name: &'a str| {
            members.push((name, Cell::read::<String>(input)?));
            Some(())
        };
        input.object(&mut add)?;
        input.after(r#","transaction":"#, |input| input.object(&mut add));
        Some(Self { members, fields })
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.members.iter().find(|(own, _)| *own == name)?.1.text()
    }

    fn integer(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    fn sequence(&self) -> Option<(u64, u64)> {
        let (first, second) = self.text("sequence")?.split_once(',')?;
        let number = |text: &str| text.trim_matches(['[', '"', ']']).parse::<u64>().ok();
        number(first).zip(number(second))
    }

    pub(super) fn origin(&self, time_us: i64) -> Origin<'_> {
        let snapshot = match self.text("snapshot") {
            None | Some("false") => None,
            Some("first") => Some(SnapshotMark::First),
            Some("first_in_data_collection") => Some(SnapshotMark::FirstOfTable),
            Some("last_in_data_collection") => Some(SnapshotMark::LastOfTable),
            Some("last") => Some(SnapshotMark::Last),
            Some("incremental") => Some(SnapshotMark::Incremental),
            Some(_) => Some(SnapshotMark::True),
        };
        Origin {
            time_us,
            snapshot,
            sequence: self.sequence(),
            table_order: self.integer("data_collection_order"),
            block: self.text("id").zip(self.integer("total_order")),
            ..Origin::default()
        }
    }
}

impl SourceFields for &TrailSource<'_> {
    fn write(&self, out: &mut impl FieldWriter) {
        for (name, kind) in self.fields {
            match kind {
                Type::String => out.text(name, self.text(name)),
                _ => out.integer(name, self.integer(name)),
            }
        }
    }
}
