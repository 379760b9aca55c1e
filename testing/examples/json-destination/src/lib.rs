//! An example destination: `json:FOLDER` keeps all tables and the sink's state in
//! `FOLDER/tables.json`. Every commit rewrites that file, so it suits only small tables.

mod connector;
mod file;
mod kind;
mod store;

pub use kind::JsonKind;
pub use store::JsonStore;
