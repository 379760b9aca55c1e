//! Captures changes from an Oracle database through LogMiner, in the commit order of each redo
//! thread.
//!
//! The cursor is one redo byte address per thread, never an SCN, because redo from a private strand
//! reaches the log late, under its old SCN. Each mining step is read completely and then applied.
//! Rows wait in a transaction buffer until their commit is seen. Every record carries the position
//! after which a restart must continue.
//!
//! The modules, in the order of the data flow:
//!
//! - [`Session`]: all database access that the engine needs. `highwater_oracle_driver` implements
//!   it.
//! - [`mining`]: chooses logs and reads one step of redo. [`statement`] parses its SQL.
//! - [`transaction`]: buffers open transactions. [`schema`] tracks table layouts through DDL.
//! - [`delivery`]: hands committed changes to `highwater_cdc`, which builds the records.
//! - [`position`], [`snapshot`]: the stored offset.
//! - [`engine`] drives these, and `task` runs it on a thread for the worker.
//! - `operator_actions`, `reports`: actions and reports for operators.
//! - `row_reader`: reads tables for `highwater verify` and the audit.
//! - [`translation`]: converts the configurations of other connectors.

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
mod operator_actions;
pub mod position;
mod reports;
mod row_reader;
pub mod schema;
mod session;
mod session_factory;
pub mod settings;
pub mod snapshot;
pub mod statement;
mod task;
pub mod transaction;
pub mod translation;
mod upgrade;

pub use connector::OracleConnector;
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
pub use session::storage::{ColumnDefaults, TableStorage};
pub use session::table_read::{ColumnValue, TableRead, TableRow, TableRows};
pub use session::{
    ArchiveDestination, Database, Dictionary, ErrorClass, Identity, LogPlace, LogQuery,
    MiningStart, OpenMode, OpenTransaction, RedoLog, Role, RowMark, RowQuery, Session,
    SessionError, TableObject, ThreadState,
};
pub use session_factory::{Sessions, try_first_start};
pub use settings::BuildSettings;
