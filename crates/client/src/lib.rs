//! Reads a Highwater data stream from a durable checkpoint.
//!
//! A [`Consumer`] returns [`Batch`]es and reconnects when its connection is lost. The application
//! makes the effect of a batch durable and then commits the batch, or does both in one transaction
//! of its [`Store`]. A batch that was not committed is delivered again.
//!
//! ```no_run
//! use highwater_client::{Consumer, Error, FileStore, Options};
//!
//! async fn follow() -> Result<(), Error> {
//!     let options = Options::new("ws://127.0.0.1:8083", "shop", "billing");
//!     let mut consumer = Consumer::open(options, FileStore::new("checkpoints")).await?;
//!     loop {
//!         let batch = consumer.next().await?;
//!         batch.changes.iter().for_each(|change| println!("{change}"));
//!         consumer.commit(&batch).await?;
//!     }
//! }
//! ```

mod assembler;
mod backoff;
mod batch;
mod change;
mod consumer;
mod error;
mod options;
mod schema_change;
mod socket;
mod status;
mod store;
mod tls;

pub use batch::{Batch, Gap};
pub use change::{Cell, Change};
pub use consumer::Consumer;
pub use error::{Bounds, Edge, Error, Refusal};
pub use options::{Begin, Login, Options};
#[cfg(feature = "sqlite")]
pub use rusqlite;
pub use schema_change::{SchemaAction, SchemaChange, SchemaColumn};
pub use status::Status;
pub use store::{Checkpoint, FileStore, Scope, Store};
pub use tls::Tls;
#[cfg(feature = "postgres")]
pub use tokio_postgres;
