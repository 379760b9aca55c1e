//! Fuzz targets for the parsers (rule T5). Each target accepts arbitrary bytes. A panic, or high
//! memory use for a small input, is a bug.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::source::StoredOffset as _;
use highwater_connector::{Position as _, SourceOffset};
use highwater_database::mysql::Flavor;
use highwater_database::mysql::reader::{Parsed, Reader, little_endian, lossy};

use crate::binlog::charset::Charsets;
use crate::binlog::event::{Event, EventReader, kind};
use crate::binlog::json;
use crate::binlog::rows::{Action, Rows};
use crate::binlog::statement::Query;
use crate::binlog::table_map::MapHead;
use crate::binlog::transaction::{Assembler, Step};
use crate::offset::{Gtids, Offset};
use crate::schema::{Definition, Kind, Layout};

/// A parser's name, and the function that feeds it arbitrary bytes.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate, by name.
pub const ENTRIES: &[FuzzEntry] = &[
    ("mysql-binlog", binlog),
    ("mysql-json", document),
    ("mysql-statement", statement),
    ("mysql-offset", offset),
];

/// Fuzzes the binary log decoder with the events of one file. Checksums are recomputed, so that
/// damaged events pass verification.
fn binlog(mut bytes: &[u8]) {
    let flavor = if bytes.windows(7).any(|word| word == b"MariaDB") {
        Flavor::MariaDb
    } else {
        Flavor::MySql
    };
    let mut reader = EventReader::new(1 << 16);
    let mut assembler = Assembler::new(Arc::new(|_| true));
    // Collation 54 is UTF-16 and 63 is binary. All others count as UTF-8.
    let names = (0..4_096).map(|id| {
        (
            id,
            ["utf8mb4", "utf16", "binary", "gb18030"]
                [(id == 54) as usize + 2 * (id == 63) as usize]
                .to_owned(),
        )
    });
    let charsets = Charsets { names: names.collect(), tables: HashMap::new() };
    let mut layout = None;
    // Bytes 9 to 12 of the header are the event's size. The minimum is a header and a checksum.
    while let Some(size) = bytes.get(9..13).map(|size| little_endian(size).max(23) as usize)
        && let Some(event) = bytes.split_off(..size)
    {
        let checked = &event[..size - 4];
        if reader
            .push(Bytes::from([checked, &crc32fast::hash(checked).to_le_bytes()].concat()), true)
            .is_err()
        {
            return;
        }
        while let Some(event) = reader.next().transpose() {
            let Ok(event) = event else { return };
            if let Ok(Step::Ended(transaction)) = assembler.push(event) {
                for (_, event) in transaction.body.events.iter().flatten() {
                    let _ = decode(event, &mut layout, flavor, &charsets);
                }
            }
        }
    }
}

fn decode(
    event: &Event,
    layout: &mut Option<Layout>,
    flavor: Flavor,
    charsets: &Charsets,
) -> Parsed<()> {
    if let Some(query) = Query::read(event)? {
        query.effects(&lossy(&query.text), false);
    } else if event.kind == kind::TABLE_MAP {
        let map = MapHead::read(&event.body)?.columns(flavor)?;
        let storage = map.columns.iter().map(|column| column.storage).collect();
        *layout = Definition::of_map(&map, None, charsets)
            .map(|definition| Layout::new(definition, storage, charsets));
    } else if let (Some(action), Some(layout)) = (Action::of(event.kind), layout) {
        let rows = Rows::read(event, action)?;
        let mut reader = rows.images();
        let mut images = [Vec::new(), Vec::new()];
        while !reader.is_empty() {
            rows.next(&layout.storage, &mut reader, &mut images)?;
            images
                .iter()
                .flat_map(|image| image.iter().enumerate())
                .for_each(|(at, field)| drop(layout.owned(at, field)));
        }
    }
    Ok(())
}

/// Fuzzes the JSON decoder. The input is a length-prefixed document, followed by the edits of a
/// partial update.
fn document(bytes: &[u8]) {
    let mut reader = Reader(bytes);
    if let Ok(document) = reader.packed_bytes() {
        let mut text = String::new();
        assert_eq!(json::write(document, &mut text).map(|()| text), json::edited(document, &[]));
        let _ = json::edited(document, reader.0);
    }
}

fn statement(bytes: &[u8]) {
    Query::default().effects(&lossy(bytes), true);
    Kind::parse(&lossy(bytes), None);
}

fn offset(bytes: &[u8]) {
    let _ = Gtids::decode(bytes);
    if let Ok(Ok(offset)) =
        serde_json::from_slice::<SourceOffset>(bytes).map(|stored| Offset::read(&stored))
    {
        offset.explain();
        assert_eq!(Offset::read(&offset.offset()).map(|read| read.offset()), Ok(offset.offset()));
    }
}
