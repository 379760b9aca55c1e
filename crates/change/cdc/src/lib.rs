//! The change model that all database sources share.
//!
//! A source decodes its database's log into a [`Change`]. This crate does the rest, once for every
//! database: [`filter`] selects tables, [`columns`] selects and masks columns, [`schema`] describes
//! them, [`encode`] writes keys and envelopes, [`route`] makes the records, and [`snapshot`] plans
//! snapshots. [`repair`] addresses rows to one sink. [`debezium`] has Debezium's keys, signals and side records. [`source`] has the life
//! cycle of a source: its settings, snapshot jobs, output, status and loop. Streams read the
//! records back through [`decode`], and copies receive them as the typed changes of [`batch`]. [`sql`] splits SQL into tokens. Only [`task`] and [`source`] do I/O, and only with the log.
//!
//! ```
//! use highwater_cdc::encode::{Encoder, Format, JsonEncoder};
//! use highwater_cdc::schema::{ColumnSchema, Key, LogicalType, TableSchema};
//! use highwater_cdc::{Cell, Op};
//!
//! let columns = vec![
//!     ColumnSchema::new("id", LogicalType::Int32, false),
//!     ColumnSchema::new("note", LogicalType::Text, true),
//! ];
//! let key = Key::Columns(vec![0]);
//! let table = TableSchema::new(["shop", "public", "orders"], "shop".into(), 1, columns, key);
//! let mut encoder = JsonEncoder::new(Format {
//!     connector: "example",
//!     server: "shop".to_owned(),
//!     source_fields: &[],
//!     placeholder: None,
//!     modes: None,
//! });
//! let row: &[Cell] = &[Cell::Text("7"), Cell::Null];
//! assert_eq!(encoder.key(&table, row, None)?.unwrap(), r#"{"id":7}"#);
//! let rows = encoder.rows(&table, &Op::Create(row))?;
//! assert_eq!(rows, r#"{"before":null,"after":{"id":7,"note":null}}"#);
//! # Ok::<(), highwater_cdc::ValueError>(())
//! ```

#[macro_use]
pub mod mutants;

pub mod apply;
pub mod baseline;
pub mod batch;
mod change;
pub mod columns;
pub mod debezium;
pub mod decode;
pub mod defaults;
pub mod direct;
pub mod encode;
mod extra_rows;
pub mod filter;
pub mod generated;
mod header_names;
mod read_reason;
pub mod repair;
pub mod route;
pub mod rules;
pub mod schema;
pub mod settings;
pub mod skip;
pub mod snapshot;
pub mod source;
pub mod sql;
pub mod task;
pub mod types;

pub use change::{
    Cell, Change, FieldWriter, Op, Origin, Row, Scratch, SnapshotMark, SourceFields, ValueError,
};
pub use columns::dropped::{
    DROPPED_EXCLUSIONS, DescribedDrops, DroppedExclusions, WithheldPart, excluded_column,
    has_dropped_column,
};
pub use direct::cells::{CellReader, InvalidCells, retain_cells};
pub use direct::fanout::{Demand, DirectSinks, Fanout, Invitation, RowFormat};
pub use direct::outcome::{DirectOutcome, DirectReport};
pub use direct::spare::SpareConnections;
pub use encode::cells::{CellEncoder, UnsuitableRow};
pub use extra_rows::{ExtraRowsFinding, PENDING_CASCADES_FACT};
pub use filter::renames::{ListedTables, TableRenames};
pub use read_reason::{ReadReason, attach_hidden_rows, has_hidden_rows};
pub use rules::json::add_later_names;
pub use snapshot::progress::requested_reads;
pub use source::events::{HandledEvent, RecentEvents};
