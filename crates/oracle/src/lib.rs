//! Captures the changes of an Oracle database through LogMiner, in the order in which each redo thread
//! wrote its commits.
//!
//! The cursor is a redo byte address a thread, never an SCN: redo of a private strand reaches the log
//! late, under its old SCN. A step of the log is read whole and then applied; rows wait in a
//! transaction buffer until their commit is seen; every record carries the position after which a
//! restart must continue.

#[macro_use(rule)]
extern crate highwater_cdc;

mod connector;
pub mod delivery;
pub mod engine;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod mining;
mod model;
mod orders;
pub mod position;
mod reports;
pub mod schema;
mod session;
pub mod settings;
pub mod snapshot;
pub mod statement;
mod task;
pub mod transaction;
pub mod translation;

pub use connector::OracleConnector;
pub use engine::dictionary_builder::BuildSettings;
pub use engine::output as outlet;
pub use error::{Code, OracleError};
pub use model::address::{AddressError, RedoAddress};
pub use model::change::{Change, Image, LobColumn, LobValue, Verb};
pub use model::committed::{Changes, Committed};
pub use model::cursor::{Cursor, Marks};
pub use model::layout::{ColumnLayout, SupplementalLogging, TableLayout, TableName, UniqueIndex};
pub use model::redo_point::{RedoPoint, RedoThread};
pub use model::row::{ClientSession, ObjectId, Operation, RedoRow};
pub use model::scn::Scn;
pub use model::transaction_key::{TransactionKey, TransactionKeyError, Xid};
pub use reports::{RedoHour, RedoProfile};
pub use session::factory::{Sessions, try_first_start};
pub use session::table_read::{ColumnValue, TableRead, TableRow, TableRows};
pub use session::{
    ArchiveDestination, Database, Dictionary, ErrorClass, Identity, LogPlace, LogQuery,
    MiningStart, OpenMode, OpenTransaction, RedoLog, Role, RowMark, RowQuery, Session,
    SessionError, TableObject, ThreadState,
};
