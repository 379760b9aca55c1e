//! The connector, task and loop that run a [`DatabaseSource`].

mod connector;
mod context;
mod describe;
mod driver;
mod state;
mod task;
mod traits;

pub use connector::DatabaseConnector;
pub use context::Context;
pub use describe::{CatalogColumn, CatalogTable, Described};
pub use driver::{publish_status, tick};
pub use state::{Entry, EntryId, Header, State, StateEntry};
pub use traits::{DatabasePlugin, DatabaseSource, StoredOffset};
