//! The Oracle source's sessions, implemented with Oracle's thin driver, `oracledb`.
//!
//! This crate contains all SQL that the source sends. Its only decisions are the doctor's rules,
//! whose remedies are SQL. The driver blocks, cannot be cancelled and may panic, so each connection
//! runs on its own thread behind a `link` (ADR 17).
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! let connector = highwater_oracle::OracleConnector::new(Arc::new(highwater_oracle_driver::Driver::default()));
//! ```

mod archive;
mod cells;
mod clock;
mod connection;
mod containers;
mod contents;
mod definitions;
mod dictionary;
mod doctor;
mod driver;
mod failure;
mod fetch_size;
mod grants;
mod instance;
mod link;
mod logminer;
mod logs;
mod redo_sample;
mod session;
mod setup;
mod statement;
mod table;
mod unwinding;

pub use driver::Driver;
pub use grants::Platform;
pub use setup::Setup;
